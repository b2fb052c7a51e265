/*
 * A driver without privilege can make no socket where a kubelet looks for one: the mounter does, and connections are accepted here.
 */
#include "csi-driver/csi/driver.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "csi-driver/csi/services.h"
#include "csi-driver/keeper.h"

#define CALLS_MAX   256 /* more than a node has pods */
#define GRACE_NS    NS_PER_S
#define MOUNTER_MS  100
#define REGISTER_NS (30 * NS_PER_S) /* between attempts to register */

enum { END, ENDPOINT, REGISTRATION, POLLS };

struct driver {
	const struct driver_config *c;
	struct mounter_client *mounter;
	struct services services;
	struct rpc_server *server;
	struct monitor *monitor;
	struct pollfd polls[POLLS];
};

/* It ends with the process; its filter of system calls is this thread's alone. */
static void *keep(void *socket)
{
	(void)!keeper_run(socket, getuid(), getgid()); /* it has said why, and two others hold the same */
	return NULL;
}

/* Pods of a node start in any order. -ECANCELED: the process is to end. */
static int wait_for_mounter(struct driver *d)
{
	for (int tries = 0, r; (r = mounter_client_connect(d->mounter)) != 0; tries++) {
		if (tries % (30000 / MOUNTER_MS) == 50)
			log_write(
				LOG_WARN,
				r == -EACCES
					? "cannot connect to larder-mounter; if SELinux is enforcing, set seLinuxOptions in "
					  "csi.podSecurityContext and node.podSecurityContext"
					: "waiting for larder-mounter",
				LOG_STR("socket", d->c->mounter), LOG_STR("error", err_text(r)), NULL);
		if (poll(d->polls, 1, MOUNTER_MS) > 0)
			return -ECANCELED;
	}
	return 0;
}

static int start_node(struct driver *d, struct err *err)
{
	pthread_t keeper;
	int r = mounter_client_new(d->c->mounter, &d->mounter);

	if (!r)
		r = wait_for_mounter(d);
	const struct volumes_config c = {d->mounter, d->c->node, d->c->state, d->c->mounts};
	if (!r)
		r = volumes_new(&c, &d->services.volumes, err);
	if (!r && d->c->keeper &&
	    (r = -pthread_create(&keeper, NULL, keep, (void *)(uintptr_t)d->c->keeper)) == 0)
		(void)pthread_detach(keeper);
	return r;
}

static int listen_at(struct driver *d, size_t which, const char *path, struct err *err)
{
	int r = path ? mounter_listen(d->mounter, path, &d->polls[which].fd, err) : 0;

	if (!r && path)
		fd_set_blocking(d->polls[which].fd, false);
	return r;
}

static const char *unready(void *ctx)
{
	const struct services *s = ctx;

	return s->config->registration && !s->registered ? "the kubelet has not registered the driver\n"
							 : NULL;
}

static int start(struct driver *d, struct err *err)
{
	CLEANUP(free_str) char *own = mem_printf("unix:%s", d->c->endpoint);
	const struct rpc_server_config server = {.methods = services_methods,
						 .method_count = SERVICES_METHODS,
						 .ctx = &d->services,
						 .addresses =
							 (const char *[]){d->c->mounter ? NULL : own, NULL}};
	const struct monitor_config monitor = {d->c->metrics, "larder-csi", services_fill, unready,
					       &d->services};
	int r = !own ? -ENOMEM : d->c->mounter ? start_node(d, err) : 0;

	if (!r && d->c->kubernetes.server)
		r = kube_new(&d->c->kubernetes, &d->services.provisioned.kube, err);
	if (!r && d->c->snapshots)
		r = snapshots_new(d->c->snapshots, &d->services.provisioned, &d->services.snapshots, err);
	if (!r)
		r = rpc_server_new(&server, &d->server, err);
	if (!r && d->c->metrics)
		r = monitor_new(&monitor, &d->monitor, err);
	if (!r && d->mounter)
		r = listen_at(d, ENDPOINT, d->c->endpoint, err);
	return r || !d->mounter ? r : listen_at(d, REGISTRATION, d->c->registration, err);
}

/* Older kubelets do not repeat a registration that has failed or whose result was lost, unless they see a new socket. */
static int register_again(struct driver *d)
{
	int former = d->polls[REGISTRATION].fd;
	struct err err = {0};

	log_write(LOG_WARN, "the kubelet has not registered the driver; trying again", NULL);
	int r = listen_at(d, REGISTRATION, d->c->registration, &err);
	if (r) {
		d->polls[REGISTRATION].fd = former;
		log_write(LOG_WARN, "cannot create the registration socket",
			  LOG_STR("why", err_words(&err, r)), NULL);
		return r;
	}
	(void)fd_close(former);
	return 0;
}

static int serve(struct driver *d, struct err *err)
{
	int64_t register_ns = clock_mono_ns() + REGISTER_NS;
	bool socket_is_lost = false; /* a mounter that did not answer may still have replaced it */

	log_write(LOG_INFO, "serves", LOG_STR("endpoint", d->c->endpoint), NULL);
	while (!d->polls[END].revents) {
		if (clock_mono_ns() >= register_ns) {
			if (socket_is_lost || unready(&d->services))
				socket_is_lost = register_again(d) != 0;
			register_ns = clock_mono_ns() + REGISTER_NS;
		}
		int wait_ms = (int)(MAX(register_ns - clock_mono_ns(), 0) / NS_PER_MS) + 1;
		if (poll(d->polls, POLLS, wait_ms) < 0 && errno != EINTR)
			return err_set(err, -errno, "poll: %s", err_text(errno));
		for (size_t i = ENDPOINT; i < POLLS; i++) {
			int fd = d->polls[i].revents
					 ? accept4(d->polls[i].fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)
					 : -1;
			if (fd >= 0)
				rpc_server_adopt(d->server, fd);
		}
	}
	return 0;
}

/* When its socket goes, the kubelet forgets the driver. */
static void stop_listening(struct driver *d, size_t which, const char *path)
{
	if (d->polls[which].fd >= 0)
		(void)!mounter_unstage(d->mounter, path, NULL); /* else the next driver takes its place */
	(void)fd_close(d->polls[which].fd);
}

int driver_run(const struct driver_config *c, int end_fd, struct err *err)
{
	struct driver d = {.c = c,
			   .services = {.config = c, .provisioned.lock = PTHREAD_MUTEX_INITIALIZER},
			   .polls = {{end_fd, POLLIN, 0}, {-1, POLLIN, 0}, {-1, POLLIN, 0}}};

	rpc_tasks_init(&d.services.tasks, &d.services, CALLS_MAX);
	int r = start(&d, err);
	if (!r)
		r = serve(&d, err);
	stop_listening(&d, REGISTRATION, c->registration);
	stop_listening(&d, ENDPOINT, c->endpoint);
	(void)monitor_free(d.monitor);
	if (d.services.snapshots)
		snapshots_stop(d.services.snapshots);
	(void)rpc_server_free(d.server, GRACE_NS);
	rpc_tasks_done(&d.services.tasks);
	(void)snapshots_free(d.services.snapshots);
	provisioned_done(&d.services.provisioned);
	(void)kube_free(d.services.provisioned.kube);
	(void)volumes_free(d.services.volumes);
	(void)mounter_client_free(d.mounter);
	return r == -ECANCELED ? 0 : r;
}
