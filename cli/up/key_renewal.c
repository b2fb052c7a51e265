#include "cli/up/key_renewal.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>

#include "common/base/mem.h"

struct key_renewal {
	pthread_t thread;
	struct url_options options;
	char mount[PATH_MAX];
	/* The results, which belong to the thread until it is joined. */
	int status;
	char *document;
	int64_t expiry_ns;
	struct err err;
};

static void *run(void *arg)
{
	struct key_renewal *k = arg;

	k->status = url_dataset_make(&k->options, k->mount, &k->document, &k->expiry_ns, &k->err);
	return NULL;
}

int key_renewal_start(const struct url_options *options, const char *mount, struct key_renewal **ret)
{
	struct key_renewal *k = mem_calloc(1, sizeof *k);

	if (!k)
		return -ENOMEM;
	k->options = *options;
	(void)snprintf(k->mount, sizeof k->mount, "%s", mount);
	int r = -pthread_create(&k->thread, NULL, run, k);
	*ret = r ? mem_free(k) : k;
	return r;
}

int key_renewal_collect(struct key_renewal **renewal, char **ret, int64_t *ret_expiry_ns, struct err *err)
{
	struct key_renewal *k = *renewal;

	if (pthread_tryjoin_np(k->thread, NULL) != 0)
		return -EINPROGRESS;
	int r = k->status;
	*ret = k->document;
	*ret_expiry_ns = k->expiry_ns;
	*err = k->err;
	*renewal = mem_free(k);
	return r;
}
