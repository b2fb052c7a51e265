#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/doctor/checks.h"
#include "cli/host/mountinfo.h"
#include "cli/up/aws_settings.h"
#include "cli/up/key_renewal.h"
#include "cli/up/secret_file.h"
#include "cli/up/up.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/dataset/dataset.h"
#include "common/source/web/refresher.h"

#define TIER_MAX        (100ULL << 30)
#define URL_DOCUMENT    "files/url.json"
#define SECRET_DOCUMENT "files/secret-%03zu.json"
#define RENEW_RETRY_NS  (30 * NS_PER_S)

/* ---- folders ---- */

/* Makes every missing folder of @path, the last one with @mode for @uid. */
static int make_folders(const char *path, mode_t mode, uid_t uid, gid_t gid, struct err *err)
{
	CLEANUP(free_str) char *copy = mem_strdup(path);

	if (!copy)
		return err_set(err, -ENOMEM, "out of memory");
	for (char *p = copy + 1; (p = strchr(p, '/')); *p++ = '/') {
		*p = 0;
		if (mkdir(copy, 0755) < 0 && errno != EEXIST)
			return err_set(err, -errno, "creating %s: %s", copy, err_text(-errno));
	}
	bool made = mkdir(path, mode) == 0;
	if (!made && errno != EEXIST)
		return err_set(err, -errno, "creating %s: %s", path, err_text(-errno));
	if (made && uid && lchown(path, uid, gid) < 0)
		return err_set(err, -errno, "changing the owner of %s to uid %u: %s", path, uid,
			       err_text(-errno));
	return 0;
}

int up_make_folder(const struct up *u, const char *name, mode_t mode, bool for_node, struct err *err)
{
	if (mkdirat(u->run_fd, name, mode) < 0 || fchmodat(u->run_fd, name, mode, 0) < 0 ||
	    (for_node && fchownat(u->run_fd, name, u->o->uid, u->o->gid, AT_SYMLINK_NOFOLLOW) < 0))
		return err_set(err, -errno, "creating %s/%s: %s", u->run, name, err_text(-errno));
	return 0;
}

/* Earlier releases created their directories under the caller's umask, which could lock the daemons out. */
static void allow_search(const char *path)
{
	struct stat st;

	if (lstat(path, &st) == 0 && S_ISDIR(st.st_mode) && st.st_uid == 0 && !(st.st_mode & S_IXOTH))
		(void)chmod(path, (st.st_mode & 07777) | 055);
}

