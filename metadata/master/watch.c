/*
 * Watchers. Each knows the state as of some moment and is told the difference to the newest one, so that no list of changes is
 * kept, a slow watcher misses steps but no outcome, and one who comes back (to any master) goes on from where it was.
 *
 * A watcher is in one of the feed's lists: current, behind, or sending, when gRPC has a message of it.
 */
#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "metadata/master/internal.h"
#include "metadata/state/fields.h"

#define WATCHERS_MAX  16384u
#define MOMENT_NS     (10 * NS_PER_MS) /* between two moments: changes that come together are told together */
#define UNWATCHED_NS  NS_PER_S         /* the same at most, while nobody watches */
#define KEPT_NS       (5 * NS_PER_S)   /* between two that are kept */
#define TOLD_A_TURN   64u              /* watchers, so that a member's own work is never far */
#define MESSAGE_BYTES (256u << 10)     /* of specs; then the message ends */
#define TAG_BYTES     100u             /* about, in a message */
#define LOOKS_MAX     4096u            /* records looked at for one message */
#define SIGN_NS       (10 * NS_PER_S)  /* without a word; then a watcher is shown that somebody is here */

struct watcher {
	struct list node;
	struct list sent; /* in the service's mail of those whose message was taken */
	struct service *service;
	struct rpc_call *call;
	const Larder__V1__WatchRequest *wants; /* lives as long as the call */
	struct moment *knows;                  /* NULL: nothing */
	struct moment *next;                   /* that it is being told; NULL: nothing is under way */
	struct key after;                      /* how far */
	bool begins;                           /* the next message is the first of .next */
	bool gone;
	int64_t told_ns;
};

/* ---- moments ---- */

static struct moment *moment_ref(struct moment *m)
{
	if (m)
		m->refs++;
	return m;
}

static struct moment *moment_drop(struct moment *m)
{
	if (m && --m->refs == 0) {
		(void)state_view_free(m->view);
		(void)mem_free(m);
	}
	return NULL;
}

static struct moment *moment_of(struct service *s)
{
	struct moment *m = mem_calloc(1, sizeof *m);

	if (!m || state_view_new(node_state(s->c.node), &m->view) != 0) {
		(void)mem_free(m);
		return NULL;
	}
	m->refs = 1;
	m->since = m->index = state_view_status(m->view).index;
	return m;
}

/* ---- what is news ---- */

/* A lease that is taken and renewed moves no head, and ends no version. */
static bool is_news(const struct record *was, const struct record *is)
{
	const struct record *r = is ? is : was;

	switch (r->kind) {
	case RECORD_HEAD:
		return was && is &&
		       (was->head.version != is->head.version || was->head.kept != is->head.kept);
	case RECORD_TAG: /* a renewal is no news */
		return !was || !is || !was->tag.end_ns != !is->tag.end_ns;
	case RECORD_DATASET:
	case RECORD_NOTE:
	case RECORD_MEMBER:
	case RECORD_JOB:
	case RECORD_QUOTAS:
	case RECORD_QUOTA:
	case RECORD_OWNER:
		return true;
	default:
		return false;
	}
}

static bool note_news(void *arg, const struct record *was, const struct record *is)
{
	bool *news = arg;

	*news = is_news(was, is);
	return !*news;
}

static bool has_news(const struct moment *from, const struct moment *to)
{
	struct key after = {.len = 0};
	bool news = false;

	return !query_diff(from->view, to->view, &after, note_news, &news) && news;
}

/* ---- a message ---- */

struct draft_changes {
	const struct watcher *w;
	Larder__V1__Changes *m; /* wholly on the heap */
	uint32_t looks;
	size_t bytes;
	bool failed;
};

static void note_dataset(struct draft_changes *d, struct slice name)
{
	struct record r = {.kind = RECORD_DATASET, .name = name};

	if (!query_get(d->w->next->view, &r))
		return; /* another record told that it went */
	if (d->m->n_datasets && slice_equal(slice_of(d->m->datasets[d->m->n_datasets - 1]->name), name))
		return;
	Larder__V1__KeptDataset *m = tell_dataset(d->w->next->view, &r);
	d->failed = !tell_add(&d->m->datasets, &d->m->n_datasets, m);
	if (d->failed && m)
		larder__v1__kept_dataset__free_unpacked(m, NULL);
	d->bytes += d->failed ? 0 : r.dataset.spec.len + m->n_tags * TAG_BYTES;
}

