/*
 * google_auth - access tokens for Google Cloud Storage. All calls block, and return as oauth_request() does.
 *
 * @scopes is one or two of those below, separated by a space. A user's login and the metadata server have fixed scopes instead.
 */
#ifndef COMMON_SOURCE_GCS_GOOGLE_AUTH_H
#define COMMON_SOURCE_GCS_GOOGLE_AUTH_H

#include "common/source/rest/oauth.h"

#define GOOGLE_READ_SCOPE "https://www.googleapis.com/auth/devstorage.read_only"
#define GOOGLE_WRITE_SCOPE \
	"https://www.googleapis.com/auth/devstorage.full_control" /* objects.patch needs it */
#define GOOGLE_PUBSUB_SCOPE "https://www.googleapis.com/auth/pubsub"

/* From the JSON of a service account key or of `gcloud auth application-default login`. URLs and paths in it are ignored. */
MUST_CHECK int google_token_from_key(const char *text, const char *scopes, struct oauth_token *ret,
				     struct err *err);

/* From the file GOOGLE_APPLICATION_CREDENTIALS, else from the metadata server (Compute Engine, GKE Workload Identity). */
MUST_CHECK int google_token_of_node(const char *scopes, struct oauth_token *ret, struct err *err);

/* Workload Identity Federation: exchanges @jwt for the provider @audience, then impersonates @account unless it is "". */
MUST_CHECK int google_token_federated(const char *audience, const char *jwt, const char *account,
				      const char *scopes, struct oauth_token *ret, struct err *err);

#endif
