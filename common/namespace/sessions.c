/*
 * A session is the set of keys that its node has cached, and the notices that it has yet to acknowledge. Whatever goes wrong with
 * one, the remedy is to reset it: the node then drops its whole cache.
 */
#include "common/namespace/sessions.h"

#include <errno.h>
#include <string.h>

#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/namespace/execute.h"
#include "common/namespace/garbage_log.h"
#include "common/namespace/grants.h"
#include "common/namespace/id.h"
#include "common/namespace/items.h"
#include "common/namespace/records/records.h"
#include "common/namespace/keyset.h"
#include "common/namespace/openers.h"
#include "common/namespace/removal_runs.h"

#define EXPIRY_NS        (NS_SESSION_NS + NS_SESSION_NS / 10) /* clocks differ in their rates */
#define WATCH_NS         NS_SECOND
#define SESSION_KEYS_MAX ((size_t)190000)
#define ALL_KEYS_MAX     ((size_t)8 << 20)
#define NOTICES_MAX      4096u /* of a session */
#define OWN_ITEMS_MAX \
	64u /* that the reply to a mutation carries; with more, its sender gets notices like the others */
#define CONTENDED_SLOTS   4096u
#define CONTENDED_NS      (2 * NS_SECOND)
#define EARLY_ENTRIES_MAX ((size_t)1024) /* that one deletion revokes in advance */
#define DATASET_BUCKETS   1024u
#define UNUSED_NS         (600 * NS_SECOND) /* then a dataset is forgotten, since it may have been deleted */
#define INODE_SLOTS       1024u
#define IMPORT_SLOTS      64u
#define IMPORT_WAIT_NS    NS_SECOND /* for another node's import, which may never come */

struct notice {
	struct list link;
	uint64_t sequence;
	NsCacheItem item;
	char name[];
};

struct session {
	uint64_t node; /* 0: the slot is free */
	uint64_t id;
	int64_t expires_ns;
	struct keyset keys;
	struct list *notices; /* owned; by sequence. They stay until they are settled */
	size_t notice_count;
	uint64_t reset;            /* the sequence number of its last reset, until that is settled; else 0 */
	uint64_t dropped, settled; /* as its node has acknowledged */
	uint64_t blocks_from;      /* the first notice or reset that it has not dropped; 0: none */
};

/* What only matters between several nodes. The tables are indexed by a hash, and a collision only costs time. */
struct sharing {
	struct changed_inode {
		uint64_t id;                 /* 0: it stands for all inodes of its slot */
		struct notice_range depends; /* the notices that the last changes depend on */
	} changed[INODE_SLOTS];
	struct notice_range early; /* those that have revoked unchanged items */
	struct removal_runs removals;
	struct import {
		uint64_t number, dir, node;
		int64_t until_ns;
	} imports[IMPORT_SLOTS];
};

struct dataset_sessions {
	struct list link;
	struct list in_bucket;
	uint64_t dataset, sequence;
	int64_t used_ns;
	struct garbage_log garbage;
	struct sharing *sharing; /* owned; NULL until a second node has a session */
	struct openers *openers; /* owned; NULL: they are not known */
	struct session *items;   /* owned */
	size_t count;
};

struct sessions {
	int64_t began_ns, now_ns, swept_ns;
	uint64_t last_id, progress;
	size_t key_count;
	struct list datasets, buckets[DATASET_BUCKETS];
	/* A key that is revoked again and again is not worth a lease. */
	struct contended {
		uint64_t key, node; /* that has last changed it */
		int64_t revoked_ns;
		bool repeatedly;
	} contended[CONTENDED_SLOTS];
};

/* One request, while it is observed. */
struct observation {
	struct sessions *all;
	struct dataset_sessions *dataset;
	struct session *own; /* of the sender, if the request names it */
	struct sessions_wait *wait;
	bool has_revoked;        /* a name that another node had */
	uint64_t first_blocking; /* all notices before this one had been dropped when the request came */
};

/* ---- single sessions ---- */

/* The other notices only ask the node to do something, and no reply waits for them. */
static bool revokes(const NsCacheItem *item)
{
	return item->kind != NS_ITEM(RECALL) && item->kind != NS_ITEM(SURVEY) &&
	       item->kind != NS_ITEM(RETURN) && item->kind != NS_ITEM(RECALL_LOCKS);
}

