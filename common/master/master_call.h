/*
 * master_call - calls to one particular master, which another thread can interrupt. They are for long polls that each master
 * answers by itself.
 *
 * Threads: one makes the calls; any may interrupt them.
 */
#ifndef COMMON_MASTER_MASTER_CALL_H
#define COMMON_MASTER_MASTER_CALL_H

#include <stdint.h>

#include "common/base/cancel.h"
#include "common/master/masters.h"

struct master_call;

/* Borrows @m and @cancel, which ends all calls and may be NULL. Returns 0 with *ret owned by the caller, or -ENOMEM. */
MUST_CHECK int master_call_new(struct masters *m, struct cancel_token *cancel, struct master_call **ret);

/* Frees @e (NULL is fine), returns NULL. No call may be running. */
struct master_call *master_call_free(struct master_call *e);
DEFINE_CLEANUP(struct master_call *, master_call_free)

struct master_request {
	uint32_t place;   /* of the master, modulo masters_count() */
	const char *path; /* "/larder.v1.Vault/Pull" */
	const ProtobufCMessage *request;
	const ProtobufCMessageDescriptor *reply_type;
	int64_t timeout_ns;
};

/* Gets the first message of the response. Returns 0 with *ret owned by the caller, -EINTR after an interruption during the call
 * or since the last one, -ECANCELED, or an error of rpc_unary(). */
MUST_CHECK int master_call_ask(struct master_call *e, const struct master_request *c, ProtobufCMessage **ret,
			       struct err *err);

/* The same as a client stream, in which @count more requests follow the call's own. */
MUST_CHECK int master_call_stream(struct master_call *e, const struct master_request *c,
				  const ProtobufCMessage *const *more, size_t count, ProtobufCMessage **ret,
				  struct err *err);

/* Waits for @ns while the connection to the master at @place is made, unless it is interrupted. Returns false if it is
 * cancelled. */
MUST_CHECK bool master_call_pause(struct master_call *e, uint32_t place, int64_t ns);

/* Ends the running call or pause, or else the next one. */
void master_call_interrupt(struct master_call *e);

#endif
