/*
 * shm - the memory of a FUSE session that must outlive the worker process, and never the machine.
 *
 * One memfd a session, mapped by the worker, held by supervisor, mounter and keeper too: a header with what INIT
 * negotiated, the request slots, the parked requests, the node table, and backing ids that are yet to be closed. A worker reads
 * each request straight into a slot, marked before read(2) and freed after the reply; whoever comes after a killed worker answers
 * what its slots hold. A READ or OPEN that has to wait for its source moves from its slot to a parking place, which is a sixtieth
 * of the size: there are many, so that reads which hang leave the slots to those who ask for names.
 *
 * Layout version 5; docs/formats/session-memory.md. All integers are the machine's own: the memory never leaves it.
 * The memory was written by a process of the same uid, so a broken one is our bug or a hostile node's: it is checked when
 * mapped, and an index out of it is checked at every use.
 */
#ifndef CACHE_NODE_FUSE_BASE_SHM_H
#define CACHE_NODE_FUSE_BASE_SHM_H

#include <linux/fuse.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/base/hash.h"

#define SHM_MAGIC         0x314d4853524452ULL /* "RDRSHM1" */
#define SHM_VERSION       5u
#define SHM_SESSION_BYTES 16
#define SHM_VERSIONS_MAX  32 /* tree versions in use at once: by nodes or directory handles */
#define SHM_DATASET_MAX   320
#define SHM_TARGET_MAX    4096
#define SHM_SLOT_BYTES    8192u /* of a request: FUSE_MIN_READ_BUFFER, since read-only mounts get no WRITE */
#define SHM_SLOTS         32u   /* each request thread holds one */
#define SHM_PARKED        8192u /* requests that wait at once; one more waits in its slot */
#define SHM_PARKED_BYTES  120u  /* of such a request: fuse_in_header and fuse_read_in are 80 */
#define SHM_NODES_MAX     (1u << 22)
#define SHM_UNUSED_MAX    SHM_NODES_MAX /* backing ids that wait to be closed */
#define SHM_NOTES_AT      1024u         /* in a slot's request: behind any that leads to a node */
#define SHM_NOTES_MAX     ((SHM_SLOT_BYTES - SHM_NOTES_AT) / 8u)

/* A mount with SHM_LIVE has a smaller node table and two more parts. Its own layout version keeps older workers away. */
#define SHM_VERSION_LIVE (SHM_VERSION | 0x100u)
#define SHM_LIVE_NODES   (1u << 19)
#define SHM_WAITING      4096u /* LOOKUPs and READDIRs that wait for a store */
#define SHM_RECORD_PIECE \
	64u /* piece k of all nodes' records lies together, so short records touch few pages */
#define SHM_RECORD_PIECES 194u
#define SHM_HAS_RECORD (UINT64_C(1) << 63) /* in a node's ordinal; the rest is the identity of its record */

struct shm_waiting {
	_Atomic uint32_t state; /* enum shm_slot_state; stored last */
	alignas(8) uint8_t request[312];
};

/* What the node has switched on for this session. */
enum shm_features {
	SHM_PASSTHROUGH = 1,
	SHM_RESEND = 2,
	SHM_READDIRPLUS = 4,
	SHM_NO_OPEN = 8,     /* files and folders are read without having been opened; excludes PASSTHROUGH */
	SHM_LIVE = 256,      /* names are also asked of the stores (live_ops.c); excludes NO_OPEN */
	SHM_VOLUME = 512,    /* of a writable dataset (writable/memory.h); also a bit of the layout version */
	SHM_WRITABLE = 1024, /* with SHM_VOLUME: mounted read-write */
	SHM_SHARED =
		2048, /* with SHM_VOLUME: the kernel leaves locks and the clearing of setuid to the worker */
	SHM_NOEXEC = 32, /* its files cannot be run as programs */
	SHM_STORE = 16, /* the kernel is given the rest of files that were opened before they were complete */
	SHM_WRITABLE_PASSTHROUGH =
		1 << 12,      /* requested; without it, a read-write mount does not use SHM_PASSTHROUGH */
	SHM_PINNED = 1 << 15, /* below an overlay: it keeps its version, and names keep their nodes */
	/* Kernel features that are used wherever they exist, unless --without names them. */
	SHM_WITHOUT_DIRECT_MMAP = 1 << 16,
	SHM_WITHOUT_EXPIRE_ONLY = 1 << 17,
	SHM_WITHOUT_NO_FLUSH = 1 << 18,
	SHM_WITHOUT_TMPFILE = 1 << 19,
	SHM_WITHOUT_IDMAP = 1 << 20,
	SHM_WITHOUT_MASK = 0xff << 16,
	SHM_ROOT_ONLY = 1 << 24,     /* mounted without allow_other, so the kernel admits nobody else */
	SHM_PRIVATE = 1 << 25,       /* the worker admits only root and private_uid (private.h) */
	SHM_PRIVATE_GROUP = 1 << 26, /* with that: and the members of access.gid */
};

