#include "cache-node/job/snapshot_store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "cache-node/datasets/snapshots.h"
#include "cache-node/datasets/writable.h"
#include "common/base/clock.h"
#include "common/base/escape.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/snapshot_policy.h"
#include "common/dataset/writable.h"
#include "common/message.h"

#define READER_RENEWAL_NS (60 * NS_PER_S)
#define READER_REMOVAL_NS (2 * NS_PER_S) /* for the request, which is sent also after a cancellation */
#define STALE_READS_MAX   3u

/* ---- the record of a restore ---- */

static int write_reader(struct snapshot_store *s, struct err *err)
{
	char directory[SNAPSHOT_DIRECTORY_BYTES];

	s->reader_written_ns = clock_boot_ns();
	return destination_put_reader(
		&s->destination,
		snapshot_store_directory(s, s->queue->request.spec->snapshot->name, directory), s->reader,
		err);
}

/* The id depends only on what is restored where, so a repetition takes over the record of a restore that was killed.
 * The fill of a claim has a random one: a former builder node may still run it too, and would remove a shared record. */
int snapshot_store_protect(struct snapshot_store *s, struct err *err)
{
	const struct job_request *q = &s->queue->request;
	const Larder__V1__CopySpec *copy = q->spec->copy;
	char origin[SNAPSHOT_ORIGIN_BYTES], hex[HASH256_HEX];
	struct err why = {0};

	node_dataset_origin(q->dataset, origin);
	const char *const texts[] = {origin, copy->from, copy->to_namespace, copy->to_dataset, copy->to};
	struct hash_part parts[LENGTH(texts)];
	for (size_t i = 0; i < LENGTH(texts); i++)
		parts[i] = (struct hash_part){texts[i], strlen(texts[i]) + 1};
	struct hash256 hash = hash256_of_parts(parts, LENGTH(parts));
	if (copy->fill && getrandom(&hash, sizeof hash, 0) != sizeof hash)
		return -EIO;
	hash256_hex(&hash, hex);
	memcpy(s->reader, hex, sizeof s->reader - 1);
	int r = write_reader(s, &why);
	if (!source_is_refusal(r))
		return r ? err_copy(err, r, &why) : 0;
	*s->reader = '\0';
	s->queue->counts.unprotected = true;
	return 0;
}

/* A record that cannot be deleted expires. */
static void remove_reader(const struct snapshot_store *s)
{
	struct destination d = {.writer = s->destination.writer};
	char directory[SNAPSHOT_DIRECTORY_BYTES];

	d.writer.cancel = NULL;
	d.writer.timeout_ns = READER_REMOVAL_NS;
	(void)!destination_delete_reader(
		&d, snapshot_store_directory(s, s->queue->request.spec->snapshot->name, directory), s->reader,
		NULL);
}

/* ---- opening ---- */

static bool is_same_place(const struct snapshot_policy *a, const struct snapshot_policy *b)
{
	return dataset_sources_overlap(a->store->sources, b->store->sources) &&
	       dataset_write_location(a->store) == dataset_write_location(b->store);
}

const struct snapshot_policy *snapshot_next_policy(const struct file_queue *q, size_t *next)
{
	const struct dataset *spec = node_dataset_current_spec(q->request.dataset, NULL);
	const char *wanted = q->request.spec->snapshot->policy;

	while (*next < spec->snapshot_count) {
		const struct snapshot_policy *p = &spec->snapshots[(*next)++], *first = spec->snapshots;

		while (first != p && !is_same_place(first, p))
			first++;
		if (*wanted ? strcmp(p->name, wanted) == 0 : first == p)
			return p;
	}
	return NULL;
}

