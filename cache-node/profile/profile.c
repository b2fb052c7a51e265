#include "cache-node/profile/profile.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/dataset.h"
#include "common/kube/kube.h"

enum { RECORDINGS_MAX = 6, ROWS_MAX = 8192, NAME_BYTES = 400, SHOWN_ROWS = 10 };
#define COLLECT_GRACE_NS (10 * NS_PER_S)

enum row_kind { ROW_DATASET, ROW_OPERATION, ROW_DIRECTORY, ROW_FILE };

struct cost {
	uint64_t calls, requests[SOURCE_REQUEST_KINDS];
	int64_t waited_ns[WAIT_KINDS];
};

struct row {
	struct hash_link link;
	const struct row *dataset; /* NULL in a dataset's own */
	enum row_kind kind;
	struct cost cost;
	uint64_t all_ns, all_requests;
	bool is_shown, lacks_rows;
	char name[];
};

struct recording {
	uint64_t id;
	int64_t until_ns;
	char dataset[DATASET_FULL_MAX], directory[NAME_BYTES]; /* "/a/b", or "" for all */
	size_t count;
	struct row *rows[ROWS_MAX];
	struct hash_table by_name;
};

struct profile_op {
	struct list link;
	struct cost cost;
	enum profile_wait cause;
	int64_t since_ns;
	char dataset[DATASET_FULL_MAX], operation[32], path[NAME_BYTES];
};

atomic_bool profile_is_on;
thread_local struct profile_op *profile_current;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next two and what they hold; a leaf */
static struct recording *recordings[RECORDINGS_MAX];
static struct list running = {&running, &running};

/* ---- rows ---- */

static struct recording *recording_free(struct recording *r)
{
	while (r && r->count)
		(void)mem_free(r->rows[--r->count]);
	if (r)
		hash_table_done(&r->by_name);
	return mem_free(r);
}
DEFINE_CLEANUP(struct recording *, recording_free)

/* NULL if there is no room. Files leave room for directories, and those for the totals. */
static struct row *get_row(struct recording *r, const struct row *dataset, enum row_kind kind,
			   const char *name)
{
	size_t limit = kind == ROW_FILE ? ROWS_MAX / 2 : kind == ROW_DIRECTORY ? ROWS_MAX / 8 * 7 : ROWS_MAX;
	const uint32_t hash = crc32c(kind, name, strlen(name));

	hash_table_for_each_with (struct row, old, link, &r->by_name, hash)
		if (old->dataset == dataset && old->kind == kind && strcmp(old->name, name) == 0)
			return old;
	struct row *row = r->count < limit ? mem_calloc(1, sizeof *row + strlen(name) + 1) : NULL;
	if (!row)
		return NULL;
	row->dataset = dataset;
	row->kind = kind;
	memcpy(row->name, name, strlen(name) + 1);
	hash_table_add(&r->by_name, &row->link, hash);
	return r->rows[r->count++] = row;
}

static struct row *add_to_row(struct recording *r, const struct row *dataset, enum row_kind kind,
			      const char *name, const struct cost *cost)
{
	struct row *row = get_row(r, dataset, kind, name);

	if (!row)
		return NULL;
	row->cost.calls += cost->calls;
	for (size_t i = 0; i < WAIT_KINDS; i++) {
		row->cost.waited_ns[i] += cost->waited_ns[i];
		row->all_ns += (uint64_t)cost->waited_ns[i];
	}
	for (size_t i = 0; i < SOURCE_REQUEST_KINDS; i++) {
		row->cost.requests[i] += cost->requests[i];
		row->all_requests += cost->requests[i];
	}
	return row;
}

static bool covers(const struct recording *r, const char *dataset)
{
	return r && (!*r->dataset || strcmp(r->dataset, dataset) == 0);
}

static bool is_within(const char *path, const char *directory)
{
	const char *rest = text_after(path, directory);

	return rest && (!*rest || *rest == '/');
}

/* A path that ends in a slash is a directory. */
static void record(struct recording *r, const struct profile_op *op)
{
	struct row *all = covers(r, op->dataset) && is_within(op->path, r->directory)
				  ? add_to_row(r, NULL, ROW_DATASET, op->dataset, &op->cost)
				  : NULL;
	const char *name = strrchr(op->path, '/') + 1;
	char directory[NAME_BYTES];

	if (!all)
		return;
	(void)snprintf(directory, sizeof directory, "%.*s", (int)(name - op->path), op->path);
	if (*op->operation)
		(void)add_to_row(r, all, ROW_OPERATION, op->operation, &op->cost);
	if (!add_to_row(r, all, ROW_DIRECTORY, directory, &op->cost) ||
	    (*name && !add_to_row(r, all, ROW_FILE, op->path, &op->cost)))
		all->lacks_rows = true;
}