/* A request on its way. */
enum shm_slot_state {
	SHM_SLOT_FREE = 0,
	SHM_SLOT_READING = 1, /* given to read(2); holds a request once in_header.len is not 0 */
};
/* Effects of the request on the node table that were made already, so that a successor does not make them again. */
enum shm_slot_effect { SHM_EFFECT_NONE = 0, SHM_EFFECT_COUNTED = 1 };

struct shm_slot {
	_Atomic uint32_t state;
	_Atomic uint32_t effect;
	_Atomic uint32_t noted; /* node ids at SHM_NOTES_AT: each was counted for this request (lookups.c) */
	uint8_t pad[52];
	alignas(64) uint8_t request[SHM_SLOT_BYTES]; /* begins with struct fuse_in_header */
};

/* A READ whose bytes are not there yet, or an OPEN that waits for them. */
struct shm_parked {
	_Atomic uint32_t state; /* enum shm_slot_state; stored last */
	_Atomic uint32_t effect;
	uint8_t request[SHM_PARKED_BYTES];
};

/* One file or directory the kernel knows. Index in the table and generation make the node id, so ids never alias. */
enum shm_node_flags {
	SHM_NODE_DETACHED =
		1, /* its path leads elsewhere now (changed, removed, promoted): no lookup finds it */
	SHM_NODE_PAGES = 2,   /* was open in cached mode: the kernel may hold pages of it */
	SHM_NODE_STORED = 4,  /* was given all pages that it is to get (store.c) */
	SHM_NODE_REFUSED = 8, /* the kernel does not pass its file through */
	SHM_NODE_SMALL = 16,  /* was open, and is too small to be passed through */
	SHM_NODE_LISTED = 32, /* since the last change of version: the kernel may hold cookies of it */
	/* Attached, although the current version has no such file: a vanished directory, which is empty, or a covered name. */
	SHM_NODE_BEHIND = 64,
	SHM_NODE_STALE = 128, /* a read found its object replaced */
};
struct shm_node {
	_Atomic uint64_t id;      /* 0: free; the kernel's node id otherwise, written last */
	uint64_t ino;             /* st_ino */
	_Atomic uint64_t parent;  /* node id it was looked up under */
	uint64_t ordinal;         /* in the tree of `version` */
	_Atomic uint64_t lookups; /* references the kernel holds */
	_Atomic uint32_t opens_cached, opens_passthrough;
	_Atomic int32_t backing_id; /* 0: none */
	uint16_t version;           /* index into versions */
	_Atomic uint16_t flags;
	uint32_t generation; /* of the next id in this place */
	uint32_t put_off_s;  /* CLOCK_MONOTONIC when the mounter could not judge its file yet; 0: never */
};

struct shm_version {
	uint64_t number;     /* of the dataset; 0: this place is free */
	struct hash256 root; /* of its tree */
	uint64_t config;     /* of the sources it was listed from */
	_Atomic uint32_t dir_handles;
	_Atomic uint32_t listed_s; /* CLOCK_MONOTONIC when a folder of it was last listed; 0: never */
};

/* The time as put_off_s and listed_s hold it. */
static inline uint32_t shm_now_s(void)
{
	return (uint32_t)(clock_mono_ns() / NS_PER_S);
}

