/* Mounts of a worker: published, followed, ended, taken over. The supervisor and the kernel are played by the test. */
#include "cache-node/worker/test_supervisor.h"

struct fixture {
	struct test_node *node;
	struct test_supervisor *supervisor;
	struct mounts *mounts;
};

static void moved(void *ctx, struct node_dataset *d)
{
	struct fixture *f = ctx;

	(void)mounts_follow(f->mounts, d, NULL);
}

static void start_mounts(struct fixture *f)
{
	struct mounts_config c = {.control = &f->supervisor->control, .features = SHM_NO_OPEN};

	assert_int_equal(mounts_new(&c, &f->mounts), 0);
	f->node->moved = moved;
	f->node->moved_ctx = f;
	test_datasets_start(f->node);
	mounts_attach(f->mounts, f->node->datasets);
}

static int setup(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);

	f->node = test_node_new();
	f->supervisor = test_supervisor_new();
	start_mounts(f);
	test_file(f->node, "data/f", "1", 1);
	test_put_folder(f->node, "x", "data", 1);
	*state = f;
	return 0;
}

struct seen {
	size_t count;
	struct session_stats stats;
};

static void see(void *ctx, const struct session_stats *stats)
{
	struct seen *s = ctx;

	s->count++;
	s->stats = *stats;
}

static size_t count_mounts(struct fixture *f)
{
	struct seen s = {0};

	mounts_each(f->mounts, see, &s);
	return s.count;
}

/* Every test ends its mounts. */
static int teardown(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(count_mounts(f), 0);
	f->node->datasets = datasets_free(f->node->datasets); /* no sync tells of a version any more */
	mounts_free(f->mounts);
	test_node_free(f->node);
	test_supervisor_free(f->supervisor);
	free(f);
	return 0;
}

/* @ctx: "DATASET VERSION", the one that may be shown; NULL: all. */
static int allows(void *ctx, const char *dataset, uint64_t version, struct err *err)
{
	char asked[128];

	snprintf(asked, sizeof asked, "%s %u", dataset, (unsigned)version);
	return !ctx || strcmp(ctx, asked) == 0 ? 0 : err_set(err, -EACCES, "not %s", asked);
}

static const struct mounts_permit anybody = {.allows = allows};

#define ONLY(text) (&(struct mounts_permit){.allows = allows, .ctx = (char[]){text}})

static int publish(struct fixture *f, const char *target, struct err *err)
{
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/x");
	struct catalog_head head = test_head(d);

	return mounts_publish(f->mounts, d, target, &head, &anybody, err);
}

static void what_is_published_is_shown_until_it_is_unpublished(void **state)
{
	struct fixture *f = *state;
	struct err err = {0};
	struct seen s = {0};

	assert_int_equal(publish(f, "/mnt/a", NULL), 0);
	assert_int_equal(publish(f, "/mnt/a", NULL), 0); /* again: no error, no second mount */
	mounts_each(f->mounts, see, &s);
	assert_int_equal(s.count, 1);
	assert_string_equal(s.stats.target, "/mnt/a");
	assert_string_equal(s.stats.dataset, "default/x");
	assert_int_equal(s.stats.version, 1);
	assert_int_equal(datasets_delete(f->node->datasets, "default", "x", &err), -EBUSY);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/b", false, &err), -ENOENT);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, &err), 0);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, &err), -ENOENT);
	assert_int_equal(datasets_delete(f->node->datasets, "default", "x", &err), 0);
}

static void another_dataset_at_the_same_place_is_refused(void **state)
{
	struct fixture *f = *state;
	struct err err = {0};

	test_put_folder(f->node, "y", "other", 1);
	assert_int_equal(publish(f, "/mnt/a", NULL), 0);
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/y");
	struct catalog_head head = test_head(d);
	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, &anybody, &err), -EBUSY);
	assert_string_equal(err.text, "/mnt/a is mounted already, with default/x");
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), 0);
}

static void a_session_is_opened_and_joined_only_with_a_permit_for_what_it_shows(void **state)
{
	struct fixture *f = *state;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/x");
	struct catalog_head head = test_head(d);

	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, ONLY("default/x 2"), &err), -EACCES);
	assert_int_equal(f->supervisor->mounting + count_mounts(f), 0);
	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, ONLY("default/x 1"), &err), 0);
	head.version = 2; /* the session has not got there */
	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, ONLY("default/x 2"), &err), -EACCES);
	assert_string_equal(err.text, "not default/x 1");
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), 0);
}

static void a_mount_that_the_supervisor_refuses_is_not_listed(void **state)
{
	struct fixture *f = *state;
	struct err err = {0};

	f->supervisor->fail = -EXDEV; /* nobody asks it at this moment */
	assert_int_equal(publish(f, "/mnt/a", &err), -EXDEV);
	assert_int_equal(count_mounts(f), 0);
	f->supervisor->fail = 0;
	assert_int_equal(publish(f, "/mnt/a", &err), 0);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), 0);
}

