/*
 * Reads the files of a snapshot, to restore or to verify them.
 *
 * An object is read on the condition that it has the validator of the index. One that has another, as after the snapshot was moved
 * to a new bucket or disk, is accepted if it has the checksum of the index.
 */
#include <stdio.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/job/copy_origin.h"
#include "cache-node/job/snapshot_store.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/stream.h"
#include "common/source/versions.h"
#include "common/source/write/description.h"

#define OUTAGES_MAX 16u /* files in a row that time out, after which a verification reads no more */

struct snapshot_origin {
	struct index_origin index;
	struct snapshot_store *store;
	struct snapshot_header header;
	char directory[SNAPSHOT_DIRECTORY_BYTES];
	_Atomic uint64_t unchecked, outages; /* files of a verification; those in a row that have timed out */
	struct source *versions; /* the dataset's own source, if the snapshot refers to versions in it */
};

struct reading {
	struct snapshot_origin *origin;
	const struct snapshot_entry *entry;
	struct source *source; /* that has its content, */
	struct source_original object;
	char key[SNAPSHOT_KEY_BYTES];
};

static void reading_init(struct reading *g, struct snapshot_origin *o, const struct snapshot_entry *e)
{
	g->origin = o;
	g->entry = e;
	g->source = e->is_version ? o->versions : o->store->destination.writer.source;
	g->object = (struct source_original){.key = g->key, .size = e->size, .validator = e->validator};
	(void)snprintf(g->key, sizeof g->key, "%s%s", e->is_version ? "" : o->directory,
		       e->key ? e->key : "");
}

int snapshot_download(struct file_queue *q, struct source *source, const struct source_original *object,
		      struct tree_draft *draft, uint32_t *ret_checksum, struct err *err)
{
	CLEANUP(source_stream_free) struct source_stream *stream = NULL;
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(object->size, (uint64_t)VFS_READ_MAX) + 1);
	int r = buffer ? source_stream_open(source, object, object->size, q->request.cancel, &stream)
		       : -ENOMEM;

	*ret_checksum = 0;
	for (uint64_t at = 0; !r && at < object->size; at += VFS_READ_MAX) {
		uint32_t len = (uint32_t)MIN(object->size - at, (uint64_t)VFS_READ_MAX);

		if ((r = source_stream_read(stream, buffer, len, err)) != 0)
			break;
		*ret_checksum = crc32c(*ret_checksum, buffer, len);
		q->bytes_read += len;
		r = draft ? tree_draft_write(draft, at, buffer, len) : 0;
		if (r == -ESTALE || r == -ENOENT) /* these would be taken for the loss of @object */
			return err_set(err, -EIO, "cannot write the restored file: %s", err_text(r));
	}
	return r;
}

/* -ENODATA is the only error that says that the snapshot has lost the file. */
static int explain(const struct reading *g, int r, struct err *err)
{
	const struct snapshot_entry *e = g->entry;

	if (r != -ESTALE && r != -ENOENT)
		return r;
	return e->is_version
		       ? err_set(err, -ENODATA,
				 "the bucket no longer has %.*s of %.200s; has a lifecycle rule expired it?",
				 e->validator.len, (const char *)e->validator.bytes, e->key)
		       : err_set(err, -ENODATA, "the snapshot's object %.300s was changed or deleted",
				 g->key);
}

static int download(const struct reading *g, struct tree_draft *draft, struct err *err)
{
	uint32_t checksum;
	int r = snapshot_download(g->origin->index.queue, g->source, &g->object, draft, &checksum, err);

	return !r && g->entry->fields & SNAPSHOT_CHECKSUM && checksum != g->entry->checksum ? -ENOENT : r;
}

