#include "cache-node/worker/console.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/hub/hub_records.h"
#include "cache-node/datasets/tags.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/gateway.h"
#include "cache-node/tree/tree.h"
#include "cache-node/worker/browse.h"
#include "cache-node/worker/directory_totals.h"
#include "cache-node/worker/expiry.h"
#include "cache-node/worker/overview.h"
#include "cache-node/worker/profiling.h"
#include "cache-node/worker/workloads.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/master/masters.h"
#include "common/message.h"

#define NODES_AT_ONCE     16u /* bounds the memory for their answers */
#define PEER_NS           (2 * NS_PER_S)
#define MASTERS_NS        (2 * NS_PER_S)
#define REPORT_MEMORY_MAX ((size_t)4 << 20)

static_assert(DATASET_FULL_MAX + PAGE_ENTRIES * BROWSE_OBJECT_BYTES + 16 < PEER_REQUEST_MAX,
	      "a page must fit in one query");

/* ---- this node's report ---- */

static int add_sizing(const struct console *c, Larder__V1__PeerReport *report)
{
	const Larder__V1__StatusReply *s = report->status;
	char name[DATASET_FULL_MAX];

	report->sizing = mem_calloc(s->n_datasets + 1, sizeof(struct cache_sizing));
	if (!report->sizing)
		return -ENOMEM;
	for (size_t i = 0; i < s->n_datasets; i++) {
		(void)snprintf(name, sizeof name, "%s/%s", s->datasets[i]->namespace_, s->datasets[i]->name);
		CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(c->parts->datasets, name);
		const struct cache_sizing sizing =
			d ? cache_sizing_get(c->parts->cache, node_dataset_number(d))
			  : (struct cache_sizing){0};
		report->sizing[report->n_sizing++] = sizing.read_bytes;
		for (size_t step = 0; step < CACHE_SIZING_STEPS; step++)
			report->sizing[report->n_sizing++] = sizing.miss_bytes[step];
	}
	return 0;
}

/* A PeerReport, which the caller frees; NULL if there is none. */
static ProtobufCMessage *make_report(const struct console *c, const Larder__V1__PeerQuery *q)
{
	Larder__V1__PeerReport *report = mem_alloc(sizeof *report);

	if (!report)
		return NULL;
	larder__v1__peer_report__init(report);
	if (*q->hub_record) {
		hub_records_answer_peer(c->parts->datasets, q, report);
		return &report->base;
	}
	if (q->profile || q->n_changed_keys) {
		(q->profile ? profiling_answer_peer : expiry_answer_peer)(c, q, report);
		return &report->base;
	}
	bool failed = *q->dataset ? browse_count(c->parts, q, report) != 0
				  : node_status_report(c->parts, c->member, &report->status) ||
					    jobs_list(c->parts->jobs, "", &report->jobs, NULL) ||
					    add_sizing(c, report) || gateway_report(report) ||
					    workloads_report(report);
	return failed ? message_free(&report->base) : &report->base;
}

static size_t answer_peer(void *ctx, const uint8_t *bytes, size_t len, uint8_t out[PEER_CHUNK_BYTES])
{
	CLEANUP(message_free)
	ProtobufCMessage *query =
		message_unpack(&larder__v1__peer_query__descriptor, bytes, len, REPORT_MEMORY_MAX);
	CLEANUP(message_free) ProtobufCMessage *report = query ? make_report(ctx, (const void *)query) : NULL;

	if (!report || protobuf_c_message_get_packed_size(report) > PEER_CHUNK_BYTES)
		return 0;
	return protobuf_c_message_pack(report, out);
}

void console_init(struct console *c, struct status_sources *parts, struct member *member, struct peers *peers)
{
	*c = (struct console){.parts = parts, .member = member, .peers = peers, .handler = {answer_peer, c}};
	c->expirer = (struct dataset_expirer){expiry_apply, c};
	datasets_set_expirer(parts->datasets, &c->expirer);
	if (peers)
		peers_set_query_handler(peers, &c->handler);
}

/* ---- all nodes' reports ---- */

void console_ask_peers(const struct console *c, const char *only, const Larder__V1__PeerQuery *q,
		       report_fn *add, void *ctx)
{
	CLEANUP(peer_members_unref) struct peer_members *m = peers_members(c->peers);
	struct peer_exchange x[NODES_AT_ONCE];
	uint8_t query[PEER_REQUEST_MAX];

	if (!m || larder__v1__peer_query__get_packed_size(q) >= sizeof query)
		return;
	const struct peer_call call = {.request = {.kind = PEER_QUERY,
						   .length = PEER_CHUNK_BYTES,
						   .query = query,
						   .query_len = larder__v1__peer_query__pack(q, query)},
				       .timeout_ns = PEER_NS};
	for (size_t next = 1; next < m->list->n_nodes;) {
		size_t count = 0;
		for (; next < m->list->n_nodes && count < LENGTH(x); next++)
			if (!only || strcmp(m->list->nodes[next]->name, only) == 0)
				x[count++] =
					(struct peer_exchange){.node = m->list->nodes[next], .call = call};
		if (count)
			peers_exchange(c->peers, x, count);
		for (size_t i = 0; i < count; i++) {
			CLEANUP(message_free) ProtobufCMessage *report = NULL;
			if (x[i].reply_len)
				report = message_unpack(&larder__v1__peer_report__descriptor, x[i].reply,
							x[i].reply_len, REPORT_MEMORY_MAX);
			add(ctx, x[i].node->name, (const void *)report);
			(void)mem_free(x[i].reply);
		}
	}
}

