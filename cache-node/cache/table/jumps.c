#include "cache-node/cache/table/jumps.h"

#include "common/base/attr.h"

/* Of uniformly random jumps, 38% cross an eighth of the file in each direction. */
enum { FAR_PART = 8, DIRECTION_PART = 5 };

bool jumps_note(struct jumps *j, uint64_t first, uint64_t last, uint64_t blocks, bool hit)
{
	for (unsigned i = 0; i < JUMPS_RECENT; i++) {
		if (first == j->ends[i] || first == j->ends[i] + 1) {
			j->ends[i] = last;
			return false;
		}
	}
	uint64_t previous = j->ends[j->runs % JUMPS_RECENT];
	j->ends[++j->runs % JUMPS_RECENT] = last;
	if (hit)
		return false;
	j->count++;
	j->forward += first > previous + blocks / FAR_PART;
	j->backward += first + blocks / FAR_PART < previous;
	return j->count >= MAX(JUMPS_MIN, blocks / JUMPS_SAMPLE) &&
	       MIN(j->forward, j->backward) >= j->count / DIRECTION_PART;
}
