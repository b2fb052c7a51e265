#include "common/namespace/check.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/namespace/changes/changes.h"

#define TABLE_AT 9u /* the offset of its letter in a key */

enum sum {
	SUM_ENTRIES,
	SUM_ENTRY_COUNTS,
	SUM_FILES,
	SUM_FILE_BYTES,
	SUM_IMPORTED_BYTES,
	SUM_LINKS,
	SUM_BORROWERS,
	SUM_EVICTION,
	SUM_HIDDEN,
	SUM_VERSIONS,
	SUM_REFERENCES,
	SUM_HOLDERS,
	SUM_HELD,
	SUM_SPILLS,
	SUM_STAGED_BYTES,
	SUM_DOUBLED_BYTES,
	SUM_QUEUES,
	SUM_AGES,
	SUM_ORDER,
	SUM_SCOPES,
	SUM_CHANGES,
	SUM_CHANGE_BYTES,
	SUM_FAILING,
	SUM_RESERVATIONS,
	SUM_RENAMES,
	SUM_RETAINED,
	SUM_ACCOUNTS,
	SUM_RECORD_COUNTS,
	SUM_COUNT,
};

static_assert(SUM_COUNT <= NAMESPACE_CHECK_SUMS, "the checker has room for all sums");

static const char *const mismatches[SUM_COUNT] = {
	[SUM_ENTRIES] = "directory entries and inodes differ",
	[SUM_ENTRY_COUNTS] = "a directory has a wrong count of entries",
	[SUM_FILES] = "the count of files is wrong",
	[SUM_FILE_BYTES] = "the sum of the file sizes is wrong",
	[SUM_IMPORTED_BYTES] = "the size of the imported metadata is wrong",
	[SUM_LINKS] = "the index of hard links is wrong",
	[SUM_BORROWERS] = "the index of borrowed objects is wrong",
	[SUM_EVICTION] = "the order of eviction is wrong",
	[SUM_HIDDEN] = "the index of hidden directories is wrong",
	[SUM_VERSIONS] = "an earlier version is missing, or nothing refers to it",
	[SUM_REFERENCES] = "the reference counts of blobs and the extents differ",
	[SUM_HOLDERS] = "a node has a wrong count of blobs",
	[SUM_HELD] = "the index of blobs by holder is wrong",
	[SUM_SPILLS] = "a temporary object has a wrong count of blobs",
	[SUM_STAGED_BYTES] = "the sum of the staged bytes is wrong",
	[SUM_DOUBLED_BYTES] = "the sum of the bytes with several holders is wrong",
	[SUM_QUEUES] = "the upload queues and the changes differ",
	[SUM_AGES] = "the index of changes by age is wrong",
	[SUM_ORDER] = "the upload order and the changes differ",
	[SUM_SCOPES] = "a scope has a wrong count of changes",
	[SUM_CHANGES] = "the count of changes is wrong",
	[SUM_CHANGE_BYTES] = "the sum of the pending bytes is wrong",
	[SUM_FAILING] = "the count of failing changes is wrong",
	[SUM_RESERVATIONS] = "the count of reservations is wrong",
	[SUM_RENAMES] = "the count of large renames is wrong",
	[SUM_RETAINED] = "the count of retained objects is wrong",
	[SUM_ACCOUNTS] = "the account of a tenant differs from the sum of its claims",
	[SUM_RECORD_COUNTS] = "a table has another number of records than the totals say",
};

/* The look at one record. */
struct visit {
	struct txn txn; /* has a view only if references are to be followed */
	struct namespace_checker *checker;
	struct key key;
	struct slice value;
	uint64_t sign; /* 1, or -1 to take the record out */
};

static void needs(struct visit *v, enum sum sum, uint64_t amount)
{
	v->checker->sums[sum] += v->sign * amount;
}

static void provides(struct visit *v, enum sum sum, uint64_t amount)
{
	v->checker->sums[sum] -= v->sign * amount;
}

static void require(struct visit *v, bool holds, const char *defect)
{
	if (!holds && v->sign == 1 && !v->checker->defect)
		v->checker->defect = defect;
}

static uint64_t hash_of(uint64_t a, uint64_t b, const void *bytes, size_t len)
{
	uint8_t seed[16];

	put_le64(seed, a);
	put_le64(seed + 8, b);
	return siphash24(seed, bytes, len) | 1;
}

static uint64_t hash_pair(uint64_t a, uint64_t b)
{
	return hash_of(a, b, "", 0);
}

static uint64_t hash_key(struct key k, uint64_t value)
{
	return hash_of(value, 0, k.bytes, k.len);
}

