/*
 * test_deletions - scenarios in which no node may see a file that another has found deleted. Included by scale_test.c.
 */
#ifndef CACHE_NODE_WRITE_TEST_DELETIONS_H
#define CACHE_NODE_WRITE_TEST_DELETIONS_H

#include "cache-node/write/test_cluster.h"

#define WATCHED_FILES 24u

/* Whether a call that has returned has shown each to be deleted. */
static bool is_known_deleted[WATCHED_FILES];

static struct text watched_path(unsigned file)
{
	return text_of("top/%u/%u", file / 8, file % 8);
}

/* The last two nodes delete. Each learns of its own changes only from their replies, so they do not look. */
static void *delete_or_look(void *number)
{
	unsigned node = *(unsigned *)number;
	struct volume *v = enter(node);
	NsInode n;

	for (unsigned i = 0; node + 2 >= rig.size && i < WATCHED_FILES / 2; i++) {
		unsigned file = node + 1 == rig.size ? i : WATCHED_FILES - 1 - i;

		fiber_sleep((int64_t)below(NS_PER_S / 2));
		must(remove_path(v, watched_path(file).s, false));
		is_known_deleted[file] = true;
	}
	for (unsigned i = 0; node + 2 < rig.size && i < 1000; i++) {
		unsigned file = (unsigned)below(WATCHED_FILES);
		bool was_deleted = is_known_deleted[file];

		if (below(300) == 0)
			world.nodes[node].cut_off_until_ns = fibers.now_ns + (int64_t)below(8 * NS_PER_S);
		int r = find(v, watched_path(file).s, &n);
		require(r == -ENOENT || (!r && !was_deleted), "%s is seen after its deletion",
			watched_path(file).s);
		is_known_deleted[file] |= r != 0;
		fiber_sleep((int64_t)below(20 * NS_PER_MS));
	}
	return NULL;
}

static void make_watched_files(void)
{
	start_cluster(true);
	must(make_directory(enter(0), "top"));
	for (unsigned file = 0; file < WATCHED_FILES; file++) {
		if (file % 8 == 0)
			must(make_directory(enter(0), text_of("top/%u", file / 8).s));
		put_file(enter(0), watched_path(file).s);
	}
}

static void look_during_deletions(void)
{
	make_watched_files();
	in_parallel(rig.size, delete_or_look);
}

#define FORESEEN_FILE 16u /* the first of its directory */

/* A series in two directories, after which the masters expect the deletion of all three. */
static void *begin_series(UNUSED void *arg)
{
	for (unsigned i = 0; i < 4; i++)
		must(remove_path(enter(2), watched_path(i % 2 * 8 + i / 2).s, false));
	return NULL;
}

static void *delete_foreseen_file(UNUSED void *arg)
{
	must(remove_path(enter(3), watched_path(FORESEEN_FILE).s, false));
	is_known_deleted[FORESEEN_FILE] = true;
	return NULL;
}

/* One node's series revokes the lease of a silent node early, so another node's deletion of that file has none to revoke. */
static void delete_ahead_of_a_series(void)
{
	const struct text path = watched_path(FORESEEN_FILE);
	bool looks = below(2);
	NsInode n;

	make_watched_files();
	pause_for(SETTLED_NS);
	for (unsigned round = 0; round < 2; round++, pause_for(NS_PER_S / 4)) {
		for (unsigned file = 0; file < FORESEEN_FILE; file++)
			must(find(enter(0), watched_path(file).s, &n));
		must(find(enter(1), path.s, &n));
	}
	world.nodes[1].cut_off_until_ns = fibers.now_ns + SETTLED_NS;
	pause_for(NS_PER_S + NS_PER_S / 4); /* its WATCH has returned */
	(void)fiber_start(2, begin_series, NULL);
	pause_for(NS_PER_S / 4);
	(void)fiber_start(3, delete_foreseen_file, NULL);
	do
		pause_for(NS_PER_S / 4);
	while (!is_known_deleted[FORESEEN_FILE] && (!looks || find(enter(0), path.s, &n) == 0));
	require(find(enter(1), path.s, &n) != 0, "a file is seen after its deletion");
}

#endif
