#include "cache-node/write/control.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/pending.h"
#include "cache-node/write/volumes.h"
#include "cache-node/write/orphans.h"
#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/glob.h"
#include "common/message.h"
#include "common/namespace/change_status.h"
#include "common/namespace/paths.h"

#define CALL_MS       5000u
#define OPEN_FILE_NS  (10 * NS_PER_S) /* that a flush waits for a writer to finish a file */
#define FLUSH_WAIT_NS (NS_PER_S / 2)  /* between two reports of progress */
#define CLAIM_WAIT_NS (10 * NS_PER_S)
#define HELD_NAME_MAX 80 /* bytes of a path in a message that names several */
#define ACTION(name)  LARDER__V1__PENDING_REQUEST__ACTION__##name

enum {
	CURSOR_OF_CHANGES = 'C',
	CURSOR_OF_CONFLICTS = 'K',
	CURSOR_OF_HIDDEN = 'H',
	CURSOR_OF_UNCOMMITTED = 'U'
};

static int ask(struct volume *v, NsRequest q, NsReply **ret, struct err *err)
{
	volume_fit_request(v, &q);
	int r = ns_call(v->channel, &q, CALL_MS, ret, err);
	if (*ret && volume_note_format(v, *ret, err) != 0)
		return -EPROTONOSUPPORT;
	if (r == -EOPNOTSUPP)
		return err_set(err, r, "the upgrade of masters and nodes is not complete; see larder status");
	return r;
}

/* Replaces *@page, which is NULL at first, by the next page of the reply to @q. */
static int ask_next(struct volume *v, NsRequest q, NsReply **page, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *previous = TAKE(*page);

	if (previous)
		q.cursor = previous->cursor;
	return ask(v, q, page, err);
}

/* Returns how many notices it has marked as reported or, with q.exclusive, deleted; or -errno. */
static int acknowledge(struct volume *v, NsRequest q, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int count = 0;

	do {
		int r = ask_next(v, q, &page, err);
		if (r)
			return r;
		count += (int)page->count;
	} while (page->more);
	return count;
}

/* ---- flushing ---- */

static int set_obstacle(Larder__V1__FlushReply *reply, const char *path, const char *message, bool final)
{
	bool names_path = strncmp(message, path, strlen(path)) == 0;

	/* The client's error has room for the whole message only after a part of a long path. */
	reply->obstacle =
		names_path ? mem_strdup(message)
			   : mem_printf("%.200s%s: %s", path, strlen(path) > 200 ? "..." : "", message);
	if (!reply->obstacle)
		return -ENOMEM;
	(void)escape_printable(reply->obstacle);
	reply->given_up = final;
	return 0;
}

static int report_conflict(const NsConflict *k, int notices, Larder__V1__FlushReply *reply)
{
	CLEANUP(free_str)
	char *text =
		k->reason == NS_REASON(DIRECTORY_MOVED) || ns_conflict_is_of_attributes(k)
			? mem_printf("%s. The same flush does not fail for this again", k->message)
		: k->reason == NS_REASON(REWRITE_UNDONE)
			? mem_printf(
				  "%s. Write or delete the file, or accept that with larder pending --discard",
				  k->message)
		: ns_conflict_is_notice(k)
			? mem_printf(
				  "%s. Files lost in this way: %d; the same flush does not fail for them again",
				  k->message, MAX(notices, 1))
		: k->bytes ? mem_printf("%s; ours is stored as %s. Rename or delete that copy", k->message,
					k->copy)
			   : mem_printf("%s; delete the empty conflict copy %s", k->message, k->copy);

	return text ? set_obstacle(reply, k->path, text, true) : -ENOMEM;
}

/* An undone file is not what its job has written, whoever asks and however often. */
static bool is_undone_in(const struct volume *v, const NsConflict *k, const char *path, int64_t now_ns)
{
	const char *below = k->path + strlen(path);

	return k->reason == NS_REASON(REWRITE_UNDONE) && ns_format_has(v->format, NS_NOTICE_DEPTHS) &&
	       now_ns - k->time_ns <= NS_KEPT_NS && text_after(k->path, path) &&
	       !strchr(below + (*below == '/'), '/');
}

static bool fails_flush(const NsConflict *k, const char *path, int64_t started_ns)
{
	return ns_conflict_fails_flush(k, started_ns) ||
	       (!ns_reason_is_quiet(k->reason) && !ns_conflict_was_reported(k, path));
}

