/*
 * datasets - the datasets that the masters have sent to this node, with their credentials, sources and versions.
 *
 * A dataset is found by name and reference-counted. Its task syncs it when it is new or changed, on request and periodically, and
 * fetches the versions that other nodes build. Specs and credentials are saved in the node memory, so that a new worker has them
 * without asking the masters. base/base.h describes the parts behind this interface.
 */
#ifndef CACHE_NODE_DATASETS_DATASETS_H
#define CACHE_NODE_DATASETS_DATASETS_H

#include <stddef.h>
#include <stdint.h>

#include "api/larder/v1/master.pb-c.h"
#include "api/larder/v1/node.pb-c.h"
#include "cache-node/cache/cache.h"
#include "cache-node/catalog/catalog.h"
#include "common/base/cancel.h"
#include "csi-driver/mounter_client.h"
#include "cache-node/supervisor/node_memory.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/dataset/dataset.h"
#include "common/manifest/manifest.h"
#include "common/placement.h"

struct datasets;
struct node_dataset; /* a counted reference to one */

struct datasets_config {
	struct catalog *catalog;
	struct cache *cache;
	struct peers *peers;     /* NULL: no peer cache. With one, the datasets live as long as the process */
	int64_t repair_delay_ns; /* before the stripes of a lost node are restored */
	struct mounter_client *mounter;
	struct node_memory *memory;
	int memory_fd;                             /* of that */
	struct source_loop *read_loop, *sync_loop; /* apart, so that a listing never delays a read */
	int temp_dir_fd;
	const struct cache_options *options; /* for the writable file roots; may be NULL */
	bool without_hedging;                /* of sources (common/source/source.h) */
	/* Mounts of a dataset are to show another version (or its first): node_dataset_head(). From the dataset's task. */
	void (*moved)(void *ctx, struct node_dataset *d);
	/* What is to be loaded ahead of readers may have changed: node_dataset_preload(). From the dataset's task, after
	 * datasets_retain(). May be NULL. */
	void (*preload)(void *ctx, struct node_dataset *d);
	/* Starts a scheduled snapshot, and returns 0 or -errno with a message. Likewise; may be NULL. */
	int (*start_job)(void *ctx, const Larder__V1__JobSpec *spec, struct err *err);
	/* A dataset is being deleted: its loads must have ended when this returns. May be NULL. */
	void (*leaving)(void *ctx, const char *full_name);
	void *ctx;
};

/* While @defers, changes are saved for the next worker only before a mount, and at the end. Each save writes all datasets. */
void datasets_defer_saving(struct datasets *all, bool defers);

/* Restores what the node memory holds. 0, -errno with a message. */
MUST_CHECK int datasets_new(const struct datasets_config *config, struct datasets **ret, struct err *err);

/* Stops the tasks, waits until all references are released, and frees the sources. */
struct datasets *datasets_free(struct datasets *all);
DEFINE_CLEANUP(struct datasets *, datasets_free)

/* Applies a spec or credentials; older generations are ignored. 0, -EINVAL and the like with a message. */
MUST_CHECK int datasets_put(struct datasets *all, const Larder__V1__Dataset *message, struct err *err);
MUST_CHECK int datasets_put_credential(struct datasets *all, const Larder__V1__Credential *message,
				       struct err *err);

/* What to ask the vault for: the credentials that @spec names, or with NULL those of all datasets, and which generations are here.
 * 0 with *ret owned by the caller (larder__v1__vault_pull_request__free_unpacked()); -ENOMEM. */
MUST_CHECK int datasets_wants(struct datasets *all, const Larder__V1__Dataset *spec,
			      Larder__V1__VaultPullRequest **ret);

/* The next four calls come from the watch of the masters of @cluster. The first applies a dataset's spec like datasets_put(), and
 * has its versions fetched. The second returns whether this node has that spec already. */
MUST_CHECK int datasets_announce(struct datasets *all, uint64_t cluster, const Larder__V1__KeptDataset *kept,
				 struct err *err);
bool datasets_have(struct datasets *all, uint64_t cluster, const Larder__V1__KeptDataset *kept);

/* Marks a dataset, or with NULL all, as no longer listed by the masters, until it is announced again. */
void datasets_withdraw(struct datasets *all, const char *full_name);

/* The masters have sent all changes: deletes the withdrawn datasets that are not mounted. */
void datasets_sweep(struct datasets *all, uint64_t cluster);

/* Copies the live nodes and their capacities. This node has the index @self. 0 or -ENOMEM. */
MUST_CHECK int datasets_put_members(struct datasets *all, const struct placement_node *nodes, size_t count,
				    uint32_t self);

/* Replaces all quotas of namespaces. An older generation is ignored. 0, -EINVAL, -EEXIST and
 * the like with a message; -ENOMEM. */
