/*
 * Decides what the store needs next for a pending change, and which other change that has to wait for.
 *
 * A change waits for three reasons: a renamed file still reads from its object, a file system cannot hold both paths at once, or
 * order.c says so. Together these can form a cycle, which is found by following the waits, and broken by one of its members.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define CHAIN_MAX           32u /* waits that are followed; a longer chain of renames is treated as a cycle */
#define RETRY_MIN_NS        (NS_SECOND / 50)
#define RETRY_PER_CHANGE_NS (NS_SECOND / 2000) /* bounds the masters' work for many waiting changes */

struct dependency {
	NsChange *on; /* NULL: none */
	NsWait reason;
};

struct chain {
	NsChange *end; /* which waits for no other change; NULL if there is none within reach */
	const NsChange *needed_by_end; /* its object is read by the file of `end`; may be NULL */
	bool is_cycle;                 /* it leads back to its start */
	unsigned user_waits, deletions;
	bool has_sealed, has_replacement;
	bool orders_replacement; /* that marker is waited for because of its place in the order */
};

static bool has_real_directories(const struct txn *t)
{
	return t->q->path_max == NS_PATH_MAX;
}

Larder__Ns__Change__Action plan_action(struct txn *t, const NsChange *c, const NsInode *target)
{
	const NsInode *user = c->parks && !c->object && !c->uncertain ? inode_find(t, c->inode) : NULL;

	if (*c->marks)
		return marker_action(t, c);
	if (user &&
	    (c->spills ? spill_is_needed(t, c, user)
		       : (user->parent || parking_suits_unlinked(t, user)) &&
				 same_object(user->object, c->parks) && !parking_is_obsolete(t, user)))
		return NS_ACTION(PARK);
	/* A directory that came into being with its first file would not have its mode. */
	if (txn_has(t, NS_UPLOAD_ORDER) && target && S_ISDIR(target->mode) && has_real_directories(t))
		return NS_ACTION(MKDIR);
	return change_action(c, target);
}

/* What a flush has stored of an open file is no version to protect from the rest of that file. */
static bool replaces_stored_version(const NsChange *c, const NsInode *unfinished)
{
	return (c->object || unfinished->object) && !object_is_beginning_of(c->object, unfinished);
}

bool plan_awaits_writer(struct txn *t, const NsChange *c, const NsInode *target)
{
	return target && target->unfinished && target->lease && !target->is_stream &&
	       (replaces_stored_version(c, target) || c->closed_ns || c->commit || c->sealed ||
		base_record(t, target));
}

bool plan_is_overdue(struct txn *t, const NsInode *n)
{
	return t->q->write_back && lease_is_live(t, n->lease) &&
	       t->now - n->unfinished_ns >= policy_of(t)->hold_ns &&
	       n->size <= policy_of(t)->open_upload_bytes;
}

bool plan_is_held(struct txn *t, const NsChange *c, const NsInode *target)
{
	if (lease_write_error(t, target))
		return true;
	return plan_awaits_writer(t, c, target) ? !plan_is_overdue(t, target) : change_is_held(t, c, target);
}

static NsChange *change_of_user(struct txn *t, const NsChange *c, const NsInode *target)
{
	const NsInode *user = change_reader(t, c, target);
	const char *path = user ? inode_path(t, user) : NULL;

	if (!path && !(user && parking_suits_unlinked(t, user)))
		return NULL;
	NsChange *parking = change_find(t, plan_parking_path(t, c->object));
	if (!path)
		return parking && !parking->object ? parking : NULL;
	return parking ? parking : change_or_large_rename(t, path);
}

/* Whether @c opens a directory that the store may have as a private one. The files below it need not wait for that. */
static bool opens_directory(const NsChange *c, const NsInode *dir)
{
	return c->private_until_ns && !is_private_directory(dir);
}

NsChange *plan_change_in_the_way(struct txn *t, const char *path)
{
	for (const char *slash = path; (slash = strchr(slash, '/')); slash++) {
		NsChange *c = change_find(t, txn_printf(t, "%.*s", (int)(slash - path), path));
		if (!c && slash[1] && has_real_directories(t))
			c = change_find(t, txn_printf(t, "%.*s", (int)(slash + 1 - path), path));
		const NsInode *dir = c && path_ends_with(c->path, "/") ? change_target(t, c) : NULL;
		if (c && (!path_ends_with(c->path, "/") || (dir && !opens_directory(c, dir))))
			return c;
	}
	if (path_ends_with(path, "/"))
		return NULL;
	const char *as_directory = txn_printf(t, "%s/", path);
	struct scan s = change_scan(t, as_directory);
	return change_next(t, &s, as_directory);
}

