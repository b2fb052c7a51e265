/*
 * Scopes: the directories within which changes keep their order, so that jobs do not wait for each other
 * (docs/design/upload-order.md).
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define REQUEST_COST (UINT64_C(1) << 20) /* a request takes about as long as sending so many bytes */

static struct key scope_key(struct txn *t, const char *path)
{
	return key_with_path(key_table(t, TABLE_SCOPE), path);
}

/* The drops of the root's scope stay in the totals, where format 2 has them. */
NsScope *scope_get(struct txn *t, char *path)
{
	NsScope *s = txn_has(t, NS_SCOPES) ? txn_get(t, scope_key(t, path), NS_TYPE(scope)) : NULL;

	if (!s)
		s = txn_new(t, NS_TYPE(scope));
	s->path = path;
	if (!*path) {
		s->dropped_from_ns = t->totals->dropped_from_ns;
		s->dropped_until_ns = t->totals->dropped_until_ns;
	}
	return s;
}

void scope_save(struct txn *t, const NsScope *s)
{
	if (!*s->path) {
		t->totals->dropped_from_ns = s->dropped_from_ns;
		t->totals->dropped_until_ns = s->dropped_until_ns;
	}
	if (!txn_has(t, NS_SCOPES))
		return;
	if (*s->path ? s->changes : t->totals->changes)
		txn_put(t, scope_key(t, s->path), &s->base);
	else
		txn_delete(t, scope_key(t, s->path));
}

void ns_op_set_scope(struct txn *t)
{
	NsInode *dir = inode_get(t, t->q->inode);
	const char *path = inode_path(t, dir);

	txn_require(t, S_ISDIR(dir->mode), -ENOTDIR);
	if (t->q->evictable && !dir->is_scope) { /* the sweep spares it */
		dir->is_scope = true;
		inode_save(t, dir);
	}
	if (!path || dir->is_scope)
		return;
	struct scan below = change_scan(t, path);
	below.after = true;
	if (change_next(t, &below, path))
		t->totals->scopes_ns = t->now;
	dir->is_scope = t->totals->has_claim_scopes = true;
	limits_keep(t, dir);
	inode_save(t, dir);
}

static char *scope_of(struct txn *t, const char *path)
{
	size_t len = 0;
	bool exact;

	if (t->totals->has_claim_scopes) {
		const NsInode *n = inode_nearest(t, path, &exact);
		while (n->parent && !n->is_scope)
			n = inode_get(t, n->parent);
		len = strlen(inode_path(t, n));
	}
	for (const char *slash = path + len; (slash = strchr(slash, '/')); slash++)
		if (policy_is_scope(t, path, (size_t)(slash - path)))
			len = (size_t)(slash + 1 - path);
	return txn_printf(t, "%.*s", (int)len, path);
}

static void add_scopes(NsChange *to, const NsChange *from)
{
	for (size_t i = 0; from && from->first_closed_ns && i < MAX(from->n_scopes, (size_t)1); i++) {
		char *scope = i ? from->scopes[i] : scope_path(from);
		size_t at = 0;
		while (at < to->n_scopes && strcmp(to->scopes[at], scope) != 0)
			at++;
		if (at == to->n_scopes && at < SCOPES_PER_CHANGE_MAX)
			to->scopes[to->n_scopes++] = scope;
	}
}

void scope_assign(struct txn *t, NsChange *c, const char *path, const NsChange *former)
{
	const NsChange before = *c;

	if (!txn_has(t, NS_SCOPES))
		return;
	c->scopes = txn_alloc(t, SCOPES_PER_CHANGE_MAX * sizeof *c->scopes);
	c->scopes[0] = scope_of(t, path);
	c->n_scopes = 1;
	add_scopes(c, &before);
	add_scopes(c, former);
}

