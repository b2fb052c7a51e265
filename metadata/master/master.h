/*
 * master - one larder-master: its folder, its identity, its member of the group and the API that it serves, on one loop.
 *
 * A group is born as one master (--found); the others join it with empty folders and are added one by one
 * (docs/design/masters.md). A master that has lost its disk comes back by itself (entrance.h).
 */
#ifndef METADATA_MASTER_MASTER_H
#define METADATA_MASTER_MASTER_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/log.h"
#include "common/kube/kube.h"

#define MASTER_JOIN_MAX         16
#define MASTER_SNAPSHOT_ENTRIES (1u << 14)
#define MASTER_SEGMENT_BYTES    (8u << 20)

struct master_config {
	const char *state;    /* folder of the member */
	const char *identity; /* folder with tls.crt, tls.key and ca.crt; the name is the member's number */
	const char *listen;   /* "ADDRESS:PORT" for the other masters */
	const char *address;  /* "HOST:PORT" where they find this one */
	const char *api;      /* "ADDRESS:PORT" of gRPC */
	const char *
		ca; /* folder of the authority (metadata/ca/store.h); NULL: this master gives out no certificates */
	const char *certify;           /* "ADDRESS:PORT" for nodes without one */
	uint64_t segment_bytes;        /* of the log; 0: MASTER_SEGMENT_BYTES */
	uint64_t snapshot_entries;     /* a power of two; 0: MASTER_SNAPSHOT_ENTRIES */
	struct kube_config kubernetes; /* who reviews the tokens of pods; .server NULL: nobody */
	const char *nodes,
		*operators;  /* service accounts, "NAMESPACE/NAME", whose pods get certificates; NULL: none */
	const char *pool;    /* likewise, for the members of a pool on claims */
	const char *metrics; /* ADDR:PORT, or NULL */
	bool found;
	bool hold_format;        /* of the data groups, so that a rollback stays possible */
	uint64_t metadata_limit; /* bytes of one writable dataset; 0: the default */
	const char *join[MASTER_JOIN_MAX +
			 1]; /* "HOST:PORT" of the API of masters that are there; ended by NULL */
	bool json;
	enum log_level level;
};

/* Reads the words of a command line, which *ret borrows. 0; 1: help or version was shown; 2: they are wrong, which was said. */
MUST_CHECK int master_config_parse(int argc, char **argv, struct master_config *ret);

/* Runs until @end_fd, of a signalfd or eventfd, becomes readable: then hands the leadership over, answers who waits, and returns 0;
 * at once when that happens again. Or a negative code with words: it could not start, or can go on no more. SIGPIPE is ignored and
 * rpc_init() was called. */
MUST_CHECK int master_run(const struct master_config *c, int end_fd, struct err *err);

#endif
