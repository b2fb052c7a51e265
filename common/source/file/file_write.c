/*
 * Writes to a file source: a temporary file beside the target, fsync, rename, fsync of the directory.
 *
 * Directories are opened beneath the root, and the last component of a key is never followed.
 *
 * The node's user cannot give a file away, so the owner and group of its own files are in extended attributes.
 */
#include <fcntl.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/file/file.h"
#include "common/source/posix_metadata.h"
#include "common/source/write/description.h"
#include "common/source/write/driver.h"

enum { BUFFER_BYTES = 256 << 10, XATTR_BYTES = 64 << 10 };

static int root_of(const struct write_job *job)
{
	return CONTAINER_OF(job->writer->source, struct file_source, base)->root_fd;
}

static const char *name_of(const char *key)
{
	const char *slash = strrchr(key, '/');

	return slash ? slash + 1 : key;
}

/* Translates 0 or -errno into a result of write.h. */
static int report(const struct write_job *job, int rc)
{
	if (rc == -EXDEV || rc == -ELOOP)
		return write_fail(job, -EACCES, "a symbolic link leads out of the source's directory");
	return rc ? write_fail(job, rc == -EDQUOT ? -ENOSPC : rc == -EPERM ? -EACCES : rc, err_text(rc)) : 0;
}

/* Some network file systems cannot sync a directory, and do not need to. The change was made, so no error is a refusal. */
static int sync_directory(int fd)
{
	return fsync(fd) < 0 && errno != EINVAL ? -EIO : 0;
}

/* Opens the directory named by the first @len bytes of the key. A descriptor or -errno. */
static int open_prefix(const struct write_job *job, size_t len)
{
	CLEANUP(free_str) char *path = mem_strndup(job->key, len);

	return path ? file_open(root_of(job), path, O_DIRECTORY, true) : -ENOMEM;
}

/* The same, creating what is missing. */
static int make_prefix(const struct write_job *job, size_t len)
{
	int fd = open_prefix(job, len);

	if (fd != -ENOENT)
		return fd;
	fd = open_prefix(job, 0);
	for (size_t at = 0; fd >= 0 && at < len; at++) {
		CLEANUP(fd_close) int parent = fd;
		CLEANUP(free_str) char *name = mem_strndup(job->key + at, strcspn(job->key + at, "/"));
		if (!name)
			return -ENOMEM;
		at += strlen(name);
		int rc = mkdirat(parent, name, 0777) == 0 ? sync_directory(parent) : -errno;
		fd = rc && rc != -EEXIST ? rc : open_prefix(job, at);
	}
	return fd;
}

static int head(struct write_job *job)
{
	CLEANUP(fd_close) int fd = file_open(root_of(job), job->key, O_PATH, false);
	struct source_entry e;
	struct stat st, opened;

	if (fd < 0 || fstat(fd, &st) < 0)
		return report(job, fd == -ENOTDIR ? -ENOENT : fd < 0 ? fd : -errno);
	if (!file_entry(&st, &e))
		return write_fail(job, -EACCES, "is not a file, directory or symbolic link");
	job->result = (struct source_object){.type = e.type, .size = e.size, .validator = e.validator};
	CLEANUP(fd_close) int file = S_ISREG(st.st_mode) ? file_open(root_of(job), job->key, 0, false) : -1;
	if (file >= 0 && fstat(file, &opened) == 0 && opened.st_ino == st.st_ino)
		(void)fgetxattr(file, WRITE_TAG_XATTR, job->result.tag, SOURCE_TAG_MAX);
	return 0;
}

/* ---- owners and times ---- */

#define UID_XATTR    "user.larder.uid"
#define GID_XATTR    "user.larder.gid"
#define XATTRS_XATTR "user.larder." POSIX_XATTRS_NAME

static void add_number(struct source_description *d, const char *name, uint32_t value)
{
	char text[16];

	(void)snprintf(text, sizeof text, "%u", value);
	description_add_metadata(d, name, text);
}

/* False if @fd, which may be -1, lacks it. */
static bool add_xattr(struct source_description *d, const char *name, int fd, const char *xattr)
{
	char value[2048];
	ssize_t len = fd < 0 ? -1 : fgetxattr(fd, xattr, value, sizeof value - 1);

	if (len <= 0)
		return false;
	value[len] = '\0';
	description_add_metadata(d, name, value);
	return true;
}

