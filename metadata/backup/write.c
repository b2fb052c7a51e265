#include <errno.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/manifest/manifest.h"
#include "common/master/chunk_wire.h"
#include "metadata/backup/internal.h"
#include "metadata/shard/snapshot.h"
#include "metadata/state/query.h"

struct output {
	backup_sink *sink;
	void *arg;
	struct hash256_sum *sum;
};

static int put(struct output *o, const void *bytes, size_t len)
{
	int r = 0;

	hash256_sum_add(o->sum, bytes, len);
	for (size_t at = 0; !r && at < len; at += BACKUP_PIECE_MAX)
		r = o->sink(o->arg, (const uint8_t *)bytes + at, MIN(len - at, BACKUP_PIECE_MAX));
	return r;
}

static int put_head(struct output *o, enum block kind, size_t len)
{
	uint8_t head[BLOCK_HEAD_BYTES];

	put_le32(head, kind);
	put_le32(head + 4, (uint32_t)len);
	return put(o, head, sizeof head);
}

static int put_block(struct output *o, enum block kind, const void *bytes, size_t len)
{
	int r = put_head(o, kind, len);

	return r ? r : put(o, bytes, len);
}

/* ---- chunks ---- */

/* 0 with *ret owned by the caller, NULL where it is not there or damaged; or -errno. */
static int read_chunk(int chunks_fd, const struct hash256 *hash, char **ret, size_t *ret_len)
{
	char name[HASH256_HEX];

	hash256_hex(hash, name);
	int r = fd_read_file(chunks_fd, name, CHUNK_BYTES_MAX, ret, ret_len);
	if (r)
		return r == -ENOENT || r == -EIO || r == -EFBIG ? 0 : r;
	const struct hash256 is = hash256_of(*ret, *ret_len);
	if (hash256_compare(&is, hash) != 0)
		*ret = mem_free(*ret);
	return 0;
}

/* All that the versions of @v name, each once. */
static int gather(const struct state_view *v, int chunks_fd, struct names *all)
{
	struct record note = {.kind = RECORD_NOTE};
	int r = names_of_roots(v, all);
	size_t roots = all->count, sorted = roots;
	struct names named = {0};

	for (size_t i = 0, len = 0; !r && i < roots; i++) {
		CLEANUP(free_str) char *root = NULL;
		r = read_chunk(chunks_fd, &all->at[i], &root, &len);
		if (!r && root)
			r = manifest_root_names((const uint8_t *)root, len, names_add, &named);
		if (named.count > 2 * sorted) { /* versions of a dataset name mostly the same */
			names_sort(&named);
			sorted = MAX(sorted, named.count);
		}
	}
	for (size_t i = 0; !r && i < named.count; i++)
		r = names_add(all, &named.at[i]);
	names_done(&named);
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &note); first = false)
		r = names_add(all, &note.note.chunk);
	names_sort(all);
	return r;
}

static int put_chunks(struct output *o, int chunks_fd, const struct names *all)
{
	int r = 0;

	for (size_t i = 0, len = 0; !r && i < all->count; i++) {
		CLEANUP(free_str) char *chunk = NULL;
		r = read_chunk(chunks_fd, &all->at[i], &chunk, &len);
		if (!r && chunk)
			r = put_block(o, BLOCK_CHUNK, chunk, len);
	}
	return r;
}

/* ---- the whole ---- */

/* Takes @v. */
static int put_state(struct output *o, struct state_view *v, uint64_t cluster)
{
	CLEANUP(state_saver_free) struct state_saver *saver = NULL;
	CLEANUP(mem_free) void *piece = mem_alloc(BACKUP_PIECE_MAX);
	uint8_t head[BACKUP_HEAD_BYTES];
	int r = state_saver_new(v, &saver);

	if (r || !piece)
		return -ENOMEM;
	put_le32(head, BACKUP_MAGIC);
	put_le32(head + 4, BACKUP_VERSION);
	put_le64(head + 8, cluster);
	r = put(o, head, sizeof head);
	for (size_t len; !r && (len = state_saver_read(saver, piece, BACKUP_PIECE_MAX)) > 0;)
		r = put_block(o, BLOCK_STATE, piece, len);
	return r;
}

/* Takes @view. */
static int put_group(struct output *o, uint32_t number, void *view)
{
	CLEANUP(mem_free) void *piece = mem_alloc(BACKUP_PIECE_MAX);
	uint8_t *bytes = piece;
	void *saver = NULL;
	int r = shard_saver_new(view, &saver) == 0 && piece ? 0 : -ENOMEM;

	for (size_t len; !r && (len = shard_saver_read(saver, bytes + 1, BACKUP_PIECE_MAX - 1)) > 0;) {
		bytes[0] = (uint8_t)number;
		r = put_block(o, BLOCK_GROUP, piece, len + 1);
	}
	if (!r)
		r = shard_saver_error(saver);
	(void)shard_saver_free(saver);
	return r;
}

void backup_groups_done(struct backup_groups *g)
{
	for (uint32_t i = 0; i < DATA_GROUPS_MAX; i++) {
		g->views[i] = shard_view_free(g->views[i]);
		g->states[i] = shard_machine.free(g->states[i]);
	}
}

static int put_end(struct output *o)
{
	int r = put_head(o, BLOCK_END, HASH256_BYTES);
	const struct hash256 digest = hash256_sum_end(o->sum);

	return r ? r : o->sink(o->arg, digest.bytes, HASH256_BYTES);
}

int backup_write(struct state_view *v, struct backup_groups *groups, uint64_t cluster, int chunks_fd,
		 backup_sink *sink, void *arg, struct err *err)
{
	struct output o = {sink, arg, NULL};
	struct names all = {0};
	int r = hash256_sum_new(&o.sum);

	if (!r)
		r = gather(v, chunks_fd, &all);
	if (r)
		(void)state_view_free(v);
	else
		r = put_state(&o, v, cluster);
	for (uint32_t i = 0; !r && groups && i < DATA_GROUPS_MAX && groups->views[i]; i++)
		r = put_group(&o, i + 1, TAKE(groups->views[i]));
	if (!r)
		r = put_chunks(&o, chunks_fd, &all);
	if (!r)
		r = put_end(&o);
	names_done(&all);
	(void)hash256_sum_free(o.sum);
	return r ? err_set(err, r, "writing a backup: %s", err_text(r)) : 0;
}
