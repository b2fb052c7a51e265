#include <errno.h>
#include <string.h>

#include "common/base/backoff.h"
#include "common/base/mem.h"
#include "common/kube/grant.h"
#include "operator-shim/cluster/internal.h"

#define AGAIN_NS       (5 * NS_PER_S)
#define PAUSE_FIRST_NS (2 * NS_PER_S) /* namespaces are not watched */
#define PAUSE_LAST_NS  (30 * NS_PER_S)

/* ---- the masters ---- */

static int revoke(struct controller *c, struct key k, struct err *err)
{
	Larder__V1__DeleteGrantRequest q = LARDER__V1__DELETE_GRANT_REQUEST__INIT;

	q.namespace_ = k.namespace_;
	q.name = k.name;
	int r = ask_masters(c, "DeleteGrant", &q.base, &larder__v1__empty__descriptor, NULL, err);
	return r == -ENOENT ? 0 : r;
}

int grants_sweep(struct controller *c, struct err *err)
{
	Larder__V1__GrantsRequest q = LARDER__V1__GRANTS_REQUEST__INIT;
	struct key last = {0};
	int r = 0;

	q.after_namespace = last.namespace_;
	q.after_name = last.name;
	for (bool more = true; more && !r;) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;
		r = ask_masters(c, "Grants", &q.base, &larder__v1__grants_reply__descriptor, &reply, err);
		const Larder__V1__GrantsReply *page = (const void *)reply;
		for (size_t i = 0; !r && i < page->n_grants; i++) {
			last = key_of(KIND_GRANT, page->grants[i]->namespace_, page->grants[i]->name);
			r = store_has(c->store, &last) ? 0 : revoke(c, last, err);
		}
		more = !r && page->more && page->n_grants;
	}
	return r;
}

static bool add_grantee(Larder__V1__Grant *g, const char *scope, const char *namespace_, const char *account)
{
	char **more = mem_resize(g->to, g->n_to + 1, sizeof *more);

	if (!more)
		return false;
	g->to = more;
	more[g->n_to] = mem_printf("%s%s%s%s", scope, namespace_, *account ? "/" : "", account);
	return more[g->n_to] && ++g->n_to;
}

static int grant(struct controller *c, const struct work *w, struct err *err)
{
	Larder__V1__PutGrantRequest q = LARDER__V1__PUT_GRANT_REQUEST__INIT;
	Larder__V1__Grant g = LARDER__V1__GRANT__INIT;
	struct key own = w->key, dataset = key_of_dataset(w->dataset);
	const char *scope = grant_is_for_claims(w->object) ? GRANTEE_CLAIMS : "";
	bool good = true;

	json_for_each (to, json_at(w->object, "spec.to")) {
		const cJSON *accounts = json_at(to, "serviceAccounts");
		good = good &&
		       (json_first(accounts) || add_grantee(&g, scope, json_text(to, "namespace"), ""));
		json_for_each (account, accounts)
			good = good &&
			       add_grantee(&g, scope, json_text(to, "namespace"), json_string(account));
	}
	g.namespace_ = own.namespace_;
	g.name = own.name;
	g.write = json_is(w->object, "spec.access", "ReadWrite");
	g.dataset = dataset.name;
	g.generation =
		(uint64_t)(clock_wall_ns() / NS_PER_MS); /* that of an object begins anew with its name */
	q.grant = &g;
	int r = good ? ask_masters(c, "PutGrant", &q.base, &larder__v1__empty__descriptor, NULL, err)
		     : -ENOMEM;
	for (size_t i = 0; i < g.n_to; i++)
		(void)mem_free(g.to[i]);
	(void)mem_free(g.to);
	return r;
}

/* Whether the masters say what the object does; if not, @s says why. To be deleted is a generation, too. */
static bool tell_masters(struct controller *c, struct work *w, struct status *s)
{
	const cJSON *ready = condition_find(s->json, "Ready");
	struct err why = {0};

	if (w->memo->read == s->generation && w->memo->cluster == c->cluster)
		return true;
	int r = resource_is_leaving(w->object) ? revoke(c, w->key, &why) : grant(c, w, &why);
	if (r == -EINVAL)
		status_condition(s, "Stalled", true, REASON_Invalid, "%s", err_words(&why, r));
	else
		status_no_condition(s, "Stalled");
	if (!r) {
		w->memo->read = s->generation;
		w->memo->cluster = c->cluster;
		return true;
	}
	bool is_refused = !masters_gave_no_answer(r) && r != -ERR_LEASE_LOST && r != -ENOMEM;
	/* What they have may name some that the object names no more. */
	if (is_refused && !resource_is_leaving(w->object))
		(void)revoke(c, w->key, NULL); /* if that fails, it is asked again with the grant */
	if (is_refused || json_number(ready, "observedGeneration") != s->generation ||
	    !condition_holds(s->json, "Ready"))
		status_condition(s, "Ready", false, r == -EINVAL ? REASON_Invalid : REASON_Pending, "%s",
				 err_words(&why, r));
	work_again(w, AGAIN_NS);
	return false;
}

/* ---- claims ---- */

