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

static int remove_key(struct file_tree *t, const char *key, const char *match, struct err *err)
{
	return tree_delete(t,
			   &(struct tree_change){.key = key,
						 .matches = match ? has_listed_etag : NULL,
						 .ctx = ns_text(match)},
			   err);
}

enum s3_code delete_object(struct exchange *x)
{
	enum s3_code code = store_error(x, remove_key(x->bucket.tree, x->bucket.key,
						      request_header(&x->request, "if-match"), &x->err));

	if (!code)
		(void)respond_empty(x, 204);
	return code;
}

struct batch {
	struct s3_bucket *datasets; /* owned; of a shared bucket, one for each route */
	size_t dataset_count;
	struct deletion {
		char *key, *version, *etag, *reason; /* owned; the last is the store's, and may be NULL */
		int result;
		struct file_tree *tree; /* NULL: there is nothing to do */
		const char *inner_key;  /* in that tree */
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

static void route_key(struct exchange *x, const struct routes *routes, struct batch *b, struct deletion *d)
{
	const struct route *route = routes_resolve(routes, d->key, &d->inner_key);
	struct s3_bucket *to = route ? &b->datasets[route - routes->items] : NULL;
	enum s3_code code = to ? S3_OK
			       : S3_FAIL(&x->err, S3_AccessDenied,
					 "No Dataset that this key may read covers that key of the bucket.");

	if (to && !to->threads) {
		bucket_release(x->gateway, to);
		code = bucket_open_route(x, route, to);
	}
	if (!code)
		code = bucket_authorize_write(x, to);
	d->tree = code || !d->inner_key ? NULL : to->tree;
	d->result = !code ? 0 : code == S3_AccessDenied ? -EACCES : -EAGAIN;
	d->reason = code ? mem_strdup(x->err.text) : NULL;
}

/* Finds the tree of each key. */
static enum s3_code route_keys(struct exchange *x, struct batch *b)
{
	struct routes routes = {0};

	enum s3_code code = x->bucket.is_shared ? bucket_routes(x, x->request.bucket, &routes) : S3_OK;
	if (!code && routes.count && !(b->datasets = mem_calloc(routes.count, sizeof *b->datasets)))
		code = exchange_error(x, -ENOMEM);
	b->dataset_count = code ? 0 : routes.count;
	for (struct deletion *d = b->items; !code && d < b->items + b->count; d++) {
		d->tree = x->bucket.tree;
		d->inner_key = d->key;
		if (x->bucket.is_shared)
			route_key(x, &routes, b, d);
	}
	routes_done(&routes);
	return code;
}

static void *remove_keys(void *ctx)
{
	struct batch *b = ctx;

	for (size_t i; (i = atomic_fetch_add(&b->next, 1)) < b->count;) {
		struct deletion *d = &b->items[i];
		struct err err = {0};
		if (d->tree && request_check_version(d->version, NULL) == S3_OK)
			d->result = b->unavailable ? -EIO : remove_key(d->tree, d->inner_key, d->etag, &err);
		if (d->tree && d->result && err.code)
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
		audit_deletion(x, d->key, code);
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
	struct batch b = {.count = 0};
	bool valid = xml_fields((const char *)x->buffer, read_element, &b) == 0 && b.count;
	enum s3_code code =
		valid ? route_keys(x, &b)
		      : S3_FAIL(&x->err, S3_MalformedXML,
				"Expected 1 to %d objects, each with a Key and at most an ETag and a VersionId.",
				BATCH_MAX);

	if (!code) {
		remove_in_parallel(&b);
		respond_results(x, &b);
	}
	for (size_t i = 0; i <= b.count; i++) {
		(void)mem_free(b.items[i].key);
		(void)mem_free(b.items[i].version);
		(void)mem_free(b.items[i].etag);
		(void)mem_free(b.items[i].reason);
	}
	for (size_t i = 0; i < b.dataset_count; i++)
		bucket_release(x->gateway, &b.datasets[i]);
	(void)mem_free(b.datasets);
	return code;
}
