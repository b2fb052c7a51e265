#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/node_client.h"
#include "cli/up/up.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"

#define READY_NS          (30 * NS_PER_S)
#define EXPLAIN_NS        (5 * NS_PER_S)
#define STOP_MS           10000
#define NODE_STOP_MS      30000 /* it may first copy written data to other nodes */
#define PING_NS           (500 * NS_PER_MS)
#define READY_POLL_MS     2
#define READY_POLL_MAX_MS 50
#define ANSWER_S          1 /* for a program to take or answer a request */

/* ---- command lines ---- */

void up_log_args(const struct up *u, struct child *c)
{
	if (u->o->json_log)
		child_arg(c, "--log-format=json");
	if (!u->o->daemon)
		child_arg(c, "--log-level=warn"); /* the terminal belongs to the user */
}

static void describe_mounter(struct up *u, struct child *c)
{
	const struct up_options *o = u->o;

	c->precious = true;
	child_arg(c, "--client=%s/mounter/mounter.sock:%u:%u", u->run, o->uid, o->gid);
	child_arg(c, "--mount-root=%s%s", *o->mount ? o->mount : u->run, *o->mount ? "" : "/no-mounts");
	for (size_t i = 0; i < o->disk_count; i++)
		child_arg(c, "--tier=%s", o->disks[i].path);
	up_pass_former_disks(o, c, "--tier");
	if (o->dram_bytes)
		child_arg(c, "--dram=%s/dram", u->run);
	child_arg(c, "--file-root=/");
	up_log_args(u, c);
}

static void describe_keeper(struct up *u, struct child *c)
{
	c->uid = u->o->uid;
	c->gid = u->o->gid;
	c->precious = true;
	child_arg(c, "--socket=%s/keeper/keeper.sock", u->run);
	up_log_args(u, c);
}

static void describe_node(struct up *u, struct child *c)
{
	const struct up_options *o = u->o;

	child_arg(c, "--mounter=%s/mounter/mounter.sock", u->run);
	child_arg(c, "--keeper=%s/keeper/keeper.sock", u->run);
	child_arg(c, "--state=%s", o->state);
	child_arg(c, "--listen=unix:%s/node/node.sock", u->run);
	child_arg(c, "--masters=%s", o->join ? o->join : u->masters);
	if (o->join)
		child_arg(c, "--identity=%s", o->identity);
	else
		child_arg(c, "--identity=%s/identity/node-1", u->run);
	if (o->certify) {
		child_arg(c, "--certify=%s", o->certify);
		child_arg(c, "--token=%s", o->token);
	}
	if (o->chunks)
		child_arg(c, "--chunks=%s", o->chunks);
	if (o->port_base)
		child_arg(c, "--listen=127.0.0.1:%u", o->port_base + 1);
	for (size_t i = 0; i < o->disk_count; i++)
		child_arg(c, "--disk=%s:%llu%s", o->disks[i].path,
			  (unsigned long long)o->disks[i].bytes_max + o->disks[i].percent,
			  o->disks[i].percent ? "%" : "");
	up_pass_former_disks(o, c, "--retired-disk");
	if (o->dram_bytes)
		child_arg(c, "--dram=%llu", (unsigned long long)o->dram_bytes);
	if (o->memory)
		child_arg(c, "--memory=%s", o->memory);
	up_pass_cache_options(c, u, 0);
	if (o->scrub_days)
		child_arg(c, "--scrub-days=%s", o->scrub_days);
	if (o->metrics)
		child_arg(c, "--metrics=%s", o->metrics);
	if (o->group)
		child_arg(c, "--listen-limited=unix:%s/" INSTANCE_GROUP_SOCKET, u->run);
	if (faccessat(u->run_fd, "user", F_OK, 0) == 0)
		child_arg(c, "--listen-user=unix:%s/" INSTANCE_USER_SOCKET, u->run);
	if (geteuid() != 0) /* registering a backing file needs CAP_SYS_ADMIN */
		child_arg(c, "--without=passthrough%s%s", o->without ? "," : "",
			  o->without ? o->without : "");
	else if (o->without)
		child_arg(c, "--without=%s", o->without);
	child_arg(c, "--run-as=%u:%u", o->uid, o->gid); /* it drops to them itself */
	up_log_args(u, c);
}

/* ---- readiness ---- */

