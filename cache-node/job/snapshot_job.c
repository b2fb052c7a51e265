#include "cache-node/job/snapshot_job.h"

#include "cache-node/job/snapshot_store.h"
#include "common/base/mem.h"

static int list(struct file_queue *q, struct err *err)
{
	SNAPSHOT_LIST_CLEANUP struct snapshot_list all = {0};
	const struct snapshot_policy *p;
	int r = snapshot_check_policy(q, err);

	for (size_t next = 0; !r && (p = snapshot_next_policy(q, &next));) {
		CLEANUP(snapshot_store_free) struct snapshot_store *s = NULL;

		if ((r = snapshot_store_open(q, p, &s, err)) == 0)
			r = snapshot_store_list(s, q->request.spec->snapshot->name, &all, err);
		if (r && r != -ECANCELED)
			(void)err_wrap(err, r, "policy %s", p->name);
	}
	if (r || !(q->snapshots = mem_calloc(all.count + 1, sizeof(Larder__V1__SnapshotInfo *))))
		return r ? r : err_set(err, -ENOMEM, "out of memory");
	for (; q->snapshot_count < all.count; q->snapshot_count++)
		q->snapshots[q->snapshot_count] = TAKE(all.items[q->snapshot_count].info);
	return 0;
}

static int delete_one(struct file_queue *q, struct err *err)
{
	const Larder__V1__SnapshotSpec *spec = q->request.spec->snapshot;
	CLEANUP(snapshot_store_free) struct snapshot_store *s = NULL;
	int r = snapshot_store_find(q, spec->may_repeat, &s, err);

	return r || !s ? r : snapshot_store_delete(s, spec->name, err);
}

int snapshot_job_run(const struct job_request *q, struct err *err)
{
	switch ((int)q->spec->snapshot->action) {
	case LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST:
		return file_queue_run(q, list, err);
	case LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE:
		return file_queue_run(q, snapshot_create, err);
	case LARDER__V1__SNAPSHOT_SPEC__ACTION__VERIFY:
		return file_queue_run(q, snapshot_verify, err);
	case LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE:
		return file_queue_run(q, delete_one, err);
	default:
		return err_set(err, -ERR_UNSUPPORTED, "this node does not know that action on snapshots");
	}
}
