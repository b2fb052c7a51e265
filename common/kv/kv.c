/*
 * An AVL tree [Adelson-Velsky, Landis 1962] of nodes that never change while a view reaches them. A node belongs to all trees that
 * reach it and goes with the last of them; so does an item, which nodes of several trees share.
 *
 * A change first copies the nodes on its way that a view reaches. It then works in place, and notes each step in an undo log.
 * Most transactions use a few records several times, so the map remembers the nodes that it has found.
 */
#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/kv/kv.h"

#define HEIGHT_MAX      64u /* of 1.44 log2 records */
#define RECENT_BITS     10u
#define STEPS_PER_LEVEL 16u   /* in the undo log: three copies and two rotations */
#define STEPS_KEPT      4096u /* a longer log is freed at the end of its transaction */

struct item {
	atomic_uint refs;
	uint32_t key_len, value_len;
	uint32_t checksum; /* of the key's length and the bytes */
	uint8_t bytes[];   /* the key, then the value */
};

struct node {
	atomic_uint refs;
	uint32_t height; /* of the higher side, and one */
	struct node *left, *right;
	struct item *item;
};

/* Nodes that no view reaches, by the hash of their key. */
struct recent {
	struct node *nodes[1u << RECENT_BITS];
	bool has_any;
};

struct kv_view {
	struct node *root; /* NULL: empty */
	uint64_t count, bytes, checksum;
	struct recent *recent;            /* of kv.now; NULL in all others */
	const struct kv_backend *backend; /* NULL: the records are in this tree */
	void *arg;
};

struct step {
	enum {
		STEP_MADE,   /* .link has a new node; the log has the reference to .old, if that was copied */
		STEP_LINKED, /* .link pointed to .old */
		STEP_RESIZED, /* .node had .height */
		STEP_SWAPPED, /* .node had .item, to which the log has a reference */
		STEP_REMOVED, /* the log has .node, but its sides belong to the tree */
	} kind;
	uint32_t height;
	union {
		struct node **link;
		struct node *node;
	};
	union {
		struct node *old;
		struct item *item;
	};
};

/* A state to which the undo log leads back. */
struct mark {
	size_t steps;
	struct kv_totals totals;
};

struct kv {
	struct kv_view now;
	struct step *log; /* owned */
	size_t steps, capacity;
	struct mark committed, group;
	bool has_group;
	struct recent recent;
};

/* ---- references ---- */

static struct node *node_ref(struct node *n)
{
	if (n)
		(void)atomic_fetch_add_explicit(&n->refs, 1, memory_order_relaxed);
	return n;
}

static struct item *item_ref(struct item *i)
{
	(void)atomic_fetch_add_explicit(&i->refs, 1, memory_order_relaxed);
	return i;
}

/* Whether that was the last one: then nobody else can see it, and all they did with it is over. */
static bool was_last(atomic_uint *refs)
{
	return atomic_fetch_sub_explicit(refs, 1, memory_order_acq_rel) == 1;
}

static void item_drop(struct item *i)
{
	if (was_last(&i->refs))
		(void)mem_free(i);
}

static void node_drop(struct node *n)
{
	struct node *gone[HEIGHT_MAX + 1]; /* one waits for each level, and the next one's both */
	uint32_t count = 0;

	if (n && was_last(&n->refs))
		gone[count++] = n;
	while (count) {
		n = gone[--count];
		if (n->left && was_last(&n->left->refs))
			gone[count++] = n->left;
		if (n->right && was_last(&n->right->refs))
			gone[count++] = n->right;
		item_drop(n->item);
		(void)mem_free(n);
	}
}

/* ---- finding ---- */

/* As memcmp(), a call of which takes longer than keys are long. */
static inline int compare(struct slice key, const struct item *i)
{
	const uint8_t *p = key.p;
	size_t len = MIN(key.len, i->key_len), at = 0;

	for (; len >= 8 && at < len; at += 8) { /* the last eight may overlap those before */
		uint64_t a = get_le64(p + MIN(at, len - 8)), b = get_le64(i->bytes + MIN(at, len - 8));
		if (a != b)
			return __builtin_bswap64(a) < __builtin_bswap64(b) ? -1 : 1;
	}
	for (; at < len; at++)
		if (p[at] != i->bytes[at])
			return p[at] - i->bytes[at];
	return (key.len > i->key_len) - (key.len < i->key_len);
}

