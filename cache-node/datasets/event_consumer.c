/*
 * The thread that reads a dataset's queue. It deletes a message only after a version has what the message is about, and never
 * deletes one that is no change event of its bucket.
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/source/events/queue.h"

#define CHECK_NS     (5 * NS_PER_S) /* whether this node should read the queue */
#define POLL_NS      NS_PER_S       /* at least, between receives that find nothing */
#define RETRY_NS     (5 * NS_PER_S)
#define GATHER_NS    NS_PER_S /* of receiving a backlog, before it is applied */
#define MESSAGES_MAX 5000u
#define BYTES_MAX    ((size_t)8 << 20)

struct event_consumer {
	struct node_dataset *dataset;
	const struct source_set *set; /* lives as long as the dataset */
	struct queue queue;
	atomic_bool cancel;
	pthread_t thread;
};

static void set_error(struct node_dataset *d, const char *text)
{
	if (*text && !d->events.queue_error[0])
		log_write(LOG_WARN, "cannot receive change events", LOG_STR("dataset", d->name),
			  LOG_STR("error", text), NULL);
	if (!*text || !d->events.queue_error[0]) /* later ones differ only in their request ids */
		(void)snprintf(d->events.queue_error, sizeof d->events.queue_error, "%s", text);
}

static void on_retry(void *dataset, UNUSED uint32_t tag, const struct err *err)
{
	struct node_dataset *d = dataset;

	if (pthread_mutex_trylock(&d->lock) != 0) /* the next retry tells */
		return;
	set_error(d, err->text);
	(void)pthread_mutex_unlock(&d->lock);
}

struct source_observer event_consumer_observer(struct node_dataset *d)
{
	return (struct source_observer){.retrying = on_retry, .ctx = d};
}

static int receive(struct event_consumer *c, struct queue_messages *messages, struct event_batch *batch,
		   struct err *err)
{
	int64_t until_ns = 0;
	size_t bytes = 0;
	int r;

	do {
		size_t first = messages->count;
		r = queue_receive(&c->queue, messages, err);
		for (size_t i = first; r >= 0 && i < messages->count; i++) {
			struct queue_message *m = &messages->items[i];
			bytes += strlen(m->text);
			m->is_kept = event_batch_add(batch, c->set->spec, m->text, strlen(m->text)) != 0;
			m->text = mem_free(m->text);
		}
		until_ns = until_ns ? until_ns : clock_mono_ns() + GATHER_NS;
	} while (r > 0 && messages->count < MESSAGES_MAX && bytes < BYTES_MAX && clock_mono_ns() < until_ns);
	return MIN(r, 0);
}

/* False if the thread is to end. */
static bool apply(struct event_consumer *c, struct event_batch *batch)
{
	struct node_dataset *d = c->dataset;

	LOCK_GUARD(&d->lock);
	events_add(d, batch);
	for (uint64_t own = d->events.added; !c->cancel && d->events.applied < own;)
		node_dataset_wait_until(d, clock_mono_ns() + POLL_NS);
	return !c->cancel;
}

static void consume_once(struct event_consumer *c)
{
	struct node_dataset *d = c->dataset;
	struct queue_messages messages = {0};
	struct event_batch batch = {0};
	struct err err = {0};
	int64_t began_ns = clock_mono_ns();

	int r = receive(c, &messages, &batch, &err);
	if (apply(c, &batch) && !r)
		r = queue_delete(&c->queue, &messages, &err);
	queue_messages_done(&messages);
	LOCK_GUARD(&d->lock);
	if (!c->cancel)
		set_error(d, r ? err_words(&err, r) : "");
	int64_t next_ns = r                                ? clock_mono_ns() + RETRY_NS
			  : batch.messages > batch.refused ? 0
							   : began_ns + POLL_NS;
	/* Messages wait better in the queue than beside a long listing. */
	while (!c->cancel && (clock_mono_ns() < next_ns || d->sync_began_ns))
		node_dataset_wait_until(d, MAX(next_ns, clock_mono_ns() + POLL_NS / 10));
}

static void *run_consumer(void *consumer)
{
	struct event_consumer *c = consumer;

	(void)pthread_setname_np(pthread_self(), "events");
	while (!c->cancel)
		consume_once(c);
	return NULL;
}

static void start(struct node_dataset *d)
{
	const struct dataset *spec = d->set->spec;
	struct event_consumer *c = mem_alloc(sizeof *c);

	if (!c)
		return;
	*c = (struct event_consumer){
		.dataset = d,
		.set = d->set,
		.queue = {d->set->queue, spec->sources->kind, spec->sync.queue, &c->cancel}};
	d->events.queue_error[0] = '\0';
	d->events.consumer = pthread_create(&c->thread, NULL, run_consumer, c) == 0 ? c : mem_free(c);
}

void event_consumer_stop(struct node_dataset *d)
{
	struct event_consumer *c = TAKE(d->events.consumer);

	if (!c)
		return;
	c->cancel = true;
	(void)pthread_cond_broadcast(&d->changed);
	(void)pthread_mutex_unlock(&d->lock);
	(void)pthread_join(c->thread, NULL);
	(void)pthread_mutex_lock(&d->lock);
	(void)mem_free(c);
}

void event_consumer_check(struct node_dataset *d)
{
	(void)pthread_mutex_unlock(&d->lock);
	bool is_builder = node_dataset_is_builder(d);
	(void)pthread_mutex_lock(&d->lock);
	if (d->events.consumer && (!is_builder || d->events.consumer->set != d->set))
		event_consumer_stop(d);
	if (is_builder && d->set->queue && !d->events.consumer)
		start(d);
	d->events.check_ns = d->set->queue || d->events.consumer ? clock_mono_ns() + CHECK_NS : 0;
}
