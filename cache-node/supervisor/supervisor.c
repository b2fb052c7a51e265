/*
 * Life: take over what the mounter kept -> open the tiers -> fork a worker -> serve its requests and wait for its death ->
 * fork the next. A worker that dies at once again and again is started ever more slowly, up to one a second.
 */
#include "cache-node/supervisor/supervisor.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cache-node/fuse/base/handshake.h"
#include "cache-node/supervisor/adopt.h"
#include "cache-node/supervisor/control.h"
#include "cache-node/supervisor/refill.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/process.h"
#include "csi-driver/mounter_client.h"

#define INIT_TIMEOUT_MS 5000
#define READ_AHEAD_KIB  1024
#define QUICK_DEATH_NS  (200 * NS_PER_MS) /* a worker that lived shorter counts as a crash loop */
#define STOP_TIMEOUT_MS 10000
#define HANDOVER_MS \
	20000 /* more for a worker without mounts, which first copies written data to other nodes */
#define LINGER_NS (50 * NS_PER_MS) /* between the end of a worker's descriptors and its death */

/* Another process that holds what is kept here: the mounter, the keeper. */
struct holder {
	struct mounter_client *client; /* NULL: there is none */
	int (*refill)(const struct node_config *config, const struct kept *kept);
	pid_t refiller; /* gives a new one what it lacks; 0: none runs */
	/* Connection and changes, counted, of the one that has all; of the one that the refiller works for. */
	struct holder_state {
		uint64_t connection, changes;
	} whole, filling;
	int64_t retry_ns; /* not before this time */
};

enum { HOLDER_MOUNTER, HOLDER_KEEPER, HOLDERS };

/* Of the local disks that could not be opened at the last look: a hash of each path and its error. */
struct refusals {
	uint32_t hashes[MOUNTER_DISKS_MAX];
	size_t count;
};

struct supervisor {
	struct node_config *config;
	int (*worker_main)(const struct worker_start *start);
	struct holder holders[HOLDERS];
	uint64_t changes; /* of the sessions; the mounter makes them itself */
	struct kept kept;
	int *tier_fds;
	size_t tier_count;
	struct refusals refusals;
	int signal_fd, control_fd;
	pid_t worker;
	int64_t closed_ns; /* since then nobody holds the worker's end of the control socket; 0: it serves */
	int64_t started_ns, died_ns;
	int delay_ms;
	bool stopping;
	bool reloading; /* the worker was killed so that the next one gets more tiers */
};

/* ---- what the worker asks for ---- */

static bool is_kept(const struct supervisor *s, const char *target)
{
	for (size_t i = 0; i < s->kept.session_count; i++)
		if (strcmp(s->kept.sessions[i].target, target) == 0)
			return true;
	return false;
}

static int make_session(struct supervisor *s, const struct control_request *q, struct kept_session *k,
			struct err *err)
{
	struct mounter_mount m = {.session = k->id,
				  .target = q->target,
				  .max_read = q->max_read,
				  .read_ahead_kib = READ_AHEAD_KIB,
				  .flags = (q->features & SHM_NOEXEC ? MOUNTER_NOEXEC : 0u) |
					   (q->features & SHM_ROOT_ONLY ? MOUNTER_ROOT_ONLY : 0u) |
					   (q->features & SHM_WRITABLE ? MOUNTER_RW : 0u)};
	struct handshake h = {.max_read = q->max_read, .features = q->features};

