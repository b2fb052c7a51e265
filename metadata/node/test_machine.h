/*
 * test_machine - a small state machine: 64 numbers, set by entries of 16 bytes (which, what), and a hash over all
 * entries. Included by tests only.
 */
#ifndef METADATA_NODE_TEST_MACHINE_H
#define METADATA_NODE_TEST_MACHINE_H

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/node/machine.h"

#define NUMBERS 64u
#ifndef TEST_PAD
#define TEST_PAD 5000u /* bytes more for each number in a state that is written, so that it has a length */
#endif
#define TEST_BYTES ((NUMBERS + 2) * 8u + NUMBERS * TEST_PAD)

struct numbers {
	uint64_t index, hash, n[NUMBERS];
	uint8_t answer[8];
	size_t at; /* of a saver or loader */
	uint8_t *bytes;
};

static inline int numbers_make(void **ret)
{
	*ret = mem_calloc(1, sizeof(struct numbers));
	return *ret ? 0 : -ENOMEM;
}

static inline void *numbers_free(void *state)
{
	struct numbers *s = state;
	if (s)
		s->bytes = mem_free(s->bytes);
	return mem_free(s);
}

static inline int numbers_apply(void *state, uint64_t index, const void *entry, size_t len,
				struct machine_answer *ret)
{
	struct numbers *s = state;
	CHECK(index > s->index);
	s->index = index;
	*ret = (struct machine_answer){NULL, 0};
	if (len != 16)
		return 0;
	const uint8_t *e = entry;
	uint64_t *n = &s->n[get_le64(e) % NUMBERS];
	put_le64(s->answer, *n); /* what was there before */
	*n = get_le64(e + 8);
	s->hash = (s->hash ^ *n ^ get_le64(e)) * 0x9e3779b97f4a7c15ULL + index;
	*ret = (struct machine_answer){s->answer, sizeof s->answer};
	return 0;
}

static inline uint64_t numbers_hash(const void *state)
{
	return ((const struct numbers *)state)->hash;
}

static inline int numbers_view(void *state, void **ret)
{
	*ret = mem_dup(state, sizeof(struct numbers));
	return *ret ? 0 : -ENOMEM;
}

static inline int numbers_saver_new(void *view, void **ret)
{
	struct numbers *s = view;
	s->bytes = mem_calloc(TEST_BYTES, 1);
	if (!s->bytes) {
		(void)numbers_free(s);
		return -ENOMEM;
	}
	put_le64(s->bytes, s->index);
	put_le64(s->bytes + 8, s->hash);
	for (size_t i = 0; i < NUMBERS; i++)
		put_le64(s->bytes + 16 + i * (8 + TEST_PAD), s->n[i]);
	s->at = 0;
	*ret = s;
	return 0;
}

static inline size_t numbers_saver_read(void *saver, void *out, size_t room)
{
	struct numbers *s = saver;
	size_t len = MIN(room, TEST_BYTES - s->at);
	memcpy(out, s->bytes + s->at, len);
	s->at += len;
	return len;
}

static inline int numbers_loader_new(void **ret)
{
	struct numbers *s = mem_calloc(1, sizeof *s);
	if (s)
		s->bytes = mem_calloc(TEST_BYTES, 1);
	*ret = s;
	return s && s->bytes ? 0 : -ENOMEM;
}

static inline int numbers_loader_write(void *loader, const void *bytes, size_t len, struct err *err)
{
	struct numbers *s = loader;
	if (len > TEST_BYTES - s->at)
		return err_set(err, -ERR_CORRUPT, "too many bytes for %u numbers", NUMBERS);
	memcpy(s->bytes + s->at, bytes, len);
	s->at += len;
	return 0;
}

static inline int numbers_loader_end(void *loader, void **ret_state, struct err *err)
{
	const struct numbers *l = loader;
	if (l->at != TEST_BYTES)
		return err_set(err, -ERR_CORRUPT, "too few bytes for %u numbers", NUMBERS);
	int r = numbers_make(ret_state);
	struct numbers *s = *ret_state;
	if (r)
		return r;
	s->index = get_le64(l->bytes);
	s->hash = get_le64(l->bytes + 8);
	for (size_t i = 0; i < NUMBERS; i++)
		s->n[i] = get_le64(l->bytes + 16 + i * (8 + TEST_PAD));
	return 0;
}

static const struct machine test_machine = {
	.make = numbers_make,
	.free = numbers_free,
	.apply = numbers_apply,
	.hash = numbers_hash,
	.view = numbers_view,
	.view_free = numbers_free,
	.saver_new = numbers_saver_new,
	.saver_read = numbers_saver_read,
	.saver_free = numbers_free,
	.loader_new = numbers_loader_new,
	.loader_write = numbers_loader_write,
	.loader_end = numbers_loader_end,
	.loader_free = numbers_free,
};

#endif
