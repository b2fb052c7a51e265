/*
 * source - one store that holds objects: list it, stat an object, read a range of an object under a validator.
 *
 * All kinds of sources stand behind these calls. A struct source_loop is the threads that run their transfers
 * (event loops, and a work queue for file systems); a process makes one for reads and one for syncs, so that
 * a long listing never delays a read.
 *
 * The promise: a read delivers bytes of exactly the object version that its validator names, or fails. The
 * validator is checked on the headers of every response, not by If-Match alone (some servers ignore it).
 *
 * Errors given to callbacks:
 *   -EACCES          401, 403 and the like, or a file this uid may not read
 *   -ESTALE          the object is gone (404) or has another validator (412, other etag, changed file)
 *   -ENOENT          stat: there is no such object; list: no such bucket, or no such folder of a file source
 *   -ERR_UNREACHABLE connection, DNS, TLS, 5xx or throttling up to the deadline; at once where trying again cannot help
 *                    (a certificate nobody trusts, a redirect to another region)
 *   -ETIMEDOUT       the deadline passed while bytes were still coming
 *   -ECANCELED       source_op_cancel()
 *   -ERR_CORRUPT     a response that breaks the protocol (wrong length, bad XML, a listing without end)
 *   -ENOMEM
 * The words hold HTTP status, the store's code and message, request id and key, and never a secret.
 *
 * Retries (full jitter, Retry-After honoured, within a budget) happen inside, until the deadline; a read goes on after the
 * bytes that were delivered already, under the same validator. A store that says "slow down" (429, 503) gets half as many
 * requests at once, then slowly more; a request that is slow to answer may get a second one beside it (limit.h).
 *
 * Callbacks run on the loop's threads and must not block for long; they may
 * call any function here but source_free and source_loop_free.
 */
#ifndef COMMON_SOURCE_SOURCE_H
#define COMMON_SOURCE_SOURCE_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/source/posix_metadata.h"
#include "common/validator.h"
#include "common/base/etag.h"

#define SOURCE_KEY_MAX 4096 /* bytes of a key, without a NUL */

struct source;
struct source_loop;
struct source_op; /* a list, stat or read that runs; ends by itself after its done callback returned */

enum source_kind {
	SOURCE_S3 = 1,
	SOURCE_HTTP = 2,
	SOURCE_FILE = 3,
	SOURCE_GCS = 4,
	SOURCE_AZURE = 5,
	SOURCE_HDFS = 6,
	SOURCE_HF = 7,
	SOURCE_PVC = 8, /* only in a spec: it is read as SOURCE_FILE */
	SOURCE_OCI = 9
};

/* The settings of every kind but S3, HTTP and file. The order is part of trust domains: append only. */
enum source_setting {
	SOURCE_ENDPOINT,  /* base URL without a final slash; several are separated by spaces */
	SOURCE_ACCOUNT,   /* storage account, or user */
	SOURCE_CONTAINER, /* bucket, container, repository or reference */
	SOURCE_PREFIX,    /* empty, or ends in a slash */
	SOURCE_REVISION,
	SOURCE_REPO_TYPE,
	SOURCE_NAMESPACE, /* "Flat" or "Hierarchical"; no part of the trust domain */
	SOURCE_PATTERNS,  /* of repositories, separated by spaces; no part of the trust domain */
	SOURCE_SETTINGS
};

/* The keys of a Secret that only one of those kinds reads. A keytab is kept in base64. */
#define SOURCE_STORE_KEYS(X)                                   \
	X(GOOGLE_KEY, "key.json")                              \
	X(GOOGLE_TOKEN, "GOOGLE_OAUTH_ACCESS_TOKEN")           \
	X(AZURE_KEY, "AZURE_STORAGE_KEY")                      \
	X(AZURE_SAS, "AZURE_STORAGE_SAS_TOKEN")                \
	X(AZURE_CONNECTION, "AZURE_STORAGE_CONNECTION_STRING") \
	X(AZURE_TENANT, "AZURE_TENANT_ID")                     \
	X(AZURE_CLIENT, "AZURE_CLIENT_ID")                     \
	X(AZURE_SECRET, "AZURE_CLIENT_SECRET")                 \
	X(AZURE_TOKEN, "AZURE_ACCESS_TOKEN")                   \
	X(PRINCIPAL, "principal")                              \
	X(KEYTAB, "keytab")                                    \
	X(HF_TOKEN, "HF_TOKEN")                                \
	X(DOCKER_CONFIG, ".dockerconfigjson")