static void drop_notices(struct session *n, uint64_t last)
{
	list_for_each_safe (l, next, n->notices) {
		struct notice *notice = LIST_ENTRY(l, struct notice, link);
		if (notice->sequence > last)
			return;
		list_remove(l);
		n->notice_count--;
		(void)mem_free(notice);
	}
}

static void drop_keys(struct sessions *s, struct session *n)
{
	s->key_count -= n->keys.count;
	keyset_clear(&n->keys);
}

static void end_session(struct sessions *s, struct dataset_sessions *d, struct session *n)
{
	if (!n->node)
		return;
	openers_note_any_file(d->openers, n->node);
	drop_keys(s, n);
	drop_notices(n, UINT64_MAX);
	(void)mem_free(n->notices);
	*n = (struct session){0};
	s->progress++;
}

static void reset_session(struct sessions *s, struct dataset_sessions *d, struct session *n)
{
	drop_keys(s, n);
	drop_notices(n, UINT64_MAX);
	n->id = ++s->last_id;
	n->reset = ++d->sequence;
	n->blocks_from = n->blocks_from ? n->blocks_from : n->reset;
	s->progress++;
}

static struct session *find_session(const struct dataset_sessions *d, uint64_t node)
{
	for (size_t i = 0; i < d->count; i++)
		if (d->items[i].node == node)
			return &d->items[i];
	return NULL;
}

/* It moves the others. */
static struct session *add_session(struct sessions *s, struct dataset_sessions *d, uint64_t node,
				   int64_t expires_ns)
{
	struct session *n = find_session(d, 0),
		       *items = n ? d->items : mem_resize(d->items, d->count + 1, sizeof *n);

	if (!items)
		return NULL;
	d->items = items;
	n = n ? n : &items[d->count++];
	*n = (struct session){
		.notices = mem_alloc(sizeof *n->notices), .id = ++s->last_id, .expires_ns = expires_ns};
	if (!n->notices)
		return NULL;
	list_init(n->notices);
	n->node = node;
	return n;
}

static void send_notice(struct sessions *s, struct dataset_sessions *d, struct session *n,
			const NsCacheItem *item)
{
	size_t len = strlen(item->name);
	struct notice *notice = n->notice_count < NOTICES_MAX ? mem_alloc(sizeof *notice + len + 1) : NULL;

	if (!notice) {
		reset_session(s, d, n);
		return;
	}
	notice->sequence = ++d->sequence;
	notice->item = *item;
	notice->item.name = memcpy(notice->name, item->name, len + 1);
	list_push_back(n->notices, &notice->link);
	n->notice_count++;
	if (!n->blocks_from && revokes(item))
		n->blocks_from = notice->sequence;
	s->progress++;
}

/* Until now, the node could open files under the leases that it has dropped up to that notice. */
static void note_dropped(struct openers *openers, const struct session *n, uint64_t dropped)
{
	if (n->reset > n->dropped && n->reset <= dropped)
		openers_note_any_file(openers, n->node);
	list_for_each (l, n->notices) {
		const struct notice *notice = LIST_ENTRY(l, struct notice, link);
		if (notice->sequence > n->dropped && notice->sequence <= dropped &&
		    notice->item.kind == NS_ITEM(INODE))
			openers_note_file(openers, n->node, notice->item.id);
	}
}

static void acknowledge(struct sessions *s, struct dataset_sessions *d, struct session *n, uint64_t dropped,
			uint64_t settled)
{
	bool was_waited_for = n->notice_count || n->reset;

	note_dropped(d->openers, n, dropped);
	n->dropped = MAX(n->dropped, dropped);
	n->settled = MAX(n->settled, MIN(settled, n->dropped));
	drop_notices(n, n->settled);
	n->blocks_from = n->reset > n->dropped ? n->blocks_from : 0;
	n->reset = n->reset > n->settled ? n->reset : 0;
	list_for_each (l, n->notices) {
		const struct notice *notice = LIST_ENTRY(l, struct notice, link);
		if (!n->blocks_from && notice->sequence > n->dropped && revokes(&notice->item))
			n->blocks_from = notice->sequence;
	}
	s->progress += was_waited_for;
}

/* ---- datasets ---- */

static struct list *bucket_of(struct sessions *s, uint64_t dataset)
{
	return &s->buckets[dataset / DATA_GROUPS_MAX % DATASET_BUCKETS];
}

static struct dataset_sessions *find_dataset(struct sessions *s, uint64_t dataset)
{
	list_for_each (l, bucket_of(s, dataset))
		if (LIST_ENTRY(l, struct dataset_sessions, in_bucket)->dataset == dataset)
			return LIST_ENTRY(l, struct dataset_sessions, in_bucket);
	return NULL;
}

