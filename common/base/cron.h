/*
 * cron - schedules as crontab(5) has them, in UTC: minute, hour, day of the month, month, day of the week; each *, a number or a
 * name, a range, with /STEP or without, or several by commas. Or @hourly, @daily, @weekly, @monthly, @yearly. Pure.
 */
#ifndef COMMON_BASE_CRON_H
#define COMMON_BASE_CRON_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

/* The first time of @schedule behind @after_s, in seconds since 1970. 0; -EINVAL with words: it is none, or has no such time. */
MUST_CHECK int cron_next(const char *schedule, int64_t after_s, int64_t *ret_s, struct err *err);

/* The last time of a valid @schedule at or before @now_s. */
int64_t cron_previous(const char *schedule, int64_t now_s);

#endif
