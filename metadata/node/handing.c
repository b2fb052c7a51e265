/* Snapshots: when one is taken, and how they go to and come from other members. */
#include <errno.h>

#include "common/base/clock.h"
#include "common/base/failpoint.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "metadata/node/internal.h"
#include "metadata/node/member.h"

#define COMPLAIN_NS   (10 * NS_PER_S) /* without such trouble, before it is told again */
#define SAVE_AGAIN_NS (5 * NS_PER_S)  /* after a snapshot that could not be written: the disk may be full */
#define RENEW_NS      (10 * NS_PER_S) /* between two snapshots taken because others refused one */

/* ---- own ones ---- */

static void save_later(struct node *n, const char *why)
{
	n->since_bytes = n->c.snapshot_bytes; /* it is still due */
	n->save_not_before_ns = loop_now_ns(n->c.loop) + SAVE_AGAIN_NS;
	log_write(LOG_ERROR, "cannot take a snapshot", LOG_STR("why", why), NULL);
}

bool node_describe_applied(const struct node *n, struct raft_snapshot *ret)
{
	const struct raft_entry *e = raft_entry(n->core, n->applied);

	if (!e) { /* right behind a restore, whose file is enough for a state in memory */
		*ret = n->loaded;
		return node_uses_store(n) && n->loaded.index == n->applied;
	}
	*ret = (struct raft_snapshot){.index = n->applied, .term = e->term};
	return raft_members_at(n->core, n->applied, &ret->members) == 0;
}

static bool is_save_due(const struct node *n)
{
	return n->applied - n->saved_index >= n->c.snapshot_entries ||
	       n->since_bytes >= n->c.snapshot_bytes ||
	       (node_uses_store(n) && n->c.machine->store->is_due(n->state));
}

void node_save_if_due(struct node *n)
{
	struct raft_snapshot s;
	void *view = NULL;

	if (n->has_segments && n->applied > n->recovered) {
		n->has_segments = false;
		n->since_bytes = n->c.snapshot_bytes;
	}
	if (n->saving || n->failed || loop_now_ns(n->c.loop) < n->save_not_before_ns || !is_save_due(n) ||
	    !node_describe_applied(n, &s))
		return;
	int r = n->c.machine->view(n->state, &view);
	if (r == 0)
		r = node_uses_store(n) ? checkpoint_start(n, &s, view)
				       : snapshots_save(n->snapshots, &s, view);
	n->saving = r == 0;
	n->since_bytes = 0;
	if (r)
		save_later(n, err_text(r));
}

/* Whether the entries behind @from, up to @to, take more than half of what the log in memory may hold. */
static bool crowd_the_log(const struct node *n, uint64_t from, uint64_t to)
{
	uint64_t bytes = 0;

	for (uint64_t i = from + 1; i <= to; i++) {
		const struct raft_entry *e = raft_entry(n->core, i);
		bytes += e ? e->len : 0;
	}
	return to - from > n->c.raft.log_entries_max / 2 || bytes > n->c.raft.log_bytes_max / 2;
}

/* Checkpoints are frequent and a transfer is long, so a member may lag by a quarter of what the log in memory can hold. Returns
 * the last entry before those. */
static uint64_t before_trailing_entries(const struct node *n, uint64_t index)
{
	uint64_t at = index, bytes = 0;

	for (const struct raft_entry *e; index - at < n->c.raft.log_entries_max / 4 &&
					 bytes < n->c.raft.log_bytes_max / 4 && (e = raft_entry(n->core, at));
	     at--)
		bytes += e->len;
	return at;
}

/* The log goes back to the snapshot before this one, so that a member can start if the newest file has rotted. In memory it does
 * so only while that leaves room for the entries that make the next snapshot due. */