static void free_dataset(struct sessions *s, struct dataset_sessions *d)
{
	for (size_t i = 0; i < d->count; i++)
		end_session(s, d, &d->items[i]);
	list_remove(&d->link);
	list_remove(&d->in_bucket);
	garbage_log_done(&d->garbage);
	(void)mem_free(d->sharing);
	(void)openers_free(d->openers);
	(void)mem_free(d->items);
	(void)mem_free(d);
}

/* An earlier leader may have granted anything to the nodes that the log names. */
static struct dataset_sessions *add_dataset(struct sessions *s, const struct kv_view *view, uint64_t dataset)
{
	struct dataset_sessions *d = mem_calloc(1, sizeof *d);
	struct txn t = {.view = view, .dataset = dataset};

	if (!d)
		return NULL;
	d->dataset = dataset;
	d->garbage.id = ++s->last_id;
	list_push_back(&s->datasets, &d->link);
	list_push_back(bucket_of(s, dataset), &d->in_bucket);
	for (struct scan at = scan_prefix(key_table(&t, TABLE_SESSION));
	     s->now_ns < s->began_ns + EXPIRY_NS && scan_next(&t, &at);) {
		struct session *n = add_session(s, d, key_number(&at.at, 0), s->began_ns + EXPIRY_NS);
		if (!n) {
			free_dataset(s, d);
			return NULL;
		}
		reset_session(s, d, n);
	}
	if (!kv_error(view))
		return d;
	free_dataset(s, d);
	return NULL;
}

struct sessions *sessions_new(int64_t mono_ns)
{
	struct sessions *s = mem_calloc(1, sizeof *s);

	if (!s)
		return NULL;
	s->began_ns = s->now_ns = mono_ns;
	s->last_id =
		ns_item_key(NS_ITEM(RECALL), (uint64_t)mono_ns, "") >> 1; /* unlike those of other leaders */
	list_init(&s->datasets);
	for (size_t i = 0; i < DATASET_BUCKETS; i++)
		list_init(&s->buckets[i]);
	return s;
}

struct sessions *sessions_free(struct sessions *s)
{
	if (s)
		list_for_each_safe (l, next, &s->datasets)
			free_dataset(s, LIST_ENTRY(l, struct dataset_sessions, link));
	return mem_free(s);
}

void sessions_advance(struct sessions *s, int64_t mono_ns)
{
	s->now_ns = MAX(s->now_ns, mono_ns);
	if (s->now_ns - s->swept_ns < NS_SECOND / 10)
		return;
	s->swept_ns = s->now_ns;
	list_for_each_safe (l, next, &s->datasets) {
		struct dataset_sessions *d = LIST_ENTRY(l, struct dataset_sessions, link);
		for (size_t i = 0; i < d->count; i++)
			if (d->items[i].expires_ns <= s->now_ns)
				end_session(s, d, &d->items[i]);
		if (s->now_ns - d->used_ns > UNUSED_NS)
			free_dataset(s, d);
	}
}

uint64_t sessions_progress(const struct sessions *s)
{
	return s->progress;
}

/* ---- revoking and granting ---- */

static void note_revocation(struct sessions *s, uint64_t key, uint64_t node)
{
	struct contended *c = &s->contended[key % CONTENDED_SLOTS];

	*c = (struct contended){key, node, s->now_ns,
				c->key == key && s->now_ns - c->revoked_ns < CONTENDED_NS};
}

static bool is_contended(const struct sessions *s, uint64_t key)
{
	const struct contended *c = &s->contended[key % CONTENDED_SLOTS];

	return c->key == key && c->repeatedly && s->now_ns - c->revoked_ns < CONTENDED_NS;
}

/* Returns whether another node had it. */
static bool revoke_key(const struct observation *o, const struct txn_item *changed)
{
	struct dataset_sessions *d = o->dataset;
	bool any = false;

	for (size_t i = 0; i < d->count; i++) {
		if (&d->items[i] == o->own || !keyset_remove(&d->items[i].keys, changed->key))
			continue;
		o->all->key_count--;
		send_notice(o->all, d, &d->items[i], &changed->item);
		any = true;
	}
	/* Nodes that take turns keep it contended, although none has a lease to lose. */
	bool is_next_turn = is_contended(o->all, changed->key) &&
			    o->all->contended[changed->key % CONTENDED_SLOTS].node != o->wait->node;

	if ((any || is_next_turn) && !changed->item.is_early)
		note_revocation(o->all, changed->key, o->wait->node);
	return any;
}

