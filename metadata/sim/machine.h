/*
 * machine - the server's own state machine (metadata/state) in the simulation: what members apply, save, hand over and load,
 * and what clients write into it and read from it.
 */
#ifndef METADATA_SIM_MACHINE_H
#define METADATA_SIM_MACHINE_H

#include <stdint.h>

#include "common/base/attr.h"
#include "metadata/state/state.h"

#define MACHINE_ENTRY_MAX 128u
#define MACHINE_IMAGE_MAX (64u << 10)

struct command;

/* The entry of @c, of a leader whose clock says @now_ns; returns its bytes. */
uint32_t machine_encode(const struct command *c, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX]);

/* An entry that writes a register, of a leader whose clock says @now_ns; returns its bytes. */
uint32_t machine_write(uint32_t key, uint64_t value, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX]);

/* One that no client waits for: a lease or a schedule, by @what, which the time ends or repeats. */
uint32_t machine_trouble(uint32_t key, uint64_t what, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX]);

/* What the register holds, 0: nothing yet. 0 or -ENOMEM. */
MUST_CHECK int machine_read(struct state *m, uint32_t key, uint64_t *ret);

/* A saved state: its bytes, which never change, shared by snapshots and messages. Of one thread. */
struct image;

/* Another owner; NULL stays NULL. An owner less; returns NULL. */
struct image *image_ref(struct image *i);
struct image *image_drop(struct image *i);

/* Saves @m. 0 and hands *ret to the caller, who ends it with image_drop(); -ENOMEM. */
MUST_CHECK int image_take(struct state *m, struct image **ret);

/* Loads it; NULL: an empty state. 0 and hands *ret to the caller; -ENOMEM, -ERR_CORRUPT. */
MUST_CHECK int image_load(const struct image *i, struct state **ret);

#endif
