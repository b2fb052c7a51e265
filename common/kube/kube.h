/*
 * kube - a client of Kubernetes' API server: JSON over HTTPS, as the service account whose token and ca.crt lie in a folder.
 *
 * Both files are read for each request, for the kubelet replaces them. Nobody but that ca.crt is trusted, and no proxy is used.
 * Nothing is tried again here. Texts that were sent or received are wiped, and words hold no part of a request.
 *
 * Threads: any may call; the client has one of its own, on which all callbacks come.
 */
#ifndef COMMON_KUBE_KUBE_H
#define COMMON_KUBE_KUBE_H

#include <cjson/cJSON.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/json.h"

#define KUBE_ACCOUNT    "/var/run/secrets/kubernetes.io/serviceaccount" /* where a pod has that folder */
#define KUBE_CALLS_MAX  1024u                                           /* that are not answered */
#define KUBE_ANSWER_MAX (4u << 20)                                      /* bytes */

struct kube;

struct kube_config {
	const char
		*server; /* "https://HOST[:PORT]", or "pod" for the one that a pod has; copied, as the next */
	const char *account; /* the folder; NULL: KUBE_ACCOUNT */
};

/* Connects when it is asked. 0 and hands *ret to the caller; with words: -EINVAL, an error of reading the folder, -ENOMEM. */
MUST_CHECK int kube_new(const struct kube_config *c, struct kube **ret, struct err *err);

/* Ends calls under way, and all that follow, with -ECANCELED. */
void kube_stop(struct kube *k);

/* Ends calls under way with -ECANCELED, frees @k (NULL is fine), returns NULL. Nobody starts one meanwhile. */
struct kube *kube_free(struct kube *k);
DEFINE_CLEANUP(struct kube *, kube_free)

enum kube_verb {
	KUBE_PLAIN, /* GET; with a body POST */
	KUBE_APPLY, /* server-side; the path names the field manager */
	KUBE_MERGE, /* RFC 7386 */
	KUBE_DELETE,
};

/* All of it is borrowed until the call has started. */
struct kube_request {
	const char *path;   /* "/api/v1/namespaces/vision/secrets/keys" */
	const cJSON *body;  /* NULL: none */
	int64_t timeout_ns; /* for all of it, also the wait for a connection */
	size_t answer_max;  /* bytes; 0: KUBE_ANSWER_MAX */
	enum kube_verb verb;
	bool explains_invalid; /* errors have the whole message of a 400 or 422, which may quote the body */
	bool metadata_alone;   /* of the objects of a list or a watch */
	/* Of a watch: gets each line of the answer, whose whole is then none. 0, or a code that ends the call. NULL: it is no
	 * watch. */
	int (*event)(void *arg, cJSON *event);
	void *event_arg;
};

/* 0 and takes @answer (kube_json_free()). Or, with words: -ENOENT (404); -EACCES (403: the own account may not); -EINVAL (400,
 * 413, 422); -ERR_CONFLICT (409); -ESTALE (410); -EFBIG (answer_max);
 * -ERR_UNREACHABLE (no answer in time, or any other: it may pass); -ECANCELED, -ENOMEM. */
typedef void kube_done(void *arg, int status, cJSON *answer, const struct err *err);

/* 0, and @done comes once; or with words: -EAGAIN (KUBE_CALLS_MAX), -ENOMEM. */
MUST_CHECK int kube_start(struct kube *k, const struct kube_request *q, kube_done *done, void *arg,
			  struct err *err);

/* The same, and waits: not from a callback. 0 and hands *ret to the caller, or any of the errors above. */
MUST_CHECK int kube_ask(struct kube *k, const struct kube_request *q, cJSON **ret, struct err *err);

/* Wipes the strings of @json (NULL is fine), frees it, returns NULL. */
static inline cJSON *kube_json_free(cJSON *json)
{
	return json_free(json);
}
DEFINE_CLEANUP(cJSON *, kube_json_free)

#endif
