#include "common/source/links.h"
#include "common/source/write/web_call.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/successor.h"
#include "common/source/web/http_url.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"
#include "common/source/write/repeats.h"

enum {
	CHUNK_BYTES = 256 << 10,
	RING_BYTES = 2 * CHUNK_BYTES,
	REPLY_MAX = 8 << 20,
	HEADERS_MAX = 64 << 10,
	SLOW_FACTOR = 10
};
/* A batch runs several calls only while the process has few, which bounds the memory of all rings. */
#define PROCESS_CALLS     upload_scale(6, 48, 384)
#define BACKGROUND_WINDOW 2u
/* Each batch may run so many, and more while all batches of the source stay within its window. */
enum { BATCH_SLOTS = 8 };
#define WINDOW_FIRST   upload_scale(2, BATCH_SLOTS, 64)
#define WINDOW_MAX     upload_scale(4, 2 * BATCH_SLOTS, 256)
#define CANCEL_POLL_NS (50 * NS_PER_MS)

static atomic_uint calls_running;

struct waiter {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool signaled;
};

/* One running call, shared by the calling thread and a loop. */
struct slot {
	struct waiter *waiter; /* NULL: unused */
	struct web_call *call;
	uint8_t *ring;
	char *counter; /* the letter of the tag within the call, if it counts requests; loop thread */
	uint64_t size; /* of the request body */
	bool unanswered,
		uncertain; /* of this try, and of any earlier one: it may have changed the store; loop thread */
	/* The rest is guarded by waiter->lock. */
	struct web_op *op; /* NULL once it has ended */
	uint64_t filled, sent;
	unsigned rewinds;
	bool starved;
	bool was_retried;
	bool has_moved;   /* its source has failed, and has a successor */
	bool is_canceled; /* nothing more is sent */
	int status;
	struct err err;
};

/* ---- building a call ---- */

static bool reserve(struct web_call *call, struct call_text *text, size_t more)
{
	if (text->data && text->len + more < text->capacity)
		return true;
	size_t capacity = 2 * (text->len + more) + 64;
	char *data = mem_resize(text->data, capacity, 1);
	if (!data) {
		call->out_of_memory = true;
		return false;
	}
	text->data = data;
	text->capacity = capacity;
	return true;
}

void call_printf(struct web_call *call, struct call_text *text, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	size_t len = (size_t)vsnprintf(NULL, 0, format, args);
	va_end(args);
	if (!reserve(call, text, len))
		return;
	va_start(args, format);
	text->len += (size_t)vsnprintf(text->data + text->len, len + 1, format, args);
	va_end(args);
}

void call_escape(struct web_call *call, struct call_text *text, const char *value, bool keep_slashes)
{
	if (reserve(call, text, 3 * strlen(value)))
		text->len += http_url_encode(value, strlen(value), keep_slashes, text->data + text->len);
}

void web_call_done(struct web_call *call)
{
	mem_free(call->target.data);
	mem_free(call->headers.data);
	mem_free(call->text.data);
	mem_free(call->trailer.data);
	mem_free(call->reply.data);
	mem_free(call->received.data);
	*call = (struct web_call){0};
}

/* ---- on the loop ---- */

static void wake(struct waiter *w)
{
	w->signaled = true;
	pthread_cond_signal(&w->changed);
}

static struct web_call *call_of(const struct web_fetch *f)
{
	return ((struct slot *)f->data)->call;
}

static int rewind_body(struct slot *s)
{
	LOCK_GUARD(&s->waiter->lock);
	if (s->is_canceled)
		return -ECANCELED;
	if (s->counter && *s->counter >= 'a' && *s->counter < 'z' && s->unanswered && s->sent == s->size)
		++*s->counter;
	if (s->sent == 0)
		return 0;
	s->sent = s->filled = 0;
	s->rewinds++;
	wake(s->waiter);
	return 0;
}

