#include "cli/console/logins.h"

#include <errno.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <stdio.h>
#include <string.h>

#include "cli/console/throttle.h"
#include "cli/output/terminal.h"
#include "common/base/base64.h"
#include "common/base/hash.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"

struct key_file {
	char *text;              /* owned */
	struct access_key *keys; /* owned; they point into text */
	size_t len, count;
	struct err mistake;
};

struct logins {
	const char *path;
	pthread_mutex_t lock; /* guards the rest */
	struct key_file file;
	struct throttle failures;
};

static void key_file_done(struct key_file *f)
{
	if (f->text)
		explicit_bzero(f->text, f->len);
	(void)mem_free(f->text);
	(void)mem_free(f->keys);
}

/* @known has the keys that were last accepted; NULL at the start. */
static struct key_file key_file_read(const char *path, const struct key_file *known)
{
	struct key_file f = {.text = NULL};
	int r = text_file_read(path, ACCESS_KEYS_FILE_MAX, &f.text, &f.len);

	if (r) {
		(void)err_set(&f.mistake, r, "%s", file_error(r, ACCESS_KEYS_FILE_MAX).text);
		return f;
	}
	CLEANUP(text_wipe) char *original = mem_strdup(f.text);
	r = access_keys_parse(f.text, &f.keys, &f.count, &f.mistake);
	if (!r && !f.count)
		(void)err_set(&f.mistake, -EINVAL,
			      "it has no AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY lines");
	if (r)
		f.count = 0;
	if (r != -EINVAL || !original)
		return f;
	memcpy(f.text, original, strlen(original) + 1);
	(void)!(known ? access_keys_parse_unchanged(f.text, known->keys, known->count, &f.keys, &f.count)
		      : access_keys_parse_intact(f.text, &f.keys, &f.count));
	return f;
}

int logins_check_file(const char *path, struct err *err)
{
	struct key_file f = key_file_read(path, NULL);

	key_file_done(&f);
	return f.mistake.code
		       ? err_set(err, f.mistake.code, "the console's key file %s: %s", path, f.mistake.text)
		       : 0;
}

static void reload(struct logins *l, const struct key_file *known)
{
	const struct key_file f = key_file_read(l->path, known);

	if (f.mistake.code && strcmp(f.mistake.text, l->file.mistake.text) != 0)
		term_line(stderr,
			  "larder: the console's key file %s: %s; until that is fixed, %zu of its keys work",
			  l->path, f.mistake.text, f.count);
	key_file_done(&l->file);
	l->file = f;
}

int logins_new(const char *path, struct logins **ret)
{
	CLEANUP(logins_free) struct logins *l = mem_calloc(1, sizeof *l);

	if (!l)
		return -ENOMEM;
	l->path = path;
	(void)pthread_mutex_init(&l->lock, NULL);
	if (gnutls_rnd(GNUTLS_RND_RANDOM, l->failures.key, sizeof l->failures.key) < 0)
		return -EIO;
	reload(l, NULL);
	*ret = TAKE(l);
	return 0;
}

struct logins *logins_free(struct logins *l)
{
	if (!l)
		return NULL;
	key_file_done(&l->file);
	(void)pthread_mutex_destroy(&l->lock);
	return mem_free(l);
}

/* Comparing hashes keeps the time independent of where two secrets differ. */
static const struct access_key *find_key(const struct key_file *f, const char *authorization)
{
	char login[4 * ACCESS_KEY_MAX], expected[4 * ACCESS_KEY_MAX];
	size_t len;

	if (strncasecmp(authorization, "Basic ", 6) != 0 || strlen(authorization) > sizeof login ||
	    base64_decode(authorization + 6, login, &len))
		return NULL;
	const struct hash256 given = hash256_of(login, len);
	for (size_t i = 0; i < f->count; i++) {
		(void)snprintf(expected, sizeof expected, "%s:%s", f->keys[i].id, f->keys[i].secret);
		const struct hash256 known = hash256_of(expected, strlen(expected));
		if (hash256_compare(&given, &known) == 0)
			return &f->keys[i];
	}
	return NULL;
}

static int copy_scope(const struct access_key *key, struct access_key *ret)
{
	ret->namespace_ = key->namespace_ ? mem_strdup(key->namespace_) : NULL;
	ret->datasets = key->datasets ? mem_strdup(key->datasets) : NULL;
	return !ret->namespace_ == !key->namespace_ && !ret->datasets == !key->datasets ? 0 : -ENOMEM;
}

/* While a client must wait, the right secret is refused too; otherwise the response would still confirm a guess. */
int logins_admit(struct logins *l, const struct sockaddr *client, const char *authorization,
		 struct login *ret, struct err *err)
{
	LOCK_GUARD(&l->lock);
	int64_t now_ns = clock_mono_ns(), wait_ns = throttle_wait_ns(&l->failures, client, now_ns);

	*ret = (struct login){.scope.id = NULL};
	if (wait_ns)
		return err_set(err, -EAGAIN, "too many failed logins from your address; try again in %d s",
			       (int)(wait_ns / NS_PER_S) + 1);
	reload(l, &l->file);
	const struct access_key *key = find_key(&l->file, authorization);
	if (key) {
		ret->mistake = l->file.mistake;
		return copy_scope(key, &ret->scope);
	}
	if (l->file.count && *authorization)
		throttle_add_failure(&l->failures, client, authorization, now_ns);
	return err_set(err, -EACCES, "%s%s",
		       *authorization ? "the access key id or its secret is wrong"
				      : "log in with an access key id and its secret",
		       l->file.mistake.code ? "; the console's key file has a mistake, which its log names"
					    : "");
}

void login_done(struct login *login)
{
	(void)mem_free((char *)(uintptr_t)login->scope.namespace_);
	(void)mem_free((char *)(uintptr_t)login->scope.datasets);
}
