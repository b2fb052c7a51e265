#include "cache-node/sync/changes.h"

#include "cache-node/sync/incomplete.h"
#include "common/base/clock.h"

#define AGE_MAX_NS (900 * NS_PER_S) /* a time further ahead was not given by a store's clock */

void listing_changes_add_age(struct listing_changes *c, int64_t mtime_ns, int64_t began_ns)
{
	if (mtime_ns > began_ns - AGE_MAX_NS && mtime_ns <= began_ns + AGE_MAX_NS)
		c->age_ns = MIN(c->age_ns, began_ns - mtime_ns);
}

/* Not 0, and small enough that no sum of them overflows. */
static uint64_t fingerprint(const struct manifest_entry *e)
{
	const uint64_t state[] = {e->size, (uint64_t)e->mtime_ns};

	return (uint64_t)crc32c(crc32c(0, e->path, e->path_len), state, sizeof state) + 1;
}

void listing_changes_add(struct listing_changes *c, const struct manifest_entry *old,
			 const struct manifest_entry *new_, int64_t began_ns)
{
	const struct manifest_entry *e = new_ ? new_ : old;

	if (!e || e->type == MANIFEST_DIR || incomplete_is_marker(e->path, e->path_len))
		return;
	c->all += fingerprint(e);
	if (new_)
		listing_changes_add_age(c, e->mtime_ns, began_ns);
	else
		c->deletions += fingerprint(e);
}

static int is_file_of(void *source, const struct manifest_found *f)
{
	return f->e.type == MANIFEST_FILE && f->e.source == *(const uint16_t *)source;
}

bool changes_had_files(struct manifest *version, uint16_t source, const char *path, size_t len)
{
	struct manifest_found top;

	return manifest_lookup(version, path, len, &top) == 0 &&
	       manifest_scan(version, top.e.ordinal, top.e.end, is_file_of, &source) > 0;
}
