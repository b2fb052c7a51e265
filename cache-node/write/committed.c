#include "cache-node/write/committed.h"

#include "cache-node/write/volumes.h"
#include "common/base/mem.h"

#define MOVES_MAX    8u /* of the data during one read, by uploads, spills and compaction */
#define POLL_WAIT_MS 500u

struct committed_file {
	struct volume *volume;
	struct content *opened;
	struct volume_file *clone; /* may be NULL */
	pthread_mutex_t lock;      /* guards the next */
	struct content *current;   /* where the data of the version or of its clone is now */
};

int volume_lookup_committed(struct volume *v, const char *path, NsReply **ret)
{
	return mirror_lookup(v, NULL, NS_ROOT, path, ret);
}

/* An imported file gets a new record each time it is imported. */
static bool has_same_content(const NsInode *a, const NsInode *b)
{
	return (a->id && a->version == b->version) ||
	       (a->whole && b->whole && a->object && b->object && a->size == b->size &&
		strcmp(a->object->path, b->object->path) == 0 && ns_same_validator(a->object, b->object));
}

static int fetch(struct volume *v, uint64_t id, bool prefers_base, struct content **ret)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = volume_send(
		v, NULL, (NsRequest){NS_REQUEST(CONTENT), .inode = id, .prefers_base = prefers_base}, &reply);

	if (r)
		return r == -ENOENT || r == -EISDIR || r == -EINVAL ? -ESTALE : r;
	*ret = content_of_reply(v, TAKE(reply));
	return *ret ? 0 : -ENOMEM;
}

int committed_open(struct volume *v, const NsInode *n, struct committed_file **ret)
{
	CLEANUP(content_unref) struct content *base = NULL;
	CLEANUP(content_unref) struct content *c = NULL;
	bool may_have_base = n->unfinished && !n->is_stream && volume_spec(v)->source_count;
	uint64_t id = n->id;
	int r = id ? 0 : volume_entry_id(v, n, &id);

	if (r == -ENOENT)
		return -ESTALE;
	/* The base comes first, so that the check of the version covers it. */
	if (r || (may_have_base && (r = fetch(v, id, true, &base)) != 0) ||
	    (r = fetch(v, id, false, &c)) != 0)
		return r;
	if (!has_same_content(n, c->reply->inode))
		return -ESTALE;
	if ((r = mirror_check_log(v, c->reply->inode)) != 0)
		return r;
	struct committed_file *f = *ret = mem_calloc(1, sizeof *f);
	if (!f)
		return -ENOMEM;
	f->volume = v;
	f->opened = base ? TAKE(base) : TAKE(c);
	f->current = content_ref(f->opened);
	(void)pthread_mutex_init(&f->lock, NULL);
	return 0;
}

const NsInode *committed_inode(const struct committed_file *f)
{
	return f->opened->reply->inode;
}

static struct content *current_of(struct committed_file *f)
{
	LOCK_GUARD(&f->lock);
	return content_ref(f->current);
}

/* Takes @c. */
static void set_current(struct committed_file *f, struct content *c)
{
	(void)pthread_mutex_lock(&f->lock);
	struct content *old = f->current;
	f->current = c;
	(void)pthread_mutex_unlock(&f->lock);
	(void)content_unref(old);
}

static bool has_moved(const struct content *a, const struct content *b)
{
	const NsObject *from = a->reply->inode->object, *to = b->reply->inode->object;

	return a->extents.count != b->extents.count ||
	       (a->extents.count && memcmp(a->extents.items, b->extents.items,
					   a->extents.count * sizeof *a->extents.items) != 0) ||
	       (from && to && (strcmp(from->path, to->path) != 0 || !ns_same_validator(from, to)));
}

int committed_read(struct committed_file *f, uint64_t offset, uint8_t *buffer, uint32_t len, struct err *err)
{
	for (unsigned moves = 0;; moves++) {
		CLEANUP(content_unref) struct content *c = current_of(f);
		CLEANUP(content_unref) struct content *now = NULL;
		int failure = content_read(c, 1 + offset / SOURCE_PART_BYTES, offset, buffer, len, err);
		int r = failure ? fetch(f->volume, c->reply->inode->id, false, &now) : 0;

		if (!failure || r)
			return r;
		if (!has_same_content(c->reply->inode, now->reply->inode))
			return -ESTALE;
		if (moves == MOVES_MAX || !has_moved(c, now))
			return failure;
		set_current(f, TAKE(now));
	}
}

int committed_copy_to(struct committed_file *f, struct volume_file *to, bool may_share, bool may_copy,
		      struct cancel_token *cancel, struct err *err)
{
	CLEANUP(content_unref) struct content *c = current_of(f);
	const NsInode *n = c->reply->inode;
	NsInode *part = &(NsInode){NS_INIT(inode), .id = n->id, .version = n->version, .size = n->size};

	if (may_share && !n->whole && volume_concat(to, &part, 1) == 0)
		return 1;
	if (!may_copy)
		return -EXDEV;
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(n->size, (uint64_t)VOLUME_IO_MAX) + 1);
	int r = buffer ? 0 : -ENOMEM;
	for (uint64_t at = 0; !r && at < n->size; at += VOLUME_IO_MAX) {
		uint32_t len = (uint32_t)MIN(n->size - at, (uint64_t)VOLUME_IO_MAX);

		r = cancel_is_requested(cancel) ? -ECANCELED : committed_read(f, at, buffer, len, err);
		if (!r)
			r = volume_write(to, NULL, &(uint64_t){at}, buffer, len);
	}
	return r;
}

int committed_clone(struct committed_file *f, bool may_copy, struct cancel_token *cancel, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG, .is_clone = true};
	struct volume_file *clone = NULL;
	struct content *c = NULL;
	int r = volume_create_file(f->volume, NULL, (struct volume_name){0}, &attributes, &created, &clone);

	if (r)
		return r;
	r = committed_copy_to(f, clone, true, may_copy, cancel, err);
	if (r == 0)
		r = volume_publish(clone);
	if (r >= 0)
		r = fetch(f->volume, created->inode->id, false, &c);
	if (r) {
		volume_close(clone, true);
		return r;
	}
	f->clone = clone;
	set_current(f, c);
	return 0;
}

bool committed_holds_space(struct committed_file *f)
{
	CLEANUP(content_unref) struct content *now = NULL;
	int r = f->clone ? fetch(f->volume, committed_inode(f)->id, false, &now) : -EINVAL;

	return r == -ESTALE ||
	       (!r && (now->reply->inode->whole || !has_same_content(committed_inode(f), now->reply->inode)));
}

bool volume_room_was_wanted(struct volume *v, int64_t *mark)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int64_t before = *mark;

	if (ns_call(v->channel, &(NsRequest){NS_REQUEST(POLL)}, POLL_WAIT_MS, &reply, NULL) == 0 &&
	    reply->totals)
		*mark = MAX(before, reply->totals->room_wanted_ns);
	return before >= 0 && *mark != before;
}

void committed_expire(struct committed_file *f)
{
	const NsInode *n = committed_inode(f);

	if (n->whole && n->object && n->parent)
		(void)!volume_import_entry(f->volume, NULL, n->parent, n->name, true);
}

struct committed_file *committed_free(struct committed_file *f)
{
	if (!f)
		return NULL;
	if (f->clone)
		volume_close(f->clone, true);
	(void)content_unref(f->opened);
	(void)content_unref(f->current);
	(void)pthread_mutex_destroy(&f->lock);
	return mem_free(f);
}