static int on_request(struct web_fetch *f)
{
	struct slot *s = f->data;
	struct web_call *call = s->call;
	int rc = rewind_body(s);

	mem_free(call->reply.data);
	call->reply = (struct call_text){0};
	call->received.len = 0;
	f->store_code[0] = '\0';
	s->uncertain |= s->unanswered;
	s->unanswered = !f->head_only && strcmp(call->method, "GET") != 0;
	f->upload_bytes = call->body_after_redirect && !f->redirect ? 0 : s->size;
	for (const char *p = call_string(&call->headers); rc == 0 && *p; p += strcspn(p, "\n") + 1)
		rc = web_fetch_header(f, mem_strndup(p, strcspn(p, "\n")));
	if (rc == 0)
		rc = f->source->base.writes->address(call, f);
	/* It is not signed, since proxies rewrite it. */
	return rc || !call->accepts_gzip ? rc : web_fetch_header(f, mem_strdup("Accept-Encoding: gzip"));
}

static size_t on_send(struct web_fetch *f, uint8_t *buffer, size_t len)
{
	struct slot *s = f->data;
	LOCK_GUARD(&s->waiter->lock);

	len = s->is_canceled ? 0 : MIN(MIN(len, s->filled - s->sent), CHUNK_BYTES - s->sent % CHUNK_BYTES);
	memcpy(buffer, s->ring + s->sent % RING_BYTES, len);
	s->sent += len;
	s->starved = len == 0;
	if (len && s->sent % CHUNK_BYTES == 0)
		wake(s->waiter);
	return len;
}

static void on_header(struct web_fetch *f, const char *name, size_t name_len, const char *value, size_t len)
{
	struct web_call *call = call_of(f);
	struct call_text *text = &call->received;

	if (text->len + name_len + len > HEADERS_MAX || !reserve(call, text, name_len + len + 2)) {
		f->head.bad = true;
		return;
	}
	for (size_t i = 0; i < name_len; i++)
		text->data[text->len++] = (char)(isgraph((uint8_t)name[i]) ? tolower((uint8_t)name[i]) : '_');
	text->data[text->len++] = '\0';
	for (size_t i = 0; i < len; i++)
		text->data[text->len++] = (char)(iscntrl((uint8_t)value[i]) ? ' ' : value[i]);
	text->data[text->len++] = '\0';
}

static enum http_taken on_body(struct web_fetch *f, const uint8_t *p, size_t len, size_t *ret_used)
{
	struct web_call *call = call_of(f);

	(void)ret_used;
	if (call->reply.len + len > REPLY_MAX || !reserve(call, &call->reply, len)) {
		f->transfer.abort_code = call->out_of_memory ? -ENOMEM : -ERR_CORRUPT;
		return HTTP_ABORTED;
	}
	memcpy(call->reply.data + call->reply.len, p, len);
	call->reply.len += len;
	call->reply.data[call->reply.len] = '\0';
	return HTTP_TAKEN;
}

