/*
 * staging_disks - the space of the staging area, and which disk takes a new blob. Private to staging.h.
 *
 * A place is numbered 0 for the main one, and 1 + its index in staging_layout.other_fds for the others.
 */
#ifndef CACHE_NODE_WRITE_STAGING_DISKS_H
#define CACHE_NODE_WRITE_STAGING_DISKS_H

#include "cache-node/write/staging.h"

/* The directory of @s in @place; -1 if it has none. */
static inline int staging_place_fd(const struct staging *s, size_t place)
{
	return place ? s->other_fds[place - 1] : s->dir_fd;
}

/* The places with a lower number take new blobs. */
static inline size_t staging_writable_places(const struct staging *s)
{
	return 1 + (s->spreads ? s->space->layout.disk_count : 0);
}

/* Counts @delta, which may have wrapped around, more bytes in @place. */
void staging_charge(struct staging *s, size_t place, uint64_t delta);

/* The bytes that the file system of @place can still take. */
uint64_t staging_room_on_disk(const struct staging *s, size_t place);

/* As staging_room(), but it does not ask the file systems. */
uint64_t staging_room_by_limits(const struct staging *s);

/* The writable place with the most room, of those that have not failed lately if there are any. */
size_t staging_choose_place(const struct staging *s);

/* Notes the @result of a write to @place, and returns it. */
int staging_note_result(struct staging *s, size_t place, int result);

#endif
