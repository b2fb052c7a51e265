/* The masters themselves: who they are, who leads, who is to belong to them. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/version.h"
#include "common/frame/resolve.h"
#include "metadata/ca/desk.h"
#include "metadata/master/internal.h"
#include "metadata/node/member.h"

#define CLOSE_ENTRIES 1000u /* that a member may lack when it gets a vote: it has them a moment later */

void api_address(const struct service *s, const char *raft_address, char out[ADDRESS_MAX])
{
	const char *colon = strrchr(raft_address, ':'), *port = strrchr(s->c.listen, ':');

	if (resolve_socket_path(s->c.listen) ||
	    resolve_socket_path(raft_address)) { /* only its own is known */
		(void)snprintf(
			out, ADDRESS_MAX, "%s",
			strcmp(raft_address, node_address(s->c.node, node_status(s->c.node).raft.id)) == 0
				? s->c.listen
				: "");
		return;
	}
	(void)snprintf(out, ADDRESS_MAX, "%.*s%s", colon ? (int)(colon - raft_address) : 0, raft_address,
		       port ? port : "");
}

/* ---- how they stand ---- */

static Larder__V1__Member *tell_member(const struct service *s, const struct raft_member *m)
{
	const char *raft_address = node_address(s->c.node, m->id);
	Larder__V1__Member *ret = mem_alloc(sizeof *ret);
	char address[ADDRESS_MAX] = "";

	if (!ret)
		return NULL;
	larder__v1__member__init(ret);
	if (raft_address)
		api_address(s, raft_address, address);
	ret->id = member_number(m->id);
	ret->disk = member_disk(m->id);
	ret->learner = m->learner;
	ret->reached = node_reaches(s->c.node, m->id);
	if (node_progress(s->c.node, m->id, &ret->acknowledged) != 0)
		ret->acknowledged = 0; /* it does not lead */
	ret->raft_address = mem_strdup(raft_address ? raft_address : "");
	ret->address = mem_strdup(address);
	if (ret->raft_address && ret->address)
		return ret;
	larder__v1__member__free_unpacked(ret, NULL);
	return NULL;
}

/* Each number once, in their order. NULL: none is above @number. */
static const struct raft_member *next_master(const struct raft_members *all, uint64_t number)
{
	uint64_t next = UINT64_MAX;

	for (uint32_t i = 0; i < all->count; i++)
		if (member_number(all->m[i].id) > number)
			next = MIN(next, member_number(all->m[i].id));
	return member_find(all, next);
}

static Larder__V1__ChunkStore *tell_chunks(const struct service *s)
{
	const struct keeper_counts counts = keeper_counts(s->c.keeper);
	Larder__V1__ChunkStore *ret = mem_alloc(sizeof *ret);

	if (!ret)
		return NULL;
	larder__v1__chunk_store__init(ret);
	ret->held = counts.held;
	ret->bytes = counts.bytes;
	ret->lacking = counts.lacking;
	ret->fetched = counts.fetched;
	ret->rotten = counts.rotten;
	ret->collected = counts.collected;
	return ret;
}

static int tell_group(struct ask *a, struct err *err)
{
	struct service *s = a->service;
	const struct node_status is = node_status(s->c.node);
	const struct state_status state = state_status(node_state(s->c.node));
	CLEANUP(state_view_free) struct state_view *v = NULL;
	bool good = true;

	if (state_view_new(node_state(s->c.node), &v) != 0)
		return -ENOMEM;
	Larder__V1__GroupReply *reply = mem_alloc(sizeof *reply);
	if (!reply)
		return -ENOMEM;
	larder__v1__group_reply__init(reply);
	reply->cluster = is.cluster;
	reply->self = member_number(is.raft.id);
	reply->disk = member_disk(is.raft.id);
	reply->leader = member_number(is.raft.leader);
	reply->term = is.raft.term;
	reply->committed = is.raft.commit;
	reply->logged = is.logged;
	reply->logged_term = is.logged_term;
	reply->applied = is.applied;
	reply->snapshot = is.raft.snapshot_index;
	reply->records = state.records;
	reply->state_bytes = state.bytes;
	reply->hash = state.hash;
	reply->format = state.format;
	reply->format_known = group0_machine.format;
	reply->disk_full = is.disk_full;
	reply->sync_ns = is.sync_ns;
	reply->differs_from = member_number(is.differs_from);
	reply->repairing = is.raft.repairing;
	reply->certificate_ends_ns = tls_expiry_s(s->c.tls) * NS_PER_S;
	if (s->c.desk) {
		const struct desk_counts counts = desk_counts(s->c.desk);
		reply->certificates = counts.given;
		reply->certificates_refused = counts.refused;
	}
	reply->version = mem_strdup(LARDER_VERSION);
	reply->folder = mem_strdup(s->c.folder);
	for (const struct raft_member *m = next_master(&is.members, 0); good && m;
	     m = next_master(&is.members, member_number(m->id)))
		good = tell_add(&reply->members, &reply->n_members, tell_member(s, m));
	reply->chunks = tell_chunks(s);
	reply->revoked = tell_revoked(v);
	good = good && reply->version && reply->folder && reply->chunks && reply->revoked &&
	       describe_data_groups(s, v, reply);
	if (good)
		ask_reply(a, &reply->base);
	larder__v1__group_reply__free_unpacked(reply, NULL);
	return good ? 0 : err_set(err, -ENOMEM, "out of memory");
}

