#include "bench/origin/writes.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/text.h"
#include "common/source/web/xml_fields.h"

#define UPLOADS        ".uploads"
#define METADATA_XATTR "user.headers"
#define MARKER_XATTR   "user.marker"

enum { PART_MIN = 5 << 20, XML_MAX = 4 << 20, PATH_SIZE = 320 };

/* Makes a condition and its change one step. */
static pthread_mutex_t commit_lock = PTHREAD_MUTEX_INITIALIZER;

struct change {
	struct store *store;
	const struct request *q;
	int fd, root_fd;
	const char *temp_name;
	bool ignore_conditions;
	char upload[32], part[16], etag[STORE_ETAG_SIZE + 2];
	bool after_small_part;
	struct write_reply reply;
};

static int refuse(struct change *c, int status, const char *code)
{
	c->reply.status = status;
	c->reply.error = code;
	return -EINVAL;
}

static int refuse_errno(struct change *c, int rc)
{
	return rc == -ENOTDIR  ? refuse(c, 409, "ObjectParentIsFile")
	       : rc == -EISDIR ? refuse(c, 409, "ExistingObjectIsDirectory")
	       : rc == -ENOSPC ? refuse(c, 507, "InsufficientStorage")
			       : refuse(c, 403, "AccessDenied");
}

/* A parameter without a value, with or without its "=". */
static bool has_uploads_flag(const struct request *q)
{
	return request_param(q, "uploads", (char[2]){0}, 2) || text_after(q->query, "uploads");
}

bool writes_wanted(const struct request *q)
{
	return strcmp(q->method, "PUT") == 0 || strcmp(q->method, "POST") == 0 ||
	       strcmp(q->method, "DELETE") == 0 || has_uploads_flag(q);
}

void writes_metadata(int fd, char ret[WRITES_METADATA_SIZE])
{
	ssize_t len = fd < 0 ? 0 : fgetxattr(fd, METADATA_XATTR, ret, WRITES_METADATA_SIZE - 1);

	ret[MAX(len, 0)] = '\0';
}

static void keep_metadata(const struct change *c)
{
	char text[WRITES_METADATA_SIZE];
	size_t len = 0;

	for (size_t i = 0; i < c->q->header_count && len < sizeof text; i++) {
		const char *name = c->q->headers[i].name;
		if (text_after(name, "x-amz-meta-") || strcmp(name, "content-type") == 0 ||
		    strcmp(name, "cache-control") == 0 || strcmp(name, "content-language") == 0 ||
		    strcmp(name, "content-disposition") == 0)
			len += (size_t)snprintf(text + len, sizeof text - len, "%s: %s\r\n", name,
						c->q->headers[i].value);
	}
	if (len && len < sizeof text)
		(void)fsetxattr(c->fd, METADATA_XATTR, text, len, 0);
}

/* A descriptor, or a negative number if there is no such file. */
static int open_object(const struct change *c, const char *path, struct store_object *ret)
{
	return store_open(c->store, path, ret) == 0 ? ret->fd : -1;
}

static bool same_etag(const char *given, const char *etag)
{
	const char *rest = text_after(given + (*given == '"'), etag);

	return rest && (!*rest || *rest == '"');
}

static int check_conditions(struct change *c)
{
	const char *match = request_header(c->q, "if-match"), *absent = request_header(c->q, "if-none-match");
	struct store_object o;

	if (c->ignore_conditions || (!match && !absent))
		return 0;
	CLEANUP(fd_close) int fd = open_object(c, c->q->path, &o);
	if (fd < 0)
		return match ? refuse(c, 404, "NoSuchKey") : 0;
	return absent || !same_etag(match, o.etag) ? refuse(c, 412, "PreconditionFailed") : 0;
}

/* Moves the temporary file to @path, and answers with its ETag: in the XML element @root, if there is one. */
static int commit(struct change *c, const char *path, const char *root)
{
	LOCK_GUARD(&commit_lock);
	const char *crc = request_header(c->q, "x-amz-checksum-crc32c");
	struct timespec now;
	struct store_object o = {0};

	if (check_conditions(c))
		return -EINVAL;
	/* ETags come from inode and mtime, and the kernel's own time stamps are coarse. */
	(void)clock_gettime(CLOCK_REALTIME, &now);
	(void)futimens(c->fd, (struct timespec[]){now, now});
	int rc = store_put(c->store, c->temp_name, path);
	if (rc)
		return refuse_errno(c, rc);
	CLEANUP(fd_close) int fd = open_object(c, path, &o);
	if (path[strlen(path) - 1] == '/') {
		char metadata[WRITES_METADATA_SIZE];
		writes_metadata(c->fd, metadata);
		(void)fsetxattr(fd, MARKER_XATTR, "1", 1, 0);
		(void)fsetxattr(fd, METADATA_XATTR, metadata, strlen(metadata), 0);
	}
	if (root)
		c->reply.body = mem_printf("<%s><ETag>&quot;%s&quot;</ETag></%s>", root, o.etag, root);
	else if (crc) /* unverified, so that a benchmark measures the client alone */
		(void)snprintf(c->reply.headers, sizeof c->reply.headers,
			       "ETag: \"%s\"\r\nx-amz-checksum-crc32c: %.8s\r\n", o.etag, crc);
	else
		(void)snprintf(c->reply.headers, sizeof c->reply.headers, "ETag: \"%s\"\r\n", o.etag);
	return 0;
}

