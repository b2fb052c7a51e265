#include "bench/load/dialect.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/larder/v1/master.pb-c.h"
#include "common/base/bytes.h"

#define KEY_MAX   (SPACE_BYTES_MAX + 24u)
#define WIRE_SIZE 2u /* protobuf's type of a field that has a length */

/* "/NUMBER/xxx/xxx", of w->bytes. */
static void value_text(const struct wish *w, char out[VALUE_BYTES_MAX + 1])
{
	size_t at = (size_t)snprintf(out, VALUE_BYTES_MIN, "/%" PRIu64 "/", w->value);

	memset(out + at, 'x', w->bytes - at);
	for (at = 100; at + 1 < w->bytes; at += 100)
		out[at] = '/';
	out[w->bytes] = 0;
}

static uint64_t number_in(struct reader text)
{
	uint64_t n = 0;

	(void)read_u8(&text);
	for (uint8_t c; (c = read_u8(&text)) >= '0' && c <= '9';)
		n = 10 * n + (uint64_t)(c - '0');
	return n;
}

/* What the first field @number of @m holds, which has a length; nothing where there is none. */
static struct reader field_of(struct reader m, uint64_t number)
{
	while (reader_left(&m)) {
		uint64_t tag = read_varint(&m),
			 len = read_varint(&m); /* or its value: these have no fixed ones */
		const uint8_t *p = (tag & 7) == WIRE_SIZE ? read_bytes(&m, len) : NULL;
		if (p && tag >> 3 == number)
			return reader_over(p, len);
	}
	return m;
}

static size_t put_field(uint8_t *out, uint8_t number, const char *text, size_t len)
{
	size_t at = 1 + put_varint(out + 1, len);

	out[0] = (uint8_t)((unsigned)number << 3 | WIRE_SIZE);
	memcpy(out + at, text, len);
	return at + len;
}

/* Of both: the first field is the key. */
static size_t read_request(const struct wish *w, uint8_t *out)
{
	char key[KEY_MAX];
	int len = snprintf(key, sizeof key, "%s/k%" PRIu64, w->space, w->key);

	return put_field(out, 1, key, (size_t)len);
}

/* ---- the masters ---- */

static size_t larder_write(const struct wish *w, uint8_t *out)
{
	Larder__V1__PutDatasetRequest q = LARDER__V1__PUT_DATASET_REQUEST__INIT;
	Larder__V1__RequestId id = LARDER__V1__REQUEST_ID__INIT;
	Larder__V1__Dataset d = LARDER__V1__DATASET__INIT;
	Larder__V1__Source source = LARDER__V1__SOURCE__INIT, *sources = &source;
	Larder__V1__FileSource file = LARDER__V1__FILE_SOURCE__INIT;
	char name[KEY_MAX], path[VALUE_BYTES_MAX + 1], root[] = "/";

	(void)snprintf(name, sizeof name, "k%" PRIu64, w->key);
	value_text(w, path);
	file.path = path;
	source.mount_path = root;
	source.store_case = LARDER__V1__SOURCE__STORE_FILE;
	source.file = &file;
	d.namespace_ = (char *)(uintptr_t)w->space; /* only read */
	d.name = name;
	d.n_sources = 1;
	d.sources = &sources;
	id.session = w->session;
	id.number = w->number;
	q.id = &id;
	q.dataset = &d;
	return larder__v1__put_dataset_request__pack(&q, out);
}

static uint64_t larder_value(const uint8_t *answer, size_t len)
{
	struct reader spec = field_of(field_of(reader_over(answer, len), 1), 3);

	return number_in(field_of(field_of(field_of(spec, 3), 4), 1)); /* sources, file, path */
}

uint64_t dialect_session_of(const uint8_t *answer, size_t len)
{
	struct reader r = reader_over(answer, len);

	return read_varint(&r) == 1 << 3 ? read_varint(&r) : 0;
}

const struct dialect dialect_larder = {.open = "/larder.v1.Master/OpenSession",
				       .write = "/larder.v1.Master/PutDataset",
				       .read = "/larder.v1.Master/Datasets",
				       .write_request = larder_write,
				       .read_request = read_request,
				       .value_of = larder_value};

/* ---- etcd: etcdserverpb.PutRequest, RangeRequest (linearizable unless it says otherwise), RangeResponse ---- */

static size_t etcd_write(const struct wish *w, uint8_t *out)
{
	char value[VALUE_BYTES_MAX + 1];
	size_t at = read_request(w, out);

	value_text(w, value);
	return at + put_field(out + at, 2, value, w->bytes);
}

static uint64_t etcd_value(const uint8_t *answer, size_t len)
{
	return number_in(field_of(field_of(reader_over(answer, len), 2), 5)); /* kvs, value */
}

const struct dialect dialect_etcd = {.write = "/etcdserverpb.KV/Put",
				     .read = "/etcdserverpb.KV/Range",
				     .write_request = etcd_write,
				     .read_request = read_request,
				     .value_of = etcd_value};
