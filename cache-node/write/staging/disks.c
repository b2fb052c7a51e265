#include "cache-node/write/staging/disks.h"

#include <errno.h>
#include <sys/statvfs.h>

#include "common/base/clock.h"

#define KEEP_FREE_MAX (UINT64_C(1) << 30) /* a master's log may lie on the same disk */
#define RESERVE_MAX   (UINT64_C(16) << 30)
#define TRANSIT_MAX   (UINT64_C(256) << 20) /* of one dataset */
#define AVOIDED_NS    (600 * NS_PER_S)      /* after an I/O error */

void staging_charge(struct staging *s, size_t place, uint64_t delta)
{
	s->bytes += delta;
	s->place_bytes[place] += delta;
	s->space->bytes += delta;
	if (s->is_evictable)
		s->space->evictable_bytes += delta;
	s->space->places[place].bytes += delta;
}

/* ---- single disks ---- */

/* The cache evicts once less than keep_free_percent is free. Staging stops a little below that, so that it can
 * displace the cache. */
static uint64_t room_of_file_system(const struct staging *s, size_t place, uint64_t *ret_id)
{
	struct statvfs fs;

	*ret_id = 0;
	if (fstatvfs(staging_place_fd(s, place), &fs) != 0 || !fs.f_blocks)
		return place ? 0 : UINT64_MAX / 2;
	*ret_id = fs.f_fsid;
	uint64_t size = fs.f_blocks * fs.f_frsize, available = fs.f_bavail * fs.f_frsize;
	uint64_t margin = MAX(MIN(size / 50, KEEP_FREE_MAX), size / 125 * s->space->layout.keep_free_percent);
	return available - MIN(available, margin);
}

uint64_t staging_room_on_disk(const struct staging *s, size_t place)
{
	return room_of_file_system(s, place, &(uint64_t){0});
}

/* A quarter of keep_free_percent may be used. With the chart's 20%, that leaves the 15% below which a kubelet evicts pods. */
uint64_t staging_room_in_transit(const struct staging *s, size_t place)
{
	uint64_t held = s->place_bytes[place];
	struct statvfs fs;

	if (fstatvfs(staging_place_fd(s, place), &fs) != 0)
		return 0;
	uint64_t size = fs.f_blocks * fs.f_frsize, available = fs.f_bavail * fs.f_frsize;
	uint64_t margin =
		MAX(MIN(size / 50, KEEP_FREE_MAX), size / 400 * 3 * s->space->layout.keep_free_percent);
	return MIN(available - MIN(available, margin), TRANSIT_MAX - MIN(TRANSIT_MAX, held));
}

static uint64_t limit_of(const struct staging_space *space, size_t place)
{
	return place ? space->layout.disk_bytes_max[place - 1] : space->bytes_max;
}

static uint64_t room_below_limit(const struct staging *s, size_t place)
{
	uint64_t limit = limit_of(s->space, place), used = s->space->places[place].bytes;

	return limit - MIN(limit, used);
}

static bool is_avoided(const struct staging *s, size_t place)
{
	int64_t until_ns = s->space->places[place].avoided_until_ns;

	return staging_place_fd(s, place) < 0 || (until_ns && clock_mono_ns() < until_ns);
}

size_t staging_choose_place(const struct staging *s)
{
	size_t count = staging_writable_places(s), best = 0;
	uint64_t most = 0;

	for (size_t place = 0; count > 1 && place < count; place++) {
		if (is_avoided(s, place))
			continue;
		uint64_t room = 1 + MIN(room_below_limit(s, place), staging_room_on_disk(s, place));
		best = room > most ? place : best;
		most = MAX(most, room);
	}
	return best;
}

int staging_note_result(struct staging *s, size_t place, int result)
{
	if (result == -EIO || result == -EROFS || result == -ENOENT || result == -EUCLEAN)
		s->space->places[place].avoided_until_ns = clock_mono_ns() + AVOIDED_NS;
	return result;
}

/* ---- all of them ---- */

static uint64_t add_saturating(uint64_t a, uint64_t b)
{
	return a + MIN(b, UINT64_MAX - a);
}

uint64_t staging_space_limit(const struct staging_space *space)
{
	uint64_t limit = space->bytes_max;

	for (size_t i = 0; i < space->layout.disk_count; i++)
		limit = add_saturating(limit, space->layout.disk_bytes_max[i]);
	return limit;
}

/* The size of the staging area, as far as the file systems have room. Places may share one. */
static uint64_t capacity_of(const struct staging *s)
{
	size_t count = staging_writable_places(s);
	uint64_t ids[STAGING_PLACES_MAX], taken[STAGING_PLACES_MAX], capacity = s->space->bytes;

	for (size_t place = 0; place < count; place++) {
		uint64_t room = room_of_file_system(s, place, &ids[place]);
		for (size_t other = 0; other < place; other++)
			room -= ids[other] == ids[place] ? MIN(room, taken[other]) : 0;
		taken[place] = count == 1             ? room
			       : is_avoided(s, place) ? 0
						      : MIN(room, room_below_limit(s, place));
		capacity = add_saturating(capacity, taken[place]);
	}
	return MIN(staging_space_limit(s->space), capacity);
}

static uint64_t reserve_of(uint64_t capacity)
{
	return MIN(capacity / 4, RESERVE_MAX);
}

static uint64_t room_within(const struct staging *s, uint64_t capacity)
{
	uint64_t used = s->space->bytes, own = s->bytes, guaranteed = s->guaranteed_bytes;
	uint64_t room = capacity - MIN(capacity, used);
	uint64_t shared = room - MIN(room, reserve_of(capacity)), tenant = own + s->sibling_bytes;

	/* In the last part before the reserve, a tenant grows only while it holds less than is free, so some room is left. */
	if (s->space->has_tenants)
		shared = MAX(shared - MIN(shared, reserve_of(capacity) / 2),
			     (shared - MIN(shared, tenant)) / 2);
	return MAX(shared, MIN(room, guaranteed - MIN(guaranteed, own)));
}

uint64_t staging_reserve(const struct staging *s)
{
	return reserve_of(capacity_of(s));
}

uint64_t staging_room(const struct staging *s)
{
	return room_within(s, capacity_of(s));
}

uint64_t staging_room_by_limits(const struct staging *s)
{
	return room_within(s, staging_space_limit(s->space));
}
