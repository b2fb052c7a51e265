/*
 * snapshots - the VolumeSnapshots of claims, as jobs of a cache node (docs/design/kubernetes.md).
 *
 * The destination is the only record of a snapshot. A job ends with this process, because its captured state could not be resumed.
 *
 * Threads: any. Calls block, and return 0 or -errno with a message.
 */
#ifndef CSI_DRIVER_CSI_SNAPSHOTS_H
#define CSI_DRIVER_CSI_SNAPSHOTS_H

#include "common/kube/fill.h"
#include "common/rpc/rpc.h"
#include "csi-driver/csi/provisioned.h"

struct snapshots;

struct snapshot_status {
	char handle[SNAPSHOT_HANDLE_BYTES], volume[VOLUME_ID_BYTES];
	int64_t created_ns;
	uint64_t bytes;
	bool is_ready;
};

/* @node is the address of larder-node; @volumes is borrowed. The caller frees *ret. */
MUST_CHECK int snapshots_new(const char *node, struct provisioned *volumes, struct snapshots **ret,
			     struct err *err);

/* Cancels the jobs, and ends the calls that wait for them. */
void snapshots_stop(struct snapshots *s);

/* Accepts NULL; returns NULL. No call may be running. */
struct snapshots *snapshots_free(struct snapshots *s);

/* Starts or finds the snapshot, and returns once its state is captured. Stops waiting if @call is canceled, or with -EAGAIN
 * after five minutes; the capture goes on. */
MUST_CHECK int snapshots_create(struct snapshots *s, const Csi__V1__SnapshotRequest *q,
				const struct rpc_call *call, struct snapshot_status *ret, struct err *err);

/* 0 also if there is none. */
MUST_CHECK int snapshots_delete(struct snapshots *s, const char *handle, struct err *err);

/* The size of a complete snapshot. -ENOENT if there is none. */
MUST_CHECK int snapshots_measure(struct snapshots *s, const char *handle, uint64_t *ret_bytes,
				 struct err *err);

/* The snapshot @handle, if it exists. With "", those in the directories that this process has taken snapshots in, which
 * Kubernetes never asks for. The caller frees *ret. */
MUST_CHECK int snapshots_list(struct snapshots *s, const char *handle, struct snapshot_status **ret,
			      size_t *ret_count, struct err *err);

#endif
