/*
 * Access keys for the S3 gateway: a Secret in each tenant namespace, and the files that the nodes mount: the keys, and what is
 * granted to single service accounts (cache-node/gateway/accounts.c).
 *
 * The tenant's Secret holds the key, so deleting it rotates the key. As a tenant can edit it, only a well-formed secret key is
 * taken from it. The id and the permissions come from the namespace. A Secret that a backup has brought from another
 * namespace, also from an earlier one of the same name, gets a new key.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "common/access_keys.h"
#include "common/base/bytes.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/kube/fill.h"
#include "common/kube/grant.h"
#include "operator-shim/cluster/internal.h"

#define TENANT_SECRET "larder-s3"
#define NODES_SECRET  "larder-s3-keys"
#define UID_VALUE     "LARDER_NAMESPACE_UID"
#define SECRET_BYTES  20

/* A Secret holds 1 MiB, and one tenant's claims must not keep the keys of others from changing. */
#define TENANT_DIRECTORY_BYTES (80u << 10)
#define ALL_DIRECTORY_BYTES    (640u << 10)
#define TENANT_ACCOUNT_BYTES   (32u << 10) /* of the grants that one namespace makes */
#define ALL_ACCOUNT_BYTES      (160u << 10)

#define ACCOUNTS_FILE "keys" ACCESS_ACCOUNTS_SUFFIX

struct tenant {
	const char *namespace_, *uid;
	char id[DATASET_LABEL_MAX + 10], secret[2 * SECRET_BYTES + 1];
};

static bool has_values(const cJSON *secret, const cJSON *values)
{
	json_for_each (wanted, values) {
		CLEANUP(text_wipe) char *value = api_secret_value(secret, wanted->string);
		if (!value || strcmp(value, json_string(wanted)) != 0)
			return false;
	}
	return secret && values;
}

static int choose_key(struct tenant *t, const cJSON *secret)
{
	CLEANUP(text_wipe) char *given = api_secret_value(secret, "AWS_SECRET_ACCESS_KEY");
	CLEANUP(free_str) char *uid = api_secret_value(secret, UID_VALUE);
	CLEANUP(free_str) char *id = api_secret_value(secret, "AWS_ACCESS_KEY_ID");
	const char *rest = id ? text_after(id, t->namespace_) : NULL;
	uint8_t bytes[SECRET_BYTES];

	/* Without a uid, the Secret is from 0.5.0 or was filled in by hand. */
	bool is_own = uid && id && (*uid ? strcmp(uid, t->uid) == 0 : !*id || (rest && *rest == '.'));
	bool valid = is_own && given && strlen(given) == 2 * sizeof bytes &&
		     hex_decode(given, bytes, sizeof bytes) == 0;
	if (!valid && getrandom(bytes, sizeof bytes, 0) != sizeof bytes)
		return -EIO;
	hex_encode(bytes, sizeof bytes, t->secret);
	(void)snprintf(t->id, sizeof t->id, "%s.%08x", t->namespace_,
		       get_le32(hash256_of(bytes, sizeof bytes).bytes));
	return 0;
}

static int ensure_tenant_secret(struct controller *c, struct tenant *t, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *secret = NULL;

	int r = api_get_secret(c, t->namespace_, TENANT_SECRET, &secret, err);
	if (!r && !json_is(secret, "type", SECRET_TYPE_S3))
		return err_set(err, -EEXIST, "a Secret " TENANT_SECRET " of another type exists");
	if (!r || r == -ENOENT)
		r = choose_key(t, secret);
	if (r)
		return r;
	CLEANUP(kube_json_free)
	cJSON *values = json_make(
		"{'AWS_ACCESS_KEY_ID': $s, 'AWS_SECRET_ACCESS_KEY': $s, "
		"'AWS_ENDPOINT_URL': $s, 'AWS_ENDPOINT_URL_STS': $s, 'AWS_REGION': 'us-east-1', $s: $s}",
		t->id, t->secret, c->config->s3_endpoint, c->config->s3_endpoint, UID_VALUE, t->uid);
	return has_values(secret, values) ? 0
					  : api_apply_secret(c, t->namespace_, TENANT_SECRET, values, err);
}

