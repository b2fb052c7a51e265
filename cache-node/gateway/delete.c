/*
 * DeleteObject and DeleteObjects.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/mem.h"
#include "common/source/web/xml_fields.h"

#define BATCH_MAX 1000
#define HELPERS_MAX \
	15 /* threads of a batch: each deletion waits for a commit, and in WriteThrough for the store */
#define KEYS_PER_HELPER 4

static int remove_key(struct volume *v, const char *key, const char *match, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_object observed;
	char path[KEY_BYTES];
	NsRequest q = {NS_REQUEST(REMOVE), .inode = NS_ROOT, .path = path, .prefixes = true,
		       .directory = key_to_path(key, path)};
	const struct direct_request direct = {
		.key = key, .matches = match ? has_listed_etag : NULL, .ctx = ns_text(match)};
	bool is_object = !q.directory && vfs_key_is_path(key, strlen(key));
	int r;

	if (is_object && volume_store_decides(v, match != NULL)) {
		r = volume_delete_direct(v, &direct, err);
	} else {
		q.replaceable = is_object && !match ? volume_observe(v, key, &observed) : NULL;
		r = change_if_match(v, q, key, match, &reply);
	}
	return key_is_absent(r) ? 0 : r;
}

enum s3_code delete_object(struct exchange *x)
{
	enum s3_code code = store_error(x, remove_key(x->bucket.volume, x->request.key,
						      request_header(&x->request, "if-match"), &x->err));

	if (!code)
		(void)respond_empty(x, 204);
	return code;
}

struct batch {
	struct volume *volume;
	struct deletion {
		char *key, *version, *etag, *reason; /* owned; the last is the store's, and may be NULL */
		int result;
	} items[BATCH_MAX + 1];
	size_t count;
	bool quiet;
	atomic_size_t next;
	atomic_bool unavailable; /* the remaining keys do not each wait for the timeout */
};

static int read_element(void *ctx, const char *name, const char *text)
{
	struct batch *b = ctx;
	struct deletion *d = &b->items[b->count];
	char **field = strcmp(name, "Key") == 0         ? &d->key
		       : strcmp(name, "VersionId") == 0 ? &d->version
		       : strcmp(name, "ETag") == 0      ? &d->etag
							: NULL;

	if (field)
		return *field || !(*field = mem_strdup(text)) ? -EINVAL : 0;
	if (strcmp(name, "Quiet") == 0)
		b->quiet = strcasecmp(text, "true") == 0;
	else if (strcmp(name, "Object") == 0 && d->key && *d->key && b->count < BATCH_MAX)
		b->count++;
	else if (strcmp(name, "Delete") != 0)
		return -EINVAL;
	return 0;
}

static void *remove_keys(void *ctx)
{
	struct batch *b = ctx;

	for (size_t i; (i = atomic_fetch_add(&b->next, 1)) < b->count;) {
		struct deletion *d = &b->items[i];
		struct err err = {0};
		if (request_check_version(d->version, NULL) == S3_OK)
			d->result = b->unavailable ? -EIO : remove_key(b->volume, d->key, d->etag, &err);
		if (d->result && err.code)
			d->reason = mem_strdup(err.text);
		if (d->result == -EIO)
			b->unavailable = true;
	}
	return NULL;
}

static void remove_in_parallel(struct batch *b)
{
	pthread_t helpers[HELPERS_MAX];
	size_t count = 0;

	while (count < MIN(b->count / KEYS_PER_HELPER, LENGTH(helpers)) &&
	       pthread_create(&helpers[count], NULL, remove_keys, b) == 0)
		count++;
	(void)remove_keys(b);
	while (count)
		(void)pthread_join(helpers[--count], NULL);
}

static void respond_results(struct exchange *x, const struct batch *b)
{
	struct markup out = {0};

	markup_text(&out, XML_HEAD "<DeleteResult" XML_NAMESPACE ">");
	for (const struct deletion *d = b->items; d < b->items + b->count; d++) {
		x->err = (struct err){0};
		if (d->reason)
			(void)err_set(&x->err, d->result, "%s", d->reason);
		enum s3_code code =
			d->result ? store_error(x, d->result) : request_check_version(d->version, &x->err);
		if (!code && b->quiet)
			continue;
		markup_text(&out, code ? "<Error>" : "<Deleted>");
		markup_element(&out, "Key", d->key);
		markup_element(&out, "VersionId", d->version);
		if (code)
			markup_error(&out, code, &x->err);
		markup_text(&out, code ? "</Error>" : "</Deleted>");
	}
	markup_text(&out, "</DeleteResult>");
	(void)respond_xml(x, 200, &out);
}

enum s3_code delete_objects(struct exchange *x)
{
	struct batch b = {.volume = x->bucket.volume};
	bool valid = xml_fields((const char *)x->buffer, read_element, &b) == 0 && b.count;

	if (valid) {
		remove_in_parallel(&b);
		respond_results(x, &b);
	}
	for (size_t i = 0; i <= b.count; i++) {
		(void)mem_free(b.items[i].key);
		(void)mem_free(b.items[i].version);
		(void)mem_free(b.items[i].etag);
		(void)mem_free(b.items[i].reason);
	}
	return valid ? S3_OK
		     : S3_FAIL(&x->err, S3_MalformedXML,
			       "Expected 1 to %d objects, each with a Key and at most an ETag and a VersionId.",
			       BATCH_MAX);
}
