#include "common/namespace/wakeups.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/mem.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/id.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sweep.h"

struct wakeup {
	uint64_t node, dataset; /* the first is the hash of a name */
};

struct wakeup_list {
	struct wakeup *items; /* owned */
	size_t count, capacity;
};

struct wakeups {
	struct wakeup_list results; /* sorted */
	uint64_t round;

	/* Of the round that is under way */
	struct wakeup_list next, live; /* the second has no datasets */
	bool live_is_sorted;
	uint64_t first_node;
};

struct examination {
	struct txn txn;
	struct wakeups *wakeups;
};

static int compare(const void *left, const void *right)
{
	const struct wakeup *a = left, *b = right;

	if (a->node != b->node)
		return a->node < b->node ? -1 : 1;
	return (a->dataset > b->dataset) - (a->dataset < b->dataset);
}

static void sort(struct wakeup_list *l)
{
	if (l->count)
		qsort(l->items, l->count, sizeof *l->items, compare);
}

static int add(struct wakeup_list *l, struct wakeup item)
{
	if (l->count == l->capacity) {
		struct wakeup *items = mem_resize(l->items, 2 * l->capacity + 16, sizeof *items);

		if (!items)
			return -ENOMEM;
		l->items = items;
		l->capacity = 2 * l->capacity + 16;
	}
	l->items[l->count++] = item;
	return 0;
}

struct wakeups *wakeups_new(void)
{
	return mem_calloc(1, sizeof(struct wakeups));
}

struct wakeups *wakeups_free(struct wakeups *w)
{
	if (w) {
		(void)mem_free(w->results.items);
		(void)mem_free(w->next.items);
		(void)mem_free(w->live.items);
	}
	return mem_free(w);
}

int wakeups_add_node(struct wakeups *w, const char *name)
{
	if (!w->live.count)
		w->first_node = key_hash(name);
	w->live_is_sorted = false;
	return add(&w->live, (struct wakeup){.node = key_hash(name)});
}

static void wake(struct examination *e, uint64_t node)
{
	txn_require(&e->txn, add(&e->wakeups->next, (struct wakeup){node, e->txn.dataset}) == 0, -ENOMEM);
}

/* A holder may have lost its disk, and only it can find that out. The first node counts the data of those that are not live. */
static void wake_holder(struct examination *e, uint64_t node)
{
	const struct wakeup_list *live = &e->wakeups->live;
	bool is_live = bsearch(&(struct wakeup){.node = node}, live->items, live->count, sizeof *live->items,
			       compare) != NULL;

	wake(e, is_live ? node : e->wakeups->first_node);
}

static void examine(struct txn *t)
{
	struct examination *e = CONTAINER_OF(t, struct examination, txn);
	const struct wakeups *w = e->wakeups;

	t->totals = txn_get(t, key_table(t, TABLE_TOTALS), NS_TYPE(totals));
	if (!t->totals)
		return;
	t->now = MAX(t->now, t->totals->clock_ns);
	for (struct scan s = blob_holder_scan(t); t->totals->staged_bytes && scan_next(t, &s);)
		wake_holder(e, key_number(&s.at, 0));
	for (struct scan s = delegation_scan(t); t->totals->delegations && scan_next(t, &s);) {
		const NsDelegation *d = txn_decode(t, NS_TYPE(delegation), s.value);

		for (size_t i = 0; i < d->n_logs; i++)
			wake_holder(e, key_hash(d->logs[i]));
	}
	/* Only a node that stays in contact can give up on a reader that has died with such a file open. */
	if (t->totals->unlinked && t->now - ns_last_survey_ns(t->totals) > policy_of(t)->takeover_ns)
		wake(e, w->first_node);
	ns_op_poll(t);
	/* Each round takes another node, because the last one may be sick. */
	if ((t->reply.due_ns && t->reply.due_ns <= t->now) || sweep_is_overdue(t))
		wake(e, w->live.items[(t->dataset / DATA_GROUPS_MAX + w->round) % w->live.count].node);
}

int wakeups_examine(struct wakeups *w, const struct kv_view *view, uint32_t format, uint64_t dataset,
		    int64_t now_ns)
{
	const NsRequest poll = LARDER__NS__REQUEST__INIT;
	struct examination e = {.txn = {.view = view,
					.format = format,
					.dataset = dataset,
					.now = now_ns,
					.q = &poll,
					.reply = {NS_INIT(reply)}},
				.wakeups = w};

	if (!w->live_is_sorted)
		sort(&w->live);
	w->live_is_sorted = true;
	int r = w->live.count ? txn_run(&e.txn, examine) : 0;

	txn_done(&e.txn);
	return r;
}

void wakeups_end_round(struct wakeups *w)
{
	sort(&w->next);
	(void)mem_free(w->results.items);
	w->results = w->next;
	w->next = (struct wakeup_list){0};
	w->live.count = 0;
	w->round++;
}

uint64_t *wakeups_for(const struct wakeups *w, const char *node, size_t *ret_count)
{
	const struct wakeup *items = w->results.items;
	uint64_t hash = key_hash(node);
	size_t first = 0, end;

	for (end = w->results.count; first < end;) {
		size_t middle = first + (end - first) / 2;

		if (items[middle].node < hash)
			first = middle + 1;
		else
			end = middle;
	}
	while (end < w->results.count && items[end].node == hash)
		end++;
	uint64_t *ids = first < end ? mem_calloc(end - first, sizeof *ids) : NULL;

	*ret_count = 0;
	for (size_t i = first; ids && i < end; i++)
		if (i == first || items[i].dataset != items[i - 1].dataset)
			ids[(*ret_count)++] = items[i].dataset;
	return ids;
}
