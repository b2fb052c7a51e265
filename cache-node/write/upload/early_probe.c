/*
 * Tests the store's conditional writes when a new dataset is mounted. The source keeps the result, so the first upload only has to
 * report it to the masters. If this fails, that upload runs the test itself.
 */
#include <pthread.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"

#define PROBING_NODES 8u /* on average, however large the cluster */

struct early_probe {
	struct work_item work;
	struct volume *volume;
};

static bool is_needed(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct peer_members *members = peers_members(v->all->config.peers);
	bool is_chosen = !members || random_id() % members->list->n_nodes < PROBING_NODES;
	uint64_t store;

	(void)peer_members_unref(members);
	return is_chosen && node_dataset_current_spec(v->dataset, &store)->source_count &&
	       volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &reply) == 0 &&
	       reply->totals->probed_store != store;
}

uint64_t volume_probe_id(struct volume *v)
{
	const char *node = volume_node(v);

	return node ? v->channel->dataset + crc32c(0, node, strlen(node)) + 1 : 0;
}

static void run_probe(struct work_item *work)
{
	struct early_probe *p = CONTAINER_OF(work, struct early_probe, work);
	struct volume *v = p->volume;
	char thread_name[16] = "";
	struct source_writer writer;
	struct err err = {0};
	bool enforced;

	(void)pthread_getname_np(pthread_self(), thread_name, sizeof thread_name);
	(void)pthread_setname_np(pthread_self(), "store-probe");
	if (is_needed(v) && store_writer(v, &writer, &err) == 0)
		(void)!source_probe_conditions(&writer, volume_probe_id(v), &enforced, &err);
	v->uploader->is_probing = false;
	wait_signal(v, EVENT_UPLOADS);
	(void)pthread_setname_np(pthread_self(), thread_name);
	(void)mem_free(p);
}

void volume_probe_store(struct volume *v)
{
	struct early_probe *p =
		atomic_exchange(&v->uploader->was_mounted, true) ? NULL : mem_alloc(sizeof *p);

	if (!p)
		return;
	*p = (struct early_probe){.work.run = run_probe, .volume = v};
	v->uploader->is_probing = true;
	blocking_pool_add(&v->uploads, &p->work);
}
