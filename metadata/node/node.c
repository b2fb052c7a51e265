/*
 * The life of a member: node_format() makes a folder, node_new() reads it (newest whole snapshot, then the log behind
 * it), the driver works, node_free() stops it as a crash would. There is no other end: what a member must not forget is
 * on the disk at all times.
 */
#include "metadata/node/node.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/features.h"
#include "metadata/node/addresses.h"
#include "metadata/node/internal.h"
#include "metadata/node/member.h"

#define LOG_NEW             "log.new"
#define FIRST_SEGMENT_BYTES (16u << 10) /* those that follow are as node_config says */
#define ANY_SEGMENT_BYTES   (64u << 20) /* for who only reads: the longest that a master makes */

/* ---- making a folder ---- */

static int write_first(int dir_fd, const struct machine *m, const struct node_birth *b, struct err *err)
{
	const struct raft_snapshot birth = {.index = MAX(b->index, 1), .term = 1, .members = *b->members};
	struct snapshots *s = NULL;
	struct loop *l = NULL;
	int r = loop_new(NULL, &l);

	if (r)
		return err_set(err, r, "%s", err_text(r));
	r = snapshots_open(dir_fd, l, m, &node_snapshots_ops, NULL, &s, err);
	if (r == 0)
		r = snapshots_begin(s, &birth, b->state, err);
	(void)snapshots_free(s);
	(void)loop_free(l);
	return r;
}

/* Makes the log, so that one that is gone later is told from one that never was. It gets its name from the first start:
 * until then the folder is nobody's, and may be made anew. */
static int write_log(int dir_fd, const struct raft_members *first, struct err *err)
{
	const struct wal_config c = {.groups = 1, .segment_bytes = FIRST_SEGMENT_BYTES, .entries_max = 1};
	const struct wal_position at = {first ? 1 : 0, first ? 1 : 0};
	CLEANUP(fd_close) int fd = node_open_folder(dir_fd, LOG_NEW);
	CLEANUP(wal_files_free) struct wal_files *files = NULL;
	CLEANUP(wal_free) struct wal *w = NULL;
	int r = fd < 0 ? fd : node_clear_folder(fd);

	if (r == 0)
		r = wal_files_open(fd, c.segment_bytes, &files, err);
	if (r == 0)
		r = wal_open(&c, &wal_files_ops, files, &at, &w, err);
	if (r == 0)
		r = wal_begin(w);
	return r ? err_wrap(err, r, "creating the log") : 0;
}

int node_format(int dir_fd, const struct machine *m, uint64_t id, uint64_t cluster,
		const struct raft_members *first, struct err *err)
{
	return node_format_from(dir_fd, m, id, cluster, &(struct node_birth){.members = first}, err);
}

int node_format_from(int dir_fd, const struct machine *m, uint64_t id, uint64_t cluster,
		     const struct node_birth *birth, struct err *err)
{
	const struct member new = {id, cluster};
	struct member old;
	int r = member_read(dir_fd, &old, NULL);

	CHECK(id != RAFT_NOBODY);
	if (r != -ENOENT || faccessat(dir_fd, "log", F_OK, 0) == 0)
		return err_set(err, -EEXIST, "the directory already belongs to a member");
	/* What an earlier try left could make a member that joins take itself for one of the first. */
	CLEANUP(fd_close) int snapshots = node_open_folder(dir_fd, "snapshots");
	r = snapshots < 0 ? snapshots : node_clear_folder(snapshots);
	if (r)
		return err_set(err, r, "creating a directory: %s", err_text(r));
	r = birth->members ? write_first(snapshots, m, birth, err) : 0;
	if (r == 0)
		r = write_log(dir_fd, birth->members, err);
	return r ? r : member_write(dir_fd, &new, err);
}

/* ---- starting ---- */

static void on_deadline(struct loop_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, deadline);
	struct raft_event e = {.kind = RAFT_TIMEOUT};

	(void)driver_step(n, &e); /* that it came too early is no error */
}

static void on_resume(struct loop_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, resume);

	on_deadline(&n->deadline); /* each step applies what is left */
}

static void write_addresses(struct node *n)
{
	int r = addresses_write(n->dir_fd, n->transport);

	n->moved = false;
	if (r)
		log_write(LOG_WARN, "cannot save the masters' addresses", LOG_STR("why", err_text(r)), NULL);
}

