/*
 * ledger - the chunks that a master has or should have, and who has a use for each. Pure.
 *
 * Uses are counted: a version uses its root and its note, a root that is used uses what it names. So what is lacking and what
 * nobody uses are lists, and cost nothing to find. Whoever changes a field of a chunk calls ledger_settle().
 */
#ifndef METADATA_CHUNK_LEDGER_H
#define METADATA_CHUNK_LEDGER_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"

enum chunk_state {
	CHUNK_LACKING,
	CHUNK_STAGED, /* whole and right, but not durable yet */
	CHUNK_HELD,
};

/* Which list a chunk is in. */
enum chunk_place {
	PLACE_NONE,    /* it is being fetched */
	PLACE_WANTED,  /* used, and lacking */
	PLACE_RESTING, /* the same, but it was not to be had just now */
	PLACE_UNREAD,  /* here, and used as a root whose names are not known */
	PLACE_KEPT,    /* here, and used: those that were never scrubbed, then by when they were */
	PLACE_LOOSE,   /* here, and not used */
	PLACES
};

struct chunk {
	struct list node;
	struct hash_link by_hash;
	struct hash256 hash;
	uint64_t life;      /* of the copy that is here */
	uint64_t claim;     /* the latest build that put it or counts on it */
	uint64_t missed;    /* the last fetch that failed, by their count; .why says how */
	int64_t checked_ns; /* when its bytes were last seen to be right; 0: not by this process */
	struct chunk **names;
	uint32_t name_count;
	uint32_t bytes;
	uint32_t uses, root_uses; /* all; those as a root */
	int why;
	uint8_t state, place;
	bool is_read; /* as a root: .names are known. None: it is no root */
	bool is_fetched, is_resting;
	bool counts_lacking, counts_unread; /* in the sums below */
};

struct ledger {
	struct hash_table chunks; /* owned */
	uint8_t key[16];          /* anybody can write a root whose names begin alike */
	struct list places[PLACES];
	uint64_t lacking; /* chunks that are used, and not durable here */
	uint64_t unread;  /* roots that are used, and whose names are not known */
};

/* Makes an empty ledger, which ledger_done() frees. */
void ledger_init(struct ledger *l, uint64_t seed);
void ledger_done(struct ledger *l);

/* NULL: it is not known. */
struct chunk *ledger_find(const struct ledger *l, const struct hash256 *hash);

/* The same, made as lacking if need be. NULL: out of memory. */
MUST_CHECK struct chunk *ledger_get(struct ledger *l, const struct hash256 *hash);

/* Puts @c where it belongs now; frees it if it is lacking, not used and not being fetched. */
void ledger_settle(struct ledger *l, struct chunk *c);

/* One use more: the chunk, NULL when out of memory. One less, which may free it. */
MUST_CHECK struct chunk *ledger_use(struct ledger *l, const struct hash256 *hash, bool as_root);
void ledger_release(struct ledger *l, struct chunk *c, bool as_root);

/* What the unread root @c names. 0 or -ENOMEM. */
MUST_CHECK int ledger_read(struct ledger *l, struct chunk *c, const struct hash256 *names, size_t count);

/* The first of a list, NULL: it is empty. */
struct chunk *ledger_first(const struct ledger *l, enum chunk_place place);

/* Makes @c the first or the last of its list. */
void ledger_move(struct ledger *l, struct chunk *c, bool to_front);

#endif
