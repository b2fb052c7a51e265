#include <string.h>

#include "metadata/state/fields.h"

/* ---- texts ---- */

int slice_compare(struct slice a, struct slice b)
{
	size_t len = MIN(a.len, b.len);
	int order = len ? memcmp(a.p, b.p, len) : 0;

	return order ? order : (a.len > b.len) - (a.len < b.len);
}

struct slice slice_of(const char *text)
{
	return (struct slice){text, strlen(text)};
}

static bool is_text(struct slice s)
{
	return s.len == 0 || !memchr(s.p, 0, s.len);
}

struct slice read_slice(struct reader *r)
{
	uint64_t len = read_varint(r);

	if (len > reader_left(r))
		reader_fail(r);
	return r->bad ? (struct slice){NULL, 0} : (struct slice){read_bytes(r, (size_t)len), (size_t)len};
}

static size_t write_slice(uint8_t *out, struct slice s)
{
	size_t n = put_varint(out, s.len);

	if (s.len)
		memcpy(out + n, s.p, s.len);
	return n + s.len;
}

bool list_next(struct slice *list, struct slice *ret)
{
	if (!list->len)
		return false;
	struct reader r = reader_over(list->p, list->len);
	struct slice text = read_slice(&r);
	if (r.bad)
		return false;
	*ret = text;
	*list = (struct slice){r.p, reader_left(&r)};
	return true;
}

size_t list_add(uint8_t *list, size_t len, struct slice text)
{
	return len + write_slice(list + len, text);
}

static bool is_list(struct slice list)
{
	struct slice text;

	while (list_next(&list, &text))
		if (text.len == 0 || text.len > LIST_TEXT_MAX || !is_text(text))
			return false;
	return list.len == 0;
}

/* ---- fields ---- */

static uint64_t number_at(const struct field *f, const void *from)
{
	uint64_t v;

	memcpy(&v, (const uint8_t *)from + f->offset, sizeof v);
	return v;
}

static struct slice slice_at(const struct field *f, const void *from)
{
	struct slice s;

	memcpy(&s, (const uint8_t *)from + f->offset, sizeof s);
	return s;
}

static inline bool field_valid(const struct field *f, const void *from)
{
	if (f->kind == FIELD_HASH)
		return true;
	if (f->kind == FIELD_NUMBER)
		return number_at(f, from) >= f->min && number_at(f, from) <= f->max;
	struct slice s = slice_at(f, from);
	if (s.len < f->min || s.len > f->max)
		return false;
	return f->kind == FIELD_BYTES || (f->kind == FIELD_TEXT ? is_text(s) : is_list(s));
}

bool fields_valid(const struct layout *l, const void *from)
{
	for (uint32_t i = 0; i < l->count; i++)
		if (!field_valid(&l->fields[i], from))
			return false;
	return true;
}

static size_t varint_bytes(uint64_t v)
{
	return (size_t)(70 - __builtin_clzll(v | 1)) / 7;
}

size_t fields_size(const struct layout *l, const void *from)
{
	size_t size = 0;

	for (uint32_t i = 0; i < l->count; i++) {
		const struct field *f = &l->fields[i];
		if (f->kind == FIELD_HASH)
			size += HASH256_BYTES;
		else if (f->kind == FIELD_NUMBER)
			size += varint_bytes(number_at(f, from));
		else
			size += varint_bytes(slice_at(f, from).len) + slice_at(f, from).len;
	}
	return size;
}

size_t fields_encode(const struct layout *l, const void *from, uint8_t *out)
{
	size_t n = 0;

	for (uint32_t i = 0; i < l->count; i++) {
		const struct field *f = &l->fields[i];
		CHECK(field_valid(f, from));
		if (f->kind == FIELD_HASH) {
			memcpy(out + n, (const uint8_t *)from + f->offset, HASH256_BYTES);
			n += HASH256_BYTES;
		} else if (f->kind == FIELD_NUMBER) {
			n += put_varint(out + n, number_at(f, from));
		} else {
			n += write_slice(out + n, slice_at(f, from));
		}
	}
	return n;
}

static inline void read_field(const struct field *f, struct reader *r, uint8_t *to)
{
	if (f->kind == FIELD_HASH) {
		const uint8_t *p = read_bytes(r, HASH256_BYTES);
		if (p)
			memcpy(to, p, HASH256_BYTES);
	} else if (f->kind == FIELD_NUMBER) {
		uint64_t v = read_varint(r);
		memcpy(to, &v, sizeof v);
	} else {
		struct slice s = read_slice(r);
		memcpy(to, &s, sizeof s);
	}
}

bool fields_decode(const struct layout *l, struct reader *r, void *ret)
{
	for (uint32_t i = 0; i < l->count && !r->bad; i++) {
		const struct field *f = &l->fields[i];
		read_field(f, r, (uint8_t *)ret + f->offset);
		if (!r->bad && !field_valid(f, ret))
			reader_fail(r);
	}
	return !r->bad;
}
