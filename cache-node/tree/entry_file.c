/*
 * Creates a regular file by a copy inside the store, or from a draft, which has no name until it is whole.
 *
 * A store may refuse an encryption key or tags. A file that has either goes to the store at once, also in WriteBack, so that the
 * refusal reaches the job and does not leave an upload that never ends.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/tree/backend.h"
#include "cache-node/tree/entry.h"
#include "cache-node/write/direct.h"
#include "cache-node/write/size_limit.h"
#include "common/base/mem.h"
#include "common/message.h"
#include "common/source/store_profile.h"
#include "common/source/write/description.h"

#define HOLE_BYTES 4096u /* the smallest run of zeros that a sparse file does not get written */
#define TRY_DRAFT  1     /* as a result: the store cannot make the copy, and has changed nothing */

#define NO_KEY "its encryption key cannot be used there, and the target has no spec.write.encryptionKey"

enum omission { OMITS_TAGS = 1, OMITS_KEY = 2 };

struct creation {
	const struct entry_target *target;
	struct entry_source *source;
	const struct dataset *spec;
	struct tree_draft draft; /* not open while the store copies */
	struct entry_result *result;
};

/* ---- headers ---- */

static bool has_tags(const struct creation *c)
{
	const char *tags = c->source->entry.object.field[SOURCE_TAGS];

	return tags && *tags;
}

static bool is_same_kind(const struct creation *c)
{
	return c->spec->source_count && c->spec->sources->kind == c->source->entry.store;
}

/* Whether the entry itself says what the metadata @name would. */
static bool is_superseded(const struct snapshot_entry *e, const char *name)
{
	for (size_t i = 0; i < NS_RIGHTS; i++)
		if (strcmp(name, ns_right_names[i]) == 0)
			return entry_attribute_mask(e) & ns_right_bits[i];
	return strcmp(name, "mtime") == 0 && e->fields & SNAPSHOT_TIMES;
}

static void add_rights(struct source_description *d, const struct snapshot_entry *e)
{
	const uint32_t values[NS_RIGHTS] = {e->mode, e->uid, e->gid};
	char text[48];

	for (size_t i = 0; i < NS_RIGHTS; i++) {
		(void)snprintf(text, sizeof text, "%u", values[i]);
		if (is_superseded(e, ns_right_names[i]))
			description_add_metadata(d, ns_right_names[i], text);
	}
	(void)snprintf(text, sizeof text, "%s%jd.%09jd", e->mtime_ns < 0 ? "-" : "",
		       imaxabs(e->mtime_ns / NS_PER_S), imaxabs(e->mtime_ns % NS_PER_S));
	if (is_superseded(e, "mtime"))
		description_add_metadata(d, "mtime", text);
}

/* Another store may lack the class, and nobody could read an archived copy. AES256, which Amazon reports for every object, must not
 * override the dataset's own key. */
static void choose_fields(const struct creation *c, unsigned omissions, const char **field)
{
	const struct source_attributes *from = &c->source->entry.object;
	const char *class = from->field[SOURCE_STORAGE_CLASS];
	bool is_own_store = c->target->is_same_dataset && is_same_kind(c);
	bool keeps_encryption = snapshot_object_has_key(from)
					? is_same_kind(c) && !(omissions & OMITS_KEY)
					: is_own_store && !c->spec->write.defaults.encryption &&
						  !c->spec->write.defaults.encryption_key;

	for (enum source_field f = 0; f < SOURCE_ACL; f++)
		field[f] = f < SOURCE_ENCRYPTION || keeps_encryption ? from->field[f] : NULL;
	if (class && (!is_own_store || storage_class_is_offline(class)))
		field[SOURCE_STORAGE_CLASS] = NULL;
	if (omissions & OMITS_TAGS)
		field[SOURCE_TAGS] = "";
}

