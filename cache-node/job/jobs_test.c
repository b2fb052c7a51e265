/* Jobs over a real node: how they end, how they are listed, and what the next process makes of them. */
#include <errno.h>
#include <sys/stat.h>

#include "cache-node/job/jobs.h"
#include "cache-node/worker/test_node.h"

#define FILE_BYTES 300000u

struct fixture {
	struct test_node *node;
	struct jobs *jobs;
	Larder__V1__JobSpec spec;
};

static void on_leaving(void *ctx, const char *dataset)
{
	struct fixture *f = ctx;

	jobs_leaving(f->jobs, dataset);
}

static int setup(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);
	static const uint8_t zeros[FILE_BYTES];

	f->node = test_node_new();
	f->node->leaving = on_leaving;
	f->node->leaving_ctx = f;
	test_datasets_start(f->node);
	test_file(f->node, "data/a", zeros, sizeof zeros);
	test_file(f->node, "data/b", zeros, 5);
	test_put_folder(f->node, "x", "data", 1);
	struct node_dataset *d = test_find(f->node, "default/x");
	test_head(d);
	datasets_unref(d);
	assert_int_equal(
		jobs_new(f->node->datasets, NULL, f->node->cache, f->node->state_fd, false, &f->jobs), 0);
	larder__v1__job_spec__init(&f->spec);
	f->spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	f->spec.namespace_ = (char *)(uintptr_t)"default";
	f->spec.dataset = (char *)(uintptr_t)"x";
	*state = f;
	return 0;
}

static int teardown(void **state)
{
	struct fixture *f = *state;

	jobs_free(f->jobs);
	test_node_free(f->node);
	free(f);
	return 0;
}

struct seen {
	int calls, stop_after; /* 0: never */
	char id[24];
	Larder__V1__JobProgress__State state;
	uint64_t done, failed;
};

static bool look(void *ctx, const Larder__V1__JobProgress *p)
{
	struct seen *s = ctx;

	snprintf(s->id, sizeof s->id, "%s", p->id);
	s->state = p->state;
	s->done = p->objects_done;
	s->failed = p->objects_failed;
	return ++s->calls != s->stop_after;
}

/* The state of a job, and whether it has ended. */
static Larder__V1__JobProgress__State state_of(struct fixture *f, const char *id, bool *ret_ended)
{
	Larder__V1__JobsReply *reply;

	assert_int_equal(jobs_list(f->jobs, id, &reply, NULL), 0);
	assert_int_equal(reply->n_jobs, 1);
	assert_string_equal(reply->jobs[0]->spec->id, id);
	Larder__V1__JobProgress__State state = reply->jobs[0]->progress->state;
	*ret_ended = reply->jobs[0]->ended_ns != 0;
	larder__v1__jobs_reply__free_unpacked(reply, NULL);
	return state;
}

static Larder__V1__JobProgress__State wait_for_end(struct fixture *f, const char *id)
{
	bool ended;
	Larder__V1__JobProgress__State state = state_of(f, id, &ended);

	for (; !ended; state = state_of(f, id, &ended))
		usleep(1000);
	return state;
}

static void restart(struct fixture *f)
{
	f->jobs = jobs_free(f->jobs);
	assert_int_equal(
		jobs_new(f->node->datasets, NULL, f->node->cache, f->node->state_fd, false, &f->jobs), 0);
}

/* Starts a load that cannot end in the time of a test. */
static void start_endless(struct fixture *f, struct seen *seen)
{
	f->spec.detached = true;
	f->spec.bandwidth = 1;
	assert_int_equal(jobs_run(f->jobs, &f->spec, look, seen, NULL), 0);
	assert_int_equal(seen->calls, 1);
}

static void a_job_is_followed_to_its_end(void **state)
{
	struct fixture *f = *state;
	struct seen seen = {.calls = 0};
	struct err err = {0};
	bool ended;

	assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, NULL), 0);
	assert_int_equal(seen.state, LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
	assert_int_equal(seen.done, 2);
	assert_int_equal(state_of(f, seen.id, &ended), LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
	f->spec.kind = LARDER__V1__JOB_SPEC__KIND__EVICT;
	char *globs[] = {(char[]){"none/*"}};
	f->spec.globs = globs;
	f->spec.n_globs = 1;
	assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, &err), -ENOENT);
	assert_string_equal(err.text, "no file of default/x matches");
	restart(f); /* those with a client are not kept */
	assert_int_equal(jobs_list(f->jobs, seen.id, &(Larder__V1__JobsReply *){NULL}, &err), -ENOENT);
}

