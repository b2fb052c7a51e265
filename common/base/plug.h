/*
 * plug - a thread that has much to do before it sleeps puts off waking others, and wakes each once for all that it left them. A
 * wake costs two switches and an interrupt, and where processors are short the woken thread takes the waker's. After the plugging
 * of Linux's block layer (blk_start_plug).
 *
 * Threads: each has a plug of its own. Who is plugged must not wait for another thread's work.
 */
#ifndef COMMON_BASE_PLUG_H
#define COMMON_BASE_PLUG_H

#include "common/base/attr.h"

#define PLUG_CALLS_MAX 4

/* From now on calls of this thread can be put off. Not nested. */
void plug_begin(void);

/* Makes the calls that were put off, in their order; what they would put off themselves is refused. The plug is gone. */
void plug_end(void);

/* Puts @call(@arg) off until plug_end(); @arg has to live until then. 0; -EEXIST: it is put off already, and will be made once;
 * -EBUSY: there is no plug or no room in it, the caller has to do it now. */
MUST_CHECK int plug_defer(void (*call)(void *arg), void *arg);

#endif
