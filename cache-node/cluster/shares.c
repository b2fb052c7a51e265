/*
 * Jobs of the cluster: this node's shares of those that run, and one that somebody asks this node for.
 *
 * Nothing of a share is kept here: the masters tell a new worker of the job again, and what is cached is not fetched again. A load
 * that runs follows its dataset's placement by itself. One that has ended begins anew when that changes: it may have gained files.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/cluster/internal.h"
#include "cache-node/datasets/placement.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/message.h"

#define SHARES_MAX 1024u /* as many as a heartbeat may tell of */
#define ASK_NS     (10 * NS_PER_S)
#define END_NS     (2 * NS_PER_S)
#define LOOK_NS    (250 * NS_PER_MS)
#define ALONE_NS   (60 * NS_PER_S) /* that who follows a job waits for masters */
#define FAILURES   10u             /* of a share, that the masters keep */

struct share {
	struct list link;
	Larder__V1__ClusterJob *job;
	bool over;             /* member.lock: the job has ended, or is not known to be there */
	uint64_t turn;         /* of the nodes that it began with; from here on only for the heartbeat task */
	char id[JOB_ID_BYTES]; /* of the job on this node; "": none */
	Larder__V1__JobProgress *end; /* NULL: it has not ended */
};

static bool has_ended(Larder__V1__JobProgress__State state)
{
	return state >= LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
}

static void share_stop(struct member *m, struct share *s)
{
	if (s->id[0])
		jobs_abandon(m->c.jobs, s->id);
	if (s->end)
		larder__v1__job_progress__free_unpacked(s->end, NULL);
	s->id[0] = 0;
	s->end = NULL;
}

static void share_free(struct member *m, struct share *s)
{
	share_stop(m, s);
	list_remove(&s->link);
	m->share_count--;
	larder__v1__cluster_job__free_unpacked(s->job, NULL);
	(void)mem_free(s);
}

void member_shares_done(struct member *m)
{
	list_for_each_safe (l, next, &m->shares)
		share_free(m, LIST_ENTRY(l, struct share, link));
}

/* ---- as the watch tells ---- */

/* The lock is held. */
static struct share *find(struct member *m, uint64_t job)
{
	list_for_each (l, &m->shares)
		if (LIST_ENTRY(l, struct share, link)->job->job == job &&
		    !LIST_ENTRY(l, struct share, link)->over)
			return LIST_ENTRY(l, struct share, link);
	return NULL;
}

/* The lock is held. */
static int add(struct member *m, const Larder__V1__ClusterJob *job)
{
	if (m->share_count == SHARES_MAX)
		return -EBUSY;
	struct share *s = mem_calloc(1, sizeof *s);
	if (s)
		s->job = message_copy(&job->base);
	if (!s || !s->job) {
		(void)mem_free(s);
		return -ENOMEM;
	}
	list_push_back(&m->shares, &s->link);
	m->share_count++;
	return 0;
}

int member_shares_apply(struct member *m, const Larder__V1__Changes *c, struct job_cut cut_for)
{
	int r = 0;

	(void)pthread_mutex_lock(&m->lock);
	for (struct list *l = m->shares.next; c->everything && l != &m->shares; l = l->next)
		LIST_ENTRY(l, struct share, link)->over = true;
	for (size_t i = 0; i < c->n_jobs_gone; i++) {
		struct share *s = find(m, c->jobs_gone[i]);
		if (s)
			s->over = true;
	}
	for (size_t i = 0; i < c->n_jobs; i++) {
		struct share *s = find(m, c->jobs[i]->job);
		if (s)
			s->over = has_ended(c->jobs[i]->state);
		else if (!has_ended(c->jobs[i]->state) && c->jobs[i]->spec && !r)
			r = add(m, c->jobs[i]);
	}
	m->turn += cut_for.nodes != 0;
	m->cut_for = cut_for.nodes ? cut_for : m->cut_for;
	if (m->share_count && c->revision)
		task_wake(&m->heartbeat_task);
	(void)pthread_mutex_unlock(&m->lock);
	return r;
}

/* ---- as the heartbeat tells ---- */

static Larder__V1__JobProgress *ended_as(Larder__V1__JobProgress__State state, int code, const char *why)
{
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;

	p.state = state;
	p.code = code;
	p.message = (char *)(uintptr_t)why; /* only read */
	return message_copy(&p.base);
}

static bool is_for_builder(const struct share *s)
{
	return s->job->spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC ||
	       s->job->spec->kind == LARDER__V1__JOB_SPEC__KIND__COPY;
}

static bool is_for(const Larder__V1__JobSpec *spec, const char *node)
{
	for (size_t i = 0; i < spec->n_nodes; i++)
		if (strcmp(spec->nodes[i], node) == 0)
			return true;
	return !spec->n_nodes;
}

