/*
 * The tags of a dataset. They are not saved for the next worker: mounts keep their versions, and a spec has that of its tag.
 */
#include "cache-node/datasets/tags.h"

#include <string.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/message.h"

struct tags {
	Larder__V1__TagsReply *list; /* owned; NULL: the masters have not sent them yet */
};

static struct tags *tags_of(const struct node_dataset *d)
{
	return d->parts[PART_TAGS];
}

static void destroy(struct node_dataset *d)
{
	larder__v1__tags_reply__free_unpacked(tags_of(d)->list, NULL);
}

const struct dataset_part tags_part = {.size = sizeof(struct tags), .destroy = destroy};

void tags_set(struct node_dataset *d, const Larder__V1__KeptDataset *kept)
{
	Larder__V1__TagsReply list = LARDER__V1__TAGS_REPLY__INIT;

	list.tags = kept->tags;
	list.n_tags = kept->n_tags;
	destroy(d);
	tags_of(d)->list = message_copy(&list.base);
}

/* The lock is held. */
static const Larder__V1__Tag *find(const struct node_dataset *d, const char *name)
{
	const Larder__V1__TagsReply *list = tags_of(d)->list;

	for (size_t i = 0; list && i < list->n_tags; i++)
		if (strcmp(list->tags[i]->name, name) == 0)
			return list->tags[i];
	return NULL;
}

int node_dataset_check_tag(struct node_dataset *d, const Larder__V1__Tag *tag, struct err *err)
{
	LOCK_GUARD(&d->lock);
	return tag->config == d->set->config ? 0 : versions_invalid_tag(d, tag->name, err);
}

int node_dataset_resolve_tag(struct node_dataset *d, const char *name, uint64_t *ret, struct err *err)
{
	int r = tag_name_check(name, err);

	if (r)
		return r;
	LOCK_GUARD(&d->lock);
	const Larder__V1__Tag *tag = find(d, name);
	if (!tags_of(d)->list)
		return err_set(err, -EAGAIN, "this node has not received the tags of %s yet; try again",
			       d->name);
	if (!tag)
		return err_set(err, -ENOENT, "%s has no tag %s", d->name, name);
	if (tag->config != d->set->config)
		return versions_invalid_tag(d, name, err);
	if (tag->version > d->head.version)
		return err_set(err, -EAGAIN, "this node is still fetching the version of tag %s; try again",
			       name);
	*ret = tag->version;
	return 0;
}

void node_dataset_each_tag(struct node_dataset *d, void (*visit)(void *ctx, const Larder__V1__Tag *tag),
			   void *ctx)
{
	LOCK_GUARD(&d->lock);
	const Larder__V1__TagsReply *list = tags_of(d)->list;

	for (size_t i = 0; list && i < list->n_tags; i++) {
		list->tags[i]->invalid = list->tags[i]->config != d->set->config;
		visit(ctx, list->tags[i]);
	}
}

void node_dataset_await_tag(struct node_dataset *d, const char *name, uint64_t version, int64_t deadline_ns)
{
	LOCK_GUARD(&d->lock);
	while (clock_mono_ns() < deadline_ns && !dataset_is_stopped(d)) {
		const Larder__V1__Tag *tag = find(d, name);
		if ((tag ? tag->version : 0) == version)
			return;
		clock_cond_wait_until(&d->changed, &d->lock, deadline_ns);
	}
}
