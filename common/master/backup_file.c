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
#include "common/kube/kube.h"
#include "common/kube/saved_claims.h"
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

enum {
	FIRST_BLOCK_AT = 16,
	BLOCK_HEAD_BYTES = 8,
	KIND_END = 3,
	KIND_CLAIMS = 5,
	CLAIMS_BYTES_MAX = 256 << 20
};

static int write_block_head(int fd, uint32_t kind, size_t len, uint64_t *at)
{
	uint8_t head[BLOCK_HEAD_BYTES];

	put_le32(head, kind);
	put_le32(head + 4, (uint32_t)len);
	*at += sizeof head;
	return fd_pwrite_full(fd, head, sizeof head, *at - sizeof head);
}

/* Writes @text in place of the last block, and a new checksum after it. */
static int append_claims(int fd, const char *text)
{
	struct hash256 sum;
	struct stat st;
	size_t len = strlen(text);

	if (fstat(fd, &st) != 0)
		return -errno;
	uint64_t at = (uint64_t)st.st_size - HASH256_BYTES - BLOCK_HEAD_BYTES;
	int r = len > CLAIMS_BYTES_MAX ? -EFBIG : write_block_head(fd, KIND_CLAIMS, len, &at);
	if (!r)
		r = fd_pwrite_full(fd, text, len, at);
	at += len;
	if (!r)
		r = write_block_head(fd, KIND_END, sizeof sum, &at);
	if (!r)
		r = hash_file(fd, at, &sum);
	return r ? r : fd_pwrite_full(fd, &sum, sizeof sum, at);
}

int backup_file_add_claims(int fd, const cJSON *volumes, const cJSON *claims, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *saved = saved_claims_make(volumes, claims);
	char *text = saved ? cJSON_PrintUnformatted(saved) : NULL;
	int r = !text ? -ENOMEM : json_first(saved) ? append_claims(fd, text) : 0;

	cJSON_free(text);
	return r ? err_set(err, r, "adding the claims to the backup: %s", err_text(r)) : 0;
}

int backup_file_claims(int fd, cJSON **ret, struct err *err)
{
	uint8_t head[BLOCK_HEAD_BYTES] = {0};
	uint64_t at = FIRST_BLOCK_AT;
	int r = 0;

	*ret = NULL;
	for (; !r && get_le32(head) != KIND_CLAIMS; at += sizeof head) {
		if (get_le32(head) == KIND_END)
			return 0;
		at += get_le32(head + 4);
		r = fd_pread_full(fd, head, sizeof head, at);
	}
	size_t len = get_le32(head + 4);
	CLEANUP(free_str) char *text = r || len > CLAIMS_BYTES_MAX ? NULL : mem_alloc(len + 1);
	if (text && fd_pread_full(fd, text, len, at) == 0)
		*ret = cJSON_ParseWithLength(text, len);
	return *ret ? 0 : err_set(err, -ERR_CORRUPT, "cannot read the claims in the backup");
}

/* *ret is 0 if there is no backup at @path. */
static int read_cluster(const char *path, uint64_t *ret, struct err *err)
{
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	uint8_t head[16];
	ssize_t n = fd < 0 ? -1 : read(fd, head, sizeof head);

	*ret = n == sizeof head && memcmp(head, MAGIC, strlen(MAGIC)) == 0 ? get_le64(head + 8) : 0;
	return n < 0 && errno != ENOENT ? err_set(err, -errno, "%s: %s", path, err_text(-errno)) : 0;
}

int backup_file_keep_foreign(const char *path, const char *own, struct err *err)
{
	uint64_t former = 0, current = 0;
	int r = read_cluster(path, &former, err);

	if (!r)
		r = read_cluster(own, &current, err);
	if (r || !former || former == current)
		return r;
	for (unsigned number = 1;; number++) {
		CLEANUP(free_str) char *aside = mem_printf("%s.%016" PRIx64 "-%u", path, former, number);
		if (!aside)
			return err_set(err, -ENOMEM, "out of memory");
		if (access(aside, F_OK) == 0)
			continue;
		if (rename(path, aside) != 0)
			return err_set(err, -errno, "%s: %s", aside, err_text(-errno));
		(void)fprintf(
			stderr,
			"larder: warning: the previous backup is of another group of masters; kept it as %s\n",
			aside);
		return 0;
	}
}

int backup_file_replace(const char *part, const char *path, struct err *err)
{
	int r = backup_file_keep_foreign(path, part, err);
	if (r)
		return r;
	CLEANUP(free_str) char *copy = mem_strdup(path);
	CLEANUP(fd_close) int dir = copy ? open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
	if (dir < 0 || rename(part, path) != 0 || fsync(dir) != 0)
		return err_set(err, -errno, "%s: %s", path, err_text(-errno));
	return 0;
}
