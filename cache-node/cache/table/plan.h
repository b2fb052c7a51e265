/*
 * plan - decides what to fetch of one object, and when.
 *
 * It knows no clock, lock, file or socket: its caller tells it of reads, arrivals and ends, and asks for the next span.
 * A block is absent, in flight (one span covers it: single flight) or here. Readers that go forward get a window ahead
 * of them that doubles from PLAN_WINDOW_MIN to PLAN_WINDOW_BASE each time half of it was read. Beyond that it grows
 * only while its reader has to wait, to four times the measured product of rate and delay. After a reader left a window
 * unread, its next one ends where an equally long run would. Readers that go backwards, or by equal steps, get as much before
 * them as they read that way. Readers that jump get their own blocks alone; while their jumps often land on cached blocks, they
 * also get such neighbours as take next to no time, by what one fetch is worth (plan_span_bytes()). A load
 * gets all that is absent, from the front; so does a file of which three quarters are here, since only a complete one can
 * be passed through.
 *
 * Threads: the owner's lock. Memory: two bits a block.
 */
#ifndef CACHE_NODE_CACHE_TABLE_PLAN_H
#define CACHE_NODE_CACHE_TABLE_PLAN_H

#include <stdint.h>

#include "common/base/attr.h"

#define PLAN_WINDOW_MIN   (UINT64_C(1) << 20)  /* bytes */
#define PLAN_WINDOW_BASE  (UINT64_C(64) << 20) /* bytes */
#define PLAN_SPAN_MAX     (UINT64_C(16) << 20) /* bytes */
#define PLAN_STEPS_MAX    32                   /* that are read ahead of a reader who goes by equal ones */
#define PLAN_JUMP_PART    16                   /* a widened jump fetches the rest of such a part of a fetch */
#define PLAN_STREAMS      16 /* readers told apart at first; the one that read longest ago is forgotten ... */
#define PLAN_STREAMS_MAX  256 /* ... unless it has a handle and just read: then there are more, up to this */
#define PLAN_LOAD_BYTES   (UINT64_C(32) << 20)  /* what a load keeps in flight at least, ... */
#define PLAN_LOAD_SPANS   2                     /* ... and so many fetches at least */
#define PLAN_URGENT_BYTES (UINT64_C(192) << 20) /* what an urgent load keeps in flight at least */

struct plan;

enum plan_kind { PLAN_READ = 1, PLAN_AHEAD, PLAN_LOAD };

struct plan_span {
	uint64_t first; /* block */
	uint64_t count; /* blocks, at least 1 */
	enum plan_kind kind;
};

/* A plan for an object of @size bytes (at least 1) in blocks of @block_bytes (a power of two, at most PLAN_WINDOW_MIN),
 * all absent. 0 and *ret is the caller's, or -ENOMEM. */
MUST_CHECK int plan_new(uint64_t size, uint32_t block_bytes, struct plan **ret);
struct plan *plan_free(struct plan *p); /* NULL is fine; returns NULL */
DEFINE_CLEANUP(struct plan *, plan_free)

/* @worth bytes come from the source in the time of a first byte. A fetch takes at most @span bytes, and ends at a multiple of that.
 * Both are multiples of PLAN_WINDOW_MIN, the value at first, up to PLAN_SPAN_MAX. */
void plan_span_bytes(struct plan *p, uint64_t worth, uint64_t span);

/* How often fetches may double in size and halve in number, because read-ahead has kept up with the readers for long. */
unsigned plan_doublings(const struct plan *p);

/* Windows and loads grow beyond their base sizes only up to @bytes; at first they do not. */
void plan_window_limit(struct plan *p, uint64_t bytes);

/* A fetch succeeded after @took_ns, in which all fetches of the object delivered @bytes. */
void plan_fetched(struct plan *p, uint64_t bytes, int64_t took_ns);

/* Whether read-ahead has to wait in memory, because no tier keeps it. Then a window grows beyond two fetches only while its reader
 * has to wait, and jumps are never widened. False at first. */
