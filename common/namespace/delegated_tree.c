/*
 * The records are those of a dataset without a store. Each granted directory also has its path and the hashes of its older names.
 * An adopted file has its path, name, extents and lease, but its directory may be missing. A stored file has only its record.
 * The clock advances by one for each mutation, so it stays behind that of the masters once they have applied it.
 */
#include "common/namespace/delegated_tree.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/namespace/policy.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/tree/tree.h"
#include "common/namespace/unseen.h"

#define BYTES_MAX         (UINT64_C(6) << 20)
#define LEASES_MAX        65535u /* see next_lease() */
#define CHANGE_SLOTS      1024u
#define TABLE_OLDER_NAMES TABLE_CACHED /* which has no other use here, like the next three */
#define TABLE_ADOPTED     TABLE_DELEGATION
#define TABLE_REMOVABLE   TABLE_ENDED_DELEGATION /* the older files and directories that it may remove */
#define TABLE_FREED_NAMES TABLE_REMOVAL          /* with the type of what they have named */

struct delegated_tree {
	struct kv *kv;           /* owned */
	NsDelegation delegation; /* only its numbers */
	NsTotals totals;         /* the same */
	uint32_t format;         /* of the grant */
	uint32_t made;           /* inodes */
	uint32_t leases;
	uint64_t record_bytes;
	uint64_t openers[NS_OPENERS_MAX]; /* the other nodes that may have one of its stored files open */
	size_t opener_count;              /* SIZE_MAX: they are unknown, or too many */
	int64_t changed_ns[CHANGE_SLOTS]; /* by inode */
};

struct local_txn {
	struct txn txn;
	const NsRequest *asked; /* with the path_max of the store */
	const NsReply *grant;
	bool has_inode, may_remove; /* of the grant: the copy has it already; it comes with that right */
};

struct delegated_tree *delegated_tree_new(void)
{
	struct delegated_tree *tree = mem_calloc(1, sizeof *tree);

	return tree && kv_new(&tree->kv) == 0 ? tree : mem_free(tree);
}

struct delegated_tree *delegated_tree_free(struct delegated_tree *tree)
{
	if (tree)
		(void)kv_free(tree->kv);
	return mem_free(tree);
}

static struct txn txn_of(struct delegated_tree *tree, const NsRequest *q, NsTotals *totals)
{
	return (struct txn){.view = kv_now(tree->kv),
			    .format = tree->format,
			    .now = totals->clock_ns,
			    .q = q,
			    .totals = totals,
			    .omits_blobs = true,
			    .reply = {NS_INIT(reply), .totals = totals, .now_ns = totals->clock_ns,
				      .answered_by = tree->delegation.id}};
}

static int compare_hashes(const void *left, const void *right)
{
	uint32_t a = get_le32(left), b = get_le32(right);

	return (a > b) - (a < b);
}

static struct key name_key(struct txn *t, enum table table, uint64_t dir, const char *name)
{
	struct key k = key_id(t, table, dir);

	key_add(&k, name, strnlen(name, NS_NAME_MAX));
	return k;
}

static void add_entry(struct txn *t, const NsInode *n)
{
	struct key entry = name_key(t, TABLE_ENTRY, n->parent, n->name);

	key_add(&entry, "/", S_ISDIR(n->mode));
	txn_put_number(t, entry, n->id);
	txn_put(t, key_id(t, TABLE_INODE, n->id), &n->base);
}

static void add_granted_inode(struct txn *t, const NsReply *grant)
{
	const NsInode *n = grant->inode;

	add_entry(t, n);
	txn_put_bytes(t, key_id(t, TABLE_GRANT, n->id), (struct slice){grant->path, strlen(grant->path) + 1});
	if (grant->lease) {
		txn_put_number(t, key_id(t, TABLE_ADOPTED, n->id), 1);
		lease_save(t, grant->lease);
		txn_put_bytes(t, key_id(t, TABLE_EXTENTS, n->id),
			      (struct slice){grant->extents.data, grant->extents.len});
		return;
	}
	txn_put_bytes(t, key_id(t, TABLE_OLDER_NAMES, n->id),
		      (struct slice){grant->name_hashes, grant->n_name_hashes * sizeof(uint32_t)});
}

