/*
 * body - the file and sidecar of one object, open; or its record in a pack (pack.h).
 *
 * Life: made or opened PARTIAL, sealed once, unlinked once; open users keep reading an unlinked one. Counted references:
 * the last one closes.
 *
 * Threads: reads and writes of different blocks from any thread. Seal, verify and unlink exclude each other: the caller
 * serialises them.
 */
#ifndef CACHE_NODE_STORAGE_BODY_H
#define CACHE_NODE_STORAGE_BODY_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "cache-node/storage/sidecar.h"
#include "cache-node/storage/tier.h"
#include "cache-node/storage/io/io.h"

struct body_checks {
	_Atomic uint8_t bits; /* of eight blocks */
};

struct body {
	struct tier *tier;
	struct hash256 id;
	struct validator validator;
	char key[SIDECAR_KEY_BYTES];
	_Atomic uint16_t
		share; /* number of the share that it is counted in; changed before others use it, or when sealed */
	uint64_t size, blocks;
	pack_place place;      /* 0: it has files of its own; else no descriptor stays open */
	uint64_t record_bytes; /* in its pack */
	int64_t found_ns;      /* when the bytes that it was opened with were written last, since 1970 */
	uint8_t boot[SIDECAR_BOOT_BYTES]; /* this boot */
	int fd;        /* -1: this process has few left, and the file is opened for each use */
	int direct_fd; /* the same file for writes past the page cache; -1: none are possible, or it is sealed */
	int side_fd; /* of its sidecar; -1: the same as for fd, and once it is sealed, which changes it no more */
	int kept; /* descriptors that it has of those that files may keep (tier.h) */
	uint8_t *
		side; /* the sidecar, as its file has it: read, not mapped, since a failing disk makes a mapping SIGBUS */
	size_t side_len;
	void *_Atomic record;        /* owned; of uncached_read_record(), until its first read; may be NULL */
	void *map;                   /* of all its bytes, made once by view.h; NULL: none. Under lock */
	struct body_checks *checked; /* of blocks that were read and verified; may be NULL */
	pthread_mutex_t marks_lock;  /* bits change and are written under it; before the next */
	atomic_uint_fast64_t have;   /* blocks whose bit is set */
	pthread_mutex_t lock;        /* of the three below */
	uint64_t charged;            /* bytes taken of the tier for it; given back by body_unlink() */
	uint64_t due;                /* that it will take, too (tier_due()) */
	bool unlinked;
	bool reserved;          /* of it, tier.reserved has as much */
	atomic_int writing;     /* writes that began and did not end */
	atomic_uint writes;     /* that ended; it wraps */
	atomic_bool sealing;    /* it is being read back for that (seal.h) */
	atomic_bool past_cache; /* some of it was written past the page cache */
	atomic_bool sealed;
	atomic_bool
		unverified; /* sealed in another boot, or begun by another process, and not yet verified as a whole */
	atomic_int refs;
};

struct body_spec {
	struct hash256 id;
	uint64_t size;
	struct validator validator;
	const char *key;          /* borrowed */
	uint64_t base, file_size; /* of a stripe: its offset in the file, and the file's size */
	uint16_t share;           /* that it is counted in; of an opened one: if its sidecar names none */
	uint8_t boot[SIDECAR_BOOT_BYTES];
	bool reserved;    /* of it, tier.reserved has as much */
	uint64_t due;     /* of tier_due(), for a partial one: it is the body's on success */
	pack_place place; /* where it lies, of one that is opened */
	bool prefetch;    /* a packed one's bytes are read from the disk in one request with its sidecar */
};

/* Makes a partial body with no blocks. 0; -ENOSPC, -EDQUOT when the tier has no room for the sidecar, or the share may not have
 * it; -errno. */
MUST_CHECK int body_create(struct tier *t, const struct body_spec *spec, struct body **ret);

/* All of an object; borrowed. */
struct body_whole {
	const uint8_t *bytes;
	const uint32_t *crcs; /* CRC32C of each block */
};

/* Makes a sealed body of an object of which all bytes are at hand, with the fewest steps: small objects come by the thousand. */
MUST_CHECK int body_create_sealed(struct tier *t, const struct body_spec *spec,
				  const struct body_whole *whole, struct body **ret);

/* Bytes that the record of an object takes in a pack; less than PACK_BLOCK if it goes into cells. */
uint64_t body_record_bytes(const struct body_spec *spec);

/* The record of an object of at most PACK_OBJECT_MAX bytes with CRC32C @crc: its first PACK_BLOCK bytes, before those of the
 * object. Returns the length of its origin. */
uint32_t body_encode_packed(const struct tier *t, const struct body_spec *spec, uint32_t crc,
			    uint8_t ret[PACK_BLOCK]);
/* The sealed body whose record was appended to a pack, at @spec->place; body_record_bytes() of the tier's room were taken for
 * spec->share. 0, -ENOMEM: the caller gives back record and room. */
