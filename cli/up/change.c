#include "cli/up/change.h"

#include <string.h>

#include "common/dataset/limits.h"
#include "common/dataset/writable.h"

static bool has_same_access(const struct dataset *a, const struct dataset *b)
{
	return a->access.uid == b->access.uid && a->access.gid == b->access.gid &&
	       a->access.mode == b->access.mode && a->access.stored_modes == b->access.stored_modes;
}

static bool has_same_volume(const struct dataset *a, const struct dataset *b)
{
	return a->volume.profile == b->volume.profile && a->volume.open_wait_ns == b->volume.open_wait_ns &&
	       a->volume.noexec == b->volume.noexec && a->volume.direct_reads == b->volume.direct_reads;
}

static bool shows_same_tree(const struct dataset *a, const struct dataset *b)
{
	return a->version == b->version && strcmp(a->version_tag, b->version_tag) == 0 &&
	       a->sync.mode == b->sync.mode && a->source_count == b->source_count &&
	       (!a->source_count || dataset_config_hash(a) == dataset_config_hash(b));
}

enum change change_between(const struct dataset *now, const struct dataset *next)
{
	if (!next || now->write.enabled != next->write.enabled ||
	    (now->write.enabled && dataset_write_location(now) != dataset_write_location(next)))
		return CHANGE_DELETE;
	if (MAX(now->cache.span_bytes, DATASET_STRIPE_BYTES) !=
	    MAX(next->cache.span_bytes, DATASET_STRIPE_BYTES))
		return CHANGE_REFUSED;
	return has_same_access(now, next) && has_same_volume(now, next) &&
			       (now->write.enabled || shows_same_tree(now, next))
		       ? CHANGE_LIVE
		       : CHANGE_REMOUNT;
}