/* Unless its headers say that it has no tags, the copy of a version takes those of that version. */
static NsHeaders *with_empty_tags(const NsHeaders *h)
{
	char *other[2 * SOURCE_FIELDS + 2] = {ns_text(HEADERS_TAGS), ns_text("")};
	NsHeaders copy = *h;

	for (size_t i = 0; i < h->n_other; i++)
		other[2 + i] = h->other[i];
	copy.other = other;
	copy.n_other += 2;
	return message_copy(&copy.base);
}

/* The caller frees *ret, which is NULL if there are no headers. An upload adds the rights of its file, and a direct put
 * does not. */
static int make_headers(const struct creation *c, bool is_direct, unsigned omissions, ProtobufCMessage **ret)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	const struct snapshot_entry *e = &c->source->entry;
	struct source_description *d = memory;

	if (!d)
		return -ENOMEM;
	description_init(d);
	if (is_direct)
		add_rights(d, e);
	for (size_t i = 0; i < e->object.metadata_count; i++)
		if (!is_superseded(e, e->object.metadata[i].name) &&
		    !(c->source->omits_xattrs && strcmp(e->object.metadata[i].name, POSIX_XATTRS_NAME) == 0))
			description_add_metadata(d, e->object.metadata[i].name, e->object.metadata[i].value);
	d->attributes.content_type = e->object.content_type;
	choose_fields(c, omissions, d->attributes.field);
	NsHeaders *h = vfs_headers_of(d, true, false);
	CLEANUP(message_free) ProtobufCMessage *owner = h ? &h->base : NULL;
	if (h && !is_direct && !*h->content_type && !h->n_metadata && !h->n_other)
		return 0;
	const char *tags = d->attributes.field[SOURCE_TAGS];
	*ret = h && is_direct && tags && !*tags ? (ProtobufCMessage *)with_empty_tags(h) : TAKE(owner);
	return *ret ? 0 : -ENOMEM;
}

/* ---- to the store at once ---- */

/* The store records a key under its path, and would make the parents anew. */
static int check_parent(const struct creation *c)
{
	const struct entry_target *t = c->target;
	CLEANUP(free_str) char *path = mem_strndup(t->path, (size_t)MAX(entry_name(t) - t->path - 1, 0));
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = path ? volume_lookup(t->tree->volume, NS_ROOT, path, &found) : -ENOMEM;

	return volume_lacks_path(r) || (!r && found->inode->id != t->parent.inode) ? -ENOENT : r;
}

/* The parent of the new file @n was removed after that check. */
static int withdraw(const struct creation *c, const NsInode *n)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode expected = {NS_INIT(inode), .id = n->id, .version = n->version};
	int r = volume_change_key(c->target->tree->volume,
				  &(struct key_change){.kind = KEY_DELETE_FILE,
						       .name = {NS_ROOT, c->target->path},
						       .expected = &expected},
				  &reply);

	return r && r != -ECANCELED ? r : -ENOENT;
}

static int put_once(const struct creation *c, unsigned omissions, struct err *err)
{
	const struct entry_target *t = c->target;
	const struct entry_source *s = c->source;
	CLEANUP(message_free) ProtobufCMessage *headers = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const NsInode attributes = entry_attributes(&s->entry);
	uint8_t validator[VALIDATOR_BYTES_MAX + 1];
	const NsObject object = {NS_INIT(object), .path = ns_text(s->object.key), .size = s->object.size,
				 .validator = ns_validator_encode(&s->object.validator, validator)};
	bool inherits = !c->draft.file && s->copy_inherits;
	int r = check_parent(c);

	if (r || (!inherits && (r = make_headers(c, true, omissions, &headers)) != 0))
		return r;
	r = volume_put_direct(
		t->tree->volume,
		&(struct direct_request){.key = t->path,
					 .if_absent = true,
					 .file = c->draft.file,
					 .copy_of = c->draft.file ? NULL : &object,
					 .copies_version = s->object.is_version,
					 .headers = (void *)headers,
					 .replaces_headers = !c->draft.file && !inherits,
					 .lacks_tags = inherits ? &c->result->dropped_tags : NULL,
					 .attributes = &attributes,
					 .attribute_mask = entry_attribute_mask(&s->entry)},
		&reply, err);
	bool is_misplaced =
		!r && t->parent.is_own && reply && reply->inode && reply->inode->parent != t->parent.inode;
	return is_misplaced ? withdraw(c, reply->inode) : r;
}

