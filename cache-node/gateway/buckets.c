/*
 * Buckets are datasets: NAME in the key's namespace, or NAMESPACE.NAME. The suffix --vN pins version N, and --TAG that of a tag.
 * Datasets can also share a bucket name of their choice (routes.h).
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/auto_sync.h"
#include "cache-node/datasets/fresh.h"
#include "cache-node/datasets/catch_up.h"
#include "cache-node/datasets/tags.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/internal.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define PAGE_MAX    10000u
#define THREADS_MAX 64 /* of one dataset */
#define IDLE_NS     (60 * NS_PER_S)

static const char *home_namespace(const struct access_key *key)
{
	return key->namespace_ ? key->namespace_ : "default";
}

struct search {
	const struct access_key *key;
	const char *name;
	char found[DATASET_FULL_MAX];
	unsigned count;
};

static void match_name(void *ctx, struct node_dataset *d)
{
	struct search *s = ctx;
	const char *full = node_dataset_name(d);

	if (strcmp(strchr(full, '/') + 1, s->name) == 0 &&
	    access_key_allows_path(s->key, full, NULL, false) && s->count++ == 0)
		(void)snprintf(s->found, sizeof s->found, "%s", full);
}

static enum s3_code not_caught_up(struct exchange *x)
{
	return S3_FAIL(&x->err, S3_ServiceUnavailable,
		       "This node has not received the list of Datasets from the masters yet.");
}

/* Whether a dataset exists is told only to those who may read it. */
static enum s3_code find_dataset(struct exchange *x, const char *bucket, struct s3_bucket *b)
{
	struct datasets *all = x->gateway->config.datasets;
	const char *dot = strchr(bucket, '.');
	char full[2 * sizeof x->request.bucket];

	if (dot)
		(void)snprintf(full, sizeof full, "%.*s/%s", (int)(dot - bucket), bucket, dot + 1);
	else
		(void)snprintf(full, sizeof full, "%s/%s", home_namespace(x->key), bucket);
	bool allowed = access_key_allows_path(x->key, full, NULL, false);
	b->dataset = allowed ? datasets_find(all, full) : NULL;
	if (!b->dataset && !dot && !x->key->namespace_) {
		struct search s = {.key = x->key, .name = bucket};
		datasets_each(all, match_name, &s);
		b->dataset = s.count == 1 ? datasets_find(all, s.found) : NULL;
	}
	if (b->dataset)
		return S3_OK;
	if (allowed && !datasets_caught_up(all)) /* clients do not retry a 404 */
		return not_caught_up(x);
	return allowed ? S3_FAIL(&x->err, S3_NoSuchBucket, "Dataset %s does not exist.", full)
		       : S3_FAIL(&x->err, S3_AccessDenied, "This key may not read Dataset %s.", full);
}

static struct dataset_threads *use_threads(struct gateway *g, const char *dataset)
{
	LOCK_GUARD(&g->lock);
	list_for_each (l, &g->threads) {
		struct dataset_threads *t = LIST_ENTRY(l, struct dataset_threads, link);
		if (strcmp(t->dataset, dataset) == 0) {
			t->users++;
			return t;
		}
	}
	struct dataset_threads *t = mem_calloc(1, sizeof *t);
	if (!t)
		return NULL;
	blocking_pool_init(&t->pool, THREADS_MAX, &g->login_queue);
	(void)snprintf(t->dataset, sizeof t->dataset, "%s", dataset);
	t->users = 1;
	list_push_back(&g->threads, &t->link);
	return t;
}

/* A reader would see half of the files, and a writer would make the volume pass for filled. @key may be NULL. */
static enum s3_code check_filled(struct exchange *x, const struct s3_bucket *b, const char *key)
{
	const char *line = node_dataset_current_spec(b->dataset, NULL)->unfilled;

	for (const char *end; line && (end = strchr(line, '\n')); line = end + 1)
		if (end > line && strncmp(key ? key : "", line + 1, (size_t)(end - line - 1)) == 0)
			return S3_FAIL(&x->err, S3_ServiceUnavailable,
				       "The volume is still being filled from its dataSource.");
	return S3_OK;
}

