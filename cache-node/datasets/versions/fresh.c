#include "cache-node/datasets/fresh.h"

#include <stdatomic.h>

#include "cache-node/datasets/auto_sync.h"
#include "cache-node/datasets/versions/versions.h"
#include "common/base/log.h"

#define GATEWAY_WAIT_NS (20 * NS_PER_S)   /* the AWS SDK for Java gives up after 30 seconds */
#define POLL_NS         (200 * NS_PER_MS) /* for a client that disconnects, and a store that is down */

struct fresh {
	_Atomic int64_t gateway_idle_ns; /* from then on, a request to the gateway is a first use */
};

const struct dataset_part fresh_part = {.size = sizeof(struct fresh)};

static struct fresh *fresh_of(const struct node_dataset *d)
{
	return d->parts[PART_FRESH];
}

/* Why @use has no reason to wait any longer, "" if it has the newest version, or NULL. The lock is held. */
static const char *reason_to_go(const struct node_dataset *d, const struct first_use *use)
{
	enum use_verdict verdict = auto_sync_plan_use(d, use).verdict;

	if (verdict == USE_GO && (d->head.version >= sync_state_get(d).version || following_is_failing(d)))
		return "";
	if (verdict == USE_GO_FAILED)
		return "the last listing failed";
	if (verdict == USE_GO_SLOW)
		return "a listing takes over a minute";
	if (!d->sources_ready)
		return "its sources are not ready";
	if (dataset_health_is_unreachable(d, use->began_ns))
		return "the store is unreachable";
	return clock_mono_ns() >= use->deadline_ns ? "the sync did not finish in time" : NULL;
}

static int wait_until_fresh(struct node_dataset *d, const struct fresh_request *q, int64_t limit_ns,
			    struct err *notice, struct err *err)
{
	struct waiting_use w = {.use = {q->began_ns, q->began_ns + limit_ns, q->is_pin, q->must_succeed}};
	const char *reason;
	int r = 0;

	LOCK_GUARD(&d->lock);
	auto_sync_add_use(d, &w);
	while (!(reason = reason_to_go(d, &w.use)) && !r) {
		if (dataset_is_stopped(d) || (q->is_abandoned && q->is_abandoned(q->ctx)))
			r = -ECANCELED;
		else if (clock_mono_ns() >= q->until_ns)
			r = -EINPROGRESS;
		else
			clock_cond_wait_until(&d->changed, &d->lock,
					      MIN(clock_mono_ns() + POLL_NS, q->until_ns));
	}
	list_remove(&w.link);
	if (reason && !*reason)
		return 0;
	/* The sync is still due, and a pinned mount would never start it. */
	node_dataset_note_use(d, USE_REQUEST);
	if (!reason)
		return r;
	if (q->must_succeed)
		return err_set(err, -ERR_UNREACHABLE, "a sync of %s is due, but %s", d->name, reason);
	(void)err_set(notice, -ESTALE, "%s starts with version %llu although a sync is due, because %s",
		      d->name, (unsigned long long)d->head.version, reason);
	log_write(LOG_WARN, "a use begins with the last version", LOG_STR("why", notice->text), NULL);
	return 0;
}

int node_dataset_await_fresh(struct node_dataset *d, const struct fresh_request *q, struct err *notice,
			     struct err *err)
{
	return wait_until_fresh(d, q, SCHEDULE_WAIT_NS, notice, err);
}

static void note_gateway_request(struct node_dataset *d)
{
	atomic_store_explicit(&fresh_of(d)->gateway_idle_ns, clock_mono_ns() + SCHEDULE_PAUSE_NS,
			      memory_order_relaxed);
}

bool node_dataset_gateway_must_wait(struct node_dataset *d)
{
	int64_t now_ns = clock_mono_ns();

	if (now_ns >= atomic_load_explicit(&fresh_of(d)->gateway_idle_ns, memory_order_relaxed)) {
		LOCK_GUARD(&d->lock);
		if (!reason_to_go(d, &(struct first_use){.began_ns = now_ns,
							 .deadline_ns = now_ns + GATEWAY_WAIT_NS}))
			return true;
	}
	note_gateway_request(d);
	return false;
}

void node_dataset_gateway_wait(struct node_dataset *d, int64_t began_ns)
{
	const struct fresh_request q = {.began_ns = began_ns, .until_ns = TASK_NEVER};

	if (node_dataset_gateway_must_wait(d))
		(void)wait_until_fresh(d, &q, GATEWAY_WAIT_NS, &(struct err){0}, NULL);
	note_gateway_request(d);
}

bool node_dataset_expects_version(struct node_dataset *d, uint64_t shown, int64_t until_ns)
{
	LOCK_GUARD(&d->lock);
	return !d->set->spec->version && (MAX(d->head.version, sync_state_get(d).version) > shown ||
					  syncing_status(d).began_ns || repair_due_ns(d) < until_ns);
}
