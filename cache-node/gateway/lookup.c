/*
 * Finds, opens and reads an object.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/metadata.h"
#include "common/dataset/freshness.h"
#include "common/message.h"
#include "common/source/link_object.h"
#include "common/source/web/response.h"

#define OPEN_ATTEMPTS 16 /* while the key is being overwritten */

/* Whether an S3 client has put this content, so that Larder has its headers. */
static bool has_own_headers(const struct object *o)
{
	return o->headers && *o->headers->etag;
}

/* Keeps the ETag, parts and checksums that only Larder has. Tags that were set through the gateway replace the store's. */
static int use_stored_headers(struct file_tree *t, unsigned flags, struct object *o, struct err *err)
{
	enum headers_effort effort = flags & OBJECT_NOWAIT        ? HEADERS_CACHED
				     : flags & OBJECT_ANY_HEADERS ? HEADERS_BEST_EFFORT
								  : HEADERS_CURRENT;
	const NsHeaders *own = o->headers;
	struct metadata merged;

	int r = tree_stored_headers(t, &o->entry.a, effort, &o->stored, err);
	if (r || !o->stored)
		return r;
	if (own) {
		CLEANUP(message_free) ProtobufCMessage *plain = &o->stored->base;
		metadata_init_all(&merged, o->stored);
		merged.headers.etag = own->etag;
		for (size_t i = 0; i + 1 < own->n_other; i += 2)
			if (has_own_headers(o) ? own->other[i][0] == ':'
					       : strcmp(own->other[i], FIELD_TAGS) == 0)
				metadata_replace(&merged, own->other[i], own->other[i + 1]);
		o->stored = message_copy(&merged.headers.base);
	}
	o->headers = o->stored;
	return o->stored ? 0 : -ENOMEM;
}

/* In S3, an overwrite with the same bytes has the same ETag, so only its headers tell it from the object that Larder has put. */
static bool may_have_new_headers(const struct dataset *spec, const struct tree_attr *a)
{
	return tree_is_stored(a) && spec->source_count && spec->sources->kind == SOURCE_S3 &&
	       !spec->write.exclusive && freshness_is_set(&spec->freshness) &&
	       !freshness_is_immutable(&spec->freshness, a->e.path, a->e.path_len);
}

/* A copy within a writable dataset must keep the store's headers, even if responses leave them out. */
static bool needs_stored_headers(const struct s3_bucket *b, unsigned flags, const struct object *o)
{
	const struct dataset *spec = node_dataset_current_spec(b->dataset, NULL);
	bool needs_rights = !(flags & OBJECT_ANY_HEADERS) && tree_has_expired_rights(&o->entry.a);

	if (has_own_headers(o) && !may_have_new_headers(spec, &o->entry.a) && !needs_rights)
		return false;
	return !spec->gateway.hides_headers || (!(flags & OBJECT_ANY_HEADERS) && tree_is_writable(b->tree));
}

/* The metadata by which clients know a symbolic link, and which a copy has to keep. */
static NsHeaders *link_headers(void)
{
	static char name[] = "mode", value[] = LINK_OBJECT_MODE, none[] = "", *metadata[] = {name, value};
	static NsHeaders headers = {NS_INIT(headers), .etag = none, .content_type = none,
				    .n_metadata = LENGTH(metadata), .metadata = metadata};

	return &headers;
}

static int open_once(const struct s3_bucket *b, unsigned flags, struct object *o, struct err *err)
{
	int r = tree_find_object(b->tree, b->key, flags & OBJECT_NOWAIT ? TREE_NOWAIT : 0, &o->entry, err);

	if (r)
		return r;
	object_facts_of(&o->entry.a, &o->facts);
	bool is_link = o->entry.a.e.type == VFS_SYMLINK;

	o->headers = is_link ? link_headers() : o->entry.a.headers;
	r = !is_link && needs_stored_headers(b, flags, o) ? use_stored_headers(b->tree, flags, o, err) : 0;
	if (r || !(flags & OBJECT_CONTENT) || !o->facts.size)
		return r;
	return tree_file_open(b->tree, &o->entry.a, TREE_EXACT | TREE_LINK_TEXT, &o->file, err);
}

int object_open(const struct s3_bucket *b, unsigned flags, struct object *ret, struct err *err)
{
	int r = -ESTALE;

	for (int i = 0; r == -ESTALE && i < OPEN_ATTEMPTS; i++) {
		object_close(ret);
		r = open_once(b, flags, ret, err);
	}
	return r;
}

const char *object_version_id(const struct object *o, char buffer[VALIDATOR_BYTES_MAX + 1])
{
	size_t len;
	const char *id = s3_version_of(&o->entry.a.e.validator, &len);

	if (o->entry.a.is_staged)
		return NULL;
	if (!id)
		return metadata_get(o->stored, HEADERS_VERSION);
	*(char *)mempcpy(buffer, id, len) = '\0';
	return buffer;
}

enum s3_code object_check_version(const struct object *o, const struct request *r, struct err *err)
{
	char buffer[VALIDATOR_BYTES_MAX + 1];
	const char *wanted = request_query(r, "versionId"),
		   *own = wanted ? object_version_id(o, buffer) : NULL;

	return own && strcmp(own, wanted) == 0 ? S3_OK : request_check_version(wanted, err);
}

int object_read(struct object *o, uint64_t offset, uint8_t *buffer, uint32_t len, struct err *err)
{
	uint32_t got = len;

	int r = tree_file_read(&o->file, offset, buffer, &got, err);
	return r || got == len ? r : -ESTALE;
}

void object_close(struct object *o)
{
	tree_file_close(&o->file);
	tree_entry_done(&o->entry);
	(void)message_free(o->stored && !o->confirmed ? &o->stored->base : NULL);
	confirmed_unref(o->confirmed);
	*o = (struct object){0};
}
