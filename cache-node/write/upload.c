/*
 * Carries out claimed changes in the store. Every write is conditional on the object that the namespace knows there.
 */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/write/file.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/message.h"

#define TAG_FORMAT "%" PRIx64 "-%" PRIx64 "-%" PRIx64 "-%" PRIx64 /* scope, inode, version, start time */

struct upload {
	struct volume *volume;
	const NsChange *change;
	struct source_writer writer;
	struct source_condition condition;
	char key[NS_PATH_MAX + 1];
	struct content *content;  /* owned */
	struct volume_file *copy; /* of a DETACH; open */
	struct err err;

	NsRequest finish;
	NsInode uploaded;
	NsObject object;
	uint8_t validator[VALIDATOR_BYTES_MAX + 1];
};

int upload_writer(struct volume *v, struct source_writer *ret, struct err *err)
{
	uint64_t config;
	const struct dataset *spec = node_dataset_current_spec(v->dataset, &config);

	if (!spec->source_count || spec->write.namespace_id != v->channel->dataset)
		return err_set(err, -EROFS, "the dataset has no store");
	*ret = (struct source_writer){.cancel = &v->stopping,
				      .timeout_ns = spec->sources[0].timeout_ns,
				      .defaults = &spec->write.defaults,
				      .records_fd = &v->staging.dir_fd};
	int r = node_dataset_source(v->dataset, config, 0, &ret->source, err);
	if (!r && v->enforcing_store == config)
		source_trust_conditions(ret->source);
	return r;
}

/* Copies keep an object's metadata, so a tag is valid only in its dataset and at its path. */
static uint64_t tag_scope(const struct volume *v, const char *path)
{
	return v->channel->dataset ^ crc32c(0, path, strlen(path));
}

void upload_tag(const struct volume *v, const NsReply *reply, uint64_t version, char ret[SOURCE_TAG_MAX + 1])
{
	(void)snprintf(ret, SOURCE_TAG_MAX + 1, TAG_FORMAT, tag_scope(v, reply->path), reply->inode->id,
		       version, (uint64_t)reply->totals->clock_ns);
}

static void report_object(struct upload *u, const struct source_object *o)
{
	u->object = (NsObject){NS_INIT(object), .path = u->change->path, .size = o->size,
			       .validator = ns_validator_encode(&o->validator, u->validator)};
	u->uploaded.object = &u->object;
}

/* Whether @o is an upload whose result was never recorded. An older tag can also be on someone else's copy or edit. */
static bool is_unrecorded_upload(struct upload *u, const struct source_object *o)
{
	uint64_t scope, began_ns;

	return sscanf(o->tag, TAG_FORMAT, &scope, &u->uploaded.id, &u->uploaded.version, &began_ns) == 4 &&
	       scope == tag_scope(u->volume, u->change->path) && (int64_t)began_ns >= u->change->settled_ns;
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
	if (expected && refused)
		return err_set(&u->err, -EAGAIN, "the store refused a condition that holds");
	u->finish.outcome = NS_OUTCOME(FOUND);
	if (!absent && is_unrecorded_upload(u, &found))
		report_object(u, &found);
	else if (!absent || expected)
		u->finish.outcome = refused ? NS_OUTCOME(CONFLICT) : NS_OUTCOME(UNCHANGED);
	if (!absent && found.incomplete) /* no file may adopt it, so the next attempt replaces it */
		u->uploaded.id = 0;
	return 0;
}

/* Whether a read failed only because the file was written, uploaded or deleted meanwhile. */
static bool content_has_moved(struct upload *u)
{
	CLEANUP(content_unref) struct content *now = NULL;

	int r = content_fetch(u->volume, u->change->inode, &now);
	if (r || !u->content)
		return r == -ESTALE;
	const NsInode *a = now->reply->inode, *b = u->content->reply->inode;
	if (now->reply->pending && strcmp(a->object->path, u->change->path) != 0)
		return !now->reply->totals->failing && volume_pause(u->volume, INT64_MAX);
	return a->version != b->version ||
	       (a->object ? a->object->seen_ns : 0) != (b->object ? b->object->seen_ns : 0);
}

