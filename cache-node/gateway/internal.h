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
#include "cache-node/gateway/routes.h"
#include "cache-node/gateway/session.h"
#include "cache-node/gateway/signature.h"
#include "cache-node/profile/profile.h"
#include "cache-node/tree/change.h"
#include "common/access_keys.h"
#include "common/base/list.h"
#include "common/base/task.h"
#include "common/base/workqueue.h"
#include "common/dataset/dataset.h"
#include "common/source/blocking.h"
#include "common/trace/trace.h"
#include "common/workload.h"

#define CHUNK_BYTES (128u << 10) /* the buffer of a transfer; some get more while memory is plentiful */

struct gateway {
	struct gateway_config config;
	atomic_uint_fast64_t requests;
	atomic_uint logins; /* in progress */
	struct workqueue login_queue;
	struct task housekeeping;
	pthread_mutex_t keepalive_lock;
	struct list keepalives; /* whose jobs are running */
	struct route_cache routes;

	pthread_mutex_t lock; /* guards the fields below; a leaf */
	struct key_set *keys;
	bool has_had_keys;          /* since it started */
	struct hash256 signing_key; /* of temporary keys */
	bool has_signing_key;
	struct accounts *accounts; /* NULL: pods cannot log in */
	struct list threads;       /* of datasets that had a request lately */
	struct list idle; /* connections without an authenticated request in progress, the longest first */
	unsigned connections, connections_max;
	size_t buffer_bytes, tenant_bytes[4096];
};

/* The threads of one dataset, so that a dataset that hangs delays no other. */
struct dataset_threads {
	struct list link;
	struct blocking_pool pool;
	char dataset[DATASET_FULL_MAX];
	unsigned users; /* this and the next are guarded by gateway.lock */
	int64_t used_ns;
};

/* The dataset that a request is for. */
struct s3_bucket {
	struct node_dataset *dataset;    /* a reference */
	struct file_tree *tree;          /* owned */
	struct dataset_threads *threads; /* a reference */
	const char *key; /* in the dataset. NULL: it names the dataset's prefix or a directory above that */
	bool is_shared;  /* the bucket was named by spec.gateway.bucket */
	bool must_wait;  /* for a sync that is due, and then be opened again */
};

struct object {
	struct tree_entry entry;
	struct object_facts facts;
	const NsHeaders *headers;    /* in the entry, the next, or NULL */
	NsHeaders *stored;           /* owned; from the store */
	struct confirmed *confirmed; /* a reference, or NULL; it owns the entry and `stored` */
	struct tree_file file;       /* open if there is content to read */
};

/* One request and its response. */
struct exchange {
	struct gateway *gateway;
	struct MHD_Connection *connection;
	struct request request;
	struct err err;
	char id[17];
	char client[64];                     /* its address, for the audit log */
	char operation[64], claimed_key[21]; /* likewise; the second is the start of the id, known or not */
	char *copy_source;                   /* likewise; owned */
	char *origin;                        /* owned: of a web page that may read the response; else NULL */
	int64_t began_ns, answered_ns;
	struct span *span;
	struct profile_op *profile; /* owned; usually NULL */
	uint64_t workload;          /* for workload_current; 0 until its bucket is open */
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
	struct login *login;      /* private to login.c */
	struct hub_exchange *hub; /* private to hub.c; NULL in an S3 request */
	bool is_webhook;
	bool awaits_sync; /* it is dispatched again when its job has ended */
	char *event;      /* owned: its body so far */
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

/* statistics.c: from the first call to the second, a read is blocked. One that stays so is reported as a problem. */
struct blocked_read {
	struct list link;
	int64_t began_ns;
};
void statistics_begin_read(struct blocked_read *r);
void statistics_end_read(struct blocked_read *r);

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

/* The name of @code, which is not S3_OK. */
const char *error_name(enum s3_code code);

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
	OBJECT_ANY_HEADERS = 4 /* cached ones, even expired in an outage */
};
MUST_CHECK int object_open(const struct s3_bucket *b, unsigned flags, struct object *ret, struct err *err);
void object_close(struct object *o);

