#include "cache-node/cache/table/partial_reads.h"

#include <stdatomic.h>

#include "cache-node/cache/table/object.h"

#define FILE_BYTES_MIN (UINT64_C(1) << 20)
#define FILE_BYTES_MAX (UINT64_C(4) << 20)
#define UNFINISHED_MAX 2u              /* files that get read-ahead although none was read through */
#define EVIDENCE_NS    (10 * NS_PER_S) /* for which a file that was read through speaks for the next ones */

static bool is_judged(const struct cache_object *o)
{
	return o->size > FILE_BYTES_MIN && o->size <= FILE_BYTES_MAX;
}

static bool reads_whole_files(struct dataset_counters *d)
{
	return clock_mono_ns() < atomic_load(&d->whole_reads_until_ns);
}

bool partial_reads_note(struct cache_object *o, const struct cache_read *r, bool hit)
{
	struct dataset_counters *d = &o->cache->datasets[o->dataset];
	uint64_t mark = o->size / 3 * 2; /* readers of a header or a footer do not get here */

	if (!is_judged(o))
		return false;
	if (r->offset <= mark && mark < r->offset + r->length) {
		atomic_store(&d->unfinished_files, 0);
		atomic_store(&d->whole_reads_until_ns, clock_mono_ns() + EVIDENCE_NS);
	} else if (!r->offset && !hit) {
		(void)atomic_fetch_add(&d->unfinished_files, 1);
	}
	return atomic_load(&d->unfinished_files) > UNFINISHED_MAX && !reads_whole_files(d);
}

bool partial_reads_allow_prefetch(struct cache_object *o)
{
	struct dataset_counters *d = &o->cache->datasets[o->dataset];

	if (!is_judged(o))
		return true;
	if (!reads_whole_files(d))
		return false;
	/* Prefetched files are passed through, so their reads cannot renew the evidence. */
	atomic_store(&d->whole_reads_until_ns, clock_mono_ns() + EVIDENCE_NS);
	return true;
}
