/*
 * artifact - the layers of an OCI manifest, and the files that they make up. Pure.
 *
 * The key of a file says where its bytes are, so it can be read whatever the tag names by then: LAYER/SIZE/OFFSET, with the
 * digest and size of the layer. If the file can be verified, "#" and a text for checksum_parse() follow.
 *
 * Calls return 0, -ENOMEM, or -ERR_CORRUPT or -ERR_UNSUPPORTED with a message.
 */
#ifndef COMMON_SOURCE_OCI_ARTIFACT_H
#define COMMON_SOURCE_OCI_ARTIFACT_H

#include "common/source/oci/reference.h"
#include "common/source/source.h"

#define OCI_MANIFEST_MAX (4u << 20)
#define OCI_INDEX_MAX    (64u << 20) /* bytes of memory for the entries of one artifact */
#define OCI_PATH_MAX     4095u
#define OCI_HOW_TO_PUBLISH \
	"push the files one by one (oras push REFERENCE FILE..., or modctl build --raw), or as uncompressed tar layers"

enum oci_type : uint8_t {
	OCI_FILE,
	OCI_DIRECTORY,
	OCI_SYMLINK,
	OCI_WHITEOUT, /* removes the path from earlier layers */
	OCI_OPAQUE    /* removes what they have below it */
};

struct oci_entry {
	enum oci_type type;
	bool is_executable;
	char *path;
	char *target;   /* of a link */
	char *checksum; /* of a file; may be NULL */
	uint64_t offset, size;
	int64_t mtime_ns;
};

struct oci_layer {
	char digest[OCI_DIGEST_SIZE];
	uint64_t size;
	bool is_tar, is_indexed;
	struct oci_entry *entries; /* owned, with their strings */
	size_t count, bytes;       /* the second: of their memory */
};

struct oci_artifact {
	char digest[OCI_DIGEST_SIZE]; /* of the manifest */
	char child[OCI_DIGEST_SIZE];  /* not "": it is an index, and this is its only manifest */
	size_t count;
	struct oci_layer layers[];
};

/* Layers that are one file are indexed at once. The caller frees *ret. */
[[nodiscard]] int oci_artifact_parse(const char *text, size_t len, struct oci_artifact **ret,
				     struct err *err);

/* Accepts NULL; returns NULL. */
struct oci_artifact *oci_artifact_free(struct oci_artifact *a);
DEFINE_CLEANUP(struct oci_artifact *, oci_artifact_free)

/* Frees its entries. */
void oci_layer_clear(struct oci_layer *layer);

/* Writes @name without empty and "." components. It fails if that is too long, or leaves the root. */
[[nodiscard]] int oci_clean_path(const char *name, char ret[static OCI_PATH_MAX + 1], struct err *err);

/* Copies @e, whose path is clean. A link that leaves the root is refused. */
[[nodiscard]] int oci_layer_add(struct oci_layer *layer, const struct oci_entry *e, struct err *err);

/* A result other than 0 ends the walk, which returns it. */
typedef int oci_visit_fn(void *ctx, const struct source_entry *e);

/* Visits what remains when the indexed layers are applied in their order. */
[[nodiscard]] int oci_artifact_each(const struct oci_artifact *a, oci_visit_fn *visit, void *ctx);

struct oci_key {
	char digest[OCI_DIGEST_SIZE];
	uint64_t layer_size, offset;
	const char *checksum; /* in the key; may be NULL */
};

[[nodiscard]] bool oci_key_parse(const char *key, struct oci_key *ret);

#endif
