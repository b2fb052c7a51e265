/*
 * registry - what the parts of the driver for OCI registries share.
 */
#ifndef COMMON_SOURCE_OCI_REGISTRY_H
#define COMMON_SOURCE_OCI_REGISTRY_H

#include "common/source/oci/artifact.h"
#include "common/source/rest/rest.h"
#include "common/source/web/download_urls.h"

struct registry {
	struct rest_source rest;
	struct oci_reference reference;
	/* The rest is used in the primary only. */
	struct oci_challenge challenge; /* the last one; guarded by the lock of the base */
	struct download_urls urls;
	struct oci_artifact *listed; /* by the last listing, unless one runs; the loop's thread */
};

static inline struct registry *registry_of(struct web_source *web)
{
	return CONTAINER_OF(rest_of(web), struct registry, rest);
}

static inline struct registry *registry_primary(struct web_source *web)
{
	return registry_of(CONTAINER_OF(web->base.primary, struct web_source, base));
}

/* ---- login.c ---- */

credential_lookup registry_log_in;

/* As sign() and refused() of struct web_kind. Credentials go only to the registry's own origin. */
[[nodiscard]] int registry_sign(struct web_fetch *f);
int registry_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret);

/* ---- oci.c ---- */

/* From request(): asks for @length bytes of a layer, at the URL @known unless that is NULL. It does not sign. */
[[nodiscard]] int registry_request_range(struct web_fetch *f, const char *known, const char *digest,
					 uint64_t offset, uint64_t length);

/* From head(): 0 if the response has that range of a layer of @size, else an error with a message. */
[[nodiscard]] int registry_check_range(struct web_fetch *f, uint64_t offset, uint64_t length, uint64_t size);

/* ---- listing.c ---- */

/* As list() and stop() of struct web_kind. */
void registry_list(struct web_op *op);
void registry_stop_listing(struct web_op *op);

#endif