static int check_version(const struct reading *g, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *d = memory;
	struct source_writer w = g->origin->store->destination.writer;

	w.source = g->source;
	int r = d ? source_describe_version(&w, g->key, &g->object.validator, d, err) : -ENOMEM;
	if (r || d->object.size != g->entry->size)
		return r ? r : -ESTALE;
	const char *class = d->attributes.field[SOURCE_STORAGE_CLASS];
	return class && storage_class_is_offline(class)
		       ? err_set(err, -EACCES, "its version is archived in %.40s", class)
		       : 0;
}

/* After a read that has found another validator, or no object. */
static int download_again(struct reading *g, struct tree_draft *draft, struct err *err)
{
	const struct snapshot_entry *e = g->entry;
	struct source_object now = {0};

	*err = (struct err){0};
	int r = source_head(&g->origin->store->destination.writer, g->key, &now, err);
	if (r)
		return r;
	bool is_unchanged = validator_equal(&now.validator, &e->validator);
	if (now.size != e->size || !(is_unchanged || e->fields & SNAPSHOT_CHECKSUM))
		return -ESTALE;
	g->object.validator = now.validator;
	r = download(g, draft, err);
	return r == -ESTALE
		       ? err_set(err, -EIO, "the store's responses for %.300s contradict each other", g->key)
		       : r;
}

/* Without @draft, a version is only looked up. */
static int read_file(void *reading, struct tree_draft *draft, struct err *err)
{
	struct reading *g = reading;

	if (!g->entry->size)
		return 0;
	int r = draft || !g->entry->is_version ? download(g, draft, err) : check_version(g, err);
	if (r == -ESTALE && !g->entry->is_version)
		r = download_again(g, draft, err);
	return explain(g, r, err);
}

static int checksum_file(void *reading, uint32_t *ret, struct err *err)
{
	const struct reading *g = reading;

	*ret = g->entry->checksum;
	if (g->entry->fields & SNAPSHOT_CHECKSUM)
		return 0;
	return explain(g, snapshot_download(g->origin->index.queue, g->source, &g->object, NULL, ret, err),
		       err);
}

static int restore(struct index_origin *index, struct entry_restore *q, enum copy_method *ret,
		   struct err *err)
{
	struct snapshot_origin *o = CONTAINER_OF(index, struct snapshot_origin, index);
	const char *rest = text_after(q->path, o->header.path);
	struct reading g;

	reading_init(&g, o, q->entry);
	struct entry_restore whole = *q;
	whole.is_original_path =
		rest && (!*o->header.path || *rest++ == '/') && strcmp(rest, q->entry->path) == 0;
	whole.fill = read_file;
	whole.checksum = checksum_file;
	whole.cancel = index->queue->request.cancel;
	whole.ctx = &g;
	return tree_restore_entry(&whole, ret, err);
}

static void free_origin(struct copy_origin *base)
{
	struct snapshot_origin *o = CONTAINER_OF(base, struct snapshot_origin, index.base);

	index_origin_done(&o->index);
	(void)snapshot_store_free(o->store);
	(void)mem_free(o);
}

static int find_versions(struct snapshot_origin *o, struct err *err)
{
	struct node_dataset *d = o->index.queue->request.dataset;
	uint64_t config;
	const struct dataset *spec = node_dataset_current_spec(d, &config);

	if (spec->source_count != 1 || spec->sources->kind != SOURCE_S3 ||
	    strcmp(spec->sources->s3.bucket, o->header.bucket) != 0 ||
	    strcmp(spec->sources->s3.prefix, o->header.prefix) != 0)
		return err_set(
			err, -EINVAL,
			"the snapshot refers to versions in s3://%.100s/%.200s, which is not the source of %s",
			o->header.bucket, o->header.prefix, node_dataset_name(d));
	return node_dataset_source(d, config, 0, &o->versions, err);
}