static int describe_rights(struct write_job *job, struct source_description *ret)
{
	CLEANUP(fd_close) int path = file_open(root_of(job), job->key, O_PATH, false);
	struct stat st;

	if (path < 0 || fstat(path, &st) < 0)
		return report(job, path == -ENOTDIR ? -ENOENT : path < 0 ? path : -errno);
	if (!S_ISREG(st.st_mode) && !S_ISDIR(st.st_mode))
		return report(job, -ENOENT);
	bool is_own = st.st_uid == geteuid();
	CLEANUP(fd_close) int fd = file_open(root_of(job), job->key, 0, false);

	if (is_own && (fd < 0 ? fd != -EACCES : fstat(fd, &st) < 0))
		return report(job, fd < 0 ? fd : -errno);
	add_number(ret, "mode", st.st_mode);
	if (!is_own)
		add_number(ret, "uid", st.st_uid);
	else
		(void)add_xattr(ret, "uid", fd, UID_XATTR);
	if (!is_own || (!add_xattr(ret, "gid", fd, GID_XATTR) && st.st_gid != getegid()))
		add_number(ret, "gid", st.st_gid);
	(void)add_xattr(ret, POSIX_XATTRS_NAME, fd, XATTRS_XATTR);
	return 0;
}

static struct posix_metadata posix_metadata_of(const struct source_attributes *a)
{
	struct posix_metadata m = {0};

	for (size_t i = 0; i < a->metadata_count; i++)
		posix_metadata_add(&m, a->metadata[i].name, a->metadata[i].value);
	return m;
}

/* Not every file system has extended attributes. */
static void record_number(int fd, const char *xattr, uint32_t value)
{
	char text[16];

	(void)fsetxattr(fd, xattr, text, (size_t)snprintf(text, sizeof text, "%u", value), 0);
}

static void record_metadata(int fd, const struct source_attributes *a)
{
	const struct posix_metadata m = posix_metadata_of(a);
	const char *xattrs = attributes_metadata(a, POSIX_XATTRS_NAME);

	if (m.fields & POSIX_UID)
		record_number(fd, UID_XATTR, m.uid);
	if (m.fields & POSIX_GID)
		record_number(fd, GID_XATTR, m.gid);
	if (xattrs && fsetxattr(fd, XATTRS_XATTR, xattrs, strlen(xattrs), 0) < 0)
		attributes_note_dropped(a, POSIX_XATTRS_NAME);
}

static void set_time(int fd, const struct source_attributes *a)
{
	const struct posix_metadata m = posix_metadata_of(a);
	int64_t ns = (m.mtime_ns % NS_PER_S + NS_PER_S) % NS_PER_S;

	if (m.fields & POSIX_MTIME)
		(void)futimens(
			fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, {(m.mtime_ns - ns) / NS_PER_S, ns}});
}

/* ---- uploads ---- */

/* Copies the user's extended attributes and the ACLs. An ACL that @to inherited from its directory is removed.
 * False if @from may have an ACL that @to lacks. */
static bool copy_xattrs(int from, int to)
{
	CLEANUP(mem_free) void *memory = mem_alloc(2 * XATTR_BYTES);
	char *names = memory;
	ssize_t len = names ? flistxattr(from, names, XATTR_BYTES) : -1;
	bool has_acl = len >= 0 || (names && errno == ENOTSUP);

	(void)fremovexattr(to, "system.posix_acl_access");
	for (ssize_t at = 0; at < len; at += (ssize_t)strlen(names + at) + 1) {
		const char *name = names + at;
		if (strcmp(name, WRITE_TAG_XATTR) == 0 ||
		    !(text_after(name, "user.") || text_after(name, "system.")))
			continue;
		ssize_t size = fgetxattr(from, name, names + XATTR_BYTES, XATTR_BYTES);
		if (size < 0 || fsetxattr(to, name, names + XATTR_BYTES, (size_t)size, 0) < 0)
			has_acl &= strcmp(name, "system.posix_acl_access") != 0;
	}
	return has_acl;
}

/* Opens the file or directory at @key, whose access rights are to be inherited. A descriptor, or -1 if there is none. */
static int open_model(const struct write_job *job, const char *key, mode_t type, struct stat *ret)
{
	CLEANUP(fd_close) int path = key ? file_open(root_of(job), key, O_PATH, false) : -1;

	if (path < 0 || fstat(path, ret) < 0 || (ret->st_mode & S_IFMT) != type)
		return -1;
	int fd = file_open(root_of(job), key, 0, false);
	return fd < 0 ? fd_take(&path) : fd;
}

