/*
 * In the world of simulation_test.c: locks that the masters delegate to a node, against a model.
 */
#include "cache-node/write/test_faults.h"
#include "common/base/text.h"

#define OWNERS 6u /* the first half is on node 0 */
#define BYTES  8u
#define STEPS  400u

/* What each owner holds of each byte. */
static Larder__Ns__Lock__Type held[OWNERS][BYTES];
static struct volume_file *files[OWNERS];
static uint64_t inode;

static unsigned node_of_owner(unsigned owner)
{
	return owner * NODES / OWNERS;
}

static NsLock lock_of(unsigned owner, Larder__Ns__Lock__Type type, uint64_t first, uint64_t last)
{
	return (NsLock){.type = type, .owner = owner + 1, .handle = owner + 1, .first = first, .last = last};
}

static int set_lock(unsigned owner, Larder__Ns__Lock__Type type, uint64_t first, uint64_t last)
{
	NsLock conflict;

	(void)enter(node_of_owner(owner));
	return volume_lock(files[owner], lock_of(owner, type, first, last), &conflict);
}

static void open_file(void)
{
	NsInode n;

	must(write_file(enter(0), "db", "0000", true));
	must(find(enter(0), "db", &n));
	inode = n.id;
	for (unsigned i = 0; i < OWNERS; i++)
		must(volume_open_shared(enter(node_of_owner(i)), inode, true, &files[i]));
}

/* The mount of the next worker adopts the open files. */
static void restart(unsigned node)
{
	fibers.current->group = 0;
	node_restart(node);
	for (unsigned i = 0; i < OWNERS; i++) {
		if (node_of_owner(i) != node)
			continue;
		files[i] = volume_adopt(enter(node), inode, true);
		volume_file_share(files[i]);
		must(volume_adopt_locks(files[i], i + 1));
	}
}

static bool conflicts(unsigned owner, const NsLock *wanted)
{
	for (unsigned other = 0; other < OWNERS; other++)
		for (uint64_t byte = wanted->first; other != owner && byte <= wanted->last; byte++)
			if (wanted->type && held[other][byte] &&
			    (wanted->type == NS_LOCK(EXCLUSIVE) || held[other][byte] == NS_LOCK(EXCLUSIVE)))
				return true;
	return false;
}

static void take_step(unsigned owner)
{
	uint64_t first = below(BYTES);
	const NsLock wanted =
		lock_of(owner, (Larder__Ns__Lock__Type)below(3), first, first + below(BYTES - first));
	bool only_tests = wanted.type && below(5) == 0;
	NsLock conflict;

	(void)enter(node_of_owner(owner));
	if (below(25) == 0) {
		volume_unlock_handle(files[owner], wanted.handle);
		memset(held[owner], 0, sizeof held[owner]);
		return;
	}
	int r = only_tests ? volume_test_lock(files[owner], wanted, &conflict)
			   : volume_lock(files[owner], wanted, &conflict);
	require(r == (conflicts(owner, &wanted) ? -EAGAIN : 0), "owner %u got \"%s\" for type %u at %u to %u",
		owner, err_text(r), wanted.type, (unsigned)wanted.first, (unsigned)wanted.last);
	for (uint64_t byte = wanted.first; !r && !only_tests && byte <= wanted.last; byte++)
		held[owner][byte] = wanted.type;
}

static int stop_at_table(UNUSED void *ctx, const char *name)
{
	return text_after(name, "locks-") ? -EEXIST : 0;
}

static void close_all(void)
{
	for (unsigned i = 0; i < OWNERS; i++) {
		(void)enter(node_of_owner(i));
		volume_unlock_handle(files[i], i + 1);
		memset(held[i], 0, sizeof held[i]);
	}
}

static void require_no_tables(void)
{
	fiber_sleep(10 * NS_PER_S);
	for (unsigned i = 0; i < NODES; i++)
		require(staging_each_name(enter(i)->records_fd, stop_at_table, NULL) == 0,
			"n%u keeps a table", i);
}

