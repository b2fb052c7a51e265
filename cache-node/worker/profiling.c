#include "cache-node/worker/profiling.h"

#include <errno.h>
#include <poll.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/profile/advice.h"
#include "cache-node/profile/profile.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/kube/kube.h"

#define CANCEL_POLL_MS 50

struct result {
	bool was_asked, is_accepted;
	cJSON *datasets; /* owned */
};

void profiling_answer_peer(UNUSED const struct console *c, const Larder__V1__PeerQuery *q,
			   Larder__V1__PeerReport *report)
{
	if (q->profile_seconds) {
		report->accepted = profile_start(q->profile, q->dataset, q->profile_seconds, NULL) == 0;
		return;
	}
	CLEANUP(kube_json_free) cJSON *datasets = profile_collect(q->profile);
	char *text = datasets ? cJSON_PrintUnformatted(datasets) : NULL;
	report->profile = text ? mem_strdup(text) : NULL;
	cJSON_free(text);
}

static void take_report(void *result, UNUSED const char *node, const Larder__V1__PeerReport *report)
{
	*(struct result *)result = (struct result){true, report && report->accepted,
						   report ? cJSON_Parse(report->profile) : NULL};
}

static int start_on_peer(const struct console *c, const char *node, const Larder__V1__PeerQuery *query,
			 struct err *err)
{
	struct result started = {0};

	console_ask_peers(c, node, query, take_report, &started);
	cJSON_Delete(started.datasets);
	if (!started.was_asked)
		return err_set(err, -ENOENT, "this node knows no cache node %.253s", node);
	return started.is_accepted ? 0
				   : err_set(err, -EBUSY,
					     "node %.253s does not respond, or runs too many profiles", node);
}

static int record(const struct console *c, struct rpc_call *call, const Larder__V1__ProfileRequest *q,
		  cJSON **ret, struct err *err)
{
	Larder__V1__PeerQuery query = LARDER__V1__PEER_QUERY__INIT;
	struct tls *tls = member_identity(c->member);
	bool is_here = !*q->node || (tls && strcmp(tls_self(tls).name, q->node) == 0);
	struct result ended = {0};

	query.dataset = q->dataset;
	query.profile = (uint64_t)clock_wall_ns() ^ (uint64_t)crc32c(0, q->dataset, strlen(q->dataset)) << 30;
	query.profile_seconds = q->seconds;
	int r = is_here ? profile_start(query.profile, q->dataset, q->seconds, err)
			: start_on_peer(c, q->node, &query, err);
	if (r)
		return r;
	for (int64_t until_ns = clock_mono_ns() + q->seconds * NS_PER_S;
	     clock_mono_ns() < until_ns && !rpc_cancelled(call);)
		(void)poll(NULL, 0, CANCEL_POLL_MS);
	query.profile_seconds = 0;
	if (!is_here)
		console_ask_peers(c, q->node, &query, take_report, &ended);
	*ret = is_here ? profile_collect(query.profile) : ended.datasets;
	return *ret ? 0
		    : err_set(err, -EIO,
			      "the node did not return the profile; try again, and name one dataset");
}

static int add_advice(const struct console *c, cJSON *datasets, uint32_t seconds)
{
	for (cJSON *one = cJSON_GetArrayItem(datasets, 0); one; one = one->next) {
		CLEANUP(datasets_unref)
		struct node_dataset *d = datasets_find(c->parts->datasets, json_text(one, "name"));
		if (d && !json_put(one, "advice",
				   profile_advice(one, node_dataset_current_spec(d, NULL), seconds)))
			return -ENOMEM;
		const char *advice = d ? node_dataset_sharing_advice(d) : NULL;
		CLEANUP(free_str)
		char *text = advice ? mem_printf("Each node fetches for itself: %s.", advice) : NULL;
		if (text &&
		    !json_put(cJSON_GetObjectItemCaseSensitive(one, "advice"), NULL, json_make("$s", text)))
			return -ENOMEM;
	}
	return 0;
}

void profiling_answer(const struct console *c, struct rpc_call *call, const Larder__V1__ProfileRequest *q)
{
	CLEANUP(free_str) char *name = mem_strndup(q->dataset, strcspn(q->dataset, ":"));
	CLEANUP(datasets_unref)
	struct node_dataset *d = name ? datasets_find(c->parts->datasets, name) : NULL;
	CLEANUP(kube_json_free) cJSON *datasets = NULL;
	struct err err = {0};

	int r = *q->dataset && !d
			? err_set(&err, -ENOENT, "there is no dataset %.130s on this node", q->dataset)
			: 0;
	d = datasets_unref(d); /* or its deletion would wait */
	if (!r && (!q->seconds || q->seconds > PROFILE_SECONDS_MAX))
		r = err_set(&err, -EINVAL, "a profile takes 1 to %u seconds", PROFILE_SECONDS_MAX);
	if (!r && (r = record(c, call, q, &datasets, &err)) == 0)
		r = add_advice(c, datasets, q->seconds);
	console_reply(call,
		      r ? NULL : json_make("{'seconds': $u, 'datasets': $j}", (uint64_t)q->seconds, datasets),
		      r, &err);
}
