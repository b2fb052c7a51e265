/* The rest of files that were opened before they were complete: the kernel of the test reads some of one. */
#include <dirent.h>
#include <sys/syscall.h>

#include "cache-node/storage/tier.h"
#include "cache-node/fuse/readonly/test_rig.h"

#define UNIT  (64u << 10)
#define UNITS 17u
#define BYTES (UNITS * UNIT - 100)

static const char *const files[] = {"big=1:1000000", "large=2:1114012", "small=1:5"};

static uint8_t byte_at(uint32_t offset)
{
	return (uint8_t)(offset * 31 >> 8);
}

/* For files of all sessions. */
static _Atomic uint64_t stored;

static int setup(void **state)
{
	static uint8_t bytes[BYTES];
	struct rig *rig = rig_new();
	struct kernel_config c = {.object = rig_object, .ctx = rig, .features = SHM_STORE, .stored = &stored};
	int fd = openat(rig->data_fd, "large", O_WRONLY | O_CREAT | O_CLOEXEC, 0644);

	for (uint32_t i = 0; i < BYTES; i++)
		bytes[i] = byte_at(i);
	assert_int_equal(fd_write_full(fd, bytes, BYTES), 0);
	fd_close(fd);
	*state = kernel_new(files, LENGTH(files), &c);
	return 0;
}

/* What /proc says of threads of this process: how many have @begin at the beginning of @file. */
static size_t count_threads(const char *file, const char *begin)
{
	DIR *tasks = opendir("/proc/self/task");
	size_t count = 0;

	for (struct dirent *e; (e = readdir(tasks));) {
		char path[300], text[200] = "";
		snprintf(path, sizeof path, "/proc/self/task/%s/%s", e->d_name, file);
		int fd = open(path, O_RDONLY | O_CLOEXEC);
		ssize_t n = fd < 0 ? 0 : read(fd, text, sizeof text - 1); /* it may have ended */
		fd_close(fd);
		count += n > 0 && strncmp(text, begin, strlen(begin)) == 0;
	}
	closedir(tasks);
	return count;
}

/* The file of a tier that a test has hang; "": none. */
static char hung[300];

static int teardown(void **state)
{
	struct kernel *k = *state;
	struct rig *rig = k->ctx;

	kernel_free(k);
	if (hung[0]) {
		fd_close(open(hung, O_WRONLY | O_CLOEXEC));
		while (count_threads("comm", "fuse-store"))
			(void)usleep(1000);
		hung[0] = 0;
	}
	rig_free(rig);
	return 0;
}

static void read_unit(struct kernel *k, uint64_t node, uint64_t fh, uint32_t unit)
{
	struct fuse_read_in in = {.fh = fh, .offset = (uint64_t)unit * UNIT, .size = UNIT};
	static uint8_t buf[UNIT + 100];
	struct fuse_out_header out;
	size_t n = make_request(k, buf, FUSE_READ, node, &in, sizeof in);

	assert_int_equal(send(k->kernel, buf, n, 0), n);
	assert_true(receive(k->kernel, buf, sizeof buf) > (ssize_t)sizeof out);
	memcpy(&out, buf, sizeof out);
	assert_int_equal(out.unique, k->unique);
	assert_int_equal(out.error, 0);
}

/* Waits for the tier to have all of the file. */
static struct hash256 wait_complete(struct kernel *k)
{
	static struct manifest_found entry;
	struct cache_object *o;

	entry.e = (struct manifest_entry){.path = "large", .path_len = 5, .size = BYTES};
	assert_int_equal(rig_get(k->ctx, &entry, &o), 0);
	while (cache_object_state(o) != CACHE_COMPLETE)
		(void)usleep(1000);
	struct hash256 id = *cache_object_hash(o);
	cache_put(o);
	return id;
}

/* The same, and has the session told so. */
static void seal(struct kernel *k)
{
	struct hash256 id = wait_complete(k);

	session_object_sealed(k->session, &id);
}

/* The next message gives the kernel these units. */
static void assert_given(struct kernel *k, uint64_t node, uint32_t unit, uint32_t length)
{
	static uint8_t buf[3 * UNIT];
	struct fuse_notify_store_out s;
	struct fuse_out_header out;
	ssize_t n = receive(k->kernel, buf, sizeof buf);

	assert_int_equal(n, sizeof out + sizeof s + length);
	memcpy(&out, buf, sizeof out);
	memcpy(&s, buf + sizeof out, sizeof s);
	assert_int_equal(out.error, FUSE_NOTIFY_STORE);
	assert_int_equal(s.nodeid, node);
	assert_int_equal(s.offset, unit * UNIT);
	assert_int_equal(s.size, length);
	for (uint32_t i = 0; i < length; i++)
		assert_int_equal(buf[sizeof out + sizeof s + i], byte_at(unit * UNIT + i));
}