static void syncs_and_scrubs_are_jobs_that_need_their_client(void **state)
{
	static const Larder__V1__JobSpec__Kind kinds[] = {LARDER__V1__JOB_SPEC__KIND__SYNC,
							  LARDER__V1__JOB_SPEC__KIND__SCRUB};
	struct fixture *f = *state;
	struct seen seen = {.calls = 0};
	struct err err = {0};
	bool ended;

	assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, NULL), 0); /* something to scrub */
	for (size_t i = 0; i < LENGTH(kinds); i++) {
		f->spec.kind = kinds[i];
		f->spec.detached = true;
		assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, &err), -EINVAL);
		f->spec.detached = false;
		assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, NULL), 0);
		assert_int_equal(seen.done, 2);
		assert_int_equal(state_of(f, seen.id, &ended), LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
		assert_true(ended);
	}
}

struct run {
	struct fixture *f;
	struct seen seen;
	int status;
	pthread_t thread;
};

static void *run_scrub(void *arg)
{
	struct run *r = arg;
	Larder__V1__JobSpec spec = r->f->spec;

	spec.kind = LARDER__V1__JOB_SPEC__KIND__SCRUB;
	r->status = jobs_run(r->f->jobs, &spec, look, &r->seen, NULL);
	return NULL;
}

/* The id of the youngest job. */
static void youngest(struct fixture *f, char id[24])
{
	Larder__V1__JobsReply *reply;

	assert_int_equal(jobs_list(f->jobs, "", &reply, NULL), 0);
	snprintf(id, 24, "%s", reply->jobs[0]->spec->id);
	larder__v1__jobs_reply__free_unpacked(reply, NULL);
}

static void a_scrub_can_be_cancelled_from_elsewhere(void **state)
{
	struct fixture *f = *state;
	struct run run = {.f = f};
	struct seen seen = {.calls = 0};
	char id[24];

	assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, NULL), 0);
	f->spec.bandwidth = 1; /* it would take days */
	assert_int_equal(pthread_create(&run.thread, NULL, run_scrub, &run), 0);
	do
		youngest(f, id);
	while (strcmp(id, seen.id) == 0);
	assert_int_equal(jobs_cancel(f->jobs, id, NULL), 0);
	pthread_join(run.thread, NULL);
	assert_int_equal(run.status, -ECANCELED);
	bool ended;
	assert_int_equal(state_of(f, id, &ended), LARDER__V1__JOB_PROGRESS__STATE__CANCELLED);
}

static void a_job_ends_with_its_client(void **state)
{
	struct fixture *f = *state;
	struct seen seen = {.stop_after = 1};

	f->spec.bandwidth = 1;
	assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, NULL), -ECANCELED);
	assert_int_equal(wait_for_end(f, seen.id), LARDER__V1__JOB_PROGRESS__STATE__CANCELLED);
}

static void a_detached_job_goes_on_in_the_next_process_until_it_is_cancelled(void **state)
{
	struct fixture *f = *state;
	struct seen seen = {.calls = 0};
	bool ended;

	start_endless(f, &seen);
	for (int i = 0; i < 2; i++) {
		restart(f);
		(void)state_of(f, seen.id, &ended);
		assert_false(ended);
	}
	assert_int_equal(jobs_cancel(f->jobs, seen.id, NULL), 0);
	assert_int_equal(jobs_cancel(f->jobs, seen.id, NULL), 0);
	assert_int_equal(jobs_cancel(f->jobs, "99", NULL), -ENOENT);
	restart(f);
	assert_int_equal(state_of(f, seen.id, &ended), LARDER__V1__JOB_PROGRESS__STATE__CANCELLED);
	assert_true(ended);
}

