/*
 * Keeps the blobs that this node holds at their number of copies: after the loss of a node or a disk, for a drain,
 * and before a stop.
 * Also verifies them, and moves them off a former disk.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/write/report.h"
#include "cache-node/write/staging/private.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"

#define SAMPLED_BLOBS      1024u
#define SOLE_BYTES_UNKNOWN UINT64_MAX

void repair_request(struct volume *v)
{
	v->staging->repaired_copies = 0;
	job_request(v, JOB_REPAIR);
}

/* Has the holders looked at within @ns. */
static void check_holders_soon(struct volume *v, int64_t ns)
{
	int64_t wanted_ns = clock_mono_ns() + ns, at_ns = v->staging->check_holders_ns;

	while ((!at_ns || wanted_ns < at_ns) &&
	       !atomic_compare_exchange_weak(&v->staging->check_holders_ns, &at_ns, wanted_ns))
		;
}

static bool holders_are_due(const struct volume *v)
{
	int64_t at_ns = v->staging->check_holders_ns;

	return at_ns && clock_mono_ns() >= at_ns;
}

void repair_note_departure(struct volume *v)
{
	if (volume_evicts(v))
		evictor_check_nodes_soon(v, 0);
	else if (volume_totals(v).staged_bytes)
		check_holders_soon(v, 0);
}

static bool has_surplus(struct volume *v)
{
	LOCK_GUARD(&v->staging->lock);
	return v->staging->surplus.count != 0;
}

void repair_tend(struct volume *v, bool members_changed)
{
	if (members_changed && v->staging->lacks_copies) /* there may be a node for them now */
		repair_request(v);
	if (members_changed && v->staging->delayed_blobs) /* their holder may be back */
		check_holders_soon(v, 0);
	if (holders_are_due(v) || (members_changed && has_surplus(v)))
		job_request(v, JOB_REPAIR);
}

void repair_note_damage(struct volume *v, struct blob_id id)
{
	blob_queue_add(v, &v->staging->damaged, &id);
	repair_request(v);
	volume_poll_soon(v, NS_PER_S);
}

static uint64_t single_bytes(const struct volume *v)
{
	const struct volume_totals totals = volume_totals(v);

	return second_copies_are_wanted(v)
		       ? totals.staged_bytes - totals.doubled_bytes +
				 MIN((uint64_t)v->staging->unreplaced_bytes, totals.doubled_bytes)
		       : 0;
}

void repair_describe(const struct volume *v, Larder__V1__WriteStatus *status)
{
	status->single_bytes = single_bytes(v);
	LOCK_GUARD(&v->staging->lock);
	char *node = v->staging->away_blobs ? mem_strdup(v->staging->away_node) : NULL;

	status->missing_blobs = v->staging->missing_blobs;
	status->short_blobs = v->staging->short_blobs;
	status->delayed_blobs = v->staging->delayed_blobs;
	status->away_blobs = v->staging->away_blobs;
	if (node)
		status->away_node = node;
}

static size_t wanted_copies(const struct volume *v)
{
	return volume_writes_through(v) ? 1 : volume_spec(v)->write.replicas;
}

/* With those that may be missing without a failure. */
static size_t desired_copies(const struct volume *v)
{
	return wanted_copies(v) + second_copies_are_wanted(v);
}

/* Visits the blobs that the HELD request @q lists, until @visit fails. Those are in the order of their leases, which
 * are random; it takes the leases from @first to @last. Adds the counts in the replies to *@count. */
static int each_listed(struct volume *v, NsRequest q, uint64_t first, uint64_t last,
		       int (*visit)(void *ctx, const NsBlob *b), void *ctx, uint64_t *count)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	uint8_t start[8];
	int r;

	put_le64(start, __builtin_bswap64(first));
	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);

		q.cursor = previous ? previous->cursor : (ProtobufCBinaryData){sizeof start, start};
		r = volume_send(v, NULL, q, &page);
		if (!r && page->stale)
			return -ESTALE;
		*count += r ? 0 : page->count;
		for (size_t i = 0; !r && i < page->n_blobs && page->blobs[i]->lease <= last; i++)
			r = v->stopping ? -ECANCELED : visit(ctx, page->blobs[i]);
	} while (!r && page->more && page->cursor.len >= sizeof start &&
		 __builtin_bswap64(get_le64(page->cursor.data)) <= last);
	return r;
}

