#include "cache-node/supervisor/adopt.h"

#include <errno.h>
#include <string.h>

#include "cache-node/fuse/base/shm.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"

/* ---- sessions ---- */

/* All ids are asked for before any session is touched: taking one away would shift those not yet listed. */
int adopt_list(struct mounter_client *c, struct id_list *ret, struct err *err)
{
	uint8_t (*ids)[MOUNTER_SESSION_BYTES] =
		mem_calloc(SUPERVISOR_SESSIONS_MAX + MOUNTER_LIST_MAX, sizeof *ids);
	size_t total = 0, at = 0;
	int r = ids ? 0 : err_set(err, -ENOMEM, "out of memory");

	do {
		if (!r)
			r = mounter_list(c, at, ids + at, &total, err);
		at += MOUNTER_LIST_MAX;
	} while (!r && at < MIN(total, (size_t)SUPERVISOR_SESSIONS_MAX));
	if (r)
		ids = mem_free(ids);
	*ret = (struct id_list){ids, r ? 0 : MIN(total, (size_t)SUPERVISOR_SESSIONS_MAX)};
	return r;
}

bool adopt_is_listed(const struct id_list *list, const uint8_t *id)
{
	for (size_t i = 0; i < list->count; i++)
		if (memcmp(list->ids[i], id, sizeof list->ids[i]) == 0)
			return true;
	return false;
}

static bool is_held(const struct kept *k, const uint8_t *id)
{
	for (size_t i = 0; i < k->session_count; i++)
		if (memcmp(k->sessions[i].id, id, sizeof k->sessions[i].id) == 0)
			return true;
	return false;
}

static void release(struct kept_session *s)
{
	s->dev_fd = fd_close(s->dev_fd);
	s->memory_fd = fd_close(s->memory_fd);
}

/* Those that a former supervisor has ended since they were taken. */
static void drop_ended(struct kept *k, const struct id_list *list)
{
	for (size_t i = 0; i < k->session_count;) {
		if (adopt_is_listed(list, k->sessions[i].id)) {
			i++;
			continue;
		}
		release(&k->sessions[i]);
		k->sessions[i] = k->sessions[--k->session_count];
	}
}

static void take(struct kept *k, const uint8_t *id, const struct mounter_kept *kept)
{
	struct kept_session *s = &k->sessions[k->session_count++];

	memcpy(s->id, id, sizeof s->id);
	s->dev_fd = kept->dev_fd;
	s->memory_fd = kept->memory_fd;
	memcpy(s->target, kept->target, sizeof s->target);
}

/* @lost: what the mounter says when it does not have it, but the keeper may. */
static int fetch(struct holders *from, const uint8_t *id, int lost, struct mounter_kept *ret, struct err *err)
{
	int r = mounter_fetch(from->mounter, id, ret, err);

	bool mounter_exited = r == -ENOTCONN || r == -ECONNRESET;
	if ((r != lost && !mounter_exited) || !from->keeper)
		return r;
	int other = mounter_fetch(from->keeper, id, ret, NULL);
	if (other == -ETIMEDOUT)
		from->keeper = NULL;
	from->mounter_lacks |= !other;
	return other ? r : 0;
}

static void adopt_session(struct kept *k, struct holders *from, const uint8_t *id)
{
	struct mounter_kept kept;
	struct err err = {0};

	int r = fetch(from, id, -ENODATA, &kept, &err);
	if (r) {
		/* A dead mount answers errors until another takes its place: an empty folder must not. */
		log_write(
			LOG_ERROR,
			r == -ENODATA
				? "a mount was lost because all processes that held it exited; it must be published again"
				: "cannot retrieve the descriptors of an existing mount",
			LOG_STR("error", err.text), NULL);
		return;
	}
	if (kept.memory_fd < 0 || k->session_count == SUPERVISOR_SESSIONS_MAX) {
		/* Its maker died between mount and first request: nobody can have read from it. */
		log_write(LOG_WARN, "removing an incomplete mount", LOG_STR("target", kept.target), NULL);
		(void)!mounter_abort(from->mounter, id, NULL);
		(void)fd_close(kept.dev_fd);
		(void)fd_close(kept.memory_fd);
		return;
	}
	take(k, id, &kept);
}

