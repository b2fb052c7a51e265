/*
 * Charges the directory claims in another namespace's Dataset to the CacheQuota of their own namespace. The masters sum up each
 * tenant's claims and enforce a limit, which is what the quota's other users leave.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/master/data_groups.h"
#include "common/namespace/messages.h"
#include "common/namespace/namespace.h"
#include "operator-shim/cluster/internal.h"

#define CALL_NS NS_PER_S /* a data group without a quorum must not hold up other datasets */

struct tenants {
	const struct controller *controller;
	const struct quota *own_quota; /* of the Dataset, which counts all of its files; may be NULL */
	cJSON *names;                  /* owned; as members */
	bool has_grants;
};

static int add_tenants(void *tenants, const cJSON *grant)
{
	struct tenants *t = tenants;

	if (!json_is(grant, "spec.access", "ReadWrite"))
		return 0;
	t->has_grants = true;
	json_for_each (to, json_at(grant, "spec.to")) {
		const char *name = json_text(to, "namespace");
		const struct quota *q = reconcile_quota_of(t->controller->reconcile, name);

		if (q && q != t->own_quota && !json_put(t->names, name, cJSON_CreateTrue()))
			return -ENOMEM;
	}
	return 0;
}

/* Of the claims of all namespaces of @q, except those of @tenant in @dataset. */
static struct written_totals sum_claims(const struct controller *c, const struct quota *q,
					const char *dataset, const char *tenant)
{
	struct written_totals sum = {0};

	json_for_each (accounts, c->accounts)
		for (size_t i = 0; i < q->namespaces.count; i++) {
			const char *name = q->namespaces.items[i];
			const cJSON *account = json_member(accounts, name);

			if (strcmp(accounts->string, dataset) == 0 && strcmp(name, tenant) == 0)
				continue;
			sum.staged_bytes += json_number(account, "staged");
			sum.metadata_bytes += json_number(account, "metadata");
		}
	return sum;
}

struct written_totals accounts_totals(const struct controller *c, const struct quota *q)
{
	return sum_claims(c, q, "", "");
}

/* A limit of 0 is none, so at least 1 is left of any other. */
static uint64_t left_of(uint64_t limit, uint64_t used, uint64_t unit)
{
	return limit ? MAX((limit - MIN(limit, used)) / unit, 1) : 0;
}

static NsAccount limits_of(struct controller *c, const char *dataset, char *tenant, bool is_scratch)
{
	const struct quota *q = reconcile_quota_of(c->reconcile, tenant);
	const struct key key = key_of(KIND_QUOTA, "", q->name);
	const struct memo *own = store_memo(c->store, &key);
	struct written_totals used = sum_claims(c, q, dataset, tenant);

	used.staged_bytes += own ? own->staged_bytes : 0;
	used.metadata_bytes += own ? own->metadata_bytes : 0;
	return (NsAccount){NS_INIT(account), .tenant = tenant,
			   .bytes_max = is_scratch ? left_of(q->limit_bytes, used.staged_bytes, 1) : 0,
			   .files_max =
				   left_of(q->metadata_limit, used.metadata_bytes, NAMESPACE_FILE_BYTES)};
}

static int compare_accounts(const void *a, const void *b)
{
	return strcmp((*(NsAccount *const *)a)->tenant, (*(NsAccount *const *)b)->tenant);
}

static int ask_data_group(struct controller *c, uint64_t namespace_id, const NsRequest *q, NsReply **ret)
{
	Larder__V1__DataGroupRequest call = LARDER__V1__DATA_GROUP_REQUEST__INIT;
	Larder__V1__DataGroupReply *reply = NULL;
	CLEANUP(mem_free) void *bytes = mem_alloc(larder__ns__request__get_packed_size(q));

	if (!bytes)
		return -ENOMEM;
	call.namespace_id = namespace_id;
	call.mutation = ns_is_mutation(q);
	call.request = (ProtobufCBinaryData){larder__ns__request__pack(q, bytes), bytes};
	int r = masters_ask_data_group(c->masters, "SetAccounts", &call, CALL_NS, &reply, NULL);
	if (r)
		return r;
	*ret = larder__ns__reply__unpack(NULL, reply->reply.len, reply->reply.data);
	larder__v1__data_group_reply__free_unpacked(reply, NULL);
	return *ret ? -(*ret)->error : -EBADMSG;
}

