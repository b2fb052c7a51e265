#include "cache-node/sync/listed_snapshot.h"

#include <stdio.h>

#include "cache-node/snapshot/destination.h"
#include "common/base/text.h"
#include "common/source/link_object.h"

struct listing {
	const char *directory, *versions_prefix;
	struct source_visitor visitor;
};

/* The top directory also keeps out those who could not get to it. 0 if it has no mode. */
static uint32_t mode_of(const struct snapshot_entry *e)
{
	uint32_t mode = e->fields & SNAPSHOT_MODE ? e->mode & 07777 : ACCESSPERMS, closed = 0;

	for (const struct snapshot_ancestor *a = e->ancestors; a < e->ancestors + e->ancestor_count; a++)
		if (a->fields & SNAPSHOT_MODE)
			closed |= (a->mode & S_IXGRP ? 0u : S_IRWXG) | (a->mode & S_IXOTH ? 0u : S_IRWXO);
	if (!(e->fields & SNAPSHOT_MODE) && !closed)
		return 0;
	return mode & ~closed ? mode & ~closed : SOURCE_NO_ACCESS;
}

static int visit_entry(void *listing, const struct snapshot_entry *e, UNUSED uint64_t position)
{
	const struct listing *l = listing;
	char key[SNAPSHOT_KEY_BYTES];

	if (!S_ISREG(e->mode) && !S_ISDIR(e->mode) && !S_ISLNK(e->mode)) /* as in any other source */
		return 0;
	int len = snprintf(key, sizeof key, "%s%s",
			   !e->key         ? ""
			   : e->is_version ? l->versions_prefix
					   : l->directory,
			   e->key ? e->key : e->path);
	if (len > SOURCE_KEY_MAX)
		return -ENAMETOOLONG;
	const struct source_entry entry = {.type = S_ISDIR(e->mode)   ? SOURCE_TYPE_DIR
						   : S_ISLNK(e->mode) ? SOURCE_TYPE_SYMLINK
								      : SOURCE_TYPE_FILE,
					   .key = key,
					   .key_len = (size_t)len,
					   .path = e->path,
					   .path_len = strlen(e->path),
					   .target = e->target,
					   .target_len = e->target ? strlen(e->target) : 0,
					   .size = e->size,
					   .mtime_ns = e->mtime_ns,
					   .mode = mode_of(e),
					   .validator = e->validator};
	return *e->path || entry.mode ? l->visitor.visit(l->visitor.ctx, &entry) : 0;
}

int listed_snapshot_each(const struct sync_request *q, size_t index, struct source_visitor visitor,
			 struct err *err)
{
	const struct dataset_source *s = &q->dataset->sources[index];
	const struct destination d = {{.source = q->sources[index], .cancel = &q->cancel->is_cancelled},
				      q->cancel};
	CLEANUP(index_file_free) struct index_file *entries = NULL;
	struct listing l = {s->snapshot, "", visitor};
	struct snapshot_header h;
	int r = destination_fetch_index(&d, s->snapshot, q->temp_dir_fd, &h, &entries, err);

	if (r)
		return r;
	if (h.by_versions) /* a source reads nothing outside its prefix */
		l.versions_prefix = s->kind == SOURCE_S3 && strcmp(s->s3.bucket, h.bucket) == 0
					    ? text_after(h.prefix, s->s3.prefix)
					    : NULL;
	if (!l.versions_prefix)
		return err_set(
			err, -EINVAL,
			"the snapshot refers to versions in s3://%.100s/%.100s; use that bucket without a prefix, and write "
			"snapshot: %.100s%.130s",
			h.bucket, h.prefix, s->s3.prefix, s->snapshot);
	return index_file_each(entries, visit_entry, &l, err);
}
