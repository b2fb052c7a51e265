#include "common/master/backup_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/rpc/rpc.h"

#define FETCH_NS (3600 * NS_PER_S) /* as long as a connection lives */
#define MAGIC    "LBAK"

int backup_file_fetch(const char *address, struct tls *tls, int fd, uint64_t *ret_bytes, struct err *err)
{
	const Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	CLEANUP(rpc_client_free) struct rpc_client *client = NULL;
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	ProtobufCMessage *m;

	*ret_bytes = 0;
	int r = rpc_client_new_secure(address, tls, TLS_MASTER, &client, err);
	if (!r)
		r = rpc_stream_open(client, "/larder.v1.Master/Backup", &q.base,
				    &larder__v1__backup_piece__descriptor, FETCH_NS, false, &stream, err);
	while (!r && (r = rpc_stream_next(stream, &m, err)) == 1) {
		const Larder__V1__BackupPiece *piece = (const void *)m;
		*ret_bytes += piece->bytes.len;
		r = fd_write_full(fd, piece->bytes.data, piece->bytes.len);
		protobuf_c_message_free_unpacked(m, NULL);
		if (r)
			return err_set(err, r, "writing the backup: %s", err_text(r));
	}
	return r;
}

static int hash_file(int fd, uint64_t size, struct hash256 *ret)
{
	CLEANUP(hash256_sum_free) struct hash256_sum *sum = NULL;
	uint8_t block[64u << 10];
	int r = hash256_sum_new(&sum);

	for (uint64_t at = 0; !r && at < size; at += sizeof block) {
		size_t len = (size_t)MIN(size - at, sizeof block);
		r = fd_pread_full(fd, block, len, at);
		if (!r)
			hash256_sum_add(sum, block, len);
	}
	if (!r)
		*ret = hash256_sum_end(sum);
	return r;
}

int backup_file_check(int fd, struct err *err)
{
	struct hash256 stored, computed;
	char magic[sizeof MAGIC - 1];
	struct stat st;

	if (fstat(fd, &st) != 0)
		return err_set(err, -errno, "%s", err_text(errno));
	if (st.st_size <= HASH256_BYTES || fd_pread_full(fd, magic, sizeof magic, 0) != 0 ||
	    memcmp(magic, MAGIC, sizeof magic) != 0)
		return err_set(err, -ERR_CORRUPT, "this is not a backup of Larder's masters");
	uint64_t size = (uint64_t)st.st_size - HASH256_BYTES;
	int r = fd_pread_full(fd, stored.bytes, HASH256_BYTES, size);
	if (!r)
		r = hash_file(fd, size, &computed);
	if (r)
		return err_set(err, r, "reading the backup: %s", err_text(r));
	return hash256_compare(&stored, &computed) == 0
		       ? 0
		       : err_set(err, -ERR_CORRUPT,
				 "the backup is truncated or damaged: its checksum does not match");
}

/* 0 if @path is not a backup. */
static uint64_t cluster_of(const char *path)
{
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	uint8_t head[16];

	if (fd < 0 || fd_pread_full(fd, head, sizeof head, 0) != 0 || memcmp(head, MAGIC, strlen(MAGIC)) != 0)
		return 0;
	return get_le64(head + 8);
}

int backup_file_replace(const char *part, const char *path, struct err *err)
{
	uint64_t former = cluster_of(path);
	CLEANUP(free_str) char *aside = mem_printf("%s.%016" PRIx64, path, former);
	CLEANUP(free_str) char *copy = mem_strdup(path);

	if (!aside || !copy)
		return err_set(err, -ENOMEM, "out of memory");
	if (former && former != cluster_of(part)) {
		if (rename(path, aside) != 0)
			return err_set(err, -errno, "%s: %s", aside, err_text(-errno));
		(void)fprintf(
			stderr,
			"larder: warning: the previous backup is of another group of masters; kept it as %s\n",
			aside);
	}
	CLEANUP(fd_close) int dir = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0 || rename(part, path) != 0 || fsync(dir) != 0)
		return err_set(err, -errno, "%s: %s", path, err_text(-errno));
	return 0;
}
