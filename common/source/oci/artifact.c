#include "common/source/oci/artifact.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/base/timestamp.h"
#include "common/namespace/paths.h"
#include "common/source/rest/page.h"

enum { ENTRIES_GROWTH = 64, SHOWN_BYTES = 120, KEY_BYTES = 320 };

struct shown {
	char text[SHOWN_BYTES];
};

/* Text of the registry, for a message. */
static struct shown show(const char *text)
{
	struct shown s = {};

	response_copy_clean(s.text, sizeof s.text, text, strlen(text));
	return s;
}

/* ---- entries ---- */

int oci_clean_path(const char *name, char ret[static OCI_PATH_MAX + 1], struct err *err)
{
	size_t at = 0, len;

	if (strlen(name) > OCI_PATH_MAX)
		return err_set(err, -ERR_UNSUPPORTED, "the path \"%s\" has more than %u bytes",
			       show(name).text, OCI_PATH_MAX);
	for (const char *p = name; *p; p += len + (p[len] != 0)) {
		len = strcspn(p, "/");
		if (*name == '/' || (len == 2 && text_after(p, "..")))
			return err_set(err, -ERR_UNSUPPORTED,
				       "the path \"%s\" leaves the root of the artifact", show(name).text);
		if (!len || (len == 1 && *p == '.'))
			continue;
		if (at)
			ret[at++] = '/';
		memcpy(ret + at, p, len);
		at += len;
	}
	ret[at] = '\0';
	return 0;
}

/* A ".." after a name could leave the root through another link. */
static bool stays_inside(const char *path, const char *target)
{
	const char *parent = path;
	bool has_name = false;
	size_t len;

	for (const char *p = target; *p; p += len + (p[len] != 0)) {
		len = strcspn(p, "/");
		if (len != 2 || !text_after(p, ".."))
			has_name |= len > 1 || (len && *p != '.');
		else if (has_name || !(parent = strchr(parent + 1, '/')))
			return false;
	}
	return *target && *target != '/';
}

static void free_entry(const struct oci_entry *e)
{
	(void)mem_free(e->path);
	(void)mem_free(e->target);
	(void)mem_free(e->checksum);
}

int oci_layer_add(struct oci_layer *layer, const struct oci_entry *e, struct err *err)
{
	if (!*e->path && e->type != OCI_OPAQUE)
		return e->type == OCI_DIRECTORY ? 0 : err_set(err, -ERR_CORRUPT, "a file has an empty name");
	if (e->target && (strlen(e->target) > OCI_PATH_MAX || !stays_inside(e->path, e->target)))
		return err_set(err, -ERR_UNSUPPORTED,
			       "the link \"%s\" to \"%s\" may leave the root of the artifact",
			       show(e->path).text, show(e->target).text);
	struct oci_entry *all =
		layer->count % ENTRIES_GROWTH
			? layer->entries
			: mem_resize(layer->entries, layer->count + (layer->is_tar ? ENTRIES_GROWTH : 1),
				     sizeof *e);
	if (!all)
		return -ENOMEM;
	layer->entries = all;
	struct oci_entry copy = *e;
	copy.path = mem_strdup(e->path);
	copy.target = e->target ? mem_strdup(e->target) : NULL;
	copy.checksum = e->checksum ? mem_strdup(e->checksum) : NULL;
	if (!copy.path || !copy.target != !e->target || !copy.checksum != !e->checksum) {
		free_entry(&copy);
		return -ENOMEM;
	}
	all[layer->count++] = copy;
	layer->bytes +=
		2 * sizeof copy + OCI_DIGEST_SIZE + strlen(e->path) + (e->target ? strlen(e->target) : 0);
	return 0;
}

void oci_layer_clear(struct oci_layer *layer)
{
	while (layer->count)
		free_entry(&layer->entries[--layer->count]);
	layer->entries = mem_free(layer->entries);
	layer->bytes = 0;
	layer->is_indexed = false;
}

struct oci_artifact *oci_artifact_free(struct oci_artifact *a)
{
	for (size_t i = 0; a && i < a->count; i++)
		oci_layer_clear(&a->layers[i]);
	return mem_free(a);
}

/* ---- the manifest ---- */

static const char *annotation(const cJSON *descriptor, const char *name)
{
	return json_string(json_member(json_at(descriptor, "annotations"), name));
}

/* ORAS gives every file the media type of a tar layer, unless it is told another. Its title tells the two apart. */
static bool is_tar(const cJSON *descriptor, const char *type)
{
	bool is_model = text_after(type, "application/vnd.cncf.model.") ||
			text_after(type, "application/vnd.cnai.model.");

	if (strcmp(annotation(descriptor, "io.deis.oras.content.unpack"), "true") == 0)
		return true;
	return (path_ends_with(type, ".tar") || path_ends_with(type, "-tar")) &&
	       (is_model || !*annotation(descriptor, "org.opencontainers.image.title"));
}