/* ---- files ---- */

static void follow_inode(struct visit *v, const NsInode *n)
{
	struct txn *t = &v->txn;
	const NsLease *lease = lease_find(t, n->lease);
	const struct extents e = content_get(t, n);
	uint32_t names = 0;

	require(v, !n->lease || (lease && lease->inode == ns_file_id(n)), "a file's lease is missing");
	require(v, extents_are_valid(&e, n->size) || n->whole, "a file has invalid extents");
	require(v, !n->whole || !content_extent_count(t, n), "a stored file has extents");
	require(v, n->object || extents_are_staged(&e, n->size),
		"a file reads from an object that it does not have");
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));)
		names++;
	require(v, names == MAX(n->links, 1u), "a file has a wrong count of hard links");
}

static void visit_inode(struct visit *v)
{
	const NsInode *n = txn_decode(&v->txn, NS_TYPE(inode), v->value);
	struct key entry = key_id(&v->txn, TABLE_ENTRY, n->parent);

	require(v, n->id == key_number(&v->key, 0), "an inode is stored under another number");
	require(v, !n->whole || (n->object && n->object->size == n->size), "a stored file lacks its object");
	require(v, !n->stands_in || n->hidden, "a directory stands in although it has no marker");
	if (n->parent) {
		key_add(&entry, n->name, strnlen(n->name, NS_NAME_MAX));
		key_add(&entry, "/", S_ISDIR(n->mode));
		needs(v, SUM_ENTRIES, hash_key(entry, n->id));
		needs(v, SUM_ENTRY_COUNTS,
		      hash_pair(n->parent, 0) + S_ISDIR(n->mode) * hash_pair(n->parent, 1));
	} else if (n->id > NS_UPLOADS && !n->lease && !n->unlinked_ns) {
		provides(v, SUM_VERSIONS, hash_pair(n->id, 0));
	}
	provides(v, SUM_ENTRY_COUNTS,
		 n->entries * hash_pair(n->id, 0) + n->subdirectories * hash_pair(n->id, 1));
	needs(v, SUM_FILES, S_ISREG(n->mode) && !n->is_clone);
	needs(v, SUM_FILE_BYTES, S_ISREG(n->mode) && !n->is_clone ? n->size : 0);
	needs(v, SUM_IMPORTED_BYTES, n->imported_bytes);
	needs(v, SUM_LINKS, n->link_id ? hash_pair(n->link_id, n->id) : 0);
	needs(v, SUM_BORROWERS, *n->borrowed_from ? hash_pair(n->id, 0) : 0);
	needs(v, SUM_EVICTION, n->cached_ns ? hash_pair((uint64_t)n->cached_ns, n->id) : 0);
	needs(v, SUM_EVICTION, uses_cover(n) ? hash_of(n->id, n->version, "u", 1) : 0);
	needs(v, SUM_HIDDEN, n->hidden ? hash_pair(n->id, 0) : 0);
	if (v->txn.view)
		follow_inode(v, n);
}

static void visit_use(struct visit *v)
{
	const Larder__Ns__Use *u = txn_decode(&v->txn, NS_TYPE(use), v->value);
	uint64_t id = key_number(&v->key, 0);

	provides(v, SUM_EVICTION, hash_of(id, u->version, "u", 1));
	for (size_t i = 0; i <= u->n_holders; i++) {
		struct key k = key_id(&v->txn, TABLE_USE_ORDER, i ? u->holders[i - 1] : 0);

		key_add_number(&k, (uint64_t)u->used_ns);
		key_add_number(&k, id);
		needs(v, SUM_EVICTION, hash_key(k, 1));
	}
}

static void visit_extents(struct visit *v)
{
	const struct extents e = extents_decode(&v->txn, v->value);
	struct blob_id *blobs = txn_alloc(&v->txn, (e.count + 1) * sizeof *blobs);

	for (size_t i = extents_blobs(&e, blobs); i--;)
		needs(v, SUM_REFERENCES, hash_pair(blobs[i].lease, blobs[i].sequence));
}

