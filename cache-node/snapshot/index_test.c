#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "cache-node/snapshot/index.h"
#include "common/base/mem.h"

/* Format 1. Users keep these lines, so every release must read them. */
static const char header_line[] =
	"{\"format\":\"larder-snapshot\",\"version\":1,\"name\":\"first\",\"attempt\":\"0123456789abcdef\","
	"\"method\":\"Copy\",\"consistency\":\"PointInTime\",\"dataset\":\"default/data\",\"path\":\"a\","
	"\"origin\":\"1-2\",\"schedule\":\"\",\"createdNs\":\"1799075045000000000\",\"entries\":2,\"files\":1,"
	"\"bytes\":3,\"copiedBytes\":3}\n";
static const char file_line[] =
	"{\"path\":\"d/f\",\"type\":\"file\",\"mode\":420,\"uid\":1,\"gid\":2,\"mtimeNs\":\"5\",\"atimeNs\":\"-6\","
	"\"size\":3,\"key\":\"0123456789abcdef/files/d/f\",\"validator\":\"etag\",\"crc32c\":7,\"link\":9,"
	"\"xattrs\":[{\"name\":\"user.a\",\"valueBase64\":\"AAE=\"}]}\n";

static struct snapshot_header header(void)
{
	struct snapshot_header h;

	assert_int_equal(snapshot_header_parse(header_line, strlen(header_line), &h, NULL), 0);
	return h;
}

static void format_1_is_read_and_written_unchanged(void **state)
{
	const struct snapshot_header h = header();
	struct snapshot_entry e;

	assert_int_equal(snapshot_entry_parse(file_line, strlen(file_line), &e, NULL), 0);
	assert_int_equal(snapshot_entry_check(&h, &e, NULL), 0);
	assert_int_equal(e.mode, S_IFREG | 0644);
	assert_true(e.uid == 1 && e.gid == 2 && e.mtime_ns == 5 && e.atime_ns == -6 && e.checksum == 7 &&
		    e.link == 9);
	assert_true(e.xattr_count == 1 && e.xattrs->len == 2 && memcmp(e.xattrs->value, "\0\1", 2) == 0);
	CLEANUP(free_str) char *first = snapshot_header_format(&h);
	CLEANUP(free_str) char *second = snapshot_entry_format(&e);
	assert_string_equal(first, header_line);
	assert_string_equal(second, file_line);
	snapshot_entry_done(&e);
}

#define FILE_WITH(members)      "{\"path\":\"f\",\"type\":\"file\"," members "}"
#define DIRECTORY_WITH(members) "{\"type\":\"directory\"," members "}"

static void a_line_cannot_reach_outside_its_snapshot(void **state)
{
	static const char *const lines[] = {
		DIRECTORY_WITH("\"path\":\"../a\""),
		DIRECTORY_WITH("\"path\":\"/a\""),
		DIRECTORY_WITH("\"path\":\"a//b\""),
		DIRECTORY_WITH("\"pathBase64\":\"YQBi\""),
		DIRECTORY_WITH("\"path\":\"a\",\"mode\":4096"),
		DIRECTORY_WITH("\"path\":\"a\",\"size\":1"),
		DIRECTORY_WITH("\"path\":\"a\"") "{}",
		"{\"path\":\"\",\"type\":\"symlink\",\"target\":\"/\"}",
		FILE_WITH("\"size\":1"),
		FILE_WITH("\"size\":1.5,\"key\":\"0123456789abcdef/f\""),
		FILE_WITH("\"size\":1,\"key\":\"fedcba9876543210/f\""),
		FILE_WITH("\"size\":1,\"key\":\"0123456789abcdef/../../f\""),
		FILE_WITH("\"size\":1,\"key\":\"f\",\"inSource\":true"),
	};
	const struct snapshot_header h = header();

	for (size_t i = 0; i < LENGTH(lines); i++) {
		struct snapshot_entry e;
		int r = snapshot_entry_parse(lines[i], strlen(lines[i]), &e, NULL);

		assert_int_equal(r ? r : snapshot_entry_check(&h, &e, NULL), -ERR_CORRUPT);
		snapshot_entry_done(&e);
	}
}

static void a_newer_format_is_not_called_damaged(void **state)
{
	static const char line[] = "{\"format\":\"larder-snapshot\",\"version\":2}";

	assert_int_equal(snapshot_header_parse(line, strlen(line), &(struct snapshot_header){0}, NULL),
			 -ERR_UNSUPPORTED);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(format_1_is_read_and_written_unchanged),
		cmocka_unit_test(a_line_cannot_reach_outside_its_snapshot),
		cmocka_unit_test(a_newer_format_is_not_called_damaged),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