static const char *file_name(const cJSON *descriptor)
{
	static const char *const names[] = {"org.cncf.model.filepath", "org.cnai.model.filepath",
					    "org.opencontainers.image.title"};

	for (size_t i = 0; i < LENGTH(names); i++)
		if (*annotation(descriptor, names[i]))
			return annotation(descriptor, names[i]);
	return "";
}

static int parse_layer(const cJSON *descriptor, int64_t created_ns, struct oci_layer *ret, struct err *err)
{
	const char *type = json_text(descriptor, "mediaType"), *name = file_name(descriptor),
		   *digest = json_text(descriptor, "digest");
	char path[OCI_PATH_MAX + 1];

	if (!oci_is_digest(digest) || !rest_json_count(descriptor, "size", &ret->size))
		return err_set(err, -ERR_CORRUPT, "a layer has no size, or no SHA-256 digest (\"%s\")",
			       show(digest).text);
	memcpy(ret->digest, digest, sizeof ret->digest);
	if (strstr(type, "+gzip") || strstr(type, "+zstd") || strstr(type, ".tar.") ||
	    path_ends_with(type, "+encrypted"))
		return err_set(
			err, -ERR_UNSUPPORTED,
			"the layer %s is compressed (%.70s), so it cannot be read in ranges; " OCI_HOW_TO_PUBLISH,
			show(*name ? name : digest).text, show(type).text);
	ret->is_tar = is_tar(descriptor, type);
	ret->is_indexed = !ret->is_tar || !ret->size;
	if (ret->is_tar || (!*name && strcmp(type, "application/vnd.oci.empty.v1+json") == 0))
		return 0;
	if (!*name)
		return err_set(err, -ERR_UNSUPPORTED,
			       "the layer %s (%.70s) has no file name; " OCI_HOW_TO_PUBLISH, ret->digest,
			       show(type).text);
	int r = oci_clean_path(name, path, err);
	return r ? r
		 : oci_layer_add(ret,
				 &(struct oci_entry){.path = path,
						     .checksum = ret->digest,
						     .size = ret->size,
						     .mtime_ns = created_ns},
				 err);
}

/* Beside an image, an index may have attestations, whose platform is unknown. */
static int parse_index(const cJSON *manifests, struct oci_artifact *ret, struct err *err)
{
	json_for_each (one, manifests) {
		const char *digest = json_text(one, "digest");

		if (json_is(one, "platform.os", "unknown") || !oci_is_digest(digest) ||
		    strcmp(ret->child, digest) == 0)
			continue;
		if (*ret->child)
			return err_set(
				err, -ERR_UNSUPPORTED,
				"it is an index of several manifests; name one by its digest, like @%s",
				ret->child);
		memcpy(ret->child, digest, sizeof ret->child);
	}
	return *ret->child ? 0 : err_set(err, -ERR_CORRUPT, "it is an index without a manifest");
}

int oci_artifact_parse(const char *text, size_t len, struct oci_artifact **ret, struct err *err)
{
	CLEANUP(json_free) cJSON *json = cJSON_ParseWithLength(text, len);
	const cJSON *layers = json_at(json, "layers"), *manifests = json_at(json, "manifests");
	const char *created = annotation(json, "org.opencontainers.image.created");
	const struct hash256 hash = hash256_of(text, len);
	char hex[HASH256_HEX];

	if (json_number(json, "schemaVersion") != 2 || cJSON_IsArray(layers) == cJSON_IsArray(manifests))
		return err_set(err, -ERR_CORRUPT, "the response is not an OCI manifest");
	json_for_each (one, cJSON_IsArray(layers) ? layers : NULL) /* before they get memory */
		if (strlen(json_text(one, "digest")) < OCI_DIGEST_SIZE - 1)
			return err_set(err, -ERR_CORRUPT, "a layer has no SHA-256 digest");
	CLEANUP(oci_artifact_free)
	struct oci_artifact *a =
		mem_calloc(1, sizeof *a + (size_t)cJSON_GetArraySize(layers) * sizeof *a->layers);
	if (!a)
		return -ENOMEM;
	hash256_hex(&hash, hex);
	(void)snprintf(a->digest, sizeof a->digest, "sha256:%s", hex);
	int r = cJSON_IsArray(manifests) ? parse_index(manifests, a, err) : 0;
	for (const cJSON *one = *a->child ? NULL : json_first(layers); !r && one; one = one->next)
		r = parse_layer(one, MAX(timestamp_parse(created, strlen(created)), 0),
				&a->layers[a->count++], err);
	if (!r)
		*ret = TAKE(a);
	return r;
}

/* ---- keys ---- */