static void on_work(struct loop_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, work);

	while (n->lost_count > 0 && !n->failed) {
		struct raft_event e = {.kind = RAFT_UNREACHABLE, .peer = n->lost[--n->lost_count]};
		(void)driver_step(n, &e); /* it may be no member any more */
	}
	node_settle_handings(n);
	if (n->moved)
		write_addresses(n);
	if (!n->failed)
		node_ask(n);
	if (n->failed && n->why) {
		int why = n->why;
		n->why = 0;
		n->c.failed(n->c.owner, why, &n->err);
	}
}

static void on_message(void *owner, const struct wire_message *m)
{
	struct node *n = owner;
	struct raft_event e = {.kind = RAFT_MESSAGE, .message = &m->m};

	/* A snapshot's message comes with the snapshot, never alone. */
	if (m->group != 0 || m->m.kind == RAFT_MSG_SNAPSHOT)
		return;
	if (m->m.kind == RAFT_MSG_APPEND && !node_log_takes(n, m->m.entries, m->m.count)) {
		n->condition.stands_still = true;
		return; /* as if it was lost: it comes again */
	}
	int r = driver_step(n, &e);
	if (r == -EINVAL || r == -EPROTO)
		log_write(LOG_ERROR, "invalid message from another master",
			  LOG_INT("member", member_number(m->m.from)),
			  LOG_STR("message", raft_message_word(m->m.kind)), LOG_INT("code", r), NULL);
}

static void on_lost(void *owner, uint64_t peer)
{
	driver_note_lost(owner, peer);
}

static void on_moved(void *owner, uint64_t peer)
{
	struct node *n = owner;

	(void)peer;
	n->moved = true;
	driver_work_soon(n);
}

static const struct transport_ops transport_ops = {on_message, on_lost, on_moved, node_on_stream};

static int open_snapshots(struct node *n, struct raft_snapshot *ret, struct err *err)
{
	CLEANUP(fd_close) int fd = node_open_folder(n->dir_fd, "snapshots");
	int r = fd < 0 ? err_set(err, fd, "the snapshots directory: %s", err_text(fd)) : 0;

	if (r == 0)
		r = snapshots_open(fd, n->c.loop, n->c.machine, &node_snapshots_ops, n, &n->snapshots, err);
	if (r)
		return r;
	if (!n->read_only)
		snapshots_allow_stores(n->snapshots);
	r = n->c.machine->store ? checkpoints_load(n, fd, ret, err)
				: snapshots_load(n->snapshots, ret, &n->state, err);
	if (r == -ENOENT) { /* a new member, to whom a leader gives all */
		*ret = (struct raft_snapshot){0};
		r = n->c.machine->make(&n->state);
		if (r)
			return err_set(err, r, "%s", err_text(r));
	}
	n->loaded = *ret;
	n->applied = n->saved_index = ret->index;
	return r;
}

/* Without its log a member does not know whom it voted for, nor what it acknowledged: others may count on both. */
static int log_is_gone(struct err *err)
{
	return err_set(
		err, -ERR_CORRUPT,
		"this master's log is missing: empty its state directory so that it rejoins as a new member");
}

/* Opens the folder of the log, which node_format() made. The descriptor, or -errno with words. */
static int open_log_folder(int dir_fd, struct err *err)
{
	if (renameat(dir_fd, LOG_NEW, dir_fd, "log") < 0 && errno != ENOENT)
		return err_set(err, -errno, "the directory " LOG_NEW ": %s", err_text(errno));
	int fd = openat(dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd >= 0)
		return fd;
	return errno == ENOENT ? log_is_gone(err)
			       : err_set(err, -errno, "the log directory: %s", err_text(errno));
}

static int check_segments(struct node *n, struct err *err)
{
	uint64_t numbers[WAL_SEGMENTS_MAX];
	uint32_t count = 0;
	int r = wal_files_ops.list(n->files, numbers, WAL_SEGMENTS_MAX, &count);

	if (r && r != -E2BIG)
		return err_set(err, r, "the log directory: %s", err_text(r));
	n->segments_found = count;
	n->has_segments = n->c.snapshot_segments && count > n->c.snapshot_segments;
	return count ? 0 : log_is_gone(err);
}

/* Only behind a snapshot that is not the newest can there be more than memory may hold: see compact(). */
static int say_too_long(struct err *err)
{
	return err_set(err, -E2BIG,
		       "the log after the last good snapshot is too long to load: empty this master's state "
		       "directory so that it rejoins as a new member");
}

