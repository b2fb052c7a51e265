/*
 * test_group - a group of whole members in one process, and a client of it: real sockets with TLS, real disks, and a
 * time that runs with the turns of the loop. Included by tests only.
 */
#ifndef METADATA_NODE_TEST_GROUP_H
#define METADATA_NODE_TEST_GROUP_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include <errno.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "metadata/node/node.h"
#include "metadata/node/test_machine.h"
#include "metadata/node/test_members.h"
#include "metadata/node/transport.h"

#define MEMBERS     4u
#define RATE        3
#define TURN_NS     (10 * MS)       /* at most, of the test's time */
#define PATIENCE_NS (60 * NS_PER_S) /* of the machine's time */
#define ENTRIES     128u            /* between two snapshots */

struct place {
	char *dir;
	int dir_fd;
	struct tls *tls;
	struct node *node;
	char address[32];
	int failed;
};

static struct place places[MEMBERS + 1]; /* [0] is nobody */
static const struct machine *group_machine = &test_machine;
static const struct raft_members three = {3, {{1, false}, {2, false}, {3, false}}};

/* One turn of the loop. The test's time runs as fast as the disks allow: RATE times that of the machine, no more. A turn
 * that took long, for others had the processors, is no time in which a member could have said something. */
static inline void turn(void)
{
	int64_t began = clock_mono_ns();

	CHECK(loop_turn(loop, loop_now_ns(loop) + MS) == 0);
	now += MIN(RATE * (clock_mono_ns() - began), TURN_NS);
}