/* Drops the recordings that nobody has collected. */
static void expire(void)
{
	bool is_on = false;

	for (size_t i = 0; i < RECORDINGS_MAX; i++) {
		if (recordings[i] && clock_mono_ns() > recordings[i]->until_ns)
			recordings[i] = recording_free(recordings[i]);
		is_on |= recordings[i] != NULL;
	}
	profile_is_on = is_on;
}

static void record_everywhere(const struct profile_op *op)
{
	expire();
	for (size_t i = 0; i < RECORDINGS_MAX; i++)
		record(recordings[i], op);
}

/* ---- operations ---- */

static void name_op(struct profile_op *op, const char *dataset, const char *path, const char *name)
{
	(void)snprintf(op->dataset, sizeof op->dataset, "%s", dataset);
	(void)snprintf(op->path, sizeof op->path, "/%s%s%s", path, *path && name ? "/" : "",
		       name ? name : "");
}

static void switch_to(struct profile_op *op, enum profile_wait cause)
{
	int64_t now_ns = clock_mono_ns();

	op->cost.waited_ns[op->cause] += now_ns - op->since_ns;
	op->since_ns = now_ns;
	op->cause = cause;
}

bool profile_covers(const char *dataset)
{
	LOCK_GUARD(&lock);
	expire();
	for (size_t i = 0; i < RECORDINGS_MAX; i++)
		if (covers(recordings[i], dataset))
			return true;
	return false;
}

struct profile_op *profile_begin(const char *dataset, const char *operation, const char *path,
				 const char *name)
{
	struct profile_op *op = mem_alloc(sizeof *op);

	if (!op)
		return NULL;
	*op = (struct profile_op){.cost.calls = 1, .since_ns = clock_mono_ns()};
	name_op(op, dataset, path, name);
	(void)snprintf(op->operation, sizeof op->operation, "%s", operation);
	LOCK_GUARD(&lock);
	list_push_back(&running, &op->link);
	return op;
}

struct profile_op *profile_wait(struct profile_op *op, enum profile_wait cause)
{
	if (!op)
		return NULL;
	LOCK_GUARD(&lock);
	if (op->cause != WAIT_LOCAL)
		return NULL;
	switch_to(op, cause);
	return op;
}

void profile_resume(struct profile_op *op)
{
	if (!op)
		return;
	LOCK_GUARD(&lock);
	switch_to(op, WAIT_LOCAL);
}

void profile_end(struct profile_op *op)
{
	if (!op)
		return;
	LOCK_GUARD(&lock);
	switch_to(op, WAIT_LOCAL);
	record_everywhere(op);
	list_remove(&op->link);
	(void)mem_free(op);
}

void profile_note_request(const char *dataset, const char *key, enum source_request_kind kind)
{
	if (!profile_is_on)
		return;
	struct profile_op op = {0};
	op.cost.requests[kind] = 1;
	name_op(&op, dataset, key, NULL);
	LOCK_GUARD(&lock);
	record_everywhere(&op);
}

/* ---- recordings ---- */

int profile_start(uint64_t id, const char *dataset, uint32_t seconds, struct err *err)
{
	struct recording **slot = NULL;
	size_t namespace_len = strcspn(dataset, "/") + 1, own = 0, len = strcspn(dataset, ":");
	const char *directory = dataset + len + (dataset[len] != 0);

	if (strlen(directory) + 2 > NAME_BYTES)
		return err_set(err, -EINVAL, "the directory's path is too long for a profile");
	LOCK_GUARD(&lock);
	expire();
	for (size_t i = 0; i < RECORDINGS_MAX; i++) {
		slot = recordings[i] ? slot : &recordings[i];
		own += recordings[i] && strncmp(recordings[i]->dataset, dataset, namespace_len) == 0;
	}
	if (!slot || own >= RECORDINGS_MAX / 2)
		return err_set(err, -EBUSY, "too many profiles are running on this node; try again later");
	if (!(*slot = mem_calloc(1, sizeof **slot)))
		return err_set(err, -ENOMEM, "out of memory");
	(*slot)->id = id;
	(*slot)->until_ns = clock_mono_ns() + MIN(seconds, PROFILE_SECONDS_MAX) * NS_PER_S + COLLECT_GRACE_NS;
	(void)snprintf((*slot)->dataset, sizeof(*slot)->dataset, "%.*s", (int)len, dataset);
	(void)snprintf((*slot)->directory, sizeof(*slot)->directory, "%s", directory);
	profile_is_on = true;
	return 0;
}

