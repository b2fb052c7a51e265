/*
 * wire - the messages of the peer cache. Pure. The format is docs/formats/peer.md.
 */
#ifndef CACHE_NODE_PEER_WIRE_H
#define CACHE_NODE_PEER_WIRE_H

#include <errno.h>

#include "cache-node/cache/cache.h"
#include "common/base/trace_context.h"

#define PEER_VERSION          1u
#define PEER_HELLO_BYTES      8u /* version and flags */
#define PEER_HELLO_PLAINTEXT  1u
#define PEER_HELLO_RDMA       8u  /* requests may come as PEER_OFFER, and the link stays encrypted */
#define PEER_HELLO_REQUIRED   22u /* flags of features that every node has; 0.6.0 looks for them */
#define PEER_CALL_BYTES       8u  /* the call number, with which every frame but the greeting starts */
#define PEER_CHUNK_BYTES      (256u << 10) /* the most data in one frame */
#define PEER_BLOB_PIECE_BYTES (64u << 10)  /* the most data of a blob in one frame */
#define PEER_BLOB_ID_BYTES    16u          /* at the start of peer_request.file */
#define PEER_ERROR_MAX        200u         /* bytes of the text after PEER_RDMA_FAILED */
#define PEER_DATASET_MAX      320u         /* bytes of a dataset's name */
#define PEER_RECORDS_MAX      (76u << 10)  /* bytes that follow a PEER_LOG_APPEND */
#define PEER_REQUEST_MAX      4672u        /* bytes of an encoded request */

enum peer_frame {
	PEER_HELLO = 1,
	PEER_REQUEST,
	PEER_END = 4,
	PEER_CANCEL,
	PEER_PIECE,
	PEER_OFFER,
	PEER_WRITTEN
};

enum peer_kind {
	PEER_READ = 1,    /* send a range, fetching it if necessary */
	PEER_READ_CACHED, /* send a range if its stripe is cached */
	PEER_PULL,        /* cache the stripe that contains the range; `node` has it */
	PEER_USAGE,       /* report what is cached of each dataset */
	PEER_QUERY,       /* answer `query` in one chunk */
	PEER_BLOB_READ, /* send a range of a staged blob: `config` is the namespace, and `file` starts with the blob's id */
	PEER_BLOB_COPY, /* store a synced copy of such a blob, which the node named `key` has */
	PEER_PULL_RANGE, /* cache the range alone; `node` has it. Only PEER_PRESENT confirms that it reached a tier */
	PEER_READ_TO_COPY, /* as PEER_READ, by `node`, which keeps a copy of the file and follows PEER_REDIRECT */
	PEER_READ_COPY, /* send a range from this node's copy of the file, fetching it if necessary */
	PEER_PROBE,     /* send some bytes, to show that RDMA works */
	PEER_LOG_APPEND, /* sync the records in `query` to the write-ahead log of `dataset`, whose namespace is `config` */
	PEER_DISCARD /* drop the files in `query` from the cache, since the store no longer has them */
};

/* Whether the answer is the requested range. */
static inline bool peer_kind_is_read(unsigned kind)
{
	return kind == PEER_READ || kind == PEER_READ_CACHED || kind == PEER_BLOB_READ ||
	       kind == PEER_READ_TO_COPY || kind == PEER_READ_COPY;
}

static inline bool peer_kind_is_pull(unsigned kind)
{
	return kind == PEER_PULL || kind == PEER_PULL_RANGE;
}

static inline bool peer_kind_is_for_blobs(unsigned kind)
{
	return kind == PEER_BLOB_READ || kind == PEER_BLOB_COPY || kind == PEER_LOG_APPEND;
}

/* In `source` of a blob read: the sender keeps a copy, for which it may be redirected to another reader. */
#define PEER_KEEPS_COPY 1u
/* In `source` of a blob copy: the sender can do without it, so a node that has little room left answers PEER_BUSY. */
#define PEER_IS_OPTIONAL 1u

enum peer_result {
	PEER_OK = 0,
	PEER_CONTENDED, /* as OK; several nodes are reading from this one */
	PEER_PRESENT,   /* a pull: the stripe or range was cached already */
	PEER_MISS,
	PEER_BUSY,
	PEER_REFUSED,     /* a malformed request, an unknown dataset, or an id that does not match */
	PEER_FAILED,      /* reading from the store or storing failed, or took too long */
	PEER_UNREACHABLE, /* never sent: there is no connection */
	PEER_REDIRECT,    /* ask the node whose id follows, with PEER_READ_COPY */
	PEER_RDMA_FAILED, /* writes to the offered buffers may still arrive; ask for the rest without an offer */
	PEER_DENIED, /* a read: the store denied the node's request. Older readers take it for PEER_FAILED */
	PEER_UNREADABLE /* a blob read: the holder's disk gave an error. Older readers do the same */
};

/* PEER_USAGE and PEER_PROBE have only the kind, and PEER_QUERY and PEER_DISCARD only the query. */
struct peer_request {
	enum peer_kind kind;
	bool for_job;              /* a read that no reader waits for; only with a key */
	const char *dataset, *key; /* borrowed */
	uint64_t config;
	uint16_t source;
	struct validator validator;
	struct hash256 file; /* cache id of the whole file, which the server recomputes */
	uint64_t size;       /* of the whole file */
	uint64_t offset;     /* in the file; the range is not empty and lies within one stripe */
	uint32_t length;
	uint64_t
		node; /* READ: id of a node that did not respond, or 0. PULL, BLOB_READ: id of the sender, or 0 */
	struct trace_context trace; /* sent only if it is sampled */
	const uint8_t *query;       /* borrowed */
	size_t query_len;
};

/* Returns the length; 0 if a name is too long. The caller adds the records of a PEER_LOG_APPEND. */
size_t peer_request_encode(const struct peer_request *q, uint8_t out[PEER_REQUEST_MAX]);

/* 0, and *ret borrows from @bytes; -EBADMSG. */
MUST_CHECK int peer_request_decode(const uint8_t *bytes, size_t len, struct peer_request *ret);

#endif
