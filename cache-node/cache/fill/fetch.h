/*
 * fetch - carries out the plan of an object: source reads into segment buffers, and from there to the tier.
 *
 * A segment is filled by one op in order. When it is full, a writer thread takes it; it is given back to the pool when
 * it stands on the tier (or is passed by) and nobody reads from it. Whoever waits for bytes is answered from the
 * segment while it still fills (read.c).
 *
 * Threads: all state of an object is under object.lock. Callbacks of the source only copy pointers, move counters and
 * queue jobs.
 */
#ifndef CACHE_NODE_CACHE_FILL_FETCH_H
#define CACHE_NODE_CACHE_FILL_FETCH_H

#include "cache-node/cache/fill/scheduler.h"
#include "cache-node/cache/fill/state.h"
#include "cache-node/cache/table/table.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/trace/trace.h"

#define PIECES_MAX 6 /* a read of 1 MiB touches at most 5 blocks */

struct segment {
	struct list link;      /* object.segments */
	struct list nearby;    /* one of object.segment_buckets */
	struct writer *writer; /* that it is queued for */
	struct work_item job;  /* begins the write */
	struct io_write io;
	struct body *body; /* counted; the writer's: what it writes to */
	bool sealed;       /* the same: that was made complete, with the bytes */
	struct cache_object *object;
	uint64_t offset;
	uint32_t length, filled;
	uint8_t *data;
	uint32_t crcs[SEGMENT_BYTES /
		      SIDECAR_BLOCK_BYTES]; /* CRC32C of its blocks, as far as they are filled */
	struct pool *pool;                  /* where data is from */
	uint32_t generation;                /* of the object when it was made */
	int refs;                           /* the op or the writer, and answers that point into it */
	bool of_job;                        /* a job fetched it, and waits until it is written */
	bool exact; /* it holds the range of one read, not whole blocks; the plan and the tiers never see it */
	bool kept;  /* its bytes stand on the tier */
	uint64_t served; /* bytes answered from it; one counts twice where two asked for it */
	bool stays;      /* on scheduler.unread, for a reader */
	bool early; /* nobody had it open when it came: it counts in scheduler.awaited_bytes; scheduler.lock */
	uint8_t renewals;      /* of its time on that list */
	struct list unread;    /* scheduler.unread; scheduler.lock, its neighbours are other objects' */
	int64_t unread_ns;     /* since when; written under object.lock and scheduler.lock */
	struct list queued;    /* scheduler.queued, under scheduler.lock; then packing.staged, its writer's */
	struct body_spec spec; /* of its record in a pack */
	int64_t full_ns;       /* since when it waits for its writer; scheduler.lock */
};

/* One stretch of an answer: in a segment, or (NULL) on the tier. */
struct piece {
	struct segment *segment;
	uint64_t offset;
	uint32_t length;
};

struct answer {
	struct piece pieces[PIECES_MAX];
	int count;
	struct body *body; /* counted; set where a piece is on the tier */
};

/* How the bytes that a wait lacks are fetched. */
enum wait_fetch { WAIT_BLOCKS, WAIT_EXACT, WAIT_EXACT_RUNNING };

/* A read that lacks bytes. */
struct wait {
	struct list link, timed;     /* object.waits; timer.waits */
	struct work_item job;        /* the answer */
	struct cache_object *object; /* counted */
	struct cache_read *read;
	uint64_t cursor; /* all before it has arrived */
	enum wait_fetch fetch;
	int64_t started_ns;
	int64_t patient_until_ns; /* it outlasts an outage until then; 0: it does not */
	unsigned shard;           /* of the timer, which has it on its list */
	unsigned extensions;      /* of its deadline */
	int status;
	struct span *trace;
	struct answer answer;
	struct err err;
};

/* A load that runs. */
struct load {
	struct list link; /* object.loads */
	struct work_item job;
	struct cache_object *object; /* counted */
	struct cache_load *load;
	struct span *trace;
	int status;
	struct err err;
};

/* Starts a span about a range of @o; the caller ends it. */
struct span *fetch_trace(const struct cache_object *o, const char *name, enum span_kind kind,
			 struct trace_context parent, uint64_t offset, uint64_t length);

/* Asks the plan what to fetch for the waits, the streams and the loads of @o and puts new ops on @launch. Under object.lock. */
void fetch_collect(struct cache_object *o, struct list *launch);

