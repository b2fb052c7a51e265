/*
 * Holding what the masters keep. Which versions those are is their decision alone (retention, pins); this node adds only that what
 * is open here stays.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/catalog/catalog_impl.h"
#include "common/base/mem.h"

int catalog_kept(struct catalog *c, const char *dataset, Larder__V1__KeptVersionsReply **ret, struct err *err)
{
	Larder__V1__KeptVersionsRequest q = LARDER__V1__KEPT_VERSIONS_REQUEST__INIT;

	q.dataset = (char *)(uintptr_t)dataset; /* only read */
	int r = catalog_ask(c, "KeptVersions", &q.base, &larder__v1__kept_versions_reply__descriptor, ret,
			    err);
	if (!r)
		masters_are_of(c->masters, (*ret)->cluster);
	return r;
}

static int head_of(const Larder__V1__KeptVersion *v, struct catalog_head *ret, struct err *err)
{
	if (!v->version || v->root.len != HASH256_BYTES || (v->note.len && v->note.len != HASH256_BYTES))
		return err_set(err, -EPROTO, "the masters sent an invalid version");
	*ret = (struct catalog_head){
		.version = v->version, .committed_ns = v->committed_ns, .config = v->config};
	memcpy(ret->root.bytes, v->root.data, HASH256_BYTES);
	return 0;
}

/* A version is good without it: the next sync is then of everything, and knows it again. */
static void fetch_note(struct catalog *c, const char *dataset, const Larder__V1__KeptVersion *v)
{
	struct hash256 hash;
	uint8_t *bytes;
	size_t len;

	if (!v->note.len)
		return;
	memcpy(hash.bytes, v->note.data, HASH256_BYTES);
	if (catalog_note_is(c, dataset, v->version, &hash) ||
	    chunks_get(c->store, &hash, CATALOG_ASK_NS, &bytes, &len, NULL))
		return;
	(void)!catalog_note_put(c, dataset, v->version, bytes, len);
	(void)mem_free(bytes);
}

static bool is_held(struct catalog *c, const char *dataset, const struct catalog_head *head)
{
	struct catalog_head held;

	return catalog_version_get(c, dataset, head->version, &held) == 0 &&
	       hash256_compare(&held.root, &head->root) == 0;
}

static int hold(struct catalog *c, const char *dataset, const Larder__V1__KeptVersion *v, bool newest,
		struct catalog_followed *done, struct err *err)
{
	struct catalog_head head;
	int r = head_of(v, &head, err);

	if (r)
		return r;
	if (!is_held(c, dataset, &head)) {
		catalog_puts_begin(c);
		r = catalog_chunks_fetch(c, &head.root, err);
		if (!r)
			r = catalog_hold(c, dataset, &head, err);
		catalog_puts_end(c);
		done->added += r == 0;
	}
	if (!r && newest)
		fetch_note(c, dataset, v);
	return r;
}

static int drop_others(struct catalog *c, const char *dataset, const Larder__V1__KeptVersionsReply *kept,
		       struct catalog_followed *done)
{
	struct catalog_head *held;
	size_t count, k = 0;
	int r = catalog_versions(c, dataset, &held, &count);

	for (size_t i = 0; !r && i < count; i++) { /* both have the newest first */
		while (k < kept->n_versions && kept->versions[k]->version > held[i].version)
			k++;
		if (k < kept->n_versions && kept->versions[k]->version == held[i].version)
			continue;
		r = catalog_version_drop(c, dataset, held[i].version);
		done->dropped += r == 0;
		done->open += r == -EBUSY;
		r = r == -EBUSY || r == -ENOENT ? 0 : r;
	}
	(void)mem_free(held);
	return r;
}

int catalog_follow_kept(struct catalog *c, const char *dataset, const Larder__V1__KeptVersionsReply *kept,
			struct catalog_followed *done, struct catalog_head *ret_newest, struct err *err)
{
	struct catalog_row *row = catalog_row_of(c, dataset);

	*ret_newest = (struct catalog_head){0};
	int r = kept->n_versions ? head_of(kept->versions[0], ret_newest, err) : 0;
	if (r)
		return r;
	r = row ? catalog_life_set(c, dataset, (struct catalog_life){kept->cluster, kept->dataset}) : -ENOMEM;
	if (r < 0)
		return err_set(err, r, "versions of %s: %s", dataset, err_text(r));
	done->anew = done->anew || r;
	r = 0;
	/* One that no master can give does not keep the others away. */
	for (size_t i = 0; !done->skipped.version && i < kept->n_versions && (!r || r == -ENOENT); i++) {
		int one = hold(c, dataset, kept->versions[i], i == 0, done, err);
		r = one ? one : r;
	}
	catalog_pins_are(row, kept->pinned, kept->n_pinned);
	int dropped = drop_others(c, dataset, kept, done);
	if (r)
		return r == -ENOENT ? -ENODATA : r;
	return dropped ? err_set(err, dropped, "old versions of %s: %s", dataset, err_text(dropped)) : 0;
}

/* A root that cannot be had is left to catalog_follow_kept(), which says why. */
static void skip_if_large(struct catalog *c, const char *dataset, const Larder__V1__KeptVersion *v,
			  uint64_t entries_max, struct catalog_followed *done)
{
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct catalog_head head;

	if (head_of(v, &head, NULL) || is_held(c, dataset, &head) ||
	    catalog_root_fetch(c, &head.root, NULL) || catalog_open(c, dataset, &head.root, &m, NULL))
		return;
	manifest_stats_get(m, &done->stats);
	if (done->stats.entries > entries_max)
		done->skipped = head;
}

int catalog_follow_small(struct catalog *c, const char *dataset, uint64_t entries_max,
			 struct catalog_followed *ret, struct err *err)
{
	Larder__V1__KeptVersionsReply *kept;
	struct catalog_head newest;

	*ret = (struct catalog_followed){.anew = false};
	int r = catalog_kept(c, dataset, &kept, err);
	if (r)
		return r;
	catalog_puts_begin(c);
	if (kept->n_versions && entries_max < UINT64_MAX)
		skip_if_large(c, dataset, kept->versions[0], entries_max, ret);
	r = catalog_follow_kept(c, dataset, kept, ret, &newest, err);
	catalog_puts_end(c);
	larder__v1__kept_versions_reply__free_unpacked(kept, NULL);
	return r;
}

int catalog_follow(struct catalog *c, const char *dataset, struct catalog_followed *ret, struct err *err)
{
	return catalog_follow_small(c, dataset, UINT64_MAX, ret, err);
}