/* ---- what a reply depends on ---- */

/* Adds @more to @r, but neither counts once all of its notices have been dropped. */
static void widen(const struct observation *o, struct notice_range *r, struct notice_range more)
{
	if (more.last < o->first_blocking || more.first > more.last)
		return;
	*r = r->last < o->first_blocking
		     ? more
		     : (struct notice_range){MIN(r->first, more.first), MAX(r->last, more.last)};
}

static struct changed_inode *slot_of(const struct observation *o, uint64_t inode)
{
	return &o->dataset->sharing->changed[(inode * UINT64_C(0x9e3779b97f4a7c15) >> 32) % INODE_SLOTS];
}

static void depend_on(const struct observation *o, uint64_t inode)
{
	const struct changed_inode *slot = slot_of(o, inode);

	if (!slot->id || slot->id == inode)
		widen(o, &o->wait->depends, slot->depends);
}

static void note_changed(const struct observation *o, uint64_t inode)
{
	struct changed_inode *slot = slot_of(o, inode);
	bool is_free = slot->depends.last < o->first_blocking;

	slot->id = is_free || slot->id == inode ? inode : 0;
	widen(o, &slot->depends, o->wait->depends);
}

/* Whatever shows a name has read its directory. */
static void observe_read(struct txn *t, uint64_t inode)
{
	depend_on(t->observer, inode);
}

/* These show paths without reading their inodes. */
static bool depends_on_all(const struct txn *t)
{
	Larder__Ns__Request__Op op = t->q->op;

	return t->replayed || op == NS_OP(PENDING) || op == NS_OP(CONFLICTS) || op == NS_OP(DELETED) ||
	       op == NS_OP(MEASURE) || op == NS_OP(FLUSHED);
}

/* The reply waits for the notices after @before, and so will each that shows what the request has changed. */
static void note_dependencies(const struct txn *t, const struct observation *o, uint64_t before, bool changed)
{
	struct dataset_sessions *d = o->dataset;

	if (!d->sharing || depends_on_all(t))
		widen(o, &o->wait->depends, (struct notice_range){0, d->sequence});
	if (!d->sharing)
		return;
	widen(o, &o->wait->depends, (struct notice_range){before + 1, d->sequence});
	if (changed)
		widen(o, &o->wait->depends, d->sharing->early);
	for (const struct txn_item *i = t->items; i; i = i->next)
		if (revokes(&i->item))
			depend_on(o, i->item.id);
	for (const struct txn_item *i = t->items; i; i = i->next)
		if (i->item.changed)
			note_changed(o, i->item.id);
}

/* ---- series of deletions ---- */

static void revoke_item_early(struct txn *t, NsCacheItem item)
{
	item.clock_ns = t->totals->clock_ns;
	item.is_early = true;
	(void)revoke_key(t->observer,
			 &(struct txn_item){.item = item, .key = ns_item_key(item.kind, item.id, item.name)});
}

static void revoke_entry_early(struct txn *t, const NsInode *n)
{
	NsCacheItem inode = {NS_INIT(cache_item), .kind = NS_ITEM(INODE), .id = n->id, .name = ns_text(""),
			     .file = ns_file_id(n)};

	revoke_item_early(t, (NsCacheItem){NS_INIT(cache_item), .kind = NS_ITEM(NAME), .id = n->parent,
					   .name = n->name});
	revoke_item_early(t, inode);
	inode.kind = NS_ITEM(NAMES);
	if (S_ISDIR(n->mode))
		revoke_item_early(t, inode);
}

static void revoke_following(struct txn *t)
{
	const struct observation *o = t->observer;
	size_t limit = MIN(EARLY_ENTRIES_MAX, ns_revocable_entries(o->dataset->count));

	removal_runs_note(&o->dataset->sharing->removals, t, o->all->now_ns, o->has_revoked ? limit : 0,
			  revoke_entry_early);
}

/* Otherwise each deletion would cost every node that has seen the files a call. */
static void anticipate_removals(struct txn *t, struct observation *o)
{
	struct dataset_sessions *d = o->dataset;
	uint64_t before = d->sequence;

	if (!d->sharing || t->q->op != NS_OP(REMOVE) || t->reply.error || t->replayed ||
	    !txn_has(t, NS_EARLY_NOTICES))
		return;
	(void)!txn_run(t, revoke_following); /* it only saves calls */
	widen(o, &d->sharing->early, (struct notice_range){before + 1, d->sequence});
}

