/*
 * fields - structs as bytes, by a table that says what stands where: the one codec of commands, records and answers.
 *
 * A struct has exactly one encoding: numbers in their shortest form, no field left out, none more. So bytes can be
 * compared and hashed, and a decoder that does not know something cannot pass over it. Pure; no allocation: what is decoded
 * borrows from the bytes. docs/formats/state.md
 */
#ifndef METADATA_STATE_FIELDS_H
#define METADATA_STATE_FIELDS_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/kv/kv.h"

enum field_kind {
	FIELD_NUMBER = 1, /* uint64_t from min to max: a varint */
	FIELD_HASH,       /* struct hash256 */
	FIELD_TEXT,       /* struct slice of min to max bytes, none of them 0: varint length, bytes */
	FIELD_BYTES,      /* struct slice of min to max bytes: the same */
	FIELD_LIST,       /* struct slice, itself a row of texts of 1 to LIST_TEXT_MAX bytes: the same */
};

#define LIST_TEXT_MAX 320u

struct field {
	uint8_t kind; /* enum field_kind */
	uint32_t offset;
	uint64_t min, max;
};

struct layout {
	const struct field *fields;
	uint32_t count;
};

/* A row of a table. */
#define FIELD_OF(type, kind_, name, min_, max_) \
	{FIELD_##kind_, (uint32_t)offsetof(type, name), (min_), (max_)}

/* The bytes that @from takes. */
size_t fields_size(const struct layout *l, const void *from);

/* Writes them into @out, which has that room; returns how many. What is out of bounds is a bug of the caller. */
size_t fields_encode(const struct layout *l, const void *from, uint8_t *out);

/* Reads them off the front. False where they are not what fields_encode() writes. */
MUST_CHECK bool fields_decode(const struct layout *l, struct reader *r, void *ret);

/* Whether every field is within its bounds, so that it may be encoded. */
MUST_CHECK bool fields_valid(const struct layout *l, const void *from);

/* Reads a length and so many bytes, borrowed. With nothing to borrow the reader is bad. */
struct slice read_slice(struct reader *r);

/* Takes the next text off a list; false: that was all. */
MUST_CHECK bool list_next(struct slice *list, struct slice *ret);

/* Appends @text to the list of @len bytes at @list, which has room for VARINT_MAX more than the text; returns its new length. */
size_t list_add(uint8_t *list, size_t len, struct slice text);

/* Order of bytes, a shorter slice before those that it begins. */
int slice_compare(struct slice a, struct slice b);

static inline bool slice_equal(struct slice a, struct slice b)
{
	return a.len == b.len && slice_compare(a, b) == 0;
}

/* A slice over a string. */
struct slice slice_of(const char *text);

#endif
