#include "cache-node/storage/linger.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define FOLDER      "open"
#define LOOK_MIN_NS (100 * NS_PER_MS) /* between two looks: who makes room asks often */
#define OWNERS_HEX  (16 * OWNERS_MAX)
#define NAME_LEN \
	(16 + 1 + OWNERS_HEX) /* a number that no other has, a dot, the owners: docs/formats/sidecar.md */

struct lingerer {
	char name[NAME_LEN + 1];
	uint16_t share;
	uint64_t bytes;
};

static bool is_open_elsewhere(int fd)
{
	/* Nobody can open it at this moment; if somebody did, the signal of a broken lease would end the process. */
	if (fcntl(fd, F_SETSIG, SIGURG) != 0 || fcntl(fd, F_SETLEASE, F_WRLCK) != 0)
		return errno == EAGAIN;       /* else its file system has no leases: it counts as closed */
	(void)fcntl(fd, F_SETLEASE, F_UNLCK); /* our own */
	return false;
}

static void path_of(const struct lingerer *l, char out[TIER_PATH_BYTES + NAME_LEN])
{
	(void)snprintf(out, TIER_PATH_BYTES + NAME_LEN, FOLDER "/%s", l->name);
}

static void name_it(struct tier *t, struct lingerer *l)
{
	const struct owners o = t->shares ? share_owners(t->shares, l->share) : (struct owners){{0}};
	size_t at = (size_t)snprintf(l->name, sizeof l->name, "%016" PRIx64 ".", (uint64_t)clock_wall_ns());

	for (size_t i = 0; i < OWNERS_MAX; i++)
		at += (size_t)snprintf(l->name + at, sizeof l->name - at, "%016" PRIx64, o.name[i]);
}

/* 0, -EINVAL for a name that is not of ours. */
static int owners_of_name(const char *name, struct owners *ret)
{
	uint8_t bytes[8 * OWNERS_MAX];

	if (strlen(name) != NAME_LEN || name[16] != '.' || hex_decode(name + 17, bytes, sizeof bytes) != 0)
		return -EINVAL;
	for (size_t i = 0; i < OWNERS_MAX; i++) {
		uint64_t v = 0;
		for (size_t k = 0; k < 8; k++)
			v = v << 8 | bytes[8 * i + k];
		ret->name[i] = v;
	}
	return owners_valid(ret) ? 0 : -EINVAL;
}

/* False without memory: then nobody counts it. */
static bool add(struct tier *t, const struct lingerer *l)
{
	(void)pthread_mutex_lock(&t->lingerers_lock);
	struct lingerer *more = mem_resize(t->lingerers, t->lingerer_count + 1, sizeof *more);
	if (more) {
		t->lingerers = more;
		more[t->lingerer_count++] = *l;
		(void)atomic_fetch_add(&t->lingering, l->bytes);
	}
	(void)pthread_mutex_unlock(&t->lingerers_lock);
	return more != NULL;
}

/* Gives the file another name. Its bytes, which stay charged; 0: it goes as any other. */
static uint64_t keep(struct tier *t, const struct hash256 *id, int fd, uint16_t share, uint64_t charged)
{
	struct lingerer l = {.share = share};
	struct stat st;
	char from[TIER_PATH_BYTES], to[TIER_PATH_BYTES + NAME_LEN];

	if (fstat(fd, &st) != 0 || st.st_nlink == 0)
		return 0;
	l.bytes = MIN(tier_round(t, (uint64_t)st.st_size), charged);
	tier_path(id, TIER_DATA, from);
	if (mkdirat(t->objects_fd, FOLDER, 0700) != 0 && errno != EEXIST)
		return 0;
	int r = -EEXIST;
	while (r == -EEXIST) {
		name_it(t, &l);
		path_of(&l, to);
		r = renameat2(t->objects_fd, from, t->objects_fd, to, RENAME_NOREPLACE) == 0 ? 0 : -errno;
	}
	if (r == 0 && add(t, &l))
		return l.bytes;
	(void)unlinkat(t->objects_fd, to, 0);
	return 0;
}

void linger_unlink(struct tier *t, const struct hash256 *id, int fd, uint16_t share, uint64_t charged)
{
	if (tier_state(t) == TIER_FAILED) { /* nothing is asked of its device */
		tier_give(t, share, charged);
		return;
	}
	CLEANUP(fd_close) int own = fd < 0 ? tier_open(t, id, TIER_DATA, O_RDONLY) : -1;
	int file = fd < 0 ? own : fd;
	uint64_t stays = file >= 0 && is_open_elsewhere(file) ? keep(t, id, file, share, charged) : 0;

	tier_unlink(t, id);
	tier_give(t, share, charged - stays);
}

/* Whether it stays. */
static bool look_at(struct tier *t, const struct lingerer *l)
{
	char path[TIER_PATH_BYTES + NAME_LEN];

	path_of(l, path);
	CLEANUP(fd_close) int fd = openat(t->objects_fd, path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd >= 0 && is_open_elsewhere(fd))
		return true;
	(void)unlinkat(t->objects_fd, path, 0); /* gone is gone */
	return false;
}

void linger_look(struct tier *t)
{
	int64_t now_ns = clock_mono_ns();
	size_t kept = 0;

	(void)pthread_mutex_lock(&t->lingerers_lock);
	if (now_ns < t->linger_next_ns) {
		(void)pthread_mutex_unlock(&t->lingerers_lock);
		return;
	}
	t->linger_next_ns = now_ns + LOOK_MIN_NS;
	for (size_t i = 0; i < t->lingerer_count; i++) {
		const struct lingerer l = t->lingerers[i];
		if (look_at(t, &l)) {
			t->lingerers[kept++] = l;
			continue;
		}
		tier_give(t, l.share, l.bytes);
		(void)atomic_fetch_sub(&t->lingering, l.bytes); /* who sees none finds their room free */
	}
	t->lingerer_count = kept;
	(void)pthread_mutex_unlock(&t->lingerers_lock);
}

void linger_find(struct tier *t)
{
	int fd = openat(t->objects_fd, FOLDER, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);

	if (!d) {
		(void)fd_close(fd);
		return;
	}
	for (struct dirent *e; (e = readdir(d)) != NULL;) {
		struct lingerer l = {.share = SHARE_NOBODYS};
		struct owners owners;
		struct stat st;
		if (e->d_name[0] == '.')
			continue;
		if (owners_of_name(e->d_name, &owners) != 0 ||
		    fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(st.st_mode)) {
			(void)unlinkat(fd, e->d_name, 0); /* the folder is ours alone */
			continue;
		}
		memcpy(l.name, e->d_name, sizeof l.name);
		l.bytes = tier_round(t, (uint64_t)st.st_size);
		if (t->shares)
			l.share = share_of_owners(t->shares, &owners);
		if (look_at(t, &l) && add(t, &l))
			tier_add(t, l.share, l.bytes);
	}
	(void)closedir(d);
}

bool linger_is_any(struct tier *t)
{
	return atomic_load(&t->lingering) > 0;
}