/* Starts them. Under no lock. */
void fetch_launch(struct list *launch);

/* Cancels the ops nobody wants: no wait, no stream, no load. Under object.lock. */
void fetch_cancel_unwanted(struct cache_object *o);

/* Cancels the ops that the source has sent nothing yet; what is still wanted is fetched anew. Under object.lock. */
void fetch_cancel_unanswered(struct cache_object *o);

/* Since when the source has delivered no block to a fetch that @w needs, at least @since_ns; @now_ns if @w only waits for peers or
 * buffers. A fetch from peers that has stalled for the object's timeout moves to the source, and with @leaves_peers any does. Under
 * object.lock. */
int64_t fetch_stalled_since(const struct wait *w, int64_t since_ns, int64_t now_ns, bool leaves_peers);

/* Cancels all ops of @o. Under object.lock. */
void fetch_cancel_all(struct cache_object *o);

/* Where contiguous bytes from @offset on end, in a segment or on the tier; @offset itself when it is not here. *ret_segment is
 * NULL when they are on the tier. Under object.lock. */
uint64_t fetch_available(struct cache_object *o, uint64_t offset, struct segment **ret_segment);

/* The exact segment that has all of [@from, @to); NULL if there is none. Under object.lock. */
struct segment *segment_exact(struct cache_object *o, uint64_t from, uint64_t to);

/* segment.c: a segment of @o with one reference, the caller's; NULL when its buffer would make more than @bytes_max of them
 * be out, or memory is, and then @buffer_wait is put on scheduler.buffer_wait. Under object.lock. */
MUST_CHECK struct segment *segment_new(struct cache_object *o, uint64_t offset, uint32_t length,
				       uint64_t bytes_max, struct list *buffer_wait);
/* So many more bytes came: to sum them up here, where they were just copied to, takes a third of the time. The op's thread. */
void segment_sum(struct segment *s, size_t len);
/* Blocks whose bytes are all in the segment. */
uint64_t segment_blocks(const struct segment *s);
/* It is full: it may stay in memory for a reader. Under object.lock. */
void segment_arrived(struct segment *s);
/* Gives up a reference. Under object.lock. */
void segment_unref(struct segment *s);
/* Lets go what is kept in memory for waits that left and readers that are past it. Under object.lock. */
void segments_sweep(struct cache_object *o);
/* The same after a wait for [@from, @to) left. Of very many segments it looks only at those nearby. Under object.lock. */
void segments_sweep_near(struct cache_object *o, uint64_t from, uint64_t to);
/* Buffers are short: the timer lets go all that stays for readers. Under any lock but scheduler.lock and timer.lock. */
void segments_reclaim(struct cache *c);
/* Lets go what stays too long. When there will be more (CLOCK_MONOTONIC), or INT64_MAX. Under no lock. */
int64_t segments_expire(struct cache *c, int64_t now_ns);

/* write.c: hands the full @s and the caller's reference to a writer, unless its disk refuses it. Under object.lock. */
void segment_queue(struct segment *s);
/* Under no lock, the writer's thread: the bytes stand on the tier, or @r says why not. */
void segment_end(struct segment *s, int r);
/* Writes it to files of its object's own. The same thread. */
void segment_write_alone(struct segment *s);

/* packing.c: before its writer runs. */
void packing_init(struct packing *p);
/* Whether it goes to a pack, with those that are queued behind it. The writer's thread. */
MUST_CHECK bool packing_takes(struct segment *s);

/* Wakes ops that wait for a buffer. False when there are none. */
bool fetch_resume_buffer_waiters(struct cache *c);

/* A disk that keeps bytes for long, while readers lack their buffers, does not get them: they pass by, and a load fetches them
 * again. The timer's thread, under no lock. */
void fetch_pass_late(struct cache *c, int64_t now_ns);

/* Gives the objects that lacked room to read ahead another chance. */
void fetch_grant_budget(struct cache *c);

/* Has the timer's thread fetch what the plan of @o wants. Under object.lock. */
void fetch_later(struct cache_object *o);

/* The same for all of them, when no new fetch may start. */
void fetch_grant_budget_all(struct cache *c);

#define READERS_NS (200 * NS_PER_MS) /* so long after their last fetch readers are believed to go on */