static void a_busy_mount_stays_unless_it_is_ended_lazily(void **state)
{
	struct fixture *f = *state;
	struct err err = {0};

	assert_int_equal(publish(f, "/mnt/a", NULL), 0);
	f->supervisor->busy = true;
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, &err), -EBUSY);
	assert_int_equal(count_mounts(f), 1);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", true, &err), 0);
}

static void a_mount_follows_the_head(void **state)
{
	struct fixture *f = *state;
	struct seen s = {0};

	assert_int_equal(publish(f, "/mnt/a", NULL), 0);
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/x");
	test_file(f->node, "data/g", "2", 1);
	struct catalog_head head = test_sync(d);
	assert_int_equal(head.version, 2);
	while (atomic_load(&f->node->moves) < 2)
		(void)usleep(1000);
	mounts_each(f->mounts, see, &s);
	assert_int_equal(s.stats.version, 2);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), 0);
}

static void a_mount_taken_away_from_outside_is_given_up(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(publish(f, "/mnt/a", NULL), 0);
	pthread_mutex_lock(&f->supervisor->lock);
	(void)shutdown(f->supervisor->mounts[0].kernel, SHUT_RDWR);
	pthread_mutex_unlock(&f->supervisor->lock);
	while (count_mounts(f))
		(void)usleep(1000);
}

struct publishing {
	struct fixture *f;
	int result;
};

static void *publish_main(void *arg)
{
	struct publishing *p = arg;

	p->result = publish(p->f, "/mnt/a", NULL);
	return NULL;
}

static void a_delete_while_a_publish_is_on_its_way_leaves_no_mount_of_a_deleted_dataset(void **state)
{
	struct fixture *f = *state;
	struct publishing p = {.f = f};
	struct err err = {0};
	pthread_t thread;

	test_supervisor_hold(f->supervisor, true);
	assert_int_equal(pthread_create(&thread, NULL, publish_main, &p), 0);
	test_supervisor_asked(f->supervisor, 1);
	int deleted = datasets_delete(f->node->datasets, "default", "x", &err);
	test_supervisor_hold(f->supervisor, false);
	pthread_join(thread, NULL);
	assert_int_equal(deleted, -EBUSY);
	assert_int_equal(p.result, 0);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), 0);
	assert_int_equal(datasets_delete(f->node->datasets, "default", "x", &err), 0);
}

static void a_publish_of_what_was_deleted_makes_no_mount(void **state)
{
	struct fixture *f = *state;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/x");
	struct catalog_head head = test_head(d);

	assert_int_equal(datasets_delete(f->node->datasets, "default", "x", &err), 0);
	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, &anybody, &err), -ENOENT);
	test_put_folder(f->node, "x", "data",
			2); /* another one of that name is not the one that was asked for */
	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, &anybody, &err), -ENOENT);
	assert_int_equal(f->supervisor->mounting, 0);
}

static void a_kept_mount_that_cannot_be_served_answers_so_until_another_takes_its_place(void **state)
{
	struct fixture *f = *state;
	int pair[2];
	static const struct fuse_init_in offered = {.major = 7, .minor = 38};
	const struct fuse_in_header look = {.len = sizeof look, .opcode = FUSE_GETATTR, .unique = 8};
	struct fuse_out_header out;
	struct kept_session kept = {.id = {77}, .target = "/mnt/a"};
	struct shm_config c = {.session = kept.id,
			       .dataset = "default/unknown",
			       .target = "/mnt/a",
			       .offered = &offered,
			       .max_read = 1 << 20};

	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
	assert_int_equal(shm_create(&c, &kept.memory_fd), 0);
	kept.dev_fd = pair[0];
	mounts_adopt(f->mounts, &kept, 1);
	assert_int_equal(count_mounts(f), 0);
	assert_int_equal(write(pair[1], &look, sizeof look), sizeof look);
	assert_int_equal(publish(f, "/mnt/a", NULL), 0);
	do
		assert_int_equal(read(pair[1], &out, sizeof out), sizeof out);
	while (out.unique != look.unique);
	assert_int_equal(out.error, -ESTALE);
	assert_int_equal(count_mounts(f), 1);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), 0);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/a", false, NULL), -ENOENT);
	fd_close(pair[0]);
	fd_close(pair[1]);
	fd_close(kept.memory_fd);
}

