#include "common/base/quantity.h"

#include <errno.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The digits at the start of @text, of which there must be one. 0 with what is behind them, -EINVAL, -ERANGE. */
static int digits(const char *text, uint64_t *ret, const char **ret_end)
{
	const char *p = text;

	*ret = 0;
	for (; *p >= '0' && *p <= '9'; p++)
		if (ckd_mul(ret, *ret, 10u) || ckd_add(ret, *ret, (uint64_t)(*p - '0')))
			return -ERANGE;
	*ret_end = p;
	return p == text ? -EINVAL : 0;
}

int number_parse(const char *text, uint64_t max, uint64_t *ret)
{
	uint64_t value;
	const char *end;
	int r = digits(text, &value, &end);

	if (r || *end)
		return r ? r : -EINVAL;
	if (value > max)
		return -ERANGE;
	*ret = value;
	return 0;
}

int bytes_parse(const char *text, uint64_t *ret)
{
	static const char units[] = "kMGTPE";
	uint64_t value;
	const char *p;
	int r = digits(text, &value, &p);

	if (r)
		return r;
	if (*p && strcmp(p, "B") != 0) {
		const char *unit = strchr(units, *p == 'K' ? 'k' : *p);
		uint64_t base = p[1] == 'i' ? 1024 : 1000;
		const char *rest = p + (base == 1024 ? 2 : 1);
		if (!unit || (*rest && strcmp(rest, "B") != 0) || (*p == 'K' && base == 1000) ||
		    (*p == 'k' && base == 1024))
			return -EINVAL;
		for (const char *u = units; u <= unit; u++)
			if (ckd_mul(&value, value, base))
				return -ERANGE;
	}
	*ret = value;
	return 0;
}

void bytes_format(uint64_t bytes, char out[16])
{
	static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
	double value = (double)bytes;
	size_t unit = 0;

	while (value >= 1023.95 && unit + 1 < LENGTH(units)) {
		value /= 1024;
		unit++;
	}
	(void)snprintf(out, 16, unit ? "%.1f %s" : "%.0f %s", value, units[unit]);
}