/* The error of write.h for a refusal that means more to a write than to a read; else 0. */
static int write_error(const struct web_fetch *f)
{
	static const struct {
		const char *name;
		int code;
	} known[] = {
		{"PreconditionFailed", ERR_CONFLICT},
		{"BlobAlreadyExists", ERR_CONFLICT},
		{"FileAlreadyExistsException", ERR_CONFLICT},
		{"NoSuchUpload", ESTALE},
		{"InvalidPart", ESTALE},
		{"InvalidBlockList", ESTALE},
		{"QuotaExceeded", ENOSPC},
		{"XMinioAdminBucketQuotaExceeded", ENOSPC},
		{"DSQuotaExceededException", ENOSPC},
		{"NSQuotaExceededException", ENOSPC},
		{"EntityTooLarge", EFBIG},
		{"KeyTooLongError", ENAMETOOLONG},
		{"PathComponentTooLongException", ENAMETOOLONG},
		{"ObjectParentIsFile", ENOTDIR},
		{"ParentNotDirectoryException", ENOTDIR},
		{"ExistingObjectIsDirectory", EISDIR},
		{"ErrDirectoryNotEmpty", ENOTEMPTY},
		{"DirectoryIsNotEmpty", ENOTEMPTY},
		{"PathIsNotEmptyDirectoryException", ENOTEMPTY},
		{"InvalidArgument", EINVAL},
		{"InvalidMetadata", EINVAL},
		{"MetadataTooLarge", EINVAL},
		{"XMinioInvalidObjectName", EINVAL},
		{"InvalidPathException", EINVAL},
		{"IllegalArgumentException", EINVAL},
		{"UnsupportedOperationException", EOPNOTSUPP},
		{"NotImplemented", EOPNOTSUPP},
		{"LeaseIdMissing", EACCES},
		{"BlobImmutableDueToPolicy", EACCES},
		{"BlobImmutableDueToLegalHold", EACCES},
		{"SnapshotsPresent", EACCES},
		{"PathAlreadyExists", ERR_CONFLICT},
		{"PathConflict", ENOTDIR},
		{"InvalidBlobOrBlock", EMEDIUMTYPE},
		{"BlobOperationNotSupported", EMEDIUMTYPE},
		{"InvalidBlobType", EMEDIUMTYPE},
	};

	for (size_t i = 0; i < LENGTH(known); i++)
		if (strcmp(f->store_code, known[i].name) == 0)
			return -known[i].code;
	switch (f->head.status) {
	case 412:
		return -ERR_CONFLICT;
	case 413:
		return -EFBIG;
	case 501:
		return -EOPNOTSUPP;
	case 507:
		return -ENOSPC;
	default:
		return 0;
	}
}

/* Whether the store received other bytes than the checksum or the length announced. */
static bool is_damage(const struct web_fetch *f)
{
	static const char *const codes[] = {"BadDigest", "XAmzContentChecksumMismatch", "IncompleteBody",
					    "Md5Mismatch"};

	for (size_t i = 0; i < LENGTH(codes); i++)
		if (strcmp(f->store_code, codes[i]) == 0)
			return true;
	return f->head.status == 400 &&
	       strstr(f->err.text, "Provided CRC32C"); /* Cloud Storage has no code for it */
}

static int on_refused(struct web_fetch *f, enum web_verdict *ret)
{
	struct slot *s = f->data;
	int rc = f->source->kind->refused(web_op_of(f), f, ret), specific = write_error(f);

	s->unanswered &= f->head.status >= 500 && f->head.status != 501 && f->head.status != 503 &&
			 f->head.status != 507;
	if (is_damage(f)) {
		*ret = WEB_RETRY;
		return f->err.code = -ERR_UNREACHABLE;
	}
	if (f->outlasts_refusal && *ret != WEB_FAIL)
		return rc;
	if (s->call->completes && strcmp(f->store_code, "ConditionalRequestConflict") == 0)
		specific = -ESTALE;
	if (!specific && rc == -ERR_CORRUPT && f->head.status / 100 == 4)
		specific = f->head.status == 409 ? -EBUSY : f->head.status == 405 ? -EACCES : -EINVAL;
	if (!specific)
		return rc;
	*ret = WEB_FAIL;
	f->err.code = specific;
	return specific;
}

/* Whether the change may still happen in spite of the response: by an earlier try, or by a copy that Azure has yet to finish. */
static bool is_indefinite(const struct slot *s, const char *store_code, int status)
{
	return (s->uncertain && (status == -EACCES || status == -ENOSPC || status == -EBUSY)) ||
	       (status == -EBUSY && strcmp(store_code, "PendingCopyOperation") == 0);
}