/* As far as the file system and the node's user allow it. That user keeps the access that it needs. @model may be -1. */
static void set_access(int fd, int model, const struct stat *st, const struct source_attributes *a,
		       bool directory)
{
	const struct posix_metadata given = posix_metadata_of(a);
	mode_t mode = given.fields & POSIX_MODE ? given.mode : a->mode;
	mode_t needed = directory ? S_IRWXU : S_IRUSR, bits = directory ? 03777 : 0777;
	struct stat now;

	if (model >= 0) {
		bool has_acl = copy_xattrs(model, fd);
		mode = mode ? mode : st->st_mode;
		if (st->st_uid != geteuid()) {
			record_number(fd, UID_XATTR, st->st_uid);
			record_number(fd, GID_XATTR, st->st_gid);
		}
		/* The rights of the old group must not go to another, nor the mask of a lost ACL to the group. */
		if ((fchown(fd, st->st_uid, st->st_gid) < 0 && fchown(fd, (uid_t)-1, st->st_gid) < 0) ||
		    !has_acl)
			mode &= ~(mode_t)S_IRWXG | (mode & S_IRWXO) << 3;
	} else if (directory && fstat(fd, &now) == 0) {
		needed |= now.st_mode & S_ISGID;
	}
	record_metadata(fd, a);
	if (mode)
		(void)fchmod(fd, (mode & bits) | needed);
}

static int begin(struct write_job *job, struct source_upload *u)
{
	const struct source_attributes *a = &job->attributes;
	struct stat old;

	u->dir_fd = make_prefix(job, (size_t)(name_of(job->key) - job->key));
	if (u->dir_fd < 0)
		return report(job, u->dir_fd);
	CLEANUP(fd_close) int model = open_model(job, write_model_key(job), S_IFREG, &old);
	u->fd = openat(u->dir_fd, u->name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
		       model >= 0 || a->mode ? 0600 : 0666);
	if (u->fd < 0)
		return report(job, -errno);
	if (a->tag) /* not every file system has these */
		(void)fsetxattr(u->fd, WRITE_TAG_XATTR, a->tag, strlen(a->tag), 0);
	set_access(u->fd, model, &old, a, false);
	return 0;
}

static bool is_canceled(void *writer)
{
	return write_canceled(writer);
}

static int write_part(struct write_job *job, struct source_upload *u, uint64_t offset,
		      const struct source_body *body)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(body->size, (uint64_t)BUFFER_BYTES));
	int rc = u->fd < 0 ? -ESTALE : buffer ? 0 : -ENOMEM;

	for (uint64_t at = 0, len; rc == 0 && at < body->size; at += len) {
		len = source_rate_step(job->writer->source, RATE_UPLOAD,
				       MIN(body->size - at, (uint64_t)BUFFER_BYTES));
		(void)source_rate_wait(job->writer->source, RATE_UPLOAD, len, is_canceled,
				       (void *)(uintptr_t)job->writer);
		rc = write_canceled(job->writer) ? -ECANCELED : body->read(body->ctx, buffer, len, at);
		if (rc == 0)
			rc = fd_pwrite_full(u->fd, buffer, len, offset + at);
		/* Starts writeback early, so that the final fsync is short. */
		if (rc == 0 && (at + len) % SOURCE_PART_BYTES == 0)
			(void)sync_file_range(u->fd, (off_t)offset, (off_t)(at + len), SYNC_FILE_RANGE_WRITE);
	}
	return report(job, rc);
}

static int rename_into_place(const struct write_job *job, int from_fd, const char *from, int dir_fd)
{
	const char *name = name_of(job->key);
	bool exclusive = job->condition.kind == SOURCE_IF_ABSENT;

	if (renameat2(from_fd, from, dir_fd, name, exclusive ? RENAME_NOREPLACE : 0) == 0)
		return 0;
	if (errno != EINVAL || !exclusive)
		return -errno;
	/* NFS and many FUSE file systems lack the flag. The condition was checked just before. */
	return renameat(from_fd, from, dir_fd, name) < 0 ? -errno : 0;
}

