/*
 * The part of `larder up` in `larder mount` and `larder unmount`. Such a mount is restored after a crash and ended with the
 * instance like any other.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/doctor/checks.h"
#include "cli/up/up.h"
#include "cli/up/upgrade.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/namespace/paths.h"
#include "csi-driver/mounter.h"

#define POINTS_FILE "mount-points" /* in the run directory, which the daemons cannot write to */

int up_added_announce(const struct up *u)
{
	char path[sizeof u->run + sizeof POINTS_FILE + 1];

	(void)snprintf(path, sizeof path, "%s/" POINTS_FILE, u->run);
	return setenv(MOUNTER_POINTS_VARIABLE, path, true) == 0 ? 0 : -errno;
}

/* Lets the mounter use the mount points that were added, and @more unless it is NULL. */
static int allow_points(const struct up *u, const char *more, struct err *err)
{
	CLEANUP(free_str) char *text = mem_alloc((u->record.target_count + 1) * PATH_MAX);
	char *end = text;

	if (!text)
		return err_set(err, -ENOMEM, "out of memory");
	for (size_t i = 0; i < u->record.target_count; i++)
		if (u->record.targets[i].is_added)
			end = mempcpy(end, u->record.targets[i].target,
				      strlen(u->record.targets[i].target) + 1);
	if (more)
		end = mempcpy(end, more, strlen(more) + 1);
	int r = fd_write_file(u->run_fd, POINTS_FILE, text, (size_t)(end - text), 0600);
	return r ? err_set(err, r, "writing to %s: %s", u->run, err_text(r)) : 0;
}

static int check_target(const struct up *u, const char *target, struct err *err)
{
	if (u->o->nodes)
		return err_set(err, -ERR_UNSUPPORTED,
			       "instance %s has several nodes; name one, as in --instance %s-1", u->o->name,
			       u->o->name);
	if (u->record.target_count == RECORD_TARGETS_MAX)
		return err_set(err, -ENOSPC, "an instance has at most %d mounts", RECORD_TARGETS_MAX);
	for (size_t i = 0; i < u->record.target_count; i++)
		if (*u->record.targets[i].target && path_is_within(target, u->record.targets[i].target))
			return err_set(err, -EBUSY,
				       "%s is mounted at %s already; choose a directory outside it",
				       u->record.targets[i].dataset, u->record.targets[i].target);
	int r = check_fuse_device("/dev/fuse", err);
	return r ? r : check_mount_point(u->proc_fd, target, err);
}

static int add(struct up *u, int peer, const char *target, struct err *err)
{
	struct record_target t = {.is_added = true};
	struct mount_wish wish;
	int fds[FD_PASS_MAX];
	size_t count = 0;
	ssize_t n = fd_recv(peer, &wish, sizeof wish, fds, &count);

	while (count)
		(void)fd_close(fds[--count]);
	if (n != (ssize_t)sizeof wish || !memchr(wish.dataset, 0, sizeof wish.dataset) || *target != '/')
		return err_set(err, -EPROTO, "the request is incomplete");
	(void)snprintf(t.dataset, sizeof t.dataset, "%s", wish.dataset);
	(void)snprintf(t.target, sizeof t.target, "%s", target);
	t.version = wish.version;
	int r = check_target(u, target, err);
	if (!r)
		r = up_read_access(u, &t, 1, err);
	if (!r)
		r = allow_points(u, target, err);
	return r ? r : up_mount_add(u, &t, err);
}

static int remove_added(struct up *u, const char *target, struct err *err)
{
	for (size_t i = 0; i < u->record.target_count; i++) {
		if (strcmp(u->record.targets[i].target, target) != 0)
			continue;
		return u->record.targets[i].is_added
			       ? up_mount_remove(u, i, err)
			       : err_set(err, -EINVAL, "%s is a mount of larder up; end it with larder down",
					 target);
	}
	return err_set(err, -ENOENT, "instance %s has no mount at %s", u->o->name, target);
}

void up_added_answer(struct up *u, int peer, bool mounts, const char *target)
{
	struct upgrade_word word = {.version = UPGRADE_VERSION, .state = UPGRADE_DONE};
	struct err err = {0};
	int r = mounts ? add(u, peer, target, &err) : remove_added(u, target, &err);

	(void)allow_points(u, NULL, NULL); /* at worst, one directory stays allowed */
	if (r) {
		word.state = UPGRADE_FAILED;
		(void)snprintf(word.text, sizeof word.text, "%s", err_words(&err, r));
	}
	(void)!fd_send(peer, &word, sizeof word, NULL, 0);
}