/* ---- who may have a file open ---- */

/* The files that a reply unlinks or grants. */
struct file_set {
	uint64_t *ids, *keys;
	size_t count;
	struct keyset set; /* of the keys */
	bool is_set_whole;
};

/* The id of one of @files on which @n may still use a lease, or 0. */
static uint64_t find_leased_file(const struct session *n, const struct file_set *files)
{
	for (size_t i = 0; i < files->count; i++)
		if (n->reset > n->dropped || !files->is_set_whole || keyset_has(&n->keys, files->keys[i]))
			return files->ids[i];
	list_for_each (l, n->notices) {
		const struct notice *notice = LIST_ENTRY(l, struct notice, link);
		if (notice->sequence > n->dropped && notice->item.kind == NS_ITEM(INODE) &&
		    keyset_has(&files->set, ns_item_key(NS_ITEM(INODE), notice->item.id, "")))
			return notice->item.id;
	}
	return 0;
}

/* The reply to an unlink waits until these leases are dropped, and whoever opens the file after that reports it at once. */
static void list_openers(struct txn *t)
{
	const struct dataset_sessions *d = ((const struct observation *)t->observer)->dataset;
	size_t count = t->reply.lease ? 1 : t->reply.n_entries;
	struct file_set files = {txn_alloc(t, count * sizeof *files.ids),
				 txn_alloc(t, count * sizeof *files.keys), count, .is_set_whole = true};

	for (size_t i = 0; i < count; i++) {
		files.ids[i] = t->reply.lease ? t->reply.lease->inode : t->reply.entries[i]->id;
		files.keys[i] = ns_item_key(NS_ITEM(INODE), files.ids[i], "");
		files.is_set_whole &= keyset_add(&files.set, files.keys[i]);
	}
	for (const struct session *n = d->items; n < d->items + d->count; n++) {
		uint64_t id = n->node ? find_leased_file(n, &files) : 0;

		if (id) /* one is enough to be listed */
			openers_note_file(d->openers, n->node, id);
	}
	keyset_clear(&files.set);
	openers_add_to_reply(d->openers, t, files.ids, count);
}

static bool has_unlinked_a_file(const struct txn *t)
{
	return (t->q->op == NS_OP(REMOVE) || t->q->op == NS_OP(RENAME)) && t->reply.lease &&
	       !t->reply.error && !t->replayed && !t->q->delegation;
}

static bool has_granted_stored_files(const struct txn *t)
{
	return t->q->op == NS_OP(DELEGATE) && t->reply.n_entries && !t->reply.error;
}

/* A node lists its open files after this reply. By then it must not have a lease on a file that was unlinked before. */
static bool may_begin_report(const struct txn *t)
{
	return t->q->op == NS_OP(LOOKUP) && t->q->inode == NS_ROOT && !*t->q->path;
}

/* ---- imports ---- */

/* A node that is about to list a directory of the store waits for one that has just begun to. */
static void observe_import(struct txn *t, const struct observation *o)
{
	size_t slot = (t->q->inode * UINT64_C(0x9e3779b97f4a7c15) >> 32) % IMPORT_SLOTS;
	struct import *m = &o->dataset->sharing->imports[slot];
	bool is_running = m->dir == t->q->inode && o->all->now_ns < m->until_ns;

	if (t->q->op == NS_OP(IMPORT)) {
		if (is_running && !t->q->more && !t->q->one_name) {
			m->until_ns = 0;
			o->all->progress++;
		}
	} else if (is_running && m->node != o->wait->node) {
		t->reply.other_importer = true;
		o->wait->importer = m->number;
		o->wait->import_slot = slot;
	} else {
		*m = (struct import){++o->all->last_id, t->q->inode, o->wait->node,
				     o->all->now_ns + IMPORT_WAIT_NS};
	}
}

static bool awaits_import(const struct sessions *s, const struct dataset_sessions *d,
			  const struct sessions_wait *w)
{
	const struct import *m = w->importer ? &d->sharing->imports[w->import_slot] : NULL;

	return m && m->number == w->importer && s->now_ns < m->until_ns;
}

/* ---- observing requests ---- */

/* Only a survey that names no node goes to all. */
static void ask_nodes(const struct observation *o, const NsCacheItem *item)
{
	uint64_t named = item->kind == NS_ITEM(SURVEY) ? item->id : key_hash(item->name);

	for (size_t i = 0; i < o->dataset->count; i++) {
		struct session *n = &o->dataset->items[i];

		if (n->node && (!named || n->node == named) && n->notice_count < NOTICES_MAX / 2)
			send_notice(o->all, o->dataset, n, item);
	}
}