static struct slice value_of(const struct item *i)
{
	return (struct slice){i->bytes + i->key_len, i->value_len};
}

/* The load acquires what a thread did before it let go of the node. */
static uint32_t refs_of(const struct node *n)
{
	return atomic_load_explicit(&n->refs, memory_order_acquire);
}

static struct node **recent_slot(struct recent *r, struct slice key)
{
	const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
	const uint8_t *p = key.p;
	uint64_t hash = key.len;

	for (size_t at = 0; at < key.len; at += key.len < 8 ? 1 : 8) {
		hash = (hash ^ (key.len < 8 ? p[at] : get_le64(p + MIN(at, key.len - 8)))) * odd;
		hash ^= hash >> 32;
	}
	return &r->nodes[hash * odd >> (64 - RECENT_BITS)];
}

static void forget_recent(struct kv *kv)
{
	if (kv->recent.has_any)
		memset(&kv->recent, 0, sizeof kv->recent);
}

/* Where a key is, or would be. */
struct place {
	struct node *node;    /* NULL: it is not there */
	struct node **recent; /* NULL in a view; has .node if no view reaches that */
	uint64_t lefts;       /* a bit for each level at which the way goes left, unless .node was recent */
	uint32_t depth;
};

static struct place descend(const struct kv_view *v, struct slice key, struct node **recent)
{
	struct place p = {.node = v->root, .recent = recent};
	bool is_own = true;

	for (; p.node; p.depth++) {
		int order = compare(key, p.node->item);
		is_own &= refs_of(p.node) == 1;
		if (!order)
			break;
		p.lefts |= (uint64_t)(order < 0) << p.depth;
		p.node = order < 0 ? p.node->left : p.node->right;
	}
	if (p.node && is_own && recent) {
		*recent = p.node;
		v->recent->has_any = true;
	}
	return p;
}

static struct place place_of(const struct kv_view *v, struct slice key)
{
	struct node **recent = v->recent ? recent_slot(v->recent, key) : NULL;

	if (recent && *recent && compare(key, (*recent)->item) == 0)
		return (struct place){.node = *recent, .recent = recent};
	return descend(v, key, recent);
}

/* ---- the undo log ---- */

static uint32_t height(const struct node *n)
{
	return n ? n->height : 0;
}

/* Makes room for the steps of one change. */
static bool reserve_steps(struct kv *kv)
{
	size_t wanted = kv->steps + (size_t)STEPS_PER_LEVEL * (height(kv->now.root) + 1);

	if (wanted <= kv->capacity)
		return true;
	struct step *log = mem_resize(kv->log, 2 * wanted, sizeof *log);
	if (!log)
		return false;
	kv->log = log;
	kv->capacity = 2 * wanted;
	return true;
}

static void note(struct kv *kv, struct step step)
{
	CHECK(kv->steps < kv->capacity);
	kv->log[kv->steps++] = step;
}

static struct mark mark_now(const struct kv *kv)
{
	return (struct mark){kv->steps, {kv->now.count, kv->now.bytes, kv->now.checksum}};
}

static void undo(struct kv *kv, struct mark to)
{
	if (kv->steps > to.steps)
		forget_recent(kv);
	while (kv->steps > to.steps) {
		const struct step *s = &kv->log[--kv->steps];
		if (s->kind == STEP_MADE)
			node_drop(*s->link);
		if (s->kind == STEP_MADE || s->kind == STEP_LINKED)
			*s->link = s->old;
		if (s->kind == STEP_RESIZED)
			s->node->height = s->height;
		if (s->kind == STEP_SWAPPED) {
			item_drop(s->node->item);
			s->node->item = s->item;
		}
	}
	kv->now.count = to.totals.count;
	kv->now.bytes = to.totals.bytes;
	kv->now.checksum = to.totals.checksum;
}

/* Makes all steps final. */
static void clear_log(struct kv *kv)
{
	for (size_t i = 0; i < kv->steps; i++) {
		const struct step *s = &kv->log[i];
		if (s->kind == STEP_MADE)
			node_drop(s->old);
		if (s->kind == STEP_SWAPPED)
			item_drop(s->item);
		if (s->kind == STEP_REMOVED) {
			item_drop(s->node->item);
			(void)mem_free(s->node);
		}
	}
	kv->steps = 0;
	if (kv->capacity > STEPS_KEPT) {
		kv->log = mem_free(kv->log);
		kv->capacity = 0;
	}
}