static int open_snapshot(struct file_queue *q, struct copy_origin **ret, struct err *err)
{
	struct snapshot_origin *o = mem_calloc(1, sizeof *o);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->index = (struct index_origin){
		.base = {.free = free_origin, .home = o->header.path}, .queue = q, .restore = restore};
	*ret = &o->index.base;
	int r = snapshot_store_find(q, false, &o->store, err);
	if (!r && q->request.spec->copy)
		r = snapshot_store_protect(o->store, err);
	if (!r)
		r = destination_fetch_index(
			&o->store->destination,
			snapshot_store_directory(o->store, q->request.spec->snapshot->name, o->directory),
			q->request.temp_dir_fd, &o->header, &o->index.entries, err);
	if (r)
		return r;
	snapshot_store_describe(o->store, &o->header, true);
	return o->header.by_versions ? find_versions(o, err) : 0;
}

int snapshot_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err)
{
	const Larder__V1__JobSpec *spec = q->request.spec;
	int r = open_snapshot(q, ret, err);

	if (r)
		return r;
	struct snapshot_origin *o = CONTAINER_OF(*ret, struct snapshot_origin, index.base);
	if (!*spec->copy->to_dataset && strcmp(o->header.dataset, node_dataset_name(q->request.dataset)) != 0)
		return err_set(err, -EINVAL, "the snapshot is of the Dataset %s; say where to restore it",
			       o->header.dataset);
	r = index_origin_prepare(&o->index, err);
	return r == -ENOENT
		       ? err_set(err, r,
				 "the snapshot of /%.150s has no \"%.150s\"; --path is relative to that directory",
				 o->header.path, spec->copy->from)
		       : r;
}

/* ---- verifying ---- */

struct check {
	struct snapshot_origin *origin;
	uint64_t position;
};

static void verify_entry(struct snapshot_origin *o, const struct snapshot_entry *e)
{
	struct file_queue *q = o->index.queue;
	struct err why = {0};
	struct reading g;

	reading_init(&g, o, e);
	int r = o->outages < OUTAGES_MAX ? read_file(&g, NULL, &why) : -ERR_UNREACHABLE;
	if (r == -ERR_UNREACHABLE)
		o->outages++;
	else if (e->size)
		o->outages = 0;
	if (!r) {
		file_queue_note_done(q, e->is_version ? COPY_VERSION : COPY_THROUGH_NODE, e->size);
		return;
	}
	if (r != -ENODATA) {
		const struct err cause = why;

		o->unchecked++;
		(void)err_set(&why, r, "could not be checked: %s", err_words(&cause, r));
	}
	file_queue_note_failure(q, e->path, r, &why);
}

static int check_file(void *check, struct err *err)
{
	CLEANUP(mem_free) void *memory = check;
	const struct check *c = memory;
	struct snapshot_entry e;
	int r = index_file_get(c->origin->index.entries, c->position, &e, err);

	if (!r)
		verify_entry(c->origin, &e);
	snapshot_entry_done(&e);
	return r;
}

struct verification {
	struct snapshot_origin *origin;
	struct err *err;
};

static int start_check(void *verification, const struct snapshot_entry *e, uint64_t position)
{
	const struct verification *v = verification;

	if (S_ISDIR(e->mode))
		return 0;
	struct check *c = mem_dup(&(struct check){v->origin, position}, sizeof *c);
	int r = c ? file_queue_start(v->origin->index.queue, e->path, check_file, c, v->err) : -ENOMEM;
	if (r)
		(void)mem_free(c);
	return r;
}

int snapshot_verify(struct file_queue *q, struct err *err)
{
	struct copy_origin *base = NULL;
	int r = open_snapshot(q, &base, err);

	if (!base)
		return r;
	struct snapshot_origin *o = CONTAINER_OF(base, struct snapshot_origin, index.base);
	q->files = q->counts.planned_requests = o->header.files;
	q->bytes = o->header.bytes;
	if (!r && (r = file_queue_confirm(q, o->header.copied_bytes, q->request.spec->snapshot->confirmed,
					  err)) == 0)
		r = file_queue_drain(
			q,
			index_file_each(o->index.entries, start_check, &(struct verification){o, err}, err),
			err);
	q->counts.unchecked = o->unchecked;
	free_origin(base);
	return r;
}
