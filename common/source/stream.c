#include "common/source/stream.h"

#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RING_BYTES (UINT64_C(1) << 20)

struct source_stream {
	struct cancel_token *cancel;
	struct source_op *op;
	uint64_t length;
	size_t capacity;

	pthread_mutex_t lock; /* guards the rest, but not the bytes of the ring */
	pthread_cond_t changed;
	uint64_t received, consumed;
	bool is_paused, has_ended;
	int status;
	struct err err;
	uint8_t ring[];
};

static uint8_t *on_space(void *stream, size_t *ret_len)
{
	struct source_stream *s = stream;

	LOCK_GUARD(&s->lock);
	size_t at = s->received % s->capacity;
	*ret_len = MIN(s->capacity - at, s->capacity - (size_t)(s->received - s->consumed));
	s->is_paused = *ret_len == 0;
	return s->is_paused ? NULL : s->ring + at;
}

static void on_filled(void *stream, size_t len)
{
	struct source_stream *s = stream;

	LOCK_GUARD(&s->lock);
	s->received += len;
	(void)pthread_cond_signal(&s->changed);
}

static void on_done(void *stream, int status, const struct err *err)
{
	struct source_stream *s = stream;

	LOCK_GUARD(&s->lock);
	s->status = status ? err_copy(&s->err, status, err) : 0;
	s->has_ended = true;
	(void)pthread_cond_signal(&s->changed);
}

int source_stream_open(struct source *source, const struct source_original *object, uint64_t length,
		       struct cancel_token *cancel, struct source_stream **ret)
{
	static const struct source_sink sink = {on_space, on_filled, on_done};
	size_t capacity = (size_t)MIN(length, RING_BYTES);
	struct source_stream *s = mem_alloc(sizeof *s + capacity);

	if (!s)
		return -ENOMEM;
	*s = (struct source_stream){
		.cancel = cancel, .length = length, .capacity = capacity, .has_ended = !length};
	(void)pthread_mutex_init(&s->lock, NULL);
	clock_cond_init(&s->changed);
	const struct source_read_request request = {.key = object->key,
						    .length = length,
						    .object_size = object->size,
						    .validator = object->validator,
						    .retry_until_ns =
							    clock_mono_ns(), /* 30 s without a byte end it */
						    .sink = &sink,
						    .ctx = s};
	int r = length ? source_read(source, &request, &s->op) : 0;
	if (r) {
		s->has_ended = true;
		(void)source_stream_free(s);
	} else {
		*ret = s;
	}
	return r;
}

/* Returns how many bytes can be taken from the ring at once, or -errno. A source may find only after the last byte that the object
 * has changed, so the end is held back until then. */
static int64_t await_bytes(struct source_stream *s, struct err *err)
{
	LOCK_GUARD(&s->lock);
	while (!s->has_ended && (s->received == s->consumed || s->received == s->length))
		if (!cancel_cond_wait(s->cancel, &s->changed, &s->lock, INT64_MAX))
			return err_set(err, -ECANCELED, "the read was cancelled");
	if (s->status)
		return err_copy(err, s->status, &s->err);
	return (int64_t)MIN(s->received - s->consumed, s->capacity - s->consumed % s->capacity);
}

int source_stream_read(struct source_stream *s, void *buffer, size_t len, struct err *err)
{
	CHECK(len <= s->length - s->consumed);
	for (size_t at = 0; at < len;) {
		int64_t available = await_bytes(s, err);

		if (available < 0)
			return (int)available;
		size_t count = MIN((size_t)available, len - at);
		memcpy((uint8_t *)buffer + at, s->ring + s->consumed % s->capacity, count);
		at += count;
		LOCK_GUARD(&s->lock);
		s->consumed += count;
		if (s->is_paused && !s->has_ended) {
			s->is_paused = false;
			source_op_resume(s->op);
		}
	}
	return 0;
}

struct source_stream *source_stream_free(struct source_stream *s)
{
	if (!s)
		return NULL;
	(void)pthread_mutex_lock(&s->lock);
	if (!s->has_ended)
		source_op_cancel(s->op);
	while (!s->has_ended)
		(void)pthread_cond_wait(&s->changed, &s->lock);
	(void)pthread_mutex_unlock(&s->lock);
	(void)pthread_cond_destroy(&s->changed);
	(void)pthread_mutex_destroy(&s->lock);
	return mem_free(s);
}
