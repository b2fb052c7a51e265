/*
 * tier - one directory that holds object files: names, room, health.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_STORAGE_TIER_H
#define CACHE_NODE_STORAGE_TIER_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "cache-node/storage/behind.h"
#include "cache-node/storage/config.h"
#include "cache-node/storage/journal.h"
#include "cache-node/storage/open_packs.h"
#include "cache-node/storage/pack.h"
#include "cache-node/storage/share.h"
#include "common/base/err.h"

/* What can be done with a tier (docs/design/storage.md). */
enum tier_state {
	TIER_WORKS = 0,
	TIER_DOUBTED,   /* it gave an error: nothing new goes there until somebody looked at it (health.h) */
	TIER_READ_ONLY, /* what is there is served, nothing new goes there */
	TIER_FAILED /* its device gives errors: nothing is known of what it holds, and nothing is asked of it */
};

/* Files of objects that stay open between two uses. A process may have so many descriptors, and some must be left for connections
 * to stores and for those who ask the node: beyond this limit a file is opened for each use. */
struct descriptors {
	atomic_long kept;
	long max;
};

#define TIER_DESCRIPTORS \
	(6 + PACK_ENDS) /* of a tier itself: its folder three times, "objects", two logs, the ends of packs */

#define TIER_UNIT_MAX 65536u /* the largest block or page */

struct tier {
	enum cache_tier_kind kind;
	char name[256];
	int dir_fd; /* its own folder; -1: it could not be opened, and this process does without the tier */
	atomic_int objects_fd;           /* the folder "objects"; -1: it could not be opened yet */
	struct shares *shares;           /* borrowed; whose the bytes are. NULL: nobody counts */
	struct descriptors *descriptors; /* borrowed; of all tiers. NULL: no limit */
	struct cache_tier_config config; /* without name and descriptor */
	_Atomic uint64_t bytes_max; /* config.bytes_max, or less while the file system is short of space */
	atomic_bool has_overlays;   /* it has had some, so their size is polled */
	_Atomic uint64_t overlay_wanted; /* room that is being made for new ones */
	atomic_uint_fast64_t used;       /* bytes charged: files and sidecars */
	atomic_uint_fast64_t due;        /* that objects which are being filled will take, too */
	atomic_uint_fast64_t
		wanted; /* room that a load waits for (reservation.h); 0: none does, or eviction just looked for it */
	atomic_uint_fast64_t unwritten; /* bytes of buffers that are queued for it */
	_Atomic int64_t slow_until_ns;  /* set when it held buffers that an idle disk could have used */
	atomic_uint_fast64_t reserved;  /* of due, what loads were promised */
	atomic_uint reservations;       /* loads that have their place here */
	atomic_bool pressure;           /* a write found it full */
	bool crowded;                   /* mover.lock: the mover is to make room here */
	atomic_bool stuck;              /* eviction found nothing more that may go */
	atomic_uint_fast64_t objects;   /* of which so many objects */
	atomic_uint_fast64_t sealed, evicted, evicted_bytes;
	struct lingerer *lingerers; /* linger.h; owned; lingerers_lock */
	size_t lingerer_count;      /* lingerers_lock */
	int64_t linger_next_ns;     /* lingerers_lock: not looked at before; CLOCK_MONOTONIC */
	pthread_mutex_t lingerers_lock;
	atomic_uint_fast64_t lingering;  /* bytes of them, which `used` contains */
	struct pack_end ends[PACK_ENDS]; /* each of one writer */
	struct pack_cells cells;
	struct pack_space space;
	struct open_packs open_packs;
	uint32_t block_bytes; /* in which its file system allocates; constant */
	uint8_t pack_mark[PACK_MARK_BYTES];
	_Atomic uint64_t next_pack, own_packs; /* numbers */
	atomic_bool without_packs;             /* its file system cannot have them */
	struct behind behind;                  /* what its disk has yet to write */
	struct journal *journal;               /* what comes and goes; owned; NULL: nobody notes it */
	atomic_uint_fast64_t claimed;          /* objects that it told of at the start */
	atomic_uint_fast64_t slack;            /* records that its log may have beyond two for each object */
	atomic_int_fast64_t retry_ns;          /* when a log may be made again; CLOCK_MONOTONIC */
	uint8_t mark;           /* table.lock: of the entries that the last log was made from */
	atomic_bool noting_all; /* the next log is being made: who stops to be live is noted */
	atomic_uint_fast64_t moved, moved_bytes; /* objects that came from another tier */
	atomic_uint_fast64_t spared;             /* victims that stayed for what the page cache had of them */
	uint32_t usual,
		since_spared; /* hotness.c's: the part of a victim that is in memory; victims since the last spared one */
	atomic_uint_fast64_t viewed;  /* bytes of bodies that are mapped (view.h) */
	_Atomic uint64_t trust[2];    /* the mark of what is believed now (trust.h) */
	atomic_int state;             /* enum tier_state; all changes but the first doubt are health.c's */
	atomic_int why;               /* the -errno behind the state */
	atomic_int_fast64_t since_ns; /* of the state, since 1970 */
	atomic_uint_fast64_t failures;
	atomic_bool written;        /* since its device was last asked whether all arrived */
	atomic_bool look;           /* its files are to be looked at again, by the evictor */
	atomic_bool known;          /* all were: what is neither live nor indexed is not there */
	void (*doubted)(void *ctx); /* somebody should look at it now; under any lock. NULL: nobody does */
	void *doubted_ctx;
	int64_t next_look_ns, wait_ns; /* health.c's, CLOCK_MONOTONIC */
	int64_t next_sync_ns;
};