/* confirmed.c: remembers @o, which was just looked up, as the object at the bucket's key. NULL forgets that key. */
void confirmed_set(const struct s3_bucket *b, struct object *o);
/* Fills the zeroed *ret but for its file, if @r asks for a range of exactly that object.
 * It may block if the dataset is writable. The caller closes @ret in any case. */
bool confirmed_find(const struct s3_bucket *b, const struct request *r, struct object *ret);
/* A listing shows @a, which ends the confirmation of another version. */
void confirmed_note_listed(const struct s3_bucket *bucket, const char *key, const struct tree_attr *a);
void confirmed_unref(struct confirmed *c); /* accepts NULL */

/* The version id of @o in the store, in @buffer or borrowed from @o; NULL if it is not known. */
const char *object_version_id(const struct object *o, char buffer[VALIDATOR_BYTES_MAX + 1]);

/* Refuses a versionId in @r unless it is that of @o. */
enum s3_code object_check_version(const struct object *o, const struct request *r, struct err *err);

/* Blocks until it has all @len bytes. -ESTALE if the object has changed since it was opened. */
MUST_CHECK int object_read(struct object *o, uint64_t offset, uint8_t *buffer, uint32_t len, struct err *err);

/* mutation.c: answers an authorized PUT, POST or DELETE. mutation_continue() gets the body, and then a @len of 0. */
enum MHD_Result mutation_start(struct exchange *x);
enum MHD_Result mutation_continue(struct exchange *x, const char *body, size_t len, size_t *ret_left);

/* The name that the S3 API has for such a request, unless it concerns a subresource; NULL if it is unknown. */
const char *mutation_name(const struct request *r);

/* The second blocks if the first is true. */
bool mutation_is_open(const struct exchange *x);
void mutation_release(struct exchange *x);

/* list_objects.c: the job that answers ListObjects and its relatives. */
enum s3_code list_objects(struct exchange *x);

/* subresource.c: the subresource that the request names, or NULL; and the job that answers it. */
const char *subresource_name(const struct request *r);
enum s3_code subresource_respond(struct exchange *x);

/* attributes.c: answers GetObjectAttributes, within a job. */
enum s3_code attributes_get(struct exchange *x, const struct object *o);

/* multipart_list.c: jobs for exchange_defer(). */
enum s3_code multipart_list_parts(struct exchange *x);
enum s3_code multipart_list_uploads(struct exchange *x);

/* identity.c: reads the key file if it changed. 0, or -errno with a message; some keys may still be valid. */
MUST_CHECK int identity_reload(struct gateway *g, struct err *err);

/* Verifies the signature and sets exchange.key; identity_release() follows in either case. */
enum s3_code identity_authenticate(struct exchange *x);
void identity_release(struct exchange *x);

/* The same for a request that carries ID:SECRET itself, by the Bearer or the Basic scheme. */
enum s3_code identity_authenticate_plain(struct exchange *x);

/* hub.c: serves clients of the Hugging Face Hub. hub_open() authenticates and finds the dataset. hub_continue() gets the body, and
 * then a @len of 0 until there is a response or a download. */
bool hub_is_wanted(const struct request *r);
enum s3_code hub_open(struct exchange *x);
enum MHD_Result hub_continue(struct exchange *x, const char *body, size_t len);
enum MHD_Result hub_respond_error(struct exchange *x, unsigned status);
void hub_add_headers(const struct exchange *x, struct MHD_Response *response);
void hub_release(struct exchange *x);

/* webhook.c: takes change events. webhook_continue() gets the body, and then a @len of 0. */
bool webhook_is_wanted(const struct request *r);
enum MHD_Result webhook_start(struct exchange *x);
enum MHD_Result webhook_continue(struct exchange *x, const char *body, size_t len);

/* buckets.c: fills the zeroed *ret with the dataset that has @key in the bucket @name, or with "" any dataset of it, if the
 * access key may read it. *ret borrows @key; bucket_release() follows in either case. */
enum s3_code bucket_open(struct exchange *x, const char *name, const char *key, struct s3_bucket *ret);

/* The same for the request's own bucket. A key that is limited to directories may also probe the bucket, and list those. */
enum s3_code bucket_open_requested(struct exchange *x);

