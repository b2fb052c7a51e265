/*
 * The masters' side of delegations (docs/design/delegation.md). While one is active, only its records change the names in its
 * directories and the inodes that it has made or been granted, so they apply here as they did on the holder.
 *
 * Hazards of delegated deletions and renames:
 * - Another node still shows the name: the grant revokes the leases on these files and their names. A lookup or an open recalls
 *   it.
 * - A deletion overtakes a newer checkpoint: it is ordered by the arrival of its record, never by the grant.
 * - A deletion arrives long after the checkpoint before it was lost: for the rules of a loss it counts from the holder's answer,
 *   as an overwrite does.
 * - A file takes a freed name, and so replaces an object: that is ordered like the close of an adopted file. Only a delegation
 *   that commit files recall may free names, so one that has only the node's own directories leaves removals to the masters.
 * - A file and a directory swap a name, or a directory is made again: the masters do that, since the old objects have to go
 *   first.
 * - A logged deletion is undone after a conflict or a loss, while the holder reuses the name: it stays pending until the
 *   delegation ends.
 * - A directory that the holder has removed gets a file back, or a conflict copy: the masters refuse that rmdir, and the
 *   directory stays. No later record depends on it.
 * - A private directory is opened: its mode waits for the placeholders below it.
 * - Another node has the file open: the masters run the survey. The grant lists the nodes that it has to ask.
 * - Imported entries are evicted: not those of a granted directory.
 * - No log can be reached: the granted files wait, since they may have been deleted. Once all logs are gone they can be read
 *   again, and those that were deleted or replaced last are back.
 *
 * Hazards of delegated PUTs:
 * - A reader sees part of an object: the file gets its name only by the RENAME, whose record names the version that it publishes.
 * - A directory above is renamed or hidden: the record names the granted directory, not the path from the root.
 * - The record arrives after a takeover, and its directory has been renamed since: the masters refuse a late one if any directory
 *   was renamed or removed since the grant. The PUT is still waiting, and names its key again.
 * - The PUT replaces an object, has a condition, or is a commit file: the masters publish it, which ends the delegation. So do a
 *   PUT that has to make a directory below a granted one, and any read through the gateway.
 * - The store has an object that no listing has shown: the record keeps the PUT's right to replace it. A delegation ends before
 *   the listing expires.
 * - A tenant's limit is checked only when the file gets its name: a Dataset with size limits leaves all PUTs to the masters. A
 *   node learns of the first limit within 30 s.
 *
 * Hazards of adopted files:
 * - Another node shows an old size or content: the grant revokes the leases on the inode. A lookup, an open, a lock or a listing
 *   of its directory recalls it.
 * - An upload or an import changes it: it needs a pending change that is neither claimed nor due, which then waits for the
 *   delegation. So a file that stays busy is uploaded between two delegations, when it would have been without them.
 * - A deletion or an overwrite overtakes a logged close: the file has a placeholder, FILE/.. Those that wait for it count its
 *   closes from the grant, while it waits for all that was closed until its record arrived.
 * - A commit file and an overwrite each wait for the other if that was closed first, so no bound on the time is safe: a commit
 *   file, a conditional PUT and the rename of a directory first recall the adopted files of their scopes. If those are overdue,
 *   their closes count as earlier.
 * - A cut needs the version of one moment: records seal none, and the first change after the delegation dissolves a cut that fell
 *   into it. The file is then not adopted until the next cut has sealed it.
 * - The holder has given itself a lease, stalls, and is taken over: the record names the version that it has seen. If the file
 *   has changed, the lease begins suspended, so appends go to the new end.
 * - No log can be reached: the file cannot be looked up or opened, so it is never read older. Its directory stays usable, and
 *   lists its last known size.
 * - Others keep asking for it: a recall within a second doubles the commits that the next grant needs, up to 1,024, and the pause
 *   before it, from 250 ms up to 16 s.
 * - A listing or the rename of a directory meets the files of many holders: it recalls all at once, and goes through during their
 *   pause.
 * - A lock is taken over while the lease is only in its holder's memory: a node flushes its logs before a handle takes its first
 *   lock on a file that it writes.
 * - A lock expires while all logs are away: its takeover waits for the delegation, as a read does, and then ends the lease.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/namespace/borrow.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/grants.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/tree/tree.h"
#include "common/namespace/undo/undo.h"

#define ADOPTED_EXTENTS_MAX 4096u /* each commit rewrites all, and a recall waits for a full queue of them */