/* One without memory is being made by the former supervisor: it is found when that has ended. */
static int adopt_session_beside(struct kept *k, struct holders *from, const uint8_t *id, struct err *err)
{
	struct mounter_kept kept;
	struct shm shm;

	int r = fetch(from, id, -ENODATA, &kept, err);
	if (r)
		return r == -ENOENT ? 0 : r == -ENODATA ? -EAGAIN : r;
	if (kept.memory_fd < 0 || k->session_count == SUPERVISOR_SESSIONS_MAX) {
		(void)fd_close(kept.dev_fd);
		(void)fd_close(kept.memory_fd);
		return 0;
	}
	take(k, id, &kept);
	r = shm_map(kept.memory_fd, &shm, err);
	if (r)
		return err_wrap(err, r == -EPROTO ? -ERR_UNSUPPORTED : r, "%s", kept.target);
	shm_unmap(&shm);
	return 0;
}

/* ---- the memory of the node ---- */

/* -ENOENT: there is none; -ERR_UNSUPPORTED: it is of another version of the program. */
static int fetch_memory(struct kept *k, struct holders *from, struct err *err)
{
	struct mounter_kept kept = {.memory_fd = -1};

	int r = fetch(from, NULL, -ENOENT, &kept, err);
	if (r)
		return r;
	r = node_memory_map(kept.memory_fd, &k->memory, err);
	if (!r)
		k->memory_fd = kept.memory_fd;
	else
		(void)fd_close(kept.memory_fd);
	return r == -EPROTO ? -ERR_UNSUPPORTED : r;
}

int adopt_make_memory(struct kept *k, struct err *err)
{
	int r = node_memory_create(&k->memory_fd);

	if (r)
		return err_set(err, r, "node memory: %s", err_text(r));
	return node_memory_map(k->memory_fd, &k->memory, err);
}

static int make_memory(struct kept *k, struct mounter_client *c, struct err *err)
{
	int r = adopt_make_memory(k, err);

	return r ? r : mounter_keep(c, NULL, k->memory_fd, err);
}

/* ---- both ---- */

int adopt_all(struct kept *k, struct holders *from, struct err *err)
{
	struct id_list list = {0};
	int r = 0;

	if (!k->memory) {
		r = fetch_memory(k, from, err);
		if (r == -ENOENT || r == -ERR_UNSUPPORTED || r == -ERR_CORRUPT)
			r = make_memory(k, from->mounter, err);
	}
	if (!r)
		r = adopt_list(from->mounter, &list, err);
	if (r)
		return r;
	drop_ended(k, &list);
	for (size_t i = 0; i < list.count; i++)
		if (!is_held(k, list.ids[i]))
			adopt_session(k, from, list.ids[i]);
	(void)mem_free(list.ids);
	return 0;
}

int adopt_beside(struct kept *k, struct holders *from, bool drained, struct err *err)
{
	struct id_list list = {0};

	int r = fetch_memory(k, from, err);
	if (r == -ENOENT)
		r = -EAGAIN;
	if (!r || r == -ERR_UNSUPPORTED) /* without it a node is told anew, and mounts wait for that */
		r = adopt_list(from->mounter, &list, err);
	for (size_t i = 0; !r && i < list.count; i++) {
		r = adopt_session_beside(k, from, list.ids[i], err);
		r = r == -ERR_UNSUPPORTED && drained ? 0 : r;
	}
	(void)mem_free(list.ids);
	return r;
}

void adopt_done(struct kept *k)
{
	for (size_t i = 0; i < k->session_count; i++)
		release(&k->sessions[i]);
	k->session_count = 0;
	k->memory = node_memory_unmap(k->memory);
	k->memory_fd = fd_close(k->memory_fd);
}