/* The same for those that the masters expect on this node. */
static int each_held(struct volume *v, uint64_t first, uint64_t last,
		     int (*visit)(void *ctx, const NsBlob *b), void *ctx)
{
	return each_listed(v, (NsRequest){NS_REQUEST(HELD)}, first, last, visit, ctx, &(uint64_t){0});
}

int repair_each_held(struct volume *v, int (*visit)(void *ctx, const NsBlob *b), void *ctx)
{
	return each_held(v, 0, UINT64_MAX, visit, ctx);
}

static int fail_if_needed(UNUSED void *ctx, UNUSED struct blob_id id, const NsBlob *record,
			  UNUSED const NsTotals *totals)
{
	return record && !record->spill ? -ENODATA : 0;
}

/* -ENODATA if this node's copy is damaged or missing, and has not just been collected. */
static int check_own_copy(struct volume *v, const NsBlob *b, bool verify)
{
	const struct blob_id id = {b->lease, b->sequence};

	return blob_is_present(&v->staging->blobs, id, b->size, verify)
		       ? 0
		       : blobs_locate(v, &id, 1, fail_if_needed, NULL);
}

/* -ENODATA if no running node has an intact copy. */
static int restore_own_copy(struct volume *v, const NsBlob *b)
{
	const struct blob_id id = {b->lease, b->sequence};
	int r = -ENODATA;

	for (size_t i = 0; r && i < b->n_holders; i++) {
		int pulled = strcmp(b->holders[i], volume_node(v)) == 0
				     ? -ENODATA
				     : replicas_pull(v, b->holders[i], id, b->size);
		r = pulled == -ENODATA ? r : pulled;
	}
	return r;
}

/* Whether @b has exactly the holders in @h. */
static bool has_holders(const NsBlob *b, const struct holders *h)
{
	size_t same = 0;

	for (size_t i = 0; i < b->n_holders; i++)
		for (size_t k = 0; k < h->count; k++)
			same += strcmp(b->holders[i], h->names[k]) == 0;
	return same == b->n_holders && same == h->count;
}

/* A drain does not wait for a copy that no node can take. */
static int spread_for_drain(struct volume *v, const struct peer_members *members, const NsBlob *b,
			    struct holders *h)
{
	int r = replicas_spread(v, b, wanted_copies(v), SPREAD_FOR_DRAIN, h);
	size_t staying = 0;

	for (size_t i = 0; i < members->list->n_nodes; i++)
		staying += !members->list->nodes[i]->info->draining;
	return h->count && (h->count == staying || r == -ENOSPC) ? 0 : r;
}

struct repair {
	struct volume *volume;
	const struct peer_members *members;
	struct blob_queue damaged;
	bool hands_over;     /* the node is about to stop */
	uint64_t sole_bytes; /* that no other running node has */
	uint64_t missing_blobs, short_blobs, away_blobs, delayed_blobs;
	struct absence away; /* of one of the last */
	int failure;
	int second_failure; /* of the first second copy that could not be made; no further one is tried */
	uint64_t unreplaced_bytes;
	struct verdict {
		char node[NS_NAME_MAX + 1];
		bool is_restarting;
	} verdicts[16]; /* of is_restarting() */
	size_t verdict_count;
};

/* Whether the absent node @name was shut down in order, and its copies are not to be replaced yet. Without a node that could
 * take them there is nothing to wait for, and status should say that they are missing. */
