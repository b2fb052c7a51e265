/* The data groups, and which of them holds each writable dataset. */
#include <errno.h>

#include "common/namespace/id.h"
#include "metadata/state/internal.h"
#include "metadata/state/query.h"

static uint32_t count_groups(const struct kv_view *map)
{
	uint32_t count = 0;

	while (count < DATA_GROUPS_MAX &&
	       store_get(map, &(struct record){.kind = RECORD_GROUP, .number = count + 1}))
		count++;
	return count;
}

static struct group_choice choose_group(const struct kv_view *map)
{
	struct group_choice best = {0};
	struct record r = {.kind = RECORD_WRITABLE};
	uint32_t datasets[DATA_GROUPS_MAX + 1] = {0}, count = count_groups(map);

	for (bool first = true; store_next(map, RECORD_ALL, first, &r); first = false)
		datasets[namespace_group(r.writable.namespace_id)]++;
	for (uint32_t number = 1; number <= count; number++)
		if (!best.number || datasets[number] < best.datasets)
			best = (struct group_choice){number, datasets[number]};
	return best;
}

uint32_t query_group_count(const struct state_view *v)
{
	return count_groups(v->map);
}

struct group_choice query_next_group(const struct state_view *v)
{
	return choose_group(v->map);
}

bool query_namespace(const struct state_view *v, uint64_t id, struct record *ret)
{
	*ret = (struct record){.kind = RECORD_WRITABLE};
	for (bool first = true; store_next(v->map, RECORD_ALL, first, ret); first = false)
		if (ret->writable.namespace_id == id)
			return true;
	return false;
}

int do_group_add(struct state *s, const struct command *c, uint64_t *ret_value)
{
	const struct record r = {
		.kind = RECORD_GROUP, .number = c->group_add.number, .group.founders = c->group_add.founders};

	(void)ret_value;
	return r.number == count_groups(kv_now(s->kv)) + 1 ? store_put(s, &r) : -ERR_CONFLICT;
}

int writable_assign(struct state *s, const struct command *c, bool is_new)
{
	struct record r = {.kind = RECORD_WRITABLE, .name = c->dataset_put.dataset};
	bool writable = c->kind != COMMAND_DATASET_PUT;

	if (store_get(kv_now(s->kv), &r))
		return writable && r.writable.location == c->dataset_put.location ? 0 : -ERR_CONFLICT;
	if (!writable)
		return 0;
	if (!is_new)
		return -ERR_CONFLICT;
	uint32_t group = choose_group(kv_now(s->kv)).number;
	if (!group)
		return -EAGAIN;
	r.writable.namespace_id = namespace_id_make(c->dataset_put.random, group);
	r.writable.location = c->dataset_put.location;
	return store_put(s, &r);
}

int do_writable_move(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record r = {.kind = RECORD_WRITABLE, .name = c->dataset_put.from};
	const struct command deletion = {.kind = COMMAND_DATASET_DELETE, .dataset = {c->dataset_put.from}};

	if (!store_get(kv_now(s->kv), &r))
		return -ENOENT;
	if (store_get(kv_now(s->kv),
		      &(struct record){.kind = RECORD_DATASET, .name = c->dataset_put.dataset}))
		return -EEXIST;
	if (r.writable.location != c->dataset_put.location)
		return -ERR_CONFLICT;
	r.name = c->dataset_put.dataset;
	int rc = do_dataset_delete(s, &deletion, ret_value);
	if (rc == 0)
		rc = store_put(s, &r);
	return rc == 0 ? do_dataset_put(s, c, ret_value) : rc;
}