static void compact(struct node *n, uint64_t index)
{
	struct raft_event taken = {.kind = RAFT_SNAPSHOT_TAKEN, .index = index};
	uint64_t before = n->saved_index;

	if (index <= before)
		return; /* one of a leader overtook it */
	struct raft_event old = {.kind = RAFT_COMPACT,
				 .index = crowd_the_log(n, before, index) ? index : before};
	if (node_uses_store(n))
		old.index = before_trailing_entries(n, index);
	uint64_t exported = export_index(n); /* its receiver will need the entries after it */
	if (exported && exported < old.index && !crowd_the_log(n, exported, index))
		old.index = exported;
	n->saved_index = index;
	if (driver_step(n, &taken) != 0 || old.index == 0 || driver_step(n, &old) != 0)
		return;
	FAILPOINT(LOG_CUT);
	int r = wal_drop(n->wal, 0, before);
	FAILPOINT(LOG_WAS_CUT);
	if (r)
		driver_fail(n, r, "removing a part of the log");
}

static void on_saved(void *owner, int status, const struct raft_snapshot *s, const struct err *err)
{
	struct node *n = owner;

	n->saving = false;
	if (status)
		save_later(n, err->text);
	else
		compact(n, s->index);
}

/* ---- to others ---- */

static void let_go(struct handing *h)
{
	h->stream = stream_out_free(h->stream);
	h->fd = fd_close(h->fd);
}

static void tell_core(struct node *n, uint64_t peer, bool failed)
{
	struct raft_event e = {.kind = RAFT_SNAPSHOT_SENT, .sent = {peer, failed}};

	(void)driver_step(n, &e); /* it may not lead any more */
}

/* A snapshot was refused, or cannot be read. Perhaps its file has rotted here, and would be given again and again until the next
 * one is due: that one is taken now. But not each time, for it may be the receiver's disk that is full. */
static void renew(struct node *n)
{
	int64_t now = loop_now_ns(n->c.loop);

	if (n->renewed_ns && now - n->renewed_ns < RENEW_NS)
		return;
	n->renewed_ns = now;
	export_drop(n);
	n->since_bytes = n->c.snapshot_bytes;
}

static void on_done(void *owner, struct stream_out *s, int status, const struct err *err)
{
	struct node *n = owner;
	uint64_t peer = stream_out_peer(s);

	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		if (n->out[i].stream == s)
			let_go(&n->out[i]);
	log_write(status ? LOG_WARN : LOG_INFO, status ? "snapshot transfer failed" : "snapshot transferred",
		  LOG_INT("member", member_number(peer)), LOG_STR("why", err->text), NULL);
	if (status == -ECANCELED || status == -EIO)
		renew(n);
	tell_core(n, peer, status != 0);
}

static struct handing *place_for(struct node *n, uint64_t peer)
{
	struct handing *free = NULL;

	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
		if (!n->out[i].stream)
			free = &n->out[i];
		else if (stream_out_peer(n->out[i].stream) == peer)
			return NULL;
	}
	return free;
}

static int begin(struct node *n, struct handing *h, const struct raft_message *m)
{
	const struct stream_out_config c = {.loop = n->c.loop,
					    .tls = n->c.tls,
					    .resolver = n->c.resolver,
					    .limits = n->c.links,
					    .id = n->id,
					    .cluster = n->cluster,
					    .data_group = n->c.group,
					    .bytes_a_second = n->c.bytes_a_second,
					    .retry_min_ns = n->c.retry_min_ns,
					    .retry_max_ns = n->c.retry_max_ns,
					    .give_up_ns = 10 * n->c.retry_max_ns,
					    .seed = n->c.seed + m->to,
					    .done = on_done,
					    .owner = n};
	const char *address = transport_address(n->transport, m->to);
	struct raft_message sent = *m;
	struct raft_snapshot what;
	struct stream_file f;

	if (!address)
		return -EHOSTUNREACH;
	int r = node_uses_store(n) ? export_open(n, &f, &what) : snapshots_newest(n->snapshots, &f, &what);
	if (r)
		return r;
	sent.snapshot = &what; /* perhaps a newer one than the core meant */
	r = stream_out_new(&c, address, &f, 0, &sent, &h->stream);
	h->fd = f.fd;
	if (r)
		let_go(h);
	return r;
}