#define STORED_BYTES_MAX (256u << 10) /* of the records of stored files in one reply */

#define INODES_MAX 8192u
#define INODES_MIN 64u
#define INODES_FEW \
	512u /* if it begins with a file, so that the ids of many busy nodes do not outrun the clock */
#define INODE_BYTES \
	(16u << 10) /* of free metadata for each, since paths can be long and other nodes write too */

static NsDelegation *new_delegation(struct txn *t)
{
	NsDelegation *d = txn_new(t, NS_TYPE(delegation));

	txn_require(t, t->q->delegation && t->q->delegation <= NS_DELEGATION_BITS, -EINVAL);
	d->id = t->q->delegation;
	d->node = t->q->node;
	d->granted_ns = t->now;
	d->synchronous = t->q->synchronous;
	return d;
}

static NsDelegation *begin(struct txn *t, uint32_t inodes_max)
{
	NsDelegation *d = new_delegation(t);

	limits_admit(t);
	uint64_t room = t->totals->imported_bytes + limits_of_dataset(t) - t->totals->metadata_bytes;
	d->inodes = (uint32_t)MIN(room / INODE_BYTES, inodes_max);
	txn_require(t, d->inodes >= INODES_MIN, -ENOSPC);
	txn_require(t, t->q->n_logs && t->q->n_logs <= NS_HOLDERS_MAX, -EINVAL);
	d->logs = t->q->logs;
	d->n_logs = t->q->n_logs;
	d->first_inode = MAX(t->totals->last_inode, (uint64_t)t->now / 1000 + NS_UPLOADS) + 1;
	t->totals->last_inode = d->first_inode + d->inodes;
	if (txn_has(t, NS_ADOPTIONS))
		delegations_note_oldest(t);
	t->totals->delegations++;
	delegation_save(t, d);
	return d;
}

/* As inode_path(), but also in a dataset without a store. */
static char *path_of(struct txn *t, const NsInode *dir)
{
	char *path = ns_text("");

	for (; dir->parent; dir = inode_get(t, dir->parent))
		path = txn_printf(t, "%s/%s", dir->name, path);
	txn_require(t, dir->id == NS_ROOT && strlen(path) < NS_PATH_MAX / 4, -EPERM);
	return path;
}

/* For how long the holder may deny names, here and in new directories below, without a look at the store. Asks for a new
 * listing if that would make a grant possible. */
static int64_t lifetime_of_grant(struct txn *t, const NsInode *dir)
{
	int64_t listing_ns = listing_lifetime(t, dir, NULL, NULL), most_ns = NS_DELEGATION_NS;

	for (size_t i = 0; i < t->q->n_lifetimes; i++)
		most_ns = MIN(most_ns, t->q->lifetimes[i]->ns);
	if (txn_has(t, NS_ADOPTIONS) && listing_ns < NS_SECOND && most_ns == NS_DELEGATION_NS &&
	    dir->listed_ns && dir->entries <= NS_RELISTED_NAMES_MAX && !delegation_covers(t, dir))
		listing_request(t, dir);
	return MIN(listing_ns, most_ns);
}

/* A new file at a path whose deletion is pending is an overwrite, which is ordered by the exact time of its close. So the holder
 * must take the names in the directory @path that have changes for present. */
static void add_changed_names(struct txn *t, const char *path)
{
	uint32_t *hashes = txn_alloc(t, (t->reply.n_name_hashes + NS_DELEGATED_NAMES_MAX) * sizeof *hashes);
	struct scan s = change_scan(t, path);
	size_t count = 0;

	for (const NsChange *c; (c = change_next(t, &s, path));) {
		const char *name = c->path + strlen(path);
		size_t len = strcspn(name, "/");

		txn_require(t, count < NS_DELEGATED_NAMES_MAX, -EPERM);
		hashes[count++] = crc32c(0, name, len);
		if (!len || !name[len] || strlen(path) + len >= KEY_PATH_BYTES)
			continue;
		/* Skips the other changes in that subdirectory. */
		s.at = change_scan(t, txn_printf(t, "%s%.*s%c", path, (int)len, name, '/' + 1)).at;
		s.after = false;
	}
	for (size_t i = 0; i < t->reply.n_name_hashes; i++)
		hashes[count++] = t->reply.name_hashes[i];
	t->reply.name_hashes = hashes;
	t->reply.n_name_hashes = count;
}