static int publish(struct write_job *job, struct source_upload *u, uint64_t size)
{
	struct stat st;

	if (u->fd < 0)
		return write_fail(job, -ESTALE, "the upload failed earlier");
	int rc = ftruncate(u->fd, (off_t)size) < 0 || fsync(u->fd) < 0 ? -errno : 0;
	if (rc) {
		u->fd = fd_close(u->fd); /* a second fsync would succeed without the lost data */
		return report(job, rc);
	}
	rc = write_check_condition(job);
	if (rc)
		return rc;
	rc = rename_into_place(job, u->dir_fd, u->name, u->dir_fd);
	if (rc)
		return report(job, rc == -EEXIST ? -ERR_CONFLICT : rc == -ENOENT ? -ESTALE : rc);
	CLEANUP(fd_close) int fd = fd_take(&u->fd);
	set_time(fd, &job->attributes); /* a temporary file with an old time would pass for abandoned */
	if (fstat(fd, &st) < 0)         /* the rename changed its ctime */
		return report(job, -errno);
	job->result.validator = file_validator(&st);
	return report(job, sync_directory(u->dir_fd));
}

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	for (uint32_t i = count; i < u->part_count; i++)
		u->parts[i].sent = false; /* they are cut off */
	return publish(job, u, u->parts[count - 1].offset + u->parts[count - 1].size);
}

/* File systems with reflinks or server-side copies move no data for this. */
static int copy_part(struct write_job *job, struct source_upload *u, const struct source_original *from,
		     const struct planned_part *part)
{
	CLEANUP(fd_close) int fd = file_open(root_of(job), from->key, 0, false);
	off_t in = (off_t)part->from_offset, out = (off_t)part->offset, end = in + (off_t)part->size;

	while (in < end) {
		if (write_canceled(job->writer))
			return write_fail(job, -ECANCELED, NULL);
		if (fd < 0 || copy_file_range(fd, &in, u->fd, &out, (size_t)(end - in), 0) <= 0)
			return write_fail(job, -EOPNOTSUPP, "the file system cannot copy the range");
	}
	return 0;
}

static int read_original(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	int rc = fd_pread_full(*(int *)ctx, buffer, len, offset);

	return rc == -ENODATA ? -ESTALE : rc;
}

/* A copy onto itself only sets the attributes of the file @fd, which is the node's own. */
static int change_in_place(struct write_job *job, int fd, const struct stat *before,
			   const struct source_original *from)
{
	const struct source_attributes *a = &job->attributes;
	const struct validator now = file_validator(before);
	struct stat st;
	int rc = write_check_condition(job);

	if (rc || !validator_equal(&now, &from->validator))
		return rc ? rc : write_fail(job, -ESTALE, "the file to copy was changed");
	if (!(before->st_mode & S_IWUSR) && fchmod(fd, before->st_mode | S_IWUSR) < 0)
		return report(job, -errno);
	if (a->tag)
		(void)fsetxattr(fd, WRITE_TAG_XATTR, a->tag, strlen(a->tag), 0);
	record_metadata(fd, a);
	set_time(fd, a);
	if (fchmod(fd, (a->mode ? a->mode : before->st_mode) & 0777) < 0 || fsync(fd) < 0 ||
	    fstat(fd, &st) < 0)
		return report(job, -EIO);
	job->result.validator = file_validator(&st);
	return 0;
}

static int copy(struct write_job *job, const struct source_original *from)
{
	CLEANUP(fd_close) int fd = file_open(root_of(job), from->key, 0, false);
	CLEANUP(source_upload_free) struct source_upload *u = NULL;
	off_t copied = 0;
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0)
		return report(job, fd < 0 ? fd : -errno);
	if (strcmp(from->key, job->key) == 0 && st.st_uid == geteuid() && st.st_nlink == 1)
		return change_in_place(job, fd, &st, from);
	int rc = upload_begin(job, false, &u);
	if (rc)
		return rc;
	while ((uint64_t)copied < from->size && !write_canceled(job->writer) &&
	       copy_file_range(fd, &copied, u->fd, NULL, SOURCE_PART_BYTES, 0) > 0)
		;
	if ((uint64_t)copied < from->size)
		rc = write_part(job, u, 0, &(struct source_body){from->size, read_original, &fd});
	if (rc || fstat(fd, &st) < 0)
		return rc ? rc : report(job, -errno);
	const struct validator now = file_validator(&st);
	return validator_equal(&now, &from->validator)
		       ? publish(job, u, from->size)
		       : write_fail(job, -ESTALE, "the file to copy was changed");
}

/* ---- names ---- */

