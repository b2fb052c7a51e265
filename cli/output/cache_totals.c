#include "cli/output/cache_totals.h"

#include <inttypes.h>

#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

/* A program stores a file after each miss, whereas the kernel answers many lookups of missing names by itself. */
void cache_totals_print(FILE *out, const Larder__V1__WriteStatus *w)
{
	char bytes[16], age[16];

	if (w->stored_files)
		(void)fprintf(out, "  hit ratio: %.0f%% (%s, %s stored)\n",
			      100.0 * (double)w->opens / ((double)w->opens + (double)w->stored_files),
			      human_amount(w->opens, "open").text,
			      human_amount(w->stored_files, "file").text);
	bytes_format(w->evicted_bytes, bytes);
	if (w->evicted_files)
		(void)fprintf(out, "  evicted: %s, %s; the last had been unused for %s\n",
			      human_amount(w->evicted_files, "file").text, bytes,
			      human_seconds((uint64_t)(w->evicted_age_ns / NS_PER_S), age));
	if (w->expired_files || w->lost_files)
		(void)fprintf(out,
			      "  expired: %" PRIu64 "; lost with their node, data or writer: %" PRIu64 "\n",
			      w->expired_files, w->lost_files);
}
