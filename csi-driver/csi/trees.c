#include "csi-driver/csi/trees.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "csi-driver/csi/ledger.h"

/* A longer id or path is cut, but is still too long for the ledger or the mounter, which refuse it. */
struct member_names {
	char volume[LEDGER_VOLUME_MAX + 1], path[MOUNTER_PATH_MAX + 1];
};

struct member_wish {
	struct member_names names;
	char staged[MOUNTER_PATH_MAX + 1];
	struct terms terms;
	struct volume_wish wish; /* points to the others */
};

static void name_member(const char *volume, const char *path, const struct volume_member *m,
			struct member_names *ret)
{
	(void)snprintf(ret->volume, sizeof ret->volume, "%s/%s", volume, m->directory);
	(void)snprintf(ret->path, sizeof ret->path, "%s/%s", path, m->directory);
}

static void wish_for_member(const struct volume_wish *w, const struct volume_member *m,
			    struct member_wish *ret)
{
	name_member(w->volume, w->path, m, &ret->names);
	(void)snprintf(ret->staged, sizeof ret->staged, "%s/%s", w->staged ? w->staged : "", m->directory);
	ret->terms = *w->terms;
	ret->terms.members[0] = 0;
	ret->terms.read_only |= m->read_only;
	memcpy(ret->terms.name, m->name, sizeof m->name);
	if (m->namespace_[0])
		memcpy(ret->terms.namespace_, m->namespace_, sizeof m->namespace_);
	ret->wish = (struct volume_wish){ret->names.volume, ret->names.path, &ret->terms,
					 ret->staged,       w->token,        w->read_only};
}

int trees_stage(struct volumes *v, const struct volume_wish *w, struct err *err)
{
	struct volume_members members;
	struct member_wish one;

	if (!w->terms->members[0])
		return volumes_stage(v, w, err);
	int r = volume_members_parse(w->terms->members, &members, err);
	for (size_t i = 0; !r && i < members.count; i++) {
		wish_for_member(w, &members.items[i], &one);
		r = volumes_stage(v, &one.wish, err);
	}
	return r;
}

/* Calls @end for all members, even after an error, and then for the volume itself. */
static int end_all(struct volumes *v, const char *volume, const char *path,
		   int (*end)(struct volumes *v, const char *volume, const char *path, struct err *err),
		   struct err *err)
{
	struct volume_members members;
	struct member_names one;
	int r = 0;

	volumes_list_below(v, path, &members);
	for (size_t i = 0; i < members.count; i++) {
		name_member(volume, path, &members.items[i], &one);
		int ended = end(v, one.volume, one.path, r ? NULL : err);
		r = r ? r : ended;
	}
	return r ? r : end(v, volume, path, err);
}

int trees_unstage(struct volumes *v, const char *volume, const char *path, struct err *err)
{
	return end_all(v, volume, path, volumes_unstage, err);
}

int trees_unpublish(struct volumes *v, const char *volume, const char *path, struct err *err)
{
	return end_all(v, volume, path, volumes_unpublish, err);
}

static bool has_all(struct volumes *v, const char *volume, const char *path,
		    const struct volume_members *members)
{
	struct member_names one;

	for (size_t i = 0; i < members->count; i++) {
		name_member(volume, path, &members->items[i], &one);
		if (!volumes_has(v, one.volume, one.path))
			return false;
	}
	return members->count != 0;
}

bool trees_has(struct volumes *v, const char *volume, const char *path)
{
	struct volume_members members;

	volumes_list_below(v, path, &members);
	return volumes_has(v, volume, path) || has_all(v, volume, path, &members);
}

static int mount_top(struct volumes *v, const char *path, const struct volume_members *members,
		     struct err *err)
{
	char directories[VOLUME_MEMBERS_MAX * sizeof members->items->directory];
	size_t len = 0;

	for (size_t i = 0; i < members->count; i++)
		len += (size_t)snprintf(directories + len, sizeof directories - len, "%s%s", i ? "/" : "",
					members->items[i].directory);
	return volumes_mount_tree(v, path, directories, err);
}

int trees_publish(struct volumes *v, const struct volume_wish *w, struct err *err)
{
	struct volume_members members;
	struct member_wish one;

	if (!w->terms->members[0])
		return volumes_publish(v, w, err);
	int r = volume_members_parse(w->terms->members, &members, err);
	if (r)
		return r;
	bool is_in_use = has_all(v, w->volume, w->path, &members);
	r = mount_top(v, w->path, &members, err);
	if (is_in_use) /* the members report what matters, and a mounter that is away changes nothing */
		r = 0;
	for (size_t i = 0; i < members.count && (!r || is_in_use); i++) {
		struct err why = {0};
		wish_for_member(w, &members.items[i], &one);
		int published = volumes_publish(v, &one.wish, &why);
		if (published && !r)
			r = err_set(err, published, "directory %s: %s", members.items[i].directory,
				    err_words(&why, published));
	}
	/* The kubelet does not unpublish after most errors. These two mean that the path is another call's or volume's. */
	if (r && r != -EAGAIN && r != -EEXIST && !is_in_use)
		(void)!trees_unpublish(v, w->volume, w->path,
				       NULL); /* the next attempt goes on with what is left */
	return r;
}

int trees_measure(struct volumes *v, const char *volume, const char *path, struct volume_usage *ret,
		  struct err *err)
{
	struct volume_members members;
	struct member_names one;
	struct volume_usage usage;

	volumes_list_below(v, path, &members);
	if (!members.count)
		return volumes_measure(v, volume, path, ret, err);
	*ret = (struct volume_usage){0};
	for (size_t i = 0; i < members.count; i++) {
		name_member(volume, path, &members.items[i], &one);
		int r = volumes_measure(v, one.volume, one.path, &usage, err);
		if (r)
			return r;
		ret->bytes += usage.bytes;
		ret->files += usage.files;
		ret->free_bytes = MAX(ret->free_bytes, usage.free_bytes); /* they share the nodes' disks */
		ret->free_files = MAX(ret->free_files, usage.free_files);
		if (usage.problem[0])
			(void)snprintf(ret->problem, sizeof ret->problem, "%.63s: %.190s",
				       members.items[i].directory, usage.problem);
	}
	return 0;
}
