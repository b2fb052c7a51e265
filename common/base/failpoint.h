/*
 * failpoint - places at which a process can be made to die, to prove that its disks are right at each of them. Only
 * files that are compiled with LARDER_FAILPOINTS have them: those of tests that kill (mk/parts.mk), never those of
 * programs that are shipped.
 */
#ifndef COMMON_BASE_FAILPOINT_H
#define COMMON_BASE_FAILPOINT_H

#include <stdint.h>

/* name, where it is */
#define FAILPOINT_TABLE(X)                                                        \
	X(LOG_WRITE, "before a batch is written to the log")                      \
	X(LOG_WRITTEN, "after a batch was written, before it is synced")          \
	X(LOG_SYNCED, "after a sync of the log, before anybody is told")          \
	X(APPLIED, "after an entry was applied, before anybody is told")          \
	X(SNAPSHOT_NAME, "before a whole snapshot gets its name")                 \
	X(SNAPSHOT_NAMED, "after a snapshot got its name, before that is synced") \
	X(SNAPSHOT_KEPT, "after a snapshot is durable, before the core is told")  \
	X(LOG_CUT, "before segments of the log are removed")                      \
	X(LOG_WAS_CUT, "after segments of the log were removed")                  \
	X(STATE_SWAP, "before another member's state replaces the own one")       \
	X(STATE_SWAPPED, "after another member's state came, before the log says so")

enum failpoint {
#define X(name, words) FAILPOINT_##name,
	FAILPOINT_TABLE(X)
#undef X
		FAILPOINTS
};

#ifdef LARDER_FAILPOINTS
#define FAILPOINT(name) failpoint_pass(FAILPOINT_##name)
#else
#define FAILPOINT(name) ((void)0)
#endif

/* From now on the process kills itself when it comes by @p for the @times th time. Any thread, and handlers of signals. */
void failpoint_arm(enum failpoint p, uint32_t times);

/* What FAILPOINT() does. Any thread. */
void failpoint_pass(enum failpoint p);

/* The words of the table. */
const char *failpoint_words(enum failpoint p);

#endif
