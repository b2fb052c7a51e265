#include "cache-node/datasets/survey.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/sync/filter.h"
#include "cache-node/sync/query.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define AT_ONCE    16u /* directories */
#define MEMORY_MAX ((size_t)32 << 20)

struct survey {
	const struct survey_request *request;
	pthread_mutex_t lock; /* guards the rest */
	struct sync_filter filter;
	struct survey_list *files, directories;
	uint64_t entries;
	size_t memory;
};

static int add(struct survey *s, struct survey_list *l, const struct source_entry *e)
{
	size_t bytes = sizeof(struct survey_file) + e->key_len + 2;

	s->memory += bytes + 2 * sizeof(void *);
	if (s->memory > MEMORY_MAX)
		return -EOVERFLOW;
	if (l->count == l->room) {
		struct survey_file **more = mem_resize(l->items, 2 * l->room + 64, sizeof(void *));
		if (!more)
			return -ENOMEM;
		l->items = more;
		l->room = 2 * l->room + 64;
	}
	struct survey_file *f = mem_calloc(1, bytes);
	if (!f)
		return -ENOMEM;
	f->size = e->size;
	f->validator = e->validator;
	memcpy(f->key, e->key, e->key_len);
	f->key[e->key_len] = e->type == SOURCE_TYPE_DIR && e->key_len ? '/' : 0;
	l->items[l->count++] = f;
	return 0;
}

/* One directory that is being listed. */
struct level {
	struct survey *survey;
	size_t key_len;
	struct query *query;
};

static int on_entry(void *ctx, const struct source_entry *e)
{
	const struct level *l = ctx;
	struct survey *s = l->survey;

	LOCK_GUARD(&s->lock);
	if (++s->entries > s->request->entries_max)
		return -E2BIG;
	if (e->type == SOURCE_TYPE_DIR) /* not its own marker */
		return e->key_len > l->key_len && !sync_filter_skips_directory(&s->filter, e->key, e->key_len)
			       ? add(s, &s->directories, e)
			       : 0;
	return e->type == SOURCE_TYPE_FILE && e->size && !e->archived && e->key_len <= SOURCE_KEY_MAX &&
			       sync_filter_takes_file(&s->filter, e->key, e->key_len)
		       ? add(s, s->files, e)
		       : 0;
}

/* Lists @count directories from number @first on. */
static int list_some(struct survey *s, size_t first, size_t count)
{
	struct level levels[AT_ONCE];
	const char *keys[AT_ONCE];
	int r = 0;

	for (size_t i = 0; i < count; i++) /* before a listing moves the array */
		keys[i] = s->directories.items[first + i]->key;
	for (size_t i = 0; i < count; i++) {
		levels[i] = (struct level){.survey = s, .key_len = strlen(keys[i])};
		levels[i].query =
			query_start(&(struct query_request){.kind = QUERY_LEVEL,
							    .source = s->request->source,
							    .key = keys[i],
							    .timeout_ns = s->request->spec->timeout_ns,
							    .entry = on_entry,
							    .ctx = &levels[i]});
	}
	for (size_t i = 0; i < count; i++) {
		int one = query_finish(levels[i].query, s->request->stop, NULL);
		r = r ? r : MIN(one, 0);
	}
	return r;
}

int survey_run(const struct survey_request *q, struct survey_list *ret)
{
	struct survey s = {.request = q, .filter = {.source = q->spec}, .files = ret};
	size_t len = strlen(q->directory);

	(void)pthread_mutex_init(&s.lock, NULL);
	int r = add(&s, &s.directories,
		    &(struct source_entry){
			    .type = SOURCE_TYPE_DIR, .key = q->directory, .key_len = len - (len > 0)});
	for (size_t done = 0, count; !r && done < s.directories.count; done += count) {
		count = MIN(s.directories.count - done, (size_t)AT_ONCE);
		r = list_some(&s, done, count);
	}
	survey_list_done(&s.directories);
	(void)pthread_mutex_destroy(&s.lock);
	return r;
}

void survey_list_done(struct survey_list *l)
{
	for (size_t i = 0; i < l->count; i++)
		(void)mem_free(l->items[i]);
	(void)mem_free(l->items);
	*l = (struct survey_list){.items = NULL};
}