int snapshot_check_policy(const struct file_queue *q, struct err *err)
{
	const char *wanted = q->request.spec->snapshot->policy,
		   *dataset = node_dataset_name(q->request.dataset);

	if (snapshot_next_policy(q, &(size_t){0}))
		return 0;
	if (node_dataset_current_spec(q->request.dataset, NULL)->write.mode == WRITE_CACHE)
		return err_set(err, -ENOENT, "%s is a Cache volume, which has no snapshots", dataset);
	return *wanted ? err_set(err, -ENOENT, "spec.snapshots of %s has no policy called %.63s", dataset,
				 wanted)
		       : err_set(err, -ENOENT, "%s has no destination for snapshots; add spec.snapshots",
				 dataset);
}

static int renew(void *store, UNUSED struct err *err)
{
	struct snapshot_store *s = store;

	node_dataset_renew_destination(s->queue->request.dataset, s->policy, s->destination.writer.source,
				       &s->generation);
	if (*s->reader && clock_boot_ns() - s->reader_written_ns >= READER_RENEWAL_NS)
		(void)write_reader(s, NULL); /* the record outlasts several failures */
	return 0;
}

/* The records of multipart uploads let a later job abort those of a killed worker. The dot keeps them apart from job records. */
static int open_records(const struct snapshot_store *s)
{
	char name[32];

	(void)snprintf(name, sizeof name, "uploads.%" PRIx64, dataset_config_hash(s->policy->store));
	(void)mkdirat(s->queue->request.temp_dir_fd, name, 0700);
	return openat(s->queue->request.temp_dir_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
}

int snapshot_store_open(struct file_queue *q, const struct snapshot_policy *policy,
			struct snapshot_store **ret, struct err *err)
{
	CLEANUP(snapshot_store_free) struct snapshot_store *s = mem_calloc(1, sizeof *s);
	const char *scope = q->request.spec->snapshot->scope;

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	s->queue = q;
	s->policy = policy;
	s->records_fd = open_records(s);
	s->destination = (struct destination){{.cancel = &q->request.cancel->is_cancelled,
					       .timeout_ns = policy->store->sources->timeout_ns,
					       .records_fd = s->records_fd >= 0 ? &s->records_fd : NULL,
					       .awaits_credentials = true},
					      q->request.cancel};
	s->defaults.encryption_key = policy->encryption_key;
	s->destination.writer.defaults = &s->defaults;
	if (*scope)
		(void)snprintf(s->parent, sizeof s->parent, "namespace=%s/", scope);
	int r = node_dataset_open_destination(q->request.dataset, policy, &s->destination.writer.source, err);
	if (r)
		return r;
	q->watchers[0] = (struct queue_watcher){renew, s};
	*ret = TAKE(s);
	return 0;
}

struct snapshot_store *snapshot_store_free(struct snapshot_store *s)
{
	if (!s)
		return NULL;
	if (s->queue->watchers[0].ctx == s)
		s->queue->watchers[0].check = NULL;
	if (*s->reader)
		remove_reader(s);
	(void)source_free(s->destination.writer.source);
	(void)fd_close(s->records_fd);
	return mem_free(s);
}

const char *snapshot_store_directory(const struct snapshot_store *s, const char *name,
				     char ret[SNAPSHOT_DIRECTORY_BYTES])
{
	(void)snprintf(ret, SNAPSHOT_DIRECTORY_BYTES, "%s%s/", s->parent, name);
	return ret;
}

int snapshot_store_find(struct file_queue *q, bool may_lack, struct snapshot_store **ret, struct err *err)
{
	const char *name = q->request.spec->snapshot->name;
	const struct snapshot_policy *p, *found = NULL;
	int r = snapshot_check_policy(q, err);

	for (size_t next = 0; !r && (p = snapshot_next_policy(q, &next));) {
		CLEANUP(snapshot_store_free) struct snapshot_store *s = NULL;
		char directory[SNAPSHOT_DIRECTORY_BYTES];
		struct snapshot_directory has = {0};

		if ((r = snapshot_store_open(q, p, &s, err)) == 0)
			r = destination_look(&s->destination, snapshot_store_directory(s, name, directory),
					     &has, err);
		if (r || (!has.index.size && !has.attempt_count))
			continue;
		if (found)
			return err_set(
				err, -EINVAL,
				"the policies %s and %s both have a snapshot %s; choose one with --policy",
				found->name, p->name, name);
		found = p;
	}
	if (!r && !found)
		return may_lack ? 0
				: err_set(err, -ENOENT, "there is no snapshot %s; see larder snapshot list",
					  name);
	return r ? r : snapshot_store_open(q, found, ret, err);
}

/* ---- listing ---- */

/* @error may be NULL. The caller frees the result; NULL without memory. */
static Larder__V1__SnapshotInfo *info_of(const struct snapshot_store *s, const char *name,
					 struct snapshot_header h, bool is_complete, const char *error)
{
	Larder__V1__SnapshotInfo info = LARDER__V1__SNAPSHOT_INFO__INIT;
	char method[12], consistency[12], why[sizeof(struct err)];

	(void)snprintf(h.name, sizeof h.name, "%s", name);
	(void)snprintf(method, sizeof method, "%s", error ? "" : h.by_versions ? "Versions" : "Copy");
	(void)snprintf(consistency, sizeof consistency, "%s",
		       error        ? ""
		       : h.per_file ? "PerFile"
				    : "PointInTime");
	(void)snprintf(why, sizeof why, "%s", error ? error : "");
	info.name = h.name;
	info.policy = s->policy->name;
	info.complete = is_complete && !error;
	info.method = method;
	info.consistency = consistency;
	info.dataset = escape_printable(h.dataset);
	info.path = (ProtobufCBinaryData){strlen(h.path), (uint8_t *)h.path};
	info.created_ns = h.created_ns;
	info.files = h.files;
	info.bytes = h.bytes;
	info.used_bytes = h.used_bytes;
	info.copied_bytes = h.copied_bytes;
	info.scheduled = h.schedule[0] != '\0';
	info.expiry_days = (uint32_t)h.expiry_days;
	info.error = escape_printable(why);
	return message_copy(&info.base);
}

void snapshot_store_describe(const struct snapshot_store *s, const struct snapshot_header *h,
			     bool is_complete)
{
	struct file_queue *q = s->queue;
	Larder__V1__SnapshotInfo *info = info_of(s, q->request.spec->snapshot->name, *h, is_complete, NULL);

	if (!q->snapshots)
		q->snapshots = mem_calloc(1, sizeof(Larder__V1__SnapshotInfo *));
	if (q->snapshot_count && info)
		(void)message_free(&q->snapshots[--q->snapshot_count]->base);
	if (q->snapshots && info)
		q->snapshots[q->snapshot_count++] = info;
	else if (info)
		(void)message_free(&info->base);
}

struct listing {
	struct snapshot_store *store;
	pthread_mutex_t lock; /* guards the next */
	struct snapshot_list *list;
};

struct lookup {
	struct listing *listing;
	const char *name;
};

static int add_item(struct listing *l, const char *name, const struct snapshot_header *h, bool is_complete,
		    const char *error)
{
	struct listed_snapshot item = {.info = info_of(l->store, name, *h, is_complete, error),
				       .is_deleted = h->is_deleted};

	memcpy(item.attempt, h->attempt, sizeof item.attempt);
	memcpy(item.origin, h->origin, sizeof item.origin);
	memcpy(item.schedule, h->schedule, sizeof item.schedule);
	LOCK_GUARD(&l->lock);
	struct listed_snapshot *items =
		item.info ? mem_resize(l->list->items, l->list->count + 1, sizeof *items) : NULL;
	if (!items) {
		(void)message_free((ProtobufCMessage *)item.info);
		return -ENOMEM;
	}
	l->list->items = items;
	items[l->list->count++] = item;
	return 0;
}

static const struct stored_record *find_record(const struct snapshot_directory *has, const char *id)
{
	for (size_t i = 0; id && i < has->attempt_count; i++)
		if (strcmp(has->attempts[i].id, id) == 0)
			return &has->attempts[i].record;
	return !id && has->index.size ? &has->index : NULL;
}

/* Adds the index, or the attempt @id. One that has just been deleted is left out, but only if a new listing confirms that. */
static int list_record(const struct lookup *k, const char *directory, const char *id,
		       const struct stored_record *record, struct snapshot_header *h, struct err *err)
{
	const struct destination *d = &k->listing->store->destination;
	struct snapshot_directory now;
	int r = destination_read_header(d, directory, id, record, h, err);

	for (unsigned reads = 1; r == -ESTALE && reads < STALE_READS_MAX; reads++) {
		*h = (struct snapshot_header){0};
		if ((r = destination_look(d, directory, &now, err)) != 0 || !(record = find_record(&now, id)))
			return r;
		r = destination_read_header(d, directory, id, record, h, err);
	}
	if (r)
		*h = (struct snapshot_header){0};
	if (r == -ERR_CORRUPT || r == -ERR_UNSUPPORTED || r == -EACCES) /* such as an archived one */
		return add_item(k->listing, k->name, h, false, err_words(err, r));
	return r ? r : add_item(k->listing, k->name, h, !id, NULL);
}

static int list_one(void *lookup, struct err *err)
{
	const struct lookup *k = lookup;
	char directory[SNAPSHOT_DIRECTORY_BYTES], winner[SNAPSHOT_ATTEMPT_BYTES];
	struct snapshot_directory has;
	struct snapshot_header h = {0};
	int r = destination_look(&k->listing->store->destination,
				 snapshot_store_directory(k->listing->store, k->name, directory), &has, err);

	if (!r && has.index.size)
		r = list_record(k, directory, NULL, &has.index, &h, err);
	memcpy(winner, h.attempt, sizeof winner);
	if (has.index.size && !*winner) /* any of them may be that of the index */
		return r;
	for (size_t i = 0; !r && i < has.attempt_count; i++)
		if (strcmp(has.attempts[i].id, winner) != 0)
			r = list_record(k, directory, has.attempts[i].id, &has.attempts[i].record, &h, err);
	return r;
}

static int compare_items(const void *first, const void *second)
{
	const Larder__V1__SnapshotInfo *a = ((const struct listed_snapshot *)first)->info,
				       *b = ((const struct listed_snapshot *)second)->info;

	return a->created_ns == b->created_ns  ? strcmp(a->name, b->name)
	       : a->created_ns < b->created_ns ? -1
					       : 1;
}

int snapshot_store_list(struct snapshot_store *s, const char *name, struct snapshot_list *list,
			struct err *err)
{
	struct listing l = {s, PTHREAD_MUTEX_INITIALIZER, list};
	struct dataset_list names = {0};
	int r = *name ? dataset_list_add(&names, name, 1)
		      : destination_list(&s->destination, s->parent, &names, err);
	struct lookup *lookups = mem_calloc(names.count + 1, sizeof *lookups);

	for (size_t i = 0; !r && lookups && i < names.count; i++) {
		lookups[i] = (struct lookup){&l, names.items[i]};
		r = file_queue_start(s->queue, names.items[i], list_one, &lookups[i], err);
	}
	r = file_queue_drain(s->queue, r || lookups ? r : -ENOMEM, err);
	if (list->count)
		qsort(list->items, list->count, sizeof *list->items, compare_items);
	(void)mem_free(lookups);
	dataset_list_done(&names);
	return r;
}

void snapshot_list_done(struct snapshot_list *list)
{
	for (size_t i = 0; i < list->count; i++)
		(void)message_free((ProtobufCMessage *)list->items[i].info);
	(void)mem_free(list->items);
	*list = (struct snapshot_list){0};
}
