/*
 * An artifact in an OCI registry. A file is a range of a layer, which its digest names, so a read needs no condition.
 *
 * Most registries redirect to an object store. Its URL is used for further ranges of the file until it expires.
 */
#include <inttypes.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/source/oci/registry.h"

enum step { AT_REGISTRY, AT_KNOWN_URL };

int registry_request_range(struct web_fetch *f, const char *known, const char *digest, uint64_t offset,
			   uint64_t length)
{
	const char *url = f->redirect ? f->redirect : known;
	int rc = web_fetch_url(f, url ? mem_strdup(url)
				      : mem_printf("%s/v2/%s/blobs/%s", f->source->origin,
						   registry_of(f->source)->reference.repository, digest));

	return rc ? rc
		  : web_fetch_header(
			    f, mem_printf("Range: bytes=%" PRIu64 "-%" PRIu64, offset, offset + length - 1));
}

int registry_check_range(struct web_fetch *f, uint64_t offset, uint64_t length, uint64_t size)
{
	const struct response_expected want = {offset, length, size, &(struct validator){0}, false};
	struct err why = {0};

	if (!f->head.has_range && length != size)
		return err_set(
			&f->err, -ERR_UNSUPPORTED,
			"%.150s: the registry ignores Range headers, so its layers cannot be read in parts; "
			"copy the artifact to another registry, or to a bucket",
			f->source->base.label);
	int rc = response_check_read(&f->head, &want, &(uint64_t){0}, &why);
	return rc ? err_set(&f->err, -ERR_CORRUPT, "%.150s: %.71s is not the layer of the manifest: %.200s",
			    f->source->base.label, f->subject, why.text)
		  : 0;
}

/* ---- reading ---- */

static struct download_urls *urls_of(const struct web_op *op)
{
	return &registry_primary(web_source_of(op))->urls;
}

static bool parse_key(const struct web_op *op, struct oci_key *ret)
{
	return oci_key_parse(op->key, ret) && op->want.read.object_size <= ret->layer_size - ret->offset;
}

/* It serves no read by itself. */
static bool expect_checksum(struct web_op *op)
{
	struct oci_key key;

	if (parse_key(op, &key) && key.checksum)
		(void)!checksum_parse(&op->sum, key.checksum);
	return false;
}

static int read_request(struct web_op *op, struct web_fetch *f)
{
	const struct source_read_request *r = &op->want.read;
	CLEANUP(free_str)
	char *known = f->redirect || f->retry.failures ? NULL : download_urls_get(urls_of(op), op);
	struct oci_key key;

	if (!parse_key(op, &key))
		return err_set(&f->err, -ESTALE, "%.80s: \"%.200s\" is no part of a layer", web_label_of(op),
			       op->key);
	if (!f->redirect)
		f->step = known ? AT_KNOWN_URL : AT_REGISTRY;
	return registry_request_range(f, known, key.digest, key.offset + r->offset + op->delivered,
				      r->length - op->delivered);
}

/* Makes it the response for a file of its own. */
static int read_head(const struct web_op *op, struct web_fetch *f)
{
	const struct source_read_request *r = &op->want.read;
	struct response *head = &f->head;
	struct oci_key key;
	size_t len = 0;
	const char *id = s3_version_of(&r->validator, &len);

	CHECK(parse_key(op, &key));
	int rc = registry_check_range(f, key.offset + r->offset + op->delivered, r->length - op->delivered,
				      key.layer_size);
	head->range_first -= key.offset;
	head->range_last -= key.offset;
	head->total = r->object_size;
	response_copy_clean(head->version, sizeof head->version, id, len);
	return rc;
}

/* A registry that sends a blob itself spends as much on each request as on 4 MiB of it. */
static void learn_location(struct web_op *op, const struct web_fetch *f)
{
	atomic_store(&op->base.source->primary->wants_large_reads, rest_at_endpoint(f));
	if (f->step == AT_REGISTRY && !rest_at_endpoint(f))
		download_urls_set(urls_of(op), op, f->url);
}

static int read_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	if (f->step != AT_KNOWN_URL || f->head.status / 100 != 4 || f->head.status == 429)
		return registry_refused(op, f, ret);
	download_urls_set(urls_of(op), op, NULL); /* it has expired */
	return rest_next_step(f, AT_REGISTRY, ret);
}

/* ---- the source ---- */

static void stop(struct web_op *op)
{
	if (op->kind != WEB_READ)
		registry_stop_listing(op);
}

static void parse_error(const char *body, size_t len, struct rest_error *ret)
{
	CLEANUP(json_free) cJSON *json = cJSON_ParseWithLength(body, len);
	const cJSON *first = json_first(json_at(json, "errors"));

	rest_error_set(ret, json_text(first, "code"), json_text(first, "message"));
}

static void done(struct web_source *web)
{
	download_urls_done(&registry_of(web)->urls);
	(void)oci_artifact_free(registry_of(web)->listed);
	rest_done(web);
}

static const struct rest_remedy remedies[] = {
	{"BLOB_UNKNOWN", 0, REST_BY_STATUS,
	 "the registry has deleted the layer; keep a tag on what is still read"},
	{NULL, 401, REST_LOG_IN,
	 "check the repository's name, and the login in the Secret or in the config.json of docker login"},
	{NULL, 403, REST_LOG_IN, "allow the login to pull from the repository"},
	{NULL, 404, REST_BY_STATUS, "check the repository and the tag in oci.reference"},
	{NULL, 429, REST_BY_STATUS, "the registry's rate limit is used up; it may be higher with a login"},
	{0},
};

static const struct rest_kind oci = {
	.web = {.request = read_request,
		.sign = registry_sign,
		.read_head = read_head,
		.learn = learn_location,
		.refused = read_refused,
		.list = registry_list,
		.join = expect_checksum,
		.stop = stop,
		.done = done,
		.limits_by_route = true,
		.range_in_url = true},
	.size = sizeof(struct registry),
	.parse_error = parse_error,
	.remedies = remedies,
	.lookup = registry_log_in,
};

int source_oci_new(struct source_loop *loop, const struct source_config *config, struct source **ret,
		   struct err *err)
{
	const char *text = config->setting[SOURCE_CONTAINER];
	struct oci_reference reference;

	if (!text || !oci_reference_parse(text, &reference))
		return err_set(err, -EINVAL, "%s: the reference is not like REGISTRY/REPOSITORY:TAG",
			       config->label);
	CLEANUP(free_str) char *endpoint = oci_default_endpoint(&reference);
	int rc = endpoint ? rest_source_new(&oci, endpoint, loop, config, ret, err) : -ENOMEM;
	if (rc == 0)
		registry_of(web_source_cast(*ret))->reference = reference;
	return rc;
}
