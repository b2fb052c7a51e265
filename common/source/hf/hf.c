/*
 * The Hugging Face Hub.
 *
 * A listing is of one commit. The validator is the hash of a file's content, so a new commit keeps unchanged files cached. A read
 * resolves the path with HEAD, compares the hash, and downloads from an immutable URL: the CDN's, or one that names the commit.
 * It resolves at the commit where the last file was found, then at those that listed this file, then at the branch, and last at
 * the branch's latest commits. The last two serve manifests that record no commit, and repositories whose history was squashed.
 */
#include "common/source/hf/hf.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/json.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/web/download_urls.h"
#include "common/source/hf/hub_names.h"
#include "common/source/rest/rest.h"
#include "common/source/web/http_url.h"

enum { COMMIT_MIN = 40, LISTED_MAX = 3, HISTORY_MAX = 20 };
enum step { RESOLVE, DOWNLOAD, DOWNLOAD_REMEMBERED, RESOLVE_AGAIN, LIST_COMMITS };

/* The data of a fetch: the revisions at which it looks for its content. An empty one is the branch. */
struct search {
	struct hf_commit revisions[1 + LISTED_MAX + 1 + HISTORY_MAX];
	size_t count, at;
	bool has_branch, has_history;
};

struct hf_source {
	struct rest_source rest;
	struct download_urls urls; /* those of the primary are used */
	_Atomic int64_t api_limit_end_ns;
	struct hf_commit found_at; /* where the last search ended; the next one starts there */
	hf_commit_finder *find_commits;
	void *finder_ctx;
	struct hf_commit listed; /* guarded by the lock of the base */
};

static struct hf_source *hf_of(struct web_source *web)
{
	return CONTAINER_OF(rest_of(web), struct hf_source, rest);
}

static struct download_urls *urls_of(const struct web_op *op)
{
	return &hf_of(CONTAINER_OF(op->base.source->primary, struct web_source, base))->urls;
}

static bool is_commit(const char *text)
{
	size_t len = strspn(text, "0123456789abcdef");

	return len >= COMMIT_MIN && !text[len];
}

static bool has_patterns(const struct rest_source *s)
{
	return *s->setting[SOURCE_PATTERNS] != '\0';
}

/* With patterns, the key of a read names its repository and commit. */
static bool parse_key(const struct web_op *op, struct hub_path *ret)
{
	return has_patterns(rest_of(web_source_of(op))) && hub_path_parse(op->key, ret);
}

static const char *collection(const struct rest_source *s, const char *of_models)
{
	const char *type = s->setting[SOURCE_REPO_TYPE];

	return strcmp(type, "Dataset") == 0 ? "datasets/"
	       : strcmp(type, "Space") == 0 ? "spaces/"
					    : of_models;
}

/* ---- listing: the first page gives the commit; the token of each later one is its query ---- */

static char *page_url(struct rest_source *s, const struct rest_query *q)
{
	const char *type = collection(s, "models/"), *repo = s->setting[SOURCE_CONTAINER];
	CLEANUP(free_str) char *revision = http_url_escape(s->setting[SOURCE_REVISION]);
	CLEANUP(free_str) char *path = http_url_below("/", q->prefix, "");

	if (!revision || !path)
		return NULL;
	if (!*q->commit)
		return mem_printf("%s/api/%s%s/revision/%s", s->web.origin, type, repo, revision);
	return mem_printf("%s/api/%s%s/tree/%s%.*s?%s", s->web.origin, type, repo, q->commit,
			  (int)strlen(path) - 1, path, q->token);
}

/* Only the query is taken from the link, since mirrors pass on links to the Hub itself. */
static int follow_link(struct rest_page *page, struct err *err)
{
	const char *relation = strstr(page->link, "rel=\"next\"");

	if (!relation && !(relation = strstr(page->link, "rel=next")))
		return 0;
	const char *url = memrchr(page->link, '<', (size_t)(relation - page->link));
	const char *query = url ? url + strcspn(url, "?>") : "";
	if (*query != '?')
		return err_set(err, -ERR_CORRUPT, "the link to the next page has no cursor");
	page->next = mem_strndup(query + 1, strcspn(query + 1, ">"));
	return page->next ? 0 : -ENOMEM;
}

/* The blank in the result keeps it out of If-Match, which a CDN would compare with an ETag of its own. */
static struct validator content_validator(struct validator etag)
{
	return s3_version_validator((const char *)etag.bytes, etag.len);
}

