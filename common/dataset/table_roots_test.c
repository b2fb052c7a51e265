#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/mem.h"
#include "common/dataset/table_roots.h"

#define UUID "3f2b8c1e-9a4d-4e6f-8b7a-5c0d1e2f3a4b"

static void only_files_of_known_tables_are_immutable(void **state)
{
	static const struct {
		const char *read, *path;
		bool is_immutable;
	} rows[] = {
		{"t/_delta_log/00001.json", "t/day=1/part-00000-" UUID "-c000.snappy.parquet", true},
		{"t/_delta_log/00010.checkpoint.parquet", "t/_delta_log/00011.json", true},
		{"_delta_log/00001.json", "deletion_vector_" UUID ".bin", true},
		{"db/t/metadata/v1.metadata.json", "db/t/data/00000-0-" UUID ".orc", true},
		{"t/metadata/snap-81-0-" UUID ".avro", "t/metadata/" UUID "-m0.avro", true},
		{"t/.hoodie/hoodie.properties", "t/a/" UUID "-0_1-2-3_20260115.parquet", true},
		{"t/_versions/1.manifest", "t/data/0110100101101001011010019a4d4e6f8b7a5c0d1e2f3a4b3f.lance",
		 true},
		{"t/_versions/1.manifest", "t/_indices/a/index.idx", true},
		{"t/metadata/v1.metadata.json", "t/metadata/v1.metadata.json", false},
		{"t/_delta_log/00001.json", "t/_delta_log/_last_checkpoint", false},
		{"t/_delta_log/00001.json", "t/export-000000000000.parquet", false},
		{"t/_delta_log/00001.json", "t/20260115000000-20260116000000-000001.parquet", false},
		{"t/_delta_log/00001.json", "t/" UUID "/part-0.parquet", false},
		{"t/_delta_log/00001.json", "t2/" UUID ".parquet", false},
		{"t/_delta_log/00001.json", UUID ".parquet", false},
		{"t/metadata/labels.json", "t/data/" UUID ".parquet", false},
		{"users/" UUID ".parquet", "users/" UUID ".parquet", false},
		{"search/_indices/a", "search/_indices/a", false},
		{"", "", false},
	};

	(void)state;
	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(mem_free) void *roots = table_roots_new();
		assert_false(table_roots_is_immutable(roots, rows[i].path, strlen(rows[i].path)));
		table_roots_note(roots, rows[i].read, strlen(rows[i].read));
		if (table_roots_is_immutable(roots, rows[i].path, strlen(rows[i].path)) !=
		    rows[i].is_immutable)
			fail_msg("%s after reading %s", rows[i].path, rows[i].read);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(only_files_of_known_tables_are_immutable)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
