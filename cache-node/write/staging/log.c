/*
 * The write-ahead log. One flush makes the small blobs and the delegated requests of all waiting writers durable. The blobs are
 * also written to their own files, unsynced, so nothing reads the log except a recovery. A segment is deleted once those files
 * are synced and the masters have its requests.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

#include "cache-node/write/staging/log_format.h"
#include "cache-node/write/staging/private.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/message.h"

#define SEGMENTS_MAX  512u
#define ROOM_MIN      (UINT64_C(16) * LOG_SEGMENT_BYTES) /* less is left to blobs */
#define CHECKPOINT_NS (2 * NS_PER_S)                     /* the age of a segment that causes one */

struct segment {
	uint64_t generation; /* its name */
	int64_t written_ns;
	bool is_suspect;  /* the files of its blobs may differ from what the kernel shows of them */
	bool lacks_blobs; /* one of those files could not be written at the start */
};

/* A position is LOG_SEGMENT_BYTES times the number of a segment, plus an offset. */
struct write_log {
	atomic_bool has_segments;
	atomic_int spare_fd;     /* the next segment, which has no name yet; or -1 */
	atomic_bool lacks_spare; /* a segment was begun since the last one was asked for */
	pthread_mutex_t lock;    /* a leaf, held while appending; guards the rest */
	pthread_cond_t sync_ended;
	struct segment *segments; /* owned; the oldest first */
	size_t count;
	uint64_t first;       /* the number of segments[0]; not 0 */
	int fd;               /* of the last segment, while that takes records; else -1 */
	uint64_t end, synced; /* positions */
	uint64_t failed;      /* what lies before this one may be lost */
	bool is_syncing;
	struct list pins;
};

struct segment_name {
	char text[32];
};

static struct segment_name name_of(uint64_t generation)
{
	struct segment_name n;

	(void)snprintf(n.text, sizeof n.text, STAGING_LOG_PREFIX "%016" PRIx64, generation);
	return n;
}

static bool parse_name(const char *name, uint64_t *ret_generation)
{
	const char *number = text_after(name, STAGING_LOG_PREFIX);

	*ret_generation = number ? strtoull(number, NULL, 16) : 0;
	return number && strcmp(name, name_of(*ret_generation).text) == 0;
}

static uint64_t end_of_segments(const struct write_log *l)
{
	return (l->first + l->count) * LOG_SEGMENT_BYTES;
}

static int add_segment(struct volume *v, struct segment s)
{
	struct write_log *l = v->staging->log;
	struct segment *more = mem_resize(l->segments, l->count + 1, sizeof s);

	if (!more)
		return -ENOMEM;
	l->segments = more;
	size_t at = l->count++;
	for (; at && more[at - 1].generation > s.generation; at--)
		more[at] = more[at - 1];
	more[at] = s;
	l->has_segments = true;
	staging_charge(volume_blobs(v), 0, LOG_SEGMENT_BYTES);
	return 0;
}

/* ---- writing ---- */

/* A later sync of the same file would report success without the lost pages, so the segment takes nothing more. */
static int fail(struct volume *v, int error)
{
	struct write_log *l = v->staging->log;

	l->failed = l->end = end_of_segments(l);
	(void)volume_fail(v, "cannot write the log of staged data", err_text(error));
	return staging_note_result(volume_blobs(v), 0, error);
}

/* Syncs, or waits for the thread that does. Releases the lock meanwhile. A block is never written again after its sync. */
static void advance_sync(struct volume *v)
{
	struct write_log *l = v->staging->log;

	if (l->is_syncing) {
		(void)pthread_cond_wait(&l->sync_ended, &l->lock);
		return;
	}
	uint64_t end = l->end = log_next_block(l->end);
	l->is_syncing = true;
	(void)pthread_mutex_unlock(&l->lock);
	int r = fdatasync(l->fd) != 0 ? -errno : 0;
	(void)pthread_mutex_lock(&l->lock);
	if (r)
		(void)fail(v, r);
	l->synced = end;
	l->is_syncing = false;
	(void)pthread_cond_broadcast(&l->sync_ended);
}

/* With its blocks written once, a later sync has no metadata to flush. Small writes keep the kernel's pages small. */
static int fill_with_zeros(int fd)
{
	static const uint8_t zeros[LOG_BLOCK_BYTES];
	int r = 0;

	for (uint32_t at = 0; !r && at < LOG_SEGMENT_BYTES; at += sizeof zeros)
		r = fd_pwrite_full(fd, zeros, sizeof zeros, at);
	return r ? r : fdatasync(fd) != 0 ? -errno : 0;
}

