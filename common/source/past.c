#include "common/source/past.h"

#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/text.h"

#define DAY_NS (86400 * NS_PER_S)
#define FORCE  "--force (in a Dataset, allowIncomplete) takes what there is"

void expiry_add_rule(struct source_expiry *e, struct expiry_rule rule, const char *prefix, const char *listed,
		     size_t source_len)
{
	if (!text_after(prefix, listed) && !text_after(listed, prefix))
		return;
	(void)snprintf(rule.prefix, sizeof rule.prefix, "%s", prefix + MIN(strlen(prefix), source_len));
	if (e->rule_count < LENGTH(e->rules)) {
		e->rules[e->rule_count++] = rule;
		return;
	}
	struct expiry_rule *last = &e->rules[e->rule_count - 1];
	size_t shared = 0;
	while (rule.prefix[shared] && rule.prefix[shared] == last->prefix[shared])
		shared++;
	last->prefix[shared] = '\0';
	last->days = MIN(last->days, rule.days);
	last->newer = MIN(last->newer, rule.newer);
	last->is_selective |= rule.is_selective;
	last->erases_keys |= rule.erases_keys;
}

static bool has_passed(const struct past_check *c, int64_t since_ns, const struct expiry_rule *rule)
{
	return (c->now_ns - since_ns) / DAY_NS >= rule->days;
}

/* Looks for a rule that may have removed the version before the oldest entry after that time. A rule that treats all versions of a
 * key alike removes them from the oldest on, so it has removed none if @has_earlier. */
static void settle_key(struct past_check *c, bool has_earlier)
{
	const struct source_expiry *e = &c->past->expiry;
	bool is_open = !c->is_settled && c->at_ns && c->later && c->key[strlen(c->key) - 1] != '/';

	c->is_settled = true;
	for (const struct expiry_rule *r = e->rules;
	     is_open && !c->expired_by && r < e->rules + e->rule_count; r++) {
		if (!text_after(c->key, r->prefix) || c->later < r->newer || !has_passed(c, c->newer_ns, r) ||
		    (has_earlier && !r->is_selective))
			continue;
		c->expired_by = r;
		(void)snprintf(c->expired_key, sizeof c->expired_key, "%.119s", c->key);
	}
}

void past_check_add(struct past_check *c, const struct source_version *v)
{
	bool is_older = strlen(c->key) == v->key_len && memcmp(c->key, v->key, v->key_len) == 0;

	if (!is_older) {
		settle_key(c, false);
		(void)snprintf(c->key, sizeof c->key, "%.*s", (int)v->key_len, v->key);
		c->later = 0;
		c->is_settled = !*c->key;
	}
	if (is_older && !v->is_deletion)
		c->versioned_ns = MAX(c->versioned_ns, c->newer_ns);
	if (v->is_deletion || (!v->is_unversioned && !c->past->has_generations))
		c->versioned_ns = MAX(c->versioned_ns, v->mtime_ns);
	else if (v->is_unversioned)
		c->unversioned_ns = MAX(c->unversioned_ns, v->mtime_ns);
	if (v->mtime_ns > c->at_ns)
		c->later++;
	else if (c->past->has_generations && !v->is_deletion) /* the entry before it was its end */
		c->is_settled = true;
	else
		settle_key(c, true);
	c->newer_ns = v->mtime_ns;
}

static int refuse_expired(const struct past_check *c, const struct expiry_rule *rule, const char *key,
			  struct err *err)
{
	return err_set(
		err, -ERR_UNSUPPORTED,
		"a lifecycle rule removes versions%s%s, so the bucket may no longer have what it had at /%.120s; "
		"choose a later time or a snapshot; " FORCE "%s%s",
		rule->days ? " after " : "", rule->days ? human_amount(rule->days, "day").text : "", key,
		*c->past->recovery ? "; " : "", c->past->recovery);
}

int past_check_file(struct past_check *c, struct err *err)
{
	settle_key(c, false);
	return c->expired_by ? refuse_expired(c, c->expired_by, c->expired_key, err) : 0;
}

/* Whether the listing shows versioning at work since that time, and no sign that it was off. A store with ids also shows it by
 * objects that nobody has touched since. */
static bool shows_versioning(const struct past_check *c)
{
	if (c->past->has_generations)
		return c->versioned_ns > c->at_ns;
	return c->versioned_ns >= MAX(c->unversioned_ns, 1) && (!c->at_ns || c->unversioned_ns <= c->at_ns);
}

static int check_versioning(struct past_check *c, enum soft_deleted found, struct err *err)
{
	const struct source_past *p = c->past;
	const char *separator = *p->recovery ? "; " : "";

	if (p->versioning == VERSIONING_UNKNOWN && found != SOFT_DELETED_SOME)
		return shows_versioning(c)
			       ? 0
			       : err_set(err, -ERR_UNSUPPORTED,
					 "cannot tell whether versioning was on, so deleted files may be missing: %s; " FORCE
					 "%s%s",
					 p->why_unknown, separator, p->recovery);
	if (p->versioning != VERSIONING_OFF && p->versioning != VERSIONING_UNKNOWN)
		return 0;
	bool is_covered = found == SOFT_DELETED_NONE && c->now_ns - c->at_ns < p->soft_delete_ns;
	if (shows_versioning(c) && (is_covered || !c->at_ns)) {
		c->note = "versioning is off now, and the bucket keeps no versions of what is deleted since";
		return 0;
	}
	if (c->versioned_ns)
		return err_set(err, -ERR_UNSUPPORTED,
			       "versioning was turned off, so deleted files may be missing; " FORCE "%s%s",
			       separator, p->recovery);
	return err_set(err, -ERR_UNSUPPORTED, "the bucket keeps no versions; %s",
		       *p->recovery ? p->recovery : ONLY_SNAPSHOTS);
}

static bool overlaps_directory(const struct expiry_rule *rule, const char *key)
{
	const char *below = text_after(rule->prefix, key);

	return below ? !*key || !*below || *below == '/' : text_after(key, rule->prefix) != NULL;
}

int past_check_directory(struct past_check *c, const char *key, enum soft_deleted found, struct err *err)
{
	const struct source_expiry *e = &c->past->expiry;
	int r = check_versioning(c, found, err);

	for (const struct expiry_rule *rule = e->rules; !r && c->at_ns && rule < e->rules + e->rule_count;
	     rule++)
		if (rule->erases_keys && has_passed(c, c->at_ns, rule) && overlaps_directory(rule, key))
			r = refuse_expired(c, rule, key, err);
	return r ? r : past_check_file(c, err);
}
