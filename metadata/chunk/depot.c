#include "metadata/chunk/depot.h"

#include <errno.h>
#include <pthread.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "metadata/chunk/folder.h"
#include "metadata/node/transport.h"

#define CHUNKS_MAX (1u << 20)
#define SCRUB_NS   (24 * 3600 * NS_PER_S)
#define IDLE_NS    (250 * NS_PER_MS) /* then a guest gives way to another, if there is no room for both */
#define LOG_NS     NS_PER_S          /* between two lines */

struct guest {
	struct depot *depot;
	struct link *link; /* NULL: this place is free */
	uint64_t id;       /* never given again; modulo the number of places, its place */
	int64_t active_ns;
};

/* Lines of one kind in the log. */
struct complaints {
	int64_t logged_ns;
	uint32_t unlogged;
};

struct depot {
	struct depot_config c;
	int fd;
	struct shelf shelf;
	struct keeper *keeper;
	struct loop_timer tick;
	struct node_request read; /* that shows when the state has caught up */
	bool reads, has_caught_up;
	struct guest guests[KEEPER_GUESTS_MAX];
	uint64_t guest_count;                            /* of all there were */
	struct complaints of_guests, of_damage, of_lack; /* so that none drowns another */

	pthread_t thread;
	bool has_thread;
	struct loop_task ran;
	pthread_mutex_t lock; /* of the following */
	pthread_cond_t wake;
	struct list to_run, have_run;
	bool ends;
};

static int64_t now_ns(const struct depot *d)
{
	return loop_now_ns(d->c.loop);
}

static void warn(const struct depot *d, struct complaints *c, const char *event, const char *who,
		 const char *why)
{
	if (c->logged_ns && now_ns(d) - c->logged_ns < LOG_NS) {
		c->unlogged++;
		return;
	}
	log_write(LOG_WARN, event, LOG_STR("why", why), LOG_INT("more", c->unlogged),
		  who ? LOG_STR("guest", who) : NULL, NULL);
	c->logged_ns = now_ns(d);
	c->unlogged = 0;
}

/* ---- the disk ---- */

static void *disk_main(void *arg)
{
	struct depot *d = arg;

	(void)pthread_mutex_lock(&d->lock);
	while (!d->ends) {
		if (list_empty(&d->to_run)) {
			(void)pthread_cond_wait(&d->wake, &d->lock);
			continue;
		}
		struct keeper_job *j = LIST_ENTRY(d->to_run.next, struct keeper_job, queue);
		list_remove(&j->queue);
		(void)pthread_mutex_unlock(&d->lock);
		shelf_run(&d->shelf, &j->shelf);
		(void)pthread_mutex_lock(&d->lock);
		list_push_back(&d->have_run, &j->queue);
		loop_post(d->c.loop, &d->ran);
	}
	(void)pthread_mutex_unlock(&d->lock);
	return NULL;
}

static void op_run(void *owner, struct keeper_job *j)
{
	struct depot *d = owner;

	(void)pthread_mutex_lock(&d->lock);
	list_push_back(&d->to_run, &j->queue);
	(void)pthread_cond_signal(&d->wake);
	(void)pthread_mutex_unlock(&d->lock);
}

static void on_ran(struct loop_task *t)
{
	struct depot *d = CONTAINER_OF(t, struct depot, ran);
	struct list jobs;

	list_init(&jobs);
	(void)pthread_mutex_lock(&d->lock);
	list_splice(&jobs, &d->have_run);
	(void)pthread_mutex_unlock(&d->lock);
	list_for_each_safe (at, next, &jobs)
		keeper_done(d->keeper, LIST_ENTRY(at, struct keeper_job, queue), now_ns(d));
}

/* ---- connections ---- */

static int hear(struct depot *d, struct keeper_party from, const char *node, const struct frame *f,
		struct err *err)
{
	struct chunk_message m;

	if (chunk_wire_decode(f, &m) != 0)
		return err_set(err, -EBADMSG, "it sends what is no message about chunks, of type %u",
			       f->type);
	return keeper_hear(d->keeper, from, node, &m, now_ns(d), err);
}

static int on_member_frame(void *owner, uint64_t peer, const struct frame *f, struct err *err)
{
	return hear(owner, (struct keeper_party){.id = peer}, NULL, f, err);
}

static int on_guest_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct guest *g = link_owner(l);
	const struct tls_name *who = link_peer(l);

	g->active_ns = now_ns(g->depot);
	return hear(g->depot, (struct keeper_party){g->id, true}, who->role == TLS_NODE ? who->name : NULL, f,
		    err);
}

static void guest_leave(struct guest *g)
{
	keeper_guest_left(g->depot->keeper, g->id);
	g->link = link_free(g->link);
}

/* Guests come and go, and fall silent when they need nothing. */
static void on_guest_closed(struct link *l, int why, const struct err *err)
{
	struct guest *g = link_owner(l);

	if (why == -EBADMSG || why == -EPROTO || why == -EMSGSIZE)
		warn(g->depot, &g->depot->of_guests, "a guest of the chunk store was sent away",
		     link_peer(l)->name, err->text);
	guest_leave(g);
}

static const struct link_ops guest_ops = {.frame = on_guest_frame, .closed = on_guest_closed};

static int op_send(void *owner, struct keeper_party to, const struct chunk_message *m)
{
	struct depot *d = owner;
	struct guest *g = &d->guests[to.id % KEEPER_GUESTS_MAX];
	struct err err = {0};

	if (!to.is_guest) {
		struct link *l = transport_link(node_transport(d->c.node), to.id);
		return l ? chunk_wire_send(l, m) : -ENOTCONN;
	}
	if (!g->link || g->id != to.id)
		return -ENOTCONN;
	g->active_ns = now_ns(d);
	int r = chunk_wire_send(g->link, m);
	if (r)
		link_end(g->link, err_set(&err, -EPROTO, "it asks for more than it takes"), &err);
	return r;
}