	if (getrandom(k->id, sizeof k->id, 0) != (ssize_t)sizeof k->id)
		return err_set(err, -EIO, "cannot get random numbers");
	memcpy(k->target, q->target, sizeof k->target);
	int r = mounter_mount(s->holders[HOLDER_MOUNTER].client, &m, &k->dev_fd, err);
	/* The worker serves no mount there. So one that is there is dead, or nobody can read its memory. The device of a dead one
	 * may still be open in what is left of a killed worker (see give_up()), and its readers would wait for ever. */
	if (r == -EBUSY) {
		m.flags |= MOUNTER_REPLACE | (is_kept(s, q->target) ? 0u : MOUNTER_ORPHAN);
		r = mounter_mount(s->holders[HOLDER_MOUNTER].client, &m, &k->dev_fd, err);
	}
	/* A mounter that answers too late has mounted all the same, and nobody would ever answer that mount's INIT. */
	if (r == -ETIMEDOUT || r == -EPROTO || r == -EMSGSIZE)
		(void)!mounter_abort(s->holders[HOLDER_MOUNTER].client, k->id, NULL);
	if (r)
		return r;
	r = fuse_handshake(k->dev_fd, INIT_TIMEOUT_MS, &h, err);
	struct shm_config c = {.session = k->id,
			       .dataset = q->dataset,
			       .target = q->target,
			       .offered = &h.offered,
			       .max_read = q->max_read,
			       .features = h.features,
			       .unbound = m.flags & MOUNTER_REPLACE};
	if (!r) {
		r = shm_create(&c, &k->memory_fd);
		if (r)
			(void)err_set(err, r, "session memory: %s", err_text(r));
	}
	if (!r)
		r = mounter_keep(s->holders[HOLDER_MOUNTER].client, k->id, k->memory_fd, err);
	if (r) {
		(void)!mounter_abort(s->holders[HOLDER_MOUNTER].client, k->id,
				     NULL); /* the error of the step that failed is reported */
		k->dev_fd = fd_close(k->dev_fd);
		k->memory_fd = fd_close(k->memory_fd);
	}
	return r;
}

static void forget(struct supervisor *s, size_t i)
{
	(void)fd_close(s->kept.sessions[i].dev_fd);
	(void)fd_close(s->kept.sessions[i].memory_fd);
	s->kept.sessions[i] = s->kept.sessions[--s->kept.session_count];
	s->changes++;
}

static int serve_mount(struct supervisor *s, const struct control_request *q, struct control_reply *reply,
		       int fds[2], struct err *err)
{
	struct kept_session k = {.dev_fd = -1, .memory_fd = -1};

	if (s->kept.session_count == SUPERVISOR_SESSIONS_MAX)
		return err_set(err, -ENFILE, "a node supports at most %d mounts", SUPERVISOR_SESSIONS_MAX);
	int r = make_session(s, q, &k, err);
	if (r)
		return r;
	for (size_t i = s->kept.session_count; i-- > 0;) /* what it took the place of */
		if (strcmp(s->kept.sessions[i].target, k.target) == 0)
			forget(s, i);
	s->kept.sessions[s->kept.session_count++] = k;
	s->changes++;
	memcpy(reply->session, k.id, sizeof reply->session);
	fds[0] = k.dev_fd;
	fds[1] = k.memory_fd;
	return 0;
}

static int serve_unmount(struct supervisor *s, const struct control_request *q, struct err *err)
{
	/* Who waits in a mount that is in use would wait for ever if the worker could not end either (give_up()). */
	int r = (q->lazy ? mounter_abort : mounter_unmount)(s->holders[HOLDER_MOUNTER].client, q->session,
							    err);

	if (r && r != -ENOENT)
		return r;
	for (size_t i = 0; i < s->kept.session_count; i++) {
		if (memcmp(s->kept.sessions[i].id, q->session, sizeof q->session) != 0)
			continue;
		forget(s, i);
		break;
	}
	return 0;
}

static void serve_control(struct supervisor *s)
{
	struct control_request q;
	struct control_reply reply = {0};
	struct err err = {0};
	int in_fds[FD_PASS_MAX], fds[2];
	size_t count;

	ssize_t n = fd_recv(s->control_fd, &q, sizeof q, in_fds, &count);
	for (size_t i = 0; i < count; i++)
		(void)fd_close(in_fds[i]);
	if (n !=
	    (ssize_t)sizeof q) { /* the worker is gone; its death is told by SIGCHLD, or never: see give_up() */
		s->control_fd = fd_close(s->control_fd);
		s->closed_ns = clock_mono_ns();
		return;
	}
	q.dataset[sizeof q.dataset - 1] = q.target[sizeof q.target - 1] = 0;
	reply.sequence = q.sequence;
	reply.status = q.op == CONTROL_MOUNT     ? serve_mount(s, &q, &reply, fds, &err)
		       : q.op == CONTROL_UNMOUNT ? serve_unmount(s, &q, &err)
						 : -EINVAL;
	(void)snprintf(reply.text, sizeof reply.text, "%s", err.text);
	(void)!fd_send(s->control_fd, &reply, sizeof reply, fds,
		       q.op == CONTROL_MOUNT && !reply.status ? 2 : 0);
}