static int open_log(struct node *n, const struct raft_snapshot *s, struct err *err)
{
	const struct wal_config c = {
		.groups = 1, .segment_bytes = n->c.segment_bytes, .entries_max = n->c.raft.log_entries_max};
	const struct wal_position at = {s->index, s->term};
	CLEANUP(fd_close) int fd = open_log_folder(n->dir_fd, err);
	int r = fd < 0 ? fd : wal_files_open(fd, n->c.segment_bytes, &n->files, err);

	if (r == 0)
		r = check_segments(n, err);
	if (r == 0)
		r = wal_open(&c, &wal_files_ops, n->files, &at, &n->wal, err);
	if (r == -E2BIG && !(err && err->text[0]))
		return say_too_long(err);
	return r && !(err && err->text[0]) ? err_set(err, r, "the log: %s", err_text(r)) : r;
}

static int pack_log(struct node *n, const struct raft_snapshot *s, struct err *err)
{
	int r = node_pack_log(n, s, err);

	if (r <= 0)
		return r;
	n->wal = wal_free(n->wal);
	n->files = wal_files_free(n->files);
	return open_log(n, s, err);
}

static void tell_hole(const struct node *n, const char *words)
{
	const struct wal_state log = wal_state(n->wal, 0);

	if (log.lost_to)
		log_write(LOG_ERROR, words, LOG_INT("after", log.last), LOG_INT("to", log.lost_to),
			  LOG_INT("segment", wal_hole(n->wal).segment),
			  LOG_INT("byte", wal_hole(n->wal).offset), NULL);
}

static int start_core(struct node *n, const struct raft_snapshot *s, struct err *err)
{
	const struct wal_state log = wal_state(n->wal, 0);
	struct raft_start start = {log.hard, *s, log.lost_to, log.lost_term};

	/* A snapshot may have become durable before the log heard of its term, as at the group's birth. In a term that
	 * the log never knew, this member voted for nobody. */
	if (start.hard.term < s->term)
		start.hard = (struct raft_hard){
			.term = s->term, .vote = RAFT_NOBODY, .commit = MAX(log.hard.commit, s->index)};
	n->recovered = log.last;
	tell_hole(n, "log entries are lost: this master cannot vote until a leader restores them");
	if (!log.lost_to && wal_hole(n->wal).segment)
		log_write(LOG_WARN, "part of the log is damaged, but no needed entry is lost: check the disk",
			  LOG_INT("segment", wal_hole(n->wal).segment),
			  LOG_INT("byte", wal_hole(n->wal).offset), NULL);
	n->c.raft.id = n->id;
	n->c.raft.seed = n->c.seed;
	/* Who was alone has no leader to wait for: it is as if it had waited. Were others added since, it only asks them early. */
	bool alone = s->members.count == 1 && s->members.m[0].id == n->id;
	int64_t since_ns = MAX(loop_now_ns(n->c.loop) - (alone ? 2 * n->c.raft.election_ns : 0), 0);
	int r = raft_new(&n->c.raft, &start, since_ns, &n->core);
	for (uint64_t i = s->index + 1; r == 0 && i <= log.last; i++)
		r = raft_load(n->core, wal_entry(n->wal, 0, i));
	if (r == -EBUSY)
		return say_too_long(err);
	if (r == 0)
		r = wal_begin(n->wal);
	return r ? err_set(err, r, "starting from the log: %s", err_text(r)) : 0;
}