/* What a mount was made with, and keeps: the kernel holds attributes for an hour. */
struct shm_access {
	_Atomic uint32_t is_set; /* stored last, by its first worker */
	uint32_t uid, gid, mode;
	int64_t open_wait_ns;
};

/* Where a node is being moved to. That takes two stores, between which it would be another file: a successor does both again. */
struct shm_move {
	_Atomic uint64_t node; /* its id, stored last; 0: none is */
	uint64_t ordinal, version;
};

struct shm_header {
	uint64_t magic;
	uint32_t version, header_bytes;
	uint32_t slot_count, slot_bytes;
	uint32_t parked_count, parked_bytes;
	uint32_t node_max, node_bytes;
	uint64_t slots_at, parked_at, nodes_at, unused_at, total_bytes;
	uint8_t session[SHM_SESSION_BYTES];
	uint8_t ino_key[16];         /* of the hash that makes inode numbers: from the dataset's name */
	struct fuse_init_in offered; /* the kernel's INIT */
	uint32_t max_read;
	uint32_t features; /* enum shm_features */
	/* 1 + index of the version since which the kernel may not have been told of every change; 0: it was told of all */
	_Atomic uint32_t untold;
	_Atomic uint32_t
		unbound; /* 1: it took the place of a mount whose folders are yet to be bound again */
	struct shm_access access;
	struct shm_move move;
	char dataset[SHM_DATASET_MAX - 4]; /* "namespace/name" */
	uint32_t private_uid;              /* with SHM_PRIVATE; stored with `access` */
	char target[SHM_TARGET_MAX];
	_Atomic uint64_t next_handle;
	_Atomic uint32_t parked_high;  /* parking places at and above were never used */
	_Atomic uint32_t nodes_high;   /* places at and above were never used */
	_Atomic uint32_t unused_count; /* backing ids at unused_at */
	_Atomic uint32_t current;      /* index of the version lookups start in; SHM_VERSIONS_MAX: none yet */
	struct shm_version versions[SHM_VERSIONS_MAX];
};

/* A mapped session memory. */
struct shm {
	struct shm_header *h;
	struct shm_slot *slots;
	struct shm_parked *parked;
	struct shm_node *nodes;
	int32_t *unused;             /* SHM_UNUSED_MAX */
	struct shm_waiting *waiting; /* these two are NULL without SHM_LIVE */
	uint8_t *records;
	struct rw_memory *volume; /* NULL without SHM_VOLUME */
	size_t bytes;
};

struct shm_config {
	const uint8_t *session; /* SHM_SESSION_BYTES */
	const char *dataset, *target;
	const struct fuse_init_in *offered;
	uint32_t max_read, features;
	bool unbound;
};

/* Makes the memory of a new session: a sealed memfd, owned by the caller. -errno; -ENAMETOOLONG. */
MUST_CHECK int shm_create(const struct shm_config *config, int *ret_fd);

/* Maps and checks a memory; *ret is filled, shm_unmap() ends it. -ERR_CORRUPT with words; -EPROTO for a layout version of
 * another program version; -errno. */
MUST_CHECK int shm_map(int fd, struct shm *ret, struct err *err);
void shm_unmap(struct shm *s);

/* Copy the first @len bytes of the record of the node at @place. */
void shm_record_write(struct shm *s, uint32_t place, const void *from, size_t len);
void shm_record_read(const struct shm *s, uint32_t place, void *to, size_t len);

/* The request a slot holds, or NULL. */
const struct fuse_in_header *shm_slot_request(const struct shm_slot *slot);

/* The request a parking place holds, or NULL. */
const struct fuse_in_header *shm_parked_request(const struct shm_parked *p);

/* Copies the READ or OPEN of a slot to a free parking place; the slot still holds it. False when it is not one that fits. */
MUST_CHECK bool shm_park(const struct shm_slot *from, struct shm_parked *to);

/* How many requests the memory holds, and how many of them are READs. One that is in a slot and parked counts twice. */
void shm_count_requests(const struct shm *s, uint32_t *ret_all, uint32_t *ret_reads);

#endif
