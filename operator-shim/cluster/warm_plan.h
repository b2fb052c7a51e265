/*
 * warm_plan - which files of a volume a gated pod waits for, by its annotations and its containers' mounts. Pure.
 */
#ifndef OPERATOR_SHIM_CLUSTER_WARM_PLAN_H
#define OPERATOR_SHIM_CLUSTER_WARM_PLAN_H

#include "common/kube/json.h"
#include "common/kube/kube.h"

#define ANNOTATION_PATHS  "larder.dev/warm-paths"
#define ANNOTATION_MODELS "larder.dev/warm-models"
#define WARM_ENTRIES_MAX  32

/* Adds the entries of both annotations to the object @entries, as members that are false. 0; -ENOMEM; -EINVAL with a message. */
MUST_CHECK int warm_entries_read(const cJSON *pod, cJSON *entries, struct err *err);

struct warm_volume {
	const cJSON *pod, *dataset;
	const char *name;      /* in the pod */
	const char *directory; /* of the dataset that it shows */
	bool read_only;
};

/* Adds the patterns to load to the object @globs, as members; "" is everything. Entries that lie in the volume become true.
 * 0; -ENOMEM; -ECANCELED with a message if the pod may read more than those patterns cover. */
MUST_CHECK int warm_plan(const struct warm_volume *v, cJSON *entries, cJSON *globs, struct err *err);

#endif
