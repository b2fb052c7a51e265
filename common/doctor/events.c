#include "common/doctor/events.h"

#include "common/base/lock.h"
#include "common/base/text.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the list; a leaf */
static struct list watches = {&watches, &watches};

void event_watch_begin(struct event_watch *w, const char *prefix)
{
	LOCK_GUARD(&lock);
	w->prefix = prefix;
	list_push_back(&watches, &w->link);
}

void event_watch_end(struct event_watch *w)
{
	LOCK_GUARD(&lock);
	list_remove(&w->link);
}

bool doctor_note_event(const char *key)
{
	if (!text_after(key, DOCTOR_PREFIX))
		return false;
	LOCK_GUARD(&lock);
	list_for_each (l, &watches) {
		struct event_watch *w = LIST_ENTRY(l, struct event_watch, link);
		if (text_after(key, w->prefix))
			w->has_arrived = true;
	}
	return true;
}
