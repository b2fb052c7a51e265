/* A mount for small files: the kernel of the test opens and closes nothing. */
#include "cache-node/fuse/readonly/test_rig.h"

#define LARGE_BYTES (UINT64_C(64) << 20)
#define BLOCK       4096u

static const char *const files[] = {"small=1:5", "large=2:67108864", "dir/a=3"};

struct fixture {
	struct kernel *k;
	struct rig *rig;
};

static struct fixture start(int64_t idle_ns)
{
	struct fixture f = {.rig = rig_new()};
	struct kernel_config c = {
		.object = rig_object, .ctx = f.rig, .features = SHM_NO_OPEN, .idle_ns = idle_ns};
	int fd = openat(f.rig->data_fd, "large", O_WRONLY | O_CREAT | O_CLOEXEC, 0644);

	assert_int_equal(ftruncate(fd, (off_t)LARGE_BYTES), 0);
	fd_close(fd);
	f.k = kernel_new(files, LENGTH(files), &c);
	return f;
}

static void end(struct fixture *f)
{
	kernel_free(f->k);
	rig_free(f->rig);
}

static size_t read_at(struct kernel *k, uint64_t node, uint64_t offset, uint8_t *reply)
{
	struct fuse_read_in in = {.offset = offset, .size = BLOCK};
	size_t len;

	assert_int_equal(ask(k, FUSE_READ, node, &in, sizeof in, reply, &len), 0);
	return len;
}

static uint64_t node_of(struct kernel *k, const char *name)
{
	struct fuse_entry_out e = {0};

	assert_int_equal(lookup(k, 1, name, &e), 0);
	return e.nodeid;
}

/* The answer to an eviction that spares what is open. */
static int evict(struct fixture *f, const char *path, uint64_t size)
{
	static struct manifest_found entry;
	struct cache_object *o;
	uint64_t freed;

	entry.e = (struct manifest_entry){.path = path, .path_len = strlen(path), .size = size};
	assert_int_equal(rig_get(f->rig, &entry, &o), 0);
	int r = cache_evict(o, false, &freed);
	cache_put(o);
	return r;
}

static void files_and_folders_are_read_without_having_been_opened(void **state)
{
	struct fixture f = start(0);
	struct fuse_open_in in = {0};
	uint8_t reply[8192];
	char names[256];
	uint64_t small = node_of(f.k, "small"), next;
	size_t len;

	assert_int_equal(ask(f.k, FUSE_OPEN, small, &in, sizeof in, reply, &len), -ENOSYS);
	assert_int_equal(ask(f.k, FUSE_OPENDIR, 1, &in, sizeof in, reply, &len), -ENOSYS);
	for (int i = 0; i < 2; i++) {
		assert_int_equal(read_at(f.k, small, 0, reply), 5);
		assert_memory_equal(reply, "hello", 5);
	}
	read_dir(f.k, 1, 0, 0, 4096, names, &next);
	assert_string_equal(names, ". .. dir large small");
	read_dir(f.k, node_of(f.k, "dir"), 0, 0, 4096, names, &next);
	assert_string_equal(names, ". .. a");
	struct session_stats stats;
	session_stats_get(f.k->session, &stats);
	assert_true(stats.small_files);
	assert_int_equal(stats.errors, 0); /* that there is no OPEN is none */
	rig_wait_complete(f.rig);
	while (evict(&f, "small", 5) == -EBUSY) /* it is let go just after the answer */
		(void)usleep(1000);
	end(&f);
}

static void a_large_file_is_taken_to_be_open_until_its_last_bytes_are_read(void **state)
{
	struct fixture f = start(0);
	uint8_t reply[8192];
	uint64_t large = node_of(f.k, "large");

	assert_int_equal(read_at(f.k, large, 0, reply), BLOCK);
	assert_int_equal(evict(&f, "large", LARGE_BYTES), -EBUSY);
	assert_int_equal(read_at(f.k, large, 1 << 20, reply), BLOCK);
	assert_int_equal(evict(&f, "large", LARGE_BYTES), -EBUSY);
	assert_int_equal(read_at(f.k, large, LARGE_BYTES - BLOCK, reply), BLOCK);
	while (evict(&f, "large", LARGE_BYTES) == -EBUSY)
		(void)usleep(1000);
	end(&f);
}

static void a_large_file_that_nobody_reads_on_is_let_go(void **state)
{
	struct fixture f = start(100 * 1000000LL);
	uint8_t reply[8192];

	assert_int_equal(read_at(f.k, node_of(f.k, "large"), 0, reply), BLOCK);
	while (evict(&f, "large", LARGE_BYTES) == -EBUSY)
		(void)usleep(1000);
	end(&f);
}

/* Nobody says when a listing is left alone: its version is kept while there are places, and its cookie is never taken for that of
 * another one. */
static void a_listing_of_a_version_that_had_to_go_ends_with_an_error(void **state)
{
	struct fixture f = start(0);
	struct vfs_version v = {.root = build_version(f.k, files, LENGTH(files))};
	struct fuse_read_in in = {.size = 4096};
	uint8_t reply[8192];
	char names[256];
	uint64_t first = 0, last = 0;
	struct shm shm;
	size_t len;

	assert_int_equal(shm_map(f.k->memory_fd, &shm, NULL), 0);
	read_dir(f.k, 1, 0, 0, 100, names, &first);
	assert_string_equal(names, ". .. dir");
	for (v.number = 2; v.number <= SHM_VERSIONS_MAX + 1; v.number++) {
		uint64_t before = last ? last : first;
		assert_int_equal(session_switch(f.k->session, &v, NULL), 0);
		char told[300];
		notification(f.k, told);
		assert_string_equal(told, "inode 1"); /* its copy has cookies of the version before */
		read_dir(f.k, 1, 0, before, 4096, names, &last); /* of the version before */
		assert_string_equal(names, "large small");
		read_dir(f.k, 1, 0, 0, 100, names, &last);
		while (atomic_load(
			&shm.h->untold)) /* a version stays until the kernel was told of what came after it */
			(void)usleep(1000);
	}
	shm_unmap(&shm);
	in.offset = first;
	assert_int_equal(ask(f.k, FUSE_READDIR, 1, &in, sizeof in, reply, &len), -ESTALE);
	end(&f);
}

/* Nothing tells a successor what is open, and nothing needs to. */
static void a_successor_reads_on(void **state)
{
	struct fixture f = start(0);
	uint8_t reply[8192];
	uint64_t large = node_of(f.k, "large"), small = node_of(f.k, "small");

	assert_int_equal(read_at(f.k, large, 0, reply), BLOCK);
	detach(f.k);
	f.k->ended = false;
	open_pair(f.k);
	attach(f.k, NULL);
	swallow_init(f.k);
	assert_int_equal(read_at(f.k, large, 1 << 20, reply), BLOCK);
	assert_int_equal(read_at(f.k, small, 0, reply), 5);
	end(&f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(files_and_folders_are_read_without_having_been_opened),
		cmocka_unit_test(a_large_file_is_taken_to_be_open_until_its_last_bytes_are_read),
		cmocka_unit_test(a_large_file_that_nobody_reads_on_is_let_go),
		cmocka_unit_test(a_listing_of_a_version_that_had_to_go_ends_with_an_error),
		cmocka_unit_test(a_successor_reads_on),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
