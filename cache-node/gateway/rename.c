/*
 * RenameObject, of a file or a directory within one dataset.
 */
#include "cache-node/tree/rename.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/namespace/paths.h"

#define TOKEN_MAX     64
#define S3_KEY_MAX    1024
#define SOURCE_HEADER "x-amz-rename-source"
#define MODE_HEADER   "x-larder-rename-mode"

/* The headers of the target's conditions. Those of the source have a prefix. */
enum { IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE, CONDITIONS };
static const char *const target_headers[CONDITIONS] = {"if-match", "if-none-match", "if-modified-since",
						       "if-unmodified-since"};
static const char *const source_headers[CONDITIONS] = {
	SOURCE_HEADER "-if-match", SOURCE_HEADER "-if-none-match", SOURCE_HEADER "-if-modified-since",
	SOURCE_HEADER "-if-unmodified-since"};

struct renaming {
	struct request source; /* only its key counts */
	char *scratch;         /* owned */
	const char *
		as_given; /* a source with two readings, of which a repetition may find the other; else NULL */
	struct s3_bucket bucket;
	const char *of_source[CONDITIONS], *of_target[CONDITIONS]; /* NULL: there is no such condition */
	struct tree_rename change;
};

/* ---- the request ---- */

/* Whether @key, without the bucket, is what the request would rename. False also if the access key may not see it. */
static enum s3_code find_source(struct exchange *x, const char *key, bool *ret)
{
	struct s3_bucket b = {0};
	struct tree_entry found = {0};
	char path[TREE_KEY_BYTES];
	bool wants_directory = path_ends_with(key, "/");
	int r = -ENOENT;

	if (!bucket_open(x, x->request.bucket, key, &b) && b.key && strlen(b.key) <= S3_KEY_MAX &&
	    tree_can_hold_key(b.key, strlen(b.key) - (*b.key && wants_directory))) {
		(void)snprintf(path, sizeof path, "%.*s", (int)strlen(b.key) - wants_directory, b.key);
		r = tree_stat(b.tree, path, &found, NULL);
	}
	x->err = (struct err){0};
	*ret = !r && (found.a.e.type == VFS_DIR ? wants_directory || request_header(&x->request, MODE_HEADER)
						: !wants_directory);
	tree_entry_done(&found);
	bucket_release(x->gateway, &b);
	return r == -ENOENT || r == -ENOTDIR || r == -ENAMETOOLONG ? S3_OK : store_error(x, r);
}

/* Amazon's examples give the source as KEY, and as BUCKET/KEY with or without a leading slash. Without that slash, a key that
 * begins with the bucket's name has two readings. */
static enum s3_code strip_bucket(struct exchange *x, struct renaming *m, bool has_slash)
{
	const char *rest = text_after(m->source.key, x->request.bucket);
	bool is_key = false, is_with_bucket = true;

	if (!rest || *rest++ != '/')
		return S3_OK;
	m->as_given = has_slash ? NULL : m->source.key;
	enum s3_code code = has_slash ? S3_OK : find_source(x, m->source.key, &is_key);
	if (!code && is_key && *rest)
		code = find_source(x, rest, &is_with_bucket);
	if (!code && is_key && *rest && is_with_bucket)
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       SOURCE_HEADER
			       " names one object as KEY and another as BUCKET/KEY; send /BUCKET/KEY.");
	if (!is_key)
		m->source.key = rest;
	return code;
}

static enum s3_code parse_source(struct exchange *x, struct renaming *m)
{
	const char *name = request_header(&x->request, SOURCE_HEADER);
	bool has_slash = name && *name == '/';
	CLEANUP(free_str) char *target = mem_printf("/b/%s", name ? name + has_slash : "");

	m->scratch = target ? mem_alloc(2 * strlen(target) + 2) : NULL;
	if (!m->scratch)
		return exchange_error(x, -ENOMEM);
	bool is_valid = !strchr(target, '?') && !request_parse(&m->source, target, NULL, m->scratch, &x->err);
	enum s3_code code = is_valid ? strip_bucket(x, m, has_slash) : S3_OK;
	if (code)
		return code;
	if (!is_valid || !m->source.key[0])
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       SOURCE_HEADER
			       " must be KEY or BUCKET/KEY, URL-encoded, in the target's bucket.");
	if (path_ends_with(m->source.key, "/") != path_ends_with(x->request.key, "/"))
		return S3_FAIL(
			&x->err, S3_InvalidArgument,
			"Both keys must end in a slash to rename a directory, or neither to rename an object.");
	return S3_OK;
}

