/*
 * Two maps in memory lie over the database: the records that were written, and the database's records that those replace or that
 * were deleted. The second keeps their old values, so each total is the database's plus the first map's minus the second's.
 * A record that is deleted before the next checkpoint, like most leases, never reaches the disk.
 */
#include "metadata/store/store.h"

#include <errno.h>
#include <stdio.h>

#include "common/base/mem.h"
#include "metadata/store/key.h"
#include "metadata/store/reader.h"
#include "metadata/store/tails.h"

#define GAPS_MAX 32u

/* A range in which all records of the database are deleted or replaced. Queues are consumed from their front, so without it each
 * scan would pass all earlier deletions again. */
struct gap {
	struct bound from, end;
	uint64_t used; /* store.gap_clock at its last use */
};

struct overlay {
	struct kv *written, *hidden;
};

struct overlay_view {
	struct kv_view *written, *hidden;
};

struct store {
	struct kv *kv; /* forwards to this store */
	struct overlay overlay;
	struct kv_view
		*was_hidden;      /* .overlay.hidden at store_begin(); NULL outside, and without a database */
	bool has_hidden;          /* the open transaction has added to .overlay.hidden */
	struct db_snapshot *base; /* owned; NULL: none */
	struct db_reader *reader;
	int error;
	struct gap gaps[GAPS_MAX];
	uint32_t gap_count;
	uint64_t gap_clock;
	struct tails tails; /* of .base */
};

struct store_view {
	struct overlay_view overlay;
	struct db_snapshot *base; /* owned; NULL: none */

	struct db_cursor *cursor;
	struct bound from, end; /* of the records that store_view_next() has not returned */
	struct kv_totals seen;

	struct db_snapshot *checkpoint; /* owned */
	struct overlay replaced;        /* by store_adopt(); owned */
};

static void overlay_done(struct overlay *o)
{
	o->written = kv_free(o->written);
	o->hidden = kv_free(o->hidden);
}

static int overlay_init(struct overlay *o)
{
	if (kv_new(&o->written) == 0 && kv_new(&o->hidden) == 0)
		return 0;
	overlay_done(o);
	return -ENOMEM;
}

static void overlay_view_done(struct overlay_view *v)
{
	v->written = kv_view_free(v->written);
	v->hidden = kv_view_free(v->hidden);
}

static int overlay_view_init(struct overlay_view *v, const struct overlay *o)
{
	if (kv_view_new(o->written, &v->written) == 0 && kv_view_new(o->hidden, &v->hidden) == 0)
		return 0;
	overlay_view_done(v);
	return -ENOMEM;
}

static bool contains(const struct kv_view *v, struct slice key)
{
	struct slice value;

	return kv_get(v, key, &value) == 0;
}

static struct kv_totals sum_up(const struct db_snapshot *base, const struct kv_view *written,
			       const struct kv_view *hidden)
{
	const struct kv_totals b = base ? db_totals(base) : (struct kv_totals){0}, w = kv_totals(written),
			       h = kv_totals(hidden);

	return (struct kv_totals){b.count + w.count - h.count, b.bytes + w.bytes - h.bytes,
				  b.checksum + w.checksum - h.checksum};
}

/* ---- struct kv_backend ---- */

/* Keeps @r if it is an error. */
static int checked(struct store *s, int r)
{
	if (r && r != -ENOENT)
		s->error = r;
	return r;
}

/* Passes on @r, the result of a search of the database at @key, and learns from a miss where that table ends. */
static int note_search(struct store *s, struct slice key, int r)
{
	const struct slice from = r == -ENOENT ? tails_note_miss(&s->tails, key) : (struct slice){0};

	if (!from.len)
		return checked(s, r);
	struct kv_record next;
	struct bound end;
	bool is_slow = false;
	bound_set_end(&end, (struct slice){from.p, TAIL_PREFIX_BYTES});
	int rest = db_reader_seek(s->reader, from, bound_slice(&end), &next, &is_slow);
	if (rest == -ENOENT)
		tails_add(&s->tails, from);
	return rest && rest != -EINPROGRESS ? checked(s, rest) : r;
}

/* Finds a record of the database that is still current. */
static int get_from_base(struct store *s, struct slice key, struct kv_record *ret)
{
	if (!s->base || tails_cover(&s->tails, key) || contains(kv_now(s->overlay.hidden), key))
		return -ENOENT;
	return note_search(s, key, db_reader_get(s->reader, key, ret));
}

