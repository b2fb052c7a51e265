/* omit - takes entries out of a manifest that is being built, for what a listing learns only after it has added them. */
#ifndef COMMON_MANIFEST_OMIT_H
#define COMMON_MANIFEST_OMIT_H

#include "common/manifest/key.h"

/* Whether to omit the entry that @source has at @key. It is asked in each pass, and must give the same answer. */
typedef bool manifest_omit_fn(void *ctx, uint16_t source, const struct path_key *key);

/* manifest_builder_finish() then acts as if the entries that @omits selects had not been added. @ctx is borrowed until then. */
void manifest_builder_omit(struct manifest_builder *b, manifest_omit_fn *omits, void *ctx);

#endif
