#include "cache-node/fuse/writable/negative_entries.h"

#include <stdio.h>

#include "common/base/mem.h"

/* A program that looks for a name and then creates it is done sooner. Its entry would only have to be revoked. */
#define MISSING_MIN_NS (10 * NS_PER_MS)
/* The kernel starts a timeout when the caller runs again. So long after its end, a grant is revoked but not waited for. */
#define REMEMBERED_NS (2 * NS_PER_S)
#define PAUSE_NS      (10 * NS_PER_S)

void negative_entries_done(struct negative_entries *t)
{
	for (struct negative_entry *e = t->entries; e < t->entries + LENGTH(t->entries); e++)
		(void)mem_free(e->name);
}

static struct negative_entry *set_of(struct negative_entries *t, uint64_t key)
{
	return t->entries + key % NEGATIVE_SETS * NEGATIVE_WAYS;
}

static struct negative_entry *find(struct negative_entries *t, uint64_t key)
{
	for (struct negative_entry *set = set_of(t, key), *e = set; e < set + NEGATIVE_WAYS; e++)
		if (e->key == key)
			return e;
	return NULL;
}

static bool is_remembered(int64_t until_ns, int64_t now_ns)
{
	return until_ns && now_ns < until_ns + REMEMBERED_NS;
}

/* NULL if the kernel may have all entries of the set. */
static struct negative_entry *add(struct negative_entries *t, uint64_t key, uint64_t dir, int64_t now_ns)
{
	struct negative_entry *oldest = NULL;

	for (struct negative_entry *set = set_of(t, key), *e = set; e < set + NEGATIVE_WAYS; e++)
		if (!is_remembered(e->until_ns, now_ns) && (!oldest || e->missed_ns < oldest->missed_ns))
			oldest = e;
	if (!oldest)
		return NULL;
	(void)mem_free(oldest->name);
	*oldest = (struct negative_entry){.key = key, .dir = dir, .first_missed_ns = now_ns};
	return oldest;
}

struct negative_entry *negative_entries_note_miss(struct negative_entries *t, uint64_t dir,
						  uint64_t dir_nodeid, const char *name, int64_t now_ns)
{
	uint64_t key = ns_item_key(NS_ITEM(NAME), dir, name);
	struct negative_entry *e = find(t, key);

	if (now_ns < t->paused_until_ns || (!e && !(e = add(t, key, dir, now_ns))))
		return NULL;
	if (now_ns > MAX(e->missed_ns + NEGATIVE_TIMEOUT_NS, e->until_ns))
		e->first_missed_ns = now_ns;
	e->missed_ns = now_ns;
	if (now_ns - e->first_missed_ns < MISSING_MIN_NS ||
	    (now_ns < e->until_ns && (e->state != NEGATIVE_GRANTED || e->dir_nodeid != dir_nodeid)))
		return NULL;
	e->dir_nodeid = dir_nodeid;
	return e->name || (e->name = mem_strdup(name)) ? e : NULL;
}

void negative_entries_grant(struct negative_entries *t, struct negative_entry *e, int64_t until_ns)
{
	e->state = NEGATIVE_GRANTED;
	e->until_ns = MAX(e->until_ns, until_ns);
	t->until_ns = MAX(t->until_ns, until_ns);
}

void negative_entries_pause(struct negative_entries *t, int64_t now_ns)
{
	t->paused_until_ns = now_ns + PAUSE_NS;
}

static bool revoke_entry(struct negative_entries *t, struct negative_entry *e, int64_t now_ns)
{
	if (!e || !is_remembered(e->until_ns, now_ns) || e->state != NEGATIVE_GRANTED)
		return false;
	e->state = NEGATIVE_REVOKED;
	t->revoked_until_ns = MAX(t->revoked_until_ns, e->until_ns);
	return true;
}

bool negative_entries_revoke(struct negative_entries *t, uint64_t dir, const char *name, int64_t now_ns)
{
	bool any = false;

	if (!is_remembered(t->until_ns, now_ns))
		return false;
	if (name)
		return revoke_entry(t, find(t, ns_item_key(NS_ITEM(NAME), dir, name)), now_ns);
	for (struct negative_entry *e = t->entries; e < t->entries + LENGTH(t->entries); e++)
		if (!dir || e->dir == dir)
			any |= revoke_entry(t, e, now_ns);
	return any;
}

bool negative_entries_is_revoked(struct negative_entries *t, uint64_t dir, const char *name, int64_t now_ns)
{
	const struct negative_entry *e =
		now_ns < t->revoked_until_ns ? find(t, ns_item_key(NS_ITEM(NAME), dir, name)) : NULL;

	return e && e->state != NEGATIVE_GRANTED && now_ns < e->until_ns;
}

bool negative_entries_note_created(struct negative_entries *t, uint64_t dir, uint64_t dir_nodeid,
				   const char *name, int64_t now_ns)
{
	struct negative_entry *e =
		is_remembered(t->until_ns, now_ns) ? find(t, ns_item_key(NS_ITEM(NAME), dir, name)) : NULL;

	if (!e || e->dir_nodeid != dir_nodeid)
		return revoke_entry(t, e, now_ns);
	e->until_ns = 0;
	return false;
}

bool negative_entries_next(struct negative_entries *t, int64_t now_ns, struct negative_notification *ret)
{
	for (struct negative_entry *e = t->entries; e < t->entries + LENGTH(t->entries); e++) {
		if (e->state != NEGATIVE_REVOKED || !is_remembered(e->until_ns, now_ns))
			continue;
		e->state = NEGATIVE_NOTIFIED;
		*ret = (struct negative_notification){e->key, e->dir_nodeid, .until_ns = e->until_ns};
		(void)snprintf(ret->name, sizeof ret->name, "%s", e->name);
		return true;
	}
	return false;
}

void negative_entries_confirm(struct negative_entries *t, const struct negative_notification *n)
{
	struct negative_entry *e = find(t, n->key);

	if (e && e->state == NEGATIVE_NOTIFIED && e->until_ns == n->until_ns)
		e->until_ns = 0;
}

int64_t negative_entries_revoked_until(struct negative_entries *t, int64_t now_ns)
{
	if (t->revoked_until_ns <= now_ns)
		return 0;
	t->revoked_until_ns = 0;
	for (const struct negative_entry *e = t->entries; e < t->entries + LENGTH(t->entries); e++)
		if (e->state != NEGATIVE_GRANTED && now_ns < e->until_ns)
			t->revoked_until_ns = MAX(t->revoked_until_ns, e->until_ns);
	return t->revoked_until_ns;
}