enum source_store_key {
#define X(id, name) STORE_KEY_##id,
	SOURCE_STORE_KEYS(X)
#undef X
		STORE_KEY_COUNT
};

enum source_addressing {
	SOURCE_ADDRESSING_AUTO = 0,
	SOURCE_ADDRESSING_PATH = 1,
	SOURCE_ADDRESSING_VIRTUAL = 2
};

/* Strings are borrowed until source_new() or source_set_credential() returns. NULL or "" means not given. */
enum source_index {
	SOURCE_INDEX_AUTO = 0, /* NGINX where the URL ends in "/", else SINGLE */
	SOURCE_INDEX_NGINX =
		1, /* pages that list folders: nginx's autoindex, HTML or JSON, and those like it */
	SOURCE_INDEX_LIST = 2,   /* the URL is a list file (docs/formats/list.md) */
	SOURCE_INDEX_SINGLE = 3, /* the URL is the one file */
};

/* What a file source makes of symbolic links. */
enum source_symlinks {
	SOURCE_SYMLINKS_KEEP = 0,   /* shows them as links, wherever they point */
	SOURCE_SYMLINKS_FOLLOW = 1, /* shows what they lead to inside the root; others are left out */
	SOURCE_SYMLINKS_SKIP = 2,   /* leaves them out */
};

struct source_credential {
	const char *access_key, *secret_key, *session_token; /* S3; all NULL: anonymous */
	const char *username, *password, *token;             /* HTTP basic, bearer */
	const char *ca_pem;                                  /* extra trusted certificates */
	const char *store[STORE_KEY_COUNT];
};

/* Stores bill requests by these kinds. */
enum source_request_kind {
	SOURCE_REQUEST_GET,
	SOURCE_REQUEST_HEAD,
	SOURCE_REQUEST_LIST,
	SOURCE_REQUEST_WRITE, /* PUT, POST and PATCH */
	SOURCE_REQUEST_DELETE,
	SOURCE_REQUEST_KINDS
};

/* A program that is blocked in a call to a mount. Blocking calls poll it on their own thread, and end once it has given up. */
struct source_caller {
	bool (*has_given_up)(void *ctx);
	void *ctx;
	int64_t until_ns; /* CLOCK_MONOTONIC; it waits so long for a store that is down or for new credentials. 0: it does not */
};

/* Lets the owner of a source follow its health. Callbacks come from any thread and must not call the source; each may be NULL. */
struct source_observer {
	void (*read_ended)(void *ctx, uint32_t tag, const char *key, int status, const struct err *err);
	void (*retrying)(void *ctx, uint32_t tag,
			 const struct err *err); /* a request failed and will be repeated */
	void (*recovered)(void *ctx);            /* the store has answered such a repeated request */
	void (*requested)(void *ctx, uint32_t tag, enum source_request_kind kind,
			  const char *key); /* each HTTP request */
	void *ctx;                          /* must outlive the source */
	uint32_t tag;
};