/* ---- changing the tree: each link is the root, or in a node that no view reaches. False: out of memory ---- */

static void set_link(struct kv *kv, struct node **link, struct node *n)
{
	note(kv, (struct step){.kind = STEP_LINKED, .link = link, .old = *link});
	*link = n;
}

static void update_height(struct kv *kv, struct node *n)
{
	uint32_t wanted = 1 + MAX(height(n->left), height(n->right));

	if (n->height != wanted)
		note(kv, (struct step){.kind = STEP_RESIZED, .node = n, .height = n->height});
	n->height = wanted;
}

/* Puts a new node with @item in the place of the one at @link, if there is one. */
static bool make_node(struct kv *kv, struct node **link, struct item *item)
{
	struct node *n = mem_alloc(sizeof *n), *old = *link;

	if (!n)
		return false;
	atomic_init(&n->refs, 1);
	n->height = old ? old->height : 1;
	n->left = old ? node_ref(old->left) : NULL;
	n->right = old ? node_ref(old->right) : NULL;
	n->item = item_ref(item);
	note(kv, (struct step){.kind = STEP_MADE, .link = link, .old = old});
	*link = n;
	return true;
}

/* Copies the node at @link if a view reaches it. */
static bool own(struct kv *kv, struct node **link)
{
	CHECK(*link);
	return refs_of(*link) == 1 || make_node(kv, link, (*link)->item);
}

static struct node **side(struct node *n, bool left)
{
	return left ? &n->left : &n->right;
}

/* The top of one side takes the place of the node at @link. */
static bool lift(struct kv *kv, struct node **link, bool left)
{
	if (!own(kv, link) || !own(kv, side(*link, left)))
		return false;
	struct node *down = *link, *up = *side(down, left);
	set_link(kv, side(down, left), *side(up, !left));
	set_link(kv, side(up, !left), down);
	set_link(kv, link, up);
	update_height(kv, down);
	update_height(kv, up);
	return true;
}

/* The links from the root down. */
struct way {
	struct node **links[HEIGHT_MAX + 1];
	uint32_t depth; /* of the last */
};

/* Owns the last node of @w, and goes on to one of its sides. */
static bool go(struct kv *kv, struct way *w, bool left)
{
	struct node **link = w->links[w->depth];

	CHECK(w->depth < HEIGHT_MAX);
	if (!own(kv, link))
		return false;
	w->links[++w->depth] = side(*link, left);
	return true;
}

static bool go_to(struct kv *kv, struct way *w, const struct place *p)
{
	w->links[w->depth = 0] = &kv->now.root;
	while (w->depth < p->depth)
		if (!go(kv, w, p->lefts >> w->depth & 1))
			return false;
	return !p->node || own(kv, w->links[w->depth]);
}

/* After the height at the end of @w has changed by one. */
static bool rebalance(struct kv *kv, const struct way *w)
{
	for (uint32_t i = w->depth; i-- > 0;) {
		struct node *n = *w->links[i];
		uint32_t before = n->height;
		bool left = height(n->left) > height(n->right);
		struct node *higher = *side(n, left);

		if (height(higher) <= height(*side(n, !left)) + 1)
			update_height(kv, n);
		else if ((height(*side(higher, !left)) > height(*side(higher, left)) &&
			  !lift(kv, side(n, left), !left)) ||
			 !lift(kv, w->links[i], left))
			return false;
		if ((*w->links[i])->height == before)
			break;
	}
	return true;
}

/* Takes the last node of @w, which has two sides, out of the tree. The next one gets its place, and @w ends where that was. */
static bool replace_by_next(struct kv *kv, struct way *w)
{
	uint32_t top = w->depth;
	struct node *n = *w->links[top];
	bool has_gone = go(kv, w, false);

	while (has_gone && (*w->links[w->depth])->left)
		has_gone = go(kv, w, true);
	if (!has_gone || !own(kv, w->links[w->depth]))
		return false;
	struct node *next = *w->links[w->depth];
	set_link(kv, w->links[w->depth], next->right);
	set_link(kv, &next->left, n->left);
	set_link(kv, &next->right, n->right);
	note(kv, (struct step){.kind = STEP_RESIZED, .node = next, .height = next->height});
	next->height = n->height;
	set_link(kv, w->links[top], next);
	w->links[top + 1] = &next->right;
	return true;
}

