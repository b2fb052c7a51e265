/*
 * Operations that go to the store first and are recorded afterwards: S3 writes whose result the store decides, and renames in
 * stores that have their own. The caller's thread does the work, under a reservation of the paths.
 */
#include "cache-node/write/direct.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/message.h"
#include "common/namespace/unseen.h"

#define OBSERVE_TIMEOUT_NS (3 * NS_PER_S)
#define UNCHECKED_BYTES (UINT64_C(1) << 20) /* a larger body is not sent before its condition was looked at */

struct operation {
	struct volume *volume;
	NsReply *reserved; /* owned; its inode is the file that is being replaced */
	struct claim claims[2];
	NsChange *claimed[2];
	size_t count;
	struct outage outage;
	struct source_writer writer;
	struct source_condition condition;
	char key[NS_PATH_MAX + 1];
	NsRequest settle;
	NsInode result; /* its object is the next field, or NULL if the path is empty */
	struct volume_object object;
	struct err *err;
	bool never_waits; /* for other changes, since its caller holds further reservations */
};

/* For CLEANUP(operation). */
static void cleanup_operation(struct operation *o)
{
	for (size_t i = 0; i < o->count; i++)
		claim_end(&o->claims[i]);
	(void)ns_reply_free(o->reserved);
}

void volume_object_set(const struct volume *v, struct volume_object *o, const char *path,
		       const struct source_object *from)
{
	o->message = (NsObject){NS_INIT(object), .path = ns_text(path), .size = from->size,
				.validator = ns_validator_encode(&from->validator, o->validator),
				.written_ns = volume_written_ns(v, from->written_ns)};
}

/* 1 if the store has the source_capability @bit, 0 if not, or -EIO if that is unknown. */
static int store_can(struct volume *v, unsigned bit)
{
	struct source_writer writer;
	struct err err = {0};

	if (!volume_spec(v)->source_count)
		return 0;
	int r = store_writer(v, &writer, &err);

	if (!r && (r = source_discover(&writer, &err)) != 0 && !source_is_refusal(r))
		store_note_failure(v);
	if (r)
		return volume_fail(v, "cannot find out whether the store has real directories",
				   err_words(&err, r));
	return (source_capabilities(writer.source) & bit) != 0;
}

int store_has_markers(struct volume *v)
{
	int r = volume_has_flat_keys(v) ? store_can(v, SOURCE_HAS_DIRECTORIES) : 1;

	return r < 0 ? r : !r;
}

/* After a success, the caller has to call settle(). */
static int reserve(struct operation *o, NsRequest q)
{
	struct volume *v = o->volume;
	int64_t asked_ns = clock_boot_ns();

	q.op = NS_OP(RESERVE);
	(void)node_dataset_current_spec(v->dataset, &q.store);
	int r = o->never_waits ? volume_call(v, NULL, q, &o->reserved)
			       : volume_await(v, q, &o->reserved, &asked_ns, o->err);
	if (r || o->reserved->pending)
		return r ? r : -EBUSY;
	store_note_probe(v, o->reserved->totals);
	for (; o->count < MIN(o->reserved->n_changes, LENGTH(o->claims)); o->count++) {
		o->claimed[o->count] = TAKE(o->reserved->changes[o->count]);
		claim_begin(&o->claims[o->count], v, o->claimed[o->count], asked_ns);
	}
	o->reserved->n_changes = 0;
	o->settle = (NsRequest){NS_REQUEST(SETTLE),
				.changes = o->claimed,
				.n_changes = o->count,
				.attributes = &o->result,
				.outcome = NS_OUTCOME(UNCHANGED),
				.prefixes = true};
	o->result = (NsInode){NS_INIT(inode)};
	return 0;
}

/* Prepares the calls to the store for the last reserved path. */
static int open_store(struct operation *o)
{
	int r = claim_writer(&o->claims[0], &o->writer, o->err);

	outage_begin(&o->outage, o->volume);
	store_writer_serve(&o->writer, o->outage.caller);
	return r ? r : store_key_of(o->claimed[o->count - 1]->path, o->key, o->err);
}

