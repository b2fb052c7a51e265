/*
 * HDFS by WebHDFS.
 *
 * WebHDFS has no conditional read. Each read checks the status of the listed inode and then opens that inode, which a rename or an
 * overwrite cannot redirect. If the inode is not the listed file (in a snapshot, behind a router), the path is checked and opened.
 */
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/http/call.h"
#include "common/source/hdfs/hdfs.h"
#include "common/source/hdfs/kerberos.h"
#include "common/source/rest/rest.h"
#include "common/source/web/http_url.h"
#include "common/source/write/driver.h"

/* A NameNode keeps a delegation token for a day unless configured otherwise; a rejected one is replaced at once. */
#define TOKEN_LIFE_NS (6 * 3600 * NS_PER_S)

enum { LOGIN_MS = 10000 };
enum step { CHECK_INODE, OPEN_INODE, CHECK_PATH, OPEN_PATH };

struct hdfs_source {
	struct rest_source rest;
	size_t active; /* offset of the current NameNode in the origin */
};

static struct hdfs_source *hdfs_of(struct web_source *web)
{
	return CONTAINER_OF(rest_of(web), struct hdfs_source, rest);
}

/* ---- NameNodes ---- */

/* 0 after the last one. */
static size_t next_name_node(const struct web_source *web, size_t at)
{
	at += strcspn(web->origin + at, " ");
	return web->origin[at] ? at + 1 : 0;
}

static char *name_node_url(const struct web_source *web, size_t at, const char *path, const char *query)
{
	const char *node = web->origin + at;

	return path && query
		       ? mem_printf("%.*s/webhdfs/v1%s?op=%s", (int)strcspn(node, " "), node, path, query)
		       : NULL;
}

char *hdfs_url(struct web_source *web, const char *path, const char *query)
{
	return name_node_url(web, hdfs_of(web)->active, path, query);
}

static void fail_over(struct web_fetch *f)
{
	struct hdfs_source *s = hdfs_of(f->source);
	const char *node = f->source->origin + s->active;
	size_t len = strcspn(node, " ");

	if (f->url && strncmp(f->url, node, len) == 0 && f->url[len] == '/')
		s->active = next_name_node(f->source, s->active);
}

/* ---- listing ---- */

static char *page_url(struct rest_source *s, const struct rest_query *q)
{
	CLEANUP(free_str) char *path = http_url_below("", q->prefix, "");
	CLEANUP(free_str)
	char *query =
		http_url_below(*q->token ? "LISTSTATUS_BATCH&startAfter=" : "LISTSTATUS_BATCH", q->token, "");

	return hdfs_url(&s->web, path, query);
}

/* The validator is the text "INODE MTIME". */
bool hdfs_parse_status(const cJSON *status, struct source_entry *e)
{
	uint64_t inode, mtime_ms;

	*e = (struct source_entry){.type = json_is(status, "type", "FILE")        ? SOURCE_TYPE_FILE
					   : json_is(status, "type", "DIRECTORY") ? SOURCE_TYPE_DIR
										  : SOURCE_TYPE_SYMLINK};
	if (!rest_json_count(status, "length", &e->size) ||
	    !rest_json_count(status, "modificationTime", &mtime_ms))
		return false;
	if (!rest_json_count(status, "fileId", &inode))
		inode = 0;
	e->mtime_ns = mtime_ms < INT64_MAX / NS_PER_MS ? (int64_t)mtime_ms * NS_PER_MS : 0;
	e->validator.kind = VALIDATOR_WEAK;
	e->validator.len = (uint8_t)snprintf((char *)e->validator.bytes, sizeof e->validator.bytes,
					     "%" PRIu64 " %" PRIu64, inode, mtime_ms);
	return true;
}

int hdfs_page_parse(struct rest_page *page, struct err *err)
{
	CLEANUP(json_free) cJSON *json = cJSON_Parse(page->text);
	const cJSON *items = json_at(json, "DirectoryListing.partialListing.FileStatuses.FileStatus");
	const char *name = "";
	uint64_t remaining;

	if (!cJSON_IsArray(items) ||
	    !rest_json_count(json, "DirectoryListing.remainingEntries", &remaining) ||
	    (remaining && !json_first(items)))
		return err_set(err, -ERR_CORRUPT, "the response is not a WebHDFS directory listing");
	json_for_each (item, items) {
		struct source_entry e;
		name = json_text(item, "pathSuffix");
		if (!hdfs_parse_status(item, &e) || strchr(name, '/') || strcmp(name, ".") == 0 ||
		    strcmp(name, "..") == 0)
			return err_set(err, -ERR_CORRUPT,
				       "an entry has no valid name, length or modification time");
		if (!*name)
			return err_set(err, -ENOTDIR,
				       "is a file; name its directory, and select it with include");
		int rc = rest_page_add(page, page->prefix, name, &e, err);
		if (rc)
			return rc;
	}
	return rest_page_continue(page, remaining ? name : "");
}

