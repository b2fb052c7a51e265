/*
 * Any bytes as the file of a snapshot: read as they came, and with a digest that is right, for else nothing but that is
 * tried. What is taken is written the same again.
 *
 * Decoders: metadata/node/snapshot_file.c
 */
#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "metadata/node/snapshot_file.h"

#define TEST_PAD 0u
#include "metadata/node/test_machine.h"

#define FILE_MAX (1u << 16)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct snapshot_folder files = {&snapshot_dir_ops, NULL, &test_machine,
					     NULL}; /* no name is used */

static int file_of(const uint8_t *data, size_t size)
{
	int fd = memfd_create("snapshot", MFD_CLOEXEC);

	CHECK(fd >= 0 && fd_write_full(fd, data, size) == 0);
	return fd;
}

static void write_again(const struct raft_snapshot *s, void *state, const uint8_t *data, size_t size)
{
	int fd = file_of(data, 0);
	static uint8_t again[FILE_MAX];
	void *view = NULL;

	CHECK(test_machine.view(state, &view) == 0);
	CHECK(snapshot_write(&files, fd, s, view, NULL) == 0);
	CHECK(fd_pread_full(fd, again, size, 0) == 0 && memcmp(again, data, SNAPSHOT_HEADER_BYTES) == 0);
	(void)close(fd);
}

static void try_file(const uint8_t *data, size_t size)
{
	int fd = file_of(data, size);
	struct raft_snapshot s;
	void *state = NULL;

	if (snapshot_read(&files, fd, &s, &state, NULL) == 0) {
		write_again(&s, state, data, size);
		(void)test_machine.free(state);
	}
	(void)close(fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static uint8_t bytes[FILE_MAX];

	if (size > FILE_MAX)
		return 0;
	try_file(data, size);
	if (size < SNAPSHOT_BYTES_MIN)
		return 0;
	memcpy(bytes, data, size);
	const struct hash256 digest = hash256_of(bytes, size - HASH256_BYTES);
	memcpy(bytes + size - HASH256_BYTES, digest.bytes, HASH256_BYTES);
	try_file(bytes, size);
	return 0;
}
