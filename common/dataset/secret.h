/*
 * secret - making a struct secret, checked; shared by the parser and the message reader. Words never hold a value.
 */
#ifndef COMMON_DATASET_SECRET_H
#define COMMON_DATASET_SECRET_H

#include "common/dataset/dataset.h"

/* Sets namespace or name (checked). */
MUST_CHECK int secret_assign_name(struct secret *s, bool is_namespace, const char *text, struct err *err);

/* The same of its name, which may also stand for a service account. */
MUST_CHECK int secret_assign_credential_name(struct secret *s, const char *text, struct err *err);

/* Sets the value of a key, which replaces an older one. -EINVAL for an unknown key or a value that cannot be meant. */
MUST_CHECK int secret_assign(struct secret *s, const char *key, const char *value, size_t len,
			     struct err *err);

/* The same with the value in base64. */
MUST_CHECK int secret_assign_base64(struct secret *s, const char *key, const char *text, struct err *err);

/* That it has a name and whole pairs of keys. */
MUST_CHECK int secret_check(const struct secret *s, struct err *err);

/* What the keys of a user's Secret amount to. Likely typos count, so that the error names them. Starts as zeros. */
struct secret_survey {
	bool has_credentials, has_aws_keys, has_ca;
};

/* Notes a key that has a value. */
void secret_survey_add(struct secret_survey *survey, const char *key);

/*
 * Whether to leave out @key of a Secret whose keys were all noted. Secrets are often shared with other programs, so their keys and
 * empty values are ignored, unless they may be the credentials that were meant.
 */
bool secret_survey_ignores(const struct secret_survey *survey, const char *key, bool is_empty);

#endif
