#include "cache-node/write/orphans.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cache-node/datasets/catch_up.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/write/staging/assembly.h"
#include "cache-node/write/staging/private.h"
#include "cache-node/write/staging/disks.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/message.h"

#define LOST_CHECK_MS  3000u
#define LISTED_MAX     ((size_t)1000)
#define MISSING_MAX    8u /* listed ranges of one orphan */
#define ID_SIZE        17
#define OPEN_DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define ACTION(name)   LARDER__V1__PENDING_REQUEST__ACTION__##name

/* ---- setting blobs aside after a restore ---- */

/* A disk that refuses its marker is sorted again at the next start. */
static int mark_disks(struct volume *v, int64_t restored_ns)
{
	int r = restore_mark_sorted(v->staging->blobs.dir_fd, v->channel->dataset, restored_ns);

	if (r)
		return r;
	for (size_t i = 0; i < v->staging->blobs.other_count; i++)
		if (v->staging->blobs.other_fds[i] >= 0)
			(void)restore_mark_sorted(v->staging->blobs.other_fds[i], v->channel->dataset,
						  restored_ns);
	v->staging->sorted_out_ns = restored_ns;
	return 0;
}

/* Each disk has a marker of its own, because it may have been absent when the others were sorted. An empty one needs none. */
bool orphans_are_sorted_out(struct volume *v, int64_t restored_ns)
{
	bool any_marked = false;

	if (!restored_ns || v->staging->sorted_out_ns == restored_ns)
		return true;
	for (size_t place = 0; place <= v->staging->blobs.other_count; place++) {
		int fd = staging_place_fd(&v->staging->blobs, place);
		if (fd >= 0 && restore_is_sorted(fd, v->channel->dataset, restored_ns))
			any_marked = true;
		else if (fd >= 0 && (v->staging->blobs.place_bytes[place] ||
				     staging_each_name(fd, staging_stop_at_blob, NULL) != 0))
			return false;
	}
	return any_marked && mark_disks(v, restored_ns) == 0;
}

struct directory_walk {
	char prefix[ID_SIZE + 1];
	int top_fd;
	size_t place;
	int (*visit)(void *ctx, size_t place, int dir_fd);
	void *ctx;
};

static int visit_directory(void *walk, const char *name)
{
	const struct directory_walk *w = walk;

	if (strncmp(name, w->prefix, strlen(w->prefix)) != 0)
		return 0;
	CLEANUP(fd_close) int fd = openat(w->top_fd, name, OPEN_DIRECTORY);
	return fd < 0 ? -errno : w->visit(w->ctx, w->place, fd);
}

int orphans_each_directory(struct volume *v, int (*visit)(void *ctx, size_t place, int dir_fd), void *ctx)
{
	struct directory_walk w = {.visit = visit, .ctx = ctx};
	int r = 0;

	(void)snprintf(w.prefix, sizeof w.prefix, "%016" PRIx64 "-", v->channel->dataset);
	for (; !r && w.place <= v->staging->blobs.other_count; w.place++) {
		int staging_fd = staging_place_fd(&v->staging->blobs, w.place);
		CLEANUP(fd_close)
		int fd = staging_fd < 0 ? -1 : openat(staging_fd, "../../" STAGING_ORPHANS, OPEN_DIRECTORY);
		w.top_fd = fd;
		if (fd >= 0)
			r = staging_each_name(fd, visit_directory, &w);
		else if (staging_fd >= 0 && errno != ENOENT)
			r = -errno;
	}
	return r;
}

int orphans_note_sorted_out(struct volume *v, int64_t restored_ns)
{
	v->all->space->orphans_changed = true;
	return mark_disks(v, restored_ns);
}

/* ---- finding them ---- */

struct orphan_blob {
	struct blob_id id;
	uint64_t bytes;
	int64_t written_ns;
	int dir_fd;         /* one of search.fds */
	uint64_t staged_by; /* the dataset, if that is its staging directory; else 0 */
};

struct search {
	struct volumes *all;
	int parent_fd, dir_fd;
	bool in_staging;
	uint64_t staged_by;        /* for the blobs in dir_fd */
	const char *dataset;       /* not NULL: only the directories that have this label */
	struct orphan_blob *blobs; /* owned, as the next; sorted in the end */
	int *fds;
	size_t count, capacity, fd_count;
};

/* For CLEANUP(search). */
static void cleanup_search(struct search *s)
{
	while (s->fd_count)
		(void)fd_close(s->fds[--s->fd_count]);
	(void)mem_free(s->fds);
	(void)mem_free(s->blobs);
}

