/* Who is told of a deleted object, among members that answer every discard with an error. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/datasets/staged.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/worker/test_members.h"
#include "common/source/empty.h"

#define MEMBERS 200u

static _Atomic uint64_t calls;

static bool count_call(struct peer_transport *t, const Larder__V1__ClusterNode *node, struct peer_call *call)
{
	calls += call->request.kind == PEER_DISCARD;
	return rig_call(t, node, call);
}

static size_t queued(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return d->discards.count;
}

static struct node_dataset *add_dataset(const char *name, bool is_pinned)
{
	struct catalog_head head;
	struct node_dataset *d = rig_add_dataset(name, 1, 1000, &head);

	calls = 0;
	LOCK_GUARD(&d->lock);
	((struct dataset *)d->set->spec)->cache.pin = is_pinned;
	return d;
}

static void wait_until_sent(struct node_dataset *d)
{
	while (queued(d))
		(void)usleep(1000);
}

static void without_a_pin_the_owner_is_told_once(void **state)
{
	struct node_dataset *d = add_dataset("plain", false);

	node_dataset_discard_object(d, &(struct peer_request){.file.bytes = {1}, .size = 1000});
	wait_until_sent(d);
	assert_int_equal(calls, 1);
}

/* Returns the number of calls until the object was uploaded again, which is after at least @least. */
static uint64_t calls_for_pinned(const char *name, uint64_t size, uint64_t least)
{
	struct node_dataset *d = add_dataset(name, true);
	const struct peer_request object = {.file.bytes = {1}, .size = size};

	node_dataset_discard_object(d, &object);
	while (calls < least && queued(d))
		(void)usleep(1000);
	node_dataset_keep_object(d, &object);
	wait_until_sent(d);
	return calls;
}

static void a_small_pinned_file_is_retried_with_its_owner_only(void **state)
{
	assert_in_range(calls_for_pinned("small", 1000, 2), 2, MEMBERS / 2);
}

static void all_are_told_of_a_large_pinned_file(void **state)
{
	uint64_t count = calls_for_pinned("large", 16u << 20, 3);

	assert_true(count > 0);
	assert_int_equal(count % (MEMBERS - 1), 0);
}

static void staged_copies_get_a_twentieth_of_the_cache(void **state)
{
	const struct cache_object_spec spec = {.size = 1,
					       .source = source_empty(),
					       .key = "",
					       .validator.kind = VALIDATOR_STRONG,
					       .dataset = STAGED_DATASET};
	CLEANUP(cache_put) struct cache_object *o = NULL;

	assert_int_equal(cache_get(rig.config.cache, &spec, &o), 0);
	assert_int_equal(cache_object_room(o), (UINT64_C(4) << 30) / 20);
}

static int run_all(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(without_a_pin_the_owner_is_told_once),
		cmocka_unit_test(a_small_pinned_file_is_retried_with_its_owner_only),
		cmocka_unit_test(all_are_told_of_a_large_pinned_file),
		cmocka_unit_test(staged_copies_get_a_twentieth_of_the_cache)};
	struct peers *p = rig.config.peers;

	for (struct peer_loop *l = p->loops; l < p->loops + p->loop_count; l++)
		l->network->start = count_call;
	rig_set_members(MEMBERS);
	return cmocka_run_group_tests(tests, NULL, NULL);
}

int main(void)
{
	return rig_run_tests(run_all);
}