/* A free place, or that of who was idle longest. */
static struct guest *best_place(struct depot *d)
{
	struct guest *best = d->guests;

	for (struct guest *g = d->guests; g < d->guests + KEEPER_GUESTS_MAX && best->link; g++)
		if (!g->link || g->active_ns < best->active_ns)
			best = g;
	return best;
}

static int on_guest(void *owner, struct link *l, struct err *err)
{
	struct depot *d = owner;
	struct guest *g = best_place(d);

	if (g->link && now_ns(d) - g->active_ns < IDLE_NS)
		return err_set(err, -EBUSY, "%u others get or put chunks now", KEEPER_GUESTS_MAX);
	if (g->link)
		guest_leave(g);
	*g = (struct guest){d, l, ++d->guest_count * KEEPER_GUESTS_MAX + (uint64_t)(g - d->guests),
			    now_ns(d)};
	link_hand_over(l, &guest_ops, g);
	link_narrow(l, &chunk_link_limits);
	link_open(l);
	(void)op_send(d, (struct keeper_party){g->id, true}, &(struct chunk_message){.kind = CHUNK_WELCOME});
	return 0;
}

/* ---- the member ---- */

static struct state *op_state(void *owner)
{
	return node_state(((const struct depot *)owner)->c.node);
}

static void op_group(void *owner, struct keeper_group *ret)
{
	const struct node_status is = node_status(((const struct depot *)owner)->c.node);

	*ret = (struct keeper_group){is.raft, is.members};
}

static void op_trouble(void *owner, const struct err *err)
{
	struct depot *d = owner;

	warn(d, err->code == -ERR_CORRUPT ? &d->of_damage : &d->of_lack, "trouble with a chunk", NULL,
	     err->text);
}

static const struct keeper_ops keeper_ops = {op_send, op_run, op_state, op_group, op_trouble};

static void on_read(struct node_request *r, int status, const struct machine_answer *none)
{
	struct depot *d = CONTAINER_OF(r, struct depot, read);

	(void)none;
	d->reads = false;
	d->has_caught_up = status == 0;
	if (d->has_caught_up)
		keeper_caught_up(d->keeper);
}

static void on_tick(struct loop_timer *t)
{
	struct depot *d = CONTAINER_OF(t, struct depot, tick);
	struct err err = {0};
	int r = keeper_tick(d->keeper, now_ns(d));

	if (r) {
		d->c.failed(d->c.owner, err_set(&err, r, "the chunk store: %s", err_text(r)), &err);
		return;
	}
	loop_timer_set(d->c.loop, t, now_ns(d) + KEEPER_TICK_NS);
	if (d->has_caught_up || d->reads)
		return;
	d->reads = true;
	d->read.done = on_read;
	node_read(d->c.node, &d->read);
}

/* ---- life ---- */

int depot_new(const struct depot_config *c, struct depot **ret, struct err *err)
{
	CLEANUP(depot_free) struct depot *d = mem_calloc(1, sizeof *d);

	if (!d)
		return err_set(err, -ENOMEM, "out of memory");
	d->c = *c;
	(void)pthread_mutex_init(&d->lock, NULL);
	(void)pthread_cond_init(&d->wake, NULL);
	list_init(&d->to_run);
	list_init(&d->have_run);
	loop_timer_init(&d->tick, on_tick);
	loop_task_init(&d->ran, on_ran);
	d->shelf = (struct shelf){&chunk_folder_ops, &d->fd};
	d->fd = chunk_folder_open(c->dir_fd, err);
	if (d->fd < 0)
		return d->fd;
	const struct keeper_config k = {.ops = &keeper_ops,
					.owner = d,
					.id = node_status(c->node).raft.id,
					.piece_bytes = CHUNK_PIECE_MAX,
					.chunks_max = CHUNKS_MAX,
					.scrub_ns = SCRUB_NS,
					.seed = c->seed};
	int r = keeper_new(&k, &d->shelf, now_ns(d), &d->keeper);
	if (!r)
		r = -pthread_create(&d->thread, NULL, disk_main, d);
	if (r)
		return err_set(err, r, "the folder chunks: %s", err_text(r));
	d->has_thread = true;
	transport_serve_chunks(node_transport(c->node),
			       &(struct transport_chunks){on_member_frame, on_guest, d});
	loop_timer_set(c->loop, &d->tick, now_ns(d) + KEEPER_TICK_NS);
	*ret = TAKE(d);
	return 0;
}

struct depot *depot_free(struct depot *d)
{
	if (!d)
		return NULL;
	transport_serve_chunks(node_transport(d->c.node), NULL);
	for (uint32_t i = 0; i < KEEPER_GUESTS_MAX; i++)
		(void)link_free(d->guests[i].link);
	(void)pthread_mutex_lock(&d->lock);
	d->ends = true;
	(void)pthread_cond_signal(&d->wake);
	(void)pthread_mutex_unlock(&d->lock);
	if (d->has_thread)
		(void)pthread_join(d->thread, NULL);
	if (d->reads)
		node_forget(d->c.node, &d->read);
	loop_unpost(d->c.loop, &d->ran);
	loop_timer_set(d->c.loop, &d->tick, LOOP_NEVER);
	(void)keeper_free(d->keeper);
	(void)fd_close(d->fd);
	(void)pthread_cond_destroy(&d->wake);
	(void)pthread_mutex_destroy(&d->lock);
	return mem_free(d);
}

struct keeper *depot_keeper(const struct depot *d)
{
	return d->keeper;
}
