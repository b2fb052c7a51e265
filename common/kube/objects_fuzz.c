/*
 * Any bytes as an answer of the API server, to a TokenReview and for a Secret, as a line of a watch, and as a token. Input: the
 * HTTP status in two bytes, then the body.
 *
 * Decoders: common/kube/objects.c
 */
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/kube/json.h"
#include "common/kube/objects.h"

#define TOKEN "HEAD.BODY.SIGNATURE"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_token(const char *bytes, size_t len)
{
	CLEANUP(free_str) char *token = mem_strndup(bytes, len);
	CLEANUP(kube_json_free) cJSON *review = NULL;

	CHECK(token);
	if (kube_review_new(token, &review, NULL) == 0)
		CHECK(!strpbrk(token, "\"\\\r\n "));
}

static void as_event(const char *line, size_t len)
{
	CLEANUP(kube_json_free) cJSON *event = NULL;
	struct err err = {0};

	if (kube_event_read(line, len, &event, &err) == 0)
		CHECK(cJSON_IsObject(json_at(event, "object")) && !json_is(event, "type", "ERROR"));
	else
		CHECK(err.text[0] && !event);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	CLEANUP(secret_free) struct secret *s = NULL;
	struct kube_pod pod;
	struct err err = {0};

	if (size < 2)
		return 0;
	as_token((const char *)data + 2, size - 2);
	as_event((const char *)data + 2, size - 2);
	if (kube_answer_read(get_le16(data), (const char *)data + 2, size - 2, &answer, &err) != 0) {
		CHECK(err.text[0]);
		kube_answer_explain(get_le16(data), (const char *)data + 2, size - 2, &err);
		return 0;
	}
	kube_pod_read_tag(answer, "data", &pod);
	if (kube_review_read(answer, TOKEN, &pod, &err) == 0)
		CHECK(dataset_label_valid(pod.namespace_) && pod.account[0] && !strchr(pod.account, '/'));
	else
		CHECK(err.text[0] && !strstr(err.text, "SIGNATURE"));
	if (kube_secret_read(answer, &s, NULL) == 0)
		CHECK(dataset_label_valid(s->namespace_) && s->name[0]);
	return 0;
}
