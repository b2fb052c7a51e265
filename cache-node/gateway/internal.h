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
#include "cache-node/gateway/signature.h"
#include "cache-node/vfs/dataset.h"
#include "cache-node/vfs/live.h"
#include "cache-node/write/volume.h"
#include "common/access_keys.h"
#include "common/base/list.h"
#include "common/base/workqueue.h"
#include "common/dataset/dataset.h"
#include "common/source/blocking.h"
#include "common/trace/trace.h"

#define CHUNK_BYTES (128u << 10) /* the buffer of a transfer; some get more while memory is plentiful */

struct gateway {
	struct gateway_config config;
	unsigned failed_files; /* bits, private to reload_files() */
	atomic_uint_fast64_t requests;
	atomic_uint logins; /* in progress */
	struct workqueue login_queue;
	pthread_mutex_t keepalive_lock;
	struct list keepalives; /* whose jobs are running */

	pthread_mutex_t lock; /* guards the fields below; a leaf */
	struct key_set *keys;
	struct hash256 signing_key; /* of temporary keys */
	bool has_signing_key;
	struct list versions; /* that are open */
	struct list idle; /* connections without an authenticated request in progress, the longest first */
	unsigned connections, connections_max;
	size_t buffer_bytes, tenant_bytes[4096];
};

/* A version of a dataset, kept open between requests. A writable dataset has one, without a tree. */
struct open_version {
	struct list link;
	struct vfs_keys keys;
	struct blocking_pool pool;         /* its own, so that a dataset that hangs delays no other */
	struct vfs_live *live;             /* for Lookup and OnDemand, with the next two; else NULL */
	struct node_dataset *live_dataset; /* a reference */
	struct vfs_dataset backend;
	char dataset[DATASET_FULL_MAX];
	unsigned users; /* this and the next are guarded by gateway.lock */
	int64_t used_ns;
};

/* Each is a reference. */
struct s3_bucket {
	struct node_dataset *dataset;
	struct open_version *version;
	struct volume *volume; /* NULL: read-only */
};

struct object {
	struct object_facts facts;
	NsReply *reply;           /* owned; NULL in a read-only bucket */
	const NsHeaders *headers; /* in the reply, the next, or NULL */
	NsHeaders *stored;        /* owned; from the store */
	struct volume_file *file; /* this or the next is open if there is content to read */
	struct cache_object *cached;
};

/* One request and its response. */
struct exchange {
	struct gateway *gateway;
	struct MHD_Connection *connection;
	struct request request;
	struct err err;
	char id[17];
	char client[64]; /* its address, for the audit log */
	struct span *span;
	struct trace_context trace; /* of the span, or else the client's */
	bool begun;                 /* the handler has seen its headers */
	struct key_set *key_set;    /* a reference; `key` lies in it or in `session` */
	struct session session;
	unsigned status; /* of the response; 0: there is none yet */
	const char *error_code;
	uint64_t object_bytes, received_bytes;
	bool holds_response;           /* until the body is read and the event loop has the request again */
	struct MHD_Response *response; /* owned: the one that is held */
	struct work_item work;
	enum s3_code (*job)(struct exchange *x);
	uint8_t *buffer; /* owned, with room for a NUL after its size */
	size_t buffer_size;
	struct signature_chain chain;
	struct login *login; /* private to login.c */
	const struct access_key *key;
	struct s3_bucket bucket;
	struct mutation *mutation;
	struct keepalive *keepalive; /* private to keepalive.c */
	struct download *download;   /* private to object.c */
	char target[];               /* followed by the scratch memory of request_parse() */
};

/* gateway.c: suspends the connection while @job runs on a thread of the bucket. An error of the job becomes the response. */
enum MHD_Result exchange_defer(struct exchange *x, enum s3_code (*job)(struct exchange *x));

/* keepalive.c: a job that may take long calls this once it has read the body, and holds no pointer to a header. It must answer in
 * XML. If the connection resumes while the job is running, keepalive_respond() starts the response. */
enum s3_code keepalive_begin(struct exchange *x);
bool keepalive_is_running(struct exchange *x);
enum MHD_Result keepalive_respond(struct exchange *x);
void keepalive_set_result(struct exchange *x, const struct markup *out);
void keepalive_tick(struct gateway *g); /* once a second */

/* Each returns whether the other has ended too, and then the caller frees the exchange. */
bool keepalive_end_job(struct exchange *x);
bool keepalive_end_connection(struct exchange *x);
void keepalive_release(struct exchange *x);

/* dispatch.c: answers an authenticated request. */
enum MHD_Result dispatch_request(struct exchange *x);

/* response.c: queues or holds @response, which it takes; NULL closes the connection. */
enum MHD_Result respond(struct exchange *x, unsigned status, struct MHD_Response *response);

/* Answers with the text of @out, and frees it. */
enum MHD_Result respond_xml(struct exchange *x, unsigned status, struct markup *out);

/* Answers with @code and the message in exchange.err. */
enum MHD_Result respond_error(struct exchange *x, enum s3_code code);

