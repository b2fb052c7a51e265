/*
 * The nodes of --nodes: each is a `larder up --join` in its namespace, and so an instance like any other, which commands can be
 * asked of. This one's own name stands for the first of them.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/up/up.h"
#include "cli/up/upgrade.h"
#include "common/base/mem.h"

#define POLL_MS 10
#define DOWN_S  120

void up_member_name(const char *cluster, uint32_t number, char ret[NAME_LABEL_MAX + 1])
{
	(void)snprintf(ret, NAME_LABEL_MAX + 1, "%.*s-%u", number < 10 ? 61 : 60, cluster, number % 100);
}

int up_plan_members(struct up *u, struct err *err)
{
	struct record one = u->record;
	char target[PATH_MAX + 16];
	int r = 0;

	u->record.targets = NULL;
	u->record.target_count = 0;
	for (uint32_t n = 1; n <= u->o->nodes; n++)
		for (size_t i = 0; !r && i < one.target_count; i++) {
			int len = snprintf(target, sizeof target, "%s/%u%s", one.mount, n,
					   one.targets[i].target + strlen(one.mount));
			r = len < PATH_MAX ? record_add(&u->record, one.targets[i].dataset, target, false)
					   : -ENAMETOOLONG;
		}
	record_done(&one);
	if (r == -ENOSPC)
		return err_set(err, r, "larder up supports at most %d mounts", RECORD_TARGETS_MAX);
	return r ? err_set(err, r, "--mount: %s", err_text(r)) : 0;
}

/* ---- starting ---- */

static int make_below(const char *folder, uint32_t number, struct err *err)
{
	CLEANUP(free_str) char *path = mem_printf("%s/%u", folder, number);

	if (!path)
		return err_set(err, -ENOMEM, "out of memory");
	return mkdir(path, 0755) == 0 || errno == EEXIST
		       ? 0
		       : err_set(err, -errno, "creating %s: %s", path, err_text(-errno));
}

static void pass_on(struct child *c, const char *option, const char *value)
{
	if (value)
		child_arg(c, "--%s=%s", option, value);
}

static void describe(struct up *u, uint32_t number)
{
	struct child *c = &u->children[UP_MEMBER + number - 1];
	const struct up_options *o = u->o;
	const char *port = o->metrics ? strrchr(o->metrics, ':') : NULL;
	char name[NAME_LABEL_MAX + 1], host[16];

	up_member_name(u->o->name, number, name);
	up_net_host(u, UP_MEMBER + number - 1, host);
	child_arg(c, "up");
	for (size_t i = 0; i < u->document_count; i++)
		child_arg(c, "--file=%s/%s", u->run, u->documents[i].name);
	child_arg(c, "--name=%s", name);
	child_arg(c, "--mount=%s/%u", o->mount, number);
	child_arg(c, "--state=%s/node-%u", o->state, number);
	child_arg(c, "--join=%s", u->masters);
	child_arg(c, "--identity=%s/identity/node-%u", u->run, number);
	child_arg(c, "--chunks=%s:7069", host);
	child_arg(c, "--run-as=%u:%u", o->uid, o->gid);
	for (size_t i = 0; i < o->disk_count; i++)
		child_arg(c, "--disk=%s/%u:%llu%s", o->disks[i].path, number,
			  (unsigned long long)o->disks[i].bytes_max + o->disks[i].percent,
			  o->disks[i].percent ? "%" : "");
	if (o->dram_bytes)
		child_arg(c, "--dram=%llu", (unsigned long long)o->dram_bytes);
	if (port)
		child_arg(c, "--metrics=%s%s", host, port);
	child_arg(c, "--peers=%s:" PEER_PORT, host);
	up_pass_cache_options(c, u, number);
	if (o->overlay_bytes)
		child_arg(c, "--overlay-%s=%llu", o->overlay_on_disk ? "disk" : "size",
			  (unsigned long long)o->overlay_bytes);
	if (o->allow_other)
		child_arg(c, "--allow-other");
	pass_on(c, "group", o->group);
	pass_on(c, "memory", o->memory);
	pass_on(c, "scrub-days", o->scrub_days);
	pass_on(c, "without", o->without);
	pass_on(c, "log-format", o->json_log ? "json" : NULL);
}

