/*
 * Life of a session: attach (map the memory, open the trees it uses, give libfuse its INIT again) -> answer what a
 * former worker left in the slots -> serve until the mount is gone.
 */
#include "cache-node/fuse/readonly/session.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "cache-node/fuse/base/private.h"
#include "cache-node/fuse/base/time_slice.h"
#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/fuse/readonly/profile.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/doctor/kernel.h"
#include "common/fuse_kernel.h"

#define THREADS_DEFAULT MIN(MAX(cpus_available() / 2, 4u), THREADS_MAX)
#define THREADS_MAX     16
#define REPLAY_UNIQUE   0x7ffffffffffffff1ULL /* odd: never the kernel's, which answers ENOENT to the reply */

/* ---- threads ---- */

struct request_threads {
	pthread_t items[THREADS_MAX];
	uint32_t count;
	_Atomic bool ended;
};

/* False when the mount is gone. */
static bool serve_one(struct session *s)
{
	uint32_t i = slots_get(s);
	struct shm_slot *slot = &s->shm.slots[i];

	memset(slot->request, 0, sizeof(struct fuse_in_header)); /* a length says that a request came */
	atomic_store(&slot->effect, SHM_EFFECT_NONE);
	atomic_store(&slot->noted, 0);
	atomic_store(&slot->state, SHM_SLOT_READING);
	ssize_t n = read(s->dev_fd, slot->request, SHM_SLOT_BYTES);
	int eno = errno;
	if (n >= (ssize_t)sizeof(struct fuse_in_header)) {
		atomic_fetch_add(&s->requests, 1);
		slots_process(s, i);
		return true;
	}
	slots_free(s, i);
	if (n < 0 &&
	    (eno == EINTR || eno == EAGAIN || eno == ENOENT)) /* ENOENT: interrupted before it was read */
		return true;
	if (n >= 0 || eno != ENODEV)
		log_write(LOG_ERROR, "reading /dev/fuse",
			  LOG_STR("error", n < 0 ? err_text(eno) : "short request"), NULL);
	return false;
}

static void *serve_main(void *arg)
{
	struct session *s = arg;

	(void)prctl(PR_SET_NAME, "fuse");
	request_short_time_slice();
	while (serve_one(s))
		;
	if (!atomic_exchange(&s->threads->ended, true) && s->view.ended)
		s->view.ended(s->view.ctx, s);
	return NULL;
}

/* ---- libfuse ---- */

static void op_init(void *arg, struct fuse_conn_info *c)
{
	struct session *s = arg;

	c->max_read = s->shm.h->max_read; /* must equal the mount option */
	c->max_write = 4096;
	c->want &= ~(unsigned)(FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE | FUSE_CAP_SPLICE_MOVE);
}

static const struct fuse_lowlevel_ops ops = {
	.init = op_init,
	.lookup = op_lookup,
	.forget = op_forget,
	.forget_multi = op_forget_multi,
	.getattr = op_getattr,
	.readlink = op_readlink,
	.open = op_open,
	.read = op_read,
	.release = op_release,
	.opendir = op_opendir,
	.readdir = op_readdir,
	.readdirplus = op_readdirplus,
	.releasedir = op_releasedir,
	.statfs = op_statfs,
	.getxattr = op_getxattr,
	.listxattr = op_listxattr,
	.ioctl = op_ioctl,
};

/* libfuse never saw the kernel's INIT: it gets a copy, and the kernel ignores its answer. */
static void replay_init(struct session *s)
{
	struct {
		struct fuse_in_header header;
		struct fuse_init_in init;
	} msg = {.header = {.len = sizeof msg, .opcode = FUSE_INIT, .unique = REPLAY_UNIQUE},
		 .init = s->shm.h->offered};
	doctor_note_kernel(s->shm.h->offered.flags2, s->shm.h->features & SHM_PRIVATE);
	struct fuse_buf buf = {.size = sizeof msg, .mem = &msg};

	fuse_session_process_buf(s->fuse, &buf);
}