static int warn_of_undone(const NsConflict *k, Larder__V1__FlushReply *reply)
{
	if (k->reason != NS_REASON(REWRITE_UNDONE) || reply->warning)
		return 0;
	reply->warning = mem_printf("%s: %s; see larder pending", k->path, k->message);
	return reply->warning && escape_printable(reply->warning) ? 0 : -ENOMEM;
}

/* A file that is in the store under another name, or not at all, is not what its writer asked for. */
static int find_conflict(struct volume *v, const char *path, Larder__V1__FlushReply *reply, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	do {
		int r = ask_next(v, (NsRequest){NS_REQUEST(CONFLICTS), .path = ns_text(path)}, &page, err);
		if (r)
			return r;
		for (size_t i = 0; i < page->n_conflicts; i++) {
			const NsConflict *k = page->conflicts[i];
			if (!fails_flush(k, path, reply->started_ns) &&
			    !is_undone_in(v, k, path, page->now_ns)) {
				if ((r = warn_of_undone(k, reply)) != 0)
					return r;
				continue;
			}
			if (ns_conflict_is_notice(k))
				r = acknowledge(v,
						(NsRequest){NS_REQUEST(ACKNOWLEDGE), .path = ns_text(path),
							    .time_ns = page->now_ns},
						err);
			return r < 0 ? r : report_conflict(k, r, reply);
		}
	} while (page->more);
	return 0;
}

/* A flush of a directory that other clusters cannot see fails. A wider one only warns, since a job may still be writing it. */
static int find_uncommitted(struct volume *v, const char *path, Larder__V1__FlushReply *reply,
			    struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	do {
		int r = ask_next(v,
				 (NsRequest){NS_REQUEST(PENDING), .path = ns_text(path), .directory = true},
				 &page, err);
		if (r)
			return r;
	} while (!page->n_conflicts && page->more);
	if (!page->n_conflicts)
		return 0;
	const NsConflict *first = page->conflicts[0];
	if (strlen(first->copy) == strlen(path) + 1) {
		reply->finished = false;
		return set_obstacle(reply, first->copy, first->message, true);
	}
	(void)mem_free(reply->warning);
	reply->warning =
		mem_printf("%s is %s%s", first->copy, first->message,
			   page->n_conflicts > 1 ? ". larder pending lists more such directories" : "");
	if (!reply->warning)
		return -ENOMEM;
	(void)escape_printable(reply->warning);
	return 0;
}

static int check_finished(struct volume *v, const char *path, const NsTotals *totals,
			  Larder__V1__FlushReply *reply, struct err *err)
{
	int r = totals->open_conflicts || totals->quiet_conflicts ? find_conflict(v, path, reply, err) : 0;

	if (r || reply->obstacle || !totals->markers)
		return r;
	return find_uncommitted(v, path, reply, err);
}

/* Reads the status again, because the last upload may have ended since. On an error, the reply keeps the older status. */
static void renew_status(struct volume *v, const char *path, Larder__V1__FlushReply *reply)
{
	Larder__V1__FlushReply again = LARDER__V1__FLUSH_REPLY__INIT;

	again.started_ns = reply->started_ns;
	if (pending_flush(v->dataset, path, &again, NULL) != 0)
		return;
	larder__v1__write_status__free_unpacked(reply->status, NULL);
	reply->status = again.status;
}

static int report_progress(struct volume *v, const char *path, Larder__V1__FlushReply *reply, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *now = NULL;

	int r = ask(v, (NsRequest){NS_REQUEST(FLUSHED), .path = ns_text(path), .time_ns = reply->started_ns},
		    &now, err);
	if (r)
		return r;
	if (!now->pending && reply->status->pending_changes != now->totals->changes)
		renew_status(v, path, reply);
	reply->finished = !now->pending;
	reply->active = now->count != 0;
	if (reply->finished)
		return check_finished(v, path, now->totals, reply, err);
	if (reply->active || !now->n_changes)
		return 0;
	const NsChange *stuck = now->changes[0];
	return set_obstacle(reply, stuck->path, stuck->message,
			    stuck->error ? stuck->refused && !stuck->claimed_ns &&
						   stuck->failed_ns > reply->started_ns
					 : now->now_ns - reply->started_ns > OPEN_FILE_NS);
}

