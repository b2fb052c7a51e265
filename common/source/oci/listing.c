/*
 * Lists an artifact: its manifest, and then the headers of its tar layers, several layers at a time.
 *
 * While the tag names the manifest of the last listing, that costs one HEAD, which registries do not count as a pull.
 */
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/oci/registry.h"
#include "common/source/oci/tar_index.h"

enum { SCANS = 8, WINDOW_MIN = 16 << 10, WINDOW_MAX = 8 << 20, INDEXES_MAX = 2 };

#define ACCEPT_MANIFESTS                                                                                \
	"Accept: application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, " \
	"application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json"

/* Reads one layer after the other. Of one that is no tar layer, it only tries a range. */
struct scan {
	struct web_fetch fetch;
	struct oci_layer *layer; /* NULL: idle */
	struct tar_index *index;
	uint64_t offset, end; /* of the bytes that the response has yet to bring */
	uint64_t window;      /* it grows while the headers are close together */
};

/* op->data */
struct listing {
	struct oci_artifact *known; /* of the last listing; may be NULL */
	struct oci_artifact *artifact;
	char version[sizeof((struct oci_reference *)NULL)->version]; /* that is being asked for */
	char top[OCI_DIGEST_SIZE];                                   /* the digest that the reference names */
	unsigned indexes;
	char *body;
	size_t len;
	size_t next_layer, index_bytes;
	const struct oci_layer *probed;
	struct scan scans[SCANS];
};

static int fail(struct web_fetch *f, int code, const struct err *why)
{
	return code == -ENOMEM ? code
			       : err_set(&f->err, code, "%.120s: %.380s", f->source->base.label, why->text);
}

static void start(struct web_op *op, struct web_fetch *f)
{
	f->patient = op->kind == WEB_LIST && op->want.list.patient;
	web_fetch_start(f, op->kind == WEB_STAT ? op->want.stat.deadline_ns
						: clock_mono_ns() + op->want.list.deadline_ns);
}

static int on_refused(struct web_fetch *f, enum web_verdict *ret)
{
	return registry_refused(web_op_of(f), f, ret);
}

/* ---- the result ---- */

struct search {
	struct web_op *op;
	struct source_entry found;
};

static int pass_entry(void *search, const struct source_entry *e)
{
	struct search *s = search;
	struct web_op *op = s->op;

	if (op->kind == WEB_LIST)
		return text_after(e->path, op->key) ? op->want.list.entries(op->want.list.ctx, e, 1) : 0;
	if (strcmp(e->key, op->key) == 0 || strcmp(e->path, op->key) == 0)
		s->found = (struct source_entry){.type = e->type,
						 .key = op->key,
						 .key_len = strlen(op->key),
						 .size = e->size,
						 .mtime_ns = e->mtime_ns,
						 .validator = e->validator};
	return 0;
}

static void finish(struct web_op *op)
{
	struct listing *l = op->data;
	struct search s = {.op = op};

	if (l->artifact) {
		(void)oci_artifact_free(l->known);
		l->known = TAKE(l->artifact);
	}
	memcpy(l->known->digest, l->top, sizeof l->top);
	int rc = oci_artifact_each(l->known, pass_entry, &s);
	web_op_end(op, !rc && op->kind == WEB_STAT && !s.found.key ? -ENOENT : rc,
		   s.found.key ? &s.found : NULL, NULL);
}

/* ---- layers ---- */

static int request_layer(struct web_fetch *f)
{
	struct scan *s = f->data;

	if (s->layer->is_indexed) /* a try has failed after its last byte */
		s->index = tar_index_free(s->index);
	s->offset = s->index ? tar_index_position(s->index) : 0;
	s->end = s->index ? s->offset + MIN(s->window, s->layer->size - s->offset) : 1;
	int rc = registry_request_range(f, NULL, s->layer->digest, s->offset, s->end - s->offset);
	return rc ? rc : registry_sign(f);
}

static int check_layer(struct web_fetch *f)
{
	const struct scan *s = f->data;

	return registry_check_range(f, s->offset, s->end - s->offset, s->layer->size);
}

static enum http_taken take_layer(struct web_fetch *f, const uint8_t *p, size_t len, UNUSED size_t *ret_used)
{
	struct listing *l = web_op_of(f)->data;
	struct scan *s = f->data;
	size_t before = s->layer->bytes;
	struct err why = {0};

