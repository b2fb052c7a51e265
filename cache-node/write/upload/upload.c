/*
 * Carries out claimed changes in the store. Every write is conditional on the object that the namespace knows there.
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/write/upload/failure_text.h"
#include "cache-node/write/upload/private.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/message.h"
#include "common/source/link_object.h"
#include "common/source/write/repeats.h"

#define RESENT_BYTES_MAX   (UINT64_C(1) << 20)
#define SMALL_UPLOAD_BYTES (UINT64_C(1) << 20) /* up to which round trips decide the time */
#define EQUAL_FAILURES_MAX 3u                  /* after which an unexplained response is a refusal */
#define CLAIMED_MAX        64u                 /* that the masters hand out for one request */
#define REFILL_UPLOADS     16u /* with a backlog, more are claimed when only so many are running, */
#define REFILL_NS          (10 * NS_PER_MS) /* or so long after one has ended */

struct queued_upload {
	struct work_item work;
	struct claim claim;
	struct content *content; /* owned; NULL unless it came with the claim */
	int64_t restored_ns;
	bool store_is_probed;
};

struct upload {
	struct volume *volume;
	struct claim *claim;
	const NsChange *change;
	struct source_writer writer;
	struct source_condition condition;
	char key[NS_PATH_MAX + 1];
	struct content *content;  /* owned */
	struct volume_file *copy; /* of a DETACH; open */
	struct err err;

	NsRequest finish;
	NsInode uploaded;
	NsBlob missing, *missing_list; /* a blob of the file that no node could give */
	struct volume_object object;
	int64_t restored_ns; /* as of the claim, like the next */
	bool store_is_probed;
	bool lacks_metadata;     /* as in source_attributes */
	bool is_refused_wrongly; /* on a condition that holds */
	bool found_own_object;   /* its tag names this file, or this dataset and path before any restore */
};

/* The others would be taken for statements about the file system, such as that the file does not exist. */
int upload_refusal_code(int code)
{
	if (code == -EDQUOT)
		return -ENOSPC;
	return code == -EACCES || code == -EPERM || code == -EROFS || code == -ENOSPC || code == -EFBIG
		       ? code
		       : -EIO;
}

static void report_object(struct upload *u, const struct source_object *o)
{
	volume_object_set(u->volume, &u->object, u->change->path, o);
	u->uploaded.object = &u->object.message;
}

/* The object has the mode, the owner, the time and the other metadata of @n. */
static void report_attributes(struct upload *u, const NsInode *n)
{
	u->uploaded.mode = n->mode;
	u->uploaded.uid = n->uid;
	u->uploaded.gid = n->gid;
	u->uploaded.defaults = n->defaults;
	u->uploaded.mtime = n->mtime;
	u->uploaded.metadata_ns = n->metadata_ns;
}

/* Whether @o is an upload whose result was never recorded. An older tag can also be on someone else's copy or edit. */
static bool is_unrecorded_upload(struct upload *u, const struct source_object *o)
{
	struct tag_fields tag;

	if (!tag_parse(o->tag, &tag))
		return false;
	u->uploaded.id = tag.inode;
	u->uploaded.version = tag.version;
	return tag.scope == store_tag_scope(u->volume, u->change->path, u->restored_ns) &&
	       tag.began_ns >= u->change->settled_ns;
}

static bool has_own_tag(const struct upload *u, const struct source_object *o)
{
	struct tag_fields tag;

	return tag_parse(o->tag, &tag) &&
	       (tag.inode == u->change->inode ||
		tag.scope == store_tag_scope(u->volume, u->change->path, 0)) &&
	       tag.began_ns >= u->change->since_ns;
}

/* Reports which request has written @o, and that the others of its upload may still arrive. */
static void report_repeats(struct upload *u, const struct source_object *o)
{
	struct tag_fields tag;

	u->uploaded.upload_ns = store_upload_ns(u->volume, u->change->path, u->restored_ns, o->tag);
	if (u->uploaded.upload_ns && tag_parse(o->tag, &tag) && tag.counts_requests)
		u->finish.time_ns = tag.began_ns;
}

/* Looks at what the store has, after an interrupted attempt or a failed condition. */
static int inspect(struct upload *u, bool refused)
{
	struct source_object found;

	int r = source_head(&u->writer, u->key, &found, &u->err);
	bool absent = r == -ENOENT || r == -ENOTDIR;
	if (r && !absent)
		return r;
	bool expected =
		absent ? !u->change->object
		       : u->change->object && validator_equal(&found.validator, &u->condition.validator);
	u->is_refused_wrongly = expected && refused;
	if (u->is_refused_wrongly)
		return err_set(&u->err, -EAGAIN, "the store refused a condition that holds");
	u->finish.outcome = NS_OUTCOME(FOUND);
	u->found_own_object = !absent && has_own_tag(u, &found);
	if (!absent) {
		report_object(u, &found);
		report_repeats(u, &found);
	}
	if (absent ? expected : !is_unrecorded_upload(u, &found))
		u->finish.outcome = refused || !expected ? NS_OUTCOME(CONFLICT) : NS_OUTCOME(UNCHANGED);
	if (!absent && found.type == SOURCE_TYPE_DIR)
		u->uploaded.mode = S_IFDIR;
	if (!absent && found.incomplete) /* no file may adopt it, so the next attempt replaces it */
		u->uploaded.id = 0;
	return 0;
}

