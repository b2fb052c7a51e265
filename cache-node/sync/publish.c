#include "cache-node/sync/publish.h"

#include "common/base/mem.h"
#include "common/source/contact.h"

struct review {
	const struct dataset *spec;
	int64_t began_ns[DATASET_SOURCES_MAX]; /* by the clock of each store */
	struct listing_changes *changes;
};

/* A commit of the Hub and a push to a registry are atomic, so they never show part of an upload. */
static int on_change(void *review, UNUSED enum manifest_change kind, const struct manifest_entry *old,
		     const struct manifest_entry *new_)
{
	const struct review *r = review;
	size_t source = new_ ? new_->source : old->source;

	if (source < r->spec->source_count && r->spec->sources[source].kind != SOURCE_HF &&
	    r->spec->sources[source].kind != SOURCE_OCI)
		listing_changes_add(r->changes, old, new_, r->began_ns[source]);
	return 0;
}

int sync_review(const struct sync_request *q, struct manifest *before, const struct hash256 *root,
		int64_t began_ns, struct sync_result *ret, struct err *err)
{
	struct review review = {.spec = q->dataset, .changes = &ret->changes};
	CLEANUP(manifest_free) struct manifest *listed = NULL;

	if (!q->publishes || hash256_compare(&q->lease->newest.root, root) == 0)
		return 0;
	for (size_t i = 0; i < q->dataset->source_count; i++)
		review.began_ns[i] = began_ns + source_skew_ns(q->sources[i]);
	int r = catalog_open(q->catalog, q->lease->dataset, root, &listed, err);
	if (r)
		return r;
	/* An unreadable current version is not worth keeping. */
	if (manifest_diff_run(before, listed, &(struct manifest_diff){on_change, &review}, NULL) == 0)
		ret->is_held = !q->publishes(q->ctx, &ret->changes);
	return 0;
}

static_assert(CONFLICTS_ENCODED_MAX <= CATALOG_NOTE_MAX, "any conflicts fit a note");

/* Conflicts are the note of a version: they may be others although the tree is the same. */
int sync_publish(const struct sync_request *q, const struct hash256 *root, struct sync_result *ret,
		 struct err *err)
{
	const struct catalog_head *old = &q->lease->newest;
	uint8_t *bytes;
	size_t len;
	int r = conflicts_encode(ret->conflicts, &bytes, &len);

	if (r)
		return err_set(err, r, "conflicts of a version: %s", err_text(r));
	ret->head = (struct catalog_head){.root = *root, .config = dataset_config_hash(q->dataset)};
	ret->moved = !q->lease->is_held || hash256_compare(&old->root, root) != 0 ||
		     old->config != ret->head.config;
	if (ret->moved) {
		r = catalog_head_move(q->catalog, q->lease, &ret->head,
				      (struct catalog_note){bytes, len, q->is_automatic}, err);
	} else {
		ret->head = *old;
		r = catalog_note_move(q->catalog, q->lease, (struct catalog_note){.bytes = bytes, .len = len},
				      err);
	}
	(void)mem_free(bytes);
	return r;
}
