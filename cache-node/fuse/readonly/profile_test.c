/* What a mount is made for, told by the sizes of a tree's files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/fuse/readonly/profile.h"
#include "common/base/attr.h"

struct group {
	uint64_t count, size;
};

/* As a tree counts them. */
static void add(struct vfs_stats *s, const struct group *g)
{
	unsigned bits = g->size ? 64 - (unsigned)__builtin_clzll(g->size) : 0;

	s->files += g->count;
	s->bytes += g->count * g->size;
	s->size_histogram[bits] += g->count;
}

#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

static void trees_of_small_files_are_told_from_those_with_large_ones(void **state)
{
	static const struct {
		const char *what;
		struct group groups[3];
		bool small;
	} cases[] = {
		{"nothing", {{0, 0}}, false},
		{"pictures to train with", {{1281167, 110 * KIB}}, true},
		{"so few that their opens cost nothing", {{999, 4 * KIB}}, false},
		{"just enough", {{1000, 4 * KIB}}, true},
		{"empty files do not count", {{999, 4 * KIB}, {5000, 0}}, false},
		{"shards", {{10000, 256 * MIB}}, false},
		{"pictures beside one archive of them", {{1281167, 110 * KIB}, {1, 64 * GIB}}, true},
		{"thumbnails beside a model", {{100000, 10 * KIB}, {16, 5 * GIB}}, false},
		{"shards with an index each", {{10000, 256 * MIB}, {10000, 2 * KIB}}, false},
		{"files of a megabyte", {{100000, MIB}}, false},
		{"just under it", {{100000, MIB - 1}}, true},
		{"sources with a few packs", {{80000, 12 * KIB}, {3, GIB}}, true},
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct vfs_stats tree = {0};
		for (size_t k = 0; k < LENGTH(cases[i].groups); k++)
			add(&tree, &cases[i].groups[k]);
		if (profile_is_small(&tree) != cases[i].small)
			fail_msg("%s", cases[i].what);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(trees_of_small_files_are_told_from_those_with_large_ones),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
