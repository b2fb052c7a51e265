/*
 * internal - what the gateway's files share.
 */
#ifndef CACHE_NODE_GATEWAY_INTERNAL_H
#define CACHE_NODE_GATEWAY_INTERNAL_H

#include <errno.h>
#include <gnutls/abstract.h>
#include <microhttpd.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/gateway/gateway.h"
#include "cache-node/gateway/listing.h"
#include "cache-node/gateway/session.h"
#include "common/access_keys.h"
#include "common/base/list.h"
#include "common/base/workqueue.h"
#include "common/dataset/dataset.h"
#include "common/trace/trace.h"

struct gateway {
	struct gateway_config config;
	unsigned failed_files; /* bits, private to reload_files() */
	atomic_uint_fast64_t requests;
	atomic_uint buffered; /* requests that hold a read buffer */
	atomic_uint logins;   /* in progress */
	struct workqueue login_queue;

	pthread_mutex_t lock; /* guards the fields below; a leaf */
	struct key_set *keys;
	struct hash256 signing_key; /* of temporary keys */
	bool has_signing_key;
	struct list versions; /* that are open */
	struct list idle; /* connections without an authenticated request in progress, the longest first */
	unsigned connections, connections_max;
};

/* A version of a dataset, kept open between requests. */
struct open_version {
	struct list link;
	struct vfs_keys keys;
	char dataset[DATASET_FULL_MAX];
	unsigned users; /* this and the next are guarded by gateway.lock */
	int64_t used_ns;
};

/* One request and its response. */
struct exchange {
	struct gateway *gateway;
	struct MHD_Connection *connection;
	struct request request;
	struct err err;
	char id[17];
	struct span *span;
	struct trace_context trace; /* of the span, or else the client's */
	bool begun;                 /* the handler has seen its headers */
	struct key_set *key_set;    /* a reference; `key` lies in it or in `session` */
	struct session session;
	unsigned status; /* of the response; 0: there is none yet */
	const char *error_code;
	uint64_t object_bytes;
	struct login *login; /* private to login.c */
	const struct access_key *key;
	struct node_dataset *dataset; /* a reference */
	struct open_version *version;
	struct download *download; /* private to object.c */
	char target[];             /* followed by the scratch memory of request_parse() */
};

/* dispatch.c: answers an authenticated request. */
enum MHD_Result dispatch_request(struct exchange *x);

/* Queues @response, which it takes; NULL closes the connection. */
enum MHD_Result respond(struct exchange *x, unsigned status, struct MHD_Response *response);

/* Answers with the text of @out, and frees it. */
enum MHD_Result respond_xml(struct exchange *x, unsigned status, struct markup *out);

/* Answers with @code and the message in exchange.err. */
enum MHD_Result respond_error(struct exchange *x, enum s3_code code);

/* identity.c: reads the key file if it changed. After an error no key is valid. 0 or -errno with a message.  */
MUST_CHECK int identity_reload(struct gateway *g, struct err *err);

/* Verifies the signature and sets exchange.key; identity_release() follows in either case. */
enum s3_code identity_authenticate(struct exchange *x);
void identity_release(struct exchange *x);

/* buckets.c: finds and authorizes the bucket, and sets exchange.dataset and .version; bucket_release() follows in either case. */
enum s3_code bucket_open(struct exchange *x);
void bucket_release(struct exchange *x);

/* Writes the answer to ListBuckets. */
void buckets_list(struct exchange *x, struct markup *out);

/* Closes versions that were not used for a while: an open one cannot be deleted. */
void buckets_expire(struct gateway *g);

/* object.c: answers GetObject and HeadObject. If the connection was suspended, download_continue() is called after it resumes. */
enum MHD_Result download_start(struct exchange *x, const struct vfs_entry *entry);
enum MHD_Result download_continue(struct exchange *x);
void download_release(struct exchange *x);

/* login.c: answers POST /. login_continue() gets the rest of the library's calls, with the body if there is one. */
enum MHD_Result login_start(struct exchange *x);
enum MHD_Result login_continue(struct exchange *x, const char *body, size_t len);
void login_release(struct exchange *x);

/* Reads the signing key. After an error no temporary key is valid. 0 or -errno with a message. */
MUST_CHECK int login_reload(struct gateway *g, struct err *err);

/* certificate.c: reads the certificate if it changed. After an error the previous one stays. 0 or -errno with a message. */
MUST_CHECK int certificate_reload(struct gateway *g, struct err *err);
gnutls_certificate_retrieve_function2 certificate_select;

/* audit.c: starts the span of a request whose headers were read. */
void audit_begin(struct exchange *x);

/* Ends that span, and counts and logs a request; @complete if the whole response was sent. */
void audit_record(const struct exchange *x, bool complete);

#endif
