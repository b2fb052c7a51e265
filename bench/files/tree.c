#include "bench/files/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "bench/reader/reads.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

enum { BUFFER_BYTES = 1 << 20, PAGE = 4096 };

struct run {
	const struct tree_config *config;
	char **paths; /* owned */
	size_t count, room;
	_Atomic uint64_t next;
	_Atomic int failed; /* the first code; the others stop */
};

struct job {
	struct run *run;
	pthread_t thread;
	uint8_t *memory; /* owned */
	/* In it, at the beginning of a page. To 16 bytes behind that, where malloc() puts it, AMD's Zen 3 copies several times
	 * slower, and that would be all that is measured. */
	uint8_t *buffer;
	struct tree_result result;
};

/* ---- finding ---- */

static int by_name(const FTSENT **a, const FTSENT **b)
{
	return strcmp((*a)->fts_name, (*b)->fts_name);
}

static int add(struct run *r, const char *path)
{
	if (r->count == r->room) {
		size_t room = MAX(2 * r->room, (size_t)1024);
		char **more = mem_resize(r->paths, room, sizeof *more);
		if (!more)
			return -ENOMEM;
		r->paths = more;
		r->room = room;
	}
	r->paths[r->count] = mem_strdup(path);
	return r->paths[r->count++] ? 0 : -ENOMEM;
}

static int find(struct run *r)
{
	CLEANUP(free_str) char *folder = mem_strdup(r->config->folder);
	char *const roots[] = {folder, NULL};
	FTS *walk = folder ? fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, by_name) : NULL;
	int rc = walk ? 0 : -ENOMEM;

	for (const FTSENT *e; rc == 0 && (e = fts_read(walk));) {
		if (e->fts_info == FTS_ERR || e->fts_info == FTS_DNR || e->fts_info == FTS_NS)
			rc = -e->fts_errno;
		else if (e->fts_info == FTS_F)
			rc = add(r, e->fts_path);
	}
	if (walk)
		(void)fts_close(walk);
	return rc == 0 && r->count == 0 ? -ENODATA : rc;
}

/* ---- reading ---- */

static int read_one(struct job *j, const char *path)
{
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_CLOEXEC);
	uint32_t crc = 0;
	ssize_t n;

	if (fd < 0)
		return -errno;
	while ((n = read(fd, j->buffer, BUFFER_BYTES)) > 0) {
		j->result.bytes += (uint64_t)n;
		if (j->run->config->checksum)
			crc = crc32c(crc, j->buffer, (size_t)n);
	}
	j->result.files++;
	j->result.sum += crc;
	return n < 0 ? -errno : 0;
}

static void *work(void *ctx)
{
	struct job *j = ctx;
	struct run *r = j->run;
	int64_t now_ns = clock_mono_ns();
	int rc = 0, none = 0;

	for (uint64_t i;
	     rc == 0 && !atomic_load(&r->failed) && (i = atomic_fetch_add(&r->next, 1)) < r->count;) {
		rc = read_one(j, r->paths[r->config->seed ? reads_shuffle(i, r->count, r->config->seed) : i]);
		int64_t end_ns = clock_mono_ns();
		latency_add(&j->result.latency, (uint64_t)(end_ns - now_ns), 1);
		now_ns = end_ns;
	}
	if (rc)
		(void)atomic_compare_exchange_strong(&r->failed, &none, rc);
	return NULL;
}

static int run_jobs(struct run *r, struct job *jobs, struct tree_result *ret)
{
	uint32_t started = 0;

	for (uint32_t i = 0; i < r->config->jobs; i++) {
		jobs[i].run = r;
		jobs[i].memory = mem_alloc(BUFFER_BYTES + PAGE);
		if (!jobs[i].memory)
			return -ENOMEM;
		jobs[i].buffer = jobs[i].memory + PAGE - (uintptr_t)jobs[i].memory % PAGE;
	}
	ret->start_ns = clock_mono_ns();
	while (started < r->config->jobs &&
	       pthread_create(&jobs[started].thread, NULL, work, &jobs[started]) == 0)
		started++;
	if (started < r->config->jobs)
		atomic_store(&r->failed, -EAGAIN);
	for (uint32_t i = 0; i < started; i++)
		(void)pthread_join(jobs[i].thread, NULL);
	ret->end_ns = clock_mono_ns();
	for (uint32_t i = 0; i < started; i++) {
		ret->files += jobs[i].result.files;
		ret->bytes += jobs[i].result.bytes;
		ret->sum += jobs[i].result.sum;
		latency_merge(&ret->latency, &jobs[i].result.latency);
	}
	return atomic_load(&r->failed);
}

int tree_read(const struct tree_config *config, struct tree_result *ret)
{
	struct run r = {.config = config};

	*ret = (struct tree_result){0};
	if (config->jobs == 0 || config->jobs > TREE_JOBS_MAX)
		return -EINVAL;
	struct job *jobs = mem_calloc(config->jobs, sizeof *jobs);
	int rc = jobs ? find(&r) : -ENOMEM;
	if (rc == 0)
		rc = run_jobs(&r, jobs, ret);
	for (uint32_t i = 0; jobs && i < config->jobs; i++)
		(void)mem_free(jobs[i].memory);
	for (size_t i = 0; i < r.count; i++)
		(void)mem_free(r.paths[i]);
	(void)mem_free(r.paths);
	(void)mem_free(jobs);
	return rc;
}