static bool links_to(int dir_fd, const char *name, const char *target)
{
	char found[SOURCE_KEY_MAX + 1];
	ssize_t len = readlinkat(dir_fd, name, found, sizeof found);

	return len == (ssize_t)strlen(target) && memcmp(found, target, (size_t)len) == 0;
}

static int place_link(struct write_job *job, int dir_fd, const char *target)
{
	char name[WRITE_NAME_SIZE];
	int rc = write_check_condition(job);

	if (rc)
		return rc;
	write_temporary_name(name);
	rc = symlinkat(target, dir_fd, name) < 0 ? -errno : rename_into_place(job, dir_fd, name, dir_fd);
	if (rc)
		(void)unlinkat(dir_fd, name, 0);
	return report(job, rc == -EEXIST ? -ERR_CONFLICT : rc);
}

static int make_link(struct write_job *job, const char *target)
{
	CLEANUP(fd_close) int dir = make_prefix(job, (size_t)(name_of(job->key) - job->key));

	if (dir < 0)
		return report(job, dir);
	int rc = links_to(dir, name_of(job->key), target) ? 0 : place_link(job, dir, target);
	if (rc == 0)
		rc = head(job);
	return rc ? rc : report(job, sync_directory(dir));
}

static bool is_same_file(int from_fd, const char *from, int to_fd, const char *to)
{
	struct stat a, b;

	return fstatat(from_fd, from, &a, AT_SYMLINK_NOFOLLOW) == 0 &&
	       fstatat(to_fd, to, &b, AT_SYMLINK_NOFOLLOW) == 0 && a.st_dev == b.st_dev &&
	       a.st_ino == b.st_ino && a.st_nlink > 1;
}

static int rename_key(struct write_job *job, const struct source_original *from)
{
	const struct write_job original = write_job_for(job, from->key);
	const char *name = name_of(from->key);
	CLEANUP(fd_close) int from_fd = open_prefix(&original, (size_t)(name - from->key));
	CLEANUP(fd_close) int to_fd = open_prefix(job, (size_t)(name_of(job->key) - job->key));

	if (from_fd < 0 || to_fd < 0)
		return report(job, from_fd < 0 ? from_fd : to_fd);
	int rc = rename_into_place(job, from_fd, name, to_fd);
	if (rc == -EXDEV)
		return write_fail(job, -EOPNOTSUPP, "the old and the new name are on different file systems");
	/* rename(2) does nothing if both names are hard links to one file. */
	if (rc == 0 && is_same_file(from_fd, name, to_fd, name_of(job->key)) &&
	    unlinkat(from_fd, name, 0) < 0)
		rc = -errno;
	if (rc == 0)
		rc = sync_directory(to_fd);
	if (rc == 0)
		rc = sync_directory(from_fd);
	return report(job, rc == -EEXIST || rc == -ENOTEMPTY ? -ERR_CONFLICT : rc);
}

static int unlink_key(const struct write_job *job, int flags)
{
	CLEANUP(fd_close) int dir = open_prefix(job, (size_t)(name_of(job->key) - job->key));

	if (dir < 0)
		return report(job, dir == -ENOTDIR ? -ENOENT : dir);
	return report(job, unlinkat(dir, name_of(job->key), flags) < 0 ? -errno : sync_directory(dir));
}

static int remove_file(struct write_job *job)
{
	return unlink_key(job, 0);
}

static int remove_directory(struct write_job *job)
{
	return unlink_key(job, AT_REMOVEDIR);
}

static int make_directory(struct write_job *job)
{
	CLEANUP(fd_close) int fd = make_prefix(job, strlen(job->key));
	struct stat st;
	CLEANUP(fd_close) int model = open_model(job, job->attributes.like, S_IFDIR, &st);

	if (fd < 0)
		return report(job, fd);
	set_access(fd, model, &st, &job->attributes, true);
	set_time(fd, &job->attributes);
	return 0;
}

const struct write_driver file_writes = {
	.conditions = CONDITIONS_IGNORED,
	.head = head,
	.describe_rights = describe_rights,
	.copy = copy,
	.symlink = make_link,
	.remove = remove_file,
	.rename = rename_key,
	.renamed_validator_len = 24, /* all but the ctime */
	.mkdir = make_directory,
	.rmdir = remove_directory,
	.begin = begin,
	.write_part = write_part,
	.complete = complete,
	.copy_part = copy_part,
	.discard = write_discard_beside,
};
