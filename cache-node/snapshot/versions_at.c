#include "cache-node/snapshot/versions_at.h"

#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/text.h"
#include "common/doctor/events.h"
#include "common/namespace/messages.h"
#include "common/source/kind.h"

int versions_check_time(int64_t at_ns, struct err *err)
{
	char time[JSON_TIME_MAX];

	return (clock_wall_ns() - at_ns) / NS_PER_S < 0
		       ? err_set(err, -EINVAL, "%s is in the future", json_time_format(at_ns, false, time))
		       : 0;
}

static int add_record(const struct version_filter *f, struct source_version v,
		      const struct marker_record *record)
{
	bool was_current = record->since_ns <= f->check->at_ns && f->check->at_ns < v.mtime_ns;

	v.key_len = record->key_len;
	v.mtime_ns = record->since_ns;
	v.is_record = true;
	return was_current ? f->visit(f->ctx, &v, false) : 0;
}

/* A key has one version at most that was written without versioning, so that may have replaced an earlier one of any age. */
int version_filter_add(void *filter, const struct source_version *v)
{
	struct version_filter *f = filter;
	bool is_later = v->mtime_ns > f->check->at_ns;
	struct marker_record record;

	if (marker_record_parse(v, &record))
		return add_record(f, *v, &record);
	if (!source_is_hidden(v->key, v->key_len))
		past_check_add(f->check, v);
	if ((is_later && !v->is_unversioned) ||
	    (strlen(f->key) == v->key_len && memcmp(f->key, v->key, v->key_len) == 0))
		return 0;
	(void)snprintf(f->key, sizeof f->key, "%.*s", (int)v->key_len, v->key);
	return is_later || !v->is_deletion ? f->visit(f->ctx, v, is_later || v->changed_ns > f->check->at_ns)
					   : 0;
}

bool versions_hide_key(const char *key, size_t len)
{
	char top[64];

	(void)snprintf(top, sizeof top, "%.*s", memchr(key, '/', len) ? 0 : (int)len, key);
	return source_is_hidden(key, len) || text_after(top, NS_TEMPORARY_PREFIX) ||
	       text_after(top, DOCTOR_PREFIX) || strcmp(top, NS_ROOT_RIGHTS) == 0;
}
