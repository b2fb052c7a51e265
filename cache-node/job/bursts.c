/*
 * Changes in adjacent seconds form a burst, as long as all the versions that it loses existed before it began. So the time before a
 * burst brings all of them back. Deletions may pause for a minute.
 *
 * A program that writes all the time loses versions that are only a second or two old. Those *recent* versions never divide a
 * burst of older ones, and the rest of them share one burst, so that they do not fill the list.
 *
 * A deletion can reach the store after files that were written later. So the time before deletions also lies before the uploads
 * that led up to them without a break, as far as the lost versions existed by then.
 *
 * A directory is marked as incomplete before its files are replaced, so the time before such a burst is that before the marker.
 */
#include "cache-node/job/bursts.h"

#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/message.h"
#include "common/namespace/paths.h"

#define GROUPS_MAX       100000u         /* of each kind; the oldest go first */
#define REMOVAL_PAUSE_NS (60 * NS_PER_S) /* a failed deletion is retried within half of this */

enum group_kind { DELETIONS, REPLACEMENTS, RECENT, UPLOADS, GROUP_KINDS };

/* The deletions, the replacements or the uploads of one second, or those to recent versions in one millisecond. */
struct group {
	int64_t slot, first_ns, last_ns;
	int64_t written_ns; /* of the newest version that it loses */
	int64_t pending_ns; /* since when uploads may have waited */
	uint64_t deleted, replaced;
	enum group_kind kind;
	bool is_taken;
	char path[]; /* that contains all its files */
};

struct group_tree {
	void *root; /* of tsearch() */
	size_t count;
	int64_t dropped; /* the newest slot that was dropped, or 0 */
};

struct marker {
	int64_t from_ns, until_ns;
	char path[];
};

struct bursts {
	struct group_tree trees[GROUP_KINDS];
	void *markers; /* of tsearch(), the newest first */
};

static int newest_slot_first(const void *first, const void *second)
{
	const struct group *a = first, *b = second;

	return (a->slot < b->slot) - (a->slot > b->slot);
}

static int newest_first(const void *first, const void *second)
{
	const struct group *a = *(struct group *const *)first, *b = *(struct group *const *)second;

	return (a->first_ns < b->first_ns) - (a->first_ns > b->first_ns);
}

static bool is_adjacent(int64_t older_ns, int64_t newer_ns)
{
	return older_ns / NS_PER_S + 1 >= newer_ns / NS_PER_S;
}

static void free_group(void *group)
{
	(void)mem_free(group);
}

struct bursts *bursts_new(void)
{
	return mem_calloc(1, sizeof(struct bursts));
}

struct bursts *bursts_free(struct bursts *b)
{
	for (size_t i = 0; b && i < LENGTH(b->trees); i++)
		tdestroy(b->trees[i].root, free_group);
	if (b)
		tdestroy(b->markers, free_group);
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

static void absorb(struct group *into, const struct group *g, const char *path)
{
	into->first_ns = MIN(into->first_ns, g->first_ns);
	into->last_ns = MAX(into->last_ns, g->last_ns);
	into->written_ns = MAX(into->written_ns, g->written_ns);
	into->pending_ns = MIN(into->pending_ns, g->pending_ns);
	into->deleted += g->deleted;
	into->replaced += g->replaced;
	widen(into->path, path);
}

struct group_list {
	struct group **items;
	size_t count;
};

static void collect(const void *node, VISIT which, void *list)
{
	struct group_list *l = list;

	if (which == postorder || which == leaf)
		l->items[l->count++] = *(struct group *const *)node;
}

static int drop_older_half(struct group_tree *t)
{
	CLEANUP(mem_free) void *memory = mem_calloc(t->count, sizeof(struct group *));
	struct group_list all = {(struct group **)memory, 0};

	if (!memory)
		return -ENOMEM;
	twalk_r(t->root, collect, &all);
	while (t->count > GROUPS_MAX / 2) {
		struct group *g = all.items[--t->count];

		t->dropped = g->slot;
		(void)tdelete(g, &t->root, newest_slot_first);
		(void)mem_free(g);
	}
	return 0;
}

static int add_group(struct bursts *b, const struct group *one, const char *path)
{
	struct group_tree *t = &b->trees[one->kind];
	int r = t->count == GROUPS_MAX ? drop_older_half(t) : 0;

	if (r || one->slot <= t->dropped)
		return r;
	struct group *const *found = (struct group *const *)tfind(one, &t->root, newest_slot_first);
	if (found) {
		absorb(*found, one, path);
		return 0;
	}
	struct group *g = mem_alloc(sizeof *g + strlen(path) + 1);
	if (g) {
		*g = *one;
		memcpy(g->path, path, strlen(path) + 1);
		g = tsearch(g, &t->root, newest_slot_first) ? g : mem_free(g);
	}
	t->count += g != NULL;
	return g ? 0 : -ENOMEM;
}

int bursts_add(struct bursts *b, const char *path, int64_t written_ns, int64_t time_ns,
	       enum burst_change change)
{
	enum group_kind kind = is_adjacent(written_ns, time_ns) ? RECENT
			       : change == FILE_REPLACED        ? REPLACEMENTS
								: DELETIONS;