/* If this fails, the reservation expires, and the next listing finds what the store has. */
static int settle(struct operation *o, int result, NsReply **ret)
{
	if (result && o->settle.outcome == NS_OUTCOME(UNCHANGED) && !source_is_refusal(result))
		o->settle.outcome = NS_OUTCOME(FAILED);
	o->settle.lease = random_id();
	int r = volume_call(o->volume, NULL, o->settle, ret);
	if (!r)
		(void)file_note_unlink(o->volume, *ret, false, false);
	for (size_t i = 0; i < o->count; i++)
		volume_upload_ended(o->volume, o->claimed[i]->path);
	for (size_t i = 0; !r && o->settle.outcome == NS_OUTCOME(DONE) && i < o->count; i++)
		warm_discard(o->volume, o->claimed[i]->object, o->result.object);
	return r;
}

/* ---- keys ---- */

static void note_result(struct operation *o, Larder__Ns__Request__Outcome outcome,
			const struct source_object *found)
{
	o->settle.outcome = outcome;
	if (found)
		volume_object_set(o->volume, &o->object, o->claimed[0]->path, found);
	o->result.object = found ? &o->object.message : NULL;
}

/* Has the namespace learn what the store has. 1 with *ret, 0 if it has nothing, or -errno. */
static int look(struct operation *o, struct source_object *ret)
{
	int r = source_head(&o->writer, o->key, ret, o->err);
	bool absent = r == -ENOENT || r == -ENOTDIR;

	if (r && !absent)
		return r;
	if (absent || ret->type == SOURCE_TYPE_FILE)
		note_result(o, NS_OUTCOME(FOUND), absent ? NULL : ret);
	return !absent;
}

/* An ETag that a client has from Larder belongs to the file, and one from the store to the object. */
static bool has_accepted_etag(const struct operation *o, const struct direct_request *q)
{
	const NsInode *known = o->reserved->inode;
	const NsInode stored = {NS_INIT(inode), .mode = S_IFREG, .size = o->result.object->size,
				.object = o->result.object};

	return q->matches(q->ctx, &stored) ||
	       (known && known->whole && ns_same_validator(known->object, stored.object) &&
		q->matches(q->ctx, known));
}

/* Sets the condition for the store. 1 if the object in *ret is the result of an earlier attempt of this request. */
static int check_condition(struct operation *o, const struct direct_request *q, const char *tag,
			   uint64_t size, struct source_object *ret)
{
	if (!q->if_absent && !q->matches)
		return 0;
	int r = o->claimed[0]->probe ? upload_probe(o->volume, &o->writer, &o->settle, o->err) : 0;
	o->condition.kind = SOURCE_IF_ABSENT;
	if (r || (q->if_absent && size <= UNCHECKED_BYTES && !o->reserved->inode))
		return r;
	r = look(o, ret);
	if (r <= 0)
		return r || q->if_absent ? r : -ENOENT;
	if (*tag && strcmp(ret->tag, tag) == 0 && ret->size == size && !ret->incomplete)
		return 1;
	if (q->if_absent || !o->result.object || !has_accepted_etag(o, q))
		return q->if_absent ? -EEXIST : -ECANCELED;
	o->condition = (struct source_condition){SOURCE_IF_MATCH, ret->validator};
	return 0;
}

/* Turns the store's answer to a change into the caller's. */
static int interpret(struct operation *o, const struct direct_request *q, int r)
{
	struct source_object found = {0};

	o->settle.outcome = NS_OUTCOME(UNCHANGED);
	if (r == -ERR_CONFLICT)
		return look(o, &found) == 0 && q->matches ? -ENOENT : q->if_absent ? -EEXIST : -ECANCELED;
	if (r && r != -ESTALE && r != -EOPNOTSUPP)
		(void)volume_fail(o->volume, "the store did not take a write", err_words(o->err, r));
	return r == -ESTALE || r == -EOPNOTSUPP ? r
	       : r == -EINVAL                   ? -EBADMSG
	       : source_is_refusal(r)           ? upload_refusal_code(r)
	       : r                              ? -EIO
						: 0;
}

static int reserve_key(struct operation *o, const struct direct_request *q, bool creates)
{
	bool conditional = q->if_absent || q->matches;
	int has_markers = store_has_markers(o->volume);

	if (has_markers < 0)
		return has_markers;
	int r = reserve(o, (NsRequest){NS_INIT(request), .path = ns_text(q->key), .exclusive = conditional,
				       .commit = conditional && creates});
	o->settle.has_markers = has_markers;
	return r;
}

