#include "metadata/ca/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/base64.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/kube/json.h"
#include "metadata/ca/store.h"

#define CALL_NS (30 * NS_PER_S)
#define LABELS  "'labels': {'app.kubernetes.io/part-of': 'larder'}"

/* Of the object of that @plural; @rest follows its name. NULL: of all of them. */
static int ask(const struct ca_secret *s, const char *plural, const char *rest, struct kube_request q,
	       cJSON **ret, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	char path[512];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/%s%s%s%s", s->namespace_, plural,
		       rest ? "/" : "", rest ? s->name : "", rest ? rest : "");
	q.path = path;
	q.timeout_ns = CALL_NS;
	int r = kube_ask(s->kube, &q, &answer, err);
	if (r)
		return err_wrap(err, r, "%s %s/%s", plural, s->namespace_, s->name);
	if (ret)
		*ret = TAKE(answer);
	return 0;
}

static int write_pem(const char *dir, const char *base64, struct err *err)
{
	size_t size = BASE64_DECODED_MAX(strlen(base64)), len = 0;
	CLEANUP(free_str) char *pem = mem_alloc(size);

	if (!pem)
		return err_set(err, -ENOMEM, "out of memory");
	if (!*base64 || base64_decode(base64, pem, &len) != 0)
		return err_set(err, -EINVAL, "the Secret has no ca.pem; delete it, or name another");
	(void)mkdir(dir, 0700); /* open() tells */
	CLEANUP(fd_close) int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int r = fd < 0 ? -errno : fd_write_file(fd, "ca.pem", pem, len, 0600);
	explicit_bzero(pem, size);
	return r ? err_set(err, r, "%s/ca.pem: %s", dir, err_text(r)) : 0;
}

int ca_secret_fetch(struct ca_secret *s, const char *dir, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *secret = NULL;
	int r = ask(s, "secrets", "", (struct kube_request){0}, &secret, err);

	if (r)
		return r == -ENOENT ? 0 : r;
	(void)snprintf(s->version, sizeof s->version, "%s", json_text(secret, "metadata.resourceVersion"));
	return write_pem(dir, json_string(json_member(json_at(secret, "data"), "ca.pem")), err);
}

static int store_key(const struct ca_secret *s, const struct authority *a, struct err *err)
{
	CLEANUP(free_str) char *pem = authority_encode(a);

	if (!pem)
		return err_set(err, -ENOMEM, "out of memory");
	CLEANUP(kube_json_free)
	cJSON *secret = json_make("{'apiVersion': 'v1', 'kind': 'Secret', 'stringData': {'ca.pem': $s},"
				  " 'metadata': {'name': $s, 'resourceVersion': $s, " LABELS "}}",
				  pem, s->name, s->version);
	explicit_bzero(pem, strlen(pem));
	const struct kube_request q = {.body = secret, .verb = s->version[0] ? KUBE_MERGE : KUBE_PLAIN};
	return secret ? ask(s, "secrets", s->version[0] ? "" : NULL, q, NULL, err)
		      : err_set(err, -ENOMEM, "out of memory");
}

static int store_bundle(const struct ca_secret *s, const struct authority *a, int64_t now_s, struct err *err)
{
	CLEANUP(free_str) char *bundle = authority_bundle(a, now_s);
	CLEANUP(kube_json_free)
	cJSON *map = bundle ? json_make("{'apiVersion': 'v1', 'kind': 'ConfigMap', 'data': {'ca.crt': $s},"
					" 'metadata': {'name': $s, " LABELS "}}",
					bundle, s->name)
			    : NULL;

	return map ? ask(s, "configmaps", "?fieldManager=larder-master&force=true",
			 (struct kube_request){.body = map, .verb = KUBE_APPLY}, NULL, err)
		   : err_set(err, -ENOMEM, "out of memory");
}

/* The key first: the bundle can be made of it again. */
int ca_secret_store(const struct ca_secret *s, const char *dir, int64_t now_s, struct err *err)
{
	CLEANUP(authority_free) struct authority *a = NULL;
	int r = store_read(dir, &a, err);

	if (!r)
		r = store_key(s, a, err);
	return r ? r : store_bundle(s, a, now_s, err);
}
