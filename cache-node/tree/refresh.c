/*
 * What a sync does besides making a version: it uploads what is pending, and makes cached listings expire.
 */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/hub/hub_index.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/sync/changed_keys.h"
#include "cache-node/tree/backend.h"
#include "cache-node/write/control.h"
#include "common/manifest/name.h"

#define EXPIRE_TIMEOUT_MS 10000u
#define EXPIRED_AT_ONCE   32u
#define EXPIRED_KEYS_MAX  4096u /* with more, everything expires */
#define FLUSH_POLL_US     200000
#define FLUSH_FAILING_NS  (60 * NS_PER_S) /* of continuous errors, before the flush fails */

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

	hub_index_expire(d);
	vfs_live_forget(d);
	if (!node_dataset_channel(d))
		return 0;
	int flushed = flush(volumes, d, lists_only ? 0 : FLUSH_FAILING_NS, proceeds, ctx, &why);
	int r = flushed && flushed != -EIO ? 0
					   : namespace_expire_listings(node_dataset_channel(d), true,
								       FLUSH_FAILING_NS / NS_PER_MS, err);
	return r || !flushed || (lists_only && flushed == -EIO) ? r : err_set(err, flushed, "%s", why.text);
}

bool tree_refresh_mounts(struct node_dataset *d, struct cancel_token *cancel)
{
	return vfs_live_expire_mounts(d, cancel, clock_mono_ns() + EXPIRE_TIMEOUT_MS * NS_PER_MS);
}

/* Whether each of @keys is a file whose path is its key. */
static bool are_plain_files(const struct changed_keys *keys)
{
	for (size_t i = 0; i < keys->count; i++)
		if (keys->items[i].is_directory ||
		    !name_is_plain(keys->items[i].key, strlen(keys->items[i].key)))
			return false;
	return !keys->all && keys->count <= EXPIRED_KEYS_MAX;
}

static int expire_written(struct namespace_channel *channel, const struct changed_keys *keys, struct err *err)
{
	NsInode entries[EXPIRED_AT_ONCE], *list[EXPIRED_AT_ONCE];
	int r = 0;

	for (size_t next = 0; !r && next < keys->count;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		NsRequest q = {NS_REQUEST(EXPIRE), .path_max = NS_PATH_MAX, .entries = list};
		for (; q.n_entries < EXPIRED_AT_ONCE && next < keys->count; q.n_entries++) {
			entries[q.n_entries] = (NsInode){NS_INIT(inode), .name = keys->items[next++].key};
			list[q.n_entries] = &entries[q.n_entries];
		}
		r = ns_call(channel, &q, EXPIRE_TIMEOUT_MS, &reply, err);
	}
	return r;
}

int tree_expire(struct node_dataset *d, const struct changed_keys *keys, struct err *err)
{
	struct namespace_channel *channel = node_dataset_channel(d);
	const struct dataset *spec = node_dataset_current_spec(d, NULL);
	bool by_key =
		are_plain_files(keys) && spec->source_count && strcmp(spec->sources->mount_path, "/") == 0;

	if (channel)
		return by_key && expire_written(channel, keys, err) == 0
			       ? 0
			       : namespace_expire_listings(channel, false, EXPIRE_TIMEOUT_MS, err);
	for (size_t i = 0; by_key && i < keys->count; i++)
		vfs_live_expire(d, keys->items[i].key);
	if (!by_key)
		vfs_live_forget(d);
	return 0;
}

void tree_expire_below(struct node_dataset *d, const char *prefix)
{
	vfs_live_expire_below(d, prefix);
}