/* Later changes do not count, or a directory that is touched all the time would hold its files back. */
NsChange *plan_private_directory_above(struct txn *t, const NsChange *c)
{
	for (const char *dir = c->path;
	     txn_has(t, NS_STORED_ATTRIBUTES) && !c->forced && *(dir = path_parent(t, dir));) {
		NsChange *above = change_find(t, dir);
		const NsInode *n = above && (!above->refused || txn_has(t, NS_PRIVATE_FIRST)) &&
						   above->since_ns <= c->touched_ns
					   ? change_target(t, above)
					   : NULL;

		if (n && n->rights_pending && is_private_directory(n))
			return above;
	}
	return NULL;
}

/* File systems remove only empty directories. */
static NsChange *change_inside(struct txn *t, const NsChange *c)
{
	struct scan s = change_scan(t, c->path);
	NsChange *inner = NULL;

	while (path_ends_with(c->path, "/") && !c->deletes_marker && (inner = change_next(t, &s, c->path)) &&
	       strcmp(inner->path, c->path) == 0)
		;
	return inner;
}

/* Whether only the private mode that @c ends may be protecting the object of @inner, or one that it stands for. */
static bool is_protected(struct txn *t, const NsChange *c, const NsChange *inner)
{
	const NsDelegation *d = delegation_find_active(t, inner->delegation);

	return (inner->object || inner->claimed_ns || inner->uncertain || (d && d->adoptions)) &&
	       inner->since_ns <= c->private_until_ns;
}

/* The first such change below @c, or the last of a page of others; NULL if there is none. */
static NsChange *change_of_protected_object(struct txn *t, const NsChange *c)
{
	struct scan s = change_scan(t, c->path);
	NsChange *inner = NULL;

	s.after = !*c->cursor;
	if (*c->cursor)
		s.at = key_with_path(key_table(t, TABLE_CHANGE), c->cursor);
	for (unsigned i = 0;
	     i < PAGE_RECORDS && (inner = change_next(t, &s, c->path)) && !is_protected(t, c, inner);)
		i++;
	return inner;
}

/* Skips a page of the changes that the mode of @target, which may be NULL, does not wait for. Says whether there are more. */
static bool skips_unprotected(struct txn *t, NsChange *c, const NsInode *target)
{
	const NsChange *found =
		target && opens_directory(c, target) ? change_of_protected_object(t, c) : NULL;

	if (!found || is_protected(t, c, found))
		return false;
	c->cursor = found->path;
	return true;
}

/* The mode of a new directory must not apply to the objects of the old one, nor reach the copy that a round makes of them. */
static struct dependency dependency_of_mode(struct txn *t, const NsChange *c, const NsInode *dir)
{
	NsChange *on = marker_of_next_round(t, c);

	if (!on && opens_directory(c, dir) && !c->forced)
		on = change_of_protected_object(t, c);
	return (struct dependency){on, NS_WAIT(FOR_STRUCTURE)};
}

/* A directory that waits for a round holds back no file, since it takes a file to begin one. That is then planned again. */
static NsChange *unless_after_round(struct txn *t, const NsChange *c, NsChange *on)
{
	return on && change_is_of_object(c) && marker_of_next_round(t, on) && change_target(t, on) ? NULL
												   : on;
}

static bool makes_way(struct txn *t, const NsChange *c)
{
	return t->totals->markers && !c->removed && marker_needs_deletion(t, c, change_target(t, c));
}

/* The upload of @target would send the same bytes a second time. */
static struct dependency dependency_on_spill(struct txn *t, const NsInode *target)
{
	bool may_have_one = txn_has(t, NS_BLOB_SPILLS) && target && !target->unfinished && !target->whole &&
			    target->size >= policy_of(t)->spill_bytes;
	NsChange *spill = may_have_one ? spill_running(t, target) : NULL;

	return (struct dependency){spill && !spill->error ? spill : NULL, NS_WAIT(FOR_SPILL)};
}

