/*
 * du_earlier - adds up an earlier state of a directory for larder du, from its recursive listing.
 */
#ifndef CLI_COMMANDS_DU_EARLIER_H
#define CLI_COMMANDS_DU_EARLIER_H

#include "cli/console/source.h"

/* A console_source.browse for a struct rpc_client and a reference with a WHEN. It gives one page. */
MUST_CHECK int du_browse_earlier(void *client, const struct dataset_ref *where, const char *after,
				 uint32_t seconds, cJSON **ret, struct err *err);

#endif
