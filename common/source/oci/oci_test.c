#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/source/oci/tar_index.h"
#include "common/source/web/checksum.h"

#define DIGEST "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

enum { BLOCK = 512, TAR_MAX = 8 << 20, TEXT_MAX = 512 };

static void references_name_a_url(UNUSED void **state)
{
	static const char *const rows[][2] = {
		{"ghcr.io/org/model:v1.0", "https://ghcr.io org/model v1.0"},
		{"localhost:5000/m", "http://localhost:5000 m latest"},
		{"127.0.0.1.example:5000/m:v@" DIGEST, "https://127.0.0.1.example:5000 m " DIGEST},
		{"[::1]:5000/m@" DIGEST, "http://[::1]:5000 m " DIGEST},
		{"docker.io/ubuntu", "https://registry-1.docker.io library/ubuntu latest"},
		{"model:v1"},
		{"h/Model"},
		{"h/a/../b"},
		{"h/a:"},
		{"h/a/"},
		{"h/a@sha256:12"},
		{"u@h/a"},
		{"h/a?x"},
		{"oci://h/a"}};
	struct oci_reference r;
	char text[TEXT_MAX];

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(oci_reference_parse(rows[i][0], &r), rows[i][1] != NULL);
		if (!rows[i][1])
			continue;
		CLEANUP(free_str) char *endpoint = oci_default_endpoint(&r);
		(void)snprintf(text, sizeof text, "%.99s %s %s", endpoint, r.repository, r.version);
		assert_string_equal(text, rows[i][1]);
	}
}

static void a_login_is_only_for_its_registry(UNUSED void **state)
{
	static const char *const rows[][3] = {
		{"https://r.example", "org/m", "r.example"},
		{"https://r.example", "team/m", "https://r.example/team/"},
		{"https://r.example", "team2/m", "r.example"},
		{"https://registry-1.docker.io", "a/b", "https://index.docker.io/v1/"},
		{"https://a.cloud.example", "m", "*.cloud.example"},
		{"https://a.b.cloud.example", "m"},
		{"https://r.example:5000", "m"},
		{"https://r.example.other", "m"},
		{"https://helper.example", "m"}};
	CLEANUP(json_free)
	cJSON *config = json_make(
		"{'auths': {'r.example': {'auth': ''}, 'https://r.example/team/': {'auth': ''}, 'helper.example': {},"
		"'https://index.docker.io/v1/': {'auth': ''}, '*.cloud.example': {'auth': ''}}}");

	for (size_t i = 0; i < LENGTH(rows); i++) {
		const cJSON *found = oci_find_login(config, rows[i][0], rows[i][1]);

		assert_string_equal(found ? found->string : "", rows[i][2] ? rows[i][2] : "");
	}
}

static void a_challenge_may_have_commas_in_its_values(UNUSED void **state)
{
	const struct oci_challenge c =
		oci_challenge_parse("bearer scope=\"a:pull,realm=x\", Realm=\"https://t/\\\"\",service=s");

	assert_true(c.scheme == OCI_BEARER && strcmp(c.realm, "https://t/\"") == 0 &&
		    strcmp(c.service, "s") == 0);
	assert_int_equal(oci_challenge_parse("Basic realm=\"r\"").scheme, OCI_BASIC);
	assert_int_equal(oci_challenge_parse("Bearer error=\"x\"").scheme, OCI_NO_CHALLENGE);
}

/* ---- layers ---- */

static struct tar {
	uint8_t bytes[TAR_MAX];
	size_t size;
} tar;

/* Returns the offset of its content, which is random. */
static size_t add_member(char type, const char *name, const char *target, size_t size, struct rng *rng)
{
	char *h = memset(tar.bytes + tar.size, 0, size + 4 * BLOCK);
	size_t offset = tar.size + BLOCK;
	unsigned sum = 0;

	(void)snprintf(h, 100, "%s", name);
	(void)snprintf(h + 124, 12, "%011o", (unsigned)size);
	(void)snprintf(h + 148, 109, "        %c%s", type, target);
	for (size_t i = 0; i < BLOCK; i++)
		sum += (uint8_t)h[i];
	(void)snprintf(h + 148, 7, "%06o", sum & 0777777);
	for (size_t i = 0; i < size; i += sizeof(uint64_t)) {
		uint64_t word = rng_next(rng);

		memcpy(tar.bytes + offset + i, &word, MIN(sizeof word, size - i));
	}
	tar.size = offset + (size + BLOCK - 1) / BLOCK * BLOCK;
	return offset;
}

