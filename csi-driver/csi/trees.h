/*
 * trees - volumes whose directories are datasets. Each member is a volume of its own to volumes.h, whose id and paths are those
 * of the whole followed by its directory. So it is authorized, reserved and restored by itself.
 *
 * The calls are those of volumes.h, to which they pass any other volume. Threads: any.
 */
#ifndef CSI_DRIVER_CSI_TREES_H
#define CSI_DRIVER_CSI_TREES_H

#include "csi-driver/csi/volumes.h"

/* Each as its namesake in volumes.h. A first publish mounts all members or none, and usage is that of all members together. */
MUST_CHECK int trees_stage(struct volumes *v, const struct volume_wish *w, struct err *err);
MUST_CHECK int trees_unstage(struct volumes *v, const char *volume, const char *path, struct err *err);
bool trees_has(struct volumes *v, const char *volume, const char *path);
MUST_CHECK int trees_publish(struct volumes *v, const struct volume_wish *w, struct err *err);
MUST_CHECK int trees_unpublish(struct volumes *v, const char *volume, const char *path, struct err *err);
MUST_CHECK int trees_measure(struct volumes *v, const char *volume, const char *path,
			     struct volume_usage *ret, struct err *err);

#endif
