/*
 * What the files of the state machine share. One entry is one transaction of the map: whoever handles a command first looks whether
 * it is refused, and only then writes; the one thing that can still fail then is memory (-ENOMEM), which undoes all.
 */
#ifndef METADATA_STATE_INTERNAL_H
#define METADATA_STATE_INTERNAL_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/kv/kv.h"
#include "metadata/state/command.h"
#include "metadata/state/record.h"
#include "metadata/state/state.h"

#define STATE_TIME_MAX_NS \
	INT64_C(0x3fffffffffffffff) /* of an entry: the year 2116. Sums with a span stay below 2^63 */
#define STATE_ID_MAX       (UINT64_C(1) << 62) /* of versions and ids: nobody counts that far */
#define STATE_EVERY_MIN_NS UINT64_C(1000000000)
#define STATE_DUE_MAX      16u /* timers that one entry attends to */

/* What is not in the map but saved, and hashed, with it. */
struct facts {
	uint64_t last_id; /* ids are never given twice, in no life of a cluster */
	uint64_t time_ns; /* of the latest entry */
	uint32_t format;  /* of entries that the cluster uses */
	uint64_t clients; /* sessions there are */
	uint64_t sum;     /* of the hashes of all records */
};

struct state_view {
	struct kv_view *map;
	struct facts facts;
	uint64_t index;
};

struct state {
	struct kv *kv;
	struct facts facts;
	uint64_t index;
	uint64_t writes;   /* since it was made: who refuses a command must not have moved it */
	uint64_t removed;  /* see state_removed() */
	uint64_t quiet_ns; /* no timer is due before; there need not be one then */
	uint8_t answer[STATE_ANSWER_MAX];
	uint8_t *value; /* a record on its way into the map */
};
#define STATE_VALUE_MAX (STATE_SPEC_MAX + STATE_REPORT_MAX + 4096u)

/* ---- store.c ---- */

/* Puts @r in the place of any record with its key, which may be borrowed from there. Hash and timer follow. 0 or -ENOMEM. */
MUST_CHECK int store_put(struct state *s, const struct record *r);

/* The same for a record as bytes, which must be one. */
MUST_CHECK int store_put_bytes(struct state *s, struct slice key, struct slice value);

/* Ends the record that has the key of @r, if there is one. 0 or -ENOMEM. */
MUST_CHECK int store_delete(struct state *s, const struct record *r);

/* Finds the record that has the key of *r and fills the rest, borrowed from the map until that record changes. */
MUST_CHECK bool store_get(const struct kv_view *v, struct record *r);

/* The first record behind *r of those that share so much of its key, or with @first the first of all of them, into *r. */
MUST_CHECK bool store_next(const struct kv_view *v, enum record_depth depth, bool first, struct record *r);

/* Ends all records that share so much of the key of @r. 0 or -ENOMEM. */
MUST_CHECK int store_delete_all(struct state *s, enum record_depth depth, const struct record *r);

/* The first timer of all, or of a kind. False: there is none; the second then says UINT64_MAX. */
MUST_CHECK bool timer_first(const struct kv_view *v, enum record_kind kind, uint64_t *ret_due_ns,
			    struct key *ret_of);
MUST_CHECK bool timer_first_of_all(const struct kv_view *v, uint64_t *ret_due_ns, struct key *ret_of);

/* The hash of one record, and of all that the state is. */
uint64_t store_hash(struct slice key, struct slice value);
uint64_t facts_hash(const struct facts *f);

/* Whether all records are well formed, each with its timer, and facts and counts as they must be. O(records). */
MUST_CHECK bool store_valid(const struct kv_view *v, const struct facts *f);

/* ---- state.c ---- */

/* Whether nothing more may come in. */
static inline bool state_is_full(const struct state *s)
{
	return kv_bytes(kv_now(s->kv)) > STATE_BYTES_MAX;
}

/* The next id. */
static inline uint64_t state_id(struct state *s)
{
	return ++s->facts.last_id;
}

/* ---- command.c ---- */

/* Whether the command may be refused because the state is full. */
bool command_adds(enum command_kind kind);

struct layout;
extern const struct layout quota_row_layout, owner_row_layout;

/* ---- handlers: 0, -ENOMEM, or why the command is refused. *ret_value is 0 before ---- */

typedef int command_handler(struct state *s, const struct command *c, uint64_t *ret_value);

/* dataset.c */
command_handler do_dataset_put, do_dataset_delete, do_version_drop, do_pin, do_unpin;
command_handler do_group_add, do_writable_move;

/* Gives a new writable dataset its namespace, and refuses a put that would change the namespace of an existing dataset. */
MUST_CHECK int writable_assign(struct state *s, const struct command *c, bool is_new);
/* tag.c */
command_handler do_tag_put, do_tag_delete;
/* build.c */
command_handler do_lease_take, do_lease_renew, do_lease_drop, do_build_begin, do_build_end, do_head_move,
	do_version_note, do_collect;
/* member.c */
command_handler do_member_join, do_member_lost, do_member_remove;
/* job.c */
command_handler do_job_add, do_job_end, do_schedule_put, do_schedule_delete;
/* rule.c */
command_handler do_quotas_put, do_grant_put, do_grant_delete, do_revoke, do_readmit;
/* client.c */
command_handler do_client_open;

/* What fell due: the records of these kinds, as their timers say. 0 or -ENOMEM. */
MUST_CHECK int head_due(struct state *s, struct record *head);
MUST_CHECK int pin_due(struct state *s, struct record *pin);
MUST_CHECK int tag_due(struct state *s, struct record *tag);
MUST_CHECK int schedule_due(struct state *s, struct record *schedule);
MUST_CHECK int client_due(struct state *s, struct record *client);

/* The head of @dataset. False: there is no such dataset. */
MUST_CHECK bool head_get(const struct state *s, struct slice dataset, struct record *ret);

/* Whether that build of the head's dataset runs at @time_ns: a build never outlives its lease. */
static inline bool build_runs(const struct record *head, uint64_t build, uint64_t time_ns)
{
	return head->head.token && head->head.lease_end_ns > time_ns && head->head.build == build;
}

/* As query_horizon(). */
uint64_t build_horizon(const struct kv_view *v, const struct facts *f);

/* Writes the head after a change: a lease that ran out ends, and so do versions that nothing keeps. 0 or -ENOMEM. */
MUST_CHECK int head_settle(struct state *s, struct record *head);

/* ---- client.c ---- */

/* Whether request @c was answered before, or cannot be: then *ret is what to answer. */
MUST_CHECK bool client_recall(const struct state *s, const struct command *c, struct answer *ret);

/* Keeps the answer for a retry. 0 or -ENOMEM. */
MUST_CHECK int client_remember(struct state *s, const struct command *c, const struct answer *a);

#endif