static int add_blob(void *search, const char *name)
{
	struct search *s = search;
	struct blob_id id;
	struct stat st;

	if (!blob_parse_name(name, &id) || fstatat(s->dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) != 0)
		return 0;
	if (s->count == s->capacity) {
		struct orphan_blob *more = mem_resize(s->blobs, 2 * s->capacity + 64, sizeof *more);
		if (!more)
			return -ENOMEM;
		s->blobs = more;
		s->capacity = 2 * s->capacity + 64;
	}
	s->blobs[s->count++] = (struct orphan_blob){id, (uint64_t)MAX(st.st_size - BLOB_DATA_OFFSET, 0),
						    st.st_mtim.tv_sec * NS_PER_S, s->dir_fd, s->staged_by};
	return 0;
}

struct owner_search {
	uint64_t id;
	bool found;
};

static void note_owner(void *search, struct node_dataset *d)
{
	struct owner_search *s = search;
	const struct namespace_channel *channel = node_dataset_channel(d);

	s->found |= channel && channel->dataset == s->id;
}

/* Until this node has heard of all datasets, any directory may have an owner. */
static bool may_have_owner(struct volumes *all, uint64_t id)
{
	struct owner_search s = {.id = id, .found = !datasets_caught_up(all->config.datasets)};

	datasets_each(all->config.datasets, note_owner, &s);
	return s.found;
}

bool orphans_error_is_transient(int r)
{
	return r == -EMFILE || r == -ENFILE || r == -ENOMEM;
}

static int if_transient(int r)
{
	return orphans_error_is_transient(r) ? r : 0;
}

static bool is_of_dataset(int dir_fd, const char *dataset)
{
	char label[DATASET_FULL_MAX + 1] = "";

	return fgetxattr(dir_fd, STAGING_NAME_XATTR, label, sizeof label - 1) > 0 &&
	       strcmp(label, dataset) == 0;
}

static int add_directory(void *search, const char *name)
{
	struct search *s = search;

	s->staged_by = s->in_staging ? strtoull(name, NULL, 16) : 0;
	if (s->in_staging && may_have_owner(s->all, s->staged_by))
		return 0;
	int *fds = mem_resize(s->fds, s->fd_count + 1, sizeof *fds);
	if (!fds)
		return -ENOMEM;
	s->fds = fds;
	s->dir_fd = openat(s->parent_fd, name, OPEN_DIRECTORY);
	if (s->dir_fd < 0)
		return if_transient(-errno);
	s->fds[s->fd_count++] = s->dir_fd;
	return s->dataset && !is_of_dataset(s->dir_fd, s->dataset)
		       ? 0
		       : staging_each_name(s->dir_fd, add_blob, s);
}

static int search_below(struct search *s, int place_fd, bool in_staging)
{
	CLEANUP(fd_close) int fd = openat(place_fd, in_staging ? "staging" : STAGING_ORPHANS, OPEN_DIRECTORY);

	s->parent_fd = fd;
	s->in_staging = in_staging;
	return if_transient(fd < 0 ? -errno : staging_each_name(fd, add_directory, s));
}

/* By number, which blob_id_compare() is not: the listing's cursor is a lease, and sequences give the order of the writes. */
static int compare_blobs(const void *a, const void *b)
{
	const struct blob_id x = ((const struct orphan_blob *)a)->id, y = ((const struct orphan_blob *)b)->id;

	if (x.lease != y.lease)
		return x.lease < y.lease ? -1 : 1;
	return (x.sequence > y.sequence) - (x.sequence < y.sequence);
}

static bool is_salvaged(struct volumes *all, uint64_t id)
{
	LOCK_GUARD(&all->table_lock);
	return id_set_has(&all->salvaged, id);
}

/* The log stays, since masters that know the dataset may come back. After a failure the next search tries again. */
static int salvage_log(void *volumes, uint64_t id)
{
	struct volumes *all = volumes;

	if (may_have_owner(all, id) || is_salvaged(all, id) || !write_log_is_left(all, id, 0))
		return 0;
	int r = write_log_salvage(all, id);
	if (r)
		return if_transient(r);
	LOCK_GUARD(&all->table_lock);
	r = id_set_add(&all->salvaged, id);
	id_set_sort(&all->salvaged);
	return r;
}

static int search_all(struct search *s)
{
	int r = 0;

	for (size_t i = 0; !r && i <= s->all->space->layout.other_count; i++)
		r = if_transient(staging_each_dataset(volumes_place_fd(s->all, i), salvage_log, s->all));
	for (size_t i = 0; !r && i <= s->all->space->layout.other_count; i++) {
		int place_fd = volumes_place_fd(s->all, i);
		r = search_below(s, place_fd, true);
		if (!r)
			r = search_below(s, place_fd, false);
	}
	if (s->count)
		qsort(s->blobs, s->count, sizeof *s->blobs, compare_blobs);
	return r;
}

