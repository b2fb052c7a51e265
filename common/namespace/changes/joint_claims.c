/*
 * Uploads a database and its logs as of one moment (docs/design/upload-order.md#databases).
 *
 * One request claims all their changes, and clones what is to be sent. The claims are handed out one after the other, each when the
 * one before has succeeded. To all other code, a withheld claim is that of a slow node, and one that is given up has expired.
 *
 * Hazards:
 * - The cluster is lost between two of them: an upload names the objects that it outdates, so that readers refuse such a pair.
 * - A transaction begins between the claim of a lone database and its upload: the content then counts as superseded.
 * - Only a delegation knows of the journal yet: an open file is not claimed while its directory is delegated. That is recalled,
 *   and not granted for two seconds.
 * - The order makes them wait for each other: a log follows the order of its database. In a cycle that is ignored too.
 * - A busy log would make a huge database upload again and again: a log hurries its database only if it is hurried itself.
 * - A cut seals an earlier version: it seals no log, and no database that may have one. A version from before that is given up if
 *   the store has a log.
 */
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/private.h"
#include "common/namespace/paths.h"
#include "common/namespace/records/records.h"

#define RECALL_POLL_NS (NS_SECOND / 10)
#define QUIET_NS       (2 * NS_SECOND)

static bool is_log(const NsChange *c)
{
	return path_database_log_suffix(c->path) != nullptr;
}

static bool is_same(const NsChange *a, const NsChange *b)
{
	return strcmp(a->path, b->path) == 0;
}

static bool changes_object(const NsChange *c)
{
	return c->action == NS_ACTION(PUT) || c->action == NS_ACTION(DELETE);
}

/* Nothing waits for a lost file, whose own rules protect the database. */
static bool takes_part(const NsChange *c)
{
	return !c->lost && !c->blocked;
}

/* The other changes of the database that @c belongs to. */
static struct database_changes partners_of(struct txn *t, const NsChange *c)
{
	const struct database_changes all =
		t->q->write_back ? database_changes_of(t, c->path) : (struct database_changes){};
	struct database_changes others = {};

	for (size_t i = 0; i < all.count; i++)
		if (!is_same(all.items[i], c) && takes_part(all.items[i]))
			others.items[others.count++] = all.items[i];
	return others;
}

/* ---- delegations ---- */

/* The directory of @path, if a node may have created or deleted a log in it that the masters do not know yet. */
static NsInode *delegated_directory(struct txn *t, const char *path)
{
	bool exists = false;
	NsInode *dir = t->totals->delegations ? inode_nearest(t, path_parent(t, path), &exists) : nullptr;
	const NsDelegation *d = exists ? delegation_find_active(t, dir->delegation) : nullptr;

	return d && !delegation_is_overdue(t, d) ? dir : nullptr;
}

static bool may_be_in_transaction(const NsInode *n)
{
	return n && S_ISREG(n->mode) && n->lease && !n->is_stream;
}

static bool waits_for_delegation(struct txn *t, NsChange *c)
{
	NsInode *dir = delegated_directory(t, c->path);

	if (!dir)
		return false;
	delegation_recall(t, dir->delegation);
	if (dir->quiet_until_ns < t->now + QUIET_NS / 2) {
		dir->quiet_until_ns = t->now + QUIET_NS;
		inode_save(t, dir);
	}
	change_wait(t, c, RECALL_POLL_NS);
	return true;
}

bool joint_is_needed(struct txn *t, const NsChange *c, const NsInode *n)
{
	if (!txn_has(t, NS_JOINT_CLAIMS) || !t->q->write_back || !c->claimed_ns || c->joint)
		return false;
	return partners_of(t, c).count || (may_be_in_transaction(n) && delegated_directory(t, c->path));
}

bool joint_prevents_seal(struct txn *t, const NsChange *c, const NsInode *n, enum modification how)
{
	if (!txn_has(t, NS_JOINT_CLAIMS))
		return false;
	return database_has_log(t, c->path) || (how == MODIFY_EDIT && !is_delegated_request(t) &&
						may_be_in_transaction(n) && delegated_directory(t, c->path));
}

/* ---- making the claims ---- */

/* Whoever waits for one of them waits for all, and one that fails is repeated even if its file is open. */
static void share_age(NsChange *c, int64_t since_ns)
{
	c->since_ns = MIN(c->since_ns, since_ns);
	c->urgent_ns = MAX(c->urgent_ns, c->since_ns);
}

/* 0 if the clone would depend on an object that this upload does not replace, since nothing would keep that. */
static uint64_t clone_content(struct txn *t, const NsChange *c)
{
	const NsInode *n = c->action == NS_ACTION(PUT) && !c->claimed_version ? change_target(t, c) : nullptr;

	if (!n || !S_ISREG(n->mode) || n->whole || ns_is_borrowing(n) ||
	    (n->object && !same_object(n->object, c->object)))
		return 0;
	NsInode *clone = inode_get(t, cut_clone_content(t, n));

	clone->xattrs = n->xattrs;
	clone->n_xattrs = n->n_xattrs;
	clone->stores_xattrs = n->stores_xattrs;
	clone->metadata_ns = n->metadata_ns;
	clone->rights_unknown = n->rights_unknown;
	inode_save(t, clone);
	return clone->id;
}

