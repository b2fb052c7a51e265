#include "cli/moment.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/base/clock.h"

#define YEAR_MAX 2200 /* nanoseconds overflow in 2262 */

/* The functions that take a cursor move it past what they have read, and only if they succeed. */
static bool take_char(const char **at, const char *any_of)
{
	if (!**at || !strchr(any_of, **at))
		return false;
	++*at;
	return true;
}

static bool take_digits(const char **at, size_t count, int *ret)
{
	if (strspn(*at, "0123456789") < count)
		return false;
	for (*ret = 0; count--; ++*at)
		*ret = *ret * 10 + **at - '0';
	return true;
}

/* Returns the seconds of the unit, or 0. */
static int64_t take_unit(const char **at)
{
	static const struct {
		const char *name;
		int64_t seconds;
	} units[] = {{"seconds", 1},  {"minutes", 60}, {"mins", 60},     {"secs", 1},
		     {"hours", 3600}, {"days", 86400}, {"weeks", 604800}};
	size_t len = strspn(*at, "abcdefghijklmnopqrstuvwxyz");

	for (size_t i = 0; len && i < LENGTH(units); i++) {
		if ((len == 1 || len + 1 >= strlen(units[i].name)) && strncmp(*at, units[i].name, len) == 0) {
			*at += len;
			return units[i].seconds;
		}
	}
	return 0;
}

static bool parse_relative(const char *at, int64_t now_ns, int64_t *ret)
{
	int64_t seconds = now_ns / NS_PER_S;

	do {
		size_t digits = strspn(at, "0123456789");
		int count;

		if (!digits || digits > 9 || !take_digits(&at, digits, &count))
			return false;
		at += strspn(at, " ");
		int64_t unit = take_unit(&at);
		seconds -= count * unit;
		if (!unit || seconds <= 0)
			return false;
		at += strspn(at, " ");
	} while (strcmp(at, "ago") != 0);
	*ret = seconds * NS_PER_S + now_ns % NS_PER_S;
	return true;
}

static bool take_date(const char **at, struct tm *tm)
{
	if (!take_digits(at, 4, &tm->tm_year) || !take_char(at, "-") || !take_digits(at, 2, &tm->tm_mon) ||
	    !take_char(at, "-") || !take_digits(at, 2, &tm->tm_mday))
		return false;
	tm->tm_year -= 1900;
	tm->tm_mon--;
	return true;
}

static bool take_time(const char **at, struct tm *tm, int64_t *ret_fraction_ns)
{
	if (!take_char(at, " Tt") || !take_digits(at, 2, &tm->tm_hour) || !take_char(at, ":") ||
	    !take_digits(at, 2, &tm->tm_min))
		return false;
	if (!take_char(at, ":"))
		return true;
	if (!take_digits(at, 2, &tm->tm_sec))
		return false;
	if (!take_char(at, ".,"))
		return true;
	if (!isdigit((unsigned char)**at))
		return false;
	for (int64_t scale = NS_PER_S / 10; isdigit((unsigned char)**at); scale /= 10, ++*at)
		*ret_fraction_ns += (**at - '0') * scale;
	return true;
}

/* Seconds east of UTC. */
static bool parse_zone(const char *at, int *ret)
{
	int sign = *at == '-' ? -1 : 1, hours = 0, minutes = 0;

	if (strcmp(at, "Z") != 0 && strcmp(at, "z") != 0 && strcmp(at, "UTC") != 0) {
		if (!take_char(&at, "+-") || !take_digits(&at, 2, &hours))
			return false;
		if ((take_char(&at, ":") || *at) && (!take_digits(&at, 2, &minutes) || *at))
			return false;
	}
	*ret = sign * (hours * 3600 + minutes * 60);
	return hours <= 14 && minutes < 60;
}

static bool has_same_fields(const struct tm *a, const struct tm *b)
{
	return a->tm_year == b->tm_year && a->tm_mon == b->tm_mon && a->tm_mday == b->tm_mday &&
	       a->tm_hour == b->tm_hour && a->tm_min == b->tm_min && a->tm_sec == b->tm_sec;
}

/* Returns the number of times that the local clock showed @wanted: none in a gap of daylight saving time, two in an overlap. */
static int find_local(const struct tm *wanted, time_t *ret)
{
	int count = 0;

	for (int is_summer = 0; is_summer < 2; is_summer++) {
		struct tm tm = *wanted;

		tm.tm_isdst = is_summer;
		time_t found = mktime(&tm);
		if (has_same_fields(&tm, wanted) && (!count || found != *ret)) {
			*ret = found;
			count++;
		}
	}
	return count;
}

int moment_parse(const char *text, int64_t now_ns, int64_t *ret, struct err *err)
{
	const char *at = text;
	struct tm wanted = {0};
	int64_t fraction_ns = 0;
	int offset = 0;

	if (parse_relative(text, now_ns, ret))
		return 0;
	bool has_date = take_date(&at, &wanted);
	if (has_date && !*at)
		return err_set(
			err, -EINVAL,
			"%s can mean the start or the end of that day; write \"%s 00:00\" or \"%s 23:59:59\"",
			text, text, text);
	bool is_valid = has_date && take_time(&at, &wanted, &fraction_ns), has_zone = *at != '\0';
	if (!is_valid || (has_zone && !parse_zone(at + (*at == ' '), &offset)))
		return err_set(
			err, -EINVAL,
			"\"%.80s\" is not a time; write \"10m ago\", \"2027-01-04 15:04:05\" or 2027-01-04T15:04:05Z",
			text);
	struct tm normalized = wanted;
	time_t seconds = timegm(&normalized) - offset;
	int count = !has_same_fields(&normalized, &wanted) ? 0 : has_zone ? 1 : find_local(&wanted, &seconds);
	if (count == 2)
		return err_set(err, -EINVAL,
			       "the local clock showed %.80s twice; add the offset from UTC, like +01:00",
			       text);
	if (!count || seconds <= 0 || wanted.tm_year > YEAR_MAX - 1900)
		return err_set(err, -EINVAL, "there is no such time as %.80s from 1970 to %d", text,
			       YEAR_MAX);
	*ret = seconds * NS_PER_S + fraction_ns;
	return 0;
}

const char *moment_format(int64_t ns, bool is_exact, char out[MOMENT_TEXT_BYTES])
{
	int64_t ms = ns / NS_PER_MS + (is_exact && ns % NS_PER_MS > 0);
	time_t seconds = (time_t)(ms / 1000);
	struct tm tm;
	size_t len = ns >= 0 && localtime_r(&seconds, &tm)
			     ? strftime(out, MOMENT_TEXT_BYTES, "%Y-%m-%d %H:%M:%S", &tm)
			     : 0;

	if (!len)
		memcpy(out, "-", 2);
	else if (is_exact)
		(void)snprintf(out + len, MOMENT_TEXT_BYTES - len, tm.tm_gmtoff ? ".%03d" : ".%03dZ",
			       (int)(ms % 1000));
	return out;
}

const char *moment_format_utc(int64_t ns, char out[MOMENT_TEXT_BYTES])
{
	int64_t ms = ns / NS_PER_MS + (ns % NS_PER_MS > 0);
	time_t seconds = (time_t)(ms / 1000);
	struct tm tm;
	size_t len = gmtime_r(&seconds, &tm) ? strftime(out, MOMENT_TEXT_BYTES, "%Y-%m-%dT%H:%M:%S", &tm) : 0;

	(void)snprintf(out + len, MOMENT_TEXT_BYTES - len, ms % 1000 ? ".%03dZ" : "Z", (int)(ms % 1000));
	return out;
}
