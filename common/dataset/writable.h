/*
 * writable - the defaults and rules of spec.write. Pure.
 */
#ifndef COMMON_DATASET_WRITABLE_H
#define COMMON_DATASET_WRITABLE_H

#include "common/dataset/dataset.h"

/* Checks a writable dataset with valid sources, and sets the defaults that depend on other fields. 0, or -EINVAL with a message. */
MUST_CHECK int dataset_complete_write(struct dataset *d, struct err *err);

/* Lowers the default number of replicas to a cluster that has only @nodes; 0 means that their number is not known. */
void dataset_fit_replicas(struct dataset *d, uint64_t nodes);

/* Identifies the bucket and prefix that writes go to. It leaves out endpoint and credentials, so that they can be corrected
 * while uploads are pending. */
uint64_t dataset_write_location(const struct dataset *d);

/* As in a spec: "WriteBack". */
const char *write_mode_name(enum write_mode mode);

/* The dataset_write_location() of all Cache volumes. Since the masters let no location change, no Dataset can change to or from
 * that mode. */
#define WRITE_LOCATION_CACHE UINT64_C(1)

static inline bool write_mode_has_store(enum write_mode mode)
{
	return mode == WRITE_THROUGH || mode == WRITE_BACK;
}

#endif