/* A log is stored before its database, and deleted or emptied after it, as on a disk. */
static unsigned turn_of(struct txn *t, const NsChange *c)
{
	const NsInode *n = c->action == NS_ACTION(PUT) ? change_target(t, c) : nullptr;

	return !is_log(c) ? 1 : n && n->size ? 0 : 2;
}

/* For a log, its database; for that, its logs: those whose objects stay behind when @c is uploaded at this moment. */
static struct database_changes outdated_by(struct txn *t, const NsChange *c)
{
	const struct database_changes all = database_changes_of(t, c->path);
	struct database_changes found = {};

	for (size_t i = 0; c->action == NS_ACTION(PUT) && i < all.count; i++) {
		NsChange *other = all.items[i];

		if (is_log(other) != is_log(c) && other->object && other->object->size &&
		    !change_is_unmodified(other, change_target(t, other)))
			found.items[found.count++] = other;
	}
	return found;
}

/* The members that were claimed before @c are stored by then. */
static void note_outdated(struct txn *t, NsChange *c, const struct database_changes *earlier)
{
	const struct database_changes outdated = outdated_by(t, c);

	c->joint->outdates = txn_alloc(t, (outdated.count + 1) * sizeof(char *));
	for (size_t i = 0; i < outdated.count; i++) {
		bool is_earlier = false;

		for (size_t k = 0; k < earlier->count; k++)
			is_earlier |= is_same(earlier->items[k], outdated.items[i]);
		if (!is_earlier)
			c->joint->outdates[c->joint->n_outdates++] = outdated.items[i]->path;
	}
}

static void claim_all(struct txn *t, const struct database_changes *members)
{
	int64_t since_ns = INT64_MAX;
	struct database_changes claimed = {};

	for (size_t i = 0; i < members->count; i++)
		since_ns = MIN(since_ns, members->items[i]->since_ns);
	for (unsigned turn = 0; turn <= 2; turn++)
		for (size_t i = 0; i < members->count; i++) {
			NsChange *c = members->items[i];

			if (turn_of(t, c) != turn)
				continue;
			share_age(c, since_ns);
			change_begin_claim(t, c);
			c->joint = txn_new(t, NS_TYPE(joint_claim));
			c->joint->claimed_ns = c->claimed_ns;
			c->joint->content = clone_content(t, c);
			note_outdated(t, c, &claimed);
			if (claimed.count) {
				c->joint->is_withheld = true;
				c->joint->follows = claimed.items[claimed.count - 1]->path;
				(void)joint_continue(t, c);
			} else {
				change_hand_out(t, c);
			}
			claimed.items[claimed.count++] = c;
		}
}

/* It goes when @partner does. This wait only finds out that @partner has ended otherwise. */
static void wait_for_partner(struct txn *t, NsChange *c, const NsChange *partner)
{
	c->waits_for = partner->path;
	c->wait = NS_WAIT(FOR_PARTNER);
	change_wait(t, c, MIN(MAX(partner->due_ns - t->now, RECALL_POLL_NS), NS_LEASE_NS));
}

static bool is_running_or_backing_off(const struct txn *t, const NsChange *c)
{
	return c->due_ns > t->now && (c->claimed_ns || (c->error && c->wait != NS_WAIT(FOR_PARTNER)));
}

/* Whether the partner at @path is ready to go with @c. A log does not hurry its database unless it is hurried itself. */
static bool prepare_partner(struct txn *t, const NsChange *c, const char *path, bool keeps_order,
			    change_preparer *prepare)
{
	change_release_versions_at(t, path);
	NsChange *partner = change_find(t, path);

	if (!partner)
		return false;
	if (!is_log(c) || change_is_urgent(c))
		partner->urgent_ns = MAX(partner->urgent_ns, partner->since_ns);
	partner->due_ns = t->now;
	change_save(t, partner);
	t->unordered = keeps_order ? nullptr : partner;
	bool is_ready = prepare(t, partner);

	t->unordered = nullptr;
	if (is_ready)
		change_save(t, partner);
	return is_ready && changes_object(partner);
}

enum readiness { READY, AWAITED, LEFT_OUT };

/* The order of the database counts for its logs too. A cycle is broken by ignoring that order, or else the partner. */
static enum readiness find_readiness(struct txn *t, NsChange *c, const char *path, change_preparer *prepare)
{
	NsChange *partner = change_find(t, path);

	if (partner && is_running_or_backing_off(t, partner) &&
	    (partner->claimed_ns || !plan_leads_to(t, partner, c)))
		return AWAITED;
	for (bool keeps_order = partner && !is_log(partner); partner; keeps_order = false) {
		if (partner->claimed_ns) /* it has expired, and is planned in its own turn */
			return AWAITED;
		if (prepare_partner(t, c, path, keeps_order, prepare))
			return READY;
		partner = change_find(t, path);
		if (partner && takes_part(partner) && !plan_leads_to(t, partner, c))
			return AWAITED;
		if (!keeps_order)
			break;
	}
	return LEFT_OUT;
}

