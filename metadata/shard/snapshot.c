#include "metadata/shard/snapshot.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/store/key.h"

#define MAGIC            0x5247444cu /* "LDGR" */
#define HEADER_BYTES     32u
#define LENGTHS_BYTES    6u                    /* before each record */
#define CHECKPOINT_BYTES (UINT64_C(8) << 20)   /* of changes in memory, which a restart has to apply again */
#define BATCH_BYTES      (UINT64_C(256) << 20) /* that a loader writes as one table */
#define LABEL_MAX        512u

/* The first format that uses a store. Format 1 stays in memory, because its raise reads every pending file in one entry. */
#define STORE_FORMAT 2u

/* ---- saving: a view is its own saver ---- */

enum { PART_HEAD, PART_KEY, PART_VALUE, PARTS };

struct saver {
	struct store_view *records;
	int status; /* of the last read; -ENOENT at the end */
	uint8_t head[HEADER_BYTES];
	struct slice unread[PARTS];
};

int shard_view(void *state, void **ret)
{
	const struct shard_state *s = state;
	struct saver *v = mem_calloc(1, sizeof *v);

	if (!v || store_view_new(s->store, &v->records) != 0) {
		(void)mem_free(v);
		return -ENOMEM;
	}
	put_le32(v->head, MAGIC);
	put_le32(v->head + 4, s->format);
	put_le64(v->head + 8, s->index);
	put_le64(v->head + 16, (uint64_t)s->time_ns);
	put_le64(v->head + 24, store_view_totals(v->records).count);
	v->unread[PART_HEAD] = (struct slice){v->head, HEADER_BYTES};
	*ret = v;
	return 0;
}

void *shard_view_free(void *view)
{
	struct saver *v = view;

	if (v)
		(void)store_view_free(v->records);
	return mem_free(v);
}

int shard_saver_new(void *view, void **ret)
{
	*ret = view;
	return 0;
}

void *shard_saver_free(void *saver)
{
	return shard_view_free(saver);
}

static bool next_record(struct saver *v)
{
	struct kv_record record;

	if (v->status || (v->status = store_view_next(v->records, &record)) != 0)
		return false;
	put_le16(v->head, (uint16_t)record.key.len);
	put_le32(v->head + 2, (uint32_t)record.value.len);
	v->unread[PART_HEAD] = (struct slice){v->head, LENGTHS_BYTES};
	v->unread[PART_KEY] = record.key;
	v->unread[PART_VALUE] = record.value;
	return true;
}

/* Moves up to @room bytes off the front of @from, and returns how many. */
static size_t consume(struct slice *from, uint8_t *out, size_t room)
{
	size_t len = MIN(from->len, room);

	if (len) {
		memcpy(out, from->p, len);
		*from = (struct slice){(const uint8_t *)from->p + len, from->len - len};
	}
	return len;
}

size_t shard_saver_read(void *saver, void *out, size_t room)
{
	struct saver *v = saver;
	size_t len = 0;

	do {
		for (size_t i = 0; i < PARTS; i++)
			len += consume(&v->unread[i], (uint8_t *)out + len, room - len);
	} while (len < room && next_record(v));
	return len;
}

int shard_saver_error(const void *saver)
{
	const struct saver *v = saver;

	return v->status == -ENOENT ? 0 : v->status;
}

/* ---- loading ---- */

struct loader {
	struct shard_state *state;
	bool discards;
	int dir_fd;                     /* for a new store; -1: the records stay in memory */
	struct db_snapshot *base;       /* of that store */
	struct shard_verifier verifier; /* of the records that it discards */
	struct db_batch *batch;
	struct kv_totals totals; /* of the records so far */
	struct bound next;       /* the lowest key that may follow */
	enum { AT_HEADER, AT_LENGTHS, AT_RECORD } phase;
	uint64_t records; /* as the header says */
	size_t key_len;
	uint8_t *buffer;
	size_t len, wanted, capacity;
};

