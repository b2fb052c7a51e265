/*
 * Uploads that got no answer. The store may still carry one out, after its file has been deleted. The tag of an object has the time
 * at which its upload began, so a record needs only the periods in which a path had no other uploads.
 */
#include <string.h>

#include "common/namespace/records/private.h"

#define REMEMBERED_NS (3600 * NS_SECOND)
#define TIMES_MAX     ((size_t)64) /* in one record; the oldest periods give way */
#define REPEATS_MAX   25           /* that a tag counts, each as a nanosecond */

static struct key key_of(const struct txn *t, const char *path)
{
	return key_id(t, TABLE_UNANSWERED, key_hash(path));
}

static NsUnanswered *find(struct txn *t, const char *path)
{
	return t->totals->unanswered ? txn_get(t, key_of(t, path), NS_TYPE(unanswered)) : nullptr;
}

/* The caller stores it. */
static NsUnanswered *find_or_add(struct txn *t, const char *path)
{
	NsUnanswered *u = find(t, path);

	t->totals->unanswered += !u;
	return u ? u : txn_new(t, NS_TYPE(unanswered));
}

/* Replaces the @count times of @u from the index @at on by the @added ones. */
static void splice(struct txn *t, const char *path, NsUnanswered *u, size_t at, size_t count,
		   const int64_t *added, size_t added_count)
{
	int64_t *times = txn_alloc(t, (u->n_periods + added_count) * sizeof *times);
	size_t len = 0;

	for (size_t i = 0; i < at; i++)
		times[len++] = u->periods[i];
	for (size_t i = 0; i < added_count; i++)
		times[len++] = added[i];
	for (size_t i = at + count; i < u->n_periods; i++)
		times[len++] = u->periods[i];
	u->n_periods = MIN(len, TIMES_MAX);
	u->periods = times + len - u->n_periods;
	txn_put(t, key_of(t, path), &u->base);
}

void unanswered_note(struct txn *t, const char *path, int64_t since_ns)
{
	if (!txn_has(t, NS_LATE_UPLOADS))
		return;
	NsUnanswered *u = find_or_add(t, path);

	/* Periods do not overlap, so a time that was taken out of one stays out. */
	if (u->n_periods && since_ns <= u->periods[u->n_periods - 1])
		splice(t, path, u, u->n_periods - 1, 1, &t->now, 1);
	else
		splice(t, path, u, u->n_periods, 0, (int64_t[]){since_ns, t->now}, 2);
}

int64_t unanswered_until_ns(struct txn *t, const char *path)
{
	const NsUnanswered *u = find(t, path);

	return u && u->n_periods ? u->periods[u->n_periods - 1] : 0;
}

bool unanswered_take(struct txn *t, const char *path, int64_t upload_ns)
{
	NsUnanswered *u = upload_ns > 0 ? find(t, path) : nullptr;

	for (size_t i = 0; u && i + 1 < u->n_periods; i += 2) {
		if (upload_ns < u->periods[i] || upload_ns > u->periods[i + 1])
			continue;
		splice(t, path, u, i + 1, 0, (int64_t[]){upload_ns - 1, upload_ns + 1}, 2);
		return true;
	}
	return false;
}

static void forget(struct txn *t, struct key k)
{
	txn_delete(t, k);
	t->totals->unanswered--;
}

/* One of those requests may replace the object with the same bytes, and nothing may then take that for a late one. So their times
 * wait in another record while the store has it. */
static const char *path_of_repeats(struct txn *t, const char *path)
{
	return txn_printf(t, "%s//", path);
}

void unanswered_note_repeats(struct txn *t, const char *path, int64_t began_ns, int64_t upload_ns)
{
	if (!txn_has(t, NS_LATE_UPLOADS) || began_ns <= 0 || upload_ns < began_ns || began_ns > t->now ||
	    upload_ns - began_ns > REPEATS_MAX)
		return;
	path = path_of_repeats(t, path);
	NsUnanswered *u = find_or_add(t, path);

	splice(t, path, u, 0, u->n_periods,
	       (int64_t[]){began_ns, upload_ns - 1, upload_ns + 1, began_ns + REPEATS_MAX}, 4);
}

void unanswered_note_replacement(struct txn *t, const char *path, int64_t upload_ns)
{
	const NsUnanswered *repeats = t->totals->unanswered ? find(t, path_of_repeats(t, path)) : nullptr;

	if (!repeats || !repeats->n_periods ||
	    (upload_ns >= repeats->periods[0] && upload_ns <= repeats->periods[repeats->n_periods - 1]))
		return;
	forget(t, key_of(t, path_of_repeats(t, path)));
	unanswered_note(t, path, t->now);
	splice(t, path, find(t, path), 0, 0, repeats->periods, repeats->n_periods);
}

void unanswered_note_answer(struct txn *t, const char *path, int64_t upload_ns)
{
	if (upload_ns)
		(void)unanswered_take(t, path, upload_ns);
	else if (find(t, path))
		forget(t, key_of(t, path));
}

struct scan unanswered_scan(const struct txn *t)
{
	return scan_table(t, TABLE_UNANSWERED);
}

void unanswered_sweep(struct txn *t, const struct scan *s)
{
	const NsUnanswered *u = txn_decode(t, NS_TYPE(unanswered), s->value);

	if (!u->n_periods || t->now - u->periods[u->n_periods - 1] > REMEMBERED_NS)
		forget(t, s->at);
}
