/*
 * The calls of versions.h and past.h, for any kind of store.
 */
#include <stdlib.h>

#include "common/base/mem.h"
#include "common/source/write/description.h"
#include "common/source/write/version_driver.h"

enum { EMPTY_PAGES_MAX = 1000, KEY_VERSIONS_MAX = 200000 };

static const struct version_driver *driver_of(const struct source *s)
{
	return s->writes == &gcs_writes     ? &gcs_versions
	       : s->writes == &azure_writes ? &azure_versions
					    : &s3_versions;
}

int source_each_version(const struct source_writer *w, const char *prefix, source_version_fn *visit,
			void *ctx, struct err *err)
{
	return driver_of(w->source)->each(&(struct write_job){.writer = w, .key = prefix, .err = err}, visit,
					  ctx);
}

int source_describe_version(const struct source_writer *w, const char *key, const struct validator *version,
			    struct source_description *ret, struct err *err)
{
	struct write_job job = {.writer = w, .key = key, .err = err};

	description_init(ret);
	int rc = driver_of(w->source)->describe(&job, version, ret);
	ret->object = job.result;
	return rc;
}

int source_get_versioning(const struct source_writer *w, const char *key, struct source_past *ret,
			  struct err *err)
{
	struct err why = {0};

	*ret = (struct source_past){0};
	int rc = driver_of(w->source)->get_versioning(
		&(struct write_job){.writer = w, .key = key, .err = &why}, ret);
	return rc ? err_copy(err, rc, &why) : 0;
}

int source_get_expiry(const struct source_writer *w, const char *prefix, struct source_expiry *ret,
		      struct err *err)
{
	const struct write_job job = {.writer = w, .key = prefix, .err = err};
	const struct version_driver *d = driver_of(w->source);

	*ret = (struct source_expiry){0};
	return d->get_expiry ? d->get_expiry(&job, ret)
			     : write_fail(&job, -EACCES, "the store does not tell its lifecycle rules");
}

int source_get_past(const struct source_writer *w, const char *key, struct source_past *ret, struct err *err)
{
	struct err why = {0};
	int rc = source_get_versioning(w, key, ret, err);

	if (rc == 0 && ret->versioning == VERSIONING_NEVER)
		return err_set(err, -ERR_UNSUPPORTED, "the bucket keeps no versions; %s",
			       *ret->recovery ? ret->recovery : ONLY_SNAPSHOTS);
	if (rc || (rc = source_loses_marker_versions(w, &ret->loses_markers, err)) != 0)
		return rc;
	rc = source_get_expiry(w, key, &ret->expiry, &why);
	ret->is_expiry_unknown = rc != 0;
	return rc && !source_is_refusal(rc) && rc != -ERR_CORRUPT ? err_copy(err, rc, &why) : 0;
}

/* Without versioning, a deletion leaves only a soft-deleted object. */
static int find_soft_deleted(const struct source_writer *w, const struct past_check *c, const char *key,
			     enum soft_deleted *ret, struct err *err)
{
	const struct version_driver *d = driver_of(w->source);
	struct err why = {0};
	bool found = false;

	*ret = SOFT_DELETED_UNKNOWN;
	if (!d->find_soft_deleted || !c->at_ns || !c->versioned_ns ||
	    c->past->versioning == VERSIONING_ENABLED)
		return 0;
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", key, *key ? "/" : "");
	int rc = prefix ? d->find_soft_deleted(&(struct write_job){.writer = w, .key = prefix, .err = &why},
					       c->at_ns, &found)
			: -ENOMEM;
	if (rc == 0)
		*ret = found ? SOFT_DELETED_SOME : SOFT_DELETED_NONE;
	return rc && !source_is_refusal(rc) && rc != -ERR_CORRUPT ? err_copy(err, rc, &why) : 0;
}

int source_confirm_past(const struct source_writer *w, struct past_check *c, const char *key, bool is_file,
			bool force, struct err *err)
{
	enum soft_deleted found = SOFT_DELETED_UNKNOWN;
	struct err why = {0};
	int rc = is_file ? 0 : find_soft_deleted(w, c, key, &found, err);

	if (rc || (rc = is_file ? past_check_file(c, &why) : past_check_directory(c, key, found, &why)) == 0)
		return rc;
	c->note =
		"without versioning, or by a lifecycle rule, the bucket may have lost files without a trace";
	return force ? 0 : err_copy(err, rc, &why);
}

