/*
 * What the files of the keeper share:
 *   keeper.c   life, events, following the state
 *   intake.c   bytes that come in, from guests or peers, until they are durable
 *   guests.c   puts and gets
 *   repair.c   fetching what is lacking
 *   scrub.c    reading roots, and looking for rot
 *   demand.c   what a leader wants to be durable here
 *   quorum.c   the leader: heads and changes of the voters
 *   collect.c  garbage
 * Each event changes what it is about; then keeper_go_on() looks what can be done next.
 */
#ifndef METADATA_CHUNK_INTERNAL_H
#define METADATA_CHUNK_INTERNAL_H

#include "common/base/clock.h"
#include "common/base/rng.h"
#include "metadata/chunk/keeper.h"
#include "metadata/chunk/ledger.h"
#include "metadata/state/query.h"

#define FETCHES_MAX 4u
#define DOUBTS_MAX  16u

/* A chunk on its way in. */
struct intake {
	struct list node;
	struct shelf_file file;
	uint64_t length, got; /* of the whole; given to the disk */
	uint64_t build;       /* that puts it; 0: it is fetched */
	struct hash256_sum *sum;
	uint32_t jobs; /* that have not run */
	bool is_staged, has_ended;
	/* The first @written bytes are there, all of them: the chunk is; or it failed. It ends the intake in both cases. */
	void (*moved)(struct keeper *k, struct intake *in, int status, uint64_t written);
	struct keeper_party from;
	uint64_t call;
	int64_t heard_ns;
};

struct fetch {
	struct chunk *chunk;   /* NULL: this place is free */
	struct intake *intake; /* NULL: nothing has come yet */
	uint64_t number;       /* of all fetches */
	uint64_t peers[RAFT_MEMBERS_MAX];
	uint32_t left; /* of them; the last one is asked */
	uint64_t call;
	int64_t until_ns; /* for its answer; 0: none is awaited */
	int why;          /* if all fail */
};

struct scrub {
	struct shelf_file file;
	struct hash256_sum *sum; /* NULL: none is under way */
	uint64_t offset;
	bool is_running, is_urgent;
	uint32_t allowance; /* pieces until the next tick */
	struct hash256 doubts[DOUBTS_MAX];
	uint32_t doubt_count;
};

/* What a member said of itself. */
struct standing {
	uint64_t member, index, lacking;
	struct hash256 example;
};

/* A change of the voters that is asked for. */
struct change {
	uint64_t term;
	int64_t until_ns; /* then nobody asks for it any more */
	int64_t began_ns, asked_ns;
	uint64_t near;         /* what was committed then */
	int64_t hold_until_ns; /* heads wait until then; 0: they do not */
	uint64_t index;        /* behind all heads that did not wait; 0: not known yet */
	struct standing standings[RAFT_MEMBERS_MAX];
};

struct keeper {
	struct keeper_config c;
	int64_t now_ns;
	struct rng rng;
	struct ledger ledger;
	struct state_view *view; /* whose versions the ledger counts */
	bool is_lost;            /* memory ran out while it followed the state */
	struct keeper_counts counts;
	uint64_t last_life, last_call;
	struct list jobs;

	struct list intakes;
	struct keeper_job *unsealed; /* what is staged, and not on its way to be durable; NULL: nothing */
	uint32_t reads;              /* jobs for others */

	struct fetch fetches[FETCHES_MAX];
	uint64_t fetch_count;
	int64_t rest_until_ns;
	struct hash256 missed; /* the last one that was not to be had, and may never be */

	bool reads_root;
	int64_t root_not_before_ns;
	struct scrub scrub;

	struct list demands;
	uint32_t demand_count;

	struct list heads, released; /* that wait; that are being proposed */
	struct change change;

	uint64_t
		inherited; /* builds below it may count on anything that was found here; UINT64_MAX: not known */
	uint64_t collection; /* the last one that was begun here */
	uint64_t horizon;    /* its */
	struct list doomed;  /* loose chunks that it has yet to look at */
	bool removes, is_wished, keeps_all;
	int64_t wish_not_before_ns, collect_not_before_ns;
};

/* ---- keeper.c ---- */

/* Counts the versions of the state as it is now. */
void keeper_follow(struct keeper *k);

/* Does what can be done now. */
void keeper_go_on(struct keeper *k);

