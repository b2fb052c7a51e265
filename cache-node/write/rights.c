/*
 * Keeps modes, owners and symbolic links in the metadata of objects, as s3fs does: `mode`, `uid` and `gid` in decimal, and a link
 * as an object with its target. Listings lack metadata, so a mount asks for it at the first lookup of a name from the store.
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/write/internal.h"
#include "common/base/mem.h"

#define BATCH_MAX  16u
#define TIMEOUT_NS (2 * NS_PER_S)
#define OUTAGE_NS  (10 * NS_PER_S)

static const char *const names[] = {"mode", "uid", "gid"};
static const uint32_t bits[] = {NS_ATTR(MODE), NS_ATTR(UID), NS_ATTR(GID)};

bool volume_stores_rights(const struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return v->format >= 2 && spec->source_count && spec->sources->kind != SOURCE_FILE &&
	       spec->sources->kind != SOURCE_HDFS;
}

void rights_to_attributes(const NsInode *n, struct send_attributes *a)
{
	const uint32_t values[] = {S_ISLNK(n->mode) ? S_IFLNK | 0777 : n->mode, n->uid, n->gid};
	uint32_t unset = n->defaults & ~(S_ISLNK(n->mode) ? (uint32_t)NS_ATTR(MODE) : 0);
	size_t *count = &a->attributes.metadata_count;

	a->attributes.adds_metadata = !*count;
	for (size_t i = 0; i < LENGTH(names); i++) {
		size_t at = 0;
		while (at < *count && strcmp(a->metadata[at].name, names[i]) != 0)
			at++;
		if (unset & bits[i] || at == SOURCE_METADATA_MAX)
			continue;
		(void)snprintf(a->rights[i], sizeof a->rights[i], "%u", values[i]);
		a->metadata[at] = (struct source_metadata){names[i], a->rights[i]};
		*count += at == *count;
	}
}

/* ---- from the store ---- */

struct batch {
	struct volume *volume;
	const char *dir_path;
	pthread_mutex_t lock;
	pthread_cond_t done;
	unsigned running;
};

/* One entry, while the store is asked for it. */
struct question {
	struct work_item work;
	struct batch *batch;
	const NsInode *entry;
	NsInode answer;
	int result;
	char target[NS_PATH_MAX + 1];
};

/* rclone writes modes in octal. Read so, they are files or directories, which the decimal ones of s3fs never are. */
static bool parse_value(size_t index, const char *text, uint32_t *ret)
{
	size_t len = strspn(text, "0123456789");

	if (!len || len > 10 || text[len])
		return false;
	unsigned long long value = strtoull(text, NULL, 10), octal = strtoull(text, NULL, 8);
	bool is_octal = *text == '0' || (len == 6 && S_ISREG(octal)) || (value < S_IFLNK && S_ISDIR(octal));
	*ret = (uint32_t)(bits[index] == NS_ATTR(MODE) && is_octal ? octal : value);
	return value < UINT32_MAX;
}

static void take_metadata(const struct source_attributes *a, NsInode *n)
{
	uint32_t *const values[] = {&n->mode, &n->uid, &n->gid};

	for (size_t k = 0; k < a->metadata_count; k++)
		for (size_t i = 0; i < LENGTH(names); i++)
			if (strcmp(a->metadata[k].name, names[i]) == 0 &&
			    parse_value(i, a->metadata[k].value, values[i]))
				n->defaults &= ~bits[i];
}

static int read_target(struct question *q)
{
	CLEANUP(content_unref) struct content *c = NULL;
	struct err err = {0};

	int r = content_fetch(q->batch->volume, q->entry->id, &c);
	if (r || c->reply->inode->size != q->entry->size ||
	    (r = content_read(c, 0, 0, (uint8_t *)q->target, (uint32_t)q->entry->size, &err)) != 0)
		return r;
	if (strlen(q->target) == q->entry->size)
		q->answer.target = q->target;
	return 0;
}

