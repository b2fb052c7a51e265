/*
 * What a new object takes from its original, from the Dataset's defaults and from its name. Pure.
 */
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "common/base/text.h"
#include "common/source/write/description.h"

#define SHORT_VALUE_BYTES 32u /* such as a mode or a time, for which SOURCE_MERGED_BYTES leaves room */

const char *content_type_of(const char *key)
{
	static const char *const types[][2] = {
		{"avif", "image/avif"},
		{"avro", "application/avro"},
		{"bmp", "image/bmp"},
		{"bz2", "application/x-bzip2"},
		{"css", "text/css"},
		{"csv", "text/csv"},
		{"flac", "audio/flac"},
		{"gif", "image/gif"},
		{"gz", "application/gzip"},
		{"htm", "text/html"},
		{"html", "text/html"},
		{"ico", "image/vnd.microsoft.icon"},
		{"jpeg", "image/jpeg"},
		{"jpg", "image/jpeg"},
		{"js", "text/javascript"},
		{"json", "application/json"},
		{"jsonl", "application/x-ndjson"},
		{"log", "text/plain"},
		{"md", "text/markdown"},
		{"mjs", "text/javascript"},
		{"mov", "video/quicktime"},
		{"mp3", "audio/mpeg"},
		{"mp4", "video/mp4"},
		{"ndjson", "application/x-ndjson"},
		{"ogg", "audio/ogg"},
		{"parquet", "application/vnd.apache.parquet"},
		{"pdf", "application/pdf"},
		{"png", "image/png"},
		{"svg", "image/svg+xml"},
		{"tar", "application/x-tar"},
		{"tgz", "application/gzip"},
		{"tif", "image/tiff"},
		{"tiff", "image/tiff"},
		{"toml", "application/toml"},
		{"tsv", "text/tab-separated-values"},
		{"txt", "text/plain"},
		{"wasm", "application/wasm"},
		{"wav", "audio/wav"},
		{"webm", "video/webm"},
		{"webp", "image/webp"},
		{"woff", "font/woff"},
		{"woff2", "font/woff2"},
		{"xml", "application/xml"},
		{"xz", "application/x-xz"},
		{"yaml", "application/yaml"},
		{"yml", "application/yaml"},
		{"zip", "application/zip"},
		{"zst", "application/zstd"},
	};
	const char *dot = strrchr(key, '.');

	for (size_t i = 0; dot && i < LENGTH(types); i++)
		if (strcasecmp(dot + 1, types[i][0]) == 0)
			return types[i][1];
	return NULL;
}

bool storage_class_is_offline(const char *name)
{
	return strcmp(name, "GLACIER") == 0 || strcmp(name, "DEEP_ARCHIVE") == 0 ||
	       strcmp(name, "Archive") == 0;
}

