/*
 * terms - what a volume is to show and how: its attributes, its mount options and its access mode, checked
 * (docs/design/kubernetes.md). Pure.
 *
 * All errors are -EINVAL with words.
 */
#ifndef CSI_DRIVER_CSI_TERMS_H
#define CSI_DRIVER_CSI_TERMS_H

#include "api/csi/v1/csi.pb-c.h"
#include "common/kube/objects.h"
#include "common/kube/volume_members.h"

#define TERMS_FOLDER_MAX 1024

/* A map of a request; borrowed. */
struct pairs {
	Csi__V1__Pair *const *items;
	size_t count;
};

/* The value of @key; NULL: there is none. */
const char *pairs_get(struct pairs p, const char *key);

struct terms {
	char namespace_[DATASET_LABEL_MAX + 1]; /* "": that of the pod, who is not known yet */
	char name[DATASET_LABEL_MAX + 1];
	char members[VOLUME_MEMBERS_TEXT_MAX +
		     1];               /* a valid attribute `datasets`, in place of the name; "": none */
	char folder[TERMS_FOLDER_MAX]; /* relative and clean; "": all of the dataset */
	Larder__V1__Volume__Profile profile; /* AUTO: as the dataset says */
	bool is_inline;                      /* in the pod's own spec: nobody stages it */
	bool read_only;                      /* by an attribute, a mount option or the access mode */
	bool needs_write;                    /* ReadWriteMany: a read-only mount would be a surprise */
	char spec[TERMS_FOLDER_MAX];         /* of the Dataset that the operator creates for it; "": none */
	bool noexec;
	bool exclusive;         /* for one pod alone */
	bool single_node;       /* writable on one node at a time */
	bool enforces_size;     /* the volume's capacity is a limit */
	uint64_t size;          /* that capacity when it was provisioned, if it limits a directory; else 0 */
	uint64_t overlay_bytes; /* of each pod's writable layer; 0: it has none */
	bool overlay_on_disk;   /* else in memory */
	bool deletes_directory; /* the operator removes the directory with the volume */
	bool has_source;        /* it is restored or cloned, and is refused until it is filled */
	char volume[KUBE_NAME_MAX + 1];     /* the name of its PersistentVolume; "": not known */
	char tenant[DATASET_LABEL_MAX + 1]; /* the namespace of the pod, and so of its claim */
	bool is_own_claim;                  /* a grant with the scope Claims covers it */
	uint32_t gid;                       /* the pod's fsGroup; 0: none */
};

/* Reads the attributes of a volume into a *ret that was all zero. */
MUST_CHECK int terms_of_volume(struct pairs attributes, struct terms *ret, struct err *err);

/* The same of the parameters of a StorageClass, in which ${pvc.name}, ${pvc.namespace} and ${pv.name} stand for those. */
MUST_CHECK int terms_of_class(struct pairs parameters, struct terms *ret, struct err *err);

/* Whether the capacity is the limit of the volume's directory. That of a Scratch datasetSpec is the Dataset's quota instead. */
bool terms_limit_directory(const struct terms *t);

/* 0 if a new volume named @volume can be filled, because it is writable and its files are nobody else's. */
MUST_CHECK int terms_check_fillable(const struct terms *t, const char *volume, struct err *err);

/* Sets volume, tenant and is_own_claim, for a publish at the kubelet's path @target. */
void terms_of_target(struct pairs attributes, const char *target, struct terms *t);

/* Adds how the volume is used. */
MUST_CHECK int terms_of_use(const Csi__V1__Use *use, struct terms *ret, struct err *err);

/* "LargeFiles" and so on; static. */
const char *terms_profile_name(Larder__V1__Volume__Profile profile);

/* Equal for equal terms, but for the group, which is each pod's own; @salt: whatever else must be the same. */
uint64_t terms_hash(const struct terms *t, uint64_t salt);

/* The pod's token for Larder, owned by the caller, who wipes it; "" where the request has none. NULL: out of memory. */
MUST_CHECK char *terms_token(const Csi__V1__PublishRequest *q);

#endif