/* Whether a new object gets a key that its owner manages. Any PUT shows the default of an S3 bucket. */
static bool has_default_key(const struct creation *c)
{
	const struct source_defaults *defaults = &c->spec->write.defaults;
	struct source_writer w = {.timeout_ns = c->spec->sources->timeout_ns};

	if (defaults->encryption || defaults->encryption_key)
		return snapshot_object_has_key(&(struct source_attributes){
			.field = {[SOURCE_ENCRYPTION] = defaults->encryption,
				  [SOURCE_ENCRYPTION_KEY] = defaults->encryption_key}});
	if (c->spec->sources->kind != SOURCE_S3 ||
	    node_dataset_source(c->target->tree->dataset, c->target->tree->config, 0, &w.source, NULL) != 0)
		return false;
	if (store_profile_of(w.source).default_kms_key == FACT_UNKNOWN)
		(void)!source_check_writable(&w, c->draft.inode, &(struct err){0});
	return store_profile_of(w.source).default_kms_key == FACT_YES;
}

/* Tries again without the tags, the key, or both, while the store refuses. */
static int put_direct(const struct creation *c, struct err *err)
{
	bool has_key = snapshot_object_has_key(&c->source->entry.object),
	     is_version = !c->draft.file && c->source->object.is_version;
	bool inherits = !c->draft.file && c->source->copy_inherits;
	unsigned optional =
		inherits ? 0 : (has_tags(c) || is_version ? OMITS_TAGS : 0u) | (has_key ? OMITS_KEY : 0u);
	int r = 0;

	for (unsigned omissions = has_key && !is_same_kind(c) ? OMITS_KEY : 0;
	     omissions <= (OMITS_TAGS | OMITS_KEY); omissions++) {
		struct err why = {0};

		if (omissions & ~optional)
			continue;
		if (omissions & OMITS_KEY && c->target->needs_key && !has_default_key(c))
			return r ? err_wrap(err, r, NO_KEY) : err_set(err, -EACCES, NO_KEY);
		int tried = put_once(c, omissions, &why);
		bool is_refused = tried && tried != -EEXIST && why.http_status && source_is_refusal(why.code);
		if (!r || !is_refused)
			r = tried ? err_copy(err, tried, &why) : 0;
		if (tried && !why.code)
			*err = (struct err){0};
		if (is_refused)
			continue;
		c->result->replaced_key = !r && omissions & OMITS_KEY;
		c->result->dropped_tags |= !r && omissions & OMITS_TAGS;
		break;
	}
	return r;
}

static int copy_in_store(const struct creation *c, struct err *err)
{
	const struct entry_source *s = c->source;
	struct err why = {0};

	if (!c->target->is_same_dataset || !s->object.key || !s->entry.size || s->entry.xattr_count ||
	    s->entry.link || !tree_can_hold_key(c->target->path, strlen(c->target->path)) ||
	    !tree_can_hold_key(s->object.key, strlen(s->object.key)))
		return TRY_DRAFT;
	int r = put_direct(c, &why);
	bool is_gone = r == -ESTALE || (r && why.http_status == 404); /* the origin's read says why */
	return r == -EOPNOTSUPP || is_gone ? TRY_DRAFT : r && why.code ? err_copy(err, r, &why) : r;
}

/* ---- drafts ---- */

static bool is_zero(const uint8_t *bytes, uint32_t len)
{
	return !*bytes && memcmp(bytes, bytes + 1, len - 1) == 0;
}

