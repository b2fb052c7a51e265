/*
 * kernel_cache - lets the kernel of one writable mount cache names and attributes, and revokes them (docs/design/leases.md).
 *
 * It grants at most a second, and only within the volume's read lease.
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
	bool is_revalidated; /* in a grant: the kernel may have looked it up without the lock of its directory */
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

/* Loads the memory that such a call is about to need into the processor's cache. */
void kernel_cache_prefetch(const struct kernel_cache *k, const struct kernel_entry *entry, uint64_t file_id);

/* A lookup has not found @entry. Returns how long the kernel may cache that, which is often 0. */
int64_t kernel_cache_grant_negative(struct kernel_cache *k, const struct kernel_entry *entry);

/* A request of this kernel to make @entry ends with @result, which is returned. Waits until the kernel has no negative entry for it
 * but one that the reply replaces. */
MUST_CHECK int kernel_cache_end_creation(struct kernel_cache *k, const struct kernel_entry *entry,
					 int result);

/* Whether the kernel has surely dropped the name with the ns_item_key() @name_key since it last got it. That takes the lock of its
 * directory, so no rename still holds it. A lookup by which a name @was_revalidated runs without that lock. */
bool kernel_cache_has_revoked(struct kernel_cache *k, uint64_t dir_nodeid, uint64_t name_key,
			      bool was_revalidated);

/* A request has changed @entry. If the kernel caches that name under another node id of its directory, waits until it is gone. */
void kernel_cache_drop_twin(struct kernel_cache *k, const struct kernel_entry *entry);

/* The kernel is about to move an entry, which keeps its timeout. @reply is that to the RENAME. */
void kernel_cache_rename(struct kernel_cache *k, const struct kernel_entry *from,
			 const struct kernel_entry *to, const NsReply *reply);

/* Has the kernel ask for the attributes again. Does not block. */
void kernel_cache_drop_attributes(struct kernel_cache *k, uint64_t nodeid);

/* The same for the pages of a range too; @len 0 means to the end. Only a request that has none of them locked may @wait until they
 * are gone. */
void kernel_cache_drop_pages(struct kernel_cache *k, uint64_t nodeid, uint64_t offset, uint64_t len,
			     bool wait);

/* See rw_session_prepare_exit(). */
void kernel_cache_prepare_exit(struct kernel_cache *k, int64_t until_ns);

#endif
