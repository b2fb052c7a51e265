/*
 * Deletes the copies that the masters do not list for this node: those that were replaced while it was away, or that a writer
 * gave up on. Each goes only after all listed holders have verified theirs.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"

struct pass {
	struct volume *volume;
	size_t wanted, visited, dropped;
	struct id_set silent; /* holders that are not asked again, since each attempt may take minutes */
};

bool surplus_is_unlisted(const struct volume *v, const NsBlob *record)
{
	if (!record || record->spill || !record->references)
		return false;
	for (size_t i = 0; i < record->n_holders; i++)
		if (strcmp(record->holders[i], volume_node(v)) == 0)
			return false;
	return true;
}

/* From the start of the transit this node confirms the copy to no repair, and DROP_COPY voids what it has confirmed before. */
int surplus_delete(struct volume *v, struct blob_id id, struct holders *confirmed)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsBlob *blob = &(NsBlob){NS_INIT(blob), .lease = id.lease, .sequence = id.sequence,
				 .holders = confirmed->names, .n_holders = confirmed->count};

	if (!collect_begin_transit(v, id))
		return -ENOMEM;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(DROP_COPY), .blobs = &blob, .n_blobs = 1},
			    &reply);

	collect_end_transit(v, id, r ? NULL : confirmed);
	return r == -ESTALE ? -EAGAIN : r;
}

static int drop_if_surplus(void *pass, struct blob_id id, const NsBlob *record, UNUSED const NsTotals *totals)
{
	struct pass *p = pass;
	struct volume *v = p->volume;
	struct holders confirmed = {0};

	p->visited++;
	if (!surplus_is_unlisted(v, record) || !blob_exists(&v->staging->blobs, id))
		return 0;
	int r = record->n_holders < p->wanted || v->hooks->needs_blob(id)
			? -EAGAIN
			: replicas_confirm(v, record, &p->silent, &confirmed);

	if (!r)
		r = surplus_delete(v, id, &confirmed);
	holders_done(&confirmed);
	if (r)
		blob_queue_add(v, &v->staging->surplus, &id);
	p->dropped += !r;
	return r == -EAGAIN ? 0 : r;
}

void surplus_drop(struct volume *v, size_t wanted)
{
	struct volume_staging *s = v->staging;
	const struct blob_queue queued = blob_queue_take(v, &s->surplus);
	struct pass p = {.volume = v, .wanted = wanted};

	(void)!blobs_locate(v, queued.ids, queued.count, drop_if_surplus, &p); /* the rest stays queued */
	for (size_t i = p.visited; i < queued.count; i++)
		blob_queue_add(v, &s->surplus, &queued.ids[i]);
	(void)mem_free(queued.ids);
	cleanup_id_set(&p.silent);
	if (!queued.is_incomplete)
		return;
	blob_queue_add(v, p.dropped ? &s->watched : &s->surplus, NULL);
	if (p.dropped) /* it finds those that had no room in the queue */
		job_request(v, JOB_COLLECT);
}