static void note_name(struct draft_changes *d, char ***list, size_t *count, struct slice name)
{
	char *text = tell_text(name);

	d->failed = !tell_add(list, count, text);
	if (d->failed)
		(void)mem_free(text);
}

static void note_node(struct draft_changes *d, const struct record *r)
{
	Larder__V1__ClusterNode *m = tell_node(d->w->service, r);

	d->failed = !tell_add(&d->m->nodes, &d->m->n_nodes, m);
	if (d->failed && m)
		larder__v1__cluster_node__free_unpacked(m, NULL);
	d->bytes += r->member.info.len;
}

static void note_job(struct draft_changes *d, const struct record *r)
{
	Larder__V1__ClusterJob *m = tell_job(d->w->service, r);

	d->failed = !tell_add(&d->m->jobs, &d->m->n_jobs, m);
	if (d->failed && m)
		larder__v1__cluster_job__free_unpacked(m, NULL);
	d->bytes += r->job.spec.len + r->job.report.len;
}

static void note_job_gone(struct draft_changes *d, uint64_t job)
{
	uint64_t *more = mem_resize(d->m->jobs_gone, d->m->n_jobs_gone + 1, sizeof *more);

	d->failed = !more;
	if (!more)
		return;
	d->m->jobs_gone = more;
	more[d->m->n_jobs_gone++] = job;
}

static void note_change(struct draft_changes *d, const struct record *was, const struct record *is)
{
	const Larder__V1__WatchRequest *wants = d->w->wants;
	const struct record *r = is ? is : was;

	if (r->kind == RECORD_DATASET && wants->datasets && !is)
		note_name(d, &d->m->datasets_gone, &d->m->n_datasets_gone, r->name);
	else if ((r->kind == RECORD_DATASET || r->kind == RECORD_HEAD || r->kind == RECORD_NOTE ||
		  (r->kind == RECORD_TAG && d->w->knows)) &&
		 wants->datasets)
		note_dataset(d, r->name);
	else if (r->kind == RECORD_MEMBER && wants->nodes && is)
		note_node(d, r);
	else if (r->kind == RECORD_MEMBER && wants->nodes)
		note_name(d, &d->m->nodes_gone, &d->m->n_nodes_gone, r->name);
	else if (r->kind == RECORD_JOB && wants->jobs && is)
		note_job(d, r);
	else if (r->kind == RECORD_JOB && wants->jobs)
		note_job_gone(d, r->number);
	else if ((r->kind == RECORD_QUOTAS || r->kind == RECORD_QUOTA || r->kind == RECORD_OWNER) &&
		 wants->quotas && !d->m->quotas) {
		d->m->quotas = tell_quotas(d->w->next->view);
		d->failed = !d->m->quotas;
	}
}

static bool on_change(void *arg, const struct record *was, const struct record *is)
{
	struct draft_changes *d = arg;

	if (is_news(was, is))
		note_change(d, was, is);
	return !d->failed && ++d->looks < LOOKS_MAX && d->bytes < MESSAGE_BYTES;
}

/* ---- telling ---- */

static void watcher_forget(struct watcher *w)
{
	w->knows = moment_drop(w->knows);
	w->next = moment_drop(w->next);
}

static void watcher_end(struct watcher *w, int status, const struct err *err)
{
	list_remove(&w->node);
	watcher_forget(w);
	w->service->feed.count--;
	rpc_finish(w->call, status, err);
	(void)mem_free(w);
}

/* On a thread of gRPC. Once the feed has ended nobody reads the mail, and the call ends here. */
static void on_sent(void *arg, bool ok)
{
	struct watcher *w = arg;
	struct service *s = w->service;
	struct err err = {0};

	(void)pthread_mutex_lock(&s->lock);
	bool ended = s->feed_ended;
	w->gone = !ok;
	if (!ended) {
		list_push_back(&s->sent, &w->sent);
		loop_post(s->c.loop, &s->mail_task);
	}
	(void)pthread_mutex_unlock(&s->lock);
	if (!ended)
		return;
	int r = err_set(&err, -ERR_NOT_LEADER, "this master is shutting down; watch another");
	rpc_finish(w->call, r, &err);
	(void)mem_free(w);
}

static void learn(struct watcher *w)
{
	(void)moment_drop(w->knows);
	w->knows = TAKE(w->next);
}