/* Returns how many there are, or -1 if a date is malformed. */
static int read_conditions(const struct request *r, const char *const headers[CONDITIONS],
			   const char *ret[CONDITIONS])
{
	int count = 0;

	for (size_t i = 0; i < CONDITIONS; i++) {
		ret[i] = request_header(r, headers[i]);
		if (ret[i] && i >= IF_MODIFIED_SINCE && request_date(ret[i]) < 0)
			return -1;
		count += ret[i] != NULL;
	}
	return count;
}

static bool all_hold(const char *const conditions[CONDITIONS], const struct tree_attr *a)
{
	struct object_facts facts;

	if (!a)
		return !conditions[IF_MATCH] && !conditions[IF_MODIFIED_SINCE];
	object_facts_of(a, &facts);
	return (!conditions[IF_MATCH] || request_lists_etag(conditions[IF_MATCH], facts.etag)) &&
	       (!conditions[IF_NONE_MATCH] || !request_lists_etag(conditions[IF_NONE_MATCH], facts.etag)) &&
	       (!conditions[IF_MODIFIED_SINCE] ||
		facts.mtime_s > request_date(conditions[IF_MODIFIED_SINCE])) &&
	       (!conditions[IF_UNMODIFIED_SINCE] ||
		facts.mtime_s <= request_date(conditions[IF_UNMODIFIED_SINCE]));
}

static bool source_passes(void *renaming, const struct tree_attr *a)
{
	return all_hold(((const struct renaming *)renaming)->of_source, a);
}

static bool target_passes(void *renaming, const struct tree_attr *a)
{
	return all_hold(((const struct renaming *)renaming)->of_target, a);
}

static enum s3_code parse_options(struct exchange *x, struct renaming *m)
{
	const char *mode = request_header(&x->request, MODE_HEADER);
	int on_source = read_conditions(&x->request, source_headers, m->of_source);
	int on_target = read_conditions(&x->request, target_headers, m->of_target);
	const char *none_match = m->of_target[IF_NONE_MATCH];

	if (on_source < 0 || on_target < 0)
		return S3_FAIL(&x->err, S3_InvalidArgument, "The time of a condition must be an HTTP date.");
	if (mode && strcmp(mode, "filesystem") != 0)
		return S3_FAIL(&x->err, S3_InvalidArgument, MODE_HEADER " must be filesystem.");
	if (x->mutation->payload.length)
		return S3_FAIL(&x->err, S3_InvalidRequest, "RenameObject takes no body.");
	m->change.as_file_system = mode != NULL;
	m->change.if_absent =
		none_match && (strcmp(none_match, "*") == 0 || strcmp(none_match, "\"*\"") == 0);
	m->change.source_passes = on_source ? source_passes : NULL;
	m->change.target_passes = on_target > (int)m->change.if_absent ? target_passes : NULL;
	m->change.ctx = m;
	if (path_ends_with(x->request.key, "/") && (m->change.source_passes || m->change.target_passes))
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "The only condition for a directory is If-None-Match: *.");
	return S3_OK;
}

static struct hash_part part_of(const char *text)
{
	return (struct hash_part){text ? text : "", text ? strlen(text) + 1 : 1};
}

static uint64_t number_of(const struct hash_part *parts, size_t count)
{
	const struct hash256 hash = hash256_of_parts(parts, count);

	return MAX(get_le64(hash.bytes), UINT64_C(1));
}

/* A token is not tied to the access key, since temporary keys may be renewed between two attempts. */
static enum s3_code parse_token(struct exchange *x, struct renaming *m)
{
	const char *token = request_header(&x->request, "x-amz-client-token");
	struct hash_part parts[3 + 2 * CONDITIONS] = {part_of(m->as_given ? m->as_given : m->change.from),
						      part_of(m->change.to),
						      part_of(request_header(&x->request, MODE_HEADER))};
	size_t len = 0;