static int begin_segment(struct volume *v)
{
	struct write_log *l = v->staging->log;
	uint64_t generation =
		MAX((uint64_t)clock_wall_ns(), l->count ? l->segments[l->count - 1].generation + 1 : 0);
	const struct segment_name name = name_of(generation);

	if (l->count >= SEGMENTS_MAX || staging_room(volume_blobs(v)) < ROOM_MIN ||
	    staging_room_on_disk(volume_blobs(v), 0) < ROOM_MIN)
		return -ENOSPC;
	CLEANUP(fd_close) int fd = spares_link(atomic_exchange(&l->spare_fd, -1), v->records_fd, name.text);
	bool is_filled = fd >= 0;
	l->lacks_spare = true;
	if (!is_filled)
		fd = openat(v->records_fd, name.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return -errno;
	if (l->fd >= 0) /* the next segment can use its memory */
		(void)posix_fadvise(l->fd, 0, 0, POSIX_FADV_DONTNEED);
	int r = is_filled ? 0 : fill_with_zeros(fd);
	if (!r && (fsync(fd) != 0 || fsync(v->records_fd) != 0))
		r = -errno;
	if (r || (r = add_segment(v, (struct segment){.generation = generation})) != 0) {
		(void)staging_delete(v->records_fd, name.text, proof_of_draft());
		return r;
	}
	(void)fd_close(l->fd);
	l->fd = fd_take(&fd);
	l->synced = l->end = end_of_segments(l) - LOG_SEGMENT_BYTES;
	return 0;
}

int write_log_append(struct volume *v, struct slice record, struct log_range *range)
{
	struct write_log *l = v->staging->log;
	uint8_t head[LOG_HEAD_BYTES];
	size_t len = sizeof head + record.len;
	int r = 0;

	CHECK(len <= LOG_SEGMENT_BYTES);
	if (atomic_exchange(&l->lacks_spare, false) || spares_are_low(volume_blobs(v)))
		job_run_now(v, JOB_MAKE_SPARES);
	LOCK_GUARD(&l->lock);
	while (!r && l->end + len > end_of_segments(l)) {
		if (l->synced < l->end)
			advance_sync(v);
		else
			r = begin_segment(v);
	}
	if (r)
		return r;

	struct segment *last = &l->segments[l->count - 1];
	log_encode_head(last->generation, record, head);
	ssize_t n = pwritev(l->fd,
			    (struct iovec[]){{head, sizeof head}, {(void *)(uintptr_t)record.p, record.len}},
			    2, (off_t)(l->end % LOG_SEGMENT_BYTES));
	if (n != (ssize_t)len)
		return fail(v, n < 0 ? -errno : -EIO);
	last->written_ns = clock_mono_ns();
	range->start = range->start ? range->start : l->end;
	range->end = l->end += len;
	return 0;
}

int write_log_sync(struct volume *v, struct log_range range)
{
	struct write_log *l = v->staging->log;

	LOCK_GUARD(&l->lock);
	while (l->synced < range.end)
		advance_sync(v);
	return range.end && range.start < l->failed ? -EIO : 0;
}

void write_log_pin(struct volume *v, struct log_pin *pin, bool from_start)
{
	struct write_log *l = v->staging->log;

	LOCK_GUARD(&l->lock);
	pin->segment = from_start ? l->first : l->end / LOG_SEGMENT_BYTES;
	list_push_back(&l->pins, &pin->link);
}

void write_log_unpin(struct volume *v, struct log_pin *pin)
{
	LOCK_GUARD(&v->staging->log->lock);
	list_remove(&pin->link);
}

/* ---- reading ---- */

static bool get_segment(struct write_log *l, uint64_t number, struct segment *ret)
{
	LOCK_GUARD(&l->lock);
	if (number - l->first >= l->count)
		return false;
	*ret = l->segments[number - l->first];
	return true;
}

int write_log_decode(struct slice bytes, log_visit_fn *visit, void *ctx)
{
	NsLogRecord *record = log_decode_record(bytes);

	if (!record)
		return -EBADMSG;
	int r = visit(ctx, record, bytes);
	(void)message_free(&record->base);
	return r;
}

/* It visits NULL for a segment that someone has removed. */
static int visit_segment(struct slice bytes, uint64_t generation, log_visit_fn *visit, void *ctx)
{
	struct slice record;
	int r = bytes.p ? 0 : visit(ctx, NULL, bytes);

	for (size_t offset = 0; !r && log_next_record(generation, bytes, &offset, &record);)
		r = write_log_decode(record, visit, ctx);
	return r;
}

static int fail_to_read(struct volume *v, uint64_t generation, int error)
{
	struct err err = {0};

	(void)err_set(&err, error,
		      "staging/%016" PRIx64
		      "/%s: %s. If that lasts, moving the file away gives up its changes",
		      v->channel->dataset, name_of(generation).text, err_text(error));
	(void)volume_fail(v, "cannot read the log of staged data", err.text);
	return error;
}

static int read_segment(struct volume *v, const struct segment *s, log_visit_fn *visit, void *ctx)
{
	CLEANUP(free_str) char *bytes = NULL;
	size_t len = 0;
	int r = fd_read_file(v->records_fd, name_of(s->generation).text, LOG_SEGMENT_BYTES, &bytes, &len);

	return r && r != -ENOENT ? fail_to_read(v, s->generation, r)
				 : visit_segment((struct slice){bytes, len}, s->generation, visit, ctx);
}

int write_log_each(struct volume *v, const struct log_pin *from, log_visit_fn *visit, void *ctx)
{
	struct segment s;
	int r = 0;

	for (uint64_t number = from->segment; !r && get_segment(v->staging->log, number, &s); number++)
		r = read_segment(v, &s, visit, ctx);
	return r;
}

static int write_blob_file(struct staging *s, const NsLogRecord *record, bool replaces)
{
	const struct blob_id id = {record->blob->lease, record->blob->sequence};
	struct blob_label label;

	label.len = record->label.len <= BLOB_LABEL_MAX ? (uint32_t)record->label.len : 0;
	if (label.len)
		memcpy(label.bytes, record->label.data, label.len);
	return blob_put(s, id, record->data.data, record->blob->size, &label, replaces);
}

static int put_blob(struct volume *v, const NsLogRecord *record, bool replaces)
{
	if (!record || !record->blob) /* repair and scrubbing find the blobs of a missing segment */
		return 0;
	int r = write_blob_file(volume_blobs(v), record, replaces);

	collect_watch(v, (struct blob_id){record->blob->lease, record->blob->sequence});
	job_request(v, JOB_COLLECT);
	return r;
}

int write_log_put_blob(struct volume *v, const NsLogRecord *record)
{
	v->staging->doubled_ns = clock_mono_ns();
	return record->data.len > staging_room(volume_blobs(v)) ? -ENOSPC : put_blob(v, record, false);
}

int write_log_restore_blob(struct volume *v, const NsLogRecord *record)
{
	return put_blob(v, record, false);
}

struct adoption {
	struct volume *volume;
	struct segment segment;
};

/* A full disk must not keep the volume from opening. The checkpoint tries again. */
static int restore_blob(void *adoption, const NsLogRecord *record, UNUSED struct slice bytes)
{
	struct adoption *a = adoption;

	a->segment.lacks_blobs |= put_blob(a->volume, record, false) != 0;
	return 0;
}

bool write_log_lacks_blobs(struct volume *v)
{
	struct write_log *l = v->staging->log;

	LOCK_GUARD(&l->lock);
	for (size_t i = 0; i < l->count; i++)
		if (l->segments[i].lacks_blobs)
			return true;
	return false;
}

static int rewrite_blob(void *volume, const NsLogRecord *record, UNUSED struct slice bytes)
{
	return put_blob(volume, record, true);
}

static int unpack_blob(void *staging, const NsLogRecord *record, UNUSED struct slice bytes)
{
	return record && record->blob ? write_blob_file(staging, record, false) : 0;
}

int write_log_unpack_segment(void *staging, const char *name)
{
	const struct staging *s = staging;
	CLEANUP(free_str) char *bytes = NULL;
	uint64_t generation;
	size_t len = 0;

	if (!parse_name(name, &generation))
		return 0;
	int r = fd_read_file(s->dir_fd, name, LOG_SEGMENT_BYTES, &bytes, &len);

	return r ? r : visit_segment((struct slice){bytes, len}, generation, unpack_blob, staging);
}

/* ---- checkpoints ---- */

/* How many of the oldest segments can go now. An idle last one is closed for that. */
static size_t count_retiring(struct volume *v)
{
	struct write_log *l = v->staging->log;
	int64_t old_ns = clock_mono_ns() - CHECKPOINT_NS;

	LOCK_GUARD(&l->lock);
	size_t count = l->count;
	list_for_each (at, &l->pins)
		count = MIN(count, LIST_ENTRY(at, struct log_pin, link)->segment - l->first);
	if (!count || (l->segments->written_ns > old_ns && l->count < SEGMENTS_MAX / 2))
		return 0;
	if (count < l->count || l->fd < 0)
		return count;
	if (l->segments[count - 1].written_ns > old_ns)
		return count - 1;
	if (l->synced < l->end) {
		advance_sync(v);
		return count - 1;
	}
	l->fd = fd_close(l->fd);
	l->synced = l->end = end_of_segments(l);
	return count;
}

/* A failure is reported only once, and may concern the blobs of any segment. */
static int sync_blobs(struct volume *v)
{
	struct write_log *l = v->staging->log;
	int r = 0;

	for (size_t place = 0; place <= volume_blobs(v)->other_count; place++) {
		int fd = staging_place_fd(volume_blobs(v), place);
		if (volume_blobs(v)->place_bytes[place] && (syncfs(fd) != 0 || fsync(fd) != 0))
			r = staging_note_result(volume_blobs(v), place, -errno);
	}
	LOCK_GUARD(&l->lock);
	for (size_t i = 0; r && i < l->count; i++)
		l->segments[i].is_suspect = true;
	return r;
}

static int delete_oldest(struct volume *v, struct proof proof)
{
	struct write_log *l = v->staging->log;
	struct segment s;

	CHECK(get_segment(l, l->first, &s));
	int r = staging_delete(v->records_fd, name_of(s.generation).text, proof);
	if (r && r != -ENOENT)
		return r;

	staging_charge(volume_blobs(v), 0, -(uint64_t)LOG_SEGMENT_BYTES);
	room_note_progress(v);
	LOCK_GUARD(&l->lock);
	memmove(l->segments, l->segments + 1, --l->count * sizeof s);
	l->first++;
	l->has_segments = l->count != 0;
	return 0;
}

int write_log_checkpoint(struct volume *v)
{
	struct write_log *l = v->staging->log;
	size_t count = count_retiring(v);
	struct segment s;
	int written = 0;

	for (size_t i = 0; !written && i < count && get_segment(l, l->first + i, &s); i++)
		written = s.is_suspect ? read_segment(v, &s, rewrite_blob, v) : 0;
	int synced = !written && count ? sync_blobs(v) : 0, r = written ? written : synced;

	while (!r && count-- && !v->stopping) /* a volume that stops gives up its pins */
		r = delete_oldest(v, proof_of_checkpoint(written, synced));
	if (!l->has_segments) {
		spares_drop(volume_blobs(v));
		(void)fd_close(atomic_exchange(&l->spare_fd, -1));
	}
	return r ? volume_fail(v, "cannot sync staged data, so its log is kept", err_text(r)) : 0;
}

bool write_log_has_segments(const struct volume *v)
{
	return v->staging->log->has_segments;
}

int write_log_make_spares(struct volume *v)
{
	struct write_log *l = v->staging->log;

	if (!l->has_segments)
		return 0;
	spares_fill(volume_blobs(v));
	CLEANUP(fd_close)
	int fd = l->spare_fd < 0 ? openat(v->records_fd, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600) : -1;
	if (fd >= 0 && fill_with_zeros(fd) == 0)
		l->spare_fd = fd_take(&fd);
	return 0;
}

/* ---- opening ---- */

/* A killed worker may have left records unsynced, on which its successor is about to rely. */
static int adopt_segment(void *volume, const char *name)
{
	struct volume *v = volume;
	struct adoption a = {v, {.is_suspect = true}};

	if (!parse_name(name, &a.segment.generation))
		return 0;
	CLEANUP(fd_close) int fd = openat(v->records_fd, name, O_RDONLY | O_CLOEXEC);
	int r = fd < 0 || fdatasync(fd) != 0 ? fail_to_read(v, a.segment.generation, -errno)
					     : read_segment(v, &a.segment, restore_blob, &a);
	return r ? r : add_segment(v, a.segment);
}

int write_log_open(struct volume *v)
{
	struct write_log *l = v->staging->log = mem_alloc(sizeof *l);

	if (!l)
		return -ENOMEM;
	*l = (struct write_log){.lock = PTHREAD_MUTEX_INITIALIZER,
				.sync_ended = PTHREAD_COND_INITIALIZER,
				.first = 1,
				.spare_fd = -1,
				.fd = -1};
	list_init(&l->pins);
	int r = staging_each_name(v->records_fd, adopt_segment, v);
	l->synced = l->end = end_of_segments(l);
	return r;
}

void write_log_free(struct write_log *l)
{
	if (!l)
		return;
	(void)fd_close(l->fd);
	(void)fd_close(l->spare_fd);
	(void)mem_free(l->segments);
	(void)mem_free(l);
}
