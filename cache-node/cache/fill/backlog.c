#include "cache-node/cache/fill/backlog.h"

#include "common/base/attr.h"

#define RUN_BYTES    (UINT64_C(32) << 20)
#define SAMPLE_BYTES (UINT64_C(8) << 20) /* fewer tell no rate, since direct writes end in bursts */
#define AGING        1.05 /* of the rate to beat, with each run, so that copying is measured again */
#define LOSSES_MAX   6u

bool backlog_should_copy(struct backlog *b, bool is_behind, uint64_t bytes, int64_t now_ns)
{
	if (!is_behind) {
		*b = (struct backlog){.losses = b->losses};
		return false;
	}
	bool is_direct = b->copy_rate > 0;
	if (!is_direct && b->bytes <= bytes) /* the first copy waits for the direct writes to end */
		b->since_ns = now_ns;
	double rate = (double)b->bytes / (double)MAX(now_ns - b->since_ns, 1);

	if (!is_direct && b->bytes >= RUN_BYTES << b->losses)
		*b = (struct backlog){.since_ns = now_ns, .copy_rate = rate, .losses = b->losses};
	else if (is_direct && b->bytes > SAMPLE_BYTES && rate < b->copy_rate)
		*b = (struct backlog){.since_ns = now_ns, .losses = MIN(b->losses + 1, LOSSES_MAX)};
	else if (is_direct && b->bytes >= RUN_BYTES)
		*b = (struct backlog){.since_ns = now_ns, .copy_rate = b->copy_rate * AGING};
	b->bytes += bytes;
	return b->copy_rate <= 0;
}
