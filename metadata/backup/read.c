/* Block after block. The state is whole when the first one of another kind comes, and says which of the chunks are roots. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/manifest/manifest.h"
#include "common/master/chunk_wire.h"
#include "metadata/backup/internal.h"
#include "metadata/shard/snapshot.h"
#include "metadata/state/query.h"

/* What a root names: so many of input.named from .first on. */
struct span {
	size_t first, count;
};

struct input {
	int fd, chunks_fd;
	uint64_t at;
	struct hash256_sum *sum;
	struct state_loader *loader;
	struct state *state; /* NULL: not whole yet */
	struct state_view *view;
	struct names roots, named, seen;
	struct span *spans; /* as .roots */
	void *group_loaders[DATA_GROUPS_MAX];
	const struct backup_groups *wanted; /* NULL: the groups are only checked */
	struct backup_groups groups;
	struct backup_summary is;
};

static int get(struct input *in, void *ret, size_t len, struct err *err)
{
	int r = fd_pread_full(in->fd, ret, len, in->at);

	in->at += len;
	if (r == -ENODATA)
		return err_set(err, -ERR_CORRUPT, "the backup is truncated");
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

static int get_summed(struct input *in, void *ret, size_t len, struct err *err)
{
	int r = get(in, ret, len, err);

	if (!r)
		hash256_sum_add(in->sum, ret, len);
	return r;
}

static int read_head(struct input *in, struct err *err)
{
	uint8_t head[BACKUP_HEAD_BYTES];
	int r = get_summed(in, head, sizeof head, err);

	if (r)
		return r;
	if (get_le32(head) != BACKUP_MAGIC)
		return err_set(err, -ERR_CORRUPT, "not a Larder backup");
	if (get_le32(head + 4) != BACKUP_VERSION)
		return err_set(err, -ERR_UNSUPPORTED,
			       "it is a backup of version %u, and this program supports %u",
			       get_le32(head + 4), BACKUP_VERSION);
	in->is.cluster = get_le64(head + 8);
	return 0;
}

/* ---- blocks ---- */

static int end_state(struct input *in, struct err *err)
{
	int r = state_loader_end(in->loader, &in->state, err);

	if (r)
		return r;
	in->is.state = state_status(in->state);
	if (state_view_new(in->state, &in->view) == 0 && names_of_roots(in->view, &in->roots) == 0)
		in->spans = mem_calloc(in->roots.count + 1, sizeof *in->spans);
	return in->spans ? 0 : err_set(err, -ENOMEM, "out of memory");
}

static int take_chunk(struct input *in, const uint8_t *bytes, size_t len, struct err *err)
{
	const struct hash256 hash = hash256_of(bytes, len), *root = names_find(&in->roots, &hash);
	char name[HASH256_HEX];
	size_t first = in->named.count;
	int r = names_add(&in->seen, &hash);

	if (!r && root) {
		r = manifest_root_names(bytes, len, names_add, &in->named);
		in->spans[root - in->roots.at] = (struct span){first, in->named.count - first};
	}
	hash256_hex(&hash, name);
	if (!r && in->chunks_fd >= 0)
		r = fd_write_file(in->chunks_fd, name, bytes, len, 0600);
	in->is.chunks++;
	in->is.chunk_bytes += len;
	return r ? err_set(err, r, "chunk %s: %s", name, err_text(r)) : 0;
}

static int start_group(const struct input *in, void **ret)
{
	if (!in->wanted)
		return shard_checker_new(ret);
	return in->wanted->stores_fd ? shard_store.loader_new(*in->wanted->stores_fd, ret)
				     : shard_loader_new(ret);
}

static int load_group(struct input *in, const uint8_t *bytes, size_t len, struct err *err)
{
	if (!bytes[0] || bytes[0] > query_group_count(in->view))
		return err_set(err, -ERR_CORRUPT, "it has an unknown data group");
	void **loader = &in->group_loaders[bytes[0] - 1];
	int r = *loader ? 0 : start_group(in, loader);
	return r ? r : shard_loader_write(*loader, bytes + 1, len - 1, err);
}

static int end_groups(struct input *in, struct err *err)
{
	int r = 0;

	for (uint32_t i = 0; !r && i < query_group_count(in->view); i++)
		r = in->group_loaders[i] ? shard_loader_end(in->group_loaders[i], &in->groups.states[i], err)
					 : err_set(err, -ERR_CORRUPT, "data group %u is missing", i + 1);
	for (uint32_t i = 0; !r && !in->is.defect.text && i < query_group_count(in->view); i++)
		in->is.defect = shard_checker_defect(in->group_loaders[i]);
	return r;
}

static int read_end(struct input *in, struct err *err)
{
	const struct hash256 is = hash256_sum_end(in->sum);
	struct hash256 was = {{0}};
	uint8_t more;
	int r = get(in, was.bytes, HASH256_BYTES, err);

	if (!r && (hash256_compare(&is, &was) != 0 || get(in, &more, 1, NULL) == 0))
		r = err_set(err, -ERR_CORRUPT, "checksum mismatch");
	return r ? r : end_groups(in, err);
}

/* 1: that was the last one. */
static int read_block(struct input *in, struct err *err)
{
	uint8_t head[BLOCK_HEAD_BYTES];
	int r = get_summed(in, head, sizeof head, err);

	if (r)
		return r;
	uint32_t kind = get_le32(head), len = get_le32(head + 4);
	bool fits = kind == BLOCK_STATE                           ? !in->state && len <= BACKUP_PIECE_MAX
		    : kind == BLOCK_GROUP                         ? len <= BACKUP_PIECE_MAX
		    : kind == BLOCK_CHUNK || kind == BLOCK_CLAIMS ? len <= CHUNK_BYTES_MAX
								  : kind == BLOCK_END && len == HASH256_BYTES;
	if (!fits || !len)
		return err_set(err, -ERR_CORRUPT, "it is damaged at byte %llu",
			       (unsigned long long)(in->at - sizeof head));
	r = kind != BLOCK_STATE && !in->state ? end_state(in, err) : 0;
	if (!r && kind == BLOCK_END)
		r = read_end(in, err);
	if (r || kind == BLOCK_END)
		return r ? r : 1;
	CLEANUP(mem_free) void *bytes = mem_alloc(len);
	r = bytes ? get_summed(in, bytes, len, err) : err_set(err, -ENOMEM, "out of memory");
	if (r || kind == BLOCK_CLAIMS) /* the kubectl plugin restores those */
		return r;
	if (kind == BLOCK_GROUP)
		return load_group(in, bytes, len, err);
	return kind == BLOCK_STATE ? state_loader_write(in->loader, bytes, len, err)
				   : take_chunk(in, bytes, len, err);
}

/* ---- what is missing ---- */

static bool is_complete(const struct input *in, const struct record *version)
{
	const struct span *s = &in->spans[names_find(&in->roots, &version->version.root) - in->roots.at];
	struct record note = {.kind = RECORD_NOTE, .name = version->name, .number = version->number};

	for (size_t i = s->first; i < s->first + s->count; i++)
		if (!names_find(&in->seen, &in->named.at[i]))
			return false;
	return names_find(&in->seen, &version->version.root) &&
	       (!query_get(in->view, &note) || names_find(&in->seen, &note.note.chunk));
}

static void count_versions(struct input *in)
{
	struct record v = {.kind = RECORD_VERSION};

	names_sort(&in->seen);
	for (bool first = true; query_next(in->view, RECORD_ALL, first, &v); first = false) {
		in->is.versions++;
		if (!is_complete(in, &v) && !in->is.incomplete++)
			(void)snprintf(in->is.first, sizeof in->is.first, "%.*s", (int)v.name.len,
				       (const char *)v.name.p);
	}
}

int backup_read(int fd, int chunks_fd, struct backup_summary *ret, struct state **ret_state,
		struct backup_groups *ret_groups, struct err *err)
{
	struct input in = {.fd = fd, .chunks_fd = chunks_fd, .wanted = ret_groups};
	int r = hash256_sum_new(&in.sum) == 0 && state_loader_new(&in.loader) == 0
			? read_head(&in, err)
			: err_set(err, -ENOMEM, "out of memory");

	while (r == 0)
		r = read_block(&in, err);
	if (r == 1) {
		count_versions(&in);
		*ret = in.is;
		*ret_state = TAKE(in.state);
	}
	if (r == 1 && ret_groups)
		*ret_groups = in.groups;
	else
		backup_groups_done(&in.groups);
	for (uint32_t i = 0; i < DATA_GROUPS_MAX; i++)
		(void)shard_loader_free(in.group_loaders[i]);
	names_done(&in.roots);
	names_done(&in.named);
	names_done(&in.seen);
	(void)mem_free(in.spans);
	(void)state_view_free(in.view);
	(void)state_free(in.state);
	(void)state_loader_free(in.loader);
	(void)hash256_sum_free(in.sum);
	return r == 1 ? 0 : r;
}