struct grant_survey {
	struct controller *c;
	cJSON *tenants; /* by namespace: its LARDER_DATASETS */
	const cJSON *grant;
	char dataset[DATASET_FULL_MAX];
	size_t directory_bytes; /* of all tenants */
	cJSON *accounts;        /* by "namespace/account": the same, for what its namespace's key lacks */
	cJSON *grantors;        /* by namespace: the bytes that its grants take there */
	size_t account_bytes;
	cJSON *uids; /* by namespace, of tenants and of those who grant them something */
	struct err *err;
};

/* Adds the uid of @namespace_ to @uids. One that does not exist gets a value that matches none. */
static int note_uid(struct controller *c, cJSON *uids, const char *namespace_, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *found = NULL;

	if (json_member(uids, namespace_))
		return 0;
	int r = api_get_namespace(c, namespace_, &found, err);
	if (r && r != -ENOENT)
		return r;
	return json_put(uids, namespace_, json_make("$s", json_text(found, "metadata.uid"))) ? 0 : -ENOMEM;
}

static int add_to_account(struct grant_survey *s, const char *namespace_, const char *account,
			  const char *entry)
{
	const char *grantor = json_text(s->grant, "metadata.namespace");
	CLEANUP(free_str) char *name = mem_printf("%s/%s", namespace_, account);
	CLEANUP(free_str)
	char *all = name ? mem_printf("%s%s,", json_string(json_member(s->accounts, name)), entry) : NULL;
	uint64_t used = json_number(s->grantors, grantor);
	struct err why = {0};

	if (!all)
		return -ENOMEM;
	if (used > TENANT_ACCOUNT_BYTES || s->account_bytes > ALL_ACCOUNT_BYTES) {
		blocked_note(s->c, grantor,
			     err_set(&why, -EINVAL,
				     "some service accounts get no S3 access, because Secret " NODES_SECRET
				     " has no room for them"),
			     &why);
		return 0;
	}
	size_t bytes = strlen(name) + strlen(entry) + sizeof "'':',',";
	s->account_bytes += bytes;
	return json_put(s->grantors, grantor, json_make("$u", used + bytes)) &&
			       json_put(s->accounts, name, cJSON_CreateString(all))
		       ? 0
		       : -ENOMEM;
}

static int add_to_accounts(struct grant_survey *s, const char *namespace_, const char *entry)
{
	int r = 0;

	json_for_each (to, resource_is_leaving(s->grant) ? NULL : json_at(s->grant, "spec.to"))
		json_for_each (account,
			       json_is(to, "namespace", namespace_) ? json_at(to, "serviceAccounts") : NULL)
			r = r ? r : add_to_account(s, namespace_, json_string(account), entry);
	return r;
}

/* A key stands for a whole namespace, so a grant to single service accounts counts only for their logins.
 * @directory may be NULL. */
static int add_entry(struct grant_survey *s, const char *namespace_, const char *directory, bool writable)
{
	const cJSON *before = json_member(s->tenants, namespace_);

	if (!before)
		return 0;
	const char *suffix = writable && json_is(s->grant, "spec.access", "ReadWrite") ? ":rw" : "";
	CLEANUP(free_str)
	char *entry = directory ? mem_printf("%s/%s/%s", s->dataset, directory, suffix)
				: mem_printf("%s%s", s->dataset, suffix);
	if (!entry)
		return -ENOMEM;
	if (!access_grant_is_valid(entry, strlen(entry)))
		return 0;
	if (!grant_names(s->grant, namespace_, NULL))
		return add_to_accounts(s, namespace_, entry);
	if (directory && (strlen(json_string(before)) > TENANT_DIRECTORY_BYTES ||
			  s->directory_bytes > ALL_DIRECTORY_BYTES)) {
		struct err why = {0};
		blocked_note(s->c, namespace_,
			     err_set(&why, -EINVAL,
				     "some claims get no S3 access, because Secret " NODES_SECRET
				     " has no room for them"),
			     &why);
		return 0;
	}
	s->directory_bytes += directory ? strlen(entry) : 0;
	CLEANUP(free_str) char *all = mem_printf("%s%s,", json_string(before), entry);
	return all && json_put(s->tenants, namespace_, cJSON_CreateString(all)) ? 0 : -ENOMEM;
}

