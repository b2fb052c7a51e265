/*
 * The read calls of the Hugging Face Hub, for Datasets with huggingFace.repos. The endpoint is the gateway, or its /_hub/DATASET.
 * A client's token is ACCESS_KEY_ID:SECRET_ACCESS_KEY. Files are sent as S3 objects are.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cache-node/datasets/catch_up.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/hub_json.h"
#include "cache-node/gateway/internal.h"
#include "cache-node/tree/hub.h"
#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/source/hf/hub_url.h"

#define BY_DATASET     "/_hub/"
#define FORM_BYTES_MAX (256u << 10)

struct hub_exchange {
	struct hub_url url;              /* borrows from `path` */
	char commit[HUB_COMMIT_LEN + 1]; /* its id, or "" */
	char etag[80];                   /* of the file to send */
	char *key;                       /* owned: that file's key in the Dataset, or NULL */
	const char *not_found;           /* the Hub's name for what is missing; static, or NULL */
	struct markup form;              /* the body of a POST */
	char path[];
};

bool hub_is_wanted(const struct request *r)
{
	const char *authorization = request_header(r, "authorization"),
		   *agent = request_header(r, "user-agent");

	if (authorization)
		return text_after(authorization, "Bearer ") != NULL;
	if (request_query(r, "X-Amz-Signature") || request_query(r, "Signature"))
		return false;
	return text_after(r->raw_path, BY_DATASET) || (agent && strstr(agent, "hf_hub/"));
}

/* ---- responses ---- */

/* Frees @out. */
static struct MHD_Response *json_response(struct markup *out)
{
	struct MHD_Response *response =
		out->failed ? NULL
			    : MHD_create_response_from_buffer(out->len, out->text, MHD_RESPMEM_MUST_COPY);

	(void)mem_free(out->text);
	if (response)
		response_add(response, "Content-Type", "application/json");
	return response;
}

void hub_add_headers(const struct exchange *x, struct MHD_Response *response)
{
	const struct hub_exchange *h = x->hub;

	response_add(response, "X-Repo-Commit", *h->commit ? h->commit : NULL);
	response_add(response, "X-Error-Code", h->not_found);
	response_add(response, "X-Error-Message", x->error_code ? x->err.text : NULL);
	response_add(response, "X-Linked-Etag", h->key ? h->etag : NULL);
}

enum MHD_Result hub_respond_error(struct exchange *x, unsigned status)
{
	struct markup out = {0};

	if (x->error_code && strcmp(x->error_code, "MaxMessageLengthExceeded") == 0)
		status = 413;
	hub_json_error(&out, escape_printable(x->err.text));
	return respond(x, status == 403 && !x->key ? 401 : status, json_response(&out));
}

static enum s3_code not_found(struct exchange *x, const char *code, const char *what, const char *name)
{
	x->hub->not_found = code;
	return S3_FAIL(&x->err, S3_NoSuchKey, "%s %.200s.", what, name);
}

static bool is_true(const struct request *r, const char *parameter)
{
	const char *value = request_query_or_empty(r, parameter);

	return strcasecmp(value, "true") == 0 || strcmp(value, "1") == 0;
}

/* The link names the commit, so that all pages are of the same one. Owned by the caller; NULL: out of memory. */
static char *next_link(const struct exchange *x, uint64_t cursor)
{
	const struct request *r = &x->request;
	const char *host = request_header(r, "host"), *scheme = request_header(r, "x-forwarded-proto");

	if (!scheme)
		scheme = x->gateway->config.tls_cert ? "https" : "http";
	return mem_printf("<%s://%s%s?recursive=%d&commit=%s&cursor=%" PRIu64 ">; rel=\"next\"", scheme,
			  host ? host : "", r->raw_path, is_true(r, "recursive"), x->hub->commit, cursor);
}

static enum s3_code respond_metadata(struct exchange *x, const struct hub_commit *commit)
{
	struct hub_exchange *h = x->hub;
	const char *cursor = request_query(&x->request, "cursor");
	CLEANUP(free_str) char *link = NULL;
	struct markup out = {.failed = h->form.failed};
	uint64_t skip = 0;

	if (cursor && number_parse(cursor, INT64_MAX, &skip) != 0)
		return S3_FAIL(&x->err, S3_InvalidArgument, "The cursor is not valid.");
	if (h->url.call == HUB_INFO) {
		hub_json_info(&out, commit, is_true(&x->request, "blobs"));
	} else if (h->url.call == HUB_PATHS_INFO) {
		hub_json_paths(&out, commit, h->form.text);
	} else if (hub_json_tree(&out, commit, h->url.path, is_true(&x->request, "recursive"), skip)) {
		link = next_link(x, skip + HUB_PAGE_ENTRIES);
		out.failed |= !link;
	}
	struct MHD_Response *response = json_response(&out);
	if (response)
		response_add(response, "Link", link);
	(void)respond(x, 200, response);
	return S3_OK;
}

/* A job. For a file it leaves the response to hub_continue(). */
static enum s3_code look_up(struct exchange *x)
{
	const struct hub_index index = tree_hub_index(x->bucket.tree);
	const char *pinned = request_query(&x->request, "commit");
	struct hub_exchange *h = x->hub;
	const struct hub_url *url = &h->url;
	/* A slow download must not keep the commit in memory. */
	CLEANUP(hub_commit_unref) struct hub_commit *commit = NULL;

