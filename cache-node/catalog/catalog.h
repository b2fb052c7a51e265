/*
 * catalog - what the masters agree on about datasets, as this node holds it: versions, the chunks they name, and who may build the
 * next one (docs/design/versions.md).
 *
 * A version is held when all its chunks lie in the state folder. Whatever looks or opens reads that folder alone, and works with no
 * master; what asks them says so. A head moves by compare-and-set under a fenced lease. Versions that are open are pinned at the
 * masters, by a thread that nobody waits for.
 *
 * Threads: all calls from any thread; those that ask the masters from one at a time for each dataset. Datasets are named
 * "namespace/name".
 */
#ifndef CACHE_NODE_CATALOG_CATALOG_H
#define CACHE_NODE_CATALOG_CATALOG_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/manifest/manifest.h"

#define CATALOG_NAME_MAX 318 /* 63 + 1 + 253 bytes and a NUL */

struct catalog;
struct masters;
struct neighbours;
struct tls;

struct catalog_head {
	uint64_t version;     /* 1, 2, ...; 0: the dataset has none yet */
	struct hash256 root;  /* of its manifest */
	int64_t committed_ns; /* since 1970 */
	uint64_t config;      /* hash of the sources it was built from; a changed spec needs a new sync */
};

/* Opens (and makes, mode 0700) what is held below @dir_fd, which is duplicated. 0, -errno with words; -EBUSY when another process
 * has it open. */
MUST_CHECK int catalog_new(int dir_fd, struct catalog **ret, struct err *err);

/* No manifest of it may be open, and no call under way. */
struct catalog *catalog_free(struct catalog *c);
DEFINE_CLEANUP(struct catalog *, catalog_free)

/* Whom to ask, once; both are borrowed for the catalog's life. Who wants to ask before waits for this. 0, -errno. */
MUST_CHECK int catalog_attach(struct catalog *c, struct masters *m, struct tls *tls);

/* ---- other nodes ---- */

/* Gives them the chunks that are held, at @address, from now on; once. @tls is borrowed for the catalog's life. 0; -errno with
 * words. */
MUST_CHECK int catalog_serve(struct catalog *c, const char *address, struct tls *tls, struct err *err);

/* Those that are asked for what no master gives. Once it is attached; borrowed for its life. */
struct neighbours *catalog_neighbours(struct catalog *c);

struct catalog_traffic {
	uint64_t of_masters, of_nodes; /* chunks that were fetched */
	uint64_t wrong;                /* that came with another hash */
	uint64_t given_bytes;          /* to other nodes */
};
/* Since it was made. */
struct catalog_traffic catalog_traffic(struct catalog *c);

/* ---- what is held ---- */

/* The newest version, or -ENOENT where there is none. */
MUST_CHECK int catalog_head_get(struct catalog *c, const char *dataset, struct catalog_head *ret);

/* All versions, the head's too, newest first, owned by the caller (mem_free()). 0, with none where there is no dataset; -errno. */
MUST_CHECK int catalog_versions(struct catalog *c, const char *dataset, struct catalog_head **ret,
				size_t *ret_count);

/* One of them, or -ENOENT. */
MUST_CHECK int catalog_version_get(struct catalog *c, const char *dataset, uint64_t version,
				   struct catalog_head *ret);

#define CATALOG_NOTE_MAX (8u << 20)

/* The note of a version, held while it was the newest, owned by the caller (mem_free()). 0, -ENOENT, -EFBIG, -errno. */
MUST_CHECK int catalog_note_get(struct catalog *c, const char *dataset, uint64_t version, uint8_t **ret,
				size_t *ret_len);

/* Opens a manifest of the dataset; the caller frees it. Until then its chunks stay, and its version does. As manifest_open(). */
MUST_CHECK int catalog_open(struct catalog *c, const char *dataset, const struct hash256 *root,
			    struct manifest **ret, struct err *err);

/* In another life of a dataset, or in another cluster, the same numbers name other versions. */
struct catalog_life {
	uint64_t cluster, dataset; /* as the masters number them; 0: not known */
};