const struct method group = {.act = tell_group};

/* ---- who belongs to them ---- */

static const struct raft_member *find(const struct node_status *is, uint64_t id)
{
	for (uint32_t i = 0; i < is->members.count; i++)
		if (is->members.m[i].id == id)
			return &is->members.m[i];
	return NULL;
}

bool is_member(const struct service *s)
{
	const struct node_status is = node_status(s->c.node);

	return find(&is, is.raft.id) != NULL;
}

/* Whether the membership is as asked. */
static bool is_so(const struct node_status *is, const Larder__V1__ChangeMemberRequest *q)
{
	const struct raft_member *m = member_find(&is->members, q->member);

	if (q->kind == LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__REMOVE)
		return !m;
	return m && (q->kind == LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD || !m->learner);
}

/* A voter without the entries could not help to commit, and its vote would be missing. */
static int check_promotion(const struct service *s, const struct node_status *is, uint64_t id,
			   struct err *err)
{
	unsigned long long number = member_number(id);
	uint64_t has = 0;

	if (!find(is, id))
		return err_set(err, -ENOENT, "there is no master %llu; add it first", number);
	if (node_progress(s->c.node, id, &has) != 0)
		return not_leader(s, err);
	if (has + CLOSE_ENTRIES >= is->raft.commit && has)
		return 0;
	if (!has && !member_disk(id))
		return err_set(err, -EAGAIN,
			       "master %llu has not joined yet: start it with an empty directory and --join",
			       number);
	return err_set(err, -EAGAIN, "master %llu is still catching up: it is at entry %llu of %llu", number,
		       (unsigned long long)has, (unsigned long long)is->raft.commit);
}

static bool is_last_voter(const struct node_status *is, uint64_t id)
{
	for (uint32_t i = 0; i < is->members.count; i++)
		if (!is->members.m[i].learner && is->members.m[i].id != id)
			return false;
	const struct raft_member *m = find(is, id);
	return m && !m->learner;
}

/* A leader that removes itself from two may commit that and step down before the other hears of it. The other then needs its
 * vote, and does not get it if its log is shorter. So the other is to lead first: this returns it; RAFT_NOBODY: no such case. */
static uint64_t who_must_lead(const struct node_status *is, const struct raft_change *c)
{
	uint64_t other = RAFT_NOBODY;
	uint32_t others = 0;

	for (uint32_t i = 0; i < is->members.count; i++) {
		if (!is->members.m[i].learner && is->members.m[i].id != is->raft.id) {
			other = is->members.m[i].id;
			others++;
		}
	}
	return c->kind == RAFT_REMOVE && c->member == is->raft.id && others == 1 ? other : RAFT_NOBODY;
}

static int check_address(const char *raft_address, struct err *err)
{
	return strrchr(raft_address, ':') && strlen(raft_address) < RAFT_CONTEXT_MAX
		       ? 0
		       : err_set(err, -EINVAL, "\"%.100s\" is not an address of the form HOST:PORT",
				 raft_address);
}

static int check_addition(const struct service *s, const Larder__V1__ChangeMemberRequest *q, struct err *err)
{
	struct tls_name who = {.role = TLS_MASTER};

	(void)snprintf(who.name, sizeof who.name, "%llu", (unsigned long long)q->member);
	if (tls_is_revoked(s->c.tls, &who))
		return err_set(err, -EINVAL, "master/%.20s is revoked; choose an unused number", who.name);
	return check_address(q->raft_address, err);
}

static int check_change(const struct service *s, const struct node_status *is,
			const Larder__V1__ChangeMemberRequest *q, uint64_t id, struct err *err)
{
	if (!q->member || q->member > MEMBER_NUMBER_MAX)
		return err_set(err, -EINVAL, "masters are numbered from 1 to 65535");
	switch (q->kind) {
	case LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD:
		return check_addition(s, q, err);
	case LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__PROMOTE:
		return check_promotion(s, is, id, err);
	case LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__REMOVE:
		return is_last_voter(is, id) ? err_set(err, -EINVAL, "the last master cannot be removed") : 0;
	default:
		return err_set(err, -EINVAL, "the request has no membership action");
	}
}