static bool add_key(struct sessions *s, struct session *n, uint64_t key)
{
	size_t before = n->keys.count;
	bool added = s->key_count < ALL_KEYS_MAX && keyset_add(&n->keys, key);

	s->key_count += n->keys.count - before;
	return added;
}

/* Leases on absent names share a further key, so that a delegation of their directory can revoke them all. */
static bool add_keys(const struct observation *o, const struct txn_item *i)
{
	bool shows_absence =
		i->item.kind == NS_ITEM(NAMES) || (i->item.kind == NS_ITEM(NAME) && !i->item.file);

	return add_key(o->all, o->own, i->key) &&
	       (!shows_absence || add_key(o->all, o->own, ns_item_key(NS_ITEM(ABSENCES), i->item.id, "")));
}

/* The sender learns of its own changes from the reply. The names of a directory stay leased to it, because each name that it has
 * changed is an item of its own. */
static void grant(struct txn *t)
{
	const struct observation *o = t->observer;

	t->reply.items = txn_alloc(t, t->item_count * sizeof(NsCacheItem *));
	for (struct txn_item *i = t->items; i; i = i->next) {
		NsCacheItem *item = &i->item;
		if (!revokes(item) || (item->kind == NS_ITEM(NAMES) && item->changed))
			continue;
		if (t->q->delegation) /* the holder's kernel may cache it beyond the end of the delegation */
			txn_require(t, add_key(o->all, o->own, i->key), -ENOMEM);
		if (t->delegation)
			continue;
		if (!is_contended(o->all, i->key))
			items_describe(t, item);
		if (item->lifetime_ns && !add_keys(o, i))
			item->lifetime_ns = 0;
		if (item->lifetime_ns || item->changed)
			t->reply.items[t->reply.n_items++] = item;
	}
}

static void watch(struct txn *t, struct observation *o)
{
	struct sessions *s = o->all;
	struct session *n = find_session(o->dataset, o->wait->node);

	if (n && n->id == t->q->session)
		acknowledge(s, o->dataset, n, MIN(t->q->sequence, o->dataset->sequence), t->q->settled);
	else if (n)
		reset_session(s, o->dataset, n);
	else if (!(n = add_session(s, o->dataset, o->wait->node, 0))) {
		t->reply.error = ENOMEM;
		return;
	}
	n->expires_ns = s->now_ns + EXPIRY_NS;
	o->wait->watch_session = t->q->session;
	/* A node whose kernel is not done has to come back soon to say so. */
	o->wait->watch_until_ns = s->now_ns + (t->q->settled < t->q->sequence ? 0 : WATCH_NS);
}

/* Whether the reply can show a name or an attribute, or the request can have changed one. */
static bool shows_the_tree(const struct txn *t)
{
	Larder__Ns__Request__Op op = t->q->op;

	return t->item_count || !(op == NS_OP(POLL) || op == NS_OP(LOCATE) || op == NS_OP(HELD) ||
				  op == NS_OP(LEASES) || op == NS_OP(RENEW) || op == NS_OP(CLAIM) ||
				  op == NS_OP(FLUSH) || op == NS_OP(SWEEP) || op == NS_OP(MOVE_BLOBS) ||
				  op == NS_OP(DROP_COPY) || op == NS_OP(WATCH) || op == NS_OP(SESSION) ||
				  op == NS_OP(GARBAGE) || op == NS_OP(LAST_RESTORE) || op == NS_OP(HOLD));
}

/* Returns whether anything has changed. */
static bool notify_others(struct txn *t, struct observation *o)
{
	struct dataset_sessions *d = o->dataset;
	bool changed = t->replayed || t->q->op == NS_OP(EXPIRE);

	for (size_t i = 0; t->q->op == NS_OP(EXPIRE) && !t->replayed && i < d->count; i++)
		if (d->items[i].node)
			reset_session(o->all, d, &d->items[i]);
	for (struct txn_item *i = t->items; i; i = i->next) {
		i->item.clock_ns = t->totals->clock_ns;
		changed |= i->item.changed;
		if (!revokes(&i->item))
			ask_nodes(o, &i->item);
		else if (i->item.changed && revoke_key(o, i) && i->item.kind == NS_ITEM(NAME))
			o->has_revoked = true;
	}
	return changed;
}