struct validator hf_validator(const char *hash)
{
	return content_validator(etag_validator(hash, strlen(hash)));
}

static int add_entry(struct rest_page *page, const cJSON *item, struct err *err)
{
	const char *hash = json_text(item, *json_text(item, "lfs.oid") ? "lfs.oid" : "oid");
	struct source_entry e = {
		.type = SOURCE_TYPE_FILE, .mtime_ns = page->mtime_ns, .validator = hf_validator(hash)};

	if (json_is(item, "type", "directory"))
		return 0; /* Git has no empty ones */
	if (!json_is(item, "type", "file"))
		e.type = SOURCE_TYPE_SYMLINK;
	else if (!rest_json_count(item, "size", &e.size) || e.validator.kind == VALIDATOR_NONE)
		return err_set(err, -ERR_CORRUPT, "a file has no size or hash");
	return rest_page_add(page, "", json_text(item, "path"), &e, err);
}

int hf_page_parse(struct rest_page *page, struct err *err)
{
	CLEANUP(json_free) cJSON *json = cJSON_Parse(page->text);

	if (*page->commit ? !cJSON_IsArray(json) : !is_commit(json_text(json, "sha")))
		return err_set(err, -ERR_CORRUPT, "the response does not come from the Hugging Face Hub API");
	if (!*page->commit) {
		(void)snprintf(page->commit, sizeof page->commit, "%s", json_text(json, "sha"));
		page->mtime_ns =
			json_time(json, *json_text(json, "lastModified") ? "lastModified" : "createdAt");
		return rest_page_continue(page, "recursive=true&expand=false");
	}
	json_for_each (item, json) {
		int rc = add_entry(page, item, err);
		if (rc)
			return rc;
	}
	return follow_link(page, err);
}

static void note_listed_commit(struct rest_source *rest, const char *commit)
{
	LOCK_GUARD(&rest->web.base.lock);
	(void)snprintf(hf_of(&rest->web)->listed.id, HF_COMMIT_SIZE, "%s", commit);
}

struct hf_commit hf_listed_commit(struct source *s)
{
	LOCK_GUARD(&s->lock);
	return hf_of(CONTAINER_OF(s, struct web_source, base))->listed;
}

/* ---- calls of the API, for a source with patterns ---- */

static char *api_url(struct rest_source *s, const struct rest_query *q)
{
	return *q->token ? mem_printf("%s/%.*s?%s", s->web.origin, (int)strcspn(q->prefix, "?"), q->prefix,
				      q->token)
			 : mem_printf("%s/%s", s->web.origin, q->prefix);
}

/* The entry is named after the text, so that the guard against endless listings recognizes a repeated page. */
static int pass_page(struct rest_page *page, struct err *err)
{
	const struct source_entry e = {
		.type = SOURCE_TYPE_FILE, .target = page->text, .target_len = page->len};
	char name[16];

	(void)snprintf(name, sizeof name, "#%08x", crc32c(0, page->text, page->len));
	int rc = rest_page_add(page, page->prefix, name, &e, err);
	return rc ? rc : follow_link(page, err);
}

static void note_api_limit(struct web_fetch *f)
{
	if (f->is_listing && f->head.status == 429)
		hf_of(f->source)->api_limit_end_ns = clock_mono_ns() + f->head.retry_after_s * NS_PER_S;
}

int64_t hf_api_limit_end_ns(struct source *s)
{
	return hf_of(CONTAINER_OF(s, struct web_source, base))->api_limit_end_ns;
}

/* The root is empty, so that a Dataset becomes ready while the Hub is down. */
static void start_api_call(struct web_op *op)
{
	if (op->kind == WEB_LIST && *op->key)
		rest_list_start(op);
	else
		web_op_end(op, op->kind == WEB_LIST ? 0 : -ENOENT, NULL, NULL);
}

/* ---- refs: their content is in their validator ---- */

static void deliver_ref(struct web_op *op)
{
	const struct source_read_request *r = &op->want.read;
	size_t len = 0, used;
	const char *commit = s3_version_of(&r->validator, &len);
	bool is_valid = commit && len == r->object_size;

	if (is_valid)
		web_read_push(op, (const uint8_t *)commit + r->offset + op->delivered,
			      r->length - op->delivered, &used);
	if (!is_valid || op->delivered == r->length)
		web_op_end(op, is_valid ? 0 : -ESTALE, NULL, NULL);
}

/* ---- reading ---- */

