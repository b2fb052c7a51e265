/* A node's part of a cluster load while other nodes come and go. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/worker/test_members.h"

#define FILES 600u

struct watch {
	struct node_dataset *dataset;
	uint64_t file_bytes;
	uint64_t members; /* that the cluster gets while the store holds the load up; 0: it has them */
	Larder__V1__JobProgress last;
	bool wrong_totals;
};

static uint64_t owned_files(struct node_dataset *d, uint64_t file_bytes)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	char key[RIG_KEY_BYTES];
	uint64_t count = 0;

	for (uint64_t i = 0; i < FILES; i++) {
		const struct manifest_found f = {.e = {.path = key,
						       .key = key,
						       .key_len = rig_key(i, key),
						       .size = file_bytes,
						       .validator = rig_validator}};
		struct ring_order order;
		struct hash256 id;
		assert_int_equal(node_dataset_file_id(d, d->set->config, &f, &id, &(bool){false}), 0);
		ring_rank(ring, &id, 0, &order);
		count += ring_owns(&order);
	}
	return count;
}

static bool change_midway(void *ctx, const Larder__V1__JobProgress *p)
{
	struct watch *w = ctx;

	w->last = *p;
	if (p->objects_total && p->placement == node_dataset_current_placement(w->dataset))
		w->wrong_totals |= p->objects_total != owned_files(w->dataset, w->file_bytes);
	if (w->members && rig.gets > rig.gets_allowed) {
		rig_set_members(w->members);
		w->members = 0;
		rig.gets_allowed = UINT64_MAX;
	}
	return true;
}

/* Datasets of different file sizes share no objects. Returns the number of requests. */
static uint64_t load_across_a_change(const char *name, uint64_t file_bytes, uint64_t before, uint64_t after)
{
	struct catalog_head head;

	rig_set_members(before);
	struct watch w = {.dataset = rig_add_dataset(name, FILES, file_bytes, &head),
			  .file_bytes = file_bytes,
			  .members = after};
	rig.gets = 0;
	rig.gets_allowed = 20;
	assert_int_equal(rig_load(w.dataset, change_midway, &w), 0);
	uint64_t owned = owned_files(w.dataset, file_bytes);
	assert_int_equal(w.members, 0);
	assert_false(w.wrong_totals);
	assert_int_equal(w.last.state, LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
	assert_int_equal(w.last.placement, node_dataset_current_placement(w.dataset));
	assert_int_equal(w.last.objects_total, owned);
	assert_int_equal(w.last.objects_done, owned);
	assert_int_equal(w.last.bytes_done, owned * file_bytes);
	return rig.gets - owned;
}

static void a_load_takes_over_what_lost_nodes_owned(void **state)
{
	assert_int_equal(load_across_a_change("shrinks", 1000, 3, 2), 0);
}

static void a_load_leaves_to_new_nodes_what_they_own(void **state)
{
	/* Only files that it had begun before the change can be too many: two for each connection. */
	assert_in_range(load_across_a_change("grows", 1001, 2, 12), 1, FILES / 2 - FILES / 12 - 50);
}

static bool until_first_bytes(void *ctx, const Larder__V1__JobProgress *p)
{
	bool *had_totals = ctx;

	*had_totals |= p->bytes_total || p->objects_total;
	return !rig.gets;
}

/* Counting these 4 billion stripes would take an hour. */
static void a_huge_load_fetches_before_it_has_counted(void **state)
{
	struct catalog_head head;
	bool had_totals = false;

	rig_set_members(1000);
	struct node_dataset *d = rig_add_dataset("huge", 65536, UINT64_C(1) << 40, &head);
	rig.gets = rig.gets_allowed = 0;
	assert_int_equal(rig_load(d, until_first_bytes, &had_totals), -ECANCELED);
	assert_true(rig.gets > 0);
	assert_false(had_totals);
}

/* A report that takes longer than the interval makes the next one due at once: after the last load, and then in the verify walk. */
static bool change_while_verifying(void *ctx, const Larder__V1__JobProgress *p)
{
	unsigned *reports_since_load = ctx;

	*reports_since_load += p->objects_done > 0;
	if (*reports_since_load == 2)
		rig_set_members(2);
	if (rig.gets && *reports_since_load < 2) {
		rig.gets_allowed = UINT64_MAX;
		(void)usleep(510000);
	}
	return true;
}

static void the_ring_may_change_while_missing_paths_are_verified(void **state)
{
	static ProtobufCBinaryData paths[10000];
	char namespace_[] = "default", name[] = "listed", missing[] = "missing", key[RIG_KEY_BYTES];
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	struct catalog_head head;
	unsigned reports = 0;

	rig_set_members(1);
	struct node_dataset *d = rig_add_dataset(name, 1, 1002, &head);
	for (size_t i = 0; i < LENGTH(paths); i++)
		paths[i] = (ProtobufCBinaryData){strlen(missing), (uint8_t *)missing};
	paths[LENGTH(paths) - 1] = (ProtobufCBinaryData){rig_key(0, key), (uint8_t *)key};
	spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	spec.cluster = true;
	spec.namespace_ = namespace_;
	spec.dataset = name;
	spec.paths = paths;
	spec.n_paths = LENGTH(paths);
	rig.gets = rig.gets_allowed = 0;
	assert_int_equal(job_run(d, NULL, rig.config.temp_dir_fd, &spec, change_while_verifying, &reports,
				 NULL, &rig.err),
			 0);
	assert_true(reports >= 2);
}

static int run_all(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_load_takes_over_what_lost_nodes_owned),
		cmocka_unit_test(a_load_leaves_to_new_nodes_what_they_own),
		cmocka_unit_test(the_ring_may_change_while_missing_paths_are_verified),
		cmocka_unit_test(a_huge_load_fetches_before_it_has_counted)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

int main(void)
{
	return rig_run_tests(run_all);
}