/* Turns the loop until @holds is true. */
#define AFTER_A_WHILE(holds)                                     \
	do {                                                     \
		int64_t until_ = clock_mono_ns() + PATIENCE_NS;  \
		while (!(holds) && clock_mono_ns() < until_)     \
			turn();                                  \
		if (!(holds))                                    \
			fail_msg("never came true: %s", #holds); \
	} while (0)

static inline void on_failed(void *owner, int why, const struct err *err)
{
	((struct place *)owner)->failed = why;
}

static inline struct node_config config(struct place *p)
{
	return (struct node_config){
		.loop = loop,
		.tls = p->tls,
		.resolver = resolver,
		.machine = group_machine,
		.links = &limits,
		.dir_fd = p->dir_fd,
		.listen = p->address,
		.raft = {.election_ns = 1000 * MS,
			 .heartbeat_ns = 100 * MS,
			 .log_entries_max = 8 * ENTRIES,
			 .entry_bytes_max = 1 << 10,
			 .log_bytes_max = 1 << 20,
			 .uncommitted_bytes_max = 1 << 14,
			 .message_bytes_max = 1 << 14,
			 .inflight_max = 16,
			 .inflight_bytes_max = 1 << 16},
		.segment_bytes = 1 << 18,
		.snapshot_entries = ENTRIES,
		.snapshot_bytes = 1 << 17,
		.bytes_a_second = 1 << 20,
		.retry_min_ns = 50 * MS,
		.retry_max_ns = 400 * MS,
		.seed = (uint64_t)(p - places) + (uint64_t)now,
		.failed = on_failed,
		.owner = p,
	};
}

/* Starts a member that knows nobody but whom its disk names. */
static inline void start_alone(uint64_t id)
{
	struct place *p = &places[id];
	const struct node_config c = config(p);
	struct err err = {0};

	if (node_new(&c, &p->node, &err) != 0)
		fail_msg("member %u: %s", (unsigned)id, err.text);
	(void)snprintf(p->address, sizeof p->address, "127.0.0.1:%u",
		       transport_port(node_transport(p->node)));
}

static inline void start(uint64_t id)
{
	struct place *p = &places[id];

	start_alone(id);
	for (uint64_t i = 1; i <= MEMBERS; i++) {
		if (!places[i].node)
			continue;
		assert_int_equal(node_set_address(places[i].node, id, p->address), 0);
		assert_int_equal(node_set_address(p->node, i, places[i].address), 0);
	}
}

static inline void stop(uint64_t id)
{
	places[id].node = node_free(places[id].node);
}

/* The folder @dir, taken, is that of member @id. */
static inline void settle(uint64_t id, char *dir)
{
	places[id] = (struct place){.dir = dir, .tls = member_tls(id), .address = "127.0.0.1:0"};
	places[id].dir_fd = folder_open(dir);
}

static inline void make(uint64_t id, const struct raft_members *first)
{
	struct place *p = &places[id];
	struct err err = {0};

	settle(id, folder_new());
	if (node_format(p->dir_fd, group_machine, id, CLUSTER, first, &err) != 0)
		fail_msg("%s", err.text);
	assert_int_equal(node_format(p->dir_fd, group_machine, id, CLUSTER, first, &err), -EEXIST);
}

/* Removes a member's folder, and frees its name. */
static inline void folder_of_member_free(char *dir)
{
	for (const char *const *sub = (const char *const[]){"log", "log.new", "snapshots", NULL}; *sub;
	     sub++) {
		char path[512];
		(void)snprintf(path, sizeof path, "%s/%s", dir, *sub);
		if (access(path, F_OK) != 0)
			continue;
		(void)folder_each(path, "", true);
		(void)rmdir(path);
	}
	folder_free(dir);
}

static inline void unmake(uint64_t id)
{
	struct place *p = &places[id];

	if (!p->dir)
		return;
	stop(id);
	(void)tls_free(p->tls);
	(void)fd_close(p->dir_fd);
	folder_of_member_free(p->dir);
	*p = (struct place){0};
}

static inline int begin(void **state)
{
	for (uint64_t id = 1; id <= 3; id++)
		make(id, &three);
	for (uint64_t id = 1; id <= 3; id++)
		start(id);
	return 0;
}

static inline int end(void **state)
{
	for (uint64_t id = 1; id <= MEMBERS; id++)
		unmake(id);
	return 0;
}

/* The member that leads, as all others that run know; 0: none. */
static inline uint64_t leader(void)
{
	uint64_t leads = 0;

	for (uint64_t id = 1; id <= MEMBERS; id++)
		if (places[id].node && node_status(places[id].node).raft.role == RAFT_LEADER)
			leads = id;
	for (uint64_t id = 1; id <= MEMBERS; id++)
		if (places[id].node && node_status(places[id].node).raft.leader != leads)
			return 0;
	return leads;
}

/* ---- a client ---- */

struct ask {
	struct node_request r;
	uint8_t entry[16];
	bool done;
	int status;
	uint64_t before;
};

static inline void on_answer(struct node_request *r, int status, const struct machine_answer *a)
{
	struct ask *k = CONTAINER_OF(r, struct ask, r);

	k->done = true;
	k->status = status;
	k->before = a->len == 8 ? get_le64(a->bytes) : 0;
}

static inline void propose(struct node *n, struct ask *k, uint64_t which, uint64_t what)
{
	*k = (struct ask){.r = {.entry = k->entry, .len = sizeof k->entry, .done = on_answer}};
	put_le64(k->entry, which);
	put_le64(k->entry + 8, what);
	node_propose(n, &k->r);
}

/* Sets a number, whoever leads; returns what it was before. */
static inline uint64_t set(uint64_t which, uint64_t what)
{
	struct ask k;

	do {
		AFTER_A_WHILE(leader());
		propose(places[leader()].node, &k, which, what);
		AFTER_A_WHILE(k.done);
	} while (k.status == -EAGAIN || k.status == -EBUSY);
	assert_int_equal(k.status, 0);
	return k.before;
}

static inline const struct numbers *numbers(uint64_t id)
{
	return node_state(places[id].node);
}

/* Whether all that run have applied the same. */
static inline bool all_are_equal(void)
{
	const struct numbers *first = NULL;

	for (uint64_t id = 1; id <= MEMBERS; id++) {
		if (!places[id].node)
			continue;
		const struct numbers *n = numbers(id);
		first = first ? first : n;
		if (n->index != first->index || n->hash != first->hash)
			return false;
	}
	return true;
}

/* Changes the membership as soon as whoever leads may. */
static inline void change(const struct raft_change *c)
{
	int r = -EPERM;

	while (r == -EPERM || r == -EBUSY) {
		for (uint64_t id = 1; id <= MEMBERS && r; id++)
			if (places[id].node)
				r = node_change(places[id].node, c);
		turn();
	}
	assert_int_equal(r, 0);
}

static inline void make_leader(uint64_t id)
{
	while (leader() != id) {
		int r = leader() ? node_transfer(places[leader()].node, id) : 0;
		assert_true(r == 0 || r == -EBUSY); /* it is under way already */
		turn();
	}
}

#endif
