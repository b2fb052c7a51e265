/*
 * hub_url - the paths that clients of the Hugging Face Hub request. Pure.
 */
#ifndef COMMON_SOURCE_HF_HUB_URL_H
#define COMMON_SOURCE_HF_HUB_URL_H

#include "common/source/hf/hub_names.h"

enum hub_call { HUB_INFO, HUB_TREE, HUB_PATHS_INFO, HUB_RESOLVE, HUB_CALLS };

struct hub_url {
	enum hub_call call;
	struct hub_repo repo;
	const char *revision, *path; /* decoded; the path may be "" */
};

/* Parses what follows the endpoint and its slash. It changes @text, from which *ret borrows. False if it is none of these calls. */
bool hub_url_parse(char *text, struct hub_url *ret);

#endif