	if (!token)
		return S3_OK;
	while (token[len] > ' ' && token[len] <= '~')
		len++;
	if (!len || len > TOKEN_MAX || token[len])
		return S3_FAIL(
			&x->err, S3_InvalidArgument,
			"x-amz-client-token must have 1 to %d printable ASCII characters, without spaces.",
			TOKEN_MAX);
	for (size_t i = 0; i < CONDITIONS; i++) {
		parts[3 + 2 * i] = part_of(m->of_source[i]);
		parts[4 + 2 * i] = part_of(m->of_target[i]);
	}
	m->change.token = number_of(&(struct hash_part){token, len}, 1);
	m->change.fingerprint = number_of(parts, LENGTH(parts));
	return S3_OK;
}

/* ---- the two keys ---- */

static bool contains(const char *directory, const char *prefix)
{
	const char *rest = text_after(prefix, directory);

	return rest && (path_ends_with(directory, "/") || *rest == '/');
}

/* The keys of a dataset below one of the two would not move with the others. */
static enum s3_code check_nested_datasets(struct exchange *x, const struct renaming *m)
{
	struct routes routes = {0};

	enum s3_code code = x->bucket.is_shared ? bucket_routes(x, x->request.bucket, &routes) : S3_OK;
	for (size_t i = 0; !code && i < routes.count; i++)
		if (contains(m->source.key, routes.items[i].prefix) ||
		    contains(x->request.key, routes.items[i].prefix))
			code = S3_FAIL(
				&x->err, S3_CrossDatasetRename,
				"The directory contains the prefix of Dataset %s; copy and delete its objects.",
				routes.items[i].dataset);
	routes_done(&routes);
	return code;
}

static enum s3_code check_key(struct exchange *x, const char *requested, const char *key)
{
	if (strlen(requested) > S3_KEY_MAX)
		return exchange_error(x, -ENAMETOOLONG);
	return exchange_error(x,
			      tree_can_hold_key(key, strlen(key) - path_ends_with(key, "/")) ? 0 : -EINVAL);
}

static enum s3_code open_source(struct exchange *x, struct renaming *m)
{
	enum s3_code code = bucket_open(x, x->request.bucket, m->source.key, &m->bucket);

	if (code)
		return code;
	if (m->bucket.dataset != x->bucket.dataset || !m->bucket.key)
		return S3_FAIL(&x->err, S3_CrossDatasetRename,
			       "The source does not lie inside Dataset %s; copy and delete it.",
			       node_dataset_name(x->bucket.dataset));
	m->change.from = m->bucket.key;
	m->change.to = x->bucket.key;
	code = bucket_authorize_write(x, &m->bucket, m->change.from);
	if (!code)
		code = check_key(x, m->source.key, m->change.from);
	if (!code)
		code = check_key(x, x->request.key, m->change.to);
	return code ? code : check_nested_datasets(x, m);
}

static enum s3_code rename_error(struct exchange *x, int error)
{
	switch (-error) {
	case EBADE:
		return S3_FAIL(&x->err, S3_IdempotencyParameterMismatch,
			       "This client token was used for a rename with other parameters.");
	case EBADR:
		return S3_FAIL(&x->err, S3_AccessDenied,
			       "The directory of a claim cannot be renamed or replaced.");
	case ETXTBSY:
		return S3_FAIL(&x->err, S3_ConditionalRequestConflict,
			       "A program on a mount is rewriting the source; try again.");
	case EMLINK:
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       "The keys are hard links of one file; delete the source instead.");
	case ENOTEMPTY:
		return S3_FAIL(&x->err, S3_DirectoryNotEmpty, "The target is a directory that is not empty.");
	case EINVAL:
		return S3_FAIL(
			&x->err, S3_InvalidArgument,
			"A directory cannot be moved into itself, and no key can have a reserved name.");
	case EXDEV:
		return S3_FAIL(&x->err, S3_CrossDatasetRename,
			       "This directory cannot be renamed in one step; copy and delete its objects.");
	default:
		return store_error(x, error);
	}
}

enum s3_code rename_object(struct exchange *x)
{
	struct renaming m = {.source = {.method = "GET", .key = ""}};

	enum s3_code code = parse_source(x, &m);
	if (!code)
		code = parse_options(x, &m);
	if (!code)
		code = open_source(x, &m);
	if (!code)
		code = parse_token(x, &m);
	if (!code)
		code = rename_error(x, tree_rename(x->bucket.tree, &m.change, &x->err));
	if (!code)
		(void)respond_empty(x, 200);
	bucket_release(x->gateway, &m.bucket);
	(void)mem_free(m.scratch);
	return code;
}
