/*
 * What a sync does besides making a version: it uploads what is pending, and makes cached listings expire.
 */
#include <errno.h>
#include <unistd.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/tree/backend.h"
#include "cache-node/write/control.h"

#define FLUSH_POLL_US    200000
#define FLUSH_FAILING_NS (60 * NS_PER_S) /* of continuous errors, before the flush fails */

/* Waits while uploads are under way. Then it fails if something is not in the store under its own name. */
static int flush(struct volumes *volumes, struct node_dataset *d, int64_t failing_ns,
		 bool (*proceeds)(void *ctx), void *ctx, struct err *err)
{
	Larder__V1__FlushReply state = LARDER__V1__FLUSH_REPLY__INIT;

	for (int64_t active_ns = clock_mono_ns();; (void)usleep(FLUSH_POLL_US)) {
		struct err why = {0};
		int r = volumes_flush(volumes, d, "", &state, &why);
		bool ended = r == -ENOENT || (!r && (state.finished || state.given_up));
		if (state.active)
			active_ns = clock_mono_ns();
		if (!r && state.obstacle)
			r = err_set(&why, -EIO, "%s; see larder pending", state.obstacle);
		volumes_flush_reply_done(&state);
		if (ended || (r && clock_mono_ns() - active_ns > failing_ns))
			return r ? err_set(err, r, "%s", err_words(&why, r)) : 0;
		if (!proceeds(ctx))
			return err_set(err, -ECANCELED, "cancelled; the uploads continue");
	}
}

/* The listings expire even if an upload is stuck. */
int tree_refresh(struct volumes *volumes, struct node_dataset *d, bool lists_only,
		 bool (*proceeds)(void *ctx), void *ctx, struct err *err)
{
	struct err why = {0};

	vfs_live_forget(d);
	if (!node_dataset_channel(d))
		return 0;
	int flushed = flush(volumes, d, lists_only ? 0 : FLUSH_FAILING_NS, proceeds, ctx, &why);
	int r = flushed && flushed != -EIO ? 0
					   : namespace_expire_listings(node_dataset_channel(d),
								       FLUSH_FAILING_NS / NS_PER_MS, err);
	return r || !flushed || (lists_only && flushed == -EIO) ? r : err_set(err, flushed, "%s", why.text);
}
