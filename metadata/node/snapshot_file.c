#include "metadata/node/snapshot_file.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/raft/mutant.h"

#define MAGIC       0x504e534cu /* "LSNP" */
#define VERSION     1u
#define AT_MEMBERS  32u
#define PIECE_BYTES (256u << 10)

void snapshot_header_encode(const struct raft_snapshot *s, uint8_t out[SNAPSHOT_HEADER_BYTES])
{
	memset(out, 0, SNAPSHOT_HEADER_BYTES);
	put_le32(out, MAGIC);
	put_le32(out + 4, VERSION);
	put_le64(out + 8, s->index);
	put_le64(out + 16, s->term);
	put_le32(out + 24, s->members.count);
	for (uint32_t i = 0; i < s->members.count; i++) {
		put_le64(out + AT_MEMBERS + 16 * i, s->members.m[i].id);
		put_le64(out + AT_MEMBERS + 16 * i + 8, s->members.m[i].learner);
	}
}

int snapshot_header_decode(const uint8_t in[SNAPSHOT_HEADER_BYTES], struct raft_snapshot *ret)
{
	uint8_t again[SNAPSHOT_HEADER_BYTES];
	struct raft_snapshot s = {.index = get_le64(in + 8), .term = get_le64(in + 16)};

	if (get_le32(in) != MAGIC)
		return -ERR_CORRUPT;
	if (get_le32(in + 4) != VERSION)
		return -ERR_UNSUPPORTED;
	s.members.count = get_le32(in + 24);
	if (s.members.count > RAFT_MEMBERS_MAX || s.index == 0 || s.term == 0)
		return -ERR_CORRUPT;
	for (uint32_t i = 0; i < s.members.count; i++)
		s.members.m[i] = (struct raft_member){get_le64(in + AT_MEMBERS + 16 * i),
						      get_le64(in + AT_MEMBERS + 16 * i + 8) == 1};
	/* All else must be zero, or what was decoded: one header has one form. */
	snapshot_header_encode(&s, again);
	if (memcmp(again, in, sizeof again) != 0)
		return -ERR_CORRUPT;
	*ret = s;
	return 0;
}

/* ---- writing ---- */

struct output {
	const struct snapshot_folder *f;
	int file;
	struct hash256_sum *sum;
};

static int put(struct output *o, const void *bytes, size_t len)
{
	hash256_sum_add(o->sum, bytes, len);
	return o->f->ops->append(o->f->folder, o->file, bytes, len);
}

static int put_state(struct output *o, const struct machine *m, void *saver)
{
	CLEANUP(mem_free) void *piece = mem_alloc(PIECE_BYTES);
	size_t n;
	int r = piece ? 0 : -ENOMEM;

	while (r == 0 && (n = m->saver_read(saver, piece, PIECE_BYTES)) > 0)
		r = put(o, piece, n);
	return r || !m->saver_error ? r : m->saver_error(saver);
}

int snapshot_write(const struct snapshot_folder *f, int file, const struct raft_snapshot *s, void *view,
		   struct err *err)
{
	CLEANUP(hash256_sum_free) struct hash256_sum *sum = NULL;
	const struct machine *m = f->machine;
	uint8_t header[SNAPSHOT_HEADER_BYTES];
	void *saver = NULL;
	int r = m->saver_new(view, &saver);

	if (r == 0)
		r = hash256_sum_new(&sum);
	struct output o = {f, file, sum};
	snapshot_header_encode(s, header);
	if (r == 0)
		r = put(&o, header, sizeof header);
	if (r == 0)
		r = put_state(&o, m, saver);
	if (saver)
		(void)m->saver_free(saver);
	if (r == 0) {
		const struct hash256 digest = hash256_sum_end(sum);
		r = f->ops->append(f->folder, file, digest.bytes, sizeof digest.bytes);
	}
	if (r == 0 && !MUTANT(SNAPSHOT_UNSYNCED))
		r = f->ops->sync(f->folder, file);
	return r ? err_set(err, r, "writing a snapshot: %s", err_text(r)) : 0;
}

/* ---- reading ---- */

#define ROTTED "checksum mismatch"

