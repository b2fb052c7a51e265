#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/host/proc.h"
#include "cli/node_client.h"
#include "cli/up/up.h"
#include "common/base/fd.h"
#include "common/base/fusermount.h"
#include "common/base/human.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/overlay.h"
#include "common/base/quantity.h"
#include "common/base/text.h"

#define TOLD_NS (30 * NS_PER_S) /* a node hears from the masters within a second, or after an election */
#define REFRESH_NS \
	(60 * NS_PER_S) /* for the listing after a restart, before the previous version is mounted */
#define REFRESH_BRIEF_NS    (5 * NS_PER_S)
#define REFRESH_FILES_MAX   600000u /* a listing of more takes over a minute */
#define STATUS_TIMEOUTS_MAX 6u      /* a node responds late while many others start on the same machine */
#define EXPLAIN_FIRST_NS    (2 * NS_PER_S)
#define EXPLAIN_WAIT_NS \
	(15 * NS_PER_S) /* without an error; on a busy machine even an election takes seconds */
#define EXPLAIN_AGAIN_NS (10 * NS_PER_S)
#define POLL_MS          20
#define BUSY_MS          1000 /* between two attempts to unmount */

/* ---- unmounting ---- */

/* An overlay lies on top of the mount that is its lower layer. */
static int remove_overlay(int proc_fd, const char *run, const char *target, bool lazy)
{
	struct mount_entry m;

	if (mount_at(proc_fd, target, &m) != 0 || !mount_is_overlay(&m) || !mount_is_of(&m, run))
		return 0;
	return umount2(target, UMOUNT_NOFOLLOW | (lazy ? MNT_DETACH : 0)) < 0 ? -errno : 0;
}

int unmount_here(int proc_fd, const char *run, const char *target, bool lazy)
{
	struct mount_entry m;
	int r = remove_overlay(proc_fd, run, target, lazy);

	if (!r)
		r = mount_at(proc_fd, target, &m);

	if (r)
		return r == -ENOENT ? 0 : r;
	if (!mount_is_of(&m, run))
		return 0;
	/* By force: once it is detached nobody can end the requests that wait there. */
	int flags = lazy ? MNT_FORCE | MNT_DETACH : 0;
	if (geteuid() != 0)
		return fusermount_unmount(target, m.minor, flags);
	return umount2(target, UMOUNT_NOFOLLOW | flags) < 0 ? -errno : 0;
}

size_t find_holders(int proc_fd, const struct record_target *targets, size_t count, bool tell)
{
	struct mount_entry *mounts = mem_calloc(count, sizeof *mounts);
	struct holder holders[HOLDERS_MAX];
	size_t mounted = 0;

	for (size_t i = 0; mounts && i < count; i++)
		mounted += mount_at(proc_fd, targets[i].target, &mounts[mounted]) == 0;
	size_t found = proc_holders(proc_fd, mounts, mounted, holders);
	for (size_t i = 0; tell && i < found; i++) {
		(void)fprintf(stderr, "larder: %s is in use by pid %d (%s): ", mounts[holders[i].mount].point,
			      holders[i].pid, holders[i].name);
		term_text(stderr, holders[i].how, strlen(holders[i].how));
		(void)fputc('\n', stderr);
	}
	(void)mem_free(mounts);
	return found;
}

