/*
 * A build writes its chunks into the state folder, and gives the masters those that are new when it knows that the head is to move:
 * most syncs find nothing, and cost them three entries.
 */
#include <errno.h>

#include "cache-node/catalog/catalog_impl.h"

/* For a request, which only reads it. */
static char *text(const char *dataset)
{
	return (char *)(uintptr_t)dataset;
}

/* ---- leases ---- */

static int drop(struct catalog *c, const char *dataset, uint64_t token)
{
	Larder__V1__DropLeaseRequest q = LARDER__V1__DROP_LEASE_REQUEST__INIT;

	q.dataset = text(dataset);
	q.token = token;
	return catalog_ask(c, "DropLease", &q.base, &larder__v1__empty__descriptor, NULL, NULL);
}

static int take_once(struct catalog *c, struct catalog_lease *l, struct err *err)
{
	Larder__V1__TakeLeaseRequest q = LARDER__V1__TAKE_LEASE_REQUEST__INIT;
	Larder__V1__TakeLeaseReply *reply;

	q.dataset = text(l->dataset);
	q.ttl_ns = CATALOG_LEASE_NS;
	int r = catalog_ask(c, "TakeLease", &q.base, &larder__v1__take_lease_reply__descriptor, &reply, err);
	if (r)
		return r;
	l->token = reply->token;
	larder__v1__take_lease_reply__free_unpacked(reply, NULL);
	return 0;
}

/* One process has the state folder, so a lease of this node that is not known here is of one that died. Its end fences that out. */
static int take(struct catalog *c, struct catalog_lease *l, struct err *err)
{
	Larder__V1__KeptVersionsReply *kept;
	int r = take_once(c, l, err);

	if (r != -EBUSY || catalog_kept(c, l->dataset, &kept, NULL))
		return r;
	uint64_t left = kept->lease;
	larder__v1__kept_versions_reply__free_unpacked(kept, NULL);
	return left && drop(c, l->dataset, left) == 0 ? take_once(c, l, err) : r;
}

static bool holds(struct catalog *c, const char *dataset, const struct catalog_head *head)
{
	struct catalog_head held;

	return catalog_head_get(c, dataset, &held) == 0 && held.version == head->version;
}

/* What no master has any more is built anew. */
static int look(struct catalog *c, struct catalog_lease *l, struct catalog_followed *done, struct err *err)
{
	Larder__V1__KeptVersionsReply *kept;
	struct err said = {0};
	int r = catalog_kept(c, l->dataset, &kept, err);

	if (r)
		return r;
	l->generation = kept->generation;
	r = catalog_follow_kept(c, l->dataset, kept, done, &l->newest, &said);
	larder__v1__kept_versions_reply__free_unpacked(kept, NULL);
	l->is_held = holds(c, l->dataset, &l->newest);
	return r && r != -ENODATA ? err_set(err, r, "%s", err_words(&said, r)) : 0;
}

static int begin(struct catalog *c, struct catalog_lease *l, struct err *err)
{
	Larder__V1__BeginBuildRequest q = LARDER__V1__BEGIN_BUILD_REQUEST__INIT;
	Larder__V1__BeginBuildReply *reply;

	q.dataset = text(l->dataset);
	q.token = l->token;
	q.stands_on = l->is_held ? l->newest.version : 0;
	int r = catalog_ask(c, "BeginBuild", &q.base, &larder__v1__begin_build_reply__descriptor, &reply,
			    err);
	if (r)
		return r;
	l->build = reply->build;
	larder__v1__begin_build_reply__free_unpacked(reply, NULL);
	return 0;
}

int catalog_lease_take(struct catalog *c, const char *dataset, struct catalog_lease *ret,
		       struct catalog_followed *ret_followed, struct err *err)
{
	struct catalog_row *row = catalog_row_of(c, dataset);
	struct catalog_lease l = {.dataset = dataset};
	struct err said = {0};

	*ret_followed = (struct catalog_followed){.anew = false};
	int r = row ? take(c, &l, &said) : -ENOMEM;
	if (r)
		return err_set(err, r, "%s",
			       r == -EBUSY ? "another node is listing the dataset" : err_words(&said, r));
	catalog_lease_is(row, l.token);
	catalog_puts_begin(c);
	r = look(c, &l, ret_followed, err);
	if (!r)
		r = begin(c, &l, err);
	if (r)
		catalog_lease_drop(c, &l);
	else
		*ret = l;
	return r;
}

