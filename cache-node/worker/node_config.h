/*
 * node_config - how a node was started: the command line of larder-node, parsed.
 */
#ifndef CACHE_NODE_WORKER_NODE_CONFIG_H
#define CACHE_NODE_WORKER_NODE_CONFIG_H

#include <stdint.h>
#include <sys/types.h>

#include "api/switches.h"
#include "common/base/attr.h"
#include "common/base/log.h"
#include "common/cache_options.h"
#include "common/master/masters.h"

#define NODE_ADDRESSES_MAX 8
#define NODE_RETIRED_MAX   64

/* Fast features that are switched off, a bit each: WITHOUT_PASSTHROUGH and so on. */
#define SWITCH_NUMBER(id, name, cost)  SWITCH_##id,
#define SWITCH_WITHOUT(id, name, cost) WITHOUT_##id = 1 << SWITCH_##id,
enum node_switch { SWITCHES(SWITCH_NUMBER) SWITCH_COUNT };
enum node_without { SWITCHES(SWITCH_WITHOUT) };
extern const char *const node_switches[SWITCH_COUNT]; /* their names */

struct node_disk {
	const char *path;
	uint64_t bytes_max;
	uint32_t percent; /* in place of that; see disk_size_resolve() */
	bool is_fallback; /* it gives way to local disks */
	char *own_path;   /* of a local disk: `path`, which it owns */
};

struct node_config {
	const char *mounter;                           /* socket; NULL: there is none */
	const char *keeper;                            /* socket of larder-keeper; NULL: there is none */
	const char *state;                             /* directory of heads and chunks */
	const char *addresses[NODE_ADDRESSES_MAX + 1]; /* gRPC; NULL-ended */
	size_t address_count;
	const char *limited_addresses[2];           /* gRPC that only inspects and loads; NULL-ended */
	const char *user_addresses[2];              /* gRPC for all that concerns the Datasets; NULL-ended */
	const char *masters[MASTERS_KNOWN_MAX + 1]; /* gRPC; NULL-ended */
	const char *identity;                       /* directory of its certificate */
	const char *desks[MASTERS_KNOWN_MAX + 1];   /* where it gets one; NULL-ended */
	const char *token;       /* file of what it gets the first one by; NULL: it asks for none */
	const char *authorities; /* file of whom it trusts meanwhile; NULL: ca.crt of the identity */
	const char *metrics;     /* ADDR:PORT, or NULL */
	struct cache_options cache;
	const char *kube_node;   /* name of its Node in Kubernetes; NULL: none */
	const char *kube_pod;    /* "NAMESPACE/NAME" of a member of the pool on claims; NULL: it is none */
	const char *chunks;      /* the same: where other nodes get manifest chunks */
	struct node_disk *disks; /* owned */
	size_t disk_count;
	const char *
		local_disks; /* fnmatch(3) for their mount points; NULL: the node does not look at the machine */
	struct node_disk local_disk; /* the size of each */
	bool shrinks_fallback;       /* a local disk was added, and they have not all failed since */
	const char *retired_disks[NODE_RETIRED_MAX]; /* whose staged data is to be moved */
	size_t retired_count;
	uint64_t dram_bytes;   /* 0: no DRAM tier */
	uint64_t memory_bytes; /* buffers for fetches */
	bool has_set_memory;   /* by --memory */
	uint64_t memory_limit; /* for the process, without the in-memory tier; UINT64_MAX: not given */
	uint32_t scrub_days;   /* in which everything on the tiers is verified; 0: never */
	uint32_t without;      /* enum node_without */
	uid_t uid;             /* who serves when started as root */
	gid_t gid;
	pid_t former;      /* the supervisor to succeed, which still runs; 0: none */
	bool drained;      /* nobody uses mounts whose memory the former one laid out differently */
	bool capabilities; /* nothing is published without one */
	bool json;
	enum log_level level;
};

/* Fills @ret from the command line; strings stay argv's. 0; 1: help or version was printed; 2: a usage error was
 * printed. node_config_done() ends it, whatever was answered. */
MUST_CHECK int node_config_parse(int argc, char **argv, struct node_config *ret);
void node_config_done(struct node_config *c);

/* Adds the local disk at @path, before the fallback disks, which shrink. Returns its index, or -ENOMEM. */
MUST_CHECK int node_config_add_local_disk(struct node_config *c, const char *path);

/* The index of the disk at @path, or disk_count. */
size_t node_config_find_disk(const struct node_config *c, const char *path);

/* The size of disk @i, whose directory is @dir_fd. */
uint64_t node_config_disk_bytes(const struct node_config *c, size_t i, int dir_fd);

static inline bool node_config_seeks_disks(const struct node_config *c)
{
	return c->mounter && c->local_disks;
}

/* Whether a local disk at @path is to be a tier. The mounter may still offer others, because it is upgraded after the node. */
bool node_config_wants_disk(const struct node_config *c, const char *path);

/* Whether @path is a --retired-disk. */
bool node_config_is_retired(const struct node_config *c, const char *path);

/* Bytes of memory that the process may use, without the in-memory tier: its limit, or the machine's. */
uint64_t node_config_usable_memory(const struct node_config *c);

#endif
