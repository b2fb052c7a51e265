/*
 * upgrade - what `larder upgrade` and `larder apply` ask of the `larder up` that runs, over the socket up.sock of the
 * instance's folder, which only root may use. SEQPACKET; one request, then words until one says how it ended. The two
 * programs may be of different
 * versions: both structs only ever grow at their ends.
 */
#ifndef CLI_UP_UPGRADE_H
#define CLI_UP_UPGRADE_H

#include <limits.h>
#include <stdint.h>

#include "common/base/err.h"

#define UPGRADE_SOCKET "up.sock"
#define UPGRADE_VERSION \
	2 /* raised also when programs need other words than an older `larder up` gives them */

#define UPGRADE_UNKNOWN "does not support this request" /* ends the reply to one, in every release */

/* Exit status of `larder-node --succeed` when it cannot read the memory of the mounts (cache-node/supervisor/supervisor.h). */
#define UPGRADE_STATUS_OTHER_LAYOUT 4

enum upgrade_flags {
	UPGRADE_DRAINED = 1, /* after UPGRADE_OTHER_LAYOUT: nobody uses the mounts, so they are made anew */
	/* `larder apply` in place of an upgrade. The request carries the caller's standard output and error. A message follows for
	 * each file, with its name and a descriptor of its text, and then one with an empty name. No file: those of `larder up`. */
	UPGRADE_APPLY = 2,
	UPGRADE_DISCARD = 4,  /* with that: --discard-pending */
	UPGRADE_KEEP = 8,     /* with that: no --prune. An earlier release, which always prunes, refuses it */
	UPGRADE_DRY_RUN = 16, /* with that: --dry-run */
	UPGRADE_MOUNT =
		8, /* `larder mount` in place of an upgrade, on `folder`. A struct mount_wish follows */
	UPGRADE_UNMOUNT = 16, /* `larder unmount` of `folder` */
};

struct upgrade_request {
	uint32_t version;
	uint32_t flags;        /* enum upgrade_flags */
	char folder[PATH_MAX]; /* of the new programs */
};

struct mount_wish {
	char dataset[128]; /* "namespace/name" */
	uint64_t version;  /* 0: the mount follows the Dataset */
};

enum upgrade_state {
	UPGRADE_GOES_ON = 1,
	UPGRADE_DONE,
	UPGRADE_FAILED,       /* what ran before goes on */
	UPGRADE_OTHER_LAYOUT, /* the same, since the new node cannot read the memory of the mounts */
};

struct upgrade_word {
	uint32_t version;
	uint32_t state; /* enum upgrade_state */
	char text[512]; /* a sentence */
};

/* The socket of the `larder up` of instance @name, which the caller closes; or -errno with a message. */
MUST_CHECK int upgrade_connect(const char *name, struct err *err);

#endif
