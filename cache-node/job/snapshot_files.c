#include "cache-node/job/snapshot_files.h"

#include <stdio.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/job/copy_origin.h"
#include "cache-node/snapshot/versions_at.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/snapshot_policy.h"
#include "common/dataset/stores.h"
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
	} *segments;                    /* one for each SOURCE_PART_BYTES */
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

/* ---- earlier snapshots ---- */

static int note_position(void *files, const struct snapshot_entry *e, uint64_t position)
{
	struct snapshot_files *f = files;

	if (e->size < REUSE_BYTES_MIN || !(e->fields & SNAPSHOT_CHECKSUM))
		return 0;
	struct path_slot *slot = path_map_add(&f->positions, e->path, strlen(e->path));
	if (slot)
		slot->value = position;
	return slot ? 0 : -ENOMEM;
}

/* Whether the index of @a has a checksum for @path. The caller passes *ret to snapshot_entry_done() in any case. */
static bool find_in_index(struct snapshot_files *f, const struct earlier_attempt *a, const char *path,
			  struct snapshot_entry *ret)
{
	struct snapshot_header header;
	struct err why = {0};

	if (!a->has_index)
		return false;
	LOCK_GUARD(&f->lock);
	if (!f->has_read_index &&
	    destination_fetch_index(&f->store->destination, a->directory,
				    f->store->queue->request.temp_dir_fd, &header, &f->index, &why) == 0 &&
	    strcmp(header.attempt, a->id) == 0)
		(void)!index_file_each(f->index, note_position, f, &why);
	f->has_read_index = true;
	const struct path_slot *slot = path_map_find(&f->positions, path, strlen(path));
	return slot && index_file_get(f->index, slot->value, ret, &why) == 0;
}

/* Finds the checksum of the file, and whether @copy still has it. Only an object store notices by itself that data has decayed. */
static bool is_intact(struct snapshot_files *f, const struct earlier_attempt *a, struct tree_content *content,
		      const char *path, const struct source_original *copy, uint32_t *ret_checksum)
{
	struct file_queue *q = f->store->queue;
	struct snapshot_entry saved = {0};
	struct err why = {0};
	bool is_indexed = find_in_index(f, a, path, &saved);
	bool is_trusted = dataset_store_of(f->store->policy->store->sources->kind)->flat &&
			  (!is_indexed || validator_equal(&saved.validator, &copy->validator));
	uint32_t found;

	*ret_checksum = saved.checksum;
	snapshot_entry_done(&saved);
	if (!is_indexed && tree_content_each_chunk(content, q->request.cancel, tree_add_to_checksum,
						   ret_checksum, &why) != 0)
		return false;
	return is_trusted || (origin_download(q, copy->source, copy, NULL, NULL, &found, &why) == 0 &&
			      found == *ret_checksum);
}

/* The tag of an object tells whether it was made from the same content. Whatever goes wrong, the file can still be sent. */
static int copy_from_earlier(struct snapshot_files *f, struct tree_content *content, struct snapshot_entry *e,
			     const char *key, const struct source_attributes *attributes,
			     struct source_object *ret)
{
	const struct source_writer *w = &f->store->destination.writer;
	bool is_worth = attributes->tag && e->size >= REUSE_BYTES_MIN &&
			source_capabilities(w->source) & SOURCE_CAN_COPY;

	for (const struct earlier_attempt *a = f->earlier; is_worth && a < f->earlier + f->earlier_count;
	     a++) {
		char earlier_key[SOURCE_KEY_MAX];
		struct source_object found;
		uint32_t checksum;

		make_key(f, a->directory, a->id, e->path, earlier_key);
		if (source_head(w, earlier_key, &found, NULL) != 0 || found.incomplete ||
		    found.size != e->size || strcmp(found.tag, attributes->tag) != 0)
			continue;
		const struct source_original from = {.key = earlier_key,
						     .size = found.size,
						     .validator = found.validator,
						     .source = w->source};
		if (!is_intact(f, a, content, e->path, &from, &checksum) ||
		    source_copy(w, key, &from, NULL, attributes, ret, NULL) != 0)
			continue;
		e->checksum = checksum;
		e->fields |= SNAPSHOT_CHECKSUM;
		return 0;
	}
	return TRY_NEXT;
}