/* ---- the worker's life ---- */

static int run_worker(struct supervisor *s, int control_fd)
{
	sigset_t none;
	struct worker_start start = {.config = s->config,
				     .control_fd = control_fd,
				     .memory_fd = s->kept.memory_fd,
				     .tier_fds = s->tier_fds,
				     .tier_count = s->tier_count,
				     .sessions = s->kept.sessions,
				     .session_count = s->kept.session_count,
				     .died_ns = s->died_ns};

	(void)prctl(PR_SET_NAME, "larder-node-w");
	log_setup("larder-node-w", s->config->level, s->config->json);
	(void)fd_close(s->signal_fd);
	(void)fd_close(s->control_fd);
	(void)sigemptyset(&none);
	(void)sigaddset(&none, SIGTERM); /* the worker waits for these itself */
	(void)sigaddset(&none, SIGINT);
	(void)sigprocmask(SIG_SETMASK, &none, NULL);
	return s->worker_main(&start);
}

static int start_worker(struct supervisor *s)
{
	int pair[2];

	s->control_fd = fd_close(s->control_fd);
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0)
		return -errno;
	pid_t supervisor = getpid();
	s->control_fd = pair[0];
	s->started_ns = clock_mono_ns();
	s->closed_ns = 0;
	pid_t pid = fork();
	if (pid == 0) {
		(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
		if (getppid() != supervisor) /* it died before the line above: two workers must never serve */
			_exit(1);
		_exit(run_worker(s, pair[1]));
	}
	int r = pid < 0 ? -errno : 0;
	(void)fd_close(pair[1]);
	s->worker = pid > 0 ? pid : 0;
	return r;
}

/* How many requests the dead worker left, over all sessions. */
static void count_left(const struct supervisor *s, uint32_t *ret_all, uint32_t *ret_reads)
{
	*ret_all = *ret_reads = 0;
	for (size_t i = 0; i < s->kept.session_count; i++) {
		struct shm shm;
		uint32_t all, reads;
		if (shm_map(s->kept.sessions[i].memory_fd, &shm, NULL))
			continue;
		shm_count_requests(&shm, &all, &reads);
		*ret_all += all;
		*ret_reads += reads;
		shm_unmap(&shm);
	}
}

static void note_death(struct supervisor *s, int status)
{
	uint32_t all, reads;

	s->died_ns = clock_mono_ns();
	if (s->reloading) {
		s->reloading = false;
		s->delay_ms = 0;
		return;
	}
	count_left(s, &all, &reads);
	atomic_fetch_add(&s->kept.memory->worker_restarts, 1);
	atomic_fetch_add(&s->kept.memory->kills_with_read, reads > 0);
	atomic_fetch_add(&s->kept.memory->recovered, all);
	atomic_fetch_add(&s->kept.memory->recovered_reads, reads);
	s->delay_ms =
		s->died_ns - s->started_ns > QUICK_DEATH_NS ? 0 : (int)backoff_next(s->delay_ms, 1, 1000);
	log_write(LOG_WARN, "worker died, starting another",
		  LOG_INT("signal", WIFSIGNALED(status) ? WTERMSIG(status) : 0),
		  LOG_INT("status", WIFEXITED(status) ? WEXITSTATUS(status) : 0),
		  LOG_INT("requests_in_flight", all), LOG_INT("reads_in_flight", reads),
		  LOG_INT("delay_ms", s->delay_ms), NULL);
}

/* ---- the lives of those who hold the same ---- */

#define REFILL_RETRY_NS (20 * NS_PER_MS) /* while there is none */
#define REFILL_LATER_NS (1 * NS_PER_S)   /* after one refused something */

