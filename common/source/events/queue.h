/*
 * queue - receives a store's event messages from SQS, Pub/Sub or an Azure Storage queue.
 *
 * A queue is a source of the store's kind at the queue's endpoint, so it shares the code for credentials, retries and the guard
 * against forbidden addresses. Its calls block. One thread at a time may use a struct queue_messages.
 */
#ifndef COMMON_SOURCE_EVENTS_QUEUE_H
#define COMMON_SOURCE_EVENTS_QUEUE_H

#include <stdatomic.h>

#include "common/source/source.h"

struct queue_message {
	char *text;    /* owned; for notification_parse() */
	char *id;      /* owned; Azure only */
	char *receipt; /* owned */
	bool is_kept;  /* set by the caller: it is not to be deleted */
};

/* Starts zeroed. */
struct queue_messages {
	struct queue_message *items;
	size_t count;
};

struct queue {
	struct source *source; /* borrowed, as the rest */
	enum source_kind kind;
	const char *url;
	const atomic_bool *cancel;
};

/* What is wrong with @url as the queue of a store of @kind, to follow its name; NULL if nothing is. */
const char *queue_url_error(enum source_kind kind, const char *url);

/* As source_new(), for the queue @url with the credentials and limits of @store. */
MUST_CHECK int queue_source_new(struct source_loop *loop, const struct source_config *store, const char *url,
				struct source **ret, struct err *err);

/* Appends messages, which other consumers do not get for two minutes. If @into is empty, it waits up to about 20 s for some, where
 * the service can. 1 if more are probably waiting, 0, or -errno with a message. */
MUST_CHECK int queue_receive(const struct queue *q, struct queue_messages *into, struct err *err);

/* Whether messages can be received. It does not wait for one, and the one that it may get is soon delivered again. 0, or -errno
 * with a message. */
MUST_CHECK int queue_check(const struct queue *q, int64_t timeout_ns, struct err *err);

/* Deletes the messages that are not kept. 0, or -errno with a message. */
MUST_CHECK int queue_delete(const struct queue *q, const struct queue_messages *messages, struct err *err);

/* Frees the messages. */
void queue_messages_done(struct queue_messages *messages);

/* Append the messages of a response. Pure. 0, -ERR_CORRUPT or -ENOMEM. */
MUST_CHECK int queue_parse_sqs(const char *response, struct queue_messages *into);
MUST_CHECK int queue_parse_pubsub(const char *response, struct queue_messages *into);
MUST_CHECK int queue_parse_azure(const char *response, struct queue_messages *into);

#endif
