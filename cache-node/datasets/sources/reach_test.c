/* A store that gives this node no answer. */
#include <arpa/inet.h>
#include <errno.h>
#include <sys/socket.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/worker/test_node.h"

#define DATASET                                                                                    \
	"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: a}\nspec:\n  sources:\n" \
	"    - {s3: {bucket: bucket, endpoint: \"http://127.0.0.1:%d\"}, anonymous: true}\n"

static int port_fd;    /* bound, so that it refuses until it listens */
static int silent[64]; /* connections to it, those of the listing too */
static size_t silent_count;

static int setup(void **state)
{
	struct test_node *t = test_node_new();
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;

	port_fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(port_fd, (struct sockaddr *)&at, len), 0);
	assert_int_equal(getsockname(port_fd, (struct sockaddr *)&at, &len), 0);
	test_datasets_start(t);
	assert_int_equal(test_put(t, 1, NULL, DATASET, ntohs(at.sin_port)), 0);
	*state = t;
	return 0;
}

static int teardown(void **state)
{
	test_node_free(*state);
	port_fd = fd_close(port_fd);
	while (silent_count)
		(void)fd_close(silent[--silent_count]);
	return 0;
}

static void assert_status(struct node_dataset *d, const char *words, uint64_t admits)
{
	Larder__V1__DatasetStatus *s;

	assert_int_equal(node_dataset_status(d, false, &s), 0);
	assert_int_equal(s->n_warnings, words != NULL);
	assert_true(words ? strstr(s->unreached, words) != NULL : !s->unreached[0]);
	assert_int_equal(s->unreached_admits, admits);
	larder__v1__dataset_status__free_unpacked(s, NULL);
}

static void pods_before_and_after_the_question_are_counted(void **state)
{
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(*state, "default/a");
	struct err err = {0};

	assert_status(d, NULL, 0);
	node_dataset_note_admit(d);
	assert_int_equal(node_dataset_reach(d, INT64_MAX, &err), -ERR_UNREACHABLE);
	node_dataset_note_admit(d);
	assert_status(d, "cannot reach the store of s3://", 2);
}

static void a_mended_spec_is_not_blamed(void **state)
{
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(*state, "default/a");
	struct err err = {0};

	assert_int_equal(node_dataset_reach(d, INT64_MAX, &err), -ERR_UNREACHABLE);
	test_put_folder(*state, "a", "data", 2);
	node_dataset_note_admit(d);
	assert_status(d, NULL, 0);
}

static void *stop_once_asked(void *d)
{
	for (char method[4] = ""; memcmp(method, "HEAD", sizeof method) != 0;) {
		CHECK(silent_count < LENGTH(silent));
		silent[silent_count] = accept4(port_fd, NULL, NULL, SOCK_CLOEXEC);
		(void)!read(silent[silent_count++], method, sizeof method);
	}
	dataset_stop(d);
	return NULL;
}

static void an_end_does_not_wait_for_a_silent_store(void **state)
{
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(*state, "default/a");
	struct err err = {0};
	pthread_t stopper;

	assert_int_equal(listen(port_fd, 16), 0);
	assert_int_equal(pthread_create(&stopper, NULL, stop_once_asked, d), 0);
	int r = node_dataset_reach(d, INT64_MAX, &err);
	assert_int_equal(pthread_join(stopper, NULL), 0);
	assert_int_equal(r, -ECANCELED);
	assert_status(d, NULL, 0);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(pods_before_and_after_the_question_are_counted),
		T(a_mended_spec_is_not_blamed),
		T(an_end_does_not_wait_for_a_silent_store),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