/* docs/semantics.md#locks-hold-in-the-whole-cluster */
static void lock_at_random(void)
{
	unsigned node = 0;

	open_file();
	if (below(2))
		world_use_delegations();
	for (unsigned step = 0; step < STEPS; step++) {
		if (below(60) == 0) {
			if (below(2))
				close_all();
			node = !node;
		}
		if (below(70) == 0)
			restart((unsigned)below(NODES));
		if (below(80) == 0)
			fiber_sleep((int64_t)below(below(3) ? 3 * NS_PER_S : 100 * NS_PER_S));
		take_step(node * OWNERS / NODES + (unsigned)below(OWNERS / NODES));
	}
	close_all();
	require_no_tables();
}

static void locks_agree_with_a_model_through_recalls_and_restarts(void **state)
{
	run_some_schedules(lock_at_random, SCHEDULES / 2);
}

/* Leaves @owner without a lock, and its node with the delegation. */
static void lock_in_a_burst(unsigned owner)
{
	for (unsigned i = 0; i < 2 * VOLUME_BURST_FILES; i++) {
		must(set_lock(owner, NS_LOCK(EXCLUSIVE), 0, 0));
		must(set_lock(owner, NS_LOCK(UNLOCKED), 0, 0));
	}
}

static void lock_alone(void)
{
	open_file();
	if (!ns_format_has(world.format, NS_DELEGATED_LOCKS))
		return;
	lock_in_a_burst(0);
	uint64_t calls = world.calls;
	for (unsigned i = 0; i < 10; i++)
		lock_in_a_burst(0);
	require(world.calls - calls < 10, "a lone node has made %u calls", (unsigned)(world.calls - calls));
	fiber_sleep(3 * NS_PER_S);
	leave(AWAY_NS);
	must(set_lock(0, NS_LOCK(EXCLUSIVE), 0, 0));
	must(set_lock(0, NS_LOCK(UNLOCKED), 0, 0));
	(void)come_back();
	lock_in_a_burst(OWNERS - 1);
	fiber_sleep(3 * NS_PER_S);
	leave(AWAY_NS);
	require(set_lock(0, NS_LOCK(EXCLUSIVE), 0, 0) == 0, "an idle node has kept the delegation");
}

static void a_lone_node_does_not_ask_the_masters_and_lets_go_when_idle(void **state)
{
	run_some_schedules(lock_alone, SCHEDULES / 10);
}

/* docs/semantics.md#locks-hold-in-the-whole-cluster */
static void lose_the_delegate(void)
{
	const unsigned silent = OWNERS - 1;
	bool holds = below(2);
	uint64_t offset = 0;

	open_file();
	fiber_sleep(NS_LEASE_NS);
	lock_in_a_burst(silent);
	if (holds) {
		must(set_lock(silent, NS_LOCK(EXCLUSIVE), 0, 0));
		must(below(2) ? volume_write(files[silent], NULL, &offset, (const uint8_t *)"late", 4) : 0);
	}
	int64_t left_ns = fibers.now_ns;
	leave(AWAY_NS);
	while (set_lock(0, NS_LOCK(EXCLUSIVE), 0, 0) != 0) {
		require(fibers.now_ns - left_ns < 2 * NS_LEASE_NS, "a silent node keeps the locks");
		fiber_sleep(NS_PER_S);
	}
	require(!holds || fibers.now_ns - left_ns > NS_LEASE_NS * 2 / 3, "a held lock was taken early");
	(void)come_back();
	if (below(2))
		restart(1);
	(void)enter(1);
	if (holds && volume_write(files[silent], NULL, &offset, (const uint8_t *)"late", 4) == 0)
		require(volume_sync(files[silent]) != 0, "a write under a lost lock was acknowledged");
	require(set_lock(silent, NS_LOCK(EXCLUSIVE), 0, 0) == (holds ? -EIO : -EAGAIN),
		"two nodes hold one lock");
	require(volume_lock_is_lost(files[silent], silent + 1) == holds, "the handle has the wrong fate");
	require_reads(0, "db", "0000");
	close_all();
	require_no_tables();
}

static void a_silent_delegate_loses_its_locks_and_learns_of_it(void **state)
{
	run_some_schedules(lose_the_delegate, SCHEDULES / 4);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(locks_agree_with_a_model_through_recalls_and_restarts),
		cmocka_unit_test(a_lone_node_does_not_ask_the_masters_and_lets_go_when_idle),
		cmocka_unit_test(a_silent_delegate_loses_its_locks_and_learns_of_it),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
