/*
 * Any bytes as a backup: read as they came, and with a digest that is right, for else nothing is ever counted. What is taken is a
 * valid state, and a backup of that without any chunk gives the same state back and says that every version lacks something.
 * Its data groups, which are only checked at first, must load and survive that backup too.
 *
 * Decoders: metadata/backup/read.c metadata/backup/names.c
 */
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>

#include "common/base/fd.h"
#include "common/base/hash.h"
#include "metadata/backup/backup.h"
#include "metadata/shard/snapshot.h"

#define FILE_MAX (1u << 16)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int to_file(void *fd, const void *bytes, size_t len)
{
	return fd_write_full(*(const int *)fd, bytes, len);
}

/* Reads the accepted backup @fd once more, now with its data groups, and takes a view of each. */
static void load_groups(int fd, struct backup_groups *ret)
{
	CLEANUP(state_free) struct state *s = NULL;
	struct backup_summary is;

	CHECK(backup_read(fd, -1, &is, &s, ret, NULL) == 0);
	for (size_t i = 0; i < DATA_GROUPS_MAX && ret->states[i]; i++)
		CHECK(shard_view(ret->states[i], &ret->views[i]) == 0);
}

static void write_again(struct state *s, struct backup_groups *groups, const struct backup_summary *was)
{
	CLEANUP(fd_close) int fd = memfd_create("again", MFD_CLOEXEC);
	CLEANUP(fd_close) int no_chunks = open("/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(state_free) struct state *again = NULL;
	struct backup_groups copies = {0};
	struct state_view *v = NULL;
	struct backup_summary is;

	CHECK(state_view_new(s, &v) == 0);
	CHECK(backup_write(v, groups, was->cluster, no_chunks, to_file, &fd, NULL) == 0);
	CHECK(backup_read(fd, -1, &is, &again, &copies, NULL) == 0);
	for (size_t i = 0; i < DATA_GROUPS_MAX; i++) {
		const void *group = groups->states[i], *copy = copies.states[i];
		CHECK(group ? copy && shard_machine.hash(copy) == shard_machine.hash(group) : !copy);
	}
	backup_groups_done(&copies);
	CHECK(is.cluster == was->cluster && is.state.hash == was->state.hash &&
	      is.state.index == was->state.index);
	CHECK(is.versions == was->versions && is.incomplete == is.versions && !is.chunks);
}

/* Whether it is taken. */
static bool try_file(const uint8_t *data, size_t size)
{
	CLEANUP(fd_close) int fd = memfd_create("backup", MFD_CLOEXEC);
	CLEANUP(state_free) struct state *s = NULL;
	struct backup_summary is;
	struct backup_groups groups = {0};
	struct err err = {0};

	CHECK(fd >= 0 && fd_write_full(fd, data, size) == 0);
	if (backup_read(fd, -1, &is, &s, NULL, &err) != 0) {
		CHECK(!s && err.text[0]);
		return false;
	}
	state_check(s);
	CHECK(is.incomplete <= is.versions && is.chunks <= is.chunk_bytes && is.chunk_bytes < size);
	CHECK(is.chunks || is.incomplete == is.versions);
	load_groups(fd, &groups);
	write_again(s, &groups, &is);
	backup_groups_done(&groups);
	return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static uint8_t bytes[FILE_MAX];

	if (size > FILE_MAX)
		return 0;
	bool is_taken = try_file(data, size);
	if (size < HASH256_BYTES)
		return 0;
	memcpy(bytes, data, size);
	const struct hash256 digest = hash256_of(bytes, size - HASH256_BYTES);
	memcpy(bytes + size - HASH256_BYTES, digest.bytes, HASH256_BYTES);
	if (memcmp(bytes, data, size) == 0)
		return 0;
	CHECK(!is_taken);
	(void)try_file(bytes, size);
	return 0;
}
