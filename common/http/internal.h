/* internal - what loop.c, transfer.c and wire.c share. */
#ifndef COMMON_HTTP_INTERNAL_H
#define COMMON_HTTP_INTERNAL_H

#include <curl/curl.h>
#include <pthread.h>

#include "common/http/http.h"

#define HTTP_CONNECTION_LIFE_S \
	600L /* connections end now and then: a store that moved to another address is found */

enum { HTTP_RECEIVE_BYTES = 64 * 1024 };

struct http_loop {
	CURLM *multi;
	pthread_t thread;
	char name[16];
	pthread_mutex_t lock; /* guards tasks, asleep and stop */
	struct list tasks;
	bool asleep; /* or about to be: a task has to wake the thread */
	bool stop;
	int epoll, wake; /* wake: an eventfd */
	/* The loop's thread only. */
	struct list timers;
	int64_t timer_least_ns; /* no timer fires before; may be earlier than the true one */
	int64_t curl_at_ns;     /* when the multi handle wants to be called */
	int64_t now_ns;
	struct list dead_wires;               /* closed in this step; events of them may still be told */
	uint8_t received[HTTP_RECEIVE_BYTES]; /* what a wire got last, while it is looked at */
};

struct http_pool {
	struct http_loop *loop;
	struct http_pool_config config;
	CURLSH *share; /* its connections: those of another pool to the same host are not counted with ours */
	uint32_t limit;      /* transfers at once now */
	bool name_suspect;   /* the last connection failed: its address may be an old one */
	bool no_wires;       /* a proxy stands before all servers */
	int64_t wires_ns;    /* no wires before: an answer was beyond them */
	struct list wires;   /* that nobody uses; the one used last is the first */
	uint32_t wire_count; /* with those that are used; at most connections_max */
	uint32_t running, idle_count;
	uint32_t running_behind; /* of those that run */
	struct list waiting, waiting_behind;
	struct http_task end; /* frees it */
	CURL *idle[];         /* handles for reuse, connections_max places */
};

/* The multi handle says that @easy ended with @code. */
void http_transfer_ended(CURL *easy, CURLcode code);

/* Writes "ADDRESS port N" of whom @easy is, or was, connected to; nothing where that is nobody. */
void http_peer_of(CURL *easy, char ret[HTTP_PEER_BYTES]);

/* ---- what a wire tells its transfer; it may be gone afterwards ---- */

/* The connection broke with @words. @silent: an idle one was found closed, nobody saw the request. */
void http_transfer_broke(struct http_transfer *t, bool silent, const char *words);
/* The answer needs libcurl; none of it was told to anybody. */
void http_transfer_needs_curl(struct http_transfer *t);
/* It ended with 0 or t->abort_code. */
void http_transfer_over(struct http_transfer *t, int status);

#endif
