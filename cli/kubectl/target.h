/*
 * target - what a command is about: a Dataset, or the part of one that a claim shows. Pure.
 */
#ifndef CLI_KUBECTL_TARGET_H
#define CLI_KUBECTL_TARGET_H

#include "cli/names.h"
#include "common/kube/json.h"

struct target {
	char namespace_[NAME_LABEL_MAX + 1], name[NAME_LABEL_MAX + 1]; /* of the Dataset */
	char tenant[NAME_LABEL_MAX + 1];   /* the namespace whose rights are used */
	char account[254];                 /* the service account there */
	char volume[254], directory[1024]; /* of a claim; else "" */
	const char *when;                  /* borrowed; NULL or "": the present */
};

/* For the Dataset [NAMESPACE/]NAME, as seen from the namespace @tenant. False if that is no valid name. */
bool target_of_name(const char *tenant, const char *dataset, struct target *ret);

/* By the annotations of a PersistentVolumeClaim. False if it has none of Larder. */
bool target_of_claim(const cJSON *claim, struct target *ret);

/* "NAMESPACE/NAME[@WHEN]:/DIRECTORY/PATH", owned by the caller; NULL: out of memory. */
MUST_CHECK char *target_path(const struct target *t, const char *path);

#endif
