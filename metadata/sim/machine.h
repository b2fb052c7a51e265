/*
 * machine - the server's own state machine (metadata/state) in the simulation: what members apply,
 * and what clients write into it and read from it.
 */
#ifndef METADATA_SIM_MACHINE_H
#define METADATA_SIM_MACHINE_H

#include <stdint.h>

#include "common/base/attr.h"
#include "metadata/state/state.h"

#define MACHINE_ENTRY_MAX 128u

struct command;

/* The entry of @c, of a leader whose clock says @now_ns; returns its bytes. */
uint32_t machine_encode(const struct command *c, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX]);

/* An entry that writes a register, of a leader whose clock says @now_ns; returns its bytes. */
uint32_t machine_write(uint32_t key, uint64_t value, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX]);

/* One that no client waits for: a lease or a schedule, by @what, which the time ends or repeats. */
uint32_t machine_trouble(uint32_t key, uint64_t what, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX]);

/* What the register holds, 0: nothing yet. 0 or -ENOMEM. */
MUST_CHECK int machine_read(struct state *m, uint32_t key, uint64_t *ret);

#endif