/* Adds those that it names to @set. False: out of memory. */
static bool add_namespaces(const struct work *w, cJSON *set)
{
	bool good = set;

	json_for_each (to, json_at(w->object, "spec.to"))
		good = good && json_put(set, json_text(to, "namespace"), cJSON_CreateTrue());
	return good;
}

/* Makes those that are wanted, and deletes others unless *ret says that pods use them. As claims_make(). */
static int keep_claims(struct controller *c, struct work *w, bool has_dataset, struct users *ret,
		       struct err *err)
{
	const char *given = json_text(w->object, "spec.volume.name");
	const char *name = *given ? given : json_text(w->object, "spec.dataset");
	bool leaves = resource_is_leaving(w->object);
	bool wants = has_dataset && !c->config->lacks_driver && !leaves && !grant_is_for_claims(w->object) &&
		     !cJSON_IsFalse(json_at(w->object, "spec.volume.create"));
	CLEANUP(kube_json_free) cJSON *wanted = cJSON_CreateObject();
	CLEANUP(kube_json_free) cJSON *others = cJSON_CreateObject();
	int r = (wants && !add_namespaces(w, wanted)) || (leaves && !add_namespaces(w, others)) || !wanted
			? -ENOMEM
			: 0;

	*ret = (struct users){0};
	if (!r)
		r = claims_find_others(c, w, wanted, name, others);
	cJSON_DeleteItemFromObjectCaseSensitive(others,
						leaves ? w->key.namespace_ : ""); /* which needs no grant */
	if (!r && json_first(others))
		r = users_find(c->kube, c->store, w->dataset, others, ret, err);
	if (!r && !ret->count)
		r = claims_delete_others(c, w, wanted, name, err);
	return r ? r : claims_make(c, w, wanted, name, err);
}

static void tell_ready(struct work *w, struct status *s, bool has_dataset, const struct err *of_claims)
{
	if (resource_is_leaving(w->object))
		status_condition(s, "Ready", false, REASON_Revoked, "new mounts are refused");
	else if (!has_dataset)
		status_condition(s, "Ready", false, REASON_DatasetNotReady, "there is no Dataset %s",
				 w->dataset);
	else if (of_claims->code)
		status_condition(s, "Ready", false, claims_reason(of_claims->code), "%s", of_claims->text);
	else
		status_condition(s, "Ready", true, REASON_Granted, "the namespaces in spec.to may mount %s%s",
				 grant_is_for_claims(w->object) ? "their own claims in " : "", w->dataset);
}

struct exposure {
	const struct work *grant;
	struct status *status;
};

/* 1 if the grant opens the private directory of @volume to another namespace. */
static int report_exposed(void *ctx, const cJSON *volume)
{
	const struct exposure *e = ctx;
	const char *owner = json_text(volume, "spec.claimRef.namespace");

	json_for_each (to,
		       grant_claim_directory(volume, owner) ? json_at(e->grant->object, "spec.to") : NULL) {
		if (json_is(to, "namespace", owner) || json_is(to, "namespace", e->grant->key.namespace_))
			continue;
		status_condition(
			e->status, "ExposesClaims", true, REASON_ClaimsExposed,
			"namespace %s can %s the claims of namespace %s in %s", json_text(to, "namespace"),
			json_is(e->grant->object, "spec.access", "ReadWrite") ? "read and delete" : "read",
			owner, e->grant->dataset);
		return 1;
	}
	return 0;
}

/* It goes without waiting for the masters: they are told when it is gone, as often as it takes. */
int reconcile_grant(struct controller *c, struct work *w, struct err *err)
{
	const struct key dataset = key_of_dataset(w->dataset);
	bool has_dataset = store_has(c->store, &dataset), leaves = resource_is_leaving(w->object);
	struct err of_claims = {0};
	struct users users;
	struct status s;

	if (!w->object)
		return revoke(c, w->key, err);
	int r = leaves ? 0 : scope_apply_default(c, w, err);
	if (r || (!leaves && (r = api_finalizer(c, w, true, err)) != 0))
		return MIN(r, 0);
	status_init(&s, w->object, clock_wall_ns());
	bool is_told = tell_masters(c, w, &s);
	r = keep_claims(c, w, has_dataset, &users, &of_claims);
	of_claims.code = r;
	if ((r && !claims_need_user(r)) || (leaves && !users.count)) {
		status_done(&s);
		return r ? err_set(err, r, "%s", err_words(&of_claims, r)) : api_finalizer(c, w, false, err);
	}
	if (is_told)
		tell_ready(w, &s, has_dataset, &of_claims);
	users_tell(c, w, &users, &s);
	if (grant_is_for_claims(w->object) ||
	    store_each(c->store, KIND_VOLUME, w->dataset, report_exposed, &(struct exposure){w, &s}) == 0)
		status_no_condition(&s, "ExposesClaims");
	w->memo->pause_ns = r == -EPERM ? backoff_next(w->memo->pause_ns, PAUSE_FIRST_NS, PAUSE_LAST_NS) : 0;
	work_again(w, r == -EPERM ? w->memo->pause_ns : r ? RESYNC_NS / 4 : RESYNC_NS);
	r = api_status(c, w, &s, NS_PER_S, err);
	return MIN(r, 0);
}