void plan_in_memory(struct plan *p, bool in_memory);

/* A window does not cross a multiple of this before its reader does. 0, as at first: there is no such limit. */
void plan_stop_windows_at(struct plan *p, uint64_t multiple);

/* While @suspended, readers that go forward get no window, unless they said how far they will read. False at first. */
void plan_suspend_windows(struct plan *p, bool suspended);

/* Whether the reader that just read at @offset follows no pattern, so that nothing near that read is wanted. */
bool plan_is_random(const struct plan *p, uint64_t offset, uint64_t stream);

/* These blocks came, or went. */
void plan_here(struct plan *p, uint64_t first, uint64_t count);
void plan_lost(struct plan *p, uint64_t first, uint64_t count);

/* A reader of @stream (0: guessed by where it reads) reads here. Only tells streams apart; length is at least 1. */
void plan_read(struct plan *p, uint64_t offset, uint64_t length, uint64_t stream);

/* After plan_read(): a job that has read one file from start to end will probably read the next one too. So a scan that ends
 * leaves its window in *@inherited, and one that begins takes it from there. A wrong guess costs at most the last file's size. */
void plan_inherit_window(struct plan *p, _Atomic uint64_t *inherited);

/* As plan_read() for a reader that has read up to @next and will read exactly up to @until. @stream is not 0. */
void plan_read_until(struct plan *p, uint64_t next, uint64_t until, uint64_t stream);

/* Many nodes read this file in step, and so from the same few owners. While a sequential reader is at it, also fetch all of it,
 * in pieces from many stripes at once. Nodes of one @group use the same order. */
void plan_spread(struct plan *p, uint32_t group);

/* That reader gave up: nothing more is wanted ahead of it. Should it read on, its window begins anew. */
void plan_gave_up(struct plan *p, uint64_t offset, uint64_t stream);

/* Loads that want the object; none at first. */
void plan_loads(struct plan *p, uint32_t loads);

/* Whether readers wait for the load. It then starts with a large window, and continues from their last miss. False at first. */
void plan_urgent_load(struct plan *p, bool is_urgent);
bool plan_is_urgent(const struct plan *p);

/* The next fetch of a load takes @bytes at most, a multiple of a block; 0: there is none for now. PLAN_SPAN_MAX at first. */
void plan_load_most(struct plan *p, uint64_t bytes);

/* A fetch failed: nothing more is read ahead until somebody reads again. */
void plan_calm(struct plan *p);

/* The last reader went: nothing more is read ahead, but what is mostly here is completed. */
void plan_left(struct plan *p);

/* The next span that the read of @length bytes at @offset lacks, marked as in flight; false when all is here or in flight.
 * Up to @room bytes more are taken along where a stream will want them. */
MUST_CHECK bool plan_next_read(struct plan *p, uint64_t offset, uint64_t length, uint64_t room,
			       struct plan_span *ret);

/* The next span to read ahead or to load within @room bytes, marked as in flight. False: none. *ret_short says that there
 * would be one with more room. */
MUST_CHECK bool plan_next(struct plan *p, uint64_t room, struct plan_span *ret, bool *ret_short);

/* The fetch of @span ended: what of it did not arrive is absent again. */
void plan_ended(struct plan *p, const struct plan_span *span);

/* Whether something is absent and all of that is wanted: by loads, or since most is here. */
bool plan_wants_rest(const struct plan *p);

/* Whether a stream or a load still wants some of these blocks. */
bool plan_wants(const struct plan *p, uint64_t first, uint64_t count);

/* Whether a stream is about to read some of these blocks, or, going forward, just did: requests come out of order. */
bool plan_reads_soon(const struct plan *p, uint64_t first, uint64_t count);

/* For tests and checks: the state of one block. */
bool plan_is_here(const struct plan *p, uint64_t block);
bool plan_in_flight(const struct plan *p, uint64_t block);

/* Ends the process if an invariant is broken. */
void plan_check(const struct plan *p);

#endif