/* ---- reading ---- */

static char *inode_path(const struct validator *v)
{
	int digits = 0;

	while (digits < v->len && isdigit(v->bytes[digits]))
		digits++;
	return mem_printf("/.reserved/.inodes/%.*s", digits, (const char *)v->bytes);
}

static int read_request(struct web_op *op, struct web_fetch *f)
{
	const struct source_read_request *r = &op->want.read;
	char query[80] = "GETFILESTATUS";

	f->probing = f->step == CHECK_INODE || f->step == CHECK_PATH;
	if (f->redirect)
		return web_fetch_url(f, mem_strdup(f->redirect));
	if (!f->probing)
		(void)snprintf(query, sizeof query, "OPEN&offset=%" PRIu64 "&length=%" PRIu64,
			       r->offset + op->delivered, r->length - op->delivered);
	CLEANUP(free_str)
	char *path = f->step < CHECK_PATH ? inode_path(&r->validator) : rest_object_name(op, true);
	return web_fetch_url(f, hdfs_url(f->source, path, query));
}

static bool is_listed_file(const struct web_op *op, const struct web_fetch *f)
{
	CLEANUP(json_free)
	cJSON *json = cJSON_ParseWithLength((const char *)f->error_body, f->error_len);
	struct source_entry e;

	return hdfs_parse_status(json_at(json, "FileStatus"), &e) && e.size == op->want.read.object_size &&
	       validator_equal(&e.validator, &op->want.read.validator);
}

static int read_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	bool answered = web_fetch_succeeded(f);

	if (op->kind == WEB_CALL)
		return rest_refused(op, f, ret);
	if (answered && is_listed_file(op, f))
		return rest_next_step(f, f->step == CHECK_INODE ? OPEN_INODE : OPEN_PATH, ret);
	int rc = answered ? rest_changed(f) : rest_refused(op, f, ret);
	return f->step == CHECK_INODE && *ret == WEB_FAIL ? rest_next_step(f, CHECK_PATH, ret) : rc;
}

/* A DataNode sends the range with status 200 and no validator. A wrong Content-Length still fails the read. */
static int read_head(const struct web_op *op, struct web_fetch *f)
{
	struct response *head = &f->head;
	const struct source_read_request *r = &op->want.read;

	head->has_range = true;
	head->range_first = r->offset + op->delivered;
	head->range_last = r->offset + r->length - 1;
	head->validator = r->validator;
	return 0;
}

/* ---- credentials and errors ---- */

static bool is_at_name_node(const struct web_fetch *f)
{
	size_t at = 0;

	do {
		const char *node = f->source->origin + at;
		CLEANUP(free_str) char *url = mem_printf("%.*s/", (int)strcspn(node, " "), node);
		if (url && http_url_same_origin(f->url, url))
			return true;
	} while ((at = next_name_node(f->source, at)));
	return false;
}

/* The NameNode itself puts the credentials into a redirect. Knox redirects to itself, and wants the password again. */
static int sign(struct web_fetch *f)
{
	const char *token = f->credential->token, *user = rest_of(f->source)->setting[SOURCE_ACCOUNT];

	if (f->credential->username)
		return is_at_name_node(f) ? web_fetch_basic_auth(f) : 0;
	if (f->redirect || (!token && !*user))
		return 0;
	CLEANUP(text_wipe) char *value = http_url_escape(token ? token : user);
	return web_fetch_url(
		f, value ? mem_printf("%s&%s=%s", f->url, token ? "delegation" : "user.name", value) : NULL);
}

/* A standby that is asked to verify a token wraps its exception in another. */
static void parse_error(const char *body, size_t len, struct rest_error *ret)
{
	CLEANUP(json_free) cJSON *json = cJSON_ParseWithLength(body, len);
	const char *message = json_text(json, "RemoteException.message");
	const char *code = json_text(json, "RemoteException.exception");

	if (strstr(message, "StandbyException"))
		code = "StandbyException";
	else if (strstr(message, "(is not a directory)"))
		code = "ParentNotDirectoryException";
	else if (strstr(message, "dfs.namenode.xattrs.enabled"))
		code = "UnsupportedOperationException";
	rest_error_set(ret, code, message);
}

static int get_delegation_token(struct web_source *web, size_t at, const struct credential *given,
				struct credential **ret, struct err *err)
{
	CLEANUP(free_str) char *url = name_node_url(web, at, "/", "GETDELEGATIONTOKEN");
	CLEANUP(http_reply_free) struct http_reply *reply = mem_calloc(1, sizeof *reply);
	CLEANUP(text_wipe) char *header = NULL;
	struct rest_error e;

