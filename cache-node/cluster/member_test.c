/* A node that hears a real master: datasets that come and go, nodes beside it, jobs of all. */
#include "common/dataset/features.h"
#include "cache-node/cluster/member.h"
#include "cache-node/worker/test_node.h"

struct fixture {
	struct test_node *t;
	struct jobs *jobs;
	struct member *member;
	struct test_caller other; /* a node that only registers */
};

static int setup(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);
	struct test_node *t = f->t = test_node_new_unattached();

	test_datasets_start(t);
	datasets_retain(t->datasets);
	assert_int_equal(jobs_new(t->datasets, NULL, t->cache, t->state_fd, false, &f->jobs), 0);
	const struct member_config c = {.masters = t->master.addresses,
					.identity = t->self.identity,
					.address = "here:1",
					.instance = 7,
					.catalog = t->catalog,
					.datasets = t->datasets,
					.cache = t->cache,
					.jobs = f->jobs};
	assert_int_equal(member_new(&c, &f->member), 0);
	test_caller_init(&t->master, TLS_NODE, "n2", &f->other);
	test_file(t, "data/f", "hello", 5);
	*state = f;
	return 0;
}

static int teardown(void **state)
{
	struct fixture *f = *state;

	member_stop(f->member);
	jobs_free(f->jobs);
	test_caller_done(&f->other);
	test_node_free(f->t);
	member_free(f->member);
	free(f);
	return 0;
}

static void put(struct fixture *f, const char *name, const char *folder, uint64_t generation)
{
	char yaml[512];

	snprintf(yaml, sizeof yaml, TEST_DATASET "  cache: {quota: 400M}\n", name, f->t->dir, folder);
	test_master_put_yaml(&f->t->master, yaml, generation);
}

struct seen {
	bool is_there;
	uint64_t version, files, quota_bytes;
};

static struct seen see(struct fixture *f, const char *full_name)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(f->t->datasets, full_name);
	Larder__V1__DatasetStatus *s;

	if (!d)
		return (struct seen){.is_there = false};
	assert_int_equal(node_dataset_status(d, false, &s), 0);
	const struct seen seen = {true, s->version, s->files, s->quota_bytes};
	larder__v1__dataset_status__free_unpacked(s, NULL);
	return seen;
}

static uint64_t other_registers(struct fixture *f, uint64_t capacity_bytes)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	ProtobufCMessage *reply = NULL;

	info.protocol = PROTOCOL_CURRENT;
	q.info = &info;
	q.instance = 1;
	q.capacity_bytes = capacity_bytes;
	CHECK(masters_ask(f->other.masters, "RegisterNode", &q.base, &larder__v1__register_reply__descriptor,
			  TEST_WAIT_NS, &reply, NULL) == 0);
	uint64_t incarnation = ((const Larder__V1__RegisterReply *)(const void *)reply)->incarnation;
	protobuf_c_message_free_unpacked(reply, NULL);
	return incarnation;
}

static void other_leaves(struct fixture *f, uint64_t incarnation)
{
	Larder__V1__LeaveRequest q = LARDER__V1__LEAVE_REQUEST__INIT;

	q.incarnation = incarnation;
	assert_int_equal(masters_tell(f->other.masters, "Leave", &q.base, TEST_WAIT_NS, NULL), 0);
}

static void a_dataset_that_is_made_again_is_another_whatever_its_generation(void **state)
{
	struct fixture *f = *state;

	put(f, "x", "data", 9);
	TEST_UNTIL(see(f, "default/x").files == 1);
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->t, "default/x");
	assert_int_equal(node_dataset_mount(d), 0); /* so that it stays between its two lives */
	TEST_UNTIL(test_master_delete(&f->t->master, "default/x") == 0);
	test_file(f->t, "other/a", "1", 1);
	test_file(f->t, "other/b", "2", 1);
	put(f, "x", "other", 1);
	TEST_UNTIL(see(f, "default/x").files == 2);
	assert_int_equal(see(f, "default/x").version, 1);
	node_dataset_unmount(d);
}

static void masters_that_have_lost_all_delete_nothing(void **state)
{
	struct fixture *f = *state;
	struct test_master *m = &f->t->master;

	put(f, "x", "data", 1);
	TEST_UNTIL(see(f, "default/x").version == 1);
	test_master_kill(m);
	TEST_UNTIL(member_trouble(f->member).code);
	m->life++;
	test_master_start(m);
	put(f, "y", "data", 1);
	TEST_UNTIL(see(f, "default/y").version == 1 && !member_trouble(f->member).code);
	TEST_UNTIL(test_master_delete(m, "default/y") == 0);
	TEST_UNTIL(!see(f, "default/y").is_there);
	assert_int_equal(see(f, "default/x").version, 1);
}

static void a_quota_is_shared_by_capacity_among_the_nodes_that_live(void **state)
{
	struct fixture *f = *state;

	put(f, "x", "data", 1);
	TEST_UNTIL(see(f, "default/x").quota_bytes == 400000000);
	uint64_t incarnation = other_registers(f, UINT64_C(3) << 30);
	TEST_UNTIL(see(f, "default/x").quota_bytes == 100000000);
	other_leaves(f, incarnation);
	TEST_UNTIL(see(f, "default/x").quota_bytes == 400000000);
}

static void a_node_steps_in_for_a_builder_that_does_nothing(void **state)
{
	struct fixture *f = *state;

	other_registers(f, UINT64_C(1) << 60);
	put(f, "x", "data", 1);
	TEST_UNTIL(see(f, "default/x").version == 1);
}

struct follower {
	struct fixture *f;
	uint64_t leaves; /* the other node's incarnation, as soon as this one has told of its share */
	Larder__V1__JobProgress__State state;
	uint64_t objects;
};

static bool on_progress(void *ctx, const Larder__V1__JobProgress *p)
{
	struct follower *w = ctx;
	Larder__V1__JobsReply *here;

	w->state = p->state;
	w->objects = p->objects_done;
	assert_int_equal(jobs_list(w->f->jobs, "", &here, NULL), 0);
	if (w->leaves && here->n_jobs && here->jobs[0]->ended_ns) {
		assert_int_equal(here->jobs[0]->progress->objects_done, 0);
		other_leaves(w->f, w->leaves);
		w->leaves = 0;
	}
	larder__v1__jobs_reply__free_unpacked(here, NULL);
	return true;
}

static void the_share_of_a_node_that_goes_is_done_by_those_that_stay(void **state)
{
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	struct fixture *f = *state;
	struct follower w = {.f = f};

	put(f, "x", "data", 1);
	TEST_UNTIL(see(f, "default/x").version == 1);
	w.leaves = other_registers(f, UINT64_C(1) << 50); /* the home of all */
	TEST_UNTIL(see(f, "default/x").quota_bytes < 400000000);
	spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	spec.namespace_ = (char[]){"default"};
	spec.dataset = (char[]){"x"};
	assert_int_equal(member_run(f->member, &spec, on_progress, &w, NULL), 0);
	assert_int_equal(w.leaves, 0);
	assert_int_equal(w.state, LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
	assert_int_equal(w.objects, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_dataset_that_is_made_again_is_another_whatever_its_generation),
		TEST(masters_that_have_lost_all_delete_nothing),
		TEST(a_quota_is_shared_by_capacity_among_the_nodes_that_live),
		TEST(a_node_steps_in_for_a_builder_that_does_nothing),
		TEST(the_share_of_a_node_that_goes_is_done_by_those_that_stay),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
