/*
 * http - one thread with one libcurl multi handle: tasks, timers and transfers run on it.
 *
 * Other threads only post tasks; everything else here is called on the loop's thread, and all callbacks come on it. That
 * is why nothing in a transfer needs a lock. libcurl stays behind this header.
 *
 * A pool is the connection budget of one store: it has connections of its own, at most its limit of transfers run, each on
 * one of them, the others wait in order; behind all others those that say so, which also leave connections free. The
 * request of a waiting transfer is asked for when its turn comes, so that a signature is never older than the wait.
 *
 * After a server error or a timeout, the connection is closed, its address is avoided (addresses.h), and the transfer's next start
 * opens a new connection.
 */
#ifndef COMMON_HTTP_HTTP_H
#define COMMON_HTTP_HTTP_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/list.h"
#include "common/http/guard.h"

struct http_loop;
struct http_pool;
struct http_transfer;

/* Starts the thread; @name (at most 15 bytes) is the thread's. 0, -ENOMEM, -EAGAIN. */
MUST_CHECK int http_loop_new(const char *name, struct http_loop **ret);

/* Runs the tasks that are posted, then ends the thread. Its pools must have been freed, its timers be off. NULL is fine;
 * returns NULL. */
struct http_loop *http_loop_free(struct http_loop *loop);
DEFINE_CLEANUP(struct http_loop *, http_loop_free)

/* CLOCK_MONOTONIC as read at the last step of the loop. Loop thread only. */
int64_t http_now_ns(const struct http_loop *loop);

/* ---- tasks ---- */

struct http_task {
	struct list node; /* guarded by the loop's lock */
	void (*run)(struct http_task *task);
};

/* Makes @task ready to be posted; the caller keeps its memory until run() was called. */
void http_task_init(struct http_task *task, void (*run)(struct http_task *task));

/* Runs @task soon on the loop's thread; a task that is waiting already runs once. Any thread. */
void http_post(struct http_loop *loop, struct http_task *task);

/* Takes back a posted task. Any thread; on the loop's thread it surely does not run afterwards. */
void http_unpost(struct http_loop *loop, struct http_task *task);

/* ---- timers ---- */

#define HTTP_NEVER INT64_MAX

struct http_timer {
	struct list node;
	int64_t at_ns; /* CLOCK_MONOTONIC */
	void (*fire)(struct http_timer *timer);
};

/* Makes @timer, not set. The caller keeps its memory as long as it is set. */
void http_timer_init(struct http_timer *timer, void (*fire)(struct http_timer *timer));

/* (Re)sets @timer to fire once, not before @at_ns; HTTP_NEVER turns it off. */
void http_timer_set(struct http_loop *loop, struct http_timer *timer, int64_t at_ns);

/* ---- transfers ---- */

#define HTTP_CONNECTIONS_MAX 1024

struct http_pool_config {
	uint32_t connections_max;   /* 1 to HTTP_CONNECTIONS_MAX */
	int64_t connect_timeout_ns; /* a transfer that gets no byte for twice this time fails */
};

/* 0, -EINVAL, -ENOMEM. Any thread. */
MUST_CHECK int http_pool_new(struct http_loop *loop, const struct http_pool_config *config,
			     struct http_pool **ret);

/* No transfer may wait or run. Any thread; its connections are closed soon, on the loop's. NULL is fine; returns NULL. */
struct http_pool *http_pool_free(struct http_pool *pool);

/* A pool that is unused for @idle_ns (default 20 s) closes its connections. Call before the first transfer. */
void http_pool_idle_timeout(struct http_pool *pool, int64_t idle_ns);

/* So many reads, or writes, at once from now on: at least 1, at most connections_max. Loop thread. */
void http_pool_limit(struct http_pool *pool, bool of_writes, uint32_t at_once);

/* What is sent. Strings are borrowed until the transfer has ended. */
struct http_request {
	bool head;          /* HEAD instead of GET */
	bool closes;        /* its connection is not used again */
	const char *post;   /* POST of this text instead of GET. NULL: none */
	const char *method; /* in the place of those words; the same. NULL: none */
	int64_t silence_ns; /* that an answer may keep, where that is more than the pool allows */
	/* Not 0: silence for so long ends the transfer if the host has another address, unless a write may have been sent. */
	int64_t failover_ns;
	bool upload; /* has a body of upload_bytes, which send() supplies */
	uint64_t upload_bytes;
	const char *url;
	const char *const *headers; /* "Name: value" */
	size_t header_count;
	const char *proxy;              /* URL; "": none; NULL: as the environment says */
	const char *ca_pem;             /* certificates trusted besides the system's; NULL: none */
	bool ca_alone;                  /* and the system's are not */
	const struct http_guard *guard; /* NULL: any address */
	size_t piece_bytes;             /* size of the receive buffer; 0: one that suits objects */
};

