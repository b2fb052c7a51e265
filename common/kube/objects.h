/*
 * objects - what is said to the API server and what it answers, as JSON and back. Pure.
 */
#ifndef COMMON_KUBE_OBJECTS_H
#define COMMON_KUBE_OBJECTS_H

#include <stddef.h>

#include "common/dataset/dataset.h"
#include "common/kube/kube.h"

/* An answer of HTTP @status with @len bytes of body: as kube_done has it. 0 hands *ret to the caller. */
MUST_CHECK int kube_answer_read(int status, const char *body, size_t len, cJSON **ret, struct err *err);

/* Replaces the message of the -EINVAL that such an answer gave with the API server's own. */
void kube_answer_explain(int status, const char *body, size_t len, struct err *err);

/* A line of a watch. 0 and hands *ret to the caller: it has a "type" and an "object". One that tells an error is that. */
MUST_CHECK int kube_event_read(const char *line, size_t len, cJSON **ret, struct err *err);

/* ---- TokenReview ---- */

#define KUBE_REVIEWS     "/apis/authentication.k8s.io/v1/tokenreviews"
#define KUBE_AUDIENCE    "larder"    /* of tokens that are shown to Larder */
#define KUBE_S3_AUDIENCE "larder-s3" /* and of those for its S3 gateway */
#define KUBE_TOKEN_MAX   16384u      /* bytes */
#define KUBE_NAME_MAX    253

/* Whose a token is. */
struct kube_pod {
	char namespace_[DATASET_LABEL_MAX + 1], account[KUBE_NAME_MAX + 1], name[KUBE_NAME_MAX + 1];
	char node[KUBE_NAME_MAX + 1]; /* that it runs on; "": not told, as before Kubernetes 1.30 */
	/* The token does not tell these: */
	char tag[TAG_NAME_MAX + 2]; /* that its annotations name for a dataset, unchecked; "": none */
	bool is_tag_of_dataset;     /* the annotation is that for this dataset alone */
	enum pod_pin : uint8_t { PIN_UNSET, PIN_TRUE, PIN_FALSE, PIN_INVALID } pin; /* by its annotation */
	char job[40];          /* the uid of the Job that controls it; "": none does */
	int annotations_error; /* why they could not be read, or 0 */
};

/* The question who has @token, from anybody. 0 and hands *ret to the caller; with words: -EKEYREJECTED (that is no token),
 * -ENOMEM. */
MUST_CHECK int kube_review_new(const char *token, cJSON **ret, struct err *err);

/* The @answer to it. 0 where it is a token for KUBE_AUDIENCE that is bound to a pod; else -EKEYREJECTED with words, which are
 * without the token. */
MUST_CHECK int kube_review_read(const cJSON *answer, const char *token, struct kube_pod *ret,
				struct err *err);

/* The same two for another @audience. */
MUST_CHECK int kube_review_new_for(const char *audience, const char *token, cJSON **ret, struct err *err);
MUST_CHECK int kube_review_read_for(const char *audience, const cJSON *answer, const char *token,
				    struct kube_pod *ret, struct err *err);

/* Sets the tag, the pin and the Job in *ret from the object @pod, for the dataset @name (without its namespace). */
void kube_pod_read_tag(const cJSON *pod, const char *name, struct kube_pod *ret);

/* ---- Secrets ---- */

#define KUBE_CREDENTIALS_LABEL "larder.dev/credentials"

/* 0 and hands *ret to the caller; with words, which hold no value: -EPERM (it lacks that label), -EINVAL, -ENOMEM. */
MUST_CHECK int kube_secret_read(const cJSON *answer, struct secret **ret, struct err *err);

#endif
