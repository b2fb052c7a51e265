/*
 * test_faults - the faults of the simulations, and the check that all changes end after them.
 */
#ifndef CACHE_NODE_WRITE_TEST_FAULTS_H
#define CACHE_NODE_WRITE_TEST_FAULTS_H

#include "cache-node/write/control.h"
#include "cache-node/write/test_calls.h"

#if defined(__SANITIZE_ADDRESS__) || defined(FIBERS_WITH_TSAN)
#define SCHEDULES 15
#else
#define SCHEDULES 100
#endif
#define CONVERGENCE_NS (1800 * NS_PER_S)

static void *disturb(void *may_refuse)
{
	world.one_fault_in = below(2) ? 25 : 0;
	for (;;) {
		fiber_sleep((int64_t)below(8 * NS_PER_S));
		if (below(12) == 0)
			fibers.frozen_until_ns[1 + below(NODES)] = fibers.now_ns + 50 * NS_PER_S;
		if (below(8) == 0)
			elect_leader();
		world.refused_verbs = may_refuse && below(3) == 0 ? (unsigned)below(8) : 0;
	}
	return NULL;
}

UNUSED static struct fiber *start_faults(bool with_refusals)
{
	return fiber_start(0, disturb, with_refusals ? &world : NULL);
}

static bool has_killed_worker;

/* Between two operations, time passes and a worker may be killed. */
UNUSED static struct volume *next_client(void)
{
	unsigned node = (unsigned)below(NODES);

	fibers.current->group = 0;
	fiber_sleep((int64_t)below(below(4) ? 20 * NS_PER_MS : 2 * NS_PER_S));
	if (below(30) == 0) {
		has_killed_worker = true;
		node_restart(node);
	}
	return enter(node);
}

static NsReply *ask(NsRequest q)
{
	NsReply *reply = NULL;

	require(volume_send(enter(0), NULL, q, &reply) == 0, "a request failed");
	return reply;
}

/* After a refused deletion in WriteThrough, a file can get the name of a prefix that has not been listed again yet. */
static bool is_hidden_by_prefix(const char *key)
{
	const struct text prefix = text_of("%s/", key);

	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (strncmp(o->key, prefix.s, strlen(prefix.s)) == 0)
			return world.spec.write.mode == WRITE_THROUGH;
	return false;
}

/* Once the store works, every change ends, and the tree and the store agree. */
UNUSED static void heal_and_converge(struct fiber *faults)
{
	int64_t deadline_ns = fibers.now_ns + CONVERGENCE_NS;
	struct text read;

	faults->alive = false;
	world.refused_verbs = 0;
	world.one_fault_in = 0;
	for (bool pending = true; pending;) {
		(void)ns_reply_free(ask((NsRequest){NS_REQUEST(FLUSH)}));
		fiber_sleep(3 * NS_PER_S);
		CLEANUP(ns_reply_free) NsReply *left = ask((NsRequest){NS_REQUEST(PENDING)});
		pending = left->n_changes != 0;
		if (pending)
			require(fibers.now_ns < deadline_ns, "%s never ends (waits for \"%s\"; %s)",
				left->changes[0]->path, left->changes[0]->waits_for,
				left->changes[0]->message);
	}
	fiber_sleep(STALL_TIMEOUT_NS); /* for so long after a failure, listings are not refreshed */
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(EXPIRE)}));
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (*o->key && o->key[strlen(o->key) - 1] != '/' && !is_hidden_by_prefix(o->key))
			require(read_file(enter(1), o->key, &read) == 0 && strcmp(read.s, o->text) == 0,
				"%s does not read as it is stored", o->key);
}

UNUSED static void converge(void)
{
	heal_and_converge(&(struct fiber){0});
	fiber_sleep(STALL_TIMEOUT_NS);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	/* A new worker may take the lease of a file deleted just before its start for its own, until the next sweep. */
	if (poll->totals->staged_bytes && has_killed_worker) {
		fiber_sleep(NS_SWEEP_NS + STALL_TIMEOUT_NS);
		(void)ns_reply_free(poll);
		poll = ask((NsRequest){NS_REQUEST(POLL)});
	}
	require(!poll->totals->staged_bytes && !poll->totals->markers && !poll->totals->retained,
		"a version or a marker was left behind");
}

UNUSED static void make_link(const char *from, const char *to)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode n;

	must(find(enter(0), from, &n));
	must(volume_link(enter(0), NULL, n.id, NS_ROOT, to, &reply));
}

/* A flush fails while this is so. */
UNUSED static bool has_conflict(const char *path)
{
	CLEANUP(ns_reply_free)
	NsReply *reply = ask((NsRequest){NS_REQUEST(CONFLICTS), .path = ns_text(path)});

	return reply->n_conflicts != 0;
}

UNUSED static size_t count_objects(const char *text)
{
	size_t count = 0;

	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		count +=
			*o->key && o->key[strlen(o->key) - 1] != '/' && (!text || strcmp(o->text, text) == 0);
	return count;
}

/* ---- node 1 goes away, and comes back ---- */

#define AWAY_NS (200 * NS_PER_S)

UNUSED static void leave(int64_t for_ns)
{
	(void)enter(0);
	world.nodes[1].is_away = true;
	fibers.frozen_until_ns[2] = fibers.now_ns + for_ns;
}

UNUSED static struct volume *come_back(void)
{
	fiber_sleep(MAX(fibers.frozen_until_ns[2] - fibers.now_ns, 0));
	world.nodes[1].is_away = false;
	world.nodes[1].gone_ns = 0;
	fiber_sleep((int64_t)below(2) * 10 * NS_PER_S);
	return enter(1);
}

/* As `larder pending --discard`. */
static inline int discard_pending(const char *path, bool force, struct err *err)
{
	Larder__V1__PendingRequest q = LARDER__V1__PENDING_REQUEST__INIT;
	Larder__V1__PendingReply *reply = NULL;
	struct volume *v = enter(0);

	q.action = LARDER__V1__PENDING_REQUEST__ACTION__DISCARD;
	q.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)ns_text(path)};
	q.force = force;
	int r = volumes_pending(v->all, v->dataset, &q, &reply, err);
	larder__v1__pending_reply__free_unpacked(reply, NULL);
	return r;
}

#endif