static bool is_own_directory(const struct txn *t, const NsInode *dir)
{
	return dir->maker == ns_maker(t->q->node) && !dir->implicit;
}

/* The sender asks for that only if it has a second log, or no other node could miss the directory. */
static bool adopts_directory(const struct txn *t, const NsInode *dir)
{
	return txn_has(t, NS_ADOPTIONS) && t->q->directory && !t->q->synchronous && !is_own_directory(t, dir);
}

static bool may_delegate(const struct txn *t, const NsInode *dir)
{
	return t->q->synchronous || adopts_directory(t, dir)
		       ? S_ISDIR(dir->mode) && dir->id != NS_ROOT && !dir->hidden
		       : is_own_directory(t, dir);
}

/* The reply has the grant's path. */
static void grant(struct txn *t, const NsDelegation *d, NsInode *n)
{
	grant_add(t, d->id, n->id, t->reply.path);
	if (t->q->path_max)
		change_add_placeholder(t, d, n, t->reply.path);
	n->delegation = d->id;
	inode_save(t, n);
	items_note_name(t, n->parent, n->name, n);
}

/* Whether commits under @lease change nothing but @n and its own change. */
static bool may_adopt(struct txn *t, const NsInode *n, const NsLease *lease)
{
	return n->parent && !n->link_id && !n->whole && !n->evictable && !n->few_copies && !n->conflict_ns &&
	       !n->rights_unknown && !ns_is_borrowing(n) && !lease->write_error && !lease->linked_unsynced &&
	       content_extent_count(t, n) <= ADOPTED_EXTENTS_MAX && !fence_covers(t, n->id) &&
	       !stand_in_above(t, n);
}

/* @d is NULL if the file is its first grant. */
static void adopt_file(struct txn *t, NsDelegation *d, NsInode *n)
{
	NsLease *lease = t->reply.lease = lease_find(t, n->lease);

	txn_require(t, lease && lease->id == t->q->lease && strcmp(lease->node, t->q->node) == 0, -ESTALE);
	txn_require(
		t, t->q->write_back && !t->q->synchronous && !(d && d->synchronous) && may_adopt(t, n, lease),
		-EPERM);
	txn_require(t,
		    !t->totals->reservations && !t->totals->moves && !delegation_covers(t, n) &&
			    !lease_is_wanted(t, n) && change_allows_adoption(t, n),
		    -EBUSY);
	failure_admit_write(t);
	const struct extents e = content_get(t, n);

	delegation_add_to_reply(t, d = d ? d : begin(t, INODES_FEW));
	d->adoptions++;
	delegation_save(t, d);
	t->reply.extents = (ProtobufCBinaryData){e.count * sizeof *e.items, (uint8_t *)e.items};
	t->reply.lifetime_ns = NS_DELEGATION_NS;
	t->reply.path = path_of(t, n);
	grant(t, d, n);
}

/* The holder may change the name of @n without a notice. */
static void revoke_name(struct txn *t, const NsInode *n)
{
	NsCacheItem *item = txn_note(t, NS_ITEM(NAME), n->parent, n->name, true);

	if (item)
		item->is_early = true;
}

/* Whether no work of the masters or the store concerns the entry @n of the directory at @dir_path, or can come to. */
static bool may_grant_stored_file(struct txn *t, const NsInode *n, const char *dir_path)
{
	if (!ns_is_plain_stored_file(n) || strcmp(n->name, ".") < 0 || delegation_covers(t, n))
		return false;
	const char *path = txn_printf(t, "%s%s", dir_path, n->name);

	return strcmp(n->object->path, path) == 0 && !change_find(t, path) &&
	       !policy_is_commit_file(t, path) && !borrow_first(t, path, NULL, NULL);
}

/* Grants up to Request.count stored files of @dir, beginning with @first. The holder's count of the entries lacks any file whose
 * deletion was undone since it got the directory, so none may have changed after @until_ns. */
