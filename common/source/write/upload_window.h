/*
 * upload_window - how many uploads run at once. The number doubles for as long as that raises their rate. The owner locks.
 *
 * While the window is full, the rate is its size divided by the time that an upload takes. So only that time is measured, and idle
 * periods do not matter.
 */
#ifndef COMMON_SOURCE_WRITE_UPLOAD_WINDOW_H
#define COMMON_SOURCE_WRITE_UPLOAD_WINDOW_H

#include <stdint.h>

/* The owner sets the first three, and zeroes the rest. */
struct upload_window {
	uint32_t size, least, most;
	uint32_t size_before; /* the last doubling, while that is on trial; else 0 */
	uint32_t pause;       /* rounds until the next one */
	uint32_t samples;     /* of this round */
	int64_t changed_ns;
	double cost_sum,
		cost; /* time for each unit: added up over this round; the mean when the size was accepted, or 0 */
};

/* An upload of @units, such as bytes, has succeeded while the window was full. */
void upload_window_note(struct upload_window *w, int64_t began_ns, int64_t ended_ns, uint64_t units);

/* An upload has timed out, or the store was overloaded. */
void upload_window_back_off(struct upload_window *w, int64_t began_ns, int64_t ended_ns);

/* @per_cpu for each CPU of this node that its memory limit can feed, but from @least to @most. Any thread. */
uint32_t upload_scale(uint32_t per_cpu, uint32_t least, uint32_t most);

struct source;

/* How many parts all uploads to @s should have in flight now. Any thread. */
uint32_t source_part_window(struct source *s);

#endif
