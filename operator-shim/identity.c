#include "operator-shim/identity.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/dataset/secret.h"
#include "common/kube/json.h"
#include "common/source/azure/azure_auth.h"
#include "common/source/gcs/google_auth.h"
#include "common/source/s3/aws_chain.h"
#include "operator-shim/fetcher.h"

#define GOOGLE_ACCOUNT "iam.gke.io/gcp-service-account"
#define AZURE_TENANT   "azure.workload.identity/tenant-id"
#define CALL_NS        (5 * NS_PER_S)
#define STS_MS         3000              /* the operator does nothing else meanwhile */
#define TOKEN_S        UINT64_C(600)     /* the least that an API server gives; it is used at once */
#define LIFE_MAX_NS    (3600 * NS_PER_S) /* of keys, whatever STS says */

struct account {
	struct kube *kube;
	const char *namespace_, *name, *region;
	const cJSON *annotations;
	struct secret *secret; /* being filled */
	int64_t expiry_ns;     /* the earliest of its values */
};

/* With @body of its token. */
static int ask(const struct account *a, const cJSON *body, cJSON **ret, struct err *err)
{
	char path[2 * DATASET_LABEL_MAX + 48];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/serviceaccounts/%s%s", a->namespace_,
		       a->name, body ? "/token" : "");
	return kube_ask(a->kube, &(struct kube_request){.path = path, .body = body, .timeout_ns = CALL_NS},
			ret, err);
}

static const char *annotation(const struct account *a, const char *name)
{
	return json_string(json_member(a->annotations, name));
}

/* The token is at "status.token" in *ret. */
static int request_token(const struct account *a, const char *audience, cJSON **ret, struct err *err)
{
	CLEANUP(kube_json_free)
	cJSON *body = json_make("{'apiVersion': 'authentication.k8s.io/v1', 'kind': 'TokenRequest',"
				" 'spec': {'audiences': [$s], 'expirationSeconds': $u}}",
				audience, TOKEN_S);

	return body ? ask(a, body, ret, err) : -ENOMEM;
}

static int keep(struct account *a, enum secret_key key, const char *value, int64_t expiry_ns, struct err *err)
{
	a->expiry_ns = MIN(a->expiry_ns, expiry_ns);
	return secret_assign(a->secret, secret_key_name(key), value, strlen(value), err);
}

static int exchange_error(int r, struct err *err)
{
	if (r == -EACCES)
		return err_set(err, -EKEYREJECTED, "%s", err->text);
	return r == -ENOMEM ? r : err_wrap(err, -EHOSTUNREACH, "the pods of larder-operator must reach STS");
}

static int exchange_aws(struct account *a, const char *role, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	struct aws_keys keys = {0};
	int r = request_token(a, "sts.amazonaws.com", &answer, err);

	if (r)
		return r;
	r = aws_chain_exchange(role, json_text(answer, "status.token"), a->region, STS_MS, &keys, err);
	if (r == -EACCES && strcmp(err->store_code, "AccessDenied") == 0)
		return err_wrap(err, -EKEYREJECTED, "role %.120s must trust system:serviceaccount:%s:%s",
				role, a->namespace_, a->name);
	r = r ? exchange_error(r, err) : keep(a, SECRET_ACCESS_KEY, keys.access_key, keys.expiry_ns, err);
	if (!r)
		r = keep(a, SECRET_SECRET_KEY, keys.secret_key, keys.expiry_ns, err);
	if (!r)
		r = keep(a, SECRET_SESSION_TOKEN, keys.session_token, keys.expiry_ns, err);
	aws_keys_done(&keys);
	return r;
}

/* @provider is "//iam.googleapis.com/..." or, on GKE, "identitynamespace:POOL:CLUSTER_URL". */
static int exchange_google(struct account *a, const char *provider, struct err *err)
{
	const char *pool = text_after(provider, "identitynamespace:");
	CLEANUP(free_str)
	char *audience = pool ? mem_strndup(pool, strcspn(pool, ":")) : mem_printf("https:%s", provider);
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	struct oauth_token token = {0};
	int r = audience ? request_token(a, audience, &answer, err) : -ENOMEM;

	if (r)
		return r;
	/* All Datasets of the service account share this token, and some may be writable or follow events. */
	r = google_token_federated(provider, json_text(answer, "status.token"), annotation(a, GOOGLE_ACCOUNT),
				   GOOGLE_WRITE_SCOPE " " GOOGLE_PUBSUB_SCOPE, &token, err);
	CLEANUP(text_wipe) char *value = token.value;
	return r ? exchange_error(r, err) : keep(a, SECRET_GOOGLE_TOKEN, value, token.expiry_ns, err);
}

