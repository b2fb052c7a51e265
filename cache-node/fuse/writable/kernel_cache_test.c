/* When a revoked name counts as gone from the kernel. The volume is a stand-in, and only the test moves the clock. */
#include "cache-node/fuse/writable/kernel_cache.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/base/clock.h"
#include "common/fuse_kernel.h"

#define DIRECTORY 1u

static _Atomic int64_t now_ns = NS_PER_S;
static int64_t lease_ns; /* what is left of every lease */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's name */
typeof(clock_gettime) __wrap_clock_gettime;

int __wrap_clock_gettime(UNUSED clockid_t clock, struct timespec *ret)
{
	*ret = (struct timespec){.tv_sec = now_ns / NS_PER_S, .tv_nsec = now_ns % NS_PER_S};
	return 0;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

void volume_add_listener(UNUSED struct volume *v, UNUSED struct volume_listener *l)
{
}

void volume_remove_listener(UNUSED struct volume *v, UNUSED struct volume_listener *l)
{
}

int64_t volume_lease_end(UNUSED struct volume *v, UNUSED uint64_t dir, UNUSED const char *name,
			 UNUSED uint64_t id, UNUSED const NsReply *reply)
{
	return now_ns + lease_ns;
}

int64_t volume_absence_end(UNUSED struct volume *v, UNUSED uint64_t dir, UNUSED const char *name)
{
	return now_ns + lease_ns;
}

/* Returns when the kernel's entry times out. */
static int64_t look_up(struct kernel_cache *k, const char *name, uint64_t id)
{
	const struct kernel_entry entry = {.dir_nodeid = DIRECTORY, .dir = DIRECTORY, .name = name};
	const NsReply reply = {NS_INIT(reply), .inode = &(NsInode){NS_INIT(inode), .id = id}};
	int64_t timeout_ns = kernel_cache_grant(k, &entry, id, id, &reply).entry_ns;

	assert_true(timeout_ns > 0);
	return now_ns + timeout_ns;
}

static void notify(struct kernel_cache *k, const char *name, bool is_early)
{
	struct volume_listener *l = kernel_cache_listener(k);

	l->invalidate(l, &(NsCacheItem){NS_INIT(cache_item), .kind = NS_ITEM(NAME), .id = DIRECTORY,
					.name = ns_text(name), .is_early = is_early});
}

static void await_notification(struct kernel_cache *k, const char *name)
{
	while (!kernel_cache_has_revoked(k, DIRECTORY, ns_item_key(NS_ITEM(NAME), DIRECTORY, name), false))
		(void)sched_yield();
}

static void an_early_notice_outlasts_a_lookup_in_flight(UNUSED void **state)
{
	const struct fuse_init_in kernel = {.flags = FUSE_INIT_EXT, .flags2 = FUSE_INIT2_HAS_EXPIRE_ONLY};
	int fd = open("/dev/null", O_WRONLY | O_CLOEXEC);
	struct kernel_cache *k = kernel_cache_new(NULL, fd, &kernel, false);

	assert_true(fd >= 0 && k);
	struct volume_listener *l = kernel_cache_listener(k);

	(void)look_up(k, "first", 2);
	(void)look_up(k, "second", 3);
	now_ns += NS_PER_S / 2;
	notify(k, "first", true);
	await_notification(k, "first");
	assert_int_equal(l->await(l, now_ns), 0);

	int64_t timeout_ns = look_up(k, "in flight", 4);

	notify(k, "in flight", true);
	notify(k, "second", true);
	await_notification(k, "second"); /* they are sent in order */
	assert_true(l->await(l, now_ns) >= timeout_ns);
	now_ns += NS_PER_S * 2;
	assert_int_equal(l->await(l, now_ns), 0);
	(void)kernel_cache_free(k);
	(void)close(fd);
}

static void a_notice_does_not_overtake_a_revalidation(UNUSED void **state)
{
	const struct fuse_init_in kernel = {.flags = FUSE_INIT_EXT, .flags2 = FUSE_INIT2_HAS_EXPIRE_ONLY};
	const struct kernel_entry entry = {DIRECTORY, DIRECTORY, "known", .is_revalidated = true};
	const NsReply reply = {NS_INIT(reply), .inode = &(NsInode){NS_INIT(inode), .id = 3}};
	int fd = open("/dev/null", O_WRONLY | O_CLOEXEC);
	struct kernel_cache *k = kernel_cache_new(NULL, fd, &kernel, false);

	assert_true(fd >= 0 && k);
	struct volume_listener *l = kernel_cache_listener(k);

	(void)look_up(k, "new", 2);
	assert_true(kernel_cache_grant(k, &entry, 3, 3, &reply).entry_ns > 0);
	int64_t granted_ns = now_ns;

	notify(k, "new", false);
	await_notification(k, "new"); /* a first lookup holds the directory's lock, so nothing waits */
	notify(k, "known", false);
	for (; now_ns < granted_ns + NS_PER_S / 10; now_ns += NS_PER_MS) {
		assert_true(l->await(l, now_ns) > 0);
		(void)usleep(100); /* lets the notifier run */
	}
	await_notification(k, "known");
	assert_int_equal(l->await(l, now_ns), 0);
	(void)kernel_cache_free(k);
	(void)close(fd);
}

/* Each refusal costs a walk a LOOKUP, or one for each file if it concerns a directory. */
static void a_second_of_a_walk_fits_the_table(UNUSED void **state)
{
	struct kernel_cache *k = kernel_cache_new(NULL, -1, &(struct fuse_init_in){0}, false);
	unsigned refused = 0;

	assert_non_null(k);
	for (uint64_t id = 2; id < 20000; id++) {
		const struct kernel_entry entry = {id / 2, id / 2, .name = id % 2 ? "a" : "b"};
		const NsReply reply = {NS_INIT(reply), .inode = &(NsInode){NS_INIT(inode), .id = id}};

		refused += !kernel_cache_grant(k, &entry, id, id, &reply).entry_ns;
	}
	assert_in_range(refused, 0, 40);
	(void)kernel_cache_free(k);
}

static int64_t miss(struct kernel_cache *k, const char *name)
{
	return kernel_cache_grant_negative(k, &(struct kernel_entry){DIRECTORY, DIRECTORY, .name = name});
}

/* Returns when the kernel's entry times out. */
static int64_t keep_missing(struct kernel_cache *k, const char *name)
{
	assert_int_equal(miss(k, name), 0);
	assert_int_equal(miss(k, name), 0); /* as in mkdir -p */
	now_ns += 20 * NS_PER_MS;
	int64_t timeout_ns = miss(k, name);

	assert_in_range(timeout_ns, 1, NS_PER_S / 10);
	return now_ns + timeout_ns;
}

static void only_a_name_that_is_often_missed_is_cached(UNUSED void **state)
{
	struct kernel_cache *k = kernel_cache_new(NULL, -1, &(struct fuse_init_in){0}, false);

	assert_non_null(k);
	for (int i = 0; i < 5; i++, now_ns += NS_PER_S / 2)
		assert_int_equal(miss(k, "polled slowly"), 0);
	now_ns = keep_missing(k, "searched");
	assert_true(miss(k, "searched") > 0);
	lease_ns = NS_PER_S / 20;
	assert_int_equal(miss(k, "searched"), 0);
	(void)kernel_cache_free(k);
}

static void a_notice_about_its_directory_drops_a_negative_entry(UNUSED void **state)
{
	const NsCacheItem *const notices[] = {&(NsCacheItem){NS_INIT(cache_item), .kind = NS_ITEM(NAME),
							     .id = DIRECTORY, .name = ns_text("missing")},
					      &(NsCacheItem){NS_INIT(cache_item), .kind = NS_ITEM(NAMES),
							     .id = DIRECTORY, .name = ns_text("")},
					      &(NsCacheItem){NS_INIT(cache_item), .kind = NS_ITEM(ABSENCES),
							     .id = DIRECTORY, .name = ns_text("")},
					      NULL};
	const size_t name_at = sizeof(struct fuse_out_header) + sizeof(struct fuse_notify_inval_entry_out);
	char sent[256];
	int ends[2];

	assert_int_equal(pipe2(ends, O_CLOEXEC | O_NONBLOCK), 0);
	struct kernel_cache *k = kernel_cache_new(NULL, ends[1], &(struct fuse_init_in){0}, false);
	assert_non_null(k);
	struct volume_listener *l = kernel_cache_listener(k);

	for (size_t i = 0; i < LENGTH(notices); i++, now_ns += NS_PER_S) {
		(void)keep_missing(k, "missing");
		notify(k, "another", false);
		l->await_negative(l);
		assert_int_equal(read(ends[0], sent, sizeof sent), -1);
		l->invalidate(l, notices[i]);
		l->await_negative(l);
		assert_int_equal(read(ends[0], sent, sizeof sent), name_at + sizeof "missing");
		assert_string_equal(sent + name_at, "missing");
	}
	(void)kernel_cache_free(k);
	(void)close(ends[0]);
	(void)close(ends[1]);
}

static void *await_and_read_clock(void *listener)
{
	static int64_t returned_ns;
	struct volume_listener *l = listener;

	l->await_negative(l);
	returned_ns = now_ns;
	return &returned_ns;
}

static void a_negative_entry_that_the_kernel_keeps_has_to_time_out(UNUSED void **state)
{
	int fd = open("/dev/full", O_WRONLY | O_CLOEXEC);
	struct kernel_cache *k = kernel_cache_new(NULL, fd, &(struct fuse_init_in){0}, false);
	pthread_t waiter;
	void *returned_ns;

	assert_true(fd >= 0 && k);
	int64_t timeout_ns = keep_missing(k, "missing"), bound_ns = now_ns + NS_PER_S / 5;

	notify(k, "missing", false);
	assert_int_equal(miss(k, "missing"), 0);
	assert_int_equal(pthread_create(&waiter, NULL, await_and_read_clock, kernel_cache_listener(k)), 0);
	for (; now_ns < bound_ns; now_ns += NS_PER_MS)
		(void)usleep(100); /* lets the others run */
	assert_int_equal(pthread_join(waiter, &returned_ns), 0);
	assert_true(*(int64_t *)returned_ns >= timeout_ns);
	(void)kernel_cache_free(k);
	(void)close(fd);
}

/* Moves the clock until the test's own thread has stopped waiting. */
static void *run_clock(void *is_done)
{
	for (; !*(atomic_bool *)is_done; now_ns += NS_PER_MS)
		(void)usleep(100);
	return NULL;
}

/* Otherwise os.makedirs() would get EEXIST, and then find no directory. */
static void a_failed_creation_outlasts_its_negative_entry(UNUSED void **state)
{
	const struct kernel_entry entry = {DIRECTORY, DIRECTORY, .name = "missing"};
	int fd = open("/dev/full", O_WRONLY | O_CLOEXEC);
	struct kernel_cache *k = kernel_cache_new(NULL, fd, &(struct fuse_init_in){0}, false);
	atomic_bool is_done = false;
	pthread_t clock;

	assert_true(fd >= 0 && k);
	(void)keep_missing(k, "missing");
	assert_int_equal(kernel_cache_end_creation(k, &entry, 0), 0); /* the reply replaces the entry */
	now_ns += NS_PER_S;
	int64_t timeout_ns = keep_missing(k, "missing");

	assert_int_equal(pthread_create(&clock, NULL, run_clock, &is_done), 0);
	assert_int_equal(kernel_cache_end_creation(k, &entry, -EEXIST), -EEXIST);
	assert_true(now_ns >= timeout_ns);
	is_done = true;
	assert_int_equal(pthread_join(clock, NULL), 0);
	(void)kernel_cache_free(k);
	(void)close(fd);
}

static void a_new_worker_outlasts_the_negative_entries_of_the_former(UNUSED void **state)
{
	int fd = open("/dev/full", O_WRONLY | O_CLOEXEC);
	int64_t timeout_ns = now_ns + NS_PER_S / 10;
	struct kernel_cache *k = kernel_cache_new(NULL, fd, &(struct fuse_init_in){0}, true);
	atomic_bool is_done = false;
	pthread_t clock;

	assert_true(fd >= 0 && k);
	assert_int_equal(pthread_create(&clock, NULL, run_clock, &is_done), 0);
	assert_true(*(int64_t *)await_and_read_clock(kernel_cache_listener(k)) >= timeout_ns);
	is_done = true;
	assert_int_equal(pthread_join(clock, NULL), 0);
	(void)kernel_cache_free(k);
	(void)close(fd);
}

static int with_long_leases(UNUSED void **state)
{
	lease_ns = 5 * NS_PER_S;
	return 0;
}

/* As when a directory's listing is about to expire. */
static int with_short_leases(UNUSED void **state)
{
	lease_ns = NS_PER_S * 4 / 5;
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(an_early_notice_outlasts_a_lookup_in_flight, with_long_leases),
		cmocka_unit_test_setup(an_early_notice_outlasts_a_lookup_in_flight, with_short_leases),
		cmocka_unit_test_setup(a_notice_does_not_overtake_a_revalidation, with_long_leases),
		cmocka_unit_test_setup(a_notice_does_not_overtake_a_revalidation, with_short_leases),
		cmocka_unit_test_setup(a_second_of_a_walk_fits_the_table, with_long_leases),
		cmocka_unit_test_setup(a_failed_creation_outlasts_its_negative_entry, with_long_leases),
		cmocka_unit_test(a_new_worker_outlasts_the_negative_entries_of_the_former),
		cmocka_unit_test_setup(only_a_name_that_is_often_missed_is_cached, with_long_leases),
		cmocka_unit_test_setup(a_notice_about_its_directory_drops_a_negative_entry, with_long_leases),
		cmocka_unit_test_setup(a_negative_entry_that_the_kernel_keeps_has_to_time_out,
				       with_long_leases),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