static int claim_name(struct up *u, struct err *err)
{
	const char *name = u->o->name;
	int r = make_folders(instance_root(), instance_root_is_private() ? 0700 : 0755, 0, 0, err);

	if (r)
		return r;
	allow_search(INSTANCE_ROOT);
	if (text_after(u->o->state, "/var/lib/larder/"))
		allow_search("/var/lib/larder");
	u->root_fd = instance_root_open();
	if (u->root_fd < 0)
		return err_set(err, -errno, "%s: %s", instance_root(),
			       errno == EPERM
				       ? "it must belong to you and have mode 0700; or set XDG_RUNTIME_DIR"
				       : err_text(-errno));
	enum instance_state state = instance_look(u->root_fd, name);
	if (state == INSTANCE_RUNNING)
		return err_set(
			err, -EBUSY,
			"instance %s is running already; stop it with larder down %s, or choose another --name",
			name, name);
	if (state == INSTANCE_LEFT)
		return err_set(
			err, -EEXIST,
			"instance %s was left behind by a larder up that was killed; clean up: larder down %s",
			name, name);
	if (mkdirat(u->root_fd, name, 0755) < 0)
		return err_set(err, -errno, "creating %s: %s", u->run, err_text(-errno));
	u->made_run = true;
	u->run_fd = openat(u->root_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (u->run_fd < 0)
		return err_set(err, -errno, "%s: %s", u->run, err_text(-errno));
	(void)flock(u->run_fd, LOCK_SH | LOCK_NB); /* systemd-tmpfiles spares a locked directory */
	r = instance_lock(u->run_fd, &u->lock_fd);
	if (!r)
		r = instance_pid_write(u->run_fd, "up.pid", getpid());
	return r ? err_set(err, r, "locking %s: %s", u->run, err_text(r)) : 0;
}

/* Half of what is free, so that the cache cannot fill a disk that others need. */
static int choose_default_disk(struct up *u, struct err *err)
{
	struct up_disk *d = &u->o->disks[0];
	struct statvfs fs;

	if (u->o->disk_count || u->o->dram_bytes || u->o->nodes || u->o->no_tier)
		return 0;
	if (snprintf(d->path, sizeof d->path, "%s/tier", u->o->state) >= (int)sizeof d->path)
		return err_set(err, -ENAMETOOLONG, "--state: the path is too long");
	int r = make_folders(d->path, 0755, 0, 0, err);
	if (r)
		return r;
	if (statvfs(d->path, &fs) < 0)
		return err_set(err, -errno, "%s: %s", d->path, err_text(-errno));
	uint64_t left = (uint64_t)fs.f_bavail * fs.f_frsize;
	d->bytes_max = MIN(MAX(left / 2, CHECK_DISK_LEAST), TIER_MAX);
	u->o->disk_count = 1;
	return 0;
}

static int check_outside(const struct up *u, struct err *err)
{
	char address[32];
	int r = *u->o->mount ? check_fuse_device("/dev/fuse", err) : 0;

	if (!r && *u->o->mount)
		r = check_mount_point(u->proc_fd, u->o->mount, err);
	for (size_t i = 0; !r && i < u->o->disk_count; i++)
		r = check_disk(u->o->disks[i].path, err);
	if (!r && u->o->metrics && !u->o->nodes)
		r = check_port("metrics", u->o->metrics, err);
	if (!r && up_cache_option(u->o, OPTION_S3))
		r = check_port("s3", up_cache_option(u->o, OPTION_S3), err);
	if (!r && u->o->peers)
		r = check_port("peers", u->o->peers, err);
	if (!r && u->o->chunks)
		r = check_port("chunks", u->o->chunks, err);
	(void)snprintf(address, sizeof address, "127.0.0.1:%u", u->o->port_base + 1);
	return !r && u->o->port_base ? check_port("port-base", address, err) : r;
}

/* ---- files ---- */

static int add_document(struct up *u, const char *name, const char *label, const char *text, size_t len,
			struct err *err)
{
	struct up_document *d = &u->documents[u->document_count++];
	int r = fd_write_file(u->run_fd, name, text, len, 0600);

	(void)snprintf(d->name, sizeof d->name, "%s", name);
	d->label = label;
	if (!r && fchownat(u->run_fd, name, u->o->uid, u->o->gid, AT_SYMLINK_NOFOLLOW) < 0)
		r = -errno;
	return r ? err_set(err, r, "writing %s/%s: %s", u->run, name, err_text(r)) : 0;
}

int up_add_file(struct up *u, const char *folder, const char *path, const char *text, size_t len,
		struct err *err)
{
	const char *dot = strrchr(path, '.');
	CLEANUP(text_wipe) char *changed = NULL;
	char name[48];

	(void)snprintf(name, sizeof name, "%s/%03zu.%s", folder, u->file_count++,
		       dot && strcmp(dot, ".json") == 0 ? "json" : "yaml");
	if (!u->o->url.overrides.count)
		return add_document(u, name, path, text, len, err);
	int r = overrides_apply(&u->o->url.overrides, path, text, len, &changed, err);
	return r ? r : add_document(u, name, "(--file after --set)", changed, strlen(changed), err);
}

static int copy_file(struct up *u, size_t i, struct err *err)
{
	const char *path = u->o->files[i];
	char *text;
	size_t len;
	int r = fd_read_file(AT_FDCWD, path, UP_FILE_BYTES_MAX, &text, &len);

	if (r)
		return err_set(err, r, "%s: %s", path, file_error(r, UP_FILE_BYTES_MAX).text);
	r = up_add_file(u, "files", path, text, len, err);
	explicit_bzero(text, len); /* Secrets may stand in it */
	(void)mem_free(text);
	return r;
}

static int copy_secret(struct up *u, size_t i, struct err *err)
{
	const struct up_secret *s = &u->o->secrets[i];
	char name[48], *document;
	int r = secret_file_read(&s->name, s->file, &document, err);

	if (r)
		return r;
	(void)snprintf(name, sizeof name, SECRET_DOCUMENT, i);
	(void)!getcwd(u->first_directory, sizeof u->first_directory);
	r = add_document(u, name, s->file, document, strlen(document), err);
	explicit_bzero(document, strlen(document));
	(void)mem_free(document);
	return r;
}

static int schedule_renewal(struct up *u, int64_t expiry_ns, struct err *err)
{
	int64_t now_ns = clock_wall_ns();

	if (expiry_ns <= now_ns)
		return err_set(err, -EACCES, "the keys of the AWS profile have expired already");
	u->renew_keys_ns = MAX(refresher_renew_at(now_ns, expiry_ns), now_ns + NS_PER_S);
	return 0;
}

/* The Dataset is the first item of the document, and its Secrets follow. */
static uint32_t dataset_crc(const char *document)
{
	const char *secret = strstr(document, "\"stringData\"");

	return crc32c(0, document, secret ? (size_t)(secret - document) : strlen(document));
}

static int add_url(struct up *u, struct err *err)
{
	CLEANUP(text_wipe) char *document = NULL;
	int64_t expiry_ns;

	u->aws_files_read = aws_settings_stamp();
	int r = url_dataset_make(&u->o->url, u->o->mount, &document, &expiry_ns, err);
	if (!r && strstr(document, "\"AWS_SECRET_ACCESS_KEY\"")) {
		u->url_dataset_crc = dataset_crc(document);
		r = schedule_renewal(u, expiry_ns, err);
	}
	return r ? r
		 : add_document(u, URL_DOCUMENT, "(Dataset for the URL)", document, strlen(document), err);
}

/* A changed file is read once it has stayed the same for a turn, because `aws configure set` writes one key at a time. */
static bool is_renewal_due(struct up *u)
{
	uint64_t stamp = aws_settings_stamp();
	bool is_due = clock_wall_ns() >= u->renew_keys_ns ||
		      (stamp != u->aws_files_read && stamp == u->aws_files_seen);

	u->aws_files_seen = stamp;
	if (is_due)
		u->aws_files_read = stamp;
	return is_due;
}

/* The operator ignores hidden files, and must never see one that it cannot read. */
static int replace_document(const struct up *u, const char *name, const char *document)
{
	static const char next[] = "files/.next";
	int r = fd_write_file(u->run_fd, next, document, strlen(document), 0600);

	if (!r && (fchownat(u->run_fd, next, u->o->uid, u->o->gid, AT_SYMLINK_NOFOLLOW) < 0 ||
		   renameat(u->run_fd, next, u->run_fd, name) < 0))
		r = -errno;
	return r;
}

/* A change counts once it has lasted for a turn, since a tool may write one key at a time. A pipe cannot be read again. */
static void refresh_secret(struct up *u, size_t i)
{
	const struct up_secret *s = &u->o->secrets[i];
	CLEANUP(text_wipe) char *document = NULL;
	CLEANUP(text_wipe) char *current = NULL;
	struct err err = {0};
	char name[48];
	size_t len;

	int r = secret_file_reread(&s->name, s->file, u->first_directory, &document, &err);
	const char *seen = r ? err.text : document;
	uint32_t before = u->secrets_seen[i];
	u->secrets_seen[i] = crc32c(0, seen, strlen(seen));
	if (r && r != -ESPIPE && u->secrets_seen[i] != before)
		log_write(LOG_WARN, "cannot read a --secret file again; its former keys stay in use",
			  LOG_STR("error", err_words(&err, r)), NULL);
	(void)snprintf(name, sizeof name, SECRET_DOCUMENT, i);
	if (r || u->secrets_seen[i] != before ||
	    fd_read_file(u->run_fd, name, UP_FILE_BYTES_MAX, &current, &len) != 0 ||
	    strcmp(current, document) == 0)
		return;
	r = replace_document(u, name, document);
	log_write(r ? LOG_ERROR : LOG_INFO,
		  r ? "cannot pass on a changed --secret file" : "a --secret file has changed",
		  LOG_STR("file", s->file), NULL);
}

void up_refresh_secrets(struct up *u)
{
	for (size_t i = 0; i < u->o->secret_count; i++)
		refresh_secret(u, i);
}

void up_renew_keys(struct up *u)
{
	CLEANUP(text_wipe) char *document = NULL;
	struct err err = {0};
	int64_t expiry_ns = 0;

	if (!u->key_renewal && (!u->renew_keys_ns || !is_renewal_due(u)))
		return;
	int r = u->key_renewal ? 0 : key_renewal_start(&u->o->url, u->o->mount, &u->key_renewal);
	if (!r)
		r = key_renewal_collect(&u->key_renewal, &document, &expiry_ns, &err);
	if (r == -EINPROGRESS)
		return;
	if (!r && dataset_crc(document) != u->url_dataset_crc)
		r = err_set(
			&err, -EINVAL,
			"it has no keys now, or another region or endpoint; restart larder up to use that");
	if (!r)
		r = schedule_renewal(u, expiry_ns, &err);
	if (!r)
		r = replace_document(u, URL_DOCUMENT, document);
	if (!r)
		return;
	log_write(LOG_ERROR, "cannot renew the keys of the AWS profile", LOG_STR("error", err_words(&err, r)),
		  NULL);
	u->renew_keys_ns = clock_wall_ns() + RENEW_RETRY_NS;
}

static int make_log(struct up *u, struct err *err)
{
	if (!u->o->daemon)
		return 0;
	u->log_fd = openat(u->run_fd, "log", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0600);
	return u->log_fd < 0 ? err_set(err, -errno, "%s/log: %s", u->run, err_text(-errno)) : 0;
}

/* Its permissions decide who reaches the node's limited socket. */
static int make_group_directory(const struct up *u, struct err *err)
{
	int r = up_make_folder(u, "group", 0710, false, err);

	if (!r && fchownat(u->run_fd, "group", u->o->uid, u->o->group_id, AT_SYMLINK_NOFOLLOW) < 0)
		r = err_set(err, -errno, "--group %s: %s", u->o->group, err_text(-errno));
	return r;
}

/* The node owns the directory of this socket, and an ACL lets @user alone pass through it. */
static int make_user_directory(const struct up *u, uid_t user, struct err *err)
{
	const struct {
		struct posix_acl_xattr_header header;
		struct posix_acl_xattr_entry entries[5];
	} acl = {{htole32(POSIX_ACL_XATTR_VERSION)},
		 {{htole16(ACL_USER_OBJ), htole16(ACL_READ | ACL_WRITE | ACL_EXECUTE), UINT32_MAX},
		  {htole16(ACL_USER), htole16(ACL_EXECUTE), htole32(user)},
		  {htole16(ACL_GROUP_OBJ), 0, UINT32_MAX},
		  {htole16(ACL_MASK), htole16(ACL_EXECUTE), UINT32_MAX},
		  {htole16(ACL_OTHER), 0, UINT32_MAX}}};
	int r = up_make_folder(u, "user", 0700, true, err);

	if (r)
		return r;
	CLEANUP(fd_close) int fd = openat(u->run_fd, "user", O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0 || fsetxattr(fd, "system.posix_acl_access", &acl, sizeof acl, 0) < 0)
		log_write(LOG_WARN,
			  "commands for this instance need sudo, because its directory takes no ACL",
			  LOG_STR("directory", u->run), LOG_STR("error", err_text(-errno)), NULL);
	return 0;
}

static bool is_empty(DIR *directory)
{
	for (const struct dirent *e;
	     (e = readdir(directory));) /* NOLINT(concurrency-mt-unsafe): the stream is not shared */
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 &&
		    strcmp(e->d_name, "lost+found") != 0)
			return false;
	return true;
}