static int attach(struct session *s, struct err *err)
{
	struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
	char max_read[40], path[40];

	(void)snprintf(max_read, sizeof max_read, "-omax_read=%u", s->shm.h->max_read);
	if (fuse_opt_add_arg(&args, "larder") || fuse_opt_add_arg(&args, max_read)) {
		fuse_opt_free_args(&args);
		return err_set(err, -ENOMEM, "out of memory");
	}
	s->fuse = fuse_session_new(&args, &ops, sizeof ops, s);
	fuse_opt_free_args(&args);
	if (!s->fuse)
		return err_set(err, -EIO, "cannot create a libfuse session");
	int fd = fcntl(s->dev_fd, F_DUPFD_CLOEXEC, 3); /* libfuse closes its own */
	if (fd < 0)
		return err_set(err, -errno, "duplicating /dev/fuse: %s", err_text(errno));
	(void)snprintf(path, sizeof path, "/dev/fd/%d", fd);
	if (fuse_session_mount(s->fuse, path)) {
		(void)fd_close(fd);
		return err_set(err, -EIO, "cannot attach libfuse to %s", path);
	}
	replay_init(s);
	return 0;
}

/* ---- versions ---- */

static int open_versions(struct session *s, const struct session_config *c, struct err *err)
{
	struct shm_header *h = s->shm.h;

	s->taken_over = atomic_load(&h->current) < SHM_VERSIONS_MAX;
	if (!s->taken_over) { /* a new mount */
		h->versions[0] = (struct shm_version){
			.number = c->version.number, .root = c->version.root, .config = c->version.config};
		nodes_root(s->nodes)->version = 0;
		atomic_store(&h->current, 0);
	}
	for (uint32_t i = 0; i < SHM_VERSIONS_MAX; i++) {
		if (!h->versions[i].number)
			continue;
		const struct vfs_version version = {h->versions[i].number, h->versions[i].root,
						    h->versions[i].config};
		int r = vfs_tree_open(s->view.fs, &version, &s->trees[i], err);
		if (r && i == atomic_load(&h->current))
			return err_wrap(err, r, "version %llu", (unsigned long long)h->versions[i].number);
		if (r) /* what was open of it answers ESTALE */
			log_write(LOG_ERROR, "an older version in use cannot be opened",
				  LOG_INT("version", h->versions[i].number),
				  LOG_STR("error", err_words(err, r)), NULL);
	}
	return 0;
}

/* ---- life ---- */

static int start_threads(struct session *s, uint32_t wanted, struct err *err)
{
	uint32_t count = wanted ? MIN(wanted, THREADS_MAX) : THREADS_DEFAULT;

	for (; s->threads->count < count; s->threads->count++) {
		int r = pthread_create(&s->threads->items[s->threads->count], NULL, serve_main, s);
		if (r) {
			if (s->threads->count == 0)
				return err_set(err, -r, "cannot start a thread for a mount: %s", err_text(r));
			break; /* fewer serve as well */
		}
	}
	return 0;
}

/* The earlier of two times, of which 0 means never. */
static int64_t sooner(int64_t a, int64_t b)
{
	return a && (!b || a < b) ? a : b;
}

static int64_t expire(struct session *s)
{
	int64_t due_ns = s->no_open ? unopened_expire(s) : closed_expire(s);

	due_ns = sooner(due_ns, backing_close_rest(s));
	due_ns = sooner(due_ns, switch_catch_up(s));
	return sooner(due_ns, killed_look(s));
}

static const struct notify_chores chores = {.expire = expire, .trim = trim_step};

static int make_parts(struct session *s, const struct session_config *c)
{
	static int (*const parts[])(struct session *s) = {slots_init,   prefetch_new, backing_new,
							  killed_new,   closed_new,   promotions_new,
							  live_ops_new, covers_new};

	s->threads = mem_calloc(1, sizeof *s->threads);
	int r = s->threads ? 0 : -ENOMEM;
	for (size_t i = 0; !r && i < LENGTH(parts); i++)
		r = parts[i](s);
	if (!r)
		r = unopened_new(s, c->idle_ns);
	if (!r)
		r = open_waits_new(s, open_now);
	if (!r)
		r = open_checks_new(s, open_checked);
	if (!r)
		r = feeder_new(s);
	return r ? r : store_new(s, c->stored);
}

static void free_parts(struct session *s)
{
	slots_done(s);
	prefetch_free(s);
	covers_free(s);
	(void)mem_free(s->backing);
	(void)mem_free(s->feeder);
	(void)mem_free(s->killed);
	(void)mem_free(s->closed);
	(void)mem_free(s->promotions);
	(void)mem_free(s->unopened);
	(void)mem_free(s->threads);
}