void catalog_lease_drop(struct catalog *c, const struct catalog_lease *lease)
{
	catalog_lease_is(catalog_row_of(c, lease->dataset), 0);
	catalog_puts_end(c);
	(void)drop(c, lease->dataset, lease->token); /* else it runs out, or is taken over */
}

/* ---- heads ---- */

int catalog_chunk_put(struct catalog *c, const struct chunks_build *b, const struct hash256 *hash,
		      const void *bytes, size_t len, struct err *err)
{
	while (sem_wait(&c->puts) != 0)
		; /* interrupted by a signal */
	int r = chunks_put(c->store, b, hash, bytes, len, CATALOG_CHUNK_NS, err);
	(void)sem_post(&c->puts);
	return r;
}

static int give_note(struct catalog *c, const struct catalog_lease *lease, const struct hash256 *hash,
		     struct catalog_note note, struct err *err)
{
	const struct chunks_build b = {lease->dataset, lease->build};

	return catalog_chunk_put(c, &b, hash, note.bytes, note.len, err);
}

static int move(struct catalog *c, const struct catalog_lease *lease, struct catalog_head *head,
		const struct hash256 *known, struct hash256 *note, bool is_automatic, struct err *err)
{
	Larder__V1__MoveHeadRequest q = LARDER__V1__MOVE_HEAD_REQUEST__INIT;
	const struct chunks_build b = {lease->dataset, lease->build};
	int r = catalog_chunks_give(c, &b, &head->root, known, err);

	q.dataset = text(lease->dataset);
	q.build = lease->build;
	q.expected = lease->newest.version;
	q.root = (ProtobufCBinaryData){HASH256_BYTES, head->root.bytes};
	q.note = (ProtobufCBinaryData){HASH256_BYTES, note->bytes};
	q.config = head->config;
	q.automatic = is_automatic;
	if (!r)
		r = catalog_ask(c, "MoveHead", &q.base, &larder__v1__move_head_reply__descriptor, NULL, err);
	if (!is_automatic || (r != -ERR_UNSUPPORTED && r != -EAGAIN))
		return r;
	q.automatic = false; /* during an upgrade, it counts like any other */
	return catalog_ask(c, "MoveHead", &q.base, &larder__v1__move_head_reply__descriptor, NULL, err);
}

int catalog_head_move(struct catalog *c, const struct catalog_lease *lease, struct catalog_head *head,
		      struct catalog_note note, struct err *err)
{
	struct hash256 hash = hash256_of(note.bytes, note.len);
	struct catalog_followed done;
	struct err said = {0};
	int r = give_note(c, lease, &hash, note, &said);

	if (!r)
		r = move(c, lease, head, lease->is_held ? &lease->newest.root : NULL, &hash,
			 note.is_automatic, &said);
	if (r == -ENODATA && lease->is_held) /* they have lost a chunk that this node still has */
		r = move(c, lease, head, NULL, &hash, note.is_automatic, &said);
	if (r)
		return err_set(err, r, "%s", err_words(&said, r));
	r = catalog_follow(c, lease->dataset, &done, &said);
	if (catalog_version_get(c, lease->dataset, lease->newest.version + 1, head) == 0)
		return 0;
	return r ? err_set(err, r, "%s", err_words(&said, r))
		 : err_set(err, -ERR_CONFLICT, "another node has replaced the new version already");
}

int catalog_note_move(struct catalog *c, const struct catalog_lease *lease, struct catalog_note note,
		      struct err *err)
{
	Larder__V1__NoteVersionRequest q = LARDER__V1__NOTE_VERSION_REQUEST__INIT;
	struct hash256 hash = hash256_of(note.bytes, note.len);

	if (catalog_note_is(c, lease->dataset, lease->newest.version, &hash))
		return 0;
	q.dataset = text(lease->dataset);
	q.build = lease->build;
	q.version = lease->newest.version;
	q.note = (ProtobufCBinaryData){HASH256_BYTES, hash.bytes};
	int r = give_note(c, lease, &hash, note, err);
	if (!r)
		r = catalog_ask(c, "NoteVersion", &q.base, &larder__v1__empty__descriptor, NULL, err);
	if (r)
		return r;
	r = catalog_note_put(c, lease->dataset, q.version, note.bytes, note.len);
	return r ? err_set(err, r, "name conflict report of a version: %s", err_text(r)) : 0;
}
