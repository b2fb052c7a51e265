/*
 * Each input is tried as a reference, a challenge, a key, Docker's config.json, a manifest, and two tar layers, the second of which
 * arrives in pieces. Tar headers get the right checksum.
 *
 * Decoders: common/source/oci/reference.c common/source/oci/artifact.c common/source/oci/tar_index.c
 */
#include <stdio.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/source/oci/tar_index.h"
#include "common/source/web/checksum.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { BLOCK = 512, SUM_AT = 148, MAGIC_AT = 257, PIECE = 333 };

static int check_entry(UNUSED void *ctx, const struct source_entry *e)
{
	char clean[OCI_PATH_MAX + 1];
	struct oci_key key;

	CHECK(e->path_len && oci_clean_path(e->path, clean, NULL) == 0 && strcmp(clean, e->path) == 0);
	CHECK(e->type != SOURCE_TYPE_SYMLINK || *e->target != '/');
	if (e->type == SOURCE_TYPE_FILE) {
		CHECK(oci_key_parse(e->key, &key) && e->size <= key.layer_size - key.offset &&
		      e->validator.kind);
		CHECK(!key.checksum || checksum_parse(&(struct checksum){0}, key.checksum));
	}
	return 0;
}

static void repair_sums(uint8_t *tar, size_t size)
{
	for (uint8_t *block = tar; (size_t)(tar + size - block) >= BLOCK; block += BLOCK) {
		unsigned sum = 0;

		if (memcmp(block + MAGIC_AT, "ustar", 5) != 0)
			continue;
		memset(block + SUM_AT, ' ', 8);
		for (size_t i = 0; i < BLOCK; i++)
			sum += block[i];
		(void)snprintf((char *)block + SUM_AT, 7, "%06o", sum & 0777777);
	}
}

static int index_layer(const uint8_t *tar, size_t size, size_t piece, struct oci_layer *layer)
{
	const struct hash256 hash = hash256_of(tar, size);
	char hex[HASH256_HEX];
	int r = 0;

	hash256_hex(&hash, hex);
	*layer = (struct oci_layer){.size = size, .is_tar = true};
	(void)snprintf(layer->digest, sizeof layer->digest, "sha256:%s", hex);
	CLEANUP(tar_index_free) struct tar_index *t = tar_index_new(layer);
	while (!r && !layer->is_indexed) {
		uint64_t at = tar_index_position(t);

		CHECK(at < size);
		r = tar_index_feed(t, at, tar + at, MIN(piece, size - at), NULL);
	}
	return r;
}

/* An input that ends with "+" is extended by zeros, so that its large members are skipped. */
static void read_layers(const uint8_t *data, size_t len)
{
	size_t size = data[len - 1] == '+' ? len / BLOCK * BLOCK + TAR_SMALL_LAYER + 4 * BLOCK : len;
	CLEANUP(mem_free) void *tar = mem_calloc(size, 1);
	CLEANUP(oci_artifact_free) struct oci_artifact *a = mem_calloc(1, sizeof *a + 2 * sizeof *a->layers);

	repair_sums(memcpy(tar, data, size == len ? len : len - 1), len);
	a->count = 2;
	int r = index_layer(tar, size, size, &a->layers[0]);
	CHECK(index_layer(tar, size, PIECE, &a->layers[1]) == r && a->layers[0].count == a->layers[1].count);
	CHECK(r || oci_artifact_each(a, check_entry, NULL) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_calloc(size + 1, 1);
	CLEANUP(oci_artifact_free) struct oci_artifact *artifact = NULL;
	struct oci_reference reference;

	if (!size)
		return 0;
	memcpy(text, data, size);
	if (oci_reference_parse(text, &reference)) {
		CHECK(!strpbrk(reference.repository, "?#% ") && !strstr(reference.repository, "/.") &&
		      !strpbrk(reference.version, "/?#% "));
		(void)mem_free(oci_default_endpoint(&reference));
	}
	const struct oci_challenge challenge = oci_challenge_parse(text);
	CHECK(challenge.scheme != OCI_BEARER || *challenge.realm);
	(void)!oci_key_parse(text, &(struct oci_key){0});
	CLEANUP(json_free) cJSON *config = cJSON_Parse(text);
	(void)oci_find_login(config, "https://registry-1.docker.io", "org/model");
	if (oci_artifact_parse(text, size, &artifact, NULL) == 0)
		CHECK(oci_artifact_each(artifact, check_entry, NULL) == 0);
	read_layers(data, size);
	return 0;
}