/* An empty state directory that root has made goes to the daemons' user. One with other content is not ours to give away. */
static void adopt_state_directory(const struct up_options *o)
{
	DIR *directory = geteuid() == 0 ? opendir(o->state) : NULL;
	struct stat st, named;

	if (!directory)
		return;
	int fd = dirfd(directory);
	if (fstat(fd, &st) == 0 && st.st_uid == 0 && !(st.st_mode & S_IWOTH) &&
	    !(st.st_gid == o->gid && st.st_mode & S_IWGRP)) {
		bool is_no_link = lstat(o->state, &named) == 0 && named.st_dev == st.st_dev &&
				  named.st_ino == st.st_ino;
		if (!is_no_link || !is_empty(directory) || fchown(fd, o->uid, o->gid) < 0 ||
		    fchmod(fd, 0700) < 0)
			term_line(stderr,
				  "larder: warning: --state %s belongs to root, but uid %u must write there; "
				  "name an empty directory, or change its owner",
				  o->state, o->uid);
	}
	(void)closedir(directory);
}

int up_prepare(struct up *u, struct err *err)
{
	const struct up_options *o = u->o;
	int r = down_recover(u->proc_fd, o->name, o->mount, err);

	if (!r)
		r = check_outside(u, err);
	if (!r)
		r = claim_name(u, err);
	if (!r)
		r = up_check_staging(o, err);
	if (!r)
		r = up_make_folder(u, "mounter", 0700, true, err);
	if (!r)
		r = up_make_folder(u, "keeper", 0700, true, err);
	if (!r)
		r = up_make_folder(u, "node", 0700, true, err);
	if (!r && o->group)
		r = make_group_directory(u, err);
	if (!r && !o->join && geteuid() == 0 &&
	    sudo_caller_uid()) /* a cluster's Datasets are not the caller's */
		r = make_user_directory(u, sudo_caller_uid(), err);
	if (!r && !o->join)
		r = up_make_folder(u, "master", 0700, true, err);
	if (!r)
		r = up_make_folder(u, "files", 0700, true, err);
	if (!r)
		r = up_make_folder(u, "dram", 0755, false, err);
	if (!r && !*o->mount) /* larder-mounter needs a mount root */
		r = up_make_folder(u, "no-mounts", 0700, false, err);
	if (!r)
		r = make_log(u, err);
	for (size_t i = 0; !r && i < o->file_count; i++)
		r = copy_file(u, i, err);
	for (size_t i = 0; !r && i < o->secret_count; i++)
		r = copy_secret(u, i, err);
	if (!r && (o->url.url || o->url.write))
		r = add_url(u, err);
	u->made_state = access(o->state, F_OK) < 0;
	if (!r)
		r = make_folders(o->state, 0700, o->uid, o->gid, err);
	if (!r)
		adopt_state_directory(o);
	if (!r)
		r = choose_default_disk(u, err);
	if (!r)
		r = up_s3_prepare(u, err);
	return r;
}