int volumes_flush(struct volumes *all, struct node_dataset *d, const char *path,
		  Larder__V1__FlushReply *reply, struct err *err)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	bool starts = !reply->started_ns;

	reply->obstacle = reply->warning = NULL;
	if (starts && volumes_get(all, d, &v, NULL) == 0 && !client_is_cut_off(v))
		(void)!delegation_return_own(
			v); /* the flush would recall it too, but put off its files meanwhile */
	int r = pending_flush(d, path, reply, err);
	if (r || (!v && (r = volumes_get(all, d, &v, err)) != 0))
		return r;
	if (volume_has_lost_predecessor(v) || ((starts || reply->finished) && orphans_have_name_of(v))) {
		reply->finished = reply->active = false;
		reply->metadata_lost = true;
		return set_obstacle(reply, "", VOLUME_LOST_TEXT, true);
	}
	if (starts)
		volume_poll_soon(v, 0);
	if (volume_spec(v)->source_count)
		return report_progress(v, path, reply, err);
	reply->active = !reply->finished && !reply->status->last_error[0];
	return reply->finished || reply->active ? 0
						: set_obstacle(reply, "", reply->status->last_error, false);
}

int volumes_await_flush(struct volumes *all, struct node_dataset *d, const char *path,
			Larder__V1__FlushReply *reply, struct err *err)
{
	CLEANUP(volume_unref) struct volume *v = NULL;

	if (!reply->started_ns || volumes_get(all, d, &v, NULL) != 0)
		return volumes_flush(all, d, path, reply, err);
	for (struct wait w = wait_begin(v, EVENT_UPLOADS, FLUSH_WAIT_NS);; volumes_flush_reply_done(reply)) {
		int r = volumes_flush(all, d, path, reply, err);
		if (r || reply->finished || !reply->active || wait_next(&w) != 0)
			return r;
	}
}

int volume_flush(struct volume *v, uint64_t inode)
{
	Larder__V1__FlushReply reply = LARDER__V1__FLUSH_REPLY__INIT;
	struct wait w = wait_begin(v, EVENT_NONE, OUTAGE_TIMEOUT_NS);
	char path[NS_PATH_MAX + 1];

	reply.obstacle = reply.warning = NULL;
	int r = volume_spec(v)->source_count ? volume_path(v, inode, path) : -EOPNOTSUPP;
	for (bool finished = false; !r && !finished;) {
		struct err err = {0};
		r = v->replaced ? -ESTALE : volumes_flush(v->all, v->dataset, path, &reply, &err);
		finished = !r && reply.finished;
		if (reply.active)
			w.deadline_ns = clock_mono_ns() + OUTAGE_TIMEOUT_NS;
		if (r ? r != -ETIMEDOUT : reply.given_up)
			r = volume_fail(v, "a flush failed", r ? err_words(&err, r) : reply.obstacle);
		else
			r = finished ? 0 : wait_next(&w);
		volumes_flush_reply_done(&reply);
	}
	return r == -ETIMEDOUT ? -EIO : r;
}

void volumes_flush_reply_done(Larder__V1__FlushReply *reply)
{
	larder__v1__write_status__free_unpacked(TAKE(reply->status), NULL);
	reply->obstacle = mem_free(reply->obstacle);
	reply->warning = mem_free(reply->warning);
	reply->active = reply->given_up = reply->metadata_lost = false;
}

/* ---- listing ---- */

static ProtobufCBinaryData bytes_of(char *text)
{
	return (ProtobufCBinaryData){strlen(text), (uint8_t *)text};
}

static const char *action_of(const NsChange *c)
{
	switch (c->action) {
	case NS_ACTION(DELETE):
	case NS_ACTION(UNMARK):
		return "delete";
	case NS_ACTION(MKDIR):
		return "mkdir";
	case NS_ACTION(RMDIR):
		return "rmdir";
	case NS_ACTION(NOTHING):
		return "check";
	default:
		return *c->like || c->parks ? "copy" : "upload";
	}
}

static Larder__V1__PendingItem item_of_change(NsChange *c)
{
	Larder__V1__PendingItem item = LARDER__V1__PENDING_ITEM__INIT;

	item.path = bytes_of(c->path);
	item.action = ns_text(action_of(c));
	item.state = ns_text(change_state_name(change_status(c).state));
	item.reason = escape_printable(c->message);
	item.waits_for = bytes_of(c->claimed_ns ? ns_text("") : c->waits_for);
	item.wait_reason = ns_text(change_wait_text(change_status(c).wait));
	item.scope = bytes_of(c->n_scopes ? c->scopes[0] : ns_text(""));
	item.source = bytes_of(c->like);
	item.bytes = c->bytes;
	item.since_ns = c->since_ns;
	item.node = c->node;
	return item;
}