static void list_garbage(struct txn *t)
{
	const struct observation *o = t->observer;

	garbage_log_answer(&o->dataset->garbage, t);
}

/* A REVALIDATE and a DELEGATE need their items. They have limits of their own, and are not batched. */
static bool fits_reply(const struct txn *t)
{
	return !t->kv || t->q->op == NS_OP(REVALIDATE) || t->q->op == NS_OP(DELEGATE) ||
	       t->item_count <= OWN_ITEMS_MAX;
}

static void observe(struct txn *t)
{
	struct observation *o = t->observer;
	struct dataset_sessions *d = o->dataset;
	uint64_t before = d->sequence;

	o->own = NULL;
	o->has_revoked = false;
	o->wait->dataset = t->dataset;
	o->wait->node = key_hash(t->q->node);
	if (d->sharing && txn_has(t, NS_NAMED_SURVEYS))
		openers_observe(&d->openers, t);
	struct session *sender =
		t->q->session || t->q->op == NS_OP(SESSION) ? find_session(d, o->wait->node) : NULL;
	if (t->q->op == NS_OP(WATCH) && !t->reply.error)
		watch(t, o);
	if (t->q->op == NS_OP(SESSION) && t->q->closed && !t->replayed && !t->reply.error && sender)
		end_session(o->all, d, sender);
	if (d->sharing && !t->reply.error && (t->q->will_import || t->q->op == NS_OP(IMPORT)))
		observe_import(t, o);
	garbage_log_add(&d->garbage, t);
	if (t->q->op == NS_OP(GARBAGE) && txn_run(t, list_garbage) != 0)
		t->reply.error = ENOMEM;
	if (!shows_the_tree(t) && !(t->replayed && t->q->op == NS_OP(CLAIM)))
		return;
	if (sender && sender->id == t->q->session &&
	    (t->q->delegation_sequence ? is_delegated_request(t) : fits_reply(t)))
		o->own = sender;
	bool changed = notify_others(t, o);
	if (d->openers && (has_unlinked_a_file(t) || has_granted_stored_files(t)))
		(void)!txn_run(t, list_openers); /* without them, the survey asks all */
	anticipate_removals(t, o);
	/* The first reply, which had the sender's own changes, may have been lost. */
	if (o->own && o->own->id == t->q->session &&
	    (t->replayed || o->own->keys.count > SESSION_KEYS_MAX ||
	     (txn_run(t, grant) != 0 && !kv_error(t->view)))) {
		t->reply.n_items = 0;
		reset_session(o->all, d, o->own);
	}
	o->wait->dropped = d->sequence;
	o->wait->awaits_sender |= o->own && may_begin_report(t);
	note_dependencies(t, o, before, changed);
	if (changed && (t->replayed || !o->wait->settled_upto)) /* a batch waits for all of its requests */
		o->wait->settled_from = t->replayed ? 0 : before + 1;
	if (changed)
		o->wait->settled_upto = d->sequence;
}

static uint64_t first_blocking(const struct dataset_sessions *d)
{
	uint64_t first = d->sequence + 1;

	for (size_t i = 0; i < d->count; i++)
		if (d->items[i].blocks_from)
			first = MIN(first, d->items[i].blocks_from);
	return first;
}

/* Until then, every reply has waited for all notices. So those that are left stand for changes of any inode. */
static void begin_sharing(const struct observation *o)
{
	struct sharing *sharing = o->dataset->sharing = mem_calloc(1, sizeof *sharing);

	for (size_t i = 0; sharing && i < INODE_SLOTS; i++)
		widen(o, &sharing->changed[i].depends, (struct notice_range){0, o->dataset->sequence});
}

static int answer(struct sessions *s, struct txn *t, struct namespace_reply *ret,
		  struct sessions_wait *ret_wait)
{
	struct observation o = {.all = s, .dataset = find_dataset(s, t->dataset), .wait = ret_wait};

	*ret_wait = (struct sessions_wait){0};
	if (!o.dataset && !(o.dataset = add_dataset(s, t->view, t->dataset)))
		return kv_error(t->view) ? kv_error(t->view) : -ENOMEM;
	o.dataset->used_ns = s->now_ns;
	o.first_blocking = first_blocking(o.dataset);
	if (!o.dataset->sharing && o.dataset->count > 1)
		begin_sharing(&o);
	if (o.dataset->sharing && o.first_blocking <= o.dataset->sequence)
		t->observe_read = observe_read;
	t->observe = observe;
	t->observer = &o;
	int r = txn_answer(t, ret);
	t->observer = NULL;
	return r;
}