int orphans_count(struct volumes *all)
{
	CLEANUP(search) struct search s = {.all = all};
	uint64_t bytes = 0;

	int r = search_all(&s);
	if (r)
		return r;
	for (size_t i = 0; i < s.count; i++)
		bytes += s.blobs[i].bytes;
	all->space->orphaned_bytes = bytes;
	return 0;
}

bool orphans_await_sorting(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsRequest poll = {NS_REQUEST(POLL)};

	if (!v->staging->blobs.bytes)
		return false;
	volume_fit_request(v, &poll);
	int r = ns_call(v->channel, &poll, LOST_CHECK_MS, &reply, NULL);
	return r ? r != -ENOENT : !orphans_are_sorted_out(v, reply->totals->restored_ns);
}

void orphans_label(struct volume *v)
{
	const char *name = node_dataset_name(v->dataset);

	/* If this fails, the data counts as that of every dataset. */
	(void)fsetxattr(v->staging->blobs.dir_fd, STAGING_NAME_XATTR, name, strlen(name), 0);
	for (size_t i = 0; i < v->staging->blobs.other_count; i++)
		(void)fsetxattr(v->staging->blobs.other_fds[i], STAGING_NAME_XATTR, name, strlen(name), 0);
}

struct lost_search {
	struct volume *current;
	int parent_fd;
};

static int stop_at_lost(void *search, const char *name)
{
	const struct lost_search *s = search;
	struct volumes *all = s->current->all;
	char label[DATASET_FULL_MAX + 1] = "";
	struct namespace_usage usage;
	struct err err = {0};

	CLEANUP(fd_close)
	int fd = may_have_owner(all, strtoull(name, NULL, 16)) ? -1
							       : openat(s->parent_fd, name, OPEN_DIRECTORY);
	if (fd < 0 || staging_each_name(fd, staging_stop_at_blob, NULL) != 1 ||
	    (fgetxattr(fd, STAGING_NAME_XATTR, label, sizeof label - 1) > 0 &&
	     strcmp(label, node_dataset_name(s->current->dataset)) != 0))
		return 0;
	struct dataset_channel channel =
		datasets_open_channel(all->config.datasets, strtoull(name, NULL, 16));
	int r = namespace_get_usage(&channel.base, LOST_CHECK_MS, &usage, &err);
	return r && r != -ENOENT;
}

bool orphans_have_name_of(struct volume *current)
{
	for (size_t i = 0; i <= current->all->space->layout.other_count; i++) {
		CLEANUP(fd_close)
		int fd = openat(volumes_place_fd(current->all, i), "staging", OPEN_DIRECTORY);
		if (fd >= 0 && staging_each_name(fd, stop_at_lost, &(struct lost_search){current, fd}) == 1)
			return true;
	}
	return false;
}

bool orphans_have_changed(struct volumes *all)
{
	return atomic_exchange(&all->space->orphans_changed, false);
}

uint64_t orphans_bytes(const struct volumes *all)
{
	return all ? all->space->orphaned_bytes : 0;
}

/* ---- requests. An orphan is the blobs of one lease, which are the writes to one open file in their order. ---- */

static bool belongs_to(const struct orphan_blob *b, const char *id)
{
	char own[ID_SIZE];

	(void)snprintf(own, sizeof own, "%016" PRIx64, b->id.lease);
	return strcmp(own, id) == 0;
}

static bool selects_all(const struct search *s, const char *id)
{
	return s->dataset || strcmp(id, "all") == 0;
}

static bool is_selected(const struct search *s, const struct orphan_blob *b, const char *id)
{
	return selects_all(s, id) || belongs_to(b, id);
}

/* The blob after the last one of the orphan that starts at @first. */
static const struct orphan_blob *end_of_orphan(const struct search *s, const struct orphan_blob *first)
{
	const struct orphan_blob *b = first;

	while (b < s->blobs + s->count && b->id.lease == first->id.lease)
		b++;
	return b;
}

static const struct orphan_blob *find_orphan(const struct search *s, const char *id)
{
	for (size_t i = 0; i < s->count; i++)
		if (belongs_to(&s->blobs[i], id))
			return &s->blobs[i];
	return NULL;
}

