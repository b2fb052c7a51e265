/*
 * Observes the sources of a dataset: records failed reads and retried requests for its status, and asks for a resync when a read
 * finds that an object has changed.
 */
#include <errno.h>
#include <stdio.h>

#include "cache-node/datasets/sources/sources.h"
#include "cache-node/profile/profile.h"
#include "common/base/escape.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/source/denial.h"

#define RETRY_CURRENT_NS (30 * NS_PER_S) /* an older retry explains nothing that happens now */
#define RETRY_GAP_NS     (10 * NS_PER_S) /* a longer time without retries ends a series */
#define OUTAGE_NS        (2 * NS_PER_S)  /* a series that lasts so long is reported */

struct last_retry {
	struct err err;
	uint32_t source;
	int64_t at_ns;            /* CLOCK_MONOTONIC; 0: none yet */
	_Atomic int64_t since_ns; /* the first retry of the series; 0: a request has succeeded since */
};

struct dataset_health {
	pthread_mutex_t lock;    /* guards the rest; a leaf, which is also taken under locks of the cache */
	_Atomic bool has_errors; /* spares successful reads the lock */
	struct read_errors *errors; /* owned; NULL until a read fails */
	struct last_retry read_retry, list_retry;
	char *queue_error;                /* owned; NULL: none */
	struct replaced_objects replaced; /* guarded by node_dataset.lock */
};

static struct dataset_health *health_of(const struct node_dataset *d)
{
	return d->parts[PART_HEALTH];
}

static bool is_current(const struct last_retry *retry)
{
	return retry->at_ns && clock_mono_ns() - retry->at_ns < RETRY_CURRENT_NS;
}

static bool is_outage(const struct last_retry *retry)
{
	int64_t since_ns = retry->since_ns;

	return since_ns && retry->at_ns - since_ns >= OUTAGE_NS &&
	       clock_mono_ns() - retry->at_ns < RETRY_GAP_NS;
}

static void note_retry(struct node_dataset *d, struct last_retry *retry, uint32_t source,
		       const struct err *err)
{
	(void)pthread_mutex_lock(&health_of(d)->lock);
	int64_t now_ns = clock_mono_ns();
	if (!retry->since_ns || now_ns - retry->at_ns >= RETRY_GAP_NS)
		retry->since_ns = now_ns;
	retry->err = *err;
	retry->source = source;
	retry->at_ns = now_ns;
	(void)pthread_mutex_unlock(&health_of(d)->lock);
}

static void on_read_retry(void *ctx, uint32_t source, const struct err *err)
{
	struct node_dataset *d = ctx;

	note_retry(d, &health_of(d)->read_retry, source, err);
	if (d->all->config.peers && (err->code == -ERR_UNREACHABLE || err->code == -ETIMEDOUT))
		reach_check_soon(d);
}

static void on_list_retry(void *ctx, uint32_t source, const struct err *err)
{
	struct node_dataset *d = ctx;

	note_retry(d, &health_of(d)->list_retry, source, err);
}

/* Ends both series of retries. */
static void on_recovered(void *ctx)
{
	struct dataset_health *h = health_of(ctx);

	if (h->read_retry.since_ns || h->list_retry.since_ns)
		h->read_retry.since_ns = h->list_retry.since_ns = 0;
}

bool dataset_health_is_unreachable(const struct node_dataset *d, int64_t since_ns)
{
	const struct last_retry *retry = &health_of(d)->list_retry;

	LOCK_GUARD(&health_of(d)->lock);
	return retry->at_ns >= since_ns && is_outage(retry) && retry->err.code == -ERR_UNREACHABLE;
}

struct replaced_objects dataset_health_take_replaced(struct node_dataset *d)
{
	const struct replaced_objects replaced = health_of(d)->replaced;

	health_of(d)->replaced.count = 0;
	return replaced;
}

void replaced_objects_done(struct replaced_objects *r)
{
	while (r->count)
		(void)mem_free(r->items[--r->count].key);
}

