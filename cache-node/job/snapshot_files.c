#include "cache-node/job/snapshot_files.h"

#include <stdio.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/snapshot_policy.h"
#include "common/dataset/stores.h"
#include "common/source/versions.h"
#include "common/source/web/response.h"

#define OBJECT_KEY_MAX  1024u               /* bytes, in S3, Cloud Storage and Azure */
#define REUSE_BYTES_MIN (UINT64_C(1) << 20) /* a smaller file is sent again, which takes fewer requests */
#define TRY_NEXT        1                   /* as a result: this method cannot save the file */

/* ---- keys ---- */

/* Stores refuse or trim some names, and Larder hides those of its own objects. */
static bool is_usable_name(const struct snapshot_files *f, const char *path)
{
	const struct dataset_source *s = f->store->policy->store->sources;
	const char *prefix = s->kind == SOURCE_S3 ? s->s3.prefix : s->setting[SOURCE_PREFIX];

	for (const char *p = path; *p; p++)
		if ((unsigned char)*p < ' ' || *p == 0x7f)
			return false;
	return (prefix ? strlen(prefix) : 0) + strlen(f->directory) + SNAPSHOT_ATTEMPT_BYTES +
			       strlen("files/") + strlen(path) <=
		       OBJECT_KEY_MAX &&
	       !strstr(path, ".larder-") && !strstr(path, ". ") && !strstr(path, " .") &&
	       dataset_store_check_path(s->kind, path) == 0;
}

/* Writes the key of @path below the directory of an attempt, which is @start followed by @attempt. */
static void make_key(const struct snapshot_files *f, const char *start, const char *attempt, const char *path,
		     char ret[SOURCE_KEY_MAX])
{
	char hex[HASH256_HEX];

	if (is_usable_name(f, path)) {
		(void)snprintf(ret, SOURCE_KEY_MAX, "%s%s/files/%s", start, attempt, path);
		return;
	}
	const struct hash256 hash = hash256_of(path, strlen(path));
	hash256_hex(&hash, hex);
	(void)snprintf(ret, SOURCE_KEY_MAX, "%s%s/renamed/%s", start, attempt, hex);
}

int snapshot_files_discard(void *files, const char *path, struct err *err)
{
	const struct snapshot_files *f = files;
	char key[SOURCE_KEY_MAX];

	make_key(f, f->directory, f->header->attempt, path, key);
	return source_delete(&f->store->destination.writer, key, NULL, err);
}

/* ---- uploads ---- */

/* The parts of an upload are read in any order, and some twice. */
struct upload {
	struct file_queue *queue;
	struct tree_content *content;
	pthread_mutex_t lock; /* guards the rest */
	struct segment {
		uint32_t len, checksum; /* of its first bytes */
	} * segments;                   /* one for each SOURCE_PART_BYTES */
	struct err error;               /* of the first read that failed */
};

static void add_to_checksums(struct upload *u, const uint8_t *bytes, uint64_t offset, uint64_t end)
{
	for (uint64_t start = offset - offset % SOURCE_PART_BYTES; start < end; start += SOURCE_PART_BYTES) {
		struct segment *s = &u->segments[start / SOURCE_PART_BYTES];
		uint64_t next = start + s->len, stop = MIN(end, start + SOURCE_PART_BYTES);

		if (next < offset || next >= stop)
			continue;
		s->checksum = crc32c(s->checksum, bytes + (next - offset), stop - next);
		s->len += (uint32_t)(stop - next);
		u->queue->bytes_read += stop - next;
	}
}

static int read_body(void *upload, void *buffer, size_t len, uint64_t offset)
{
	struct upload *u = upload;
	struct err why = {0};
	int r = tree_content_read(u->content, offset, buffer, len, &why);

	LOCK_GUARD(&u->lock);
	if (!r)
		add_to_checksums(u, buffer, offset, offset + len);
	else if (!u->error.code)
		(void)err_copy(&u->error, r, &why);
	return r ? -EIO : 0; /* the drivers give other codes their own meaning */
}

static int upload(const struct snapshot_files *f, struct tree_content *content, const char *key,
		  const struct source_attributes *attributes, struct snapshot_entry *e,
		  struct source_object *ret, struct err *err)
{
	size_t count = (size_t)(e->size / SOURCE_PART_BYTES) + 1;
	struct upload u = {f->store->queue,
			   content,
			   PTHREAD_MUTEX_INITIALIZER,
			   mem_calloc(count, sizeof *u.segments),
			   {0}};
	CLEANUP(mem_free) void *memory = u.segments;
	struct source_reuse reuse = {0};
	uint64_t covered = 0;

	if (!memory)
		return -ENOMEM;
	int r = source_put_reusing(
		&f->store->destination.writer, key, &(struct source_body){e->size, read_body, &u},
		tree_content_info(content)->has_parallel_reads ? &reuse : NULL, NULL, attributes, ret, err);
	(void)source_upload_free(reuse.upload);
	if (r)
		return u.error.code ? err_copy(err, u.error.code, &u.error) : r == -ESTALE ? -EIO : r;
	for (size_t i = 0; i < count; covered += u.segments[i++].len)
		e->checksum = crc32c_combine(e->checksum, u.segments[i].checksum, u.segments[i].len);
	e->fields |= covered == e->size ? SNAPSHOT_CHECKSUM : 0;
	return 0;
}

/* ---- what the store does itself ---- */