static struct dependency dependency_of(struct txn *t, const NsChange *c, const NsInode *target)
{
	if (*c->marks) {
		NsChange *outer = marker_action(t, c) == NS_ACTION(MARK) ? marker_before(t, c->path) : NULL;
		return outer ? (struct dependency){outer, NS_WAIT(FOR_STRUCTURE)}
			     : (struct dependency){marker_awaited(t, c), NS_WAIT(FOR_CONTENTS)};
	}
	NsChange *on = c->wait == NS_WAIT(FOR_PARTNER) ? change_find(t, c->waits_for) : nullptr;

	if (on)
		return (struct dependency){on, NS_WAIT(FOR_PARTNER)};
	on = change_of_user(t, c, target);
	if (on)
		return (struct dependency){on, NS_WAIT(FOR_READER)};
	on = target ? unless_after_round(t, c, plan_change_in_the_way(t, c->path)) : change_inside(t, c);
	if (!on && target)
		on = marker_before(t, c->path);
	if (!on && target)
		on = unless_after_round(t, c, plan_private_directory_above(t, c));
	if (!on && target && S_ISDIR(target->mode) && txn_has(t, NS_REPLACED_MODES))
		return dependency_of_mode(t, c, target);
	if (on || (!target && makes_way(t, c)))
		return (struct dependency){on, NS_WAIT(FOR_STRUCTURE)};
	on = order_blocker(t, c);
	if (!on && target && marker_needs_round(t, c))
		on = order_predecessor(t, c);
	return on ? (struct dependency){on, NS_WAIT(FOR_ORDER)} : dependency_on_spill(t, target);
}

static bool needs_no_turn(Larder__Ns__Change__Action action)
{
	return action == NS_ACTION(NOTHING) || action == NS_ACTION(CHECK) || action == NS_ACTION(PARK);
}

/* Whether @c, which waits for one change below its path, waits for @deletion too. If only the first counted, the deletions would
 * find their cycles one after the other, with a pause before each. */
static bool also_waits_for(struct txn *t, const NsChange *c, const NsInode *target, const NsChange *deletion)
{
	bool is_directory = path_ends_with(c->path, "/");

	if (!txn_has(t, NS_JOINT_WAITS) || !deletion || !deletion->removed || deletion->sealed || *c->marks)
		return false;
	return (is_directory ? !target && !c->deletes_marker : target != NULL) &&
	       strcmp(deletion->path, c->path) != 0 && path_is_within(deletion->path, c->path);
}

static struct chain follow(struct txn *t, NsChange *start, struct dependency next)
{
	const NsChange *previous = start;
	struct chain chain = {0};

	for (unsigned i = 0; i < CHAIN_MAX; i++) {
		NsChange *c = next.on;
		chain.needed_by_end = next.reason == NS_WAIT(FOR_READER) ? previous : NULL;
		previous = c;
		chain.user_waits += next.reason == NS_WAIT(FOR_READER);
		chain.deletions += c->removed != 0;
		chain.has_sealed |= cut_can_release(t, c);
		if (marker_is_of_replacement(t, c)) {
			chain.has_replacement = true;
			chain.orders_replacement |= next.reason == NS_WAIT(FOR_ORDER);
		}
		chain.is_cycle =
			strcmp(c->path, start ? start->path : "") == 0 || chain.user_waits == CHAIN_MAX;
		if (chain.is_cycle)
			break;
		const NsInode *target = change_next_target(t, c);
		bool is_free_partner = next.reason == NS_WAIT(FOR_PARTNER) && !*c->waits_for;

		if (is_free_partner || c->claimed_ns || c->blocked || *c->moves_to ||
		    needs_no_turn(plan_action(t, c, target)) || plan_is_held(t, c, target) ||
		    !(next = dependency_of(t, c, target)).on) {
			chain.end = c;
			break;
		}
		if (next.reason == NS_WAIT(FOR_STRUCTURE) && also_waits_for(t, c, target, start))
			next.on = start;
	}
	return chain;
}

NsChange *plan_last_awaited(struct txn *t, NsChange *c)
{
	NsChange *end =
		*c->waits_for ? follow(t, NULL, (struct dependency){c, NS_WAIT(FOR_ORDER)}).end : NULL;

	end = end ? end : c;
	const NsInode *n = t->totals->delegations ? change_target(t, end) : NULL;
	NsChange *placeholder = n && delegation_covers(t, n) && !S_ISDIR(n->mode)
					? delegation_placeholder_above(t, end->path)
					: NULL;
	return placeholder ? placeholder : end;
}