void console_gather(const struct console *c, const Larder__V1__PeerQuery *q, report_fn *add, void *ctx)
{
	CLEANUP(message_free) ProtobufCMessage *own = make_report(c, q);
	struct tls *tls = member_identity(c->member);

	add(ctx, tls ? tls_self(tls).name : "this node", (const void *)own);
	console_ask_peers(c, NULL, q, add, ctx);
}

static int ask_masters(struct masters *masters, struct overview *o, struct err *err)
{
	Larder__V1__NodesRequest q = LARDER__V1__NODES_REQUEST__INIT;
	Larder__V1__Empty empty = LARDER__V1__EMPTY__INIT;
	CLEANUP(message_free) ProtobufCMessage *last = NULL;

	int r = masters_ask(masters, "Group", &empty.base, &larder__v1__group_reply__descriptor, MASTERS_NS,
			    &last, err);
	if (r)
		return r;
	overview_add_masters(o, (const void *)last);
	for (;;) {
		ProtobufCMessage *reply;
		r = masters_ask(masters, "Nodes", &q.base, &larder__v1__nodes_reply__descriptor, MASTERS_NS,
				&reply, err);
		if (r)
			return r;
		(void)message_free(last);
		last = reply;
		const Larder__V1__NodesReply *page = (const void *)reply;
		for (size_t i = 0; i < page->n_nodes; i++)
			overview_add_member(o, page->nodes[i]);
		if (!page->more || !page->n_nodes)
			return 0;
		q.after = page->nodes[page->n_nodes - 1]->name;
	}
}

/* Without memory, the tag is left out. */
static void copy_tag(void *list, const Larder__V1__Tag *tag)
{
	Larder__V1__TagsReply *l = list;
	Larder__V1__Tag **tags = mem_resize(l->tags, l->n_tags + 1, sizeof(Larder__V1__Tag *));

	l->tags = tags ? tags : l->tags;
	if (tags && (tags[l->n_tags] = message_copy(&tag->base)))
		l->n_tags++;
}

static void add_tags(struct overview *o, struct node_dataset *d)
{
	Larder__V1__TagsReply list = LARDER__V1__TAGS_REPLY__INIT;

	node_dataset_each_tag(d, copy_tag, &list); /* no version can be opened during that call */
	for (size_t i = 0; i < list.n_tags; i++) {
		struct vfs_stats stats = {0};

		(void)!tree_version_stats(d, list.tags[i]->version, &stats, NULL);
		overview_add_tag(o, node_dataset_name(d), list.tags[i], stats.bytes);
		(void)message_free(&list.tags[i]->base);
	}
	(void)mem_free(list.tags);
}

static void add_spec(void *overview, struct node_dataset *d)
{
	add_tags(overview, d);
	overview_add_spec(overview, node_dataset_name(d), node_dataset_current_spec(d, NULL));
}

static cJSON *make_overview(const struct console *c)
{
	const Larder__V1__StatusRequest all = LARDER__V1__STATUS_REQUEST__INIT;
	const Larder__V1__PeerQuery query = LARDER__V1__PEER_QUERY__INIT;
	struct masters *masters = member_masters(c->member);
	Larder__V1__StatusReply *status;
	struct overview o;

	if (node_status_make(c->parts, c->member, NULL, &all, &status) != 0)
		return NULL;
	node_status_use_shown(c->parts->datasets, status);
	overview_init(&o, status, clock_wall_ns());
	(void)message_free(&status->base);
	datasets_each(c->parts->datasets, add_spec, &o);
	console_gather(c, &query, overview_add_report, &o);
	struct err err = member_trouble(c->member);
	if (masters && !err.code && ask_masters(masters, &o, &err) != 0)
		overview_add_masters_error(&o, "", err.text);
	return overview_finish(&o);
}

static int make_page(struct console *c, const struct rpc_call *call, const Larder__V1__BrowseRequest *request,
		     cJSON **ret, struct err *err)
{
	struct browse page;

	int r = browse_init(&page, c->parts, request, err);
	if (r)
		return r;
	console_gather(c, &page.query, browse_add_report, &page);
	directory_totals_add(c, call, request, &page);
	*ret = browse_finish(&page);
	return 0;
}

void console_answer(struct console *c, struct rpc_call *call, const ProtobufCMessage *request)
{
	struct err err = {0};
	cJSON *json = NULL;
	int r = 0;

	if (request->descriptor == &larder__v1__browse_request__descriptor)
		r = make_page(c, call, (const void *)request, &json, &err);
	else
		json = make_overview(c);
	console_reply(call, json, r, &err);
}

void console_reply(struct rpc_call *call, cJSON *json, int code, const struct err *err)
{
	Larder__V1__Document reply = LARDER__V1__DOCUMENT__INIT;

	reply.json = json ? cJSON_PrintUnformatted(json) : NULL;
	cJSON_Delete(json);
	if (reply.json)
		rpc_reply(call, &reply.base);
	else
		rpc_finish(call, code ? code : -ENOMEM, err);
	cJSON_free(reply.json);
}
