/*
 * Any bytes as a capability: what is taken apart is put together to the same bytes, and nothing is taken by a node whose authority
 * nobody has ever seen. Its voucher is looked at also where the signature is wrong, which a stranger can make right.
 *
 * Decoders: common/capability/codec.c
 */
#include "common/base/mem.h"
#include "common/capability/codec.h"
#include "common/tls/test_certs.h"
#include "common/tls/voucher.h"

#define NOW_S 1800000000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tls *the_node(void)
{
	static struct tls *node; /* for the life of the process: keys take long to make */

	if (!node) {
		struct test_cert authority = test_authority_new();
		node = test_tls(&authority, "spiffe://larder.example/node/n1");
		test_cert_free(&authority);
	}
	return node;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct capability_parts p;
	struct capability c;
	struct err err = {0};

	CHECK(capability_open(the_node(), data, size, NOW_S, &c, &err) == -EKEYREJECTED && err.text[0]);
	if (capability_decode(data, size, &p, NULL) != 0)
		return 0;
	CLEANUP(mem_free) void *again = mem_alloc(size);
	CHECK(again && capability_size(&p) == size);
	capability_encode(&p, again);
	CHECK(memcmp(again, data, size - CAPABILITY_SIGNATURE_BYTES) == 0);
	const struct voucher_claim claim = {p.voucher, p.voucher_len, {{0}}, TLS_MASTER, NOW_S};
	CHECK(voucher_check(the_node(), &claim, &err) == -EACCES);
	(void)!capability_allows(&p.says, "vision/set", 1, NOW_S, &err); /* either, but no overflow */
	return 0;
}
