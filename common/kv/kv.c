/*
 * An AVL tree [Adelson-Velsky, Landis 1962] of nodes that never change while a view reaches them. A node belongs to all trees that
 * reach it and goes with the last of them; so does an item, which nodes of several trees share.
 *
 * Most transactions read a few records, some of them several times, and give them other values. For those the map remembers the
 * nodes that it found last, and puts a new item into a node that no view reaches; the old one is kept for an abort. In the same
 * way, an insertion or deletion copies its way up only to such a node whose height stays.
 */
#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/kv/kv.h"

#define HEIGHT_MAX 64u /* of 1.44 log2 records */
#define RECENT_MAX 4u
#define SWAPS_MAX  64u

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

struct place {
	struct node *node; /* NULL: there is none */
	bool is_own;       /* below the root, one way alone leads to it */
};

/* Forgotten whenever nodes are made, or get another owner. */
struct recent {
	struct place places[RECENT_MAX];
	uint32_t count; /* of all that were noted since */
};

struct kv_view {
	struct node *root; /* NULL: empty */
	uint64_t count, bytes, checksum;
	struct recent *recent;            /* of kv.now; NULL in all others */
	const struct kv_backend *backend; /* NULL: the records are in this tree */
	void *arg;
};

/* A change in place, to a node of kv.committed. */
struct swap {
	struct node *node;
	struct item *was;     /* its item; NULL if a side was replaced */
	struct node **side;   /* then that one, */
	struct node *subtree; /* and what it had */
};

struct kv {
	struct kv_view committed, now;
	struct recent recent;
	struct swap swaps[SWAPS_MAX]; /* of the open transaction */
	uint32_t swap_count;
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

/* ---- making trees: each takes over the references that it is given, and gives one ---- */

static uint32_t height(const struct node *n)
{
	return n ? n->height : 0;
}

/* Without memory *failed is set and what comes back is NULL, from then on; the caller looks once, at the end. */
static struct node *join(struct node *left, struct item *item, struct node *right, bool *failed)
{
	struct node *n = *failed ? NULL : mem_alloc(sizeof *n);

	if (!n) {
		*failed = true;
		node_drop(left);
		item_drop(item);
		node_drop(right);
		return NULL;
	}
	atomic_init(&n->refs, 1);
	n->height = 1 + MAX(height(left), height(right));
	n->left = left;
	n->right = right;
	n->item = item;
	return n;
}

/* The left side is too high: its top, or the top of its right side, becomes the root. */
static struct node *lift_left(struct node *left, struct item *item, struct node *right, bool *failed)
{
	struct node *outer = node_ref(left->left), *inner = left->right, *n;

	if (height(outer) >= height(inner)) {
		n = join(node_ref(inner), item, right, failed);
		n = join(outer, item_ref(left->item), n, failed);
	} else {
		outer = join(outer, item_ref(left->item), node_ref(inner->left), failed);
		n = join(node_ref(inner->right), item, right, failed);
		n = join(outer, item_ref(inner->item), n, failed);
	}
	node_drop(left);
	return n;
}

static struct node *lift_right(struct node *left, struct item *item, struct node *right, bool *failed)
{
	struct node *outer = node_ref(right->right), *inner = right->left, *n;

	if (height(outer) >= height(inner)) {
		n = join(left, item, node_ref(inner), failed);
		n = join(n, item_ref(right->item), outer, failed);
	} else {
		outer = join(node_ref(inner->right), item_ref(right->item), outer, failed);
		n = join(left, item, node_ref(inner->left), failed);
		n = join(n, item_ref(inner->item), outer, failed);
	}
	node_drop(right);
	return n;
}

/* As join(), of sides that differ by two at most. */
static struct node *balance(struct node *left, struct item *item, struct node *right, bool *failed)
{
	if (height(left) > height(right) + 1)
		return lift_left(left, item, right, failed);
	if (height(right) > height(left) + 1)
		return lift_right(left, item, right, failed);
	return join(left, item, right, failed);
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

static struct place descend(struct node *n, struct slice key)
{
	bool is_own = true;