/* Gives @m to gRPC; @complete: then @w knows all of .next. */
static void send_changes(struct watcher *w, Larder__V1__Changes *m, bool complete)
{
	struct service *s = w->service;
	struct err err = {0};

	m->cluster = node_status(s->c.node).cluster;
	m->revision = complete ? w->next->index : 0;
	m->everything = w->begins && !w->knows;
	w->begins = false;
	if (complete)
		learn(w);
	w->told_ns = loop_now_ns(s->c.loop);
	list_remove(&w->node);
	list_push_back(&s->feed.sending, &w->node);
	int r = rpc_send_start(w->call, &m->base, on_sent, w);
	if (r)
		watcher_end(w, r, &err);
}

static void settle(struct watcher *w)
{
	struct feed *f = &w->service->feed;

	list_remove(&w->node);
	list_push_back(w->knows == f->now && !w->next ? &f->current : &f->behind, &w->node);
}

static bool is_empty(const Larder__V1__Changes *m)
{
	return !m->n_datasets && !m->n_datasets_gone && !m->n_nodes && !m->n_nodes_gone && !m->n_jobs &&
	       !m->n_jobs_gone && !m->quotas;
}

/* Whether @m must be sent: it says something, or is the first of everything, or the end of what began before. */
static bool is_due(const struct watcher *w, const Larder__V1__Changes *m, bool complete)
{
	return !is_empty(m) || (w->begins ? !w->knows : complete);
}

/* Tells the next piece of what @w does not know. */
static void tell(struct watcher *w)
{
	struct draft_changes d = {.w = w, .m = mem_alloc(sizeof *d.m)};

	if (!d.m) {
		watcher_end(w, -ENOMEM, NULL);
		return;
	}
	larder__v1__changes__init(d.m);
	if (!w->next) {
		w->next = moment_ref(w->service->feed.now);
		w->after.len = 0;
		w->begins = true;
	}
	bool complete = query_diff(w->knows ? w->knows->view : NULL, w->next->view, &w->after, on_change, &d);
	if (d.failed) {
		watcher_end(w, -ENOMEM, NULL);
	} else if (is_due(w, d.m, complete)) {
		send_changes(w, d.m, complete);
	} else {
		if (complete)
			learn(w);
		settle(w);
	}
	larder__v1__changes__free_unpacked(d.m, NULL);
}

void feed_sent(struct service *s, struct list *sent)
{
	struct watcher *w = LIST_ENTRY(sent, struct watcher, sent);

	(void)s;
	if (w->gone)
		watcher_end(w, -ECANCELED, NULL);
	else
		settle(w);
}

/* ---- the feed ---- */

void feed_init(struct feed *f)
{
	list_init(&f->current);
	list_init(&f->behind);
	list_init(&f->sending);
}

static void keep(struct service *s, struct moment *m)
{
	struct feed *f = &s->feed;

	if (f->kept_count && loop_now_ns(s->c.loop) - f->kept_ns < KEPT_NS)
		return;
	if (f->kept_count == KEPT_MOMENTS) {
		(void)moment_drop(f->kept[0]);
		memmove(&f->kept[0], &f->kept[1], (KEPT_MOMENTS - 1) * sizeof f->kept[0]);
		f->kept_count--;
	}
	f->kept[f->kept_count++] = moment_ref(m);
	f->kept_ns = loop_now_ns(s->c.loop);
}

/* The state has moved on. What is no news changes .now itself, so that nobody has to be told. */
static void renew(struct service *s)
{
	struct feed *f = &s->feed;
	struct moment *m = moment_of(s);

	f->moved_ns = f->looked_ns = loop_now_ns(s->c.loop);
	if (!m)
		return; /* the next turn tries again */
	if (f->now && !has_news(f->now, m)) {
		struct state_view *old = f->now->view;
		f->now->view = m->view;
		f->now->index = m->index;
		m->view = old;
		(void)moment_drop(m);
		return;
	}
	(void)moment_drop(f->now);
	f->now = m;
	keep(s, m);
	list_splice(&f->behind, &f->current);
}

/* After each moment the map copies what is changed. So one that nobody waits for is made when the state has come to rest. */
static void renew_if_due(struct service *s, uint64_t applied)
{
	struct feed *f = &s->feed;
	int64_t now = loop_now_ns(s->c.loop);

	if (now - f->looked_ns >= MOMENT_NS) {
		bool rests = applied == f->looked_index;
		f->looked_ns = now;
		f->looked_index = applied;
		if (f->count || rests || now - f->moved_ns >= UNWATCHED_NS) {
			renew(s);
			return;
		}
	}
	loop_timer_set(s->c.loop, &s->look, f->looked_ns + MOMENT_NS); /* comes back when it is time */
}

