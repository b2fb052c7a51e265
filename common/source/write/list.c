/*
 * Blocking listings and small reads for the write path.
 */
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/write/driver.h"

#define CANCEL_POLL_NS (50 * NS_PER_MS)

struct listing {
	const struct source_list_request *request;
	struct err *err;
	pthread_mutex_t lock; /* guards ended and status */
	pthread_cond_t changed;
	bool ended;
	int status;
};

static int on_entries(void *ctx, const struct source_entry *entries, size_t count)
{
	const struct listing *l = ctx;

	return l->request->entries(l->request->ctx, entries, count);
}

static bool skips(void *ctx, const char *path, size_t len)
{
	const struct listing *l = ctx;

	return l->request->skips(l->request->ctx, path, len);
}

static bool has_enough(void *ctx)
{
	const struct listing *l = ctx;

	return l->request->has_enough(l->request->ctx);
}

static void on_done(void *ctx, int status, const struct err *err)
{
	struct listing *l = ctx;
	LOCK_GUARD(&l->lock);

	l->status = status ? err_copy(l->err, status, err) : 0;
	l->ended = true;
	pthread_cond_signal(&l->changed);
}

static int await_end(const struct source_writer *w, struct listing *l, struct source_op *op)
{
	LOCK_GUARD(&l->lock);

	while (!l->ended) {
		if (write_canceled(w))
			source_op_cancel(op);
		clock_cond_wait_until(&l->changed, &l->lock, clock_mono_ns() + CANCEL_POLL_NS);
	}
	return l->status;
}

int write_list(const struct write_job *job, const struct source_list_request *request)
{
	const struct source_writer *w = job->writer;
	struct listing l = {.request = request, .err = job->err};
	struct source_list_request r = *request;
	struct source_op *op;

	r.deadline_ns = w->timeout_ns;
	r.awaits_credentials = w->awaits_credentials;
	r.entries = on_entries;
	r.skips = request->skips ? skips : NULL;
	r.has_enough = request->has_enough ? has_enough : NULL;
	r.done = on_done;
	r.ctx = &l;
	(void)pthread_mutex_init(&l.lock, NULL);
	clock_cond_init(&l.changed);
	int rc = w->source->kind->list(w->source, &r, &op);
	if (rc == 0)
		rc = await_end(w, &l, op);
	(void)pthread_cond_destroy(&l.changed);
	(void)pthread_mutex_destroy(&l.lock);
	return rc;
}

struct reading {
	struct listing wait;
	uint8_t *at, *end;
};

static uint8_t *on_space(void *ctx, size_t *ret_len)
{
	const struct reading *r = ctx;

	*ret_len = (size_t)(r->end - r->at);
	return r->at;
}

static void on_filled(void *ctx, size_t len)
{
	((struct reading *)ctx)->at += len;
}

int write_read(const struct source_writer *w, const struct source_original *object, struct source_range range,
	       void *buffer, struct err *err)
{
	static const struct source_sink sink = {on_space, on_filled, on_done};
	struct reading r = {{.err = err}, buffer, (uint8_t *)buffer + range.length};
	const struct source_read_request request = {
		.key = object->key,
		.offset = range.offset,
		.length = range.length,
		.object_size = object->size,
		.validator = object->validator,
		.deadline_ns = clock_mono_ns() + (w->timeout_ns ? w->timeout_ns : SOURCE_OP_TIME_NS),
		.sink = &sink,
		.ctx = &r};
	struct source_op *op;

	(void)pthread_mutex_init(&r.wait.lock, NULL);
	clock_cond_init(&r.wait.changed);
	int rc = source_read(w->source, &request, &op);
	if (rc == 0)
		rc = await_end(w, &r.wait, op);
	(void)pthread_cond_destroy(&r.wait.changed);
	(void)pthread_mutex_destroy(&r.wait.lock);
	return rc;
}

static int stop_at_first(void *ctx, const struct source_entry *entries, size_t count)
{
	(void)entries;
	*(bool *)ctx |= count > 0;
	return count ? -ECANCELED : 0;
}

int write_lists_keys(const struct write_job *job, bool *ret)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s/", job->key);

	*ret = false;
	if (!prefix)
		return write_fail(job, -ENOMEM, NULL);
	int rc = write_list(
		job, &(struct source_list_request){
			     .prefix = prefix, .first_only = true, .entries = stop_at_first, .ctx = ret});
	return *ret ? 0 : rc;
}

struct directory_search {
	const char *key;
	bool *found;
};

static int find_directory(void *search, const struct source_entry *entries, size_t count)
{
	const struct directory_search *s = search;
	size_t len = strlen(s->key);

	for (const struct source_entry *e = entries; e < entries + count; e++)
		*s->found |=
			e->type == SOURCE_TYPE_DIR && e->key_len == len && memcmp(e->key, s->key, len) == 0;
	return *s->found ? -ECANCELED : 0;
}

static bool one_page_is_enough(UNUSED void *ctx)
{
	return true;
}

int write_lists_directory(const struct write_job *job, bool *ret)
{
	/* In key order, only names that continue with a character up to "." come before the directory. */
	CLEANUP(free_str) char *after = mem_printf("%s.~", job->key);
	struct directory_search s = {job->key, ret};

	*ret = false;
	if (!after)
		return write_fail(job, -ENOMEM, NULL);
	int rc = write_list(job, &(struct source_list_request){.prefix = job->key,
							       .start_after = after,
							       .shallow = true,
							       .temporaries = true,
							       .has_enough = one_page_is_enough,
							       .entries = find_directory,
							       .ctx = &s});
	return *ret ? 0 : rc;
}

int source_hides_keys(const struct source_writer *w, const char *key, struct err *err)
{
	struct write_job job = {.writer = w, .key = key, .err = err};
	int rc = write_validate(&job);

	if (rc == 0)
		rc = w->source->writes->head(&job);
	return rc == 0 || source_is_refusal(rc) ? job.hides_keys : rc;
}

int source_has_keys(const struct source_writer *w, const char *prefix, bool *ret, struct err *err)
{
	size_t len = strlen(prefix);
	CLEANUP(free_str) char *key = mem_strndup(prefix, len - (len && prefix[len - 1] == '/'));
	struct write_job job = {.writer = w, .key = key, .err = err};
	int rc = key ? write_validate(&job) : err_set(err, -ENOMEM, "out of memory");

	*ret = false;
	if (rc)
		return rc;
	const struct write_driver *d = w->source->writes;
	if (d->has_keys)
		return d->has_keys(&job, ret);
	rc = d->mkdir ? 0 : write_lists_keys(&job, ret);
	if (rc || *ret)
		return rc;
	rc = d->head(&job);
	*ret = rc == 0 && job.result.type == SOURCE_TYPE_DIR;
	return rc == -ENOENT ? 0 : rc;
}
