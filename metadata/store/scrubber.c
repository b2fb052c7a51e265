#include "metadata/store/scrubber.h"

#include <unistd.h>

#include "common/base/clock.h"

#define FIRST_NS          (600 * NS_PER_S) /* after a start */
#define PERIOD_NS         (24 * 3600 * NS_PER_S)
#define RECORDS_PER_PAUSE 1000u
#define PAUSE_US          10000

static void *read_all(void *scrubber)
{
	struct store_scrubber *s = scrubber;
	struct kv_record record;

	(void)pthread_setname_np(pthread_self(), "store-scrub");
	for (unsigned count = 1; !s->stopping && store_view_next(s->view, &record) == 0; count++)
		if (count % RECORDS_PER_PAUSE == 0)
			(void)usleep(PAUSE_US);
	s->finished = true;
	return NULL;
}

void store_scrubber_tick(struct store_scrubber *s, struct store *store, int64_t now_ns)
{
	if (s->finished)
		store_scrubber_stop(s);
	if (!s->due_ns)
		s->due_ns = now_ns + FIRST_NS;
	if (s->view || now_ns < s->due_ns || !store_base(store))
		return;
	if (store_view_new(store, &s->view) == 0 && pthread_create(&s->thread, NULL, read_all, s) != 0)
		s->view = store_view_free(s->view);
	s->due_ns = now_ns + (s->view ? PERIOD_NS : FIRST_NS);
}

void store_scrubber_stop(struct store_scrubber *s)
{
	if (!s->view)
		return;
	s->stopping = true;
	(void)pthread_join(s->thread, NULL);
	s->view = store_view_free(s->view);
	s->stopping = s->finished = false;
}