/* The inode that has what is to be sent. */
static uint64_t content_inode(const NsChange *c)
{
	return ns_claimed_content(c) && c->action == NS_ACTION(PUT) ? ns_claimed_content(c) : c->inode;
}

/* Whether a read failed only because the file was written, uploaded or deleted meanwhile. */
static bool content_has_moved(struct upload *u)
{
	CLEANUP(content_unref) struct content *now = NULL;

	int r = content_fetch(u->volume, content_inode(u->change), &now);
	if (r || !u->content)
		return r == -ESTALE;
	const NsInode *a = now->reply->inode, *b = u->content->reply->inode;
	struct wait w = wait_begin(u->volume, a->object ? wait_event_of_path(a->object->path) : EVENT_NONE,
				   STALL_TIMEOUT_NS);

	if (now->reply->pending && a->object && strcmp(a->object->path, u->change->path) != 0)
		return !now->reply->totals->failing && wait_next(&w) == 0;
	return a->version != b->version ||
	       (a->object ? a->object->seen_ns : 0) != (b->object ? b->object->seen_ns : 0);
}

/* An object that has the target as its content, and the type in its mode. */
static int put_link_object(struct upload *u, NsReply link, struct source_object *ret)
{
	struct send_attributes a = {.attributes.metadata = a.metadata};
	char tag[SOURCE_TAG_MAX + 1];

	link.path = u->change->path;
	upload_tag(u->volume, &link, 0, tag);
	a.attributes.tag = tag;
	rights_to_attributes(link.inode, &a);
	return link_object_put(&u->writer, u->key, link.inode->target, &u->condition, &a.attributes, ret,
			       &u->err);
}

static int put_link(struct upload *u)
{
	CLEANUP(ns_reply_free) NsReply *link = NULL;
	struct source_object stored;

	u->uploaded.id = u->change->inode;
	int r = volume_send(u->volume, NULL,
			    (NsRequest){NS_REQUEST(LOOKUP), .inode = content_inode(u->change)}, &link);
	if (!r)
		link->inode->id = u->change->inode;
	if (!r)
		r = !volume_is_of_directory(u->volume)
			    ? put_link_object(u, *link, &stored)
			    : source_symlink(&u->writer, u->key, link->inode->target, &u->condition, &stored,
					     &u->err);
	if (r)
		return r;
	report_object(u, &stored);
	report_attributes(u, link->inode);
	return 0;
}

/* Asks which request has written @stored. If that fails, so does the attempt, and the check before the next one asks again. */
static int find_repeats(struct upload *u, const struct source_object *stored)
{
	struct source_object found;

	if (!ns_format_has(u->volume->format, NS_LATE_UPLOADS))
		return 0;
	int r = source_head(&u->writer, u->key, &found, &u->err);

	if (!r && tag_is_of_call(found.tag, stored->tag))
		report_repeats(u, &found);
	return !r || r == -ENOENT ? 0 : err_wrap(&u->err, -EIO, "cannot check a repeated upload");
}

static int send_file(struct upload *u)
{
	const NsInode *n = u->content->reply->inode;
	char tag[SOURCE_TAG_MAX + 1];
	struct source_object stored;

	u->uploaded.id = n->id;
	u->uploaded.version = n->version;
	NsReply at = *u->content->reply;
	at.path = u->change->path;
	int r = upload_tag_of_claim(u->volume, &u->writer, u->change, &at, tag, &u->err);
	if (r)
		return r;
	uint64_t repeats = source_count_repeats();
	r = send_content(&(struct send_request){.content = u->content,
						.writer = &u->writer,
						.key = u->key,
						.condition = &u->condition,
						.tag = tag,
						.change = u->change,
						.is_short_lived = u->change->spills && u->change->n_blobs,
						.lacks_metadata = &u->lacks_metadata,
						.sent_bytes = &u->claim->sent_bytes},
			 &stored, &u->err);
	if (r)
		return r;
	report_object(u, &stored);
	/* A larger one may have completed an earlier upload, with that one's tag. */
	if (n->size <= SOURCE_PART_BYTES && source_count_repeats() == repeats)
		u->uploaded.upload_ns = store_upload_ns(u->volume, u->change->path, u->restored_ns, tag);
	else if (n->size <= SOURCE_PART_BYTES)
		r = find_repeats(u, &stored);
	if (!u->content->sent_old_rights)
		report_attributes(u, n);
	return r;
}

/* The file was renamed after the claim, or its content is newer than what the namespace has let go ahead. */
static bool is_outdated(const NsChange *claim, const NsReply *content)
{
	bool replaces = claim->object || claim->commit;

	return strcmp(content->path, claim->path) != 0 || content->superseded ||
	       (replaces && content->closed_ns != claim->closed_ns && content->totals->changes > 1) ||
	       (content->inode->unfinished && !claim->unfinished && (replaces || claim->closed_ns));
}

