/*
 * eligibility - a hash of the facts, besides being alive, that decide which stripes a node owns. Pure.
 */
#ifndef COMMON_MASTER_ELIGIBILITY_H
#define COMMON_MASTER_ELIGIBILITY_H

#include <string.h>

#include "api/larder/v1/master.pb-c.h"
#include "common/base/bytes.h"
#include "common/base/hash.h"

/* The sum over all live nodes is JobShare.eligibility. @info may be NULL. */
static inline uint64_t eligibility_hash(uint64_t id, const Larder__V1__NodeInfo *info)
{
	uint8_t key[16] = {[8] = info && info->draining};

	put_le64(key, id);
	uint64_t sum = siphash24(key, "", 0);
	for (size_t i = 0; info && i < info->n_labels; i++)
		sum += siphash24(key, info->labels[i], strlen(info->labels[i]));
	return sum;
}

#endif