bool plan_leads_to(struct txn *t, NsChange *from, NsChange *to)
{
	return follow(t, to, (struct dependency){from, NS_WAIT(FOR_PARTNER)}).is_cycle;
}

static void wait_for(const struct txn *t, NsChange *c, char *path, NsWait reason)
{
	c->waits_for = path;
	c->wait = txn_has(t, NS_REASON_CODES) ? reason : NS_WAIT(NO_WAIT);
}

/* A deletion goes first if the files that it waits for cannot be stored without it. */
static bool goes_first(const struct txn *t, const NsChange *c, const struct dependency *d,
		       const struct chain *chain)
{
	bool is_deadlock = chain->is_cycle && !chain->user_waits && !chain->has_sealed;

	if (d->reason == NS_WAIT(FOR_CONTENTS))
		return is_deadlock && !chain->deletions;
	return d->reason == NS_WAIT(FOR_ORDER) && c->removed && !c->sealed &&
	       (is_deadlock ||
		(!txn_has(t, NS_DELETIONS_NEVER_FIRST) && chain->end && chain->end->error == ENOSPC));
}

/* Whether @blocker can reach the store while @deletion waits: it is outside the cycle, or is a deletion that breaks its own. */
static bool can_precede(struct txn *t, NsChange *deletion, NsChange *blocker)
{
	if (follow(t, deletion, (struct dependency){blocker, NS_WAIT(FOR_ORDER)}).end)
		return true;
	if (!blocker->removed || blocker->sealed)
		return false;
	const struct dependency d = dependency_of(t, blocker, NULL);
	if (!d.on)
		return true;
	const struct chain chain = follow(t, blocker, d);

	return d.reason == NS_WAIT(FOR_READER) ? chain.is_cycle : goes_first(t, blocker, &d, &chain);
}

/* Whether @c leaves the bandwidth to a cut. It then hurries nothing either. */
static bool yields_to_cut(struct txn *t, NsChange *c)
{
	const NsChange *first = cut_going_first(t, c);

	if (first)
		wait_for(t, c, first->path, NS_WAIT(FOR_BANDWIDTH));
	return first != NULL;
}

/* The waits of @c may end at an unfinished file without a base: at a kept version, which is then uploaded, or at the object that it
 * would return to, which is copied aside. The removal of its old name and directory can wait for its close. */
static void stop_waiting_for_close(struct txn *t, const NsChange *c, const struct chain *chain)
{
	const NsInode *open = chain->end && txn_has(t, NS_PARKING_FOR_OPEN_FILES)
				      ? change_next_target(t, chain->end)
				      : NULL;
	const NsChange *needed = chain->needed_by_end;

	if (!plan_awaits_writer(t, chain->end, open) && !lease_write_error(t, open))
		return;
	if (cut_content(t, chain->end->kept))
		kept_request_cut(t, chain->end);
	else if (needed && !needed->parks && c->action != NS_ACTION(RMDIR))
		parking_begin(t, needed, change_reader(t, needed, change_next_target(t, needed)));
}

