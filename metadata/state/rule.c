/* What people lay down for others: quotas of namespaces, grants to them, and who is revoked. */
#include <errno.h>
#include <stdlib.h>

#include "common/base/mem.h"
#include "metadata/state/fields.h"
#include "metadata/state/internal.h"

/* ---- quotas ---- */

static bool next_row(const struct layout *l, struct slice *rows, void *ret)
{
	struct reader r = reader_over(rows->p, rows->len);

	if (!rows->len || !fields_decode(l, &r, ret))
		return false;
	*rows = (struct slice){r.p, reader_left(&r)};
	return true;
}

/* The names that the rows of quotas give. False: a row is not well formed or out of order, or there are more than there
 * may be. */
static bool quota_names(struct slice rows, struct slice names[STATE_QUOTAS_MAX], uint32_t *ret_count)
{
	struct quota_row q;
	struct slice last = {NULL, 0};
	uint32_t count = 0;

	while (next_row(&quota_row_layout, &rows, &q)) {
		if (slice_compare(q.name, last) <= 0 || count >= STATE_QUOTAS_MAX ||
		    (q.limit_bytes && q.floor_bytes > q.limit_bytes))
			return false;
		last = names[count++] = q.name;
	}
	*ret_count = count;
	return rows.len == 0;
}

static int by_bytes(const void *a, const void *b)
{
	return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Whether namespaces rise, and each has one of the quotas @names. */
static bool owners_valid(struct slice rows, const struct slice *names, uint32_t count)
{
	struct owner_row o;
	struct slice last = {NULL, 0};

	while (next_row(&owner_row_layout, &rows, &o)) {
		if (slice_compare(o.namespace_, last) <= 0 ||
		    !bsearch(&o.quota, names, count, sizeof *names, by_bytes))
			return false;
		last = o.namespace_;
	}
	return rows.len == 0;
}

static bool rows_valid(const struct command *c)
{
	struct slice names[STATE_QUOTAS_MAX];
	uint32_t count = 0;

	return quota_names(c->quotas_put.quotas, names, &count) &&
	       owners_valid(c->quotas_put.owners, names, count);
}

static int put_rows(struct state *s, struct slice quotas, struct slice owners)
{
	struct quota_row q;
	struct owner_row o;
	int rc = 0;

	while (rc == 0 && next_row(&quota_row_layout, &quotas, &q)) {
		struct record r = {.kind = RECORD_QUOTA, .name = q.name};
		r.quota.floor_bytes = q.floor_bytes;
		r.quota.limit_bytes = q.limit_bytes;
		rc = store_put(s, &r);
	}
	while (rc == 0 && next_row(&owner_row_layout, &owners, &o)) {
		struct record r = {.kind = RECORD_OWNER, .name = o.namespace_};
		r.owner.quota = o.quota;
		rc = store_put(s, &r);
	}
	return rc;
}

int do_quotas_put(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record all = {.kind = RECORD_QUOTAS};

	if (store_get(kv_now(s->kv), &all) && c->quotas_put.generation < all.quotas.generation) {
		*ret_value = all.quotas.generation;
		return -ESTALE;
	}
	if (!rows_valid(c))
		return -EINVAL;
	all.quotas.generation = c->quotas_put.generation;
	int rc = store_put(s, &all);
	if (rc == 0)
		rc = store_delete_all(s, RECORD_ALL, &(struct record){.kind = RECORD_QUOTA});
	if (rc == 0)
		rc = store_delete_all(s, RECORD_ALL, &(struct record){.kind = RECORD_OWNER});
	return rc == 0 ? put_rows(s, c->quotas_put.quotas, c->quotas_put.owners) : rc;
}

/* ---- grants ---- */

int do_grant_put(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record r = {
		.kind = RECORD_GRANT, .name = c->grant_put.namespace_, .second = c->grant_put.name};

	if (store_get(kv_now(s->kv), &r) && c->grant_put.generation < r.grant.generation) {
		*ret_value = r.grant.generation;
		return -ESTALE;
	}
	r.grant.generation = c->grant_put.generation;
	r.grant.dataset = c->grant_put.dataset;
	r.grant.to = c->grant_put.to;
	return store_put(s, &r);
}

int do_grant_delete(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record r = {.kind = RECORD_GRANT, .name = c->grant.namespace_, .second = c->grant.name};

	(void)ret_value;
	return store_get(kv_now(s->kv), &r) ? store_delete(s, &r) : -ENOENT;
}

/* ---- who is revoked ---- */

uint64_t state_revoked_generation(const struct state *s)
{
	struct record r = {.kind = RECORD_REVOKED};

	return store_get(kv_now(s->kv), &r) ? r.revoked.generation : 0;
}

/* Puts @holder on the list, or takes it off. */
static int set_revoked(struct state *s, struct slice holder, bool revoked)
{
	struct record r = {.kind = RECORD_REVOKED};
	struct slice old = store_get(kv_now(s->kv), &r) ? r.revoked.holders : (struct slice){NULL, 0}, one;
	CLEANUP(mem_free) void *list = mem_alloc(old.len + VARINT_MAX + holder.len);
	bool was = false;
	size_t len = 0;

	if (!list)
		return -ENOMEM;
	while (list_next(&old, &one)) {
		if (slice_equal(one, holder))
			was = true;
		else
			len = list_add(list, len, one);
	}
	if (was == revoked)
		return revoked ? 0 : -ENOENT;
	if (revoked)
		len = list_add(list, len, holder);
	if (len > STATE_LIST_MAX)
		return -EFBIG;
	r.revoked.generation = state_id(s);
	r.revoked.holders = (struct slice){list, len};
	return store_put(s, &r);
}

int do_revoke(struct state *s, const struct command *c, uint64_t *ret_value)
{
	(void)ret_value;
	return set_revoked(s, c->revoke.holder, true);
}

int do_readmit(struct state *s, const struct command *c, uint64_t *ret_value)
{
	(void)ret_value;
	return set_revoked(s, c->revoke.holder, false);
}
