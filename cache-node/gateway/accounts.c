/*
 * What the temporary keys of a pod may do: all that the key of its namespace may, and what is granted to its service account alone.
 *
 * The operator writes the latter beside the key file, as {"signingKey": TEXT, "accounts": {"NAMESPACE/ACCOUNT": DATASETS},
 * "namespaces": {NAME: UID}}. Rights are looked up for each request and are not in the session token, so deleting a grant
 * also affects keys that were issued before.
 *
 * A namespace can be deleted and its name given to someone else. Sessions and Datasets therefore carry the uid of theirs, and both
 * files apply only where that matches.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/internal.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/kube/json.h"

#define SIGNING_KEY_MIN 32 /* characters */

struct accounts {
	struct hash256 file_hash, signing_key;
	cJSON *json;
};

static struct accounts *accounts_free(struct accounts *a)
{
	if (a)
		(void)json_free(a->json);
	return mem_free(a);
}
DEFINE_CLEANUP(struct accounts *, accounts_free)

int accounts_reload(struct gateway *g, struct err *err)
{
	if (!g->config.identify)
		return 0;
	CLEANUP(free_str) char *path = mem_printf("%s" ACCESS_ACCOUNTS_SUFFIX, g->config.keys);
	CLEANUP(accounts_free) struct accounts *a = mem_calloc(1, sizeof *a);
	CLEANUP(text_wipe) char *text = NULL;
	size_t len = 0;

	int r = path && a ? text_file_read(path, ACCESS_KEYS_FILE_MAX, &text, &len) : -ENOMEM;
	if (r && r != -ENOENT) /* the operator has not written it yet */
		return err_set(err, r, "the S3 rights of service accounts: %s", err_text(r));
	if (!r) {
		a->file_hash = hash256_of(text, len);
		if (g->accounts && hash256_compare(&a->file_hash, &g->accounts->file_hash) == 0)
			return 0;
		a->json = cJSON_ParseWithLength(text, len);
		const char *key = json_text(a->json, "signingKey");
		if (strlen(key) < SIGNING_KEY_MIN)
			return err_set(err, -EINVAL, "%s is not JSON with a signingKey", path);
		a->signing_key = hash256_of(key, strlen(key));
	}
	LOCK_GUARD(&g->lock);
	(void)accounts_free(g->accounts);
	g->accounts = r ? NULL : TAKE(a);
	return 0;
}

static bool get_signing_key(struct gateway *g, struct hash256 *ret)
{
	LOCK_GUARD(&g->lock);
	if (g->accounts)
		*ret = g->accounts->signing_key;
	return g->accounts != NULL;
}

/* Whether the files were written for another namespace than that with @uid, whose name begins @name. */
static bool is_other_namespace(struct gateway *g, const char *name, const char *uid)
{
	char namespace_[DATASET_LABEL_MAX + 1];

	if (!uid || !*uid)
		return false;
	(void)snprintf(namespace_, sizeof namespace_, "%.*s", (int)strcspn(name, "/"), name);
	LOCK_GUARD(&g->lock);
	const cJSON *known =
		g->accounts ? json_member(json_at(g->accounts->json, "namespaces"), namespace_) : NULL;
	return known && strcmp(json_string(known), uid) != 0;
}

bool accounts_are_outdated(struct exchange *x, struct node_dataset *d)
{
	return x->key->namespace_ && is_other_namespace(x->gateway, node_dataset_name(d),
							node_dataset_current_spec(d, NULL)->namespace_uid);
}

/* The caller frees the text. */
static char *join_rights(struct gateway *g, const struct access_key *of_namespace, const char *account)
{
	LOCK_GUARD(&g->lock);
	const cJSON *own = g->accounts ? json_member(json_at(g->accounts->json, "accounts"), account) : NULL;

	return mem_printf("%s,%s", of_namespace->datasets ? of_namespace->datasets : "", json_string(own));
}

int accounts_open_session(struct exchange *x, const char *token)
{
	struct session *s = &x->session;
	char namespace_[DATASET_LABEL_MAX + 2];
	struct hash256 signing_key;

	if (!get_signing_key(x->gateway, &signing_key))
		return -ENOENT;
	int r = session_open(token, &signing_key, s);
	if (r || !strchr(s->user, '/'))
		return r ? r : -EINVAL;
	(void)snprintf(namespace_, sizeof namespace_, "%.*s", (int)strcspn(s->user, "/"), s->user);
	const struct access_key *of_namespace = identity_key_of_namespace(x, namespace_);
	if (!of_namespace)
		return -EACCES;
	if (is_other_namespace(x->gateway, s->user, s->key.datasets))
		return -ESTALE;
	s->key.namespace_ = of_namespace->namespace_;
	s->key.datasets = s->rights = join_rights(x->gateway, of_namespace, s->user);
	if (!s->rights)
		return -ENOMEM;
	x->key = &s->key;
	return 0;
}
