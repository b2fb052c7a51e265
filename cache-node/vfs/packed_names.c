#include "cache-node/vfs/packed_names.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

/* Values of entry.form beside the lengths of validators. */
enum { FORM_ETAG = VALIDATOR_BYTES_MAX + 1, FORM_DIRECTORY };

struct entry {
	uint8_t cookie[8], size[8], mtime_s[4];
	struct etag etag; /* with FORM_ETAG, the validator */
	uint8_t form;
	uint8_t validator[];
};

static struct entry pack(const struct directory_item *item)
{
	const struct vfs_attr e = vfs_record_attr(item->record);
	const struct etag parsed = etag_parse(e.validator.bytes, e.validator.len);
	struct entry out = {.etag = e.etag, .form = e.type == VFS_DIR ? FORM_DIRECTORY : e.validator.len};

	put_le64(out.cookie, item->cookie);
	put_le64(out.size, e.size);
	put_le32(out.mtime_s, (uint32_t)(e.mtime_ns / NS_PER_S));
	if (etag_is_known(&parsed) && !etag_is_known(&e.etag)) {
		out.etag = parsed;
		out.form = FORM_ETAG;
	}
	return out;
}

static size_t validator_bytes(uint8_t form)
{
	return form < FORM_ETAG ? form : 0;
}

static struct vfs_attr unpack(const struct packed_names *p, const struct entry *in, const char *path,
			      size_t len)
{
	size_t key_start = MIN(p->key_start, len);
	struct vfs_attr e = {.type = in->form == FORM_DIRECTORY ? VFS_DIR : VFS_FILE,
			     .source = p->source,
			     .size = get_le64(in->size),
			     .mtime_ns = get_le32(in->mtime_s) * NS_PER_S,
			     .path = path,
			     .path_len = len,
			     .key = path + key_start,
			     .key_len = len - key_start};

	if (e.type == VFS_DIR)
		return e;
	e.validator.kind = VALIDATOR_STRONG;
	if (in->form == FORM_ETAG) {
		etag_format(&in->etag, (char *)e.validator.bytes);
		e.validator.len = (uint8_t)strlen((const char *)e.validator.bytes);
	} else {
		e.etag = in->etag;
		e.validator.len = in->form;
		memcpy(e.validator.bytes, in->validator, in->form);
	}
	return e;
}

static void add(struct packed_names *p, const struct directory_item *item)
{
	const struct vfs_attr e = vfs_record_attr(item->record);
	struct entry *out = (struct entry *)(p->entries + p->count * p->stride);

	if (!p->count) {
		p->source = e.source;
		p->key_start = e.path_len - MIN(e.key_len, e.path_len);
	}
	*out = pack(item);
	memcpy(out->validator, e.validator.bytes, validator_bytes(out->form));
	const struct vfs_attr back = unpack(p, out, e.path, e.path_len);
	CLEANUP(vfs_record_free) struct vfs_record *record = vfs_record_new(&back);
	p->count += record && vfs_record_size(record) == vfs_record_size(item->record) &&
		    memcmp(record, item->record, vfs_record_size(record)) == 0;
}

struct packed_names *packed_names_new(const struct directory *d)
{
	size_t stride = sizeof(struct entry);

	for (size_t i = 0; i < d->count; i++)
		stride = MAX(stride, sizeof(struct entry) + validator_bytes(pack(&d->items[i]).form));
	struct packed_names *p = mem_calloc(1, sizeof *p + d->count * stride);
	if (!p)
		return NULL;
	p->stride = stride;
	for (size_t i = 0; i < d->count; i++)
		add(p, &d->items[i]);
	struct packed_names *smaller = mem_resize(p, 1, sizeof *p + p->count * stride);
	return smaller ? smaller : p;
}

static int compare_cookie(const void *cookie, const void *entry)
{
	uint64_t a = *(const uint64_t *)cookie, b = get_le64(((const struct entry *)entry)->cookie);

	return (a > b) - (a < b);
}

bool packed_names_find(const struct packed_names *p, const char *path, size_t len, struct vfs_attr *ret)
{
	uint64_t cookie = directory_cookie(path, len);
	const struct entry *found = bsearch(&cookie, p->entries, p->count, p->stride, compare_cookie);

	if (found)
		*ret = unpack(p, found, path, len);
	return found != NULL;
}