/* 0; -ENOENT: the database has no such record, or it is hidden already; or an error. */
static int hide(struct store *s, struct slice key)
{
	struct kv_record old;
	int r = get_from_base(s, key, &old);

	s->has_hidden |= !r;
	return r ? r : checked(s, kv_put(s->overlay.hidden, key, old.value));
}

static int op_put(void *store, struct slice key, struct slice value)
{
	struct store *s = store;

	if (!s->error && s->base && !contains(kv_now(s->overlay.written), key))
		(void)hide(s, key);
	return s->error ? s->error : checked(s, kv_put(s->overlay.written, key, value));
}

static int op_delete(void *store, struct slice key)
{
	struct store *s = store;
	int r = s->error ? s->error : checked(s, kv_delete(s->overlay.written, key));

	return r == -ENOENT ? hide(s, key) : r;
}

static void op_abort(void *store)
{
	struct store *s = store;

	kv_abort(s->overlay.written);
	kv_abort(s->overlay.hidden);
	s->has_hidden = false;
}

static int op_commit(void *store)
{
	struct store *s = store;

	if (s->error)
		op_abort(s);
	CHECK(kv_commit(s->overlay.written) == 0 && kv_commit(s->overlay.hidden) == 0);
	s->has_hidden = false;
	return s->error;
}

static int op_get(void *store, struct slice key, struct slice *ret)
{
	struct store *s = store;
	struct kv_record found;
	int r = s->error ? s->error : kv_get(kv_now(s->overlay.written), key, ret);

	if (r != -ENOENT)
		return r;
	r = get_from_base(s, key, &found);
	if (!r)
		*ret = found.value;
	return r;
}

static struct gap *find_gap(struct store *s, struct slice key)
{
	for (struct gap *g = s->gaps; g < s->gaps + s->gap_count; g++)
		if (slice_compare(bound_slice(&g->from), key) <= 0 &&
		    slice_compare(key, bound_slice(&g->end)) <= 0)
			return g;
	return NULL;
}

/* Takes the place of the least recently used gap if there is no room. */
static struct gap *add_gap(struct store *s, struct slice from)
{
	struct gap *g = s->gaps;

	for (struct gap *other = s->gaps; other < s->gaps + s->gap_count; other++)
		g = other->used < g->used ? other : g;
	if (s->gap_count < GAPS_MAX)
		g = &s->gaps[s->gap_count++];
	bound_set(&g->from, from, false);
	return g;
}

/* Whether no abort or store_end() can bring back @key, which is hidden. */
static bool stays_hidden(const struct store *s, struct slice key)
{
	return s->was_hidden ? contains(s->was_hidden, key) : !s->has_hidden;
}

/* Finds the first record of the database in the range that is still current. */
static int seek_in_base(struct store *s, struct slice from, struct slice end, struct kv_record *ret)
{
	struct gap *gap = find_gap(s, from);
	struct slice gap_end = gap ? bound_slice(&gap->end) : from;
	struct bound at;
	bool is_costly = false, extends = true;
	int r;

	bound_set(&at, gap_end, false);
	while ((r = db_reader_seek(s->reader, bound_slice(&at), end, ret, &is_costly)) == 0) {
		gap_end = extends ? ret->key : gap_end;
		if (!contains(kv_now(s->overlay.hidden), ret->key))
			break;
		is_costly = true;
		extends = extends && stays_hidden(s, ret->key);
		bound_set(&at, ret->key, true);
	}
	if (r == -ENOENT && extends && slice_compare(end, gap_end) > 0)
		gap_end = end;
	if (!gap && is_costly && slice_compare(gap_end, from) > 0)
		gap = add_gap(s, from);
	if (gap) {
		bound_set(&gap->end, gap_end, false);
		gap->used = ++s->gap_clock;
	}
	return is_costly ? checked(s, r) : note_search(s, from, r);
}

static int op_next_within(void *store, struct slice from, size_t prefix_len, bool after,
			  struct kv_record *ret)
{
	struct store *s = store;
	struct kv_record written, stored;

	if (s->error || !s->base || (prefix_len >= TAIL_PREFIX_BYTES && tails_cover(&s->tails, from)))
		return s->error ? s->error
				: kv_next_within(kv_now(s->overlay.written), from, prefix_len, after, ret);
	struct bound first, end;
	bound_set(&first, from, after);
	bound_set_end(&end, (struct slice){from.p, prefix_len});
	int r = seek_in_base(s, bound_slice(&first), bound_slice(&end), &stored);
	if (s->error)
		return s->error;
	if (kv_next_within(kv_now(s->overlay.written), from, prefix_len, after, &written) == 0 &&
	    (r || slice_compare(written.key, stored.key) < 0)) {
		*ret = written;
		return 0;
	}
	if (!r)
		*ret = stored;
	return r;
}