/* Sends the whole object of a file, as it is, to the path of the change. */
static int park(struct upload *u)
{
	CLEANUP(content_unref) struct content *file = NULL;

	int r = content_fetch(u->volume, u->change->inode, &file);
	if (r || !file->reply->inode->object ||
	    file->reply->inode->object->seen_ns != u->change->parks->seen_ns) {
		u->finish.outcome = NS_OUTCOME(UNCHANGED);
		return r == -ESTALE ? 0 : r;
	}
	NsInode n = *file->reply->inode;
	NsReply copy = *file->reply;
	n.whole = true;
	n.size = n.object->size;
	copy.inode = &n;
	copy.path = u->change->path;
	const struct extents all = {mem_calloc(1, sizeof(struct extent)), n.size != 0};
	NsReply *reply = all.items ? message_copy(&copy.base) : NULL;
	if (!reply) {
		(void)mem_free(all.items);
		return -ENOMEM;
	}
	all.items->length = n.size;
	u->content = content_new(u->volume, reply, all);
	return u->content ? send_file(u) : -ENOMEM;
}

/* Sends the blobs of the change as a file of their own, with the attributes of the one that they come from. */
static int spill_blobs(struct upload *u)
{
	const NsChange *c = u->change;
	struct extent *items = mem_calloc(c->n_blobs, sizeof *items);
	NsInode *n = u->content->reply->inode;

	if (!items)
		return -ENOMEM;
	(void)mem_free(u->content->extents.items);
	u->content->extents = (struct extents){items, c->n_blobs};
	n->id = c->inode;
	n->version = (uint64_t)c->parks->seen_ns;
	n->whole = false;
	n->size = 0;
	for (size_t i = 0; i < c->n_blobs; n->size += c->blobs[i++]->size)
		items[i] = (struct extent){.offset = n->size,
					   .length = c->blobs[i]->size,
					   .blob = {c->blobs[i]->lease, c->blobs[i]->sequence}};
	return send_file(u);
}

static int spill(struct upload *u)
{
	int r = content_fetch(u->volume, u->change->inode, &u->content);

	if (!r && u->change->n_blobs)
		return spill_blobs(u);

	if (!r && u->content->reply->inode->version == u->change->parks->version)
		return send_file(u);
	u->finish.outcome = NS_OUTCOME(UNCHANGED);
	return r == -ESTALE ? 0 : r;
}

/* A file keeps the ETag of its client's single PUT only on a store that is known to enforce conditions. The dataset's own probe
 * may still be running beside this upload. */
static void probe_to_keep_etag(struct upload *u)
{
	const NsInode *n = u->content->reply->inode;
	struct err ignored = {0};
	bool enforced;

	if (!u->store_is_probed && !u->change->probe && n->size > SOURCE_PART_BYTES &&
	    headers_part_bytes(n->headers, n->size) == SOURCE_ONE_REQUEST)
		(void)!source_probe_conditions(&u->writer, volume_probe_id(u->volume), &enforced, &ignored);
}

static int put(struct upload *u)
{
	int r = u->content ? 0 : content_fetch(u->volume, content_inode(u->change), &u->content);
	if (r == -EINVAL) /* not a regular file */
		return put_link(u);
	if (r)
		return r;
	if (ns_claimed_content(u->change)) /* the namespace knows an upload by its file */
		u->content->reply->inode->id = u->change->inode;
	if (ns_claimed_content(u->change) || !is_outdated(u->change, u->content->reply)) {
		probe_to_keep_etag(u);
		return send_file(u);
	}
	u->finish.outcome = NS_OUTCOME(UNCHANGED);
	return 0;
}

static int copy_extent(struct upload *u, const struct extent *x, uint8_t *buffer)
{
	int r = 0;

	for (uint64_t at = x->offset; !r && at < extent_end(x); at += VOLUME_IO_MAX) {
		uint32_t len = (uint32_t)MIN(VOLUME_IO_MAX, extent_end(x) - at);
		r = u->volume->stopping ? -ECANCELED : content_read(u->content, 1, at, buffer, len, &u->err);
		if (!r)
			r = volume_write(u->copy, NULL, &at, buffer, len);
	}
	return r;
}

/* A copy of an object leaves at least half of the free room to writers. */
static bool fits_spare_room(const struct content *c)
{
	uint64_t bytes = 0;

	for (size_t i = 0; i < c->extents.count; i++)
		bytes += c->extents.items[i].blob.lease ? 0 : c->extents.items[i].length;
	return bytes <= MIN(staging_room(volume_blobs(c->volume)), volume_quota_room(c->volume)) / 2;
}

/* Copies the bytes that u->content takes from its object into a temporary file, whose blobs the namespace then gives to that
 * file. */