static void on_done(struct web_fetch *f, int status)
{
	struct slot *s = f->data;
	const char *late_error = status == 0 && s->call->slow && s->call->reply.len
					 ? strstr(s->call->reply.data, "<Error>")
					 : NULL;

	if (late_error && *s->call->reply.data != '{') {
		enum web_verdict verdict = WEB_FAIL;
		web_fetch_keep(f, (const uint8_t *)late_error, strlen(late_error));
		f->head.status = 500;
		status = on_refused(f, &verdict);
		if (verdict != WEB_FAIL) {
			web_fetch_again(f);
			return;
		}
	}
	if (status == 0 && s->call->result_root &&
	    !xml_field(call_string(&s->call->reply), s->call->result_root, (char[XML_FIELD_SIZE]){0},
		       XML_FIELD_SIZE)) {
		(void)err_set(&f->err, -ERR_UNREACHABLE, "%.80s: %.200s: the response ended without a result",
			      f->source->base.label, f->subject);
		web_fetch_again(f);
		return;
	}
	struct waiter *w = s->waiter;
	pthread_mutex_lock(&w->lock);
	s->call->head = f->head;
	memcpy(s->call->store_code, f->store_code, sizeof f->store_code);
	s->status = status == -ENOENT && s->call->missing_ok ? 0
		    : status == -ETIMEDOUT                   ? -ERR_UNREACHABLE
							     : status;
	if (is_indefinite(s, f->store_code, status))
		s->status = -ERR_UNREACHABLE;
	s->err = f->err;
	s->has_moved = status == -ERR_UNREACHABLE && source_successor(&f->source->base, f->moves);
	s->was_retried = f->retry.failures > 0;
	s->op = NULL;
	wake(w);
	pthread_mutex_unlock(&w->lock);
	/* A refused write says nothing about the health of reads. */
	web_op_end(web_op_of(f), status == -ERR_UNREACHABLE ? status : 0, NULL, NULL);
}

static void on_task(struct http_task *task)
{
	struct web_op *op = CONTAINER_OF(task, struct web_op, task);
	unsigned wants = atomic_exchange(&op->base.wants, 0);

	if (wants & WANT_CANCEL) {
		web_fetch_end(&op->fetch, -ECANCELED);
	} else if (op->started) {
		if (wants & WANT_MOVE)
			web_fetch_reconsider(&op->fetch);
		web_fetch_resume(&op->fetch);
	} else {
		op->started = true;
		web_fetch_start(&op->fetch, clock_mono_ns() + op->fetch.retry_ns);
	}
}

/* ---- on the calling thread ---- */

static int read_body(const struct web_call *call, uint8_t *out, size_t len, uint64_t at)
{
	uint64_t start = call->text.len, end = start + call->length;
	int rc = 0;

	for (size_t n; rc == 0 && len; out += n, at += n, len -= n) {
		n = at < start ? MIN(len, start - at) : at < end ? MIN(len, end - at) : len;
		if (at < start)
			memcpy(out, call->text.data + at, n);
		else if (at < end)
			rc = call->body->read(call->body->ctx, out, n, call->offset + at - start);
		else
			memcpy(out, call->trailer.data + (at - end), n);
	}
	return rc;
}

/* Reads one more chunk if the ring has room for it. */
static int refill(const struct write_job *job, struct slot *s)
{
	pthread_mutex_lock(&s->waiter->lock);
	uint64_t at = s->filled;
	unsigned rewinds = s->rewinds;
	size_t len = at - s->sent > RING_BYTES - CHUNK_BYTES ? 0 : MIN(s->size - at, (uint64_t)CHUNK_BYTES);
	pthread_mutex_unlock(&s->waiter->lock);

	if (len == 0)
		return 0;
	int rc = read_body(s->call, s->ring + at % RING_BYTES, len, at);
	if (rc)
		return write_fail(job, rc, "cannot read the data to upload");
	LOCK_GUARD(&s->waiter->lock);
	s->waiter->signaled = true;
	if (rewinds != s->rewinds)
		return 0;
	s->filled += len;
	if (s->starved && s->op)
		source_op_resume(&s->op->base);
	s->starved = false;
	return 0;
}

/* A call that waits for the end of an outage. Others fail in time, and their owners then use the newest source. */
static bool is_patient(const struct write_job *job)
{
	return job->writer->caller && job->writer->caller->until_ns;
}

static char *find_counter(const struct write_job *job, const struct web_call *call)
{
	const char *tag = job->attributes.tag, *counter = tag ? tag_counter(tag) : nullptr;
	const struct call_text *places[] = {&call->headers, &call->text};

	for (size_t i = 0; counter && i < LENGTH(places); i++) {
		size_t len = (size_t)(counter - tag);
		char *at = places[i]->data ? memmem(places[i]->data, places[i]->len, tag, len) : nullptr;

		if (at)
			return at + len;
	}
	return nullptr;
}

