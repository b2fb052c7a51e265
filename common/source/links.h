/*
 * links - measures what the datasets of this process receive from stores and other nodes, and send to stores, and applies
 * share_plan.h.
 *
 * Threads: any. Its lock is a leaf. Times are CLOCK_MONOTONIC.
 */
#ifndef COMMON_SOURCE_LINKS_H
#define COMMON_SOURCE_LINKS_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/clock.h"

#define LINKS_PERIOD_NS   (300 * NS_PER_MS) /* of the plan */
#define SHARE_PARTIES_MAX 16386u            /* a party is a dataset's number plus one; 0 takes no part */
#define SHARE_BACKGROUND  16385u            /* the party of all snapshots, which yields to the others */

/* Calls to other nodes use the same link as downloads, so their bytes add up. A limit applies to each of the two apart, since a
 * download may be what another node's call waits for. */
enum share_link { SHARE_DOWNLOADS, SHARE_UPLOADS, SHARE_LINKS, SHARE_PEERS = SHARE_LINKS };

/* @has_limits: its spec limits the rate of a source, so a node that is slow to fetch for it may be healthy. */
void links_configure(uint32_t party, uint32_t weight, bool has_limits);
bool links_has_limits(uint32_t party);

/* A request that somebody waits for begins, or ends. */
void links_begin(enum share_link link, uint32_t party, int64_t now_ns);
void links_end(enum share_link link, uint32_t party, int64_t now_ns);

/* Counts @bytes that were moved, and runs the plan if a period has ended. */
void links_count(enum share_link link, uint32_t party, uint64_t bytes, int64_t now_ns);

/* A limit of its own has delayed it, so it wants no larger share. */
void links_excuse(enum share_link link, uint32_t party);

/* How many requests it may run at once; UINT32_MAX: any number. */
uint32_t links_limit(enum share_link link, uint32_t party);

/* How long it must wait after a call to another node that took @took_ns: one download and one call at once can be more than its
 * share. At most LINKS_PERIOD_NS. */
int64_t links_pause_ns(uint32_t party, int64_t took_ns);

/* While the background is limited, it is also held to its share in bytes, because its running requests would go on for long.
 * Shortens *@len to one step, and returns when that may be sent. */
int64_t links_pace(enum share_link link, uint32_t party, int64_t now_ns, size_t *len);

#endif