static int stage_object(struct upload *u)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(VOLUME_IO_MAX);
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	const struct volume_name nameless = {0};
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG};

	int r = buffer ? volume_create_file(u->volume, NULL, nameless, &attributes, &created, &u->copy)
		       : -ENOMEM;
	if (r)
		return r;
	volume_file_make_durable(u->copy);
	for (size_t i = 0; !r && i < u->content->extents.count; i++)
		if (!u->content->extents.items[i].blob.lease)
			r = copy_extent(u, &u->content->extents.items[i], buffer);
	if (!r && (r = volume_sync(u->copy)) == 0)
		u->finish.inode = created->inode->id;
	return r;
}

static int detach(struct upload *u)
{
	int r = content_fetch(u->volume, u->change->inode, &u->content);

	if (!r && !u->content->reply->inode->parent && !fits_spare_room(u->content))
		r = err_set(&u->err, -ENOSPC,
			    "the staging area has no room to keep this deleted file for its readers");
	if (r)
		return r;
	u->finish.outcome = NS_OUTCOME(DETACHED);
	return stage_object(u);
}

/* Nobody could list the files of such a directory, so it is refused. */
static int check_listable(struct upload *u)
{
	int r = store_lists_empty_prefixes(u->volume) ? source_hides_keys(&u->writer, u->key, &u->err) : 0;

	return r <= 0 ? r : err_set(&u->err, -EPERM, HIDDEN_KEYS_ADVICE);
}

static int make_directory(struct upload *u)
{
	CLEANUP(ns_reply_free) NsReply *dir = NULL;
	struct send_attributes a = {
		.attributes = {.metadata = a.metadata, .lacks_metadata = &u->lacks_metadata}};
	bool is_real = source_capabilities(u->writer.source) & SOURCE_HAS_DIRECTORIES;

	int r = volume_send(
		u->volume, NULL,
		(NsRequest){NS_REQUEST(LOOKUP), .inode = u->change->inode, .ignores_delegations = true},
		&dir);
	if (r && r != -ESTALE)
		return r;
	if (!r && is_real && !(dir->inode->defaults & NS_ATTR(MODE)))
		a.attributes.mode = (dir->inode->mode & 0777) | S_IRWXU;
	if (!r && volume_stores_rights(u->volume))
		rights_to_attributes(dir->inode, &a);
	if (store_key_of(u->change->like, a.like, NULL) == 0)
		a.attributes.like = a.like;
	r = check_listable(u);
	return r ? r : source_mkdir(&u->writer, u->key, &a.attributes, &u->err);
}

/* The clock_boot_ns() after which a marker can only be someone else's. An rmdir waits for the changes below the directory, and on
 * servers that keep objects as files those change the marker's time. */
static int64_t deletion_asked_ns(const struct upload *u)
{
	const NsChange *c = u->change;

	return !c->deletes_marker ? SOURCE_ANY_AGE
				  : clock_boot_ns() - (c->claimed_ns - MAX(c->touched_ns, c->marker_put_ns));
}

static int change_directory(struct upload *u)
{
	if (store_key_of(u->change->path, u->key, NULL) != 0) /* a piece of a long name */
		return 0;
	bool makes = u->change->action == NS_ACTION(MKDIR);
	int r = makes ? make_directory(u) : source_rmdir(&u->writer, u->key, deletion_asked_ns(u), &u->err);
	if (r == -ERR_CONFLICT)
		log_write(LOG_WARN, "an object in the place of a directory marker is left as it is",
			  LOG_STR("dataset", node_dataset_name(u->volume->dataset)),
			  LOG_STR("path", u->change->path), LOG_STR("error", err_words(&u->err, r)), NULL);
	/* What others have put there stays. */
	return r == -ERR_CONFLICT || (!makes && (r == -ENOTEMPTY || r == -ENOTDIR)) ? 0 : r;
}

/* A store that refuses the probe is treated like one that ignores conditions. */
int upload_probe(struct volume *v, const struct source_writer *w, NsRequest *report, struct err *err)
{
	bool enforced = false;

	for (struct wait early = wait_begin(v, EVENT_UPLOADS, STALL_TIMEOUT_NS);
	     v->uploader->is_probing && wait_next(&early) == 0;)
		;
	int r = source_probe_conditions(w, volume_probe_id(v), &enforced, err);
	if (r == -ERR_UNREACHABLE || r == -ECANCELED)
		return r;
	if (!r || source_is_refusal(r)) /* else it stays unknown */
		(void)node_dataset_current_spec(v->dataset, &report->store);
	report->conditions_enforced = enforced;
	*err = (struct err){0};
	if (!r && !enforced)
		log_write(
			LOG_WARN,
			"the store does not enforce conditional writes; concurrent changes can be overwritten",
			LOG_STR("dataset", node_dataset_name(v->dataset)), NULL);
	return 0;
}

/* Stages what an edit took from its replaced object, if the bucket still has that as an earlier version. Fails only if another
 * attempt may do better. */
