#include "cache-node/tree/scrub.h"

#include <errno.h>

#include "cache-node/write/volume.h"

static int report(void *scrub, const char *dataset, uint64_t bytes, enum scrub_result result)
{
	static const char *const problems[] = {
		[SCRUB_REPAIRED] = "a copy of written data was damaged, and was replaced from another node",
		[SCRUB_DAMAGED] =
			"a copy of written data is damaged, and could not be replaced; see larder lost"};
	const struct tree_scrub *s = scrub;

	return s->report(s->ctx, dataset, bytes, problems[result]) ? 0 : -ECANCELED;
}

int tree_scrub_written(struct volumes *volumes, struct tree_scrub scrub)
{
	return volumes_scrub(volumes, report, &scrub);
}