/* The version of a cut is from when the database had no log. */
static bool goes_without_logs(const NsChange *c, const struct database_changes *logs)
{
	for (size_t i = 0; i < logs->count; i++)
		if (logs->items[i]->object || logs->items[i]->uncertain || logs->items[i]->claimed_ns)
			return false;
	return !is_log(c);
}

/* Planning one change can modify another. Reads @planned anew, and says whether their plans still hold. */
static bool reload(struct txn *t, struct database_changes *planned)
{
	for (size_t i = 0; i < planned->count; i++) {
		const NsChange *was = planned->items[i];
		NsChange *c = planned->items[i] = change_find(t, was->path);

		if (!c || c->claimed_ns || c->sealed || c->touched_ns != was->touched_ns ||
		    c->action != was->action || c->removed != was->removed || c->uncertain)
			return false;
	}
	return true;
}

static void claim_with(struct txn *t, NsChange *c, const struct database_changes *partners,
		       change_preparer *prepare)
{
	struct database_changes members = {{c}, 1};
	const char *awaited = nullptr;

	change_save(t, c);
	for (size_t i = 0; !awaited && i < partners->count; i++) {
		const char *path = partners->items[i]->path;
		enum readiness readiness = find_readiness(t, c, path, prepare);

		if (readiness == READY)
			members.items[members.count++] = change_find(t, path);
		awaited = readiness == AWAITED ? path : nullptr;
	}
	if (!reload(t, &members)) {
		change_wake(t, c->path, t->now + RECALL_POLL_NS);
		return;
	}
	c = members.items[0];
	int64_t wait_ns = awaited ? 0 : failure_delay(t, c);

	if (awaited) {
		wait_for_partner(t, c, change_find(t, awaited));
	} else if (wait_ns) {
		change_wait(t, c, wait_ns);
	} else {
		claim_all(t, &members);
		for (size_t i = 0; i < partners->count;
		     i++) { /* a flush waits for those that were left out */
			NsChange *rest = change_find(t, partners->items[i]->path);

			if (rest && !rest->claimed_ns) {
				share_age(rest, c->since_ns);
				change_save(t, rest);
			}
		}
	}
}

bool joint_claim(struct txn *t, NsChange *c, change_preparer *prepare)
{
	if (!txn_has(t, NS_JOINT_CLAIMS) || !t->q->write_back || !changes_object(c) || c->parks)
		return false;
	struct database_changes partners = partners_of(t, c);
	bool sends_present = !c->sealed && !change_sends_base(t, c);

	if (c->sealed && (!partners.count || goes_without_logs(c, &partners)))
		return false;
	if (c->sealed) {
		change_release_versions(t, c);
		return true;
	}
	if ((partners.count || (sends_present && may_be_in_transaction(change_target(t, c)))) &&
	    waits_for_delegation(t, c))
		return true;
	if (!partners.count && !outdated_by(t, c).count)
		return false;
	if (c->forced || !takes_part(c))
		partners.count = 0;
	claim_with(t, c, &partners, prepare);
	return true;
}

/* ---- carrying them out ---- */

bool joint_continue(struct txn *t, NsChange *c)
{
	if (!c->joint || !c->joint->is_withheld)
		return false;
	if (!*c->joint->follows) {
		c->joint->is_withheld = false;
		change_hand_out(t, c);
		return true;
	}
	const NsChange *previous = change_find(t, c->joint->follows);

	if (!previous || previous->claimed_ns != c->claimed_ns)
		return false;
	c->node = t->q->node;
	c->due_ns = t->now + policy_of(t)->settle_ns;
	c->moving_ns = previous->moving_ns;
	change_save(t, c);
	return true;
}

void joint_note_result(struct txn *t, NsChange *c)
{
	const struct database_changes partners = c->joint ? partners_of(t, c) : (struct database_changes){};
	/* Without a clone, the node may have sent later content. That counts for no flush. */
	bool is_inexact = c->joint && c->action == NS_ACTION(PUT) && !ns_claimed_content(c) &&
			  c->touched_ns > c->claimed_ns;

	if (is_inexact)
		c->next_since_ns = c->since_ns;
	for (size_t i = 0; i < partners.count; i++) {
		NsChange *other = partners.items[i];
		bool is_next = other->joint && other->claimed_ns == c->claimed_ns &&
			       strcmp(other->joint->follows, c->path) == 0;

		if (is_inexact) {
			share_age(other, c->since_ns);
			other->next_since_ns = MIN(other->next_since_ns, c->since_ns);
		}
		if (is_next && t->q->outcome == NS_OUTCOME(DONE))
			other->joint->follows = ns_text("");
		if (is_next || (!other->claimed_ns && other->wait == NS_WAIT(FOR_PARTNER))) {
			other->due_ns = t->now;
			other->node = t->q->node;
		}
		change_save(t, other);
	}
}