MUST_CHECK int datasets_put_quotas(struct datasets *all, const Larder__V1__Quotas *message, struct err *err);

/* Calls @visit with each of them, and what its datasets hold. */
void datasets_each_quota(struct datasets *all,
			 void (*visit)(void *ctx, const struct quota *q,
				       const struct cache_group_stats *held),
			 void *ctx);

/* Forgets a dataset and its head. Its cached data is evicted in the background, unless it is created again first.
 * -EBUSY while a mount of it is there or being made, -ENOENT. */
MUST_CHECK int datasets_delete(struct datasets *all, const char *namespace_, const char *name,
			       struct err *err);

/* The dataset, or NULL. datasets_unref() gives it back. */
struct node_dataset *datasets_find(struct datasets *all, const char *full_name);
struct node_dataset *datasets_unref(struct node_dataset *d);
DEFINE_CLEANUP(struct node_dataset *, datasets_unref)

/* Call it once all mounts of a former worker have opened their versions. From then on, the versions that the masters no longer
 * retain are dropped, and preloads start. */
void datasets_retain(struct datasets *all);

/* Calls @visit with each dataset, in the order they came. The lock of all is held meanwhile. */
void datasets_each(struct datasets *all, void (*visit)(void *ctx, struct node_dataset *d), void *ctx);

/* Asks the store of each source for any answer, once, and none after @deadline_ns; each may take twice the connect timeout. 0, or
 * with a message into @err, which is not NULL: -ERR_UNREACHABLE, -ECANCELED. */
MUST_CHECK int node_dataset_reach(struct node_dataset *d, int64_t deadline_ns, struct err *err);

/* A pod is getting the dataset, so its task will soon run that check. The status reports a store until it responds. */
void node_dataset_note_admit(struct node_dataset *d);

/* Counts a publish of large files that are not passed through, for its status. */
void node_dataset_note_slow_publish(struct node_dataset *d);

/* "namespace/name"; lives as long as the reference. */
const char *node_dataset_name(const struct node_dataset *d);

/* The number that identifies it in the cache. */
uint32_t node_dataset_number(const struct node_dataset *d);

/* Flags above the permission bits of an access mode. */
#define ACCESS_EXECUTABLE 010000u /* readers may execute a file that has no stored mode */
#define ACCESS_OWNER_WRITES \
	040000u /* the owner is shown as a writer, so that copies can be changed and removed */
#define ACCESS_STORED_MODES 020000u /* a stored mode replaces the permission bits */

struct node_dataset_access { /* of new mounts */
	uint32_t uid, gid;
	uint16_t mode, mode_flags;
	Larder__V1__Volume__Profile profile;
	int64_t open_wait_ns;
	bool noexec;
};
/* As of the latest message about the dataset. */
void node_dataset_access_get(struct node_dataset *d, struct node_dataset_access *ret);

/* If each node fetches @d for itself although its placement is shared: what to set, as static text. Otherwise NULL. */
const char *node_dataset_sharing_advice(struct node_dataset *d);

/* The version that mounts show: the newest, or the one that the spec pins; -ENOENT while there is none, with what is waited for
 * or wrong in @err. */
MUST_CHECK int node_dataset_head(struct node_dataset *d, struct catalog_head *ret, struct err *err);

/* Waits until there is a head, at most until @deadline_ns (CLOCK_MONOTONIC) or *stop. 0, -ETIMEDOUT or -ECANCELED with the
 * reason why it is not ready. A sync that failed for good (no such bucket, wrong key) ends the wait at once. */
MUST_CHECK int node_dataset_wait(struct node_dataset *d, int64_t deadline_ns, bool (*stop)(void *ctx),
				 void *ctx, struct catalog_head *ret, struct err *err);

/* The same until its sources can be read, too: credentials may come after the dataset. */
MUST_CHECK int node_dataset_wait_sources(struct node_dataset *d, int64_t deadline_ns, bool (*stop)(void *ctx),
					 void *ctx, struct err *err);

/* The same for a dataset that may not have arrived from the masters yet. Returns 0 with a reference in *ret, or also -ENOENT. */
MUST_CHECK int datasets_wait_ready(struct datasets *all, const char *full_name, int64_t deadline_ns,
				   struct cancel_token *cancel, struct node_dataset **ret, struct err *err);

/* The load that spec.preload asks for, of the version that mounts show. 0 with *ret owned by the caller
 * (larder__v1__job_spec__free_unpacked()), NULL: nothing is asked for; -ENOENT while there is no version, -ENOMEM. */
MUST_CHECK int node_dataset_preload(struct node_dataset *d, Larder__V1__JobSpec **ret);

/* Whether this node runs the syncs that no user has requested from a particular node. */
bool node_dataset_is_builder(struct node_dataset *d);

