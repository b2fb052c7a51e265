/*
 * key_order - whether a listing may be cut into ranges of keys.
 */
#ifndef COMMON_SOURCE_KEY_ORDER_H
#define COMMON_SOURCE_KEY_ORDER_H

struct source;

/* Whether the store promises to list in byte order from any key: Cloud Storage, and Amazon S3 once it has answered a listing.
 * Other stores fail only for certain names, so a caller still has to check each range. Any thread. */
bool source_keeps_key_order(struct source *s);

#endif