static const char *state_of_conflict(const NsConflict *k)
{
	if (!*k->path)
		return "hidden";
	if (ns_conflict_is_of_attributes(k))
		return "unstored";
	if (ns_conflict_is_notice(k))
		return k->reason == NS_REASON(REWRITE_UNDONE) ? "undone" : "vanished";
	if (ns_reason_is_quiet(k->reason))
		return k->reason == NS_REASON(WRITER_KILLED) ? "fragment" : "replaced";
	return "conflict";
}

static Larder__V1__PendingItem item_of_conflict(NsConflict *k)
{
	Larder__V1__PendingItem item = LARDER__V1__PENDING_ITEM__INIT;

	item.path = bytes_of(ns_conflict_is_notice(k) ? k->path : k->copy);
	item.action = ns_text("upload");
	item.state = ns_text(state_of_conflict(k));
	item.reason = k->message;
	item.source = bytes_of(ns_conflict_is_notice(k) ? ns_text("") : k->path);
	item.bytes = k->bytes;
	item.since_ns = k->time_ns;
	return item;
}

/* What is listed after @kind, or 0. */
static uint8_t next_kind(uint8_t kind, const NsReply *page)
{
	if (kind == CURSOR_OF_CHANGES)
		return CURSOR_OF_CONFLICTS;
	if (kind == CURSOR_OF_CONFLICTS && page->totals->hidden)
		return CURSOR_OF_HIDDEN;
	return kind != CURSOR_OF_UNCOMMITTED && page->totals->markers ? CURSOR_OF_UNCOMMITTED : 0;
}

/* The changes come first, then the conflicts and the hidden directories. The first byte of the cursor says which it continues. */
static int list(struct volume *v, const Larder__V1__PendingRequest *q, char *path,
		Larder__V1__PendingReply **ret, struct err *err)
{
	uint8_t kind = q->cursor.len ? q->cursor.data[0] : CURSOR_OF_CHANGES;
	bool conflicts = kind != CURSOR_OF_CHANGES && kind != CURSOR_OF_UNCOMMITTED;
	NsRequest request = {NS_INIT(request), .op = conflicts ? NS_OP(CONFLICTS) : NS_OP(PENDING),
			     .path = path,
			     .directory = kind == CURSOR_OF_HIDDEN || kind == CURSOR_OF_UNCOMMITTED};
	Larder__V1__PendingReply reply = LARDER__V1__PENDING_REPLY__INIT;
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	uint8_t cursor[1 + KV_KEY_MAX];

	if (q->cursor.len)
		request.cursor = (ProtobufCBinaryData){q->cursor.len - 1, q->cursor.data + 1};
	int r = ask(v, request, &page, err);
	if (r)
		return r;
	reply.n_items = page->n_changes + page->n_conflicts;
	CLEANUP(mem_free) void *items = mem_calloc(reply.n_items + 1, sizeof(Larder__V1__PendingItem));
	CLEANUP(mem_free) void *pointers = mem_calloc(reply.n_items + 1, sizeof(Larder__V1__PendingItem *));
	if (!items || !pointers || page->cursor.len > KV_KEY_MAX)
		return err_set(err, -ENOMEM, "out of memory");
	reply.items = pointers;
	for (size_t i = 0; i < reply.n_items; i++) {
		reply.items[i] = (Larder__V1__PendingItem *)items + i;
		*reply.items[i] = page->n_conflicts ? item_of_conflict(page->conflicts[i])
						    : item_of_change(page->changes[i]);
	}
	cursor[0] = page->more ? kind : next_kind(kind, page);
	if (page->cursor.len)
		memcpy(cursor + 1, page->cursor.data, page->cursor.len);
	if (cursor[0])
		reply.cursor = (ProtobufCBinaryData){1 + page->cursor.len, cursor};
	*ret = message_copy(&reply.base);
	return *ret ? 0 : err_set(err, -ENOMEM, "out of memory");
}

/* ---- retrying and discarding ---- */