void node_hand_over(struct node *n, const struct raft_message *m)
{
	struct handing *h = place_for(n, m->to);
	int r = h ? begin(n, h, m) : 0;

	if (!r)
		return;
	if (r == -ERR_CORRUPT || r == -ERR_UNSUPPORTED || r == -EIO)
		renew(n);
	if (r != -EINPROGRESS &&
	    (!n->complained_ns || loop_now_ns(n->c.loop) - n->complained_ns > COMPLAIN_NS))
		log_write(LOG_WARN, "cannot start a snapshot transfer",
			  LOG_INT("member", member_number(m->to)), LOG_STR("why", err_text(r)), NULL);
	if (r != -EINPROGRESS)
		n->complained_ns = loop_now_ns(n->c.loop);
	driver_note(n->unhanded, &n->unhanded_count, m->to);
	driver_work_soon(n);
}

void node_settle_handings(struct node *n)
{
	while (n->unhanded_count > 0 && !n->failed)
		tell_core(n, n->unhanded[--n->unhanded_count], true);
	if (raft_status(n->core).role == RAFT_LEADER)
		return;
	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		if (n->out[i].stream)
			let_go(&n->out[i]);
}

/* ---- from others ---- */

static int on_offer(void *owner, struct stream_in *s, const struct wire_offer *o, int *ret_fd,
		    uint64_t *ret_have, struct err *err)
{
	struct node *n = owner;

	(void)s;
	if (o->message.m.to != n->id || o->message.group != 0)
		return err_set(err, -EINVAL, "the snapshot is for another member");
	if (o->message.snapshot.index <= n->applied)
		return STREAM_HAVE_IT;
	n->in_fd = fd_close(n->in_fd);
	int r = snapshots_receive(n->snapshots, o, &n->in_fd, ret_have);
	if (r)
		return err_set(err, r, "%s", err_text(r));
	n->offered = o->message.m;
	n->offered_snapshot = o->message.snapshot;
	n->offered.snapshot = &n->offered_snapshot;
	*ret_fd = n->in_fd;
	return 0;
}

static void on_whole(void *owner, struct stream_in *s)
{
	struct node *n = owner;

	(void)s;
	n->checking = true;
	snapshots_take(n->snapshots);
}

static void on_gone(void *owner, struct stream_in *s)
{
	struct node *n = owner;

	CHECK(n->in == s);
	n->in = stream_in_free(n->in);
	n->in_fd = fd_close(n->in_fd);
}

static const struct stream_in_ops in_ops = {on_offer, on_whole, on_gone};

int node_on_stream(void *owner, uint64_t peer, struct link *l)
{
	struct node *n = owner;

	(void)peer;
	if (n->checking || n->failed) /* what came is about to be used; the other side comes again */
		return -EBUSY;
	if (n->in)
		on_gone(n, n->in);
	return stream_in_new(l, &in_ops, n, &n->in);
}

/* The message goes to the core now that the state is here; the core may have become wiser, and not want it. */
static void on_taken(void *owner, int status, void *state, const struct err *err)
{
	struct node *n = owner;
	struct raft_event e = {.kind = RAFT_MESSAGE, .message = &n->offered};

	n->checking = false;
	if (status) {
		log_write(LOG_WARN, "rejected a snapshot from another master",
			  LOG_INT("member", member_number(n->offered.from)), LOG_STR("why", err->text), NULL);
	} else {
		n->incoming = state;
		(void)driver_step(n, &e);
		node_dispose(n, n->c.machine->free, TAKE(n->incoming));
	}
	if (n->in)
		stream_in_answer(n->in, status);
}

const struct snapshots_ops node_snapshots_ops = {on_saved, on_taken};

void node_drop_streams(struct node *n)
{
	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		let_go(&n->out[i]);
	n->in = stream_in_free(n->in);
	n->in_fd = fd_close(n->in_fd);
}