/* Who has a source's connections. */
struct crowd {
	bool readers; /* a reader's fetch from it is running, or one from any source ended a moment ago */
	bool jobs;
};
struct crowd fetch_crowd(const struct cache *c, const struct source *s,
			 int64_t now_ns); /* under scheduler.lock */

/* Whether an op reads from @s (NULL: from any). Under scheduler.lock. */
bool fetch_uses_source(const struct cache *c, const struct source *s);

/* loads.c: ends the loads of @o. Under object.lock; the callbacks run elsewhere. */
void loads_end(struct cache_object *o, int status, const struct err *err);
/* How much the next fetch for the loads of @o may take; 0: they have to wait, and the timer asks again. Under object.lock. */
uint64_t loads_may_take(struct cache_object *o);
/* Whether all who want the whole of @o are jobs: nobody is expected to read it soon. Under object.lock. */
bool loads_are_of_jobs(const struct cache_object *o);
/* Whether all loads of @o come from jobs or read orders. Under object.lock. */
bool loads_may_wait_for_room(const struct cache_object *o);
/* Whether a fetch for another node's job has to wait for this node's readers; the timer then asks again. Under object.lock. */
bool loads_defer_peer(struct cache_object *o);
/* Whether a load of @o has stays_in_memory. Under object.lock. */
bool loads_stay_in_memory(const struct cache_object *o);
/* Ends only the loads that have a credit. Under object.lock. */
void loads_end_speculative(struct cache_object *o, int status);
/* A fetch ended: lets loads that wait for the load window fetch, as far as it has room. Under no lock. */
void loads_resume(struct cache *c);
/* It takes @bytes. Under object.lock. */
void loads_pay(struct cache_object *o, uint64_t bytes);
/* Lets loads fetch again whose time has come by @now_ns. When the next one's does, or INT64_MAX. Under no lock. */
int64_t loads_go_on(struct cache *c, int64_t now_ns);

/* read.c: as waits_lack(), without the reads for jobs. Under object.lock. */
bool readers_lack(const struct cache_object *o, uint64_t from, uint64_t to);
/* read.c: bytes came into @s. Under object.lock. */
void waits_arrived(struct cache_object *o, const struct segment *s);
/* read.c: the bytes [@from, @to) will not come: ends the waits that lack some of them. Under object.lock. */
void waits_fail(struct cache_object *o, uint64_t from, uint64_t to, int status, const struct err *err);
/* read.c: the same, but patient waits stay. Under object.lock. */
void waits_fail_impatient(struct cache_object *o, uint64_t from, uint64_t to, int status,
			  const struct err *err);
/* read.c: the latest patient_until_ns of the waits that lack some of [@from, @to). Under object.lock. */
int64_t waits_patient_until(const struct cache_object *o, uint64_t from, uint64_t to);
/* read.c: a fetch ended early or bytes were lost: looks again at what the waits lack. Under object.lock. */
void waits_again(struct cache_object *o);
/* read.c: whether a wait lacks some of [@from, @to); whether one touches it. Under object.lock. */
bool waits_lack(const struct cache_object *o, uint64_t from, uint64_t to);
bool waits_touch(const struct cache_object *o, uint64_t from, uint64_t to);

/* access.c: verifies @b in the background if it is sealed, but not trusted in this boot. Under no lock. */
void object_verify_soon(struct cache_object *o, struct body *b);

/* split.c: for cache.local_stripes. */
extern const struct cache_remote split_ops;

/* timer.c */
MUST_CHECK int timer_start(struct cache *c);
void timer_stop(struct cache *c);
/* The timer looks around at @when_ns (CLOCK_MONOTONIC), or before. */
void timer_at(struct cache *c, int64_t when_ns);

/* An op waits for a buffer: a resume that meets a source not yet paused is repeated. */
void timer_buffer_wait(struct cache *c);
void timer_add(struct wait *w);
void timer_remove(struct wait *w);
/* When this process last resumed after it had not run for a while, as far as reads were waiting; 0: never. */
int64_t timer_resumed_ns(struct cache *c, int64_t now_ns);
/* read.c: ends the waits whose time is over, or extends their deadlines if the source is not at fault. */
void waits_expire(struct cache_object *o, int64_t now_ns);

#endif
