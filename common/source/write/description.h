/*
 * description - reads the attributes of an object from a store's responses, and combines them with those of a write. Pure.
 */
#ifndef COMMON_SOURCE_WRITE_DESCRIPTION_H
#define COMMON_SOURCE_WRITE_DESCRIPTION_H

#include "common/source/write.h"

/* In a versioned S3 bucket, this tag takes the place of the metadata "mtime": changing it makes no version. */
#define MTIME_TAG "larder-mtime"

/* The value of the metadata @name, borrowed from @a, or NULL. */
const char *attributes_metadata(const struct source_attributes *a, const char *name);

/* The store goes without the metadata @name of @a. */
void attributes_note_dropped(const struct source_attributes *a, const char *name);

/* Makes @d empty. */
void description_init(struct source_description *d);

/* A copy of @text inside @d. NULL for NULL, and if it does not fit, which sets d->overflows. */
const char *description_keep(struct source_description *d, const char *text);

/* Sets a field to a copy of @value, unless that is NULL or empty. */
void description_set(struct source_description *d, enum source_field field, const char *value);

/* Adds a pair of the user's metadata. Larder's own pairs are left out. */
void description_add_metadata(struct source_description *d, const char *name, const char *value);

/* Takes what a response header of S3 or Azure says about the object. @name is in lower case. */
void description_add_header(struct source_description *d, const char *name, const char *value);

/* Takes the tags from the XML of S3 or Azure. False if it is no tag set. */
bool description_add_tags(struct source_description *d, const char *xml);

/* Takes an ACL of S3 as x-amz-grant-* lines, which are "" if only the owner has access. False if it is no ACL. */
bool description_add_grants(struct source_description *d, const char *xml);

/* Makes @d hold a deep copy of @a, without its `like`. */
void description_copy(struct source_description *d, const struct source_attributes *a);

/* Whether @a and @b store the same with an object, apart from the tag. */
bool attributes_equal(const struct source_attributes *a, const struct source_attributes *b);

/* Gives @a, which is for @key, what it does not set: first from @original, then from @defaults. Both may be NULL. @edited: the
 * content differs from the original's. @a borrows from both, and the metadata of @original may be changed. */
void attributes_inherit(struct source_attributes *a, const char *key, struct source_description *original,
			bool edited, const struct source_defaults *defaults);

/* Whether @name is one of a->kept_names. */
bool attributes_keep(const struct source_attributes *a, const char *name);

/* Whether objects of this class of S3 or Azure must be restored before they can be read. */
bool storage_class_is_offline(const char *name);

/* Whether a store bills objects of this class for some weeks at least. @name may be NULL. */
bool storage_class_has_minimum_duration(const char *name);

/* The media type of the extension of @key, or NULL. */
const char *content_type_of(const char *key);

#endif