/* Operations that still run count with what they have waited so far. */
static struct recording *take_recording(uint64_t id)
{
	struct recording *r = NULL;

	LOCK_GUARD(&lock);
	for (size_t i = 0; !r && i < RECORDINGS_MAX; i++)
		if (recordings[i] && recordings[i]->id == id)
			r = TAKE(recordings[i]);
	expire();
	list_for_each (l, &running) {
		struct profile_op *op = LIST_ENTRY(l, struct profile_op, link);
		switch_to(op, op->cause);
		record(r, op);
	}
	return r;
}

static int by_requests(const void *left, const void *right)
{
	const struct row *a = *(struct row *const *)left, *b = *(struct row *const *)right;

	return (a->all_requests < b->all_requests) - (a->all_requests > b->all_requests);
}

static int by_time(const void *left, const void *right)
{
	const struct row *a = *(struct row *const *)left, *b = *(struct row *const *)right;

	return a->all_ns == b->all_ns ? by_requests(left, right) : a->all_ns < b->all_ns ? 1 : -1;
}

/* Sorts the rows, and marks the first of each kind and dataset. */
static void choose_rows(struct recording *r, int (*compare)(const void *, const void *))
{
	qsort((void *)r->rows, r->count, sizeof(struct row *), compare);
	for (size_t d = 0; d < r->count; d++) {
		size_t shown[ROW_FILE + 1] = {0};
		for (size_t i = 0; !r->rows[d]->dataset && i < r->count; i++) {
			struct row *row = r->rows[i];
			if (row->dataset == r->rows[d] && (row->all_requests || compare == by_time))
				row->is_shown |=
					row->kind == ROW_OPERATION || shown[row->kind]++ < SHOWN_ROWS;
		}
	}
}

static cJSON *json_of(const struct row *row)
{
	const uint64_t *requests = row->cost.requests;
	uint64_t us[WAIT_KINDS];

	for (size_t i = 0; i < WAIT_KINDS; i++)
		us[i] = (uint64_t)row->cost.waited_ns[i] / 1000;
	return json_make(
		"{'name': $s, 'calls': $u, 'micros': $u, 'waits': {'local': $u, 'data': $u, 'names': $u, 'upload': $u,"
		" 'masters': $u, 'staging': $u, 'otherCalls': $u, 'modes': $u},"
		" 'requests': {'GET': $u, 'HEAD': $u, 'LIST': $u, 'PUT': $u, 'DELETE': $u}}",
		row->name, row->cost.calls, row->all_ns / 1000, us[WAIT_LOCAL], us[WAIT_DATA], us[WAIT_NAMES],
		us[WAIT_UPLOAD], us[WAIT_MASTERS], us[WAIT_STAGING], us[WAIT_OTHER_CALLS], us[WAIT_MODES],
		requests[SOURCE_REQUEST_GET], requests[SOURCE_REQUEST_HEAD], requests[SOURCE_REQUEST_LIST],
		requests[SOURCE_REQUEST_WRITE], requests[SOURCE_REQUEST_DELETE]);
}

static cJSON *dataset_json(const struct recording *r, const struct row *dataset)
{
	static const char *const lists[] = {
		[ROW_OPERATION] = "operations", [ROW_DIRECTORY] = "directories", [ROW_FILE] = "files"};
	CLEANUP(kube_json_free) cJSON *json = json_of(dataset);
	bool good = json_put(json, "omitsPaths", cJSON_CreateBool(dataset->lacks_rows));

	for (enum row_kind kind = ROW_OPERATION; kind <= ROW_FILE; kind++)
		good &= json_put(json, lists[kind], cJSON_CreateArray());
	for (size_t i = 0; i < r->count; i++)
		if (r->rows[i]->dataset == dataset && r->rows[i]->is_shown)
			good &= json_put(cJSON_GetObjectItem(json, lists[r->rows[i]->kind]), NULL,
					 json_of(r->rows[i]));
	return good ? TAKE(json) : NULL;
}

cJSON *profile_collect(uint64_t id)
{
	CLEANUP(recording_free) struct recording *r = take_recording(id);
	CLEANUP(kube_json_free) cJSON *list = cJSON_CreateArray();

	if (!r)
		return NULL;
	choose_rows(r, by_requests);
	choose_rows(r, by_time);
	for (size_t i = 0; i < r->count; i++)
		if (!r->rows[i]->dataset && !json_put(list, NULL, dataset_json(r, r->rows[i])))
			return NULL;
	return TAKE(list);
}