static struct holder_state state_now(const struct supervisor *s, const struct holder *h)
{
	return (struct holder_state){.connection = mounter_client_connections(h->client),
				     .changes = h == &s->holders[HOLDER_MOUNTER] ? 0 : s->changes};
}

static bool same_state(struct holder_state a, struct holder_state b)
{
	return a.connection == b.connection && a.changes == b.changes;
}

/* Watches for another one, and has it refilled. */
static void watch_holder(struct supervisor *s, struct holder *h)
{
	int64_t now = clock_mono_ns();

	if (!h->client || !s->config->mounter || h->refiller || s->stopping || now < h->retry_ns)
		return;
	if (mounter_client_connect(h->client)) {
		h->retry_ns = now + REFILL_RETRY_NS;
		return;
	}
	struct holder_state state = state_now(s, h);
	if (same_state(state, h->whole))
		return;
	pid_t supervisor = getpid(), pid = fork();
	if (pid == 0) {
		(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
		if (getppid() != supervisor)
			_exit(1);
		_exit(h->refill(s->config, &s->kept) ? 1 : 0);
	}
	h->refiller = pid > 0 ? pid : 0;
	h->retry_ns = pid > 0 ? now : now + REFILL_LATER_NS;
	h->filling = state;
}

static int add_local_disk(struct supervisor *s, const char *path, struct err *err)
{
	CLEANUP(fd_close) int fd = -1;
	int *fds = mem_resize(s->tier_fds, s->tier_count + 1, sizeof *fds);

	if (!fds)
		return -ENOMEM;
	s->tier_fds = fds;
	int at = mounter_tier_open(s->holders[HOLDER_MOUNTER].client, path, 0, true, &fd, err);
	if (at || (at = node_config_add_local_disk(s->config, path)) < 0)
		return at;
	memmove(fds + at + 1, fds + at, (s->tier_count++ - (size_t)at) * sizeof *fds);
	fds[at] = fd_take(&fd);
	return 0;
}

/* Adds the refusal to @now. Returns whether @before lacks it. */
static bool note_refusal(struct refusals *now, const struct refusals *before, const char *path, int error)
{
	uint32_t hash = crc32c((uint32_t)error, path, strlen(path));

	now->hashes[now->count++] = hash;
	for (size_t i = 0; i < before->count; i++)
		if (before->hashes[i] == hash)
			return false;
	return true;
}

/* A disk that goes away stays a tier, which fails. One that cannot be opened is tried at each look, and logged once. */
static void add_local_disks(struct supervisor *s)
{
	struct mounter_disk disks[MOUNTER_DISKS_MAX];
	int count = node_config_seeks_disks(s->config)
			    ? mounter_disks(s->holders[HOLDER_MOUNTER].client, disks)
			    : 0;
	const struct refusals before = s->refusals;

	s->refusals.count = 0;
	for (int i = 0; i < count; i++) {
		struct err err = {0};

		if (!disks[i].is_offered || !node_config_wants_disk(s->config, disks[i].path) ||
		    node_config_find_disk(s->config, disks[i].path) < s->config->disk_count)
			continue;
		int r = add_local_disk(s, disks[i].path, &err);
		if (r && !note_refusal(&s->refusals, &before, disks[i].path, r))
			continue;
		log_write(r ? LOG_WARN : LOG_INFO, r ? "cannot use a local disk" : "using a local disk",
			  LOG_STR("disk", disks[i].path), LOG_STR("error", r ? err_words(&err, r) : ""),
			  NULL);
		s->reloading |= !r && s->worker;
	}
}

/* A new mounter may offer disks that the previous one did not. A worker gets its tiers at fork, so it is restarted. */
static void open_missing_disks(struct supervisor *s)
{
	for (size_t i = 0; i < s->config->disk_count; i++) {
		const char *path = s->config->disks[i].path;
		int fd = -1;
		if (s->tier_fds[i] >= 0 ||
		    mounter_tier_open(s->holders[HOLDER_MOUNTER].client, path, 0, true, &fd, NULL) != 0)
			continue;
		log_write(LOG_INFO, "a cache disk became available; restarting the worker",
			  LOG_STR("disk", path), NULL);
		s->tier_fds[i] = fd;
		s->reloading = s->worker != 0;
	}
	add_local_disks(s);
	if (s->reloading && s->worker)
		(void)kill(s->worker, SIGKILL);
}

/* It keeps its size if a local disk recovers, so that a flapping one restarts no more workers. */
static void restore_fallback(struct supervisor *s)
{
	if (!s->config->shrinks_fallback)
		return;
	log_write(LOG_WARN, "all local disks have failed; restarting the worker with the whole fallback disk",
		  NULL);
	s->config->shrinks_fallback = false;
	s->reloading = s->worker != 0;
	if (s->worker)
		(void)kill(s->worker, SIGKILL);
}

static void note_refiller(struct supervisor *s, struct holder *h, int status)
{
	h->refiller = 0;
	if (h == &s->holders[HOLDER_MOUNTER] && !s->stopping)
		open_missing_disks(s);
	if (WIFEXITED(status) && WEXITSTATUS(status) == 0)
		h->whole = h->filling;
	else
		h->retry_ns = clock_mono_ns() + REFILL_LATER_NS;
}

/* Whether it is known to be there and to have all, or will be looked after when its refiller ends. */
static bool needs_nothing(const struct supervisor *s, const struct holder *h)
{
	return !h->client || !s->config->mounter || h->refiller ||
	       (mounter_client_fd(h->client) >= 0 && same_state(state_now(s, h), h->whole));
}

/* Reaps children. Returns -1 to go on, or the exit status of the program. */
static int reap(struct supervisor *s)
{
	int status;
	pid_t pid;

	while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
		for (size_t i = 0; i < HOLDERS; i++)
			if (pid == s->holders[i].refiller)
				note_refiller(s, &s->holders[i], status);
		if (pid != s->worker)
			continue;
		s->worker = 0;
		if (s->stopping)
			return 0;
		if (WIFEXITED(status) && WEXITSTATUS(status) == SUPERVISOR_CANNOT_START)
			return 1;
		note_death(s, status);
	}
	return -1;
}