/* Whether @c has to wait, after doing what it can to shorten that. */
static bool waits(struct txn *t, NsChange *c, const NsInode *target)
{
	struct dependency d = dependency_of(t, c, target);

	if (!d.on)
		return c->bytes > policy_of(t)->small_file_bytes && target && !target->whole &&
		       yields_to_cut(t, c);
	struct chain chain = follow(t, c, d);
	/* The marker of a replaced directory never goes first. It breaks a cycle by moving back in the order. */
	bool marker_gives_way = chain.is_cycle && !chain.user_waits && chain.has_replacement;
	bool is_replacement = marker_is_of_replacement(t, c);
	if (marker_gives_way && is_replacement && c->closed_ns) {
		int64_t after_ns = order_time_after(t, d.on);
		c->closed_ns = c->first_closed_ns = after_ns > c->closed_ns ? after_ns : t->now;
	}
	/* That does not help if the marker only keeps its directory from being removed. */
	if (marker_gives_way && !chain.orders_replacement && txn_has(t, NS_BASES) && cut_can_release(t, c))
		cut_give_up_sealed(t, c);
	if (marker_gives_way || (is_replacement && !c->closed_ns)) {
		wait_for(t, c, d.on->path, d.reason);
		return true;
	}
	if (goes_first(t, c, &d, &chain)) {
		/* It still waits for what does not depend on it, such as the deletion of its commit file. */
		d.on = txn_has(t, NS_JOINT_WAITS) && d.reason == NS_WAIT(FOR_ORDER)
			       ? order_find_blocker(t, c, can_precede)
			       : NULL;
		if (!d.on)
			return false;
		chain = follow(t, c, d);
	}
	if (chain.is_cycle && !chain.user_waits && cut_can_release(t, c))
		cut_give_up_sealed(t, c);
	if (d.reason != NS_WAIT(FOR_READER) && yields_to_cut(t, c))
		return true;
	wait_for(t, c, d.on->path, d.reason);
	if (c->spills && c->object) /* the file is still being written */
		return true;
	/* Nothing waits for such a mode, and a file that is hurried is uploaded even while it is open. */
	if (target && !change_is_urgent(c) && (marker_of_next_round(t, c) || opens_directory(c, target)))
		return true;
	if (d.reason == NS_WAIT(FOR_ORDER))
		order_hurry(t, c);
	if (chain.end)
		change_hurry(t, change_find(t, chain.end->path), c->urgent_ns);
	change_hurry(t, change_find(t, d.on->path), c->urgent_ns);
	/* A temporary object can stay as long as its reader needs. */
	bool is_stalled = txn_has(t, NS_ABSENT_NODES) && !c->parks &&
			  (d.on->lost || d.on->blocked || d.on->writer_missing_ns);
	if (d.reason == NS_WAIT(FOR_READER) && (chain.is_cycle || is_stalled))
		parking_begin(t, c, change_reader(t, c, target));
	else if (target || d.reason != NS_WAIT(FOR_READER))
		stop_waiting_for_close(t, c, &chain);
	return true;
}

/* A file that was renamed and renamed back needs no copy if its first object is still there. */
static void return_to_former_object(struct txn *t, NsChange *c, NsInode *target)
{
	const NsInode *former = c->former;

	if (!former || !target || !target->whole || c->uncertain || former->id != target->id ||
	    former->version != target->version || !same_object(former->object, c->object) ||
	    same_object(target->object, c->object))
		return;
	change_wake(t, target->object->path, t->now);
	target->object = c->object;
	inode_save(t, target);
}

/* How much longer the upload of @target is put off because of what it would cost; 0 if it is not. */
static int64_t delay_for_cost(struct txn *t, NsChange *c, const NsInode *target)
{
	if (!txn_has(t, NS_UPLOAD_COSTS) || !t->q->write_back || c->action != NS_ACTION(PUT))
		return 0;
	if (target->hole_bytes > policy_of(t)->hole_bytes && !c->requested) {
		c->error = EFBIG;
		c->failed_ns = t->now;
		failure_explain(t, c, NS_REASON(TOO_MANY_HOLES),
				txn_printf(t, "%" PRIu64, target->hole_bytes >> 30));
		failure_publish(t, c);
		return policy_of(t)->hold_ns;
	}
	if (c->error == EFBIG && !c->refused)
		failure_clear(c);
	if (change_is_urgent(c) || !target->edited || target->whole ||
	    !same_object(target->object, c->object) || !c->object->of_edit)
		return 0;
	return MAX(c->object->seen_ns +
			   MIN((int64_t)(target->size >> 20) * NS_SECOND, policy_of(t)->hold_ns) - t->now,
		   0);
}

/* Only the unlinked file @n still needs the object of @c. It gets a copy inside the store, or else in blobs. */
static int64_t plan_for_unlinked(struct txn *t, NsChange *c, NsInode *n, int64_t retry_ns)
{
	/* Each write changes ctime, so a file that is still being written would delay the deletion without end. */
	int64_t unlinked_ns = txn_has(t, NS_HOLDS) && c->unlinked == n->id ? c->unlinked_ns : n->ctime;

	c->action = NS_ACTION(DETACH);
	c->inode = n->id;
	if (t->now - unlinked_ns < policy_of(t)->settle_ns || holds_are_undecided(t, n))
		return retry_ns;
	if (c->parks && c->removed && txn_has(t, NS_PARKING_FOR_OPEN_FILES)) {
		failure_clear(c);
		return CHANGE_NEVER_DUE - t->now; /* the release of the file wakes it */
	}
	if (!parking_suits_unlinked(t, n))
		return 0;
	parking_begin(t, c, n);
	wait_for(t, c, plan_parking_path(t, c->object), NS_WAIT(FOR_READER));
	return retry_ns;
}