static int start_syncer(struct node *n, struct err *err)
{
	n->synced_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	int r = n->synced_fd < 0 ? -errno : loop_watch(n->c.loop, &n->synced, n->synced_fd, LOOP_BELL);

	if (r == 0)
		r = wal_syncer_new(n->files, n->synced_fd, &n->syncer);
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

static int start_transport(struct node *n, struct err *err)
{
	const struct transport_config c = {.loop = n->c.loop,
					   .tls = n->c.tls,
					   .resolver = n->c.resolver,
					   .limits = n->c.links,
					   .ops = &transport_ops,
					   .owner = n,
					   .id = n->id,
					   .cluster = n->cluster,
					   .address = n->c.address,
					   .listen = n->c.listen,
					   .host = n->c.host,
					   .group = n->c.group,
					   .retry_min_ns = n->c.retry_min_ns,
					   .retry_max_ns = n->c.retry_max_ns,
					   .seed = n->c.seed};

	int r = transport_new(&c, &n->transport, err);
	if (r)
		return r;
	r = addresses_read(n->dir_fd, n->transport);
	return r ? err_set(err, r, "the addresses file: %s", err_text(r)) : 0;
}

static struct node *allocate(const struct node_config *c)
{
	struct node *n = mem_calloc(1, sizeof *n);

	if (!n)
		return NULL;
	n->c = *c;
	n->dir_fd = n->synced_fd = n->in_fd = n->checkpoints.dir_fd = n->checkpoints.file.fd = -1;
	n->last_group = (uint64_t)clock_wall_ns();
	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		n->out[i].fd = -1;
	list_init(&n->asked);
	list_init(&n->taken);
	list_init(&n->waiting);
	list_init(&n->reads);
	list_init(&n->groups);
	loop_watch_init(&n->synced, driver_on_synced);
	loop_timer_init(&n->deadline, on_deadline);
	loop_timer_init(&n->work, on_work);
	loop_timer_init(&n->resume, on_resume);
	loop_timer_init(&n->outbox.timer, outbox_on_timer);
	loop_timer_init(&n->patience, node_on_patience);
	loop_timer_init(&n->condition.timer, node_on_condition);
	n->condition.own.format = c->machine->format;
	n->condition.own.protocol = PROTOCOL_CURRENT;
	return n;
}

/* A frame that a link does not take would be sent again and again. */
static int check_links(const struct node_config *c, struct err *err)
{
	uint64_t append = wire_append_max(MAX(c->raft.message_bytes_max, c->raft.entry_bytes_max));
	uint64_t body = MAX(append, STREAM_BODY_MAX), frame = FRAME_HEADER_BYTES + body;

	if (c->links->body_max >= body && c->links->queue_bytes_max >= frame)
		return 0;
	return err_set(err, -EINVAL,
		       "the links take frames of %" PRIu32 " bytes and queue %" PRIu32
		       "; with these limits of the log they must take %" PRIu64 " and queue %" PRIu64,
		       c->links->body_max, c->links->queue_bytes_max, body, frame);
}

/* Reads the folder. 0 and hands *ret to the caller; with words. */
static int open_disk(const struct node_config *c, bool read_only, struct raft_snapshot *s, struct node **ret,
		     struct err *err)
{
	struct member is;
	int r = member_read(c->dir_fd, &is, err);

	if (r)
		return r;
	CLEANUP(node_free) struct node *n = allocate(c);
	if (!n)
		return err_set(err, -ENOMEM, "out of memory");
	n->read_only = read_only;
	n->id = is.id;
	n->cluster = is.cluster;
	n->dir_fd = fcntl(c->dir_fd, F_DUPFD_CLOEXEC, 0);
	if (n->dir_fd < 0)
		return err_set(err, -errno, "%s", err_text(-errno));
	r = open_snapshots(n, s, err);
	if (r == 0)
		r = open_log(n, s, err);
	if (r == 0)
		*ret = TAKE(n);
	return r;
}

/* Nothing of a folder is touched while a master has it. */
static int check_unused(int dir_fd, struct err *err)
{
	CLEANUP(fd_close) int fd = openat(dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK)
		return err_set(
			err, -EBUSY,
			"its master is running; stop it first, or take an online backup: larder master backup FILE");
	return 0;
}

int node_salvage(int dir_fd, const struct machine *m, uint64_t *ret_cluster, void **ret_state,
		 struct err *err)
{
	CLEANUP(loop_free) struct loop *l = NULL;
	CLEANUP(node_free) struct node *n = NULL;
	struct raft_snapshot s = {0};
	int r = loop_new(NULL, &l);
	const struct node_config c = {.loop = l,
				      .machine = m,
				      .dir_fd = dir_fd,
				      .raft.log_entries_max = UINT32_MAX,
				      .segment_bytes = ANY_SEGMENT_BYTES};

	if (r == 0)
		r = check_unused(dir_fd, err);
	if (r == 0)
		r = open_disk(&c, true, &s, &n, err);
	if (r)
		return r;
	CHECK(n);
	tell_hole(n, "log entries are lost, so later entries are left out too");
	for (uint64_t i = s.index + 1; r == 0 && i <= wal_state(n->wal, 0).last; i++) {
		const struct raft_entry *e = wal_entry(n->wal, 0, i);
		struct machine_answer a;
		r = m->apply(n->state, i, e->data, e->kind == RAFT_NORMAL ? e->len : 0, &a);
	}
	if (r)
		return err_set(err, r, "applying an entry: %s", err_text(r));
	*ret_cluster = n->cluster;
	*ret_state = TAKE(n->state);
	return 0;
}

int node_new(const struct node_config *c, struct node **ret, struct err *err)
{
	CLEANUP(node_free) struct node *n = NULL;
	struct raft_snapshot s = {0};
	int r = check_links(c, err);

	CHECK(c->snapshot_entries <= c->raft.log_entries_max / 8 &&
	      c->snapshot_bytes <= c->raft.log_bytes_max / 8);
	if (r == 0)
		r = open_disk(c, false, &s, &n, err);
	if (r)
		return r;
	CHECK(n);
	r = pack_log(n, &s, err);
	if (r == 0)
		r = start_core(n, &s, err);
	if (r == 0)
		r = start_syncer(n, err);
	if (r == 0)
		r = start_transport(n, err);
	if (r)
		return r;
	loop_timer_set(c->loop, &n->deadline, raft_deadline(n->core));
	loop_timer_set(c->loop, &n->condition.timer, loop_now_ns(c->loop));
	*ret = TAKE(n);
	return 0;
}

struct node *node_free(struct node *n)
{
	if (!n)
		return NULL;
	node_drop_streams(n);
	n->transport = transport_free(n->transport);
	n->syncer = wal_syncer_free(n->syncer);
	loop_unwatch(n->c.loop, &n->synced);
	(void)fd_close(n->synced_fd);
	n->wal = wal_free(n->wal);
	n->files = wal_files_free(n->files);
	n->snapshots = snapshots_free(n->snapshots);
	checkpoints_done(n);
	loop_timer_set(n->c.loop, &n->resume, LOOP_NEVER);
	loop_timer_set(n->c.loop, &n->deadline, LOOP_NEVER);
	loop_timer_set(n->c.loop, &n->work, LOOP_NEVER);
	loop_timer_set(n->c.loop, &n->outbox.timer, LOOP_NEVER);
	loop_timer_set(n->c.loop, &n->patience, LOOP_NEVER);
	loop_timer_set(n->c.loop, &n->condition.timer, LOOP_NEVER);
	node_requests_done(n);
	n->core = raft_free(n->core);
	(void)n->c.machine->free(n->state);
	(void)fd_close(n->dir_fd);
	return mem_free(n);
}

const char *node_address(const struct node *n, uint64_t id)
{
	return id == n->id ? n->c.address : transport_address(n->transport, id);
}

bool node_reaches(const struct node *n, uint64_t id)
{
	return id == n->id || transport_reaches(n->transport, id);
}

struct transport *node_transport(const struct node *n)
{
	return n->transport;
}

/* ---- the group ---- */

int node_set_address(struct node *n, uint64_t id, const char *address)
{
	const char *old = id == n->id ? NULL : transport_address(n->transport, id);

	if (id == n->id || (old && address && strcmp(old, address) == 0))
		return 0;
	n->moved = true;
	driver_work_soon(n);
	return transport_set_peer(n->transport, id, address);
}

int node_change(struct node *n, const struct raft_change *c)
{
	struct raft_event e = {.kind = RAFT_CHANGE, .change = *c};

	return driver_step(n, &e);
}

int node_transfer(struct node *n, uint64_t peer)
{
	struct raft_event e = {.kind = RAFT_TRANSFER, .peer = peer};

	return driver_step(n, &e);
}

int node_progress(const struct node *n, uint64_t id, uint64_t *ret_index)
{
	return raft_progress(n->core, id, ret_index);
}

void node_snapshot(struct node *n)
{
	if (n->applied <= n->saved_index)
		return;
	n->since_bytes = n->c.snapshot_bytes;
	node_save_if_due(n);
}

void *node_state(const struct node *n)
{
	return n->state;
}

struct node_status node_status(const struct node *n)
{
	const struct wal_state log = wal_state(n->wal, 0);
	struct node_status s = {.raft = raft_status(n->core),
				.logged = log.last,
				.logged_term = log.last_term,
				.applied = n->applied,
				.cluster = n->cluster,
				.beyond_repair = n->condition.give_up_ns != 0,
				.disk_full = n->condition.own.full,
				.sync_ns = n->condition.own.sync_ns,
				.differs_from = n->condition.differs_from};

	raft_members(n->core, &s.members);
	return s;
}
