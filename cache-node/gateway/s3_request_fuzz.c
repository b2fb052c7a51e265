/*
 * Any text as a request, and as a key file: a range stays within the object, and no signature is guessed.
 *
 * Decoders: cache-node/gateway/request.c
 *           cache-node/gateway/signature.c
 *           cache-node/gateway/signature_v2.c
 *           cache-node/gateway/tags.c
 *           cache-node/gateway/session.c
 *           cache-node/gateway/payload.c
 *           cache-node/gateway/metadata.c
 *           cache-node/gateway/directory_config.c
 *           common/access_keys.c
 */
#include <string.h>

#include "cache-node/gateway/directory_config.h"
#include "cache-node/gateway/metadata.h"
#include "cache-node/gateway/payload.h"
#include "cache-node/gateway/session.h"
#include "cache-node/gateway/signature.h"
#include "common/access_keys.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_login_texts(const char *text)
{
	struct directory_config config = {0};
	struct session session = {0};

	if (directory_config_parse(text, strlen(text), &config, NULL) == 0)
		CHECK(strstr(config.user_dn, USER_PLACEHOLDER));
	(void)node_free(config.root);
	if (session_open(text, &(struct hash256){0}, &session) == 0) {
		CHECK(session.key.datasets); /* without a list, a key may read everything */
		CLEANUP(free_str)
		char *token = session_token(session.user, session.expiry_s, session.key.datasets);
		CHECK(!token || strlen(token) <= strlen(text));
	}
	(void)mem_free(session.claims);
}

/* A copy keeps the client's headers, but not the fields of the upload. */
static void copy_metadata(struct metadata *m, const char *parts)
{
	struct metadata copy;
	uint64_t from, to;

	metadata_set_checksum(m, DIGEST_CRC32, "AAAAAA==", true);
	metadata_set(m, FIELD_PARTS, parts);
	metadata_init_all(&copy, &m->headers);
	CHECK(metadata_algorithm(&copy.headers) == DIGEST_CRC32 && metadata_is_composite(&copy.headers));
	CHECK(metadata_part(&copy.headers, 1, &from, &to) == metadata_part(&m->headers, 2, &from, &to));
	metadata_init(&copy, &m->headers);
	CHECK(copy.headers.n_metadata == m->headers.n_metadata && !metadata_get(&copy.headers, FIELD_PARTS));
}

static bool same_header(const NsHeaders *a, const NsHeaders *b, enum source_field field)
{
	const char *x = metadata_get(a, source_field_header(field)),
		   *y = metadata_get(b, source_field_header(field));

	return x && y ? strcmp(x, y) == 0 : x == y;
}

/* A copy with a storage class of its own keeps that, and gets the encryption of @from only on request. */
static void inherit_metadata(const NsHeaders *from)
{
	const char *class = source_field_header(SOURCE_STORAGE_CLASS);
	struct metadata copy;

	metadata_init_all(&copy, NULL);
	metadata_set(&copy, class, "OWN");
	metadata_inherit(&copy, from);
	CHECK(copy.headers.n_metadata == from->n_metadata &&
	      same_header(&copy.headers, from, SOURCE_CACHE_CONTROL));
	CHECK(same_header(&copy.headers, NULL, SOURCE_ENCRYPTION) &&
	      same_header(&copy.headers, NULL, SOURCE_REDIRECT));
	metadata_inherit_storage(&copy, from);
	CHECK(same_header(&copy.headers, from, SOURCE_ENCRYPTION) &&
	      same_header(&copy.headers, from, SOURCE_ENCRYPTION_KEY));
	const char *kept = metadata_get(&copy.headers, class);
	CHECK(kept && strcmp(kept, "OWN") == 0);
}

/* Setting a name twice adds it at most once, and leaves the headers that the copy borrows as they were. */
static void set_user_metadata(const NsHeaders *from, const char *value)
{
	const char *before = metadata_get_user(from, "mode");
	struct metadata copy;

	metadata_init(&copy, from);
	if (!metadata_set_user(&copy, "mode", "first"))
		return;
	CHECK(metadata_set_user(&copy, "mode", value) && metadata_get_user(&copy.headers, "mode") == value);
	CHECK(copy.headers.n_metadata == from->n_metadata + (before ? 0 : 2));
	CHECK(metadata_get_user(from, "mode") == before);
}

/* The checksum of a part is the text at its place in the list. There is no part 0. */
static void read_part_checksums(const char *sums)
{
	char sum[DIGEST_TEXT_SIZE];
	struct metadata m;
	size_t step = strcspn(sums, ",") + 1;

	metadata_init(&m, NULL);
	metadata_set_checksum(&m, DIGEST_CRC32, "AAAAAA==", true);
	metadata_set(&m, FIELD_PART_SUMS, sums);
	CHECK(!metadata_part_checksum(&m.headers, 0, sum));
	for (size_t i = 0; metadata_part_checksum(&m.headers, i + 1, sum); i++)
		CHECK(strlen(sum) == MIN(step, sizeof sum) - 1 &&
		      memcmp(sum, sums + i * step, strlen(sum)) == 0);
}