/* The masters grant each stored file once. */
static void add_grant(struct txn *t)
{
	const struct local_txn *local = CONTAINER_OF(t, struct local_txn, txn);
	const NsReply *grant = local->grant;

	if (!local->has_inode)
		add_granted_inode(t, grant);
	if (local->may_remove)
		txn_put_number(t, key_id(t, TABLE_REMOVABLE, grant->inode->id), 1);
	for (size_t i = 0; i < grant->n_entries; i++) {
		add_entry(t, grant->entries[i]);
		txn_put_number(t, key_id(t, TABLE_REMOVABLE, grant->entries[i]->id), 1);
	}
}

static void add_openers(struct delegated_tree *tree, const NsOpeners *more)
{
	if (!more)
		tree->opener_count = SIZE_MAX;
	for (size_t i = 0; tree->opener_count != SIZE_MAX && i < more->n_nodes; i++) {
		size_t at = 0;

		while (at < tree->opener_count && tree->openers[at] != more->nodes[i])
			at++;
		if (at == NS_OPENERS_MAX)
			tree->opener_count = SIZE_MAX;
		else if (at == tree->opener_count)
			tree->openers[tree->opener_count++] = more->nodes[i];
	}
}

int delegated_tree_add(struct delegated_tree *tree, NsReply *grant, bool may_remove)
{
	const NsDelegation *d = grant->delegations[0];
	struct local_txn local = {.txn = txn_of(tree, NULL, &tree->totals),
				  .grant = grant,
				  .has_inode = delegated_tree_has(tree, grant->inode->id),
				  .may_remove = may_remove};

	if (!tree->delegation.id) {
		tree->format = grant->format;
		tree->delegation =
			(NsDelegation){.id = d->id, .first_inode = d->first_inode, .inodes = d->inodes};
		tree->totals = (NsTotals){NS_INIT(totals), .clock_ns = d->granted_ns,
					  .restored_ns = grant->totals->restored_ns,
					  .policy = grant->totals->policy};
	}
	tree->delegation.adoptions = MAX(tree->delegation.adoptions, d->adoptions);
	/* Its replies must count as newer than those that the masters have given about these files. */
	if (grant->lease || grant->n_entries)
		tree->totals.clock_ns = MAX(tree->totals.clock_ns, grant->totals->clock_ns);
	if (grant->n_entries)
		add_openers(tree, grant->openers);
	if (grant->n_name_hashes)
		qsort(grant->name_hashes, grant->n_name_hashes, sizeof(uint32_t), compare_hashes);
	local.txn.kv = tree->kv;
	int r = txn_run(&local.txn, add_grant);
	txn_done(&local.txn);
	if (r)
		kv_abort(tree->kv);
	return r ? r : kv_commit(tree->kv);
}

bool delegated_tree_has_made(const struct delegated_tree *tree, uint64_t id)
{
	return id - tree->delegation.first_inode < tree->made;
}

static bool has_record(const struct delegated_tree *tree, enum table table, uint64_t id)
{
	static const struct txn no_dataset;
	const struct key k = key_id(&no_dataset, table, id);
	struct slice value;

	return id && kv_get(kv_now(tree->kv), (struct slice){k.bytes, k.len}, &value) == 0;
}

bool delegated_tree_has(const struct delegated_tree *tree, uint64_t id)
{
	return delegated_tree_has_made(tree, id) || has_record(tree, TABLE_GRANT, id) ||
	       has_record(tree, TABLE_REMOVABLE, id);
}

bool delegated_tree_may_remove(const struct delegated_tree *tree, uint64_t id)
{
	return delegated_tree_has_made(tree, id) || has_record(tree, TABLE_REMOVABLE, id);
}

bool delegated_tree_has_stored_file(const struct delegated_tree *tree, uint64_t id)
{
	return has_record(tree, TABLE_REMOVABLE, id) && !has_record(tree, TABLE_GRANT, id);
}

bool delegated_tree_has_adopted(const struct delegated_tree *tree, uint64_t id)
{
	return has_record(tree, TABLE_ADOPTED, id);
}

bool delegated_tree_has_lease(const struct delegated_tree *tree, uint64_t lease)
{
	return has_record(tree, TABLE_LEASE, lease);
}