static int explain(int r, const char *path, struct err *err)
{
	switch (r) {
	case -ENOENT:
		return err_set(
			err, r,
			"%s has no pending change or conflict. What has reached the store cannot be taken back, and the "
			"uploads in a directory are named one by one",
			path);
	case -EBUSY:
		return err_set(err, r, "%s is being uploaded; delete the file to stop that", path);
	case -ENOTEMPTY:
		return err_set(err, r, "the directory %s is not empty", path);
	case -EXDEV:
		return err_set(
			err, r,
			"%s is part of a rename that another pending change depends on; discard the later one first",
			path);
	case -EOPNOTSUPP:
		return err_set(err, r, "the upgrade of masters and nodes is not complete; see larder status");
	default:
		return r ? err_set(err, r, "%s: %s", path, err_text(r)) : 0;
	}
}

static int delete_conflict_copy(struct volume *v, char *path)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	CLEANUP(ns_reply_free) NsReply *removed = NULL;

	int r = volume_lookup(v, NS_ROOT, path, &found);
	if (r || !found->inode->conflict_ns ||
	    (!found->inode->is_kept && !strstr(found->inode->name, ".conflict-")))
		return r ? r : -ENOENT;
	return volume_change(
		v, NULL,
		(NsRequest){NS_REQUEST(REMOVE), .inode = NS_ROOT, .path = path, .expected = found->inode},
		&removed);
}

/* With @only_deletion, -ECANCELED if the path has a file again. */
static int act(struct volume *v, const Larder__V1__PendingRequest *q, char *path, bool only_deletion)
{
	const NsRequest request = {NS_INIT(request),
				   .op = q->action == ACTION(RETRY) ? NS_OP(RETRY) : NS_OP(DISCARD),
				   .path = path, .exclusive = q->force && q->action == ACTION(RETRY),
				   .directory = only_deletion};
	struct wait w = wait_begin(v, wait_event_of_path(path), CLAIM_WAIT_NS);
	int r;

	do {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		r = volume_send(v, NULL, request, &reply);
	} while (r == -EBUSY && wait_next(&w) == 0);
	return r;
}

static bool is_deletion(const NsChange *c)
{
	return (c->removed || c->action == NS_ACTION(RMDIR)) && !*c->marks && !c->parks && !c->spills;
}

/* After a deletion at or below @path was cancelled: brings back the removed directories above it, which would hide it. */
static int restore_parents(struct volume *v, const Larder__V1__PendingRequest *q, const char *path)
{
	char parent[NS_PATH_MAX + 1], change[NS_PATH_MAX + 1];
	int r = 0;

	for (const char *slash = path; !r && (slash = strchr(slash, '/')); slash++) {
		CLEANUP(ns_reply_free) NsReply *found = NULL;

		*(char *)mempcpy(parent, path, (size_t)(slash - path)) = '\0';
		*(char *)mempcpy(change, path, (size_t)(slash + 1 - path)) = '\0';
		if (volume_lookup(v, NS_ROOT, parent, &found) != -ENOENT)
			continue;
		r = act(v, q, change, true);
		if (!r || r == -ENOENT || r == -ECANCELED)
			r = mirror_import_path(v, parent);
	}
	return r;
}

/* Cancels the deletion of the directory @path and all deletions below it, each directory before its files. Returns how many there
 * were, or the first error after it has cancelled the others. Returns 0 at once if @path has the change of a file. */
static int cancel_deletions(struct volume *v, const Larder__V1__PendingRequest *q, char *path,
			    struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int count = 0, failure = 0;

	do {
		int r = ask_next(v, (NsRequest){NS_REQUEST(PENDING), .path = path}, &page, err);
		if (r)
			return r;
		for (size_t i = 0; i < page->n_changes; i++) {
			const NsChange *c = page->changes[i];

			if (strcmp(c->path, path) == 0)
				return 0;
			if (!is_deletion(c))
				continue;
			r = act(v, q, c->path, true);
			count++;
			if (r && r != -ECANCELED && !failure)
				failure =
					r == -ENOENT || r == -EBUSY
						? err_set(err, -EALREADY,
							  "%s could not be kept: its deletion had begun. The "
							  "deletions that were still waiting are cancelled",
							  c->path)
						: explain(r, c->path, err);
		}
	} while (page->more);
	return failure ? failure : count;
}

static const char *scope_of(const NsChange *c)
{
	return c->n_scopes ? c->scopes[0] : "";
}

static bool is_log_of(const char *path, const char *database)
{
	const char *rest = text_after(path, database), *suffix = path_database_log_suffix(path);

	return rest && suffix && strcmp(rest, suffix) == 0;
}