enum http_taken { HTTP_TAKEN, HTTP_PAUSED, HTTP_ABORTED };

struct http_transfer_ops {
	/* It is this transfer's turn: fill in the request. 0, or a negative code that ends the transfer. */
	int (*request)(struct http_transfer *t, struct http_request *ret);
	/* Copies up to @len bytes of the request body and returns how many. 0 pauses until http_transfer_resume(). */
	size_t (*send)(struct http_transfer *t, uint8_t *buffer, size_t len);
	/* One header of the final response, the value without blanks around it. Neither is ended by NUL. */
	void (*header)(struct http_transfer *t, const char *name, size_t name_len, const char *value,
		       size_t value_len);
	/* All headers came; t->status is set. Non-zero ends the transfer with that code. */
	int (*head)(struct http_transfer *t);
	/* Body bytes. TAKEN: all were used. PAUSED: the first *ret_used were, the others come again after
	 * http_transfer_resume(). ABORTED: t->abort_code was set, the transfer ends with it. */
	enum http_taken (*body)(struct http_transfer *t, const uint8_t *p, size_t len, size_t *ret_used);
	/* The transfer ended: 0, a code from above, -ENOMEM, or -ERR_UNREACHABLE with @words (connection, DNS, TLS, a body
	 * cut short, no byte for too long). The transfer may be started again from here. */
	void (*done)(struct http_transfer *t, int status, const char *words);
};

#define HTTP_PEER_BYTES 64

enum http_state { HTTP_IDLE, HTTP_WAITING, HTTP_RUNNING };

/* What a transfer that failed was at: finding the address of the server (or proxy), reaching it, TLS with it, or its answer. */
enum http_stage { HTTP_STAGE_NAME, HTTP_STAGE_CONNECT, HTTP_STAGE_TLS, HTTP_STAGE_ANSWER };

struct http_transfer {
	const struct http_transfer_ops *ops;
	bool behind;           /* set before it is started: others go first */
	bool writes;           /* the same: it counts against the pool's limit for writes */
	int status;            /* HTTP status, 0 before there is one */
	int abort_code;        /* see body */
	bool permanent;        /* in done: trying again cannot help (a certificate nobody trusts) */
	enum http_stage stage; /* in done, of -ERR_UNREACHABLE */
	char peer
		[HTTP_PEER_BYTES]; /* in done: "ADDRESS port N" of the server or proxy, once it was reached; else "" */
	bool is_lone_failure; /* in done: this address has failed, and none of the host's others has */
	/* Private from here. */
	enum http_state state;
	bool paused, head_done, body_begun, needs_new_connection;
	void *buffered_tls; /* while the body is read in bulk (tls_buffer.h) */
	int socket;         /* that libcurl reads the response from; -1: unknown */
	size_t used;        /* bytes of the paused stretch that were used already */
	int64_t activity_ns;
	struct http_pool *pool;
	struct http_timer timer;
	struct list node;
	struct http_request request;
	struct http_guard_use guard;
	void *easy, *header_list;
	/* Where a new connection gets its addresses: from addresses.h, which it has yet to ask, has stopped libcurl for, or waits
	 * for; or from libcurl. */
	enum { HTTP_NAME_SHARED, HTTP_NAME_WANTED, HTTP_NAME_AWAITED, HTTP_NAME_OWN } name_state;
	void *address_list;
	char words[256];
};

/* From here on @t is like others. Loop thread. */
void http_transfer_hurry(struct http_transfer *t);

/* Makes @t, not started. @ops must outlive it. */
void http_transfer_init(struct http_transfer *t, const struct http_transfer_ops *ops);

/* Queues an idle transfer; done() tells the rest, never from inside this call. */
void http_transfer_start(struct http_pool *pool, struct http_transfer *t);

/* Ends a transfer without done(). An idle one is left alone. Not from a callback of this transfer but done(). */
void http_transfer_cancel(struct http_transfer *t);

/* The same for one that has waited too long for its server. */
void http_transfer_time_out(struct http_transfer *t);

/* Goes on after a pause. Not from a callback of this transfer. May end the transfer: done() is called inside. */
void http_transfer_resume(struct http_transfer *t);

/* True while the transfer waits for its turn, or for http_transfer_resume(): time that is not the store's fault. */
bool http_transfer_held(const struct http_transfer *t);

#endif