void up_clean(struct up *u)
{
	char dram[INSTANCE_PATH_MAX];
	struct mount_entry m;

	if (!u->made_run)
		return;
	instance_path(u->o->name, "dram", dram);
	if (mount_at(u->proc_fd, dram, &m) == 0 && umount2(dram, UMOUNT_NOFOLLOW | MNT_DETACH) < 0)
		(void)fprintf(stderr, "larder: %s stays mounted: %s\n", dram, err_text(-errno));
	int r = instance_remove_tree(u->root_fd, u->o->name);
	if (r)
		(void)fprintf(stderr, "larder: %s cannot be removed: %s\n", u->run, err_text(r));
}

/* ---- the operator's check ---- */

static int take_lines(struct up *u, char *text, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(RECORD_TARGETS_MAX, RECORD_DATASET_MAX);
	char (*names)[RECORD_DATASET_MAX] = memory;
	size_t count = 0;

	if (!names)
		return err_set(err, -ENOMEM, "out of memory");
	CHECK(text != NULL);
	for (char *line = text, *end; *line; line = end) {
		end = line + strcspn(line, "\n");
		if (*end)
			*end++ = 0;
		if (strncmp(line, "note ", 5) == 0)
			(void)fprintf(stderr, "larder: note: %s\n", line + 5);
		if (strncmp(line, "ok ", 3) != 0)
			continue;
		if (count == RECORD_TARGETS_MAX)
			return err_set(err, -ENOSPC, "larder up supports at most %d Datasets",
				       RECORD_TARGETS_MAX);
		(void)snprintf(names[count++], RECORD_DATASET_MAX, "%s", line + 3);
	}
	if (!count)
		return err_set(err, -EINVAL, "there is no Dataset in the files given");
	for (size_t i = 0; i < count; i++)
		for (size_t j = 0; j < i; j++)
			if (strcmp(names[i], names[j]) == 0)
				return err_set(err, -EEXIST, "Dataset %s is given twice", names[i]);
	if (*u->o->mount)
		return record_plan(&u->record, names, count, err);
	u->unmounted = TAKE(memory);
	u->unmounted_count = count;
	return 0;
}