static void grant_stored_files(struct txn *t, const NsDelegation *d, const NsInode *first, int64_t until_ns)
{
	size_t limit = MIN(t->q->count, NS_DELEGATED_FILES_MAX), bytes = 0;
	uint64_t entries = MIN(t->reply.inode->entries, PAGE_RECORDS);
	struct scan s = entry_scan(t, first->parent);

	txn_require(t, first->ctime <= until_ns && may_grant_stored_file(t, first, t->reply.path), -EBUSY);
	t->reply.entries = txn_alloc(t, limit * sizeof(NsInode *));
	key_add(&s.at, first->name, strlen(first->name));
	for (uint64_t i = 0; i < entries && t->reply.n_entries < limit && bytes < STORED_BYTES_MAX; i++) {
		if (!scan_next(t, &s)) {
			s = entry_scan(t, first->parent);
			txn_require(t, scan_next(t, &s), -EIO);
		}
		NsInode *n = inode_get(t, get_le64(s.value.p));

		if (n->ctime > until_ns || !may_grant_stored_file(t, n, t->reply.path))
			continue;
		n->delegation = d->id;
		inode_save(t, n);
		revoke_name(t, n);
		bytes += larder__ns__inode__get_packed_size(n);
		t->reply.entries[t->reply.n_entries++] = n;
	}
}

/* Lets the holder remove @dir, and the stored files from the request's name on. */
static void grant_removals(struct txn *t, const NsDelegation *d, const NsInode *dir, bool was_granted)
{
	const NsInode *first = *t->q->path ? entry_find(t, dir->id, t->q->path) : NULL;

	revoke_name(t, dir);
	if (first && !S_ISDIR(first->mode))
		grant_stored_files(t, d, first, was_granted ? d->granted_ns : INT64_MAX);
}

static void grant_directory(struct txn *t, NsDelegation *d, NsInode *dir)
{
	t->reply.name_hashes = items_hash_names(t, dir, &t->reply.n_name_hashes);
	if ((d->synchronous || adopts_directory(t, dir)) && t->q->path_max)
		add_changed_names(t, t->reply.path);
	if (adopts_directory(t, dir) && dir->delegation != d->id) {
		d->adoptions++;
		delegation_save(t, d);
	}
	grant(t, d, dir);
	(void)txn_note(t, NS_ITEM(ABSENCES), dir->id, "", true);
}

void ns_op_delegate(struct txn *t)
{
	NsInode *dir = t->reply.inode = inode_get(t, t->q->inode);
	NsDelegation *d = delegation_find(t, t->q->delegation);

	txn_require(t, !d || (d->state == NS_DELEGATION(ACTIVE) && !delegation_is_overdue(t, d)), -ESTALE);
	if (t->q->lease && txn_has(t, NS_ADOPTIONS)) {
		adopt_file(t, d, t->reply.inode);
		return;
	}
	bool removes = txn_has(t, NS_ADOPTIONS) && t->q->count, was_granted = d && dir->delegation == d->id;

	if (removes && !was_granted) /* it is about to lose stored files */
		dir->maker = 0;
	txn_require(t,
		    !removes || (adopts_directory(t, dir) && t->q->path_max && (was_granted || !t->q->more)),
		    -EPERM);
	txn_require(t,
		    may_delegate(t, dir) && t->q->write_back && (!d || d->synchronous == t->q->synchronous) &&
			    !dir->rights_unknown && dir->entries <= NS_DELEGATED_NAMES_MAX &&
			    !fence_covers(t, dir->id) && !stand_in_above(t, dir) &&
			    usage_files_left(t, dir) >= INODES_MAX,
		    -EPERM);
	t->reply.lifetime_ns = lifetime_of_grant(t, dir);
	txn_require(t,
		    t->reply.lifetime_ns >= NS_SECOND && dir->quiet_until_ns <= t->now &&
			    !t->totals->reservations && !t->totals->moves &&
			    (dir->delegation == t->q->delegation || !delegation_covers(t, dir)),
		    -EBUSY);
	failure_admit_write(t);

	delegation_add_to_reply(t, d = d ? d : begin(t, INODES_MAX));
	t->reply.path = path_of(t, dir);
	if (!removes || !t->q->more)
		grant_directory(t, d, dir);
	if (removes) {
		txn_require(t, d->adoptions, -EPERM);
		grant_removals(t, d, dir, was_granted);
	}
}

/* A replica has sent this COMMIT without knowing whether all its holders have the blob. The writer's node does know. */
static void correct_copies(struct txn *t)
{
	const NsLease *lease = lease_find(t, t->q->lease);
	NsInode *n = lease && t->q->few_copies ? links_get(t, lease->inode) : NULL;

	ns_op_move_blobs(t);
	if (!n || n->whole)
		return;
	n->few_copies = true;
	inode_save(t, n);
}