static int exchange_azure(struct account *a, const char *client, struct err *err)
{
	const char *tenant = annotation(a, AZURE_TENANT);
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	struct oauth_token token = {0};
	int r = request_token(a, "api://AzureADTokenExchange", &answer, err);

	if (r)
		return r;
	r = azure_token_federated(*tenant ? tenant : oauth_env("AZURE_TENANT_ID", NULL), client,
				  json_text(answer, "status.token"), &token, err);
	CLEANUP(text_wipe) char *value = token.value;
	return r ? exchange_error(r, err) : keep(a, SECRET_AZURE_TOKEN, value, token.expiry_ns, err);
}

static const struct cloud {
	enum source_kind kind;
	const char *annotation, *placeholder;
	int (*exchange)(struct account *a, const char *role, struct err *err);
} clouds[] = {
	{SOURCE_S3, "eks.amazonaws.com/role-arn", "ARN", exchange_aws},
	{SOURCE_GCS, "larder.dev/gcp-identity-provider", "PROVIDER", exchange_google},
	{SOURCE_AZURE, "azure.workload.identity/client-id", "ID " AZURE_TENANT "=ID", exchange_azure},
};

/* The role at each cloud that is in use, else "". One is enough, so that a mistake in one Dataset stops no other. */
static int find_roles(const struct account *a, unsigned kinds, const char **ret, struct err *err)
{
	const struct cloud *needed = clouds;
	bool any = false;

	for (size_t i = 0; i < LENGTH(clouds); i++) {
		bool used = kinds >> clouds[i].kind & 1;
		ret[i] = used ? annotation(a, clouds[i].annotation) : "";
		any |= *ret[i] != '\0';
		if (used)
			needed = &clouds[i];
	}
	return any ? 0
		   : err_set(err, -EPERM,
			     "it has no role annotation; run: kubectl -n %s annotate serviceaccount %s %s=%s",
			     a->namespace_, a->name, needed->annotation, needed->placeholder);
}

static struct hash256 hash_roles(const struct account *a, const char *uid, const char *const *roles)
{
	const char *const texts[] = {uid,
				     roles[0],
				     roles[1],
				     roles[2],
				     annotation(a, GOOGLE_ACCOUNT),
				     annotation(a, AZURE_TENANT)};
	struct hash_part parts[LENGTH(texts)];

	for (size_t i = 0; i < LENGTH(texts); i++)
		parts[i] = (struct hash_part){texts[i], strlen(texts[i]) + 1};
	return hash256_of_parts(parts, LENGTH(parts));
}

/* Asks every cloud that has a role, and records in @next which did not give credentials. Returns the first error. */
static int exchange_all(struct account *a, const char *const *roles, int64_t *retry_ns, struct identity *next,
			struct err *err)
{
	int first = 0;

	for (size_t i = 0; i < LENGTH(clouds); i++) {
		enum source_kind kind = clouds[i].kind;
		struct err why = {0};
		if (!*roles[i])
			continue;
		int r = clock_mono_ns() < retry_ns[kind] ? -EAGAIN : clouds[i].exchange(a, roles[i], &why);
		if (r == -EHOSTUNREACH)
			retry_ns[kind] = clock_mono_ns() + FETCH_EVERY_NS;
		*(r ? &next->failed : &next->kinds) |= 1u << kind;
		if (r && (!first || first == -EAGAIN))
			first = err_set(err, r, "%s", err_words(&why, r));
	}
	return first;
}

int identity_renew(struct identity *id, const struct identity_request *request, struct secret **ret,
		   struct err *err)
{
	CLEANUP(secret_free) struct secret *s = mem_calloc(1, sizeof *s);
	CLEANUP(kube_json_free) cJSON *found = NULL;
	int64_t now_ns = clock_wall_ns();
	struct account a = {request->kube,
			    request->namespace_,
			    dataset_account_of(request->name),
			    request->region,
			    NULL,
			    s,
			    now_ns + LIFE_MAX_NS};
	const char *roles[LENGTH(clouds)];
	int r = s ? ask(&a, NULL, &found, err) : -ENOMEM;

	a.annotations = json_at(found, "metadata.annotations");
	if (!r)
		r = find_roles(&a, request->kinds, roles, err);
	if (r)
		return r;
	const struct hash256 hash = hash_roles(&a, json_text(found, "metadata.uid"), roles);
	*ret = NULL;
	bool same_roles = hash256_compare(&hash, &id->role) == 0;
	if (same_roles && !id->failed && now_ns < id->renew_ns)
		return 0;
	r = secret_assign_name(s, true, request->namespace_, err);
	if (!r)
		r = secret_assign_credential_name(s, request->name, err);
	if (r)
		return r;
	struct identity next = {.role = hash};
	r = exchange_all(&a, roles, request->retry_ns, &next, err);
	/* A partial result would replace working credentials, so it waits until it adds a cloud or they are about to expire. */
	if (r && (!next.kinds || (same_roles && !(next.kinds & ~id->kinds) && now_ns < id->overdue_ns)))
		return r;
	next.renew_ns = now_ns + (a.expiry_ns - now_ns) / 2;
	next.overdue_ns = a.expiry_ns - (a.expiry_ns - now_ns) / 4;
	*id = next;
	*ret = TAKE(s);
	return r;
}
