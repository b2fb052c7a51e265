#include "cache-node/snapshot/versions_at.h"

#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/text.h"
#include "common/doctor/events.h"
#include "common/namespace/messages.h"
#include "common/source/kind.h"

#define DAY_S INT64_C(86400)

int versions_check_bucket(const struct source_writer *w, struct bucket_history *ret, struct err *err)
{
	enum bucket_versioning versioning = VERSIONING_ENABLED;
	struct err why = {0};
	int r = source_get_versioning(w, &versioning, &why);

	*ret = (struct bucket_history){.is_suspended = !r && versioning == VERSIONING_SUSPENDED};
	if (r && r != -EACCES) /* else the listing of versions will tell */
		return err_copy(err, r, &why);
	if (!r && versioning == VERSIONING_NEVER)
		return err_set(
			err, -ERR_UNSUPPORTED,
			"the bucket keeps no versions; only a snapshot can bring files back: see larder snapshot list");
	return source_loses_marker_versions(w, &ret->loses_markers, err);
}

int versions_check_time(const struct source_writer *w, const char *prefix, int64_t at_ns,
			struct bucket_history *history, struct err *err)
{
	int64_t age_s = (clock_wall_ns() - at_ns) / NS_PER_S;
	char time[JSON_TIME_MAX];
	struct source_expiry expiry;
	struct err why = {0};

	(void)json_time_format(at_ns, false, time);
	if (age_s < 0)
		return err_set(err, -EINVAL, "%s is in the future", time);
	int r = source_get_expiry(w, prefix, &expiry, &why);
	if (r && !source_is_refusal(r) && r != -ERR_CORRUPT)
		return err_copy(err, r, &why);
	history->is_expiry_unknown = r || expiry.is_unbounded;
	return !r && expiry.version_days && age_s > expiry.version_days * DAY_S
		       ? err_set(err, -ERANGE,
				 "a lifecycle rule removes versions after %u days, so the bucket "
				 "may no longer have what it had at %s; "
				 "choose a later time, or a snapshot",
				 expiry.version_days, time)
		       : 0;
}

static int add_record(const struct version_filter *f, struct source_version v,
		      const struct marker_record *record)
{
	bool was_current = record->since_ns <= f->at_ns && f->at_ns < v.mtime_ns;

	v.key_len = record->key_len;
	v.mtime_ns = record->since_ns;
	v.is_record = true;
	return was_current ? f->visit(f->ctx, &v, false) : 0;
}

/* A key has one version at most that was written without versioning, so that may have replaced an earlier one of any age. */
int version_filter_add(void *filter, const struct source_version *v)
{
	struct version_filter *f = filter;
	bool is_later = v->mtime_ns > f->at_ns;
	struct marker_record record;

	if (marker_record_parse(v, &record))
		return add_record(f, *v, &record);
	if ((is_later && !v->is_unversioned) ||
	    (strlen(f->key) == v->key_len && memcmp(f->key, v->key, v->key_len) == 0))
		return 0;
	(void)snprintf(f->key, sizeof f->key, "%.*s", (int)v->key_len, v->key);
	return is_later || !v->is_deletion ? f->visit(f->ctx, v, is_later) : 0;
}

bool versions_hide_key(const char *key, size_t len)
{
	char top[64];

	(void)snprintf(top, sizeof top, "%.*s", memchr(key, '/', len) ? 0 : (int)len, key);
	return source_is_hidden(key, len) || text_after(top, NS_TEMPORARY_PREFIX) ||
	       text_after(top, DOCTOR_PREFIX) || strcmp(top, NS_ROOT_RIGHTS) == 0;
}
