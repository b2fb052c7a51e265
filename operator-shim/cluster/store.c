#include "operator-shim/cluster/store.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>

#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/kube/volume_members.h"

#define NEVER            INT64_MAX
#define BACKOFF_FIRST_NS (100 * NS_PER_MS)
#define BACKOFF_LAST_NS  (30 * NS_PER_S)
#define PODS_NS          NS_PER_S /* those of one job end together */

struct entry {
	struct hash_link link;
	struct list of_kind, queued;
	struct key key;
	char dataset[DATASET_FULL_MAX];
	char *members; /* owned: of a volume over several datasets, its attribute; `home` is its claim's namespace */
	char home[DATASET_LABEL_MAX + 1];
	char *text; /* cJSON's; NULL: it is gone */
	uint64_t version;
	int64_t due_ns;
	uint32_t failures;
	bool listed;
	char awaited[DATASET_LABEL_MAX + 1];
	struct memo memo;
};

struct store {
	int wake_fd;
	pthread_mutex_t lock; /* of all below, but for memos */
	struct hash_table entries;
	struct list kinds[KINDS], queue;
	size_t complaints;
	bool whole[KINDS];
};

int store_new(struct store **ret)
{
	struct store *s = mem_calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	for (size_t i = 0; i < KINDS; i++)
		list_init(&s->kinds[i]);
	list_init(&s->queue);
	(void)pthread_mutex_init(&s->lock, NULL);
	for (size_t i = KIND_POD; i < KINDS; i++)
		s->whole[i] = true;
	s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	int r = s->wake_fd < 0 ? -errno : 0;
	if (r)
		(void)store_free(s);
	else
		*ret = s;
	return r;
}

static void entry_free(struct store *s, struct entry *e)
{
	hash_table_remove(&s->entries, &e->link);
	list_remove(&e->of_kind);
	list_remove(&e->queued);
	s->complaints -= e->key.kind == KIND_COMPLAINT;
	cJSON_free(e->text);
	(void)mem_free(e->members);
	(void)mem_free(e->memo.homes);
	cJSON_Delete(e->memo.loads);
	(void)mem_free(e);
}

struct store *store_free(struct store *s)
{
	if (!s)
		return NULL;
	for (size_t i = 0; i < KINDS; i++)
		list_for_each_safe (at, next, &s->kinds[i])
			entry_free(s, LIST_ENTRY(at, struct entry, of_kind));
	hash_table_done(&s->entries);
	(void)fd_close(s->wake_fd);
	(void)pthread_mutex_destroy(&s->lock);
	return mem_free(s);
}

int store_fd(const struct store *s)
{
	return s->wake_fd;
}

/* ---- with the lock ---- */

static uint32_t hash_of(const struct key *k)
{
	return crc32c(crc32c(k->kind, k->namespace_, strlen(k->namespace_)), k->name, strlen(k->name));
}

static struct entry *find(struct store *s, const struct key *k)
{
	hash_table_for_each_with (struct entry, e, link, &s->entries, hash_of(k))
		if (e->key.kind == k->kind && strcmp(e->key.name, k->name) == 0 &&
		    strcmp(e->key.namespace_, k->namespace_) == 0)
			return e;
	return NULL;
}

static int add(struct store *s, const struct key *k, struct entry **ret)
{
	struct entry *e = s->entries.count < STORE_OBJECTS_MAX ? mem_calloc(1, sizeof *e) : NULL;

	if (!e)
		return s->entries.count < STORE_OBJECTS_MAX ? -ENOMEM : -ENOSPC;
	e->key = *k;
	e->due_ns = NEVER;
	list_init(&e->queued);
	hash_table_add(&s->entries, &e->link, hash_of(k));
	list_push_back(&s->kinds[k->kind], &e->of_kind);
	s->complaints += k->kind == KIND_COMPLAINT;
	*ret = e;
	return 0;
}

static void want(struct store *s, struct entry *e, int64_t at_ns)
{
	if (at_ns >= e->due_ns)
		return;
	e->due_ns = at_ns;
	list_remove(&e->queued);
	list_push_back(&s->queue, &e->queued);
	(void)eventfd_write(s->wake_fd, 1);
}

/* Takes @text. */
static void set_text(struct store *s, struct entry *e, char *text)
{
	if (!text != !e->text || (text && strcmp(text, e->text) != 0))
		want(s, e, 0);
	cJSON_free(e->text);
	e->text = text;
}

static void note_pod_ended(struct store *s, const char *namespace_)
{
	int64_t at_ns = clock_mono_ns() + PODS_NS;

	list_for_each_safe (at, next, &s->queue)
		if (strcmp(LIST_ENTRY(at, struct entry, queued)->awaited, namespace_) == 0)
			want(s, LIST_ENTRY(at, struct entry, queued), at_ns);
}