int sessions_apply(struct sessions *s, struct kv *kv, uint32_t format, uint64_t dataset, int64_t now_ns,
		   struct slice request, struct namespace_reply *ret, struct sessions_wait *ret_wait)
{
	struct txn t = {.kv = kv,
			.view = kv_now(kv),
			.format = format,
			.dataset = dataset,
			.now = now_ns,
			.request = request};

	return answer(s, &t, ret, ret_wait);
}

int sessions_query(struct sessions *s, const struct kv_view *view, uint32_t format, uint64_t dataset,
		   int64_t now_ns, struct slice request, struct namespace_reply *ret,
		   struct sessions_wait *ret_wait)
{
	struct txn t = {
		.view = view, .format = format, .dataset = dataset, .now = now_ns, .request = request};

	return answer(s, &t, ret, ret_wait);
}

/* ---- releasing replies ---- */

/* Whether @n has yet to drop something that the reply contradicts. Nobody knows what it had before a reset. */
static bool may_have_stale_items(const struct session *n, const struct sessions_wait *w)
{
	if (!n->blocks_from || n->blocks_from > w->dropped)
		return false;
	if (n->reset > n->dropped || (w->awaits_sender && n->node == w->node))
		return true;
	list_for_each (l, n->notices) {
		const struct notice *notice = LIST_ENTRY(l, struct notice, link);
		if (notice->sequence > w->depends.last)
			return false;
		if (notice->sequence >= w->depends.first && notice->sequence > n->dropped &&
		    revokes(&notice->item))
			return true;
	}
	return false;
}

/* A node's own kernel is left out: it may be waiting for a directory that the caller has locked. */
static bool holds_back(const struct session *n, const struct sessions_wait *w)
{
	if (may_have_stale_items(n, w))
		return true;
	if (!n->node || n->node == w->node || !w->settled_upto)
		return false;
	if (n->reset)
		return true;
	list_for_each (l, n->notices) {
		const struct notice *notice = LIST_ENTRY(l, struct notice, link);
		/* An early notice may stand for this change, which then has sent none. */
		if ((notice->sequence >= w->settled_from || notice->item.is_early) &&
		    notice->sequence <= w->settled_upto && revokes(&notice->item))
			return true;
	}
	return false;
}

/* Two encoded messages in a row decode as one. */
static int append(struct namespace_reply *reply, const NsReply *more)
{
	uint8_t *bytes = mem_resize(reply->bytes, reply->len + larder__ns__reply__get_packed_size(more), 1);

	if (!bytes)
		return -ENOMEM;
	reply->bytes = bytes;
	reply->len += larder__ns__reply__pack(more, bytes + reply->len);
	return 1;
}

static int release_watch(const struct sessions *s, const struct dataset_sessions *d,
			 const struct sessions_wait *w, struct namespace_reply *reply)
{
	const struct session *n = find_session(d, w->node);
	NsReply more = {NS_INIT(reply), .session = n ? n->id : 0, .sequence = n ? n->dropped : 0};

	if (!n)
		return 1;
	uint64_t last = n->notice_count ? LIST_ENTRY(n->notices->prev, struct notice, link)->sequence : 0;
	more.sequence = MAX(n->dropped, MAX(last, n->reset));
	if (n->id == w->watch_session && more.sequence == n->dropped && s->now_ns < w->watch_until_ns)
		return 0;
	CLEANUP(mem_free) void *items = mem_calloc(n->notice_count + 1, sizeof(NsCacheItem *));
	if (!items)
		return -ENOMEM;
	more.items = items;
	list_for_each (l, n->notices)
		if (LIST_ENTRY(l, struct notice, link)->sequence > n->dropped)
			more.items[more.n_items++] = &LIST_ENTRY(l, struct notice, link)->item;
	return append(reply, &more);
}

int sessions_release(struct sessions *s, const struct sessions_wait *wait, struct namespace_reply *reply)
{
	const struct dataset_sessions *d = wait->dropped || wait->watch_until_ns || wait->importer
						   ? find_dataset(s, wait->dataset)
						   : NULL;

	if (d && wait->watch_until_ns)
		return release_watch(s, d, wait, reply);
	if (d && d->sharing && awaits_import(s, d, wait))
		return 0;
	for (size_t i = 0; d && i < d->count; i++)
		if (holds_back(&d->items[i], wait))
			return 0;
	return 1;
}
