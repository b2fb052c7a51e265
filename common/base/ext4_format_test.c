#include "common/base/ext4_format.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/base/fd.h"

static void e2fsck_accepts_each_size(UNUSED void **state)
{
	/* One group, exactly one, a second of one block, and metadata that spans several. */
	const uint64_t sizes[] = {EXT4_BYTES_MIN, 5000001, 128 << 20, (128 << 20) + 4096, UINT64_C(17) << 30};

	for (size_t i = 0; i < LENGTH(sizes); i++) {
		CLEANUP(fd_close) int fd = memfd_create("image", MFD_CLOEXEC);
		int status = -1;
		assert_int_equal(ftruncate(fd, (off_t)sizes[i]), 0);
		assert_int_equal(ext4_format(fd, sizes[i]), 0);
		pid_t pid = fork();
		if (!pid)
			_exit(dup2(fd, 0) < 0 ||
			      execl("/sbin/e2fsck", "e2fsck", "-fn", "/proc/self/fd/0", NULL));
		assert_int_equal(waitpid(pid, &status, 0), pid);
		assert_int_equal(status, 0);
	}
	assert_int_equal(ext4_format(-1, EXT4_BYTES_MAX + 1), -ERANGE);
	assert_int_equal(ext4_format(-1, EXT4_BYTES_MIN), -EBADF);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(e2fsck_accepts_each_size)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
