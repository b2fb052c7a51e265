/*
 * Converts the records of format 1.
 */
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"
#include "common/namespace/retired/retired.h"

/* Measuring would stall all replicas for seconds. */
void limits_estimate_usage(struct txn *t)
{
	t->totals->metadata_bytes = MAX(t->totals->metadata_bytes, t->totals->files * IMPORTED_FILE_BYTES);
	t->totals->swept_ns = 0;
	t->totals->sweep_link = NS_ROOT; /* format 1 has uploaded none */
}

void order_adopt_changes(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan(t, ""));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsChange *c = txn_decode(t, NS_TYPE(change), s.value);
		const NsInode *n = change_target(t, c);
		if (path_ends_with(c->path, "/") || (n && n->lease))
			continue;
		c->removed = !n;
		c->closed_ns = c->touched_ns;
		c->first_closed_ns = c->next_closed_ns = n ? MIN(c->since_ns, c->touched_ns) : 0;
		c->commit = policy_is_commit_file(t, c->path);
		change_save(t, c);
	}
	scan_suspend(t, &s);
}