static bool copies_in_store(const struct snapshot_files *f, uint64_t config, size_t source)
{
	const struct dataset *spec = node_dataset_spec_of(f->dataset, config);
	const struct dataset *destination = f->store->policy->store;

	return spec && source < spec->source_count && !f->refuses_copies &&
	       source_capabilities(f->store->destination.writer.source) & SOURCE_CAN_COPY &&
	       strcmp(spec->namespace_, destination->namespace_) ==
		       0 && /* where the names of Secrets mean the same */
	       dataset_sources_share_access(&spec->sources[source], destination->sources);
}

static int copy_from_source(struct snapshot_files *f, const struct content_info *info, const char *key,
			    const struct source_attributes *attributes, struct source_object *ret,
			    struct err *err)
{
	struct source_original from = info->object;
	struct err why = {0};
	size_t len;

	if (!from.key || !from.size || !copies_in_store(f, info->config, info->source))
		return TRY_NEXT;
	from.is_version = s3_version_of(&from.validator, &len) != NULL;
	int r = node_dataset_source(f->dataset, info->config, info->source, &from.source, &why);
	if (!r)
		r = source_copy(&f->store->destination.writer, key, &from, NULL, attributes, ret, &why);
	if (r == -EACCES || r == -EOPNOTSUPP)
		f->refuses_copies = true;
	return source_is_refusal(r) ? TRY_NEXT : r ? err_copy(err, r, &why) : 0;
}

/* The tag of an object tells whether it has the same content. Whatever goes wrong, the file can still be sent. */
static int copy_from_earlier(const struct snapshot_files *f, const struct snapshot_entry *e, const char *key,
			     const struct source_attributes *attributes, struct source_object *ret)
{
	const struct source_writer *w = &f->store->destination.writer;
	bool is_worth = attributes->tag && e->size >= REUSE_BYTES_MIN &&
			source_capabilities(w->source) & SOURCE_CAN_COPY;

	for (size_t i = 0; is_worth && i < f->earlier_count; i++) {
		char earlier_key[SOURCE_KEY_MAX];
		struct source_object found;

		make_key(f, f->earlier[i], "", e->path, earlier_key);
		if (source_head(w, earlier_key, &found, NULL) != 0 || found.incomplete ||
		    found.size != e->size || strcmp(found.tag, attributes->tag) != 0)
			continue;
		const struct source_original from = {.key = earlier_key,
						     .size = found.size,
						     .validator = found.validator,
						     .source = w->source};
		if (source_copy(w, key, &from, NULL, attributes, ret, NULL) == 0)
			return 0;
	}
	return TRY_NEXT;
}

static int refer_to_version(const struct snapshot_files *f, const struct content_info *info,
			    struct snapshot_entry *e, struct err *err)
{
	struct source_writer w = f->store->destination.writer;
	struct validator version = {0};

	if (!f->header->by_versions || !info->object.key)
		return TRY_NEXT;
	int r = node_dataset_source(f->dataset, info->config, info->source, &w.source, err);
	if (r || (r = source_find_version(&w, &info->object, &version, err)) != 0 || !version.kind)
		return r ? r : TRY_NEXT;
	e->key = info->object.key;
	e->validator = version;
	e->is_version = true;
	return snapshot_entry_check(f->header, e, NULL) == 0 ? 0 : TRY_NEXT;
}

int snapshot_files_save(void *files, struct tree_content **content, struct snapshot_entry *e,
			char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err)
{
	struct snapshot_files *f = files;
	const struct content_info *info = tree_content_info(*content);
	char tag[HASH256_HEX];
	const struct source_attributes attributes = {.tag = hash256_is_zero(&info->identity) ? NULL : tag,
						     .mode = 0600,
						     .is_new = true,
						     .guesses_type = true,
						     .field[SOURCE_TAGS] = ""};
	struct source_object stored = {0};

	*ret = COPY_VERSION;
	e->original = info->object.validator;
	int r = refer_to_version(f, info, e, err);
	if (r != TRY_NEXT)
		return r;
	hash256_hex(&info->identity, tag);
	make_key(f, f->directory, f->header->attempt, e->path, key);
	*ret = COPY_IN_STORE;
	r = copy_from_source(f, info, key, &attributes, &stored, err);
	if (r == TRY_NEXT) {
		*ret = COPY_REUSED;
		r = copy_from_earlier(f, e, key, &attributes, &stored);
	}
	if (r == TRY_NEXT) {
		*ret = COPY_THROUGH_NODE;
		r = upload(f, *content, key, &attributes, e, &stored, err);
	}
	e->key = key + strlen(f->directory);
	e->validator = stored.validator;
	e->is_version = false;
	return r;
}

void snapshot_files_plan(void *files, const struct tree_attr *a)
{
	struct snapshot_files *f = files;
	Larder__V1__CopyCounts *counts = &f->store->queue->counts;
	bool is_stored = !a->is_staged && a->e.size;
	uint64_t parts = a->e.size > SOURCE_PART_BYTES ? (a->e.size - 1) / SOURCE_PART_BYTES + 3 : 1;

	if (is_stored && f->header->by_versions) {
		counts->planned_requests++;
		return;
	}
	f->planned_bytes += a->e.size;
	counts->planned_requests += parts + is_stored; /* the HEAD or the GET of the original */
	if (is_stored && copies_in_store(f, a->e.config, a->e.source)) {
		counts->planned_in_store++;
		counts->planned_bytes_in_store += a->e.size;
	}
}