/* The life that what is held is of. */
struct catalog_life catalog_life_get(struct catalog *c, const char *dataset);

/* From now on it is @life: what is held of another one is dropped, and that is logged. 1: it was another; 0; -errno. */
MUST_CHECK int catalog_life_set(struct catalog *c, const char *dataset, struct catalog_life life);

/* Holds nothing of the dataset any more; catalog_collect() takes the chunks. 0, also when there is none. */
MUST_CHECK int catalog_dataset_delete(struct catalog *c, const char *dataset, struct err *err);

/* The same of each one of which @stays says no. 0 or -errno. */
MUST_CHECK int catalog_keep(struct catalog *c, bool (*stays)(void *ctx, const char *dataset), void *ctx);

struct catalog_collected {
	uint64_t chunks, bytes; /* removed */
};
/* Removes the chunks that no version, no open manifest and no build that runs has a use for. 0, or -errno with words: then some
 * may be left for the next time, and none went that is used. */
MUST_CHECK int catalog_collect(struct catalog *c, struct catalog_collected *ret, struct err *err);

/* ---- what asks the masters: where they do not answer within some seconds, -ERR_NOT_LEADER with words ---- */

struct catalog_followed {
	bool anew;                   /* it is another life: nothing that was held is any more */
	uint64_t added;              /* versions that were fetched */
	uint64_t dropped;            /* that the masters keep no more */
	uint64_t open;               /* the same, but they stay while they are open */
	struct catalog_head skipped; /* the newest, if catalog_follow_small() left it out; else version 0 */
	struct manifest_stats stats; /* of that one */
};

/* Holds the versions that the masters keep, the newest first, and no others. *ret is set also where a part failed. 0; -ENOENT with
 * words: they know no such dataset; -errno with words. */
MUST_CHECK int catalog_follow(struct catalog *c, const char *dataset, struct catalog_followed *ret,
			      struct err *err);

/* The same, but fetches no version if the newest has more than @entries_max entries and is not held yet. */
MUST_CHECK int catalog_follow_small(struct catalog *c, const char *dataset, uint64_t entries_max,
				    struct catalog_followed *ret, struct err *err);

/* The right to build the next version of a dataset: one in the cluster has it. It is renewed until it is dropped. */
struct catalog_lease {
	const char *dataset; /* borrowed */
	uint64_t token, build;
	uint64_t generation;        /* of the spec that the masters have */
	struct catalog_head newest; /* that they have */
	bool is_held;               /* that one; else nobody could give it */
};

/* Takes it, and follows. A lease that a dead process of this node left is taken over. 0; -EBUSY: another node builds; as
 * catalog_follow(). */
MUST_CHECK int catalog_lease_take(struct catalog *c, const char *dataset, struct catalog_lease *ret,
				  struct catalog_followed *ret_followed, struct err *err);
void catalog_lease_drop(struct catalog *c, const struct catalog_lease *lease);

/* Where a build puts its chunks: they stay here until its lease is dropped, and for as long as a version names them. Valid as long
 * as @c. */
struct manifest_sink catalog_chunk_sink(struct catalog *c);

struct catalog_note {
	const uint8_t *bytes;
	size_t len;        /* 1 to CATALOG_NOTE_MAX */
	bool is_automatic; /* of a new version: nobody has asked for it */
};

/* Makes the manifest of @head->root, which was put, the next version, of @head->config and with @note; fills in the rest of @head.
 * When it returns 0 a majority of the masters has all of it, and it is held. -ERR_LEASE_LOST; -ENOSPC and the like, with words. */
MUST_CHECK int catalog_head_move(struct catalog *c, const struct catalog_lease *lease,
				 struct catalog_head *head, struct catalog_note note, struct err *err);

/* Makes @note that of the newest version, unless it is. As above. */
MUST_CHECK int catalog_note_move(struct catalog *c, const struct catalog_lease *lease,
				 struct catalog_note note, struct err *err);

/* Waits until the masters know which versions are open, at most @timeout_ns. */
void catalog_settle(struct catalog *c, int64_t timeout_ns);

#endif