static int ask_store(struct question *q, struct source_description *d)
{
	const NsInode *n = q->entry;
	char path[NS_PATH_MAX + NS_NAME_MAX + 2], key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct err err = {0};

	(void)snprintf(path, sizeof path, "%s%s", q->batch->dir_path, n->name);
	if (store_key_of(n->object ? n->object->path : path, key, &err) != 0)
		return 0;
	int r = upload_writer(q->batch->volume, &writer, &err);
	writer.timeout_ns = TIMEOUT_NS;
	if (!r)
		r = (S_ISDIR(n->mode) ? source_describe_marker : source_describe)(&writer, key, d, &err);
	/* Most directories have no marker, which S3 answers with 403 if a policy confines listings to a prefix. */
	if (r)
		return r == -ERR_UNREACHABLE || r == -ECANCELED || r == -ENOMEM ||
				       (r == -EACCES && !S_ISDIR(n->mode))
			       ? r
			       : 0;
	take_metadata(&d->attributes, &q->answer);
	return S_ISLNK(q->answer.mode) && S_ISREG(n->mode) && n->whole && n->size && n->size <= NS_PATH_MAX
		       ? read_target(q)
		       : 0;
}

static void run_question(struct work_item *work)
{
	struct question *q = CONTAINER_OF(work, struct question, work);
	CLEANUP(mem_free) void *description = mem_alloc(sizeof(struct source_description));

	q->answer = (NsInode){NS_INIT(inode), .id = q->entry->id,
			      .defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID)};
	q->result = description ? ask_store(q, description) : -ENOMEM;
	LOCK_GUARD(&q->batch->lock);
	q->batch->running--;
	(void)pthread_cond_signal(&q->batch->done);
}

/* Asks for the entries of @page that need it, all at once. Returns their number. */
static size_t ask_all(struct volume *v, const NsReply *page, struct question *questions)
{
	struct batch b = {.volume = v,
			  .dir_path = page->path,
			  .lock = PTHREAD_MUTEX_INITIALIZER,
			  .done = PTHREAD_COND_INITIALIZER};
	size_t count = 0;

	LOCK_GUARD(&b.lock);
	for (size_t i = 0; i < MIN(page->n_entries, (size_t)BATCH_MAX); i++) {
		if (!page->entries[i]->rights_unknown)
			continue;
		questions[count] =
			(struct question){.work.run = run_question, .batch = &b, .entry = page->entries[i]};
		b.running++;
		blocking_pool_add(&v->parts, &questions[count++].work);
	}
	while (b.running)
		(void)pthread_cond_wait(&b.done, &b.lock);
	for (size_t i = 0; i < count; i++)
		questions[i].batch = NULL;
	return count;
}

/* How many entries to ask for now; more, the more of that directory were looked up already. */
static uint32_t batch_size(struct volume *v, const NsInode *n)
{
	struct directory_rights *d = &v->rights[n->parent % MISS_SLOTS];

	LOCK_GUARD(&v->lock);
	if (d->dir != n->parent)
		*d = (struct directory_rights){.dir = n->parent};
	d->asked++;
	return (uint32_t)MIN((d->asked + 1) / 2, BATCH_MAX);
}

/* Has the namespace learn the rights of @n and of up to @count - 1 entries after it. Returns whether it has learned any. */
static bool describe(struct volume *v, const NsInode *n, uint32_t count)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	CLEANUP(mem_free) void *memory = mem_calloc(count, sizeof(struct question));
	struct question *questions = memory;
	NsInode *answers[BATCH_MAX];
	NsRequest q = {NS_REQUEST(DESCRIBE), .entries = answers};
	char from[NS_NAME_MAX + 2];

	(void)snprintf(from, sizeof from, "%s%s", n->name, S_ISDIR(n->mode) ? "/" : "");
	if (!questions || volume_send(v, NULL,
				      (NsRequest){NS_REQUEST(LIST), .inode = n->parent, .path = from,
						  .count = count, .importing = true},
				      &page) != 0)
		return false;
	size_t asked = ask_all(v, page, questions);
	for (size_t i = 0; i < asked; i++) {
		if (questions[i].result == -ERR_UNREACHABLE)
			v->describe_after_ns = clock_mono_ns() + OUTAGE_NS;
		if (!questions[i].result)
			answers[q.n_entries++] = &questions[i].answer;
	}
	return !asked || (q.n_entries && volume_send(v, NULL, q, &reply) == 0);
}

bool rights_describe_directory(struct volume *v, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = dir}, &reply) != 0 ||
	       !reply->inode->rights_unknown || describe(v, reply->inode, 1);
}

int volume_lookup_with_rights(struct volume *v, uint64_t dir, const char *name, NsReply **ret)
{
	int r = volume_lookup(v, dir, name, ret);

	if (r || !(*ret)->inode->rights_unknown || clock_mono_ns() < v->describe_after_ns)
		return r;
	if (!describe(v, (*ret)->inode, batch_size(v, (*ret)->inode)))
		return 0;
	*ret = ns_reply_free(*ret);
	return volume_lookup(v, dir, name, ret);
}