/* The same for all attempts of one request, so that a retry recognizes the result of an earlier one. */
void volume_direct_tag(const struct direct_request *q, char ret[SOURCE_TAG_MAX + 1])
{
	const struct hash256 id =
		q->request_id ? hash256_of(q->request_id, strlen(q->request_id)) : (struct hash256){0};
	uint64_t number;

	memcpy(&number, id.bytes, sizeof number);
	(void)snprintf(ret, SOURCE_TAG_MAX + 1, "%" PRIx64 "-%" PRIx32, q->request_id ? number : random_id(),
		       crc32c(0, q->key, strlen(q->key)));
}

static int put_reserved(struct operation *o, const struct direct_request *q, struct content *content)
{
	uint64_t size = content ? content->reply->inode->size : q->copy_of ? q->copy_of->size : 0;
	char tag[SOURCE_TAG_MAX + 1];
	struct source_object stored = {0};
	/* As in the namespace, its unset strings are empty rather than NULL. */
	CLEANUP(message_free) ProtobufCMessage *headers = q->headers ? message_copy(&q->headers->base) : NULL;

	PROFILE_WAIT(WAIT_UPLOAD);
	volume_direct_tag(q, tag);
	int r = headers || !q->headers ? open_store(o) : -ENOMEM;
	o->writer.lacks_tags = q->lacks_tags;
	if (!r)
		r = check_condition(o, q, tag, size, &stored);
	if (!r)
		r = interpret(o, q,
			      send_content(&(struct send_request){.content = content,
								  .writer = &o->writer,
								  .key = o->key,
								  .condition = &o->condition,
								  .tag = tag,
								  .copy_of = q->copy_of,
								  .copies_version = q->copies_version,
								  .volume = o->volume,
								  .headers = (const void *)headers,
								  .replaces_headers = q->replaces_headers},
					   &stored, o->err));
	if (r < 0)
		return r;
	note_result(o, NS_OUTCOME(DONE), &stored);
	o->result.headers = q->headers;
	o->settle.mask = NS_ATTR(HEADERS) | rights_from_headers(o->volume, q->headers, &o->result);
	if (q->attributes) {
		o->result.mode = q->attribute_mask & NS_ATTR(MODE) ? q->attributes->mode : o->result.mode;
		o->result.uid = q->attribute_mask & NS_ATTR(UID) ? q->attributes->uid : o->result.uid;
		o->result.gid = q->attribute_mask & NS_ATTR(GID) ? q->attributes->gid : o->result.gid;
		o->result.mtime = q->attributes->mtime;
		o->result.atime = q->attributes->atime;
		o->settle.mask |= q->attribute_mask;
	}
	o->settle.inode = content ? content->reply->inode->id : 0;
	if (content)
		warm_in_background(content, o->result.object);
	return 0;
}

bool volume_store_decides(struct volume *v, bool conditional)
{
	const struct dataset *spec = volume_spec(v);

	return spec->source_count &&
	       (spec->write.mode == WRITE_THROUGH || (conditional && !spec->write.exclusive));
}

int volume_put_direct(struct volume *v, const struct direct_request *q, NsReply **ret, struct err *err)
{
	CLEANUP(operation) struct operation o = {.volume = v, .err = err};
	CLEANUP(content_unref) struct content *content = NULL;

	*ret = NULL;
	int r = volume_check_new_path(v, q->key);
	if (!r && q->file)
		r = content_fetch(v, file_id(q->file), &content);
	if (r || (r = reserve_key(&o, q, true)) != 0)
		return r;
	bool repeated = q->is_repetition && o.reserved->inode && o.reserved->inode->whole &&
			q->is_repetition(q->ctx, o.reserved->inode);
	r = repeated ? 0 : put_reserved(&o, q, content);
	(void)settle(&o, r, ret); /* the store has decided, whether or not the masters can be told now */
	return r;
}

/* The reserved file is stored, and its commits wait. */
static int copy_reserved(struct operation *o, const struct direct_request *q)
{
	const NsInode *n = o->reserved->inode;
	CLEANUP(content_unref) struct content *content = NULL;
	struct direct_request copy = *q;
	struct source_object found = {0};

	copy.copy_of = n->object;
	int r = n->size ? put_reserved(o, &copy, NULL) : -EOPNOTSUPP;
	if (r == -EOPNOTSUPP && (r = content_fetch(o->volume, n->id, &content)) == 0) {
		copy.copy_of = NULL;
		o->condition = store_condition(n->object);
		r = put_reserved(o, &copy, content);
	}
	if (r == -ESTALE)
		(void)look(o, &found);
	return !q->matches && (r == -ECANCELED || r == -EEXIST) ? -ESTALE : r;
}

