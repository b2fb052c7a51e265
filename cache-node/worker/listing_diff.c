/*
 * The versions of a dataset, and what changed between two of them.
 */
#include <errno.h>

#include "cache-node/datasets/tags.h"
#include "cache-node/worker/listing.h"
#include "common/base/mem.h"
#include "common/message.h"

/* ---- versions ---- */

static void describe_version(struct node_dataset *d, const struct catalog_head *head, Larder__V1__Version *v)
{
	struct vfs_stats stats = {0};
	struct err err = {0};

	if (tree_version_stats(d, head->version, &stats, &err)) {
		char *text = mem_strdup(err.text);
		if (text)
			v->message = text;
	}
	v->version = head->version;
	v->committed_ns = head->committed_ns;
	v->files = stats.files;
	v->bytes = stats.bytes;
	v->root.data = mem_dup(head->root.bytes, HASH256_BYTES);
	v->root.len = v->root.data ? HASH256_BYTES : 0;
}

/* Without memory, the tag is left out. */
static void add_tag(void *ctx, const Larder__V1__Tag *tag)
{
	const Larder__V1__VersionsReply *reply = ctx;

	for (size_t i = 0; i < reply->n_versions; i++) {
		Larder__V1__Version *v = reply->versions[i];
		char **tags =
			v->version == tag->version ? mem_resize(v->tags, v->n_tags + 1, sizeof *tags) : NULL;
		if (!tags)
			continue;
		v->tags = tags;
		tags[v->n_tags] = mem_strdup(tag->name);
		v->n_tags += tags[v->n_tags] != NULL;
	}
}

static int add_versions(struct node_dataset *d, Larder__V1__VersionsReply *reply)
{
	struct catalog_head *list;
	size_t count;
	uint64_t pinned;
	int r = node_dataset_versions(d, &list, &count, &pinned);

	if (r)
		return r;
	reply->versions = count ? mem_calloc(count, sizeof *reply->versions) : NULL;
	for (size_t i = 0; reply->versions && i < count; i++) {
		Larder__V1__Version *v = mem_calloc(1, sizeof *v);
		if (!v)
			break;
		larder__v1__version__init(v);
		describe_version(d, &list[i], v);
		v->latest = i == 0;
		v->pinned = pinned == v->version;
		reply->versions[reply->n_versions++] = v;
	}
	(void)mem_free(list);
	node_dataset_each_tag(d, add_tag, reply);
	return reply->n_versions == count ? 0 : -ENOMEM;
}

int listing_versions(struct node_dataset *d, Larder__V1__VersionsReply **ret, struct err *err)
{
	Larder__V1__VersionsReply *reply = mem_calloc(1, sizeof *reply);

	if (!reply)
		return err_set(err, -ENOMEM, "out of memory");
	larder__v1__versions_reply__init(reply);
	int r = add_versions(d, reply);
	if (r) {
		larder__v1__versions_reply__free_unpacked(reply, NULL);
		return err_set(err, r, "versions of %s: %s", node_dataset_name(d), err_text(r));
	}
	*ret = reply;
	return 0;
}

/* ---- changes ---- */

struct differ {
	bool (*send)(void *ctx, const Larder__V1__ChangeBatch *batch);
	void *ctx;

	uint8_t ino_key[INO_KEY_BYTES];
	Larder__V1__Change *changes[LISTING_BATCH];
	size_t count;
	bool refused;
};

static void flush(struct differ *x)
{
	Larder__V1__ChangeBatch batch = LARDER__V1__CHANGE_BATCH__INIT;

	batch.n_changes = x->count;
	batch.changes = x->changes;
	if (x->count && !x->refused && !x->send(x->ctx, &batch))
		x->refused = true;
	for (size_t i = 0; i < x->count; i++)
		larder__v1__change__free_unpacked(x->changes[i], NULL);
	x->count = 0;
}

static int on_change(void *ctx, const struct vfs_attr *old, const struct vfs_attr *new_)
{

	struct differ *x = ctx;
	Larder__V1__Change c = LARDER__V1__CHANGE__INIT;
	Larder__V1__Entry from, to;

	c.kind = !old   ? LARDER__V1__CHANGE__KIND__ADDED
		 : new_ ? LARDER__V1__CHANGE__KIND__CHANGED
			: LARDER__V1__CHANGE__KIND__REMOVED;
	if (old) {
		listing_describe(old, x->ino_key, &from);
		c.from = &from;
	}
	if (new_) {
		listing_describe(new_, x->ino_key, &to);
		c.to = &to;
	}
	x->changes[x->count] = message_copy(&c.base);
	if (!x->changes[x->count])
		return -ENOMEM;
	if (++x->count == LISTING_BATCH)
		flush(x);
	return x->refused ? -ECANCELED : 0;
}

int listing_diff(struct node_dataset *d, const Larder__V1__DiffRequest *q,
		 bool (*send)(void *ctx, const Larder__V1__ChangeBatch *batch), void *ctx, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct differ));
	struct differ *x = memory;

	if (!x)
		return err_set(err, -ENOMEM, "out of memory");
	x->send = send;
	x->ctx = ctx;
	ino_key_of(node_dataset_name(d), x->ino_key);
	uint64_t from = q->from, to = q->to;
	int r = *q->from_tag ? node_dataset_resolve_tag(d, q->from_tag, &from, err) : 0;
	if (r || (*q->to_tag && (r = node_dataset_resolve_tag(d, q->to_tag, &to, err)) != 0))
		return r;
	if (!from || !to)
		return err_set(err, -ENOENT, "version 0 does not exist; versions start at 1");
	r = tree_diff_versions(d, from, to, on_change, x, err);
	flush(x);
	return !r && x->refused ? -ECANCELED : r;
}