static void begin(struct member *m, struct share *s)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(m->c.datasets, s->job->dataset);
	struct err err = {0};

	if (is_for_builder(s) && (!d || !node_dataset_is_builder(d)))
		return;
	if (!is_for(s->job->spec, tls_self(m->tls).name)) {
		s->end = ended_as(LARDER__V1__JOB_PROGRESS__STATE__COMPLETE, 0, "");
		return;
	}
	int r = jobs_share(m->c.jobs, s->job->spec, s->id, &err);
	if (r && r != -EAGAIN)
		s->end = ended_as(LARDER__V1__JOB_PROGRESS__STATE__FAILED, r, err_words(&err, r));
	if (!r)
		log_write(LOG_INFO, "starting this node's part of a cluster job",
			  LOG_INT("cluster-job", s->job->job), LOG_STR("job", s->id), NULL);
}

/* Owned by the caller; NULL: there is nothing to tell. */
static Larder__V1__JobProgress *progress_of(struct member *m, struct share *s)
{
	Larder__V1__JobsReply *list;

	if (s->end || !s->id[0])
		return s->end ? message_copy(&s->end->base) : NULL;
	int r = jobs_list(m->c.jobs, s->id, &list, NULL);
	if (r == -ENOENT) /* it ended so long ago that it is forgotten */
		s->id[0] = 0;
	if (r)
		return NULL;
	Larder__V1__JobProgress now = *list->jobs[0]->progress;
	now.n_failures = MIN(now.n_failures, (size_t)FAILURES);
	for (size_t i = 0; i < now.n_failures; i++) { /* they are the list's, and had no name */
		char *name = mem_strdup(tls_self(m->tls).name);
		now.failures[i]->node = name ? name : now.failures[i]->node;
	}
	if (!list->jobs[0]->ended_ns)
		now.state = LARDER__V1__JOB_PROGRESS__STATE__RUNNING;
	else
		s->end = message_copy(&now.base);
	Larder__V1__JobProgress *copy = message_copy(&now.base);
	larder__v1__jobs_reply__free_unpacked(list, NULL);
	return copy;
}

static int end_job(struct member *m, char *dataset, uint64_t job, Larder__V1__JobProgress *result)
{
	Larder__V1__EndJobRequest q = LARDER__V1__END_JOB_REQUEST__INIT;

	q.dataset = dataset;
	q.job = job;
	q.result = result;
	return masters_tell(m->masters, "EndJob", &q.base, END_NS, NULL);
}

static uint64_t current_placement(struct member *m, const struct share *s)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(m->c.datasets, s->job->dataset);

	return d ? node_dataset_current_placement(d) : 0;
}

/* Whether @p is for another division of the work. Without a peer cache, a load is divided by the nodes that live. */
static bool is_outdated(struct member *m, const struct share *s, const Larder__V1__JobProgress *p,
			uint64_t turn)
{
	if (p->placement)
		return p->placement != current_placement(m, s);
	return s->turn != turn && s->job->spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD &&
	       !s->job->spec->n_nodes && (s->end || !current_placement(m, s));
}

/* The new builder starts a fill again, which fences this node's attempt. Its failure must not end the job. */
static bool has_moved(struct member *m, const struct share *s)
{
	if (s->job->spec->kind != LARDER__V1__JOB_SPEC__KIND__COPY)
		return false;
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(m->c.datasets, s->job->dataset);
	return !d || !node_dataset_is_builder(d);
}

/* As progress_of(), for the nodes that live now. */
static Larder__V1__JobProgress *current_progress(struct member *m, struct share *s, uint64_t turn)
{
	if (has_moved(m, s))
		share_stop(m, s);
	Larder__V1__JobProgress *p = progress_of(m, s);
	if (p && is_outdated(m, s, p, turn)) {
		if (p->placement && !s->end) { /* the job is about to count again */
			p->objects_total = p->bytes_total = 0;
			return p;
		}
		larder__v1__job_progress__free_unpacked(TAKE(p), NULL);
		share_stop(m, s);
	}
	if (p || s->id[0] || s->end)
		return p;
	s->turn = turn;
	begin(m, s);
	return progress_of(m, s);
}

static void tell(struct member *m, struct share *s, uint64_t turn, struct job_cut cut_for,
		 Larder__V1__HeartbeatRequest *q)
{
	Larder__V1__JobShare one = LARDER__V1__JOB_SHARE__INIT;

	one.dataset = s->job->dataset;
	one.job = s->job->job;
	one.cut_for = cut_for.nodes;
	one.eligibility = cut_for.eligibility;
	one.progress = current_progress(m, s, turn);
	if (!one.progress)
		return;
	s->turn = turn;
	q->jobs[q->n_jobs] = message_copy(&one.base);
	q->n_jobs += q->jobs[q->n_jobs] != NULL;
	larder__v1__job_progress__free_unpacked(one.progress, NULL);
	if (is_for_builder(s) && s->end)
		(void)end_job(m, s->job->dataset, s->job->job, s->end); /* until the watch says that it has */
}

