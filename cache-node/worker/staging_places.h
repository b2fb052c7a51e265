/*
 * staging_places - finds the directories in which this node has staged data, and chooses those that get new data.
 *
 * The state directory records which disks were used, so that a disk that is no longer configured is still found.
 */
#ifndef CACHE_NODE_WORKER_STAGING_PLACES_H
#define CACHE_NODE_WORKER_STAGING_PLACES_H

#include <limits.h>

#include "cache-node/worker/node_config.h"
#include "cache-node/write/volume.h"
#include "csi-driver/mounter_client.h"

/* A former disk that has staged data, and that the next mounter will not offer. Its descriptor is open for good. */
struct stranded_disk {
	char path[PATH_MAX]; /* "": there is none */
	int fd;
};

struct staging_search {
	const struct node_config *node;
	const int *tier_fds; /* of node->disks; -1: unavailable */
	int state_fd;
	struct mounter_client *mounter;
};

/* Sets disk_fd, bytes_max and layout of @config. */
void staging_places_find(const struct staging_search *search, struct volumes_config *config,
			 struct stranded_disk *ret_stranded);

/* The path of @d while it still has data; else "". @d may be NULL. */
const char *stranded_disk_path(const struct stranded_disk *d);

#endif