uint64_t delegated_tree_parent_of(const struct delegated_tree *tree, const char *path)
{
	struct txn t = {.view = kv_now(tree->kv)};
	const char *slash = strrchr(path, '/');
	size_t len = slash ? (size_t)(slash + 1 - path) : 0;

	for (struct scan s = scan_table(&t, TABLE_GRANT); len && scan_next(&t, &s);)
		if (s.value.len == len + 1 && memcmp(s.value.p, path, len) == 0 &&
		    !delegated_tree_has_adopted(tree, key_number(&s.at, 0)))
			return key_number(&s.at, 0);
	return 0;
}

bool delegated_tree_is_full(const struct delegated_tree *tree)
{
	return (tree->made && tree->made == tree->delegation.inodes) || tree->leases == LEASES_MAX ||
	       MAX(kv_bytes(kv_now(tree->kv)), tree->record_bytes) > BYTES_MAX;
}

bool delegated_tree_is_unchanged(const struct delegated_tree *tree, uint64_t id, int64_t clock_ns)
{
	return tree->changed_ns[id % CHANGE_SLOTS] <= clock_ns;
}

/* ---- what the holder may decide; any failure leaves the request to the masters ---- */

static NsInode *own_inode(struct txn *t, uint64_t id)
{
	txn_require(t, id > NS_UPLOADS, -EREMOTE);
	return inode_get(t, id);
}

static bool is_adopted(struct txn *t, const NsInode *n)
{
	return txn_get_number(t, key_id(t, TABLE_ADOPTED, n->id)) != 0;
}

static bool is_older_and_removable(struct txn *t, const NsInode *n)
{
	return txn_get_number(t, key_id(t, TABLE_REMOVABLE, n->id)) != 0;
}

/* The type of the older file or the directory that has last lost @name, or 0. */
static uint64_t freed_type(struct txn *t, uint64_t dir, const char *name)
{
	return txn_get_number(t, name_key(t, TABLE_FREED_NAMES, dir, name));
}

/* As inode_path() at the masters. */
static char *path_of(struct txn *t, const NsInode *n)
{
	struct slice top;

	if (!CONTAINER_OF(t, struct local_txn, txn)->asked->path_max || !n->parent)
		return NULL;
	if (is_adopted(t, n)) {
		top = txn_get_bytes(t, key_id(t, TABLE_GRANT, n->id));
		return txn_printf(t, "%.*s", (int)(top.len - sizeof "/"), (const char *)top.p);
	}
	char *path = txn_printf(t, "%s%s", n->name, S_ISDIR(n->mode) ? "/" : "");
	while (!(top = txn_get_bytes(t, key_id(t, TABLE_GRANT, n->parent))).len) {
		n = own_inode(t, n->parent);
		path = txn_printf(t, "%s/%s", n->name, path);
	}
	return txn_printf(t, "%s%s", (const char *)top.p, path);
}

static void require_absent(struct txn *t, uint64_t dir, const char *name)
{
	const struct slice older = txn_get_bytes(t, key_id(t, TABLE_OLDER_NAMES, dir));
	const uint32_t hash = crc32c(0, name, strlen(name));

	txn_require(
		t, S_ISDIR(own_inode(t, dir)->mode) && !entry_id(t, dir, name) && !strstr(name, ".conflict-"),
		-EREMOTE);
	txn_require(t,
		    !older.len || freed_type(t, dir, name) ||
			    !bsearch(&hash, older.p, older.len / sizeof hash, sizeof hash, compare_hashes),
		    -EREMOTE);
}

/* A file may follow a file. Where a directory is involved, deletions have to go first, and a removal may be refused. */
static void require_free(struct txn *t, uint64_t dir, const char *name, uint32_t mode)
{
	uint64_t former = freed_type(t, dir, name);

	require_absent(t, dir, name);
	txn_require(t, !former || (!S_ISDIR(former) && !S_ISDIR(mode)), -EREMOTE);
}

/* The path of @n, which has just got its name. The placeholder can stand only for ordinary files of its own scope that sort
 * after it. */