static void a_dataset_that_is_deleted_ends_its_jobs(void **state)
{
	struct fixture *f = *state;
	struct seen seen = {.calls = 0};
	bool ended;

	start_endless(f, &seen);
	assert_int_equal(datasets_delete(f->node->datasets, "default", "x", NULL), 0);
	assert_int_equal(state_of(f, seen.id, &ended), LARDER__V1__JOB_PROGRESS__STATE__CANCELLED);
	assert_true(ended);
	test_wait_empty(f->node);
}

static void only_the_last_that_ended_are_remembered(void **state)
{
	struct fixture *f = *state;
	struct seen first = {.calls = 0}, seen;
	Larder__V1__JobsReply *reply;

	f->spec.detached = true;
	assert_int_equal(jobs_run(f->jobs, &f->spec, look, &first, NULL), 0);
	for (int i = 0; i < JOBS_ENDED_MAX + 3; i++) {
		seen = (struct seen){.calls = 0};
		assert_int_equal(jobs_run(f->jobs, &f->spec, look, &seen, NULL), 0);
		(void)wait_for_end(f, seen.id);
	}
	restart(f);
	assert_int_equal(jobs_list(f->jobs, "", &reply, NULL), 0);
	assert_int_equal(reply->n_jobs, JOBS_ENDED_MAX);
	assert_string_equal(reply->jobs[0]->spec->id, seen.id); /* the youngest first */
	larder__v1__jobs_reply__free_unpacked(reply, NULL);
	assert_int_equal(jobs_list(f->jobs, first.id, &reply, NULL), -ENOENT);
}

/* How many files each of three nodes loads that give a dataset so many bytes each. */
static void work_together(struct fixture *f, struct node_dataset *d, uint64_t share_bytes, uint64_t ret[3])
{
	const struct placement_node nodes[] = {{11, share_bytes}, {12, share_bytes}, {13, share_bytes}};

	for (uint32_t self = 0; self < LENGTH(nodes); self++) {
		assert_int_equal(datasets_put_members(f->node->datasets, nodes, LENGTH(nodes), self), 0);
		struct seen seen = {.calls = 0};
		struct err err = {.code = 0};
		assert_int_equal(job_run(d, NULL, -1, &f->spec, look, &seen, NULL, &err), 0);
		assert_int_equal(seen.state, LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
		ret[self] = seen.done;
	}
}

static void nodes_that_do_a_job_together_take_each_file_once(void **state)
{
	enum { FILES = 60, BYTES = 1000 };
	static const uint8_t zeros[BYTES];
	struct fixture *f = *state;
	char name[32], folder[PATH_MAX];
	uint64_t done[3];

	snprintf(folder, sizeof folder, "%s/many", f->node->dir);
	assert_int_equal(mkdir(folder, 0755), 0);
	for (int i = 0; i < FILES; i++) {
		snprintf(name, sizeof name, "many/%d", i);
		test_file(f->node, name, zeros, sizeof zeros);
	}
	test_put_folder(f->node, "many", "many", 1);
	struct node_dataset *d = test_find(f->node, "default/many");
	test_head(d);
	f->spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	f->spec.cluster = true;
	f->spec.dataset = (char *)(uintptr_t)"many";
	work_together(f, d, FILES * BYTES / 2 - 1,
		      done); /* nodes that cannot share files do not split them */
	assert_int_equal(done[0] + done[1] + done[2], FILES);
	assert_int_equal(MAX(MAX(done[0], done[1]), done[2]), FILES);
	work_together(f, d, FILES * BYTES, done); /* one is its home */
	assert_int_equal(MAX(MAX(done[0], done[1]), done[2]), FILES);
	assert_int_equal(done[0] + done[1] + done[2], FILES);
	datasets_unref(d);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(a_job_is_followed_to_its_end),
		T(syncs_and_scrubs_are_jobs_that_need_their_client),
		T(a_scrub_can_be_cancelled_from_elsewhere),
		T(a_job_ends_with_its_client),
		T(a_detached_job_goes_on_in_the_next_process_until_it_is_cancelled),
		T(a_dataset_that_is_deleted_ends_its_jobs),
		T(only_the_last_that_ended_are_remembered),
		T(nodes_that_do_a_job_together_take_each_file_once),
#undef T
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
