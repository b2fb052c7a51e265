/* The threads that sources run on. */
#include <errno.h>
#include <stdio.h>

#include "common/base/cpus.h"
#include "common/base/mem.h"
#include "common/source/kind.h"

enum { LOOP_NAME_MAX = 8, THREADS_MAX = 32, SMALL_MACHINE_CORES = 4 };

uint32_t source_loop_default_threads(void)
{
	int cores = (int)cpus_available();

	if (cores <= SMALL_MACHINE_CORES)
		return (uint32_t)cores;
	return (uint32_t)MIN(MAX(cores / 2, SMALL_MACHINE_CORES), THREADS_MAX);
}

int source_loop_new_threads(const char *name, uint32_t threads, struct source_loop **ret)
{
	char thread[16];

	CHECK(threads > 0 && threads <= THREADS_MAX);
	struct source_loop *loops = mem_calloc(threads, sizeof *loops);
	struct workqueue *blocking = mem_calloc(1, sizeof *blocking);
	(void)snprintf(thread, sizeof thread, "%.*s-file", LOOP_NAME_MAX, name);
	int rc = loops && blocking ? workqueue_init(blocking, 1, thread) : -ENOMEM;
	if (rc < 0) {
		mem_free(blocking);
		mem_free(loops);
		return rc;
	}
	loops->count = threads;
	(void)snprintf(thread, sizeof thread, "%.*s-http", LOOP_NAME_MAX, name);
	for (uint32_t i = 0; rc == 0 && i < threads; i++) {
		loops[i].blocking = blocking;
		rc = http_loop_new(thread, &loops[i].http);
	}
	if (rc < 0)
		(void)source_loop_free(loops);
	else
		*ret = loops;
	return rc;
}

int source_loop_new(const char *name, struct source_loop **ret)
{
	return source_loop_new_threads(name, 1, ret);
}

struct source_loop *source_loop_free(struct source_loop *loop)
{
	if (!loop)
		return NULL;
	workqueue_done(loop->blocking);
	mem_free(loop->blocking);
	for (uint32_t i = 0; i < loop->count; i++)
		(void)http_loop_free(loop[i].http);
	return mem_free(loop);
}
