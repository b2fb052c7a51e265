/*
 * errand - a thread's calls to single masters, which another thread can cut short: for what each master answers by itself, and
 * late.
 *
 * Threads: one asks; any may wake or end.
 */
#ifndef COMMON_MASTER_ERRAND_H
#define COMMON_MASTER_ERRAND_H

#include <stdbool.h>
#include <stdint.h>

#include "common/master/masters.h"

struct errand;

/* @m is borrowed for its life. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int errand_new(struct masters *m, struct errand **ret);

/* Frees @e (NULL is fine), returns NULL. Nobody may ask. */
struct errand *errand_free(struct errand *e);
DEFINE_CLEANUP(struct errand *, errand_free)

struct errand_call {
	uint32_t place;   /* of the master, counted round: masters_count() */
	const char *path; /* "/larder.v1.Vault/Pull" */
	const ProtobufCMessage *request;
	const ProtobufCMessageDescriptor *reply_type;
	int64_t timeout_ns;
};

/* The first message of the answer. 0 with *ret owned by the caller; -EINTR: it was woken, now or since the last call; -ECANCELED:
 * it was ended; else as rpc_unary(). */
MUST_CHECK int errand_ask(struct errand *e, const struct errand_call *c, ProtobufCMessage **ret,
			  struct err *err);

/* The same as a client stream, in which @count more requests follow the call's own. */
MUST_CHECK int errand_feed(struct errand *e, const struct errand_call *c, const ProtobufCMessage *const *more,
			   size_t count, ProtobufCMessage **ret, struct err *err);

/* Waits for @ns while the connection to the master at @place is made, unless it is woken or ended. False: it was ended. */
MUST_CHECK bool errand_rest(struct errand *e, uint32_t place, int64_t ns);

/* What is under way, or else the next call or rest, ends at once. */
void errand_wake(struct errand *e);

/* So do all from now on. */
void errand_end(struct errand *e);

#endif
