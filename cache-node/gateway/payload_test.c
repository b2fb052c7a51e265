/*
 * The example of "Including Trailing Headers (Chunked Upload)" in the Amazon S3 API Reference, and the check values of the CRCs.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "cache-node/gateway/payload.h"
#include "common/base/bytes.h"

#define DATA_BYTES 66560

static char body[DATA_BYTES + 1024];

static char *insert(char *at, const char *text)
{
	return mempcpy(at, text, strlen(text));
}

static size_t make_body(void)
{
	memset(body, 'a', sizeof body);
	char *at = insert(
		body,
		"10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2\r\n");
	at = insert(
		at + 65536,
		"\r\n400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7\r\n");
	at = insert(
		at + 1024,
		"\r\n0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992\r\n"
		"x-amz-checksum-crc32c:sOO8/Q==\r\n"
		"x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n");
	return (size_t)(at - body);
}

static enum s3_code decode(size_t size, size_t step)
{
	const struct request r = {
		.headers = {{"Authorization", "AWS4-HMAC-SHA256"},
			    {"x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"},
			    {"x-amz-decoded-content-length", "66560"},
			    {"x-amz-trailer", "x-amz-checksum-crc32c"}},
		.header_count = 4};
	const struct signature seed = {
		.region = "us-east-1",
		.service = "s3",
		.date = "20130524T000000Z",
		.value = "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e"};
	struct signature_chain chain;
	struct payload p = {0};

	assert_true(signature_chain_init(&chain, &seed, "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"));
	enum s3_code code = payload_init(&p, &r, &chain, true, NULL);
	for (size_t at = 0; !code && at < size; at += step) {
		size_t len = MIN(step, size - at);
		code = payload_decode(&p, (uint8_t *)body + at, &len, NULL);
	}
	if (!code)
		code = payload_finish(&p, NULL);
	payload_done(&p);
	return code;
}

static void signed_chunks_are_accepted_in_pieces_of_any_size(void **state)
{
	for (size_t step = 1; step < 2 * sizeof body; step += step / 2 + 1)
		assert_int_equal(decode(make_body(), step), S3_OK);
}

static void a_changed_or_missing_byte_is_noticed(void **state)
{
	for (size_t at = 0, size = make_body(); at < size; at += at < 100 || at > size - 1500 ? 1 : 997) {
		(void)make_body();
		assert_int_not_equal(decode(at, 4096), S3_OK);
		(void)make_body();
		body[at] = '\1';
		assert_int_not_equal(decode(size, 4096), S3_OK);
	}
}

static void the_crcs_of_parts_combine_to_the_check_value(void **state)
{
	static const char text[] = "123456789", *const check[] = {NULL, "cbf43926", "e3069283",
								  "ae8b14860a799888"};
	char hex[DIGEST_TEXT_SIZE];

	for (enum digest_kind kind = DIGEST_CRC32; kind <= DIGEST_CRC64NVME; kind++)
		for (size_t cut = 0; cut <= 9; cut++) {
			struct digest whole = {.kind = kind}, tail = {.kind = kind};
			digest_add(&whole, text, cut);
			digest_add(&tail, text + cut, 9 - cut);
			struct digest_value v = digest_finish(&tail);
			digest_combine(&whole, &v, 9 - cut);
			v = digest_finish(&whole);
			hex_encode(v.bytes, v.len, hex);
			assert_string_equal(hex, check[kind]);
		}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(signed_chunks_are_accepted_in_pieces_of_any_size),
		cmocka_unit_test(a_changed_or_missing_byte_is_noticed),
		cmocka_unit_test(the_crcs_of_parts_combine_to_the_check_value),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