static int recover_original(struct upload *u, const char *key)
{
	struct content *edit = u->content;
	NsInode n = *edit->reply->inode;
	NsObject version = *n.object;
	NsReply reply = {NS_INIT(reply), .inode = &n, .path = edit->reply->path,
			 .totals = edit->reply->totals};
	uint8_t encoded[VALIDATOR_BYTES_MAX + 1];
	struct validator id;

	if (!ns_format_has(u->volume->format, NS_WHOLE_COPIES) || u->change->action != NS_ACTION(PUT) ||
	    u->change->claimed_version || n.whole || !fits_spare_room(edit))
		return 0;
	int r = store_find_version(u->volume, &u->writer, key, n.object, &id);
	if (r)
		return r == -ERR_UNREACHABLE ? r : 0;
	version.validator = ns_validator_encode(&id, encoded);
	n.object = &version;
	const struct extents e = {mem_calloc(edit->extents.count + 1, sizeof *e.items), edit->extents.count};
	NsReply *owned = e.items ? message_copy(&reply.base) : NULL;
	if (!owned) {
		(void)mem_free(e.items);
		return -ENOMEM;
	}
	memcpy(e.items, edit->extents.items, e.count * sizeof *e.items);
	u->content = content_new(u->volume, owned, e);
	r = u->content ? stage_object(u) : -ENOMEM;
	(void)content_unref(u->content);
	u->content = edit;
	return r == -ERR_UNREACHABLE || r == -ENOMEM || r == -ECANCELED ? r : 0;
}

/* After -ESTALE: finds out whether someone else has changed the object that the file takes bytes from. */
static int inspect_source(struct upload *u)
{
	const NsObject *source = u->content ? u->content->reply->inode->object : NULL;
	struct source_object found;
	char key[NS_PATH_MAX + 1];
	struct err err = {0};

	if (!source || u->change->action == NS_ACTION(DETACH) || store_key_of(source->path, key, NULL) != 0)
		return -ESTALE;
	const struct validator known = ns_validator(source);
	int r = source_head(&u->writer, key, &found, &err);
	if (r ? r != -ENOENT && r != -ENOTDIR : validator_equal(&found.validator, &known))
		return -ESTALE;
	if (!r && strcmp(source->path, u->change->path) == 0 && is_unrecorded_upload(u, &found))
		return inspect(u, false);
	u->finish.outcome = NS_OUTCOME(STALE_SOURCE);
	u->uploaded.object = u->content->reply->inode->object;
	return recover_original(u, key);
}

static bool adds_object(const NsChange *c)
{
	return c->action == NS_ACTION(PUT) || c->action == NS_ACTION(MKDIR) || c->action == NS_ACTION(PARK) ||
	       c->action == NS_ACTION(MARK);
}

/* 0 if the store takes a tiny object, its refusal, or -EIO if the test had no definite result. */
static int test_store(struct upload *u, struct err *err)
{
	int r = volume_writes_through(u->volume) ? 0 : source_check_writable(&u->writer, random_id(), err);

	u->finish.refuses_all = source_is_refusal(r);
	return !r || u->finish.refuses_all
		       ? r
		       : err_wrap(err, -EIO, "cannot tell whether the store accepts writes");
}

static int change_marker(struct upload *u)
{
	int r = marker_store(u->claim, &u->writer, u->key, &u->finish, &u->err);

	if (r > 0)
		u->finish.outcome = NS_OUTCOME(UNCHANGED);
	return MIN(r, 0);
}

static int note_released(UNUSED void *ctx, UNUSED struct blob_id id, const NsBlob *record,
			 UNUSED const NsTotals *totals)
{
	return !record;
}

/* After -ESTALE: a spill is no longer needed once one of its blobs was released. */
static int check_spilled_blobs(struct upload *u)
{
	CLEANUP(mem_free) void *ids = mem_calloc(u->content->extents.count, sizeof(struct blob_id));

	if (!ids ||
	    blobs_locate(u->volume, ids, extents_blobs(&u->content->extents, ids), note_released, NULL) != 1)
		return -ESTALE;
	u->finish.outcome = NS_OUTCOME(UNCHANGED);
	return 0;
}

static int act(struct upload *u)
{
	Larder__Ns__Change__Action action = u->change->action;

	if (action == NS_ACTION(MKDIR) || action == NS_ACTION(RMDIR))
		return change_directory(u);
	int r = store_key_of(u->change->path, u->key, &u->err);
	if (r || action == NS_ACTION(CHECK))
		return r ? r : inspect(u, false);
	if (*u->change->marks)
		return change_marker(u);
	r = action == NS_ACTION(PUT)      ? put(u)
	    : action == NS_ACTION(PARK)   ? (u->change->spills ? spill : park)(u)
	    : action == NS_ACTION(DETACH) ? detach(u)
	    : action == NS_ACTION(DELETE) ? (u->change->parks ? source_delete_temporary : source_delete)(
						    &u->writer, u->key, &u->condition, &u->err)
					  : -EOPNOTSUPP;
	if (r == -ERR_CONFLICT || r == -EISDIR)
		return inspect(u, true);
	if (r != -ESTALE)
		return r;
	if (action == NS_ACTION(PARK) && u->change->n_blobs)
		return check_spilled_blobs(u);
	if (action == NS_ACTION(PARK) || !content_has_moved(u))
		return inspect_source(u);
	u->finish.outcome = NS_OUTCOME(UNCHANGED);
	return 0;
}

