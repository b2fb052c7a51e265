#include "common/namespace/openers.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/records/records.h"

#define SLOT_BITS 8u

/* All times are values of Totals.clock_ns. A report covers those before its own. */
struct opener {
	uint64_t node;
	int64_t reported_ns, any_file_ns;
	int64_t *file_ns; /* owned; by openers_slot_of() */
};

struct openers {
	struct opener *items; /* owned; sorted by node. It has every reader */
	size_t count;
	int64_t clock_ns;
	uint64_t delegations;
};

size_t openers_slot_of(uint64_t file)
{
	return file * UINT64_C(0x9e3779b97f4a7c15) >> (64 - SLOT_BITS);
}

/* Where @node is, or belongs. */
static size_t position_of(const struct openers *o, uint64_t node)
{
	size_t first = 0;

	for (size_t end = o->count; first < end;) {
		size_t middle = first + (end - first) / 2;

		if (o->items[middle].node < node)
			first = middle + 1;
		else
			end = middle;
	}
	return first;
}

static struct opener *find(const struct openers *o, uint64_t node)
{
	size_t at = o ? position_of(o, node) : 0;

	return o && at < o->count && o->items[at].node == node ? &o->items[at] : NULL;
}

static struct opener *find_or_add(struct openers *o, struct txn *t, uint64_t node)
{
	struct opener *known = find(o, node);

	if (known)
		return known;
	size_t at = position_of(o, node);
	struct opener *items = mem_resize(o->items, o->count + 1, sizeof *items);

	txn_require(t, items, -ENOMEM);
	o->items = items;
	int64_t *file_ns = mem_calloc(1u << SLOT_BITS, sizeof *file_ns);

	txn_require(t, file_ns, -ENOMEM);
	memmove(&items[at + 1], &items[at], (o->count++ - at) * sizeof *items);
	items[at] = (struct opener){.node = node, .file_ns = file_ns};
	return &items[at];
}

struct openers *openers_free(struct openers *o)
{
	for (size_t i = 0; o && i < o->count; i++)
		(void)mem_free(o->items[i].file_ns);
	if (o)
		(void)mem_free(o->items);
	return mem_free(o);
}

void openers_note_file(struct openers *o, uint64_t node, uint64_t file)
{
	struct opener *one = find(o, node);

	if (one)
		one->file_ns[openers_slot_of(file)] = o->clock_ns;
}

void openers_note_any_file(struct openers *o, uint64_t node)
{
	struct opener *one = find(o, node);

	if (one)
		one->any_file_ns = o->clock_ns;
}

/* ---- observing requests ---- */

static void remove_former_readers(struct openers *o, struct txn *t)
{
	for (size_t i = o->count; o->count > t->totals->readers && i--;) {
		if (holds_find_reader(t, o->items[i].node))
			continue;
		(void)mem_free(o->items[i].file_ns);
		memmove(&o->items[i], &o->items[i + 1], (--o->count - i) * sizeof *o->items);
	}
}

/* A node opens nothing until its first report has arrived, so what it did before that does not count. */
static void observe_report(struct openers *o, struct txn *t, uint64_t sender)
{
	const NsReader *reader = holds_find_reader(t, sender);

	if (reader)
		find_or_add(o, t, sender)->reported_ns = reader->reported_ns;
	remove_former_readers(o, t);
}

/* The holder of a delegation opens its files without asking, and no other node can unlink them before it has ended. */
static void observe_end_of_delegation(struct openers *o, struct txn *t)
{
	const NsDelegation *d = t->q->op == NS_OP(RETURN) ? delegation_find(t, t->q->delegation) : NULL;

	if (d)
		openers_note_any_file(o, key_hash(d->node));
	for (size_t i = 0; !d && i < o->count; i++)
		o->items[i].any_file_ns = o->clock_ns;
}

struct step {
	struct openers *openers;
	bool is_first;
};

static void observe(struct txn *t)
{
	const struct step *s = t->observer;
	struct openers *o = s->openers;
	uint64_t sender = key_hash(t->q->node);

	o->clock_ns = MAX(o->clock_ns, t->totals->clock_ns);
	for (struct scan at = holds_scan_readers(t); s->is_first && scan_next(t, &at);)
		find_or_add(o, t, key_number(&at.at, 0))->any_file_ns = o->clock_ns;
	if (t->q->op == NS_OP(HOLD))
		observe_report(o, t, sender);
	if (t->totals->delegations < o->delegations)
		observe_end_of_delegation(o, t);
	o->delegations = t->totals->delegations;
	/* A writer needs no check while it has the write lease, whose beginning and end change the inode. */
	for (const struct txn_item *i = t->items; i; i = i->next)
		if (i->item.kind == NS_ITEM(INODE) && (i->item.changed || t->q->op == NS_OP(CONTENT)))
			openers_note_file(o, sender, i->item.id);
}

void openers_observe(struct openers **o, struct txn *t)
{
	struct step s = {*o ? *o : mem_calloc(1, sizeof **o), !*o};
	void *observer = t->observer;

	t->observer = &s;
	*o = s.openers && txn_run(t, observe) == 0 ? s.openers : openers_free(s.openers);
	t->observer = observer;
}

static bool may_have_opened(const struct opener *one, const uint64_t *files, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (one->reported_ns <= MAX(one->any_file_ns, one->file_ns[openers_slot_of(files[i])]))
			return true;
	return false;
}

void openers_add_to_reply(const struct openers *o, struct txn *t, const uint64_t *files, size_t count)
{
	NsOpeners *list = txn_new(t, NS_TYPE(openers));
	uint64_t sender = key_hash(t->q->node);

	list->unlinked_ns = t->now;
	list->nodes = txn_alloc(t, NS_OPENERS_MAX * sizeof *list->nodes);
	for (const struct opener *one = o->items; one < o->items + o->count; one++) {
		if (one->node == sender || !may_have_opened(one, files, count))
			continue;
		if (list->n_nodes == NS_OPENERS_MAX)
			return;
		list->nodes[list->n_nodes++] = one->node;
	}
	t->reply.openers = list;
}
