/*
 * Checks whether this node can reach the stores of a dataset. Only one node lists them, so the others would otherwise find out only
 * when a read fails.
 */
#include <stdio.h>

#include "cache-node/datasets/sources/sources.h"
#include "common/source/contact.h"

#define PAUSE_NS (5 * NS_PER_S)  /* between two checks, however many pods start */
#define RETRY_NS (15 * NS_PER_S) /* after a check that got no response */

struct reach {
	char error[DATASET_ERROR_TEXT]; /* "": all stores responded, or none was checked */
	uint64_t affected_pods;         /* that got the dataset while there was an error */
	uint64_t unchecked_pods;        /* that have got it since the last check */
	int64_t checked_ns, due_ns;     /* the last check and the next; 0: none */
	bool is_checking;
};

static struct reach *reach_of(const struct node_dataset *d)
{
	return d->parts[PART_REACH];
}

/* Returns 0, or -ECANCELED or -ERR_UNREACHABLE with a message. */
static int contact_stores(struct node_dataset *d, const struct source_set *set, int64_t deadline_ns,
			  struct err *err)
{
	for (size_t i = 0; i < DATASET_SOURCES_MAX && clock_mono_ns() < deadline_ns; i++) {
		struct source_contact contact;
		struct err why = {0};
		(void)pthread_mutex_lock(&d->lock);
		struct source *s = set->list[i];
		(void)pthread_mutex_unlock(&d->lock);
		int r = s ? source_contact(s, &d->task.cancel, &contact, &why) : 0;
		if (r == -ECANCELED)
			return err_set(err, r, "%s is being deleted, or this node is shutting down", d->name);
		if (r != -ERR_UNREACHABLE)
			continue;
		char url[128];
		(void)dataset_source_text(&set->spec->sources[i], url, sizeof url);
		return err_set(err, r,
			       "this node cannot reach the store of %s: %.200s; check its endpoint, and that"
			       " the larder-node pods can connect to it",
			       url, why.text);
	}
	return 0;
}

/* Keeps the first message: later ones differ in their timings, and each change of the status goes to the masters. */
static void record_result(struct node_dataset *d, int r, const struct err *err)
{
	struct reach *reach = reach_of(d);

	if (!r) {
		reach->error[0] = 0;
		peers_set_cut_off(d->all->config.peers, d->number, false);
		return;
	}
	if (!reach->error[0])
		(void)snprintf(reach->error, sizeof reach->error, "%s", err->text);
	reach->affected_pods += reach->unchecked_pods;
	reach->unchecked_pods = 0;
	reach->due_ns = clock_mono_ns() + RETRY_NS;
	dataset_wake(d);
}

/* The lock is held, and released meanwhile. */
static int check(struct node_dataset *d, int64_t deadline_ns, struct err *err)
{
	const struct source_set *set = d->set;

	(void)pthread_mutex_unlock(&d->lock);
	int r = contact_stores(d, set, deadline_ns, err);
	(void)pthread_mutex_lock(&d->lock);
	/* After the deadline, a success may have skipped some stores. */
	if (set == d->set && r != -ECANCELED && (r || clock_mono_ns() < deadline_ns))
		record_result(d, r, err);
	return r;
}

int node_dataset_reach(struct node_dataset *d, int64_t deadline_ns, struct err *err)
{
	LOCK_GUARD(&d->lock);
	return check(d, deadline_ns, err);
}

static void schedule_check(struct node_dataset *d)
{
	reach_of(d)->due_ns = MAX(clock_mono_ns(), reach_of(d)->checked_ns + PAUSE_NS);
	dataset_wake(d);
}

void node_dataset_note_admit(struct node_dataset *d)
{
	struct reach *reach = reach_of(d);

	LOCK_GUARD(&d->lock);
	if (reach->error[0]) {
		reach->affected_pods++;
		return;
	}
	reach->unchecked_pods++;
	schedule_check(d);
}

void reach_check_soon(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	if (!reach_of(d)->due_ns && !reach_of(d)->is_checking)
		schedule_check(d);
}

void reach_reset(struct node_dataset *d)
{
	struct reach *reach = reach_of(d);

	if (reach->error[0] || reach->unchecked_pods)
		reach->due_ns = TASK_NOW;
	reach->error[0] = 0;
	peers_set_cut_off(d->all->config.peers, d->number, false);
}

const char *reach_error(const struct node_dataset *d)
{
	return reach_of(d)->error;
}

uint64_t reach_affected_pods(const struct node_dataset *d)
{
	return reach_of(d)->affected_pods;
}

/* Sends the reads that wait for the store to other nodes, unless there are several sources, of which some may be healthy.
 * The lock is held, and released meanwhile. */
static void cut_off(struct node_dataset *d)
{
	if (!d->all->config.peers || d->set->spec->source_count > 1 ||
	    peers_is_cut_off(d->all->config.peers, d->number))
		return;
	peers_set_cut_off(d->all->config.peers, d->number, true);
	(void)pthread_mutex_unlock(&d->lock);
	cache_reroute(d->all->config.cache, d->number);
	(void)pthread_mutex_lock(&d->lock);
}

static void run_check(struct node_dataset *d)
{
	struct reach *reach = reach_of(d);
	uint64_t pods = reach->unchecked_pods;
	struct err err = {0};

	reach->due_ns = 0;
	reach->checked_ns = clock_mono_ns();
	reach->is_checking = true;
	if (check(d, INT64_MAX, &err) == 0) /* pods that have started meanwhile get another check */
		reach->unchecked_pods -= MIN(pods, reach->unchecked_pods);
	reach->is_checking = false;
	if (reach->error[0])
		cut_off(d);
}

static int64_t check_due_ns(const struct node_dataset *d)
{
	return due_or_never(reach_of(d)->due_ns);
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event == DATASET_SPEC_REPLACED)
		reach_reset(d);
}

const struct dataset_part reach_part = {
	.size = sizeof(struct reach), .on_event = on_event, .due_ns = check_due_ns, .run = run_check};
