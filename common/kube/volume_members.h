/*
 * volume_members - the attribute `datasets` of a volume whose directories are Datasets. Pure.
 *
 * It lists [DIRECTORY=][NAMESPACE/]NAME[:ro], separated by commas or white space.
 */
#ifndef COMMON_KUBE_VOLUME_MEMBERS_H
#define COMMON_KUBE_VOLUME_MEMBERS_H

#include "common/dataset/dataset.h"

#define VOLUME_MEMBERS_MAX      16
#define VOLUME_MEMBERS_TEXT_MAX 4000 /* bytes of the attribute */

struct volume_member {
	char directory[DATASET_LABEL_MAX + 1];
	char namespace_[DATASET_LABEL_MAX + 1]; /* "": that of the pod */
	char name[DATASET_LABEL_MAX + 1];
	bool read_only;
};

struct volume_members {
	struct volume_member items[VOLUME_MEMBERS_MAX];
	size_t count;
};

/* Returns 0 with at least one member, or -EINVAL with a message and none. */
MUST_CHECK int volume_members_parse(const char *text, struct volume_members *ret, struct err *err);

/* Writes "namespace/name". @home is the namespace of the pod or claim. */
void volume_member_dataset(const struct volume_member *m, const char *home, char out[DATASET_FULL_MAX]);

/* Whether the attribute @text is valid, and has the dataset "namespace/name". */
bool volume_members_include(const char *text, const char *home, const char *dataset);

#endif
