/*
 * member - this node as one of a cluster: it registers with the masters, tells them that it lives, and hears from them what there
 * is to serve, with which credentials, and beside whom.
 *
 * All of that happens on threads of its own, which nobody waits for: without masters the node goes on with what it was told last.
 */
#ifndef CACHE_NODE_CLUSTER_MEMBER_H
#define CACHE_NODE_CLUSTER_MEMBER_H

#include <errno.h>
#include <stdint.h>

#include "api/larder/v1/master.pb-c.h"
#include "cache-node/cache/cache.h"
#include "cache-node/catalog/catalog.h"
#include "cache-node/datasets/datasets.h"
#include "cache-node/job/jobs.h"
#include "common/base/attr.h"
#include "common/base/err.h"

struct member;
struct tls;

/* All of it is borrowed for the member's life. */
struct member_config {
	const char *const *masters; /* addresses, ended by NULL */
	const char *identity;       /* folder with tls.crt, tls.key and ca.crt of a node */
	const char *const *
		desks; /* where masters give out certificates, ended by NULL; NULL: somebody else sees to those files */
	const char *
		token; /* with them: the file of what this node proves itself by while it has no certificate */
	const char *authorities; /* the same: of whom it trusts then; NULL: ca.crt of the identity */
	const char *address;     /* of this node's gRPC */
	const char *chunks;      /* where it gives other nodes manifest chunks; NULL: it gives none */
	uint64_t instance;       /* the same for all workers that share a node memory */
	struct peers *peers;     /* NULL: no peer cache */
	const char *peer_address;
	const char *const *labels; /* "key=value" */
	size_t label_count;
	bool has_platform; /* labels come by member_set_platform_facts(); until then the last known ones hold */
	int state_fd;      /* with peers: remembers that the node is draining */
	struct catalog *catalog; /* is attached as soon as the identity can be read */
	struct datasets *datasets;
	struct cache *cache;
	struct jobs *jobs;
	/* How the node is, while the operator wants to know: 0 with *ret owned by the caller, or -ENOMEM. NULL: that is not
	 * told. */
	int (*report)(void *ctx, struct member *m, Larder__V1__StatusReply **ret);
	/* Borrows each reply to a heartbeat, and must not block. May be NULL. */
	void (*heard)(void *ctx, const Larder__V1__HeartbeatReply *reply);
	/* Before each heartbeat, calls node_dataset_note_use() for the mounts. May be NULL. */
	void (*note_uses)(void *ctx);
	void *report_ctx; /* of these three */
};

/* Returns at once. 0 and hands *ret to the caller; -errno. */
MUST_CHECK int member_new(const struct member_config *c, struct member **ret);

/* Tells the masters, within @timeout_ns if at all, that nothing is open here and that another process may be this node. */
void member_leave(struct member *m, int64_t timeout_ns);

/* Ends its threads: it tells datasets and jobs nothing more. */
void member_stop(struct member *m);

/* After that, and after the catalog was freed. NULL is fine; returns NULL. */
struct member *member_free(struct member *m);

/* Has the masters give a job to all nodes. As jobs_run(), with the progress of all together; what the masters say, with words. */
MUST_CHECK int member_run(struct member *m, const Larder__V1__JobSpec *spec, job_progress_fn progress,
			  void *ctx, struct err *err);

/* Asks the masters for a capability of the pod of @admit. 0 with an AuthorizeReply that the caller owns; what they say,
 * with words. */
MUST_CHECK int member_authorize(struct member *m, char *dataset, const Larder__V1__AdmitRequest *admit,
				ProtobufCMessage **ret, struct err *err);

/* Asks the masters whose @token for the gateway is. 0 with "namespace/account uid-of-namespace" in *ret, which the caller frees;
 * -EKEYREJECTED or another -errno with a message. */
MUST_CHECK int member_identify(struct member *m, const char *token, char **ret, struct err *err);

/* Something has changed that the operator waits for: it is not left to the next heartbeat. */
void member_has_news(struct member *m);

/* Who this node is and whom it trusts, borrowed for the member's life; NULL: it has no certificate yet. */
struct tls *member_identity(struct member *m);

/* Its client of the masters, borrowed for the member's life; NULL: it has no certificate yet. */
struct masters *member_masters(struct member *m);

/* Why the masters have not heard this node when it tried last; "" where they have. */
struct err member_trouble(struct member *m);

/* Takes this node out of the owners of stripes, or puts it back; that outlasts a restart. 0 or -errno with a message. */
MUST_CHECK int member_set_draining(struct member *m, bool draining, struct err *err);

/* The labels of this node, and whether it is about to leave (`draining`); copied. 0 or -ENOMEM. */
MUST_CHECK int member_set_platform_facts(struct member *m, const Larder__V1__NodeInfo *facts);

/* By larder drain, or because its Kubernetes Node is cordoned. */
bool member_is_draining(struct member *m);

#endif