/* @ret_path, which may be NULL, gets the path in the last label, if there is one. */
static int assemble(const struct orphan_blob *first, const struct orphan_blob *end, struct assembly *a,
		    char *ret_path)
{
	struct blob_label stored;
	struct label label;

	for (const struct orphan_blob *b = first; b < end; b++) {
		if (b > first && compare_blobs(b, b - 1) == 0)
			continue;
		bool has_label = blob_read_label(&(struct staging){.dir_fd = b->dir_fd}, b->id, &stored) &&
				 label_decode(&stored, b->id, b->bytes, &label);
		int r = assembly_add(a, b->id, b->bytes, has_label ? &label : NULL);

		if (r)
			return r;
		if (has_label && ret_path)
			memcpy(ret_path, label.path, strlen(label.path) + 1);
	}
	return assembly_finish(a);
}

/* A message with all that it points to. */
struct listed_orphan {
	Larder__V1__Orphan message;
	Larder__V1__OrphanRange missing[MISSING_MAX], *pointers[MISSING_MAX];
	uint64_t layout;
	char id[ID_SIZE], path[LABEL_PATH_MAX + 1];
};

static void note_missing(struct listed_orphan *l, uint64_t from, uint64_t to)
{
	Larder__V1__Orphan *o = &l->message;

	o->missing_bytes += to - from;
	if (from == to || o->n_missing == MISSING_MAX)
		return;
	Larder__V1__OrphanRange *range = l->pointers[o->n_missing] = &l->missing[o->n_missing];

	larder__v1__orphan_range__init(range);
	range->offset = from;
	range->length = to - from;
	o->missing = l->pointers;
	o->n_missing++;
}

static int describe(const struct orphan_blob *first, const struct orphan_blob *end, struct listed_orphan *l)
{
	CLEANUP(assembly) struct assembly a = {0};
	Larder__V1__Orphan *o = &l->message;
	uint64_t at = 0;

	*l->path = '\0';
	int r = assemble(first, end, &a, l->path);
	if (r)
		return r;
	larder__v1__orphan__init(o);
	(void)snprintf(o->id = l->id, ID_SIZE, "%016" PRIx64, first->id.lease);
	for (const struct orphan_blob *b = first; b < end; b++) {
		o->bytes += b->bytes;
		o->written_ns = MAX(o->written_ns, b->written_ns);
	}
	o->written_as = (ProtobufCBinaryData){strlen(l->path), (uint8_t *)l->path};
	l->layout = a.fingerprint + a.size;
	o->file_bytes = a.size;
	o->exact = a.is_exact;
	o->unplaced_bytes = a.unplaced_bytes;
	if (a.is_exact) /* its gaps are holes, even those that the label has no room for */
		return 0;
	for (size_t i = 0; i < a.map.count; at = extent_end(&a.map.items[i++]))
		note_missing(l, at, a.map.items[i].offset);
	note_missing(l, at, a.size);
	return 0;
}

static Larder__V1__PendingReply *list(const struct search *s, const Larder__V1__PendingRequest *q)
{
	struct page {
		struct listed_orphan orphans[LISTED_MAX];
		Larder__V1__Orphan *pointers[LISTED_MAX];
	};
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct page));
	Larder__V1__PendingReply reply = LARDER__V1__PENDING_REPLY__INIT;
	struct page *page = memory;
	uint64_t from = 0, next;

	if (!page)
		return NULL;
	if (q->cursor.len == sizeof from)
		memcpy(&from, q->cursor.data, sizeof from);
	reply.orphans = page->pointers;
	for (const struct orphan_blob *b = s->blobs, *end; b < s->blobs + s->count; b = end) {
		end = end_of_orphan(s, b);
		if (b->id.lease < from || (*q->orphan && !is_selected(s, b, q->orphan)))
			continue;
		if (reply.n_orphans == LISTED_MAX) {
			next = b->id.lease;
			reply.cursor = (ProtobufCBinaryData){sizeof next, (uint8_t *)&next};
			break;
		}
		struct listed_orphan *l = &page->orphans[reply.n_orphans];

		if (describe(b, end, l) != 0)
			return NULL;
		page->pointers[reply.n_orphans++] = &l->message;
		reply.layout = *q->orphan ? l->layout : 0;
	}
	return message_copy(&reply.base);
}

static int read_extent(const struct search *s, struct extent x, uint8_t *buffer)
{
	const struct orphan_blob *b =
		bsearch(&(struct orphan_blob){.id = x.blob}, s->blobs, s->count, sizeof *b, compare_blobs);

	if (!b)
		return -ENOENT;
	while (b > s->blobs && compare_blobs(b, b - 1) == 0) /* the copy that assemble() has used */
		b--;
	return blob_read(&(struct staging){.dir_fd = b->dir_fd}, b->id, x.blob_offset, buffer, x.length,
			 true);
}

