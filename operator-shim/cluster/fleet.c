#include "operator-shim/cluster/fleet.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/message.h"

#define CALL_NS    (2 * NS_PER_S)
#define UNPACK_MAX (16u << 20)

static void nodes_free(struct fleet_node *nodes, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		larder__v1__cluster_node__free_unpacked(nodes[i].member, NULL);
		if (nodes[i].report)
			larder__v1__status_reply__free_unpacked(nodes[i].report, NULL);
	}
	(void)mem_free(nodes);
}

void fleet_done(struct fleet *f)
{
	nodes_free(f->nodes, f->count);
	*f = (struct fleet){0};
}

/* ---- looking ---- */

static int compare_node(const void *name, const void *node)
{
	return strcmp(name, ((const struct fleet_node *)node)->member->name);
}

static struct fleet_node *find(const struct fleet *f, const char *node)
{
	return f->count ? bsearch(node, f->nodes, f->count, sizeof *f->nodes, compare_node) : NULL;
}

const struct fleet_node *fleet_find(const struct fleet *f, const char *node)
{
	return find(f, node);
}

static int compare_datasets(const void *a, const void *b)
{
	const Larder__V1__DatasetStatus *x = *(Larder__V1__DatasetStatus *const *)a,
					*y = *(Larder__V1__DatasetStatus *const *)b;
	int order = strcmp(x->namespace_, y->namespace_);

	return order ? order : strcmp(x->name, y->name);
}

static const Larder__V1__DatasetStatus *find_like(const Larder__V1__StatusReply *report,
						  const Larder__V1__DatasetStatus *like)
{
	Larder__V1__DatasetStatus **at = report && report->n_datasets
						 ? bsearch(&like, report->datasets, report->n_datasets,
							   sizeof(void *), compare_datasets)
						 : NULL;

	return at ? *at : NULL;
}

const Larder__V1__DatasetStatus *fleet_dataset(const struct fleet_node *n, const struct key *dataset)
{
	struct key k = *dataset;
	Larder__V1__DatasetStatus like = {.namespace_ = k.namespace_, .name = k.name};

	return find_like(n->report, &like);
}

/* ---- nodes ---- */

/* Takes the nodes out of @page. */
static int take_nodes(struct fleet *next, Larder__V1__NodesReply *page)
{
	struct fleet_node *more = mem_resize(next->nodes, next->count + page->n_nodes + 1, sizeof *more);

	if (!more)
		return -ENOMEM;
	next->nodes = more;
	for (size_t i = 0; i < page->n_nodes; i++)
		more[next->count++] = (struct fleet_node){.member = page->nodes[i]};
	page->n_nodes = 0;
	return 0;
}

static int ask_nodes(struct fleet *next, struct masters *m, struct err *err)
{
	Larder__V1__NodesRequest q = LARDER__V1__NODES_REQUEST__INIT;
	int r = 0;

	for (bool more = true; more && !r;) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;
		q.after = next->count ? next->nodes[next->count - 1].member->name : q.after;
		r = masters_ask(m, "Nodes", &q.base, &larder__v1__nodes_reply__descriptor, CALL_NS, &reply,
				err);
		Larder__V1__NodesReply *page = (void *)reply;
		more = !r && page->more && page->n_nodes;
		r = r ? r : take_nodes(next, page);
	}
	return r;
}

static bool labels_differ(const Larder__V1__NodeInfo *a, const Larder__V1__NodeInfo *b)
{
	if (!a || !b)
		return a != b;
	bool differ = a->n_labels != b->n_labels;
	for (size_t i = 0; !differ && i < a->n_labels; i++)
		differ = strcmp(a->labels[i], b->labels[i]) != 0;
	return differ;
}

/* Returns whether the set of running nodes, or the labels of a node, changed. */
static bool replace_nodes(struct fleet *f, struct fleet *next)
{
	bool others = next->count != f->count;

	f->live = 0;
	for (struct fleet_node *n = next->nodes; n < next->nodes + next->count; n++) {
		struct fleet_node *was = find(f, n->member->name);
		others = others || !was || was->member->live != n->member->live ||
			 was->member->incarnation != n->member->incarnation ||
			 labels_differ(was->member->info, n->member->info);
		n->report = was ? TAKE(was->report) : NULL;
		f->live += n->member->live != 0;
	}
	nodes_free(f->nodes, f->count);
	f->nodes = TAKE(next->nodes);
	f->count = next->count;
	next->count = 0;
	return others;
}

/* ---- reports ---- */

static struct hash256 hash_of(const Larder__V1__DatasetStatus *s)
{
	struct hash256 hash = {{0}};

	if (s && message_hash(&s->base, &hash) != 0)
		hash.bytes[0] = 1;
	return hash;
}

