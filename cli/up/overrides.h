/*
 * overrides - --set FIELD=VALUE: changes fields of Datasets in their documents. Pure.
 */
#ifndef CLI_UP_OVERRIDES_H
#define CLI_UP_OVERRIDES_H

#include <stddef.h>

#include "common/base/attr.h"
#include "common/base/err.h"

struct overrides {
	const char *items[64]; /* borrowed */
	size_t count;
};

/* Checks FIELD=VALUE against the table of fields, and adds it. 0, or -errno with a message. */
MUST_CHECK int overrides_add(struct overrides *o, const char *text, struct err *err);

/* Whether one of them sets spec.write or a field of it. */
bool overrides_make_writable(const struct overrides *o);

/* On the Dataset for a URL, whose spec.access larder up fills in: "true" or "false", for what the next two return. */
#define USER_GROUP_ANNOTATION "larder.dev/user-set-group"

/* Whether one of them sets spec.access.gid. */
bool overrides_set_group(const struct overrides *o);

/* Whether the documents in @text have the Dataset @name ("namespace/name"), with an access.gid that the user wrote. */
bool documents_set_group(const char *text, size_t len, const char *name);

/* Whether release 0.6.0 has opened the mount of that Dataset to everybody, because of its spec.access. */
bool documents_opened_mount(const char *text, size_t len, const char *name);

/* The documents of @file, with each Dataset changed. 0 with *ret owned by the caller (text_wipe()); -errno with a message. */
MUST_CHECK int overrides_apply(const struct overrides *o, const char *file, const char *text, size_t len,
			       char **ret, struct err *err);

/* The objects of @text that @others lacks, by kind, namespace and name; "" if none is left. Results as above. */
[[nodiscard]] int documents_without(const char *text, const char *others, char **ret, struct err *err);

#endif
