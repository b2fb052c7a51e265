/*
 * Any bytes as the file of a job, its header and sum made right: what is taken can be written and read again, and is the same.
 *
 * Decoders: cache-node/job/job_record.c
 */
#include <stdint.h>
#include <string.h>

#include "cache-node/job/job_record.h"
#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* protobuf-c does not write fields that it does not know as they were, where their tags are longer than need be. */
static bool has_unknown(const Larder__V1__Job *job)
{
	unsigned count = job->base.n_unknown_fields + job->spec->base.n_unknown_fields +
			 job->progress->base.n_unknown_fields;

	for (size_t i = 0; i < job->progress->n_failures; i++)
		count += job->progress->failures[i]->base.n_unknown_fields;
	return count > 0;
}

/* What is written is in the shortest form, so it is written so again. */
static void write_and_read(const Larder__V1__Job *job)
{
	Larder__V1__Job *again = NULL;
	uint8_t *bytes, *second;
	size_t len, second_len;

	if (job_record_encode(job, &bytes, &len) != 0)
		return; /* no memory */
	CHECK(job_record_decode(bytes, len, &again) == 0);
	CHECK(job_number(again->spec->id) == job_number(job->spec->id));
	if (job_record_encode(again, &second, &second_len) == 0) {
		CHECK(second_len == len && memcmp(second, bytes, len) == 0);
		(void)mem_free(second);
	}
	larder__v1__job__free_unpacked(again, NULL);
	(void)mem_free(bytes);
}

static void read_one(const uint8_t *bytes, size_t len)
{
	Larder__V1__Job *job = NULL;

	if (job_record_decode(bytes, len, &job) != 0)
		return;
	if (!has_unknown(job))
		write_and_read(job);
	larder__v1__job__free_unpacked(job, NULL);
}

/* Copies and snapshots have no record, but their requests are checked by the same code. */
static void check_as_request(const uint8_t *data, size_t size)
{
	Larder__V1__Job *job = larder__v1__job__unpack(NULL, size, data);
	struct err err = {0};

	if (!job)
		return;
	CHECK(!job->spec || job_spec_check(job->spec, &err) == 0 || *err.text);
	larder__v1__job__free_unpacked(job, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t *bytes = mem_alloc(size + 12);

	if (!bytes)
		return 0;
	memcpy(bytes, "LRJB\1\0\0\0", 8);
	memcpy(bytes + 8, data, size);
	put_le32(bytes + 8 + size, crc32c(0, bytes, size + 8));
	read_one(bytes, size + 12);
	read_one(data, size);
	check_as_request(data, size);
	(void)mem_free(bytes);
	return 0;
}