static char *check_new_path(struct txn *t, const NsInode *n)
{
	char *path = path_of(t, n);

	if (!path)
		return NULL;
	size_t len = strlen(path);
	bool is_special = S_ISDIR(n->mode) ? policy_is_scope(t, path, len - 1) ||
						     policy_is_commit_directory(t, path, len - 1)
					   : policy_is_commit_file(t, path);
	txn_require(t,
		    !is_special && strcmp(n->name, ".") > 0 &&
			    len <= CONTAINER_OF(t, struct local_txn, txn)->asked->path_max,
		    -EREMOTE);
	return path;
}

/* The entry that is to lose its name. */
static const NsInode *movable_entry(struct txn *t, uint64_t dir, const char *name)
{
	const NsInode *n = entry_find(t, dir, name);

	txn_require(t, n && (is_made_by_delegation(t, n) || is_older_and_removable(t, n)), -EREMOTE);
	return n;
}

static void note_freed_name(struct txn *t, const NsInode *former)
{
	if (S_ISDIR(former->mode) || !is_made_by_delegation(t, former))
		txn_put_number(t, name_key(t, TABLE_FREED_NAMES, former->parent, former->name),
			       former->mode & S_IFMT);
}

/* The masters destroy an unlinked file without a record, once it has no lease and is not open. */
static bool is_kept(const NsInode *n)
{
	return !n->unlinked_ns || n->lease;
}

static void run_query(struct txn *t)
{
	const NsRequest *q = t->q;

	if (q->op == NS_OP(CONTENT)) {
		ns_op_content(t);
		t->reply.path = path_of(t, t->reply.inode);
	} else if (q->op == NS_OP(RESERVE)) { /* the store cannot rename a file that it lacks */
		const NsInode *n = entry_find(t, q->inode, q->path);

		txn_require(t, n && !S_ISDIR(n->mode) && !n->object && !is_adopted(t, n), -EREMOTE);
		t->reply.error = EXDEV;
	} else if (!(t->reply.inode = *q->path ? entry_find(t, q->inode, q->path) : own_inode(t, q->inode))) {
		require_absent(t, q->inode, q->path);
		t->reply.error = ENOENT;
	}
	txn_require(t, !t->reply.inode || is_kept(t->reply.inode), -EREMOTE);
}

NsReply *delegated_tree_query(struct delegated_tree *tree, const NsRequest *q)
{
	const NsRequest bare = {.op = q->op, .inode = q->inode, .path = q->path ? q->path : ns_text("")};
	struct local_txn local = {.txn = txn_of(tree, &bare, &tree->totals), .asked = q};
	bool is_known = q->op == NS_OP(LOOKUP) || (q->op == NS_OP(CONTENT) && !q->prefers_base) ||
			(q->op == NS_OP(RESERVE) && q->to_inode);
	NsReply *reply =
		is_known && txn_run(&local.txn, run_query) == 0 ? ns_reply_copy(&local.txn.reply) : NULL;

	txn_done(&local.txn);
	return reply;
}

static void list_changed_items(struct txn *t)
{
	t->reply.items = txn_alloc(t, t->item_count * sizeof(NsCacheItem *));
	for (struct txn_item *i = t->items; i; i = i->next)
		if (i->item.changed && i->item.kind != NS_ITEM(NAMES))
			t->reply.items[t->reply.n_items++] = &i->item;
}

/* The mode of a directory that others have made stays with the masters. */
static bool may_set_attributes(struct txn *t, const NsInode *n)
{
	if (is_made_by_delegation(t, n))
		return is_kept(n);
	return n->maker == ns_maker(t->q->node) && S_ISDIR(n->mode) && !n->implicit;
}

/* The end of a lease without a close may undo a rewrite. */
static bool may_release(struct txn *t, const NsLease *lease)
{
	return t->q->closed || inode_get(t, lease->inode)->unlinked_ns;
}

/* A name that was freed can lead to an overwrite. Commit files keep their order with that only if they recall the delegation. */
static void require_right_to_remove(struct txn *t)
{
	txn_require(t, t->delegation->adoptions, -EREMOTE);
}

/* A temporary file takes only a free name. Replacing an object that was seen in the store is an overwrite too. */
static void run_publication(struct txn *t)
{
	const NsRequest *q = t->q;
	const NsInode *n = own_inode(t, q->inode);

	txn_require(t,
		    is_made_by_delegation(t, n) && !n->parent && q->exclusive &&
			    (!q->replaceable || ns_is_unseen(q->replaceable)),
		    -EREMOTE);
	require_free(t, q->to_inode, q->to_path, n->mode);
	ns_op_rename(t);
	t->reply.to_path = check_new_path(t, t->reply.inode);
}