static enum s3_code open_tree(struct exchange *x, struct s3_bucket *b, uint64_t version)
{
	unsigned flags =
		TREE_FOR_GATEWAY | (request_query(&x->request, "continuation-token") ? TREE_RESUMES : 0u);

	if (accounts_are_outdated(x, b->dataset))
		return S3_FAIL(
			&x->err, S3_ServiceUnavailable,
			"This node has not received the keys of a new namespace from the operator yet.");
	if (!version)
		node_dataset_note_use(b->dataset, USE_REQUEST);
	b->must_wait = !version && node_dataset_gateway_must_wait(b->dataset);
	int r = tree_open(x->gateway->config.volumes, b->dataset, version, flags, &b->tree, &x->err);
	if (r == -ERR_UNSUPPORTED) /* a version of OnDemand; a 503 would be retried in vain */
		return S3_NotImplemented;
	if (r)
		return r == -ENOENT && version ? S3_NoSuchBucket : S3_ServiceUnavailable;
	b->threads = use_threads(x->gateway, node_dataset_name(b->dataset));
	return exchange_error(x, b->threads ? 0 : -ENOMEM);
}

static enum s3_code find_by_name(struct exchange *x, const char *name, struct s3_bucket *ret,
				 uint64_t *ret_version)
{
	char bucket[sizeof x->request.bucket];

	(void)snprintf(bucket, sizeof bucket, "%s", name);
	char *dash = strrchr(bucket, '-');
	enum s3_code code = find_dataset(x, bucket, ret);
	if (code && dash && dash > bucket && strncmp(dash - 1, "--v", 3) == 0 &&
	    number_parse(dash + 2, INT64_MAX, ret_version) == 0 && *ret_version) {
		dash[-1] = 0;
		code = find_dataset(x, bucket, ret);
	}
	return code;
}

/* For a @name that no bucket has, and for which the search has failed with @code. A tag has no "--". */
static enum s3_code find_by_tag(struct exchange *x, const char *name, enum s3_code code,
				struct s3_bucket *ret, uint64_t *ret_version)
{
	char bucket[sizeof x->request.bucket], *dashes = NULL;

	(void)snprintf(bucket, sizeof bucket, "%s", name);
	for (char *at = bucket; (at = strstr(at, "--")) != NULL; at++)
		dashes = at;
	if (!dashes || dashes == bucket || code == S3_ServiceUnavailable ||
	    tag_name_check(dashes + 2, NULL) != 0)
		return code;
	*dashes = 0;
	code = find_dataset(x, bucket, ret);
	int r = code ? 0 : node_dataset_resolve_tag(ret->dataset, dashes + 2, ret_version, &x->err);
	if (!r)
		return code;
	ret->dataset = datasets_unref(ret->dataset);
	return r == -EAGAIN ? S3_ServiceUnavailable : S3_NoSuchBucket;
}

enum s3_code bucket_routes(struct exchange *x, const char *name, struct routes *ret)
{
	struct gateway *g = x->gateway;

	return exchange_error(
		x, routes_find(&g->routes, g->config.datasets, name, x->key, home_namespace(x->key), ret));
}

enum s3_code bucket_open_route(struct exchange *x, const struct route *route, struct s3_bucket *ret)
{
	if (route->rival)
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "Datasets %s and %s have the same spec.gateway.bucket and prefix.",
			       route->dataset, route->rival);
	ret->is_shared = true;
	ret->dataset = datasets_find(x->gateway->config.datasets, route->dataset);
	return ret->dataset ? open_tree(x, ret, 0)
			    : S3_FAIL(&x->err, S3_ServiceUnavailable, "Dataset %s was just deleted.",
				      route->dataset);
}