/* A job, of @file unless that is NULL. NULL: out of memory. keeper_run() hands it to the disk. */
MUST_CHECK struct keeper_job *keeper_job_new(struct keeper *k, enum shelf_work work,
					     const struct shelf_file *file);
void keeper_run(struct keeper *k, struct keeper_job *j);

/* The chunk of which @f is the copy that is here, NULL: it is not (any more). */
struct chunk *keeper_copy(const struct keeper *k, const struct shelf_file *f);

static inline struct shelf_file file_of(const struct chunk *c)
{
	return (struct shelf_file){c->hash, c->life};
}

/* The copy of @c is gone, which may free it. */
void keeper_lose(struct keeper *k, struct chunk *c);

/* Sends @m, which may be lost; to a member, which may be this one, with what send() says. */
void keeper_answer(struct keeper *k, struct keeper_party to, const struct chunk_message *m);
MUST_CHECK int keeper_ask(struct keeper *k, uint64_t member, const struct chunk_message *m);

/* Answers @to_what by CHUNK_FAILED. */
void keeper_refuse(struct keeper *k, struct keeper_party to, const struct chunk_message *to_what,
		   const struct err *err);

/* The beginning of a hash, for words. */
struct short_hash {
	char text[17];
};
struct short_hash short_hash(const struct hash256 *h);

/* ---- intake.c ---- */

/* Begins to take the chunk that @m is about; the caller sets .moved. NULL: out of memory. */
MUST_CHECK struct intake *intake_new(struct keeper *k, struct keeper_party from,
				     const struct chunk_message *m);

/* Writes the piece. 0; -EPROTO: it is not the next one; -ENOMEM. */
MUST_CHECK int intake_write(struct keeper *k, struct intake *in, const struct chunk_message *m);

/* Nothing more comes, and .moved is not called any more. NULL is fine; returns NULL. */
struct intake *intake_end(struct keeper *k, struct intake *in);
void intake_free(struct intake *in);

/* Begins to make all that is staged durable: jobs that follow find it under its name. */
void intake_seal(struct keeper *k);

/* Jobs have run. */
void intake_written(struct keeper *k, const struct keeper_job *j);
void intake_sealed(struct keeper *k, const struct keeper_job *j);

/* ---- guests.c ---- */

/* Messages, a job that has run, and time that passes. */
void guests_on_offer(struct keeper *k, struct keeper_party from, const char *node,
		     const struct chunk_message *m);
MUST_CHECK int guests_on_piece(struct keeper *k, struct keeper_party from, const struct chunk_message *m,
			       struct err *err);
void guests_on_get(struct keeper *k, struct keeper_party from, const struct chunk_message *m);
void guests_read(struct keeper *k, const struct keeper_job *j);
void guests_tick(struct keeper *k);

/* ---- repair.c ---- */

/* PIECE or FAILED, and the rest as above. */
void repair_on_answer(struct keeper *k, uint64_t from, const struct chunk_message *m);
void repair_tick(struct keeper *k);
void repair_go_on(struct keeper *k);

/* ---- scrub.c ---- */

/* Reading @f failed by @status: if that is damage, the copy goes. */
void scrub_judge(struct keeper *k, const struct shelf_file *f, int status);

/* As above. */
void scrub_on_doubt(struct keeper *k, const struct hash256 *hash);
void scrub_looked(struct keeper *k, const struct keeper_job *j);
void scrub_root_read(struct keeper *k, const struct keeper_job *j);
void scrub_tick(struct keeper *k);
void scrub_go_on(struct keeper *k);

/* ---- demand.c ---- */

/* As above; and all demands end. */
void demand_on_secure(struct keeper *k, uint64_t from, const struct chunk_message *m);
void demand_on_check(struct keeper *k, uint64_t from);
void demand_go_on(struct keeper *k);
void demand_end_all(struct keeper *k);

/* ---- quorum.c ---- */

/* SECURED or FAILED; STANDING. */
void quorum_on_answer(struct keeper *k, uint64_t from, const struct chunk_message *m);
void quorum_on_standing(struct keeper *k, uint64_t from, const struct chunk_message *m);
void quorum_tick(struct keeper *k);

/* ---- collect.c ---- */

/* As above. */
void collect_tick(struct keeper *k);
void collect_go_on(struct keeper *k);

#endif