/* ---- what the API server says ---- */

/* Whoever may make events in some namespace can make any number of them, of any size. @e: its entry, or NULL. */
static bool has_room_for_complaint(const struct store *s, const struct entry *e, const char *text)
{
	return strlen(text) <= STORE_COMPLAINT_BYTES_MAX && (e || s->complaints < STORE_COMPLAINTS_MAX);
}

/* The attributes of a volume never change, but a new one may take its name. */
static int set_members(struct entry *e, const cJSON *volume)
{
	e->members = mem_free(e->members);
	if (strcmp(e->dataset, SEVERAL_DATASETS) != 0)
		return 0;
	(void)snprintf(e->home, sizeof e->home, "%s", json_text(volume, "spec.claimRef.namespace"));
	e->members = mem_strdup(json_text(volume, "spec.csi.volumeAttributes." VOLUME_DATASETS));
	return e->members ? 0 : -ENOMEM;
}

static int put(struct store *s, enum kind kind, cJSON *object, bool is_gone, bool may_add)
{
	uint64_t version = strtoull(json_text(object, "metadata.resourceVersion"), NULL, 10);
	const struct key k = key_of_object(kind, object);
	char dataset[DATASET_FULL_MAX];
	bool is_kept = resource_trim(kind, object, dataset) && !is_gone;
	char *text = is_kept ? cJSON_PrintUnformatted(object) : NULL;
	int r = is_kept && !text ? -ENOMEM : 0;

	(void)pthread_mutex_lock(&s->lock);
	struct entry *e = find(s, &k);
	if (text && kind == KIND_COMPLAINT && !has_room_for_complaint(s, e, text))
		is_kept = false;
	if (!is_kept)
		cJSON_free(TAKE(text));
	if (!r && !e && is_kept && may_add)
		r = add(s, &k, &e);
	if (!r && e && (may_add || e->text) && (!version || version >= e->version)) {
		e->version = version;
		if (is_kept) {
			memcpy(e->dataset, dataset, sizeof dataset);
			r = set_members(e, object);
		}
		set_text(s, e, TAKE(text));
	}
	if (e)
		e->listed = true;
	if (kind == KIND_POD && is_gone)
		note_pod_ended(s, k.namespace_);
	(void)pthread_mutex_unlock(&s->lock);
	cJSON_free(text);
	return r;
}

int store_put(struct store *s, enum kind kind, cJSON *object, bool is_gone)
{
	return put(s, kind, object, is_gone, true);
}

void store_update(struct store *s, enum kind kind, cJSON *object)
{
	(void)put(s, kind, object, false, false); /* without memory the event brings it */
}

void store_list_begins(struct store *s, enum kind kind)
{
	(void)pthread_mutex_lock(&s->lock);
	list_for_each (at, &s->kinds[kind])
		LIST_ENTRY(at, struct entry, of_kind)->listed = false;
	(void)pthread_mutex_unlock(&s->lock);
}

void store_list_ends(struct store *s, enum kind kind, const char *version)
{
	uint64_t number = strtoull(version, NULL, 10);

	(void)pthread_mutex_lock(&s->lock);
	list_for_each (at, &s->kinds[kind]) {
		struct entry *e = LIST_ENTRY(at, struct entry, of_kind);
		if (!e->listed && (!number || e->version <= number))
			set_text(s, e, NULL);
	}
	s->whole[kind] = true;
	(void)eventfd_write(s->wake_fd, 1);
	(void)pthread_mutex_unlock(&s->lock);
}

bool store_is_whole(struct store *s)
{
	eventfd_t wakes;

	(void)pthread_mutex_lock(&s->lock);
	(void)eventfd_read(s->wake_fd, &wakes);
	bool is = !memchr(s->whole, 0, sizeof s->whole);
	(void)pthread_mutex_unlock(&s->lock);
	return is;
}

/* ---- looking ---- */

int store_get(struct store *s, const struct key *k, cJSON **ret)
{
	(void)pthread_mutex_lock(&s->lock);
	const struct entry *e = find(s, k);
	int r = !e || !e->text ? -ENOENT : (*ret = cJSON_Parse(e->text)) ? 0 : -ENOMEM;
	(void)pthread_mutex_unlock(&s->lock);
	return r;
}

bool store_has(struct store *s, const struct key *k)
{
	(void)pthread_mutex_lock(&s->lock);
	const struct entry *e = find(s, k);
	bool has = e && e->text;
	(void)pthread_mutex_unlock(&s->lock);
	return has;
}