static bool remove_node(struct kv *kv, const struct place *p)
{
	struct way w;

	if (!go_to(kv, &w, p))
		return false;
	struct node *n = *w.links[w.depth];
	CHECK(n);
	if (!n->left || !n->right)
		set_link(kv, w.links[w.depth], n->left ? n->left : n->right);
	else if (!replace_by_next(kv, &w))
		return false;
	note(kv, (struct step){.kind = STEP_REMOVED, .node = n});
	*p->recent = NULL;
	return rebalance(kv, &w);
}

/* Makes *p->recent a node at @p that no view reaches. If there was none, it has @item. */
static bool prepare_node(struct kv *kv, const struct place *p, struct item *item)
{
	struct way w;

	if (!go_to(kv, &w, p) || (!p->node && !make_node(kv, w.links[w.depth], item)))
		return false;
	*p->recent = *w.links[w.depth];
	kv->recent.has_any = true;
	return p->node || rebalance(kv, &w);
}

/* ---- writing ---- */

int kv_new(struct kv **ret)
{
	struct kv *kv = mem_calloc(1, sizeof *kv);

	if (!kv)
		return -ENOMEM;
	kv->now.recent = &kv->recent;
	*ret = kv;
	return 0;
}

int kv_new_with_backend(const struct kv_backend *backend, void *arg, struct kv **ret)
{
	int r = kv_new(ret);

	if (!r)
		(*ret)->now = (struct kv_view){.backend = backend, .arg = arg};
	return r;
}

struct kv *kv_free(struct kv *kv)
{
	if (kv && !kv->now.backend) {
		clear_log(kv);
		node_drop(kv->now.root);
		(void)mem_free(kv->log);
	}
	return mem_free(kv);
}

static uint64_t counted(const struct item *i)
{
	return KV_RECORD_BYTES + (uint64_t)i->key_len + i->value_len;
}

static struct item *make_item(struct slice key, struct slice value)
{
	struct item *i = mem_alloc(sizeof *i + key.len + value.len);

	if (!i)
		return NULL;
	atomic_init(&i->refs, 1);
	i->key_len = (uint32_t)key.len;
	i->value_len = (uint32_t)value.len;
	memcpy(i->bytes, key.p, key.len);
	if (value.len)
		memcpy(i->bytes + key.len, value.p, value.len);
	i->checksum = crc32c(i->key_len, i->bytes, key.len + value.len);
	return i;
}

/* With a @sign of -1, takes @i out of the totals. */
static void count_item(struct kv *kv, const struct item *i, int64_t sign)
{
	kv->now.count += (uint64_t)sign;
	kv->now.bytes += (uint64_t)sign * counted(i);
	kv->now.checksum += (uint64_t)sign * i->checksum;
}

int kv_put(struct kv *kv, struct slice key, struct slice value)
{
	CHECK(key.len > 0 && key.len <= KV_KEY_MAX && value.len <= KV_VALUE_MAX);
	if (kv->now.backend)
		return kv->now.backend->put(kv->now.arg, key, value);
	struct item *item = reserve_steps(kv) ? make_item(key, value) : NULL;
	if (!item)
		return -ENOMEM;
	const struct mark before = mark_now(kv);
	const struct place p = place_of(&kv->now, key);
	if ((!p.node || p.node != *p.recent) && !prepare_node(kv, &p, item)) {
		undo(kv, before);
		item_drop(item);
		return -ENOMEM;
	}
	count_item(kv, item, 1);
	if (!p.node) {
		item_drop(item); /* the new node has its own reference */
		return 0;
	}
	struct node *n = *p.recent;
	count_item(kv, n->item, -1);
	note(kv, (struct step){.kind = STEP_SWAPPED, .node = n, .item = n->item});
	n->item = item;
	return 0;
}

int kv_delete(struct kv *kv, struct slice key)
{
	if (kv->now.backend)
		return kv->now.backend->remove(kv->now.arg, key);
	const struct mark before = mark_now(kv);
	const struct place p = descend(&kv->now, key, recent_slot(&kv->recent, key));

	if (!p.node)
		return -ENOENT;
	count_item(kv, p.node->item, -1);
	if (reserve_steps(kv) && remove_node(kv, &p))
		return 0;
	undo(kv, before);
	return -ENOMEM;
}

