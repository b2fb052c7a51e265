#include "common/tls/revoked.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"

struct revoked {
	atomic_uint refs;
	size_t count;
	char *holders[]; /* sorted */
};

static int by_text(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

int revoked_new(char *const *holders, size_t count, struct revoked **ret)
{
	if (!count) {
		*ret = NULL;
		return 0;
	}
	CLEANUP(revoked_unref) struct revoked *r = mem_calloc(1, sizeof *r + count * sizeof r->holders[0]);
	if (!r)
		return -ENOMEM;
	atomic_init(&r->refs, 1);
	for (; r->count < count; r->count++) {
		r->holders[r->count] = mem_strdup(holders[r->count]);
		if (!r->holders[r->count])
			return -ENOMEM;
	}
	qsort(r->holders, count, sizeof r->holders[0], by_text);
	*ret = TAKE(r);
	return 0;
}

struct revoked *revoked_ref(struct revoked *r)
{
	if (r)
		atomic_fetch_add(&r->refs, 1);
	return r;
}

struct revoked *revoked_unref(struct revoked *r)
{
	if (!r || atomic_fetch_sub(&r->refs, 1) > 1)
		return NULL;
	for (size_t i = 0; i < r->count; i++)
		(void)mem_free(r->holders[i]);
	return mem_free(r);
}

bool revoked_has(const struct revoked *r, const struct tls_name *who)
{
	char holder[TLS_HOLDER_MAX];
	const char *key = holder;

	if (!r)
		return false;
	tls_holder_format(who, holder);
	return bsearch(&key, r->holders, r->count, sizeof r->holders[0], by_text) != NULL;
}

bool revoked_equal(const struct revoked *a, const struct revoked *b)
{
	if (!a || !b)
		return a == b;
	for (size_t i = 0; a->count == b->count && i < a->count; i++)
		if (strcmp(a->holders[i], b->holders[i]) != 0)
			return false;
	return a->count == b->count;
}
