/*
 * Remembers the directories on recently used paths, so that the depth of a path costs no requests.
 *
 * Nothing has to be revoked: an entry lasts a moment from when it was asked for, and whoever renames or removes a directory waits
 * that long. No entries are made for a while after such a change, so only the first of a series waits.
 */
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/write/internal.h"
#include "common/base/clock.h"
#include "common/message.h"

#define LIFETIME_NS (100 * NS_PER_MS)
#define QUIET_NS \
	(5 *     \
	 NS_MOVES_APART_NS) /* the margin is for a move that has its time, but is still on its way through the log */

static struct cached_directory *slot_of(struct directory_cache *c, uint64_t parent, const char *name)
{
	return &c->slots[crc32c((uint32_t)parent, name, strlen(name)) % DIRECTORY_SLOTS];
}

NsReply *directory_cache_find(struct directory_cache *c, uint64_t parent, const char *name)
{
	const struct cached_directory *slot = slot_of(c, parent, name);

	LOCK_GUARD(&c->lock);
	const NsInode *n = slot->reply ? slot->reply->inode : NULL;
	bool valid =
		n && n->parent == parent && strcmp(n->name, name) == 0 &&
		clock_boot_ns() - slot->asked_ns < LIFETIME_NS &&
		slot->reply->totals->clock_ns >= MAX(c->moved_ns, c->modified_ns[n->id % DIRECTORY_SLOTS]);
	return valid ? message_copy(&slot->reply->base) : NULL;
}

void directory_cache_add(struct directory_cache *c, const NsReply *lookup, int64_t asked_ns)
{
	if (!S_ISDIR(lookup->inode->mode) || lookup->now_ns - lookup->totals->directory_moved_ns < QUIET_NS)
		return;
	struct cached_directory *slot = slot_of(c, lookup->inode->parent, lookup->inode->name);
	LOCK_GUARD(&c->lock);
	(void)ns_reply_free(slot->reply);
	*slot = (struct cached_directory){message_copy(&lookup->base), asked_ns};
}

void directory_cache_note(struct directory_cache *c, const NsRequest *q, const NsReply *reply)
{
	const uint64_t modified[] = {q->inode, q->to_inode};

	LOCK_GUARD(&c->lock);
	c->moved_ns = MAX(c->moved_ns, reply->totals->directory_moved_ns);
	for (size_t i = 0; ns_is_mutation(q) && i < LENGTH(modified); i++) {
		int64_t *ns = &c->modified_ns[modified[i] % DIRECTORY_SLOTS];
		*ns = MAX(*ns, reply->totals->clock_ns);
	}
}

/* The first move of a series took effect at most when this reply was made, however long the log took. */
void directory_cache_wait_out(struct directory_cache *c, const NsReply *change)
{
	if (change->totals->directory_moved_ns < change->now_ns)
		return;
	(void)pthread_mutex_lock(&c->lock);
	if (c->series_ns < change->totals->moves_began_ns) {
		c->series_ns = change->totals->moves_began_ns;
		c->safe_at_ns = clock_mono_ns() + LIFETIME_NS + LIFETIME_NS / 20;
	}
	int64_t safe_at_ns = c->safe_at_ns;
	(void)pthread_mutex_unlock(&c->lock);
	for (int64_t left_ns; (left_ns = safe_at_ns - clock_mono_ns()) > 0;)
		(void)usleep((useconds_t)(left_ns / 1000 + 1));
}

void directory_cache_done(struct directory_cache *c)
{
	for (size_t i = 0; i < DIRECTORY_SLOTS; i++)
		(void)ns_reply_free(c->slots[i].reply);
}