static void end_layer(struct oci_layer *ret)
{
	const struct hash256 hash = hash256_of(tar.bytes, tar.size += 2 * BLOCK);
	char hex[HASH256_HEX];

	hash256_hex(&hash, hex);
	*ret = (struct oci_layer){.size = tar.size, .is_tar = true};
	(void)snprintf(ret->digest, sizeof ret->digest, "sha256:%s", hex);
	tar.size = 0;
}

/* Feeds pieces of random sizes, which may begin early, as after a retry. */
static int index_layer(struct oci_layer *layer, struct rng *rng, struct err *err)
{
	CLEANUP(tar_index_free) struct tar_index *t = tar_index_new(layer);
	int r = 0;

	while (!r && !layer->is_indexed) {
		uint64_t at = tar_index_position(t) - rng_below(rng, MIN(tar_index_position(t), 100u) + 1);
		uint64_t len = 1 + rng_below(rng, 3000);

		r = tar_index_feed(t, at, tar.bytes + at, MIN(len, layer->size - at), err);
	}
	return r;
}

static bool passes_checksum(const struct oci_entry *e)
{
	struct checksum sum;

	assert_true(checksum_parse(&sum, e->checksum) && checksum_start(&sum) == 0);
	checksum_add(&sum, tar.bytes + e->offset, e->size);
	int r = checksum_check(&sum, NULL);
	checksum_done(&sum);
	return r == 0;
}

/* A damaged byte fails the listing or a checksum, unless the layer has a large member before its last one. */
static void members_are_found_and_damage_is_noticed(UNUSED void **state)
{
	static const size_t sizes[] = {
		0, 1, BLOCK, 5000, TAR_SMALL_MEMBER, TAR_SMALL_MEMBER + 1, TAR_SMALL_LAYER + 7};

	for (uint64_t seed = 0; seed < 40; seed++) {
		struct rng rng = rng_seeded(seed);
		size_t count = 1 + rng_below(&rng, 4), offsets[4], lengths[4];
		bool has_early_large = false;
		struct oci_layer layer;

		for (size_t i = 0; i < count; i++) {
			lengths[i] = sizes[rng_below(&rng, LENGTH(sizes))];
			offsets[i] = add_member('0', (char[]){(char)('a' + i), '\0'}, "", lengths[i], &rng);
			has_early_large |= i + 1 < count && lengths[i] > TAR_SMALL_MEMBER;
		}
		end_layer(&layer);
		bool is_verified = !has_early_large || layer.size <= TAR_SMALL_LAYER;
		assert_true(index_layer(&layer, &rng, NULL) == 0 && layer.count == count);
		for (const struct oci_entry *e = layer.entries; e < layer.entries + count; e++)
			if (e->offset != offsets[*e->path - 'a'] || e->size != lengths[*e->path - 'a'] ||
			    (e->checksum ? !passes_checksum(e) : is_verified))
				fail_msg("seed %d: %s", (int)seed, e->path);
		oci_layer_clear(&layer);
		tar.bytes[offsets[rng_below(&rng, count)]] ^= 1;
		if (is_verified && index_layer(&layer, &rng, NULL) == 0 &&
		    passes_checksum(&layer.entries[count - 1]))
			fail_msg("seed %d: the damage went unnoticed", (int)seed);
		oci_layer_clear(&layer);
	}
}

static int add_name(void *text, const struct source_entry *e)
{
	(void)snprintf((char *)text + strlen(text), TEXT_MAX - strlen(text), "%s%s:%d ", e->path,
		       e->type == SOURCE_TYPE_DIR ? "/" : "", (int)e->size);
	return 0;
}

/* Each word of @layers is a member: its type and name, and perhaps ">" and a target. "|" ends a layer. A file has as many bytes as
 * its layer's number. Returns the listing, or the message. */
