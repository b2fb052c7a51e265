#include "cache-node/write/attach.h"

#include <string.h>
#include <sys/stat.h>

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

/* Never removes a later link of the same name. */
static int remove_link(struct volume *v, struct link_name *name, NsInode *link)
{
	int r = change(v, (NsRequest){NS_REQUEST(REMOVE), .inode = NS_UPLOADS, .path = name->text,
				      .expected = link});

	return r == -ENOENT || r == -ECANCELED ? 0 : r;
}

int volume_attach(struct volume *v, const char *id, struct err *err)
{
	struct link_name name = name_of(id);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = find_link(v, &name, &found);
	if (!r && strcmp(found->inode->target, volume_node(v)) == 0)
		return change(
			v, (NsRequest){NS_REQUEST(SETATTR), .inode = found->inode->id, .mask = NS_ATTR(MTIME),
				       .attributes = &(NsInode){NS_INIT(inode), .mtime = found->now_ns}});
	if (!r && found->now_ns - found->inode->ctime < EXPIRY_NS)
		return err_set(err, -EBUSY, "the volume is ReadWriteOnce and in use on node %s",
			       found->inode->target);
	if (!r)
		r = remove_link(v, &name, found->inode);
	if (r && r != -ENOENT)
		return r;
	NsInode link = {NS_INIT(inode), .mode = S_IFLNK | 0777, .target = ns_text(volume_node(v))};
	r = change(v, (NsRequest){NS_REQUEST(CREATE), .inode = NS_UPLOADS, .path = name.text,
				  .attributes = &link});
	return r == -EEXIST ? err_set(err, -EBUSY, "the volume is ReadWriteOnce and in use on another node")
			    : r;
}

int volume_detach(struct volume *v, const char *id)
{
	struct link_name name = name_of(id);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = find_link(v, &name, &found);
	if (r || strcmp(found->inode->target, volume_node(v)) != 0)
		return r == -ENOENT ? 0 : r;
	return remove_link(v, &name, found->inode);
}