/* Whether the store has again rejected the change with a response that usually passes, such as an unknown 409 or 412. */
static bool is_rejected_again(const struct upload *u, int result)
{
	const NsChange *c = u->change;
	bool is_rejected =
		u->is_refused_wrongly ||
		((u->err.http_status == 400 || u->err.http_status == 409 || u->err.http_status == 412) &&
		 (result == -EBUSY || result == -ENOTEMPTY || result == -EMEDIUMTYPE ||
		  result == -ERR_CONFLICT || (result == -ESTALE && u->err.http_status == 400)));

	return is_rejected && (c->refused || (c->failures + 1 >= EQUAL_FAILURES_MAX &&
					      (int)c->error == err_to_errno(result)));
}

static int refuse_if_rejected_again(struct upload *u, int result)
{
	return is_rejected_again(u, result)
		       ? err_wrap(&u->err, -EINVAL, "the store keeps refusing this change")
		       : result;
}

/* The masters give up a marker or a temporary object that the store refuses while it accepts the test object. A refusal of all
 * uploads may have ended between those two requests, so the change is attempted once more. */
static int confirm_refusal(struct upload *u, int refusal)
{
	Larder__Ns__Change__Action action = u->change->action;

	if ((action != NS_ACTION(MARK) && action != NS_ACTION(PARK)) || volume_writes_through(u->volume))
		return refusal;
	u->content = content_unref(u->content);
	u->err = (struct err){0};
	u->is_refused_wrongly = false;
	u->finish.outcome = NS_OUTCOME(DONE);
	return refuse_if_rejected_again(u, act(u));
}

static int perform(struct upload *u)
{
	const NsChange *c = u->change;
	struct err err = {0};

	int r = claim_writer(u->claim, &u->writer, &u->err);
	if (r)
		return source_is_refusal(r) ? -EIO : r;
	/* Unless someone has asked for it, a large file is not sent again while even a small one is refused. */
	if (adds_object(c) && c->refused && c->bytes > RESENT_BYTES_MAX && c->urgent_ns < c->failed_ns &&
	    (r = test_store(u, &u->err)) != 0)
		return r;
	r = c->probe ? upload_probe(u->volume, &u->writer, &u->finish, &u->err) : 0;
	r = refuse_if_rejected_again(u, r ? r : act(u));
	if (r && !u->finish.conditions_enforced) /* the probe may have failed for the same passing reason */
		u->finish.store = 0;
	/* A retry starts with a check, which revoked credentials fail too. */
	bool may_upload = adds_object(c) || c->action == NS_ACTION(CHECK);
	if (!source_is_refusal(r) || !may_upload)
		return r;
	int tested = test_store(u, &err);
	if (tested != -EIO)
		return tested ? r : confirm_refusal(u, r);
	/* The masters take a refusal without refuses_all to mean that the test object was accepted. */
	return err_wrap(&u->err, -EIO, "%.200s", err.text);
}

/* Whether every node that should have data of the file is there to say that it has none. */
struct holder_search {
	struct volume *volume;
	struct absence found;
	struct blob_id missing;
	int probed; /* the result for that blob */
};

static int note_absence(void *search, struct blob_id id, const NsBlob *record, UNUSED const NsTotals *totals)
{
	struct holder_search *s = search;
	const struct absence a = record ? replicas_absence(s->volume, record) : s->found;

	if (a.state <= s->found.state && s->missing.lease)
		return 0;
	int r = spilled_or_staged_probe(s->volume, &(struct extent){.blob = id});

	if (r)
		*s = (struct holder_search){s->volume, a, id, r};
	return 0;
}

/* Why some data of the file cannot be read. Unless the holders confirm that they lack it, it counts as away. */
static struct absence find_absence(struct upload *u)
{
	const struct extents *e = u->content ? &u->content->extents : &(struct extents){0};
	CLEANUP(mem_free) void *ids = mem_calloc(e->count + 1, sizeof(struct blob_id));
	struct holder_search s = {.volume = u->volume};

	if (!ids || blobs_locate(u->volume, ids, extents_blobs(e, ids), note_absence, &s) != 0 ||
	    (s.probed != -ENODATA && s.found.state != HOLDER_AWAY))
		s.found = (struct absence){.state = HOLDER_AWAY};
	u->missing = (NsBlob){NS_INIT(blob), .lease = s.missing.lease, .sequence = s.missing.sequence};
	return s.found;
}

/* The masters wait for data that is LOST. After HOLDERS_GONE or a refusal with ENODATA, they may give its file up. */
static void describe_absence(struct upload *u, int result, NsRequest *q)
{
	const struct absence a = find_absence(u);

	q->outcome = NS_OUTCOME(LOST);
	u->missing_list = &u->missing;
	q->blobs = &u->missing_list;
	q->n_blobs = u->missing.lease != 0;
	if (a.state == HOLDER_AWAY && *a.node) {
		(void)err_set(&u->err, result,
			      "its data is on node %s, which is away; if that is gone for "
			      "good, delete its Node or run larder master remove-node",
			      a.node);
	} else if (result == -ENODATA && a.state == HOLDERS_GONE) {
		q->outcome = NS_OUTCOME(HOLDERS_GONE);
		q->time_ns = a.gone_for_ns;
	} else if (result == -EUCLEAN) {
		q->error = EIO;
		(void)err_set(&u->err, result,
			      "its staged data is damaged, or on a failing disk; repair that disk and "
			      "restart its node, write the file again, or run larder pending --discard");
	} else if (result == -ENODATA && a.state == HOLDER_PRESENT) {
		q->outcome = NS_OUTCOME(REFUSED);
		q->error = ENODATA;
	}
}

