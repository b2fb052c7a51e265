#include "metadata/shard/snapshot.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

#define MAGIC         0x5247444cu /* "LDGR" */
#define HEADER_BYTES  32u
#define LENGTHS_BYTES 6u /* before each record */

/* ---- saving: a view is its own saver ---- */

enum { PART_HEAD, PART_KEY, PART_VALUE, PARTS };

struct saver {
	struct kv_view *map;
	struct kv_record record;
	uint8_t head[HEADER_BYTES];
	struct slice unread[PARTS];
};

int shard_view(void *state, void **ret)
{
	const struct shard_state *s = state;
	struct saver *v = mem_calloc(1, sizeof *v);

	if (!v || kv_view_new(s->kv, &v->map) != 0) {
		(void)mem_free(v);
		return -ENOMEM;
	}
	put_le32(v->head, MAGIC);
	put_le32(v->head + 4, s->format);
	put_le64(v->head + 8, s->index);
	put_le64(v->head + 16, (uint64_t)s->time_ns);
	put_le64(v->head + 24, kv_count(v->map));
	v->unread[PART_HEAD] = (struct slice){v->head, HEADER_BYTES};
	v->record.key = (struct slice){"", 0};
	*ret = v;
	return 0;
}

void *shard_view_free(void *view)
{
	struct saver *v = view;

	if (v)
		(void)kv_view_free(v->map);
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
	if (kv_next(v->map, v->record.key, true, &v->record) != 0)
		return false;
	put_le16(v->head, (uint16_t)v->record.key.len);
	put_le32(v->head + 2, (uint32_t)v->record.value.len);
	v->unread[PART_HEAD] = (struct slice){v->head, LENGTHS_BYTES};
	v->unread[PART_KEY] = v->record.key;
	v->unread[PART_VALUE] = v->record.value;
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

/* ---- loading ---- */

struct loader {
	void *state;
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

int shard_loader_new(void **ret)
{
	struct loader *l = mem_calloc(1, sizeof *l);

	if (!l || shard_machine.make(&l->state) != 0 || expect(l, HEADER_BYTES) != 0) {
		(void)shard_loader_free(l);
		return -ENOMEM;
	}
	*ret = l;
	return 0;
}

void *shard_loader_free(void *loader)
{
	struct loader *l = loader;

	if (l) {
		(void)shard_machine.free(l->state);
		(void)mem_free(l->buffer);
	}
	return mem_free(l);
}

static int corrupt(struct err *err)
{
	return err_set(err, -ERR_CORRUPT, "the saved state of a data group is damaged");
}

static int load_header(struct loader *l, struct err *err)
{
	struct shard_state *s = l->state;

	if (get_le32(l->buffer) != MAGIC)
		return corrupt(err);
	s->format = get_le32(l->buffer + 4);
	if (!s->format || s->format > SHARD_FORMAT)
		return err_set(err, -ERR_UNSUPPORTED, "the data group requires a newer larder-master");
	s->index = get_le64(l->buffer + 8);
	s->time_ns = (int64_t)get_le64(l->buffer + 16);
	l->records = get_le64(l->buffer + 24);
	return 0;
}

static int load_buffer(struct loader *l, struct err *err)
{
	struct shard_state *s = l->state;

	if (l->phase == AT_LENGTHS) {
		size_t value_len = get_le32(l->buffer + 2);
		l->key_len = get_le16(l->buffer);
		if (!l->key_len || l->key_len > KV_KEY_MAX || value_len > KV_VALUE_MAX)
			return corrupt(err);
		l->phase = AT_RECORD;
		return expect(l, l->key_len + value_len);
	}
	int r = l->phase == AT_HEADER ? load_header(l, err)
				      : kv_put(s->kv, (struct slice){l->buffer, l->key_len},
					       (struct slice){l->buffer + l->key_len, l->len - l->key_len});
	l->phase = AT_LENGTHS;
	return r ? r : expect(l, LENGTHS_BYTES);
}

int shard_loader_write(void *loader, const void *bytes, size_t len, struct err *err)
{
	struct loader *l = loader;
	struct shard_state *s = l->state;
	struct slice input = {bytes, len};
	int r = 0;

	while (!r && input.len) {
		l->len += consume(&input, l->buffer + l->len, l->wanted - l->len);
		if (l->len == l->wanted)
			r = load_buffer(l, err);
	}
	return r ? r : kv_commit(s->kv);
}

int shard_loader_end(void *loader, void **ret_state, struct err *err)
{
	struct loader *l = loader;
	const struct shard_state *s = l->state;

	if (l->phase != AT_LENGTHS || l->len || kv_count(kv_now(s->kv)) != l->records)
		return corrupt(err);
	*ret_state = TAKE(l->state);
	return 0;
}
