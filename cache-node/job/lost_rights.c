#include "cache-node/job/lost_rights.h"

#include "common/base/mem.h"

#define USERS_MAX 8u

struct directory_users {
	struct user {
		uint32_t uid, gid;
	} users[USERS_MAX]; /* the distinct owners and groups of the files below it, apart from root's */
	uint32_t count;
	bool has_more;      /* with another group than the first has */
	bool has_root_file; /* root can create files in anybody's directory */
	bool has_open_file; /* that others could read or write if they might pass through the directory */
};

static void add_user(struct directory_users *d, const struct snapshot_entry *e)
{
	const struct user user = {e->uid, e->fields & SNAPSHOT_GID ? e->gid : UINT32_MAX};

	d->has_root_file |= !e->uid;
	for (uint32_t i = 0; i < d->count; i++)
		if (d->users[i].uid == user.uid && d->users[i].gid == user.gid)
			return;
	if (e->uid && d->count < USERS_MAX)
		d->users[d->count++] = user;
	else if (e->uid)
		d->has_more |= user.gid != d->users[0].gid;
}

int lost_rights_add(struct lost_rights *l, const struct snapshot_entry *e)
{
	bool has_owner = e->fields & SNAPSHOT_UID;
	bool is_open = !(e->fields & SNAPSHOT_MODE) || e->mode & S_IRWXO;

	for (const char *end = e->path, *next; end; end = next) {
		size_t count = l->paths.count;
		struct directory_users *all =
			count % 256 ? l->directories : mem_resize(l->directories, count + 256, sizeof *all);
		struct path_slot *slot =
			all ? path_map_add(&l->paths, e->path, (size_t)(end - e->path)) : NULL;

		l->directories = all ? all : l->directories;
		if (!slot)
			return -ENOMEM;
		if (l->paths.count > count)
			all[slot->value = count] = (struct directory_users){0};
		next = strchr(end + 1, '/');
		all[slot->value].has_open_file |= !has_owner || (is_open && !next);
		if (has_owner)
			add_user(&all[slot->value], e);
	}
	return 0;
}

/* How many users have a file, but neither that uid nor a file with that gid. */
static uint32_t count_excluded(const struct directory_users *d, uint32_t uid, uint32_t gid)
{
	uint32_t count = 0;

	for (const struct user *u = d->users; u < d->users + d->count; u++) {
		bool is_admitted = u->uid == uid;

		for (const struct user *same = d->users; same < d->users + d->count; same++)
			is_admitted |= same->uid == u->uid && same->gid == gid && gid != UINT32_MAX;
		count += !is_admitted;
	}
	return count;
}

/* Where one owner and one group cannot admit all, the others may pass through, unless that would show them a file. */
bool lost_rights_choose(const struct lost_rights *l, struct snapshot_entry *e)
{
	const struct path_slot *slot = path_map_find(&l->paths, e->path, strlen(e->path));
	const struct directory_users *d = slot ? &l->directories[slot->value] : NULL;

	if (!d || (!d->count && !d->has_root_file))
		return false;
	struct user best = {d->count ? d->users[0].uid : 0, UINT32_MAX};
	uint32_t excluded = count_excluded(d, best.uid, best.gid);
	for (uint32_t i = 0; i < d->count * d->count; i++) {
		const struct user tried = {d->users[i / d->count].uid, d->users[i % d->count].gid};
		uint32_t count = count_excluded(d, tried.uid, tried.gid);

		best = count < excluded ? tried : best;
		excluded = MIN(excluded, count);
	}
	bool has_group = best.gid != UINT32_MAX;
	e->mode = S_IFDIR | S_IRWXU | (has_group ? S_IRWXG : 0u) |
		  ((excluded || d->has_more) && !d->has_open_file ? S_IXOTH : 0u);
	e->uid = best.uid;
	e->gid = has_group ? best.gid : 0;
	e->fields = SNAPSHOT_MODE | SNAPSHOT_UID | (has_group ? SNAPSHOT_GID : 0u);
	return true;
}

void lost_rights_done(struct lost_rights *l)
{
	path_map_done(&l->paths);
	l->directories = mem_free(l->directories);
}