/* The descriptors of a worker are closed once all its threads are gone that could answer a request, or write anywhere else
 * (notify.c). One thread may be left, which nothing ends but an answer that the successor gives: who waits for its death waits
 * for ever. Returns as reap(). */
static int give_up(struct supervisor *s)
{
	int ended = reap(s); /* it may have died at this moment */

	if (ended >= 0 || !s->worker)
		return ended;
	(void)kill(s->worker, SIGKILL);
	log_write(LOG_WARN, "a thread of the dead worker is still blocked in the kernel",
		  LOG_INT("pid", s->worker), NULL);
	s->worker = 0; /* reaped some time later */
	s->closed_ns = 0;
	if (s->stopping)
		return 0;
	note_death(s, SIGKILL);
	return -1;
}

static int handle_signal(struct supervisor *s)
{
	struct signalfd_siginfo info;

	if (read(s->signal_fd, &info, sizeof info) != (ssize_t)sizeof info)
		return -1;
	if (info.ssi_signo == SIGCHLD)
		return reap(s);
	if (info.ssi_signo == SUPERVISOR_NEW_DISK) {
		if (!s->stopping)
			open_missing_disks(s);
		return -1;
	}
	if (info.ssi_signo == SUPERVISOR_DISKS_FAILED) {
		if (!s->stopping)
			restore_fallback(s);
		return -1;
	}
	s->stopping = true;
	if (!s->worker)
		return 0;
	(void)kill(s->worker, SIGTERM);
	return -1;
}

static int ms_until(int64_t at)
{
	int64_t left = (at - clock_mono_ns() + NS_PER_MS - 1) / NS_PER_MS;

	return left > 0 ? (int)left : 0;
}

/* Poll timeout: until the next start of a worker, or until one that ends is given up or killed. */
static int next_timeout(const struct supervisor *s, int64_t stop_ns)
{
	if (s->worker && s->closed_ns)
		return ms_until(s->closed_ns + LINGER_NS);
	if (s->worker && !s->stopping)
		return -1;
	return ms_until(s->stopping ? stop_ns : s->died_ns + s->delay_ms * NS_PER_MS);
}