static void a_kept_mount_whose_dataset_is_told_of_late_is_served_again_when_it_is_published(void **state)
{
	struct fixture *f = *state;
	int pair[2];
	static const struct fuse_init_in offered = {.major = 7, .minor = 38};
	const struct fuse_in_header look = {
		.len = sizeof look, .opcode = FUSE_STATFS, .nodeid = 1, .unique = 8};
	struct fuse_out_header out;
	struct kept_session kept = {.id = {77}, .target = "/mnt/a"};
	struct shm_config c = {.session = kept.id,
			       .dataset = "default/late",
			       .target = "/mnt/a",
			       .offered = &offered,
			       .max_read = 1 << 20};
	uint8_t reply[4096];

	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
	assert_int_equal(shm_create(&c, &kept.memory_fd), 0);
	kept.dev_fd = pair[0];
	mounts_adopt(f->mounts, &kept, 1);
	fd_close(pair[0]); /* as a worker does */
	fd_close(kept.memory_fd);
	assert_int_equal(write(pair[1], &look, sizeof look), sizeof look);
	test_put_folder(f->node, "late", "other", 1);
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/late");
	struct catalog_head head = test_head(d);
	CLEANUP(datasets_unref) struct node_dataset *other = test_find(f->node, "default/x");
	struct catalog_head its = test_head(other);
	assert_int_equal(mounts_publish(f->mounts, other, "/mnt/a", &its, ONLY("default/x 1"), NULL),
			 -EACCES);
	assert_int_equal(count_mounts(f), 0); /* not for who may read another dataset */
	assert_int_equal(mounts_publish(f->mounts, d, "/mnt/a", &head, ONLY("default/late 1"), NULL), 0);
	assert_int_equal(f->supervisor->mounting, 0); /* no other mount was made */
	assert_int_equal(count_mounts(f), 1);
	do {
		assert_true(read(pair[1], reply, sizeof reply) >= (ssize_t)sizeof out);
		memcpy(&out, reply, sizeof out);
	} while (out.unique != look.unique);
	assert_int_equal(out.error, 0);
	(void)shutdown(pair[1], SHUT_RDWR);
	while (count_mounts(f))
		(void)usleep(1000);
	fd_close(pair[1]);
}

static void a_kept_mount_is_taken_over_at_the_head(void **state)
{
	struct fixture *f = *state;
	static const struct fuse_init_in offered = {.major = 7, .minor = 38};
	struct seen s = {0};
	struct test_mount *m = &f->supervisor->mounts[0];
	int pair[2];

	m->kept.id[0] = 5;
	struct shm_config c = {.session = m->kept.id,
			       .dataset = "default/x",
			       .target = "/mnt/kept",
			       .offered = &offered,
			       .max_read = 1 << 20};
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(f->node, "default/x");
	(void)test_head(d);
	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
	assert_int_equal(shm_create(&c, &m->kept.memory_fd), 0);
	m->kept.dev_fd = pair[0];
	m->kernel = pair[1];
	f->supervisor->count = 1;
	mounts_adopt(f->mounts, &m->kept, 1);
	mounts_each(f->mounts, see, &s);
	assert_int_equal(s.count, 1);
	assert_string_equal(s.stats.target, "/mnt/kept");
	assert_int_equal(s.stats.version, 1);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/kept", false, NULL), 0);
}

/* A spec that changes speaks of new mounts: the kernel learned by the first open what the old ones are. */
static void a_mount_keeps_the_profile_that_its_spec_had(void **state)
{
	struct fixture *f = *state;
	struct seen s = {0};

	assert_int_equal(publish(f, "/mnt/large", NULL), 0);
	mounts_each(f->mounts, see, &s);
	assert_false(s.stats.small_files || s.stats.small_files_anew);
	assert_int_equal(test_put(f->node, 2, NULL, TEST_DATASET "  volume: {profile: SmallFiles}\n", "x",
				  f->node->dir, "data"),
			 0);
	mounts_each(f->mounts, see, &s);
	assert_true(!s.stats.small_files && s.stats.small_files_anew);
	assert_int_equal(publish(f, "/mnt/small", NULL), 0);
	mounts_each(f->mounts, see, &s); /* the last of them */
	assert_true(s.stats.small_files && s.stats.small_files_anew);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/large", false, NULL), 0);
	assert_int_equal(mounts_unpublish(f->mounts, "/mnt/small", false, NULL), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(what_is_published_is_shown_until_it_is_unpublished),
		T(another_dataset_at_the_same_place_is_refused),
		T(a_session_is_opened_and_joined_only_with_a_permit_for_what_it_shows),
		T(a_mount_that_the_supervisor_refuses_is_not_listed),
		T(a_busy_mount_stays_unless_it_is_ended_lazily),
		T(a_mount_follows_the_head),
		T(a_mount_taken_away_from_outside_is_given_up),
		T(a_delete_while_a_publish_is_on_its_way_leaves_no_mount_of_a_deleted_dataset),
		T(a_publish_of_what_was_deleted_makes_no_mount),
		T(a_kept_mount_that_cannot_be_served_answers_so_until_another_takes_its_place),
		T(a_kept_mount_whose_dataset_is_told_of_late_is_served_again_when_it_is_published),
		T(a_kept_mount_is_taken_over_at_the_head),
		T(a_mount_keeps_the_profile_that_its_spec_had),
#undef T
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
