#include "cli/up/change.h"

#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/limits.h"
#include "common/dataset/writable.h"

bool has_same_access(const struct dataset *a, const struct dataset *b)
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

static bool has_same_bytes(const ProtobufCMessage *a, const ProtobufCMessage *b)
{
	size_t len = protobuf_c_message_get_packed_size(a);
	CLEANUP(mem_free)
	void *memory = len == protobuf_c_message_get_packed_size(b) ? mem_alloc(2 * len + 1) : NULL;
	uint8_t *bytes = memory;

	return bytes && protobuf_c_message_pack(a, bytes) == protobuf_c_message_pack(b, bytes + len) &&
	       memcmp(bytes, bytes + len, len) == 0;
}

bool sources_are_equal(const struct dataset *a, const struct dataset *b)
{
	Larder__V1__Dataset *first = NULL, *second = NULL;
	bool is_equal = a->source_count == b->source_count && dataset_to_message(a, &first) == 0 &&
			dataset_to_message(b, &second) == 0;

	for (size_t i = 0; is_equal && i < first->n_sources; i++)
		is_equal = has_same_bytes(&first->sources[i]->base, &second->sources[i]->base);
	larder__v1__dataset__free_unpacked(first, NULL);
	larder__v1__dataset__free_unpacked(second, NULL);
	return is_equal;
}

bool datasets_are_equal(const struct dataset *a, const struct dataset *b)
{
	Larder__V1__Dataset *first = NULL, *second = NULL;
	bool is_equal = dataset_to_message(a, &first) == 0 && dataset_to_message(b, &second) == 0 &&
			has_same_bytes(&first->base, &second->base);

	larder__v1__dataset__free_unpacked(first, NULL);
	larder__v1__dataset__free_unpacked(second, NULL);
	return is_equal;
}

bool secrets_are_equal(const struct secret *a, const struct secret *b)
{
	for (size_t i = 0; a && b && i < SECRET_KEY_COUNT; i++)
		if (strcmp(a->value[i] ? a->value[i] : "", b->value[i] ? b->value[i] : "") != 0)
			return false;
	return !a == !b;
}
