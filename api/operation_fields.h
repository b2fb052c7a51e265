/*
 * operation_fields - the one table of what may stand in a DataLoad and in a DataEvict, which name objects and nodes the same
 * way; its columns are those of api/dataset_fields.h.
 */
#ifndef API_OPERATION_FIELDS_H
#define API_OPERATION_FIELDS_H

#include "api/dataset_fields.h"

#define OPERATION_FIELDS(X, ID)                                                                                      \
	X(ID##_SPEC, "spec", MAP, NULL, 0, 0, NULL, NEEDED, "Of what, where and when.")                              \
	X(ID##_DATASET, "spec.dataset", TEXT, NULL, 0, 0, "label", NEEDED,                                           \
	  "Name of the Dataset, in the same namespace.")                                                             \
	X(ID##_PATHS, "spec.paths", TEXTS, NULL, 0, 256, "glob", ACTED,                                              \
	  "Globs of paths in the dataset; without them and without list: all.")                                      \
	X(ID##_LIST, "spec.list", TEXTS, NULL, 0, 4096, NULL, ACTED,                                                 \
	  "Paths as they are written, each with all below it, in the place of globs.")                               \
	X(ID##_NODE_SELECTOR, "spec.nodeSelector", FREE, NULL, 0, 0, NULL, ACTED,                                    \
	  "Labels of the nodes that each do all of it; none: a load is of the dataset's homes, an eviction of all.") \
	X(ID##_SCHEDULE, "spec.schedule", TEXT, NULL, 0, 0, NULL, ACTED,                                             \
	  "When it is done again, as cron has it (\"0 3 * * *\"), in UTC; none: once, now.")                         \
	X(ID##_SUSPEND, "spec.suspend", BOOL, "false", 0, 1, NULL, ACTED,                                            \
	  "Nothing is begun while this is true; what runs goes on.")                                                 \
	X(ID##_BACKOFF_LIMIT, "spec.backoffLimit", NUMBER, "6", 0, 100, NULL, ACTED,                                 \
	  "How often what failed is tried again, each time after a longer pause.")                                   \
	X(ID##_TTL, "spec.ttlAfterFinished", DURATION, NULL, 0, 87600 * FIELD_H, NULL, ACTED,                        \
	  "How long this object is kept once it is complete or has failed; none: until it is deleted.")

#define LOAD_FIELDS(X)                                                                     \
	OPERATION_FIELDS(X, DL)                                                            \
	X(DL_BANDWIDTH, "spec.bandwidth", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, ACTED, \
	  "Most bytes a second that it takes from the sources.")

#define EVICT_FIELDS(X) OPERATION_FIELDS(X, DE)

#endif