static int copy_with_upload(struct volume *v, const struct direct_request *q, NsInode *expected,
			    NsReply **ret)
{
	NsInode attributes = {NS_INIT(inode), .headers = q->headers};
	uint32_t mask = rights_from_headers(v, q->headers, &attributes);

	return volume_call(v, NULL,
			   (NsRequest){NS_REQUEST(SETATTR), .inode = expected->id, .prefixes = true,
				       .commit = q->matches != NULL, .expected = expected,
				       .attributes = &attributes, .mask = mask},
			   ret);
}

int volume_copy_onto_itself(struct volume *v, const struct direct_request *q, const NsInode *seen,
			    NsReply **ret, struct err *err)
{
	CLEANUP(operation) struct operation o = {.volume = v, .err = err};
	NsInode expected = {NS_INIT(inode),   .id = seen->id,   .version = seen->version,  .mode = seen->mode,
			    .uid = seen->uid, .gid = seen->gid, .defaults = seen->defaults};
	bool store_decides = q->matches && volume_store_decides(v, true);

	*ret = NULL;
	if (q->if_absent)
		return -EEXIST;
	if (!store_decides && q->matches && !q->matches(q->ctx, seen))
		return -ECANCELED;
	int r = file_publish_if_open(
		v, ns_file_id(seen)); /* @seen shows this node's uncommitted mode and owner */
	if (r || (r = mirror_check_pair(v, seen)) != 0)
		return r;
	if (!store_decides && !ns_is_stored_at(seen, q->key))
		return copy_with_upload(v, q, &expected, ret);
	r = reserve_key(&o, q, true);
	if (r)
		return r;
	const NsInode *n = o.reserved->inode;
	bool is_same = n && n->id == seen->id && ns_is_stored_at(n, q->key) && ns_same_rights(n, seen);

	r = is_same ? copy_reserved(&o, q) : 0;
	o.settle.expected = &expected;
	(void)settle(&o, r, ret);
	return is_same ? r : -ESTALE;
}

/* Whether the name that was reserved is the result of the former worker's attempt. */
static bool is_own_link(const struct operation *o, const struct volume_once *once, uint64_t file)
{
	return once && once->repeated && ns_file_id(o->reserved->inode) == file;
}

/* If that attempt has stored its copy without recording it, the copy was imported as a file of its own. Its tag tells. */
static bool may_be_own_copy(const struct operation *o, const struct volume_once *once, uint64_t file)
{
	return once && once->repeated && !is_own_link(o, once, file) &&
	       ns_is_plain_object(o->reserved->inode);
}

int volume_link_direct(struct volume_file *f, struct volume_once *once, NsRequest q, const char *path,
		       NsReply **ret)
{
	struct volume *v = file_volume(f);
	struct err err = {0};
	CLEANUP(operation) struct operation o = {.volume = v, .err = &err};
	CLEANUP(content_unref) struct content *content = NULL;
	CLEANUP(ns_reply_free) NsReply *released = NULL;
	char id[20] = "";
	const struct direct_request put = {.key = path, .if_absent = true, .request_id = id};

	int r = reserve_key(&o, &put, volume_is_commit_file(v, path));
	if (r)
		return r == -EISDIR ? -EEXIST : r;
	if (o.reserved->inode && !may_be_own_copy(&o, once, file_id(f))) {
		(void)settle(&o, 0, &released);
		return is_own_link(&o, once, file_id(f)) ? volume_lookup(v, q.to_inode, q.to_path, ret)
							 : -EEXIST;
	}
	r = content_fetch(v, file_id(f), &content);
	if (!r && content->reply->inode->unfinished && content->reply->lease &&
	    content->reply->lease->write_error) { /* it has a gap */
		(void)settle(&o, 0, &released);
		return -EIO;
	}
	if (!r) /* the sequence of @once differs between attempts */
		(void)snprintf(id, sizeof id, "%" PRIx64,
			       once ? once->client + file_id(f) + content->reply->inode->version
				    : random_id());
	if (r || (r = put_reserved(&o, &put, content)) != 0) {
		(void)settle(&o, r, &released);
		return r == -EBADMSG ? -EINVAL : r;
	}
	q.changes = o.claimed;
	q.n_changes = o.count;
	q.expected = &(NsInode){NS_INIT(inode), .version = content->reply->inode->version};
	q.attributes = &o.result;
	q.store = o.settle.store;
	q.conditions_enforced = o.settle.conditions_enforced;
	r = volume_call(v, once, q, ret);
	if (r)
		(void)settle(&o, -EIO, &released);
	volume_upload_ended(v, path);
	return r ? -EIO : 0;
}

