/*
 * A listing has a time for each key, and strptime() with timegm() would take longer than the rest of its entry.
 */
#include "common/base/timestamp.h"

#include <string.h>

#include "common/base/attr.h"
#include "common/base/clock.h"

/* The number that @count decimal digits make, or -1. */
static int64_t digits(const char *s, int count)
{
	int64_t v = 0;

	for (int i = 0; i < count; i++) {
		if (s[i] < '0' || s[i] > '9')
			return -1;
		v = v * 10 + (s[i] - '0');
	}
	return v;
}

/* Days from 1970-01-01 (H. Hinnant, "chrono-Compatible Low-Level Date Algorithms", days_from_civil). */
static int64_t days_since_1970(int64_t year, int64_t month, int64_t day)
{
	year -= month <= 2;
	int64_t era = year / 400, year_of_era = year % 400;
	int64_t day_of_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;

	return era * 146097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719468;
}

/* The seconds of an offset such as "+02:00", "+0200" or "-05"; 0 for any other text. */
static int64_t offset_seconds(const char *s)
{
	int64_t hours = *s == '+' || *s == '-' ? digits(s + 1, 2) : -1;

	if (hours < 0)
		return 0;
	int64_t minutes = digits(s + 3 + (s[3] == ':'), 2);
	return (hours * 60 + MAX(minutes, 0)) * (*s == '+' ? 60 : -60);
}

int64_t timestamp_parse(const char *text, size_t len)
{
	char s[48] = {0};

	memcpy(s, text, MIN(len, sizeof s - 1));
	int64_t year = digits(s, 4), month = digits(s + 5, 2), day = digits(s + 8, 2),
		hour = digits(s + 11, 2), minute = digits(s + 14, 2), second = digits(s + 17, 2);
	bool good = s[4] == '-' && s[7] == '-' && s[10] == 'T' && s[13] == ':' && s[16] == ':';
	if (!good || year < 1970 || year > 2200 || month < 1 || month > 12 || day < 1 || day > 31 ||
	    hour < 0 || hour > 23 || minute < 0 || minute > 59 || second < 0 || second > 60)
		return 0;
	int64_t ns =
		(((days_since_1970(year, month, day) * 24 + hour) * 60 + minute) * 60 + second) * NS_PER_S;
	const char *rest = s + 19;
	if (*rest == '.') {
		int64_t unit = NS_PER_S / 10;
		for (rest++; *rest >= '0' && *rest <= '9'; rest++, unit /= 10)
			ns += (*rest - '0') * unit;
	}
	return MAX(ns - offset_seconds(rest) * NS_PER_S, 0);
}