/* ---- saving ---- */

/* Larder deletes its own objects with their versions. */
static bool refers_to_version(const struct snapshot_files *f, const struct content_info *info,
			      struct snapshot_entry *e)
{
	struct snapshot_entry reference = *e;

	reference.key = info->object.key;
	reference.validator = info->version;
	reference.is_version = true;
	if (!f->header->by_versions || !reference.key ||
	    versions_hide_key(reference.key, strlen(reference.key)) ||
	    snapshot_entry_check(f->header, &reference, NULL) != 0)
		return false;
	*e = reference;
	return true;
}

/* Of @encryption, the copy gets only that. */
static int save_copy(struct snapshot_files *f, struct tree_content *content, struct snapshot_entry *e,
		     const char *key, const struct source_attributes *encryption, enum copy_method *ret,
		     struct err *err)
{
	const struct content_info *info = tree_content_info(content);
	char tag[HASH256_HEX];
	struct source_attributes attributes = {.tag = hash256_is_zero(&info->identity) ? NULL : tag,
					       .mode = 0600,
					       .is_new = true,
					       .guesses_type = true,
					       .field[SOURCE_TAGS] = ""};
	struct source_object stored = {0};

	for (enum source_field i = SOURCE_ENCRYPTION; encryption && i <= SOURCE_BUCKET_KEY; i++)
		attributes.field[i] = encryption->field[i];
	hash256_hex(&info->identity, tag);
	*ret = COPY_IN_STORE;
	int r = copy_from_source(f, info, key, &attributes, &stored, err);
	if (r == TRY_NEXT) {
		*ret = COPY_REUSED;
		r = copy_from_earlier(f, content, e, key, &attributes, &stored);
	}
	if (r == TRY_NEXT) {
		*ret = COPY_THROUGH_NODE;
		r = upload(f, content, key, &attributes, e, &stored, err);
	}
	e->validator = stored.validator;
	return r;
}

/* The record of the attempt was written without a key of its own. Returns 1, 0 or -errno. */
static int has_default_key(struct snapshot_files *f, struct err *err)
{
	LOCK_GUARD(&f->lock);
	bool has_key = f->has_default_key == FACT_YES;
	int r = f->has_default_key == FACT_YES || f->has_default_key == FACT_NO
			? 0
			: destination_record_has_key(&f->store->destination, f->directory, f->header->attempt,
						     &has_key, err);

	f->has_default_key = store_fact_of(!r, has_key);
	return r ? r : has_key;
}

/* A copy keeps the key of its original, or else gets the destination's. */
static int save_with_key(struct snapshot_files *f, struct tree_content *content, struct snapshot_entry *e,
			 const char *key, enum copy_method *ret, struct err *err)
{
	const char *name = e->object.field[SOURCE_ENCRYPTION_KEY];
	uint32_t id = name ? crc32c(0, name, strlen(name)) | 1 : 1;
	bool refused_copies = f->refuses_copies;
	struct err why = {0};
	int r = e->store == f->store->policy->store->sources->kind && f->refused_key != id
			? save_copy(f, content, e, key, &e->object, ret, &why)
			: -EACCES;

	if (!source_is_refusal(r))
		return r ? err_copy(err, r, &why) : 0;
	f->refuses_copies = refused_copies;
	r = has_default_key(f, err);
	if (r <= 0)
		return r ? r
			 : err_set(err, -EACCES,
				   "the destination cannot use its encryption key, and has no other; set "
				   "encryptionKey in spec.snapshots%s%.200s",
				   why.code ? ": " : "", why.text);
	if ((r = save_copy(f, content, e, key, NULL, ret, err)) != 0)
		return r;
	f->refused_key = id;
	f->store->queue->keys_replaced++;
	return 0;
}