/* With @source, the call goes there instead of the writer's source, and may move. @is_uncertain: an earlier one had no answer. */
static int slot_start(const struct write_job *job, struct slot *s, struct waiter *waiter,
		      struct web_call *call, struct source *source, bool is_uncertain)
{
	static const struct web_fetch_ops ops = {.request = on_request,
						 .send = on_send,
						 .header = on_header,
						 .body = on_body,
						 .refused = on_refused,
						 .done = on_done};

	*s = (struct slot){.waiter = waiter,
			   .call = call,
			   .counter = find_counter(job, call),
			   .size = call->text.len + call->length + call->trailer.len,
			   .uncertain = is_uncertain};
	s->ring = mem_alloc(MIN(s->size + 1, (uint64_t)RING_BYTES));
	s->is_canceled = write_canceled(job->writer);
	int rc = !s->ring || call->out_of_memory ? write_fail(job, -ENOMEM, NULL) : refill(job, s);
	struct web_op *op = rc ? NULL
			       : web_op_new(source_idle_shard(source ? source : job->writer->source, true),
					    WEB_CALL, call->key ? call->key : job->key);
	if (!op) {
		s->ring = mem_free(s->ring);
		s->waiter = NULL;
		return rc ? rc : write_fail(job, -ENOMEM, NULL);
	}
	struct web_fetch *f = &op->fetch;
	http_task_init(&op->task, on_task);
	f->ops = &ops;
	f->data = s;
	f->method = call->method;
	f->head_only = strcmp(call->method, "HEAD") == 0;
	f->retry_ns = job->writer->timeout_ns ? job->writer->timeout_ns : SOURCE_OP_TIME_NS;
	f->stall_ns = f->retry_ns * (call->slow ? SLOW_FACTOR : 1);
	f->first_stall_ns = call->slow || s->size > RING_BYTES ? f->stall_ns : f->stall_ns / 3;
	if (job->writer->caller)
		f->retry_ns = MAX(f->retry_ns, job->writer->caller->until_ns - clock_mono_ns());
	op->base.may_move = source != NULL;
	f->moves = source ? SOURCE_MOVES : SOURCE_STAYS;
	op->awaits_credentials = job->writer->awaits_credentials;
	f->transfer.behind = s->size > RING_BYTES; /* leaves connections for readers */
	s->op = op;
	atomic_fetch_add(&calls_running, 1);
	web_op_begin(op);
	return 0;
}

/* Stops sending. Returns whether the call still waits for the answer to what it has sent. */
static bool awaits_answer(const struct write_job *job, struct slot *s)
{
	struct source_writer patient = *job->writer;

	patient.cancel = patient.abandon;
	if (!patient.abandon || write_canceled(&patient))
		return false;
	LOCK_GUARD(&s->waiter->lock);
	s->is_canceled = true;
	return s->sent == s->size;
}

/* Feeds the call, or cancels it if *rc is an error. True: it has ended and the slot is unused. *rc keeps the first error. */
static bool slot_step(const struct write_job *job, struct slot *s, int *rc)
{
	if (*rc == 0 && !write_canceled(job->writer))
		*rc = refill(job, s);
	else if (*rc == 0 && !awaits_answer(job, s))
		*rc = write_fail(job, -ECANCELED, NULL);
	LOCK_GUARD(&s->waiter->lock);
	if (s->op) {
		if (*rc)
			source_op_cancel(&s->op->base);
		return false;
	}
	if (*rc == 0 && s->status)
		*rc = err_copy(job->err, s->status, &s->err);
	atomic_fetch_sub(&calls_running, 1);
	s->ring = mem_free(s->ring);
	s->waiter = NULL;
	return true;
}

static void waiter_init(struct waiter *w)
{
	w->signaled = false;
	(void)pthread_mutex_init(&w->lock, NULL);
	clock_cond_init(&w->changed);
}