void feed_turn(struct service *s)
{
	struct feed *f = &s->feed;
	uint64_t applied = node_status(s->c.node).applied;

	if (!f->now || f->now->index != applied)
		renew_if_due(s, applied);
	for (uint32_t i = 0; i < TOLD_A_TURN && f->now && !list_empty(&f->behind); i++)
		tell(LIST_ENTRY(f->behind.next, struct watcher, node));
	if (!list_empty(&f->behind)) /* the rest with the next turn, which this brings about */
		loop_post(s->c.loop, &s->mail_task);
}

void feed_second(struct service *s)
{
	struct feed *f = &s->feed;
	int64_t now = loop_now_ns(s->c.loop);

	list_for_each_safe (at, next, &f->current) {
		struct watcher *w = LIST_ENTRY(at, struct watcher, node);
		Larder__V1__Changes sign = LARDER__V1__CHANGES__INIT;
		if (rpc_cancelled(w->call)) {
			watcher_end(w, -ECANCELED, NULL);
		} else if (now - w->told_ns >= SIGN_NS) {
			w->next = moment_ref(w->knows);
			w->begins = false;
			send_changes(w, &sign, true);
		}
	}
}

void feed_done(struct service *s)
{
	struct feed *f = &s->feed;
	struct err err = {0};
	int r = err_set(&err, -ERR_NOT_LEADER, "this master is shutting down; watch another");

	(void)pthread_mutex_lock(&s->lock);
	list_splice(&f->current, &f->behind);
	while (!list_empty(&s->sent)) {
		struct watcher *w = LIST_ENTRY(s->sent.next, struct watcher, sent);
		list_remove(&w->sent);
		list_remove(&w->node);
		list_push_back(&f->current, &w->node);
	}
	list_for_each_safe (at, next, &f->sending) { /* theirs is on_sent() from here on */
		list_remove(at);
		watcher_forget(LIST_ENTRY(at, struct watcher, node));
	}
	s->feed_ended = true;
	(void)pthread_mutex_unlock(&s->lock);
	while (!list_empty(&f->current))
		watcher_end(LIST_ENTRY(f->current.next, struct watcher, node), r, &err);
	for (uint32_t i = 0; i < f->kept_count; i++)
		(void)moment_drop(f->kept[i]);
	f->kept_count = 0;
	f->now = moment_drop(f->now);
}

/* ---- the call ---- */

/* The newest moment that a client who knows @revision has seen all of; NULL: it must hear everything. */
static struct moment *known(const struct feed *f, uint64_t revision)
{
	if (f->now && f->now->since <= revision)
		return f->now;
	for (uint32_t i = f->kept_count; i-- > 0;)
		if (f->kept[i]->since <= revision)
			return f->kept[i];
	return NULL;
}

/* The state is at least as new as anything that any master has told, so nobody is led back. */
static int begin_watch(struct ask *a, const struct state_view *v, struct err *err)
{
	const Larder__V1__WatchRequest *q = a->request;
	struct service *s = a->service;
	/* What the client knows may have come after the moment that is kept; if it has gone since, no difference names it. */
	bool resumes = q->revision && q->cluster == node_status(s->c.node).cluster &&
		       state_removed(node_state(s->c.node)) <= q->revision;

	(void)v;
	if (!q->datasets && !q->nodes && !q->jobs && !q->quotas)
		return err_set(err, -EINVAL, "the request selects nothing to watch");
	if (s->feed.count >= WATCHERS_MAX)
		return err_set(err, -EAGAIN, "the limit of %u watchers is reached; watch another master",
			       WATCHERS_MAX);
	struct watcher *w = mem_calloc(1, sizeof *w);
	if (!w)
		return -ENOMEM;
	renew(s); /* .now may be older than @v */
	w->service = s;
	w->wants = q;
	w->knows = resumes ? moment_ref(known(&s->feed, q->revision)) : NULL;
	w->told_ns =
		loop_now_ns(s->c.loop) - SIGN_NS; /* who comes back hears soon that there is nothing new */
	list_init(&w->node);
	list_init(&w->sent);
	w->call = ask_release(a);
	s->feed.count++;
	list_push_back(&s->feed.behind, &w->node);
	return 0;
}

const struct method watch = {.read = begin_watch};