static bool is_restarting(struct repair *p, const char *name)
{
	struct volume *v = p->volume;

	for (size_t i = 0; i < MIN(p->verdict_count, LENGTH(p->verdicts)); i++)
		if (strcmp(p->verdicts[i].node, name) == 0)
			return p->verdicts[i].is_restarting;
	const struct pool pool = replicas_pool(v);
	int64_t delay_ns =
		pool.others + pool.has_self >= wanted_copies(v) ? v->all->config.repair_delay_ns : 0;
	int64_t stopped_ns =
		delay_ns ? datasets_node_stopped_ns(v->all->config.datasets, name, p->members->departures)
			 : 0;
	struct verdict *verdict = &p->verdicts[p->verdict_count++ % LENGTH(p->verdicts)];

	(void)snprintf(verdict->node, sizeof verdict->node, "%s", name);
	verdict->is_restarting = stopped_ns && stopped_ns < delay_ns;
	if (verdict->is_restarting)
		check_holders_soon(v, delay_ns - stopped_ns);
	return verdict->is_restarting;
}

static _Atomic uint64_t handed_over_bytes;

uint64_t volumes_handed_over_bytes(void)
{
	return handed_over_bytes;
}

/* Whether @b has a second copy in @h now, or wants none. */
static bool add_second_copy(struct repair *p, const NsBlob *b, struct holders *h)
{
	return !p->second_failure && (p->second_failure = second_copy_add(p->volume, b, h)) == 0;
}

/* Holders are dropped only once enough others have confirmed their copies. */
static int replace_holders(struct repair *p, const NsBlob *b)
{
	struct volume *v = p->volume;
	const struct peer_members *members = p->members;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	size_t wanted = wanted_copies(v), desired = desired_copies(v);
	bool is_counted = desired == wanted || b->is_doubled;
	char *gone[NS_HOLDERS_MAX];
	NsBlob *moved = &(NsBlob){NS_INIT(blob), .lease = b->lease, .sequence = b->sequence,
				  .dropped_copies = b->dropped_copies};
	NsRequest q = {NS_REQUEST(MOVE_BLOBS), .blobs = &moved, .n_blobs = 1, .gone = gone};
	struct holders h = {0};
	const struct pool pool = replicas_pool(v);
	bool is_client = !pool.has_self && pool.others >= wanted && !volume_writes_through(v);
	size_t live = 0, restarting = 0;

	for (size_t i = 0; i < MIN(b->n_holders, NS_HOLDERS_MAX); i++) {
		const Larder__V1__ClusterNode *node = member_named(members, b->holders[i]);
		live += node != NULL;
		restarting += !node && is_restarting(p, b->holders[i]);
		if (!node || node->info->draining || (is_client && node == members->list->nodes[PEER_SELF]))
			gone[q.n_gone++] = b->holders[i];
	}
	if (q.n_gone == restarting && b->n_holders >= desired && is_counted &&
	    !(p->hands_over && live == 1 && desired > 1)) {
		p->delayed_blobs += live < wanted;
		p->sole_bytes += live == 1 ? b->size : 0;
		return 0;
	}
	bool drains = members->list->nodes[PEER_SELF]->info->draining;
	int r = drains || is_client ? 0 : holders_add(&h, volume_node(v));
	if (!r)
		r = drains ? spread_for_drain(v, members, b, &h)
			   : replicas_spread(v, b, wanted, SPREAD_COPIES, &h);
	bool stays_single = !r && !add_second_copy(p, b, &h) && !drains && !is_client;
	bool keeps_holders = r || stays_single;
	bool gained = h.count > b->n_holders - q.n_gone;
	if (drains && gained) /* before the masters hear of it, which ends the drain */
		handed_over_bytes += b->size;
	p->short_blobs += r && MAX(live, h.count) < wanted;
	p->unreplaced_bytes += stays_single && b->is_doubled && live == 1 ? b->size : 0;
	if (keeps_holders)
		q.n_gone = 0;
	moved->holders = h.names;
	moved->n_holders = h.count;
	if ((keeps_holders ? gained : !has_holders(b, &h) || !is_counted) &&
	    volume_send(v, NULL, q, &reply) != 0)
		r = -EIO;
	else if (reply && reply->stale)
		r = -EAGAIN;
	bool is_elsewhere =
		live > 1 || (reply && !reply->error && !reply->stale && h.count + (drains || is_client) > 1);
	p->sole_bytes += is_elsewhere ? 0 : b->size;
	holders_done(&h);
	return r;
}