/* Whether @c is a deletion or a commit file that comes after @upload. It names only one of the changes that it waits for, and
 * none until it is due. */
static bool is_held_by(const NsChange *c, const NsChange *upload)
{
	bool is_removal = c->removed && is_deletion(c);
	const char *name = strrchr(c->path, '/');
	size_t dir_len = name ? (size_t)(name + 1 - c->path) : 0;

	if (upload->lost) /* it holds only the log of a database; other blocked changes stay blocked */
		return is_removal && is_log_of(c->path, upload->path);
	if ((!is_removal && !c->commit) || *c->marks || c->forced || c->claimed_ns || c->blocked ||
	    strcmp(c->path, upload->path) == 0 || strcmp(c->path, upload->like) == 0)
		return false;
	if (c->wait == NS_WAIT(FOR_ORDER) && strcmp(c->waits_for, upload->path) == 0)
		return true;
	return c->closed_ns >= upload->first_closed_ns &&
	       (strcmp(scope_of(c), scope_of(upload)) == 0 ||
		(!is_removal && strncmp(upload->path, c->path, dir_len) == 0));
}

/* SQLite would replay a log on the stored version of its lost database. */
static int check_has_no_log(struct volume *v, const char *path, struct err *err)
{
	for (const char *const *suffix = database_log_suffixes; *suffix; suffix++) {
		CLEANUP(ns_reply_free) NsReply *found = NULL;
		CLEANUP(free_str) char *log = mem_printf("%s%s", path, *suffix);

		if (!log)
			return -ENOMEM;
		if (volume_lookup(v, NS_ROOT, log, &found) == 0)
			return err_set(err, -EBUSY,
				       "its %s file may not fit the stored database, and would damage it. "
				       "Move that file away first, or add --force to keep it",
				       *suffix);
	}
	return 0;
}

/* Fails if the store would lose a file, or get a commit file, because the upload at @path is given up. */
static int check_nothing_waits(struct volume *v, char *path, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *own = NULL;
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	char names[3 * (HELD_NAME_MAX + 2) + 1] = "";
	unsigned count = 0;

	int r = ask(v, (NsRequest){NS_REQUEST(PENDING), .path = path}, &own, err);
	const NsChange *upload = !r && own->n_changes ? own->changes[0] : NULL;
	if (!upload || strcmp(upload->path, path) != 0 || !upload->first_closed_ns || upload->synchronous ||
	    upload->blocked || change_status(upload).kind != CHANGE_OF_FILE)
		return r;
	do {
		if ((r = ask_next(v, (NsRequest){NS_REQUEST(PENDING)}, &page, err)) != 0)
			return r;
		for (size_t i = 0; i < page->n_changes; i++)
			if (is_held_by(page->changes[i], upload) && count++ < 3)
				(void)snprintf(names + strlen(names), sizeof names - strlen(names), "%s%.*s",
					       *names ? ", " : "", HELD_NAME_MAX, page->changes[i]->path);
	} while (page->more);
	if (!count)
		return upload->lost ? check_has_no_log(v, path, err) : 0;
	return err_set(
		err, -EBUSY,
		"deletions or commit files wait for this upload, and would go ahead without it (%u): %s%s. "
		"Discard those first, or add --force",
		count, escape_printable(names), count > 3 ? ", ..." : "");
}

static int discard(struct volume *v, const Larder__V1__PendingRequest *q, char *path, struct err *err)
{
	/* The notice goes first, or the command would discard a newer file of that name. */
	int r = acknowledge(v, (NsRequest){NS_REQUEST(ACKNOWLEDGE), .path = path, .exclusive = true}, err);

	if (r)
		return MIN(r, 0);
	r = q->force ? 0 : check_nothing_waits(v, path, err);
	if (!r)
		r = cancel_deletions(v, q, path, err);
	if (r < 0)
		return r;
	r = r ? 0 : act(v, q, path, false);
	return explain(r == -ENOENT ? delete_conflict_copy(v, path)
		       : r          ? r
				    : restore_parents(v, q, path),
		       path, err);
}

/* Retries the blocked uploads, or the blocked @deletions, below the directory @path. Returns how many there were, or -errno.
 * With *@forces_all it covers all deletions. A pending upload there clears that, since they may be of the checkpoint before it. */