int up_connect(const struct up *u, const char *socket_path, int type)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	const struct timeval timeout = {.tv_sec = ANSWER_S};
	CLEANUP(fd_close) int fd = socket(AF_UNIX, type | SOCK_CLOEXEC, 0);

	(void)snprintf(address.sun_path, sizeof address.sun_path, "%s/%s", u->run, socket_path);
	/* connect() too would wait for ever for a program that is stopped, once many have asked it. */
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) < 0 ||
	    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) < 0 ||
	    connect(fd, (struct sockaddr *)&address, sizeof address) < 0)
		return -errno;
	return fd_take(&fd);
}

static bool listens(const struct up *u, const char *socket_path, int type)
{
	CLEANUP(fd_close) int fd = up_connect(u, socket_path, type);

	return fd >= 0;
}

bool up_holder_answers(struct up *u, size_t which)
{
	return which == UP_MOUNTER  ? listens(u, "mounter/mounter.sock", SOCK_SEQPACKET)
	       : which == UP_KEEPER ? listens(u, "keeper/keeper.sock", SOCK_SEQPACKET)
	       : which >= UP_MASTER ? up_master_listens(u, which)
				    : true;
}

/* gRPC waits for a fifth of a second and more before it tries to connect again. */
bool up_node_answers(struct up *u)
{
	return listens(u, "node/node.sock", SOCK_STREAM) && node_ping(u->node, PING_NS, NULL) == 0;
}

int up_wait(struct up *u, size_t which, bool (*is)(struct up *u, size_t which), const char *what,
	    struct err *err)
{
	int64_t deadline = clock_mono_ns() + READY_NS, explain_ns = clock_mono_ns() + EXPLAIN_NS;

	/* On a busy machine, frequent polls would take CPU time from the program that is starting. */
	for (int polls = 0; !is(u, which); polls++) {
		int r = up_turn(u, MIN(READY_POLL_MS + polls, READY_POLL_MAX_MS), err);
		if (r)
			return r;
		if (clock_mono_ns() > explain_ns) {
			term_line(stderr, "larder: waiting for %s to %s", u->children[which].name, what);
			explain_ns = INT64_MAX;
		}
		if (clock_mono_ns() > deadline)
			return err_set(err, -ETIMEDOUT, "%s did not %s within %d s", u->children[which].name,
				       what, (int)(READY_NS / NS_PER_S));
	}
	return 0;
}

int up_start_child(struct up *u, size_t which, struct err *err)
{
	u->children[which].error_fd = u->log_fd;
	u->children[which].net_fd = u->net.fds[which];
	return child_start(&u->children[which], u->run_fd, err);
}

static bool node_answers(struct up *u, size_t which)
{
	(void)which;
	return up_node_answers(u);
}

static int start_holders(struct up *u, struct err *err)
{
	describe_mounter(u, &u->children[UP_MOUNTER]);
	describe_keeper(u, &u->children[UP_KEEPER]);
	int r = up_start_child(u, UP_MOUNTER, err);
	if (!r)
		r = up_wait(u, UP_MOUNTER, up_holder_answers, "answer", err);
	return r ? r : up_start_child(u, UP_KEEPER, err);
}

static int start_node(struct up *u, struct err *err)
{
	char address[UP_ADDRESS_MAX + 24];

	describe_node(u, &u->children[UP_NODE]);
	(void)snprintf(address, sizeof address, "unix:%s/node/node.sock", u->run);
	int r = up_start_child(u, UP_NODE, err);
	if (!r)
		r = rpc_client_new(address, &u->node, err);
	return r ? r : up_wait(u, UP_NODE, node_answers, "answer", err);
}

/* Nodes come last: until the operator has spoken the masters have the Datasets of the run before, which no mount may show. */
int up_start(struct up *u, struct err *err)
{
	const struct up_options *o = u->o;
	int r = up_added_announce(u);

	if (!r && o->nodes)
		r = up_net_make(u, err);
	if (!r && !o->join)
		r = up_certify(u, err);
	if (!r && !o->join)
		r = up_start_masters(u, err);
	if (r)
		return r;
	rpc_init();
	u->has_rpc = true;
	if (!o->nodes)
		r = start_holders(u, err);
	if (!r && !o->join)
		r = up_start_operator(u, err);
	if (!r && !o->join && (o->nodes || !u->made_state))
		r = up_wait_told(u, err);
	return r ? r : o->nodes ? up_start_members(u, err) : start_node(u, err);
}

/* ---- life ---- */

