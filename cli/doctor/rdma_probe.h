/*
 * rdma_probe - tries whether this machine can do what --rdma needs.
 */
#ifndef CLI_DOCTOR_RDMA_PROBE_H
#define CLI_DOCTOR_RDMA_PROBE_H

#include "common/base/err.h"

/* Writes 1 MiB from the first device to itself, within 5 s. Call it before the process has threads. 0, and @ret describes the
 * devices; -ENOMEM with such a description if only little memory may be locked; another -errno, and @ret says what failed. */
MUST_CHECK int rdma_probe(struct err *ret);

#endif