	if (!url || !reply)
		return -ENOMEM;
	int rc = kerberos_negotiate(given->store[STORE_KEY_PRINCIPAL], given->store[STORE_KEY_KEYTAB], url,
				    &header, err);
	const struct http_call call = {.method = "GET",
				       .url = url,
				       .header = header,
				       .ca_pem = given->ca_pem,
				       .time_ms = LOGIN_MS,
				       .guard = &web->guard};
	if (rc == 0)
		rc = http_call_run(&call, reply, err);
	if (rc)
		return rc;
	CLEANUP(json_free) cJSON *json = cJSON_Parse(reply->text);
	const struct source_credential found = {.token = json_text(json, "Token.urlString"),
						.ca_pem = given->ca_pem};
	if (*found.token)
		return credential_new(&found, ret);
	parse_error(reply->text, reply->len, &e);
	return err_set(
		err,
		reply->status >= 500 || strcmp(e.code, "StandbyException") == 0 ? -ERR_UNREACHABLE : -EACCES,
		"the NameNode issued no delegation token (HTTP %ld %s %s); check that it uses Kerberos",
		reply->status, e.code, e.message);
}

static int lookup(struct web_source *web, const struct credential *given, struct credential **ret,
		  int64_t *ret_expiry_ns, struct err *err)
{
	size_t at = 0;
	int rc;

	if (!given->store[STORE_KEY_KEYTAB])
		return credential_new(&(struct source_credential){.username = given->username,
								  .password = given->password,
								  .token = given->token,
								  .ca_pem = given->ca_pem},
				      ret);
	*ret_expiry_ns = clock_wall_ns() + TOKEN_LIFE_NS;
	do
		rc = get_delegation_token(web, at, given, ret, err);
	while (rc && (at = next_name_node(web, at)));
	return rc;
}

/* WebHDFS answers every IOException with status 403. */
static const struct rest_remedy remedies[] = {
	{"StandbyException", 0, REST_RETRY, "list all NameNodes in hdfs.nameNodes"},
	{"ObserverRetryOnActiveException", 0, REST_RETRY, "list all NameNodes in hdfs.nameNodes"},
	{"RetriableException", 0, REST_RETRY, "the NameNode is starting or busy"},
	{"SafeModeException", 0, REST_RETRY, "the NameNode is in safe mode"},
	{"BlockMissingException", 0, REST_RETRY, "check the DataNodes with hdfs fsck"},
	{"IOException", 0, REST_RETRY, "see the logs of the NameNode and DataNodes"},
	{"AccessControlException", 0, REST_DENIED,
	 "give hdfs.user or the principal read access, or exclude the path"},
	{"FileAlreadyExistsException", 0, REST_BY_STATUS, "the name is taken"},
	{"ParentNotDirectoryException", 0, REST_BY_STATUS, "a parent is a file"},
	{"PathIsNotEmptyDirectoryException", 0, REST_BY_STATUS, "the directory has entries"},
	{"DSQuotaExceededException", 0, REST_BY_STATUS, "raise the space quota"},
	{"NSQuotaExceededException", 0, REST_BY_STATUS, "raise the name quota"},
	{NULL, 401, REST_LOG_IN,
	 "set hdfs.user, or a Secret with a keytab (Kerberos) or a username and password (Knox)"},
	{NULL, 403, REST_LOG_IN, "check the keytab or token in the Secret"},
	{NULL, 404, REST_BY_STATUS, "check hdfs.path, and that hdfs.nameNodes has the HTTP port"},
	{0},
};

static const struct rest_kind hdfs = {
	.web = {.request = read_request,
		.sign = sign,
		.read_head = read_head,
		.refused = read_refused,
		.list = rest_list_start,
		.stop = rest_list_stop,
		.writes = &hdfs_writes,
		.done = rest_done,
		.range_in_url = true},
	.size = sizeof(struct hdfs_source),
	.layout = REST_DIRECTORIES,
	.page_url = page_url,
	.parse_page = hdfs_page_parse,
	.parse_error = parse_error,
	.remedies = remedies,
	.lookup = lookup,
};

int source_hdfs_new(struct source_loop *loop, const struct source_config *config, struct source **ret,
		    struct err *err)
{
	int rc = rest_source_new(&hdfs, "", loop, config, ret, err);

	if (rc)
		return rc;
	web_source_cast(*ret)->failed = fail_over;
	(*ret)->costly_requests =
		true; /* two calls to the NameNode, and a new connection and HDFS client on the DataNode */
	return 0;
}
