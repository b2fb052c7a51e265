/*
 * Any bytes as the saved state of a data group. What loads must survive being saved and loaded in small pieces.
 *
 * Decoders: metadata/shard/snapshot.c
 */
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
	CHECK(shard_loader_end(loader, &copy, NULL) == 0);
	CHECK(shard_machine.hash(copy) == shard_machine.hash(state));
	CHECK(shard_next_namespace(copy, 0) == shard_next_namespace(state, 0));
	(void)shard_machine.free(copy);
	(void)shard_loader_free(loader);
	(void)shard_saver_free(saver);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	void *loader = NULL, *state = NULL;

	CHECK(shard_loader_new(&loader) == 0);
	if (shard_loader_write(loader, data, size, NULL) == 0 && shard_loader_end(loader, &state, NULL) == 0)
		check_round_trip(state, size);
	(void)shard_machine.free(state);
	(void)shard_loader_free(loader);
	return 0;
}
