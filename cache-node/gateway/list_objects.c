/*
 * ListObjects over one dataset, or over all that share a bucket.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/fresh.h"
#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/locations.h"
#include "common/base/mem.h"
#include "common/base/text.h"

struct noted_scan {
	const struct s3_bucket *bucket;
	const struct tree_scan *scan;
};

static int note_and_visit(void *ctx, const char *key, const struct tree_attr *a)
{
	const struct noted_scan *s = ctx;

	if (key && a)
		confirmed_note_listed(s->bucket, key, a);
	return s->scan->visit(s->scan->ctx, key, a);
}

static int scan_dataset(void *bucket, const struct tree_scan *scan, struct err *err)
{
	struct noted_scan s = {bucket, scan};
	struct tree_scan noted = *scan;

	noted.visit = note_and_visit;
	noted.ctx = &s;
	return tree_scan(s.bucket->tree, &noted, err);
}

static size_t locate_in_dataset(void *bucket, const struct tree_attr *a, struct markup *out)
{
	return locations_describe(((struct s3_bucket *)bucket)->dataset, a, out);
}

struct shared_scan {
	struct exchange *exchange;
	struct routes routes;
	const struct route *route; /* that is open */
	struct s3_bucket bucket;
	const struct tree_scan *scan;
	const char *limit; /* the prefix of the next route; NULL if there is none */
	bool at_limit;
};

static int visit_inner(void *ctx, const char *inner, const struct tree_attr *a)
{
	struct shared_scan *s = ctx;
	char key[KEY_BYTES];

	if (!inner)
		return s->scan->visit(s->scan->ctx, NULL, NULL);
	if (snprintf(key, sizeof key, "%s%s", s->route->prefix, inner) >= (int)sizeof key)
		return -ENAMETOOLONG;
	s->at_limit = s->limit && strcmp(key, s->limit) >= 0;
	return s->at_limit ? 1 : s->scan->visit(s->scan->ctx, key, a);
}

static const char *inside(const char *key, const struct route *route)
{
	const char *rest = text_after(key, route->prefix);

	return rest ? rest : "";
}

/* Visits the keys of @route from @from up to the limit. */
static int scan_route(struct shared_scan *s, const struct route *route, const char *from, struct err *err)
{
	struct tree_scan inner = *s->scan;

	if (s->route != route) {
		bucket_release(s->exchange->gateway, &s->bucket);
		s->route = route;
		if (bucket_open_route(s->exchange, route, &s->bucket))
			return -EIO;
	}
	if (s->bucket.must_wait) {
		node_dataset_gateway_wait(s->bucket.dataset, s->exchange->began_ns);
		bucket_release(s->exchange->gateway, &s->bucket);
		if (bucket_open_route(s->exchange, route, &s->bucket))
			return -EIO;
	}
	inner.prefix = inside(s->scan->prefix, route);
	inner.after = inside(s->scan->after, route);
	inner.from = inside(from, route);
	inner.visit = visit_inner;
	inner.ctx = s;
	s->at_limit = false;
	int r = scan_dataset(&s->bucket, &inner, err);
	return s->at_limit ? 0 : r;
}

static int scan_shared(void *ctx, const struct tree_scan *scan, struct err *err)
{
	struct shared_scan *s = ctx;
	char at[KEY_BYTES];

	s->scan = scan;
	(void)snprintf(at, sizeof at, "%s", scan->from);
	while (text_after(at, scan->prefix)) {
		const struct route *owner = routes_owner(&s->routes, at);
		s->limit = NULL;
		for (size_t i = s->routes.count; i-- > 0 && strcmp(s->routes.items[i].prefix, at) > 0;)
			s->limit = s->routes.items[i].prefix;
		int r = owner ? scan_route(s, owner, at, err) : 0;
		bool leaves_owner =
			owner && *owner->prefix && !(s->limit && text_after(s->limit, owner->prefix));
		if (r || (!leaves_owner && !s->limit))
			return r;
		(void)snprintf(at, sizeof at, "%s", leaves_owner ? owner->prefix : s->limit);
		if (leaves_owner)
			at[strlen(at) - 1]++;
	}
	return 0;
}

static size_t locate_in_shared(void *scan, const struct tree_attr *a, struct markup *out)
{
	return locate_in_dataset(&((struct shared_scan *)scan)->bucket, a, out);
}

/* The store may well have keys that no dataset covers, so a listing of those is refused and not shown as empty. */
static enum s3_code list_shared(struct exchange *x, struct markup *out)
{
	const char *prefix = request_query_or_empty(&x->request, "prefix");
	struct shared_scan s = {.exchange = x};
	bool is_covered = false;

	enum s3_code code = bucket_routes(x, x->request.bucket, &s.routes);
	for (size_t i = 0; i < s.routes.count; i++)
		is_covered |= prefixes_overlap(s.routes.items[i].prefix, prefix);
	if (!code)
		code = is_covered
			       ? gateway_list(&x->request, scan_shared, locate_in_shared, &s, out, &x->err)
			       : S3_FAIL(&x->err, S3_AccessDenied,
					 "No Dataset that this key may read covers that prefix of the bucket.");
	bucket_release(x->gateway, &s.bucket);
	routes_done(&s.routes);
	return code;
}

enum s3_code list_objects(struct exchange *x)
{
	struct markup out = {0};

	enum s3_code code = x->bucket.is_shared ? list_shared(x, &out)
						: gateway_list(&x->request, scan_dataset, locate_in_dataset,
							       &x->bucket, &out, &x->err);
	if (code)
		(void)mem_free(out.text);
	else
		(void)respond_xml(x, 200, &out);
	return code;
}
