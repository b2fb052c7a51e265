/*
 * open_packs - keeps packs open for the direct reads of their records.
 *
 * Reads through the page cache open the pack each time: on a shared descriptor the kernel would take a record's head and data for
 * a scan, and read ahead into other records. Threads: any.
 */
#ifndef CACHE_NODE_STORAGE_OPEN_PACKS_H
#define CACHE_NODE_STORAGE_OPEN_PACKS_H

#include <pthread.h>
#include <stdint.h>

#include "common/base/attr.h"

#define OPEN_PACKS_MAX 64u

struct tier;

struct open_pack {
	uint64_t number;
	int fd; /* O_RDONLY | O_DIRECT */
	_Atomic unsigned refs;
};

struct open_packs {
	pthread_mutex_t lock;                    /* a leaf */
	struct open_pack *slots[OPEN_PACKS_MAX]; /* counted; by the pack's number */
};

/* Returns a reference; NULL if the pack cannot be opened for direct reads. */
struct open_pack *open_pack_get(struct tier *t, uint64_t number);
struct open_pack *open_pack_put(struct open_pack *p); /* NULL is fine; returns NULL */
DEFINE_CLEANUP(struct open_pack *, open_pack_put)

/* Closes that pack (0: all) once its current readers are done. */
void open_packs_close(struct tier *t, uint64_t number);

#endif
