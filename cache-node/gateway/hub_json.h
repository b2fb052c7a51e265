/*
 * hub_json - the bodies of responses of the Hub's API. They have no Xet fields, with which clients would bypass the gateway. Pure.
 */
#ifndef CACHE_NODE_GATEWAY_HUB_JSON_H
#define CACHE_NODE_GATEWAY_HUB_JSON_H

#include "cache-node/gateway/markup.h"
#include "common/source/hf/hub_commit.h"

#define HUB_PAGE_ENTRIES 1000

/* The repository at that commit, with its files; @with_blobs adds their sizes and hashes. */
void hub_json_info(struct markup *out, const struct hub_commit *c, bool with_blobs);

/* One page of the entries of @directory, after the first @skip. Returns whether more follow. */
bool hub_json_tree(struct markup *out, const struct hub_commit *c, const char *directory, bool recursive,
		   uint64_t skip);

/* The entries that exist among the `paths` of the URL-encoded @form, which is changed and may be NULL. */
void hub_json_paths(struct markup *out, const struct hub_commit *c, char *form);

/* An error with that @message. */
void hub_json_error(struct markup *out, const char *message);

#endif
