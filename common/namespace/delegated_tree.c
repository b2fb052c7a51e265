/*
 * The records are those of a dataset without a store. Each granted directory also has its path and the hashes of its older names.
 * An adopted file has its path, name, extents and lease, but its directory may be missing.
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

#define BYTES_MAX         (UINT64_C(6) << 20)
#define LEASES_MAX        65535u /* see next_lease() */
#define CHANGE_SLOTS      1024u
#define TABLE_OLDER_NAMES TABLE_CACHED /* which has no other use here, like the next */
#define TABLE_ADOPTED     TABLE_DELEGATION

struct delegated_tree {
	struct kv *kv;           /* owned */
	NsDelegation delegation; /* only its numbers */
	NsTotals totals;         /* the same */
	uint32_t format;         /* of the grant */
	uint32_t made;           /* inodes */
	uint32_t leases;
	uint64_t record_bytes;
	int64_t changed_ns[CHANGE_SLOTS]; /* by inode */
};

struct local_txn {
	struct txn txn;
	const NsRequest *asked; /* with the path_max of the store */
	const NsReply *grant;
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

static void add_grant(struct txn *t)
{
	const NsReply *grant = CONTAINER_OF(t, struct local_txn, txn)->grant;
	const NsInode *n = grant->inode;
	struct key entry = key_id(t, TABLE_ENTRY, n->parent);

	key_add(&entry, n->name, strnlen(n->name, NS_NAME_MAX));
	if (S_ISDIR(n->mode))
		key_add(&entry, "/", 1);
	txn_put_number(t, entry, n->id);
	txn_put(t, key_id(t, TABLE_INODE, n->id), &n->base);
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

int delegated_tree_add(struct delegated_tree *tree, NsReply *grant)
{
	const NsDelegation *d = grant->delegations[0];
	struct local_txn local = {.txn = txn_of(tree, NULL, &tree->totals), .grant = grant};

	if (delegated_tree_has(tree, grant->inode->id))
		return 0;
	if (!tree->delegation.id) {
		tree->format = grant->format;
		tree->delegation = (NsDelegation){.id = d->id,
						  .first_inode = d->first_inode,
						  .inodes = d->inodes,
						  .synchronous = d->synchronous};
		tree->totals = (NsTotals){NS_INIT(totals), .clock_ns = d->granted_ns,
					  .restored_ns = grant->totals->restored_ns,
					  .policy = grant->totals->policy};
	}
	if (grant->lease) /* its replies must count as newer than those that the masters have given about the file */
		tree->totals.clock_ns = MAX(tree->totals.clock_ns, grant->totals->clock_ns);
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
	return delegated_tree_has_made(tree, id) || has_record(tree, TABLE_GRANT, id);
}

bool delegated_tree_has_adopted(const struct delegated_tree *tree, uint64_t id)
{
	return has_record(tree, TABLE_ADOPTED, id);
}

bool delegated_tree_has_lease(const struct delegated_tree *tree, uint64_t lease)
{
	return has_record(tree, TABLE_LEASE, lease);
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

/* As inode_path() at the masters. */
static char *path_of(struct txn *t, const NsInode *n)
{
	struct slice top;

	if (!CONTAINER_OF(t, struct local_txn, txn)->asked->path_max || n->unlinked_ns)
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
		    !older.len ||
			    !bsearch(&hash, older.p, older.len / sizeof hash, sizeof hash, compare_hashes),
		    -EREMOTE);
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

static void require_own_file(struct txn *t, uint64_t dir, const char *name)
{
	const NsInode *n = entry_find(t, dir, name);

	txn_require(t, n && !S_ISDIR(n->mode) && !is_adopted(t, n), -EREMOTE);
}

static void run_query(struct txn *t)
{
	const NsRequest *q = t->q;

	if (q->op == NS_OP(CONTENT)) {
		ns_op_content(t);
		t->reply.path = path_of(t, t->reply.inode);
	} else if (q->op == NS_OP(RESERVE)) { /* the store cannot rename a file that it lacks */
		require_own_file(t, q->inode, q->path);
		t->reply.error = EXDEV;
	} else if (!(t->reply.inode = *q->path ? entry_find(t, q->inode, q->path) : own_inode(t, q->inode))) {
		require_absent(t, q->inode, q->path);
		t->reply.error = ENOENT;
	}
	/* The masters destroy an unlinked file without a record, once it has no lease and is not open. */
	txn_require(t, !t->reply.inode || !t->reply.inode->unlinked_ns || t->reply.inode->lease, -EREMOTE);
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
	return t->delegation->synchronous || is_made_by_delegation(t, n) ||
	       (n->maker == ns_maker(t->q->node) && S_ISDIR(n->mode) && !n->implicit);
}

/* The end of a lease without a close may undo a rewrite. */
static bool may_release(struct txn *t, const NsLease *lease)
{
	return t->q->closed || inode_get(t, lease->inode)->unlinked_ns;
}

/* A synchronous delegation would gain nothing. */
static bool may_remove(const struct txn *t)
{
	return txn_has(t, NS_ADOPTIONS) && !t->delegation->synchronous;
}

static void run_mutation(struct txn *t)
{
	NsRequest *q = txn_decode(t, NS_TYPE(request), t->request);

	q->path_max = 0;
	t->q = q;
	txn_require(t,
		    q->write_back && !q->urgent && !q->prefixes && !q->error && !q->few_copies &&
			    !q->commit && !q->replaceable && !q->n_changes,
		    -EREMOTE);
	switch (q->op) {
	case NS_OP(CREATE):
		/* A new directory can get a delegation that waits only for the logs. */
		txn_require(t, !t->delegation->synchronous || !S_ISDIR(q->attributes->mode), -EREMOTE);
		require_absent(t, q->inode, q->path);
		ns_op_create(t);
		t->reply.path = check_new_path(t, t->reply.inode);
		break;
	case NS_OP(RENAME):
		require_own_file(t, q->inode, q->path);
		if (q->exclusive)
			require_absent(t, q->to_inode, q->to_path);
		else
			require_own_file(t, q->to_inode, q->to_path);
		txn_require(t, q->exclusive || may_remove(t), -EREMOTE);
		ns_op_rename(t);
		t->reply.to_path = check_new_path(t, t->reply.inode);
		break;
	case NS_OP(REMOVE):
		txn_require(t, may_remove(t), -EREMOTE);
		require_own_file(t, q->inode, q->path);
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

/* Whether the copy has the entry @name of @id, or with NULL that inode. If so, it sets *@ret_version. */
static bool find_version(struct delegated_tree *tree, uint64_t id, char *name, uint64_t *ret_version)
{
	CLEANUP(ns_reply_free)
	NsReply *found =
		delegated_tree_query(tree, &(NsRequest){NS_REQUEST(LOOKUP), .inode = id, .path = name});

	if (!found || !found->inode)
		return false;
	*ret_version = found->inode->version;
	return true;
}

NsReply *delegated_tree_apply(struct delegated_tree *tree, NsRequest q,
			      uint8_t ret_record[DELEGATED_REQUEST_MAX], size_t *ret_len)
{
	NsInode attributes = q.attributes ? *q.attributes : (NsInode){NS_INIT(inode)};
	NsInode expected = {NS_INIT(inode)};
	NsTotals totals = tree->totals;
	const NsPolicy *policy = TAKE(q.policy);

	if (q.format != tree->format || q.policy_id != totals.policy) /* one has changed since the grant */
		return NULL;
	q.delegation = tree->delegation.id;
	q.attributes = &attributes;
	q.exclusive |= q.op == NS_OP(RENAME) && !find_version(tree, q.to_inode, q.to_path, &(uint64_t){0});
	if (q.op == NS_OP(ACQUIRE) || q.op == NS_OP(COMMIT) ||
	    q.op == NS_OP(RELEASE)) /* repeating them is harmless */
		q.client = q.client_sequence = 0;
	bool takes_lease = q.lease && (q.op == NS_OP(CREATE) || q.op == NS_OP(ACQUIRE));

	if (takes_lease)
		q.lease = next_lease(tree);
	if (q.op == NS_OP(CREATE))
		attributes.id = tree->delegation.first_inode + tree->made;
	if (q.op == NS_OP(ACQUIRE) && find_version(tree, q.inode, NULL, &expected.version))
		q.expected = &expected;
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
	NsReply *reply = txn_run(t, run_mutation) == 0 ? ns_reply_copy(&t->reply) : NULL;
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