static void run_rename(struct txn *t)
{
	const NsRequest *q = t->q;
	const NsInode *n = movable_entry(t, q->inode, q->path);

	txn_require(t, !S_ISDIR(n->mode), -EREMOTE);
	if (q->exclusive) {
		require_free(t, q->to_inode, q->to_path, n->mode);
	} else {
		require_right_to_remove(t);
		note_freed_name(t, movable_entry(t, q->to_inode, q->to_path));
	}
	ns_op_rename(t);
	note_freed_name(t, n);
	t->reply.to_path = check_new_path(t, t->reply.inode);
}

static void run_mutation(struct txn *t)
{
	NsRequest *q = txn_decode(t, NS_TYPE(request), t->request);

	q->path_max = 0;
	t->q = q;
	txn_require(t,
		    q->write_back && !q->urgent && !q->prefixes && !q->error && !q->few_copies &&
			    !q->commit && !q->n_changes && (!q->replaceable || !*q->path),
		    -EREMOTE);
	switch (q->op) {
	case NS_OP(CREATE):
		if (q->inode)
			require_free(t, q->inode, q->path, q->attributes->mode);
		ns_op_create(t);
		t->reply.path = q->inode ? check_new_path(t, t->reply.inode) : NULL;
		break;
	case NS_OP(RENAME):
		(*q->path ? run_rename : run_publication)(t);
		break;
	case NS_OP(REMOVE):
		require_right_to_remove(t);
		note_freed_name(t, movable_entry(t, q->inode, q->path));
		ns_op_remove(t);
		break;
	case NS_OP(SETATTR):
		txn_require(t, may_set_attributes(t, own_inode(t, q->inode)), -EREMOTE);
		ns_op_setattr(t);
		break;
	case NS_OP(ACQUIRE): /* only the masters know whether a lock was lost */
		txn_require(t, is_adopted(t, own_inode(t, q->inode)) && !q->n_locks, -EREMOTE);
		ns_op_acquire(t);
		break;
	default:
		txn_require(t,
			    lease_find(t, q->lease) &&
				    (q->op == NS_OP(COMMIT) ||
				     (q->op == NS_OP(RELEASE) && may_release(t, lease_find(t, q->lease)))),
			    -EREMOTE);
		(q->op == NS_OP(COMMIT) ? ns_op_commit : ns_op_release)(t);
	}
	t->observe(t);
}

/* Leases have to look random, because scrubbing goes by their order. An odd factor keeps them distinct. */
static uint64_t next_lease(const struct delegated_tree *tree)
{
	return tree->delegation.id | (tree->delegation.id + tree->leases) * 40503 << 48;
}

/* Fills in and returns @ret if the copy has the entry @name of @id, or with NULL that inode; else returns NULL. */
static NsInode *identify(struct delegated_tree *tree, uint64_t id, char *name, NsInode *ret)
{
	CLEANUP(ns_reply_free)
	NsReply *found =
		delegated_tree_query(tree, &(NsRequest){NS_REQUEST(LOOKUP), .inode = id, .path = name});

	if (!found || !found->inode)
		return NULL;
	*ret = (NsInode){NS_INIT(inode), .id = found->inode->id, .mode = found->inode->mode & S_IFMT,
			 .version = found->inode->version};
	return ret;
}

/* Fills in and returns @ret if the copy has the inode @id; else returns NULL. */
static NsInode *rights_of(struct delegated_tree *tree, uint64_t id, NsInode *ret)
{
	CLEANUP(ns_reply_free)
	NsReply *found = delegated_tree_query(tree, &(NsRequest){NS_REQUEST(LOOKUP), .inode = id});

	if (!found || !found->inode)
		return NULL;
	*ret = (NsInode){NS_INIT(inode), .mode = found->inode->mode, .uid = found->inode->uid,
			 .gid = found->inode->gid};
	return ret;
}

