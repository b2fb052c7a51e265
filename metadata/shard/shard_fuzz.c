/*
 * Any bytes as the saved state of a data group. What loads must survive being saved and loaded in small pieces.
 * The checker must accept the same inputs as the loader, and a store on disk must hold the same state as memory.
 *
 * Decoders: metadata/shard/snapshot.c
 */
#include "common/base/fd.h"
#include "common/base/test_folder.h"
#include "metadata/shard/snapshot.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(void *state, size_t piece)
{
	void *view = NULL, *saver = NULL, *loader = NULL, *copy = NULL;
	uint8_t bytes[64];

	CHECK(shard_view(state, &view) == 0 && shard_saver_new(view, &saver) == 0 &&
	      shard_loader_new(&loader) == 0);
	for (size_t len; (len = shard_saver_read(saver, bytes, piece % sizeof bytes + 1)) > 0;)
		CHECK(shard_loader_write(loader, bytes, len, NULL) == 0);
	CHECK(shard_saver_error(saver) == 0 && shard_loader_end(loader, &copy, NULL) == 0);
	CHECK(shard_machine.hash(copy) == shard_machine.hash(state));
	CHECK(shard_next_namespace(copy, 0) == shard_next_namespace(state, 0));
	(void)shard_machine.free(copy);
	(void)shard_loader_free(loader);
	(void)shard_saver_free(saver);
}

/* Frees @loader. Returns the state, or NULL if the input is refused. */
static void *load(void *loader, const uint8_t *data, size_t size)
{
	struct err err = {0};
	void *state = NULL;

	if (shard_loader_write(loader, data, size, &err) != 0 || shard_loader_end(loader, &state, &err) != 0)
		CHECK(!state && err.text[0]);
	(void)shard_loader_free(loader);
	return state;
}

/* Loads the input into a store, takes a checkpoint, and opens that again. */
static void check_store(const uint8_t *data, size_t size, uint64_t hash)
{
	char *dir = folder_new(), name[MACHINE_STORE_NAME_BYTES];
	CLEANUP(fd_close) int dir_fd = folder_open(dir);
	void *loader = NULL, *view = NULL;
	uint64_t label = 0;

	CHECK(shard_store.loader_new(dir_fd, &loader) == 0);
	void *state = load(loader, data, size);
	CHECK(state && shard_machine.hash(state) == hash && shard_store.is_due(state));
	CHECK(shard_view(state, &view) == 0 &&
	      shard_store.checkpoint(view, dir_fd, &hash, sizeof hash, name, NULL) == 0);
	CHECK(shard_store.adopt(state, view) == 0 && !shard_store.is_due(state));
	(void)shard_view_free(view);
	state = shard_machine.free(state);

	CHECK(shard_store.open(dir_fd, name, true, &label, sizeof label, &state, NULL) == 0);
	CHECK(label == hash && shard_machine.hash(state) == hash);
	check_round_trip(state, size);
	(void)shard_machine.free(state);
	shard_store.remove(dir_fd, name);
	folder_free(dir);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	void *loader = NULL, *checker = NULL;

	CHECK(shard_loader_new(&loader) == 0 && shard_checker_new(&checker) == 0);
	void *state = load(loader, data, size), *checked = load(checker, data, size);
	CHECK(!state == !checked);
	if (state)
		check_round_trip(state, size);
	if (state && shard_store.is_used(state))
		check_store(data, size, shard_machine.hash(state));
	(void)shard_machine.free(checked);
	(void)shard_machine.free(state);
	return 0;
}