/* The last two are of a copy that is being made (mover.h); the scan removes them. */
enum tier_file { TIER_PART, TIER_DATA, TIER_SIDE, TIER_COPY, TIER_COPY_SIDE };
#define TIER_PATH_BYTES 80

/* Makes "objects" below the tier's directory. A device that gives errors is a tier that has failed, no error. 0, -errno with words.
 * tier_done() ends it, also after a failure. */
MUST_CHECK int tier_init(struct tier *t, const struct cache_tier_config *config, struct err *err);
void tier_done(struct tier *t);

/* Opens the folder "objects" if it is not open yet, and finds out what may be believed there in @boot. 0, -errno. */
MUST_CHECK int tier_open_folder(struct tier *t, const uint8_t boot[SIDECAR_BOOT_BYTES]);
/* Nothing that lies there is believed without a look at its bytes, in this process. */
void tier_distrust(struct tier *t);
/* The mark that sidecars of what is written now get. */
void tier_trust(const struct tier *t, uint8_t ret[SIDECAR_BOOT_BYTES]);

static inline enum tier_state tier_state(const struct tier *t)
{
	return (enum tier_state)atomic_load(&t->state);
}

/* From now on what comes and goes is noted in a log in the tier's folder, which a former process may have left. Where it cannot be,
 * all files are looked at at the next start. After tier_open_folder(). 0, -ENOMEM, -errno. */
MUST_CHECK int tier_remember(struct tier *t);
void tier_note(struct tier *t, const struct journal_record *r);
/* The same of many: written by tier_noted(), or with the next note. */
void tier_note_late(struct tier *t, const struct journal_record *r);
void tier_noted(struct tier *t);
/* Whether its journal should be rewritten now. */
bool tier_journal_is_due(struct tier *t);

/* The bytes that its size, its overlays and the free space of the file system leave to the cache. */
uint64_t tier_capacity(const struct tier *t);

/* Sets bytes_max by that. Any thread. */
void tier_fit_to_disk(struct tier *t);

/* The free bytes of its file system beyond those that it must leave free; 0 if they are unknown. */
uint64_t tier_spare_bytes(const struct tier *t);

/* Whether so much is used that eviction should begin. */
bool tier_is_high(const struct tier *t);
/* What it leaves: the low watermark, or less where a load waits for room. */
uint64_t tier_goal(const struct tier *t);

/* Whether its disk has lately held back writes to other tiers. */
bool tier_is_slow(const struct tier *t);
/* It ended: @stuck, since nothing more may go. */
void tier_relieved(struct tier *t, bool stuck);

/* "ab/cdef....part", below objects_fd. */
void tier_path(const struct hash256 *id, enum tier_file file, char out[TIER_PATH_BYTES]);

/* The object that "<folder>/<name>" belongs to. 0, -EINVAL for a name we never write. */
MUST_CHECK int tier_parse(const char *folder, const char *name, struct hash256 *ret_id,
			  enum tier_file *ret_file);

/* An object begins to be filled that will take so many bytes: others are to look for another tier, if this one has no room left for
 * theirs. False: that is so for this one, with @now. Else tier_due_less() follows, as they are taken or given up. */