/* The same, and until a holder is looked for again. */
static int poll_timeout(struct supervisor *s, int64_t stop_ns)
{
	int timeout = next_timeout(s, stop_ns);

	for (size_t i = 0; i < HOLDERS && !s->stopping; i++) {
		int retry = needs_nothing(s, &s->holders[i]) ? -1 : ms_until(s->holders[i].retry_ns);
		if (retry >= 0 && (timeout < 0 || retry < timeout))
			timeout = retry;
	}
	return timeout;
}

static int loop(struct supervisor *s)
{
	int64_t stop_ns = 0;

	for (;;) {
		if (s->worker && s->closed_ns && next_timeout(s, stop_ns) == 0) {
			int status = give_up(s);
			if (status >= 0)
				return status;
		}
		if (!s->worker && !s->stopping && next_timeout(s, 0) == 0 && start_worker(s)) {
			s->died_ns = clock_mono_ns();
			s->delay_ms = 1000; /* no process to be had: try again */
		}
		struct pollfd polls[2 + HOLDERS] = {{.fd = s->signal_fd, .events = POLLIN},
						    {.fd = s->control_fd, .events = POLLIN}};
		for (size_t i = 0; i < HOLDERS; i++) {
			struct mounter_client *c = s->holders[i].client;
			watch_holder(s, &s->holders[i]);
			polls[2 + i].fd = c ? mounter_client_fd(c) : -1;
		}
		int n = poll(polls, 2 + HOLDERS, poll_timeout(s, stop_ns));
		for (size_t i = 0; i < HOLDERS && n > 0; i++)
			if (polls[2 + i].revents)
				mounter_client_disconnect(s->holders[i].client);
		if (polls[0].revents && n > 0) {
			int status = handle_signal(s);
			if (status >= 0)
				return status;
		}
		if (s->stopping && !stop_ns)
			stop_ns = clock_mono_ns() +
				  (STOP_TIMEOUT_MS + (s->kept.session_count ? 0 : HANDOVER_MS)) * NS_PER_MS;
		else if (s->stopping && clock_mono_ns() >= stop_ns && s->worker)
			(void)kill(s->worker, SIGKILL);
		if (n > 0 && polls[1].revents)
			serve_control(s);
	}
}

/* ---- taking over ---- */

#define MOUNTER_WAIT_MS 5000 /* for one that died with the former supervisor */
#define MOUNTER_POLL_MS 5

static int wait_for_mounter(struct supervisor *s)
{
	struct mounter_client *c = s->holders[HOLDER_MOUNTER].client;
	int64_t deadline = clock_mono_ns() + MOUNTER_WAIT_MS * NS_PER_MS;
	int r;

	while ((r = mounter_client_connect(c)) && clock_mono_ns() < deadline)
		(void)poll(NULL, 0, MOUNTER_POLL_MS);
	return r;
}

#define FORMER_STOP_MS  15000 /* it gives a worker with mounts less */
#define FORMER_RETRY_MS 100
#define FORMER_TRIES    50 /* a mounter that was just started is being given what it lacks */

static int adopt_beside_former(struct supervisor *s, struct holders *from, struct err *err)
{
	int r;

	for (int tries = 1;
	     (r = adopt_beside(&s->kept, from, s->config->drained, err)) == -EAGAIN && tries < FORMER_TRIES;
	     tries++) {
		adopt_done(&s->kept);
		(void)poll(NULL, 0, FORMER_RETRY_MS);
	}
	return r;
}

/* All is ready, and all descriptors are held here too. Two workers must never serve: the former one's has ended when its
 * supervisor has, or dies with it. */
static int end_former(struct supervisor *s, struct err *err)
{
	int former = process_open(s->config->former);
	int r = former < 0 ? former : process_stop(former, FORMER_STOP_MS);

	if (r && r != -ESRCH)
		return err_set(err, r, "stopping the previous larder-node: %s", err_text(r));
	s->died_ns = clock_mono_ns();
	return 0;
}