	for (int order; n && (order = compare(key, n->item)) != 0;) {
		n = order < 0 ? n->left : n->right;
		is_own &= n && refs_of(n) == 1;
	}
	return (struct place){n, is_own};
}

static struct place place_of(const struct kv_view *v, struct slice key)
{
	struct recent *r = v->recent;

	for (uint32_t i = 0; r && i < MIN(r->count, RECENT_MAX); i++)
		if (key.len == r->places[i].node->item->key_len && compare(key, r->places[i].node->item) == 0)
			return r->places[i];
	const struct place p = descend(v->root, key);
	if (r && p.node)
		r->places[r->count++ % RECENT_MAX] = p;
	return p;
}

/* The way from the root to a key's place. */
struct way {
	struct node *nodes[HEIGHT_MAX];
	bool left[HEIGHT_MAX]; /* it goes on there */
	uint32_t count;
};

static void go(struct way *w, struct node *n, bool left)
{
	CHECK(w->count < HEIGHT_MAX);
	w->nodes[w->count] = n;
	w->left[w->count++] = left;
}

/* The node with the key, NULL: there is none, and the way ends where it would be. */
static struct node *find(const struct kv_view *v, struct slice key, struct way *w)
{
	struct node *n = v->root;

	w->count = 0;
	while (n) {
		int order = compare(key, n->item);
		if (order == 0)
			return n;
		go(w, n, order < 0);
		n = order < 0 ? n->left : n->right;
	}
	return NULL;
}

/* Whether nobody reaches the root but the map's own two views, and one more swap can be recorded. */
static bool can_swap(const struct kv *kv)
{
	const struct node *root = kv->now.root;

	return root && root == kv->committed.root && refs_of(root) == 2 && kv->swap_count < SWAPS_MAX;
}

/* How many nodes at the start of @w may be changed in place. */
static uint32_t count_own(const struct kv *kv, const struct way *w)
{
	uint32_t count = w->count && can_swap(kv);

	while (count && count < w->count && refs_of(w->nodes[count]) == 1)
		count++;
	return count;
}

/* Builds the way anew, with @n at its end, in the place of that of @v. If that is the view `now` of @kv, which may be NULL, it
 * can stop before the root. 0 or -ENOMEM. */
static int plant(struct kv *kv, struct kv_view *v, const struct way *w, struct node *n, bool failed)
{
	uint32_t own = kv ? count_own(kv, w) : 0;

	for (uint32_t i = w->count; i-- > 0;) {
		struct node *up = w->nodes[i], **side = w->left[i] ? &up->left : &up->right;

		if (i < own && !failed && height(n) == height(*side)) {
			kv->swaps[kv->swap_count++] =
				(struct swap){.node = up, .side = side, .subtree = *side};
			*side = n;
			kv->recent.count = 0;
			return 0;
		}
		struct item *item = item_ref(up->item);
		n = w->left[i] ? balance(n, item, node_ref(up->right), &failed)
			       : balance(node_ref(up->left), item, n, &failed);
	}
	if (failed) {
		node_drop(n);
		return -ENOMEM;
	}
	node_drop(v->root);
	v->root = n;
	if (v->recent)
		v->recent->count = 0;
	return 0;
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
		kv_abort(kv);
		node_drop(kv->committed.root);
		node_drop(kv->now.root);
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

/* Takes @item, if there is a node with its key that nobody reaches but the map's own two roots. */
static bool swap_in(struct kv *kv, struct slice key, struct item *item)
{
	if (!can_swap(kv))
		return false;
	const struct place p = place_of(&kv->now, key);
	if (!p.node || !p.is_own)
		return false;
	kv->swaps[kv->swap_count++] = (struct swap){.node = p.node, .was = p.node->item};
	kv->now.bytes += counted(item) - counted(p.node->item);
	kv->now.checksum += (uint64_t)item->checksum - p.node->item->checksum;
	p.node->item = item;
	return true;
}

int kv_put(struct kv *kv, struct slice key, struct slice value)
{
	CHECK(key.len > 0 && key.len <= KV_KEY_MAX && value.len <= KV_VALUE_MAX);
	if (kv->now.backend)
		return kv->now.backend->put(kv->now.arg, key, value);
	struct item *item = make_item(key, value);
	if (!item)
		return -ENOMEM;
	if (swap_in(kv, key, item))
		return 0;
	struct way w; /* not before: the compiler fills it with zeros */
	bool failed = false;
	const struct node *old = find(&kv->now, key, &w);
	uint64_t more = counted(item), less = old ? counted(old->item) : 0;
	uint64_t checksum = (uint64_t)item->checksum - (old ? old->item->checksum : 0);
	struct node *n = old ? join(node_ref(old->left), item, node_ref(old->right), &failed)
			     : join(NULL, item, NULL, &failed);
	bool is_new = !old;
	if (plant(kv, &kv->now, &w, n, failed) != 0)
		return -ENOMEM;
	kv->now.count += is_new;
	kv->now.bytes += more - less;
	kv->now.checksum += checksum;
	return 0;
}

/* The tree below @n without its top. With two sides the next item takes the place, and its own place is closed. */
static struct node *behead(const struct node *n, bool *failed)
{
	struct kv_view right = {.root = node_ref(n->right)};
	struct way w = {.count = 0};
	struct node *next = n->right;

	if (!n->left || !n->right) {
		node_drop(right.root);
		return node_ref(n->left ? n->left : n->right);
	}
	for (; next->left; next = next->left)
		go(&w, next, true);
	struct item *item = item_ref(next->item);
	*failed = plant(NULL, &right, &w, node_ref(next->right), false) != 0;
	return balance(node_ref(n->left), item, right.root, failed);
}

int kv_delete(struct kv *kv, struct slice key)
{
	if (kv->now.backend)
		return kv->now.backend->remove(kv->now.arg, key);
	struct way w;
	bool failed = false;
	const struct node *old = find(&kv->now, key, &w);

	if (!old)
		return -ENOENT;
	uint64_t less = counted(old->item), checksum = old->item->checksum;
	struct node *n = behead(old, &failed);
	if (plant(kv, &kv->now, &w, n, failed) != 0)
		return -ENOMEM;
	kv->now.count--;
	kv->now.bytes -= less;
	kv->now.checksum -= checksum;
	return 0;
}

static void become(struct kv_view *v, const struct kv_view *other)
{
	struct node *old = v->root;

	*v = (struct kv_view){other->root, other->count, other->bytes, other->checksum,
			      v->recent,   NULL,         NULL};
	if (v->root == old)
		return;
	(void)node_ref(v->root);
	node_drop(old);
}

int kv_commit(struct kv *kv)
{
	if (kv->now.backend)
		return kv->now.backend->commit(kv->now.arg);
	while (kv->swap_count) {
		const struct swap *s = &kv->swaps[--kv->swap_count];
		if (s->was)
			item_drop(s->was);
		node_drop(s->subtree);
	}
	become(&kv->committed, &kv->now);
	kv->recent.count = 0;
	return 0;
}

void kv_abort(struct kv *kv)
{
	if (kv->now.backend) {
		kv->now.backend->abort(kv->now.arg);
		return;
	}
	while (kv->swap_count) {
		const struct swap *s = &kv->swaps[--kv->swap_count];
		if (s->was) {
			item_drop(s->node->item);
			s->node->item = s->was;
		} else {
			node_drop(*s->side);
			*s->side = s->subtree;
		}
	}
	become(&kv->now, &kv->committed);
	kv->recent.count = 0;
}

void kv_revert(struct kv *kv, const struct kv_view *v)
{
	CHECK(!kv->now.backend);
	kv_abort(kv);
	become(&kv->committed, v);
	become(&kv->now, v);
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
	CHECK(!kv->now.backend && !kv->swap_count && kv->now.root == kv->committed.root);
	become(v, &kv->committed);
	kv->recent.count = 0;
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