/* A key that no dataset covers may well exist in the store, so it is refused and not reported missing. */
static enum s3_code open_shared(struct exchange *x, const struct routes *routes, const char *key,
				struct s3_bucket *ret)
{
	const struct route *lister =
		*key ? NULL : routes_owner(routes, request_query_or_empty(&x->request, "prefix"));
	const struct route *route = lister ? lister : routes_resolve(routes, key, &ret->key);

	/* A dataset that this node has yet to hear of may add keys to a listing, or be the one to write to. */
	if ((!route || !*key || !request_is_read(&x->request)) &&
	    !datasets_caught_up(x->gateway->config.datasets))
		return not_caught_up(x);
	if (route)
		return bucket_open_route(x, route, ret);
	return S3_FAIL(&x->err, S3_AccessDenied,
		       "No Dataset that this key may read covers that key of the bucket.");
}

/* @path: as for access_key_allows_path(). A shared bucket has only datasets that the key may read in full. */
static enum s3_code open_for(struct exchange *x, const char *name, const char *key, const char *path,
			     struct s3_bucket *ret)
{
	struct routes routes = {0};
	uint64_t version = 0;

	enum s3_code code = bucket_routes(x, name, &routes);
	if (!code && !routes.at_home)
		code = find_by_name(x, name, ret, &version);
	if (code && !routes.count)
		code = find_by_tag(x, name, code, ret, &version);
	ret->key = key;
	if (ret->dataset && !access_key_allows_path(x->key, node_dataset_name(ret->dataset), path, false)) {
		code = S3_FAIL(
			&x->err, S3_AccessDenied,
			"This key may use only its own directories of Dataset %s; start the key or prefix with one.",
			node_dataset_name(ret->dataset));
	} else if (ret->dataset) {
		code = open_tree(x, ret, version);
	} else if (routes.count) {
		x->err = (struct err){0};
		code = open_shared(x, &routes, key, ret);
	}
	routes_done(&routes);
	return code || !ret->dataset ? code : check_filled(x, ret, ret->is_shared ? ret->key : path);
}

enum s3_code bucket_open(struct exchange *x, const char *name, const char *key, struct s3_bucket *ret)
{
	return open_for(x, name, key, key, ret);
}

enum s3_code bucket_open_requested(struct exchange *x)
{
	const struct request *r = &x->request;
	bool is_listing = strcmp(r->method, "GET") == 0 && !subresource_name(r);

	return open_for(x, r->bucket, r->key,
			r->key[0]    ? r->key
			: is_listing ? request_query_or_empty(r, "prefix")
				     : NULL,
			&x->bucket);
}

enum s3_code bucket_authorize_write(struct exchange *x, const struct s3_bucket *b, const char *key)
{
	const char *name = node_dataset_name(b->dataset);

	if (!tree_is_writable(b->tree))
		return S3_FAIL(&x->err, S3_AccessDenied, "Dataset %s is read-only; set spec.write.", name);
	return access_key_allows_path(x->key, name, key, true)
		       ? check_filled(x, b, key)
		       : S3_FAIL(&x->err, S3_AccessDenied, "This key may not write to Dataset %s.", name);
}

void bucket_release(struct gateway *g, struct s3_bucket *b)
{
	b->tree = tree_close(b->tree);
	b->dataset = datasets_unref(b->dataset);
	if (!b->threads)
		return;
	LOCK_GUARD(&g->lock);
	b->threads->users--;
	b->threads->used_ns = clock_mono_ns();
	b->threads = NULL;
}

void buckets_expire(struct gateway *g)
{
	struct list expired;

	list_init(&expired);
	(void)pthread_mutex_lock(&g->lock);
	list_for_each_safe (l, next, &g->threads) {
		const struct dataset_threads *t = LIST_ENTRY(l, struct dataset_threads, link);
		if (!t->users && clock_mono_ns() - t->used_ns > IDLE_NS) {
			list_remove(l);
			list_push_back(&expired, l);
		}
	}
	(void)pthread_mutex_unlock(&g->lock);
	list_for_each_safe (l, next, &expired) {
		struct dataset_threads *t = LIST_ENTRY(l, struct dataset_threads, link);
		blocking_pool_done(&t->pool);
		(void)mem_free(t);
	}
	trees_expire();
}

