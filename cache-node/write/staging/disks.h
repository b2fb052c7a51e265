/*
 * disks - the space of the staging area, and which disk takes a new blob.
 *
 * A place is numbered 0 for the main one, and 1 + its index in staging_layout.other_fds for the others.
 */
#ifndef CACHE_NODE_WRITE_STAGING_DISKS_H
#define CACHE_NODE_WRITE_STAGING_DISKS_H

#include "cache-node/write/staging/blobs.h"

/* Shared by the datasets of a node. */
struct staging_space {
	uint64_t bytes_max; /* of the main place */
	struct staging_layout layout;
	bool has_tenants;                 /* no namespace may take all of the area */
	_Atomic uint64_t bytes;           /* in all places */
	_Atomic uint64_t evictable_bytes; /* of those, in Cache volumes */
	_Atomic uint64_t progress;        /* advances while uploads or deletions make room */
	_Atomic uint64_t orphaned_bytes;  /* as of the last look */
	atomic_bool orphans_changed;      /* they are to be counted soon */
	struct {
		_Atomic uint64_t bytes;
		_Atomic int64_t avoided_until_ns;
	} places[STAGING_PLACES_MAX];
};

#define STAGING_SPARES 32u

struct staging {
	int dir_fd;                        /* in the main place */
	int other_fds[STAGING_OTHERS_MAX]; /* its directories in the other places, or -1; owned */
	size_t other_count;
	struct staging_space *space;
	_Atomic uint64_t bytes, place_bytes[STAGING_PLACES_MAX];
	_Atomic uint64_t
		guaranteed_bytes;       /* beyond so many it leaves the reserve alone; at first UINT64_MAX */
	_Atomic uint64_t sibling_bytes; /* of the other datasets of its namespace on this node */
	atomic_int spares
		[STAGING_SPARES]; /* owned descriptors plus 1, on the writable places in turn; 0: none */
	atomic_bool lacks_tmpfile;
	bool is_evictable;
	bool has_unopened_place; /* which may have any blob that the others lack */
};

/* The directory of @s in @place; -1 if it has none. */
static inline int staging_place_fd(const struct staging *s, size_t place)
{
	return place ? s->other_fds[place - 1] : s->dir_fd;
}

/* The places with a lower number take new blobs. */
static inline size_t staging_writable_places(const struct staging *s)
{
	return 1 + s->space->layout.disk_count;
}

/* Counts @delta, which may have wrapped around, more bytes in @place. */
void staging_charge(struct staging *s, size_t place, uint64_t delta);

/* The bytes that the file system of @place can still take. */
uint64_t staging_room_on_disk(const struct staging *s, size_t place);

/* The same with the small part of the free margin that blobs in transit may use. */
uint64_t staging_room_in_transit(const struct staging *s, size_t place);

/* As staging_room(), but it does not ask the file systems. */
uint64_t staging_room_by_limits(const struct staging *s);

/* The writable place with the most room, of those that have not failed lately if there are any. */
size_t staging_choose_place(const struct staging *s);

/* Notes the @result of a write to @place, and returns it. */
int staging_note_result(struct staging *s, size_t place, int result);

/* ---- spares.c ---- */

/* Gives a spare file of @place the new @name, and returns its descriptor; -1 if there is none, or that fails. */
int spares_use(struct staging *s, size_t place, const char *name);
/* The same for any file @fd that was made with O_TMPFILE, which it takes. Accepts -1. */
int spares_link(int fd, int dir_fd, const char *name);
/* Whether more should be made; make them; close all. */
bool spares_are_low(const struct staging *s);
void spares_fill(struct staging *s);
void spares_drop(struct staging *s);

#endif