void hf_set_commit_finder(struct source *s, hf_commit_finder *find, void *ctx)
{
	for (; s; s = s->next_shard) {
		struct hf_source *shard = hf_of(CONTAINER_OF(s, struct web_source, base));
		shard->find_commits = find;
		shard->finder_ctx = ctx;
	}
}

static bool join_read(struct web_op *op)
{
	struct hub_path path;

	if (!has_patterns(rest_of(web_source_of(op))) || (parse_key(op, &path) && path.area == HUB_SNAPSHOTS))
		return download_urls_join(urls_of(op), op);
	op->data = op; /* marks a ref, and has resume() called */
	deliver_ref(op);
	return true;
}

static void resume_read(struct web_op *op)
{
	if (op->data == op)
		deliver_ref(op);
	else
		download_urls_resume(op);
}

static void stop(struct web_op *op)
{
	if (op->kind != WEB_READ)
		rest_list_stop(op);
	else if (op->data != op)
		download_urls_stop(urls_of(op), op);
}

/* The download may have been redirected once more. */
static void remember_target(struct web_op *op, const struct web_fetch *f)
{
	if (f->step == DOWNLOAD)
		download_urls_set(urls_of(op), op, f->url);
}

static char *resolve_url(const struct web_op *op, const char *revision)
{
	const struct rest_source *s = rest_of(web_source_of(op));
	struct hub_path path;
	bool by_key = parse_key(op, &path);
	CLEANUP(free_str)
	char *name = by_key ? http_url_below("", path.rest, "") : rest_object_name(op, true);
	CLEANUP(free_str) char *escaped = http_url_escape(revision);

	if (!name || !escaped)
		return NULL;
	if (by_key && strcmp(path.repo.type, "models") != 0)
		return mem_printf("%s/%s/%s/resolve/%s/%s", s->web.origin, path.repo.type, path.repo.id,
				  escaped, name);
	return mem_printf("%s/%s%s/resolve/%s/%s", s->web.origin, collection(s, ""),
			  by_key ? path.repo.id : s->setting[SOURCE_CONTAINER], escaped, name);
}

static char *commits_url(const struct rest_source *s)
{
	CLEANUP(free_str) char *revision = http_url_escape(s->setting[SOURCE_REVISION]);

	return revision ? mem_printf("%s/api/%s%s/commits/%s?limit=%d", s->web.origin,
				     collection(s, "models/"), s->setting[SOURCE_CONTAINER], revision,
				     HISTORY_MAX)
			: NULL;
}

static void add_revision(struct search *s, const char *id)
{
	for (size_t i = 0; i < s->count; i++)
		if (strcmp(s->revisions[i].id, id) == 0)
			return;
	if (s->count < LENGTH(s->revisions))
		(void)snprintf(s->revisions[s->count++].id, HF_COMMIT_SIZE, "%s", id);
}

static void add_listed_and_branch(const struct web_op *op, struct search *s)
{
	const struct hf_source *hf = hf_of(web_source_of(op));
	struct hf_commit listed[LISTED_MAX];
	size_t count = hf->find_commits ? hf->find_commits(hf->finder_ctx, op->key, &op->want.read.validator,
							   listed, LENGTH(listed))
					: 0;

	for (size_t i = 0; i < count; i++)
		if (is_commit(listed[i].id))
			add_revision(s, listed[i].id);
	add_revision(s, "");
	s->has_branch = true;
}

/* NULL: out of memory. */
static struct search *begin_search(struct web_fetch *f)
{
	const struct hf_source *hf = hf_of(f->source);
	struct search *s = f->data = mem_calloc(1, sizeof *s);

	struct hub_path path;

	if (s && parse_key(web_op_of(f), &path)) {
		add_revision(s, path.commit);
		add_revision(s, "");
		s->has_branch = s->has_history = true;
	} else if (s && is_commit(hf->rest.setting[SOURCE_REVISION])) {
		add_revision(s, "");
		s->has_branch = s->has_history = true;
	} else if (s && *hf->found_at.id) {
		add_revision(s, hf->found_at.id);
	}
	return s;
}

