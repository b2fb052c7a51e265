/*
 * Rule 14 of docs/design/writes.md, in the world of simulation_test.c: a store that fails for one node, or for a short time.
 */
#include "cache-node/write/test_faults.h"

#define SETTLED_NS (60 * NS_PER_S)

static void cut_one_node_off_from_the_store(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.nodes[1].store_error = below(2) ? -EACCES : -ERR_UNREACHABLE;
	for (unsigned i = 0; i < 8; i++) {
		save(enter(1), text_of("sick-%u", i % 3).s, text_of("%u", i).s);
		fiber_sleep((int64_t)below(3 * NS_PER_S));
		save(enter(0), text_of("healthy-%u", i).s, "h");
	}
	save(enter(0), "_SUCCESS", "s");
	fiber_sleep(SETTLED_NS);
	require(is_stored("sick-1", "7") && object_at("_SUCCESS"), "one node holds up the dataset");
	world.nodes[1].store_error = 0;
	converge();
}

static void spill_without_a_route_to_the_store(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	must(create_file(enter(0), "model", &f));
	must(append(f, "data"));
	must(volume_publish(f));
	world.nodes[0].store_error = -ERR_UNREACHABLE;
	CLEANUP(ns_reply_free) NsReply *file = ask((NsRequest){NS_REQUEST(CONTENT), .inode = file_id(f)});
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(SPILL), .lease = file->lease->id}));
	fiber_sleep(SETTLED_NS);
	require(count_objects("data") == 1, "no other node has made the spill");
	volume_close(f, true);
}

static void meet_an_outage_beside_a_refused_node(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.nodes[0].store_error = -ERR_UNREACHABLE;
	world.nodes[1].store_error = -EACCES;
	for (unsigned i = 0; i < 12; i++) {
		save(enter(0), text_of("%u", i).s, "x");
		fiber_sleep(10 * NS_PER_S);
	}
	world.nodes[0].store_error = 0;
	fiber_sleep(SETTLED_NS);
	require(count_objects("x") == 12, "one node has confirmed its own refusal");
}

static void refuse_for_a_while(void)
{
	bool has_worked = below(3);

	world.spec.write.mode = WRITE_BACK;
	world.nodes[1].is_away = below(2);
	if (has_worked)
		save(enter(0), "first", "1");
	fiber_sleep(SETTLED_NS);
	world.refused_verbs = VERB_PUT;
	save(enter(0), "second", "2");
	fiber_sleep(SETTLED_NS);
	require(write_file(enter(0), "third", "3", true) == (has_worked ? 0 : -EACCES),
		"a write has the wrong result");
	fiber_sleep(world.policy.outage_ns);
	require(write_file(enter(0), "fourth", "4", true) == -EACCES,
		"a refusal counts as an outage for ever");
	world.refused_verbs = 0;
	fiber_sleep(3 * SETTLED_NS);
	require(is_stored("second", "2") && is_stored("third", "3") == has_worked,
		"the uploads did not resume");
	save(enter(0), "fifth", "5");
}

static void stop_refusing_between_an_upload_and_its_test_object(void)
{
	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "first", "1");
	fiber_sleep(SETTLED_NS);
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].store_error = -EACCES;
	for (unsigned i = 0; i < 4; i++)
		save(enter(0), text_of("%u", i).s, "x");
	fiber_sleep(world.policy.outage_ns / 2 + (int64_t)below(2) * world.policy.outage_ns);
	world.refusal_ends_at_test = true;
	fiber_sleep(3 * SETTLED_NS);
	require(count_objects("x") == 4, "an upload waits as if only it were refused");
}

static void stop_refusing_between_a_spill_and_its_test_object(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	world.nodes[1].is_away = true;
	save(enter(0), "first", "1");
	fiber_sleep(SETTLED_NS);
	must(create_file(enter(0), "model", &f));
	must(append(f, "data"));
	must(volume_publish(f));
	world.nodes[0].store_error = -EACCES;
	world.refusal_ends_at_test = true;
	CLEANUP(ns_reply_free) NsReply *file = ask((NsRequest){NS_REQUEST(CONTENT), .inode = file_id(f)});
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(SPILL), .lease = file->lease->id}));
	fiber_sleep(SETTLED_NS);
	require(!world.nodes[0].store_error, "the spill was not refused");
	require(count_objects("data") == 1, "the spill was given up");
	volume_close(f, true);
}