int volume_delete_direct(struct volume *v, const struct direct_request *q, struct err *err)
{
	CLEANUP(operation) struct operation o = {.volume = v, .err = err};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct source_object found = {0};

	int r = reserve_key(&o, q, false);
	if (r)
		return r;
	PROFILE_WAIT(WAIT_UPLOAD);
	r = open_store(&o);
	if (!r)
		r = check_condition(&o, q, "", 0, &found);
	if (!r)
		r = interpret(&o, q, source_delete(&o.writer, o.key, &o.condition, err));
	if (!r)
		note_result(&o, NS_OUTCOME(DONE), NULL);
	(void)settle(&o, r, &reply);
	return r;
}

int volume_refresh_key(struct volume *v, const char *key, bool before_commit, struct err *err)
{
	CLEANUP(operation) struct operation o = {.volume = v, .err = err};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const struct direct_request q = {.key = key, .if_absent = true};
	struct source_object found = {0};

	int r = reserve_key(&o, &q, before_commit);
	if (r)
		return r;
	r = open_store(&o);
	if (!r)
		r = look(&o, &found);
	r = r < 0 ? interpret(&o, &q, r) : 0;
	int recorded = settle(&o, 0, &reply);
	return r ? r : recorded;
}

struct batched_delete {
	struct operation operation;
	struct err err;
	bool is_deleted;
};

struct batched_delete *volume_delete_begin(struct volume *v, const char *key)
{
	struct batched_delete *d = volume_store_decides(v, false) &&
						   volume_spec(v)->sources->kind == SOURCE_S3 &&
						   !store_is_failing(v)
					   ? mem_calloc(1, sizeof *d)
					   : NULL;

	if (!d)
		return NULL;
	d->operation = (struct operation){.volume = v, .err = &d->err, .never_waits = true};
	if (reserve_key(&d->operation, &(struct direct_request){.key = key}, false) == 0 &&
	    open_store(&d->operation) == 0)
		return d;
	(void)volume_delete_end(d);
	return NULL;
}

struct deletions {
	struct batched_delete *const *items;
	size_t count;
};

static bool has_lost_claim(void *deletions)
{
	const struct deletions *all = deletions;

	for (size_t i = 0; i < all->count; i++) {
		const struct claim *c = all->items[i]->operation.claims;
		if (c->cancel || clock_boot_ns() > c->valid_until_ns)
			return true;
	}
	return false;
}

int volume_delete_send(struct batched_delete *const *items, size_t count)
{
	const char *keys[VOLUME_DELETE_BATCH];
	bool deleted[VOLUME_DELETE_BATCH] = {0};
	const struct source_caller claims = {has_lost_claim, &(struct deletions){items, count}, 0};
	struct source_writer writer = items[0]->operation.writer;

	PROFILE_WAIT(WAIT_UPLOAD);
	writer.caller = &claims;
	for (size_t i = 0; i < count; i++)
		keys[i] = items[i]->operation.key;
	int r = source_delete_batch(&writer, keys, count, deleted, NULL);
	for (size_t i = 0; i < count; i++)
		items[i]->is_deleted = deleted[i];
	return r == -ERR_UNREACHABLE ? -EIO : 0;
}

bool volume_delete_end(struct batched_delete *d)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	bool is_deleted = d->is_deleted;

	if (is_deleted)
		note_result(&d->operation, NS_OUTCOME(DONE), NULL);
	if (d->operation.count)
		(void)settle(&d->operation, is_deleted ? 0 : -EIO, &reply);
	cleanup_operation(&d->operation);
	(void)mem_free(d);
	return is_deleted;
}

