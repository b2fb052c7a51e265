#include "cache-node/peer/wire.h"

#include <errno.h>
#include <string.h>

#include "cache-node/storage/sidecar.h"
#include "common/base/bytes.h"

#define FIXED_BYTES 73u /* before the bytes of the validator */
#define TRACE_BYTES 24u
#define FOR_JOB     0x80u /* added to the kind */

static_assert(FIXED_BYTES + VALIDATOR_BYTES_MAX + PEER_DATASET_MAX + SOURCE_KEY_MAX + 2 + TRACE_BYTES <=
		      PEER_REQUEST_MAX,
	      "the longest request fits");

size_t peer_request_encode(const struct peer_request *q, uint8_t out[PEER_REQUEST_MAX])
{
	out[0] = (uint8_t)q->kind;
	if (q->kind == PEER_USAGE || q->kind == PEER_PROBE)
		return 1;
	if (q->kind == PEER_QUERY || q->kind == PEER_DISCARD) {
		if (q->query_len >= PEER_REQUEST_MAX)
			return 0;
		memcpy(out + 1, q->query, q->query_len);
		return 1 + q->query_len;
	}
	size_t name_len = strlen(q->dataset), key_len = q->key ? strlen(q->key) : 0;
	if (name_len > PEER_DATASET_MAX || key_len > SOURCE_KEY_MAX)
		return 0;
	put_le64(out + 1, q->config);
	if (!q->key)
		return (size_t)((uint8_t *)mempcpy(out + 9, q->dataset, name_len + 1) - out);
	out[0] |= q->for_job ? FOR_JOB : 0;
	put_le64(out + 9, q->size);
	put_le64(out + 17, q->offset);
	put_le64(out + 25, q->node);
	put_le32(out + 33, q->length);
	put_le16(out + 37, q->source);
	memcpy(out + 39, q->file.bytes, HASH256_BYTES);
	out[71] = q->validator.kind;
	out[72] = q->validator.len;
	uint8_t *at = mempcpy(out + FIXED_BYTES, q->validator.bytes, q->validator.len);
	at = mempcpy(at, q->dataset, name_len + 1);
	at = mempcpy(at, q->key, key_len + 1);
	if (q->trace.state == TRACE_SAMPLED) {
		at = mempcpy(at, q->trace.trace_id, sizeof q->trace.trace_id);
		at = mempcpy(at, q->trace.span_id, sizeof q->trace.span_id);
	}
	return (size_t)(at - out);
}

/* Takes a NUL-terminated string of at most @max bytes from *@at; NULL if there is none. */
static const char *take_string(const uint8_t **at, const uint8_t *end, size_t max)
{
	const uint8_t *start = *at, *nul = memchr(start, 0, MIN((size_t)(end - start), max + 1));

	*at = nul ? nul + 1 : end;
	return nul ? (const char *)start : NULL;
}

/* A server that normalizes paths would resolve ".." to an object outside the dataset's prefix. */
static bool leaves_prefix(const char *key)
{
	for (const char *p = key; (p = strstr(p, "..")) != NULL; p++)
		if ((p == key || p[-1] == '/') && (!p[2] || p[2] == '/'))
			return true;
	return false;
}

static bool range_is_valid(const struct peer_request *q)
{
	return q->size <= SIDECAR_SIZE_MAX && q->length && q->offset < q->size &&
	       q->length <= q->size - q->offset &&
	       q->offset % CACHE_STRIPE_BYTES + q->length <= CACHE_STRIPE_BYTES;
}

static int decode_log_append(const uint8_t *bytes, size_t len, struct peer_request *ret)
{
	*ret = (struct peer_request){
		.kind = PEER_LOG_APPEND, .config = get_le64(bytes + 1), .query = bytes + 9};
	ret->dataset = take_string(&ret->query, bytes + len, PEER_DATASET_MAX);
	ret->query_len = (size_t)(bytes + len - ret->query);
	return ret->dataset && ret->query_len <= PEER_RECORDS_MAX ? 0 : -EBADMSG;
}

int peer_request_decode(const uint8_t *bytes, size_t len, struct peer_request *ret)
{
	*ret = (struct peer_request){.kind = len == 1 && bytes[0] == PEER_PROBE ? PEER_PROBE : PEER_USAGE};
	if (len == 1 && bytes[0] == ret->kind)
		return 0;
	if (len && len <= PEER_REQUEST_MAX && (bytes[0] == PEER_QUERY || bytes[0] == PEER_DISCARD)) {
		*ret = (struct peer_request){.kind = bytes[0], .query = bytes + 1, .query_len = len - 1};
		return 0;
	}
	if (len > 9 && bytes[0] == PEER_LOG_APPEND)
		return decode_log_append(bytes, len, ret);
	unsigned kind = len < FIXED_BYTES ? 0 : bytes[0] & ~FOR_JOB;
	if (kind < PEER_READ || kind == PEER_USAGE || kind == PEER_QUERY || kind > PEER_READ_COPY)
		return -EBADMSG;
	*ret = (struct peer_request){.kind = kind,
				     .for_job = bytes[0] & FOR_JOB,
				     .config = get_le64(bytes + 1),
				     .size = get_le64(bytes + 9),
				     .offset = get_le64(bytes + 17),
				     .node = get_le64(bytes + 25),
				     .length = get_le32(bytes + 33),
				     .source = get_le16(bytes + 37),
				     .validator = {.kind = bytes[71], .len = bytes[72]}};
	struct validator *v = &ret->validator;
	if (v->kind == VALIDATOR_NONE || v->kind > VALIDATOR_STRONG || v->len > VALIDATOR_BYTES_MAX ||
	    v->len > len - FIXED_BYTES)
		return -EBADMSG;
	memcpy(ret->file.bytes, bytes + 39, HASH256_BYTES);
	memcpy(v->bytes, bytes + FIXED_BYTES, v->len);
	const uint8_t *at = bytes + FIXED_BYTES + v->len, *end = bytes + len;
	ret->dataset = take_string(&at, end, PEER_DATASET_MAX);
	ret->key = take_string(&at, end, SOURCE_KEY_MAX);
	if (end - at == TRACE_BYTES) {
		memcpy(ret->trace.trace_id, at, sizeof ret->trace.trace_id);
		memcpy(ret->trace.span_id, at + sizeof ret->trace.trace_id, sizeof ret->trace.span_id);
		ret->trace.state = TRACE_SAMPLED;
		at = end;
	}
	return ret->dataset && ret->key && at == end && !leaves_prefix(ret->key) && range_is_valid(ret)
		       ? 0
		       : -EBADMSG;
}