static uint64_t rise(uint64_t before, uint64_t now)
{
	return now >= before ? now - before : now;
}

/* @was: the node's report before, or NULL. */
static void note_dataset(const struct fleet *f, struct store *store, const Larder__V1__StatusReply *was,
			 const Larder__V1__StatusReply *is, const Larder__V1__DatasetStatus *now)
{
	const Larder__V1__DatasetStatus *before = find_like(was, now);
	const struct key k = key_of(KIND_DATASET, now->namespace_, now->name);
	const struct hash256 a = hash_of(before), b = hash_of(now);
	struct memo *memo = store_memo(store, &k);

	if (hash256_compare(&a, &b) != 0)
		store_want_one(store, &k);
	if (!memo || (!was && is->node->started_ns < f->began_ns))
		return;
	before = was && was->node->started_ns == is->node->started_ns ? before : NULL;
	memo->source_bytes += rise(before ? before->source_bytes : 0, now->source_bytes);
	memo->peer_bytes += rise(before ? before->peer_bytes : 0, now->peer_bytes);
	memo->local_bytes += rise(before ? before->local_bytes : 0, now->local_bytes);
	memo->read_bytes += rise(before ? before->read_bytes : 0, now->read_bytes);
	memo->load_bytes += rise(before ? before->load_bytes : 0, now->load_bytes);
	memo->has_pods_to_tell |= rise(before ? before->slow_publishes : 0, now->slow_publishes) ||
				  rise(before ? before->unreached_admits : 0, now->unreached_admits);
}

static void take_report(struct fleet *f, struct store *store, struct fleet_node *n,
			const ProtobufCBinaryData *bytes)
{
	Larder__V1__StatusReply *was = n->report;
	Larder__V1__StatusReply *is =
		message_unpack(&larder__v1__status_reply__descriptor, bytes->data, bytes->len, UNPACK_MAX);

	if (!is || !is->node) {
		(void)message_free(is ? &is->base : NULL);
		return;
	}
	if (is->n_datasets)
		qsort(is->datasets, is->n_datasets, sizeof(void *), compare_datasets);
	for (size_t i = 0; i < is->n_datasets; i++)
		note_dataset(f, store, was, is, is->datasets[i]);
	for (size_t i = 0; was && i < was->n_datasets; i++) {
		const struct key k =
			key_of(KIND_DATASET, was->datasets[i]->namespace_, was->datasets[i]->name);
		if (!find_like(is, was->datasets[i]))
			store_want_one(store, &k);
	}
	const struct key own = key_of(KIND_CACHE_NODE, "", n->member->name);
	store_want_one(store, &own);
	store_want(store, KIND_QUOTA, NULL);
	(void)message_free(was ? &was->base : NULL);
	n->report = is;
}

/* The report of a node that is not known yet is asked for again. */
static int ask_reports(struct fleet *f, struct masters *m, struct store *store, struct err *err)
{
	Larder__V1__ReportsRequest q = LARDER__V1__REPORTS_REQUEST__INIT;
	char after[KUBE_NAME_MAX + 1] = "";
	uint64_t life = 0, turn = 0;
	bool all_known = true;

	q.life = f->life;
	q.turn = f->turn;
	q.after = after;
	for (bool more = true; more;) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;
		int r = masters_ask(m, "Reports", &q.base, &larder__v1__reports_reply__descriptor, CALL_NS,
				    &reply, err);
		if (r)
			return r;
		const Larder__V1__ReportsReply *page = (const void *)reply;
		turn = life ? turn : page->turn;
		life = life ? life : page->life;
		for (size_t i = 0; i < page->n_reports; i++) {
			struct fleet_node *n = find(f, page->reports[i]->node);
			if (n)
				take_report(f, store, n, &page->reports[i]->status);
			all_known = all_known && n;
			(void)snprintf(after, sizeof after, "%s", page->reports[i]->node);
		}
		more = page->more && page->n_reports;
	}
	if (all_known || f->has_waited) {
		f->life = life;
		f->turn = turn;
	}
	f->has_waited = !all_known && !f->has_waited;
	return 0;
}

int fleet_refresh(struct fleet *f, struct masters *m, struct store *store, struct err *err)
{
	struct fleet next = {0};
	int r = ask_nodes(&next, m, err);
	bool others = !r && (replace_nodes(f, &next) || !f->is_known);

	fleet_done(&next);
	if (r)
		return r;
	f->is_known = true;
	if (others) {
		f->has_news = true;
		store_want(store, KIND_DATASET, NULL);
		store_want(store, KIND_CACHE_NODE, NULL);
	}
	return ask_reports(f, m, store, err);
}
