/*
 * way_back - what people must type when their masters have no majority any more
 * (docs/decisions/0151-a-backup-founds-a-new-group.md). Pure.
 */
#ifndef COMMON_MASTER_WAY_BACK_H
#define COMMON_MASTER_WAY_BACK_H

#include <stdint.h>

#include "api/larder/v1/master.pb-c.h"

#define WAY_BACK_MAX 2048u

/* The words by which the group goes on from the disk of the master that said @g. Each command stands in brackets. */
void way_back(const Larder__V1__GroupReply *g, char out[WAY_BACK_MAX]);

/* The same for master @number with its state in @folder, where the others are not known. Returns @out. */
const char *way_back_from(uint64_t number, const char *folder, char out[WAY_BACK_MAX]);

#endif