static int write_chunk(void *creation, uint64_t offset, const uint8_t *bytes, uint32_t len, struct err *err)
{
	struct creation *c = creation;
	uint32_t start = 0;
	int r = 0;

	for (uint32_t at = 0; !r && c->source->entry.hole_bytes && at < len; at += HOLE_BYTES) {
		uint32_t end = MIN(at + HOLE_BYTES, len);

		if (!is_zero(bytes + at, end - at))
			continue;
		r = start < at ? tree_draft_write(&c->draft, offset + start, bytes + start, at - start) : 0;
		start = end;
	}
	if (!r && start < len)
		r = tree_draft_write(&c->draft, offset + start, bytes + start, len - start);
	/* A source would take these for the loss of what it reads. */
	return r == -ESTALE || r == -ENOENT ? err_set(err, -EIO, "cannot write the copy: %s", err_text(r))
					    : r;
}

static int fill_draft(struct creation *c, struct err *err)
{
	struct entry_source *s = c->source;
	struct volume *v = c->target->tree->volume;
	NsInode attributes = entry_attributes(&s->entry);
	bool is_shared = s->entry.size && s->ops->share && s->ops->share(s, c->target->tree, &c->draft);
	int r = is_shared || !s->entry.size ? 0 : s->ops->read(s, write_chunk, c, err);

	c->result->method = is_shared ? COPY_SHARED : COPY_THROUGH_NODE;
	if (!r && !is_shared && s->entry.hole_bytes)
		r = volume_truncate(c->draft.file, NULL, s->entry.size, true);
	if (!r && s->entry.fields & SNAPSHOT_TIMES)
		r = volume_set_attributes(v, NULL, c->draft.inode, &attributes,
					  NS_ATTR(MTIME) | NS_ATTR(ATIME));
	return r || (r = volume_sync(c->draft.file)) != 0
		       ? r
		       : entry_set_xattrs(c->target->tree, c->draft.inode, &s->entry);
}

static int publish_draft(const struct creation *c, struct err *err)
{
	const struct entry_target *t = c->target;
	bool has_key = snapshot_object_has_key(&c->source->entry.object),
	     has_headers = tree_can_encrypt(t->tree);
	CLEANUP(message_free) ProtobufCMessage *headers = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (has_headers && (has_key || has_tags(c)))
		return put_direct(c, err);
	c->result->dropped_key = has_key;
	int r = make_headers(c, false, OMITS_KEY, &headers);
	return r ? r
		 : volume_change_key(t->tree->volume,
				     &(struct key_change){.kind = KEY_PUT_FILE,
							  .name = {t->parent.inode, entry_name(t)},
							  .file = c->draft.inode,
							  .headers = (void *)headers,
							  .if_absent = true},
				     &reply);
}

int entry_create_file(const struct entry_target *t, struct entry_source *s, struct entry_result *ret,
		      struct err *err)
{
	struct creation c = {t, s, node_dataset_current_spec(t->tree->dataset, NULL), .result = ret};
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	NsInode attributes = entry_attributes(&s->entry);

	ret->method = COPY_IN_STORE;
	int r = volume_check_new_path(t->tree->volume, t->path);
	if (!r && (r = size_limit_admit(t->tree->volume, s->entry.size)) != 0)
		return err_set(err, r, "it is larger than the quota of the Cache volume");
	if (r || (r = copy_in_store(&c, err)) != TRY_DRAFT || (r = entry_source_describe(s, err)) != 0 ||
	    (r = volume_create_file(t->tree->volume, NULL, (struct volume_name){0}, &attributes, &created,
				    &c.draft.file)) != 0)
		return r;
	c.draft.inode = created->inode->id;
	volume_file_note_path(c.draft.file, t->path);
	r = fill_draft(&c, err);
	if (r && !err->code && r != -EIO)
		(void)err_set(err, r, "%s", err_text(r));
	if (!r)
		r = publish_draft(&c, err);
	tree_draft_close(&c.draft);
	return r;
}
