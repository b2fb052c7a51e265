/* Tags. Like pins they are stored by version, so that retention asks once whether a version has any. */
#include <errno.h>

#include "common/dataset/tag.h"
#include "metadata/state/fields.h"
#include "metadata/state/internal.h"
#include "metadata/state/query.h"

static bool find(const struct kv_view *map, struct slice dataset, struct slice name, struct record *ret)
{
	*ret = (struct record){.kind = RECORD_TAG, .name = dataset};
	for (bool first = true; store_next(map, RECORD_NAME, first, ret); first = false) {
		if (!slice_equal(ret->second, name))
			continue;
		ret->name = dataset; /* these two outlive the record */
		ret->second = name;
		return true;
	}
	return false;
}

bool query_tag(const struct state_view *v, struct slice dataset, struct slice name, struct record *ret)
{
	return dataset.len <= STATE_DATASET_MAX && find(v->map, dataset, name, ret);
}

static struct record guest_record(const struct record *tag)
{
	return (struct record){
		.kind = RECORD_TAG_GUEST, .name = tag->name, .number = tag->number, .second = tag->second};
}

static struct slice guest_of(const struct kv_view *map, const struct record *tag)
{
	struct record guest = guest_record(tag);

	return store_get(map, &guest) ? guest.tag_guest.namespace_ : slice_of("");
}

struct slice query_tag_guest(const struct state_view *v, const struct record *tag)
{
	return guest_of(v->map, tag);
}

/* Returns the limit that another tag would exceed, or 0. */
static uint64_t reached_limit(const struct state *s, const struct command *c)
{
	struct record tag = {.kind = RECORD_TAG, .name = c->tag_put.dataset};
	const struct slice caller = c->kind == COMMAND_GUEST_TAG_PUT ? c->tag_put.guest : slice_of("");
	uint64_t all = 0, of_caller = 0, of_guests = 0;

	for (bool first = true; store_next(kv_now(s->kv), RECORD_NAME, first, &tag); first = false) {
		const struct slice guest = guest_of(kv_now(s->kv), &tag);
		all++;
		of_caller += tag.tag.end_ns && slice_equal(guest, caller);
		of_guests += guest.len != 0;
	}
	if (c->tag_put.limit && of_caller >= c->tag_put.limit)
		return c->tag_put.limit;
	if (caller.len && of_guests >= tag_limit_of_guests(c->tag_put.limit))
		return tag_limit_of_guests(c->tag_put.limit);
	return all >= TAGS_MAX ? TAGS_MAX : 0;
}

static int forget_guest(struct state *s, const struct record *tag)
{
	const struct record guest = guest_record(tag);

	return store_delete(s, &guest);
}

int tag_due(struct state *s, struct record *tag)
{
	int rc = forget_guest(s, tag);

	return rc == 0 ? pin_due(s, tag) : rc;
}

static int renew(struct state *s, struct record *tag, uint64_t ttl_ns)
{
	if (!tag->tag.end_ns)
		return 0;
	tag->tag.end_ns = s->facts.time_ns + ttl_ns;
	return store_put(s, tag);
}

int do_tag_put(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record old, head, v = {.kind = RECORD_VERSION, .name = c->tag_put.dataset};
	bool exists = find(kv_now(s->kv), v.name, c->tag_put.name, &old);

	*ret_value = exists ? old.number : 0;
	if (exists && c->tag_put.ttl_ns)
		return renew(s, &old, c->tag_put.ttl_ns);
	if (!head_get(s, v.name, &head))
		return -ENOENT;
	v.number = c->tag_put.version ? c->tag_put.version : head.head.version;
	if (!store_get(kv_now(s->kv), &v))
		return -ENOENT;
	if (v.version.config != c->tag_put.config)
		return -ESTALE;
	bool moves = exists && old.number != v.number;
	if (moves && !c->tag_put.force)
		return -EEXIST;
	if (!exists && (*ret_value = reached_limit(s, c)) != 0)
		return -EDQUOT;
	const struct record tag = {
		.kind = RECORD_TAG,
		.name = c->tag_put.dataset,
		.number = v.number,
		.second = c->tag_put.name,
		.tag = {.end_ns = c->tag_put.ttl_ns ? s->facts.time_ns + c->tag_put.ttl_ns : 0,
			.created_ns = exists && !moves ? old.tag.created_ns : s->facts.time_ns}};
	*ret_value = tag.number;
	int rc = store_put(s, &tag);
	if (rc == 0 && exists) /* it no longer expires */
		rc = forget_guest(s, &old);
	if (rc == 0 && c->kind == COMMAND_GUEST_TAG_PUT) {
		struct record guest = guest_record(&tag);
		guest.tag_guest.namespace_ = c->tag_put.guest;
		rc = store_put(s, &guest);
	}
	return rc == 0 && moves ? pin_due(s, &old) : rc;
}

int do_tag_delete(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record tag;

	(void)ret_value;
	return find(kv_now(s->kv), c->tag.dataset, c->tag.name, &tag) ? tag_due(s, &tag) : -ENOENT;
}