static int add_claim(void *survey, const cJSON *volume)
{
	const char *namespace_ = json_text(volume, "spec.claimRef.namespace"),
		   *directory = grant_claim_directory(volume, namespace_);
	const cJSON *attributes = json_at(volume, "spec.csi.volumeAttributes");

	return directory && !fill_is_pending(volume)
		       ? add_entry(survey, namespace_, directory,
				   !json_is(attributes, VOLUME_READ_ONLY, "true") &&
					   !json_member(attributes, VOLUME_OVERLAY) &&
					   !json_lists(json_at(volume, "spec.mountOptions"), "ro"))
		       : 0;
}

static int add_grant(void *ctx, const cJSON *grant)
{
	struct grant_survey *s = ctx;
	int r = 0;

	s->grant = grant;
	(void)snprintf(s->dataset, sizeof s->dataset, "%s/%s", json_text(grant, "metadata.namespace"),
		       json_text(grant, "spec.dataset"));
	if (!dataset_label_valid(json_text(grant, "spec.dataset")))
		return 0;
	r = note_uid(s->c, s->uids, json_text(grant, "metadata.namespace"), s->err);
	if (r)
		return r;
	if (!grant_opens_dataset(grant))
		return store_each(s->c->store, KIND_VOLUME, s->dataset, add_claim, s);
	json_for_each (to, json_at(grant, "spec.to"))
		r = r ? r : add_entry(s, json_text(to, "namespace"), NULL, true);
	return r;
}

/* Takes the tenant's key from the nodes' Secret. False if it has none there. */
static bool keep_key(struct tenant *t, const cJSON *nodes_secret)
{
	CLEANUP(free_str) char *text = api_secret_value(nodes_secret, "keys");
	size_t len = text ? strlen(text) : 0, count = 0;
	struct access_key *keys = NULL;
	bool found = false;

	if (!text || access_keys_parse(text, &keys, &count, NULL) != 0)
		return false;
	for (size_t i = 0; !found && i < count; i++)
		found = keys[i].namespace_ && strcmp(keys[i].namespace_, t->namespace_) == 0 &&
			snprintf(t->id, sizeof t->id, "%s", keys[i].id) > 0 &&
			snprintf(t->secret, sizeof t->secret, "%s", keys[i].secret) > 0;
	explicit_bzero(text, len);
	(void)mem_free(keys);
	return found;
}

/* What all tenants have in common during one update. */
struct key_update {
	const cJSON *nodes_secret, *uids;
	const cJSON *earlier_uids; /* as that Secret has them */
	const char *authority;     /* of the generated certificate; "": there is none */
};

/* An error affects only its namespace: a lasting one leaves it without a key, and any other with the key that it had. */
static int add_tenant(struct controller *c, const char *namespace_, const char *datasets,
		      const struct key_update *u, char **file, struct err *err)
{
	struct tenant t = {.namespace_ = namespace_, .uid = json_string(json_member(u->uids, namespace_))};
	const cJSON *earlier_uid = json_member(u->earlier_uids, namespace_);

	int r = ensure_tenant_secret(c, &t, err);
	if (r == -EACCES || r == -ENOENT || r == -EEXIST || r == -EINVAL || r == -EFBIG) {
		log_write(LOG_WARN, "namespace gets no S3 key", LOG_STR("namespace", namespace_),
			  LOG_STR("why", err_words(err, r)), NULL);
		return 0;
	}
	if (r) {
		log_write(LOG_WARN, "cannot update the S3 key of a namespace; will retry",
			  LOG_STR("namespace", namespace_), LOG_STR("why", err_words(err, r)), NULL);
		if ((earlier_uid && strcmp(json_string(earlier_uid), t.uid) != 0) ||
		    !keep_key(&t, u->nodes_secret))
			return 0;
	}
	if (*u->authority && (r = s3_certificate_publish(c, namespace_, u->authority, err)) != 0)
		log_write(LOG_WARN, "cannot give a namespace the gateway's certificate authority; will retry",
			  LOG_STR("namespace", namespace_), LOG_STR("why", err_words(err, r)), NULL);
	CLEANUP(text_wipe) char *before = *file;
	*file = mem_printf("%sAWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n"
			   "LARDER_NAMESPACE=%s\nLARDER_DATASETS=%s\n",
			   before, t.id, t.secret, namespace_, datasets);
	return *file ? 0 : -ENOMEM;
}

static int note_request(void *namespaces, cJSON *binding)
{
	if (!json_is(binding, "roleRef.kind", "ClusterRole") ||
	    !json_is(binding, "roleRef.name", TENANT_SECRET))
		return 0;
	return json_put(namespaces, json_text(binding, "metadata.namespace"), cJSON_CreateTrue()) ? 0
												  : -ENOMEM;
}