	atomic_fetch_add_explicit(&f->source->base.bytes, len, memory_order_relaxed);
	int rc = len > s->end - s->offset
			 ? err_set(&why, -ERR_CORRUPT, "the response is longer than the range")
		 : s->index ? tar_index_feed(s->index, s->offset, p, len, &why)
			    : 0;
	s->offset += len;
	l->index_bytes += s->layer->bytes - before;
	if (!rc && l->index_bytes > OCI_INDEX_MAX)
		rc = err_set(&why, -ERR_UNSUPPORTED,
			     "the artifact has too many files: their list takes more than 64 MiB");
	f->transfer.abort_code = rc ? fail(f, rc, &why) : 0;
	/* The rest of a long response may be of no use. */
	f->enough = !rc && s->index && s->offset < s->end &&
		    (s->layer->is_indexed ||
		     (tar_index_position(s->index) >= s->end && s->end - s->offset > WINDOW_MIN));
	return rc || f->enough ? HTTP_ABORTED : HTTP_TAKEN;
}

/* Gives each idle scan a layer, and ends the operation if all are done. */
static void advance(struct web_op *op)
{
	struct listing *l = op->data;
	bool is_busy = false;

	for (struct scan *s = l->scans; s < l->scans + SCANS; s++) {
		while (!s->layer && l->next_layer < l->artifact->count) {
			struct oci_layer *layer = &l->artifact->layers[l->next_layer++];

			if (layer->is_indexed && layer != l->probed)
				continue;
			if (!layer->is_indexed && !(s->index = tar_index_new(layer))) {
				web_op_end(op, -ENOMEM, NULL, NULL);
				return;
			}
			s->layer = layer;
			s->window = WINDOW_MIN;
			s->fetch.subject = layer->digest;
			start(op, &s->fetch);
		}
		is_busy |= s->layer != NULL;
	}
	if (!is_busy)
		finish(op);
}

static void end_layer(struct web_fetch *f, int status)
{
	struct web_op *op = web_op_of(f);
	struct scan *s = f->data;

	if (status) {
		web_op_end(op, status, NULL, &f->err);
	} else if (s->offset < s->end && !f->enough) {
		(void)err_set(&f->err, -ERR_UNREACHABLE, "%.80s: the body of %s was cut short",
			      web_label_of(op), f->subject);
		web_fetch_again(f);
	} else if (!s->layer->is_indexed) {
		s->window =
			tar_index_position(s->index) == s->end ? MIN(2 * s->window, WINDOW_MAX) : WINDOW_MIN;
		start(op, f);
	} else {
		s->index = tar_index_free(s->index);
		s->layer = NULL;
		advance(op);
	}
}

/* Takes over the tar layers that the last listing has indexed, and chooses the layer with which to try ranges. */
static void prepare_layers(struct listing *l)
{
	for (struct oci_layer *layer = l->artifact->layers; layer < l->artifact->layers + l->artifact->count;
	     layer++) {
		for (size_t i = 0; l->known && !layer->is_indexed && i < l->known->count; i++) {
			struct oci_layer *old = &l->known->layers[i];

			if (old->is_tar && old->size == layer->size &&
			    strcmp(old->digest, layer->digest) == 0) {
				*layer = *old;
				*old = (struct oci_layer){0};
			}
		}
		l->index_bytes += layer->bytes;
		if (layer->size > (l->probed ? l->probed->size : 1))
			l->probed = layer;
	}
	l->known = oci_artifact_free(l->known);
}

/* ---- the manifest ---- */

static int request_manifest(struct web_fetch *f)
{
	struct listing *l = web_op_of(f)->data;
	int rc = web_fetch_url(f, f->redirect ? mem_strdup(f->redirect)
					      : mem_printf("%s/v2/%s/manifests/%s", f->source->origin,
							   registry_of(f->source)->reference.repository,
							   l->version));

	l->len = 0;
	if (!rc)
		rc = web_fetch_header(f, mem_strdup(ACCEPT_MANIFESTS));
	return rc ? rc : registry_sign(f);
}

static int refuse_large(struct web_fetch *f)
{
	return err_set(&f->err, -ERR_UNSUPPORTED,
		       "%.150s: the manifest is larger than 4 MiB; put small files into tar layers",
		       f->source->base.label);
}