static struct kv_totals op_totals(const void *store)
{
	const struct store *s = store;

	return sum_up(s->base, kv_now(s->overlay.written), kv_now(s->overlay.hidden));
}

static int op_error(const void *store)
{
	const struct store *s = store;

	return s->error;
}

static const struct kv_backend backend = {op_put, op_delete,      op_commit, op_abort,
					  op_get, op_next_within, op_totals, op_error};

/* ---- the store ---- */

int store_new(struct db_snapshot *base, struct store **ret)
{
	CLEANUP(store_free) struct store *s = mem_calloc(1, sizeof *s);

	if (!s || overlay_init(&s->overlay) != 0 || kv_new_with_backend(&backend, s, &s->kv) != 0)
		return -ENOMEM;
	s->reader = db_reader_new();
	if (!s->reader)
		return -ENOMEM;
	s->base = db_ref(base);
	db_reader_set_snapshot(s->reader, base);
	*ret = TAKE(s);
	return 0;
}

struct store *store_free(struct store *s)
{
	if (!s)
		return NULL;
	(void)kv_free(s->kv);
	(void)db_reader_free(s->reader);
	(void)kv_view_free(s->was_hidden);
	overlay_done(&s->overlay);
	(void)db_unref(s->base);
	return mem_free(s);
}

struct kv *store_kv(const struct store *s)
{
	return s->kv;
}

void store_set_budget(struct store *s, int64_t ns)
{
	db_reader_set_budget(s->reader, ns);
}

void store_release(struct store *s)
{
	db_reader_release(s->reader);
	if (s->error == -EINPROGRESS)
		s->error = 0;
}

int store_begin(struct store *s)
{
	int r = s->base ? kv_view_new(s->overlay.hidden, &s->was_hidden) : 0;

	if (s->was_hidden)
		kv_begin_group(s->overlay.written);
	return r;
}

void store_end(struct store *s, bool keep)
{
	if (!s->was_hidden)
		return;
	kv_end_group(s->overlay.written, keep);
	if (!keep) {
		kv_revert(s->overlay.hidden, s->was_hidden);
		s->has_hidden = false;
	}
	s->was_hidden = kv_view_free(s->was_hidden);
}

struct db_snapshot *store_base(const struct store *s)
{
	return s->base;
}

uint64_t store_pending_bytes(const struct store *s)
{
	return kv_bytes(kv_now(s->overlay.written)) + kv_bytes(kv_now(s->overlay.hidden));
}

int store_failure(const struct store *s, struct err *err)
{
	int r = s->base ? db_failure(s->base, err) : 0;

	if (r || !s->error || s->error == -EINPROGRESS)
		return r;
	return err_set(err, s->error, "metadata store: %s", err_text(s->error));
}

/* ---- views ---- */

int store_view_new(struct store *s, struct store_view **ret)
{
	struct store_view *v = mem_calloc(1, sizeof *v);

	if (!v || overlay_view_init(&v->overlay, &s->overlay) != 0) {
		(void)mem_free(v);
		return -ENOMEM;
	}
	v->base = db_ref(s->base);
	bound_set_end(&v->end, (struct slice){0});
	*ret = v;
	return 0;
}

struct store_view *store_view_free(struct store_view *v)
{
	if (!v)
		return NULL;
	overlay_view_done(&v->overlay);
	overlay_done(&v->replaced);
	(void)db_cursor_free(v->cursor);
	(void)db_unref(v->checkpoint);
	(void)db_unref(v->base);
	return mem_free(v);
}

struct kv_totals store_view_totals(const struct store_view *v)
{
	return sum_up(v->base, v->overlay.written, v->overlay.hidden);
}

static int end_of_view(const struct store_view *v)
{
	const struct kv_totals expected = store_view_totals(v);

	if (!v->base || (v->seen.count == expected.count && v->seen.checksum == expected.checksum))
		return -ENOENT;
	return db_fail(v->base, -ERR_CORRUPT, "metadata store: the records do not match their checksum");
}

