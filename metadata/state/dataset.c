/* Datasets, and how long their versions stay. */
#include <errno.h>
#include <string.h>

#include "metadata/state/internal.h"

bool head_get(const struct state *s, struct slice dataset, struct record *ret)
{
	*ret = (struct record){.kind = RECORD_HEAD, .name = dataset};
	return store_get(kv_now(s->kv), ret);
}

/* ---- versions ---- */

/* Whether somebody needs the version, although it is not the newest. */
static bool is_held(const struct state *s, const struct record *dataset, const struct record *head,
		    uint64_t version)
{
	struct record pin = {.kind = RECORD_PIN, .name = head->name, .number = version};
	struct record tag = {.kind = RECORD_TAG, .name = head->name, .number = version};

	return version == dataset->dataset.version || (head->head.build && version == head->head.base) ||
	       store_next(kv_now(s->kv), RECORD_NUMBER, true, &pin) ||
	       store_next(kv_now(s->kv), RECORD_NUMBER, true, &tag);
}

static bool is_automatic(const struct state *s, const struct record *v)
{
	return store_get(kv_now(s->kv),
			 &(struct record){.kind = RECORD_AUTOMATIC, .name = v->name, .number = v->number});
}

static uint64_t count_automatic(const struct state *s, const struct record *head)
{
	struct record r = {.kind = RECORD_AUTOMATIC, .name = head->name};
	uint64_t count = 0;

	while (store_next(kv_now(s->kv), RECORD_NAME, !count, &r))
		count++;
	return count;
}

/* The version goes, with its note. */
static int end_version(struct state *s, const struct record *v)
{
	const struct record note = {.kind = RECORD_NOTE, .name = v->name, .number = v->number};
	int rc = store_delete(s, &note);

	if (rc == 0 && is_automatic(s, v))
		rc = store_delete(
			s, &(struct record){.kind = RECORD_AUTOMATIC, .name = v->name, .number = v->number});
	return rc == 0 ? store_delete(s, v) : rc;
}

/* Ends what has too many newer ones or is too old, the oldest first; says when the next one will be too old. Automatic
 * versions push out only each other. */
static int retire(struct state *s, const struct record *dataset, struct record *head, uint64_t *ret_due_ns)
{
	struct record v = {.kind = RECORD_VERSION, .name = head->name};
	uint64_t keep_ns = dataset->dataset.keep_ns, newer = head->head.kept;
	int rc = 0;

	*ret_due_ns = 0;
	if (head->head.kept <= 1)
		return 0; /* the newest stays */
	uint64_t newer_automatic = count_automatic(s, head);
	bool has_survivor = false;

	for (bool first = true; rc == 0 && store_next(kv_now(s->kv), RECORD_NAME, first, &v); first = false) {
		if (v.number == head->head.version)
			break;
		uint64_t old_ns = v.version.replaced_ns + keep_ns;
		bool automatic = newer_automatic && is_automatic(s, &v);

		newer--;
		newer_automatic -= automatic;
		bool goes = newer - (automatic ? 0 : newer_automatic) >= dataset->dataset.keep_versions ||
			    (keep_ns && old_ns <= s->facts.time_ns);
		if (is_held(s, dataset, head, v.number))
			continue; /* who lets go of it looks again */
		if (!goes) {
			*ret_due_ns = has_survivor || !keep_ns ? *ret_due_ns : old_ns;
			has_survivor = true;
			if (newer < dataset->dataset.keep_versions)
				break;
			continue;
		}
		rc = end_version(s, &v);
		head->head.kept--;
	}
	return rc;
}

/* As head_settle(), but *head is not written. */
static int settle(struct state *s, const struct record *dataset, struct record *head)
{
	uint64_t due_ns;

	if (head->head.token && head->head.lease_end_ns <= s->facts.time_ns)
		head->head.token = 0;
	if (!head->head.token) {
		head->head.lease_end_ns = head->head.build = 0;
		head->head.holder.len = 0;
	}
	if (!head->head.build)
		head->head.base = 0;
	int rc = retire(s, dataset, head, &due_ns);
	if (rc != 0)
		return rc;
	if (head->head.token && (!due_ns || head->head.lease_end_ns < due_ns))
		due_ns = head->head.lease_end_ns;
	head->head.due_ns = due_ns;
	return 0;
}

int head_settle(struct state *s, struct record *head)
{
	struct record dataset = {.kind = RECORD_DATASET, .name = head->name};
	bool is_there = store_get(kv_now(s->kv), &dataset);

	CHECK(is_there);
	int rc = settle(s, &dataset, head);
	return rc == 0 ? store_put(s, head) : rc;
}

