#include "common/base/cron.h"

#include <errno.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#define BLANKS    " \t"
#define HORIZON_S (9 * 366 * INT64_C(86400)) /* leap days are at most eight years apart */

enum { MINUTE, HOUR, DAY, MONTH, WEEKDAY, PARTS };

static const struct part {
	const char *what, *names; /* three letters each, from .least on */
	unsigned least, most;
} parts[PARTS] = {{"minute", "", 0, 59},
		  {"hour", "", 0, 23},
		  {"day of the month", "", 1, 31},
		  {"month", "janfebmaraprmayjunjulaugsepoctnovdec", 1, 12},
		  {"day of the week", "sunmontuewedthufrisat", 0, 7}};

struct cron {
	uint64_t bits[PARTS];
	bool either_day; /* both are given: one of them is enough */
};

static bool take_number(const char **text, unsigned *ret)
{
	size_t len = strspn(*text, "0123456789");

	*ret = 0;
	for (size_t i = 0; i < len && i < 2; i++)
		*ret = 10 * *ret + (unsigned)(*(*text)++ - '0');
	return len == 1 || len == 2;
}

static bool take_value(const char **text, const struct part *p, unsigned *ret)
{
	for (unsigned i = 0; p->names[(size_t)3 * i]; i++) {
		if (strncasecmp(*text, p->names + (size_t)3 * i, 3) != 0)
			continue;
		*text += 3;
		*ret = p->least + i;
		return true;
	}
	return take_number(text, ret) && *ret >= p->least && *ret <= p->most;
}

static bool take_char(const char **text, char c)
{
	bool is = **text == c;

	*text += is;
	return is;
}

/* One value with a step goes on to the last. */
static bool take_range(const char **text, const struct part *p, uint64_t *bits)
{
	unsigned from = p->least, to = p->most, step = 1;
	bool all = take_char(text, '*');

	if (!all && !take_value(text, p, &from))
		return false;
	if (!all && **text != '/')
		to = from;
	if (!all && take_char(text, '-') && !take_value(text, p, &to))
		return false;
	if (take_char(text, '/') && (!take_number(text, &step) || !step))
		return false;
	for (unsigned i = from; i <= to; i += step)
		*bits |= UINT64_C(1) << i;
	return from <= to;
}

static const char *spelled_out(const char *text)
{
	static const char *const words[][2] = {{"@hourly", "0 * * * *"},  {"@daily", "0 0 * * *"},
					       {"@weekly", "0 0 * * 0"},  {"@monthly", "0 0 1 * *"},
					       {"@yearly", "0 0 1 1 *"},  {"@midnight", "0 0 * * *"},
					       {"@annually", "0 0 1 1 *"}};

	for (size_t i = 0; i < LENGTH(words); i++)
		if (strcmp(text, words[i][0]) == 0)
			return words[i][1];
	return text;
}

static int parse(const char *schedule, struct cron *ret, struct err *err)
{
	const char *text = spelled_out(schedule);

	*ret = (struct cron){.either_day = true};
	for (size_t i = 0; i < PARTS; i++) {
		bool good;
		text += strspn(text, BLANKS);
		if ((i == DAY || i == WEEKDAY) && *text == '*')
			ret->either_day = false;
		while ((good = take_range(&text, &parts[i], &ret->bits[i])) && take_char(&text, ','))
			;
		if (!good || !strchr(BLANKS, *text))
			return err_set(
				err, -EINVAL,
				"schedule \"%.100s\": the %s must be * or from %u to %u, for example \"0 3 * * *\"",
				schedule, parts[i].what, parts[i].least, parts[i].most);
	}
	ret->bits[WEEKDAY] |= ret->bits[WEEKDAY] >> 7; /* Sunday has two numbers */
	return text[strspn(text, BLANKS)]
		       ? err_set(err, -EINVAL, "schedule \"%.100s\" has more than five parts", schedule)
		       : 0;
}

static bool has(const struct cron *c, size_t part, int value)
{
	return c->bits[part] >> value & 1;
}

static bool has_day(const struct cron *c, const struct tm *tm)
{
	bool day = has(c, DAY, tm->tm_mday), weekday = has(c, WEEKDAY, tm->tm_wday);

	return has(c, MONTH, tm->tm_mon + 1) && (c->either_day ? day || weekday : day && weekday);
}

int cron_next(const char *schedule, int64_t after_s, int64_t *ret_s, struct err *err)
{
	struct cron c;
	int r = parse(schedule, &c, err);

	for (time_t t = after_s / 60 * 60 + 60; !r && t < after_s + HORIZON_S;) {
		struct tm tm = {0};
		(void)gmtime_r(&t, &tm);
		time_t unit = !has_day(&c, &tm) ? 86400 : !has(&c, HOUR, tm.tm_hour) ? 3600 : 60;
		if (unit == 60 && has(&c, MINUTE, tm.tm_min)) {
			*ret_s = t;
			return 0;
		}
		t = t / unit * unit + unit;
	}
	return r ? r : err_set(err, -EINVAL, "schedule \"%.100s\" names a date that never occurs", schedule);
}

int64_t cron_previous(const char *schedule, int64_t now_s)
{
	int64_t found_s = 0, next_s;

	for (int64_t span_s = 60; !found_s && span_s < 2 * now_s; span_s *= 2)
		for (int64_t at_s = MAX(now_s - span_s, 0);
		     cron_next(schedule, at_s, &next_s, NULL) == 0 && next_s <= now_s;)
			found_s = at_s = next_s;
	return found_s;
}