static int expect(struct loader *l, size_t wanted)
{
	if (wanted > l->capacity) {
		uint8_t *buffer = mem_resize(l->buffer, wanted, 1);
		if (!buffer)
			return -ENOMEM;
		l->buffer = buffer;
		l->capacity = wanted;
	}
	l->len = 0;
	l->wanted = wanted;
	return 0;
}

static int loader_new_in(int dir_fd, void **ret)
{
	struct loader *l = mem_calloc(1, sizeof *l);

	if (!l || shard_state_new(NULL, &l->state) != 0 || expect(l, HEADER_BYTES) != 0) {
		(void)shard_loader_free(l);
		return -ENOMEM;
	}
	l->dir_fd = dir_fd;
	*ret = l;
	return 0;
}

int shard_loader_new(void **ret)
{
	return loader_new_in(-1, ret);
}

int shard_checker_new(void **ret)
{
	int r = shard_loader_new(ret);

	if (!r)
		((struct loader *)*ret)->discards = true;
	return r;
}

struct shard_defect shard_checker_defect(void *loader)
{
	return shard_verifier_end(&((struct loader *)loader)->verifier);
}

void *shard_loader_free(void *loader)
{
	struct loader *l = loader;

	if (l) {
		(void)shard_machine.free(l->state);
		(void)db_batch_free(l->batch);
		(void)db_unref(l->base);
		(void)mem_free(l->buffer);
	}
	return mem_free(l);
}

static int corrupt(struct err *err)
{
	return err_set(err, -ERR_CORRUPT, "the saved state of a data group is damaged");
}

static int decode_header(const uint8_t header[HEADER_BYTES], struct shard_state *s, struct err *err)
{
	if (get_le32(header) != MAGIC)
		return corrupt(err);
	s->format = get_le32(header + 4);
	if (!s->format || s->format > SHARD_FORMAT)
		return err_set(err, -ERR_UNSUPPORTED, "the data group requires a newer larder-master");
	s->index = get_le64(header + 8);
	s->time_ns = (int64_t)get_le64(header + 16);
	return 0;
}

static int load_header(struct loader *l, struct err *err)
{
	int r = decode_header(l->buffer, l->state, err);

	l->records = get_le64(l->buffer + 24);
	return r || l->dir_fd < 0 || l->state->format < STORE_FORMAT ? r
								     : db_create(l->dir_fd, &l->base, err);
}

static int commit_batch(struct loader *l, struct err *err)
{
	struct db_snapshot *next = NULL;
	int r = db_batch_commit(l->batch, l->totals, (struct slice){0}, &next, err);

	l->batch = db_batch_free(l->batch);
	if (r)
		return r;
	(void)db_unref(l->base);
	l->base = next;
	return 0;
}

static int load_record(struct loader *l, struct err *err)
{
	const struct kv_record record = {{l->buffer, l->key_len},
					 {l->buffer + l->key_len, l->len - l->key_len}};

	if (slice_compare(record.key, bound_slice(&l->next)) < 0)
		return corrupt(err);
	bound_set(&l->next, record.key, true);
	kv_totals_add(&l->totals, &record);
	if (l->discards)
		shard_verifier_add(&l->verifier, &record);
	if (!l->base && l->discards)
		return 0;
	if (!l->base) /* one transaction for all would keep an undo log as large as the records */
		return kv_put(l->state->kv, record.key, record.value) == 0 ? kv_commit(l->state->kv)
									   : -ENOMEM;
	int r = l->batch ? 0 : db_batch_new(l->base, &l->batch, err);
	if (!r)
		r = db_batch_add(l->batch, record.key, &record.value, err);
	return r || l->totals.bytes - db_totals(l->base).bytes < BATCH_BYTES ? r : commit_batch(l, err);
}

