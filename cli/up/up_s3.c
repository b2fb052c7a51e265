/*
 * The files of `larder up --s3`. The node is unprivileged, so it gets copies, which follow the originals.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/up/up.h"
#include "common/access_keys.h"
#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"

/* In the order of up.s3_files. */
static const int file_options[] = {OPTION_S3_KEYS, OPTION_S3_TLS_CERT, OPTION_S3_TLS_KEY, OPTION_S3_LDAP};

static int create_keys(const char *path)
{
	uint8_t random[28];
	char hex[2 * sizeof random + 1];

	if (getrandom(random, sizeof random, 0) != sizeof random)
		return -errno;
	hex_encode(random, sizeof random, hex);
	CLEANUP(text_wipe)
	char *text = mem_printf("AWS_ACCESS_KEY_ID=LRDR%.16s\nAWS_SECRET_ACCESS_KEY=%s\n", hex, hex + 16);
	return text ? fd_write_file(AT_FDCWD, path, text, strlen(text), 0600) : -ENOMEM;
}

/* The directory is the node's alone, so the file may be readable. */
static int copy_file(struct up *u, size_t i, const char *text, size_t len)
{
	const struct hash256 hash = hash256_of(text, len);
	char name[32];

	if (hash256_compare(&hash, &u->s3_files[i].hash) == 0)
		return 0;
	(void)snprintf(name, sizeof name, "node/%s", cache_option_name(file_options[i]));
	mode_t mask = umask(0);
	int r = fd_write_file(u->run_fd, name, text, len, 0444);
	(void)umask(mask);
	if (!r)
		u->s3_files[i].hash = hash;
	return r;
}

/* Wipes @text. */
static int check_keys(char *text, size_t len, struct err *err)
{
	struct access_key *keys = NULL;
	size_t count = 0;

	int r = access_keys_parse(text, &keys, &count, err);
	(void)mem_free(keys);
	explicit_bzero(text, len);
	return r || count
		       ? r
		       : err_set(err, -EINVAL, "it has no AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY lines");
}

static int load_file(struct up *u, size_t i, const char *path, struct err *err)
{
	CLEANUP(text_wipe) char *text = NULL;
	size_t len = 0;

	int r = text_file_read(path, ACCESS_KEYS_FILE_MAX, &text, &len);
	if (!r)
		r = copy_file(u, i, text, len);
	if (r)
		(void)err_set(err, r, "%s", file_error(r, ACCESS_KEYS_FILE_MAX).text);
	else if (file_options[i] == OPTION_S3_KEYS)
		r = check_keys(text, len, err);
	return r ? err_wrap(err, r, "--%s %s", cache_option_name(file_options[i]), path) : 0;
}

/* They are not watched: root does not follow what the node's user may put into the state directory. */
static int load_default_keys(struct up *u, const char *path, struct err *err)
{
	struct stat st;

	int r = access(path, F_OK) != 0 ? create_keys(path) : 0;
	if (!r && (lstat(path, &st) != 0 || !S_ISREG(st.st_mode)))
		r = -ELOOP;
	return r ? err_set(err, r, "S3 key file %s: %s", path, err_text(r)) : load_file(u, 0, path, err);
}

/* A pipe can be read only once. Symbolic links stay unresolved, as certificate renewal replaces them. */
static void watch(struct up_s3_file *f, const char *path)
{
	CLEANUP(free_str) char *cwd = getcwd(NULL, 0);
	struct stat st;

	if (stat(path, &st) == 0 && S_ISREG(st.st_mode))
		(void)snprintf(f->path, sizeof f->path, "%s/%s", path[0] == '/' || !cwd ? "" : cwd, path);
}

int up_s3_prepare(struct up *u, struct err *err)
{
	const char *address = up_cache_option(u->o, OPTION_S3), *keys = up_cache_option(u->o, OPTION_S3_KEYS);
	bool tls = up_cache_option(u->o, OPTION_S3_TLS_CERT);
	char default_keys[PATH_MAX];

	for (size_t i = 0; !address && i < u->o->cache_count; i++)
		if (strncmp(u->o->cache[i].name, "s3-", 3) == 0)
			return err_set(err, -EINVAL, "--%s needs --s3", u->o->cache[i].name);
	if (!address)
		return 0;
	if (tls == !up_cache_option(u->o, OPTION_S3_TLS_KEY))
		return err_set(err, -EINVAL, "--s3-tls-cert and --s3-tls-key go together");
	(void)snprintf(default_keys, sizeof default_keys, "%s/s3-keys", u->o->state);
	int r = keys ? 0 : load_default_keys(u, default_keys, err);
	for (size_t i = 0; !r && i < LENGTH(file_options); i++) {
		const char *path = up_cache_option(u->o, file_options[i]);
		if (!path)
			continue;
		r = load_file(u, i, path, err);
		watch(&u->s3_files[i], path);
	}
	if (!r && !u->o->nodes)
		(void)printf("S3 endpoint: %s://%s, access keys in %s\n", tls ? "https" : "http", address,
			     keys ? keys : default_keys);
	return r;
}

void up_s3_pass_files(struct child *c, const struct up *u)
{
	for (size_t i = 0; i < LENGTH(file_options); i++) {
		const char *name = cache_option_name(file_options[i]);
		if (file_options[i] == OPTION_S3_KEYS || up_cache_option(u->o, file_options[i]))
			child_arg(c, "--%s=%s/node/%s", name, u->run, name);
	}
}

void up_s3_refresh(struct up *u)
{
	for (size_t i = 0; i < LENGTH(file_options); i++) {
		const char *path = u->s3_files[i].path;
		CLEANUP(text_wipe) char *text = NULL;
		size_t len = 0;

		int r = path[0] ? text_file_read(path, ACCESS_KEYS_FILE_MAX, &text, &len) : -EINVAL;
		if (!r || r == -ENOENT) /* deleting a file revokes its keys */
			(void)copy_file(u, i, r ? "" : text, r ? 0 : len);
	}
}
