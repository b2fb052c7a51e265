/*
 * aws_settings - region, endpoint and credentials for `larder up s3://...`, from where the AWS CLI takes them: options, then the
 * environment, then the profile in the shared files. The node cannot read those files itself, as it runs as another user.
 */
#ifndef CLI_UP_AWS_SETTINGS_H
#define CLI_UP_AWS_SETTINGS_H

#include "cli/up/url_dataset.h"
#include "common/source/s3/aws_text.h"

/* Owned strings; NULL: not set. Without keys, the node looks in its environment and asks the machine's identity. */
struct aws_settings {
	char *region, *endpoint, *addressing_style, *ca_bundle;
	struct aws_keys keys;
};

/* 0, or -errno with a message. The caller calls aws_settings_done() either way. */
MUST_CHECK int aws_settings_find(const struct url_options *options, struct aws_settings *ret,
				 struct err *err);
void aws_settings_done(struct aws_settings *s);

/* A number that changes when one of the shared files does. */
uint64_t aws_settings_stamp(void);

#endif