static int check_manifest(struct web_fetch *f)
{
	return f->head.has_length && f->head.length > OCI_MANIFEST_MAX ? refuse_large(f) : 0;
}

static enum http_taken take_manifest(struct web_fetch *f, const uint8_t *p, size_t len,
				     UNUSED size_t *ret_used)
{
	struct listing *l = web_op_of(f)->data;
	char *body = len <= OCI_MANIFEST_MAX - l->len ? mem_resize(l->body, l->len + len + 1, 1) : NULL;

	if (!body) {
		f->transfer.abort_code = len > OCI_MANIFEST_MAX - l->len ? refuse_large(f) : -ENOMEM;
		return HTTP_ABORTED;
	}
	atomic_fetch_add_explicit(&f->source->base.bytes, len, memory_order_relaxed);
	memcpy(body + l->len, p, len);
	l->body = body;
	l->len += len;
	return HTTP_TAKEN;
}

static int parse_manifest(struct listing *l, struct web_fetch *f)
{
	struct err why = {0};
	int rc = oci_artifact_parse(l->body ? l->body : "", l->len, &l->artifact, &why);

	if (!rc && oci_is_digest(l->version) && strcmp(l->version, l->artifact->digest) != 0)
		rc = err_set(&why, -ERR_CORRUPT, "the manifest has the digest %s, not %s",
			     l->artifact->digest, l->version);
	if (!rc && !l->indexes)
		memcpy(l->top, l->artifact->digest, sizeof l->top);
	if (!rc && *l->artifact->child && l->indexes++ == INDEXES_MAX)
		rc = err_set(&why, -ERR_UNSUPPORTED, "more than %d indexes lead to the manifest",
			     INDEXES_MAX);
	return rc ? fail(f, rc, &why) : 0;
}

static void end_manifest(struct web_fetch *f, int status)
{
	struct web_op *op = web_op_of(f);
	struct listing *l = op->data;

	if (f->head_only && !status && strcmp(f->head.content_digest, l->known->digest) == 0) {
		memcpy(l->top, l->known->digest, sizeof l->top);
		finish(op);
	} else if (f->head_only &&
		   status != -ERR_UNREACHABLE) { /* the response to a GET also explains an error */
		f->head_only = false;
		start(op, f);
	} else if (status || (status = parse_manifest(l, f)) != 0) {
		web_op_end(op, status, NULL, &f->err);
	} else if (*l->artifact->child) {
		memcpy(l->version, l->artifact->child, sizeof l->artifact->child);
		l->artifact = oci_artifact_free(l->artifact);
		start(op, f);
	} else {
		prepare_layers(l);
		advance(op);
	}
}

void registry_list(struct web_op *op)
{
	static const struct web_fetch_ops of_manifest = {.request = request_manifest,
							 .head = check_manifest,
							 .body = take_manifest,
							 .refused = on_refused,
							 .done = end_manifest},
					  of_layer = {.request = request_layer,
						      .head = check_layer,
						      .body = take_layer,
						      .refused = on_refused,
						      .done = end_layer};
	struct registry *r = registry_of(web_source_of(op));
	struct listing *l = op->data = mem_calloc(1, sizeof *l);

	if (!l) {
		web_op_end(op, -ENOMEM, NULL, NULL);
		return;
	}
	l->known = TAKE(r->listed);
	memcpy(l->version, r->reference.version, sizeof l->version);
	for (struct scan *s = l->scans; s < l->scans + SCANS; s++) {
		web_fetch_init(&s->fetch, &r->rest.web, &of_layer, op);
		s->fetch.data = s;
	}
	web_fetch_init(&op->fetch, &r->rest.web, &of_manifest, op);
	op->fetch.subject = l->version;
	op->fetch.is_listing = true;
	op->fetch.head_only = l->known != NULL;
	start(op, &op->fetch);
}

void registry_stop_listing(struct web_op *op)
{
	struct registry *r = registry_of(web_source_of(op));
	struct listing *l = op->data;

	if (!l)
		return;
	for (struct scan *s = l->scans; s < l->scans + SCANS; s++) {
		web_fetch_stop(&s->fetch);
		(void)tar_index_free(s->index);
	}
	if (!r->listed)
		r->listed = TAKE(l->known);
	(void)oci_artifact_free(l->known);
	(void)oci_artifact_free(l->artifact);
	(void)mem_free(l->body);
	op->data = mem_free(l);
}