int store_view_next(struct store_view *v, struct kv_record *ret)
{
	struct kv_record written;

	if (v->base && !v->cursor && !(v->cursor = db_cursor_new(v->base, DB_BULK)))
		return -ENOMEM;
	bool has_written = kv_next(v->overlay.written, bound_slice(&v->from), false, &written) == 0;
	for (;;) {
		int r = v->base ? db_seek(v->cursor, bound_slice(&v->from), bound_slice(&v->end), ret)
				: -ENOENT;
		if (r && (r != -ENOENT || !has_written))
			return r == -ENOENT ? end_of_view(v) : r;
		bool is_written = has_written && (r || slice_compare(written.key, ret->key) <= 0);
		if (is_written)
			*ret = written;
		bound_set(&v->from, ret->key, true);
		if (is_written || !contains(v->overlay.hidden, ret->key))
			break;
	}
	kv_totals_add(&v->seen, ret);
	return 0;
}

/* ---- checkpoints ---- */

/* Adds the written records to @b, and a deletion for each other hidden one. */
static int add_changes(const struct overlay_view *v, struct db_batch *b, struct err *err)
{
	struct kv_record written, hidden;
	bool has_written = kv_next(v->written, (struct slice){"", 0}, false, &written) == 0,
	     has_hidden = kv_next(v->hidden, (struct slice){"", 0}, false, &hidden) == 0;
	int r = 0;

	while (!r && (has_written || has_hidden)) {
		int order = !has_hidden ? -1 : !has_written ? 1 : slice_compare(written.key, hidden.key);
		r = order <= 0 ? db_batch_add(b, written.key, &written.value, err)
			       : db_batch_add(b, hidden.key, NULL, err);
		if (order <= 0)
			has_written = kv_next(v->written, written.key, true, &written) == 0;
		if (order >= 0)
			has_hidden = kv_next(v->hidden, hidden.key, true, &hidden) == 0;
	}
	return r;
}

int store_checkpoint(struct store_view *v, int parent_fd, struct slice label,
		     char ret_name[DATABASE_NAME_BYTES], struct err *err)
{
	CLEANUP(db_unref) struct db_snapshot *base = db_ref(v->base);
	CLEANUP(db_batch_free) struct db_batch *b = NULL;
	int r = base ? 0 : db_create(parent_fd, &base, err);

	if (!r)
		r = db_batch_new(base, &b, err);
	if (!r)
		r = add_changes(&v->overlay, b, err);
	if (!r)
		r = db_batch_commit(b, store_view_totals(v), label, &v->checkpoint, err);
	if (!r)
		(void)snprintf(ret_name, DATABASE_NAME_BYTES, "%s", db_name(base));
	return r;
}

/* The overlay over the new checkpoint: the changes since its view was taken. */
struct rebase {
	struct overlay overlay;
	bool failed;
};

static bool carry_written(void *arg, const struct kv_record *was, const struct kv_record *is)
{
	struct rebase *r = arg;

	r->failed = (was && kv_put(r->overlay.hidden, was->key, was->value) != 0) ||
		    (is && kv_put(r->overlay.written, is->key, is->value) != 0);
	return !r->failed;
}

/* Hidden records are only ever added. One that the view did not hide is unchanged in the checkpoint. */
static bool carry_hidden(void *arg, const struct kv_record *was, const struct kv_record *is)
{
	struct rebase *r = arg;

	CHECK(!was);
	r->failed = kv_put(r->overlay.hidden, is->key, is->value) != 0;
	return !r->failed;
}

int store_adopt(struct store *s, struct store_view *v)
{
	struct rebase r = {0};

	CHECK(v->checkpoint && v->base == s->base && !s->was_hidden);
	r.failed = overlay_init(&r.overlay) != 0;
	if (!r.failed)
		kv_diff(v->overlay.written, kv_now(s->overlay.written), (struct slice){0}, carry_written, &r);
	if (!r.failed)
		kv_diff(v->overlay.hidden, kv_now(s->overlay.hidden), (struct slice){0}, carry_hidden, &r);
	if (r.failed || kv_commit(r.overlay.written) != 0 || kv_commit(r.overlay.hidden) != 0) {
		overlay_done(&r.overlay);
		return checked(s, -ENOMEM);
	}
	v->replaced = s->overlay;
	s->overlay = r.overlay;
	db_reader_set_snapshot(s->reader, v->checkpoint);
	(void)db_unref(s->base);
	s->base = TAKE(v->checkpoint);
	s->gap_count = 0;
	s->tails = (struct tails){0};
	return 0;
}