static void count_missing(struct repair *p, const NsBlob *b)
{
	const struct absence a = replicas_absence(p->volume, b);

	p->missing_blobs++;
	if (a.state != HOLDER_AWAY)
		return;
	p->away_blobs++;
	p->away = a;
}

/* Masters of an older version ignore the list of names, so the holders are checked here too. */
static int count_if_unheld(void *repair, const NsBlob *b)
{
	struct repair *p = repair;

	for (size_t i = 0; i < b->n_holders; i++)
		if (member_named(p->members, b->holders[i]))
			return 0;
	count_missing(p, b);
	return 0;
}

/* Visits what a HELD request with @count lists for the nodes that run, or with that for those that also stay. */
static int each_of_others(struct repair *p, uint32_t count, int (*visit)(void *repair, const NsBlob *b))
{
	const Larder__V1__Changes *live = p->members->list;
	CLEANUP(mem_free) void *names = mem_calloc(live->n_nodes, sizeof(char *));
	NsRequest q = {NS_REQUEST(HELD), .gone = names, .count = count};

	if (!names)
		return -ENOMEM;
	for (size_t i = 0; i < live->n_nodes; i++)
		if (!count || i == PEER_SELF || !live->nodes[i]->info->draining)
			q.gone[q.n_gone++] = live->nodes[i]->name;
	return volume_totals(p->volume).staged_bytes
		       ? each_listed(p->volume, q, 0, UINT64_MAX, visit, p, &p->delayed_blobs)
		       : 0;
}

bool volume_is_first_member(const struct volume *v, const struct peer_members *members)
{
	for (size_t i = 0; members && i < members->list->n_nodes; i++)
		if (strcmp(members->list->nodes[i]->name, volume_node(v)) < 0)
			return false;
	return true;
}

/* No holder can report a blob whose holders are all silent. The node with the first name does. */
static bool counts_unheld(const struct repair *p)
{
	return volume_is_first_member(p->volume, p->members);
}

static int count_unheld(struct repair *p)
{
	return counts_unheld(p) ? each_of_others(p, 0, count_if_unheld) : 0;
}

static int stop_at_lost_holder(void *repair, const NsBlob *b)
{
	struct repair *p = repair;

	for (size_t i = 0; i < b->n_holders; i++) {
		const Larder__V1__ClusterNode *node = member_named(p->members, b->holders[i]);

		if (node ? node->info->draining : !is_restarting(p, b->holders[i]))
			return 1;
	}
	return 0;
}

/* Whether a departure needs a look at all blobs of this node. That costs one request if it does not. */
static bool has_lost_a_holder(struct volume *v)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	struct repair p = {.volume = v, .members = members};

	if (!members)
		return true;
	bool is_lost = each_of_others(&p, 1, stop_at_lost_holder) != 0;

	v->staging->delayed_blobs = is_lost || wanted_copies(v) == 1 ? 0 : p.delayed_blobs;
	if (!volume_local_bytes(v) && !counts_unheld(&p))
		return false;
	return is_lost || (p.verdict_count && count_unheld(&p) != 0) || p.missing_blobs;
}

static void publish_counts(struct volume_staging *s, const struct repair *p)
{
	LOCK_GUARD(&s->lock);
	s->missing_blobs = p->missing_blobs;
	s->short_blobs = p->short_blobs;
	s->away_blobs = p->away_blobs;
	s->delayed_blobs = p->delayed_blobs;
	s->unreplaced_bytes = p->unreplaced_bytes;
	memcpy(s->away_node, p->away.node, sizeof s->away_node);
}

/* A damaged copy stays in the queue, and counts as missing, until it is replaced. */
static int repair_blob(void *repair, const NsBlob *b)
{
	struct repair *p = repair;
	struct volume *v = p->volume;
	const struct blob_id id = {b->lease, b->sequence};
	bool is_suspect = p->damaged.is_incomplete ||
			  (p->damaged.count &&
			   bsearch(&id, p->damaged.ids, p->damaged.count, sizeof id, blob_id_compare));
	int r = check_own_copy(v, b, is_suspect) ? restore_own_copy(v, b) : 0;

	if (r && is_suspect)
		blob_queue_add(v, &v->staging->damaged, &id);
	if (r == -ENODATA)
		count_missing(p, b);
	else if (r)
		p->short_blobs++;
	if (r || (p->members && (r = replace_holders(p, b)) != 0))
		p->failure = r;
	return 0;
}

