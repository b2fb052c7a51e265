/*
 * key_renewal - makes the document of `larder up s3://` again on a thread, since a credential_process or STS may take a minute.
 */
#ifndef CLI_UP_KEY_RENEWAL_H
#define CLI_UP_KEY_RENEWAL_H

#include "cli/up/url_dataset.h"

struct key_renewal;

/* Starts url_dataset_make(). The strings of @options must live as long as the process. 0 or -errno. A renewal that is never
 * collected ends with the process. */
MUST_CHECK int key_renewal_start(const struct url_options *options, const char *mount,
				 struct key_renewal **ret);

/* -EINPROGRESS while it runs. Otherwise it frees *@renewal, sets that to NULL, and returns as url_dataset_make(). */
MUST_CHECK int key_renewal_collect(struct key_renewal **renewal, char **ret, int64_t *ret_expiry_ns,
				   struct err *err);

#endif