struct source_config {
	enum source_kind kind;
	const char *label; /* names the source in errors: "imagenet source 0 (s3://corp-data/imagenet/)" */
	struct {
		const char *bucket, *prefix, *region, *endpoint; /* endpoint NULL: Amazon's of that region */
		/* A prefix names a folder: without "/" at its end it gets one. region NULL: us-east-1. */
		enum source_addressing addressing; /* AUTO: path style where an endpoint is given */
		bool find_keys; /* the credential has none: they are looked for where this machine keeps them */
		const char *profile; /* with find_keys: of the shared files; NULL: the whole chain */
		const char *role_arn, *external_id; /* a role to assume with those keys; NULL: none */
		const char *proxy;                  /* URL of an HTTP proxy; NULL: as the environment says */
		bool requester_pays;
		bool skip_archived; /* listings leave out archived objects */
	} s3;
	struct {
		const char *url; /* http:// or https:// */
		enum source_index index;
	} http;
	struct {
		int root_fd; /* a directory; duplicated. Opens resolve beneath it, never through it */
		enum source_symlinks symlinks;
		bool writable; /* the administrator allows writes below it */
		/* Instead of root_fd, to open files as setting[SOURCE_ACCOUNT]; see file/opener.h. May be NULL. */
		int (*connect)(void *ctx, const char *volume, const char *identity);
		void *connect_ctx;
		char volume[128];
	} file;
	const char *setting[SOURCE_SETTINGS];
	bool node_identity; /* with those settings: use the credentials that this machine has */
	bool write_scope;   /* access tokens are requested for writing too */
	bool is_queue;      /* see events/queue.h */
	struct source_credential credential;
	struct source_observer observer;
	uint32_t connections_max; /* 0: 32 per thread of the loop, at least 128; opened on demand */
	uint64_t requests_per_second, bandwidth; /* of requests sent, of body bytes; 0: no limit */
	uint64_t write_bandwidth;                /* the same for the bodies of requests */
	uint32_t party;             /* as which it competes for the node's link (links.h); 0: it does not */
	int64_t connect_timeout_ns; /* 0: 5 s */
	bool without_hedging;       /* a slow request gets no second one beside it */
};

/* Counters of a source since it was made; monotonic. */
struct source_stats {
	uint64_t by_kind[SOURCE_REQUEST_KINDS]; /* HTTP requests sent */
	uint64_t requests, retries, errors;     /* requests sent; repeated; operations that failed */
	uint64_t hedges;                        /* second requests beside a slow first one */
	uint64_t bytes;                         /* body bytes delivered */
	uint64_t denied;                        /* operations that ended in -EACCES */
	uint64_t
		left_out; /* by the last listing of a file source: sockets, pipes, devices, links as the source says */
	uint64_t too_long; /* the same: names whose path is longer than a key may be */
	uint64_t first_byte_ns_sum, first_byte_count;
};

/* Starts the threads of a loop. @name appears in thread names (at most 8 bytes). 0, -ENOMEM, -EAGAIN. */
MUST_CHECK int source_loop_new(const char *name, struct source_loop **ret);

/* The same with 1 to 32 receiving threads, over which the reads of each source are spread. */
MUST_CHECK int source_loop_new_threads(const char *name, uint32_t threads, struct source_loop **ret);

/* Receiving threads for this machine: one per core up to four, then one per two cores. */
uint32_t source_loop_default_threads(void);

/* Cancels what runs (done callbacks come with -ECANCELED), joins the threads. NULL is fine; returns NULL.
 * All sources of the loop must have been freed. */
struct source_loop *source_loop_free(struct source_loop *loop);
DEFINE_CLEANUP(struct source_loop *, source_loop_free)

/* Makes a source; no byte is sent. 0, -EINVAL with words, -ENOMEM, -ERR_UNSUPPORTED for a kind not built in. */
MUST_CHECK int source_new(struct source_loop *loop, const struct source_config *config, struct source **ret,
			  struct err *err);

/* Cancels the operations of @s, waits for their callbacks, frees it. NULL is fine; returns NULL. Not from a callback. */
struct source *source_free(struct source *s);
DEFINE_CLEANUP(struct source *, source_free)

/* Later requests are signed with @c; the strings are copied. 0, -ENOMEM, or -EINVAL (half a pair of keys, a line break
 * inside one; blanks at the ends of keys are cut off): the former credential stays. Without a
 * ca_pem the former certificates stay. */
MUST_CHECK int source_set_credential(struct source *s, const struct source_credential *c);

/* Counters since the source was made. Any thread. */
void source_stats_get(struct source *s, struct source_stats *ret);

/* Why entries were skipped or need the user's attention. notice.c has the messages. */
enum source_notice_kind {
	SOURCE_NOTICE_SPECIAL,
	SOURCE_NOTICE_TOO_LONG,
	SOURCE_NOTICE_BAD_NAME,
	SOURCE_NOTICE_FOREIGN_LINK,
	SOURCE_NOTICE_BROKEN_LINK,
	SOURCE_NOTICE_NOT_AN_INDEX,
	SOURCE_NOTICE_HTML,
	SOURCE_NOTICE_ARCHIVED,
	SOURCE_NOTICE_ARCHIVED_SKIPPED,
	SOURCE_NOTICE_ARCHIVED_READ,
	SOURCE_NOTICE_VANISHED,
	SOURCE_NOTICE_UNCHECKED_LINKS,
	SOURCE_NOTICE_LINK_CHECKS,
	SOURCE_NOTICE_KINDS
};