/* About how many bytes of it the cache can hold at once. */
uint64_t node_dataset_room(struct node_dataset *d);

/* A version that is kept; -ENOENT with a message. */
MUST_CHECK int node_dataset_version(struct node_dataset *d, uint64_t version, struct catalog_head *ret,
				    struct err *err);

/* All versions that are kept, newest first, owned by the caller (mem_free()), and the one that the spec pins (0: none). 0 or
 * -errno. */
MUST_CHECK int node_dataset_versions(struct node_dataset *d, struct catalog_head **ret, size_t *ret_count,
				     uint64_t *ret_pinned);

/* Opens the manifest of @root; the caller frees it. At a node's first use of a large dataset, this and the two above wait some
 * seconds for its manifest, and fail with -EAGAIN if that takes longer. node_dataset_wait() waits until its deadline. */
MUST_CHECK int node_dataset_open(struct node_dataset *d, const struct hash256 *root, struct manifest **ret,
				 struct err *err);

/* The cache object of a file entry (size at least 1) of a version that was listed by the spec of @config (catalog_head). The
 * caller puts it. -ESTALE when no such spec is known, -EIO when its source cannot be made now, -ENOMEM; with a message. For a
 * mounter that is being replaced it waits some seconds. */
MUST_CHECK int node_dataset_object(struct node_dataset *d, uint64_t config,
				   const struct manifest_found *entry, struct cache_object **ret,
				   struct err *err);

/* The bytes that read-ahead and loads may have in flight on this node. */
uint64_t node_dataset_read_ahead_bytes(const struct node_dataset *d);

/* Lists a dataset of any kind, for the background loads. */
struct dataset_walker {
	/* Calls @visit for the stored object of each file below the directory @path, and with NULL for each other entry. Blocks. A
	 * negative result of @visit ends the walk, which returns it. */
	int (*walk)(void *ctx, struct node_dataset *d, const char *path,
		    int (*visit)(void *ctx, const struct manifest_found *object), void *visit_ctx);
	/* The same for the entries of one directory whose paths start with @prefix, in the order of their names. */
	int (*list)(void *ctx, struct node_dataset *d, const char *prefix,
		    int (*visit)(void *ctx, const struct manifest_found *object), void *visit_ctx);
	/* Calls @visit with the path of each subdirectory of the directory @prefix, which is "" or ends in a slash. */
	int (*list_directories)(void *ctx, struct node_dataset *d, const char *prefix,
				int (*visit)(void *ctx, const char *path), void *visit_ctx);
	/* Asks the store ahead for the names in the directory @prefix, and for those below it that come with them. Blocks. */
	void (*prefetch_names)(void *ctx, struct node_dataset *d, const char *prefix);
	void *ctx;
};

/* Call it before any reader comes. Without a walker, only datasets with a manifest get a background load. */
void datasets_set_walker(struct datasets *all, struct dataset_walker walker);

/* A reader opened @e, whose strings end in NUL, and got @o. Shuffled opens and reads of weights start a background load. */
void node_dataset_note_open(struct node_dataset *d, const struct manifest_entry *e, struct cache_object *o);

struct node_sync {
	uint64_t objects, bytes; /* found so far; at the end: files and bytes of the version */
	uint64_t expected;       /* about how many objects there may be; 0: not known */
	uint64_t version;        /* at the end: the newest */
	bool changed;            /* at the end: whether the sync made it */
	char warning[512];       /* at the end: about directories that it left as they were; usually empty */
};
struct node_sync_request {
	char *const *globs; /* of what is listed; copied. None: everything */
	size_t count;
	bool (*progress)(void *ctx, const struct node_sync *now); /* false ends the wait */
	void *ctx;
	struct cancel_token *cancel; /* ends the wait too; may be NULL */
};
/* Asks for a sync and waits for its end. It may list more than was asked for: what others ask for meanwhile. 0 with *ret;
 * -EINVAL for a wrong glob, -EAGAIN while sources cannot be made; the error of the sync, with a message. */
MUST_CHECK int node_dataset_sync(struct node_dataset *d, const struct node_sync_request *request,
				 struct node_sync *ret, struct err *err);

/* Makes a status message, with the first conflicts by name where @named. 0 with *ret owned by the caller, -ENOMEM. */
MUST_CHECK int node_dataset_status(struct node_dataset *d, bool named, Larder__V1__DatasetStatus **ret);

/* The reference that a mount holds, from before it is made until nobody uses it: datasets_delete() refuses meanwhile. 0, or
 * -ENOENT when the dataset was deleted. node_dataset_unmount() gives it back (NULL is fine; returns NULL). */
MUST_CHECK int node_dataset_mount(struct node_dataset *d);
struct node_dataset *node_dataset_unmount(struct node_dataset *d);

#endif