static void describe_failure(struct upload *u, int result, NsRequest *q)
{
	q->outcome = NS_OUTCOME(FAILED);
	q->error = err_to_errno(result);
	if (result == -ENODATA || result == -EUCLEAN || result == -EHOSTDOWN) {
		describe_absence(u, result, q);
	} else if (source_is_refusal(result)) {
		q->outcome = NS_OUTCOME(REFUSED);
		q->error = -upload_refusal_code(result);
	}
}

/* Tells the namespace if a file from a backup has no data to keep: EALREADY if it was uploaded since, ENODATA if it may be lost.
 * Fails while that cannot be known. */
static int describe_conflict(struct upload *u, NsRequest *q)
{
	if (u->change->since_ns >= u->restored_ns || !u->change->inode ||
	    (!u->content && content_fetch(u->volume, u->change->inode, &u->content) != 0))
		return 0;
	const NsInode *n = u->content->reply->inode;
	if (!n->size && u->found_own_object)
		q->error = EALREADY;
	int r = content_probe_restored(u->content);
	if (r != -ENODATA && replicas_lack_data(r))
		return err_set(&u->err, r, "no node with its staged data is reachable");
	if (r != -ENODATA)
		return 0;
	const struct extent *x = u->content->extents.items;
	uint8_t byte;
	while (!x->blob.lease)
		x++;
	/* Unlike a probe, a read outlasts a blob's move. */
	if (content_read(u->content, 0, x->offset, &byte, 1, &u->err) != -ENODATA ||
	    find_absence(u).state != HOLDER_PRESENT)
		return 0;
	q->error = u->found_own_object ? EALREADY : ENODATA;
	u->uploaded.id = n->id;
	u->uploaded.version = n->version;
	return 0;
}

/* A large file gets a second attempt here, which can use the parts that were sent. */
static bool may_succeed_elsewhere(const struct upload *u, const NsRequest *q)
{
	if (u->claim->cancel)
		return false;
	if (q->outcome == NS_OUTCOME(REFUSED))
		return q->error == EACCES || q->error == EPERM || q->error == EROFS;
	return q->outcome == NS_OUTCOME(FAILED) &&
	       (u->change->bytes <= SOURCE_PART_BYTES || u->change->action != NS_ACTION(PUT) ||
		u->change->failures);
}

static void report(struct upload *u, int result)
{
	char message[NS_MESSAGE_MAX + 1], next_node[NS_NAME_MAX + 1] = "";
	NsChange *claim =
		&(NsChange){NS_INIT(change), .path = u->change->path, .claimed_ns = u->change->claimed_ns};
	NsRequest q = u->finish;

	q.changes = &claim;
	q.n_changes = 1;
	q.attributes = &u->uploaded;
	q.lacks_metadata =
		(q.lacks_metadata || u->lacks_metadata) && ns_format_has(u->volume->format, NS_STORED_XATTRS);
	if (!result && q.outcome == NS_OUTCOME(CONFLICT))
		result = describe_conflict(u, &q);
	if (result) {
		describe_failure(u, result, &q);
		failure_text(message, u->change->path, err_words(&u->err, result));
		if (!u->claim->cancel)
			(void)volume_fail(u->volume, "an upload failed", message);
		q.message = message;
		q.next_node = next_node;
		if (may_succeed_elsewhere(u, &q)) {
			u->volume->upload_failed_ns = clock_mono_ns();
			failover_choose(u->volume, next_node);
		}
	} else if (q.outcome == NS_OUTCOME(DONE)) {
		failover_note_success(u->volume, u->change);
	}
	if (q.outcome == NS_OUTCOME(STALE_SOURCE) ||
	    (q.outcome == NS_OUTCOME(CONFLICT) && !u->change->replaceable && q.error != EALREADY))
		log_write(LOG_WARN, "someone else changed an object in the store; it is left as it is",
			  LOG_STR("dataset", node_dataset_name(u->volume->dataset)),
			  LOG_STR("path", u->change->path), NULL);
	/* If the masters never answer, the claim expires, and the next attempt looks at the store first. */
	for (struct wait w = wait_begin(u->volume, EVENT_NONE, OUTAGE_TIMEOUT_NS);;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;

		if (volume_send(u->volume, NULL, q, &reply) == 0 || reply || wait_next(&w) != 0)
			break;
	}
	volume_upload_ended(u->volume, u->change->path);
}

