/*
 * du - `larder du`: the size, the files and the cached bytes of each directory below a path, the most cached first.
 */
#ifndef CLI_COMMANDS_DU_H
#define CLI_COMMANDS_DU_H

#include "cli/console/source.h"

#define DU_SECONDS 20u

/* Prints it. After @seconds it stops, and marks the figures that are incomplete. SIGINT has it print those and end the process.
 * 0, or -errno with a message. */
MUST_CHECK int du_run(const struct console_source *source, const struct dataset_ref *where, uint32_t seconds,
		      bool json, struct err *err);

#endif
