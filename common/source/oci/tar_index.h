/*
 * tar_index - finds the members of an uncompressed tar layer, without the content of large ones. Pure.
 *
 * It reads the ustar, pax and GNU formats. A small member gets a checksum of its own, and a layer of such members is verified. A
 * layer with one large member at its end, as ModelPack makes them, gives that member a checksum that verifies the layer.
 */
#ifndef COMMON_SOURCE_OCI_TAR_INDEX_H
#define COMMON_SOURCE_OCI_TAR_INDEX_H

#include "common/source/oci/artifact.h"

#define TAR_SMALL_MEMBER (64u << 10)
#define TAR_SMALL_LAYER  (1u << 20) /* all its members count as small */

struct tar_index;

/* It fills @layer, which has no entries and must outlive it. NULL without memory. */
[[nodiscard]] struct tar_index *tar_index_new(struct oci_layer *layer);

/* Accepts NULL; returns NULL. */
struct tar_index *tar_index_free(struct tar_index *t);
DEFINE_CLEANUP(struct tar_index *, tar_index_free)

/* The offset of the next byte that it needs, until layer->is_indexed. */
uint64_t tar_index_position(const struct tar_index *t);

/* Takes the bytes of the layer from @offset on, which is not beyond that position. Returns as the calls of artifact.h. */
[[nodiscard]] int tar_index_feed(struct tar_index *t, uint64_t offset, const uint8_t *p, size_t len,
				 struct err *err);

#endif
