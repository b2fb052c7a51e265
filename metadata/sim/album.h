/*
 * album - a virtual folder for snapshots: files in memory, whose bytes and whose names are each durable or not. A power cut keeps,
 * tears or loses what was not.
 */
#ifndef METADATA_SIM_ALBUM_H
#define METADATA_SIM_ALBUM_H

#include <stdint.h>

#include "common/base/rng.h"
#include "metadata/node/snapshot_folder.h"

#define ALBUM_FILES_MAX 16u

struct album_file {
	char name[SNAPSHOT_NAME_MAX],
		durable_name[SNAPSHOT_NAME_MAX]; /* "": it has none; with neither, the place is free */
	uint8_t *bytes;
	size_t len, synced; /* so many of them are durable */
};

/* All zero: an empty one that works. */
struct album {
	struct album_file files[ALBUM_FILES_MAX];
	bool full;        /* what is appended gets half way */
	uint32_t ends_in; /* the process ends before that change from now; 0: it does not */
	bool has_ended;   /* nothing changes any more, and who tries gets -EIO */
};

/* `folder` is a struct album. */
extern const struct snapshot_ops album_ops;

/* Frees all files. */
void album_done(struct album *a);

/* The power goes. */
void album_power_cut(struct album *a, struct rng *rng);

/* A bit of the file with that number rots. */
void album_rot(struct album *a, int file, struct rng *rng);

#endif