int snapshot_measure(const struct snapshot_folder *f, int file, uint64_t *ret_bytes,
		     struct hash256 *ret_digest)
{
	uint64_t bytes = 0;
	int r = f->ops->size(f->folder, file, &bytes);

	if (r)
		return r;
	if (bytes < SNAPSHOT_BYTES_MIN)
		return -ERR_CORRUPT;
	r = f->ops->read(f->folder, file, ret_digest->bytes, HASH256_BYTES, bytes - HASH256_BYTES);
	if (r == 0)
		*ret_bytes = bytes;
	return r;
}

/* The bytes from @begin to the digest at @end, into @sum, and into @loader if there is one. */
static int read_state(const struct snapshot_folder *f, int file, uint64_t begin, uint64_t end, void *loader,
		      struct hash256_sum *sum, struct err *err)
{
	CLEANUP(mem_free) void *piece = mem_alloc(PIECE_BYTES);
	int r = piece ? 0 : err_set(err, -ENOMEM, "out of memory");

	for (uint64_t at = begin, n; r == 0 && at < end; at += n) {
		n = MIN(end - at, PIECE_BYTES);
		r = f->ops->read(f->folder, file, piece, (size_t)n, at);
		if (r)
			return err_set(err, r, "%s", err_text(r));
		hash256_sum_add(sum, piece, (size_t)n);
		if (loader)
			r = f->machine->loader_write(loader, piece, (size_t)n, err);
	}
	return r;
}

/* @loaded: what the loader said so far. */
static int finish(const struct machine *m, void *loader, struct hash256_sum *sum,
		  const struct hash256 *digest, int loaded, void **ret_state, struct err *err)
{
	const struct hash256 is = hash256_sum_end(sum);

	if (loaded == 0 && hash256_compare(&is, digest) != 0)
		return err_set(err, -ERR_CORRUPT, ROTTED);
	return loaded ? loaded : m->loader_end(loader, ret_state, err);
}

static int read_known(const struct snapshot_folder *f, int file, struct raft_snapshot *ret, void **ret_state,
		      struct err *err)
{
	CLEANUP(hash256_sum_free) struct hash256_sum *sum = NULL;
	const struct machine *m = f->machine;
	uint8_t header[SNAPSHOT_HEADER_BYTES];
	struct raft_snapshot s;
	struct hash256 digest;
	uint64_t bytes = 0;
	void *loader = NULL;
	int r = snapshot_measure(f, file, &bytes, &digest);

	if (r == 0)
		r = f->ops->read(f->folder, file, header, sizeof header, 0);
	if (r == 0)
		r = snapshot_header_decode(header, &s);
	if (r == 0)
		r = hash256_sum_new(&sum);
	if (r == 0)
		r = m->store && f->stores_fd ? m->store->loader_new(*f->stores_fd, &loader)
					     : m->loader_new(&loader);
	if (r)
		return err_set(err, r, "%s", err_text(r));
	hash256_sum_add(sum, header, sizeof header);
	r = read_state(f, file, SNAPSHOT_HEADER_BYTES, bytes - HASH256_BYTES, loader, sum, err);
	r = finish(m, loader, sum, &digest, r, ret_state, err);
	(void)m->loader_free(loader);
	if (r == 0)
		*ret = s;
	return r;
}

/* Whether the file is known not to be what was written. In every version it ends in the digest of all before. */
static bool has_rotted(const struct snapshot_folder *f, int file)
{
	CLEANUP(hash256_sum_free) struct hash256_sum *sum = NULL;
	struct hash256 digest;
	uint64_t bytes = 0;

	if (snapshot_measure(f, file, &bytes, &digest) != 0 || hash256_sum_new(&sum) != 0 ||
	    read_state(f, file, 0, bytes - HASH256_BYTES, NULL, sum, NULL) != 0)
		return false;
	const struct hash256 is = hash256_sum_end(sum);
	return hash256_compare(&is, &digest) != 0;
}

int snapshot_read(const struct snapshot_folder *f, int file, struct raft_snapshot *ret, void **ret_state,
		  struct err *err)
{
	int r = read_known(f, file, ret, ret_state, err);

	return r == -ERR_UNSUPPORTED && has_rotted(f, file) ? err_set(err, -ERR_CORRUPT, ROTTED) : r;
}
