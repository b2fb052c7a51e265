/*
 * azure_auth - credentials for Azure Storage.
 */
#ifndef COMMON_SOURCE_AZURE_AZURE_AUTH_H
#define COMMON_SOURCE_AZURE_AZURE_AUTH_H

#include "common/source/rest/oauth.h"
#include "common/source/web/refresher.h"

/* Gives an account key as access_key and secret_key, a SAS as session_token, or a Microsoft Entra token as token. */
credential_lookup azure_credential_lookup;

/* Workload identity: exchanges @jwt for a token of the application @client. As oauth_request(). */
MUST_CHECK int azure_token_federated(const char *tenant, const char *client, const char *jwt,
				     struct oauth_token *ret, struct err *err);

/* The value of @name in a connection string (may be NULL), which the caller wipes; NULL if there is none. Pure. */
MUST_CHECK char *azure_connection_value(const char *connection, const char *name);

/* A SAS that allows reading the blob @key for an hour, signed with the account key of @f. The caller frees *ret. */
MUST_CHECK int azure_read_sas(struct web_fetch *f, const char *key, char **ret);

#endif