struct source_notice {
	uint64_t count;
	char example[120]; /* the first name, as printable ASCII; may be empty */
};

/* Of the last listing of the whole source; a later listing of a part can only raise the count. Any thread. */
struct source_notice source_notice_get(struct source *s, enum source_notice_kind kind);

/* The same as a warning about source number @index, owned by the caller. NULL: nothing to report, or out of memory. */
MUST_CHECK char *source_notice_text(struct source *s, enum source_notice_kind kind, size_t index);

enum source_type { SOURCE_TYPE_FILE = 1, SOURCE_TYPE_DIR = 2, SOURCE_TYPE_SYMLINK = 3 };

/* One object of a listing or stat. Pointers are borrowed until the callback returns. */
struct source_entry {
	enum source_type
		type; /* DIR: a file source's folder, or a store's marker key "a/b/" (key without the slash). A
			 * marker with bytes in it is a FILE with it */
	const char *key; /* below the source's prefix or root, any bytes but NUL; not ended by NUL */
	size_t key_len;
	const char *path; /* where it is shown, if that is not the key; else NULL */
	size_t path_len;
	const char *target; /* SYMLINK: where it points; else NULL */
	size_t target_len;
	uint64_t size;
	int64_t mtime_ns;            /* since 1970 */
	uint32_t mode;               /* permission bits of a file source; 0 where the store has none */
	bool archived;               /* its storage class needs a restore before a read */
	bool has_link_mode;          /* its metadata, which S3 does not list, calls it a symbolic link */
	struct posix_metadata posix; /* from Cloud Storage and Azure, and from MinIO with wants_metadata */
	struct validator validator;
	struct etag etag; /* may be known if the validator is a version id */
};

struct source_list_request {
	const char *prefix; /* below the source's own; "" for all. Must end in "/" unless empty */
	int64_t deadline_ns; /* CLOCK_MONOTONIC a page may take at most from its first try, as a duration; 0: 30 s */
	/* Hints for flat stores: group what lies deeper into directories, and pin by ETag; send pages of one entry. */
	bool shallow, first_only;
	/* For S3 and Cloud Storage: a hint that only greater keys are wanted, or NULL. With it, the prefix may end anywhere. */
	const char *start_after;
	/* For the same stores and the Hub: asked after each page but the last; true ends the listing with success. With it,
	 * entries are pinned by ETag. May be NULL. */
	bool (*has_enough)(void *ctx);
	bool pins_versions; /* with has_enough(): pins as a listing without it does */
	bool continues; /* it is one of many: it adds to the notices of the last listing, and relies on what that found out */
	bool patient; /* no program waits for it, so it may wait for the end of a rate limit beyond the deadline */
	bool wants_metadata;     /* source_entry.posix, also where that makes the response larger */
	bool temporaries;        /* also lists the temporary files of uploads */
	bool awaits_credentials; /* an expired token is retried like an outage */
	/* Whether a file is wanted at all: a store that must ask for each one's size asks for no other. NULL: all are. */
	bool (*wanted)(void *ctx, const char *path, size_t len);
	/* Whether a directory need not be read, for stores that list one directory at a time. NULL: all are read. */
	bool (*skips)(void *ctx, const char *path, size_t len);
	/* Whether the last version had that file, or files below that directory. NULL: it had none. */
	bool (*had_files)(void *ctx, const char *path, size_t len);
	/* Some entries, in no order, one call at a time: parts of the store may be listed side by side. Where keys come and go
	 * meanwhile an entry may be given twice, the later one counts. A non-zero return ends the listing with that code. */
	int (*entries)(void *ctx, const struct source_entry *entries, size_t count);
	void (*done)(void *ctx, int status,
		     const struct err *err); /* exactly once, last; 0 or an error above */
	void *ctx;
};