static int load_buffer(struct loader *l, struct err *err)
{
	if (l->phase == AT_LENGTHS) {
		size_t value_len = get_le32(l->buffer + 2);
		l->key_len = get_le16(l->buffer);
		if (!l->key_len || l->key_len > KV_KEY_MAX || value_len > KV_VALUE_MAX)
			return corrupt(err);
		l->phase = AT_RECORD;
		return expect(l, l->key_len + value_len);
	}
	int r = l->phase == AT_HEADER ? load_header(l, err) : load_record(l, err);
	l->phase = AT_LENGTHS;
	return r ? r : expect(l, LENGTHS_BYTES);
}

int shard_loader_write(void *loader, const void *bytes, size_t len, struct err *err)
{
	struct loader *l = loader;
	struct slice input = {bytes, len};
	int r = 0;

	while (!r && input.len) {
		l->len += consume(&input, l->buffer + l->len, l->wanted - l->len);
		if (l->len == l->wanted)
			r = load_buffer(l, err);
	}
	return r ? r : kv_commit(l->state->kv);
}

/* Puts the loaded database under the state, which has no records yet. */
static int attach_base(struct loader *l, struct err *err)
{
	struct store *store = NULL;
	int r = l->batch ? commit_batch(l, err) : 0;

	if (!r)
		r = store_new(l->base, &store);
	if (r)
		return r;
	(void)store_free(l->state->store);
	l->state->store = store;
	l->state->kv = store_kv(store);
	return 0;
}

int shard_loader_end(void *loader, void **ret_state, struct err *err)
{
	struct loader *l = loader;

	if (l->phase != AT_LENGTHS || l->len || l->totals.count != l->records)
		return corrupt(err);
	int r = l->base ? attach_base(l, err) : 0;
	if (!r)
		*ret_state = TAKE(l->state);
	return r;
}

/* ---- checkpoints: the label is the stream's header, followed by the caller's label ---- */

static_assert(MACHINE_STORE_NAME_BYTES == DATABASE_NAME_BYTES, "a store is named after its database");

static bool store_is_used(const void *state)
{
	const struct shard_state *s = state;

	return s->format >= STORE_FORMAT;
}

static bool checkpoint_is_due(const void *state)
{
	const struct shard_state *s = state;
	const struct db_snapshot *base = store_base(s->store);

	return !base || !db_has_label(base) || store_pending_bytes(s->store) >= CHECKPOINT_BYTES;
}

static int open_store(int dir_fd, const char *name, bool read_only, void *ret_label, size_t label_len,
		      void **ret_state, struct err *err)
{
	CLEANUP(db_unref) struct db_snapshot *base = NULL;
	uint8_t label[HEADER_BYTES + LABEL_MAX];
	struct shard_state *s = NULL;

	CHECK(label_len <= LABEL_MAX);
	int r = db_open(dir_fd, name, read_only, label, HEADER_BYTES + label_len, &base, err);
	if (!r)
		r = shard_state_new(base, &s);
	if (!r)
		r = decode_header(label, s, err);
	if (r) {
		(void)shard_machine.free(s);
		return r;
	}
	memcpy(ret_label, label + HEADER_BYTES, label_len);
	*ret_state = s;
	return 0;
}

static int checkpoint(void *view, int dir_fd, const void *label, size_t label_len,
		      char ret_name[MACHINE_STORE_NAME_BYTES], struct err *err)
{
	struct saver *v = view;
	uint8_t whole[HEADER_BYTES + LABEL_MAX];

	CHECK(label_len <= LABEL_MAX);
	memcpy(whole, v->head, HEADER_BYTES);
	memcpy(whole + HEADER_BYTES, label, label_len);
	return store_checkpoint(v->records, dir_fd, (struct slice){whole, HEADER_BYTES + label_len}, ret_name,
				err);
}

static int adopt(void *state, void *view)
{
	const struct shard_state *s = state;
	struct saver *v = view;

	return store_adopt(s->store, v->records);
}

const struct machine_store shard_store = {
	.is_used = store_is_used,
	.is_due = checkpoint_is_due,
	.open = open_store,
	.loader_new = loader_new_in,
	.checkpoint = checkpoint,
	.adopt = adopt,
	.remove = db_remove,
	.remove_others = db_remove_others,
};