static void close_file(struct kernel *k, uint64_t node, uint64_t fh)
{
	struct fuse_release_in in = {.fh = fh};
	uint8_t reply[8192];
	size_t len;

	assert_int_equal(ask(k, FUSE_RELEASE, node, &in, sizeof in, reply, &len), 0);
}

static uint64_t given(struct kernel *k)
{
	struct session_stats stats;

	session_stats_get(k->session, &stats);
	return stats.stored_bytes;
}

static void the_kernel_is_given_what_it_never_asked_for(void **state)
{
	struct kernel *k = *state;
	uint64_t node, fh = open_file(k, "large", &node);

	for (uint32_t i = 0; i < UNITS - 1; i++)
		if (i != 3 && i != 4 && i != 9)
			read_unit(k, node, fh, i);
	seal(k);
	assert_given(k, node, 3, 2 * UNIT);
	assert_given(k, node, 9, UNIT);
	assert_given(k, node, UNITS - 1, UNIT - 100);
	while (given(k) != 4 * UNIT - 100)
		(void)usleep(1000);
	assert_int_equal(atomic_load(&stored), 4 * UNIT - 100);
	close_file(k, node, fh);
	assert_int_equal(atomic_load(&stored), 0);
}

static uint16_t flags_of(struct kernel *k, uint64_t node)
{
	struct shm shm;

	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	uint16_t flags = atomic_load(&shm.nodes[(uint32_t)node].flags);
	shm_unmap(&shm);
	return flags;
}

static void a_file_gets_nothing_once_others_took_the_memory(void **state)
{
	const uint64_t all = UINT64_MAX / 2;
	struct kernel *k = *state;
	uint64_t node, fh = open_file(k, "large", &node);

	atomic_store(&stored, all);
	read_unit(k, node, fh, 0);
	seal(k);
	while (!(flags_of(k, node) & SHM_NODE_STORED)) /* its turn was */
		(void)usleep(1000);
	assert_int_equal(given(k), 0);
	close_file(k, node, fh);
	assert_false(flags_of(k, node) & SHM_NODE_STORED);
	assert_int_equal(atomic_exchange(&stored, 0), all);
}

/* Whoever opens the file of that object on its tier waits until somebody writes to it. */
static void hang(const struct rig *rig, const struct hash256 *id)
{
	char name[TIER_PATH_BYTES];

	tier_path(id, TIER_DATA, name);
	snprintf(hung, sizeof hung, "%s/objects/%s", rig->dir, name);
	while (unlink(hung)) /* it gets its name a moment after it is complete */
		(void)usleep(1000);
	assert_int_equal(mkfifo(hung, 0600), 0);
}

/* It reads another file. Nor does the end of the mount wait, which is in the teardown. */
static void a_killed_reader_waits_for_no_disk_that_hangs(void **state)
{
	struct kernel *k = *state;
	struct fuse_read_in read = {.size = 4096};
	struct timeval soon = {.tv_sec = 20};
	struct fuse_interrupt_in in;
	struct fuse_out_header out;
	uint64_t large, big, fh;
	char opens[20];
	uint8_t buf[8192];

	fh = open_file(k, "large", &large);
	read_unit(k, large, fh, 0);
	fh = open_file(k, "big", &big);
	struct hash256 id = wait_complete(k);
	hang(k->ctx, &id);
	session_object_sealed(k->session, &id);
	snprintf(opens, sizeof opens, "%d ", SYS_openat);
	while (!count_threads("syscall", opens))
		(void)usleep(1000);
	read.fh = fh;
	size_t n = make_request(k, buf, FUSE_READ, big, &read, sizeof read);
	assert_int_equal(send(k->kernel, buf, n, 0), n);
	in.unique = k->unique;
	n = make_request(k, buf, FUSE_INTERRUPT, 0, &in, sizeof in);
	assert_int_equal(send(k->kernel, buf, n, 0), n);
	assert_int_equal(setsockopt(k->kernel, SOL_SOCKET, SO_RCVTIMEO, &soon, sizeof soon), 0);
	assert_true(receive(k->kernel, buf, sizeof buf) >= (ssize_t)sizeof out);
	memcpy(&out, buf, sizeof out);
	assert_int_equal(out.unique, in.unique);
	assert_int_equal(out.error, -EINTR);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(the_kernel_is_given_what_it_never_asked_for, setup, teardown),
		cmocka_unit_test_setup_teardown(a_file_gets_nothing_once_others_took_the_memory, setup,
						teardown),
		cmocka_unit_test_setup_teardown(a_killed_reader_waits_for_no_disk_that_hangs, setup,
						teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
