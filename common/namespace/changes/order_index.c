/*
 * Indexes the closed files that are not uploaded yet by scope, class and time.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"

/* It holds back only the commit files of its own directory. */
static bool is_out_of_order(const NsChange *c)
{
	return c->lost || c->blocked;
}

enum order_class order_class_of(const NsChange *c)
{
	bool replaces = c->object || c->sealed;

	if (!c->closed_ns || (c->lost && !c->first_closed_ns))
		return CLASS_NONE;
	if (c->blocked && (c->removed || *c->marks))
		return CLASS_NONE;
	if (is_out_of_order(c))
		return CLASS_LOST;
	if (c->removed) /* an upload whose result is unknown may have created the object */
		return c->commit && (replaces || c->uncertain || c->claimed_ns) ? CLASS_COMMIT_DELETE
										: CLASS_NONE;
	if (c->commit || *c->marks)
		return replaces ? CLASS_COMMIT_OVERWRITE : CLASS_NEW_COMMIT;
	return replaces ? CLASS_OVERWRITE : CLASS_NEW;
}

static struct key entry_key(struct txn *t, const char *scope, unsigned class, int64_t time_ns)
{
	struct key k = key_id(t, TABLE_ORDER, (*scope ? key_hash(scope) << 9 : 0) | class);

	key_add_number(&k, (uint64_t)time_ns);
	return k;
}

/* These append to @keys, and return the new end. */
static struct key *add_keys_in(struct txn *t, const char *scope, const NsChange *c, struct key *keys)
{
	enum order_class class = order_class_of(c);
	bool superseded =
		!c->synchronous && !c->removed && !is_out_of_order(c) && c->first_closed_ns < c->closed_ns;

	if (!class)
		return keys;
	int64_t time_ns = superseded && class == CLASS_NEW ? c->first_closed_ns : c->closed_ns;
	*keys++ = key_with_path(
		entry_key(t, scope, class | (c->synchronous ? CLASS_SYNCHRONOUS : 0), time_ns), c->path);
	if (superseded && class != CLASS_NEW)
		*keys++ = key_with_path(entry_key(t, scope, CLASS_SUPERSEDED, c->first_closed_ns), c->path);
	return keys;
}

struct key *order_keys(struct txn *t, const NsChange *c, struct key keys[ORDER_KEYS_MAX])
{
	txn_require(t, c->n_scopes <= SCOPES_PER_CHANGE_MAX, -EIO);
	keys = add_keys_in(t, is_out_of_order(c) ? path_parent(t, c->path) : scope_path(c), c, keys);
	for (size_t i = 1; !is_out_of_order(c) && i < c->n_scopes; i++)
		keys = add_keys_in(t, c->scopes[i], c, keys);
	if (c->blocked && order_class_of(c))
		*keys++ = key_with_path(entry_key(t, scope_path(c), CLASS_BLOCKED, c->closed_ns), c->path);
	if (!c->sealed)
		return keys;
	const NsChange sealed = cut_next_step(c);
	return add_keys_in(t, scope_path(&sealed), &sealed, keys);
}

/* Compares all that order_keys() depends on. */
static bool has_same_keys(const NsChange *a, const NsChange *b)
{
	if (a->sealed || b->sealed || a->n_scopes != b->n_scopes || order_class_of(a) != order_class_of(b) ||
	    a->closed_ns != b->closed_ns || a->first_closed_ns != b->first_closed_ns ||
	    a->synchronous != b->synchronous || a->removed != b->removed || a->lost != b->lost ||
	    a->blocked != b->blocked)
		return false;
	for (size_t i = 0; i < a->n_scopes; i++)
		if (strcmp(a->scopes[i], b->scopes[i]) != 0)
			return false;
	return true;
}

void order_index(struct txn *t, const NsChange *c, const NsChange *other, bool present)
{
	if (other && txn_has(t, NS_ORDER_DELTAS) && has_same_keys(c, other))
		return;
	struct key keys[ORDER_KEYS_MAX];

	for (const struct key *end = order_keys(t, c, keys), *k = keys; k < end; k++)
		txn_put_number(t, *k, present);
}

struct scan order_scan(struct txn *t, const char *scope, unsigned class, int64_t from_ns)
{
	struct scan s = scan_prefix(entry_key(t, scope, class, from_ns));

	s.prefix_len -= sizeof from_ns;
	return s;
}

NsChange *order_next(struct txn *t, struct scan *s, int64_t until_ns)
{
	return scan_next(t, s) && (int64_t)key_number(&s->at, 1) <= until_ns ? change_of_index(t, s) : NULL;
}