static const char *apply(const char *layers)
{
	static struct err result;
	CLEANUP(oci_artifact_free) struct oci_artifact *a = mem_calloc(1, sizeof *a + 4 * sizeof *a->layers);
	CLEANUP(free_str) char *copy = mem_printf("%s |", layers);
	struct rng rng = rng_seeded(1);
	int r = 0;

	result = (struct err){0};
	for (char *rest = copy, *word; !r && (word = strsep(&rest, " "));) {
		const char *name = strsep(&word, ">");

		if (*name != '|') {
			(void)add_member(*name, name + 1, word ? word : "",
					 *name == '0' && !strstr(name, ".wh.") ? a->count + 1 : 0, &rng);
			continue;
		}
		end_layer(&a->layers[a->count]);
		r = index_layer(&a->layers[a->count++], &rng, &result);
	}
	assert_true(r || oci_artifact_each(a, add_name, result.text) == 0);
	return result.text;
}

static void later_layers_replace_and_remove(UNUSED void **state)
{
	assert_string_equal(apply("5./ 0./a 0d//b 1c>./a 6fifo | 0a"), "a:2 c:1 d/b:1 ");
	assert_string_equal(apply("0d/a 0d.x 0e/a 0f | 0.wh.d 0e/b 0e/.wh..wh..opq 0.wh.f | 0d/c"),
			    "d/c:3 d.x:1 e/b:2 ");
	assert_string_equal(apply("0d/a 0e | 0d 5e/ | 0.wh.g 0g"), "d:2 e/:0 g:3 ");
	assert_string_equal(apply("0a | 0.wh..wh..opq 2d/l>../b"), "d/l:0 ");
}

static void nothing_leaves_the_root(UNUSED void **state)
{
	static const char *const rows[] = {"0../a",   "0a/../../b", "0/etc/a",      "1a>../b",
					   "2a>/etc", "2a>..",      "2d/a>../../b", "2a>. 2b>a/.."};

	for (size_t i = 0; i < LENGTH(rows); i++)
		assert_non_null(strstr(apply(rows[i]), "the root of the artifact"));
}

static void the_media_type_and_the_annotations_tell_a_file_from_an_archive(UNUSED void **state)
{
	static const char *const title = "org.opencontainers.image.title", *const path =
										   "org.cncf.model.filepath";
	const char *const rows[][4] = {
		{"application/vnd.oci.image.layer.v1.tar", title, "d/a.bin", "d/a.bin:7 "},
		{"application/vnd.oci.image.layer.v1.tar", "other", "a", "tar"},
		{"application/vnd.cncf.model.weight.v1.tar", path, "a", "tar"},
		{"application/vnd.cncf.model.weight.v1.raw", path, "./a", "a:7 "},
		{"application/gzip", title, "a.gz", "a.gz:7 "},
		{"application/vnd.cncf.model.weight.v1.tar+zstd", path, "a", "oras push"},
		{"application/vnd.docker.image.rootfs.diff.tar.gzip", "other", "a", "is compressed"},
		{"application/octet-stream", "other", "a", "no file name"},
		{"application/octet-stream", title, "../a", "leaves the root"}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(oci_artifact_free) struct oci_artifact *a = NULL;
		CLEANUP(free_str)
		char *text = mem_printf(
			"{\"schemaVersion\": 2, \"layers\": [{\"mediaType\": \"%s\", \"digest\": \"" DIGEST
			"\", \"size\": 7, \"annotations\": {\"%s\": \"%s\"}}]}",
			rows[i][0], rows[i][1], rows[i][2]);
		struct err result = {0};

		if (oci_artifact_parse(text, strlen(text), &a, &result) == 0)
			assert_int_equal(oci_artifact_each(a, add_name, result.text), 0);
		assert_non_null(strstr(a && a->layers->is_tar ? "tar" : result.text, rows[i][3]));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(references_name_a_url),
		cmocka_unit_test(a_login_is_only_for_its_registry),
		cmocka_unit_test(a_challenge_may_have_commas_in_its_values),
		cmocka_unit_test(members_are_found_and_damage_is_noticed),
		cmocka_unit_test(later_layers_replace_and_remove),
		cmocka_unit_test(nothing_leaves_the_root),
		cmocka_unit_test(the_media_type_and_the_annotations_tell_a_file_from_an_archive)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