/* The sender may have missed its refusal, and has to keep the data as an orphan. */
static void repeat_commit(struct txn *t, const NsDelegation *d)
{
	const NsBlob *b = t->q->n_blobs ? t->q->blobs[0] : NULL;

	if (ns_takes_prefix(t->format, d) && d->has_refusal && b &&
	    !blob_find(t, (struct blob_id){b->lease, b->sequence}))
		t->reply.error = ECANCELED;
	else
		correct_copies(t);
}

static bool may_have_diverged(const NsDelegation *d)
{
	return d->synchronous && (d->has_refusal || d->state != NS_DELEGATION(ACTIVE));
}

/* A log with holes would give a state that its program never had, such as a journal without its removal, or the deletion of a
 * file without its successor. An abandoned one would change what others have come to rely on. After a mere takeover, the callers
 * are still waiting, and repeat what is refused. */
static bool continues_prefix(const struct txn *t, const NsDelegation *d)
{
	if (!ns_takes_prefix(t->format, d))
		return true;
	if (d->state == NS_DELEGATION(TAKEN_OVER))
		return !d->has_refusal || (t->q->op != NS_OP(REMOVE) && t->q->op != NS_OP(RENAME));
	return d->state == NS_DELEGATION(ACTIVE) && !d->has_refusal;
}

/* A record beyond the prefix only ends the lease that it writes under, as if its writer had died. Otherwise that writer could go
 * on after the gap, or its close could finish half a rewrite. */
static void cancel_record(struct txn *t)
{
	NsRequest *q = memcpy(txn_alloc(t, sizeof *q), t->q, sizeof *q);

	txn_require(t, q->op == NS_OP(COMMIT) || q->op == NS_OP(RELEASE), -ECANCELED);
	if (q->op == NS_OP(COMMIT)) {
		const NsLease *lease = lease_find(t, q->lease);

		t->reply.error = ECANCELED; /* without failing, which would keep the lease */
		q->op = NS_OP(RELEASE);
		/* An unlinked file stays for its readers. A temporary one must not get a name with the gap. */
		q->still_open = lease && links_get(t, lease->inode)->unlinked_ns;
		q->n_blobs = 0;
	}
	q->closed = false;
	t->q = q;
}

/* After a takeover the holder may still have records that it has not acknowledged. They are checked like any request. */
bool delegation_begin_record(struct txn *t)
{
	NsDelegation *d = delegation_find(t, t->q->delegation);
	Larder__Ns__Request__Op op = t->q->op;

	txn_require(t,
		    op == NS_OP(CREATE) || op == NS_OP(COMMIT) || op == NS_OP(RELEASE) ||
			    op == NS_OP(SETATTR) || op == NS_OP(RENAME) ||
			    ((op == NS_OP(ACQUIRE) || op == NS_OP(REMOVE)) && txn_has(t, NS_ADOPTIONS)),
		    -EINVAL);
	/* No writer has outlived its node's reboot, so its last writes must not follow those that others have made since. */
	if (d && ns_takes_prefix(t->format, d) && d->state == NS_DELEGATION(TAKEN_OVER) && t->q->restarted)
		d->state = NS_DELEGATION(ABANDONED);
	t->reply.lost = !d || d->state == NS_DELEGATION(RETURNED);
	if (d && !t->reply.lost && t->q->delegation_sequence == d->sequence + 1)
		t->delegation = d;
	else if (d)
		t->reply.sequence = d->sequence;
	t->reply.stale = d && !t->delegation && may_have_diverged(d);
	/* Other nodes have kept its blobs only while the delegation was active. The writer copies them again. */
	txn_require(
		t, !t->delegation || !t->delegation->synchronous || is_delegated_request(t) || !t->q->n_blobs,
		-ESTALE);
	if (t->delegation && !continues_prefix(t, t->delegation))
		cancel_record(t);
	if (!t->delegation && d && !t->reply.lost && op == NS_OP(COMMIT))
		repeat_commit(t, d);
	return t->delegation != NULL;
}

void delegation_end_record(struct txn *t)
{
	t->delegation->sequence = t->q->delegation_sequence;
	t->delegation->has_refusal |=
		t->reply.error &&
		(t->delegation->synchronous || (txn_has(t, NS_ADOPTIONS) && t->reply.error != ENOTEMPTY));
	delegation_save(t, t->delegation);
	t->reply = (NsReply){NS_INIT(reply),
			     .error = t->reply.error,
			     .now_ns = t->now,
			     .due_ns = t->reply.due_ns,
			     .sequence = t->delegation->sequence,
			     .stale = may_have_diverged(t->delegation)};
}