static int start_one(struct up *u, uint32_t number, struct err *err)
{
	int r = make_below(u->o->mount, number, err);

	for (size_t i = 0; !r && i < u->o->disk_count; i++)
		r = make_below(u->o->disks[i].path, number, err);
	describe(u, number);
	return r ? r : up_start_child(u, UP_MEMBER + number - 1, err);
}

/* It listens for upgrades when all is mounted. A first listing takes as long as it takes. */
static int wait_one(struct up *u, uint32_t number, struct err *err)
{
	char name[NAME_LABEL_MAX + 1], path[INSTANCE_PATH_MAX], host[16];
	int r = 0;

	up_member_name(u->o->name, number, name);
	instance_path(name, UPGRADE_SOCKET, path);
	while (!r && access(path, F_OK) < 0)
		r = up_turn(u, POLL_MS, err);
	up_net_host(u, UP_MEMBER + number - 1, host);
	if (!r)
		(void)printf("node %u: instance %s at %s, mounts at %s/%u\n", number, name, host, u->o->mount,
			     number);
	return r;
}

int up_start_members(struct up *u, struct err *err)
{
	char name[NAME_LABEL_MAX + 1], path[INSTANCE_PATH_MAX], host[16];
	int r = 0;

	/* Said before the first listing, which fails while the store does not listen there. */
	up_net_host(u, UP_OPERATOR, host);
	(void)printf("starting the nodes; a store on this machine must listen on %s\n", host);
	(void)fflush(stdout);
	for (uint32_t n = 1; !r && n <= u->o->nodes; n++) {
		up_member_name(u->o->name, n, name);
		r = instance_look(u->root_fd, name) == INSTANCE_ABSENT
			    ? start_one(u, n, err)
			    : err_set(err, -EEXIST,
				      "instance %s already exists; stop it, or choose another --name", name);
	}
	for (uint32_t n = 1; !r && n <= u->o->nodes; n++)
		r = wait_one(u, n, err);
	if (r)
		return r;
	up_member_name(u->o->name, 1, name);
	instance_path(name, "node/node.sock", path);
	if (symlinkat(path, u->run_fd, "node/node.sock") < 0)
		return err_set(err, -errno, "creating %s/node/node.sock: %s", u->run, err_text(-errno));
	(void)printf("masters at %s; the cluster reaches this machine at %s\n", u->masters, host);
	return 0;
}

/* ---- ending ---- */

/* Returns how many run. */
static size_t signal_all(struct up *u, int signal_number)
{
	size_t count = 0;

	for (size_t i = UP_MEMBER; i < UP_CHILDREN; i++) {
		struct child *c = &u->children[i];
		c->leaving = true;
		c->restart_ns = 0;
		count += c->pid > 0 && kill(c->pid, signal_number) == 0;
	}
	return count;
}

static void clean_after(struct up *u, uint32_t number)
{
	struct child *c = &u->children[UP_MEMBER + number - 1];
	char name[NAME_LABEL_MAX + 1], word[] = "down", folder[PATH_MAX + 16], *text = NULL;
	char *const args[] = {c->program, word, name, NULL};
	int status;

	up_member_name(u->o->name, number, name);
	if (c->started_ns && instance_look(u->root_fd, name) == INSTANCE_LEFT)
		(void)!child_output(args, DOWN_S, &text, &status); /* it says itself what stays */
	(void)mem_free(text);
	(void)snprintf(folder, sizeof folder, "%s/%u", u->o->mount, number);
	if (c->arg_count > 1)
		(void)rmdir(folder);
}

void up_stop_members(struct up *u, bool lazy)
{
	int asked = u->stops;

	(void)signal_all(u, lazy ? SIGUSR1 : SIGTERM);
	while (signal_all(u, 0)) {
		(void)!up_turn(u, POLL_MS, NULL); /* all it can say here is that we are to stop */
		if (u->stops > asked)
			(void)signal_all(u, SIGUSR1);
		asked = u->stops;
	}
	for (uint32_t n = 1; n <= u->o->nodes; n++)
		clean_after(u, n);
}
