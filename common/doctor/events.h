/*
 * events - tells a check that runs in a node that the change event of one of its objects has arrived. Any thread.
 */
#ifndef COMMON_DOCTOR_EVENTS_H
#define COMMON_DOCTOR_EVENTS_H

#include <stdatomic.h>

#include "common/base/list.h"

#define DOCTOR_PREFIX ".larder-doctor-"

struct event_watch {
	struct list link;
	const char *prefix;
	atomic_bool has_arrived;
};

/* Watches the keys that start with @prefix, which is borrowed until event_watch_end(). */
void event_watch_begin(struct event_watch *w, const char *prefix);
void event_watch_end(struct event_watch *w);

/* Takes the key of an event. Returns whether it is that of a check, on this node or another. */
bool doctor_note_event(const char *key);

#endif
