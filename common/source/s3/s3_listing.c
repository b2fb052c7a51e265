/*
 * Listings of the S3 source.
 *
 * The set of keys comes from ListObjectsV2 alone, one page after the other by continuation token, as every S3 client asks.
 * In a versioned bucket a second cursor runs ListObjectVersions and is merged in, only to pin entries to version ids. An entry
 * that it misses keeps its ETag, so no fault of that rarely used call can lose a file.
 *
 * op->fetch sends two probes: whether the bucket is versioned and, at the first version id, whether reads by id are allowed.
 * No entry is delivered while a probe runs.
 */
#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/s3/s3_guard.h"
#include "common/source/s3/s3_list.h"
#include "common/source/s3/s3_source.h"

/* Consecutive pages without a current version that are tolerated: one key may have many versions. */
enum { VERSION_PAGES_MAX = 10000 };

/* A position in one paginated listing. @page is valid while @fetch is idle. */
struct cursor {
	struct web_fetch fetch;
	struct s3_list *parser;
	struct s3_guard guard;
	char *token; /* of the requested page; NULL for the first */
	struct s3_list_page page;
	size_t merged; /* entries of the page that the merge has passed */
};

/* op->data */
struct listing {
	struct web_op *op;
	struct cursor objects, versions;
	bool use_versions;
	bool with_metadata;  /* MinIO's extension */
	bool reads_versions; /* an earlier listing has probed that */
	char *probe_key;     /* NULL until the first version id is seen */
	struct validator probe_version;
	char versioning[1024]; /* the response to GetBucketVersioning */
	size_t versioning_len;
};

static struct listing *listing_of(struct web_fetch *f)
{
	return web_op_of(f)->data;
}

static void start_fetch(struct web_fetch *f)
{
	web_fetch_start(f, clock_mono_ns() + web_op_of(f)->want.list.deadline_ns);
}

/* Whether the store lacks a versioning call or denies it, as opposed to a failure that may pass. */
static bool versions_unavailable(int status)
{
	return status == -EACCES || status == -ENOENT || status == -ERR_UNSUPPORTED || status == -ERR_CORRUPT;
}

/* ---- merging ---- */

static int request_next_page(struct cursor *c)
{
	mem_free(c->token);
	c->token = mem_strdup(c->page.token);
	if (!c->token)
		return -ENOMEM;
	start_fetch(&c->fetch);
	return 0;
}

/* In the store's order, in which the slash of a directory marker counts. */
static int compare_keys(const struct source_entry *a, const struct source_entry *b)
{
	size_t a_len = a->key_len + (a->type == SOURCE_TYPE_DIR),
	       b_len = b->key_len + (b->type == SOURCE_TYPE_DIR);
	int order = memcmp(a->key, b->key, MIN(a_len, b_len));

	return order ? order : (a_len > b_len) - (a_len < b_len);
}

static int probe_read_by_version(struct listing *l, const struct source_entry *version)
{
	l->probe_key = mem_strndup(version->key, version->key_len);
	if (!l->probe_key)
		return -ENOMEM;
	l->probe_version = version->validator;
	start_fetch(&l->op->fetch);
	return 0;
}

/* Merges until one of the two pages is used up or a probe must run. 0 or -ENOMEM. */
static int merge_versions(struct listing *l)
{
	struct cursor *o = &l->objects, *v = &l->versions;
	size_t id_len;

	while (o->merged < o->page.count && v->merged < v->page.count) {
		struct source_entry *object = &o->page.entries[o->merged];
		const struct source_entry *version = &v->page.entries[v->merged];
		int order = compare_keys(object, version);
		if (order == 0 && object->type == SOURCE_TYPE_FILE && object->size == version->size &&
		    s3_version_of(&version->validator, &id_len)) {
			if (!l->probe_key && !l->reads_versions)
				return probe_read_by_version(l, version);
			object->validator = version->validator;
			object->etag = version->etag;
		}
		o->merged += order <= 0;
		v->merged += order >= 0;
	}
	if (v->merged < v->page.count)
		return 0;
	l->use_versions = v->page.token != NULL;
	return l->use_versions ? request_next_page(v) : 0;
}

static int deliver_page(struct web_op *op, struct s3_list_page *page)
{
	const struct source_list_request *r = &op->want.list;
	const struct s3_source *s = s3_of(op);
	size_t kept = 0;

	if (page->prefix_has_content)
		source_notice_add(op->base.source, SOURCE_NOTICE_BAD_NAME, 1, s->place.prefix,
				  strlen(s->place.prefix));
	for (size_t i = 0; i < page->count; i++) {
		const struct source_entry *e = &page->entries[i];
		if (!r->temporaries && source_is_hidden(e->key, e->key_len))
			continue;
		if (e->archived && (!r->wanted || r->wanted(r->ctx, e->key, e->key_len)))
			source_notice_add(op->base.source,
					  s->skip_archived ? SOURCE_NOTICE_ARCHIVED_SKIPPED
							   : SOURCE_NOTICE_ARCHIVED,
					  1, e->key, e->key_len);
		if (!e->archived || !s->skip_archived)
			page->entries[kept++] = *e;
	}
	return kept ? r->entries(r->ctx, page->entries, kept) : 0;
}

