#include "operator-shim/cluster/next_sync.h"

#include "api/sync_delays.h"
#include "common/base/clock.h"

#define MINUTE_NS (60 * NS_PER_S)
#define JITTER_NS (2 * NS_PER_S) /* nodes convert the same time to different whole seconds */

/* A listing that is held back or has failed does not count in synced_ns. */
static bool awaits_retry(const Larder__V1__DatasetStatus *report, int64_t now_ns)
{
	return report->next_sync_ns > now_ns &&
	       (report->code || report->sync_delay == LARDER__V1__DATASET_STATUS__SYNC_DELAY__UPLOAD);
}

const Larder__V1__DatasetStatus *next_sync_choose(const Larder__V1__DatasetStatus *best,
						  const Larder__V1__DatasetStatus *other, int64_t now_ns)
{
	if (!best)
		return other;
	if (awaits_retry(best, now_ns) != awaits_retry(other, now_ns))
		return awaits_retry(best, now_ns) ? best : other;
	if (best->synced_ns != other->synced_ns)
		return best->synced_ns > other->synced_ns ? best : other;
	return best->next_sync_ns >= other->next_sync_ns ? best : other;
}

static const char *reason_of(const Larder__V1__DatasetStatus *report)
{
	static const char *const reasons[] = {
#define X(name, reason, text) [LARDER__V1__DATASET_STATUS__SYNC_DELAY__##name] = (reason),
		SYNC_DELAYS(X)
#undef X
	};
	size_t delay =
		report->code ? LARDER__V1__DATASET_STATUS__SYNC_DELAY__LISTING_FAILED : report->sync_delay;

	return reasons[delay < LENGTH(reasons) ? delay : 0];
}

static bool still_holds(const cJSON *next, const Larder__V1__DatasetStatus *report, int64_t now_ns)
{
	return json_is(next, "reason", reason_of(report)) &&
	       report->next_sync_ns >= json_time(next, "time") - JITTER_NS &&
	       (report->next_sync_ns - now_ns - JITTER_NS) / NS_PER_S <=
		       (int64_t)json_number(next, "withinSeconds");
}

void next_sync_report(struct status *s, const Larder__V1__DatasetStatus *report)
{
	const cJSON *next = json_at(s->json, "nextSync");
	char time[JSON_TIME_MAX];

	if (!report)
		return;
	if (!report->next_sync_ns) {
		if (report->following == LARDER__V1__DATASET_STATUS__FOLLOWING__NEVER)
			status_put(s, "nextSync", json_make("{'reason': $s}", SYNC_ON_REQUEST));
		else
			cJSON_DeleteItemFromObjectCaseSensitive(s->json, "nextSync");
		return;
	}
	if (still_holds(next, report, s->now_ns) && cJSON_Compare(s->json, s->before, true))
		return;
	int64_t minutes =
		MAX((report->next_sync_ns - s->now_ns - JITTER_NS + MINUTE_NS - 1) / MINUTE_NS, (int64_t)1);
	status_put(s, "nextSync",
		   json_make("{'reason': $s, 'time': $s, 'withinSeconds': $u}", reason_of(report),
			     json_time_format(report->next_sync_ns, false, time), (uint64_t)minutes * 60));
}