static int read_request(struct web_op *op, struct web_fetch *f)
{
	CLEANUP(free_str)
	char *known = f->redirect || f->retry.failures || f->step == RESOLVE_AGAIN
			      ? NULL
			      : download_urls_get(urls_of(op), op);
	const char *url = known ? known : f->redirect;
	struct search *s = f->data ? f->data : begin_search(f);

	if (!s)
		return -ENOMEM;
	if (f->step == RESOLVE_AGAIN)
		f->step = RESOLVE;
	if (known)
		f->step = DOWNLOAD_REMEMBERED;
	if (f->step == RESOLVE && s->at == s->count && !s->has_branch)
		add_listed_and_branch(op, s);
	if (f->step == RESOLVE && s->at == s->count)
		f->step = LIST_COMMITS;
	f->head_only = f->step == RESOLVE;
	f->probing = f->step == RESOLVE || f->step == LIST_COMMITS;
	if (url)
		return web_fetch_url(f, mem_strdup(url));
	const struct rest_source *rest = rest_of(f->source);
	if (f->step == LIST_COMMITS)
		return web_fetch_url(f, commits_url(rest));
	const char *commit = s->revisions[s->at].id;
	return web_fetch_url(f, resolve_url(op, *commit ? commit : rest->setting[SOURCE_REVISION]));
}

static void forget_search(struct web_fetch *f)
{
	f->data = mem_free(f->data);
}

static int try_next_revision(struct web_fetch *f, enum web_verdict *ret)
{
	struct search *s = f->data;

	s->at++;
	return s->has_history && s->at == s->count ? rest_changed(f) : rest_next_step(f, RESOLVE, ret);
}

/* Only the start of the response is kept, so the items of its array are parsed one by one. */
static int commits_listed(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	struct search *s = f->data;
	const char *text = (const char *)f->error_body, *end;

	if (f->head.status == 401) /* a mirror without this call */
		return rest_changed(f);
	if (!web_fetch_succeeded(f)) {
		int rc = rest_refused(op, f, ret);
		return *ret == WEB_FAIL ? rest_changed(f) : rc;
	}
	s->has_history = true;
	for (size_t at = 1; at < f->error_len; at = (size_t)(end - text) + 1) {
		CLEANUP(json_free)
		cJSON *item = cJSON_ParseWithLengthOpts(text + at, f->error_len - at, &end, false);
		if (!is_commit(json_text(item, "id")))
			break;
		add_revision(s, json_text(item, "id"));
	}
	return s->at == s->count ? rest_changed(f) : rest_next_step(f, RESOLVE, ret);
}

/* A commit may be gone, or unknown to a mirror. What the branch then answers is the error that the user needs to see. */
static bool lacks_file(const struct web_fetch *f)
{
	const struct search *s = f->data;
	int status = f->head.status;

	return strcmp(f->head.error_code, "EntryNotFound") == 0 ||
	       (*s->revisions[s->at].id && (status == 401 || status == 403 || status == 404));
}

/* The Hub has said which content the path has now. */
static int resolved(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	const struct response *head = &f->head;
	const struct validator now = content_validator(head->linked.len ? head->linked : head->validator);
	bool to_cdn = web_fetch_redirected(f);

	if (now.kind == VALIDATOR_NONE || (!to_cdn && !is_commit(head->version)))
		return err_set(&f->err, -ERR_CORRUPT,
			       "%.80s: %.200s: the response has no ETag or X-Repo-Commit", web_label_of(op),
			       op->key);
	if (!validator_equal(&now, &op->want.read.validator))
		return try_next_revision(f, ret);
	if (is_commit(head->version))
		(void)snprintf(hf_of(f->source)->found_at.id, HF_COMMIT_SIZE, "%s", head->version);
	f->step = DOWNLOAD;
	if (!to_cdn && !(f->redirect = resolve_url(op, head->version)))
		return -ENOMEM;
	int rc = to_cdn ? web_fetch_follow(f, ret) : rest_next_step(f, DOWNLOAD, ret);
	if (f->redirect)
		download_urls_set(urls_of(op), op, f->redirect);
	return rc;
}

static int read_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	if (f->step == LIST_COMMITS)
		return commits_listed(op, f, ret);
	if (f->step == RESOLVE && lacks_file(f))
		return try_next_revision(f, ret);
	if (f->step == RESOLVE && (web_fetch_succeeded(f) || (web_fetch_redirected(f) && f->head.linked.len)))
		return resolved(op, f, ret);
	if (f->step != DOWNLOAD_REMEMBERED || f->head.status / 100 != 4 || f->head.status == 429)
		return rest_refused(op, f, ret);
	download_urls_set(urls_of(op), op, NULL); /* it has expired */
	return rest_next_step(f, RESOLVE_AGAIN, ret);
}

