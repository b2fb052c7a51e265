/*
 * reference - the name of an artifact in an OCI registry, and what logging in there needs to read. Pure.
 */
#ifndef COMMON_SOURCE_OCI_REFERENCE_H
#define COMMON_SOURCE_OCI_REFERENCE_H

#include "common/base/err.h"
#include "common/base/json.h"

#define OCI_DIGEST_SIZE 72 /* "sha256:", 64 digits and a NUL */

struct oci_reference {
	char registry[264];   /* HOST[:PORT]; for Docker Hub, the host of its API */
	char repository[264]; /* as the API takes it */
	char version[129];    /* the digest if there is one, else the tag */
};

/* "sha256:" and 64 digits in lower case. */
bool oci_is_digest(const char *text);

/* REGISTRY/REPOSITORY[:TAG][@DIGEST]. The default tag is "latest". */
[[nodiscard]] bool oci_reference_parse(const char *text, struct oci_reference *ret);

/* The URL of the registry, owned by the caller. As for Docker, one on the loopback interface speaks plain HTTP. */
[[nodiscard]] char *oci_default_endpoint(const struct oci_reference *r);

/* The entry for @repository at the URL @endpoint in the "auths" of Docker's config.json, borrowed; or NULL. As for the kubelet,
 * a name may have wildcards in the labels of its host, and a path. The longest one counts. */
const cJSON *oci_find_login(const cJSON *config, const char *endpoint, const char *repository);

/* A WWW-Authenticate header. */
struct oci_challenge {
	enum : uint8_t { OCI_NO_CHALLENGE, OCI_BASIC, OCI_BEARER } scheme;
	char realm[400], service[264];
};

/* Takes the value of WWW-Authenticate. */
struct oci_challenge oci_challenge_parse(const char *header);

#endif
