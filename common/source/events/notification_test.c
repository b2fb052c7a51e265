/*
 * The envelopes and key encodings that the services document.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/source/events/notification.h"

#define RECORD(source, bucket, key)                                                                      \
	"{'eventSource': '" source "', 's3': {'bucket': {'name': '" bucket "'}, 'object': {'key': '" key \
	"'}}}"
#define BLOB "'subject': '/blobServices/default/containers/"

enum { TEXT_BYTES = 512 };

static int append_key(void *keys, const struct notified_key *k)
{
	size_t len = strlen(keys);

	(void)snprintf((char *)keys + len, TEXT_BYTES - len, "%s%s|", k->key, k->is_directory ? "/**" : "");
	return 0;
}

static void each_service_names_its_keys(void **state)
{
	static const struct {
		const char *message; /* with ' for " */
		int result;
		const char *keys;
	} cases[] = {
		{"{'Records': [" RECORD("aws:s3", "b", "a+b/c%2Bd") "]}", 0, "a b/c+d|"},
		{"{'Records': [" RECORD("minio:s3", "b", "a%2Fb") "]}", 0, "a/b|"},
		{"{'Records': [" RECORD("ceph:s3", "b", "a+b") "]}", 0, "a+b|a b|"},
		{"{'Records': [" RECORD("aws:s3", "b", "a%00b") "]}", 0, ""},
		{"{'Records': [" RECORD("aws:s3", "other", "x") ", " RECORD("aws:s3", "b", "y") "]}", -EXDEV,
		 "y|"},
		{"{'Service': 'Amazon S3', 'Event': 's3:TestEvent', 'Bucket': 'b'}", 0, ""},
		{"{'Type': 'Notification', 'Message': '{\\'Event\\': \\'s3:TestEvent\\'}'}", 0, ""},
		{"{'detail': {'bucket': {'name': 'b'}, 'object': {'key': '50%25'}}}", 0, "50%25|50%|"},
		{"{'attributes': {'bucketId': 'b', 'objectId': 'a+%20'}}", 0, "a+%20|"},
		{"[{" BLOB "b/blobs/d/f', 'eventType': 'Microsoft.Storage.BlobCreated'}]", 0, "d/f|"},
		{"{" BLOB "bb/blobs/f', 'eventType': 'Microsoft.Storage.BlobCreated'}", -EXDEV, ""},
		{"{" BLOB "b/blobs/new', 'type': 'Microsoft.Storage.DirectoryRenamed', "
		 "'data': {'sourceUrl': 'https://a.dfs.core.windows.net/b/old'}}",
		 0, "new/**|old/**|"},
		{"{'order': 7}", -EBADMSG, ""},
		{"{'Records': [7]}", -EBADMSG, ""},
		{"{'Records': [", -EBADMSG, ""},
		{"", -EBADMSG, ""},
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		char text[TEXT_BYTES], keys[TEXT_BYTES] = "";
		(void)snprintf(text, sizeof text, "%s", cases[i].message);
		for (char *quote = text; (quote = strchr(quote, '\''));)
			*quote = '"';
		assert_int_equal(notification_parse(text, strlen(text), "b", append_key, keys),
				 cases[i].result);
		assert_string_equal(keys, cases[i].keys);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(each_service_names_its_keys)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