int kv_commit(struct kv *kv)
{
	if (kv->now.backend)
		return kv->now.backend->commit(kv->now.arg);
	if (!kv->has_group)
		clear_log(kv);
	kv->committed = mark_now(kv);
	return 0;
}

void kv_abort(struct kv *kv)
{
	if (kv->now.backend)
		kv->now.backend->abort(kv->now.arg);
	else
		undo(kv, kv->committed);
}

void kv_begin_group(struct kv *kv)
{
	CHECK(!kv->now.backend && !kv->has_group && !kv->steps);
	kv->group = kv->committed;
	kv->has_group = true;
}

void kv_end_group(struct kv *kv, bool keep)
{
	CHECK(kv->has_group);
	undo(kv, keep ? kv->committed : kv->group);
	clear_log(kv);
	kv->committed = mark_now(kv);
	kv->has_group = false;
}

static void become(struct kv_view *v, const struct kv_view *other)
{
	struct node *old = v->root;

	*v = (struct kv_view){
		node_ref(other->root), other->count, other->bytes, other->checksum, v->recent, NULL, NULL};
	node_drop(old);
}

void kv_revert(struct kv *kv, const struct kv_view *v)
{
	CHECK(!kv->now.backend && !kv->has_group);
	kv_abort(kv);
	forget_recent(kv);
	become(&kv->now, v);
	kv->committed = mark_now(kv);
}

/* ---- reading ---- */

int kv_error(const struct kv_view *v)
{
	return v->backend ? v->backend->error(v->arg) : 0;
}

const struct kv_view *kv_now(const struct kv *kv)
{
	return &kv->now;
}

int kv_view_new(struct kv *kv, struct kv_view **ret)
{
	struct kv_view *v = mem_calloc(1, sizeof *v);

	if (!v)
		return -ENOMEM;
	CHECK(!kv->now.backend && !kv->steps && !kv->has_group);
	become(v, &kv->now);
	forget_recent(kv);
	*ret = v;
	return 0;
}

struct kv_view *kv_view_free(struct kv_view *v)
{
	if (v)
		node_drop(v->root);
	return mem_free(v);
}

int kv_get(const struct kv_view *v, struct slice key, struct slice *ret)
{
	if (v->backend)
		return v->backend->get(v->arg, key, ret);
	const struct node *n = place_of(v, key).node;

	if (!n)
		return -ENOENT;
	*ret = value_of(n->item);
	return 0;
}

int kv_next(const struct kv_view *v, struct slice from, bool after, struct kv_record *ret)
{
	return kv_next_within(v, from, 0, after, ret);
}

int kv_next_within(const struct kv_view *v, struct slice from, size_t prefix_len, bool after,
		   struct kv_record *ret)
{
	const struct item *best = NULL;

	if (v->backend)
		return v->backend->next_within(v->arg, from, prefix_len, after, ret);
	for (const struct node *n = v->root; n;) {
		int order = compare(from, n->item);
		if (order < 0 || (order == 0 && !after)) {
			best = n->item;
			n = n->left;
		} else {
			n = n->right;
		}
	}
	if (!best || best->key_len < prefix_len ||
	    (prefix_len && memcmp(best->bytes, from.p, prefix_len) != 0))
		return -ENOENT;
	*ret = (struct kv_record){{best->bytes, best->key_len}, value_of(best)};
	return 0;
}

/* ---- comparing ---- */

/* What is left of a tree, in the order of keys, the next on top: whole trees, and single tops of trees. */
struct rest {
	struct {
		const struct node *n;
		bool alone; /* its item, without what is below */
	} parts[2 * HEIGHT_MAX + 1];
	uint32_t count;
};

static void rest_push(struct rest *r, const struct node *n, bool alone)
{
	if (!n)
		return;
	CHECK(r->count < LENGTH(r->parts));
	r->parts[r->count].n = n;
	r->parts[r->count++].alone = alone;
}

/* Takes the tree on top apart. */
static void rest_open(struct rest *r)
{
	const struct node *n = r->parts[--r->count].n;

	rest_push(r, n->right, false);
	rest_push(r, n, true);
	rest_push(r, n->left, false);
}

static struct rest rest_of(const struct kv_view *v, struct slice after)
{
	struct rest r = {.count = 0};
	const struct node *n = v ? v->root : NULL;

