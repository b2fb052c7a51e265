/*
 * trust - the time in which what lies on a disk tier is believed without a look at its bytes.
 *
 * What a process wrote is in the page cache, whoever comes after it, as long as the machine runs, the disk stays mounted and none
 * of it was lost on the way to the device. So the mark of that time is a hash of the boot, of the mount, and of a small file on
 * the tier (docs/formats/trust.md) that is made anew when the device works again after errors. Sidecars hold the mark in which
 * their object was written or verified last. The file serves to try the device, too.
 */
#ifndef CACHE_NODE_STORAGE_TRUST_H
#define CACHE_NODE_STORAGE_TRUST_H

#include <stdint.h>

#include "cache-node/storage/sidecar.h"
#include "common/base/attr.h"

/* The mark of the disk tier in folder @dir_fd, where the file is made if there is none. A disk that takes no file does without.
 * 0, -errno. */
MUST_CHECK int trust_mark(int dir_fd, const uint8_t boot[SIDECAR_BOOT_BYTES],
			  uint8_t ret[SIDECAR_BOOT_BYTES]);

/* Makes the file anew: the mark is another one. 0, -errno. */
MUST_CHECK int trust_renew(int dir_fd);

/* Reads the file from the device, past the page cache where that is possible, and with @write writes it back as it is. 0, -ENOENT,
 * -errno. */
MUST_CHECK int trust_try(int dir_fd, bool write);

#endif
