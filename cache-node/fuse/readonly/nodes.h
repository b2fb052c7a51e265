/*
 * nodes - the node table of a session: which file or directory a node id of the kernel stands for.
 *
 * The records lie in the session's shared memory (shm.h) and outlive the worker; the index from inode number to record is
 * this process's own and is rebuilt when a worker starts. A node id is (generation << 32 | place), so an id is never given
 * out twice and an unknown one is told from a known one: answer ESTALE, and the VFS looks the path up again.
 *
 * A detached node is one that no lookup finds any more: its file changed, went, or was promoted to a new node. It serves
 * what was opened under it until the kernel forgets it.
 *
 * No I/O, no clock. Threads: any; a lock inside guards places and index, counts are atomic.
 */
#ifndef CACHE_NODE_FUSE_READONLY_NODES_H
#define CACHE_NODE_FUSE_READONLY_NODES_H

#include <stddef.h>
#include <stdint.h>

#include "cache-node/fuse/base/shm.h"
#include "common/base/attr.h"

struct nodes;
struct vfs_record;

/* Indexes what lies in @shm (which must outlive it). 0, -ENOMEM. */
MUST_CHECK int nodes_new(struct shm *shm, struct nodes **ret);
struct nodes *nodes_free(struct nodes *n);
DEFINE_CLEANUP(struct nodes *, nodes_free)

/* The inode number of a path: a keyed hash, never 0 or 1. "" is the root: 1. */
uint64_t nodes_ino(const struct nodes *n, const char *path, size_t len);

/* The record of a node id, or NULL when this session never gave it out or the kernel forgot it. */
struct shm_node *nodes_get(struct nodes *n, uint64_t id);

/* Copies id, version and ordinal of a record that the kernel may forget at any moment. False: as NULL. */
MUST_CHECK bool nodes_peek(struct nodes *n, uint64_t id, struct shm_node *ret);

/* The vfs_record stored with a node, owned by the caller. 0, -ESTALE, -ENOMEM. */
MUST_CHECK int nodes_record(struct nodes *n, uint64_t id, struct vfs_record **ret);

/* The root's record; made by nodes_new(). */
struct shm_node *nodes_root(struct nodes *n);

/* What a lookup found. */
struct nodes_key {
	uint64_t ino;    /* wanted number; the next free one is taken when another path holds it */
	uint64_t parent; /* node id */
	uint64_t ordinal;
	uint16_t version;
	const struct vfs_record
		*record; /* in a live mount: stored with the node, which replaces one of the same number */
	bool attached;   /* false: found below a detached directory; always gets a node of its own */
};

/* The node of that path: the known one or a new one, with one lookup more. NULL when the table is full or memory ran
 * out. */
struct shm_node *nodes_intern(struct nodes *n, const struct nodes_key *key);

/* Counts one lookup more. False: the kernel has forgotten the node. */
MUST_CHECK bool nodes_hold(struct nodes *n, uint64_t id);

/* Of eight places, how many are taken. From NODES_CROWDED on the rest is kept for names that somebody looks up, and the kernel is
 * asked to let go of others, until it is under NODES_TRIMMED (trim.c). */
uint32_t nodes_eighths(struct nodes *n);
#define NODES_CROWDED 6
#define NODES_TRIMMED 5

/* The record at a place of the table, NULL where there is none; places at nodes_places() and above were never used. */
struct shm_node *nodes_at(struct nodes *n, uint32_t place);
uint32_t nodes_places(const struct nodes *n);

/* The kernel let go of @count references; frees the place with the last one. Unknown ids are ignored. */
void nodes_forget(struct nodes *n, uint64_t id, uint64_t count);

/* Gives @node the version, the ordinal and any record of @key. If the worker is killed meanwhile, nodes_new() finishes that. */
void nodes_move(struct nodes *n, struct shm_node *node, const struct nodes_key *key);

/* No lookup finds @node from here on. */
void nodes_detach(struct nodes *n, struct shm_node *node);

/* The attached node of that inode number, or NULL. */
struct shm_node *nodes_find(struct nodes *n, uint64_t ino);

/* Calls @visit for every live record (not under the lock: the caller keeps others out). */
void nodes_each(struct nodes *n, void (*visit)(void *ctx, struct shm_node *node), void *ctx);

/* Live records, and open files among them. */
void nodes_count(struct nodes *n, uint32_t *ret_nodes, uint32_t *ret_opens);

/* Aborts when table and index disagree. Tests call it after every step. */
void nodes_check(struct nodes *n);

#endif
