/* Clients. Each is idle until its time has come, then has one operation, which is on its way or pauses before the next try. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "bench/load/load.h"
#include "bench/reader/latency.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/master/masters.h"

#define END_NS   (60 * NS_PER_S) /* for what is under way at the end, and for the last reads */
#define AGAIN_NS (20 * NS_PER_MS)

enum deed { IDLE, OPENS, WRITES, READS };

struct client {
	struct call call;
	struct crowd *crowd;
	uint32_t number, server;
	enum deed deed;
	struct wish wish;
	int64_t begin_ns; /* of the operation */
	int64_t due_ns;   /* of the next one or the next try; on its way: when it is given up */
	uint8_t *frame;
};

struct crowd {
	struct load *l;
	struct rng rng;
	struct channel **channels; /* by server, then connection */
	struct client *clients;
	FILE *history;
	uint32_t leader;
	uint64_t busy;           /* clients that are not idle */
	uint64_t begun, checked; /* operations; keys read at the end */
	int64_t begin_ns;
	bool ending, checking;
	int wrong; /* an answer that no server should give */
	struct latency writes, reads;
	uint64_t too_much, no_space, late, others; /* tries that failed */
};

static uint64_t keys_of(const struct load *l)
{
	return l->hot + l->cold;
}

static void send_try(struct client *c)
{
	struct crowd *w = c->crowd;
	const struct load *l = w->l;
	const struct dialect *d = l->dialect;
	uint8_t *out = c->frame + CALL_HEADER_BYTES;
	size_t len = c->deed == WRITES  ? d->write_request(&c->wish, out)
		     : c->deed == READS ? d->read_request(&c->wish, out)
					: 0;

	c->server = c->deed == READS && l->anywhere && !w->checking
			    ? (uint32_t)rng_below(&w->rng, l->server_count)
			    : w->leader;
	c->due_ns = clock_mono_ns() + (int64_t)l->try_ms * NS_PER_MS;
	channel_call(w->channels[c->server * l->connections + c->number % l->connections], &c->call,
		     c->deed == WRITES  ? d->write
		     : c->deed == READS ? d->read
					: d->open,
		     c->frame, len);
}

static enum deed choose(struct client *c)
{
	struct crowd *w = c->crowd;
	const struct load *l = w->l;

	c->wish.value = 0;
	if (w->checking && w->checked < keys_of(l)) {
		c->wish.key = w->checked++;
		return READS;
	}
	if (w->ending || (l->count && w->begun == l->count))
		return IDLE;
	if (l->dialect->open && !c->wish.session && l->reads < 100)
		return OPENS;
	c->wish.key = l->in_order                       ? w->begun % l->cold
		      : l->hot && rng_below(&w->rng, 2) ? rng_below(&w->rng, l->hot)
							: l->hot + rng_below(&w->rng, l->cold);
	w->begun++;
	if (rng_below(&w->rng, 100) < l->reads)
		return READS;
	c->wish.value = w->begun;
	c->wish.number++;
	return WRITES;
}

static void begin(struct client *c)
{
	c->deed = choose(c);
	if (c->deed == IDLE)
		return;
	c->crowd->busy++;
	c->begin_ns = clock_mono_ns();
	send_try(c);
}

/* @end_ns -1: it was never answered. */
static void note(const struct client *c, int64_t end_ns)
{
	if (c->crowd->history)
		(void)fprintf(c->crowd->history, "%u %" PRIu64 " %c %" PRIu64 " %" PRId64 " %" PRId64 "\n",
			      c->number, c->wish.key, c->deed == WRITES ? 'w' : 'r', c->wish.value,
			      c->begin_ns, end_ns);
}

static void rest(struct client *c, int64_t until_ns)
{
	c->deed = IDLE;
	c->due_ns = until_ns;
	c->crowd->busy--;
}

static void succeed(struct client *c)
{
	struct crowd *w = c->crowd;
	int64_t now = clock_mono_ns();
	uint64_t pause_ns = w->l->rate && !w->checking ? w->l->clients * NS_PER_S / w->l->rate : 0;

	if (c->deed != OPENS) {
		note(c, now);
		latency_add(c->deed == WRITES ? &w->writes : &w->reads, (uint64_t)(now - c->begin_ns), 1);
	}
	rest(c, c->begin_ns + (int64_t)rng_below(&w->rng, 2 * pause_ns + 1));
	if (c->due_ns <= now)
		begin(c);
}

static void count_failure(struct crowd *w, int status)
{
	if (status == -EAGAIN)
		w->too_much++;
	else if (status == -ENOSPC)
		w->no_space++;
	else if (status == -ETIMEDOUT)
		w->late++;
	else if (masters_are_worth_a_try(status))
		w->others++;
	else
		w->wrong = status;
}

static void on_ended(struct call *call, int status)
{
	struct client *c = CONTAINER_OF(call, struct client, call);
	struct crowd *w = c->crowd;

	if (!status || (status == -ENOENT && c->deed == READS)) {
		succeed(c);
		return;
	}
	count_failure(w, status);
	if (c->server == w->leader && status != -EAGAIN && status != -ENOSPC)
		w->leader = (w->leader + 1) % w->l->server_count;
	c->due_ns = clock_mono_ns() + (status == -EAGAIN && w->l->clients > 1000 ? PAUSE_MAX_NS : AGAIN_NS);
	if (c->deed == READS && !w->checking)
		rest(c, c->due_ns);
}