static int examine_document(const struct up *u, const struct up_document *d, struct record_target *targets,
			    size_t count, struct err *err)
{
	CLEANUP(text_wipe) char *text = NULL;
	size_t len;
	int r = fd_read_file(u->run_fd, d->name, UP_FILE_BYTES_MAX, &text, &len);

	if (r)
		return err_set(err, r, "%s/%s: %s", u->run, d->name, err_text(r));
	for (size_t i = 0; strstr(text, "access") && i < count; i++) {
		struct record_target *t = &targets[i];

		t->admits_group |= documents_set_group(text, len, t->dataset);
		t->admits_owner |= documents_opened_mount(text, len, t->dataset);
	}
	return 0;
}

int up_read_access(const struct up *u, struct record_target *targets, size_t count, struct err *err)
{
	int r = 0;

	for (size_t i = 0; !r && i < u->document_count; i++)
		r = examine_document(u, &u->documents[i], targets, count, err);
	return r;
}

int up_read_datasets(struct up *u, struct err *err)
{
	struct child c = {.name = "larder-operator"};
	char *text = NULL;
	int status = 0;

	child_arg(&c, "%s", u->children[UP_OPERATOR].program);
	child_arg(&c, "--check");
	if (!u->o->join) {
		child_arg(&c, "--standalone");
		child_arg(&c, "--nodes=%u", MAX(u->o->nodes, 1u));
	}
	for (size_t i = 0; i < u->document_count; i++)
		child_arg(&c, "--label=%s", u->documents[i].label);
	for (size_t i = 0; i < u->document_count; i++)
		child_arg(&c, "%s/%s", u->run, u->documents[i].name);
	int r = c.truncated ? err_set(err, -ENOMEM, "out of memory") : 0;
	if (!r) {
		r = child_output(c.args, 0, &text, &status);
		if (r)
			(void)err_set(err, r, "larder-operator --check: %s", err_text(r));
	}
	child_done(&c);
	if (!r && WIFEXITED(status) && WEXITSTATUS(status) == 1)
		r = -EINVAL; /* it has said why */
	else if (!r && status)
		r = err_set(err, -ECHILD,
			    "%s does not work; the installation is incomplete, reinstall Larder",
			    u->children[UP_OPERATOR].program);
	if (!r)
		r = take_lines(u, text, err);
	if (!r)
		r = up_read_access(u, u->record.targets, u->record.target_count, err);
	(void)mem_free(text);
	return r;
}