/* A file that is being rewritten is expected to get as large as it was. */
static uint64_t live_cost(const NsChange *c)
{
	const NsVersion *previous = c->kept ? c->kept : c->closed_ns ? NULL : c->sealed;

	if (c->removed || c->synchronous || (!c->closed_ns && !previous))
		return 0;
	return REQUEST_COST + (previous ? previous->bytes : c->bytes);
}

static size_t counted_scopes(const NsChange *c)
{
	return c && (c->closed_ns || c->sealed) ? c->n_scopes : 0;
}

static bool counts_alike(const NsChange *a, const NsChange *b)
{
	if (!counted_scopes(a) || !counted_scopes(b))
		return counted_scopes(a) == counted_scopes(b);
	return a->n_scopes == 1 && b->n_scopes == 1 && strcmp(a->scopes[0], b->scopes[0]) == 0 &&
	       live_cost(a) == live_cost(b) && !a->sealed && !b->sealed;
}

static void count(struct txn *t, const NsChange *c, uint64_t sign)
{
	for (size_t i = 0; i < counted_scopes(c); i++) {
		NsScope *s = scope_get(t, c->scopes[i]);
		s->changes += *s->path ? sign : 0;
		s->live_cost += i ? 0 : sign * live_cost(c);
		scope_save(t, s);
	}
	if (!c || !c->sealed)
		return;
	NsScope *s = scope_get(t, c->sealed->scope);
	s->changes += *s->path ? sign : 0;
	s->sealed_cost += s->cut_ns == c->sealed->cut_ns ? sign * (REQUEST_COST + c->sealed->bytes) : 0;
	scope_save(t, s);
}

void scopes_count(struct txn *t, const NsChange *before, const NsChange *after)
{
	if (counts_alike(before, after))
		return;
	count(t, after, 1); /* first, so that the scope does not vanish in between */
	count(t, before, UINT64_MAX);
}

static void add_reach(struct txn *t, struct reach *own, char *scope, int64_t until_ns)
{
	struct reach *r = txn_alloc(t, sizeof *r);

	*r = (struct reach){scope, until_ns, own->next};
	own->next = r;
}

static void reach_below(struct txn *t, struct reach *own, const char *dir, int64_t until_ns)
{
	for (struct scan s = scan_paths(t, TABLE_SCOPE, dir); scan_next(t, &s);) {
		const NsScope *inner = txn_decode(t, NS_TYPE(scope), s.value);
		if (path_is_within(inner->path, dir) && strcmp(inner->path, own->scope) != 0)
			add_reach(t, own, inner->path, until_ns);
	}
}

const struct reach *scopes_reached_by(struct txn *t, const NsChange *c)
{
	struct reach *own = txn_alloc(t, sizeof *own);
	struct scan oldest = change_scan_by_age(t);
	int64_t edit_ns = t->totals->scopes_ns;

	*own = (struct reach){.scope = scope_path(c), .until_ns = INT64_MAX};
	if (c->commit && !c->removed && (edit_ns || t->totals->has_claim_scopes))
		reach_below(t, own, path_parent(t, c->path), INT64_MAX);
	if (!edit_ns || !scan_next(t, &oldest) || (int64_t)key_number(&oldest.at, 0) >= edit_ns)
		return own;
	reach_below(t, own, own->scope, c->closed_ns && c->closed_ns < edit_ns ? INT64_MAX : edit_ns);
	for (char *outer = own->scope; *outer;) {
		outer = path_parent(t, outer);
		add_reach(t, own, outer, edit_ns);
	}
	return own;
}

bool cut_holds(struct txn *t, const NsChange *c)
{
	return cut_content(t, c->sealed) && scope_get(t, c->sealed->scope)->cut_ns == c->sealed->cut_ns;
}

void cut_dissolve(struct txn *t, char *scope)
{
	NsScope *s = scope_get(t, scope);

	if (!s->cut_ns)
		return;
	s->cut_ns = 0;
	s->sealed_cost = 0;
	s->dropped_from_ns = 1;
	s->dropped_until_ns = s->modified_ns = s->seal_ns = t->now;
	scope_save(t, s);
}