/* A record that arrives after the delegation must not touch what others have written since. @found has room for two. */
static void add_conditions(struct delegated_tree *tree, NsRequest *q, NsInode *found)
{
	NsInode *named = q->op == NS_OP(ACQUIRE) || q->op == NS_OP(REMOVE) || q->op == NS_OP(RENAME)
				 ? identify(tree, q->inode, q->path, found)
				 : NULL;

	if (q->op == NS_OP(SETATTR) && ns_format_has(tree->format, NS_ADOPTIONS))
		q->expected_source = rights_of(tree, q->inode, found);
	if (q->op != NS_OP(RENAME)) {
		q->expected = q->expected ? q->expected : named;
		return;
	}
	NsInode *replaced = identify(tree, q->to_inode, q->to_path, found + 1);

	q->exclusive |= !replaced;
	q->expected = q->expected ? q->expected : replaced;
	if (ns_format_has(tree->format, NS_ADOPTIONS) && !q->expected_source)
		q->expected_source = named;
}

/* A PUT names its key from the root. Its record names the directory, since the delegation does not cover those above. */
static void address_by_directory(const struct delegated_tree *tree, NsRequest *q)
{
	bool is_plain_put = q->op == NS_OP(RENAME) && !q->path && q->prefixes && q->to_inode == NS_ROOT;
	uint64_t dir = is_plain_put ? delegated_tree_parent_of(tree, q->to_path) : 0;

	if (!dir)
		return;
	q->to_inode = dir;
	q->to_path = strrchr(q->to_path, '/') + 1;
	q->prefixes = false;
}

NsReply *delegated_tree_apply(struct delegated_tree *tree, NsRequest q,
			      uint8_t ret_record[DELEGATED_REQUEST_MAX], size_t *ret_len)
{
	NsInode attributes = q.attributes ? *q.attributes : (NsInode){NS_INIT(inode)};
	NsInode found[2];
	NsTotals totals = tree->totals;
	const NsPolicy *policy = TAKE(q.policy);

	if (q.format != tree->format || q.policy_id != totals.policy) /* one has changed since the grant */
		return NULL;
	q.delegation = tree->delegation.id;
	q.attributes = &attributes;
	address_by_directory(tree, &q);
	add_conditions(tree, &q, found);
	if (q.op == NS_OP(ACQUIRE) || q.op == NS_OP(COMMIT) ||
	    q.op == NS_OP(RELEASE)) /* repeating them is harmless */
		q.client = q.client_sequence = 0;
	bool takes_lease = q.lease && (q.op == NS_OP(CREATE) || q.op == NS_OP(ACQUIRE));

	if (takes_lease)
		q.lease = next_lease(tree);
	if (q.op == NS_OP(CREATE))
		attributes.id = tree->delegation.first_inode + tree->made;
	if (larder__ns__request__get_packed_size(&q) > DELEGATED_REQUEST_MAX)
		return NULL;
	*ret_len = larder__ns__request__pack(&q, ret_record);

	totals.clock_ns++;
	struct local_txn local = {.txn = txn_of(tree, NULL, &totals), .asked = &q};
	struct txn *t = &local.txn;
	t->policy = policy;
	t->kv = tree->kv;
	t->delegation = &tree->delegation;
	t->observe = list_changed_items;
	t->request = (struct slice){ret_record, *ret_len};
	int r = txn_run(t, run_mutation);
	NsOpeners openers = {NS_INIT(openers), .nodes = tree->openers, .n_nodes = tree->opener_count};

	if (!r && t->reply.lease && tree->opener_count != SIZE_MAX &&
	    delegated_tree_has_stored_file(tree, t->reply.lease->inode))
		t->reply.openers = &openers;
	NsReply *reply = r ? NULL : ns_reply_copy(&t->reply);
	txn_done(t);
	if (!reply || kv_commit(tree->kv) != 0) {
		kv_abort(tree->kv);
		return ns_reply_free(reply);
	}

	tree->totals.clock_ns = totals.clock_ns;
	tree->made += q.op == NS_OP(CREATE);
	tree->leases += takes_lease;
	tree->record_bytes += *ret_len;
	for (size_t i = 0; i < reply->n_items; i++)
		tree->changed_ns[reply->items[i]->id % CHANGE_SLOTS] = totals.clock_ns;
	return reply;
}
