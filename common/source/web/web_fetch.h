/*
 * web_fetch - one request that is tried until it succeeds, is refused for good, or its time is up.
 *
 * It stands between a transfer (common/http: one try) and the operations of sources (web.h). Life: IDLE -> TRYING (its
 * transfer waits for a connection or runs) <-> WAITING (a try failed, the timer leads to the next) -> IDLE: done(). Before
 * each TRYING it is QUEUED while the source may not send (limit.h). One timer serves the waits and the limit of patience,
 * another the bandwidth. All of it runs on the loop's thread.
 */
#ifndef COMMON_SOURCE_WEB_WEB_FETCH_H
#define COMMON_SOURCE_WEB_WEB_FETCH_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/http/http.h"
#include "common/source/contact.h"
#include "common/source/credential.h"
#include "common/source/kind.h"
#include "common/source/limit.h"
#include "common/source/web/response.h"
#include "common/source/web/retry.h"
#include "common/source/write/upload_window.h"

#define WEB_HEADERS_MAX 128 /* a write repeats all metadata of an object */

struct web_fetch;

/* What all sources over HTTP have. */
struct web_source {
	struct source base;
	struct http_pool *pool;
	struct credential *credential; /* guarded by base.lock */
	char *proxy;                   /* NULL: as the environment says */
	uint64_t seed;                 /* for jitter; the loop's thread */
	const struct web_kind *kind;   /* see web.h */
	char *origin;                /* "https://host:port", for messages; several are separated by spaces */
	struct refresher *refresher; /* NULL: requests use the credential as it is */
	struct http_guard guard;
	void (*failed)(struct web_fetch *f); /* a try failed and will be repeated; may be NULL */
	struct upload_window parts; /* of the primary; guarded by base.lock; zero until its first use */
	atomic_uint batch_calls;    /* of the primary: running calls of all batches */
	unsigned long_reads;        /* so far; wraps */
	struct source_refusal
		refusal; /* the last one of any shard, kept in the primary; guarded by base.lock */
};

/* @s as what all sources over HTTP are; NULL: it is none. */
struct web_source *web_source_cast(struct source *s);

/* A reference to the credential that a request gets now. */
struct credential *web_credential_now(struct web_source *s);

enum web_verdict { WEB_FAIL, WEB_RETRY, WEB_AGAIN /* at once: elsewhere, or with another credential */ };

struct web_fetch;
struct web_fetch_ops {
	/* Before each try: web_fetch_url() and web_fetch_header(). 0 or a negative code that ends the fetch. */
	int (*request)(struct web_fetch *f);
	/* As in struct http_transfer_ops; only for PUT and POST. */
	size_t (*send)(struct web_fetch *f, uint8_t *buffer, size_t len);
	/* One response header, as in struct http_transfer_ops. May be NULL. */
	void (*header)(struct web_fetch *f, const char *name, size_t name_len, const char *value,
		       size_t value_len);
	/* The head of a success. -EAGAIN repeats the request at once; another code ends the fetch; words in f->err. */
	int (*head)(struct web_fetch *f);
	/* Body bytes of a success, as in struct http_transfer_ops. */
	enum http_taken (*body)(struct web_fetch *f, const uint8_t *p, size_t len, size_t *ret_used);
	/* Another status: its code, with words in f->err; f->error_body holds what came with it. */
	int (*refused)(struct web_fetch *f, enum web_verdict *ret);
	/* Last; 0: the body of a success came whole, or f->enough was set. May start or free @f. */
	void (*done)(struct web_fetch *f, int status);
};

