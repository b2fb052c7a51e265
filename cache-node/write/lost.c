#include "cache-node/write/lost.h"

#include <sys/stat.h>

#include "cache-node/write/internal.h"
#include "common/base/mem.h"

struct directory {
	uint64_t id;
	char *prefix; /* owned: its path and a slash; "" for the root */
};

struct search {
	struct volume *volume;
	bool remove;
	lost_visit_fn *visit;
	void *ctx;
	struct directory *directories; /* owned: those still to be listed */
	size_t count;
};

/* Takes @prefix, where NULL is -ENOMEM. */
static int push(struct search *s, uint64_t id, char *prefix)
{
	struct directory *more = prefix ? mem_resize(s->directories, s->count + 1, sizeof *more) : NULL;

	if (!more) {
		(void)mem_free(prefix);
		return -ENOMEM;
	}
	s->directories = more;
	more[s->count++] = (struct directory){id, prefix};
	return 0;
}

/* -ENODATA if a blob of @c is lost. */
static int probe(struct content *c)
{
	int r = 0;

	for (size_t i = 0; !r && i < c->extents.count; i++) {
		const struct extent *x = &c->extents.items[i];
		if (x->blob.lease && (!i || blob_id_compare(&x->blob, &x[-1].blob) != 0))
			r = replicas_probe(c, x);
	}
	return r;
}

/* A file that changes or disappears meanwhile is left out. */
static int check_file(const struct search *s, const char *prefix, uint64_t id)
{
	CLEANUP(content_unref) struct content *c = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = content_fetch(s->volume, id, &c);
	if (r || (r = probe(c)) != -ENODATA)
		return r == -ESTALE || r == -ENOENT ? 0 : r;
	NsInode *n = c->reply->inode;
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

/* Written files are always among the entries that the namespace knows. */
static int check_directory(struct search *s, uint64_t dir, const char *prefix)
{
	char from[NS_NAME_MAX + 3] = "";
	int r = 0;

	for (bool more = true; more && !r;) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;
		r = volume_send(s->volume, NULL,
				(NsRequest){NS_REQUEST(LIST), .inode = dir, .path = from, .importing = true},
				&page);
		if (r)
			return r == -ENOENT || r == -ESTALE ? 0 : r;
		for (size_t i = 0; !r && i < page->n_entries; i++) {
			const NsInode *n = page->entries[i];
			if (S_ISDIR(n->mode))
				r = push(s, n->id, mem_printf("%s%s/", prefix, n->name));
			else if (S_ISREG(n->mode) && !n->whole && n->size)
				r = check_file(s, prefix, n->id);
		}
		more = page->more && page->n_entries;
		if (more)
			volume_list_after(page->entries[page->n_entries - 1], from);
	}
	return r;
}

int volume_each_lost(struct volume *v, bool remove, lost_visit_fn *visit, void *ctx, struct err *err)
{
	struct search s = {.volume = v, .remove = remove, .visit = visit, .ctx = ctx};

	if (remove && volume_spec(v)->source_count)
		return err_set(
			err, -EINVAL,
			"--remove works only in a Scratch dataset, because it would also delete older versions from the "
			"store; rewrite or delete the files through a mount");
	int r = push(&s, NS_ROOT, mem_strdup(""));
	while (s.count) {
		const struct directory next = s.directories[--s.count];
		r = r ? r : check_directory(&s, next.id, next.prefix);
		(void)mem_free(next.prefix);
	}
	(void)mem_free(s.directories);
	if (r == -EHOSTUNREACH)
		return err_set(err, -EAGAIN, "a node that has written data does not respond; try again");
	return r ? err_set(err, r, "searching %s: %s", node_dataset_name(v->dataset), err_text(r)) : 0;
}