static int repair_all(struct volume *v)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	struct repair p = {.volume = v,
			   .members = members,
			   .hands_over = atomic_exchange(&v->staging->hands_over, false),
			   .damaged = blob_queue_take(v, &v->staging->damaged)};

	v->staging->lacks_copies = false;
	int r = members || p.damaged.count || v->all->config.replaced_disk || p.damaged.is_incomplete
			? each_held(v, 0, UINT64_MAX, repair_blob, &p)
			: 0;

	for (size_t i = 0; r && i < p.damaged.count; i++)
		blob_queue_add(v, &v->staging->damaged, &p.damaged.ids[i]);
	if (r && p.damaged.is_incomplete)
		blob_queue_add(v, &v->staging->damaged, NULL);
	(void)mem_free(p.damaged.ids);
	if (p.hands_over)
		v->staging->sole_bytes = r || !members ? volume_local_bytes(v) : p.sole_bytes;
	if (r || (members && (r = count_unheld(&p)) != 0))
		return r;
	publish_counts(v->staging, &p);
	/* On a disk that has been sorted, an orphan would pass for garbage. */
	r = orphans_are_sorted_out(v, volume_totals(v).restored_ns)
		    ? staging_gather(&v->staging->blobs, &v->stopping)
		    : -EBUSY;
	if (p.missing_blobs)
		return volume_fail(v, "some staged data is on no running node",
				   "start that node, or see larder lost");
	if (p.failure)
		return volume_fail(v, "some staged data has too few copies; retrying", err_text(p.failure));
	if (!r && p.second_failure && p.second_failure != -ENOSPC && volume_copies(v) > 1)
		return -EAGAIN; /* room comes slowly, but a node may answer the next time */
	return r && r != -EBUSY ? volume_fail(v, "cannot move staged data off a former cache disk; retrying",
					      err_text(r))
				: r;
}

struct sample {
	struct volume *volume;
	unsigned count;
};

static int sample_blob(void *sample, const NsBlob *b)
{
	struct sample *s = sample;

	if (++s->count <= SAMPLED_BLOBS)
		return check_own_copy(s->volume, b, false);
	s->volume->staging->sample_from = b->lease + 1;
	return 1;
}

/* The headers of some blobs, different ones each time, show a failed disk long before the scrub would. */
static bool sample_is_damaged(struct volume *v)
{
	uint64_t first = v->staging->sample_from;

	if (v->staging->sampled_ns && clock_mono_ns() - v->staging->sampled_ns < NS_SWEEP_NS)
		return false;
	v->staging->sampled_ns = clock_mono_ns();
	v->staging->sample_from = 0;
	return volume_local_bytes(v) &&
	       each_held(v, first, UINT64_MAX, sample_blob, &(struct sample){.volume = v}) == -ENODATA;
}

/* The holder that has given a second copy up does not tell the other. */
static bool retries_second_copies(struct volume *v)
{
	return clock_mono_ns() - v->staging->sampled_ns >= NS_SWEEP_NS && single_bytes(v) &&
	       volume_local_bytes(v) && volume_copies(v) > 1;
}

int volume_repair(struct volume *v)
{
	size_t desired = desired_copies(v);
	bool checks_holders = holders_are_due(v) && atomic_exchange(&v->staging->check_holders_ns, 0);
	bool is_needed = atomic_exchange(&v->staging->repaired_copies, desired) != desired ||
			 (checks_holders && has_lost_a_holder(v)) || retries_second_copies(v) ||
			 sample_is_damaged(v);
	int r = !is_needed ? 0 : volume_evicts(v) ? losses_drop_own(v) : repair_all(v);

	if (is_needed) /* it has looked at all headers */
		v->staging->sampled_ns = clock_mono_ns();
	if (r)
		v->staging->repaired_copies = 0;
	surplus_drop(v, wanted_copies(v));
	return r;
}

