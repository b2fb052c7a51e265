/* What a real API server cannot be made to do: answers that must not be believed, and silence. The rest:
 * e2e/k8s/test_authorize.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/clock.h"
#include "common/kube/objects.h"
#include "common/kube/saved_claims.h"
#include "common/kube/test_silent.h"

#define TOKEN "eyJhbGciOiJSUzI1NiJ9.eyJhdWQiOlsibGFyZGVyIl19.c2lnbmF0dXJlLW9mLXRoZS10b2tlbg"
#define REVIEW(authenticated, audience, user, pod)                                                         \
	"{\"status\":{\"authenticated\":" authenticated ",\"audiences\":[" audience                        \
	"],\"user\":{\"username\":\"" user "\",\"extra\":{\"authentication.kubernetes.io/pod-name\":[" pod \
	"]}}}}"
#define READER "system:serviceaccount:vision:reader"

static struct err why;

static void says(const char *words)
{
	if (!strstr(why.text, words))
		fail_msg("\"%s\" lacks \"%s\"", why.text, words);
}

static int review(const char *text, struct kube_pod *ret)
{
	CLEANUP(kube_json_free) cJSON *answer = NULL;

	assert_int_equal(kube_answer_read(201, text, strlen(text), &answer, &why), 0);
	return kube_review_read(answer, TOKEN, ret, &why);
}

static void only_a_pod_with_a_token_for_us_is_somebody(void **state)
{
	static const char *const rows[][2] = {
		{"{}", "it is not valid"},
		{REVIEW("false", "\"larder\"", READER, "\"p\""), "it is not valid"},
		{REVIEW("\"true\"", "\"larder\"", READER, "\"p\""), "it is not valid"},
		{REVIEW("true", "", READER, "\"p\""), "not for the audience"},
		{REVIEW("true", "\"larder2\"", READER, "\"p\""), "not for the audience"},
		{REVIEW("true", "\"larder\"", "vision:reader", "\"p\""), "not that of a service account"},
		{REVIEW("true", "\"larder\"", "system:serviceaccount:vision", "\"p\""),
		 "not that of a service"},
		{REVIEW("true", "\"larder\"", "system:serviceaccount::reader", "\"p\""),
		 "not that of a service"},
		{REVIEW("true", "\"larder\"", READER ":more", "\"p\""), "not that of a service account"},
		{REVIEW("true", "\"larder\"", READER, ""), "vision/reader is not bound to a pod"},
		{"{\"status\":{\"error\":\"it has expired\"}}", "accept the token: it has expired"},
		{"{\"status\":{\"error\":\"cannot parse " TOKEN "\"}}", "accept the token: it is not valid"},
		{"{\"status\":{\"error\":\"bad c2lnbmF0dXJlLW9mLX...\"}}",
		 "accept the token: it is not valid"},
	};
	struct kube_pod pod;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(review(rows[i][0], &pod), -EKEYREJECTED);
		says(rows[i][1]);
	}
	assert_int_equal(review(REVIEW("true", "\"other\",\"larder\"", READER, "\"p-1\""), &pod), 0);
	assert_string_equal(pod.namespace_, "vision");
	assert_string_equal(pod.account, "reader");
	assert_string_equal(pod.name, "p-1");
}

static void a_server_and_an_account_that_cannot_be_are_told_at_the_start(void **state)
{
	static const char *const wrong[] = {"",      "http://a", "https://", "https://a/b", "https://u@a",
					    "a:6443"};
	struct kube *k = NULL;

	for (size_t i = 0; i < LENGTH(wrong); i++) {
		assert_int_equal(kube_new(&(struct kube_config){wrong[i], NULL}, &k, &why), -EINVAL);
		says("use https://HOST[:PORT]");
	}
	assert_int_equal(kube_new(&(struct kube_config){"https://a/", "/nowhere"}, &k, &why), -ENOENT);
	says("/nowhere/ca.crt: No such file");
}

static void count_end(void *arg, int status, cJSON *answer, const struct err *err)
{
	CHECK(status == -ECANCELED && !answer);
	++*(size_t *)arg;
}

static void silence_ends_with_the_deadline_and_waiting_calls_are_bounded(void **state)
{
	struct test_silent silent = test_silent_new();
	struct kube_request q = {.path = "/version", .timeout_ns = 50 * NS_PER_MS};
	struct kube *k = NULL;
	cJSON *answer = NULL;
	size_t ended = 0;

	assert_int_equal(kube_new(&(struct kube_config){silent.url, silent.account}, &k, &why), 0);
	assert_int_equal(kube_ask(k, &q, &answer, &why), -ERR_UNREACHABLE);
	says("gave no answer in 50 ms");
	q.timeout_ns = 600 * NS_PER_S;
	for (size_t i = 0; i < KUBE_CALLS_MAX; i++)
		assert_int_equal(kube_start(k, &q, count_end, &ended, &why), 0);
	assert_int_equal(kube_ask(k, &q, &answer, &why), -EAGAIN);
	(void)kube_free(k);
	assert_int_equal(ended, KUBE_CALLS_MAX);
	test_silent_done(&silent);
}

static int rebuild(const char *driver, const char *home, const char *on_delete, cJSON **ret)
{
	CLEANUP(kube_json_free)
	cJSON *saved = json_make(
		"{'volume': {'kind': 'List', 'items': [], 'metadata': {'name': 'v'}, 'spec': {'hostPath': {},"
		" 'persistentVolumeReclaimPolicy': 'Delete', 'claimRef': {'namespace': 'team', 'name': 'c'},"
		" 'csi': {'driver': $s, 'volumeAttributes': {'onDelete': $s}}}},"
		" 'claim': {'kind': 'Pod', 'metadata': {'namespace': $s, 'name': 'c'}, 'spec': {'volumeName': 'v'}}}",
		driver, on_delete, home);

	return saved_claims_rebuild(saved, ret, &why);
}

static void a_restore_creates_only_larder_volumes_and_claims(UNUSED void **state)
{
	CLEANUP(kube_json_free) cJSON *pair = NULL;

	assert_int_equal(rebuild("other", "team", "retain", &pair), -EINVAL);
	assert_int_equal(rebuild("csi.larder.dev", "other", "retain", &pair), -EINVAL);
	assert_int_equal(rebuild("csi.larder.dev", "team", "retain", &pair), 0);
	assert_string_equal(json_text(pair, "volume.kind"), "PersistentVolume");
	assert_string_equal(json_text(pair, "claim.kind"), "PersistentVolumeClaim");
	assert_string_equal(json_text(pair, "volume.spec.persistentVolumeReclaimPolicy"), "Delete");
	assert_null(json_at(pair, "volume.items"));
	assert_null(json_at(pair, "volume.spec.hostPath"));
}

static void a_restored_volume_retains_its_directory(UNUSED void **state)
{
	CLEANUP(kube_json_free) cJSON *pair = NULL;

	assert_int_equal(rebuild("csi.larder.dev", "team", "delete", &pair), 0);
	assert_string_equal(json_text(pair, "volume.spec.persistentVolumeReclaimPolicy"), "Retain");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_a_pod_with_a_token_for_us_is_somebody),
		cmocka_unit_test(a_server_and_an_account_that_cannot_be_are_told_at_the_start),
		cmocka_unit_test(silence_ends_with_the_deadline_and_waiting_calls_are_bounded),
		cmocka_unit_test(a_restore_creates_only_larder_volumes_and_claims),
		cmocka_unit_test(a_restored_volume_retains_its_directory),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