static void publish_directory(const char *name)
{
	must(make_directory(enter(0), "new.tmp"));
	save(enter(0), "new.tmp/model", "x");
	save(enter(0), "new.tmp/config", "x");
	must(rename_path(enter(0), "new.tmp", name));
	fiber_sleep(3 * SETTLED_NS);
}

static void require_a_marker_for_half_a_directory(UNUSED const struct object *former)
{
	require(!object_at("step/model") == !object_at("step/config") || object_at(NS_MARKER_PREFIX "step"),
		"the marker was given up");
}

static void stop_refusing_between_a_marker_and_its_test_object(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.nodes[1].is_away = true;
	publish_directory("first"); /* a node's first marker sends a test object before its own PUT */
	world.check = require_a_marker_for_half_a_directory;
	world.refused_prefix = NS_MARKER_PREFIX;
	world.refusal_ends_at_test = true;
	publish_directory("step");
	require(!world.refused_prefix && count_objects("x") == 4, "the directory was not stored");
}

static void restore_during_a_spilled_rewrite(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "model", "old");
	fiber_sleep(SETTLED_NS);
	must(open_path(enter(0), "model", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "new"));
	must(volume_publish(f));
	CLEANUP(ns_reply_free) NsReply *file = ask((NsRequest){NS_REQUEST(CONTENT), .inode = file_id(f)});
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(SPILL), .lease = file->lease->id}));
	fiber_sleep(SETTLED_NS);
	ELSEWHERE(must(namespace_restore(world.kv, NAMESPACE, fibers.now_ns)));
	elect_leader();
	fiber_sleep(SETTLED_NS);
	require(is_stored("model", "old") && count_objects("new") == 1,
		"a restore has deleted data that a newer backup may need");
}

static void a_restore_keeps_spilled_data(void **state)
{
	run_some_schedules(restore_during_a_spilled_rewrite, 4);
}

static void *link_once(void *once)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode n;

	must(find(enter(0), "a", &n));
	must(volume_link(enter(0), once, n.id, NS_ROOT, "b", &reply));
	return NULL;
}

static void kill_the_worker_after_the_copy_for_a_link(void)
{
	struct volume_once once = {.client = 1, .sequence = 1};
	NsInode a, b;

	world.spec.write.mode = WRITE_THROUGH;
	save(enter(0), "a", "1");
	fibers.current->group = 0;
	(void)fiber_start(1, link_once, &once);
	while (!object_at("b"))
		fiber_sleep(NS_PER_MS);
	node_restart(0);
	fiber_sleep((int64_t)below(2) * SETTLED_NS);
	(void)find(enter(1), "b", &b);
	once.repeated = true;
	(void)link_once(&once);
	must(find(enter(1), "a", &a));
	must(find(enter(1), "b", &b));
	require(a.id == b.id && b.links == 2, "the names are not links of one file");
	converge();
}

static void the_next_worker_completes_a_link(void **state)
{
	run_some_schedules(kill_the_worker_after_the_copy_for_a_link, 8);
}

static void another_node_uploads_for_one_that_cannot(void **state)
{
	run_some_schedules(cut_one_node_off_from_the_store, SCHEDULES / 5);
	run_some_schedules(spill_without_a_route_to_the_store, 4);
	run_some_schedules(meet_an_outage_beside_a_refused_node, 4);
}

static void a_short_refusal_fails_no_write(void **state)
{
	run_some_schedules(refuse_for_a_while, 8);
	run_some_schedules(stop_refusing_between_an_upload_and_its_test_object, 8);
	run_some_schedules(stop_refusing_between_a_spill_and_its_test_object, 4);
	run_some_schedules(stop_refusing_between_a_marker_and_its_test_object, 4);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(another_node_uploads_for_one_that_cannot),
		cmocka_unit_test(a_short_refusal_fails_no_write),
		cmocka_unit_test(a_restore_keeps_spilled_data),
		cmocka_unit_test(the_next_worker_completes_a_link),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