/* Only Scratch files take staging space for good. */
static int remember(struct controller *c, const char *dataset, const NsReply *reply, bool is_scratch)
{
	CLEANUP(kube_json_free) cJSON *accounts = cJSON_CreateObject();

	for (size_t i = 0; i < reply->n_accounts; i++) {
		const NsAccount *a = reply->accounts[i];

		if (!json_put(accounts, a->tenant,
			      json_make("{'staged': $u, 'metadata': $u}", is_scratch ? a->bytes : 0,
					a->files * NAMESPACE_FILE_BYTES)))
			return -ENOMEM;
	}
	c->accounts = c->accounts ? c->accounts : cJSON_CreateObject();
	return json_put(c->accounts, dataset, TAKE(accounts)) ? 0 : -ENOMEM;
}

static int set_accounts(struct controller *c, const struct work *w, uint64_t namespace_id, const cJSON *names)
{
	size_t count = MIN((size_t)cJSON_GetArraySize(names), (size_t)NS_ACCOUNTS_MAX);
	CLEANUP(mem_free) void *items = mem_calloc(count + 1, sizeof(NsAccount));
	CLEANUP(mem_free) void *list = mem_calloc(count + 1, sizeof(NsAccount *));
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsRequest q = {NS_REQUEST(POLL), .accounts = list};
	bool is_scratch = !json_at(w->object, "spec.sources");

	if (!items || !list)
		return -ENOMEM;
	for (const cJSON *name = json_first(names); q.n_accounts < count; name = name->next) {
		NsAccount *a = (NsAccount *)items + q.n_accounts;

		*a = limits_of(c, w->dataset, name->string, is_scratch);
		q.accounts[q.n_accounts++] = a;
	}
	qsort(list, count, sizeof(NsAccount *), compare_accounts);
	/* Any mutation makes the nodes that hold the Dataset's data poll more often. */
	int r = count ? ask_data_group(c, namespace_id, &q, &reply) : 0;
	if (!r && (!reply || reply->stale)) {
		reply = ns_reply_free(reply);
		q.op = NS_OP(SET_ACCOUNTS);
		r = ask_data_group(c, namespace_id, &q, &reply);
	}
	return r ? r : remember(c, w->dataset, reply, is_scratch);
}

static int is_charged_claim(void *names, const cJSON *volume)
{
	return capacity_is_enforced(volume) &&
	       json_member(names, json_text(volume, "spec.claimRef.namespace"));
}

/* Outages end by themselves, and have their own conditions. The last limits hold meanwhile. */
static void report_unenforced(struct controller *c, const struct work *w, int r, cJSON *names)
{
	int tenant_count = cJSON_GetArraySize(names);
	const char *reason = r == -EINVAL ? "the masters refuse them"
			     : (unsigned)tenant_count > NS_ACCOUNTS_MAX
				     ? "it has over 4,096 tenants with a quota"
				     : NULL;
	struct err why = {0};

	if (reason && store_each(c->store, KIND_VOLUME, w->dataset, is_charged_claim, names) > 0)
		blocked_note(c, w->key.namespace_,
			     err_set(&why, -EINVAL,
				     "Dataset %s: its tenants' quotas are not enforced, because %s",
				     w->key.name, reason),
			     &why);
}

void accounts_reconcile(struct controller *c, struct work *w, uint64_t namespace_id)
{
	struct tenants t = {.controller = c,
			    .own_quota = reconcile_quota_of(c->reconcile, w->key.namespace_)};
	CLEANUP(kube_json_free) cJSON *names = t.names = cJSON_CreateObject();
	const cJSON *known = json_member(c->accounts, w->dataset);

	if (!names || store_each(c->store, KIND_GRANT, w->dataset, add_tenants, &t) != 0)
		return;
	/* A former operator may have left limits. */
	bool may_have_limits = known ? json_first(known) != NULL : t.has_grants;
	if (!json_first(names) && !may_have_limits)
		return;
	report_unenforced(c, w, set_accounts(c, w, namespace_id, names), names);
	work_again(w, RESYNC_NS / 4);
}

void accounts_forget(struct controller *c, const char *dataset)
{
	cJSON_DeleteItemFromObjectCaseSensitive(c->accounts, dataset);
}
