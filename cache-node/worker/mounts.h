/*
 * mounts - the FUSE sessions of this worker: taken over at start, made and ended on request, moved to new versions.
 */
#ifndef CACHE_NODE_WORKER_MOUNTS_H
#define CACHE_NODE_WORKER_MOUNTS_H

#include <stddef.h>
#include <stdint.h>

#include "cache-node/datasets/datasets.h"
#include "cache-node/fuse/readonly/session.h"
#include "cache-node/supervisor/control.h"
#include "cache-node/supervisor/supervisor.h"
#include "cache-node/write/volume.h"
#include "common/base/attr.h"
#include "common/base/err.h"

struct mounts;

struct mounts_config {
	struct control *control;
	struct mounter_client *mounter;
	uint32_t features; /* enum shm_features of new mounts */
	int state_fd;      /* the state directory; borrowed */
};

/* 0 or -ENOMEM. Datasets come later (mounts_attach), since they tell of new versions from their first moment on. */
MUST_CHECK int mounts_new(const struct mounts_config *config, struct mounts **ret);

/* For an orderly end: waits until those that were unmounted are used by nobody. None may be listed. A worker leaves its mounts
 * to its successor instead. NULL is fine; returns NULL. */
struct mounts *mounts_free(struct mounts *m);

/* Where datasets are found from here on. */
void mounts_attach(struct mounts *m, struct datasets *datasets);

/* Before mounts_adopt(). */
void mounts_attach_cache(struct mounts *m, const struct cache *cache);

/* Needed for mounts of writable datasets. */
void mounts_attach_volumes(struct mounts *m, struct volumes *volumes);

/* Serves again what a former worker served. One that cannot be served is logged and stays until a dataset is published there:
 * then it is tried again, or another mount takes its place. Who asks meanwhile waits, and gets ESTALE after some seconds. */
void mounts_adopt(struct mounts *m, const struct kept_session *sessions, size_t count);

/* What a publish comes with. No session is opened, served again or joined for it unless it says so of that very session;
 * of a kept one, which follows the head from then on, it is asked with the head's version. */
struct mounts_permit {
	/* 0; or a negative code with words. No lock is held. */
	int (*allows)(void *ctx, const char *dataset, uint64_t version, struct err *err);
	void *ctx;
	/* Of a session that is opened for it; AUTO, 0: as the dataset says. */
	Larder__V1__Volume__Profile profile;
	uint32_t gid;
	bool writable;                      /* if the dataset is */
	bool force_gid;                     /* all files show the gid */
	uint32_t overlay_mode, overlay_uid; /* as in PublishRequest */
	bool keeps_version;                 /* it does not follow the dataset */
	bool is_private;                    /* this and the rest as in PublishRequest */
	uint32_t private_uid;
	bool admits_group, ignores_owner;
};

/* Mounts a dataset at @target. Mounting what is mounted there already is no error. 0 with the version shown; -EBUSY when
 * something else is mounted there; what @permit or the mounter says, with words. */
MUST_CHECK int mounts_publish(struct mounts *m, struct node_dataset *d, const char *target,
			      const struct catalog_head *head, const struct mounts_permit *permit,
			      struct err *err);

/* Tells the datasets which of them have mounts that follow new versions (auto_sync.h). For one thread at a time. */
void mounts_note_uses(struct mounts *m);

/* Unmounts. -ENOENT: nothing of ours; -EBUSY unless @lazy. */
MUST_CHECK int mounts_unpublish(struct mounts *m, const char *target, bool lazy, struct err *err);

/* Moves the mounts of a dataset to the version that they shall show (node_dataset_head). 0, or -EBUSY with a message if one
 * stays behind for now; it is tried again in the background. */
int mounts_follow(struct mounts *m, struct node_dataset *d, struct err *err);

/* An object was sealed. */
void mounts_sealed(struct mounts *m, const struct hash256 *object);

/* An object shall leave: who only might open it again lets it go. */
void mounts_wanted(struct mounts *m, const struct hash256 *object);

/* An object was damaged, and dropped. */
void mounts_spoiled(struct mounts *m, const struct hash256 *object);

/* Calls @visit with the statistics of each mount. */
void mounts_each(struct mounts *m, void (*visit)(void *ctx, const struct session_stats *stats), void *ctx);

/* Adds to the @status of a dataset what weakens the promises of its mounts. */
void mounts_add_warnings(struct mounts *m, Larder__V1__DatasetStatus *status);

/* Calls rw_session_prepare_exit() for each mount of a writable dataset. */
void mounts_prepare_exit(struct mounts *m, int64_t until_ns);

#endif
