/*
 * With write.replicas unset, Scratch needs one copy and makes a second where there is room. Either holder gives its copy up
 * when it runs short, so the nodes take as much data as they would with one.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/staging/private.h"

#define KEPT_FREE_MAX \
	(UINT64_C(4) << 30) /* above the mark of a nearly full node, so that copies do not come and go */
#define COMMIT_NS (10 * NS_PER_S) /* within which a writer commits a blob that it has sent */

bool second_copies_are_wanted(const struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return spec->write.mode == WRITE_SCRATCH && spec->write.default_replicas &&
	       ns_format_has(v->format, NS_SECOND_COPIES);
}

size_t volume_copies(struct volume *v)
{
	return second_copies_are_wanted(v) && replicas_pool(v).others ? 2 : volume_spec(v)->write.replicas;
}

bool second_copy_fits(struct volume *v, uint64_t bytes)
{
	return staging_room(volume_blobs(v)) > bytes + MIN(staging_reserve(volume_blobs(v)), KEPT_FREE_MAX);
}

int second_copy_add(struct volume *v, const NsBlob *blob, struct holders *h)
{
	if (!second_copies_are_wanted(v))
		return 0;
	int r = replicas_spread(v, blob, 2, SPREAD_IF_ROOMY, h);

	if (r)
		v->staging->lacks_copies = true;
	else
		v->staging->doubled_ns = clock_mono_ns();
	return r;
}

struct shedding {
	struct volume *volume;
	const struct peer_members *members;
	struct id_set silent;
};

/* If the other holder does the same at the same time, the masters let only one of them delete its copy. */
static int give_up_copy(struct shedding *s, const NsBlob *b)
{
	struct volume *v = s->volume;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	char *staying[NS_HOLDERS_MAX], *leaving[NS_HOLDERS_MAX];
	NsBlob *rest = &(NsBlob){NS_INIT(blob),
				 .lease = b->lease,
				 .sequence = b->sequence,
				 .size = b->size,
				 .dropped_copies = b->dropped_copies,
				 .holders = staying};
	NsRequest q = {NS_REQUEST(MOVE_BLOBS), .blobs = &rest, .n_blobs = 1, .gone = leaving};
	struct holders confirmed = {0};

	for (size_t i = 0; i < MIN(b->n_holders, NS_HOLDERS_MAX); i++) {
		if (strcmp(b->holders[i], volume_node(v)) != 0 && member_named(s->members, b->holders[i]))
			staying[rest->n_holders++] = b->holders[i];
		else
			leaving[q.n_gone++] = b->holders[i];
	}
	int r = rest->n_holders ? replicas_confirm(v, rest, &s->silent, &confirmed) : -EAGAIN;

	if (!r && (r = volume_send(v, NULL, q, &reply)) == 0 && !reply->stale)
		r = surplus_delete(v, (struct blob_id){b->lease, b->sequence}, &confirmed);
	holders_done(&confirmed);
	return r == -EAGAIN ? 0 : r;
}

/* 1 once there is room. */
static int shed_blob(void *shedding, const NsBlob *b)
{
	struct shedding *s = shedding;

	if (b->n_holders < 2 || s->volume->hooks->needs_blob((struct blob_id){b->lease, b->sequence}))
		return 0;
	return volume_is_nearly_full(s->volume) ? give_up_copy(s, b) : 1;
}

static bool is_short_of_room(struct volume *v)
{
	if (!second_copies_are_wanted(v) || !volume_local_bytes(v))
		return false;
	bool is_short = volume_is_nearly_full(v);

	if (!is_short)
		v->staging->doubled_ns = clock_mono_ns();
	return is_short;
}

int second_copies_shed(struct volume *v)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	struct shedding s = {.volume = v, .members = members};
	int64_t began_ns = clock_mono_ns();

	if (!is_short_of_room(v))
		return 0;
	int r = members ? repair_each_held(v, shed_blob, &s) : 0;

	cleanup_id_set(&s.silent);
	if (r <= 0)
		v->staging->shed_ns = began_ns;
	return MIN(r, 0);
}

bool second_copies_make_room(struct volume *v)
{
	int64_t shed_ns = v->staging->shed_ns;

	if (!is_short_of_room(v) || !replicas_pool(v).others ||
	    (shed_ns && shed_ns > v->staging->doubled_ns + COMMIT_NS))
		return false;
	if (!job_is_running(v, JOB_SHED) && (!shed_ns || clock_mono_ns() - shed_ns >= NS_PER_S / 2))
		job_run_now(v, JOB_SHED);
	return true;
}