MUST_CHECK int body_new_packed(struct tier *t, const struct body_spec *spec, const uint8_t record[PACK_BLOCK],
			       struct body **ret);

/* Opens what the tier holds of an object. @charged: bytes that spec->share was charged with before, 0: measured and charged now,
 * to the share that its sidecar names; @charged_sealed: it was counted as sealed then. Afterwards it is charged with what its
 * sidecar marks, and bytes beyond that are gone.
 * 0, -ENOENT when there is nothing, or nothing that is valid (removed then, one log line), -errno. */
MUST_CHECK int body_open(struct tier *t, const struct body_spec *spec, uint64_t charged, bool charged_sealed,
			 struct body **ret);

/* Counts references; the last body_unref() closes the file and frees. */
struct body *body_ref(struct body *b);
struct body *body_unref(struct body *b); /* NULL is fine; returns NULL */
DEFINE_CLEANUP(struct body *, body_unref)

static inline bool body_has(const struct body *b, uint64_t block)
{
	return sidecar_has(b->side, block);
}

static inline bool body_full(const struct body *b)
{
	return atomic_load(&b->have) == b->blocks;
}

/* Begins to write whole blocks (the object's last one may be short) from block @first on, with @direct past the page cache if that
 * is possible. 0: *ret is for io_write(), and body_write_end() must follow; -ENOSPC, -EDQUOT, -ENOENT. */
MUST_CHECK int body_write_begin(struct body *b, uint64_t first, const uint8_t *bytes, size_t len, bool direct,
				struct io_write *ret);
/* @result is what became of @w, and @len as before; @crcs: CRC32C of each block. Writes what is left of the bytes, their CRCs and
 * their bits. 0, -errno. */
MUST_CHECK int body_write_end(struct body *b, const struct io_write *w, size_t len, const uint32_t *crcs,
			      int result);
/* CRC32C of each block of bytes that begin at one. */
void body_sum(const uint8_t *bytes, size_t len, uint32_t *ret);
/* All at once, of at most 16 blocks, through the page cache. */
MUST_CHECK int body_write(struct body *b, uint64_t first, const uint8_t *bytes, size_t len);

/* Reads @len bytes whose blocks are there. Blocks that are read whole are verified. 0; -ERR_CORRUPT with the bad block,
 * which was dropped if the body is partial; -EIO and the like, with the block dropped too. */
MUST_CHECK int body_read(struct body *b, uint64_t offset, uint8_t *buf, size_t len, uint64_t *ret_bad);

/* Reads blocks from *@next to before @end in order and verifies them; *@next moves behind those that are right. Only of a full
 * one with files of its own. Without @keep their pages leave the page cache. @buf holds SIDECAR_BLOCK_BYTES. 0; -EAGAIN: a
 * block is not there any more; -ENOENT: it was evicted, or sealed by another; no means (tier_lacks_means()); or as body_read(),
 * of block *@next. */
MUST_CHECK int body_read_back(struct body *b, uint64_t *next, uint64_t end, bool keep, uint8_t *buf);

/* Whether all blocks of these bytes were read whole, and were right, since it was opened or they were written last. */
bool body_checked(const struct body *b, uint64_t offset, size_t len);

/* Takes the mark of a block away, if it is set and the body is not sealed. */
void body_forget(struct body *b, uint64_t block);

/* Whether it can be sealed: all of it is there, and nobody writes some of it a second time. */
static inline bool body_ripe(const struct body *b)
{
	return body_full(b) && atomic_load(&b->writing) == 0;
}

/* Seals a full body. 0, -EAGAIN when it is not full (a reader dropped a bad block) or is being written to, -errno. */
MUST_CHECK int body_seal(struct body *b);

/* Verifies blocks of a sealed body; with its last one it is trusted in this boot, so those before @first were. @buf holds
 * SIDECAR_BLOCK_BYTES. 0, -ERR_CORRUPT, -ENOENT: it was evicted, -errno. */
MUST_CHECK int body_verify(struct body *b, uint64_t first, uint64_t end, uint8_t *buf);

/* A new read-only descriptor of a sealed body, the caller's; -ENOENT: it lies in a pack, or was evicted; -errno. */
MUST_CHECK int body_file(struct body *b);

/* It takes another share's room, which its sidecar learns when it is sealed or verified. Before others use it. */
void body_adopt(struct body *b, uint16_t share);
/* A sealed one that was charged to another share already: its sidecar and the log of its tier learn that. */
void body_own(struct body *b, uint16_t share);

/* Bytes it is charged with. */
uint64_t body_charged(struct body *b);

/* Takes its names away and gives its bytes back to the tier, once nobody else has it open (linger.h); returns them. Once: later
 * calls return 0. */
uint64_t body_unlink(struct body *b);

#endif