/* Called after each response. May end the operation. */
static void advance(struct listing *l)
{
	struct cursor *o = &l->objects;

	if (web_fetch_runs(&l->op->fetch) || web_fetch_runs(&o->fetch) || web_fetch_runs(&l->versions.fetch))
		return;
	int rc = l->use_versions ? merge_versions(l) : 0;
	if (rc == 0 && l->use_versions && o->merged < o->page.count)
		return; /* waits for the probe or for more versions */
	const struct source_list_request *r = &l->op->want.list;
	if (rc == 0)
		rc = deliver_page(l->op, &o->page);
	bool last = !o->page.token || (rc == 0 && r->has_enough && r->has_enough(r->ctx));
	if (rc == 0 && !last)
		rc = request_next_page(o);
	if (rc != 0 || last)
		web_op_end(l->op, rc, NULL, NULL);
}

/* ---- pages ---- */

static int page_request(struct web_fetch *f)
{
	struct web_op *op = web_op_of(f);
	struct cursor *c = f->data;
	const struct s3_place *place = &s3_of(op)->place;
	CLEANUP(free_str) char *query = NULL;

	if (c == &listing_of(f)->versions)
		query = s3_place_versions_query(place, op->key, c->token, 1000);
	else if (op->want.list.shallow)
		query = s3_place_level_query(place, op->key, c->token, op->want.list.first_only ? 1 : 1000);
	else if (op->want.list.first_only && !c->token)
		query = s3_place_first_key_query(place, op->key);
	else
		query = s3_place_list_query(place, op->key, c->token);
	if (listing_of(f)->with_metadata && c == &listing_of(f)->objects)
		query = s3_place_with_metadata(query);
	if (op->start_after && !c->token && c == &listing_of(f)->objects)
		query = s3_place_start_after(place, query, op->start_after);
	s3_list_reset(c->parser);
	return s3_fill_request(op, f, place->bucket_path, query);
}

static void page_header(struct web_fetch *f, const char *name, size_t name_len, const char *value, size_t len)
{
	struct s3_source *s = s3_of(web_op_of(f));

	if (name_len != strlen("server") || strncasecmp(name, "server", name_len) != 0)
		return;
	s->is_listed_by_amazon = len == strlen("AmazonS3") && memcmp(value, "AmazonS3", len) == 0;
	s->is_listed_by_minio = len == strlen("MinIO") && memcmp(value, "MinIO", len) == 0;
}

static int any_head(struct web_fetch *f)
{
	(void)f;
	return 0;
}

static int page_error(struct web_fetch *f, int code, const struct err *why)
{
	const struct web_op *op = web_op_of(f);

	return err_set(&f->err, code, "%.80s: prefix \"%.120s\": %.200s", web_label_of(op), op->key,
		       err_words(why, code));
}

static enum http_taken page_body(struct web_fetch *f, const uint8_t *p, size_t len, size_t *ret_used)
{
	const struct cursor *c = f->data;
	struct err why = {0};

	(void)ret_used;
	web_fetch_keep(f, p, len); /* it may be an <Error> */
	atomic_fetch_add_explicit(&f->source->base.bytes, len, memory_order_relaxed);
	int rc = s3_list_feed(c->parser, p, len, &why);
	if (rc == 0)
		return HTTP_TAKEN;
	f->transfer.abort_code = page_error(f, rc, &why);
	return HTTP_ABORTED;
}

static int page_refused(struct web_fetch *f, enum web_verdict *ret)
{
	return s3_refused_as(web_op_of(f), f, S3_LIST, ret);
}

static int finish_page(struct cursor *c, bool versions)
{
	const struct s3_list_page *page = &c->page;
	struct err why = {0};
	int rc = s3_list_finish(c->parser, &c->page, &why);

	c->merged = 0;
	if (rc == 0 && page->has_common_prefixes)
		rc = err_set(
			&why, -ERR_CORRUPT,
			"the store answered a recursive listing with CommonPrefixes, so files would be missing");
	for (size_t i = 0; rc == 0 && i < page->count; i++)
		s3_guard_key(&c->guard, page->entries[i].key, page->entries[i].key_len);
	if (rc == 0 && page->token)
		rc = s3_guard_page(&c->guard, page->token, page->count > 0,
				   versions ? VERSION_PAGES_MAX : S3_GUARD_IDLE_MAX, &why);
	return rc < 0 ? page_error(&c->fetch, rc, &why) : 0;
}

static void page_done(struct web_fetch *f, int status)
{
	struct listing *l = listing_of(f);
	bool versions = f->data == &l->versions;

	if (status == 0)
		status = finish_page(f->data, versions);
	/* MinIO puts the names of metadata into the XML as they are, which can make it malformed. */
	if (!versions && l->with_metadata && versions_unavailable(status)) {
		l->with_metadata = false;
		start_fetch(f);
		return;
	}
	if (versions && versions_unavailable(status)) {
		l->use_versions = false;
		status = 0;
	}
	if (status < 0)
		web_op_end(l->op, status, NULL, &f->err);
	else
		advance(l);
}