/* 0: it is on its way; -EINPROGRESS: not yet; or why not, with words. */
static int propose_change(struct service *s, const struct raft_change *c, struct err *err)
{
	int r = keeper_admits(s->c.keeper, c, loop_now_ns(s->c.loop), err);

	if (r)
		return r;
	r = node_change(s->c.node, c);
	if (r == -EBUSY) /* another change is under way, or the leader is new */
		return -EINPROGRESS;
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

/* What is added is a place: a number without a disk, which that of its master takes by Enter. */
static int do_change(struct ask *a, struct err *err)
{
	static const Larder__V1__Empty done = LARDER__V1__EMPTY__INIT;
	static const uint32_t kinds[] = {
		[LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD] = RAFT_ADD_LEARNER,
		[LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__PROMOTE] = RAFT_ADD_VOTER,
		[LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__REMOVE] = RAFT_REMOVE,
	};
	const Larder__V1__ChangeMemberRequest *q = a->request;
	const struct node_status is = node_status(a->service->c.node);
	/* What others know of the members may be old, or nothing; and so with a leader that is new. */
	bool knows = a->mark || (is.raft.role == RAFT_LEADER && is.raft.settled);

	if (knows && q->kind != LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__NONE && is_so(&is, q)) {
		if (q->kind != LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD &&
		    !shards_agree(a->service->c.shards, q->member,
				  q->kind == LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__PROMOTE))
			return -EINPROGRESS;
		ask_reply(a, &done.base);
		return 0;
	}
	if (is.raft.role != RAFT_LEADER)
		return not_leader(a->service, err);
	if (!knows)
		return -EINPROGRESS;
	if (q->kind == LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD && !a->mark &&
	    !revoking_is_settled(a->service))
		return -EINPROGRESS;
	const struct raft_member *m = member_find(&is.members, q->member);
	uint64_t id = m ? m->id : q->member;
	int r = check_change(a->service, &is, q, id, err);
	if (r || a->mark == id)
		return r ? r : -EINPROGRESS;
	const struct raft_change c = {.kind = kinds[q->kind],
				      .member = id,
				      .context = q->raft_address,
				      .context_len = (uint32_t)strlen(q->raft_address)};
	uint64_t heir = who_must_lead(&is, &c);
	if (heir != RAFT_NOBODY) {
		(void)!node_transfer(a->service->c.node, heir); /* it may be under way */
		return -EINPROGRESS;
	}
	r = propose_change(a->service, &c, err);
	a->mark = r ? 0 : id;
	return r ? r : -EINPROGRESS;
}

const struct method change_member = {.act = do_change};

/* ---- empty disks ---- */

/* The call of a process that has died may linger, and would take the place from the one that came after it. */
static bool is_overtaken(const struct ask *a)
{
	for (struct list *at = a->node.next; at != &a->service->acts; at = at->next) {
		const struct ask *later = LIST_ENTRY(at, struct ask, node);
		if (later->method == a->method &&
		    strcmp(rpc_peer(later->call)->name, rpc_peer(a->call)->name) == 0)
			return true;
	}
	return false;
}

/* A second process with the same certificate, or one that was given the wrong folder, must not put out a master that works. */
static int check_entry(const struct ask *a, const struct node_status *is, uint64_t number, struct err *err)
{
	const Larder__V1__EnterRequest *q = a->request;

	if (!q->disk || q->disk > MEMBER_DISK_MAX)
		return err_set(err, -EINVAL, "disks are numbered from 1 to 2^46 - 1");
	if (is->raft.role != RAFT_LEADER)
		return not_leader(a->service, err);
	if (is_overtaken(a))
		return err_set(err, -EAGAIN, "master %llu sent a newer request", (unsigned long long)number);
	for (const struct raft_member *m = is->members.m; m < is->members.m + is->members.count; m++)
		if (member_number(m->id) == number && node_reaches(a->service->c.node, m->id))
			return err_set(err, -EAGAIN, "master %llu is still running with another disk",
				       (unsigned long long)number);
	return check_address(q->raft_address, err);
}

/* Only what is committed is told, so a leader that was deposed and does not know it can do no harm. */
static int do_enter(struct ask *a, struct err *err)
{
	const Larder__V1__EnterRequest *q = a->request;
	Larder__V1__EnterReply reply = LARDER__V1__ENTER_REPLY__INIT;
	const struct node_status is = node_status(a->service->c.node);
	unsigned long long number = strtoull(rpc_peer(a->call)->name, NULL, 10);
	struct raft_change c;
	int r = check_entry(a, &is, number, err);

	if (r || !is.raft.settled)
		return r ? r : -EINPROGRESS;
	r = member_succeed(&is.members, number, q->disk, &c);
	if (r < 0)
		return err_set(err, r,
			       "master %llu waits to be added to the group: larder master add %llu %s",
			       number, number, q->raft_address);
	if (r) {
		c.context = q->raft_address;
		c.context_len = (uint32_t)strlen(q->raft_address);
		r = propose_change(a->service, &c, err);
		return r ? r : -EINPROGRESS;
	}
	if (c.member & MEMBER_HEIR)
		log_write(LOG_WARN, "an empty disk replaced a lost one", LOG_INT("master", number), NULL);
	reply.cluster = is.cluster;
	reply.id = c.member;
	ask_reply(a, &reply.base);
	return 0;
}

const struct method enter = {.act = do_enter};

/* That it is due stands in its id, so any leader goes on where another has left off. */
bool promote_heir(struct service *s)
{
	const struct node_status is = node_status(s->c.node);
	struct err err = {0};

	for (const struct raft_member *m = is.members.m;
	     is.raft.settled && m < is.members.m + is.members.count; m++) {
		if (!m->learner || !(m->id & MEMBER_HEIR) || !node_reaches(s->c.node, m->id) ||
		    check_promotion(s, &is, m->id, &err) != 0)
			continue;
		int r = propose_change(s, &(struct raft_change){.kind = RAFT_ADD_VOTER, .member = m->id},
				       &err);
		if (r == -EINPROGRESS)
			return true;
	}
	return false;
}

/* ---- who leads ---- */

/* The voter that has most, this one apart; 0: there is none. */
static uint64_t furthest(const struct service *s, const struct node_status *is)
{
	uint64_t best = 0, most = 0, has = 0;

	for (uint32_t i = 0; i < is->members.count; i++) {
		const struct raft_member *m = &is->members.m[i];
		if (m->learner || m->id == is->raft.id || node_progress(s->c.node, m->id, &has) != 0 ||
		    !node_reaches(s->c.node, m->id) || (best && has <= most))
			continue;
		best = m->id;
		most = has;
	}
	return best;
}

uint64_t service_hand_over(struct service *s)
{
	const struct node_status is = node_status(s->c.node);
	uint64_t to = is.raft.role == RAFT_LEADER && !is.differs_from ? furthest(s, &is) : 0;

	return to && node_transfer(s->c.node, to) == 0 ? member_number(to) : 0;
}

static int move(struct ask *a, struct err *err)
{
	const Larder__V1__MoveLeadershipRequest *q = a->request;
	Larder__V1__MoveLeadershipReply reply = LARDER__V1__MOVE_LEADERSHIP_REPLY__INIT;
	const struct node_status is = node_status(a->service->c.node);
	const struct raft_member *named = member_find(&is.members, q->member);
	uint64_t to = named ? named->id : q->member ? q->member : a->mark;

	if (is.raft.leader && (is.raft.leader == to || (a->mark && is.raft.role != RAFT_LEADER))) {
		reply.leader = member_number(is.raft.leader);
		ask_reply(a, &reply.base);
		return 0;
	}
	if (a->mark) /* the core gives up after a while */
		return is.raft.role != RAFT_LEADER || is.raft.transferee
			       ? -EINPROGRESS
			       : err_set(err, -EAGAIN, "master %llu did not take over in time",
					 (unsigned long long)member_number(a->mark));
	if (is.raft.role != RAFT_LEADER)
		return not_leader(a->service, err);
	to = to ? to : furthest(a->service, &is);
	if (!to)
		return err_set(err, -EINVAL, "there is no other master that could lead");
	int r = node_transfer(a->service->c.node, to);
	if (r == -EINVAL)
		return err_set(err, r, "master %llu is not a voter, or does not exist",
			       (unsigned long long)(q->member ? q->member : member_number(to)));
	a->mark = r ? 0 : to;
	return r == 0 || r == -EBUSY ? -EINPROGRESS : err_set(err, r, "%s", err_text(r));
}

const struct method move_leadership = {.act = move};

/* ---- snapshots ---- */

static int snapshot(struct ask *a, struct err *err)
{
	Larder__V1__TakeSnapshotReply reply = LARDER__V1__TAKE_SNAPSHOT_REPLY__INIT;
	struct service *s = a->service;
	const struct node_status is = node_status(s->c.node);

	(void)err;
	if (!a->mark)
		a->mark = is.applied;
	if (is.raft.snapshot_index < a->mark) {
		node_snapshot(s->c.node);
		return -EINPROGRESS;
	}
	reply.index = is.raft.snapshot_index;
	ask_reply(a, &reply.base);
	return 0;
}

const struct method take_snapshot = {.act = snapshot};
