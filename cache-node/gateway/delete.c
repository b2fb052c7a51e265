/*
 * DeleteObject and DeleteObjects.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/web/xml_fields.h"

#define BATCH_MAX 1000
#define HELPERS_MAX \
	15 /* threads of a batch: each deletion waits for a commit, and in WriteThrough for the store */
#define KEYS_PER_HELPER 4
#define SLOW_NS         (10 * NS_PER_S)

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
		struct file_tree *tree;          /* NULL: there is nothing to do */
		const char *inner_key;           /* in that tree */
		struct batched_delete *prepared; /* owned */
	} items[BATCH_MAX + 1];
	size_t count;
	bool quiet;
	void (*step)(struct batch *b,
		     struct deletion *d); /* that the threads run on the items from `next` to `end` */
	atomic_size_t next;
	size_t end;
	atomic_bool is_slow;     /* preparing a key took long, so no more are prepared */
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

static void set_target(const struct exchange *x, struct deletion *d, const struct s3_bucket *to,
		       enum s3_code code)
{
	d->tree = code || !d->inner_key ? NULL : to->tree;
	d->result = !code ? 0 : code == S3_AccessDenied ? -EACCES : -EAGAIN;
	d->reason = code ? mem_strdup(x->err.text) : NULL;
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
		code = bucket_authorize_write(x, to, d->inner_key);
	set_target(x, d, to, code);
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
		d->inner_key = d->key;
		if (x->bucket.is_shared)
			route_key(x, &routes, b, d);
		else
			set_target(x, d, &x->bucket, bucket_authorize_write(x, &x->bucket, d->key));
	}
	routes_done(&routes);
	return code;
}

static bool is_to_delete(const struct deletion *d)
{
	return d->tree && request_check_version(d->version, NULL) == S3_OK;
}

static void prepare(struct batch *b, struct deletion *d)
{
	int64_t began_ns = clock_mono_ns();

	if (is_to_delete(d) && !d->etag && !b->is_slow)
		d->prepared = tree_delete_begin(d->tree, d->inner_key);
	if (clock_mono_ns() - began_ns > SLOW_NS)
		b->is_slow = true;
}

static void conclude(UNUSED struct batch *b, struct deletion *d)
{
	if (d->prepared && tree_delete_end(TAKE(d->prepared)))
		d->tree = NULL;
}

static void remove_singly(struct batch *b, struct deletion *d)
{
	struct err err = {0};

	if (!is_to_delete(d))
		return;
	d->result = b->unavailable ? -EIO : remove_key(d->tree, d->inner_key, d->etag, &err);
	if (d->result && err.code)
		d->reason = mem_strdup(err.text);
	if (d->result == -EIO)
		b->unavailable = true;
}

static void *run_steps(void *ctx)
{
	struct batch *b = ctx;

	for (size_t i; (i = atomic_fetch_add(&b->next, 1)) < b->end;)
		b->step(b, &b->items[i]);
	return NULL;
}

static void run_in_parallel(struct batch *b, size_t first, size_t end,
			    void (*step)(struct batch *, struct deletion *))
{
	pthread_t helpers[HELPERS_MAX];
	size_t count = 0;

	b->step = step;
	b->next = first;
	b->end = end;
	while (count < MIN((end - first) / KEYS_PER_HELPER, LENGTH(helpers)) &&
	       pthread_create(&helpers[count], NULL, run_steps, b) == 0)
		count++;
	(void)run_steps(b);
	while (count)
		(void)pthread_join(helpers[--count], NULL);
}

static void remove_together(struct batch *b, size_t first, size_t end)
{
	struct batched_delete *prepared[TREE_DELETE_BATCH];
	size_t count = 0;

	run_in_parallel(b, first, end, prepare);
	for (size_t i = first; i < end; i++)
		if (b->items[i].prepared)
			prepared[count++] = b->items[i].prepared;
	if (count)
		b->unavailable = tree_delete_send(prepared, count) != 0;
	run_in_parallel(b, first, end, conclude);
}

/* What the store does not confirm in a batch is deleted singly, which also gets the reason of a refusal. */
static void remove_keys(struct batch *b)
{
	for (size_t first = 0, end = 0; first < b->count && !b->unavailable; first = end) {
		while (end < MIN(b->count, first + TREE_DELETE_BATCH) &&
		       b->items[end].tree == b->items[first].tree)
			end++;
		if (end - first > 1)
			remove_together(b, first, end);
	}
	run_in_parallel(b, 0, b->count, remove_singly);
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
		remove_keys(&b);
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
