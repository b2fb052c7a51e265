/*
 * volumes - the volumes of one node (docs/design/kubernetes.md). larder-node mounts a dataset once, in a folder of its
 * own: a session. Each publish is a bind of that, made by the mounter; the last one that goes takes the session along.
 *
 * Nothing here looks into a mount, so nothing hangs in one. What is begun is in the ledger before it is done, and all can be asked
 * again. Errors are the codes whose gRPC status the CSI specification wants, with words for the pod's events.
 *
 * Threads: any. A thread of its own ends sessions and renews reservations.
 */
#ifndef CSI_DRIVER_CSI_VOLUMES_H
#define CSI_DRIVER_CSI_VOLUMES_H

#include "csi-driver/csi/terms.h"
#include "csi-driver/mounter_client.h"

struct volumes;

/* All of it is borrowed for their life. */
struct volumes_config {
	struct mounter_client *mounter;
	const char *node;   /* gRPC address of larder-node */
	const char *state;  /* folder of the ledger */
	const char *mounts; /* where the mounter makes the folders of sessions */
};

/* 0 and hands *ret to the caller; -errno with words. */
MUST_CHECK int volumes_new(const struct volumes_config *c, struct volumes **ret, struct err *err);

/* All mounts stay. NULL is fine; returns NULL. */
struct volumes *volumes_free(struct volumes *v);
DEFINE_CLEANUP(struct volumes *, volumes_free)

struct volume_wish {
	const char *volume, *path;
	const struct terms *terms;
	/* Of a publish: */
	const char *staged; /* the path that it was staged at */
	char *token;        /* of the pod; "": none */
	bool read_only;     /* the pod or the PersistentVolume asks for it */
};

/* Only notes it: who may read is known when a pod comes. -EEXIST: something else is staged there. */
MUST_CHECK int volumes_stage(struct volumes *v, const struct volume_wish *w, struct err *err);

/* Releases this node's reservation, unless the volume is still staged or published here. Fails while the node or the masters cannot
 * do that, so that the kubelet asks again. */
MUST_CHECK int volumes_unstage(struct volumes *v, const char *volume, const char *path, struct err *err);

/* Whether @volume is staged or published at @path. */
bool volumes_has(struct volumes *v, const char *volume, const char *path);

/* Of one that is published nothing is changed, unless its session has died; it keeps its mount options and its access mode.
 * -EEXIST: something else is published there; -EBUSY: it
 * is not staged, or for one pod alone; -EAGAIN: another call works on that path; what node and masters say of pod and dataset. */
MUST_CHECK int volumes_publish(struct volumes *v, const struct volume_wish *w, struct err *err);

/* Needs the mounter, and neither node nor masters. 0 also where nothing is. */
MUST_CHECK int volumes_unpublish(struct volumes *v, const char *volume, const char *path, struct err *err);

/* Has the mounter make the top of a volume over several datasets (trees.h). volumes_unpublish() removes it. */
MUST_CHECK int volumes_mount_tree(struct volumes *v, const char *path, const char *directories,
				  struct err *err);

/* Lists the directories of @path at which a volume is staged or published, or is about to be. Only those names are set. */
void volumes_list_below(struct volumes *v, const char *path, struct volume_members *ret);

/* The numbers of df. A read-only dataset has nothing free. */
struct volume_usage {
	uint64_t bytes, files, free_bytes, free_files;
	char problem[256]; /* "": the volume is healthy */
};

/* Of the dataset that is published at @path. -ENOENT: none is. */
MUST_CHECK int volumes_measure(struct volumes *v, const char *volume, const char *path,
			       struct volume_usage *ret, struct err *err);

/* Raises the limit of a volume that limits its directory; any other needs nothing. -ENOENT as above; -EAGAIN until the kubelet has
 * republished it to a new driver. */
MUST_CHECK int volumes_expand(struct volumes *v, const char *volume, const char *path, uint64_t bytes,
			      struct err *err);

/* How many there are. */
struct volume_counts {
	uint64_t published, sessions;
};
struct volume_counts volumes_count(struct volumes *v); /* any thread */

#endif