/* ---- reordering ---- */

/* The versions of one key, which may span pages. */
struct version_group {
	const struct write_job *job;
	const char *source_prefix;
	source_version_fn *visit;
	void *ctx;
	char *key;                    /* owned */
	struct source_version *items; /* owned, as each id is */
	size_t count;
	uint64_t listed;
};

/* A deletion with the time of a version has made way for that version. */
static int newest_first(const void *first, const void *second)
{
	const struct source_version *a = first, *b = second;

	if (a->mtime_ns != b->mtime_ns)
		return a->mtime_ns > b->mtime_ns ? -1 : 1;
	return (a->position < b->position) - (a->position > b->position);
}

static void clear_group(struct version_group *g)
{
	while (g->count)
		(void)mem_free((void *)(uintptr_t)g->items[--g->count].id);
	g->key = mem_free(g->key);
}

static int flush_group(struct version_group *g)
{
	const struct source_version *newer = NULL;
	int rc = 0;

	if (g->count)
		qsort(g->items, g->count, sizeof *g->items, newest_first);
	for (struct source_version *v = g->items; rc == 0 && v < g->items + g->count; v++) {
		if (v->is_deletion && newer && !newer->is_deletion && newer->mtime_ns == v->mtime_ns)
			continue;
		v->was_deleted &= !newer;
		v->is_latest = !newer && !v->was_deleted;
		rc = g->visit(g->ctx, newer = v);
	}
	clear_group(g);
	return rc;
}

static int add_to_group(void *group, const struct source_version *listed)
{
	struct version_group *g = group;
	size_t skip = strlen(g->source_prefix), prefix_len = strlen(g->job->key);
	struct source_version v = *listed;

	if (v.key_len < skip + prefix_len || memcmp(v.key, g->source_prefix, skip) != 0 ||
	    memcmp(v.key + skip, g->job->key, prefix_len) != 0)
		return write_fail(g->job, -ERR_CORRUPT, "the listing has a name outside its prefix");
	v.key += skip;
	v.key_len -= skip;
	v.position = (uint32_t)g->listed++;
	int rc = g->key && (strlen(g->key) != v.key_len || memcmp(g->key, v.key, v.key_len) != 0)
			 ? flush_group(g)
			 : 0;
	if (rc || !v.key_len)
		return rc;
	if (g->count == KEY_VERSIONS_MAX)
		return write_fail(g->job, -EFBIG, "an object has more than 100,000 versions");
	struct source_version *items =
		g->count % 64 ? g->items : mem_resize(g->items, g->count + 64, sizeof v);
	g->items = items ? items : g->items;
	g->key = g->key ? g->key : mem_strndup(v.key, v.key_len);
	if (!items || !g->key || !(v.id = mem_strndup(v.id, v.id_len)))
		return write_fail(g->job, -ENOMEM, NULL);
	v.key = g->key;
	items[g->count++] = v;
	return 0;
}

int versions_each_reordered(const struct write_job *job, const char *source_prefix,
			    version_page_fn *read_page, source_version_fn *visit, void *ctx)
{
	struct version_group g = {.job = job, .source_prefix = source_prefix, .visit = visit, .ctx = ctx};
	CLEANUP(free_str) char *token = NULL;
	unsigned empty_pages = 0;
	int rc;

	do {
		CLEANUP(free_str) char *before = TAKE(token);
		uint64_t listed = g.listed;

		rc = read_page(job, before, add_to_group, &g, &token);
		empty_pages = g.listed == listed ? empty_pages + 1 : 0;
		if (rc == 0 && token &&
		    (empty_pages > EMPTY_PAGES_MAX || (before && strcmp(before, token) == 0)))
			rc = write_fail(job, -ERR_CORRUPT, "the listing of versions does not advance");
	} while (rc == 0 && token);
	if (rc == 0)
		rc = flush_group(&g);
	clear_group(&g);
	(void)mem_free(g.items);
	return rc;
}