static void adapt_limit(const struct upload *u, int result, int64_t began_ns)
{
	struct volume *v = u->volume;
	struct upload_window *w = &v->uploader->window;
	unsigned running = agenda_busy_uploads(v);

	LOCK_GUARD(&v->uploader->lock);
	if (result == -ERR_UNREACHABLE)
		upload_window_back_off(w, began_ns, clock_mono_ns());
	else if (!result && u->change->bytes <= SMALL_UPLOAD_BYTES &&
		 (v->uploader->has_backlog || 2 * running > w->size))
		upload_window_note(w, began_ns, clock_mono_ns(), 1);
}

static void refill(struct volume *v)
{
	if (v->uploader->has_backlog)
		volume_claim_soon(v, agenda_busy_uploads(v) <= REFILL_UPLOADS ? 0 : REFILL_NS);
}

/* With a backlog, the upload makes room for the next one at once, and its result goes to the masters with that CLAIM. */
static void end_early(struct volume *v, struct claim *c)
{
	if (!v->uploader->has_backlog || volume_writes_through(v))
		return;
	c->is_ending = true;
	(void)agenda_count_ending(v, 1);
	refill(v);
}

static void run_claim(struct work_item *work)
{
	struct queued_upload *queued = CONTAINER_OF(work, struct queued_upload, work);
	struct volume *v = queued->claim.volume;
	struct upload u = {.volume = v,
			   .claim = &queued->claim,
			   .change = queued->claim.change,
			   .content = queued->content,
			   .condition = store_condition(queued->claim.change->object),
			   .finish = {NS_REQUEST(FINISH), .outcome = NS_OUTCOME(DONE)},
			   .uploaded = {NS_INIT(inode)},
			   .restored_ns = queued->restored_ns,
			   .store_is_probed = queued->store_is_probed};
	struct warming warming;
	int64_t began_ns = clock_mono_ns();

	int r = perform(&u);
	bool warms = !r && u.content && !u.change->spills && !u.change->claimed_version &&
		     u.finish.outcome == NS_OUTCOME(DONE) && u.uploaded.object &&
		     warm_begin(&warming, u.content, u.uploaded.object);
	if (r)
		v->uploader->has_failed = true;
	else
		end_early(v, u.claim);
	if (u.claim->is_ending) /* the window measures for how long an upload keeps its slot */
		adapt_limit(&u, r, began_ns);
	report(&u, r);
	if (!r && u.finish.outcome == NS_OUTCOME(DONE) &&
	    (u.change->action == NS_ACTION(PUT) || u.change->action == NS_ACTION(DELETE)))
		warm_discard(v, u.change->object, u.uploaded.object);
	if (!r && u.change->n_blobs)
		job_run_now(v, JOB_COLLECT);
	if (!u.claim->is_ending)
		adapt_limit(&u, r, began_ns);
	if (!r && !atomic_exchange(&v->uploader->has_uploaded, true))
		job_request(v, JOB_TIDY);
	if (warms)
		warm_finish(&warming);
	if (u.copy)
		volume_close(u.copy, true);
	(void)content_unref(u.content);
	bool has_made_room = queued->claim.is_ending;
	claim_end(&queued->claim);
	(void)mem_free(queued);
	if (has_made_room)
		(void)agenda_count_ending(v, -1);
	if (!agenda_count_uploads(v, -1))
		wait_signal(v, EVENT_UPLOADS);
	if (!has_made_room)
		refill(v);
}

/* Takes the content of the last change out of the reply to a CLAIM, if that has it. */
static struct content *take_content(struct volume *v, NsReply *reply)
{
	const char *path = reply->changes[reply->n_changes - 1]->path;

	if (!reply->n_contents || strcmp(reply->contents[reply->n_contents - 1]->path, path) != 0)
		return NULL;
	return content_of_reply(v, reply->contents[--reply->n_contents]);
}

int uploads_claim(struct volume *v, bool restarted)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int64_t asked_ns = clock_boot_ns();
	uint32_t limit = claims_update_limit(v), running = agenda_busy_uploads(v);

	NsRequest q = {NS_REQUEST(CLAIM), .count = MIN(limit - MIN(running, limit), CLAIMED_MAX),
		       .restarted = restarted};
	uint32_t scopes[UPLOADS_MAX];
	q.running = scopes;
	q.n_running = claims_list_scopes(v, scopes);
	(void)node_dataset_current_spec(v->dataset, &q.store);
	int r = volume_send(v, NULL, q, &reply);
	v->uploader->has_backlog = !r && reply->more;
	if (!r)
		store_note_probe(v, reply->totals);
	while (!r && reply->n_changes) {
		struct queued_upload *queued = mem_alloc(sizeof *queued);
		if (!queued)
			return -ENOMEM; /* the claims expire */
		*queued = (struct queued_upload){.work.run = run_claim,
						 .content = take_content(v, reply),
						 .restored_ns = reply->totals->restored_ns,
						 .store_is_probed = reply->totals->probed_store == q.store};
		claim_begin(&queued->claim, v, reply->changes[--reply->n_changes], asked_ns);
		(void)agenda_count_uploads(v, 1);
		blocking_pool_add(&v->uploads, &queued->work);
	}
	return r;
}