/* The same for one dataset of a shared bucket. */
enum s3_code bucket_open_route(struct exchange *x, const struct route *route, struct s3_bucket *ret);

/* The routes of the shared bucket @name that the access key may use; routes_done() follows in either case. */
enum s3_code bucket_routes(struct exchange *x, const char *name, struct routes *ret);

/* Refuses unless the access key may write @key of @b, or with NULL some key. */
enum s3_code bucket_authorize_write(struct exchange *x, const struct s3_bucket *b, const char *key);

/* Gives back what @b holds. */
void bucket_release(struct gateway *g, struct s3_bucket *b);

/* Answers ListBuckets. */
enum MHD_Result buckets_list(struct exchange *x);

/* Ends the threads and closes the versions that were not used for a while. */
void buckets_expire(struct gateway *g);

/* object.c: answers GetObject and HeadObject. If the connection was suspended, download_continue() is called after it resumes. */
enum MHD_Result download_start(struct exchange *x);
enum MHD_Result download_continue(struct exchange *x);
void download_release(struct exchange *x);

/* The connection has ended early: lowers exchange.object_bytes to what the client got. */
void download_cut_short(struct exchange *x);

/* login.c: answers POST /. login_continue() gets the rest of the library's calls, with the body if there is one. */
enum MHD_Result login_start(struct exchange *x);
enum MHD_Result login_continue(struct exchange *x, const char *body, size_t len);
void login_release(struct exchange *x);

/* Reads the signing key. After an error no temporary key is valid. 0 or -errno with a message. */
MUST_CHECK int login_reload(struct gateway *g, struct err *err);

/* accounts.c: reads the operator's file if it changed. After an error the previous one stays. 0 or -errno with a message. */
MUST_CHECK int accounts_reload(struct gateway *g, struct err *err);

/* Sets exchange.session and exchange.key if @token is that of a service account whose namespace has a key. Returns 0; -ENOENT
 * without the operator's file; -EACCES for another namespace; -EINVAL or -ENOMEM. The caller checks the keys. */
MUST_CHECK int accounts_open_session(struct exchange *x, const char *token);

/* Whether the rights of the request's key are those to an earlier namespace with the name of that of @d. */
bool accounts_are_outdated(struct exchange *x, struct node_dataset *d);

/* identity.c: the key of the key file that stands for a namespace, borrowed until identity_release(); or NULL. */
const struct access_key *identity_key_of_namespace(struct exchange *x, const char *namespace_);

/* Frees and zeroes exchange.session. */
void identity_end_session(struct exchange *x);

/* certificate.c: reads the certificate if it changed. After an error the previous one stays. 0 or -errno with a message. */
MUST_CHECK int certificate_reload(struct gateway *g, struct err *err);
gnutls_certificate_retrieve_function2 certificate_select;

/* audit.c: notes the client's address, since a job can outlive the connection. */
void audit_connect(struct exchange *x);

/* Starts the span of a request whose headers were read. */
void audit_begin(struct exchange *x);

/* Notes what the audit log says of a parsed request, since a job can outlive its headers. */
void audit_describe(struct exchange *x);
/* Sets x->workload, once the bucket is open. */
void statistics_identify(struct exchange *x);

/* Names the current workload after the access key of @x, if that is due. */
void statistics_name_workload(const struct exchange *x);

/* Begins x->profile if the dataset of the open bucket is being profiled. */
void audit_profile(struct exchange *x);

/* Logs one key of DeleteObjects. */
void audit_deletion(const struct exchange *x, const char *key, enum s3_code code);

/* Ends that span, and counts and logs a request; @complete if the whole response was sent. */
void audit_record(const struct exchange *x, bool complete);

/* statistics.c: counts a request that was answered. */
void statistics_add(const struct exchange *x);

/* anonymous.c: sets exchange.origin. */
void cors_note_origin(struct exchange *x);
void cors_add_headers(const struct exchange *x, struct MHD_Response *response);

/* Whether the request is a health check or a CORS preflight, which need no key; and the answer to it. */
bool anonymous_is_wanted(const struct exchange *x);
enum MHD_Result anonymous_respond(struct exchange *x);

#endif