static void remove_grants(struct txn *t, uint64_t id)
{
	for (struct scan s = grant_scan(t, id); scan_next(t, &s);) {
		const NsChange *c = change_find(t, grant_placeholder_path(t, &s));
		txn_delete(t, s.at);
		if (c && c->delegation == id) /* its directory may have been removed, and made again */
			change_end_placeholder(t, c);
	}
	delegation_deactivate(t, id);
}

static void end(struct txn *t, NsDelegation *d, Larder__Ns__Delegation__State state)
{
	if (delegation_find_active(t, d->id))
		remove_grants(t, d->id);
	d->state = state;
	t->totals->garbage++;
	delegation_save(t, d);
}

void delegation_abandon(struct txn *t, uint64_t id)
{
	NsDelegation *d = delegation_find_active(t, id);

	txn_require(t, d, -ENOENT);
	txn_require(t, delegation_is_overdue(t, d), -EBUSY);
	end(t, d, NS_DELEGATION(ABANDONED));
}

/* It stays active, so that what it covers does not look complete, and so that a log that comes back can still be sent. */
static void record_loss(struct txn *t, const NsDelegation *d)
{
	for (struct scan s = grant_scan(t, d->id); scan_next(t, &s);) {
		NsChange *c = change_find(t, grant_placeholder_path(t, &s));
		if (c && c->delegation != d->id)
			continue;
		if (c && loss_record(t, c, inode_get(t, key_number(&s.at, 1))))
			change_lose_placeholder(t, c);
		NsInode *file = c ? grant_file(t, &s) : NULL;
		NsChange *own = file ? change_find(t, inode_path(t, file)) : NULL;
		if (own && loss_record(t, own, file))
			change_lose_placeholder(t, own);
	}
}

static void remove_logs(struct txn *t, NsDelegation *d)
{
	size_t before = d->n_logs;

	d->n_logs = 0;
	for (size_t i = 0; i < before; i++)
		if (!names_contain(t->q->gone, t->q->n_gone, d->logs[i]))
			d->logs[d->n_logs++] = d->logs[i];
	delegation_save(t, d);
	if (before && !d->n_logs)
		record_loss(t, d);
}

/* The masters have all that its holder has acknowledged. */
static void end_synchronous(struct txn *t)
{
	NsDelegation *d = delegation_find_active(t, t->q->delegation);

	txn_require(t, !d || d->synchronous, -EINVAL);
	if (d)
		end(t, d, NS_DELEGATION(TAKEN_OVER));
}

/* Returning an unknown one keeps a DELEGATE that is still on its way from beginning it. */
void ns_op_return(struct txn *t)
{
	NsDelegation *d = delegation_find(t, t->q->delegation);

	txn_require(t, !d || d->state == NS_DELEGATION(RETURNED) || d->sequence >= t->q->sequence, -ENODATA);
	if (t->q->synchronous)
		end_synchronous(t);
	else if (t->q->exclusive)
		delegation_abandon(t, t->q->delegation);
	else if (t->q->n_gone && d)
		remove_logs(t, d);
	else if (!d || strcmp(d->node, t->q->node) == 0)
		end(t, d ? d : new_delegation(t), NS_DELEGATION(RETURNED));
	else if (d->state != NS_DELEGATION(RETURNED) &&
		 !(ns_takes_prefix(t->format, d) && d->state == NS_DELEGATION(ABANDONED)))
		end(t, d, NS_DELEGATION(TAKEN_OVER));
}

/* A commit file has waited for the records about what was adopted, unless those were overdue. */
static bool may_precede_commit_files(struct txn *t, const NsDelegation *d)
{
	uint32_t grants = 0;

	for (struct scan s = grant_scan(t, d->id); scan_next(t, &s);)
		grants++;
	return !d->synchronous && (!d->adoptions || grants > d->adoptions ||
				   t->totals->clock_ns - d->granted_ns >= DELEGATION_OVERDUE_NS);
}

/* The backup lacks their last files, as it does all later writes. A pending commit file may refer to those. */
void restore_delegations(struct txn *t)
{
	t->totals->restore_lost_files = false;
	for (struct scan s = delegation_scan(t); scan_next(t, &s);) {
		const NsDelegation *d = txn_decode(t, NS_TYPE(delegation), s.value);

		t->totals->restore_lost_files |= may_precede_commit_files(t, d);
		remove_grants(t, d->id);
	}
	for (struct scan s = delegation_scan_ended(t); scan_next(t, &s);)
		txn_delete(t, s.at);
}