	return add_group(b,
			 &(struct group){.slot = time_ns / (kind == RECENT ? NS_PER_MS : NS_PER_S),
					 .first_ns = time_ns,
					 .last_ns = time_ns,
					 .written_ns = written_ns,
					 .deleted = change == FILE_DELETED,
					 .replaced = change == FILE_REPLACED,
					 .kind = kind},
			 path);
}

int bursts_add_upload(struct bursts *b, int64_t time_ns, int64_t from_ns, int64_t until_ns)
{
	return add_group(b,
			 &(struct group){.slot = time_ns / NS_PER_S,
					 .first_ns = time_ns,
					 .last_ns = until_ns,
					 .pending_ns = from_ns,
					 .kind = UPLOADS},
			 "");
}

static int newest_marker_first(const void *first, const void *second)
{
	const struct marker *a = first, *b = second;

	return a->from_ns != b->from_ns ? (a->from_ns < b->from_ns) - (a->from_ns > b->from_ns)
					: strcmp(a->path, b->path);
}

int bursts_add_marker(struct bursts *b, const char *path, int64_t from_ns, int64_t until_ns)
{
	struct marker *m = mem_alloc(sizeof *m + strlen(path) + 1);

	if (!m)
		return -ENOMEM;
	*m = (struct marker){from_ns, until_ns};
	memcpy(m->path, path, strlen(path) + 1);
	struct marker *const *found = (struct marker *const *)tsearch(m, &b->markers, newest_marker_first);
	if (found)
		(*found)->until_ns = MAX((*found)->until_ns, until_ns);
	if (!found || *found != m)
		(void)mem_free(m);
	return found ? 0 : -ENOMEM;
}

/* Times are typed with milliseconds. */
static int64_t just_before(int64_t ns)
{
	return (ns - 1) / NS_PER_MS * NS_PER_MS;
}

struct time_search {
	const char *path;
	int64_t at_ns;
	int64_t written_ns; /* a marker below the path moves the time only if it stays at or after this */
};

static void avoid_marker(const void *node, VISIT which, void *search)
{
	const struct marker *m = *(struct marker *const *)node;
	struct time_search *s = search;

	if ((which != postorder && which != leaf) || s->at_ns < m->from_ns || s->at_ns >= m->until_ns)
		return;
	if (path_is_within(s->path, m->path) ||
	    (path_is_within(m->path, s->path) && s->written_ns <= just_before(m->from_ns)))
		s->at_ns = just_before(m->from_ns);
}

static int64_t avoid_markers(const struct bursts *b, struct time_search s)
{
	twalk_r(b->markers, avoid_marker, &s);
	return s.at_ns;
}

int64_t bursts_unmarked_time(struct bursts *b, const char *path, int64_t at_ns)
{
	return avoid_markers(b, (struct time_search){path, at_ns, INT64_MAX});
}

struct upload_search {
	int64_t before_ns; /* the burst's start */
	int64_t first_ns;  /* of the uploads that led up to it */
	int64_t busy_ns;   /* since when uploads were pending without a break */
};

/* An upload that began long before may still have led up to the burst, so all are visited, from the newest on. */
static void follow_uploads(const void *node, VISIT which, void *search)
{
	const struct group *g = *(struct group *const *)node;
	struct upload_search *s = search;

	if ((which != postorder && which != leaf) || g->first_ns >= s->before_ns ||
	    !is_adjacent(g->last_ns, s->busy_ns))
		return;
	s->first_ns = g->first_ns;
	s->busy_ns = MIN(s->busy_ns, g->pending_ns);
}

static int64_t time_before(const struct bursts *b, const struct group *burst)
{
	struct upload_search s = {burst->first_ns, burst->first_ns, burst->first_ns};
	int64_t existed_ns = just_before(burst->written_ns) + NS_PER_MS;

	if (burst->deleted)
		twalk_r(b->trees[UPLOADS].root, follow_uploads, &s);
	return MIN(MAX(just_before(s.first_ns), existed_ns), just_before(burst->first_ns));
}

static void take(struct group *burst, struct group *g)
{
	absorb(burst, g, g->path);
	g->is_taken = true;
}

/* Adds the groups of one kind from @next on that fit @burst. A @steady one takes all that are adjacent. */
static void extend(struct group *burst, struct group **next, enum group_kind kind, bool steady)
{
	int64_t pause_ns = kind == DELETIONS ? REMOVAL_PAUSE_NS : 0;

	for (; *next && is_adjacent((*next)->first_ns, burst->first_ns - pause_ns); next++) {
		struct group *g = *next;

		if (g == burst || g->is_taken || g->kind != kind)
			continue;
		if (steady || MAX(g->written_ns, burst->written_ns) < MIN(g->first_ns, burst->first_ns))
			take(burst, g);
		else if (g->first_ns < burst->first_ns)
			return;
	}
}

/* Replacements come last, so that an earlier overwrite does not move a removal's time before its newest files. */
static void form_bursts_of(struct group **all, enum group_kind kind)
{
	for (struct group **at = all; *at; at++) {
		struct group *burst = *at, **newest = at;

		if (burst->is_taken || burst->kind != kind)
			continue;
		while (newest > all && is_adjacent(burst->last_ns, newest[-1]->last_ns))
			newest--;
		extend(burst, at, kind, false);
		extend(burst, newest, RECENT, false);
		if (kind == DELETIONS)
			extend(burst, newest, REPLACEMENTS, false);
	}
}

/* Leaves each burst in one of its groups, and marks the others as taken. @all is the newest first, and ends with NULL. */
static void form_bursts(struct group **all)
{
	form_bursts_of(all, DELETIONS);
	form_bursts_of(all, REPLACEMENTS);
	for (struct group **at = all; *at; at++)
		if (!(*at)->is_taken && (*at)->kind == RECENT)
			extend(*at, at, RECENT, at > all && is_adjacent((*at)->last_ns, at[-1]->first_ns));
}

int bursts_report(struct bursts *b, size_t max, Larder__V1__FileVersionsReply *reply)
{
	CLEANUP(mem_free)
	void *memory = mem_calloc(b->trees[DELETIONS].count + b->trees[REPLACEMENTS].count +
					  b->trees[RECENT].count + 1,
				  sizeof(struct group *));
	struct group_list all = {(struct group **)memory, 0};

	if (!memory || !(reply->bursts = mem_calloc(max, sizeof(Larder__V1__ChangeBurst *))))
		return -ENOMEM;
	for (size_t i = 0; i < UPLOADS; i++) {
		twalk_r(b->trees[i].root, collect, &all);
		reply->more |= b->trees[i].dropped != 0;
	}
	qsort(memory, all.count, sizeof(struct group *), newest_first);
	form_bursts(all.items);
	qsort(memory, all.count, sizeof(struct group *), newest_first);
	for (struct group **next = all.items; *next; next++) {
		struct group *g = *next;
		Larder__V1__ChangeBurst m = LARDER__V1__CHANGE_BURST__INIT;

		if (g->is_taken || (!g->deleted && !g->replaced))
			continue;
		if (reply->n_bursts == max) {
			reply->more = true;
			break;
		}
		m.first_ns = g->first_ns;
		m.last_ns = g->last_ns;
		m.deleted = g->deleted;
		m.replaced = g->replaced;
		m.before_ns =
			avoid_markers(b, (struct time_search){g->path, time_before(b, g), g->written_ns});
		m.path = (ProtobufCBinaryData){strlen(g->path), (uint8_t *)g->path};
		if (!(reply->bursts[reply->n_bursts] = message_copy(&m.base)))
			return -ENOMEM;
		reply->n_bursts++;
	}
	return 0;
}