static int append(struct change *c, int from, off_t at, off_t end)
{
	while (at < end)
		if (copy_file_range(from, &at, c->fd, NULL, (size_t)(end - at), 0) <= 0)
			return refuse_errno(c, -errno);
	return 0;
}

static int fill_from_source(struct change *c, const char *source)
{
	const char *match = request_header(c->q, "x-amz-copy-source-if-match"),
		   *range = request_header(c->q, "x-amz-copy-source-range");
	char path[3 * STORE_KEY_MAX];
	struct store_object o;

	(void)snprintf(path, sizeof path, "%s", source + (*source == '/'));
	path[percent_decode(path, strlen(path))] = '\0';
	CLEANUP(fd_close) int fd = open_object(c, path, &o);
	if (fd < 0)
		return refuse(c, 404, "NoSuchKey");
	if (match && !same_etag(match, o.etag))
		return refuse(c, 412, "PreconditionFailed");
	long long first = 0, last = (long long)o.size - 1;
	if (range && (sscanf(range, "bytes=%lld-%lld", &first, &last) != 2 || last >= (long long)o.size))
		return refuse(c, 400, "InvalidArgument");
	c->reply.copied_bytes = (uint64_t)(last + 1 - first);
	return append(c, fd, first, last + 1);
}

static int put(struct change *c, const char *path, const char *copy_root)
{
	const char *source = request_header(c->q, "x-amz-copy-source");

	keep_metadata(c);
	return source && fill_from_source(c, source) ? -EINVAL : commit(c, path, source ? copy_root : NULL);
}

static int delete_object(struct change *c)
{
	LOCK_GUARD(&commit_lock);
	char path[STORE_KEY_MAX + 1];

	if (check_conditions(c))
		return -EINVAL;
	(void)!store_delete(c->store, c->q->path);
	(void)snprintf(path, sizeof path, "%s", c->q->path);
	for (char *slash; (slash = strrchr(path, '/')) != strchr(path, '/'); *slash = '\0') {
		struct store_object o;
		slash[1] = '\0';
		CLEANUP(fd_close) int fd = open_object(c, path, &o);
		if (strcmp(path, c->q->path) == 0)
			(void)fremovexattr(fd, MARKER_XATTR);
		if (fd < 0 || fgetxattr(fd, MARKER_XATTR, NULL, 0) > 0 ||
		    unlinkat(c->root_fd, path, AT_REMOVEDIR) < 0)
			break;
	}
	c->reply.status = 204;
	return 0;
}

/* ---- multipart uploads: the file "key" holds the object's path and metadata, the others are parts ---- */

static const char *upload_path(const char *id, const char *name, char ret[PATH_SIZE])
{
	(void)snprintf(ret, PATH_SIZE, UPLOADS "/%s/%s", id, name);
	return ret;
}

