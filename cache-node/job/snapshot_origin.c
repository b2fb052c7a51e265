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

static struct snapshot_origin *origin_of(const struct index_source *s)
{
	return CONTAINER_OF(s->origin, struct snapshot_origin, index);
}

static int prepare(struct index_source *s, struct err *err)
{
	const struct snapshot_origin *o = origin_of(s);
	const struct snapshot_entry *e = &s->base.entry;

	if (!e->key)
		return 0;
	if (!(s->memory = mem_printf("%s%s", e->is_version ? "" : o->directory, e->key)))
		return err_set(err, -ENOMEM, "out of memory");
	s->source = e->is_version ? o->versions : o->store->destination.writer.source;
	s->content = (struct source_original){
		.key = s->memory, .size = e->size, .validator = e->validator, .is_version = e->is_version};
	/* An older index has no headers, and the copy of a version replaces them all. */
	if (e->is_version && e->store)
		s->base.object = s->content;
	return 0;
}

/* -ENODATA is the only error that says that the snapshot has lost the file. */
static int explain(const struct index_source *s, int r, struct err *err)
{
	const struct snapshot_entry *e = &s->base.entry;

	if (r != -ESTALE && r != -ENOENT)
		return r;
	return e->is_version
		       ? err_set(err, -ENODATA,
				 "the bucket no longer has %.*s of %.200s; has a lifecycle rule expired it?",
				 e->validator.len, (const char *)e->validator.bytes, e->key)
		       : err_set(err, -ENODATA, "the snapshot's object %.300s was changed or deleted",
				 s->content.key);
}

static int download(const struct index_source *s, tree_chunk_fn *consume, void *ctx, struct err *err)
{
	const struct snapshot_entry *e = &s->base.entry;
	uint32_t checksum;
	int r = origin_download(s->origin->base.queue, s->source, &s->content, consume, ctx, &checksum, err);

	return !r && e->fields & SNAPSHOT_CHECKSUM && checksum != e->checksum ? -ENOENT : r;
}

static int check_version(const struct index_source *s, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *d = memory;
	struct source_writer w = origin_of(s)->store->destination.writer;

	w.source = s->source;
	int r = d ? source_describe_version(&w, s->content.key, &s->content.validator, d, err) : -ENOMEM;
	if (r || d->object.size != s->content.size)
		return r ? r : -ESTALE;
	const char *class = d->attributes.field[SOURCE_STORAGE_CLASS];
	return class && storage_class_is_offline(class)
		       ? err_set(err, -EACCES, "its version is archived in %.40s", class)
		       : 0;
}

/* After a read that has found another validator, or no object. */
static int download_again(struct index_source *s, tree_chunk_fn *consume, void *ctx, struct err *err)
{
	const struct snapshot_entry *e = &s->base.entry;
	struct source_object now = {0};

	*err = (struct err){0};
	int r = source_head(&origin_of(s)->store->destination.writer, s->content.key, &now, err);
	if (r)
		return r;
	bool is_unchanged = validator_equal(&now.validator, &e->validator);
	if (now.size != e->size || !(is_unchanged || e->fields & SNAPSHOT_CHECKSUM))
		return -ESTALE;
	s->content.validator = now.validator;
	r = download(s, consume, ctx, err);
	return r == -ESTALE ? err_set(err, -EIO, "the store's responses for %.300s contradict each other",
				      s->content.key)
			    : r;
}

