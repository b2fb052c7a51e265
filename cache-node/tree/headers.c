/*
 * Finds the headers of a file for its copy: those that an S3 client gave it, or else those of its object.
 */
#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/tree/backend.h"
#include "cache-node/tree/content.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/source/versions.h"
#include "common/source/web/http_url.h"
#include "common/source/web/response.h"
#include "common/source/write/description.h"

/* Turns "KEY\tVALUE\n" into "KEY=VALUE&". */
static int take_tags(struct source_description *d, const char *lines)
{
	CLEANUP(free_str) char *query = mem_alloc(3 * strlen(lines) + 2);
	size_t len = 0;

	for (; query && *lines; lines++) {
		if (*lines == '\t' || (*lines == '\n' && lines[1]))
			query[len++] = *lines == '\t' ? '=' : '&';
		else if (*lines != '\n')
			len += http_url_encode(lines, 1, false, query + len);
	}
	if (!query)
		return -ENOMEM;
	query[len] = '\0';
	description_set(d, SOURCE_TAGS, query);
	return 0;
}

static int take_own_headers(struct source_description *d, const NsHeaders *h)
{
	int r = 0;

	description_add_header(d, "content-type", h->content_type);
	for (size_t i = 0; i + 1 < h->n_metadata; i += 2)
		description_add_metadata(d, h->metadata[i], h->metadata[i + 1]);
	for (size_t i = 0; !r && i + 1 < h->n_other; i += 2)
		if (strcmp(h->other[i], HEADERS_TAGS) == 0)
			r = take_tags(d, h->other[i + 1]);
		else
			description_add_header(d, h->other[i], h->other[i + 1]);
	return r;
}

/* -ESTALE if the object is no longer that of @a. */
static int ask_store(struct file_tree *t, const struct tree_attr *a, const struct dataset_source *from,
		     struct source_description *d, struct snapshot_entry *e, struct err *err)
{
	struct source_writer w = {.timeout_ns = from->timeout_ns, .lacks_tags = &e->lacks_tags};
	const char *key = a->e.key_len ? a->e.key : a->e.path;
	size_t len;
	bool is_version = !t->volume && s3_version_of(&a->e.validator, &len);
	struct err why = {0};
	int r = node_dataset_source(t->dataset, a->e.config, a->e.source, &w.source, &why);

	if (!r)
		r = is_version ? source_describe_version(&w, key, &a->e.validator, d, &why)
			       : source_describe(&w, key, d, &why);
	if (r == -EINVAL) /* no request can name it */
		return 0;
	if (r)
		return r == -ENOENT ? -ESTALE : err_copy(err, r, &why);
	if (d->hides_tags)
		return err_set(err, -EACCES, SOURCE_HIDDEN_TAGS);
	const struct validator version = d->version_id
						 ? s3_version_validator(d->version_id, strlen(d->version_id))
						 : (struct validator){0};
	return is_version || validator_equal(&a->e.validator, &d->object.validator) ||
			       validator_equal(&a->e.validator, &version)
		       ? 0
		       : -ESTALE;
}

int tree_describe_file(struct file_tree *t, const struct tree_attr *a, struct source_description **ret,
		       struct snapshot_entry *e, struct err *err)
{
	const struct dataset *spec = node_dataset_spec_of(t->dataset, a->e.config);
	const struct dataset_source *from =
		spec && a->e.source < spec->source_count ? &spec->sources[a->e.source] : NULL;
	bool has_store = from && dataset_store_of(from->kind)->flat,
	     is_whole = !a->record || tree_is_stored(a);
	bool asks = has_store && a->e.validator.kind && (is_whole || !a->headers);

	if (!asks && !a->headers)
		return 0;
	struct source_description *d = *ret = mem_alloc(sizeof *d);
	if (!d)
		return -ENOMEM;
	description_init(d);
	int r = asks ? ask_store(t, a, from, d, e, err) : take_own_headers(d, a->headers);
	if (asks &&
	    !is_whole) { /* an edited file takes what does not describe the old content from its object, if that is there */
		struct source_attributes inherited = {0};

		if (r == -ESTALE)
			description_init(d);
		r = r == -ESTALE ? 0 : r;
		attributes_inherit(&inherited, a->e.path, d, true, NULL);
	}
	e->object = d->attributes;
	e->store = has_store ? from->kind : 0;
	return r;
}