NsObject *volume_observe(struct volume *v, const char *path, struct volume_object *buffer)
{
	const struct dataset *spec = volume_spec(v);
	struct source_writer writer;
	struct source_object found = {0};
	char key[NS_PATH_MAX + 1];
	struct err err = {0};

	if (!spec->source_count || spec->write.exclusive || store_is_failing(v) ||
	    store_writer(v, &writer, &err) != 0 || store_key_of(path, key, &err) != 0)
		return NULL;
	writer.timeout_ns = OBSERVE_TIMEOUT_NS;
	int r = source_head(&writer, key, &found, &err);
	if (r && !source_is_refusal(r))
		store_note_failure(v);
	if (r || found.type != SOURCE_TYPE_FILE)
		return NULL;
	volume_object_set(v, buffer, path, &found);
	return &buffer->message;
}

NsObject *volume_observe_for_put(struct volume *v, const char *path, uint64_t inode,
				 struct volume_object *buffer)
{
	CLEANUP(ns_reply_free) NsReply *known = NULL;

	if (!ns_format_has(v->format, NS_KEPT_WINNERS) || volume_spec(v)->write.exclusive ||
	    !store_enforces_conditions(v))
		return volume_observe(v, path, buffer);
	/* That refreshes an expired listing. A delegation ends before the listings of its directories expire. */
	CLEANUP(ns_reply_free) NsReply *delegated = delegation_inode(v, inode);
	int r = delegated ? 0 : mirror_lookup(v, NULL, NS_ROOT, path, &known);
	if (r && r != -ENOENT)
		return volume_observe(v, path, buffer);
	buffer->message = ns_unseen_object(inode);
	return &buffer->message;
}

/* ---- renames ---- */

/* Its readers would lose their data at once. */
static bool replaces_open_file(const struct operation *o)
{
	CLEANUP(file_put)
	struct volume_file *f =
		o->reserved->inode ? file_get(o->volume, o->reserved->inode->id, false) : NULL;

	return f && file_has_users(f);
}

static int rename_in_store(struct operation *o)
{
	const NsObject *source = o->claimed[0]->object, *target = o->claimed[1]->object;
	char from_key[NS_PATH_MAX + 1];
	struct source_original from = {.key = from_key, .is_directory = !source};
	struct source_object renamed = {0};

	int r = replaces_open_file(o) ? -EOPNOTSUPP : open_store(o);
	if (r || (r = store_key_of(o->claimed[0]->path, from_key, o->err)) != 0)
		return r;
	if (source) {
		from.size = source->size;
		from.validator = ns_validator(source);
	}
	PROFILE_WAIT(WAIT_UPLOAD);
	o->condition = store_condition(target);
	r = source_rename(&o->writer, o->key, &from, &o->condition, &renamed, o->err);
	if (!r && source)
		note_result(o, NS_OUTCOME(DONE), &renamed);
	return r;
}

int volume_rename_direct(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret)
{
	struct err err = {0};
	CLEANUP(operation) struct operation o = {.volume = v, .err = &err};
	CLEANUP(ns_reply_free) NsReply *released = NULL;

	/* The namespace remembers whether a former worker has made this rename. */
	if (q.prefixes || !q.path || (once && once->repeated) || store_is_failing(v))
		return -EOPNOTSUPP;
	bool is_gcs = volume_spec(v)->source_count &&
		      volume_spec(v)->sources->kind == SOURCE_GCS; /* its moves come later */
	int r = is_gcs ? 0 : store_can(v, SOURCE_CAN_RENAME);

	if (r <= 0) /* a rename in the namespace works with any store, also one that is down */
		return -EOPNOTSUPP;
	r = reserve(&o, q);
	if (r)
		return r == -EXDEV ? -EOPNOTSUPP : r;
	r = rename_in_store(&o);
	if (r) {
		if (r != -EOPNOTSUPP)
			(void)volume_fail(v, "the store did not take a rename", err_words(&err, r));
		if (r == -ESTALE || r == -ERR_CONFLICT)
			o.settle.path = o.claimed[r == -ERR_CONFLICT]->path;
		/* No program is told of a conflict whose winner the masters do not know. */
		if (settle(&o, r, &released) != 0 && o.settle.path)
			return -EIO;
		if (r == -ERR_CONFLICT || r == -ESTALE || r == -EOPNOTSUPP)
			return r == -ERR_CONFLICT ? -EEXIST : r;
		return source_is_refusal(r) ? upload_refusal_code(r) : -EIO;
	}
	q.changes = o.claimed;
	q.n_changes = o.count;
	q.attributes = &o.result;
	q.urgent = false;
	r = volume_call(v, once, q, ret);
	if (r)
		(void)settle(&o, -EIO, &released);
	return r ? -EIO : 0;
}
