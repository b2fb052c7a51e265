#include "common/base/percent.h"

#include <string.h>

#include "common/base/bytes.h"
#include "common/base/planted.h"

size_t percent_decode(char *s, size_t len)
{
	size_t out = 0;

	if (!len || !memchr(s, '%', len))
		return len;
	for (size_t i = 0; i < len; i++) {
		char c = s[i];
		int high = c == '%' && len - i > 2 - PLANTED(LIST_ESCAPE) ? hex_digit(s[i + 1]) : -1;
		int low = high >= 0 ? hex_digit(s[i + 2]) : -1;
		if (low >= 0) {
			c = (char)(high << 4 | low);
			i += 2;
		}
		s[out++] = c;
	}
	return out;
}

size_t percent_decode_form(char *s, size_t len)
{
	for (char *plus = s; len && (plus = memchr(plus, '+', len - (size_t)(plus - s)));)
		*plus = ' ';
	return percent_decode(s, len);
}

bool percent_is_valid(const char *text)
{
	for (; (text = strchr(text, '%')); text += 3)
		if (hex_digit(text[1]) < 0 || hex_digit(text[2]) < 0)
			return false;
	return true;
}