/* Adds the namespaces that get a key to @namespaces, as members. */
static int find_tenants(struct controller *c, cJSON *namespaces, struct err *err)
{
	CLEANUP(free_str) char *list = mem_strdup(c->config->s3_namespaces ? c->config->s3_namespaces : "");
	const struct key bindings = key_of(KIND_S3_BINDING, "", "");
	char version[32];
	bool good = list && namespaces;

	for (char *rest = list; good && rest && *rest;)
		good = json_put(namespaces, strsep(&rest, ","), cJSON_CreateTrue());
	if (!good || !c->config->s3_self_service)
		return good ? 0 : -ENOMEM;
	return reflector_list(c->kube, &bindings, false, note_request, namespaces, version, err);
}

/* Keeps the key that signs the temporary keys of pods, or draws one. The caller wipes the text; NULL after an error. */
static char *print_accounts(const cJSON *old, const cJSON *accounts, const cJSON *uids)
{
	uint8_t bytes[HASH256_BYTES];
	char key[2 * sizeof bytes + 1];

	bool is_kept = strlen(json_text(old, "signingKey")) == 2 * sizeof bytes &&
		       hex_decode(json_text(old, "signingKey"), bytes, sizeof bytes) == 0;
	if (!is_kept && getrandom(bytes, sizeof bytes, 0) != sizeof bytes)
		return NULL;
	hex_encode(bytes, sizeof bytes, key);
	CLEANUP(kube_json_free)
	cJSON *file = json_make("{'signingKey': $s, 'accounts': $j, 'namespaces': $j}", key, accounts, uids);
	char *printed = file ? cJSON_PrintUnformatted(file) : NULL,
	     *text = printed ? mem_strdup(printed) : NULL;
	cJSON_free(printed);
	return text;
}

int s3_keys_reconcile(struct controller *c, struct err *err)
{
	const struct key lease = key_of_dataset(c->config->lease);
	CLEANUP(kube_json_free) cJSON *namespaces = cJSON_CreateObject();
	CLEANUP(text_wipe) char *file = mem_strdup("# Written by larder-operator.\n");
	CLEANUP(kube_json_free) cJSON *secret = NULL;
	CLEANUP(kube_json_free) cJSON *accounts = cJSON_CreateObject();
	CLEANUP(kube_json_free) cJSON *grantors = cJSON_CreateObject();
	CLEANUP(kube_json_free) cJSON *uids = cJSON_CreateObject();
	CLEANUP(kube_json_free) cJSON *values = cJSON_CreateObject();
	struct grant_survey survey = {.c = c,
				      .tenants = namespaces,
				      .accounts = accounts,
				      .grantors = grantors,
				      .uids = uids,
				      .err = err};
	int r = file && accounts && uids && values
			? api_get_secret(c, lease.namespace_, NODES_SECRET, &secret, err)
			: -ENOMEM;

	if (!r || r == -ENOENT)
		r = find_tenants(c, namespaces, err);
	json_for_each (one, namespaces)
		r = r ? r : note_uid(c, uids, one->string, err);
	if (!r)
		r = store_each(c->store, KIND_GRANT, NULL, add_grant, &survey);
	if (!r && c->config->s3_generates_certificate)
		r = s3_certificate_keep(lease.namespace_, clock_wall_ns() / NS_PER_S, secret, values, err);
	CLEANUP(text_wipe) char *before = api_secret_value(secret, ACCOUNTS_FILE);
	if (r || !before)
		return r ? r : -ENOMEM;
	CLEANUP(kube_json_free) cJSON *old = cJSON_Parse(before);
	const struct key_update update = {secret, uids, json_at(old, "namespaces"),
					  json_string(json_member(values, S3_AUTHORITY_FILE))};
	json_for_each (one, namespaces)
		r = r ? r : add_tenant(c, one->string, json_string(one), &update, &file, err);
	if (r)
		return r;
	CLEANUP(text_wipe) char *logins = print_accounts(old, accounts, uids);
	if (!logins || !json_put(values, "keys", cJSON_CreateString(file)) ||
	    !json_put(values, ACCOUNTS_FILE, cJSON_CreateString(logins)))
		return -ENOMEM;
	return has_values(secret, values) ? 0
					  : api_apply_secret(c, lease.namespace_, NODES_SECRET, values, err);
}
