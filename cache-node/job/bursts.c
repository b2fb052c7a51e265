/*
 * Changes are added up for each second. Seconds that follow each other without a gap form a burst, unless that would put deletions
 * together with the replacements of a program that writes all the time.
 */
#include "cache-node/job/bursts.h"

#include <errno.h>
#include <search.h>
#include <stdbool.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/message.h"

#define SECONDS_MAX 200000u /* that are kept; the oldest go first */

struct second {
	int64_t number, first_ns, last_ns;
	uint64_t deleted, replaced;
	bool has_deletions; /* of files or directories */
	char path[];        /* that contains all its files */
};

struct bursts {
	void *seconds; /* a tsearch tree, the newest first */
	size_t count;
	int64_t dropped; /* the newest second that was dropped, or 0 */
};

static int newest_first(const void *first, const void *second)
{
	const struct second *a = first, *b = second;

	return (a->number < b->number) - (a->number > b->number);
}

static void free_second(void *second)
{
	(void)mem_free(second);
}

struct bursts *bursts_new(void)
{
	return mem_calloc(1, sizeof(struct bursts));
}

struct bursts *bursts_free(struct bursts *b)
{
	if (b)
		tdestroy(b->seconds, free_second);
	return mem_free(b);
}

/* Cuts @top to the directory that also contains @path. */
static void widen(char *top, const char *path)
{
	size_t shared = 0, i = 0;

	for (; top[i] && top[i] == path[i]; i++)
		shared = top[i] == '/' ? i : shared;
	if (top[i] ? path[i] || top[i] != '/' : path[i] && path[i] != '/')
		i = shared;
	top[i] = '\0';
}

struct ordering {
	struct second **items;
	size_t count;
};

static void collect(const void *node, VISIT which, void *ordering)
{
	struct ordering *o = ordering;

	if (which == postorder || which == leaf)
		o->items[o->count++] = *(struct second *const *)node;
}

/* The caller frees the array; NULL without memory. */
static struct second **in_order(const struct bursts *b)
{
	struct ordering o = {(struct second **)mem_calloc(b->count + 1, sizeof(struct second *)), 0};

	if (o.items)
		twalk_r(b->seconds, collect, &o);
	return o.items;
}

static int drop_older_half(struct bursts *b)
{
	struct second **all = in_order(b);

	while (all && b->count > SECONDS_MAX / 2) {
		struct second *s = all[--b->count];

		b->dropped = s->number;
		(void)tdelete(s, &b->seconds, newest_first);
		(void)mem_free(s);
	}
	int r = all ? 0 : -ENOMEM;
	(void)mem_free((void *)all);
	return r;
}

int bursts_add(struct bursts *b, const char *path, int64_t time_ns, enum burst_change change)
{
	const struct second key = {.number = time_ns / NS_PER_S, .first_ns = time_ns, .last_ns = time_ns};
	int r = b->count == SECONDS_MAX ? drop_older_half(b) : 0;

	if (r || key.number <= b->dropped)
		return r;
	struct second *const *found = (struct second *const *)tfind(&key, &b->seconds, newest_first);
	struct second *s = found ? *found : mem_alloc(sizeof *s + strlen(path) + 1);
	if (s && !found) {
		*s = key;
		memcpy(s->path, path, strlen(path) + 1);
		s = tsearch(s, &b->seconds, newest_first) ? s : mem_free(s);
		b->count += s != NULL;
	}
	if (!s)
		return -ENOMEM;
	s->first_ns = MIN(s->first_ns, time_ns);
	s->last_ns = MAX(s->last_ns, time_ns);
	s->deleted += change == FILE_DELETED;
	s->replaced += change == FILE_REPLACED;
	s->has_deletions |= change != FILE_REPLACED;
	widen(s->path, path);
	return 0;
}

static bool continues(const struct second *older, const struct second *newer)
{
	return older->number + 1 == newer->number && older->has_deletions == newer->has_deletions;
}

int bursts_report(struct bursts *b, size_t max, Larder__V1__FileVersionsReply *reply)
{
	CLEANUP(mem_free) void *memory = (void *)in_order(b);
	struct second **next = (struct second **)memory;

	if (!next || !(reply->bursts = mem_calloc(max, sizeof(Larder__V1__ChangeBurst *))))
		return -ENOMEM;
	while (*next && reply->n_bursts < max) {
		Larder__V1__ChangeBurst m = LARDER__V1__CHANGE_BURST__INIT;
		char *path = (*next)->path;

		m.last_ns = (*next)->last_ns;
		do {
			m.first_ns = (*next)->first_ns;
			m.deleted += (*next)->deleted;
			m.replaced += (*next)->replaced;
			widen(path, (*next++)->path);
		} while (*next && continues(*next, next[-1]));
		if (!m.deleted && !m.replaced)
			continue;
		m.before_ns =
			(m.first_ns - 1) / NS_PER_MS * NS_PER_MS; /* times are typed with milliseconds */
		m.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)path};
		if (!(reply->bursts[reply->n_bursts] = message_copy(&m.base)))
			return -ENOMEM;
		reply->n_bursts++;
	}
	reply->more |= *next || b->dropped;
	return 0;
}