static const struct web_fetch_ops page_ops = {
	.request = page_request,
	.header = page_header,
	.head = any_head,
	.body = page_body,
	.refused = page_refused,
	.done = page_done,
};

/* ---- probes ---- */

static int probe_request(struct web_fetch *f)
{
	struct listing *l = listing_of(f);
	const struct s3_place *place = &s3_of(l->op)->place;

	l->versioning_len = 0;
	if (!l->probe_key)
		return s3_fill_request(l->op, f, place->bucket_path, "versioning=");
	CLEANUP(free_str) char *path = s3_place_key_path(place, l->probe_key);
	CLEANUP(free_str) char *query = s3_version_query(&l->probe_version);
	f->head_only = true;
	return s3_fill_request(l->op, f, path, query);
}

static enum http_taken probe_body(struct web_fetch *f, const uint8_t *p, size_t len, size_t *ret_used)
{
	struct listing *l = listing_of(f);
	size_t n = MIN(len, sizeof l->versioning - l->versioning_len);

	(void)ret_used;
	web_fetch_keep(f, p, len); /* it may be an <Error> */
	memcpy(l->versioning + l->versioning_len, p, n);
	l->versioning_len += n;
	return HTTP_TAKEN;
}

static int probe_refused(struct web_fetch *f, enum web_verdict *ret)
{
	return s3_refused_as(web_op_of(f), f, listing_of(f)->probe_key ? S3_STAT : S3_LIST, ret);
}

static void probe_done(struct web_fetch *f, int status)
{
	struct listing *l = listing_of(f);

	if (status < 0 && !versions_unavailable(status)) {
		web_op_end(l->op, status, NULL, &f->err);
		return;
	}
	if (l->probe_key) {
		/* Reads check the id in the response, so a store that does not echo it is read by ETag. */
		struct validator echoed = s3_version_validator(f->head.version, strlen(f->head.version));
		l->use_versions = status == 0 && validator_equal(&echoed, &l->probe_version);
		s3_of(l->op)->versions = l->use_versions ? S3_VERSIONS_READABLE : S3_VERSIONS_UNKNOWN;
	} else if (status == 0 && s3_versioning_enabled(l->versioning, l->versioning_len)) {
		l->use_versions = true;
		start_fetch(&l->versions.fetch);
		s3_of(l->op)->versions = S3_VERSIONS_UNKNOWN;
	} else {
		s3_of(l->op)->versions = S3_VERSIONS_UNUSED;
	}
	advance(l);
}

static const struct web_fetch_ops probe_ops = {
	.request = probe_request,
	.head = any_head,
	.body = probe_body,
	.refused = probe_refused,
	.done = probe_done,
};

/* ---- the operation ---- */

static int cursor_init(struct cursor *c, struct web_op *op)
{
	web_fetch_init(&c->fetch, web_source_of(op), &page_ops, op);
	c->fetch.key = op->key;
	c->fetch.is_listing = true;
	c->fetch.data = c;
	c->fetch.subject = op->fetch.subject;
	return s3_list_new(s3_of(op)->place.prefix, op->key, &c->parser);
}

static void cursor_done(struct cursor *c)
{
	if (!c->parser)
		return;
	web_fetch_stop(&c->fetch);
	(void)s3_list_free(c->parser);
	mem_free(c->token);
}

void s3_list_start(struct web_op *op)
{
	struct listing *l = mem_calloc(1, sizeof *l);

	op->data = l;
	web_fetch_init(&op->fetch, web_source_of(op), &probe_ops, op);
	op->fetch.subject = *op->key ? op->key : s3_of(op)->place.bucket;
	if (!l || cursor_init(&l->objects, op) < 0 || cursor_init(&l->versions, op) < 0 ||
	    (op->start_after &&
	     !(l->versions.token = s3_place_versions_token(&s3_of(op)->place, op->start_after)))) {
		web_op_end(op, -ENOMEM, NULL, NULL);
		return;
	}
	l->op = op;
	const struct source_list_request *r = &op->want.list;
	bool pins = !r->shallow && (!r->has_enough || r->pins_versions);
	enum s3_versions known = r->continues ? s3_of(op)->versions : S3_VERSIONS_UNKNOWN;
	l->with_metadata = r->wants_metadata && !r->first_only && s3_of(op)->is_listed_by_minio;
	if (r->shallow)
		s3_list_take_prefixes(l->objects.parser);
	l->use_versions = l->reads_versions = pins && known == S3_VERSIONS_READABLE;
	if (pins && known != S3_VERSIONS_UNUSED)
		start_fetch(l->use_versions ? &l->versions.fetch : &op->fetch);
	start_fetch(&l->objects.fetch);
}

void s3_list_stop(struct web_op *op)
{
	struct listing *l = op->data; /* NULL unless the operation is a listing */

	if (!l)
		return;
	cursor_done(&l->objects);
	cursor_done(&l->versions);
	mem_free(l->probe_key);
	op->data = mem_free(l);
}