	int r = hub_index_resolve(&index, &url->repo, pinned ? pinned : url->revision, &commit, &x->err);
	if (r == -ENOENT && strcmp(url->revision, HUB_DEFAULT_REVISION) != 0 &&
	    hub_index_find(&index, &url->repo, NULL) == 0)
		return not_found(x, "RevisionNotFound", "The repository has no revision", url->revision);
	if (r == -ENOENT)
		return not_found(x, "RepoNotFound", "The Dataset has no repository", url->repo.id);
	if (r == -EOVERFLOW) /* a retry would not help */
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "%s has too many files; give it a Dataset with huggingFace.repo.",
			       url->repo.id);
	if (r)
		return exchange_error(x, r);
	(void)snprintf(h->commit, sizeof h->commit, "%s", commit->id);
	const struct hub_file *f = hub_commit_find(commit, url->path);
	bool is_directory = !*url->path || (f && f->path[strlen(url->path)]);
	if (url->call != HUB_RESOLVE)
		return is_directory
			       ? respond_metadata(x, commit)
			       : not_found(x, "EntryNotFound", "The revision has no directory", url->path);
	if (!f || is_directory)
		return not_found(x, "EntryNotFound", "The revision has no file", url->path);
	(void)snprintf(h->etag, sizeof h->etag, "\"%s\"", hub_file_hash(f));
	x->bucket.key = h->key = mem_printf("%s/snapshots/%s/%s", url->repo.directory, commit->id, f->path);
	return exchange_error(x, h->key ? 0 : -ENOMEM);
}

/* ---- requests ---- */

struct choice {
	const struct exchange *x;
	char name[DATASET_FULL_MAX];
	unsigned rank, count;
};

static void consider(void *ctx, struct node_dataset *d)
{
	struct choice *c = ctx;
	const struct access_key *key = c->x->key;
	const char *patterns = dataset_hub_patterns(node_dataset_current_spec(d, NULL)),
		   *name = node_dataset_name(d);
	const char *rest = text_after(name, key->namespace_ ? key->namespace_ : "default");
	bool is_at_home = rest && *rest == '/';

	if (!patterns || !access_key_allows(key, name) || !hub_repo_may_match(&c->x->hub->url.repo, patterns))
		return;
	unsigned rank = 2u * hub_repo_matches(&c->x->hub->url.repo, patterns) + is_at_home;
	if (rank < c->rank)
		return;
	c->count = rank == c->rank ? c->count + 1 : 1;
	c->rank = rank;
	(void)snprintf(c->name, sizeof c->name, "%s", name);
}

/* Opens the Dataset whose patterns cover the repository. Those of the key's own namespace come first. */
static enum s3_code open_by_pattern(struct exchange *x)
{
	struct datasets *all = x->gateway->config.datasets;
	const char *id = x->hub->url.repo.id;
	struct choice c = {.x = x};

	datasets_each(all, consider, &c);
	if (c.count == 1)
		return bucket_open_route(x, &(struct route){.dataset = c.name}, &x->bucket);
	if (c.count)
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "Several Datasets cover %s; append " BY_DATASET "DATASET to HF_ENDPOINT.", id);
	if (!datasets_caught_up(all))
		return S3_FAIL(&x->err, S3_ServiceUnavailable,
			       "This node has not received the list of Datasets yet.");
	return not_found(x, "RepoNotFound",
			 "No Dataset that this key may read has a pattern in huggingFace.repos for", id);
}

enum s3_code hub_open(struct exchange *x)
{
	static const char *const operations[HUB_CALLS] = {"HubInfo", "HubTree", "HubPathsInfo", "HubResolve"};
	const struct request *r = &x->request;
	const char *named = text_after(r->raw_path, BY_DATASET), *path = named ? named : r->raw_path + 1;
	const char *type = request_header(r, "content-type");
	struct hub_exchange *h = x->hub = mem_calloc(1, sizeof *h + strlen(path) + 1);

	if (!h)
		return exchange_error(x, -ENOMEM);
	enum s3_code code = identity_authenticate_plain(x);
	if (code)
		return code == S3_AccessDenied
			       ? S3_FAIL(&x->err, code,
					 "Set HF_TOKEN to ACCESS_KEY_ID:SECRET_ACCESS_KEY of a key of this gateway.")
			       : code;
	char *rest = memcpy(h->path, path, strlen(path) + 1);
	const char *dataset = named ? strsep(&rest, "/") : NULL;
	bool is_form = strcmp(r->method, "POST") == 0 && type && strcasestr(type, "x-www-form-urlencoded");
	if (!rest || !hub_url_parse(rest, &h->url) ||
	    !(h->url.call == HUB_PATHS_INFO ? is_form : request_is_read(r) && x->begun))
		return S3_FAIL(
			&x->err, S3_NotImplemented,
			"Of the Hub's API, Larder serves only a repository's info, tree, paths-info and resolve.");
	(void)snprintf(x->operation, sizeof x->operation, "%s", operations[h->url.call]);
	return dataset ? bucket_open(x, dataset, "", &x->bucket) : open_by_pattern(x);
}

enum MHD_Result hub_continue(struct exchange *x, const char *body, size_t len)
{
	if (len > FORM_BYTES_MAX - x->hub->form.len)
		return respond_error(x, S3_FAIL(&x->err, S3_MaxMessageLengthExceeded,
						"The body is longer than 256 KiB; ask for fewer paths."));
	if (len) {
		markup_bytes(&x->hub->form, body, len);
		return MHD_YES;
	}
	x->holds_response = false;
	return x->hub->key ? download_start(x) : exchange_defer(x, look_up);
}

void hub_release(struct exchange *x)
{
	if (!x->hub)
		return;
	(void)mem_free(x->hub->key);
	(void)mem_free(x->hub->form.text);
	x->hub = mem_free(x->hub);
}