struct web_fetch {
	const struct web_fetch_ops *ops;
	struct web_source *source;
	void *owner;         /* whose fetch it is */
	void *data;          /* its owner's */
	const char *subject; /* what errors name; borrowed until done() */
	bool head_only;      /* HEAD */
	bool head_as_get;    /* set by request(): this try of a HEAD is a GET, so that an error has a body */
	bool is_listing;
	const char *key;       /* of its operation, for the observer; may be NULL */
	bool outlasts_refusal; /* set by refused(): it is repeated even if no new credentials are found */
	bool enough;           /* set by body() with HTTP_ABORTED: the rest is not wanted, that is no error */
	bool was_paused; /* set when the body waits for the sink or for bandwidth; the owner resets it */
	int64_t sent_ns, wall_ns;
	struct response head;
	uint8_t *error_body; /* RESPONSE_ERROR_MAX bytes, once there was an error */
	size_t error_len;
	struct err err;                /* words of the last failure */
	struct credential *credential; /* of this try */
	char *redirect;   /* in request(): the URL that this try must go to; NULL: the usual one */
	bool accept_gzip; /* asks for the stored bytes of an object that the store would decompress */
	/* A fetch of several requests: refused() sets next_step and returns WEB_AGAIN. After a failure it restarts at step 0. */
	int step, next_step;
	bool probing; /* set by request(): even a successful response goes to refused(), with its body */
	const char *remedy;     /* of the last refusal; static, or NULL */
	char store_code[64];    /* of the last refusal */
	bool patient;           /* its deadline moves while it waits for the end of a rate limit */
	int64_t retry_until_ns; /* as in struct source_read_request */
	enum source_move moves; /* the same */
	/* Only for a web_call. Its deadline starts at the first failure, and does not end a try that makes progress. */
	const char *method;
	uint64_t upload_bytes;
	char body_sha256[65]; /* in hex, where a signature must cover the body; else "" */
	int64_t retry_ns;
	int64_t first_stall_ns, stall_ns; /* how long the first try, and a later one, may be silent */
	struct retry retry;
	struct http_transfer transfer;
	/* Private from here. */
	enum { WEB_IDLE, WEB_QUEUED, WEB_TRYING, WEB_WAITING, WEB_MOVING } state;
	int64_t go_ns; /* QUEUED: when it may be sent; INT64_MAX: when somebody unparks it */
	struct http_timer timer, pace;
	struct {
		bool was_delayed, competes; /* this try: by the limit on requests; for the link */
		size_t credit;              /* bytes of the request's body that it may send from send_ns on */
		uint64_t sent;
		int64_t send_ns;
	} limits;             /* of web_limits.c */
	struct list node;     /* of who parked it */
	bool is_open;         /* counted in source_limits.open_requests */
	bool bytes_came;      /* in this try */
	unsigned limit_waits; /* how often it has waited for the end of a rate limit */
	unsigned redirects;   /* followed in a row */
	char *url, *headers[WEB_HEADERS_MAX];
	size_t header_count;
};

/* Makes @f, idle. @ops must outlive it. */
void web_fetch_init(struct web_fetch *f, struct web_source *s, const struct web_fetch_ops *ops, void *owner);

/* The HTTP method of the current try. */
const char *web_fetch_method(const struct web_fetch *f);

/* Whether it was started and has not ended. */
bool web_fetch_runs(const struct web_fetch *f);

/* Whether its request is with the store now. */
bool web_fetch_sent(const struct web_fetch *f);

/* Starts an idle fetch, with all the time until @deadline_ns (absolute; 0: as retry.h says). Never calls back inside. */
void web_fetch_start(struct web_fetch *f, int64_t deadline_ns);

/* From done(): what came was not all; tries again within the time of the start. Words must be in f->err. */
void web_fetch_again(struct web_fetch *f);

/* Its source got a successor: it ends soon if it has failed, and may move. */
void web_fetch_reconsider(struct web_fetch *f);

/* Back to idle without done(); frees what a try needed. */
void web_fetch_stop(struct web_fetch *f);

/* Ends with done(). Not from request(), head(), body() or refused(). */
void web_fetch_end(struct web_fetch *f, int status);

/* A fetch that was parked by the refresher: goes on, or with @status < 0 ends with the words of @err. Its node is in no
 * list any more. */
void web_fetch_unpark(struct web_fetch *f, int status, const struct err *err);

/* Bytes were used, or room came after a pause: the patience starts anew. */
void web_fetch_progress(struct web_fetch *f);
void web_fetch_resume(struct web_fetch *f);

/* From request(): takes over @url, a header line. NULL: out of memory. 0 or -ENOMEM. */
MUST_CHECK int web_fetch_url(struct web_fetch *f, char *url);
MUST_CHECK int web_fetch_header(struct web_fetch *f, char *line);

/* Adds the header for the username and password of f->credential. 0 or -ENOMEM. */
MUST_CHECK int web_fetch_basic_auth(struct web_fetch *f);

/* The rest of the header line of this try that starts with @name, borrowed; NULL if there is none. */
const char *web_fetch_find_header(const struct web_fetch *f, const char *name);

/* Whether the status is a redirect. */
bool web_fetch_redirected(const struct web_fetch *f);

/* From refused(), whose result it returns: sets f->redirect for the next try. Follows at most five redirects in a row, and
 * none from https to http. The kind must send credentials only to the origin they belong to. */
int web_fetch_follow(struct web_fetch *f, enum web_verdict *ret);

/* Keeps the start of a body for words. */
void web_fetch_keep(struct web_fetch *f, const uint8_t *p, size_t len);

/* The answer to @f was a refusal, with the store's own @code or "": kept for source_refusal_take(). */
void web_fetch_note_refusal(struct web_fetch *f, const char *code);

/* Whether the status is a success. */
bool web_fetch_succeeded(const struct web_fetch *f);

#endif