	if (!after.len)
		rest_push(&r, n, false);
	while (after.len && n) {
		bool is_behind = compare(after, n->item) < 0;
		if (is_behind) {
			rest_push(&r, n->right, false);
			rest_push(&r, n, true);
		}
		n = is_behind ? n->left : n->right;
	}
	return r;
}

/* The item on top; NULL: none is left, or there is a tree. */
static const struct item *rest_item(const struct rest *r)
{
	return r->count && r->parts[r->count - 1].alone ? r->parts[r->count - 1].n->item : NULL;
}

static const struct node *rest_tree(const struct rest *r)
{
	return r->count && !r->parts[r->count - 1].alone ? r->parts[r->count - 1].n : NULL;
}

/* Comes to where an item, or nothing, is on top of both; passes over what both have. */
static void rests_meet(struct rest *a, struct rest *b)
{
	for (;;) {
		const struct node *ta = rest_tree(a), *tb = rest_tree(b);
		if (!ta && !tb)
			return;
		if (ta == tb) {
			a->count--;
			b->count--;
		} else {
			rest_open(!tb || (ta && ta->height >= tb->height) ? a : b);
		}
	}
}

static struct kv_record record_of(const struct item *i)
{
	return (struct kv_record){{i->bytes, i->key_len}, value_of(i)};
}

static bool items_are_equal(const struct item *a, const struct item *b)
{
	return a == b || (a->value_len == b->value_len &&
			  memcmp(a->bytes + a->key_len, b->bytes + b->key_len, a->value_len) == 0);
}

void kv_diff(const struct kv_view *from, const struct kv_view *to, struct slice after, kv_told *told,
	     void *arg)
{
	struct rest a = rest_of(from, after), b = rest_of(to, after);

	for (bool goes_on = true; goes_on;) {
		rests_meet(&a, &b);
		const struct item *was = rest_item(&a), *is = rest_item(&b);
		if (!was && !is)
			return;
		int order = !was ? 1 : !is ? -1 : compare((struct slice){was->bytes, was->key_len}, is);
		struct kv_record old = {0}, new = {0};
		if (order <= 0) {
			old = record_of(was);
			a.count--;
		}
		if (order >= 0) {
			new = record_of(is);
			b.count--;
		}
		if (order != 0 || !items_are_equal(was, is))
			goes_on = told(arg, order <= 0 ? &old : NULL, order >= 0 ? &new : NULL);
	}
}

struct kv_totals kv_totals(const struct kv_view *v)
{
	return v->backend ? v->backend->totals(v->arg) : (struct kv_totals){v->count, v->bytes, v->checksum};
}

void kv_totals_add(struct kv_totals *totals, const struct kv_record *record)
{
	uint32_t checksum = crc32c((uint32_t)record->key.len, record->key.p, record->key.len);

	totals->count++;
	totals->bytes += KV_RECORD_BYTES + record->key.len + record->value.len;
	totals->checksum +=
		record->value.len ? crc32c(checksum, record->value.p, record->value.len) : checksum;
}

uint64_t kv_count(const struct kv_view *v)
{
	return kv_totals(v).count;
}

uint64_t kv_bytes(const struct kv_view *v)
{
	return kv_totals(v).bytes;
}

uint64_t kv_checksum(const struct kv_view *v)
{
	return kv_totals(v).checksum;
}

/* ---- checking ---- */

static void check_node(const struct node *n)
{
	uint32_t l = height(n->left), r = height(n->right);

	CHECK(atomic_load_explicit(&n->refs, memory_order_relaxed) > 0);
	CHECK(n->height == 1 + MAX(l, r));
	CHECK(l <= r + 1 && r <= l + 1);
}

void kv_check(const struct kv_view *v)
{
	const struct node *up[HEIGHT_MAX], *n = v->root;
	const struct item *last = NULL;
	uint64_t count = 0, bytes = 0, checksum = 0;

	for (uint32_t depth = 0; n || depth;) {
		for (; n; n = n->left) {
			CHECK(depth < HEIGHT_MAX);
			up[depth++] = n;
		}
		n = up[--depth];
		check_node(n);
		CHECK(!last || compare((struct slice){last->bytes, last->key_len}, n->item) < 0);
		last = n->item;
		count++;
		bytes += counted(last);
		checksum += last->checksum;
		n = n->right;
	}
	CHECK(count == v->count);
	CHECK(bytes == v->bytes);
	CHECK(checksum == v->checksum);
}