int64_t plan_change(struct txn *t, NsChange *c)
{
	const NsChange *move = large_rename_covering(t, c->path);
	int64_t longest_ns = MAX(policy_of(t)->replan_ns, (int64_t)t->totals->changes * RETRY_PER_CHANGE_NS);
	int64_t retry_ns = MIN(MAX((t->now - c->touched_ns) / 8, RETRY_MIN_NS), longest_ns);

	/* Until the rename of a large directory is recorded, it is not known yet which objects are still needed. */
	if ((move && (!change_leads_move(move) || strcmp(c->path, move->moved) > 0)) ||
	    (*c->marks && marker_skip(t, c))) {
		c->action = NS_ACTION(CHECK);
		return move ? longest_ns : 1;
	}
	rewrite_update_order(t, c);
	NsInode *target = change_next_target(t, c);
	if (!change_sends_base(t, c))
		return_to_former_object(t, c, target);
	c->action = plan_action(t, c, target);
	wait_for(t, c, ns_text(""), NS_WAIT(NO_WAIT));
	c->unfinished = target ? target->unfinished : makes_way(t, c);
	if (!c->parks || c->object)
		c->inode = target ? target->id : 0;
	if (needs_no_turn(c->action))
		return 0;
	if (plan_is_held(t, c, target))
		return NS_LEASE_NS;
	int64_t delay_ns = MAX(c->sealed ? 0 : c->not_before_ns - t->now, delay_for_cost(t, c, target));
	if (delay_ns)
		return delay_ns;
	if (skips_unprotected(t, c, target))
		return 1;
	marker_follow(t, c);
	if (waits(t, c, target))
		return retry_ns;
	if (target && marker_needs_round(t, c)) {
		if ((delay_ns = marker_round_delay(t, c)) != 0)
			return delay_ns;
		marker_begin_round(t, c);
		if (waits(t, c, target))
			return retry_ns;
	}
	NsInode *unlinked = change_reader(t, c, target);
	return unlinked ? plan_for_unlinked(t, c, unlinked, retry_ns) : 0;
}

NsInode *change_next_target(struct txn *t, const NsChange *c)
{
	NsInode *sealed = cut_content(t, c->sealed);

	if (sealed)
		return sealed;
	NsInode *target = change_target(t, c), *base = base_pending(t, c, target);
	if (base) {
		base->id = target->id;
		return base;
	}
	return marker_needs_deletion(t, c, target) ? NULL : target;
}

Larder__Ns__Change__Action change_action(const NsChange *c, const NsInode *target)
{
	if (path_ends_with(c->path, "/"))
		return !target                                      ? NS_ACTION(RMDIR)
		       : target->entries && !target->rights_pending ? NS_ACTION(NOTHING)
								    : NS_ACTION(MKDIR);
	if (c->uncertain)
		return NS_ACTION(CHECK);
	if (!target)
		return c->object ? NS_ACTION(DELETE) : NS_ACTION(NOTHING);
	return change_is_unmodified(c, target) && !target->rights_pending ? NS_ACTION(NOTHING)
									  : NS_ACTION(PUT);
}

bool change_is_held(struct txn *t, const NsChange *c, const NsInode *target)
{
	bool young = t->now - c->since_ns < policy_of(t)->hold_ns;

	if (!target || c->sealed || change_is_urgent(c))
		return false;
	/* While a renamed object is held, its old key would be deleted and leave the only copy in the staging area. */
	if (has_stored_version(target) && strcmp(target->object->path, c->path) != 0)
		return false;
	bool uploads_open = t->q->write_back || (txn_has(t, NS_OPEN_LOGS) && target->is_stream);
	if (lease_is_live(t, target->lease))
		return young || !uploads_open || target->size > policy_of(t)->open_upload_bytes;
	return young && t->q->write_back && policy_is_temporary(t, c->path);
}
