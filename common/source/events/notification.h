/*
 * notification - finds the changed keys in a store's event message (docs/guides/dataset-kinds.md). Pure.
 *
 * It reads S3 notifications, also inside SNS or from EventBridge, Pub/Sub messages of Cloud Storage, and Event Grid events.
 * Messages may be late or out of order, so what they say about a key only serves to skip a change that is known already.
 */
#ifndef COMMON_SOURCE_EVENTS_NOTIFICATION_H
#define COMMON_SOURCE_EVENTS_NOTIFICATION_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define NOTIFICATION_BYTES_MAX ((size_t)1 << 20)

/* Any other state is a notification_state_of(). */
enum { NOTIFIED_UNKNOWN, NOTIFIED_ABSENT };

struct validator;

/* A hash of the ETag or generation. */
uint64_t notification_state_of(const struct validator *v);

struct notified_key {
	const char *key;   /* in the whole bucket */
	bool is_directory; /* anything below it may have changed too */
	uint64_t state;    /* of the one object, after the change */
	int64_t time_ns;   /* since 1970; 0: not known */
};

/* Borrows @k. 0, or -errno to stop. */
typedef int notification_visit_fn(void *ctx, const struct notified_key *k);

/* Visits the keys that the JSON @text names. 0, also for a test message; -EXDEV if it concerns another bucket; -EBADMSG if it is
 * no notification; -EMSGSIZE; -ENOMEM; or what @visit returned. */
MUST_CHECK int notification_parse(const char *text, size_t len, const char *bucket,
				  notification_visit_fn *visit, void *ctx);

#endif
