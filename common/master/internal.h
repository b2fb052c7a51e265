/* What masters.c and watch.c share: the masters that are known, and connections to them. */
#ifndef COMMON_MASTER_INTERNAL_H
#define COMMON_MASTER_INTERNAL_H

#include "common/master/masters.h"
#include "common/rpc/rpc.h"

/* A connection; goes when the identity has changed and nobody uses it any more. */
struct channel;

/* How long to wait before the next try: longer each time, to a limit. */
#define PAUSE_MIN_NS (20 * NS_PER_MS)
#define PAUSE_MAX_NS (500 * NS_PER_MS)

/* A connection to the master at place @i, counted round. 0; the caller gives it back by channel_drop(). */
MUST_CHECK int channel_get(struct masters *m, uint32_t i, struct channel **ret, struct err *err);
void channel_drop(struct masters *m, struct channel *c);
struct rpc_client *channel_client(const struct channel *c);

/* Works at the connection to it for CONNECT_NS: who only asks and sleeps may not be connected for seconds. */
#define CONNECT_NS (20 * NS_PER_MS)
void channel_connect(struct masters *m, uint32_t i);

/* The master at place @i has answered: now and then it is asked who the others are, for it may be gone when they are needed. */
void learn_others(struct masters *m, uint32_t i);

#endif