void repair_begin_handover(struct volume *v)
{
	bool has_data = volume_local_bytes(v) && volume_totals(v).staged_bytes && !volume_writes_through(v) &&
			!volume_evicts(v);
	bool can_copy = has_data && !client_is_cut_off(v) && replicas_pool(v).others;

	v->staging->sole_bytes = can_copy ? SOLE_BYTES_UNKNOWN : has_data ? volume_local_bytes(v) : 0;
	v->staging->hands_over = can_copy;
	if (can_copy)
		repair_request(v);
}

uint64_t repair_await_handover(struct volume *v, int64_t deadline_ns)
{
	struct wait w = wait_begin(v, EVENT_NONE, deadline_ns - clock_mono_ns());

	while (v->staging->sole_bytes == SOLE_BYTES_UNKNOWN && !client_is_cut_off(v) && wait_next(&w) == 0)
		;
	uint64_t bytes = MIN(volume_local_bytes(v), volume_totals(v).staged_bytes),
		 sole_bytes = v->staging->sole_bytes;
	return MIN(sole_bytes, bytes);
}

void repair_check_holders(struct volume *v, const struct holders *h)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	size_t live = 0;

	for (size_t i = 0; i < h->count; i++)
		live += member_named(members, h->names[i]) != NULL;
	if (members && live < MAX(wanted_copies(v), MIN(h->count, desired_copies(v))) && !volume_evicts(v))
		repair_request(v);
}

/* ---- scrubbing ---- */

struct scrub {
	struct volume *volume;
	volumes_scrub_fn *report;
	void *ctx;
};

static int scrub_blob(void *scrub, const NsBlob *b)
{
	const struct scrub *s = scrub;
	struct volume *v = s->volume;
	int r = check_own_copy(v, b, true);

	if (r != -ENODATA)
		return r ? r : s->report(s->ctx, node_dataset_name(v->dataset), b->size, SCRUB_INTACT);
	const struct blob_id id = {b->lease, b->sequence};

	(void)volume_fail(v, "a copy of staged data is damaged or missing", blob_name_of(id).text);
	r = restore_own_copy(v, b);
	if (r)
		repair_note_damage(v, id);
	return s->report(s->ctx, node_dataset_name(v->dataset), b->size, r ? SCRUB_DAMAGED : SCRUB_REPAIRED);
}

int volume_scrub(struct volume *v, volumes_scrub_fn *report, void *ctx)
{
	blob_queue_add(v, &v->staging->watched, NULL);
	job_request(v, JOB_COLLECT);
	repair_request(v);
	return each_held(v, 0, UINT64_MAX, scrub_blob, &(struct scrub){v, report, ctx});
}

static int ignore_result(UNUSED void *ctx, UNUSED const char *dataset, UNUSED uint64_t bytes,
			 UNUSED enum scrub_result result)
{
	return 0;
}

/* The wall clock says which leases are due, so a restart does not begin anew. */
int volume_scrub_some(struct volume *v)
{
	int64_t period_ns = v->all->config.scrub_ns, now_ns = clock_wall_ns();

	if (!period_ns)
		return 0;
	int64_t from_ns = v->staging->scrubbed_ns ? MAX(v->staging->scrubbed_ns, now_ns - period_ns)
						  : now_ns - NS_SWEEP_NS;
	int64_t until_ns = MIN(now_ns, (from_ns / period_ns + 1) * period_ns);
	uint64_t leases_per_ns = UINT64_MAX / (uint64_t)period_ns;
	uint64_t first = (uint64_t)(from_ns % period_ns) * leases_per_ns,
		 last = (uint64_t)(until_ns % period_ns) * leases_per_ns - 1;
	int r = each_held(v, first, last, scrub_blob, &(struct scrub){v, ignore_result, NULL});

	if (!r)
		v->staging->scrubbed_ns = until_ns;
	return r;
}
