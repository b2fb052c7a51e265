#include "cache-node/job/when.h"

#include "cache-node/datasets/tags.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/job/snapshot_store.h"

static int find_tag(struct node_dataset *d, const char *name, uint64_t *ret, struct err *err)
{
	return node_dataset_current_spec(d, NULL)->write.enabled
		       ? err_set(err, -ENOENT, "a writable Dataset has no tags")
		       : node_dataset_resolve_tag(d, name, ret, err);
}

int when_resolve_version(struct node_dataset *d, const Larder__V1__When *when, uint64_t *ret, struct err *err)
{
	*ret = when ? when->version : 0;
	if (when && (when->time_ns || *when->snapshot))
		return err_set(
			err, -EINVAL,
			"only a version or a tag can be loaded; for a time or a snapshot, load a Dataset whose source has `at` "
			"or `snapshot`");
	return when && (*when->tag || *when->name)
		       ? find_tag(d, *when->tag ? when->tag : when->name, ret, err)
		       : 0;
}

static int choose_snapshot(struct file_queue *q, char *name, struct state *s, struct err *err)
{
	s->snapshot = (Larder__V1__SnapshotSpec)LARDER__V1__SNAPSHOT_SPEC__INIT;
	s->snapshot.name = name;
	s->spec = *q->request.spec;
	s->spec.snapshot = &s->snapshot;
	q->request.spec = &s->spec;
	s->is_snapshot = snapshot_name_is_valid(name);
	return s->is_snapshot ? 0 : err_set(err, -EINVAL, "\"%.130s\" is not the name of a snapshot", name);
}

static int resolve_name(struct file_queue *q, const Larder__V1__When *when, struct state *s, struct err *err)
{
	char *name = when->name;
	struct node_dataset *d = q->request.dataset;
	CLEANUP(snapshot_store_free) struct snapshot_store *store = NULL;
	struct err why = {0};
	int tagged = find_tag(d, name, &s->version, &why);
	bool is_tag = tagged != -ENOENT && tagged != -EINVAL;
	int r = node_dataset_current_spec(d, NULL)->snapshot_count && choose_snapshot(q, name, s, NULL) == 0
			? snapshot_store_find(q, true, &store, err)
			: 0;

	s->is_snapshot = store != NULL;
	if (r)
		return is_tag ? err_wrap(err, r, "write @tag=%.63s, because the snapshots cannot be listed",
					 name)
			      : r;
	if (store && is_tag)
		return err_set(err, -EINVAL,
			       "%.63s is both a tag and a snapshot; write @tag=%.63s or @snapshot=%.63s",
			       name, name, name);
	s->at_ns = store || is_tag ? 0 : when->name_as_time_ns;
	if (!store && !is_tag && !s->at_ns)
		return err_set(
			err, -ENOENT,
			"%s has no tag or snapshot %.130s; see larder versions and larder snapshot list, or write a time like "
			"\"10m ago\" or \"2027-01-04 15:04\"",
			node_dataset_name(d), name);
	return is_tag && tagged ? err_copy(err, tagged, &why) : 0;
}

int when_resolve(struct file_queue *q, const Larder__V1__When *when, struct state *ret, struct err *err)
{
	*ret = (struct state){.at_ns = when ? when->time_ns : 0};
	if (!when || when->time_ns)
		return 0;
	return *when->snapshot ? choose_snapshot(q, when->snapshot, ret, err)
	       : *when->name   ? resolve_name(q, when, ret, err)
			       : when_resolve_version(q->request.dataset, when, &ret->version, err);
}

int state_open(const struct state *s, struct origin_request q, struct copy_origin **ret, struct err *err)
{
	q.version = s->version;
	q.at_ns = s->at_ns;
	return (s->is_snapshot ? snapshot_origin_open
		: s->at_ns     ? undelete_origin_open
			       : tree_origin_open)(&q, ret, err);
}
