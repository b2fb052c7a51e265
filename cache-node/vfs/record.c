#include "cache-node/vfs/record.h"

#include <string.h>

#include "cache-node/vfs/snapshot.h"
#include "common/base/mem.h"

static size_t etag_len(const struct vfs_record *r)
{
	return r->validator_kind & VFS_RECORD_HAS_ETAG ? sizeof(struct etag) : 0;
}

static size_t posix_len(const struct vfs_record *r)
{
	return r->validator_kind & VFS_RECORD_HAS_POSIX ? sizeof(struct posix_metadata) : 0;
}

size_t vfs_record_size(const struct vfs_record *r)
{
	return offsetof(struct vfs_record, text) + r->path_len + r->key_len + r->target_len +
	       r->validator_len + etag_len(r) + posix_len(r);
}

static char *append(char *to, const void *from, size_t len)
{
	return len ? mempcpy(to, from, len) : to;
}

struct vfs_record *vfs_record_new(const struct vfs_attr *e)
{
	bool own_key = e->key && (e->key_len != e->path_len || memcmp(e->key, e->path, e->key_len) != 0);
	const struct vfs_record fixed = {
		.size = e->size,
		.mtime_ns = e->mtime_ns,
		.path_len = (uint16_t)e->path_len,
		.key_len = (uint16_t)(own_key ? e->key_len : 0),
		.target_len = (uint16_t)e->target_len,
		.mode = e->mode,
		.type = (uint8_t)e->type,
		.source = (uint8_t)e->source,
		.validator_kind = e->validator.kind | (etag_is_known(&e->etag) ? VFS_RECORD_HAS_ETAG : 0) |
				  (e->posix.fields ? VFS_RECORD_HAS_POSIX : 0),
		.validator_len = e->validator.len};
	struct vfs_record *r = mem_alloc(MAX(vfs_record_size(&fixed), sizeof *r));

	if (!r)
		return NULL;
	*r = fixed;
	char *at = append(r->text, e->path, e->path_len);
	at = append(at, e->key, own_key ? e->key_len : 0);
	at = append(at, e->target, e->target_len);
	at = append(at, e->validator.bytes, e->validator.len);
	at = append(at, &e->etag, etag_len(r));
	(void)append(at, &e->posix, posix_len(r));
	return r;
}

struct vfs_attr vfs_record_attr(const struct vfs_record *r)
{
	const char *key = r->text + r->path_len, *target = key + r->key_len;
	struct vfs_attr e = {.type = r->type,
			     .mode = r->mode,
			     .source = r->source,
			     .size = r->size,
			     .mtime_ns = r->mtime_ns,
			     .validator = {.kind = r->validator_kind & (VFS_RECORD_HAS_POSIX - 1),
					   .len = r->validator_len},
			     .path = r->text,
			     .path_len = r->path_len,
			     .key = r->key_len ? key : r->text,
			     .key_len = r->key_len ? r->key_len : r->path_len,
			     .target = target,
			     .target_len = r->target_len};

	memcpy(e.validator.bytes, target + r->target_len,
	       MIN((size_t)r->validator_len, sizeof e.validator.bytes));
	memcpy(&e.etag, target + r->target_len + r->validator_len, etag_len(r));
	memcpy(&e.posix, target + r->target_len + r->validator_len + etag_len(r), posix_len(r));
	return e;
}

static const char *terminated(char *to, const char *from, size_t len)
{
	*append(to, from, len) = '\0';
	return to;
}

int vfs_record_entry(const struct vfs_record *r, uint64_t config, struct vfs_entry *ret)
{
	struct manifest_found *f = (void *)ret->backend;
	struct vfs_attr *e = &ret->e;

	if (r->path_len > VFS_PATH_MAX || r->key_len > VFS_PATH_MAX || r->target_len > VFS_PATH_MAX ||
	    r->validator_len > VALIDATOR_BYTES_MAX)
		return -ERR_CORRUPT;
	*e = vfs_record_attr(r);
	e->config = config;
	e->path = terminated(f->path, e->path, e->path_len);
	e->key = terminated(f->key, e->key, e->key_len);
	e->target = e->type == VFS_SYMLINK ? terminated(f->target, e->target, e->target_len) : NULL;
	f->e = (struct manifest_entry){.type = MANIFEST_FILE,
				       .source = e->source,
				       .size = e->size,
				       .validator = e->validator,
				       .path = e->path,
				       .path_len = e->path_len,
				       .key = e->key,
				       .key_len = e->key_len};
	return 0;
}

uint64_t vfs_record_identity(const struct vfs_record *r)
{
	static const uint8_t key[16] = "larder records.";

	return r->type == VFS_DIR ? siphash24(key, r->text, r->path_len)
				  : siphash24(key, r, vfs_record_size(r));
}

struct vfs_record *vfs_record_free(struct vfs_record *r)
{
	return mem_free(r);
}
