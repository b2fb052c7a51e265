/*
 * test_calls - what a mount and the gateway do with a volume, for the simulation.
 */
#ifndef CACHE_NODE_WRITE_TEST_CALLS_H
#define CACHE_NODE_WRITE_TEST_CALLS_H

#include "cache-node/write/test_schedules.h"

static int traced(int result, const char *call, const char *path, const char *more)
{
	require(result != -ENOSPC && result != -ENOMEM && result != -EOPNOTSUPP, "%s %s: %s", call, path,
		err_text(result));
	if (world.verbose)
		printf("%.3f   %s %s %s: %s\n", (double)(fibers.now_ns % (1000 * NS_PER_S)) / 1e9, call, path,
		       more, result ? err_text(result) : "ok");
	return result;
}

/* The calling fiber then belongs to that node, and stalls with it. */
static struct volume *enter(unsigned node)
{
	fibers.current->group = node + 1;
	return world.nodes[node].volume;
}

static int change(struct volume *v, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_change(v, NULL, q, &reply);
}

/* Only requests for single names can be delegated, so it then walks the path as the kernel does. */
static struct volume_name name_at(struct volume *v, const char *path)
{
	struct volume_name name = {path ? NS_ROOT : 0, path};

	for (const char *slash; path && world.delegates && (slash = strchr(name.path, '/'));) {
		CLEANUP(ns_reply_free) NsReply *dir = NULL;
		if (volume_lookup(v, name.dir, text_of("%.*s", (int)(slash - name.path), name.path).s,
				  &dir) != 0)
			break;
		name = (struct volume_name){dir->inode->id, slash + 1};
	}
	return name;
}

static int find(struct volume *v, const char *path, NsInode *ret)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	const struct volume_name name = name_at(v, path);
	int r = volume_lookup(v, name.dir, name.path, &reply);
	*ret = (NsInode){0};
	if (!r)
		*ret = (NsInode){.id = ns_file_id(reply->inode),
				 .mode = reply->inode->mode,
				 .size = reply->inode->size,
				 .links = reply->inode->links};
	return r;
}

UNUSED static int make_directory(struct volume *v, const char *path)
{
	const struct volume_name name = name_at(v, path);

	return traced(
		change(v, (NsRequest){NS_REQUEST(CREATE), .inode = name.dir, .path = ns_text(name.path),
				      .attributes = &(NsInode){NS_INIT(inode), .mode = S_IFDIR | 0755}}),
		"mkdir", path, "");
}

UNUSED static int remove_path(struct volume *v, const char *path, bool directory)
{
	const struct volume_name name = name_at(v, path);
	NsInode n;
	int r = find(v, path, &n);

	return traced(r ? r : volume_remove(v, NULL, name, directory), "remove", path, "");
}

UNUSED static int rename_path(struct volume *v, const char *from, const char *to)
{
	const struct volume_name old = name_at(v, from), next = name_at(v, to);
	NsInode n;

	(void)find(v, to, &n);
	int r = find(v, from, &n);
	return traced(
		r ? r
		  : change(v, (NsRequest){NS_REQUEST(RENAME), .inode = old.dir, .path = ns_text(old.path),
					  .to_inode = next.dir, .to_path = ns_text(next.path)}),
		"rename", from, to);
}

/* A NULL @path makes a temporary file. */
static int create_file(struct volume *v, const char *path, struct volume_file **ret)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_create_file(v, NULL, name_at(v, path),
				  &(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}, &reply, ret);
}

UNUSED static int open_path(struct volume *v, const char *path, bool write, struct volume_file **ret)
{
	NsInode n;
	int r = find(v, path, &n);

	return r == -ENOENT && write ? create_file(v, path, ret)
	       : r                   ? r
				     : volume_open_shared(v, n.id, write, ret);
}

static int append(struct volume_file *f, const char *text)
{
	uint64_t offset = VOLUME_APPEND;

	return volume_write(f, NULL, &offset, (const uint8_t *)text, (uint32_t)strlen(text));
}

/* The writer is sometimes slow enough for its unfinished file to be committed. */
UNUSED static int write_file(struct volume *v, const char *path, const char *text, bool truncates)
{
	struct volume_file *f = NULL;
	NsInode n;

	int r = find(v, path, &n);
	r = r == -ENOENT ? create_file(v, path, &f) : r ? r : volume_open(v, n.id, true, &f);
	if (r)
		return traced(r, "open", path, "");
	r = truncates ? volume_truncate(f, NULL, 0, false) : 0;
	fiber_sleep(below(12) ? 0 : 7 * NS_PER_S);
	if (!r)
		r = append(f, text);
	if (!r)
		r = volume_sync_closed(f);
	volume_close(f, true);
	return traced(r, truncates ? "write" : "append", path, text);
}

static int read_file(struct volume *v, const char *path, struct text *ret)
{
	uint32_t len = TEXT_BYTES - 1;
	struct volume_file *f = NULL;
	NsInode n;

	int r = find(v, path, &n);
	if (r || (r = volume_open(v, n.id, false, &f)) != 0)
		return r;
	r = volume_read(f, 0, 0, (uint8_t *)ret->s, &len);
	for (uint32_t i = 0; i < len; i++)
		if (!ret->s[i])
			ret->s[i] = '_';
	ret->s[len] = '\0';
	volume_close(f, false);
	return r;
}

UNUSED static int put_object(struct volume *v, const char *key, const char *text, bool if_absent)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_object observed;
	struct volume_file *f = NULL;
	struct err err = {0};

	int r = volume_create_file(v, NULL, (struct volume_name){0, if_absent ? NULL : key},
				   &(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}, &created, &f);
	if (r)
		return traced(r, "put", key, text);
	r = append(f, text);
	if (!r)
		r = volume_sync(f);
	if (!r && volume_store_decides(v, if_absent))
		r = volume_put_direct(
			v,
			&(struct direct_request){
				.key = key, .if_absent = if_absent, .file = f, .request_id = text},
			&reply, &err);
	else if (!r)
		r = change(v,
			   (NsRequest){NS_REQUEST(RENAME), .inode = file_id(f), .to_inode = NS_ROOT,
				       .to_path = ns_text(key), .prefixes = true,
				       .replaceable = volume_observe_for_put(v, key, file_id(f), &observed)});
	volume_close(f, true);
	return traced(r, "put", key, text);
}

UNUSED static bool is_stored(const char *key, const char *text)
{
	return object_at(key) && strcmp(object_at(key)->text, text) == 0;
}

UNUSED static void must(int result)
{
	require(!result, "a call failed: %s", err_text(result));
}

UNUSED static void save(struct volume *v, const char *path, const char *text)
{
	must(write_file(v, path, text, true));
}

UNUSED static void require_reads(unsigned node, const char *path, const char *text)
{
	struct text read = {""};
	int r = read_file(enter(node), path, &read);

	require(!r && strcmp(read.s, text) == 0, "%s reads as %s instead of %s", path,
		r ? err_text(r) : read.s, text);
}

#endif
