/*
 * Makes records durable in the write-ahead logs of several nodes, which all flush at the same time.
 */
#include <errno.h>

#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"
#include "common/namespace/batch.h"

struct local_sync {
	struct volume *volume;
	struct log_range range;
	int result;
};

static void sync_own_log(void *local_sync)
{
	struct local_sync *s = local_sync;

	s->result = write_log_sync(s->volume, s->range);
}

int write_log_replicate(struct volume *v, const struct holders *logs, struct slice batch,
			struct log_range range)
{
	struct local_sync own = {v, range, -EIO};

	if (logs->count == 1)
		return write_log_sync(v, range);
	int r = replicas_push(v, logs, batch, sync_own_log, &own);
	return r ? r : own.result;
}

int write_log_add(struct volume *v, const NsLogRecord *record, struct namespace_reply *batch,
		  struct log_range *range)
{
	CLEANUP(mem_free) void *bytes = mem_alloc(larder__ns__log_record__get_packed_size(record));

	if (!bytes)
		return -ENOMEM;
	const struct slice encoded = {bytes, larder__ns__log_record__pack(record, bytes)};
	int r = batch ? batch_add(batch, encoded) : 0;
	return r || !range ? r : write_log_append(v, encoded, range);
}

int write_log_blob(struct volume *v, NsBlob *blob, struct blob_label *label, struct holders *ret)
{
	CLEANUP(mem_free) void *data = mem_alloc(blob->size);
	const NsLogRecord record = {NS_INIT(log_record), .blob = blob, .data = {blob->size, data},
				    .label = {label->len, label->bytes}};
	struct namespace_reply batch = {0};
	struct log_range range = {0};
	int r = data ? replicas_choose(v, blob->lease, volume_copies(v), ret) : -ENOMEM;

	if (!r)
		r = blob_read(volume_blobs(v), (struct blob_id){blob->lease, blob->sequence}, 0, data,
			      blob->size, false);
	if (!r)
		r = write_log_add(v, &record, &batch, &range);
	if (!r)
		r = write_log_replicate(v, ret, (struct slice){batch.bytes, batch.len}, range);
	(void)mem_free(batch.bytes);
	if (r)
		holders_done(ret);
	return r;
}