static int put_link(struct upload *u)
{
	CLEANUP(ns_reply_free) NsReply *link = NULL;
	struct source_object stored;

	u->uploaded.id = u->change->inode;
	int r = volume_send(u->volume, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = u->change->inode},
			    &link);
	if (!r)
		r = source_symlink(&u->writer, u->key, link->inode->target, &u->condition, &stored, &u->err);
	if (!r)
		report_object(u, &stored);
	return r;
}

static int put(struct upload *u)
{
	struct source_object stored;

	int r = content_fetch(u->volume, u->change->inode, &u->content);
	if (r == -EINVAL) /* not a regular file */
		return put_link(u);
	if (r)
		return r;
	if (strcmp(u->content->reply->path, u->change->path) != 0) {
		u->finish.outcome = NS_OUTCOME(UNCHANGED);
		return 0;
	}
	u->uploaded.id = u->change->inode;
	u->uploaded.version = u->content->reply->inode->version;
	char tag[SOURCE_TAG_MAX + 1];
	upload_tag(u->volume, u->content->reply, u->uploaded.version, tag);
	r = send_content(&(struct send_request){.content = u->content,
						.writer = &u->writer,
						.key = u->key,
						.condition = &u->condition,
						.tag = tag,
						.change = u->change},
			 &stored, &u->err);
	if (!r)
		report_object(u, &stored);
	return r;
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

/* Copies the bytes that a file takes from the object into a temporary file, whose blobs the namespace then gives to that file. */
static int detach(struct upload *u)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(VOLUME_IO_MAX);
	CLEANUP(ns_reply_free) NsReply *created = NULL;

	int r = buffer ? content_fetch(u->volume, u->change->inode, &u->content) : -ENOMEM;
	if (!r)
		r = volume_create(u->volume, NULL,
				  (NsRequest){NS_REQUEST(CREATE),
					      .attributes = &(NsInode){NS_INIT(inode), .mode = S_IFREG}},
				  &created, &u->copy);
	if (r)
		return r;
	volume_file_make_durable(u->copy);
	for (size_t i = 0; !r && i < u->content->extents.count; i++)
		if (!u->content->extents.items[i].blob.lease)
			r = copy_extent(u, &u->content->extents.items[i], buffer);
	u->finish.outcome = NS_OUTCOME(DETACHED);
	u->finish.inode = created->inode->id;
	return r ? r : volume_sync(u->copy);
}

static int change_directory(struct upload *u)
{
	if (store_key_of(u->change->path, u->key, NULL) != 0) /* a piece of a long name */
		return 0;
	if (u->change->action == NS_ACTION(MKDIR))
		return source_mkdir(&u->writer, u->key, NULL, &u->err);
	int r = source_rmdir(&u->writer, u->key, &u->err);
	return r == -ENOTEMPTY || r == -ENOTDIR ? 0 : r; /* what others have put there stays */
}

/* A store that refuses the probe is treated like one that ignores conditions. */
static int probe_store(struct upload *u)
{
	struct volume *v = u->volume;
	bool enforced = false;

	int r = source_probe_conditions(&u->writer, v->channel->dataset, &enforced, &u->err);
	if (r == -ERR_UNREACHABLE || r == -ECANCELED)
		return r;
	(void)node_dataset_current_spec(v->dataset, &u->finish.store);
	u->finish.conditions_enforced = enforced;
	u->err = (struct err){0};
	if (!r && !enforced)
		log_write(
			LOG_WARN,
			"the store does not enforce conditional writes; concurrent changes can be overwritten",
			LOG_STR("dataset", node_dataset_name(v->dataset)), NULL);
	return 0;
}

static int perform(struct upload *u)
{
	Larder__Ns__Change__Action action = u->change->action;

	int r = upload_writer(u->volume, &u->writer, &u->err);
	if (!r && u->change->probe)
		r = probe_store(u);
	if (!r && (action == NS_ACTION(MKDIR) || action == NS_ACTION(RMDIR)))
		return change_directory(u);
	if (!r)
		r = store_key_of(u->change->path, u->key, &u->err);
	if (r || action == NS_ACTION(CHECK))
		return r ? r : inspect(u, false);
	r = action == NS_ACTION(PUT)      ? put(u)
	    : action == NS_ACTION(DETACH) ? detach(u)
					  : source_delete(&u->writer, u->key, &u->condition, &u->err);
	if (r == -ERR_CONFLICT || r == -EISDIR)
		return inspect(u, true);
	if (r != -ESTALE || !content_has_moved(u))
		return r;
	u->finish.outcome = NS_OUTCOME(UNCHANGED);
	return 0;
}

