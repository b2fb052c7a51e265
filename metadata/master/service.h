/*
 * service - the masters' API (api/larder/v1/master.proto) of one member: docs/design/masters.md.
 *
 * Calls come on threads of gRPC and go through a queue with a bound to the loop that runs the member; there they are proposed, read
 * or done, and answered. What followers may not do they refuse, and say who leads.
 *
 * Threads: the loop's.
 */
#ifndef METADATA_MASTER_SERVICE_H
#define METADATA_MASTER_SERVICE_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/frame/loop.h"
#include "common/kube/kube.h"
#include "common/tls/tls.h"
#include "metadata/node/node.h"

struct desk;
struct keeper;
struct service;
struct shards;

struct service_config {
	struct loop *loop; /* as all of these, the owner's, for the service's life */
	struct node *node; /* whose machine is group0_machine */
	struct shards *shards;
	struct keeper *keeper; /* of its chunks */
	int dir_fd;            /* of the master's folder */
	const char *folder;    /* its path, for people */
	struct tls *tls;
	struct desk *desk;             /* gives out certificates; NULL: this master has no authority */
	const char *listen;            /* "ADDRESS:PORT"; all masters of a group serve at one port */
	struct kube_config kubernetes; /* who reviews tokens; .server NULL: nobody */
	bool hold_format;              /* nothing is stored that the previous release cannot read */
};

/* Serves. 0 and hands *ret to the caller; with words: -EINVAL, -EADDRINUSE, -ENOMEM... */
MUST_CHECK int service_new(const struct service_config *c, struct service **ret, struct err *err);

/* After each turn of the loop: tells watchers what has changed, and lets heads move whose chunks are safe. */
void service_turn(struct service *s);

/* Lets the member that has most lead, if this one does and another can. Its number, or 0. */
uint64_t service_hand_over(struct service *s);

/* Whether calls wait for an answer, watchers apart. */
bool service_is_busy(struct service *s);

/* Answers whoever still waits that this master ends, frees @s (NULL is fine), returns NULL. Before its node is freed. */
struct service *service_free(struct service *s);
DEFINE_CLEANUP(struct service *, service_free)

#endif
