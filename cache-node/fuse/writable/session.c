/*
 * Starts and ends a writable session.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/fuse/base/private.h"
#include "cache-node/fuse/writable/internal.h"
#include "cache-node/fuse/writable/owners.h"
#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/doctor/kernel.h"

static_assert(sizeof(struct rw_extension) <= SHM_NODES_MAX * sizeof(struct shm_node),
	      "it replaces the node table");

/* The version is kept in the memory, so that a successor needs no master to find it. */
static void pin_version(struct rw_session *s, const struct vfs_version *head)
{
	struct shm_version *kept = &s->shm.h->versions[0];

	if (s->shm.h->current != 0) {
		*kept = (struct shm_version){
			.number = head->number, .root = head->root, .config = head->config};
		s->shm.h->current = 0;
	}
	s->version = kept->number;
	(void)!vfs_tree_open(s->view.fs, &(struct vfs_version){kept->number, kept->root, kept->config},
			     &s->pinned, NULL);
}

int rw_session_new(const struct session_config *config, struct volume *volume, struct rw_session **ret,
		   struct err *err)
{
	CLEANUP(rw_session_free) struct rw_session *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_mutex_init(&s->backing_lock, NULL);
	rw_lock_waiters_init(s);
	s->mounter = config->mounter;
	s->view = config->view;
	s->volume = volume;
	s->dev_fd = fcntl(config->dev_fd, F_DUPFD_CLOEXEC, 3);
	if (s->dev_fd < 0)
		return err_set(err, -errno, "duplicating /dev/fuse: %s", err_text(errno));
	fd_set_blocking(s->dev_fd, true);
	int r = shm_map(config->memory_fd, &s->shm, err);
	if (r)
		return r;
	s->extension = (void *)s->shm.nodes;
	if (s->shm.h->current != 0) /* its first worker */
		s->extension->flags |= RW_MOUNT_STABLE_DIRECTORIES;
	s->memory = s->shm.volume;
	s->writable = s->shm.h->features & SHM_WRITABLE;
	s->passthrough = s->shm.h->features & SHM_PASSTHROUGH &&
			 (!s->writable || s->shm.h->features & SHM_WRITABLE_PASSTHROUGH);
	doctor_note_kernel(s->shm.h->offered.flags2, s->shm.h->features & SHM_PRIVATE);
	s->kills_setid = s->shm.h->offered.flags & FUSE_HANDLE_KILLPRIV_V2;
	s->mount_id = get_le64(s->shm.h->session);
	s->kernel_cache = kernel_cache_new(volume, s->dev_fd, &s->shm.h->offered, s->shm.h->current == 0);
	s->node_ids = rw_node_ids_new();
	s->owners = rw_owners_new();
	s->walks = volume_walks_new(volume, s->shm.h->session);
	pin_version(s, &config->version);
	if (!s->node_ids || !s->owners || !s->walks || !s->kernel_cache ||
	    next_files_new(volume, s->view.fs, &s->next_files) != 0 || rw_handles_adopt(s) != 0 ||
	    rw_dispatcher_start(s, config->state_fd) != 0)
		return err_set(err, -ENOMEM, "cannot start a mount: out of memory or threads");
	rw_lock_waiters_resume(s);
	*ret = TAKE(s);
	return 0;
}

struct rw_session *rw_session_free(struct rw_session *s)
{
	if (!s)
		return NULL;
	(void)rw_dispatcher_free(s->dispatcher);
	rw_lock_waiters_stop(s);
	(void)volume_walks_free(s->walks);
	order_window_free(&s->prefetch);
	if (s->memory)
		rw_handles_close(s);
	(void)kernel_cache_free(s->kernel_cache);
	(void)mem_free(s->node_ids);
	(void)rw_owners_free(s->owners);
	(void)next_files_free(s->next_files);
	while (s->spare_count)
		(void)mem_free(s->spare_replies[--s->spare_count]);
	(void)vfs_tree_close(s->pinned);
	shm_unmap(&s->shm);
	(void)fd_close(s->dev_fd);
	rw_handles_uncount(s);
	return mem_free(s);
}

void rw_session_stats(struct rw_session *s, struct session_stats *ret)
{
	LOCK_GUARD(&s->lock);
	*ret = (struct session_stats){.version = s->version,
				      .of_volume = true,
				      .passthrough = s->passthrough,
				      .opens_passthrough = s->opened_passthrough,
				      .writable = s->writable,
				      .opens = s->open_count,
				      .recovered = s->recovered,
				      .requests = s->requests,
				      .reads = s->reads,
				      .opens_cached = s->opened,
				      .errors = s->errors};
	private_describe(s->shm.h, S_IROTH, ret->readers, sizeof ret->readers);
	if (s->writable)
		private_describe(s->shm.h, S_IWOTH, ret->writers, sizeof ret->writers);
	memcpy(ret->dataset, s->shm.h->dataset, sizeof s->shm.h->dataset);
	memcpy(ret->target, s->shm.h->target, sizeof ret->target);
	memcpy(ret->session, s->shm.h->session, sizeof ret->session);
}

void rw_session_prepare_exit(struct rw_session *s, int64_t until_ns)
{
	kernel_cache_prepare_exit(s->kernel_cache, until_ns);
}