static int reap(struct up *u, struct err *err)
{
	int result = 0;

	for (size_t i = 0; i < UP_CHILDREN; i++) {
		struct child *c = &u->children[i];
		int status = 0;
		if (c->pid <= 0 || waitpid(c->pid, &status, WNOHANG) != c->pid)
			continue;
		if (c->leaving) {
			u->member_failed |= i >= UP_MEMBER && status != 0;
			c->pid = 0;
			continue;
		}
		if (i >= UP_MEMBER && !u->starting) { /* it was ended, or its programs go on without it */
			log_write(LOG_WARN, "the larder up process of a node exited",
				  LOG_INT("node", i - UP_MEMBER + 1), NULL);
			c->pid = 0;
			continue;
		}
		child_died(c, clock_mono_ns());
		u->restore = true;
		if (u->starting)
			result = err_set(err, -ECHILD, "%s exited during startup (%s %d)%s", c->name,
					 WIFSIGNALED(status) ? "signal" : "status",
					 WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status),
					 u->log_fd < 0 ? "; its message is above" : "");
		else
			log_write(LOG_WARN, "a daemon exited; restarting it", LOG_STR("program", c->name),
				  LOG_INT("status",
					  WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status)),
				  LOG_STR("by", WIFSIGNALED(status) ? "signal" : "exit"),
				  LOG_INT("delay_ms", c->delay_ms), NULL);
	}
	return result;
}

static void restart_due(struct up *u)
{
	int64_t now = clock_mono_ns();
	struct err err = {0};

	for (size_t i = 0; i < UP_CHILDREN && !u->starting; i++) {
		struct child *c = &u->children[i];
		if (c->pid || !c->restart_ns || c->restart_ns > now)
			continue;
		if (child_start(c, u->run_fd, &err)) {
			log_write(LOG_ERROR, "cannot restart the daemon", LOG_STR("program", c->name),
				  LOG_STR("error", err.text), NULL);
			if (!c->pid)
				child_died(c, now);
		}
	}
}

static int next_timeout(const struct up *u, int timeout_ms)
{
	int64_t now = clock_mono_ns();

	for (size_t i = 0; i < UP_CHILDREN && !u->starting; i++) {
		const struct child *c = &u->children[i];
		int64_t left = c->restart_ns ? MAX(c->restart_ns - now, 0) / NS_PER_MS + 1 : timeout_ms;
		if (left < timeout_ms || timeout_ms < 0)
			timeout_ms = c->restart_ns ? (int)left : timeout_ms;
	}
	return timeout_ms;
}

int up_turn(struct up *u, int timeout_ms, struct err *err)
{
	struct pollfd p[] = {{.fd = u->signal_fd, .events = POLLIN},
			     {.fd = u->renewing || u->starting ? -1 : u->listen_fd, .events = POLLIN},
			     {.fd = u->stops ? -1 : u->mounts_fd, .events = POLLPRI},
			     {.fd = u->asker_fd > 0 ? u->asker_fd : -1, .events = POLLRDHUP}};
	struct signalfd_siginfo info;
	int r = 0;

	(void)poll(p, LENGTH(p),
		   next_timeout(u, timeout_ms)); /* an error shows as no signal; the next turn polls again */
	while (p[0].revents && read(u->signal_fd, &info, sizeof info) == (ssize_t)sizeof info) {
		if (info.ssi_signo == SIGCHLD)
			r = reap(u, err);
		else if (info.ssi_signo == SIGUSR1)
			u->stops += 2; /* larder down --force */
		else
			u->stops++;
	}
	if (p[2].revents)
		up_nested_scan(u);
	restart_due(u);
	bool is_over = p[3].revents || (u->stops && (u->starting || u->asker_fd > 0));
	return r ? r : is_over ? err_set(err, -ECANCELED, "interrupted") : 0;
}

void up_stop(struct up *u)
{
	u->starting = true; /* nothing is restarted any more */
	child_stop(&u->children[UP_OPERATOR], STOP_MS);
	child_stop(&u->children[UP_NODE], NODE_STOP_MS);
	child_stop(&u->children[UP_MOUNTER], STOP_MS);
	child_stop(&u->children[UP_KEEPER], STOP_MS);
	/* All at once, and without handing over to each other: signals of one kind would merge. */
	for (size_t i = UP_MASTER; u->o->masters > 1 && i < UP_MEMBER; i++)
		if (u->children[i].pid > 0)
			(void)kill(u->children[i].pid, SIGINT);
	for (size_t i = UP_MASTER; i < UP_MEMBER; i++)
		child_stop(&u->children[i], STOP_MS);
}
