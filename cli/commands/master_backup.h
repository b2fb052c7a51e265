/*
 * master_backup - larder master backup, verify and restore. What stands in a backup only larder-master knows, which is run for all
 * that is done with files and disks. Each of these returns an exit status, or a negative code with words.
 */
#ifndef CLI_COMMANDS_MASTER_BACKUP_H
#define CLI_COMMANDS_MASTER_BACKUP_H

#include "cli/commands.h"
#include "common/master/masters.h"

/* Lets larder-master do @action with o->operand, and shows what it says. */
int master_backup_locally(const char *action, const struct common_options *o, struct err *err);

/* Fetches one as @tls from the masters of @g, one after the other until it is complete; checks it, and names it o->operand,
 * with ".incomplete" if it stays so and there is an older one. The operand "-" gets one on standard output, unchecked. */
int master_backup_fetch(const Larder__V1__GroupReply *g, struct tls *tls, const struct common_options *o,
			struct err *err);

#endif
