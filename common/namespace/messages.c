#include "common/namespace/messages.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/text.h"

const char *const ns_right_names[NS_RIGHTS] = {"mode", "uid", "gid"};
const uint32_t ns_right_bits[NS_RIGHTS] = {NS_ATTR(MODE), NS_ATTR(UID), NS_ATTR(GID)};

uint64_t ns_item_key(Larder__Ns__CacheItem__Kind kind, uint64_t id, const char *name)
{
	uint8_t seed[16];

	put_le64(seed, id);
	put_le64(seed + 8, (uint64_t)kind);
	return siphash24(seed, name, strlen(name)) | UINT64_C(1) << 63;
}

uint64_t ns_derived_id(uint64_t dir, const char *name, const NsObject *object)
{
	const uint64_t range = UINT64_C(1) << 50; /* ids that come from the clock are higher */
	uint64_t content =
		object ? crc32c((uint32_t)object->size, object->validator.data, object->validator.len) : 0;

	return ns_item_key(NS_ITEM(NAME), dir ^ content << 32, name) % range;
}

uint32_t ns_maker(const char *node)
{
	return crc32c(0, node, strlen(node)) | 1u;
}

uint32_t ns_scope_bits(const NsChange *c)
{
	return c->n_scopes ? crc32c(0, c->scopes[0], strlen(c->scopes[0])) & NS_SCOPE_BITS : 0;
}

bool ns_is_marker(const char *path)
{
	const char *slash = strrchr(path, '/');

	return text_after(slash ? slash + 1 : path, NS_MARKER_PREFIX) || strcmp(path, NS_ROOT_RIGHTS) == 0;
}

bool ns_is_in_previous_copy(const char *path)
{
	return text_after(path, NS_PREVIOUS_PREFIX) || strstr(path, "/" NS_PREVIOUS_PREFIX);
}

ProtobufCBinaryData ns_validator_encode(const struct validator *v, uint8_t buffer[VALIDATOR_BYTES_MAX + 1])
{
	buffer[0] = v->kind;
	memcpy(buffer + 1, v->bytes, v->len);
	return (ProtobufCBinaryData){.len = v->len + 1u, .data = buffer};
}

struct validator ns_validator(const NsObject *object)
{
	struct validator v = {0};

	if (object->validator.len && object->validator.len <= VALIDATOR_BYTES_MAX + 1) {
		v.kind = object->validator.data[0];
		v.len = (uint8_t)(object->validator.len - 1);
		memcpy(v.bytes, object->validator.data + 1, v.len);
	}
	return v;
}

bool ns_same_validator(const NsObject *a, const NsObject *b)
{
	const struct validator x = ns_validator(a), y = ns_validator(b);

	return x.len && validator_equal(&x, &y);
}

bool ns_is_rewritten(const NsObject *known, const NsObject *listed)
{
	const int64_t skew_ns = 900 * NS_SECOND; /* S3 refuses requests from a clock that differs by more */
	int64_t known_ns = known->written_ns ? known->written_ns : known->seen_ns + skew_ns;

	return listed->written_ns / NS_SECOND > known_ns / NS_SECOND && known->size == listed->size &&
	       ns_same_validator(known, listed);
}

int ns_call(struct namespace_channel *channel, const NsRequest *q, unsigned timeout_ms, NsReply **ret,
	    struct err *err)
{
	size_t len = larder__ns__request__get_packed_size(q);
	struct namespace_reply packed = {0};

	*ret = NULL;
	if (len > NAMESPACE_REQUEST_MAX)
		return err_set(err, -E2BIG, "a metadata request of %zu bytes is too large", len);
	CLEANUP(mem_free) void *bytes = mem_alloc(len + 1);
	if (!bytes)
		return err_set(err, -ENOMEM, "out of memory");
	(void)larder__ns__request__pack(q, bytes);
	int r = channel->call(channel, ns_is_mutation(q), (struct slice){bytes, len}, timeout_ms, &packed,
			      err);
	if (r)
		return r;
	NsReply *reply = larder__ns__reply__unpack(NULL, packed.len, packed.bytes);
	(void)mem_free(packed.bytes);
	if (!reply || !reply->totals || reply->error < 0) {
		(void)ns_reply_free(reply);
		return err_set(err, -EBADMSG, "cannot decode a metadata reply");
	}
	*ret = reply;
	return reply->error ? err_set(err, -reply->error, "%s", err_text(-reply->error)) : 0;
}

