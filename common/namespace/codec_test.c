/*
 * The codec against protobuf-c, on random messages of each type and on damaged encodings of them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>

#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/namespace/txn.h"

static struct rng rng;
static struct txn memory;

static uint64_t random_number(void)
{
	uint64_t number = rng_next(&rng) >> rng_below(&rng, 64);

	return rng_below(&rng, 8) ? number : -number;
}

static char *random_text(void)
{
	size_t len = rng_below(&rng, rng_below(&rng, 50) ? 4 : rng_below(&rng, 20) ? 300 : 20000);

	return memset(txn_alloc(&memory, len + 1), 'a' + (int)rng_below(&rng, 26), len);
}

static ProtobufCMessage *random_message(const ProtobufCMessageDescriptor *type, unsigned depth);

/* Returns the size of the value. */
/* NOLINTNEXTLINE(misc-no-recursion): up to the depth */
static size_t set_value(const ProtobufCFieldDescriptor *f, void *at, unsigned depth)
{
	if (f->type == PROTOBUF_C_TYPE_BYTES) {
		char *text = random_text();
		*(ProtobufCBinaryData *)at = (ProtobufCBinaryData){strlen(text), (uint8_t *)text};
		return sizeof(ProtobufCBinaryData);
	}
	if (f->type == PROTOBUF_C_TYPE_STRING || f->type == PROTOBUF_C_TYPE_MESSAGE) {
		bool is_null = f->label != PROTOBUF_C_LABEL_REPEATED && !rng_below(&rng, 10);
		*(void **)at = is_null         ? NULL
			       : f->descriptor ? (void *)random_message(f->descriptor, depth + 1)
					       : random_text();
		return sizeof(void *);
	}
	if (f->type == PROTOBUF_C_TYPE_UINT64 || f->type == PROTOBUF_C_TYPE_INT64 ||
	    f->type == PROTOBUF_C_TYPE_FIXED64) {
		*(uint64_t *)at = random_number();
		return sizeof(uint64_t);
	}
	*(uint32_t *)at = random_number();
	return sizeof(uint32_t);
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static ProtobufCMessage *random_message(const ProtobufCMessageDescriptor *type, unsigned depth)
{
	char *m = txn_new(&memory, type);

	for (const ProtobufCFieldDescriptor *f = type->fields; depth < 4 && f < type->fields + type->n_fields;
	     f++) {
		if (rng_below(&rng, 3 + 2 * depth))
			continue;
		if (f->label != PROTOBUF_C_LABEL_REPEATED) {
			(void)set_value(f, m + f->offset, depth);
			continue;
		}
		size_t count = *(size_t *)(void *)(m + f->quantifier_offset) =
			rng_below(&rng, f->descriptor ? 3 : 20);
		char *at = *(char **)(void *)(m + f->offset) = txn_alloc(&memory, 16 * count);
		while (count--)
			at += set_value(f, at, depth);
	}
	return (void *)m;
}

static struct slice pack(const ProtobufCMessage *m)
{
	uint8_t *bytes = txn_alloc(&memory, protobuf_c_message_get_packed_size(m));

	return (struct slice){bytes, protobuf_c_message_pack(m, bytes)};
}

static void assert_same_bytes(struct slice a, struct slice b)
{
	assert_int_equal(a.len, b.len);
	assert_true(memcmp(a.p, b.p, a.len) == 0);
}

static void *arena_alloc(void *arg, size_t size)
{
	return memset(txn_alloc(&memory, size), 0xee, size);
}

static void arena_free(void *arg, void *p)
{
}

static bool decodes_alike(const ProtobufCMessageDescriptor *type, struct slice bytes)
{
	ProtobufCAllocator arena = {arena_alloc, arena_free, NULL};
	CLEANUP(mem_free)
	void *exact = mem_dup(bytes.p, bytes.len); /* so that ASan sees a read past the end */
	const ProtobufCMessage *ours = codec_decode(type, &arena, (struct slice){exact, bytes.len}),
			       *theirs = protobuf_c_message_unpack(type, &arena, bytes.len, bytes.p);

	assert_int_equal(ours != NULL, theirs != NULL);
	if (!ours || !theirs)
		return false;
	assert_int_equal(ours->n_unknown_fields, theirs->n_unknown_fields);
	assert_same_bytes(pack(ours), pack(theirs));
	assert_same_bytes(txn_encode(&memory, ours), pack(theirs));
	return true;
}

static void assert_unpacks(const ProtobufCMessageDescriptor *type, struct slice bytes)
{
	ProtobufCMessage *m = codec_unpack(type, bytes);

	assert_non_null(m);
	assert_same_bytes(pack(m), bytes);
	protobuf_c_message_free_unpacked(m, NULL);
}

static struct slice damage(struct slice bytes)
{
	uint8_t *copy = memcpy(txn_alloc(&memory, 2 * bytes.len), bytes.p, bytes.len);
	size_t at = rng_below(&rng, bytes.len);

	switch (rng_below(&rng, 4)) {
	case 0:
		return (struct slice){copy, at};
	case 1:
		memcpy(copy + bytes.len, bytes.p, bytes.len);
		return (struct slice){copy, 2 * bytes.len};
	case 2:
		copy[at] ^= 1u << rng_below(&rng, 8);
		break;
	default:
		copy[at] = rng_next(&rng);
	}
	return (struct slice){copy, bytes.len};
}

static void results_are_those_of_protobuf_c(void **state)
{
	const ProtobufCMessageDescriptor *const types[] = {
		NS_TYPE(request), NS_TYPE(reply),  NS_TYPE(client),    NS_TYPE(totals),
		NS_TYPE(inode),   NS_TYPE(change), NS_TYPE(scope),     NS_TYPE(usage),
		NS_TYPE(reader),  NS_TYPE(marker), NS_TYPE(locks),     NS_TYPE(suspended_lease),
		NS_TYPE(lease),   NS_TYPE(blob),   NS_TYPE(log_record)};
	const char *text = getenv("SEED");
	unsigned long long seed = text ? strtoull(text, NULL, 10) : 1;
	unsigned outcomes[2] = {0};

	print_message("seed %llu: SEED=%llu repeats it\n", seed, seed);
	rng = rng_seeded(seed);
	for (unsigned round = 0; round < 6000; round++) {
		const ProtobufCMessage *m = random_message(types[round % LENGTH(types)], 0);
		const struct slice bytes = pack(m);

		assert_same_bytes(txn_encode(&memory, m), bytes);
		assert_true(decodes_alike(m->descriptor, bytes));
		assert_unpacks(m->descriptor, bytes);
		for (unsigned i = 0; bytes.len && i < 10; i++)
			outcomes[decodes_alike(m->descriptor, damage(bytes))]++;
		txn_done(&memory);
	}
	assert_true(outcomes[false] > 5000 && outcomes[true] > 5000);
}

/* Each size runs out of the decoder's stack space at another field. */
static void unpacks_inodes_of_any_size(void **state)
{
	static char target[6000];
	NsObject object = {NS_INIT(object), .path = ns_text("path"), .size = 1};

	for (size_t len = 0; len < sizeof target; target[len++] = 'x') {
		const NsInode n = {NS_INIT(inode), .name = ns_text("name"), .target = target,
				   .object = &object};

		assert_unpacks(NS_TYPE(inode), pack(&n.base));
		txn_done(&memory);
	}
}

static void encoding_fails_cleanly_without_memory(void **state)
{
	NsReply *replies[200], reply = {NS_INIT(reply), .contents = replies, .n_contents = LENGTH(replies)};
	int r = -ENOMEM, allocations = 0;

	for (size_t i = 0; i < LENGTH(replies); i++)
		replies[i] = (void *)random_message(NS_TYPE(reply), 2);
	for (; r == -ENOMEM; allocations++) {
		struct codec_buffer b = {0};
		mem_fail_after(allocations, 0);
		r = codec_encode(&b, &reply.base);
		mem_fail_after(-1, 0);
		if (!r)
			assert_same_bytes((struct slice){b.bytes, b.len}, pack(&reply.base));
		(void)mem_free(b.bytes);
	}
	assert_int_equal(r, 0);
	assert_true(allocations > 2);
	txn_done(&memory);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(results_are_those_of_protobuf_c),
					   cmocka_unit_test(unpacks_inodes_of_any_size),
					   cmocka_unit_test(encoding_fails_cleanly_without_memory)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