static bool is_about(const struct entry *e, const char *dataset)
{
	return !dataset || strcmp(e->dataset, dataset) == 0 ||
	       (e->members && volume_members_include(e->members, e->home, dataset));
}

/* Entries are freed by the caller's own thread alone, so its place in the list stays while the lock is given up. */
int store_each(struct store *s, enum kind kind, const char *dataset,
	       int (*visit)(void *ctx, const cJSON *object), void *ctx)
{
	int r = 0;

	(void)pthread_mutex_lock(&s->lock);
	for (struct list *at = s->kinds[kind].next; !r && at != &s->kinds[kind]; at = at->next) {
		const struct entry *e = LIST_ENTRY(at, struct entry, of_kind);
		if (!e->text || !is_about(e, dataset))
			continue;
		CLEANUP(kube_json_free) cJSON *object = cJSON_Parse(e->text);
		(void)pthread_mutex_unlock(&s->lock);
		r = object ? visit(ctx, object) : -ENOMEM;
		(void)pthread_mutex_lock(&s->lock);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return r;
}

struct memo *store_memo(struct store *s, const struct key *k)
{
	(void)pthread_mutex_lock(&s->lock);
	struct entry *e = find(s, k);
	(void)pthread_mutex_unlock(&s->lock);
	return e ? &e->memo : NULL;
}

struct store_counts store_count(struct store *s)
{
	struct store_counts n = {0};

	(void)pthread_mutex_lock(&s->lock);
	list_for_each (at, &s->kinds[KIND_DATASET]) {
		const struct entry *e = LIST_ENTRY(at, struct entry, of_kind);
		n.datasets += e->text != NULL;
		n.unready += e->text && !e->memo.ready;
		n.homeless += e->text && !e->memo.homes;
	}
	(void)pthread_mutex_unlock(&s->lock);
	return n;
}

/* ---- the queue ---- */

void store_want(struct store *s, enum kind kind, const char *dataset)
{
	(void)pthread_mutex_lock(&s->lock);
	list_for_each (at, &s->kinds[kind])
		if (is_about(LIST_ENTRY(at, struct entry, of_kind), dataset))
			want(s, LIST_ENTRY(at, struct entry, of_kind), 0);
	(void)pthread_mutex_unlock(&s->lock);
}

void store_want_one(struct store *s, const struct key *k)
{
	(void)pthread_mutex_lock(&s->lock);
	struct entry *e = find(s, k);
	if (e)
		want(s, e, 0);
	(void)pthread_mutex_unlock(&s->lock);
}

/* False: out of memory. */
static bool hand_out(struct entry *e, struct work *ret)
{
	*ret = (struct work){.key = e->key,
			     .object = e->text ? cJSON_Parse(e->text) : NULL,
			     .memo = &e->memo,
			     .again_ns = NEVER};
	if (e->text && !ret->object)
		return false;
	memcpy(ret->dataset, e->dataset, sizeof ret->dataset);
	list_remove(&e->queued);
	e->due_ns = NEVER;
	return true;
}

bool store_take(struct store *s, int64_t now_ns, struct work *ret, int64_t *ret_next_ns)
{
	bool found = false;
	eventfd_t wakes;

	*ret_next_ns = NEVER;
	(void)pthread_mutex_lock(&s->lock);
	(void)eventfd_read(s->wake_fd, &wakes);
	for (struct list *at = s->queue.next; !found && at != &s->queue; at = at->next) {
		struct entry *e = LIST_ENTRY(at, struct entry, queued);
		found = e->due_ns <= now_ns && hand_out(e, ret);
		*ret_next_ns = MIN(*ret_next_ns, MAX(e->due_ns, now_ns + NS_PER_MS));
	}
	(void)pthread_mutex_unlock(&s->lock);
	return found;
}

void store_done(struct store *s, struct work *w, bool failed, int64_t now_ns)
{
	struct entry *e = CONTAINER_OF(w->memo, struct entry, memo);
	bool was_gone = !w->object;

	w->object = kube_json_free(w->object);
	(void)pthread_mutex_lock(&s->lock);
	e->failures = failed ? MIN(e->failures + 1, 16u) : 0;
	memcpy(e->awaited, w->awaited, sizeof e->awaited);
	want(s, e,
	     failed ? now_ns + backoff_after(e->failures, BACKOFF_FIRST_NS, BACKOFF_LAST_NS) : w->again_ns);
	if (was_gone && !e->text && e->due_ns == NEVER)
		entry_free(s, e);
	(void)pthread_mutex_unlock(&s->lock);
}
