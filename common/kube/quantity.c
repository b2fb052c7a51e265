#include "common/kube/quantity.h"

#include <errno.h>
#include <stdckdint.h>
#include <string.h>

#include "common/base/quantity.h"

__extension__ typedef unsigned __int128 wide;

/* digits * 2^binary * 10^decimal */
struct number {
	wide digits;
	int binary, decimal;
};

static int read_digits(const char **text, struct number *n)
{
	bool has_digit = false, has_point = false;

	for (; (**text >= '0' && **text <= '9') || (**text == '.' && !has_point); ++*text) {
		if (**text == '.') {
			has_point = true;
			continue;
		}
		if (ckd_mul(&n->digits, n->digits, 10u) ||
		    ckd_add(&n->digits, n->digits, (unsigned)(**text - '0')) || n->decimal < -38)
			return -ERANGE;
		n->decimal -= has_point;
		has_digit = true;
	}
	return has_digit ? 0 : -EINVAL;
}

static int read_suffix(const char *text, struct number *n)
{
	static const char decimal[] = "num kMGTPE", binary[] = "KMGTPE";
	uint64_t exponent;

	if (!*text)
		return 0;
	if (!text[1] && *text != ' ' && strchr(decimal, *text)) {
		n->decimal += 3 * (int)(strchr(decimal, *text) - decimal) - 9;
		return 0;
	}
	if (strcmp(text + 1, "i") == 0 && strchr(binary, *text)) {
		n->binary = 10 * (int)(strchr(binary, *text) - binary + 1);
		return 0;
	}
	if (*text != 'e' && *text != 'E')
		return -EINVAL;
	int r = number_parse(text + 1 + (text[1] == '-' || text[1] == '+'), 1000, &exponent);
	if (!r)
		n->decimal += text[1] == '-' ? -(int)exponent : (int)exponent;
	return r;
}

int kube_quantity_parse(const char *text, enum quantity_rounding rounding, uint64_t *ret)
{
	struct number n = {0};
	bool has_fraction = false;

	text += *text == '+';
	int r = read_digits(&text, &n);
	if (r || (r = read_suffix(text, &n)) != 0)
		return r;
	if (ckd_mul(&n.digits, n.digits, UINT64_C(1) << n.binary))
		return -ERANGE;
	for (; n.decimal > 0 && n.digits <= INT64_MAX; n.decimal--)
		n.digits *= 10;
	for (; n.decimal < 0; n.decimal++) {
		has_fraction |= n.digits % 10 != 0;
		n.digits /= 10;
	}
	n.digits += has_fraction && rounding == QUANTITY_UP;
	if (n.digits > INT64_MAX)
		return -ERANGE;
	*ret = (uint64_t)n.digits;
	return 0;
}