/* Answers without a body. */
enum MHD_Result respond_empty(struct exchange *x, unsigned status);

/* Translates 0 or the -errno of an operation on a key, and sets the message. */
enum s3_code exchange_error(struct exchange *x, int error);

/* Appends the elements Code and Message. */
void markup_error(struct markup *out, enum s3_code code, struct err *err);

/* Add headers; none for a NULL value, or one with a line break. */
void response_add(struct MHD_Response *response, const char *name, const char *value);
void response_add_etag(struct MHD_Response *response, const char *etag);
void response_add_mtime(struct MHD_Response *response, int64_t mtime_s);
void response_add_checksum(struct MHD_Response *response, const NsHeaders *h);

/* buffers.c: replaces exchange.buffer by one of @wanted bytes, or at most @needed when memory is short. */
enum s3_code buffer_acquire(struct exchange *x, size_t needed, size_t wanted);
void buffer_release(struct exchange *x);

/* lookup.c: fills the zeroed *ret; object_close() follows in either case. 0, -ENOENT, -EWOULDBLOCK or another -errno. */
enum {
	OBJECT_CONTENT = 1,
	OBJECT_NOWAIT = 2,
	OBJECT_ANY_HEADERS = 4 /* cached ones, or none in an outage */
};
MUST_CHECK int object_open(const struct s3_bucket *b, const char *key, unsigned flags, struct object *ret,
			   struct err *err);
void object_close(struct object *o);

/* Blocks until it has all @len bytes. -ESTALE if the object has changed since it was opened. */
MUST_CHECK int object_read(struct object *o, uint64_t offset, uint8_t *buffer, uint32_t len, struct err *err);

/* volume_keys.c and live_keys.c: these block. 0, -ENOENT or another -errno. */
MUST_CHECK int volume_keys_find(struct volume *v, const char *key, NsReply **ret);
MUST_CHECK int live_keys_find(struct open_version *v, const char *key, struct vfs_entry *ret,
			      struct err *err);
directory_lister volume_keys_list, live_keys_list;

/* Forgets what a listing said about @key. */
void live_keys_invalidate(struct open_version *v, const char *key);

/* Visits the entries of @dir from the name @from on, until @visit returns non-zero. Returns that, 0 or -errno. */
typedef int inode_visitor(void *ctx, const NsInode *n);
MUST_CHECK int volume_each(struct volume *v, uint64_t dir, const char *from, inode_visitor *visit, void *ctx);

/* The ETag does not change when the file is uploaded. */
void inode_facts_of(const NsInode *n, struct object_facts *ret);

/* Drops the slash of a directory marker, and says whether there was one. */
bool key_to_path(const char *key, char ret[KEY_BYTES]);

/* Whether an error of the volume means that there is no such key. */
bool key_is_absent(int error);

/* mutation.c: answers an authorized PUT, POST or DELETE. mutation_continue() gets the body, and then a @len of 0. */
enum MHD_Result mutation_start(struct exchange *x);
enum MHD_Result mutation_continue(struct exchange *x, const char *body, size_t len, size_t *ret_left);

/* The second blocks if the first is true. */
bool mutation_is_open(const struct exchange *x);
void mutation_release(struct exchange *x);

/* subresource.c: the subresource that the request names, or NULL; and the job that answers it. */
const char *subresource_name(const struct request *r);
enum s3_code subresource_respond(struct exchange *x);

/* attributes.c: answers GetObjectAttributes, within a job. */
enum s3_code attributes_get(struct exchange *x, const struct object *o);

/* multipart_list.c: jobs for exchange_defer(). */
enum s3_code multipart_list_parts(struct exchange *x);
enum s3_code multipart_list_uploads(struct exchange *x);

/* identity.c: reads the key file if it changed. After an error no key is valid. 0 or -errno with a message.  */
MUST_CHECK int identity_reload(struct gateway *g, struct err *err);

/* Verifies the signature and sets exchange.key; identity_release() follows in either case. */
enum s3_code identity_authenticate(struct exchange *x);
void identity_release(struct exchange *x);

/* buckets.c: fills the zeroed *ret if the key may read that bucket; bucket_release() follows in either case. */
enum s3_code bucket_open(struct exchange *x, const char *name, struct s3_bucket *ret);
void bucket_release(struct gateway *g, struct s3_bucket *b);

/* Answers ListBuckets. */
enum MHD_Result buckets_list(struct exchange *x);

/* Closes versions that were not used for a while: an open one cannot be deleted. */
void buckets_expire(struct gateway *g);

/* object.c: answers GetObject and HeadObject. If the connection was suspended, download_continue() is called after it resumes. */
enum MHD_Result download_start(struct exchange *x);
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

/* audit.c: notes the client's address, since a job can outlive the connection. */
void audit_connect(struct exchange *x);

/* Starts the span of a request whose headers were read. */
void audit_begin(struct exchange *x);

/* Ends that span, and counts and logs a request; @complete if the whole response was sent. */
void audit_record(const struct exchange *x, bool complete);

#endif