/* The store's own encryption is kept where the destination has it, but does not override a key. */
static int save_encrypted(struct snapshot_files *f, struct tree_content *content, struct snapshot_entry *e,
			  const char *key, enum copy_method *ret, struct err *err)
{
	enum source_kind kind = f->store->policy->store->sources->kind;
	bool has_key = snapshot_object_has_key(&e->object), refused_copies = f->refuses_copies;

	if (has_key && dataset_store_of(kind)->flat)
		return save_with_key(f, content, e, key, ret, err);
	f->store->queue->keys_dropped += has_key;
	if (e->object.field[SOURCE_ENCRYPTION] && e->store == kind && !f->refuses_aes256 &&
	    has_default_key(f, NULL) == 0) {
		struct err why = {0};
		int r = save_copy(f, content, e, key, &e->object, ret, &why);

		if (!source_is_refusal(r))
			return r ? err_copy(err, r, &why) : 0;
		f->refuses_aes256 = true;
		f->refuses_copies = refused_copies;
	}
	return save_copy(f, content, e, key, NULL, ret, err);
}

int snapshot_files_save(void *files, struct tree_content **content, struct snapshot_entry *e,
			char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err)
{
	struct snapshot_files *f = files;
	int r = tree_content_describe(*content, e, err);

	*ret = COPY_VERSION;
	if (r || refers_to_version(f, tree_content_info(*content), e))
		return r;
	make_key(f, f->directory, f->header->attempt, e->path, key);
	e->key = key + strlen(f->directory);
	return save_encrypted(f, *content, e, key, ret, err);
}

void snapshot_files_done(struct snapshot_files *f)
{
	path_map_done(&f->positions);
	path_map_done(&f->unversioned);
	f->index = index_file_free(f->index);
}

static int note_unversioned(void *files, const struct source_version *v)
{
	struct snapshot_files *f = files;
	int r = file_queue_poll(f->store->queue, NULL);

	return r || !v->is_latest || !v->is_unversioned || path_map_add(&f->unversioned, v->key, v->key_len)
		       ? r
		       : -ENOMEM;
}

/* Without the permission to list versions, the size is checked only after the files were copied. */
int snapshot_files_find_unversioned(struct snapshot_files *f, const struct history *h, struct err *err)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", h->key, *h->key ? "/" : "");
	struct err why = {0};
	int r = prefix ? source_each_version(&h->writer, prefix, note_unversioned, f, &why) : -ENOMEM;

	return r && !source_is_refusal(r) ? err_copy(err, r, &why) : 0;
}

static bool is_unversioned(const struct snapshot_files *f, const struct tree_attr *a)
{
	const char *key = a->e.key_len ? a->e.key : a->e.path;

	return path_map_find(&f->unversioned, key, strlen(key)) || versions_hide_key(key, strlen(key));
}

void snapshot_files_plan(void *files, const struct tree_attr *a)
{
	struct snapshot_files *f = files;
	Larder__V1__CopyCounts *counts = &f->store->queue->counts;
	bool is_stored = !a->is_staged && a->e.size;
	uint64_t parts = a->e.size > SOURCE_PART_BYTES ? (a->e.size - 1) / SOURCE_PART_BYTES + 3 : 1;

	if (is_stored && f->header->by_versions && !is_unversioned(f, a)) {
		counts->planned_requests++;
		return;
	}
	f->planned_bytes += a->e.size;
	counts->planned_requests += parts + is_stored; /* the HEAD of the original */
	if (is_stored && !copies_in_store(f, a->e.config, a->e.source)) {
		counts->planned_requests++;
	} else if (is_stored) {
		counts->planned_in_store++;
		counts->planned_bytes_in_store += a->e.size;
	}
}
