/*
 * aws_chain - finds keys for S3 where a machine or a pod keeps them. It blocks (files, short requests): for a thread of the pool.
 *
 * Without a profile, the first of these that is there counts, and if it is broken the others are not tried:
 *   1. environment: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
 *   2. web identity: AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE, exchanged at STS
 *   3. the shared files (AWS_SHARED_CREDENTIALS_FILE, AWS_CONFIG_FILE; else HOME/.aws/credentials, config), profile
 *      AWS_PROFILE or default: keys, or role_arn with web_identity_token_file
 *   4. container credentials (EKS Pod Identity, ECS): AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or _FULL_URI
 *   5. instance metadata, version 2, unless AWS_EC2_METADATA_DISABLED is true
 * With a profile, only the shared files' section of that name.
 *
 * AWS_ENDPOINT_URL_STS and AWS_EC2_METADATA_SERVICE_ENDPOINT name other servers than Amazon's.
 */
#ifndef COMMON_SOURCE_S3_AWS_CHAIN_H
#define COMMON_SOURCE_S3_AWS_CHAIN_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/http/guard.h"
#include "common/source/s3/aws_text.h"
#include "common/source/source.h"

struct aws_chain {
	const char *profile, *region;         /* profile NULL: see above; region: of STS */
	const char *ca_pem;                   /* trusted besides the system's; NULL: none */
	const char *(*env)(const char *name); /* the environment; aws_chain_getenv() but in tests */
};

/* 0 with *ret owned by the caller. -EACCES: there are none, or they were refused; -ERR_UNREACHABLE, -ERR_CORRUPT, -ENOMEM; with
 * words that say what was tried and hold no secret. At most some ten seconds. */
MUST_CHECK int aws_chain_find(const struct aws_chain *c, struct aws_keys *ret, struct err *err);

/* Step 2 alone, with a @token at hand, at the STS of AWS_REGION or else @region (may be ""), within @time_ms.
 * Returns as aws_chain_find(). */
MUST_CHECK int aws_chain_exchange(const char *role, const char *token, const char *region, long time_ms,
				  struct aws_keys *ret, struct err *err);

struct aws_role {
	const char *arn, *external_id, *session; /* the last two may be NULL */
	const char *store; /* the S3 endpoint, or NULL. Other stores than Amazon's answer STS calls there. */
	const char *proxy; /* NULL: as the environment says */
	const struct http_guard *guard; /* for those two, if they come from a Dataset */
};

/* Exchanges @keys for those of @role. Returns as aws_chain_find(). */
MUST_CHECK int aws_chain_assume(const struct aws_chain *c, const struct aws_role *role,
				const struct source_credential *keys, struct aws_keys *ret, struct err *err);

/* Whether the container token may be sent to @url: https, or http to loopback or to the ECS or EKS agent. Pure. */
bool aws_container_url_allowed(const char *url);

/* getenv(), of the type that struct aws_chain has. */
const char *aws_chain_getenv(const char *name);

#endif
