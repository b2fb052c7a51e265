#include "cache-node/write/attach.h"

#include <string.h>
#include <sys/stat.h>

#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/write/volumes.h"

#define EXPIRY_NS (360 * NS_PER_S)
#define PREFIX    "volume-"

struct link_name {
	char text[sizeof PREFIX + HASH256_HEX];
};

static struct link_name name_of(const char *id)
{
	const struct hash256 hash = hash256_of(id, strlen(id));
	struct link_name name = {PREFIX};

	hash256_hex(&hash, name.text + strlen(PREFIX));
	return name;
}

static int find_link(struct volume *v, struct link_name *name, NsReply **ret)
{
	return volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_UPLOADS, .path = name->text},
			   ret);
}

static int change(struct volume *v, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_send(v, NULL, q, &reply);
}

/* Never removes a later link of the same name. Its node is fenced off the directory @fenced, unless that is 0. */
static int remove_link(struct volume *v, struct link_name *name, NsInode *link, uint64_t fenced)
{
	int r = change(v, (NsRequest){NS_REQUEST(REMOVE), .inode = NS_UPLOADS, .path = name->text,
				      .expected = link, .to_inode = fenced});

	return r == -ENOENT || r == -ECANCELED ? 0 : r;
}

static int lift_fence(struct volume *v, struct link_name *name)
{
	return volume_totals(v).fences ? change(v, (NsRequest){NS_REQUEST(UNFENCE), .path = name->text}) : 0;
}

/* Removes the link of another node, or of an earlier boot of this one. */
static int take_over(struct volume *v, struct link_name *name, const NsReply *found, const char *directory,
		     struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *dir = NULL;
	const char *node = found->inode->target;
	int64_t age_ns;

	if (strcmp(node, volume_node(v)) == 0)
		return remove_link(v, name, found->inode, 0);
	if (found->now_ns - found->inode->ctime < EXPIRY_NS &&
	    datasets_node_is_gone(v->all->config.datasets, node, &age_ns) != 1)
		return err_set(err, -EBUSY, "the volume is ReadWriteOnce and in use on node %s", node);
	int r = volume_lookup(v, NS_ROOT, directory, &dir);
	return r && r != -ENOENT ? r : remove_link(v, name, found->inode, r ? 0 : dir->inode->id);
}

static bool is_own(struct volume *v, const NsInode *link)
{
	return strcmp(link->target, volume_node(v)) == 0 && (!link->device || link->device == v->all->boot);
}

static int refresh(struct volume *v, const NsReply *found)
{
	return change(v, (NsRequest){NS_REQUEST(SETATTR), .inode = found->inode->id, .mask = NS_ATTR(MTIME),
				     .attributes = &(NsInode){NS_INIT(inode), .mtime = found->now_ns}});
}

int volume_renew(struct volume *v, const char *id)
{
	struct link_name name = name_of(id);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = find_link(v, &name, &found);
	if (!r && is_own(v, found->inode))
		r = refresh(v, found);
	return r == -ENOENT ? 0 : r;
}

int volume_attach(struct volume *v, const char *id, const char *directory, struct err *err)
{
	struct link_name name = name_of(id);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = find_link(v, &name, &found);
	if (!r && is_own(v, found->inode)) {
		r = refresh(v, found);
		return r ? r : lift_fence(v, &name);
	}
	if (!r)
		r = take_over(v, &name, found, directory, err);
	if (r && r != -ENOENT)
		return r;
	NsInode link = {NS_INIT(inode), .mode = S_IFLNK | 0777, .target = ns_text(volume_node(v)),
			.device = v->all->boot};
	r = change(v, (NsRequest){NS_REQUEST(CREATE), .inode = NS_UPLOADS, .path = name.text,
				  .attributes = &link});
	if (r == -EEXIST)
		return err_set(err, -EBUSY, "the volume is ReadWriteOnce and in use on another node");
	return r ? r : lift_fence(v, &name);
}

int volume_detach(struct volume *v, const char *id)
{
	struct link_name name = name_of(id);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = find_link(v, &name, &found);
	if (r || strcmp(found->inode->target, volume_node(v)) != 0)
		return r && r != -ENOENT ? r : lift_fence(v, &name);
	return remove_link(v, &name, found->inode, 0);
}