static void report(struct upload *u, int result)
{
	char message[sizeof u->err.text];
	NsChange *claim =
		&(NsChange){NS_INIT(change), .path = u->change->path, .claimed_ns = u->change->claimed_ns};
	NsRequest q = u->finish;

	q.changes = &claim;
	q.n_changes = 1;
	q.attributes = &u->uploaded;
	if (result) {
		(void)snprintf(message, sizeof message, "%.200s: %.300s", u->change->path,
			       err_words(&u->err, result));
		(void)volume_fail(u->volume, "an upload failed", message);
		q.outcome = result == -ENODATA ? NS_OUTCOME(LOST) : NS_OUTCOME(FAILED);
		q.error = err_to_errno(result);
		q.message = message;
	}
	if (q.outcome == NS_OUTCOME(CONFLICT))
		log_write(LOG_WARN, "someone else changed an object in the store; both versions are kept",
			  LOG_STR("dataset", node_dataset_name(u->volume->dataset)),
			  LOG_STR("path", u->change->path), NULL);
	for (bool answered = false; !answered;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		answered = volume_send(u->volume, NULL, q, &reply) == 0 || reply ||
			   !volume_pause(u->volume, INT64_MAX);
	}
	volume_upload_ended(u->volume, u->change->path);
}

static void run_claim(struct work_item *work)
{
	struct claim *claim = CONTAINER_OF(work, struct claim, work);
	struct volume *v = claim->volume;
	struct upload u = {.volume = v,
			   .change = claim->change,
			   .condition.kind = SOURCE_IF_ABSENT,
			   .finish = {NS_REQUEST(FINISH), .outcome = NS_OUTCOME(DONE)},
			   .uploaded = {NS_INIT(inode)}};
	struct warming warming;

	if (u.change->object) {
		u.condition.validator = ns_validator(u.change->object);
		u.condition.kind =
			u.condition.validator.kind == VALIDATOR_NONE ? SOURCE_IF_ANY : SOURCE_IF_MATCH;
	}
	int r = perform(&u);
	bool warms = !r && u.content && u.finish.outcome == NS_OUTCOME(DONE) && u.uploaded.object &&
		     warm_begin(&warming, u.content, &u.object);
	report(&u, r);
	if (!r && !atomic_exchange(&v->has_uploaded, true))
		v->tidy.wanted = true;
	if (warms)
		warm_finish(&warming);
	if (u.copy)
		volume_close(u.copy, true);
	(void)content_unref(u.content);
	LOCK_GUARD(&v->lock);
	list_remove(&claim->link);
	v->claim_count--;
	(void)pthread_cond_signal(&v->wake);
	(void)message_free(&claim->change->base);
	(void)mem_free(claim);
}

int uploads_claim(struct volume *v, bool restarted)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	NsRequest q = {NS_REQUEST(CLAIM), .count = UPLOADS_MAX - v->claim_count, .restarted = restarted};
	(void)node_dataset_current_spec(v->dataset, &q.store);
	int r = volume_send(v, NULL, q, &reply);
	if (!r && reply->totals->conditions_enforced)
		v->enforcing_store = reply->totals->probed_store;
	LOCK_GUARD(&v->lock);
	while (!r && reply->n_changes) {
		struct claim *claim = mem_alloc(sizeof *claim);
		if (!claim)
			return -ENOMEM; /* the claims expire */
		*claim = (struct claim){
			.work.run = run_claim, .volume = v, .change = reply->changes[--reply->n_changes]};
		list_push_back(&v->claims, &claim->link);
		v->claim_count++;
		blocking_pool_add(&v->uploads, &claim->work);
	}
	return r;
}