bool member_shares_report(struct member *m, Larder__V1__HeartbeatRequest *q)
{
	struct share *live[SHARES_MAX];
	size_t count = 0;

	(void)pthread_mutex_lock(&m->lock);
	uint64_t turn = m->turn;
	const struct job_cut cut_for = m->cut_for;
	list_for_each_safe (l, next, &m->shares) {
		if (LIST_ENTRY(l, struct share, link)->over)
			share_free(m, LIST_ENTRY(l, struct share, link));
		else
			live[count++] = LIST_ENTRY(l, struct share, link);
	}
	(void)pthread_mutex_unlock(&m->lock);
	q->jobs = count ? mem_calloc(count, sizeof(Larder__V1__JobShare *)) : NULL;
	for (size_t i = 0; q->jobs && i < count; i++)
		tell(m, live[i], turn, cut_for, q);
	return count > 0;
}

/* ---- asked of this node ---- */

/* 0 with *ret owned by the caller. */
static int look(struct member *m, char *dataset, uint64_t job, Larder__V1__JobProgress **ret, struct err *err)
{
	Larder__V1__ListJobsRequest q = LARDER__V1__LIST_JOBS_REQUEST__INIT;
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	ProtobufCMessage *reply = NULL;
	char id[JOB_ID_BYTES];

	q.dataset = dataset;
	q.after_job = job - 1;
	int r = masters_ask(m->masters, "ListJobs", &q.base, &larder__v1__list_jobs_reply__descriptor,
			    ALONE_NS, &reply, err);
	if (r)
		return r;
	const Larder__V1__ListJobsReply *list = (const void *)reply;
	if (list->n_jobs && list->jobs[0]->job == job) {
		p = list->jobs[0]->result ? *list->jobs[0]->result : p;
		(void)snprintf(id, sizeof id, "%llu", (unsigned long long)job);
		p.id = id;
		p.state = list->jobs[0]->state;
		*ret = message_copy(&p.base);
		r = *ret ? 0 : -ENOMEM;
	} else {
		r = err_set(err, -ENOENT, "the job no longer exists on the masters; was %s deleted?",
			    dataset);
	}
	protobuf_c_message_free_unpacked(reply, NULL);
	return r;
}

static int follow(struct member *m, char *dataset, uint64_t job, bool detached, job_progress_fn progress,
		  void *ctx, struct err *err)
{
	Larder__V1__JobProgress cancelled = LARDER__V1__JOB_PROGRESS__INIT, *now = NULL;
	bool wanted = true;

	while (wanted) {
		int r = look(m, dataset, job, &now, err);
		if (r)
			return r;
		bool ended = has_ended(now->state);
		wanted = progress(ctx, now);
		larder__v1__job_progress__free_unpacked(now, NULL);
		if (ended || detached)
			return 0;
		wanted = wanted && cancel_sleep_until(&m->heartbeat_task.cancel, clock_mono_ns() + LOOK_NS);
	}
	cancelled.state = LARDER__V1__JOB_PROGRESS__STATE__CANCELLED;
	(void)end_job(m, dataset, job, &cancelled); /* else it is done although nobody looks */
	return err_set(err, -ECANCELED, "the client disconnected");
}

int member_run(struct member *m, const Larder__V1__JobSpec *spec, job_progress_fn progress, void *ctx,
	       struct err *err)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec copy = *spec;
	ProtobufCMessage *reply = NULL;
	char dataset[DATASET_FULL_MAX];
	int r = job_spec_check(spec, err);

	if (r)
		return r;
	(void)pthread_mutex_lock(&m->lock);
	bool connected = m->connected;
	(void)pthread_mutex_unlock(&m->lock);
	if (!connected)
		return err_set(err, -EAGAIN, "this node cannot contact the masters yet; see larder status");
	(void)snprintf(dataset, sizeof dataset, "%s/%s", spec->namespace_, spec->dataset);
	q.spec = &copy;
	r = masters_ask(m->masters, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, ASK_NS, &reply,
			err);
	if (r)
		return err_wrap(err, r, "submitting the job to the masters");
	uint64_t job = ((const Larder__V1__AddJobReply *)(const void *)reply)->job;
	protobuf_c_message_free_unpacked(reply, NULL);
	return follow(m, dataset, job, spec->detached, progress, ctx, err);
}