struct listed_bucket {
	char name[256];
	int64_t created_s;
};

struct bucket_list {
	struct exchange *exchange;
	const struct access_key *key;
	const char *prefix, *after;
	struct listed_bucket *items; /* owned */
	size_t count;
	bool failed;
};

static void add_name(struct bucket_list *list, struct node_dataset *d, const char *bucket)
{
	struct catalog_head head = {0};

	for (size_t i = 0; i < list->count; i++)
		if (strcmp(list->items[i].name, bucket) == 0)
			return;
	if (strncmp(bucket, list->prefix, strlen(list->prefix)) != 0 || strcmp(bucket, list->after) <= 0)
		return;
	struct listed_bucket *items = mem_resize(list->items, list->count + 1, sizeof *items);
	list->failed |= !items;
	if (!items)
		return;
	list->items = items;
	(void)!node_dataset_head(d, &head, NULL);
	(void)snprintf(items[list->count].name, sizeof items->name, "%s", bucket);
	items[list->count++].created_s = head.committed_ns / NS_PER_S;
}

static void add_bucket(void *ctx, struct node_dataset *d)
{
	struct bucket_list *list = ctx;
	const char *shared = node_dataset_current_spec(d, NULL)->gateway.bucket;
	char name[DATASET_FULL_MAX];

	if (!access_key_allows_path(list->key, node_dataset_name(d), NULL, false) ||
	    accounts_are_outdated(list->exchange, d))
		return;
	(void)snprintf(name, sizeof name, "%s", node_dataset_name(d));
	char *slash = name + strcspn(name, "/");
	*slash = 0;
	bool at_home = strcmp(name, home_namespace(list->key)) == 0;
	*slash = '.';
	add_name(list, d, at_home ? slash + 1 : name);
	if (shared && access_key_allows(list->key, node_dataset_name(d)))
		add_name(list, d, shared);
}

static int compare_buckets(const void *a, const void *b)
{
	return strcmp(((const struct listed_bucket *)a)->name, ((const struct listed_bucket *)b)->name);
}

enum MHD_Result buckets_list(struct exchange *x)
{
	const struct request *r = &x->request;
	struct bucket_list list = {.exchange = x,
				   .key = x->key,
				   .prefix = request_query_or_empty(r, "prefix"),
				   .after = request_query_or_empty(r, "continuation-token")};
	const char *max_text = request_query(r, "max-buckets");
	uint64_t max = UINT64_MAX;

	if (max_text && (number_parse(max_text, PAGE_MAX, &max) || !max))
		return respond_error(x, S3_FAIL(&x->err, S3_InvalidArgument,
						"max-buckets must be from 1 to %u.", PAGE_MAX));
	if (!datasets_caught_up(x->gateway->config.datasets))
		return respond_error(x, not_caught_up(x));
	datasets_each(x->gateway->config.datasets, add_bucket, &list);
	if (list.count)
		qsort(list.items, list.count, sizeof *list.items, compare_buckets);
	struct markup out = {.failed = list.failed};
	markup_text(&out, XML_HEAD "<ListAllMyBucketsResult" XML_NAMESPACE ">" XML_OWNER "<Buckets>");
	for (size_t i = 0; i < list.count && i < max; i++) {
		markup_text(&out, "<Bucket>");
		markup_element(&out, "Name", list.items[i].name);
		markup_time(&out, "CreationDate", list.items[i].created_s);
		markup_text(&out, "</Bucket>");
	}
	markup_text(&out, "</Buckets>");
	markup_element(&out, "ContinuationToken", list.count > max ? list.items[max - 1].name : NULL);
	markup_element(&out, "Prefix", request_query(r, "prefix"));
	markup_text(&out, "</ListAllMyBucketsResult>");
	(void)mem_free(list.items);
	return respond_xml(x, 200, &out);
}