static int retry_below(struct volume *v, const Larder__V1__PendingRequest *q, char *path, bool deletions,
		       bool *forces_all, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int count = 0;

	do {
		int r = ask_next(v, (NsRequest){NS_REQUEST(PENDING), .path = path}, &page, err);
		for (size_t i = 0; !r && i < page->n_changes; i++) {
			const NsChange *c = page->changes[i];
			const char *below = c->path + strlen(path);

			if (!*below || c->removed != deletions)
				continue;
			*forces_all &= deletions || *c->marks || below[strlen(below) - 1] == '/';
			if (!c->blocked && !(deletions && *forces_all))
				continue;
			r = act(v, q, c->path, false);
			r = r == -ENOENT ? 0 : r;
			count++;
		}
		if (r)
			return r;
	} while (page->more);
	return count;
}

/* The uploads return to the order first, so that the deletions wait for them. */
static int retry(struct volume *v, const Larder__V1__PendingRequest *q, char *path, struct err *err)
{
	bool forces_all = q->force;
	int uploads = retry_below(v, q, path, false, &forces_all, err);
	int deletions = uploads < 0 ? uploads : retry_below(v, q, path, true, &forces_all, err);
	int r = deletions < 0 ? deletions : act(v, q, path, false);

	return explain(r == -ENOENT && (uploads > 0 || deletions > 0) ? 0 : r, path, err);
}

/* The copies of format 6 are visible, a path can have many, and their records do not follow renames. */
static bool is_kept_of(const NsConflict *k, const char *path)
{
	return ns_reason_is_quiet(k->reason) && strstr(k->copy, NS_KEPT_PREFIX) &&
	       (strcmp(k->path, path) == 0 || strcmp(k->copy, path) == 0);
}

/* Puts what a kill has left of @path, or the copy at @path, in the place of its file. */
static int restore(struct volume *v, char *path, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	const NsConflict *found = NULL;

	do {
		int r = ask_next(v, (NsRequest){NS_REQUEST(CONFLICTS), .path = path}, &page, err);
		if (r)
			return r;
		for (size_t i = 0; i < page->n_conflicts; i++)
			found = is_kept_of(page->conflicts[i], path) ? page->conflicts[i] : found;
	} while (!found && page->more);
	if (!found)
		return err_set(err, -ENOENT,
			       "no killed writer has left a copy of %s; larder pending lists them", path);
	CLEANUP(ns_reply_free) NsReply *renamed = NULL;

	return explain(volume_change(v, NULL,
				     (NsRequest){NS_REQUEST(RENAME), .inode = NS_ROOT, .path = found->copy,
						 .to_inode = NS_ROOT, .to_path = found->path},
				     &renamed),
		       path, err);
}

int volumes_pending(struct volumes *all, struct node_dataset *d, const Larder__V1__PendingRequest *q,
		    Larder__V1__PendingReply **ret, struct err *err)
{
	const Larder__V1__PendingReply empty = LARDER__V1__PENDING_REPLY__INIT;
	CLEANUP(volume_unref) struct volume *v = NULL;
	char path[NS_PATH_MAX + 1];

	int r = volumes_parse_path(q->path, path, err);
	if (r || (r = volumes_get(all, d, &v, err)) != 0)
		return r;
	if (q->action == ACTION(LIST))
		return list(v, q, path, ret, err);
	if (!*path ||
	    (q->action != ACTION(RETRY) && q->action != ACTION(DISCARD) && q->action != ACTION(RESTORE)))
		return err_set(err, -EINVAL, "name the path of one change to retry, discard or restore");
	r = q->action == ACTION(RESTORE) ? restore(v, path, err)
					 : (q->action == ACTION(RETRY) ? retry : discard)(v, q, path, err);
	if (!r && !(*ret = message_copy(&empty.base)))
		r = err_set(err, -ENOMEM, "out of memory");
	return r;
}

int volumes_parse_path(ProtobufCBinaryData bytes, char ret[NS_PATH_MAX + 1], struct err *err)
{
	if (bytes.len > NS_PATH_MAX || (bytes.len && memchr(bytes.data, 0, bytes.len)))
		return err_set(err, -EINVAL, "a path has at most %u bytes, and no NUL", NS_PATH_MAX);
	size_t len = bytes.len;
	const char *path = len ? glob_trim((const char *)bytes.data, &len) : "";
	*(char *)mempcpy(ret, path, len) = '\0';
	return 0;
}