static void note_replaced(struct replaced_objects *r, uint32_t source, const char *key)
{
	for (size_t i = 0; i < r->count; i++)
		if (r->items[i].source == source && strcmp(r->items[i].key, key) == 0)
			return;
	if (r->count == LENGTH(r->items)) {
		(void)mem_free(r->items[0].key);
		memmove(r->items, r->items + 1, --r->count * sizeof *r->items);
	}
	r->items[r->count] = (struct replaced_object){source, mem_strdup(key)};
	r->count += r->items[r->count].key != NULL;
}

/* Returns the newest version. Only a source's own threads report -ESTALE, and they hold no lock then. */
static uint64_t request_repair(struct node_dataset *d, uint32_t source, const char *key)
{
	(void)pthread_mutex_lock(&d->lock);
	uint64_t version = d->head.version;
	note_replaced(&health_of(d)->replaced, source, key);
	dataset_notify(d, DATASET_OBJECT_CHANGED);
	(void)pthread_mutex_unlock(&d->lock);
	return version;
}

static bool is_writable(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return d->set->spec->write.enabled;
}

static void on_read_ended(void *ctx, uint32_t source, const char *key, int status, const struct err *err)
{
	struct node_dataset *d = ctx;
	struct dataset_health *h = health_of(d);
	char message[DATASET_ERROR_TEXT];

	if (!status)
		on_recovered(d);
	if (status == -ECANCELED || (!status && !atomic_load(&h->has_errors)))
		return;
	uint64_t version = status == -ESTALE ? request_repair(d, source, key) : 0;
	/* Its own uploads and deletes overtake reads all the time, and a reader then looks for the data's new place. */
	if (status == -ESTALE && is_writable(d))
		return;
	(void)pthread_mutex_lock(&h->lock);
	h->errors = h->errors ? h->errors : mem_calloc(1, sizeof *h->errors);
	if (!h->errors) {
		(void)pthread_mutex_unlock(&h->lock);
		return;
	}
	if (status) {
		const char *cause = err_words(err, status);
		if (status == -ETIMEDOUT && is_current(&h->read_retry) && h->read_retry.source == source) {
			(void)snprintf(message, sizeof message, "timed out; last error: %.480s",
				       h->read_retry.err.text);
			cause = message;
		}
		read_errors_add(h->errors, source, key, status, cause, clock_wall_ns())->version = version;
	} else {
		read_errors_recover(h->errors, source, key);
		read_errors_expire(h->errors, clock_wall_ns());
	}
	atomic_store(&h->has_errors, h->errors->count > 0);
	(void)pthread_mutex_unlock(&h->lock);
}

void dataset_health_new_credentials(struct node_dataset *d, size_t source)
{
	if (d->set->read[source])
		source_denial_forget(d->set->read[source]);
	(void)pthread_mutex_lock(&health_of(d)->lock);
	if (health_of(d)->errors)
		read_errors_supersede(health_of(d)->errors, (uint32_t)source);
	(void)pthread_mutex_unlock(&health_of(d)->lock);
}

static void on_request(void *ctx, UNUSED uint32_t source, enum source_request_kind kind, const char *key)
{
	profile_note_request(((struct node_dataset *)ctx)->name, key, kind);
}

struct source_observer dataset_health_observer(struct node_dataset *d, size_t source, bool for_listing)
{
	return (struct source_observer){.read_ended = for_listing ? NULL : on_read_ended,
					.retrying = for_listing ? on_list_retry : on_read_retry,
					.recovered = on_recovered,
					.requested = on_request,
					.ctx = d,
					.tag = (uint32_t)source};
}

void dataset_health_set_queue_error(struct node_dataset *d, const char *text)
{
	struct dataset_health *h = health_of(d);

	LOCK_GUARD(&h->lock);
	if (!*text) {
		h->queue_error = mem_free(h->queue_error);
	} else if (!h->queue_error) { /* later messages differ only in their request ids */
		h->queue_error = mem_strdup(text);
		log_write(LOG_WARN, "cannot receive change events", LOG_STR("dataset", d->name),
			  LOG_STR("error", text), NULL);
	}
}

