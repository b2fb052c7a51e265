/*
 * Single situations in the world of simulation_test.c: what the store ends up with, what a flush reports, and what it costs.
 */
#include "cache-node/write/test_faults.h"

static void converge(void)
{
	heal_and_converge(&(struct fiber){0});
}

static void make_link(const char *from, const char *to)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode n;

	must(find(enter(0), from, &n));
	must(volume_link(enter(0), NULL, n.id, NS_ROOT, to, &reply));
}

/* A flush fails while this is so. */
static bool has_conflict(const char *path)
{
	CLEANUP(ns_reply_free)
	NsReply *reply = ask((NsRequest){NS_REQUEST(CONFLICTS), .path = ns_text(path)});

	return reply->n_conflicts != 0;
}

static void replace_original_of_link(void)
{
	bool has_second_object = below(2), is_lost = !has_second_object || below(2);

	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	if (has_second_object) {
		make_link("a", "b");
		converge();
	}
	make_link("a", "link");
	store_set("a", below(2) ? "theirs" : NULL, NULL, true);
	if (is_lost)
		store_set("b", "theirs", NULL, true);
	converge();
	require(has_conflict("link") == is_lost, "a flush would report the wrong result");
	require(is_lost ? !object_at("link") : is_stored("link", "old"), "the link has the wrong object");
}

static void a_pending_link_is_stored_or_reported(void **state)
{
	run_some_schedules(replace_original_of_link, SCHEDULES / 5);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_pending_link_is_stored_or_reported),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
