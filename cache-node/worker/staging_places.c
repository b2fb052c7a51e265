#include "cache-node/worker/staging_places.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/statvfs.h>

#include "common/base/hash.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/staged_data.h"

struct finding {
	const struct staging_search *search;
	struct volumes_config *config;
	struct stranded_disk *stranded;
	char record[STAGING_DISKS_BYTES]; /* the next one */
	size_t record_len;
};

static void remember(struct finding *f, const char *path)
{
	size_t room = sizeof f->record - f->record_len;

	if (strlen(path) + 1 < room)
		f->record_len += (size_t)snprintf(f->record + f->record_len, room, "%s\n", path);
}

static bool is_known(const struct finding *f, int fd)
{
	const struct staging_layout *layout = &f->config->layout;
	bool known = staging_is_same_place(fd, f->config->disk_fd);

	for (size_t i = 0; i < layout->other_count; i++)
		known |= staging_is_same_place(fd, layout->other_fds[i]);
	return known;
}

/* Whether the directory has staged data, and was added. */
static bool add_other(struct finding *f, int fd, const char *path)
{
	struct staging_layout *layout = &f->config->layout;

	if (is_known(f, fd) || !staging_has_files(fd))
		return false;
	if (layout->other_count == STAGING_OTHERS_MAX) {
		log_write(LOG_ERROR, "too many disks have staged data; ignoring this one",
			  LOG_STR("disk", path), NULL);
		return false;
	}
	layout->other_fds[layout->other_count++] = fd;
	return true;
}

/* A disk that is out of reach stays in the record, because it may come back with its data. */
static void add_former(struct finding *f, const char *path, bool is_recorded)
{
	const struct node_config *n = f->search->node;
	struct err err = {0};
	int fd = -1;

	for (size_t i = 0; i < n->disk_count; i++)
		if (strcmp(n->disks[i].path, path) == 0) {
			if (f->search->tier_fds[i] < 0)
				remember(f, path);
			return;
		}
	int r = mounter_tier_open(f->search->mounter, path, 0, false, &fd, &err);
	if (r && is_recorded) {
		log_write(LOG_WARN, "a former cache disk is unavailable, along with any written data on it",
			  LOG_STR("disk", path), LOG_STR("error", err_words(&err, r)), NULL);
		remember(f, path);
	}
	if (r || !add_other(f, fd, path)) {
		(void)fd_close(r ? -1 : fd);
		return;
	}
	remember(f, path);
	if (!node_config_is_retired(n, path)) {
		(void)snprintf(f->stranded->path, sizeof f->stranded->path, "%s", path);
		f->stranded->fd = fd;
	}
}

static void add_disk(struct finding *f, int fd, uint64_t bytes_max)
{
	struct staging_layout *layout = &f->config->layout;

	if (is_known(f, fd) || layout->other_count == STAGING_OTHERS_MAX)
		return;
	layout->disk_bytes_max[layout->disk_count++] = bytes_max;
	layout->other_fds[layout->other_count++] = fd;
}

/* Whether the disk at @path has another file system than when this node first used it. */
static bool is_replaced(int state_fd, int disk_fd, const char *path)
{
	CLEANUP(free_str) char *first = NULL;
	char name[32], id[32];
	struct statvfs fs;
	size_t len;

	if (fstatvfs(disk_fd, &fs) != 0)
		return false;
	(void)snprintf(name, sizeof name, "disk-%08x", crc32c(0, path, strlen(path)));
	(void)snprintf(id, sizeof id, "%lx\n", fs.f_fsid);
	if (fd_read_file(state_fd, name, sizeof id, &first, &len) == 0)
		return strcmp(first, id) != 0;
	(void)!fd_write_file(state_fd, name, id, strlen(id), 0600); /* it only explains missing data */
	return false;
}

/* All disks that work get new data, and the first one is the main place. Without any the state directory is, within its limit. */
static void add_configured(struct finding *f)
{
	const struct node_config *n = f->search->node;
	struct volumes_config *c = f->config;

	c->disk_fd = f->search->state_fd;
	c->bytes_max = n->disk_count ? node_config_disk_bytes(n, 0, c->disk_fd) : UINT64_MAX;
	c->layout = (struct staging_layout){.gathers = !n->disk_count,
					    .keep_free_percent =
						    n->cache.keep_free_max ? 0 : n->cache.keep_free_percent};
	for (size_t i = 0; i < n->disk_count; i++) {
		int fd = f->search->tier_fds[i];
		if (fd < 0)
			continue;
		uint64_t bytes_max = node_config_disk_bytes(n, i, fd);
		if (c->disk_fd == f->search->state_fd) {
			c->disk_fd = fd;
			c->bytes_max = bytes_max;
			c->layout.gathers = true;
		}
		add_disk(f, fd, bytes_max);
		if (is_replaced(f->search->state_fd, fd, n->disks[i].path))
			c->replaced_disk = n->disks[i].path;
		(void)flock(fd, LOCK_SH | LOCK_NB); /* keeps a mounter from retiring it */
		remember(f, n->disks[i].path);
	}
	(void)add_other(f, f->search->state_fd, n->state);
}

void staging_places_find(const struct staging_search *search, struct volumes_config *config,
			 struct stranded_disk *ret_stranded)
{
	struct finding f = {.search = search, .config = config, .stranded = ret_stranded};
	CLEANUP(free_str) char *before = NULL;
	size_t len = 0;

	*ret_stranded = (struct stranded_disk){.fd = -1};
	add_configured(&f);
	bool has_record =
		fd_read_file(search->state_fd, STAGING_DISKS, STAGING_DISKS_BYTES, &before, &len) == 0;
	CLEANUP(free_str) char *lines = has_record ? mem_strdup(before) : NULL;
	if (has_record && !lines)
		return;
	for (char *rest = lines; rest && *rest;)
		add_former(&f, strsep(&rest, "\n"), true);
	for (size_t i = 0; !has_record && i < search->node->retired_count;
	     i++) /* after a version without the record */
		add_former(&f, search->node->retired_disks[i], false);
	int r = has_record && strcmp(before, f.record) == 0
			? 0
			: fd_write_file(search->state_fd, STAGING_DISKS, f.record, f.record_len, 0600);
	if (r)
		log_write(LOG_WARN, "cannot record which disks have staged data",
			  LOG_STR("error", err_text(r)), NULL);
}

const char *stranded_disk_path(const struct stranded_disk *d)
{
	return d && d->path[0] && staging_has_files(d->fd) ? d->path : "";
}
