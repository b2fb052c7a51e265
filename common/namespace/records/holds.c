/*
 * Which nodes have which files open (docs/design/writes.md).
 *
 * A node registers as a reader before it opens a file, and reports its open files from time to time. Each is a hold. An unlink
 * starts a survey, which ends once the readers that it asks have reported after the unlink.
 */
#include <errno.h>

#include "common/base/bytes.h"
#include "common/namespace/records/records.h"

NsReader *holds_find_reader(struct txn *t, uint64_t node)
{
	return txn_get(t, key_id(t, TABLE_READER, node), NS_TYPE(reader));
}

static void reader_remove(struct txn *t, uint64_t node)
{
	txn_delete(t, key_id(t, TABLE_READER, node));
	t->totals->readers--;
}

bool holds_have_other_readers(struct txn *t)
{
	return t->totals->readers > (holds_find_reader(t, key_hash(t->q->node)) != NULL);
}

static void put_hold(struct txn *t, uint64_t file, int64_t time_ns)
{
	struct key k = key_id(t, TABLE_HOLD, file);

	key_add_number(&k, key_hash(t->q->node));
	txn_put_number(t, k, (uint64_t)time_ns);
}

static bool hold_is_valid(struct txn *t, const struct scan *s)
{
	int64_t time_ns = (int64_t)get_le64(s->value.p);
	const NsReader *reader = holds_find_reader(t, key_number(&s->at, 1));

	return reader && time_ns >= reader->epoch_ns;
}

void holds_sweep(struct txn *t, const struct scan *s)
{
	if (!hold_is_valid(t, s))
		txn_delete(t, s->at);
}

bool holds_exist(struct txn *t, const NsInode *n)
{
	for (struct scan s = scan_prefix(key_id(t, TABLE_HOLD, ns_file_id(n))); scan_next(t, &s);)
		if (hold_is_valid(t, &s))
			return true;
	return false;
}

void holds_start_survey(struct txn *t)
{
	/* While one is under way, readers learn of the next from their replies. */
	if (t->q->urgent || t->totals->surveyed_ns >= t->totals->survey_ns)
		(void)txn_note(t, NS_ITEM(SURVEY), 0, "", false);
	t->totals->survey_ns = t->now;
}

/* Returns whether the survey has to wait for @node. */
static bool ask_reader(struct txn *t, uint64_t node)
{
	NsReader *reader = holds_find_reader(t, node);

	if (!reader || reader->silent) /* the second has yet to answer an earlier survey */
		return false;
	if (t->q->urgent || !reader->wanted_ns)
		(void)txn_note(t, NS_ITEM(SURVEY), node, "", false);
	reader->wanted_ns = t->totals->named_survey_ns = t->now;
	reader->asked_ns = reader->asked_ns ? reader->asked_ns : t->now;
	txn_put(t, key_id(t, TABLE_READER, node), &reader->base);
	return true;
}

bool holds_start_named_survey(struct txn *t, const NsInode *n, const NsOpeners *openers, bool with_sender)
{
	bool any = with_sender && ask_reader(t, key_hash(t->q->node));
	size_t holders = 0;

	for (size_t i = 0; i < openers->n_nodes; i++)
		any |= ask_reader(t, openers->nodes[i]);
	/* These may have closed it since. */
	for (struct scan s = scan_prefix(key_id(t, TABLE_HOLD, ns_file_id(n))); scan_next(t, &s);) {
		if (++holders > NS_OPENERS_MAX) {
			holds_start_survey(t);
			return true;
		}
		any |= ask_reader(t, key_number(&s.at, 1));
	}
	return any;
}

bool holds_are_undecided(struct txn *t, const NsInode *n)
{
	return n->unlinked_ns && !n->lease && !holds_exist(t, n);
}

void holds_apply_report(struct txn *t, const NsHoldReport *report)
{
	uint64_t node = key_hash(t->q->node);
	NsReader *reader = holds_find_reader(t, node);
	bool is_full = report->kind == NS_REPORT(FULL);
	int64_t epoch_ns = report->epoch_ns ? report->epoch_ns : t->now;

	/* A request that its sender has given up on must not undo a later report. */
	if (is_full && !report->epoch_ns)
		txn_require(t, !reader || report->time_ns >= reader->epoch_ns, -ESTALE);
	else
		txn_require(t,
			    reader && (is_full ? epoch_ns >= reader->epoch_ns : epoch_ns == reader->epoch_ns),
			    -ESTALE);
	if (report->kind == NS_REPORT(LEAVE)) {
		reader_remove(t, node);
		return;
	}
	for (size_t i = 0; i < report->n_opened; i++)
		put_hold(t, report->opened[i], t->now);
	for (size_t i = 0; i < report->n_closed; i++)
		put_hold(t, report->closed[i], 0);
	if (reader && report->more)
		return;
	NsReader updated = {NS_INIT(reader), .epoch_ns = epoch_ns,
			    .reported_ns = report->more ? 0 : MIN(report->time_ns, t->now)};

	if (reader && reader->wanted_ns > updated.reported_ns)
		updated.wanted_ns = reader->wanted_ns;
	t->totals->readers += !reader;
	txn_put(t, key_id(t, TABLE_READER, node), &updated.base);
}

/* A silent reader keeps the holds that it has reported, but delays no other deletion. */
void holds_advance_survey(struct txn *t, const NsHoldReport *report)
{
	int64_t surveyed_ns = ns_last_survey_ns(t->totals);

	for (struct scan s = scan_table(t, TABLE_READER); scan_next(t, &s);) {
		NsReader *reader = txn_decode(t, NS_TYPE(reader), s.value);

		if (reader->reported_ns >= MAX(t->totals->survey_ns, reader->wanted_ns))
			continue;
		int64_t silence_ns =
			reader->asked_ns ? MIN(t->now - reader->asked_ns, report->contact_ns) : 0;

		if (silence_ns > MAX(report->patience_ns, NS_LEASE_NS)) {
			reader_remove(t, key_number(&s.at, 0));
			continue;
		}
		if (!reader->asked_ns || (!reader->silent && silence_ns > NS_SESSION_NS)) {
			reader->silent = reader->asked_ns != 0;
			reader->asked_ns = reader->asked_ns ? reader->asked_ns : t->now;
			txn_put(t, s.at, &reader->base);
		}
		if (!reader->silent)
			surveyed_ns = MIN(surveyed_ns, reader->reported_ns);
	}
	t->totals->surveyed_ns = MAX(t->totals->surveyed_ns, surveyed_ns);
}

/* The backup lacks the later reports, so each reader has to send a full one. */
void restore_readers(struct txn *t)
{
	for (struct scan s = scan_table(t, TABLE_READER); scan_next(t, &s);)
		reader_remove(t, key_number(&s.at, 0));
	holds_start_survey(t);
}

struct scan holds_scan_readers(const struct txn *t)
{
	return scan_table(t, TABLE_READER);
}

struct scan holds_scan(const struct txn *t)
{
	return scan_table(t, TABLE_HOLD);
}
