/*
 * answer - lets a thread wait for an asynchronous operation of a source.
 */
#ifndef CACHE_NODE_SYNC_ANSWER_H
#define CACHE_NODE_SYNC_ANSWER_H

#include <pthread.h>

#include "common/base/attr.h"
#include "common/base/cancel.h"
#include "common/source/source.h"

struct answer {
	pthread_mutex_t lock; /* guards the rest, and what comes with the answer */
	pthread_cond_t ended;
	bool done;
	int status;
};

/* Call these before and after the operation. */
void answer_init(struct answer *a);
void answer_over(struct answer *a);

/* Records the result. a->lock is held. */
void answer_came(struct answer *a, int status);

/* Waits for the answer and returns its status. Cancels @op once @cancel is cancelled, or at @until_ns. */
MUST_CHECK int answer_wait(struct answer *a, struct source_op *op, struct cancel_token *cancel,
			   int64_t until_ns);

#endif
