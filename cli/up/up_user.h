/*
 * up_user - what `larder up` does differently for root and for an ordinary user.
 */
#ifndef CLI_UP_UP_USER_H
#define CLI_UP_UP_USER_H

#include "cli/up/up_options.h"

/* Sets the daemons' user, the default state directory and the id of --group, and refuses what the caller has no right to do.
 * Changes nothing on the host. 0, or -errno with a message. */
MUST_CHECK int up_user_apply(struct up_options *o, struct err *err);

#endif
