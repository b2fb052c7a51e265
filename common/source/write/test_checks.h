/*
 * test_checks - the store under test in write_test.c, and the checks of what it holds.
 */
#ifndef COMMON_SOURCE_WRITE_TEST_CHECKS_H
#define COMMON_SOURCE_WRITE_TEST_CHECKS_H

#include "common/source/testing_origin.h"

#include "common/base/clock.h"
#include "common/base/test_folder.h"
#include "common/cache_options.h"
#include "common/source/write/driver.h"

#define PART               SOURCE_PART_BYTES
#define ABSENT             (&(struct source_condition){.kind = SOURCE_IF_ABSENT})
#define MATCH(o)           (&(struct source_condition){SOURCE_IF_MATCH, (o).validator})
#define TAG(text)          (&(struct source_attributes){.tag = (text)})
#define BODY(size, seed)   (&(struct source_body){(size), read_pattern, &(uint64_t){seed}})
#define EXPECT(call, code) expect((call), (code), __LINE__)
#define OK(call)           EXPECT(call, 0)

static struct source_config config;
static struct source_loop *loop;
static struct source_writer w;
static atomic_bool cancel;
static thread_local struct err err;
static char *directory;
static unsigned port;
static int records_fd;

static void expect(int rc, int code, int line)
{
	if (rc != code)
		fail_msg("line %d: got %d, not %d: %s", line, rc, code, err.text);
}

/* A seed is an offset into one endless pattern. */
static int read_pattern(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	offset += *(uint64_t *)ctx;
	for (size_t i = 0; i < len; i++)
		((uint8_t *)buffer)[i] = (uint8_t)((offset + i) * UINT64_C(0x9e3779b97f4a7c15) >> 56);
	return 0;
}

static bool can(unsigned capability)
{
	return source_capabilities(w.source) & capability;
}

static bool told(const char *quirk)
{
	const char *quirks = getenv("STORE_QUIRKS");
	return quirks && strstr(quirks, quirk);
}

struct lookup {
	struct waiter waiter;
	const char *key;
	struct source_entry found;
	int temporaries;
};

static int on_entries(void *ctx, const struct source_entry *e, size_t count)
{
	struct lookup *l = ctx;

	for (; count--; e++) {
		if (e->key_len == strlen(l->key) && memcmp(e->key, l->key, e->key_len) == 0)
			l->found = *e;
		l->temporaries += source_is_temporary(e->key, e->key_len);
	}
	return 0;
}

/* Lists the directory of @key. */
static struct lookup listed(const char *key, bool shallow, bool temporaries)
{
	CLEANUP(free_str)
	char *prefix = mem_strndup(key, strrchr(key, '/') ? (size_t)(strrchr(key, '/') + 1 - key) : 0);
	struct lookup l = {.key = key};
	const struct source_list_request r = {.prefix = prefix,
					      .shallow = shallow,
					      .temporaries = temporaries,
					      .entries = on_entries,
					      .done = waiter_list_done,
					      .ctx = &l};
	struct source_op *op;

	waiter_init(&l.waiter);
	OK(source_list(w.source, &r, &op));
	OK(waiter_wait(&l.waiter));
	return l;
}

struct comparison {
	struct waiter waiter;
	uint64_t at;
	bool differs;
	uint8_t got[1 << 16], wanted[1 << 16];
};

static uint8_t *compare_space(void *ctx, size_t *ret_len)
{
	struct comparison *c = ctx;

	*ret_len = sizeof c->got;
	return c->got;
}

static void compare_filled(void *ctx, size_t len)
{
	struct comparison *c = ctx;

	read_pattern(&c->at, c->wanted, len, 0);
	c->differs |= memcmp(c->got, c->wanted, len) != 0;
	c->at += len;
}

/* Head, listing and read all agree with the result @o of a write. */
static void check_object(const char *key, const struct source_object *o, uint64_t size, uint64_t seed)
{
	static const struct source_sink sink = {compare_space, compare_filled, waiter_list_done};
	static struct comparison c;
	const struct lookup l = listed(key, true, false);
	const struct source_read_request r = {.key = key,
					      .length = size,
					      .object_size = size,
					      .validator = o->validator,
					      .sink = &sink,
					      .ctx = &c};
	struct source_object now;
	struct source_op *op;

	OK(source_head(&w, key, &now, &err));
	assert_true(o->size == size && now.size == size && l.found.size == size);
	assert_string_equal(now.tag, o->tag);
	assert_true(o->validator.len && validator_equal(&now.validator, &o->validator));
	assert_true(validator_equal(&l.found.validator, &o->validator));
	if (size == 0)
		return;
	c = (struct comparison){.at = seed};
	waiter_init(&c.waiter);
	OK(source_read(w.source, &r, &op));
	OK(waiter_wait(&c.waiter));
	assert_false(c.differs);
}

static uint64_t cleaned(int64_t age_s)
{
	uint64_t recorded, count;

	OK(source_clean_recorded(&w, &recorded, &err));
	OK(source_clean_uploads(&w, age_s * NS_PER_S, NULL, &count, &err));
	return recorded + count;
}

#endif
