/*
 * Pages of listings and error bodies, fed in two parts cut at a place the input chooses. The same bytes in small pieces
 * must give the same page.
 *
 * Decoders: common/source/s3/s3_list.c common/source/web/xml_scan.c common/source/s3/s3_error.c
 * common/source/s3/s3_lifecycle.c
 */
#include <stdlib.h>
#include <string.h>

#include "common/base/attr.h"
#include "common/base/mem.h"
#include "common/source/s3/s3_lifecycle.h"
#include "common/source/s3/s3_list.h"
#include "common/source/s3/s3_error.h"
#include "common/source/versions.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PIECE = 16 };

/* As the body of a refusal, of each kind of request. */
static void try_error(const uint8_t *data, size_t size)
{
	static const int statuses[] = {301, 400, 403, 404, 503};
	struct s3_error e;
	struct err err = {0};
	bool retry;

	s3_error_parse(data, size, &e);
	CHECK(strlen(e.code) < sizeof e.code && strlen(e.message) < sizeof e.message);
	CHECK(!s3_versioning_enabled(data, size) || strcmp(e.status, "Enabled") == 0);
	CHECK(!s3_error_is_of_expiry(e.code) || s3_error_is_of_keys(e.code));
	for (size_t i = 0; i < LENGTH(statuses); i++) {
		struct response r = {.status = statuses[i], .request_id = "id", .region = "eu-x-1"};
		int code = s3_error_code((enum s3_request_kind)(i % 3), r.status, e.code, &retry);
		CHECK(code < 0 && s3_error_words(&err, code, "label", "a/key", &r, &e) == code);
	}
}

static void try_history(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup(size ? (const char *)data : "", size);
	CLEANUP(s3_list_free) struct s3_list *l = NULL;
	struct s3_list_page page;

	(void)!s3_lifecycle_expiry(text, "a/", 1, &(struct source_expiry){0});
	if (s3_list_new("a/", "", &l) < 0)
		return;
	s3_list_take_history(l);
	if (s3_list_feed(l, data, size, NULL) == 0 && s3_list_finish(l, &page, NULL) == 0)
		for (const struct source_version *v = page.versions;
		     v && v < page.versions + page.version_count; v++)
			CHECK(v->key_len > 0 && !memchr(v->key, '\0', v->key_len) &&
			      !memchr(v->id, '\0', v->id_len));
}

static bool same_entry(const struct source_entry *a, const struct source_entry *b)
{
	return a->type == b->type && a->key_len == b->key_len && memcmp(a->key, b->key, a->key_len) == 0 &&
	       a->size == b->size && a->mtime_ns == b->mtime_ns &&
	       validator_equal(&a->validator, &b->validator);
}

/* What @a came to, with @rc, is what pieces come to in which no entry is whole. */
static void check_pieces(struct s3_list_page a, int rc, const uint8_t *data, size_t size)
{
	struct s3_list_page b = {0};
	CLEANUP(s3_list_free) struct s3_list *pieces = NULL;
	int other = s3_list_new("a/", "", &pieces);

	if (other < 0)
		return;
	for (size_t at = 0; at < size && other == 0; at += PIECE)
		other = s3_list_feed(pieces, data + at, MIN((size_t)PIECE, size - at), NULL);
	if (other == 0)
		other = s3_list_finish(pieces, &b, NULL);
	CHECK(other == rc);
	if (rc < 0)
		return;
	CHECK(a.count == b.count && a.keys == b.keys && !a.token == !b.token);
	CHECK(!a.token || strcmp(a.token, b.token) == 0);
	for (size_t i = 0; i < a.count; i++)
		CHECK(same_entry(&a.entries[i], &b.entries[i]));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct s3_list_page page = {0};
	CLEANUP(s3_list_free) struct s3_list *l = NULL;

	if (s3_list_new("a/", "", &l) < 0)
		return 0;
	size_t cut = size > 0 ? data[0] % size : 0;
	int rc = s3_list_feed(l, data, cut, NULL);
	if (rc == 0)
		rc = s3_list_feed(l, data + cut, size - cut, NULL);
	if (rc == 0)
		rc = s3_list_finish(l, &page, NULL);
	check_pieces(page, rc, data, size);
	if (rc == 0) {
		for (size_t i = 0; i < page.count; i++)
			CHECK(page.entries[i].key_len > 0 &&
			      !memchr(page.entries[i].key, '\0', page.entries[i].key_len));
	}
	s3_list_reset(l);
	s3_list_take_prefixes(l);
	if (s3_list_feed(l, data, size, NULL) == 0 && s3_list_finish(l, &page, NULL) == 0)
		for (size_t i = 0; i < page.count; i++)
			CHECK(!memchr(page.entries[i].key, '\0', page.entries[i].key_len));
	try_error(data, size);
	try_history(data, size);
	return 0;
}