/* The data of @reply has room for VOLUME_IO_MAX bytes. */
static int read_at(const struct search *s, const struct orphan_blob *first,
		   const Larder__V1__PendingRequest *q, Larder__V1__PendingReply *reply)
{
	CLEANUP(assembly) struct assembly a = {0};
	int r = assemble(first, end_of_orphan(s, first), &a, NULL);

	reply->layout = a.fingerprint + a.size;
	if (r || q->offset >= a.size)
		return r;
	size_t i = extents_find(&a.map, q->offset);

	while (i < a.map.count && !a.map.items[i].blob.lease)
		i++;
	/* The last byte is always sent, so that a client that seeks over zeros gets the right size. */
	uint64_t next = i < a.map.count ? a.map.items[i].offset : a.size - 1;
	uint64_t from = q->skip_zeros ? MAX(q->offset, next) : q->offset,
		 to = MIN(from + VOLUME_IO_MAX, a.size);

	reply->zeros = from - q->offset;
	reply->data.len = to - from;
	memset(reply->data.data, 0, reply->data.len);
	for (; !r && i < a.map.count && a.map.items[i].offset < to; i++) {
		const struct extent x = extent_clip(a.map.items[i], from, to);

		r = x.blob.lease ? read_extent(s, x, reply->data.data + (x.offset - from)) : 0;
	}
	return r;
}

static int delete_log(struct volumes *all, uint64_t dataset, bool discards_all)
{
	if (!write_log_is_left(all, dataset, 0))
		return 0;
	return discards_all ? if_transient(write_log_discard(all, dataset)) : write_log_retire(all, dataset);
}

/* A log would bring the discarded blobs back. */
static int delete_logs(const struct search *s, const char *id)
{
	CLEANUP(id_set) struct id_set done = {};
	int r = 0;

	for (const struct orphan_blob *b = s->blobs; !r && b < s->blobs + s->count; b++) {
		if (!b->staged_by || !is_selected(s, b, id) || id_set_has(&done, b->staged_by))
			continue;
		r = delete_log(s->all, b->staged_by, selects_all(s, id));
		if (!r)
			r = id_set_add(&done, b->staged_by);
		id_set_sort(&done);
	}
	return r;
}

static int discard(const struct search *s, const char *id)
{
	int deleted = delete_logs(s, id);

	if (deleted)
		return deleted;
	for (const struct orphan_blob *b = s->blobs; b < s->blobs + s->count; b++) {
		if (!is_selected(s, b, id))
			continue;
		int r = staging_delete(b->dir_fd, blob_name_of(b->id).text, proof_of_discard());

		if (r && r != -ENOENT)
			return r;
	}
	return 0;
}

int orphans_handle(struct volumes *all, const Larder__V1__PendingRequest *q, Larder__V1__PendingReply **ret,
		   struct err *err)
{
	CLEANUP(search) struct search s = {.all = all, .dataset = strchr(q->orphan, '/') ? q->orphan : NULL};
	CLEANUP(mem_free) void *buffer = mem_alloc(VOLUME_IO_MAX);
	Larder__V1__PendingReply reply = LARDER__V1__PENDING_REPLY__INIT;
	bool names_many = selects_all(&s, q->orphan) || (q->action == ACTION(LIST) && !*q->orphan);

	int r = buffer ? search_all(&s) : -ENOMEM;
	const struct orphan_blob *first = r ? NULL : find_orphan(&s, q->orphan);
	if (!r && names_many && q->action == ACTION(READ))
		return err_set(err, -EINVAL, "--save takes the id of one orphan; larder pending lists them");
	if (!r && s.dataset && !s.count)
		return err_set(err, -ENOENT, "this node has no orphans of the dataset %.200s", s.dataset);
	if (!r && !names_many && !first)
		return err_set(err, -ENOENT, "this node has no orphan \"%.40s\"; larder pending lists them",
			       q->orphan);
	reply.data.data = buffer;
	if (first && q->action == ACTION(READ))
		r = read_at(&s, first, q, &reply);
	else if (!r && q->action == ACTION(DISCARD))
		r = discard(&s, q->orphan);
	else if (!r && q->action != ACTION(LIST))
		r = -EINVAL;
	if (q->action == ACTION(DISCARD))
		(void)orphans_count(all);
	if (!r && !(*ret = q->action == ACTION(LIST) ? list(&s, q) : message_copy(&reply.base)))
		r = -ENOMEM;
	return r ? err_set(err, r, "staged data without an owner: %s", err_text(r)) : 0;
}