static void on_message(struct call *call, const uint8_t *bytes, size_t len)
{
	struct client *c = CONTAINER_OF(call, struct client, call);

	if (c->deed == OPENS)
		c->wish.session = dialect_session_of(bytes, len);
	else if (c->deed == READS)
		c->wish.value = c->crowd->l->dialect->value_of(bytes, len);
}

static void sweep(struct crowd *w, int64_t now)
{
	for (struct client *c = w->clients; c < w->clients + w->l->clients; c++) {
		if (c->due_ns > now)
			continue;
		if (c->call.channel) {
			call_cancel(&c->call);
			on_ended(&c->call, -ETIMEDOUT);
		} else if (c->deed == IDLE) {
			begin(c);
		} else {
			send_try(c);
		}
	}
	if (w->history)
		(void)fflush(w->history); /* others read along; fclose() tells what failed */
}

static bool is_over(const struct crowd *w, int64_t now)
{
	const struct load *l = w->l;

	if (w->checking)
		return w->checked == keys_of(l) && !w->busy;
	if (w->ending)
		return !w->busy;
	return *l->ends || (l->count && w->begun == l->count) ||
	       (l->ms && now - w->begin_ns >= (int64_t)l->ms * NS_PER_MS);
}

/* Until this part is over. 0; -ETIMEDOUT: it was not at @until_ns. */
static int work(struct crowd *w, int64_t until_ns)
{
	int64_t now = clock_mono_ns(), sweep_ns = now;
	int r = 0;

	for (; !r && !w->wrong && !is_over(w, now); now = clock_mono_ns()) {
		if (now >= sweep_ns) {
			sweep(w, now);
			sweep_ns = now + SWEEP_NS;
		}
		r = now < until_ns ? wires_turn(&w->l->wires, clock_boot_ns() + sweep_ns - now) : -ETIMEDOUT;
	}
	return r ? r : w->wrong;
}

static void print_latency(const char *name, const struct latency *l)
{
	(void)printf("\"%s\": %" PRIu64 ", \"%s_p50_ns\": %" PRIu64 ", \"%s_p99_ns\": %" PRIu64 ", ", name,
		     l->total, name, latency_at(l, 0.5), name, latency_at(l, 0.99));
}

static void print(const struct crowd *w)
{
	(void)fputc('{', stdout);
	print_latency("writes", &w->writes);
	print_latency("reads", &w->reads);
	(void)printf("\"too_much\": %" PRIu64 ", \"no_space\": %" PRIu64 ", \"late\": %" PRIu64
		     ", \"others\": %" PRIu64 ", \"seconds\": %.6f, \"cpu_seconds\": %.6f}\n",
		     w->too_much, w->no_space, w->late, w->others,
		     (double)(clock_mono_ns() - w->begin_ns) / 1e9, (double)clock_cpu_ns() / 1e9);
}

static int run(struct crowd *w)
{
	w->begin_ns = clock_mono_ns();
	int r = work(w, INT64_MAX);
	int64_t until_ns = clock_mono_ns() + END_NS;

	w->ending = true;
	if (!r)
		r = work(w, until_ns);
	if (!r)
		print(w);
	w->checking = true;
	if (!r && w->history)
		r = work(w, until_ns);
	for (const struct client *c = w->clients; c < w->clients + w->l->clients; c++)
		if (c->deed == WRITES)
			note(c, -1);
	return r;
}

static int gather(struct crowd *w)
{
	struct load *l = w->l;

	w->channels = mem_calloc(l->server_count * l->connections, sizeof(struct channel *));
	w->clients = mem_calloc(l->clients, sizeof *w->clients);
	if (!w->channels || !w->clients)
		return -ENOMEM;
	for (uint64_t i = 0; i < l->server_count * l->connections; i++)
		if (!(w->channels[i] = channel_new(&l->wires, l->servers[i / l->connections], NULL)))
			return -ENOMEM;
	for (uint32_t i = 0; i < l->clients; i++) {
		w->clients[i] =
			(struct client){.call = {.message = on_message, .ended = on_ended},
					.crowd = w,
					.number = i,
					.wish = {.space = l->space, .bytes = (uint32_t)l->bytes},
					.frame = mem_alloc(CALL_HEADER_BYTES + REQUEST_BESIDES + l->bytes)};
		if (!w->clients[i].frame)
			return -ENOMEM;
	}
	w->history = l->history ? fopen(l->history, "we") : NULL;
	return l->history && !w->history ? -errno : 0;
}

int clients_run(struct load *l, struct err *err)
{
	struct crowd w = {.l = l, .rng = rng_seeded(l->seed)};
	int r = gather(&w);

	if (!r)
		r = run(&w);
	if (w.history && fclose(w.history) != 0 && !r)
		r = -errno;
	for (uint64_t i = 0; w.channels && i < l->server_count * l->connections; i++)
		(void)channel_free(w.channels[i]);
	for (uint64_t i = 0; w.clients && i < l->clients; i++)
		(void)mem_free(w.clients[i].frame);
	(void)mem_free(w.channels);
	(void)mem_free(w.clients);
	return r ? err_set(err, r, "%s: %s", w.wrong ? "a server answers" : "the clients", err_text(r)) : 0;
}
