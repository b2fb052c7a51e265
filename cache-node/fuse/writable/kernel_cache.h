/*
 * kernel_cache - lets the kernel of one writable mount cache names and attributes, and revokes them (docs/design/leases.md).
 *
 * It grants at most a second, and only within the volume's read lease. Absent names are never cached there.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_KERNEL_CACHE_H
#define CACHE_NODE_FUSE_WRITABLE_KERNEL_CACHE_H

#include <linux/fuse.h>

#include "cache-node/write/volume.h"

struct kernel_cache;

/* A name in a directory. */
struct kernel_entry {
	uint64_t dir_nodeid, dir;
	const char *name;
};

struct kernel_timeouts {
	int64_t entry_ns, attributes_ns;
};

/* Borrows @volume and @dev_fd. With @inherited, a former worker may have granted anything. NULL: out of memory or threads. */
MUST_CHECK struct kernel_cache *kernel_cache_new(struct volume *volume, int dev_fd,
						 const struct fuse_init_in *kernel, bool inherited);

/* Accepts NULL; returns NULL. */
struct kernel_cache *kernel_cache_free(struct kernel_cache *k);

/* The listener that it has added to the volume. */
struct volume_listener *kernel_cache_listener(struct kernel_cache *k);

/* How long the kernel may keep the attributes of @nodeid, which @reply has for the inode @id, and @entry unless that is NULL. */
struct kernel_timeouts kernel_cache_grant(struct kernel_cache *k, const struct kernel_entry *entry,
					  uint64_t nodeid, uint64_t id, const NsReply *reply);

/* Notes that the kernel gets @n under @entry. True if it got that file under another name just before, and it has no links. */
bool kernel_cache_note_name(struct kernel_cache *k, const struct kernel_entry *entry, const NsInode *n);

/* Whether a lookup of @entry by the thread @pid, whose file @has_moved, gets ESTALE. The kernel repeats a call only once, so not
 * if this is such a repetition. */
bool kernel_cache_refuses(struct kernel_cache *k, uint32_t pid, const struct kernel_entry *entry,
			  bool has_moved);

/* The kernel is about to move an entry, which keeps its timeout. @reply is that to the RENAME. */
void kernel_cache_rename(struct kernel_cache *k, const struct kernel_entry *from,
			 const struct kernel_entry *to, const NsReply *reply);

/* Has the kernel ask for the attributes again. Does not block. */
void kernel_cache_drop_attributes(struct kernel_cache *k, uint64_t nodeid);

/* The same for the pages too. Only a request that has none of them locked may @wait until they are gone. */
void kernel_cache_drop_pages(struct kernel_cache *k, uint64_t nodeid, bool wait);

#endif