static void visit_blob(struct visit *v)
{
	const NsBlob *b = txn_decode(&v->txn, NS_TYPE(blob), v->value);

	require(v, b->references && !b->n_holders != !b->spill, "a blob has no reference or no holder");
	provides(v, SUM_REFERENCES, b->references * hash_pair(b->lease, b->sequence));
	if (b->spill)
		needs(v, SUM_SPILLS, hash_pair((uint64_t)b->spill->seen_ns, 0));
	else
		needs(v, SUM_STAGED_BYTES, b->size);
	for (size_t i = 0; i < b->n_holders; i++)
		needs(v, SUM_HOLDERS, hash_pair(key_hash(b->holders[i]), 0));
	needs(v, SUM_DOUBLED_BYTES, b->is_doubled ? b->size : 0);
	needs(v, SUM_HELD, b->is_indexed ? b->size : 0);
	for (size_t i = 0; b->is_indexed && i < b->n_holders; i++) {
		struct key held = key_id(&v->txn, TABLE_HELD, key_hash(b->holders[i]));

		key_add_number(&held, b->lease);
		key_add_number(&held, b->sequence);
		/* A holder that is named twice has one entry. */
		needs(v, SUM_HELD, names_contain(b->holders, i, b->holders[i]) ? 0 : hash_key(held, 1));
	}
}

static void visit_lease(struct visit *v)
{
	const NsLease *lease = txn_decode(&v->txn, NS_TYPE(lease), v->value);
	const NsInode *n = v->txn.view ? links_find(&v->txn, lease->inode) : NULL;

	require(v, !v->txn.view || (n && n->lease == lease->id), "a lease belongs to no file");
}

static void needs_version(struct visit *v, uint64_t inode)
{
	needs(v, SUM_VERSIONS, inode ? hash_pair(inode, 0) : 0);
}

static void visit_base(struct visit *v)
{
	const NsBase *base = txn_decode(&v->txn, NS_TYPE(base), v->value);
	const NsInode *owner = v->txn.view ? inode_find(&v->txn, key_number(&v->key, 0)) : NULL;
	const NsLease *lease = owner ? lease_find(&v->txn, owner->lease) : NULL;

	require(v, !owner || (owner->parent && lease && (owner->unfinished || lease->linked_unsynced)),
		"a file has a base, but is not being rewritten");
	needs_version(v, base->inode);
}

static void visit_suspended_lease(struct visit *v)
{
	const NsSuspendedLease *s = txn_decode(&v->txn, NS_TYPE(suspended_lease), v->value);

	needs_version(v, s->saved);
}

static void visit_conflict(struct visit *v)
{
	const NsConflict *k = txn_decode(&v->txn, NS_TYPE(conflict), v->value);

	require(v, !v->txn.view || ns_conflict_is_notice(k) || inode_find(&v->txn, k->inode),
		"a conflict has lost its copy");
}

/* ---- changes ---- */

static void needs_scope(struct visit *v, const char *scope)
{
	needs(v, SUM_SCOPES, *scope ? key_hash(scope) : 0);
}

/* A sealed version and the present file can share an entry. */
static void needs_order(struct visit *v, const NsChange *c)
{
	struct key keys[ORDER_KEYS_MAX];

	for (const struct key *end = order_keys(&v->txn, c, keys), *k = keys; k < end; k++) {
		const struct key *first = keys;
		while (first->len != k->len || memcmp(first->bytes, k->bytes, k->len) != 0)
			first++;
		needs(v, SUM_ORDER, first == k ? hash_key(*k, 1) : 0);
	}
}

static void visit_change(struct visit *v)
{
	const NsChange *c = txn_decode(&v->txn, NS_TYPE(change), v->value);
	struct key queue = key_id(&v->txn, TABLE_QUEUE, key_hash(c->node) ^ ns_scope_bits(c));
	const char *defect = change_defect(c);

	require(v, !defect, defect);
	if (change_status(c).state == CHANGE_RETAINED) {
		needs(v, SUM_RETAINED, 1);
		require(v, !v->txn.view || inode_find(&v->txn, c->inode),
			"a temporary object is retained for no file");
		return;
	}
	key_add_number(&queue, (uint64_t)c->due_ns);
	needs(v, SUM_QUEUES, hash_key(key_with_path(queue, c->path), 1));
	needs(v, SUM_AGES,
	      hash_key(key_with_path(key_id(&v->txn, TABLE_AGE, (uint64_t)c->since_ns), c->path), 1));
	needs_order(v, c);
	needs(v, SUM_CHANGES, 1);
	needs(v, SUM_CHANGE_BYTES, c->bytes + (c->sealed ? c->sealed->bytes : 0));
	needs(v, SUM_FAILING, c->error != 0);
	needs(v, SUM_RESERVATIONS, change_is_reserved(c) || c->moves);
	needs(v, SUM_RENAMES, change_leads_move(c));
	for (size_t i = 0; (c->closed_ns || c->sealed) && i < c->n_scopes; i++)
		needs_scope(v, c->scopes[i]);
	if (c->sealed)
		needs_scope(v, c->sealed->scope);
	needs_version(v, c->sealed ? c->sealed->inode : 0);
	needs_version(v, c->kept ? c->kept->inode : 0);
	needs_version(v, c->joint ? c->joint->content : 0);
}

