/*
 * Runs the chores of a dataset on its task, and passes its events and its end on to the parts (parts.h).
 */

#include "cache-node/datasets/base/base.h"
#include "common/base/mem.h"

static const char *const part_names[PART_COUNT] = {
#define X(id, name) #name,
	DATASET_PARTS(X)
#undef X
};

static size_t aligned(size_t size)
{
	return (size + alignof(max_align_t) - 1) / alignof(max_align_t) * alignof(max_align_t);
}

void *parts_allocate(const struct dataset_part *const *table, bool shared, size_t size, size_t parts_offset)
{
	size_t offsets[PART_COUNT + 1] = {aligned(size)};

	for (size_t i = 0; i < PART_COUNT; i++)
		offsets[i + 1] = offsets[i] + aligned(shared ? table[i]->shared_size : table[i]->size);
	char *owner = mem_calloc(1, offsets[PART_COUNT]);
	for (size_t i = 0; owner && i < PART_COUNT; i++)
		((void **)(void *)(owner + parts_offset))[i] = owner + offsets[i];
	return owner;
}

/* Returns the first part whose chore is due, or else PART_COUNT. *ret_ns gets the time of that chore, or else of the next. */
static size_t find_due_chore(const struct node_dataset *d, int64_t *ret_ns)
{
	int64_t now_ns = clock_mono_ns();

	*ret_ns = TASK_NEVER;
	for (size_t i = 0; i < PART_COUNT && !dataset_is_stopped(d); i++) {
		const struct dataset_part *part = d->all->part_table[i];
		int64_t due_ns = part->due_ns ? part->due_ns(d) : TASK_NEVER;

		*ret_ns = MIN(*ret_ns, due_ns);
		if (due_ns <= now_ns)
			return i;
	}
	return PART_COUNT;
}

static int64_t run_chores(void *dataset)
{
	struct node_dataset *d = dataset;
	int64_t next_ns;

	LOCK_GUARD(&d->lock);
	for (size_t i; (i = find_due_chore(d, &next_ns)) < PART_COUNT;) {
		task_set_activity(&d->task, part_names[i]);
		d->all->part_table[i]->run(d);
	}
	return next_ns;
}

int dataset_start(struct node_dataset *d)
{
	const struct task_config config = {.name = "dataset",
					   .subject = d->name,
					   .run = run_chores,
					   .ctx = d,
					   .limit = &d->all->task_limit};

	return task_start(&d->task, &config, TASK_NEVER);
}

void dataset_wake(struct node_dataset *d)
{
	int64_t next_ns;

	(void)pthread_cond_broadcast(&d->changed);
	(void)find_due_chore(d, &next_ns);
	task_wake_at(&d->task, next_ns);
}

void dataset_notify(struct node_dataset *d, enum dataset_event event)
{
	for (size_t i = 0; i < PART_COUNT; i++)
		if (d->all->part_table[i]->on_event)
			d->all->part_table[i]->on_event(d, event);
	dataset_wake(d);
}

void dataset_stop(struct node_dataset *d)
{
	cancel_request(&d->task.cancel);
	(void)pthread_mutex_lock(&d->lock);
	(void)pthread_cond_broadcast(&d->changed);
	(void)pthread_mutex_unlock(&d->lock);
	task_stop(&d->task);
	for (size_t i = 0; i < PART_COUNT; i++)
		if (d->all->part_table[i]->stop)
			d->all->part_table[i]->stop(d);
}

void dataset_destroy(struct node_dataset *d)
{
	dataset_stop(d);
	cache_dataset_forget(d->all->config.cache, d->number);
	peers_set_dataset(d->all->config.peers, d->number, NULL, NULL, 0, 0, 0, false);
	/* The sources go before their observers, which are later in the table. */
	for (size_t i = 0; i < PART_COUNT; i++)
		if (d->all->part_table[i]->destroy)
			d->all->part_table[i]->destroy(d);
	(void)pthread_mutex_destroy(&d->lock);
	(void)pthread_cond_destroy(&d->changed);
	d->all->number_is_used[d->number] = false;
	(void)mem_free(d);
}