bool oci_key_parse(const char *key, struct oci_key *ret)
{
	char copy[KEY_BYTES], *rest = copy;

	(void)snprintf(copy, sizeof copy, "%.*s", (int)MIN(strcspn(key, "#"), sizeof copy), key);
	const char *digest = strsep(&rest, "/"), *size = strsep(&rest, "/");
	if (!rest || !oci_is_digest(digest))
		return false;
	memcpy(ret->digest, digest, sizeof ret->digest);
	ret->checksum = strchr(key, '#') ? strchr(key, '#') + 1 : NULL;
	return number_parse(size, INT64_MAX, &ret->layer_size) == 0 &&
	       number_parse(rest, ret->layer_size, &ret->offset) == 0;
}

/* ---- applying the layers ---- */

struct placed {
	const struct oci_entry *entry;
	const struct oci_layer *layer;
};

static int rank_of(char c)
{
	return c == '/' ? 1 : c ? (uint8_t)c + 1 : 0;
}

/* A path is followed by those below it. Of equal ones, the last comes first. */
static int by_path(const void *first, const void *second)
{
	const struct placed *a = first, *b = second;
	const char *x = a->entry->path, *y = b->entry->path;

	for (; *x && *x == *y; x++)
		y++;
	if (*x != *y)
		return rank_of(*x) - rank_of(*y);
	return a->layer != b->layer ? (a->layer < b->layer) - (a->layer > b->layer)
				    : (a->entry < b->entry) - (a->entry > b->entry);
}

static int visit_entry(const struct placed *p, oci_visit_fn *visit, void *ctx)
{
	static const enum source_type types[] = {[OCI_FILE] = SOURCE_TYPE_FILE,
						 [OCI_DIRECTORY] = SOURCE_TYPE_DIR,
						 [OCI_SYMLINK] = SOURCE_TYPE_SYMLINK};
	const struct oci_entry *e = p->entry;
	char key[KEY_BYTES], id[VALIDATOR_BYTES_MAX];
	struct source_entry shown = {.type = types[e->type],
				     .key = e->path,
				     .key_len = strlen(e->path),
				     .path = e->path,
				     .path_len = strlen(e->path),
				     .target = e->target,
				     .target_len = e->target ? strlen(e->target) : 0,
				     .size = e->size,
				     .mtime_ns = e->mtime_ns,
				     .mode = e->is_executable ? 0755 : 0};

	if (e->type != OCI_FILE)
		return visit(ctx, &shown);
	(void)snprintf(key, sizeof key, "%s/%" PRIu64 "/%" PRIu64 "%s%s", p->layer->digest, p->layer->size,
		       e->offset, e->checksum ? "#" : "", e->checksum ? e->checksum : "");
	(void)snprintf(id, sizeof id, "%.32s-%" PRIx64, p->layer->digest + strlen("sha256:"), e->offset);
	shown.key = key;
	shown.key_len = strlen(key);
	shown.validator = s3_version_validator(id, strlen(id));
	return visit(ctx, &shown);
}

/* A directory below which the layers before `first` are hidden. */
struct cover {
	const char *path;
	const struct oci_layer *first;
};

static bool is_below(const char *path, const char *directory)
{
	const char *rest = text_after(path, directory);

	return !*directory || (rest && *rest == '/');
}

static int visit_sorted(const struct placed *p, const struct placed *end, struct cover *covers,
			oci_visit_fn *visit, void *ctx)
{
	struct cover *top = covers;
	int r = 0;

	while (!r && p < end) {
		const char *path = p->entry->path;
		const struct placed *last = NULL;

		while (!is_below(path, top->path))
			top--;
		const struct oci_layer *first = top->first, *first_below = first;
		for (; p < end && strcmp(p->entry->path, path) == 0; p++) {
			if (p->entry->type != OCI_DIRECTORY)
				first_below = MAX(first_below, p->layer);
			if (p->entry->type == OCI_WHITEOUT)
				first = MAX(first, p->layer);
			else if (p->entry->type != OCI_OPAQUE && !last && p->layer >= first)
				last = p;
		}
		*++top = (struct cover){path, first_below};
		r = last ? visit_entry(last, visit, ctx) : 0;
	}
	return r;
}

int oci_artifact_each(const struct oci_artifact *a, oci_visit_fn *visit, void *ctx)
{
	size_t count = 0;

	for (size_t i = 0; i < a->count; i++)
		count += a->layers[i].count;
	CLEANUP(mem_free) void *memory = mem_calloc(count + 1, sizeof(struct placed));
	CLEANUP(mem_free) void *stack = mem_calloc(OCI_PATH_MAX / 2 + 3, sizeof(struct cover));
	struct placed *all = memory, *end = all;
	struct cover *covers = stack;
	if (!all || !covers)
		return -ENOMEM;
	for (const struct oci_layer *layer = a->layers; layer < a->layers + a->count; layer++)
		for (size_t i = 0; i < layer->count; i++)
			*end++ = (struct placed){&layer->entries[i], layer};
	qsort(all, count, sizeof *all, by_path);
	*covers = (struct cover){"", a->layers};
	return visit_sorted(all, end, covers, visit, ctx);
}
