/*
 * census - what must hold of chunks, judged by the disks and not by what members say:
 *   - a majority of the voters holds, durably and undamaged, every chunk that a committed version names;
 *   - a member keeps what it has taken for a build as long as that runs;
 *   - when all is calm, every member has those chunks and no others.
 * What fate has destroyed counts as held; it destroys one thing at a time.
 */
#ifndef METADATA_SIM_CENSUS_H
#define METADATA_SIM_CENSUS_H

#include <stdint.h>

#include "common/base/hash.h"

#define SIM_SETS     2u /* datasets that have versions */
#define SIM_PLAN     5u /* chunks of a build at most, with its note and its root */
#define CENSUS_NAMED 64u
#define CENSUS_ROTS  8u

struct known_root {
	struct hash256 root, names[SIM_PLAN];
	uint32_t count;
};

struct rot {
	uint64_t member;
	struct hash256 chunk;
};

struct census {
	struct known_root *roots; /* all that builders made */
	uint32_t root_count, root_room;
	uint64_t index;                     /* the newest entry that anybody applied; as of that: */
	struct hash256 named[CENSUS_NAMED]; /* each once */
	uint32_t named_count;
	uint64_t builds[SIM_SETS];    /* that run; 0: none */
	uint64_t sum;                 /* of the records that all this is from */
	struct rot rots[CENSUS_ROTS]; /* the latest ones, round */
	uint32_t rot_count;
	bool is_rotten; /* the last one is not made good yet */
	uint64_t members_index;
	bool is_due; /* something has changed since the last count */
};

struct sim;
struct node;

/* A builder has made a root. */
void census_note_root(struct sim *s, const struct hash256 *root, const struct hash256 *names, uint32_t count);

/* @n has applied an entry. */
void census_applied(struct sim *s, const struct node *n);

/* After each event. */
void census_check(struct sim *s);

/* Lets a chunk rot at @n, if all voters hold all. */
void census_rot(struct sim *s, struct node *n);

/* What is not as it must be in the end, at member @n; NULL: nothing. */
const char *census_not_well(const struct sim *s, const struct node *n);

/* Frees what is in it. */
void census_done(struct census *c);

#endif
