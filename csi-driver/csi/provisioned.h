/*
 * provisioned - what the controller knows of the volumes that it has made. A volume's id does not have its directory, so that
 * comes from the PersistentVolume, or without an API server from the memory of this process.
 *
 * Threads: any. Calls block, and return 0 or -errno with a message.
 */
#ifndef CSI_DRIVER_CSI_PROVISIONED_H
#define CSI_DRIVER_CSI_PROVISIONED_H

#include <pthread.h>

#include "csi-driver/csi/terms.h"

#define PROVISIONED_KEPT 1024 /* volumes whose making is remembered */
#define VOLUME_ID_BYTES  128

struct volume_place {
	char id[VOLUME_ID_BYTES], name[KUBE_NAME_MAX + 1];
	char tenant[DATASET_LABEL_MAX + 1]; /* the namespace of its claim */
	char dataset[DATASET_FULL_MAX], directory[TERMS_FOLDER_MAX];
	bool is_writable; /* as far as its attributes say; a static volume counts as read-only */
	bool is_pending;  /* it is not filled yet */
};

struct provisioned {
	struct kube *kube;    /* borrowed; may be NULL */
	pthread_mutex_t lock; /* of the following */
	struct {
		uint64_t terms;
		struct volume_place *place; /* owned; NULL: the slot is free */
	} made[PROVISIONED_KEPT];           /* a ring */
	size_t made_count;
};

/* Frees what @p remembers. */
void provisioned_done(struct provisioned *p);

/* Remembers a new volume. -EEXIST if one of that name was made lately on other @terms. */
MUST_CHECK int provisioned_add(struct provisioned *p, const struct volume_place *place, uint64_t terms,
			       struct err *err);
void provisioned_forget(struct provisioned *p, const char *id);

/* Calls @visit with each volume of the driver, until that returns other than 0, which is the result. */
typedef int volume_place_fn(void *ctx, const struct volume_place *place);
MUST_CHECK int provisioned_each(struct provisioned *p, volume_place_fn *visit, void *ctx, struct err *err);

/* -ENOENT if there is no volume with that @id. */
MUST_CHECK int provisioned_find(struct provisioned *p, const char *id, struct volume_place *ret,
				struct err *err);

/* 0 if the volume has a writable Dataset that its claim's namespace may read, or also write. Anybody can create a claim, and only
 * a mount would check the grant. */
MUST_CHECK int provisioned_check_access(struct provisioned *p, const struct volume_place *place, bool writes,
					struct err *err);

/* -EBUSY while a volume is being filled from that snapshot. */
MUST_CHECK int provisioned_check_unused(struct provisioned *p, const char *handle, struct err *err);

#endif