int head_due(struct state *s, struct record *head)
{
	return head_settle(s, head);
}

int do_version_drop(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head,
		v = {.kind = RECORD_VERSION, .name = c->version.dataset, .number = c->version.version};
	struct record dataset = {.kind = RECORD_DATASET, .name = c->version.dataset};

	(void)ret_value;
	if (!head_get(s, c->version.dataset, &head) || !store_get(kv_now(s->kv), &dataset) ||
	    !store_get(kv_now(s->kv), &v))
		return -ENOENT;
	if (v.number == head.head.version || is_held(s, &dataset, &head, v.number))
		return -EBUSY;
	int rc = end_version(s, &v);
	head.head.kept--;
	return rc == 0 ? head_settle(s, &head) : rc;
}

/* ---- pins ---- */

int do_pin(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record v = {.kind = RECORD_VERSION, .name = c->pin.dataset, .number = c->pin.version};
	struct record pin = {.kind = RECORD_PIN,
			     .name = c->pin.dataset,
			     .number = c->pin.version,
			     .second = c->pin.holder};
	struct record dataset = {.kind = RECORD_DATASET, .name = c->pin.dataset};

	if (!store_get(kv_now(s->kv), &v) || !store_get(kv_now(s->kv), &dataset))
		return -ENOENT;
	*ret_value = dataset.dataset.id;
	pin.pin.end_ns = c->pin.ttl_ns ? s->facts.time_ns + c->pin.ttl_ns : 0;
	return store_put(s, &pin);
}

/* The pin or tag ends, and perhaps the version with it. */
int pin_due(struct state *s, struct record *pin)
{
	struct record head;
	int rc = store_delete(s, pin);

	if (rc != 0)
		return rc;
	bool is_there = head_get(s, pin->name, &head);
	CHECK(is_there);
	return head_settle(s, &head);
}

int do_unpin(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record pin = {.kind = RECORD_PIN,
			     .name = c->unpin.dataset,
			     .number = c->unpin.version,
			     .second = c->unpin.holder};

	(void)ret_value;
	return store_get(kv_now(s->kv), &pin) ? pin_due(s, &pin) : -ENOENT;
}

/* ---- datasets ---- */

int do_dataset_put(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record d = {.kind = RECORD_DATASET, .name = c->dataset_put.dataset}, head;
	bool is_new = !store_get(kv_now(s->kv), &d);

	if (!is_new && c->dataset_put.generation < d.dataset.generation) {
		*ret_value = d.dataset.generation;
		return -ESTALE;
	}
	int rc = writable_assign(s, c, is_new);
	if (rc != 0)
		return rc;
	uint64_t id = is_new ? state_id(s) : d.dataset.id;
	d.dataset.id = *ret_value = id;
	d.dataset.generation = c->dataset_put.generation;
	d.dataset.version = c->dataset_put.version;
	d.dataset.keep_versions = c->dataset_put.keep_versions;
	d.dataset.keep_ns = c->dataset_put.keep_ns;
	d.dataset.quota_bytes = c->dataset_put.quota_bytes;
	d.dataset.floor_bytes = c->dataset_put.floor_bytes;
	d.dataset.spec = c->dataset_put.spec;
	rc = store_put(s, &d);
	bool has_head = head_get(s, d.name, &head); /* all zero where it has none */
	CHECK(has_head != is_new);
	const struct record was = head;
	if (rc == 0)
		rc = settle(s, &d, &head);
	bool stays = has_head && memcmp(&was.head, &head.head, sizeof head.head) == 0; /* as it mostly does */
	return rc == 0 && !stays ? store_put(s, &head) : rc;
}

int do_dataset_delete(struct state *s, const struct command *c, uint64_t *ret_value)
{
	static const enum record_kind kinds[] = {
		RECORD_TAG_GUEST, RECORD_TAG,      RECORD_NOTE, RECORD_AUTOMATIC, RECORD_VERSION,
		RECORD_JOB,       RECORD_SCHEDULE, RECORD_HEAD, RECORD_WRITABLE,  RECORD_DATASET};
	struct record pin = {.kind = RECORD_PIN, .name = c->dataset.dataset}, head;
	int rc = 0;

	(void)ret_value;
	if (!head_get(s, c->dataset.dataset, &head))
		return -ENOENT;
	if (store_next(kv_now(s->kv), RECORD_NAME, true, &pin))
		return -EBUSY;
	for (uint32_t i = 0; i < LENGTH(kinds) && rc == 0; i++)
		rc = store_delete_all(s, RECORD_NAME,
				      &(struct record){.kind = kinds[i], .name = c->dataset.dataset});
	return rc;
}