/* Without @consume, a version is only looked up. */
static int read_file(struct entry_source *base, tree_chunk_fn *consume, void *ctx, struct err *err)
{
	struct index_source *s = index_source_of(base);

	if (!base->entry.size)
		return 0;
	int r = consume || !base->entry.is_version ? download(s, consume, ctx, err) : check_version(s, err);
	if (r == -ESTALE && !base->entry.is_version)
		r = download_again(s, consume, ctx, err);
	return explain(s, r, err);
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
	struct node_dataset *d = o->index.base.queue->request.dataset;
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

static int open_snapshot(struct snapshot_origin *o, const struct origin_request *request, struct err *err)
{
	struct file_queue *q = request->queue;
	const Larder__V1__JobSpec *spec = q->request.spec;
	CLEANUP(index_file_free) struct index_file *relative = NULL;
	const char *top = o->header.path, *from = request->from;
	int r = snapshot_store_find(q, false, &o->store, err);

	if (!r && spec->copy && !spec->copy->dry_run)
		r = snapshot_store_protect(o->store, err);
	if (r || (r = destination_fetch_index(
			  &o->store->destination,
			  snapshot_store_directory(o->store, spec->snapshot->name, o->directory),
			  q->request.temp_dir_fd, &o->header, &relative, err)) != 0)
		return r;
	snapshot_store_describe(o->store, &o->header, true);
	if (request->is_in_snapshot && snprintf(o->index.base.from, sizeof o->index.base.from, "%s%s%s", top,
						*top && *from ? "/" : "", from) > (int)VFS_PATH_MAX)
		return err_set(err, -ENAMETOOLONG, "the path is too long");
	o->index.base.scope = top;
	o->index.base.dataset = o->header.dataset;
	r = o->header.by_versions ? find_versions(o, err) : 0;
	return r ? r : index_origin_add_below(&o->index, top, relative, err);
}

int snapshot_origin_open(const struct origin_request *q, struct copy_origin **ret, struct err *err)
{
	static const struct entry_source_ops ops = {NULL, read_file, NULL, index_source_free};
	struct snapshot_origin *o = mem_calloc(1, sizeof *o);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->index = (struct index_origin){.base.free = free_origin, .source_ops = &ops, .prepare = prepare};
	*ret = &o->index.base;
	int r = index_origin_init(&o->index, q, err);
	if (r || (r = open_snapshot(o, q, err)) != 0 || (r = index_origin_prepare(&o->index, err)) != -ENOENT)
		return r;
	return err_set(err, r, "the snapshot of /%.150s has no \"%.150s\"%s", o->header.path, q->from,
		       q->is_in_snapshot ? "; --path is relative to that directory" : "");
}

/* ---- verifying ---- */

struct check {
	struct snapshot_origin *origin;
	uint64_t position;
};

static void verify_entry(struct snapshot_origin *o, struct entry_source *s)
{
	const struct snapshot_entry *e = &s->entry;
	const char *path = e->path + strlen(o->header.path);
	struct file_queue *q = o->index.base.queue;
	struct err why = {0};
	int r = o->outages < OUTAGES_MAX ? read_file(s, NULL, NULL, &why) : -ERR_UNREACHABLE;

	if (r == -ERR_UNREACHABLE)
		o->outages++;
	else if (e->size)
		o->outages = 0;
	if (!r) {
		q->without_checksum += e->size && !(e->fields & SNAPSHOT_CHECKSUM);
		file_queue_note_done(q, e->is_version ? COPY_VERSION : COPY_THROUGH_NODE, e->size);
		return;
	}
	if (r != -ENODATA) {
		const struct err cause = why;

		o->unchecked++;
		(void)err_set(&why, r, "could not be checked: %s", err_words(&cause, r));
	}
	file_queue_note_failure(q, path + (*path == '/'), r, &why);
}

static int check_file(void *check, struct err *err)
{
	CLEANUP(mem_free) void *memory = check;
	const struct check *c = memory;
	struct copy_origin *o = &c->origin->index.base;
	CLEANUP(entry_source_free) struct entry_source *s = NULL;
	int r = o->open(o, "", c->position, &s, err);

	if (!r)
		verify_entry(c->origin, s);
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
	int r = c ? file_queue_start(v->origin->index.base.queue, e->path, check_file, c, v->err) : -ENOMEM;
	if (r)
		(void)mem_free(c);
	return r;
}

int snapshot_verify(struct file_queue *q, struct err *err)
{
	CLEANUP(copy_origin_free) struct copy_origin *base = NULL;
	int r = snapshot_origin_open(&(struct origin_request){.queue = q, .from = ""}, &base, err);

	if (r)
		return r;
	struct snapshot_origin *o = CONTAINER_OF(base, struct snapshot_origin, index.base);
	q->files = q->counts.planned_requests = o->header.files;
	q->bytes = o->header.bytes;
	if ((r = file_queue_confirm(q, o->header.copied_bytes, q->request.spec->snapshot->confirmed, err)) ==
	    0)
		r = file_queue_drain(
			q,
			index_file_each(o->index.entries, start_check, &(struct verification){o, err}, err),
			err);
	q->counts.unchecked = o->unchecked;
	return r;
}