static uint64_t hash_amounts(const char *tenant, uint64_t bytes, uint64_t files)
{
	return bytes * hash_pair(key_hash(tenant), 0) + files * hash_pair(key_hash(tenant), 1);
}

static void visit_usage(struct visit *v)
{
	const NsUsage *u = txn_decode(&v->txn, NS_TYPE(usage), v->value);

	needs(v, SUM_ACCOUNTS, *u->tenant ? hash_amounts(u->tenant, u->bytes, u->files) : 0);
}

static void visit_account(struct visit *v)
{
	const NsAccount *a = txn_decode(&v->txn, NS_TYPE(account), v->value);

	provides(v, SUM_ACCOUNTS, hash_amounts(a->tenant, a->bytes, a->files));
}

static void visit_scope(struct visit *v)
{
	const NsScope *s = txn_decode(&v->txn, NS_TYPE(scope), v->value);

	provides(v, SUM_SCOPES, s->changes * key_hash(s->path));
}

/* ---- totals ---- */

static void visit_totals(struct visit *v)
{
	const NsTotals *totals = txn_decode(&v->txn, NS_TYPE(totals), v->value);
	const uint64_t counts[][2] = {{TABLE_CONFLICT, totals->open_conflicts + totals->quiet_conflicts},
				      {TABLE_BASE, totals->bases},
				      {TABLE_READER, totals->readers},
				      {TABLE_UNLINKED, totals->unlinked},
				      {TABLE_MARKER, totals->markers},
				      {TABLE_HIDDEN, totals->hidden},
				      {TABLE_WINNER, totals->winners},
				      {TABLE_UNANSWERED, totals->unanswered},
				      {TABLE_FENCE, totals->fences},
				      {TABLE_SPILL, totals->spills},
				      {TABLE_DELEGATION, totals->delegations}};

	for (size_t i = 0; i < LENGTH(counts); i++)
		provides(v, SUM_RECORD_COUNTS, counts[i][1] * hash_pair(counts[i][0], 0));
	provides(v, SUM_FILES, totals->files);
	provides(v, SUM_FILE_BYTES, totals->bytes);
	provides(v, SUM_IMPORTED_BYTES, totals->imported_bytes);
	provides(v, SUM_STAGED_BYTES, totals->staged_bytes);
	provides(v, SUM_DOUBLED_BYTES, totals->doubled_bytes);
	provides(v, SUM_HELD, totals->indexed_bytes);
	provides(v, SUM_CHANGES, totals->changes);
	provides(v, SUM_CHANGE_BYTES, totals->change_bytes);
	provides(v, SUM_FAILING, totals->failing);
	provides(v, SUM_RESERVATIONS, totals->reservations);
	provides(v, SUM_RENAMES, totals->moves);
	provides(v, SUM_RETAINED, totals->retained);
}

static void visit_index_entry(struct visit *v, enum table table)
{
	uint64_t number = v->value.len == sizeof number ? get_le64(v->value.p) : 0;
	uint64_t first = key_number(&v->key, 0), second = key_number(&v->key, 1);

	if (table == TABLE_ENTRY)
		provides(v, SUM_ENTRIES, hash_key(v->key, number));
	else if (table == TABLE_QUEUE)
		provides(v, SUM_QUEUES, hash_key(v->key, number));
	else if (table == TABLE_AGE)
		provides(v, SUM_AGES, hash_key(v->key, number));
	else if (table == TABLE_ORDER)
		provides(v, SUM_ORDER, hash_key(v->key, number));
	else if (table == TABLE_HOLDER)
		provides(v, SUM_HOLDERS, number * hash_pair(first, 0));
	else if (table == TABLE_HELD)
		provides(v, SUM_HELD, hash_key(v->key, number));
	else if (table == TABLE_SPILL)
		provides(v, SUM_SPILLS, number * hash_pair(first, 0));
	else if (table == TABLE_LINKS)
		provides(v, SUM_LINKS, hash_pair(first, second));
	else if (table == TABLE_BORROWER)
		provides(v, SUM_BORROWERS, hash_pair(number, 0));
	else if (table == TABLE_CACHED)
		provides(v, SUM_EVICTION, hash_pair(first, second));
	else if (table == TABLE_USE_ORDER)
		provides(v, SUM_EVICTION, hash_key(v->key, number));
	else if (table == TABLE_HIDDEN)
		provides(v, SUM_HIDDEN, hash_pair(first, 0));
}