static void read_tags(const char *xml)
{
	char tags[TAGS_SIZE], again[TAGS_SIZE];
	struct markup out = {0};

	if (tags_from_xml(xml, tags, NULL) != S3_OK)
		return;
	CHECK(tags_count(tags) <= 10);
	tags_to_xml(tags, &out);
	CHECK(out.failed || (tags_from_xml(out.text, again, NULL) == S3_OK && strcmp(tags, again) == 0));
	(void)mem_free(out.text);
}

static void read_body(const struct request *r, char *body)
{
	struct signature_chain chain = {0};
	struct payload p = {0};
	struct metadata m;
	size_t len = strlen(body);

	CHECK(signature_chain_init(&chain, &(struct signature){.date = "20260101T000000Z"}, "secret"));
	if (metadata_parse(&m, r, true, NULL) == S3_OK) {
		CHECK(larder__ns__headers__get_packed_size(&m.headers) < 8192 + strlen(m.tags));
		inherit_metadata(&m.headers);
		set_user_metadata(&m.headers, body);
		copy_metadata(&m, body);
	}
	read_part_checksums(body);
	read_tags(body);
	if (!payload_init(&p, r, &chain, true, NULL) && !payload_decode(&p, (uint8_t *)body, &len, NULL) &&
	    !payload_finish(&p, NULL))
		CHECK(!p.chain && p.length == len);
	payload_done(&p);
}

static void read_intact_keys(const char *text)
{
	CLEANUP(free_str) char *copy = mem_strdup(text);
	struct access_key *keys = NULL;
	size_t count = 0;

	if (!copy || access_keys_parse_intact(copy, &keys, &count) != 0)
		return;
	for (size_t i = 0; i < count; i++)
		CHECK(keys[i].secret && (!i || access_key_compare(&keys[i - 1], &keys[i]) < 0));
	(void)mem_free(keys);
}

/* Only a grant of the whole dataset reaches out of a directory, and writing includes reading. */
static void check_paths(const struct access_key *key)
{
	static const char *const paths[] = {NULL, "d/", "d/f", "e/f"};

	CHECK(access_key_allows_path(key, "a/b", "d/../f", false) == access_key_allows(key, "a/b"));
	CHECK(access_key_allows_path(key, "a/b", "d/..\\f", true) == access_key_allows_write(key, "a/b"));
	for (size_t i = 0; i < LENGTH(paths); i++)
		CHECK(!access_key_allows_path(key, "a/b", paths[i], true) ||
		      access_key_allows_path(key, "a/b", paths[i], false));
}

static void read_keys(const char *text)
{
	CLEANUP(free_str) char *copy = mem_strdup(text);
	struct access_key *keys = NULL;
	size_t count = 0;

	read_intact_keys(text);
	if (!copy || access_keys_parse(copy, &keys, &count, NULL) != 0)
		return;
	for (size_t i = 0; i < count; i++) {
		CHECK(access_key_allows(&keys[i], "a/b") || keys[i].namespace_ || keys[i].datasets);
		CHECK(!access_key_allows_write(&keys[i], "a/b") || access_key_allows(&keys[i], "a/b"));
		check_paths(&keys[i]);
	}
	CLEANUP(free_str) char *broken = mem_printf("%s\n[section]\nmistake", text);
	struct access_key *kept = NULL;
	size_t kept_count = 0;
	if (broken && access_keys_parse_unchanged(broken, keys, count, &kept, &kept_count) == 0)
		CHECK(kept_count == count);
	(void)mem_free(kept);
	(void)mem_free(keys);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup((const char *)data, size);
	CLEANUP(free_str) char *scratch = mem_alloc(2 * size + 2);
	struct request r = {.method = "GET"};
	struct signature signature;
	uint64_t from, to;
	char *rest = text;

	if (!text || !scratch)
		return 0;
	read_keys(text);
	read_login_texts(text);
	const char *target = strsep(&rest, "\n");
	while (rest && *rest != '\n' && r.header_count < REQUEST_FIELDS_MAX) {
		char *value = strsep(&rest, "\n");
		const char *name = strsep(&value, ":");
		r.headers[r.header_count++] = (struct request_field){name, value ? value : ""};
	}
	if (request_parse(&r, target, NULL, scratch, NULL))
		return 0;
	if (rest && *rest)
		read_body(&r, rest + 1);
	(void)request_conditions(&r, "abc", 1000);
	CHECK(request_range(&r, "abc", 1000, 100, &from, &to) == 416 || (from < to && to <= 100));
	if (signature_parse(&r, 1767225600, &signature, NULL) == S3_OK)
		CHECK(signature_verify(&r, &signature, "secret", NULL) != S3_OK);
	(void)request_add_query_headers(&r, NULL);
	return 0;
}
