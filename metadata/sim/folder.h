/*
 * folder - a virtual one for chunks: files in memory, whose bytes and whose names are each durable or not. A power cut keeps or
 * loses what was not.
 */
#ifndef METADATA_SIM_FOLDER_H
#define METADATA_SIM_FOLDER_H

#include <stdint.h>

#include "common/base/rng.h"
#include "metadata/chunk/shelf.h"

#define FOLDER_FILES_MAX 512u
#define FOLDER_FILE_MAX  256u /* bytes */

struct folder_file {
	char name[HASH256_HEX], durable_name[HASH256_HEX]; /* "": it has none */
	bool is_synced;
	bool is_safe;        /* it is all that: synced, durably named, and named by its hash */
	struct hash256 hash; /* of its bytes, when they were synced */
	uint32_t len;
	uint8_t bytes[FOLDER_FILE_MAX];
};

/* All zero: an empty one that works. */
struct folder {
	struct folder_file *files;
	uint32_t count, room;
	bool full;
	bool nearly_full;  /* only what is urgent can be written */
	uint32_t fails_in; /* that call from now, and all behind it, do nothing and answer -EIO; 0: none */
	bool fails;
};

/* `folder` is a struct folder. */
extern const struct shelf_ops folder_ops;

/* Frees all files. */
void folder_done(struct folder *f);

/* The power goes. */
void folder_power_cut(struct folder *f, struct rng *rng);

/* Whether the chunk is there and right, and a power cut would leave it so. */
bool folder_holds(const struct folder *f, const struct hash256 *hash);

/* Its file, whatever is in it; NULL: there is none. */
struct folder_file *folder_file_of(const struct folder *f, const struct hash256 *hash);

/* A bit of the file rots. */
void folder_rot(struct folder_file *file, struct rng *rng);

/* How many files have a name. */
uint32_t folder_named(const struct folder *f);

#endif
