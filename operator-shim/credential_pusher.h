/*
 * credential_pusher - keeps the vault of every master filled with the operator's credentials (docs/design/security.md,
 * "Credentials").
 *
 * A task for each master asks what it needs: one that was started again gets all, and what changes goes to all that answer.
 * Before it gives anything it asks who belongs to the group: one that does not is given nothing, and told to forget what it has.
 *
 * Threads: calls from one.
 */
#ifndef OPERATOR_SHIM_CREDENTIAL_PUSHER_H
#define OPERATOR_SHIM_CREDENTIAL_PUSHER_H

#include <stdint.h>

#include "common/dataset/dataset.h"
#include "common/master/masters.h"

struct credential_pusher;

/* @m is borrowed for its life. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int credential_pusher_new(struct masters *m, struct credential_pusher **ret);

/* Stops the tasks, wipes what it holds, frees @f (NULL is fine), returns NULL. The masters keep theirs. */
struct credential_pusher *credential_pusher_free(struct credential_pusher *f);
DEFINE_CLEANUP(struct credential_pusher *, credential_pusher_free)

/* How long this operator is surely the one that acts; 0: it is not. Is asked by any thread. */
typedef int64_t credential_pusher_left_fn(void *ctx);

/* Before the first flush: no master is given or made to forget anything later than @left_ns says. */
void credential_pusher_fence(struct credential_pusher *f, credential_pusher_left_fn *left_ns, void *ctx);

/* From now on masters are to hold @s, with a generation above all it had and at least @now. 0; -ENOSPC, -ENOMEM. */
MUST_CHECK int credential_pusher_put(struct credential_pusher *f, const struct secret *s, uint64_t now);

typedef bool credential_pusher_stays_fn(void *ctx, const char *namespace_, const char *name);

/* And to forget those of which @ours says no; and of those that they were found to hold of a former operator, those of which @found
 * does. NULL: none of them. */
void credential_pusher_keep(struct credential_pusher *f, credential_pusher_stays_fn *ours,
			    credential_pusher_stays_fn *found, void *ctx);

/* Begins to feed masters that were learnt meanwhile, and waits until each holds all or does not answer, at most @timeout_ns. */
void credential_pusher_flush(struct credential_pusher *f, int64_t timeout_ns);

#endif
