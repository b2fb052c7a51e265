#include "cache-node/write/lost.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/write/volumes.h"
#include "common/base/mem.h"

struct search {
	struct volume *volume;
	bool remove, force;
	lost_visit_fn *visit;
	void *ctx;
	const NsReply *poll;              /* has the delegations that are overdue */
	char away[NS_NAME_MAX + 1];       /* a node for which something was not removed, or empty */
	char unreadable[NS_NAME_MAX + 1]; /* the same, for a running node that cannot read its copy */
	bool has_kept_log;
	struct id_set kept_logs; /* the delegations that a removal has left */
	int probed;              /* the result of probe() for the current file */
};

/* Such a file cannot be opened, and its delegation names it. Nothing that a kept log covers can be removed. */
static bool is_in_lost_log(const struct search *s, const NsInode *n)
{
	for (size_t i = 0; !s->remove && i < s->poll->n_delegations; i++)
		if (s->poll->delegations[i]->id == n->delegation && s->poll->delegations[i]->adoptions)
			return true;
	return id_set_has(&s->kept_logs, n->delegation);
}

/* 1 if a kept log covers the directory @id, else 0 or -errno. */
static int is_kept_directory(const struct search *s, uint64_t id)
{
	CLEANUP(ns_reply_free) NsReply *dir = NULL;

	if (!s->kept_logs.count)
		return 0;
	int r = volume_send(s->volume, NULL,
			    (NsRequest){NS_REQUEST(LOOKUP), .inode = id, .ignores_delegations = true}, &dir);

	return r ? r : is_in_lost_log(s, dir->inode);
}

/* For the first blob of @c that no running node can read: -EHOSTDOWN if a node with it is away, or else -ENODATA. */
static int probe(struct content *c, struct blob_id *ret_blob)
{
	int r = 0;

	for (size_t i = 0; !r && i < c->extents.count; i++) {
		const struct extent *x = &c->extents.items[i];
		*ret_blob = x->blob;
		if (x->blob.lease && (!i || blob_id_compare(&x->blob, &x[-1].blob) != 0))
			r = replicas_probe(c->volume, x);
		if (r == -EREMOTE)
			r = spilled_or_staged_probe(c->volume, x);
	}
	return r == -EUCLEAN ? -ENODATA : r;
}

/* 1 if the file of this missing blob may be removed, 0 if not, or -errno. */
static int decide_removal(void *search, UNUSED struct blob_id id, const NsBlob *record,
			  UNUSED const NsTotals *totals)
{
	struct search *s = search;

	if (!record)
		return 0;
	const struct absence a = replicas_absence(s->volume, record);
	if (a.state == HOLDER_AWAY) {
		memcpy(s->away, a.node, sizeof s->away);
		return 0;
	}
	if (s->probed == -EHOSTDOWN) /* it has just come back or gone */
		return -EHOSTUNREACH;
	if (!*a.node || s->force)
		return 1;
	memcpy(s->unreadable, a.node, sizeof s->unreadable);
	return 0;
}

/* A file that changes or disappears meanwhile is left out. */
static int check_file(void *search, const char *prefix, const NsInode *listed)
{
	struct search *s = search;
	CLEANUP(content_unref) struct content *c = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct blob_id missing = {};

	if (listed->whole || !listed->size || is_in_lost_log(s, listed))
		return 0;
	int r = content_fetch(s->volume, listed->id, &c);
	if (r || ((r = probe(c, &missing)) != -ENODATA && r != -EHOSTDOWN))
		return r == -ESTALE || r == -ENOENT ? 0 : r;
	s->probed = r;
	if (s->remove && (r = blobs_locate(s->volume, &missing, 1, decide_removal, s)) != 1)
		return r;
	NsInode *n = c->reply->inode;
	if ((r = is_kept_directory(s, n->parent)) != 0)
		return MIN(r, 0);
	r = s->remove ? volume_change(s->volume, NULL,
				      (NsRequest){NS_REQUEST(REMOVE), .inode = n->parent, .path = n->name,
						  .expected = n},
				      &reply)
		      : 0;
	if (r)
		return r == -ECANCELED || r == -ENOENT || r == -ESTALE ? 0 : r;
	CLEANUP(free_str) char *path = mem_printf("%s%s", prefix, n->name);
	return path ? s->visit(s->ctx, path, n->size, s->remove) : -ENOMEM;
}

