#include "cli/kubectl/refusal.h"

#include "cli/kubectl/test_words.h"

static void what_kubectl_says_becomes_a_code_and_a_sentence(void **state)
{
	static const struct {
		const char *said;
		int status, code;
		const char *sentence;
	} rows[] = {
		{"Error from server (Forbidden): pods is forbidden: User \"u\" cannot list resource \"pods\"\n",
		 1, -EACCES,
		 "user \"u\" cannot list resource \"pods\"; ask an administrator for this permission"},
		{"error: unable to upgrade connection: pods \"p\" is forbidden: User \"u\" cannot create\n",
		 1, -EACCES, "user \"u\" cannot create; ask an administrator for this permission"},
		{"Error from server (Forbidden): a is forbidden: exceeded quota\n", 1, -EIO,
		 "kubectl: Error from server (Forbidden): a is forbidden: exceeded quota"},
		{"Open this page\nWarning: old\nError from server (NotFound): pods \"p\" not found\n", 1,
		 -ENOENT, "pods \"p\" not found"},
		{"error: the server doesn't have a resource type \"datasets\"\n", 1, -ENOPKG,
		 "this cluster has no \"datasets\"; install Larder's chart, or choose another --context"},
		{"E1228 04:35:47.1 1 memcache.go:265] no\nThe connection was refused\n", 1, -EIO,
		 "kubectl: The connection was refused"},
		{"The DataLoad is invalid:\n* one\n\n* two", 1, -EIO,
		 "kubectl: The DataLoad is invalid: * one * two"},
		{"larder: /a is forbidden: User is missing\ncommand terminated with exit code 1\n", 1,
		 -EREMOTE, "/a is forbidden: User is missing"},
		{"command terminated with exit code 137\n", 137, -EREMOTE, "larder has failed"},
		{"Error from server: error dialing backend: dial tcp: i/o timeout\n", 1, -EHOSTUNREACH,
		 "the API server cannot reach the pod's node: Error from server: error dialing backend: dial tcp: i/o timeout"},
		{"", 127, -ENOEXEC, "cannot run kubectl; install it in a directory on PATH"},
		{"\n", 137, -EIO, "kubectl exited with status 137 and no message"},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct err err = {0};
		assert_int_equal(refusal_read(rows[i].said, rows[i].status, &err), rows[i].code);
		assert_string_equal(err.text, rows[i].sentence);
	}
}

static void long_words_are_cut(void **state)
{
	char said[8000] = "";
	struct err err = {0};

	for (size_t i = 0; i < sizeof said - 1; i++)
		said[i] = i % 700 == 699 ? '\n' : 'a';
	assert_int_equal(refusal_read(said, 1, &err), -EIO);
	assert_int_equal(strlen(err.text), sizeof err.text - 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_kubectl_says_becomes_a_code_and_a_sentence),
		cmocka_unit_test(long_words_are_cut),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
