/* When a revoked name counts as gone from the kernel. The volume is a stand-in, and only the test moves the clock. */
#include "cache-node/fuse/writable/kernel_cache.h"

#include <fcntl.h>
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

static _Atomic int64_t now_ns = 100 * NS_PER_S;
static int64_t lease_ns; /* what is left of every lease */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's name */
__typeof__(clock_gettime) __wrap_clock_gettime;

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
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