static bool has_running_log(struct volume *v, const NsDelegation *d)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);

	for (size_t i = 0; i < d->n_logs; i++)
		if (!members || member_named(members, d->logs[i]))
			return true;
	return false;
}

/* NULL if all nodes with a log of @d are gone. */
static const char *find_away_log(struct volume *v, const NsDelegation *d)
{
	for (size_t i = 0; i < d->n_logs; i++)
		if (datasets_node_is_gone(v->all->config.datasets, d->logs[i], &(int64_t){0}) != 1)
			return d->logs[i];
	return NULL;
}

/* The directories and files whose newest changes are in no log that could be sent. */
static int check_delegations(struct search *s)
{
	const NsReply *poll = s->poll;
	int r = 0;

	for (size_t i = 0; !r && i < poll->n_delegations; i++) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		const NsDelegation *d = poll->delegations[i];
		if (has_running_log(s->volume, d))
			return -EHOSTUNREACH;
		const char *away = s->remove ? find_away_log(s->volume, d) : NULL;
		if (away)
			(void)snprintf(s->away, sizeof s->away, "%s", away);
		if (away ||
		    (s->remove && !s->force)) { /* a node also leaves d->logs while its disk is missing */
			s->has_kept_log |= !away;
			r = id_set_add(&s->kept_logs, d->id);
			id_set_sort(&s->kept_logs);
			continue;
		}
		if (s->remove)
			r = volume_send(
				s->volume, NULL,
				(NsRequest){NS_REQUEST(RETURN), .delegation = d->id, .exclusive = true},
				&reply);
		for (size_t k = 0; !r && k < d->n_paths; k++)
			r = s->visit(s->ctx, d->paths[k], 0, s->remove);
	}
	return r;
}

int volume_each_lost(struct volume *v, enum lost_action action, lost_visit_fn *visit, void *ctx,
		     struct err *err)
{
	struct search s = {.volume = v,
			   .remove = action != LOST_LIST,
			   .force = action == LOST_REMOVE_FORCED,
			   .visit = visit,
			   .ctx = ctx};

	if (s.remove && volume_spec(v)->source_count)
		return err_set(
			err, -EINVAL,
			"--remove works only in a Scratch dataset, because it would also delete older versions from the "
			"store; rewrite or delete the files through a mount");
	CLEANUP(ns_reply_free) NsReply *poll = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL), .directory = true}, &poll);

	s.poll = poll;
	if (!r)
		r = check_delegations(&s);
	if (!r)
		r = mirror_each_file(v, NS_ROOT, check_file, &s);
	cleanup_id_set(&s.kept_logs);

	if (!r && *s.away)
		return err_set(
			err, -EBUSY,
			"not all files were removed, because node %s is only away. If it will not come back, delete its Node or "
			"run \"larder master remove-node %s\", and try again",
			s.away, s.away);
	if (!r && s.has_kept_log)
		return err_set(
			err, -EBUSY,
			"not all files were removed, because no node can read the write-ahead log of some recent changes. "
			"Bring back the node or disk that has it, or add --force to discard those changes");
	if (!r && *s.unreadable)
		return err_set(
			err, -EBUSY,
			"not all files were removed, because node %s cannot read their data. If one of its disks is missing "
			"or failing, repair it. To delete the files anyway, add --force",
			s.unreadable);
	if (r == -EHOSTUNREACH)
		return err_set(err, -EAGAIN, "a node that has written data does not respond; try again");
	if (!r)
		return 0;
	(void)err_set(err, r, "%s", err_text(r));
	if (r == -EIO)
		volume_name_cause(v, err);
	return err_wrap(err, r, "searching %s", node_dataset_name(v->dataset));
}
