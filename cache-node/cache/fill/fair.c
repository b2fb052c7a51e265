#include "cache-node/cache/fill/fair.h"

#include <errno.h>

#include "common/base/mem.h"

int fair_init(struct fair *f, size_t datasets)
{
	*f = (struct fair){.parties = mem_calloc(2 * datasets, sizeof *f->parties)};
	return f->parties ? 0 : -ENOMEM;
}

void fair_done(struct fair *f)
{
	f->parties = mem_free(f->parties);
}

/* Parties that were never told of weigh as those of weight 1: the table is not touched for them. */
static uint64_t weight_of(const struct fair *f, uint32_t party)
{
	uint32_t weight = f->parties[party].weight;
	return (uint64_t)(weight ? weight : 1) * (party % 2 ? 1 : FAIR_READERS);
}

static bool takes_part(const struct fair_party *p)
{
	return p->taken || p->waiting;
}

/* Around each change of a party: its weight counts while it takes part. */
static void leave(struct fair *f, uint32_t party)
{
	f->weights -= takes_part(&f->parties[party]) ? weight_of(f, party) : 0;
}

static void enter(struct fair *f, uint32_t party)
{
	f->weights += takes_part(&f->parties[party]) ? weight_of(f, party) : 0;
}

void fair_weigh(struct fair *f, uint32_t dataset, uint32_t weight)
{
	CHECK(weight > 0);
	for (int load = 0; load <= 1; load++) {
		uint32_t party = fair_party(dataset, load);
		leave(f, party);
		f->parties[party].weight = weight;
		enter(f, party);
	}
}

void fair_take(struct fair *f, uint32_t party, uint64_t bytes)
{
	leave(f, party);
	f->parties[party].taken += bytes;
	f->taken += bytes;
	enter(f, party);
}

void fair_give(struct fair *f, uint32_t party, uint64_t bytes)
{
	CHECK(f->parties[party].taken >= bytes);
	leave(f, party);
	f->parties[party].taken -= bytes;
	f->taken -= bytes;
	enter(f, party);
}

void fair_wait(struct fair *f, uint32_t party)
{
	leave(f, party);
	f->parties[party].waiting++;
	f->waiting++;
	enter(f, party);
}

void fair_go(struct fair *f, uint32_t party)
{
	CHECK(f->parties[party].waiting > 0);
	leave(f, party);
	f->parties[party].waiting--;
	f->waiting--;
	enter(f, party);
}

uint64_t fair_part(const struct fair *f, uint32_t party, uint64_t bytes)
{
	const struct fair_party *p = &f->parties[party];
	uint64_t weight = weight_of(f, party);
	if (f->waiting == p->waiting)
		return bytes;
	uint64_t weights = f->weights + (takes_part(p) ? 0 : weight);
	return bytes * weight / MAX(weights, weight);
}

uint64_t fair_room(const struct fair *f, uint32_t party, uint64_t bytes)
{
	uint64_t all = f->taken, free = bytes - MIN(all, bytes), taken = f->parties[party].taken;
	uint64_t part = fair_part(f, party, bytes);
	return taken ? MIN(free, part - MIN(taken, part)) : free;
}

bool fair_before(const struct fair *f, uint32_t party, uint32_t other)
{
	return f->parties[party].taken * weight_of(f, other) < f->parties[other].taken * weight_of(f, party);
}
