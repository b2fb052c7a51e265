#include "cache-node/prefetch/order_list.h"

#include <errno.h>
#include <string.h>

#define DIGITS_MAX 18 /* so that the sum of two numbers cannot overflow */

/* Takes a tab and a decimal number. */
static bool take_number(const char **at, const char *end, uint64_t *ret)
{
	int digits = 0;

	if (*at == end || *(*at)++ != '\t')
		return false;
	for (*ret = 0; *at < end && **at >= '0' && **at <= '9' && digits < DIGITS_MAX; ++*at, digits++)
		*ret = *ret * 10 + (uint64_t)(**at - '0');
	return digits > 0;
}

/* Whether no component is empty, "." or "..". */
static bool is_plain_path(const char *path, const char *end)
{
	for (;;) {
		const char *slash = memchr(path, '/', (size_t)(end - path));
		size_t len = (size_t)((slash ? slash : end) - path);
		if (len <= 2 && memcmp(path, "..", len) == 0)
			return false;
		if (!slash)
			return true;
		path = slash + 1;
	}
}

static const char *skip_line_ends(const char *at, const char *end)
{
	while (at < end && (*at == '\n' || *at == '\r'))
		at++;
	return at;
}

int order_list_next(const char **at, const char *end, struct order_list_item *ret)
{
	const char *line = skip_line_ends(*at, end), *stop = line;

	if (line == end || !*line)
		return 0;
	while (stop < end && *stop && *stop != '\n')
		stop++;
	stop -= stop[-1] == '\r';
	const char *tab = memchr(line, '\t', (size_t)(stop - line)), *path_end = tab ? tab : stop;
	*ret = (struct order_list_item){.path = line, .path_len = (size_t)(path_end - line)};
	if (tab && !(take_number(&tab, stop, &ret->offset) && take_number(&tab, stop, &ret->length) &&
		     tab == stop && ret->length))
		return -EINVAL;
	*at = skip_line_ends(stop, end);
	return is_plain_path(line, path_end) ? 1 : -EINVAL;
}
