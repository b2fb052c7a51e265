/* Messages under way: lost, doubled, late, out of order; links that are cut in one direction or both. */
#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "metadata/sim/sim.h"

/* @m as the frame that leaves a master. NULL: no memory. */
static struct parcel *pack(struct node *n, const struct raft_message *m)
{
	struct raft_message sent = *m;
	struct raft_snapshot newest;
	const struct album_file *file = m->snapshot ? snapshot_newest(n, &newest) : NULL;

	CHECK(file || !m->snapshot);
	if (file)
		sent.snapshot = &newest; /* the newest there is travels, as its own message says */
	size_t len = wire_message_bytes(&sent), file_len = file ? file->len : 0;
	struct parcel *p = mem_alloc(sizeof *p + len + file_len);
	if (!p)
		return NULL;
	*p = (struct parcel){.sender_epoch = n->epoch, .len = len, .file_len = file_len};
	if (file)
		memcpy(p->frame + len, file->bytes, file_len);
	wire_message_encode(0, &sent, p->frame);
	return p;
}

void parcel_free(struct parcel *p)
{
	(void)mem_free(p);
}

/* The message in @p, which must be as it was sent. NULL: it is not. */
static const struct raft_message *unpack(struct sim *s, const struct parcel *p)
{
	struct frame f;

	if (frame_decode(p->frame, p->len, UINT32_MAX, &f) != 0 || f.type != WIRE_RAFT ||
	    FRAME_HEADER_BYTES + f.len != p->len || wire_message_decode(f.body, f.len, &s->received) != 0) {
		sim_fail(s, "a frame does not survive its way");
		return NULL;
	}
	return &s->received.m;
}

static int64_t delay(struct sim *s, bool is_snapshot)
{
	int64_t us = sim_between(s, 100, 1500);

	if (is_snapshot)
		us += sim_between(s, 1000, 400000);
	if (!s->calm && sim_chance(s, s->p.slow))
		us += sim_between(s, 1000, 300000);
	return us * 1000;
}

/* How handing over a snapshot ended, for the sender, some time later. */
static void tell_sender(struct sim *s, struct node *n, uint64_t peer, bool failed, int64_t after_ns)
{
	struct sim_event e = {.kind = SIM_SENT, .slot = n->slot, .epoch = n->epoch, .sent = {peer, failed}};

	sim_schedule(s, after_ns, &e);
}

void net_send(struct sim *s, struct node *n, const struct raft_message *m)
{
	struct node *to = sim_node(s, m->to);
	bool lost = !to || s->cut[n->slot][to->slot] || (!s->calm && sim_chance(s, s->p.drop));

	if (m->kind == RAFT_MSG_SNAPSHOT) {
		s->snapshots_sent++;
		if (lost)
			tell_sender(s, n, m->to, true, 500 * SIM_MS);
	}
	if (lost)
		return;
	for (uint32_t copies = !s->calm && sim_chance(s, s->p.dup) ? 2 : 1; copies > 0; copies--) {
		struct parcel *p = pack(n, m);
		if (!p) {
			sim_fail(s, "out of memory");
			return;
		}
		sim_schedule(s, delay(s, m->kind == RAFT_MSG_SNAPSHOT),
			     &(struct sim_event){.kind = SIM_DELIVER, .slot = to->slot, .parcel = p});
	}
}

/* That the other side is gone is known, or not yet. */
int net_send_chunks(struct sim *s, const struct node *n, uint64_t to, const struct chunk_message *m)
{
	const struct node *other = sim_node(s, to);
	size_t len = chunk_wire_bytes(m);

	if (!other || !other->up || s->cut[n->slot][other->slot])
		return sim_chance(s, 800) ? -ENOTCONN : 0;
	if (!s->calm && sim_chance(s, s->p.drop))
		return sim_chance(s, 800) ? -EBUSY : 0;
	for (uint32_t copies = !s->calm && sim_chance(s, s->p.dup) ? 2 : 1; copies > 0; copies--) {
		struct parcel *p = mem_calloc(1, sizeof *p + len);
		if (!p)
			return -EBUSY;
		p->from = n->id;
		p->to = to;
		p->len = len;
		chunk_wire_encode(m, p->frame);
		sim_schedule(s, delay(s, false),
			     &(struct sim_event){.kind = SIM_DELIVER, .slot = other->slot, .parcel = p});
	}
	return 0;
}

static void deliver_chunks(struct sim *s, const struct parcel *p)
{
	struct node *n = sim_node(s, p->to);
	struct chunk_message m;
	struct frame f;

	if (frame_decode(p->frame, p->len, UINT32_MAX, &f) != 0 || chunk_wire_decode(&f, &m) != 0)
		sim_fail(s, "a frame about chunks does not survive its way");
	else if (n && n->up)
		store_hear(s, n, (struct keeper_party){.id = p->from}, NULL, &m);
}

static void deliver(struct sim *s, const struct parcel *p, const struct raft_message *m)
{
	struct node *n = sim_node(s, m->to), *from = sim_node(s, m->from);
	bool arrives = n && n->up && !(from && s->cut[from->slot][n->slot]);

	if (arrives && m->kind == RAFT_MSG_SNAPSHOT && m->snapshot->index > n->state.index)
		arrives = snapshot_take(s, n, m->snapshot, p->frame + p->len, p->file_len);
	if (m->kind == RAFT_MSG_SNAPSHOT && from && from->up && from->epoch == p->sender_epoch)
		tell_sender(s, from, m->to, !arrives, SIM_MS);
	if (!arrives)
		return;
	s->steps++;
	struct raft_event e = {.kind = RAFT_MESSAGE, .message = m};
	int rc = node_step(s, n, &e);
	n->incoming = state_free(n->incoming);
	if (rc != 0 && !(rc == -EBUSY && m->kind == RAFT_MSG_READ_INDEX))
		sim_fail(s, "node %u refuses %s of node %u: %d", (unsigned)m->to, raft_message_word(m->kind),
			 (unsigned)m->from, rc);
}

void net_deliver(struct sim *s, struct parcel *p)
{
	const struct raft_message *m = p->from ? NULL : unpack(s, p);

	if (p->from)
		deliver_chunks(s, p);
	if (m)
		deliver(s, p, m);
	parcel_free(p);
}