static void waiter_wait(struct waiter *w)
{
	LOCK_GUARD(&w->lock);
	if (!w->signaled)
		clock_cond_wait_until(&w->changed, &w->lock, clock_mono_ns() + CANCEL_POLL_NS);
	w->signaled = false;
}

static void waiter_done(struct waiter *w)
{
	(void)pthread_cond_destroy(&w->changed);
	(void)pthread_mutex_destroy(&w->lock);
}

static thread_local uint64_t repeats;

uint64_t source_count_repeats(void)
{
	return repeats;
}

int web_call_run(const struct write_job *job, struct web_call *call)
{
	struct waiter waiter;
	struct source *source = is_patient(job) ? job->writer->source : NULL;
	struct slot slot = {0};
	int rc;

	waiter_init(&waiter);
	do {
		rc = slot_start(job, &slot, &waiter, call, source, slot.uncertain || slot.unanswered);
		while (slot.waiter && !slot_step(job, &slot, &rc))
			waiter_wait(&waiter);
	} while (rc == -ERR_UNREACHABLE && slot.has_moved &&
		 (source = source_successor(source, SOURCE_MOVES)));
	waiter_done(&waiter);
	repeats += slot.uncertain;
	if (write_driver_of(job)->observe)
		write_driver_of(job)->observe(job->writer->source, call);
	return rc;
}

/* ---- batches ---- */

struct lane {
	struct slot slot;
	struct web_call call;
	uint32_t index;
	int64_t began_ns;
};

/* A part that has begun cannot give way to other writers, so such a source begins only as many as raise its rate. */
static bool is_background(const struct web_source *s)
{
	return s->base.primary->party == SHARE_BACKGROUND;
}

uint32_t source_part_window(struct source *source)
{
	struct web_source *s = web_source_cast(source);

	if (!s)
		return BATCH_SLOTS;
	LOCK_GUARD(&source->lock);
	if (!s->parts.size)
		s->parts = (struct upload_window){.size = is_background(s) ? BACKGROUND_WINDOW : WINDOW_FIRST,
						  .least = is_background(s) ? BACKGROUND_WINDOW : BATCH_SLOTS,
						  .most = WINDOW_MAX};
	return s->parts.size;
}

static int lane_start(const struct write_job *job, const struct web_batch *batch, struct lane *l,
		      struct waiter *waiter)
{
	web_call_done(&l->call);
	l->began_ns = clock_mono_ns();
	int rc = batch->prepare(batch->ctx, l->index, &l->call);
	if (rc == 0)
		rc = slot_start(job, &l->slot, waiter, &l->call, NULL, false);
	web_source_cast(job->writer->source)->batch_calls += rc == 0;
	return rc;
}

static void lane_ended(struct web_source *s, const struct lane *l)
{
	unsigned running = s->batch_calls--;

	LOCK_GUARD(&s->base.lock);
	if (l->slot.was_retried)
		upload_window_back_off(&s->parts, l->began_ns, clock_mono_ns());
	else if (!l->slot.status && l->call.length > RING_BYTES && 2 * running > s->parts.size)
		upload_window_note(&s->parts, l->began_ns, clock_mono_ns(), l->call.length);
}

/* Whether a thread that runs @own calls of a batch may start another. */
static bool has_room(struct web_source *s, const struct web_batch *batch,
		     const struct web_batch_progress *shared, uint32_t own, uint32_t process_calls)
{
	uint32_t window = source_part_window(&s->base);

	if (batch->sends_data && is_background(s))
		return s->batch_calls < window && (!own || calls_running < process_calls);
	return !own ||
	       (calls_running < process_calls && (shared->running < BATCH_SLOTS || s->batch_calls < window));
}

/* Preparing a call reads its body for the checksum, so the running calls are fed between any two starts. */
int web_batch_join(const struct write_job *job, const struct web_batch *batch,
		   struct web_batch_progress *shared)
{
	struct web_source *s = web_source_cast(job->writer->source);
	uint32_t width = MIN(batch->count, WINDOW_MAX), process_calls = PROCESS_CALLS, running = 0;
	struct lane *lanes = mem_calloc(MAX(width, 1u), sizeof *lanes);
	struct waiter waiter;
	bool failed_first = false;
	int rc = 0;

