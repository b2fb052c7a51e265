#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/statvfs.h>
#include <cmocka.h>

#include "common/base/disk_size.h"
#include "common/base/fd.h"

static void a_size_is_bytes_or_a_share_of_the_file_system(void **state)
{
	static const char *const wrong[] = {"%",   "0%",  "101%", "1000%", "-5%",
					    "5%%", "5%x", "7.5%", "5Gi%",  ""};
	CLEANUP(fd_close) int fd = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct statvfs fs;
	uint64_t bytes;
	uint32_t percent;

	for (size_t i = 0; i < LENGTH(wrong); i++)
		assert_true(disk_size_parse(wrong[i], &bytes, &percent) < 0);
	assert_int_equal(disk_size_parse("2Gi", &bytes, &percent), 0);
	assert_int_equal(disk_size_resolve(bytes, percent, fd), UINT64_C(2) << 30);
	assert_int_equal(disk_size_parse("50%", &bytes, &percent), 0);
	assert_int_equal(fstatvfs(fd, &fs), 0);
	assert_in_range(disk_size_resolve(bytes, percent, fd), fs.f_blocks * fs.f_frsize / 2 - 100,
			fs.f_blocks * fs.f_frsize / 2);
	assert_int_equal(disk_size_resolve(bytes, percent, -1), 1 << 20);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(a_size_is_bytes_or_a_share_of_the_file_system)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
