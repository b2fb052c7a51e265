/*
 * call_gate - keeps each dataset's calls to other nodes within the number that the share plan allows (common/source/links.h).
 *
 * The server's fair queue (turns.h) orders the replies of one connection. It cannot order what is already in the network, what
 * several peers send at once, or what a peer still fetches from the store. The reader's node sees the sum of these.
 *
 * Threads: any. The lock is taken before that of the links and of a loop.
 */
#ifndef CACHE_NODE_PEER_CALL_GATE_H
#define CACHE_NODE_PEER_CALL_GATE_H

#include <pthread.h>
#include <stdint.h>

#include "common/base/list.h"
#include "common/source/links.h"

/* A place among a dataset's calls. The owner sets `party` and `wake`, and zeroes the rest. */
struct call_ticket {
	uint32_t party; /* as in links.h */
	/* The owner of a waiting ticket should call call_gate_enter() again. It runs under the gate's lock, on any thread. */
	void (*wake)(struct call_ticket *t);
	/* Guarded by the gate's lock. */
	enum { TICKET_UNUSED, TICKET_WAITING, TICKET_ADMITTED } state;
	struct list link;
	int64_t admitted_ns;
};

struct call_gate {
	pthread_mutex_t lock; /* guards the rest */
	struct list waiting;  /* oldest first */
	struct call_party {
		uint32_t running;
		int64_t resume_ns; /* no call starts before */
	} parties[SHARE_PARTIES_MAX];
};

/* @g is zeroed. It needs no cleanup once every ticket has left. */
void call_gate_init(struct call_gate *g);

/* Returns 0 if the call may start. Otherwise the ticket waits, and its owner asks again after wake() or at the returned time:
 * a limit also ends when no call does. */
int64_t call_gate_enter(struct call_gate *g, struct call_ticket *t, int64_t now_ns);

/* Gives up the ticket's place or its wait, if it has one. wake() is not called after this returns. */
void call_gate_leave(struct call_gate *g, struct call_ticket *t, int64_t now_ns);

#endif
