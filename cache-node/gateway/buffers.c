/*
 * The memory for request and response bodies. A tenant can hold three times what is still free, so it never locks others out.
 * Small bodies, which a socket takes at once, may exceed the budget, so that stalled transfers do not hold them up.
 */
#include <string.h>

#include "cache-node/gateway/internal.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define BUDGET_BYTES        ((size_t)80 << 20)
#define SMALL_BYTES         ((size_t)32 << 10)
#define SMALL_RESERVE_BYTES ((size_t)8 << 20)

/* Tenants with the same hash share an account. */
static size_t *account_of(const struct exchange *x)
{
	const char *name = x->key->namespace_ ? x->key->namespace_
			   : x->session.user  ? x->session.user
					      : x->key->id;

	return &x->gateway->tenant_bytes[crc32c(0, name, strlen(name)) % LENGTH(x->gateway->tenant_bytes)];
}

static size_t reserve(struct exchange *x, size_t needed, size_t wanted)
{
	struct gateway *g = x->gateway;
	size_t *held = account_of(x);

	LOCK_GUARD(&g->lock);
	size_t size = g->buffer_bytes < BUDGET_BYTES / 4 ? wanted : MIN(needed, wanted);
	size_t budget = BUDGET_BYTES + (size <= SMALL_BYTES ? SMALL_RESERVE_BYTES : 0);
	if (g->buffer_bytes + size > budget || *held >= 3 * (budget - g->buffer_bytes))
		return 0;
	g->buffer_bytes += size;
	*held += size;
	return size;
}

enum s3_code buffer_acquire(struct exchange *x, size_t needed, size_t wanted)
{
	buffer_release(x);
	x->buffer_size = reserve(x, MAX(needed, (size_t)1), MAX(wanted, (size_t)1));
	x->buffer = x->buffer_size ? mem_alloc(x->buffer_size + 1) : NULL;
	return x->buffer ? S3_OK
			 : S3_FAIL(&x->err, S3_SlowDown, "Too many transfers are in progress on this node.");
}

void buffer_release(struct exchange *x)
{
	if (!x->buffer_size)
		return;
	x->buffer = mem_free(x->buffer);
	LOCK_GUARD(&x->gateway->lock);
	x->gateway->buffer_bytes -= x->buffer_size;
	*account_of(x) -= x->buffer_size;
	x->buffer_size = 0;
}