static const struct {
	void (*visit)(struct visit *v); /* NULL: it is at most an index */
	bool is_counted, is_keyed_by_inode;
} tables[UINT8_MAX + 1] = {
	[TABLE_INODE] = {.visit = visit_inode},
	[TABLE_EXTENTS] = {.visit = visit_extents, .is_keyed_by_inode = true},
	[TABLE_BASE] = {.visit = visit_base, .is_counted = true, .is_keyed_by_inode = true},
	[TABLE_USE] = {.visit = visit_use, .is_keyed_by_inode = true},
	[TABLE_BLOB] = {.visit = visit_blob},
	[TABLE_LEASE] = {.visit = visit_lease},
	[TABLE_SUSPENDED] = {.visit = visit_suspended_lease},
	[TABLE_CHANGE] = {.visit = visit_change},
	[TABLE_SCOPE] = {.visit = visit_scope},
	[TABLE_TOTALS] = {.visit = visit_totals},
	[TABLE_USAGE] = {.visit = visit_usage, .is_keyed_by_inode = true},
	[TABLE_ACCOUNT] = {.visit = visit_account},
	[TABLE_NEXT_WRITER] = {.is_keyed_by_inode = true},
	[TABLE_UNLINKED] = {.is_counted = true, .is_keyed_by_inode = true},
	[TABLE_CONFLICT] = {.visit = visit_conflict, .is_counted = true},
	[TABLE_HIDDEN] = {.is_counted = true},
	[TABLE_WINNER] = {.is_counted = true},
	[TABLE_UNANSWERED] = {.is_counted = true},
	[TABLE_READER] = {.is_counted = true},
	[TABLE_MARKER] = {.is_counted = true},
	[TABLE_FENCE] = {.is_counted = true},
	[TABLE_SPILL] = {.is_counted = true},
	[TABLE_DELEGATION] = {.is_counted = true},
};

static void visit_record(struct txn *t)
{
	struct visit *v = CONTAINER_OF(t, struct visit, txn);
	enum table table = v->key.bytes[TABLE_AT];

	if (tables[table].is_counted)
		needs(v, SUM_RECORD_COUNTS, hash_pair(table, 0));
	if (tables[table].is_keyed_by_inode && t->view)
		require(v, inode_find(t, key_number(&v->key, 0)),
			"a record belongs to an inode that is gone");
	if (tables[table].visit)
		tables[table].visit(v);
	else
		visit_index_entry(v, table);
}

uint64_t namespace_of_key(struct slice key)
{
	const uint8_t *bytes = key.p;

	return key.len > TABLE_AT && *bytes == 'N' ? __builtin_bswap64(get_le64(bytes + 1)) : 0;
}

static void count_record(struct namespace_checker *checker, const struct kv_record *record, uint64_t sign)
{
	struct visit v = {
		.txn = {.view = sign == 1 ? checker->view : NULL, .dataset = namespace_of_key(record->key)},
		.checker = checker,
		.value = record->value,
		.sign = sign};

	if (!v.txn.dataset)
		return;
	key_add(&v.key, record->key.p, record->key.len);
	int r = txn_run(&v.txn, visit_record);
	require(&v, !r,
		r == -ENOMEM ? "the check ran out of memory"
			     : "a record is damaged, or refers to one that is gone");
	txn_done(&v.txn);
}

void namespace_checker_add(struct namespace_checker *checker, const struct kv_record *record)
{
	count_record(checker, record, 1);
}

void namespace_checker_remove(struct namespace_checker *checker, const struct kv_record *record)
{
	count_record(checker, record, UINT64_MAX);
}

const char *namespace_checker_result(const struct namespace_checker *checker)
{
	for (size_t i = 0; !checker->defect && i < SUM_COUNT; i++)
		if (checker->sums[i])
			return mismatches[i];
	return checker->defect;
}

const char *namespace_check(const struct kv_view *view, uint64_t dataset)
{
	struct namespace_checker checker = {.view = view};
	struct txn t = {.view = view, .dataset = dataset};
	struct key all = key_table(&t, TABLE_TOTALS);

	all.len = TABLE_AT;
	for (struct scan s = scan_prefix(all); scan_next(&t, &s);)
		namespace_checker_add(&checker, &(struct kv_record){{s.at.bytes, s.at.len}, s.value});
	return namespace_checker_result(&checker);
}