/* Lists everything below a prefix. The request is copied, its strings too. 0 with *ret (never NULL), or -ENOMEM. This
 * and the next two set *ret before the first callback can come; once done() was called *ret is gone. */
MUST_CHECK int source_list(struct source *s, const struct source_list_request *request,
			   struct source_op **ret);

struct source_stat_request {
	const char *key;         /* NUL-ended */
	int64_t deadline_ns;     /* absolute, CLOCK_MONOTONIC; 0: 30 s from now */
	bool awaits_credentials; /* as in struct source_list_request */
	/* @entry is NULL unless status is 0. Exactly once. */
	void (*done)(void *ctx, int status, const struct source_entry *entry, const struct err *err);
	void *ctx;
};
/* Asks for one object. 0: done() follows, @ret is as of source_list(); -errno: done() is not called. */
MUST_CHECK int source_stat(struct source *s, const struct source_stat_request *request,
			   struct source_op **ret);

/* Where the bytes of a read go: into memory that the caller lends, one stretch at a time, in order. */
struct source_sink {
	/* Room for the next bytes, at least 1; NULL: none now, the transfer pauses until source_op_resume(). */
	uint8_t *(*space)(void *ctx, size_t *ret_len);
	/* @len bytes (at most what space() offered) were put at the start of the last space. */
	void (*filled)(void *ctx, size_t len);
	/* Exactly once, last. 0: all of the range was delivered. */
	void (*done)(void *ctx, int status, const struct err *err);
};

/* When a request that fails gives up at once, because its source has a successor (successor.h). */
enum source_move { SOURCE_STAYS, SOURCE_MOVES_WITHIN_DOMAIN, SOURCE_MOVES };

struct source_read_request {
	const char *key;            /* NUL-ended, below the source's prefix or root */
	uint64_t offset, length;    /* length at least 1, the range inside object_size */
	uint64_t object_size;       /* as listed; another total in the response is -ESTALE */
	struct validator validator; /* as listed; kind NONE checks the size alone */
	int64_t deadline_ns; /* absolute, CLOCK_MONOTONIC; 0: 30 s without a byte of progress, again and again */
	int64_t retry_until_ns; /* without a deadline: an outage or an expired token does not end it before this time */
	const struct source_sink *sink; /* must outlive the operation */
	void *ctx;
	enum source_move moves;
	bool behind; /* nobody waits for it: others go first, until source_op_hurry() */
};
/* Reads a range into the sink. 0: the sink's done() follows; -errno: no callback comes. */
MUST_CHECK int source_read(struct source *s, const struct source_read_request *request,
			   struct source_op **ret);

/* Tells the observer how a read of @key ended. Sources call it themselves; a caller that stops waiting reports -ETIMEDOUT. */
void source_report_read(struct source *s, const char *key, int status, const struct err *err);

#define SOURCE_REQUEST_MIN (UINT64_C(1) << 20)
#define SOURCE_REQUEST_MAX (UINT64_C(16) << 20)

/* How a read that delivered all of its @bytes went: times from its call to the first byte, and to the last. Any thread. */
void source_took(struct source *s, uint64_t bytes, int64_t first_ns, int64_t whole_ns);

/* How many bytes one read should ask for where more are wanted, as far as the reads so far tell: a power of two between
 * SOURCE_REQUEST_MIN and SOURCE_REQUEST_MAX. Any thread. */
MUST_CHECK uint64_t source_request_bytes(const struct source *s);

/* The same without the growth while requests queue: what arrives in the time of a first byte. */
MUST_CHECK uint64_t source_round_trip_bytes(const struct source *s);

/* How many reads of one object should fit into the memory that reads ahead, 2 to 16 (more with many threads),
 * as far as the reads so far tell: where they
 * wait long for their first byte, one for each connection. Any thread. */
MUST_CHECK uint32_t source_reads_beside(const struct source *s);

/* From any thread, while done() has not been called. done() comes soon, with -ECANCELED unless it had ended. */
void source_op_cancel(struct source_op *op);

/* From any thread, after space() answered NULL, while done() has not been called: asks space() again. */
void source_op_resume(struct source_op *op);

/* From any thread, while done() has not been called: somebody waits for it now. */
void source_op_hurry(struct source_op *op);

#endif
