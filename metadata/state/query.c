#include <string.h>

#include "metadata/state/fields.h"
#include "metadata/state/internal.h"
#include "metadata/state/query.h"

/* Names come from callers as they are. One that no record can have would not fit into a key. */
static bool may_be_there(const struct record *r)
{
	return r->name.len <= STATE_NAME_MAX && r->second.len <= STATE_NAME_MAX;
}

bool query_get(const struct state_view *v, struct record *r)
{
	return may_be_there(r) && store_get(v->map, r);
}

bool query_next(const struct state_view *v, enum record_depth depth, bool first, struct record *r)
{
	return ((first && depth == RECORD_ALL) || may_be_there(r)) && store_next(v->map, depth, first, r);
}

bool query_build_runs(const struct state_view *v, struct slice dataset, uint64_t build)
{
	struct record head = {.kind = RECORD_HEAD, .name = dataset};

	return build && store_get(v->map, &head) && build_runs(&head, build, v->facts.time_ns);
}

uint64_t query_next_id(const struct state_view *v)
{
	return v->facts.last_id + 1;
}

uint64_t query_horizon(const struct state_view *v)
{
	return build_horizon(v->map, &v->facts);
}

/* ---- what has changed ---- */

struct walk {
	query_told *told;
	void *arg;
	struct key *after;
	bool goes_on;
};

static const struct record *read_record(const struct kv_record *r, struct record *ret)
{
	if (!r)
		return NULL;
	bool is_record = record_decode(r->key, r->value, ret);
	CHECK(is_record);
	return ret;
}

static bool on_difference(void *arg, const struct kv_record *was, const struct kv_record *is)
{
	struct walk *w = arg;
	struct slice key = is ? is->key : was->key;
	struct record old, new;

	if (*(const uint8_t *)key.p == RECORD_TIMER)
		return true;
	memcpy(w->after->bytes, key.p, key.len);
	w->after->len = (uint32_t)key.len;
	w->goes_on = w->told(w->arg, read_record(was, &old), read_record(is, &new));
	return w->goes_on;
}

bool query_diff(const struct state_view *from, const struct state_view *to, struct key *after,
		query_told *told, void *arg)
{
	struct key begin = *after;
	struct walk w = {told, arg, after, true};

	kv_diff(from ? from->map : NULL, to->map, key_slice(&begin), on_difference, &w);
	return w.goes_on;
}

/* ---- grants ---- */

/* Whether the list has "namespace" or "namespace/account". */
static bool names(struct slice list, struct slice namespace_, struct slice account)
{
	struct slice to;

	while (list_next(&list, &to)) {
		const char *slash = memchr(to.p, '/', to.len);
		struct slice whose = {to.p, slash ? (size_t)(slash - (const char *)to.p) : to.len};
		if (!slice_equal(whose, namespace_))
			continue;
		if (!slash || slice_equal((struct slice){slash + 1, to.len - whose.len - 1}, account))
			return true;
	}
	return false;
}

static bool has_access(const struct state_view *v, bool write, struct slice dataset, struct slice namespace_,
		       struct slice account)
{
	const char *slash = dataset.len ? memchr(dataset.p, '/', dataset.len) : NULL;

	if (!slash)
		return false;
	struct slice own = {dataset.p, (size_t)(slash - (const char *)dataset.p)};
	struct slice name = {slash + 1, dataset.len - own.len - 1};
	struct record r = {.kind = RECORD_GRANT, .name = own};
	if (slice_equal(own, namespace_))
		return true;
	for (bool first = true; store_next(v->map, RECORD_NAME, first, &r); first = false)
		if (slice_equal(r.grant.dataset, name) && names(r.grant.to, namespace_, account) &&
		    (!write || names(r.grant.to, slice_of(GRANT_WRITE), account)))
			return true;
	return false;
}

bool query_may_read(const struct state_view *v, struct slice dataset, struct slice namespace_,
		    struct slice account)
{
	return has_access(v, false, dataset, namespace_, account);
}

bool query_may_write(const struct state_view *v, struct slice dataset, struct slice namespace_,
		     struct slice account)
{
	return query_get(v, &(struct record){.kind = RECORD_WRITABLE, .name = dataset}) &&
	       has_access(v, true, dataset, namespace_, account);
}

/* ---- shares ---- */

/* total * part / whole, rounded down; part is at most whole. */
static uint64_t portion(uint64_t total, uint64_t part, uint64_t whole)
{
	__extension__ typedef unsigned __int128 wide;

	return (uint64_t)((wide)total * part / whole);
}

size_t query_shares(const struct state_view *v, uint64_t total_bytes, struct placement_node *ret, size_t max)
{
	struct record m = {.kind = RECORD_MEMBER};
	uint64_t whole = 0;
	size_t count = 0;

	for (bool first = true; store_next(v->map, RECORD_ALL, first, &m); first = false) {
		if (!m.member.live)
			continue;
		if (count < max)
			ret[count] = (struct placement_node){m.member.id, m.member.capacity_bytes};
		whole += MIN(m.member.capacity_bytes, UINT64_MAX - whole);
		count++;
	}
	if (total_bytes && total_bytes < whole)
		for (size_t i = 0; i < MIN(count, max); i++)
			ret[i].share_bytes = portion(total_bytes, ret[i].share_bytes, whole);
	return count;
}
