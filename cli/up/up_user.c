#include "cli/up/up_user.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/doctor/checks.h"
#include "cli/host/instance.h"
#include "cli/up/child.h"
#include "common/base/fd.h"
#include "common/base/quantity.h"

#define LOOKUP_SECONDS 30

/* By the host's getent, because the archive's C library may be unable to load the host's modules for LDAP or SSSD. */
static int find_group(struct up_options *o, struct err *err)
{
	const char *const args[] = {"/usr/bin/getent", "--", "group", o->group, NULL};
	CLEANUP(free_str) char *line = NULL;
	uint64_t number;
	int status = 0;

	if (number_parse(o->group, UINT32_MAX - 1, &number) == 0) {
		o->group_id = (gid_t)number;
		return 0;
	}
	int r = child_output((char *const *)(uintptr_t)args, LOOKUP_SECONDS, &line, &status);
	const char *password = r || status ? NULL : strchr(line, ':');
	const char *id = password ? strchr(password + 1, ':') : NULL;
	return id && sscanf(id, ":%u:", &o->group_id) == 1
		       ? 0
		       : err_set(err, -ENOENT, "--group \"%.80s\": getent group finds no such group",
				 o->group);
}

/* As after `unshare -r`. */
static bool is_only_user(void)
{
	CLEANUP(free_str) char *map = NULL;
	unsigned count, next;
	size_t len;

	return fd_read_file(AT_FDCWD, "/proc/self/uid_map", 1u << 16, &map, &len) == 0 &&
	       sscanf(map, "%*u %*u %u %u", &count, &next) == 1 && count == 1;
}

static const char *refusal_without_root(const struct up_options *o)
{
	if (o->nodes)
		return "--masters and --nodes need root, for their network namespaces";
	if (o->dram_bytes)
		return "--dram needs root; use a directory in /dev/shm as --disk instead";
	if (o->port_base)
		return "--port-base needs root, because it lets every user of this machine read your data";
	if (o->allow_other)
		return "--allow-other needs root; your own instance is private";
	if (o->group)
		return "--group needs root; your own instance is private";
	return o->uid != UP_RUN_AS && o->uid != geteuid() ? "--run-as needs root" : NULL;
}

static int choose_state(struct up_options *o, struct err *err)
{
	const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
	bool is_set = state && state[0] == '/';

	if (!is_set && (!home || home[0] != '/'))
		return err_set(err, -EINVAL, "neither XDG_STATE_HOME nor HOME is set; pass --state DIR");
	if (!is_set && access(home, X_OK) < 0)
		return err_set(err, -errno, "home directory %s: %s; pass --state DIR", home,
			       err_text(-errno));
	CLEANUP(free_str)
	char *path =
		mem_printf("%s/%slarder/%s", is_set ? state : home, is_set ? "" : ".local/state/", o->name);
	return path ? path_absolute(path, o->state, err) : -ENOMEM;
}

int up_user_apply(struct up_options *o, struct err *err)
{
	if (geteuid() == 0 && is_only_user())
		return err_set(
			err, -EPERM,
			"this user namespace has no uid for the daemons; run larder up outside it, where it needs no root");
	if (geteuid() == 0)
		return o->group ? find_group(o, err) : 0;
	const char *refusal = refusal_without_root(o);
	if (refusal)
		return err_set(err, -EPERM, "%s", refusal);
	if (strlen(instance_root()) + 1 + strlen(o->name) > INSTANCE_RUN_MAX)
		return err_set(err, -ENAMETOOLONG,
			       "%s/%s is too long for sockets (%d bytes at most); choose a shorter --name",
			       instance_root(), o->name, INSTANCE_RUN_MAX);
	o->uid = geteuid();
	o->gid = getegid();
	int r = o->has_default_state ? choose_state(o, err) : 0;
	if (r || !*o->mount)
		return r;
	r = check_user_mounts(err);
	if (!r && access(o->mount, W_OK) < 0 && errno == EACCES)
		r = err_set(err, -EACCES,
			    "you may not write to the mount point %s; choose a directory of your own",
			    o->mount);
	if (!r)
		(void)fputs(
			"larder: note: without root, only you can use the mount, and cached reads are slower: "
			"there is no FUSE passthrough, and the kernel reads less far ahead\n",
			stderr);
	return r;
}