static int take_over(struct supervisor *s, struct err *err)
{
	struct holders from = {.mounter = s->holders[HOLDER_MOUNTER].client,
			       .keeper = s->holders[HOLDER_KEEPER].client};
	int r = wait_for_mounter(s);

	if (r)
		return err_set(err, r, "cannot connect to %s: %s", s->config->mounter, err_text(r));
	if (s->config->former)
		r = adopt_beside_former(s, &from, err);
	if (!r)
		r = refill_open_tiers(from.mounter, s->config, &s->tier_fds, &s->tier_count, err);
	if (!r)
		add_local_disks(s);
	if (!r && s->config->former)
		r = end_former(s, err);
	if (!r)
		r = adopt_all(&s->kept, &from, err);
	/* The former one has gone: what was taken from it is served, whatever the mounter says. */
	if (r && s->died_ns && s->kept.memory) {
		log_write(LOG_WARN, "cannot list all mounts of the mounter",
			  LOG_STR("error", err_words(err, r)), NULL);
		r = 0;
	}
	/* The first connection's mounter told of all it has. */
	s->holders[HOLDER_MOUNTER].whole.connection = !from.mounter_lacks;
	return r;
}

static int start_without_mounter(struct supervisor *s, struct err *err)
{
	int r = refill_open_tiers(s->holders[HOLDER_MOUNTER].client, s->config, &s->tier_fds, &s->tier_count,
				  err);

	return r ? r : adopt_make_memory(&s->kept, err);
}

static int prepare(struct supervisor *s, struct err *err)
{
	sigset_t signals;

	(void)sigemptyset(&signals);
	(void)sigaddset(&signals, SIGTERM);
	(void)sigaddset(&signals, SIGINT);
	(void)sigaddset(&signals, SIGCHLD);
	(void)sigaddset(&signals, SUPERVISOR_NEW_DISK);
	(void)sigaddset(&signals, SUPERVISOR_DISKS_FAILED);
	(void)signal(SIGPIPE, SIG_IGN);
	if (sigprocmask(SIG_BLOCK, &signals, NULL) < 0)
		return err_set(err, -errno, "signals: %s", err_text(errno));
	s->signal_fd = signalfd(-1, &signals, SFD_CLOEXEC);
	if (s->signal_fd < 0)
		return err_set(err, -errno, "signals: %s", err_text(errno));
	int r = mounter_client_new(s->config->mounter, &s->holders[HOLDER_MOUNTER].client);
	if (!r && s->config->keeper)
		r = mounter_client_new(s->config->keeper, &s->holders[HOLDER_KEEPER].client);
	return r ? r : s->config->mounter ? take_over(s, err) : start_without_mounter(s, err);
}

static void close_all(struct supervisor *s)
{
	adopt_done(&s->kept);
	for (size_t i = 0; i < s->tier_count; i++)
		(void)fd_close(s->tier_fds[i]);
	(void)mem_free(s->tier_fds);
	(void)fd_close(s->signal_fd);
	(void)fd_close(s->control_fd);
	for (size_t i = 0; i < HOLDERS; i++)
		(void)mounter_client_free(s->holders[i].client);
}

int supervisor_run(struct node_config *config, int (*worker)(const struct worker_start *start))
{
	struct supervisor *s = mem_calloc(1, sizeof *s);
	struct err err = {0};

	if (!s)
		return 1;
	s->config = config;
	s->worker_main = worker;
	s->holders[HOLDER_MOUNTER].refill = refill_mounter;
	s->holders[HOLDER_KEEPER].refill = refill_keeper;
	s->kept.memory_fd = s->signal_fd = s->control_fd = -1;
	int r = prepare(s, &err);
	if (r)
		log_write(LOG_ERROR, "the node cannot start", LOG_STR("error", err_words(&err, r)), NULL);
	else
		log_write(LOG_INFO, "supervisor ready", LOG_INT("sessions", s->kept.session_count),
			  LOG_INT("tiers", s->tier_count), NULL);
	int status = r == -ERR_UNSUPPORTED ? SUPERVISOR_OTHER_LAYOUT : r ? 1 : loop(s);
	close_all(s);
	(void)mem_free(s);
	return status;
}
