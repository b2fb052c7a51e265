/*
 * Anything that guests and other masters can say to a keeper, and anything in its folder. Input: steps, each a byte that says what
 * happens, a byte of length and so many bytes. Whatever it is, the keeper gives no file the name of a chunk that is not in it.
 *
 * Decoders: common/master/chunk_wire.c metadata/chunk/shelf.c metadata/chunk/guests.c metadata/chunk/intake.c
 */
#include <stdio.h>

#include "common/base/bytes.h"
#include "metadata/chunk/test_rig.h"

#define STEPS_MAX 200u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The corpus knows their numbers. */
enum step { BY_NODE, BY_OTHER_NODE, BY_OPERATOR, BY_MASTER, WORK, TIME, FAIL, HEAD, PLANT, STEPS };

static void say(struct rig *r, enum step who, const uint8_t *body, uint32_t len)
{
	static const char *const nodes[] = {RIG_NODE, "n2", NULL, NULL};
	const struct keeper_party from = {who == BY_MASTER ? 2 : who, who != BY_MASTER};
	uint8_t again[FRAME_HEADER_BYTES + UINT8_MAX];
	struct chunk_message m;
	struct err err;

	if (chunk_wire_decode(&(struct frame){CHUNK_FRAME, len, body}, &m) != 0)
		return;
	CHECK(chunk_wire_bytes(&m) == FRAME_HEADER_BYTES + len);
	chunk_wire_encode(&m, again);
	CHECK(memcmp(again + FRAME_HEADER_BYTES, body, len) == 0);
	if (keeper_hear(r->m[1].keeper, from, nodes[who], &m, r->now_ns, &err) != 0 && from.is_guest)
		keeper_guest_left(r->m[1].keeper, from.id);
}

/* A file appears, with its name and its bytes on two lines; then the process starts again. */
static void plant(struct rig *r, const uint8_t *bytes, uint32_t len)
{
	const uint8_t *end = memchr(bytes, '\n', len);
	char name[HASH256_HEX];

	if (!end)
		return;
	(void)snprintf(name, sizeof name, "%.*s", (int)(end - bytes), (const char *)bytes);
	if (name[0])
		(void)folder_ops.write(&r->m[1].folder, name, 0, end + 1, (size_t)(bytes + len - end - 1),
				       false);
	r->m[1].folder.fails_in = 0;
	r->m[1].folder.fails = false;
	rig_start(r, 1);
	keeper_caught_up(r->m[1].keeper);
}

static void take_step(struct rig *r, enum step step, const uint8_t *bytes, uint32_t len)
{
	struct hash256 root = {{0}};

	if (step <= BY_MASTER) {
		say(r, step, bytes, len);
	} else if (step == WORK) {
		rig_settle(r);
	} else if (step == TIME) {
		r->now_ns += len * NS_PER_S;
		CHECK(rig_ticks(r, 2) == 0);
	} else if (step == FAIL) {
		r->m[1].folder.fails_in = len;
		r->m[1].folder.fails = false;
	} else if (step == HEAD) {
		memcpy(root.bytes, bytes, MIN(len, sizeof root));
		rig_move_head(r, &root, &(struct hash256){{0}});
	} else {
		plant(r, bytes, len);
	}
}

/* Planted files were never synced. */
static void check_folder(const struct folder *f)
{
	char hex[HASH256_HEX];

	for (const struct folder_file *file = f->files; f->count && file < f->files + f->count; file++) {
		hash256_hex(&file->hash, hex);
		CHECK(!file->is_synced || strlen(file->name) < HASH256_HEX - 1 ||
		      strcmp(hex, file->name) == 0);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(rig_free) struct rig *r = rig_new(2);
	struct reader in = reader_over(data, size);

	for (uint32_t i = 0; i < STEPS_MAX; i++) {
		enum step step = read_u8(&in) % STEPS;
		uint8_t len = read_u8(&in);
		const uint8_t *bytes = read_bytes(&in, len);
		if (!bytes)
			break;
		take_step(r, step, bytes, len);
	}
	rig_settle(r);
	check_folder(&r->m[1].folder);
	check_folder(&r->m[2].folder);
	return 0;
}