int ns_flush(struct namespace_channel *channel, NsRequest *q, unsigned timeout_ms, uint64_t *ret_count,
	     struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	*ret_count = 0;
	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		NsRequest next = *q;
		if (previous)
			next.cursor = previous->cursor;
		int r = ns_call(channel, &next, timeout_ms, &page, err);
		if (r)
			return r;
		if (!previous)
			q->time_ns = page->now_ns;
		*ret_count += page->count;
	} while (page->more);
	return 0;
}

uint64_t ns_metadata_share(const NsReply *reply)
{
	/* The reply's limit includes the quota of the last create, which may have been raised since. */
	bool hides_share = reply->metadata_limit && reply->metadata_limit == reply->totals->metadata_quota;

	return hides_share ? MAX(NAMESPACE_BYTES_MAX, reply->metadata_limit) : reply->metadata_limit;
}

void ns_usage_of(const NsReply *poll, struct namespace_usage *ret)
{
	const NsTotals *t = poll->totals;

	*ret = (struct namespace_usage){.files = t->files,
					.bytes = t->bytes,
					.pending_changes = t->changes,
					.pending_bytes = t->change_bytes,
					.temporary_objects = t->retained,
					.oldest_pending_ns = poll->oldest_ns,
					.conflicts = t->conflicts,
					.open_conflicts = t->open_conflicts,
					.failed_changes = t->failing,
					.refuses_writes = t->refusal && t->failing,
					.metadata_bytes =
						t->metadata_bytes - MIN(t->metadata_bytes, t->imported_bytes),
					.metadata_limit = poll->metadata_limit,
					.metadata_share = ns_metadata_share(poll),
					.staged_bytes = t->staged_bytes,
					.hidden_directories = t->hidden,
					.marked_directories = t->markers,
					.quiet_conflicts = t->quiet_conflicts};
	if (t->cache)
		ret->cache = (struct cache_usage){.stored_files = t->cache->stored_files,
						  .opens = t->cache->opens,
						  .evicted_files = t->cache->evicted_files,
						  .evicted_bytes = t->cache->evicted_bytes,
						  .expired_files = t->cache->expired_files,
						  .lost_files = t->cache->lost_files,
						  .evicted_age_ns = t->cache->evicted_age_ns};
	(void)snprintf(ret->last_conflict, sizeof ret->last_conflict, "%s", t->last_conflict);
	(void)snprintf(ret->last_error, sizeof ret->last_error, "%s", t->failing ? t->last_error : "");
}

int namespace_get_usage(struct namespace_channel *channel, unsigned timeout_ms, struct namespace_usage *ret,
			struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = ns_call(channel, &(NsRequest){NS_REQUEST(POLL)}, timeout_ms, &reply, err);
	if (!r)
		ns_usage_of(reply, ret);
	return r;
}

int namespace_start_flush(struct namespace_channel *channel, const char *path, unsigned timeout_ms,
			  int64_t *ret_ns, struct err *err)
{
	NsRequest q = {NS_REQUEST(FLUSH), .path = ns_text(path)};
	uint64_t count;

	int r = ns_flush(channel, &q, timeout_ms, &count, err);
	*ret_ns = q.time_ns;
	return r;
}

int namespace_node_holds_data(struct namespace_channel *channel, const char *node, unsigned timeout_ms,
			      bool *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = ns_call(channel, &(NsRequest){NS_REQUEST(POLL), .node = ns_text(node)}, timeout_ms, &reply,
			err);
	if (!r)
		*ret = reply->count != 0;
	return r;
}

int namespace_expire_listings(struct namespace_channel *channel, bool with_rights, unsigned timeout_ms,
			      struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	uint32_t mask = with_rights ? NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID) : 0;

	return ns_call(channel, &(NsRequest){NS_REQUEST(EXPIRE), .mask = mask}, timeout_ms, &reply, err);
}