static DIR *open_directory(const struct change *c, const char *path)
{
	int fd = openat(c->root_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	return fd < 0 ? NULL : fdopendir(fd);
}

static int begin_upload(struct change *c)
{
	const char *id = c->temp_name + 1;
	char path[PATH_SIZE];
	int rc = fd_write_full(c->fd, c->q->path, strlen(c->q->path));

	c->reply.body = mem_printf(
		"<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id);
	return rc ? refuse_errno(c, rc) : put(c, upload_path(id, "key", path), NULL);
}

static int drop_upload(const struct change *c)
{
	char path[PATH_SIZE];
	DIR *d = open_directory(c, upload_path(c->upload, "", path));

	if (!d)
		return 0;
	for (const struct dirent *e; (e = readdir(d));)
		(void)unlinkat(dirfd(d), e->d_name, 0);
	(void)closedir(d);
	(void)unlinkat(c->root_fd, path, AT_REMOVEDIR);
	return 0;
}

static int append_part(void *ctx, const char *name, const char *text)
{
	struct change *c = ctx;
	char path[PATH_SIZE];
	struct store_object o;

	if (strcmp(name, "PartNumber") == 0)
		(void)snprintf(c->part, sizeof c->part, "%s", text);
	if (strcmp(name, "ETag") == 0)
		(void)snprintf(c->etag, sizeof c->etag, "%s", text);
	if (strcmp(name, "Part") != 0)
		return 0;
	CLEANUP(fd_close) int fd = open_object(c, upload_path(c->upload, c->part, path), &o);
	if (fd < 0 || !same_etag(c->etag, o.etag))
		return refuse(c, 400, "InvalidPart");
	if (c->after_small_part)
		return refuse(c, 400, "EntityTooSmall");
	c->after_small_part = o.size < PART_MIN;
	return append(c, fd, 0, (off_t)o.size);
}

static int complete_upload(struct change *c, int key_fd)
{
	CLEANUP(free_str) char *xml = NULL;
	char metadata[WRITES_METADATA_SIZE];
	size_t len;

	if (fd_read_file(c->root_fd, c->temp_name, XML_MAX, &xml, &len) || ftruncate(c->fd, 0) ||
	    lseek(c->fd, 0, SEEK_SET) || xml_fields(xml, append_part, c))
		return c->reply.error ? -EINVAL : refuse(c, 400, "MalformedXML");
	writes_metadata(key_fd, metadata);
	(void)fsetxattr(c->fd, METADATA_XATTR, metadata, strlen(metadata), 0);
	return commit(c, c->q->path, "CompleteMultipartUploadResult") ? -EINVAL : drop_upload(c);
}

static int continue_upload(struct change *c)
{
	char path[PATH_SIZE];
	struct store_object o;
	CLEANUP(fd_close) int fd = open_object(c, upload_path(c->upload, "key", path), &o);

	if (fd < 0)
		return refuse(c, 404, "NoSuchUpload");
	if (strcmp(c->q->method, "POST") == 0)
		return complete_upload(c, fd);
	if (request_param(c->q, "partNumber", c->part, sizeof c->part))
		return put(c, upload_path(c->upload, c->part, path), "CopyPartResult");
	c->reply.status = 204;
	return drop_upload(c);
}

static void list_upload(const struct change *c, const char *id, const char *prefix)
{
	char path[PATH_SIZE], when[32];
	CLEANUP(free_str) char *object = NULL;
	struct store_object o;
	struct tm tm;
	size_t len, bucket_len = strcspn(c->q->path, "/");
	CLEANUP(fd_close) int fd = open_object(c, upload_path(id, "key", path), &o);

	if (fd < 0 || fd_read_all(fd, STORE_KEY_MAX, &object, &len) ||
	    strncmp(object, c->q->path, bucket_len) != 0 || object[bucket_len] != '/' ||
	    !text_after(object + bucket_len + 1, prefix))
		return;
	(void)strftime(when, sizeof when, "%Y-%m-%dT%H:%M:%S.000Z",
		       gmtime_r(&(time_t){o.mtime_ns / NS_PER_S}, &tm));
	(void)dprintf(
		c->fd,
		"<Upload><Key><![CDATA[%s]]></Key><UploadId>%s</UploadId><Initiated>%s</Initiated></Upload>",
		object + bucket_len + 1, id, when);
}

static int list_uploads(struct change *c)
{
	char prefix[STORE_KEY_MAX] = "";
	DIR *d = open_directory(c, UPLOADS);
	size_t len;

	(void)request_param(c->q, "prefix", prefix, sizeof prefix);
	(void)dprintf(c->fd, "<ListMultipartUploadsResult><IsTruncated>false</IsTruncated>");
	for (const struct dirent *e; d && (e = readdir(d));)
		list_upload(c, e->d_name, prefix);
	if (d)
		(void)closedir(d);
	(void)dprintf(c->fd, "</ListMultipartUploadsResult>");
	return fd_read_file(c->root_fd, c->temp_name, XML_MAX, &c->reply.body, &len);
}

struct write_reply writes_serve(struct store *store, const struct request *q, int temp_fd,
				const char *temp_name, bool ignore_conditions)
{
	struct change c = {.store = store,
			   .q = q,
			   .fd = temp_fd,
			   .root_fd = store_root(store),
			   .temp_name = temp_name,
			   .ignore_conditions = ignore_conditions,
			   .reply.status = 200};

	if (has_uploads_flag(q))
		(void)(strcmp(q->method, "POST") == 0 ? begin_upload(&c) : list_uploads(&c));
	else if (request_param(q, "uploadId", c.upload, sizeof c.upload))
		(void)continue_upload(&c);
	else if (strcmp(q->method, "PUT") == 0 && *q->path)
		(void)put(&c, q->path, "CopyObjectResult");
	else if (strcmp(q->method, "DELETE") == 0)
		(void)delete_object(&c);
	else
		(void)refuse(&c, 405, "MethodNotAllowed");
	return c.reply;
}