/* The URL of a download names a commit or a hash. */
static int read_head(const struct web_op *op, struct web_fetch *f)
{
	size_t len = 0;
	const char *hash = s3_version_of(&op->want.read.validator, &len);

	response_copy_clean(f->head.version, sizeof f->head.version, hash, len);
	return 0;
}

/* ---- the source ---- */

static void parse_error(const char *body, size_t len, struct rest_error *ret)
{
	CLEANUP(json_free) cJSON *json = cJSON_ParseWithLength(body, len);

	rest_error_set(ret, "", json_text(json, "error"));
}

static int lookup(struct web_source *web, const struct credential *given, struct credential **ret,
		  int64_t *ret_expiry_ns, struct err *err)
{
	const char *token = given->store[STORE_KEY_HF_TOKEN];

	(void)web;
	(void)err;
	*ret_expiry_ns = INT64_MAX;
	return credential_new(
		&(struct source_credential){.token = token ? token : given->token, .ca_pem = given->ca_pem},
		ret);
}

static void done(struct web_source *web)
{
	download_urls_done(&hf_of(web)->urls);
	rest_done(web);
}

static const struct rest_remedy remedies[] = {
	{"GatedRepo", 0, REST_LOG_IN,
	 "accept the repository's terms on the Hub, and set HF_TOKEN to a token of that account"},
	{"RevisionNotFound", 0, REST_BY_STATUS, "check huggingFace.revision"},
	{"EntryNotFound", 0, REST_BY_STATUS, "the revision has no such path"},
	{NULL, 401, REST_LOG_IN,
	 "check huggingFace.repo and huggingFace.type; a private repository needs HF_TOKEN"},
	{NULL, 403, REST_BY_STATUS, "give HF_TOKEN read access to the repository"},
	{NULL, 404, REST_BY_STATUS, "check huggingFace.repo and huggingFace.type"},
	{NULL, 429, REST_BY_STATUS, "the Hub's rate limit is used up; it is higher with HF_TOKEN"},
	{0},
};

/* The Hub's own client fetches such files only by Xet. */
static const struct rest_remedy *remedy_for_size(const struct web_op *op, const struct web_fetch *f)
{
	static const struct rest_remedy too_large = {
		NULL, 0, REST_BY_STATUS,
		"the Hub may refuse files over 50 GB without Xet, which Larder lacks; copy this one to a bucket"};
	int status = f->head.status;

	return op->kind == WEB_READ && op->want.read.object_size > 50'000'000'000 && !*f->head.error_code &&
			       (status == 400 || status == 413 || (status == 403 && f->step == DOWNLOAD))
		       ? &too_large
		       : NULL;
}

static const struct rest_kind hub = {
	.web = {.request = read_request,
		.sign = rest_sign_bearer,
		.read_head = read_head,
		.fetch_done = forget_search,
		.learn = remember_target,
		.refused = read_refused,
		.list = rest_list_start,
		.join = join_read,
		.resume = resume_read,
		.stop = stop,
		.done = done,
		.limits_by_route = true,
		.whole_ok = true},
	.size = sizeof(struct hf_source),
	.layout = REST_TREE,
	.page_url = page_url,
	.note_commit = note_listed_commit,
	.parse_page = hf_page_parse,
	.parse_error = parse_error,
	.remedies = remedies,
	.special_remedy = remedy_for_size,
	.lookup = lookup,
};

static const struct rest_kind hub_with_patterns = {
	.web = {.request = read_request,
		.sign = rest_sign_bearer,
		.read_head = read_head,
		.fetch_done = forget_search,
		.learn = remember_target,
		.refused = read_refused,
		.join = join_read,
		.resume = resume_read,
		.list = start_api_call,
		.stop = stop,
		.done = done,
		.limits_by_route = true,
		.whole_ok = true},
	.size = sizeof(struct hf_source),
	.layout = REST_FLAT,
	.page_url = api_url,
	.parse_page = pass_page,
	.parse_error = parse_error,
	.remedies = remedies,
	.special_remedy = remedy_for_size,
	.lookup = lookup,
};

int source_hf_new(struct source_loop *loop, const struct source_config *config, struct source **ret,
		  struct err *err)
{
	int rc = rest_source_new(config->setting[SOURCE_PATTERNS] ? &hub_with_patterns : &hub,
				 "https://huggingface.co", loop, config, ret, err);

	if (rc == 0)
		CONTAINER_OF(*ret, struct web_source, base)->failed = note_api_limit;
	return rc;
}
