#include "cli/moment.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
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

static bool take_word(const char **at, const char *word)
{
	size_t len = strlen(word);

	if (strncasecmp(*at, word, len) != 0 || isalpha((unsigned char)(*at)[len]))
		return false;
	*at += len + strspn(*at + len, " ");
	return true;
}

static bool take_number(const char **at, size_t digits_max, int *ret)
{
	size_t digits = strspn(*at, "0123456789");

	return digits && digits <= digits_max && take_digits(at, digits, ret);
}

static bool parse_relative(const char *at, int64_t now_ns, int64_t *ret)
{
	int64_t seconds = now_ns / NS_PER_S;

	if (strcasecmp(at, "yesterday") == 0)
		at = "1 day ago";
	else if (strcasecmp(at, "now") == 0 || strcasecmp(at, "today") == 0)
		at = "0s ago";
	do {
		int count = 1;

		if (!take_word(&at, "a") && !take_word(&at, "an") && !take_number(&at, 9, &count))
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

/* What a text says of a day and a time. */
struct fields {
	struct tm tm;
	int64_t fraction_ns;
	bool has_year, has_offset;
	int offset;    /* seconds east of UTC */
	int is_summer; /* by the name of the local zone; -1: not named */
};

static bool take_date(const char **at, time_t now, struct fields *f)
{
	static const char *const formats[] = {"%Y-%m-%d",  "%Y/%m/%d", "%d %b %Y",
					      "%b %d, %Y", "%b %d %Y", "%b %d"};
	bool is_yesterday = take_word(at, "yesterday");

	if (is_yesterday || take_word(at, "today") || (*at)[strspn(*at, "0123456789")] == ':') {
		struct tm today;

		f->has_year = localtime_r(&now, &today) != NULL;
		f->tm = (struct tm){.tm_year = today.tm_year,
				    .tm_mon = today.tm_mon,
				    .tm_mday = today.tm_mday - is_yesterday};
		return f->has_year && timegm(&f->tm) != -1;
	}
	const char *after_weekday = strptime(*at, "%a", &(struct tm){});
	const char *start = after_weekday ? after_weekday + strspn(after_weekday, ", ") : *at;

	for (size_t i = 0; i < LENGTH(formats); i++) {
		struct tm tm = {};
		const char *end = strptime(start, formats[i], &tm);

		/* %Y would take the hour of "Jan 9 15:04" for the year. */
		if (end && (!*end || strchr(" Tt,", *end))) {
			f->tm = tm;
			f->has_year = strchr(formats[i], 'Y') != NULL;
			*at = end + strspn(end, ", ");
			return true;
		}
	}
	return false;
}

static bool take_time(const char **at, struct fields *f)
{
	(void)take_char(at, "Tt");
	if (!take_number(at, 2, &f->tm.tm_hour) || !take_char(at, ":") || !take_digits(at, 2, &f->tm.tm_min))
		return false;
	bool has_seconds = take_char(at, ":");
	if (has_seconds && !take_digits(at, 2, &f->tm.tm_sec))
		return false;
	if (has_seconds && take_char(at, ".,")) {
		if (!isdigit((unsigned char)**at))
			return false;
		for (int64_t scale = NS_PER_S / 10; isdigit((unsigned char)**at); scale /= 10, ++*at)
			f->fraction_ns += (**at - '0') * scale;
	}
	*at += strspn(*at, " ");
	bool is_pm = take_word(at, "PM");
	if (!is_pm && !take_word(at, "AM"))
		return true;
	int hour = f->tm.tm_hour;
	f->tm.tm_hour = hour % 12 + 12 * is_pm;
	return hour >= 1 && hour <= 12;
}

/* Abbreviations are ambiguous, so only those of UTC and of the local zone count. False for a bad offset. */
static bool take_zone(const char **at, struct fields *f)
{
	int sign = **at == '-' ? -1 : 1, hours = 0, minutes = 0;

	tzset();
	f->has_offset = take_word(at, "Z") || take_word(at, "UTC") || take_word(at, "GMT");
	if (f->has_offset)
		return true;
	if (!take_char(at, "+-")) {
		f->is_summer = take_word(at, tzname[0]) ? 0 : take_word(at, tzname[1]) ? 1 : -1;
		return true;
	}
	if (!take_digits(at, 2, &hours) ||
	    ((take_char(at, ":") || isdigit((unsigned char)**at)) && !take_digits(at, 2, &minutes)))
		return false;
	*at += strspn(*at, " ");
	f->has_offset = true;
	f->offset = sign * (hours * 3600 + minutes * 60);
	return hours <= 14 && minutes < 60;
}

static bool parse_absolute(const char *at, time_t now, struct fields *f)
{
	*f = (struct fields){.is_summer = -1};
	if (!take_date(&at, now, f) || (*at && (!take_time(&at, f) || !take_zone(&at, f))))
		return false;
	if (!f->has_year) { /* date(1) prints it last */
		if (!take_digits(&at, 4, &f->tm.tm_year))
			return false;
		f->tm.tm_year -= 1900;
	}
	return !*at;
}

static bool has_same_fields(const struct tm *a, const struct tm *b)
{
	return a->tm_year == b->tm_year && a->tm_mon == b->tm_mon && a->tm_mday == b->tm_mday &&
	       a->tm_hour == b->tm_hour && a->tm_min == b->tm_min && a->tm_sec == b->tm_sec;
}

/* Returns the number of times that the local clock showed @f: none in a gap of daylight saving time, two in an overlap. */
static int find_local(const struct fields *f, time_t *ret)
{
	const struct tm *wanted = &f->tm;
	int count = 0;

	for (int is_summer = 0; is_summer < 2; is_summer++) {
		struct tm tm = *wanted;

		tm.tm_isdst = is_summer;
		time_t found = mktime(&tm);
		if (f->is_summer != !is_summer && has_same_fields(&tm, wanted) && (!count || found != *ret)) {
			*ret = found;
			count++;
		}
	}
	return count;
}

int moment_parse(const char *text, int64_t now_ns, int64_t *ret, struct err *err)
{
	struct fields f;

	if (parse_relative(text, now_ns, ret))
		return 0;
	if (!parse_absolute(text, (time_t)(now_ns / NS_PER_S), &f))
		return err_set(
			err, -EINVAL,
			"\"%.80s\" is not a time; write \"10m ago\", \"2027-01-04 15:04:05\" or 2027-01-04T15:04:05Z",
			text);
	struct tm normalized = f.tm;
	time_t seconds = timegm(&normalized) - f.offset;
	int count = !has_same_fields(&normalized, &f.tm) ? 0 : f.has_offset ? 1 : find_local(&f, &seconds);
	if (count == 2)
		return err_set(err, -EINVAL,
			       "the local clock showed %.80s twice; add the offset from UTC, like +01:00",
			       text);
	if (!count || seconds <= 0 || f.tm.tm_year > YEAR_MAX - 1900)
		return err_set(err, -EINVAL, "there is no such time as %.80s from 1970 to %d", text,
			       YEAR_MAX);
	*ret = seconds * NS_PER_S + f.fraction_ns;
	return 0;
}

bool moment_is_relative(const char *text)
{
	return parse_relative(text, INT64_MAX, &(int64_t){0});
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