	if (!lanes)
		return atomic_exchange(&shared->has_failed, true) ? 0 : write_fail(job, -ENOMEM, NULL);
	waiter_init(&waiter);
	while (running || (rc == 0 && shared->next < batch->count)) {
		struct lane *idle = NULL;
		if (rc == 0 && shared->has_failed)
			rc = -ECANCELED;
		for (struct lane *l = lanes; l < lanes + width; l++) {
			if (l->slot.waiter && slot_step(job, &l->slot, &rc)) {
				running--;
				shared->running--;
				lane_ended(s, l);
				if (rc == 0 && batch->succeeded)
					rc = batch->succeeded(batch->ctx, l->index, &l->call);
			}
			idle = l->slot.waiter ? idle : l;
		}
		bool starts = idle && rc == 0 && shared->next < batch->count &&
			      has_room(s, batch, shared, running, process_calls) &&
			      (idle->index = shared->next++) < batch->count;
		if (starts && (rc = lane_start(job, batch, idle, &waiter)) == 0) {
			running++;
			shared->running++;
		}
		failed_first |= rc && !atomic_exchange(&shared->has_failed, true);
		if (!starts && (running || (rc == 0 && shared->next < batch->count)))
			waiter_wait(&waiter);
	}
	waiter_done(&waiter);
	for (uint32_t i = 0; i < width; i++)
		web_call_done(&lanes[i].call);
	mem_free(lanes);
	return failed_first ? rc : 0;
}

int web_batch_run(const struct write_job *job, const struct web_batch *batch)
{
	return web_batch_join(job, batch, &(struct web_batch_progress){0});
}

/* ---- responses ---- */

/* The string after @text in call->received. */
static const char *after(const char *text)
{
	return text + strlen(text) + 1;
}

const char *call_header(const struct web_call *call, const char *name)
{
	const char *start = call_string(&call->received);

	for (const char *p = start; p < start + call->received.len; p = after(after(p)))
		if (strcmp(p, name) == 0)
			return after(p);
	return "";
}

void web_call_note_age(struct write_job *job, const struct web_call *call, int64_t written_ns)
{
	int64_t age_ns = call->head.date_ns - written_ns;

	/* Both times are rounded. A larger negative age means that they come from different clocks. */
	job->age_ns = call->head.date_ns > 0 && written_ns > 0 && age_ns >= -NS_PER_S ? MAX(age_ns, 1) : 0;
}

int web_call_head(struct write_job *job, struct web_call *call, struct source_description *ret)
{
	*call = (struct web_call){.method = "HEAD", .key = job->key};
	int rc = web_call_run(job, call);

	call->accepts_gzip =
		rc == 0 && web_head_is_decompressed(web_source_cast(job->writer->source), &call->head);
	if (call->accepts_gzip)
		rc = web_call_run(job, call);
	return rc ? rc : web_call_describe(job, call, ret);
}

int web_call_describe(struct write_job *job, const struct web_call *call, struct source_description *ret)
{
	if (!call->head.has_length || call->head.bad)
		return write_fail(job, -ERR_CORRUPT, "the response to HEAD has no Content-Length");
	job->result = (struct source_object){.type = SOURCE_TYPE_FILE,
					     .size = call->head.length,
					     .validator = call->head.validator,
					     .written_ns = call->head.mtime_ns};
	job->version = s3_version_validator(call->head.version, strlen(call->head.version));
	web_call_note_age(job, call, call->head.mtime_ns);
	const char *tag = call_header(call, "x-amz-meta-" WRITE_TAG_NAME),
		   *start = call_string(&call->received);
	(void)snprintf(job->result.tag, sizeof job->result.tag, "%s",
		       *tag ? tag : call_header(call, "x-ms-meta-" WRITE_TAG_NAME));
	for (const char *p = start; ret && p < start + call->received.len; p = after(after(p)))
		description_add_header(ret, p, after(p));
	return 0;
}