MUST_CHECK bool tier_due(struct tier *t, uint64_t bytes, bool now);
void tier_due_less(struct tier *t, uint64_t bytes);
/* Whether it has room for them, below what eviction begins at. */
bool tier_has_room(const struct tier *t, uint64_t bytes);

/* Takes @bytes of the tier's room for a share. 0; -ENOSPC: it has not so much; -EBUSY: it is doubted; -EIO: it takes nothing;
 * -EDQUOT: the share may not. */
MUST_CHECK int tier_take(struct tier *t, uint16_t share, uint64_t bytes);
/* Takes them beyond all limits: they are there already. */
void tier_add(struct tier *t, uint16_t share, uint64_t bytes);
void tier_give(struct tier *t, uint16_t share, uint64_t bytes);

/* An object came (@sealed or not), or left. */
void tier_came(struct tier *t, uint16_t share, bool sealed);
void tier_left(struct tier *t, uint16_t share, bool sealed);

/* The object of a body of @bytes takes another share's room. */
void tier_move(struct tier *t, uint16_t from, uint16_t to, uint64_t bytes);

/* Whether @code says nothing of a file: this process, or the machine, had no descriptor or memory left to look at it. */
static inline bool tier_lacks_means(int code)
{
	return code == -EMFILE || code == -ENFILE || code == -ENOMEM;
}

/* Opens a file of an object, close-on-exec and never through a link; with O_CREAT makes its folder too. While no descriptor is
 * left it waits, up to a second. fd or -errno. */
MUST_CHECK int tier_open(struct tier *t, const struct hash256 *id, enum tier_file file, int flags);

/* The same of a file below objects_fd that is no object's own. */
MUST_CHECK int tier_open_at(const struct tier *t, const char *path, int flags, mode_t mode);

/* Whether @count more files of objects may stay open; then tier_keeps_less() ends it. */
MUST_CHECK bool tier_keeps(struct tier *t, int count);
void tier_keeps_less(struct tier *t, int count);

/* When a file was written last, nanoseconds since 1970; 0 where that cannot be said. */
struct stat;
int64_t tier_time(const struct stat *st);

/* The header of the sidecar of an object, which lies at @place; false: there is none that is good. The table behind it is checked
 * when the object is opened. */
MUST_CHECK bool tier_header(struct tier *t, const struct hash256 *id, pack_place place,
			    struct sidecar_header *ret);
/* The origin of the object with that header; *ret borrows from @buf. False if it has none, or it cannot be read. */
bool tier_origin(struct tier *t, const struct sidecar_header *h, pack_place place,
		 uint8_t buf[SIDECAR_ORIGIN_MAX], struct sidecar_origin *ret);

/* Gives a file of an object another name. 0, -errno. */
MUST_CHECK int tier_rename(struct tier *t, const struct hash256 *id, enum tier_file from, enum tier_file to);

/* The finished copy of an object, for which @bytes were taken, gets its name: it is a sealed object of the tier. False: it could
 * not, and is dropped. */
MUST_CHECK bool tier_take_copy(struct tier *t, const struct hash256 *id, uint16_t share, uint64_t bytes,
			       int64_t used_ns);
/* Removes what there is of a copy and gives its bytes back. */
void tier_drop_copy(struct tier *t, const struct hash256 *id, uint16_t share, uint64_t bytes);

/* Removes all files of an object, and notes that. Of a tier that failed they are found, if it works again. */
void tier_unlink(struct tier *t, const struct hash256 *id);

/* The files alone: the object lies in a pack by now. */
void tier_unlink_files(struct tier *t, const struct hash256 *id);
/* Removes a sealed object of @bytes that lies at @place, in a pack or in files of its own. */
void tier_remove(struct tier *t, const struct hash256 *id, pack_place place, uint64_t bytes);

/* Whether an -errno speaks against the device, rather than of one file, a limit or memory. */
bool tier_blames(int code);
/* Looks at the -errno of an operation on the tier, which may cast doubt on it. Returns @code. Under any lock. */
int tier_judge(struct tier *t, int code);

/* @bytes of a file as the tier's file system counts them. */
static inline uint64_t tier_round(const struct tier *t, uint64_t bytes)
{
	return (bytes + t->block_bytes - 1) / t->block_bytes * t->block_bytes;
}

/* What an object of @size bytes takes there in files of its own. */
static inline uint64_t tier_object_bytes(const struct tier *t, uint64_t size)
{
	return tier_round(t, size) + tier_round(t, sidecar_bytes(size));
}

#endif
