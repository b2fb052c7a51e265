/* Says in a Dataset's status who has used up its automatic tags, because the next job of that namespace will not start. */
#include <stdio.h>
#include <string.h>

#include "common/dataset/tag.h"
#include "operator-shim/cluster/internal.h"

struct holding {
	uint64_t count;
	int64_t first_expiry_ns;
};

/* Counts those with the same guest as @like, or with NULL those of all guests. */
static struct holding count_tags(const Larder__V1__KeptDataset *kept, const Larder__V1__Tag *like)
{
	struct holding h = {.first_expiry_ns = INT64_MAX};

	for (size_t i = 0; i < kept->n_tags; i++) {
		const Larder__V1__Tag *tag = kept->tags[i];
		if (!tag->expires_ns || (like ? strcmp(tag->guest, like->guest) != 0 : !tag->guest[0]))
			continue;
		h.count++;
		h.first_expiry_ns = MIN(h.first_expiry_ns, tag->expires_ns);
	}
	return h;
}

static bool is_first_of_namespace(const Larder__V1__KeptDataset *kept, size_t index)
{
	for (size_t i = 0; i < index; i++)
		if (strcmp(kept->tags[i]->guest, kept->tags[index]->guest) == 0)
			return false;
	return true;
}

void tags_report(const Larder__V1__KeptDataset *kept, struct status *s)
{
	uint64_t limit = kept->spec->automatic_tags ? kept->spec->automatic_tags->limit : UINT64_MAX;
	bool guests_are_full =
		kept->spec->automatic_tags && count_tags(kept, NULL).count >= tag_limit_of_guests(limit);
	int64_t next_ns = INT64_MAX;
	char holders[600] = "", time[JSON_TIME_MAX];

	for (size_t i = 0; i < kept->n_tags; i++) {
		const char *guest = kept->tags[i]->guest;
		const struct holding h = is_first_of_namespace(kept, i) ? count_tags(kept, kept->tags[i])
									: (struct holding){0};
		size_t len = strlen(holders);

		if (!h.count || (h.count < limit && !(*guest && guests_are_full)))
			continue;
		next_ns = MIN(next_ns, h.first_expiry_ns);
		(void)snprintf(holders + len, sizeof holders - len, "%s%s holds %llu", len ? ", " : "",
			       *guest ? guest : kept->spec->namespace_, (unsigned long long)h.count);
	}
	if (!*holders)
		status_no_condition(s, "TagLimitReached");
	else
		status_condition(
			s, "TagLimitReached", true, REASON_TagsUsedUp,
			"pods of these namespaces can create no more automatic tags until one is deleted, or expires at %s: %s",
			json_time_format(next_ns, false, time), holders);
}
