#include "common/base/plug.h"

#include <errno.h>
#include <stddef.h>

struct deferred {
	void (*call)(void *arg);
	void *arg;
};

static thread_local struct {
	bool plugged;
	size_t count;
	struct deferred calls[PLUG_CALLS_MAX];
} plug;

void plug_begin(void)
{
	CHECK(!plug.plugged);
	plug.plugged = true;
}

void plug_end(void)
{
	CHECK(plug.plugged);
	plug.plugged = false;
	for (size_t i = 0; i < plug.count; i++)
		plug.calls[i].call(plug.calls[i].arg);
	plug.count = 0;
}

int plug_defer(void (*call)(void *arg), void *arg)
{
	if (!plug.plugged)
		return -EBUSY;
	for (size_t i = 0; i < plug.count; i++)
		if (plug.calls[i].call == call && plug.calls[i].arg == arg)
			return -EEXIST;
	if (plug.count == PLUG_CALLS_MAX)
		return -EBUSY;
	plug.calls[plug.count++] = (struct deferred){call, arg};
	return 0;
}