static int build(struct session *s, const struct session_config *c, struct err *err)
{
	s->dev_fd = fcntl(c->dev_fd, F_DUPFD_CLOEXEC, 3);
	if (s->dev_fd < 0)
		return err_set(err, -errno, "duplicating /dev/fuse: %s", err_text(errno));
	fd_set_blocking(s->dev_fd, true); /* a worker may have been killed in its farewell */
	int r = shm_map(c->memory_fd, &s->shm, err);
	if (r)
		return r;
	s->no_open = s->shm.h->features & SHM_NO_OPEN;
	s->stores = !s->no_open && s->shm.h->features & SHM_STORE;
	s->passthrough = !s->no_open && s->shm.h->features & SHM_PASSTHROUGH;
	r = make_parts(s, c);
	if (!r)
		r = nodes_new(&s->shm, &s->nodes);
	if (r)
		return err_set(err, r, "node table: %s", err_text(r));
	r = open_versions(s, c, err);
	if (!r)
		r = attach(s, err);
	if (r)
		return r;
	r = notify_start(s, &chores);
	if (r)
		return err_set(err, r, "cannot start a thread for a mount: %s", err_text(r));
	opens_init(s, c->cache);
	switch_tell_again(s);
	if (s->live)
		live_follow_syncs(s);
	return 0;
}

int session_new(const struct session_config *config, struct session **ret, struct err *err)
{
	CLEANUP(session_free) struct session *s = mem_calloc(1, sizeof *s);
	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	s->dev_fd = -1;
	s->view = config->view;
	s->mounter = config->mounter;
	(void)pthread_rwlock_init(&s->tree, NULL);
	(void)pthread_mutex_init(&s->opens_lock, NULL);
	int r = build(s, config, err);
	if (r)
		return r;
	slots_answer_leftovers(s);
	if (s->live)
		live_answer_leftovers(s);
	if (s->taken_over && s->shm.h->features & SHM_RESEND)
		slots_ask_for_lost(s);
	r = start_threads(s, config->threads, err);
	if (r)
		return r;
	*ret = TAKE(s);
	return 0;
}

struct session *session_free(struct session *s)
{
	if (!s)
		return NULL;
	for (uint32_t i = 0; s->threads && i < s->threads->count; i++)
		(void)pthread_join(s->threads->items[i], NULL);
	if (s->live)
		live_ops_stop(s);
	open_waits_free(s);
	open_checks_free(s);
	prefetch_stop(s);
	bool served = s->notify != NULL; /* else what a former worker left waits for another session */
	struct read_op *op;
	for (uint32_t i = 0; served && (op = slots_read_op_at(s, i)); i++)
		if (!atomic_load(&op->done)) /* notify_cancel() passes over those that are not in use */
			notify_cancel(s, op);
	if (served)
		slots_wait_for_reads(s);
	feeder_stop(s);
	store_stop(s);
	notify_stop(s);
	live_ops_free(s); /* the teller uses it */
	opens_done(s);
	store_done(s);
	if (s->fuse)
		fuse_session_destroy(s->fuse); /* closes its descriptor; the mount is the mounter's */
	for (uint32_t i = 0; i < SHM_VERSIONS_MAX; i++)
		(void)vfs_tree_close(s->trees[i]);
	(void)nodes_free(s->nodes);
	shm_unmap(&s->shm);
	(void)fd_close(s->dev_fd);
	free_parts(s);
	(void)pthread_mutex_destroy(&s->opens_lock);
	(void)pthread_rwlock_destroy(&s->tree);
	return mem_free(s);
}

void session_stats_get(struct session *s, struct session_stats *ret)
{
	uint32_t current = atomic_load(&s->shm.h->current);
	struct vfs_stats tree = {0};

	*ret = (struct session_stats){
		.passthrough = s->passthrough,
		.small_files = s->no_open,
		.recovered = s->recovered,
		.recovered_reads = s->recovered_reads,
		.requests = atomic_load(&s->requests),
		.reads = atomic_load(&s->reads),
		.opens_passthrough = atomic_load(&s->opened_passthrough),
		.opens_cached = atomic_load(&s->opened_cached),
		.errors = atomic_load(&s->errors),
		.stored_bytes = store_given_bytes(s),
	};
	private_describe(s->shm.h, S_IROTH, ret->readers, sizeof ret->readers);
	(void)pthread_rwlock_rdlock(&s->tree);
	if (current < SHM_VERSIONS_MAX) {
		ret->version = s->shm.h->versions[current].number;
		vfs_statfs(s->trees[current], &tree);
	}
	(void)pthread_rwlock_unlock(&s->tree);
	ret->small_files_anew = profile_is_small(&tree);
	memcpy(ret->dataset, s->shm.h->dataset, sizeof s->shm.h->dataset);
	memcpy(ret->target, s->shm.h->target, sizeof ret->target);
	memcpy(ret->session, s->shm.h->session, sizeof ret->session);
	nodes_count(s->nodes, &ret->nodes, &ret->opens);
}
