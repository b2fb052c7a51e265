/*
 * Starts and stops the parts, and restores what the previous worker has saved.
 */
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/staged.h"
#include "cache-node/datasets/writable.h"
#include "common/base/bytes.h"
#include "common/base/log.h"
#include "common/base/mem.h"

/* The limit on the datasets' tasks keeps a thousand of them from calling the masters at once. */
#define TASKS_STARTING_MAX 16
#define TASKS_RUNNING_MAX  256

static const struct dataset_part *const part_table[PART_COUNT] = {
#define X(id, name) &name##_part,
	DATASET_PARTS(X)
#undef X
};

static int load_one(struct datasets *all, uint32_t kind, const uint8_t *bytes, uint32_t len, struct err *err)
{
	int r = 0;

	if (kind == SAVED_CREDENTIAL) {
		Larder__V1__Credential *m = larder__v1__credential__unpack(NULL, len, bytes);
		r = m ? datasets_put_credential(all, m, err)
		      : err_set(err, -ERR_CORRUPT, "a saved credential");
		(void)secret_message_free(m);
	} else if (kind == SAVED_QUOTAS) {
		Larder__V1__Quotas *m = larder__v1__quotas__unpack(NULL, len, bytes);
		r = m ? datasets_put_quotas(all, m, err)
		      : err_set(err, -ERR_CORRUPT, "the saved quotas of namespaces");
		if (m)
			larder__v1__quotas__free_unpacked(m, NULL);
	} else if (kind == SAVED_DATASET || kind == SAVED_OLDER) {
		Larder__V1__Dataset *m = larder__v1__dataset__unpack(NULL, len, bytes);
		r = !m                    ? err_set(err, -ERR_CORRUPT, "a saved dataset")
		    : kind == SAVED_OLDER ? registry_put_older(all, m, err)
					  : datasets_put(all, m, err);
		if (m)
			larder__v1__dataset__free_unpacked(m, NULL);
	}
	return r;
}

/* Loads either the records of replaced specs, which need their datasets, or all others. */
static void load_records(struct datasets *all, struct reader r, bool older)
{
	while (reader_left(&r) >= 8) {
		struct err err = {0};
		uint32_t kind = read_le32(&r), size = read_le32(&r);
		const uint8_t *bytes = read_bytes(&r, size);
		if (!bytes)
			break;
		if ((kind == SAVED_OLDER) == older && load_one(all, kind, bytes, size, &err))
			log_write(LOG_ERROR, "cannot restore a saved dataset", LOG_STR("error", err.text),
				  NULL);
	}
}

static void restore(struct datasets *all)
{
	size_t len;
	const uint8_t *saved = node_memory_load(all->config.memory, all->config.memory_fd, &len);
	uint8_t *copy = len ? mem_dup(saved, len) : NULL; /* a later save may overwrite it */
	struct reader r = reader_over(copy, copy ? len : 0);

	load_records(all, r, false);
	load_records(all, r, true);
	if (copy)
		explicit_bzero(copy, len);
	(void)mem_free(copy);
}

static uint32_t peer_weight(void *all, const char *name)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, name);

	return d ? node_dataset_current_spec(d, NULL)->cache.weight : 1;
}

int datasets_new(const struct datasets_config *config, struct datasets **ret, struct err *err)
{
	struct datasets *all =
		parts_allocate(part_table, true, sizeof *all, offsetof(struct datasets, parts));

	if (!all)
		return err_set(err, -ENOMEM, "out of memory");
	all->config = *config;
	all->part_table = part_table;
	all->task_limit =
		(struct task_limit){.starting_max = TASKS_STARTING_MAX, .running_max = TASKS_RUNNING_MAX};
	all->number_is_used[STAGED_DATASET] = true;
	list_init(&all->list);
	list_init(&all->secrets);
	(void)pthread_mutex_init(&all->lock, NULL);
	clock_cond_init(&all->changed);
	*ret = all;
	int r = config->peers ? staged_copies_limit(config->cache) : 0;
	for (size_t i = 0; !r && i < PART_COUNT; i++)
		r = part_table[i]->start_shared ? part_table[i]->start_shared(all) : 0;
	if (r) {
		*ret = config->peers ? all : datasets_free(all);
		return err_set(err, r, "cannot start the background work of datasets: %s", err_text(r));
	}
	if (config->peers)
		peers_set_handler(config->peers,
				  &(struct peer_handler){datasets_peer_open, datasets_peer_usage,
							 datasets_peer_discard, all, peer_weight});
	all->restoring = true;
	restore(all);
	LOCK_GUARD(&all->lock);
	all->restoring = false;
	return 0;
}

/* Waits until all references to datasets have been released. */
static void wait_for_references(struct datasets *all)
{
	bool used;

	(void)pthread_mutex_lock(&all->lock);
	do {
		used = false;
		list_for_each (l, &all->list)
			used |= LIST_ENTRY(l, struct node_dataset, link)->refs > 0;
		if (used)
			(void)pthread_cond_wait(&all->changed, &all->lock);
	} while (used);
	(void)pthread_mutex_unlock(&all->lock);
}

struct datasets *datasets_free(struct datasets *all)
{
	if (!all)
		return NULL;
	CHECK(!all->config.peers);
	for (size_t i = 0; i < PART_COUNT; i++)
		if (part_table[i]->stop_shared)
			part_table[i]->stop_shared(all);
	list_for_each (l, &all->list)
		dataset_stop(LIST_ENTRY(l, struct node_dataset, link));
	wait_for_references(all);
	list_for_each_safe (l, next, &all->list)
		dataset_destroy(LIST_ENTRY(l, struct node_dataset, link));
	list_for_each_safe (l, next, &all->secrets)
		stored_secret_free(LIST_ENTRY(l, struct stored_secret, link));
	hash_table_done(&all->by_name);
	quotas_done(all);
	members_done(all);
	(void)pthread_mutex_destroy(&all->lock);
	(void)pthread_cond_destroy(&all->changed);
	return mem_free(all);
}