/* Also where nobody has looked since it ended: who asks it then waits for one that is not started again. */
static bool node_runs(const struct up *u)
{
	pid_t pid = u->children[UP_NODE].pid;
	siginfo_t ended = {.si_pid = 0};

	return pid > 0 && waitid(P_PID, (id_t)pid, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 && !ended.si_pid;
}

/* By the node, so that it lets go in order; by ourselves where no node answers. */
static int unmount_one(struct up *u, const char *target, bool lazy)
{
	struct err err = {0};

	int r = remove_overlay(u->proc_fd, u->run, target, lazy);
	if (r)
		return r;
	if (u->node && node_runs(u)) {
		r = node_unpublish(u->node, target, lazy, &err);
		if (r == 0)
			return 0;
	}
	/* Whatever the answer was: the table of mounts knows. */
	return unmount_here(u->proc_fd, u->run, target, lazy);
}

static void remove_made(const struct up *u, const struct record_target *t)
{
	char parent[PATH_MAX];

	if (!t->made || rmdir(t->target) < 0)
		return;
	(void)snprintf(parent, sizeof parent, "%s", t->target);
	*strrchr(parent, '/') = 0;
	if (strcmp(parent, u->record.mount) != 0)
		(void)rmdir(parent); /* of a namespace: goes with its last dataset */
}

static void unmount_patiently(struct up *u, const struct record_target *t, bool lazy)
{
	const char *target = t->target;
	int asked = u->stops;
	bool told = false;

	while (unmount_one(u, target, lazy || u->stops > MAX(asked, 1)) == -EBUSY) {
		if (!told) {
			if (!find_holders(u->proc_fd, t, 1, true))
				(void)fprintf(stderr, "larder: %s is in use\n", target);
			(void)fprintf(
				stderr,
				"larder: waiting until the mount is idle; press Ctrl-C again to detach %s now\n",
				target);
		}
		told = true;
		(void)!up_turn(u, BUSY_MS, NULL); /* all it can say here is that we are to stop */
	}
}

void up_unmount_all(struct up *u, bool lazy)
{
	u->starting = false; /* the node may be restarted while we wait for a busy mount */
	for (size_t i = u->record.target_count; i-- > 0;) {
		struct record_target *t = &u->record.targets[i];
		if (u->published && u->published[i])
			unmount_patiently(u, t, lazy);
		if (u->published)
			remove_made(u, t);
	}
}

/* ---- mounting ---- */

static int make_target(const struct up *u, const struct record_target *t, struct err *err)
{
	char parent[PATH_MAX];

	if (!t->made)
		return 0;
	(void)snprintf(parent, sizeof parent, "%s", t->target);
	*strrchr(parent, '/') = 0;
	if (strcmp(parent, u->record.mount) != 0 && mkdir(parent, 0755) < 0 && errno != EEXIST)
		return err_set(err, -errno, "creating %s: %s", parent, err_text(-errno));
	if (mkdir(t->target, 0755) < 0 && errno != EEXIST)
		return err_set(err, -errno, "creating %s: %s", t->target, err_text(-errno));
	return 0;
}

const Larder__V1__DatasetStatus *up_find_status(const Larder__V1__StatusReply *s, const char *name)
{
	char full[RECORD_DATASET_MAX + 4];

	for (size_t i = 0; i < s->n_datasets; i++) {
		(void)snprintf(full, sizeof full, "%.63s/%.63s", s->datasets[i]->namespace_,
			       s->datasets[i]->name);
		if (strcmp(full, name) == 0)
			return s->datasets[i];
	}
	return NULL;
}

static void print_warnings(struct up *u, const char *name, const Larder__V1__DatasetStatus *d)
{
	progress_line_clear(&u->line);
	if ((d->syncing && !d->write) || d->message[0])
		term_line(
			stderr,
			"larder: note: %s: showing the previous version (%llu) until the listing in the background succeeds%s%s",
			name, (unsigned long long)d->version, d->message[0] ? "; " : "", d->message);
	for (size_t i = 0; i < d->n_warnings; i++)
		term_line(stderr, "larder: warning: %s: %s", name, d->warnings[i]);
}

/* What @d waits for, if not for the next page of its listing. */
static const char *obstacle_of(const Larder__V1__DatasetStatus *d)
{
	return d->sync_retry[0] ? d->sync_retry : d->message;
}

/* Only a listing that will soon be the newest version is worth the whole wait. */
static int64_t refresh_deadline_ns(const struct up *u, const Larder__V1__DatasetStatus *d)
{
	bool is_worth_it = !d->write && !d->on_demand && !d->message[0] && d->files <= REFRESH_FILES_MAX;

	return u->refresh_began_ns + (is_worth_it ? REFRESH_NS : REFRESH_BRIEF_NS);
}

/* 1: has a version; 0: not yet; -EIO with words: its source was asked and said no. */
static int judge(struct up *u, const char *name, const Larder__V1__DatasetStatus *d, struct err *err)
{
	char line[256];

	if (d && d->version &&
	    (!d->syncing || d->sync_retry[0] || clock_mono_ns() > refresh_deadline_ns(u, d))) {
		print_warnings(u, name, d);
		return 1;
	}
	if (d && d->phase == LARDER__V1__DATASET_STATUS__PHASE__FAILED)
		return strstr(d->message, name) ? err_set(err, -EIO, "%s", d->message) /* it names itself */
						: err_set(err, -EIO, "%s: %s", name, d->message);
	(void)snprintf(line, sizeof line, d && d->sync_objects ? "listing %s: %s" : "listing %s", name,
		       human_amount(d ? d->sync_objects : 0, "object").text);
	if (d)
		progress_line_show(&u->line, line, clock_mono_ns());
	return 0;
}

/* The status of the Dataset @name. Until the node has that, the whole status, which says what is wrong with the masters. */
static int ask_status_of(struct up *u, const char *name, Larder__V1__StatusReply **ret, struct err *err)
{
	struct dataset_ref ref;
	int r = dataset_ref_parse_name(name, &ref, err);

	if (!r)
		r = node_status(u->node, &ref, (struct node_status_more){0}, NODE_CALL_NS, ret, err);
	return r == -ENOENT ? node_status(u->node, NULL, (struct node_status_more){0}, NODE_CALL_NS, ret, err)
			    : r;
}

static int wait_version(struct up *u, const char *name, struct err *err)
{
	int64_t began_ns = clock_mono_ns(), deadline = began_ns + TOLD_NS,
		explain_ns = began_ns + EXPLAIN_FIRST_NS;
	unsigned timeouts = 0;

	for (;;) {
		Larder__V1__StatusReply *status;
		int r = up_turn(u, POLL_MS, err);
		if (r)
			return r;
		r = ask_status_of(u, name, &status, err);
		if (r == -ETIMEDOUT && ++timeouts < STATUS_TIMEOUTS_MAX) {
			deadline += NODE_CALL_NS;
			continue;
		}
		if (r)
			return err_wrap(err, r, "asking larder-node for its status");
		const Larder__V1__DatasetStatus *d = up_find_status(status, name);
		r = judge(u, name, d, err);
		const char *obstacle = status->node && status->node->masters[0] ? status->node->masters
				       : d ? obstacle_of(d)
					   : "the masters have not sent this Dataset yet";
		bool has_failed = d && (d->sync_retry[0] || d->code);
		if (!r && obstacle[0] &&
		    clock_mono_ns() >
			    MAX(explain_ns, has_failed || u->o->join ? 0 : began_ns + EXPLAIN_WAIT_NS)) {
			progress_line_clear(&u->line);
			term_line(stderr, "larder: %s is not ready yet: %s", name, obstacle);
			explain_ns = clock_mono_ns() + EXPLAIN_AGAIN_NS;
		}
		bool late = !d && clock_mono_ns() > deadline;
		larder__v1__status_reply__free_unpacked(status, NULL);
		if (r)
			return r < 0 ? r : 0;
		if (late)
			return err_set(err, -ETIMEDOUT,
				       "larder-node did not receive %s from the masters within %d s", name,
				       (int)(TOLD_NS / NS_PER_S));
	}
}

/* Whether the node says that it does not serve @target. */
static bool is_lost(struct up *u, const char *target)
{
	Larder__V1__StatusReply *status;
	bool is_served = false;

	if (node_status(u->node, NULL, (struct node_status_more){.objects = false}, NODE_CALL_NS, &status,
			NULL) != 0)
		return false;
	for (size_t i = 0; i < status->n_mounts; i++)
		is_served |= strcmp(status->mounts[i]->target, target) == 0;
	larder__v1__status_reply__free_unpacked(status, NULL);
	return !is_served;
}

/* What is mounted already stays. An overlay whose lower mount has died is replaced with it. */
static int publish(struct up *u, const struct record_target *t, bool check_store, struct node_published *ret,
		   struct err *err)
{
	/* Without root, the kernel admits only this user anyway. */
	const struct node_mount_options o = {.check_store = check_store,
					     .has_overlay = u->o->overlay_bytes && !t->is_added,
					     .version = t->version,
					     .is_private = geteuid() == 0 && !u->o->allow_other,
					     .admits_group = t->admits_group,
					     .ignores_owner = u->o->join && !t->admits_owner,
					     .user = sudo_caller_uid()};
	char source[sizeof OVERLAY_MARK + sizeof u->run];
	struct mount_entry m;

	int r = node_publish(u->node, t->dataset, t->target, &o, ret, err);

	if (r == -EBUSY && o.has_overlay && is_lost(u, t->target) &&
	    remove_overlay(u->proc_fd, u->run, t->target, true) == 0)
		r = node_publish(u->node, t->dataset, t->target, &o, ret, err);
	if (r || !o.has_overlay || (mount_at(u->proc_fd, t->target, &m) == 0 && !mount_is_larder(&m)))
		return r;
	char disk[PATH_MAX];
	struct overlay_layer layer = {.bytes = u->o->overlay_bytes,
				      .disk = u->o->overlay_on_disk ? disk : NULL};
	if (layer.disk &&
	    (r = node_make_overlay_room(u->node, t->dataset, layer.bytes, disk, &layer.disk_limit, err)) != 0)
		return r;
	(void)snprintf(source, sizeof source, OVERLAY_MARK "%s", u->run);
	CLEANUP(fd_close) int fd = open(t->target, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	r = fd < 0 ? -errno : overlay_mount(&(struct overlay){fd, fd, layer, source, false, false});
	return r ? err_set(err, r, "cannot mount overlayfs: %s", err_text(r)) : 0;
}

static int mount_one(struct up *u, size_t i, struct err *err)
{
	const struct record_target *t = &u->record.targets[i];
	const char *url = u->o->url.url;
	struct node_published p;
	char bytes[16];

	int r = t->is_added ? 0 : wait_version(u, t->dataset, err);
	if (!r)
		r = make_target(u, t, err);
	progress_line_clear(&u->line);
	if (r)
		return r;
	u->published[i] = true; /* also when the answer gets lost */
	r = publish(u, t, true, &p, err);
	if (r)
		return err_wrap(err, r, "mounting %s at %s", t->dataset, t->target);
	bytes_format(p.bytes, bytes);
	if (p.store_refusal
		    [0]) /* not fatal: pending changes must stay reachable, and a full bucket must be emptied */
		term_line(stderr, "larder: warning: %s: %s", t->dataset, p.store_refusal);
	if (p.writable)
		(void)printf("%s: writable at %s\n", t->dataset, t->target);
	else if (url && text_after(url, "hf://") && strpbrk(url, "*?,"))
		(void)printf("%s: repositories are fetched on demand; set HF_HUB_CACHE=%s\n", t->dataset,
			     t->target);
	else
		(void)printf("%s: version %llu, %s, %s at %s\n", t->dataset, (unsigned long long)p.version,
			     human_amount(p.files, "file").text, bytes, t->target);
	if (*p.readers)
		(void)printf("%s: readable by %s%s%s\n", t->dataset, p.readers,
			     *p.writers ? "; writable by " : "", p.writers);
	bytes_format(u->o->overlay_bytes, bytes);
	if (u->o->overlay_bytes && !t->is_added)
		(void)printf("%s: up to %s of writes stay %s, and are discarded at the end\n", t->dataset,
			     bytes, u->o->overlay_on_disk ? "on the cache disk" : "in memory");
	(void)fflush(stdout);
	r = p.writable ? fd_write_file(u->run_fd, UP_WRITABLE, "", 0, 0644) : 0;
	return r ? err_set(err, r, "writing to %s: %s", u->run, err_text(r)) : 0;
}

/* Any of them may be writable, and then has to be flushed before the node stops. */
static int serve_unmounted(struct up *u, struct err *err)
{
	for (size_t i = 0; i < u->unmounted_count; i++) {
		int r = wait_version(u, u->unmounted[i], err);
		if (r)
			return r;
		(void)printf("%s: served by the S3 API\n", u->unmounted[i]);
	}
	int r = u->unmounted_count ? fd_write_file(u->run_fd, UP_WRITABLE, "", 0, 0644) : 0;
	return r ? err_set(err, r, "writing to %s: %s", u->run, err_text(r)) : 0;
}

/* Only the node reads the LDAP settings and the certificate. */
static int check_gateway(struct up *u, struct err *err)
{
	Larder__V1__StatusReply *status;

	int r = node_status(u->node, NULL, (struct node_status_more){.objects = false}, NODE_CALL_NS, &status,
			    err);
	if (r)
		return err_wrap(err, r, "asking larder-node for its status");
	if (status->node && status->node->gateway_file_error[0])
		r = err_set(err, -EINVAL, "%s", status->node->gateway_file_error);
	larder__v1__status_reply__free_unpacked(status, NULL);
	return r;
}

int up_mount_all(struct up *u, struct err *err)
{
	int r = up_cache_option(u->o, OPTION_S3) ? check_gateway(u, err) : 0;

	u->refresh_began_ns = clock_mono_ns();
	for (size_t i = 0; !r && i < u->record.target_count; i++)
		r = mount_one(u, i, err);
	if (!r)
		r = serve_unmounted(u, err);
	progress_line_clear(&u->line);
	return r;
}

/* ---- while it runs ---- */

static int write_record(const struct up *u, struct err *err)
{
	int r = record_write(&u->record, u->run_fd);

	return r ? err_set(err, r, "writing %s/instance.json: %s", u->run, err_text(r)) : 0;
}

int up_mount_remove(struct up *u, size_t i, struct err *err)
{
	struct record_target *t = &u->record.targets[i];
	int r = u->published[i] ? unmount_one(u, t->target, false) : 0;

	if (r)
		return err_set(err, r, "cannot unmount %s: %s", t->target,
			       r == -EBUSY ? "it is in use" : err_text(r));
	remove_made(u, t);
	size_t later = --u->record.target_count - i;
	memmove(t, t + 1, later * sizeof *t);
	memmove(u->published + i, u->published + i + 1, later * sizeof *u->published);
	return write_record(u, err);
}

int up_mount_add(struct up *u, const struct record_target *t, struct err *err)
{
	size_t i = u->record.target_count;
	bool *published = mem_resize(u->published, i + 1, sizeof *published);

	if (!published)
		return err_set(err, -ENOMEM, "out of memory");
	u->published = published;
	published[i] = false;
	int r = record_add(&u->record, t->dataset, t->target, t->made);
	if (r)
		return err_set(err, r, "mount point of %s: %s", t->dataset, err_text(r));
	u->record.targets[i] = *t;
	u->refresh_began_ns = clock_mono_ns();
	r = write_record(u, err);
	if (!r)
		r = mount_one(u, i, err);
	if (r)
		(void)!up_mount_remove(u, i, NULL);
	return r;
}

/* ---- after a death ---- */

bool up_restore_mounts(struct up *u)
{
	struct node_published p;
	struct err err = {0};
	bool all = true;

	if (u->o->nodes) /* its members see to theirs */
		return true;
	if (u->children[UP_NODE].pid <= 0 || !up_node_answers(u))
		return false;
	for (size_t i = 0; i < u->record.target_count; i++) {
		const struct record_target *t = &u->record.targets[i];
		struct mount_entry before = {.id = -1}, after = {.id = -1};
		(void)!mount_at(u->proc_fd, t->target, &before); /* none: -1 */
		/* What is mounted already stays as it is. */
		if (publish(u, t, false, &p, &err)) {
			all = false;
			continue;
		}
		(void)!mount_at(u->proc_fd, t->target, &after);
		if (after.id != before.id)
			log_write(
				LOG_ERROR,
				"a mount was lost and is being recreated; files that were open in it return errors",
				LOG_STR("dataset", t->dataset), LOG_STR("target", t->target), NULL);
	}
	return all;
}