void dataset_health_queue_error(const struct node_dataset *d, char ret[DATASET_ERROR_TEXT])
{
	struct dataset_health *h = health_of(d);

	LOCK_GUARD(&h->lock);
	(void)snprintf(ret, DATASET_ERROR_TEXT, "%s", h->queue_error ? h->queue_error : "");
}

static void on_queue_retry(void *dataset, UNUSED uint32_t tag, const struct err *err)
{
	dataset_health_set_queue_error(dataset, err->text);
}

struct source_observer dataset_health_queue_observer(struct node_dataset *d)
{
	return (struct source_observer){.retrying = on_queue_retry, .ctx = d};
}

struct read_errors dataset_health_read_errors(struct node_dataset *d)
{
	struct dataset_health *h = health_of(d);

	LOCK_GUARD(&h->lock);
	return h->errors ? *h->errors : (struct read_errors){0};
}

static void add_failing(Larder__V1__DatasetStatus *s, const struct read_error *e)
{
	if (!s->failing)
		s->failing = mem_calloc(READ_ERRORS_MAX, sizeof *s->failing);
	Larder__V1__ReadError *out = s->failing ? mem_alloc(sizeof *out) : NULL;
	if (!out)
		return;
	larder__v1__read_error__init(out);
	out->key = escape_printable(mem_strdup(e->key));
	out->message = escape_printable(mem_strdup(e->message));
	out->source = e->source;
	out->code = e->code;
	out->time_ns = e->first_ns;
	s->failing[s->n_failing++] = out;
}

static void add_read_error(const struct node_dataset *d, const struct read_error *e,
			   Larder__V1__DatasetStatus *s)
{
	bool stale = e->code == -ESTALE, pinned = d->set->spec->version != 0;
	const char *outcome;

	if (stale && !pinned && d->head.version > e->version) {
		outcome = " (it had changed in the store; a newer version is shown now)";
	} else if (stale && d->set->spec->sync.mode == SYNC_ON_DEMAND) { /* it has no versions */
		outcome = " (it had changed in the store)";
	} else if (e->recovered) {
		outcome = " (a later read succeeded)";
	} else if (e->superseded) {
		outcome = " (the credentials have changed since)";
	} else {
		add_failing(s, e);
		outcome = stale && pinned ? " (it changed in the store, and spec.version is pinned)" : "";
	}
	dataset_status_recount(s, mem_printf("reading %s failed%s: %s", e->key, outcome, e->message));
}

void dataset_health_report(struct node_dataset *d, int64_t sync_began_ns, Larder__V1__DatasetStatus *s)
{
	struct dataset_health *h = health_of(d);

	(void)pthread_mutex_lock(&h->lock);
	if (h->errors) {
		read_errors_expire(h->errors, clock_wall_ns());
		s->read_errors = h->errors->total;
		for (size_t i = 0; i < h->errors->count; i++)
			add_read_error(d, &h->errors->recent[i], s);
	}
	if (sync_began_ns && h->list_retry.at_ns > sync_began_ns && is_current(&h->list_retry)) {
		s->sync_retry = escape_printable(mem_strdup(h->list_retry.err.text));
		dataset_status_warn_of_outage(
			s, mem_printf("the listing is retrying: %s", h->list_retry.err.text));
	} else if (is_outage(&h->read_retry) || is_outage(&h->list_retry)) {
		const struct last_retry *retry = is_outage(&h->read_retry) ? &h->read_retry : &h->list_retry;
		dataset_status_warn_of_outage(
			s,
			mem_printf(
				"requests to the store are failing and being retried: %s; check the store, and the network to it",
				retry->err.text));
	}
	(void)pthread_mutex_unlock(&h->lock);
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event == DATASET_CREATED)
		(void)pthread_mutex_init(&health_of(d)->lock, NULL);
}

static void destroy(struct node_dataset *d)
{
	replaced_objects_done(&health_of(d)->replaced);
	(void)mem_free(health_of(d)->errors);
	(void)mem_free(health_of(d)->queue_error);
	(void)pthread_mutex_destroy(&health_of(d)->lock);
}

const struct dataset_part health_part = {
	.size = sizeof(struct dataset_health), .on_event = on_event, .destroy = destroy};