bool storage_class_has_minimum_duration(const char *name)
{
	static const char *const names[] = {"STANDARD_IA", "ONEZONE_IA", "GLACIER_IR", "NEARLINE",
					    "COLDLINE",    "ARCHIVE",    "Cool",       "Cold"};

	for (size_t i = 0; name && i < LENGTH(names); i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return name && storage_class_is_offline(name);
}

/* Whether @m holds only for the bytes that the object has now. rclone and s3cmd keep their MD5, and would take an edited object
 * for damaged. With the mode of a symbolic link, the new bytes would be read as its target. */
static bool describes_content(const struct source_metadata *m)
{
	if (strcmp(m->name, "mode") == 0)
		return S_ISLNK(strtoul(m->value, NULL, 0));
	return strcmp(m->name, "md5chksum") == 0 || strcmp(m->name, "s3cmd-attrs") == 0 ||
	       strcmp(m->name, "mtime") == 0;
}

static void drop_content_metadata(struct source_description *d)
{
	size_t count = 0;

	for (size_t i = 0; i < d->attributes.metadata_count; i++)
		if (!describes_content(&d->metadata[i]))
			d->metadata[count++] = d->metadata[i];
	d->attributes.metadata_count = count;
}

bool attributes_keep(const struct source_attributes *a, const char *name)
{
	for (size_t i = 0; i < a->kept_count; i++)
		if (strcmp(a->kept_names[i], name) == 0)
			return true;
	return false;
}

static void drop_unkept_metadata(const struct source_attributes *a, struct source_description *d)
{
	size_t count = 0;

	for (size_t i = 0; i < d->attributes.metadata_count; i++)
		if (attributes_keep(a, d->metadata[i].name))
			d->metadata[count++] = d->metadata[i];
	d->attributes.metadata_count = count;
}

void attributes_note_dropped(const struct source_attributes *a, const char *name)
{
	if (a->lacks_metadata && strcmp(name, "mtime") != 0)
		*a->lacks_metadata = true;
}

/* Sets the pairs of @a in @d, if that stays within @max_bytes, and lets @a have the result. */
static void merge_metadata(struct source_attributes *a, struct source_description *d, size_t max_bytes)
{
	size_t *count = &d->attributes.metadata_count, bytes = 0;

	for (size_t i = 0; i < *count; i++)
		bytes += strlen(d->metadata[i].name) + strlen(d->metadata[i].value);
	for (const struct source_metadata *own = a->metadata; own < a->metadata + a->metadata_count; own++) {
		size_t at = 0;
		while (at < *count && strcmp(d->metadata[at].name, own->name) != 0)
			at++;
		size_t len = strlen(own->value), former = at < *count ? strlen(d->metadata[at].value) : 0;
		size_t growth = len > MAX(former, SHORT_VALUE_BYTES) ? len - former : 0;
		if (at == LENGTH(d->metadata) || ((at == *count || growth) && bytes + growth > max_bytes)) {
			attributes_note_dropped(a, own->name);
			continue;
		}
		bytes += growth;
		if (at == *count || !attributes_keep(a, own->name))
			d->metadata[at] = *own;
		*count += at == *count;
	}
	a->metadata = d->metadata;
	a->metadata_count = *count;
}

static void inherit_headers(struct source_attributes *a, const char *key,
			    const struct source_attributes *from)
{
	/* "index.html.tmp" had no type of its own. */
	bool gains_type = a->guesses_type && from->content_type &&
			  strstr(from->content_type, "/octet-stream") && a->like &&
			  !content_type_of(a->like) && content_type_of(key);

	if (!a->content_type && !gains_type)
		a->content_type = from->content_type;
	if (!a->metadata_count) {
		a->metadata = from->metadata;
		a->metadata_count = from->metadata_count;
	}
	for (enum source_field f = 0; f <= SOURCE_TAGS; f++)
		if (!a->field[f])
			a->field[f] = from->field[f];
}

static bool uses_kms(const char *const *field)
{
	return field[SOURCE_ENCRYPTION_KEY] ||
	       (field[SOURCE_ENCRYPTION] && text_after(field[SOURCE_ENCRYPTION], "aws:kms"));
}

/* The original's KMS key wins over the Dataset's settings. Those win over AES256, which Amazon reports for every object. */
static void inherit_encryption(const char **field, const char *const *from,
			       const struct source_defaults *defaults)
{
	if (field[SOURCE_ENCRYPTION] || field[SOURCE_ENCRYPTION_KEY]) {
		if (uses_kms(field) && !field[SOURCE_ENCRYPTION_KEY])
			field[SOURCE_ENCRYPTION_KEY] = defaults->encryption_key;
	} else if (uses_kms(from) || !(defaults->encryption || defaults->encryption_key)) {
		for (enum source_field f = SOURCE_ENCRYPTION; f <= SOURCE_BUCKET_KEY; f++)
			field[f] = from[f];
	} else {
		field[SOURCE_ENCRYPTION] = defaults->encryption;
		field[SOURCE_ENCRYPTION_KEY] = defaults->encryption_key;
	}
}

/* A default ACL never opens an existing object to others, but bucket policies may demand one that favors the bucket's owner. */
static void inherit_access(const char **field, const char *const *from, bool has_original, const char *acl)
{
	const char *grants = from[SOURCE_GRANTS];
	bool is_shared = grants && *grants;

	field[SOURCE_GROUP] = from[SOURCE_GROUP];
	if (field[SOURCE_ACL])
		return;
	if (acl && (!has_original || (text_after(acl, "bucket-owner-") &&
				      (!is_shared || text_after(grants, "x-amz-grant-full-control")))))
		field[SOURCE_ACL] = acl;
	else if (is_shared)
		field[SOURCE_GRANTS] = grants;
	else if (acl && strcmp(acl, "private") == 0)
		field[SOURCE_ACL] = acl;
}

void attributes_inherit(struct source_attributes *a, const char *key, struct source_description *original,
			bool edited, const struct source_defaults *defaults)
{
	static const struct source_attributes no_original;
	static const struct source_defaults no_defaults;
	const struct source_attributes *from = original ? &original->attributes : &no_original;
	const char *class = from->field[SOURCE_STORAGE_CLASS];

	defaults = defaults ? defaults : &no_defaults;
	if (original && edited)
		drop_content_metadata(original);
	if (original && a->kept_count && a->metadata_count && !a->adds_metadata && !a->replaces_headers) {
		drop_unkept_metadata(a, original);
		merge_metadata(a, original, SIZE_MAX); /* it only takes a mode and an owner */
	}
	if (original && a->adds_metadata && !a->replaces_headers)
		merge_metadata(a, original, SOURCE_MERGED_BYTES);
	if (!a->replaces_headers)
		inherit_headers(a, key, from);
	else if (!a->field[SOURCE_TAGS] && from->field[SOURCE_TAGS])
		a->field[SOURCE_TAGS] = ""; /* or a copy would keep them */
	if (!a->content_type && a->guesses_type)
		a->content_type = content_type_of(key);
	if (!a->field[SOURCE_STORAGE_CLASS])
		a->field[SOURCE_STORAGE_CLASS] = !original || (class && storage_class_is_offline(class))
							 ? defaults->storage_class
							 : class;
	if (a->is_short_lived && storage_class_has_minimum_duration(a->field[SOURCE_STORAGE_CLASS]))
		a->field[SOURCE_STORAGE_CLASS] = "STANDARD";
	inherit_encryption(a->field, from->field, defaults);
	inherit_access(a->field, from->field, original != NULL, defaults->acl);
}
