/*
 * The manifests that trees have open. All trees of one version share it, and with it the index of its escaped keys.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/tree/backend.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define IDLE_NS (60 * NS_PER_S)

struct open_version {
	struct vfs_keys keys;
	uint64_t dataset; /* its serial */
	struct list link; /* the lock guards this and the rest */
	unsigned users;
	int64_t kept_until_ns; /* even without users */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static struct list versions = {&versions, &versions};

static struct vfs_keys *use_open(uint64_t dataset, const struct vfs_version *version)
{
	LOCK_GUARD(&lock);
	list_for_each (l, &versions) {
		struct open_version *v = LIST_ENTRY(l, struct open_version, link);
		if (v->dataset == dataset && memcmp(&v->keys.tree->version, version, sizeof *version) == 0) {
			v->users++;
			return &v->keys;
		}
	}
	return NULL;
}

int tree_version_acquire(struct file_tree *t, const struct vfs_version *version, struct err *err)
{
	CLEANUP(vfs_tree_close) struct vfs_tree *manifest = NULL;

	t->keys = use_open(node_dataset_serial(t->dataset), version);
	int r = t->keys ? 0 : vfs_tree_open(t->live.fs, version, &manifest, err);
	if (r || t->keys)
		return r;
	struct open_version *v = mem_alloc(sizeof *v);
	if (!v)
		return err_set(err, -ENOMEM, "out of memory");
	*v = (struct open_version){.dataset = node_dataset_serial(t->dataset), .users = 1};
	vfs_keys_init(&v->keys, TAKE(manifest));
	t->keys = &v->keys;
	LOCK_GUARD(&lock);
	list_push_back(&versions, &v->link);
	return 0;
}

/* Moves @v to @unused if nobody needs it. The lock is held. */
static void retire(struct open_version *v, struct list *unused)
{
	if (v->users || clock_mono_ns() < v->kept_until_ns)
		return;
	list_remove(&v->link);
	list_push_back(unused, &v->link);
}

static void close_all(struct list *unused)
{
	list_for_each_safe (l, next, unused) {
		struct open_version *v = LIST_ENTRY(l, struct open_version, link);
		vfs_keys_done(&v->keys);
		(void)mem_free(v);
	}
}

void tree_version_release(struct file_tree *t)
{
	struct list unused;

	if (!t->keys)
		return;
	struct open_version *v = CONTAINER_OF(t->keys, struct open_version, keys);
	list_init(&unused);
	(void)pthread_mutex_lock(&lock);
	v->users--;
	if (t->flags & TREE_FOR_GATEWAY)
		v->kept_until_ns = clock_mono_ns() + IDLE_NS;
	retire(v, &unused);
	(void)pthread_mutex_unlock(&lock);
	close_all(&unused);
}

void trees_expire(void)
{
	struct list unused;

	list_init(&unused);
	(void)pthread_mutex_lock(&lock);
	list_for_each_safe (l, next, &versions)
		retire(LIST_ENTRY(l, struct open_version, link), &unused);
	(void)pthread_mutex_unlock(&lock);
	close_all(&unused);
}

int tree_version_stats(struct node_dataset *d, uint64_t version, struct vfs_stats *ret, struct err *err)
{
	CLEANUP(vfs_tree_close) struct vfs_tree *manifest = NULL;

	int r = vfs_dataset_tree(d, version, &manifest, err);
	if (!r)
		vfs_statfs(manifest, ret);
	return r;
}

int tree_diff_versions(struct node_dataset *d, uint64_t from, uint64_t to, vfs_change_fn *change, void *ctx,
		       struct err *err)
{
	CLEANUP(vfs_tree_close) struct vfs_tree *old = NULL;
	CLEANUP(vfs_tree_close) struct vfs_tree *new_ = NULL;

	int r = vfs_dataset_tree(d, from, &old, err);
	if (!r)
		r = vfs_dataset_tree(d, to, &new_, err);
	return r ? r : vfs_diff(old, new_, change, ctx, err);
}
