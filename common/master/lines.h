/*
 * lines - connections to the chunk stores of all masters and to one node, for one call of chunks.h at a time. A line has a loop of
 * its own, which its caller turns; between calls nothing happens, and the others may hang up.
 */
#ifndef COMMON_MASTER_LINES_H
#define COMMON_MASTER_LINES_H

#include "common/base/list.h"
#include "common/frame/resolve.h"
#include "common/master/chunk_wire.h"
#include "common/master/neighbours.h"

#define LEGS_MAX 16u

struct roll {
	uint32_t count;
	struct {
		char address[RESOLVE_ADDRESS_MAX]; /* "": not known */
		bool votes;
	} masters[LEGS_MAX];
};

enum leg_phase {
	LEG_IDLE,  /* the call may begin there, from .not_before_ns on */
	LEG_ASKED, /* and waits for an answer */
	LEG_BUSY,  /* bytes are moving */
	LEG_DONE,
	LEG_REFUSED, /* for good */
};

/* The way to one master, or to a node. */
struct leg {
	struct line *line;
	char address[RESOLVE_ADDRESS_MAX];
	char node[TLS_LABEL_MAX + 1]; /* its name; "": it is a master */
	bool votes;
	struct resolve resolve;
	bool resolves, is_welcome;
	struct link *link; /* NULL: none */
	/* Of the call that has the line. */
	enum leg_phase phase;
	uint64_t call;
	uint64_t sent, taken; /* bytes: given or asked for; confirmed or got */
	int64_t not_before_ns, pause_ns;
	struct err why; /* it failed last */
};

struct line {
	struct list node;
	struct tls *tls;
	struct loop *loop;
	struct resolver *resolver;
	struct leg legs[LEGS_MAX];
	uint32_t count;
	struct leg aside; /* to a node */
	uint64_t last_call;
	/* Of the call that has it: an answer to leg->call has come that is no refusal. 0, or a negative code: it makes no sense. */
	int (*hear)(void *arg, struct leg *leg, const struct chunk_message *m);
	void *arg;
};

/* 0 and hands *ret to the caller; -ENOMEM and the like. */
MUST_CHECK int line_new(struct tls *tls, struct line **ret);

/* NULL is fine; returns NULL. */
struct line *line_free(struct line *l);
DEFINE_CLEANUP(struct line *, line_free)

/* These are the masters from now on; legs that stay the same go on. */
void line_point(struct line *l, const struct roll *r);

/* The leg to that node, idle and without a failure. Its connection stays if it leads there already; NULL: it leads nowhere. */
struct leg *line_aside(struct line *l, const struct neighbour *n);

/* Another call: all legs are idle, and answers to earlier ones are passed over. */
void line_begin(struct line *l);

/* Sends @m as the first word of a call if @leg is idle, its pause is over and it is connected; else sees to that. */
void leg_ask(struct leg *leg, struct chunk_message m);

/* Sends more of that call. */
void leg_send(struct leg *leg, struct chunk_message m);

/* Gives up the call there for now, with words; it is idle, after a pause that grows. */
void leg_rest(struct leg *leg, int why, const char *words);

#endif
