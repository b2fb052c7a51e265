/*
 * masters - a client of all masters of a group, which hides their elections (docs/design/masters.md).
 *
 * A call goes to the master that leads, as far as is known, and from there to whom it names, until it is answered or its time is
 * up. What changes something carries the same RequestId each time, so that it is done once.
 *
 * Threads: all calls from any thread; each blocks its caller. The process called rpc_init().
 */
#ifndef COMMON_MASTER_MASTERS_H
#define COMMON_MASTER_MASTERS_H

#include <stdint.h>

#include "api/larder/v1/master.pb-c.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/tls.h"

/* That a master waits for Kubernetes' API server, when it is asked to Authorize. */
#define MASTERS_REVIEW_NS INT64_C(5000000000)

struct masters;

struct masters_config {
	const char *const *
		addresses; /* "HOST:PORT" of gRPC, ended by NULL; at least one, the others are learnt. Copied */
	struct tls *
		tls; /* the own identity; borrowed for the client's life, and told whom the masters have revoked */
	int64_t learn_ns; /* after so long, the next one that answers is asked again who they are; 0: 30 s */
};

/* Connects when it is asked. 0 and hands *ret to the caller; -EINVAL (no address), -ENOMEM with words. */
MUST_CHECK int masters_new(const struct masters_config *c, struct masters **ret, struct err *err);

/* Frees @m (NULL is fine), returns NULL. No call may be under way, and no watch be left. */
struct masters *masters_free(struct masters *m);
DEFINE_CLEANUP(struct masters *, masters_free)

/* Asks @method ("PutDataset"); a field `id` of @request is filled in here. 0 with *ret owned by the caller; or what the masters
 * say, with their words. Where no answer came in @timeout_ns: -ERR_NOT_LEADER, -ERR_UNREACHABLE, -EAGAIN, or -ETIMEDOUT; the
 * request may then have been done, or be done yet. -ERR_SESSION_ENDED: the same, and it is over. */
MUST_CHECK int masters_ask(struct masters *m, const char *method, ProtobufCMessage *request,
			   const ProtobufCMessageDescriptor *reply_type, int64_t timeout_ns,
			   ProtobufCMessage **ret, struct err *err);

/* Asks the master at @address alone, and once. */
MUST_CHECK int masters_ask_one(struct masters *m, const char *address, const char *method,
			       const ProtobufCMessage *request, const ProtobufCMessageDescriptor *reply_type,
			       int64_t timeout_ns, ProtobufCMessage **ret, struct err *err);

#define MASTERS_KNOWN_MAX 32u

/* How many masters are known. Each keeps its place, from 0 on; one that is learnt comes behind, or takes that of a
 * learnt one that has left the group. */
uint32_t masters_count(struct masters *m);

/* They have said which cluster they are. Where that is another than before, no session of the former is used again: its number
 * may be somebody else's there. A watch does this by itself. */
void masters_are_of(struct masters *m, uint64_t cluster);

/* Cuts "A,B,..." in @text into @ret, which ends with NULL. 0; -EINVAL: one is empty, or there are too many. */
MUST_CHECK int masters_split(char *text, const char *ret[MASTERS_KNOWN_MAX + 1]);

/* Whether another master, or the same one later, may answer otherwise than by @r. */
bool masters_are_worth_a_try(int r);

/* Whether @r, of masters_ask(), is that no answer came, and not what they said. */
bool masters_gave_no_answer(int r);

/* As masters_ask() where the answer says nothing. */
MUST_CHECK int masters_tell(struct masters *m, const char *method, ProtobufCMessage *request,
			    int64_t timeout_ns, struct err *err);

/* ---- watching ---- */

struct masters_watch;

/* Watches what @wants names; its cluster and revision say what is known already. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int masters_watch_new(struct masters *m, const Larder__V1__WatchRequest *wants,
				 struct masters_watch **ret);

/* Waits for the next message, from whichever master answers, and goes on at another where one ends. 0 with *ret owned by the caller
 * (larder__v1__changes__free_unpacked()); -ECANCELED; or, with words, what no other master would answer either. */
MUST_CHECK int masters_watch_next(struct masters_watch *w, Larder__V1__Changes **ret, struct err *err);

/* From any thread: masters_watch_next() answers -ECANCELED, now and from then on. */
void masters_watch_cancel(struct masters_watch *w);

/* Frees @w (NULL is fine), returns NULL. Nobody may wait. */
struct masters_watch *masters_watch_free(struct masters_watch *w);
DEFINE_CLEANUP(struct masters_watch *, masters_watch_free)

/* The calls that this process has sent to masters, apart from streams. Each attempt counts. */
uint64_t masters_count_calls(void);

#endif
