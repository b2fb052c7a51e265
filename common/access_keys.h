/*
 * access_keys - the key file of the S3 gateway. Pure.
 *
 * Each AWS_ACCESS_KEY_ID= line starts a key, and the lines after it belong to that key. Names are not case-sensitive; comments,
 * "export", quotes and [section] lines are allowed, so that an env file and an AWS credentials file both work.
 */
#ifndef COMMON_ACCESS_KEYS_H
#define COMMON_ACCESS_KEYS_H

#include <errno.h>

#include "common/base/err.h"

#define ACCESS_KEYS_FILE_MAX ((size_t)4 << 20)
/* After the name of the key file: that of the operator's file for logins of pods (cache-node/gateway/accounts.c). */
#define ACCESS_ACCOUNTS_SUFFIX ".accounts"
#define ACCESS_KEY_MAX         128 /* bytes of an id or a secret */

/* The strings point into the parsed text. */
struct access_key {
	const char *id, *secret;
	const char *
		namespace_; /* LARDER_NAMESPACE: its datasets are readable under their plain names. NULL: not given */
	const char *
		datasets; /* LARDER_DATASETS: "namespace/name" or "namespace/name:rw", by commas. NULL: not given */
};

/* Parses @text in place, and sorts by id.
 * 0 and the caller frees *ret; -ENOMEM; -EINVAL with a message that names the line and holds no secret. */
MUST_CHECK int access_keys_parse(char *text, struct access_key **ret, size_t *ret_count, struct err *err);

/* For a @text that access_keys_parse() refuses: those of the sorted keys @known that a valid [section] still has unchanged.
 * Nothing new is accepted, because the mistake may be a restriction in the wrong section. Otherwise as above; 0 or -ENOMEM. */
MUST_CHECK int access_keys_parse_unchanged(char *text, const struct access_key *known, size_t known_count,
					   struct access_key **ret, size_t *ret_count);

/* The same if no keys are known: those that are alone in a valid [section], and whose id no other section has. Unrestricted keys
 * are left out if an invalid section has a line that may be their restriction. */
MUST_CHECK int access_keys_parse_intact(char *text, struct access_key **ret, size_t *ret_count);

/* Whether @key may read the dataset "namespace/name". A key with neither a namespace nor datasets may read all. */
bool access_key_allows(const struct access_key *key, const char *dataset);

/* The same for writing: a listed dataset needs the suffix ":rw". */
bool access_key_allows_write(const struct access_key *key, const char *dataset);

/* An entry "namespace/name/DIRECTORY/" opens only that directory, and does not count for the two above. Whether @key may use the
 * object, or list the prefix, @path of @dataset; with NULL, some path. */
bool access_key_allows_path(const struct access_key *key, const char *dataset, const char *path, bool write);

/* Whether @path has no component that a store may resolve to another directory, such as "..". */
bool access_path_is_plain(const char *path);

/* Orders keys by id, for bsearch(). */
int access_key_compare(const void *a, const void *b);

/* Whether the first @len bytes of the string @text are NAMESPACE/NAME[/DIRECTORY/][:rw]. */
bool access_grant_is_valid(const char *text, size_t len);

#endif
