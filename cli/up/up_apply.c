/*
 * The part of `larder up` in `larder apply`: check the new files, unmount what must go, exchange the operator's files, wait
 * until the node has them, and mount what is new. A failure before that last step restores the earlier files and mounts.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/node_client.h"
#include "cli/up/change.h"
#include "cli/up/up.h"
#include "cli/up/upgrade.h"
#include "common/base/fd.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/message.h"
#include "common/namespace/paths.h"

#define NEXT     "next" /* directories in the run directory */
#define PREVIOUS "previous"
#define APPLY_NS (90 * NS_PER_S) /* the gateway keeps a version open for a minute, which delays a deletion */
#define ASK_NS   (5 * NS_PER_S)
#define POLL_MS  50
#define PROBE_S  60u /* a file source can hang */

struct specs {
	struct dataset_file *files[UP_FILES_MAX + UP_SECRETS_MAX + 1]; /* owned */
	struct dataset *all[RECORD_TARGETS_MAX];
	char names[RECORD_TARGETS_MAX][RECORD_DATASET_MAX];
	size_t file_count, count;
	struct hash256 hashes[UP_FILES_MAX]; /* of the documents of --file */
};

struct apply {
	struct up *u;
	struct up
		next; /* a copy of it with the new documents, and with the targets that a new start would have */
	bool discards, keeps, is_dry;
	char paths[UP_FILES_MAX][PATH_MAX];
	struct specs before, after;
	struct record unmounted; /* by this run */
};

/* ---- the new files ---- */

static int add_text(struct apply *a, const char *path, int fd, struct err *err)
{
	CLEANUP(text_wipe) char *text = NULL;
	size_t len;
	int r = fd_read_all(fd, UP_FILE_BYTES_MAX, &text, &len);

	return r ? err_set(err, r, "%s: %s", path, file_error(r, UP_FILE_BYTES_MAX).text)
		 : up_add_file(&a->next, NEXT, path, text, len, err);
}

static int receive_files(struct apply *a, int peer, struct err *err)
{
	for (int r = 0;;) {
		char path[PATH_MAX];
		int fds[FD_PASS_MAX];
		size_t count = 0, i = a->next.file_count;
		ssize_t n = fd_recv(peer, path, sizeof path, fds, &count);

		if (n > 1 && !path[n - 1] && count == 1 && i < UP_FILES_MAX)
			r = r ? r : add_text(a, memcpy(a->paths[i], path, (size_t)n), fds[0], err);
		else if (n != 1)
			r = err_set(err, -EPROTO, "the files did not arrive");
		while (count)
			(void)fd_close(fds[--count]);
		if (n <= 1)
			return r;
	}
}

static int read_own_files(struct apply *a, struct err *err)
{
	const struct up_options *o = a->u->o;
	size_t count = 0;
	int r = 0;

	for (size_t i = 0; !r && i < o->file_option_count; i++)
		r = up_files_add(o->file_options[i], a->paths, &count, err);
	for (size_t i = 0; !r && i < count; i++) {
		const char *path = a->paths[i];
		CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
		int error = -errno;
		struct stat st;

		if (text_after(path, "/dev/std") || text_after(path, "/dev/fd/") ||
		    (fd >= 0 && (fstat(fd, &st) || !S_ISREG(st.st_mode))))
			return err_set(err, -ESPIPE,
				       "larder up read %s, which cannot be read again; name a file with -f",
				       path);
		r = fd < 0 ? err_set(err, error, "%s: %s", path, err_text(error))
			   : add_text(a, path, fd, err);
	}
	return r;
}

/* Adds one more file, with the objects of the present ones that the new ones lack. */
static int keep_others(struct apply *a, struct err *err)
{
	const struct up *u = a->u;
	CLEANUP(text_wipe) char *kept = mem_strdup("");
	int r = kept ? 0 : -ENOMEM;

	for (size_t i = 0; !r && i < u->file_count + a->next.file_count; i++) {
		bool is_new = i >= u->file_count;
		const char *name = is_new ? a->next.documents[i - u->file_count].name : u->documents[i].name;
		CLEANUP(text_wipe) char *before = TAKE(kept);
		CLEANUP(text_wipe) char *text = NULL;
		CLEANUP(text_wipe) char *objects = NULL;

		if ((r = fd_read_file(u->run_fd, name, UP_FILE_BYTES_MAX, &text, &(size_t){0})) != 0)
			break;
		r = is_new ? documents_without(before, text, &kept, err)
			   : documents_without(text, "", &objects, err);
		if (!r && !is_new && !(kept = mem_printf("%s%s", before, objects)))
			r = -ENOMEM;
	}
	if (r || !*kept)
		return r;
	if (a->next.file_count == UP_FILES_MAX)
		return err_set(err, -E2BIG, "without --prune, give at most %d files", UP_FILES_MAX - 1);
	return up_add_file(&a->next, NEXT, "(the earlier files)", kept, strlen(kept), err);
}

static int read_specs(const struct up *u, struct specs *s, struct err *err)
{
	for (size_t i = 0; i < u->document_count; i++) {
		CLEANUP(text_wipe) char *text = NULL;
		struct dataset_file *f = NULL;
		size_t len;
		int r = fd_read_file(u->run_fd, u->documents[i].name, UP_FILE_BYTES_MAX, &text, &len);

		if (r || (r = dataset_file_parse(u->documents[i].label, text, len, &f, err)) != 0)
			return r;
		s->files[s->file_count++] = f;
		if (i < u->file_count)
			s->hashes[i] = hash256_of(text, len);
		for (size_t k = 0; k < f->dataset_count && s->count < RECORD_TARGETS_MAX; k++) {
			(void)snprintf(s->names[s->count], RECORD_DATASET_MAX, "%s/%s",
				       f->datasets[k]->namespace_, f->datasets[k]->name);
			s->all[s->count++] = f->datasets[k];
		}
	}
	return 0;
}

/* The operator's check names the mistakes, on the standard error that it inherits. */
static int check_files(struct apply *a, struct err *err)
{
	CLEANUP(fd_close) int own = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);

	if (own < 0 || dup2(fileno(stderr), STDERR_FILENO) < 0)
		return -errno;
	int r = up_read_datasets(&a->next, err);
	(void)dup2(own, STDERR_FILENO);
	return r && !err->text[0] ? err_set(err, r, "nothing was changed") : r;
}

static int prepare(struct apply *a, int peer, struct err *err)
{
	const struct up *u = a->u;
	int r = up_make_folder(u, NEXT, 0700, false, err);

	if (!r)
		r = up_make_folder(u, PREVIOUS, 0700, false, err);
	if (!r)
		r = receive_files(a, peer, err);
	if (!r && !a->next.file_count)
		r = read_own_files(a, err);
	if (!r && a->keeps)
		r = keep_others(a, err);
	for (size_t i = u->file_count; i < u->document_count; i++) /* of --secret and the URL */
		a->next.documents[a->next.document_count++] = u->documents[i];
	if (!r)
		r = check_files(a, err);
	if (!r)
		r = read_specs(u, &a->before, err);
	return r ? r : read_specs(&a->next, &a->after, err);
}

/* ---- guards ---- */

static const struct dataset *find_spec(const struct specs *s, const char *name)
{
	for (size_t i = 0; i < s->count; i++)
		if (strcmp(s->names[i], name) == 0)
			return s->all[i];
	return NULL;
}

static const struct record_target *find_target(const struct record *r, const char *name)
{
	for (size_t i = 0; i < r->target_count; i++)
		if (!r->targets[i].is_added && strcmp(r->targets[i].dataset, name) == 0)
			return &r->targets[i];
	return NULL;
}

static enum change change_of(const struct apply *a, const char *name)
{
	const struct dataset *now = find_spec(&a->before, name);

	return now ? change_between(now, find_spec(&a->after, name)) : CHANGE_DELETE;
}

/* 1 if it has a tag that does not expire, 0, or -errno with a message. */
static int has_tags(const struct up *u, const struct dataset *d, struct err *err)
{
	Larder__V1__TagsRequest q = LARDER__V1__TAGS_REQUEST__INIT;
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	name.namespace_ = d->namespace_;
	name.name = d->name;
	q.dataset = &name;
	int r = rpc_unary(u->node, "/larder.v1.Node/Tags", &q.base, &larder__v1__tags_reply__descriptor,
			  NODE_CALL_NS, false, &reply, err);
	const Larder__V1__TagsReply *list = (const void *)reply;
	for (size_t i = 0; !r && i < list->n_tags; i++)
		r = !list->tags[i]->expires_ns;
	return r;
}

/* The operator has the same guards, but would meet them only after it has deleted other Datasets. */
static int check_deletion(const struct up *u, const struct dataset *d, const char *name,
			  const Larder__V1__DatasetStatus *s, struct err *err)
{
	int r = s && !d->write.enabled && d->sync.mode != SYNC_ON_DEMAND ? has_tags(u, d, err) : 0;
	const char *loss = r > 0 ? "its tags" : NULL;

	bool is_empty = s && s->write && s->write->available && !s->write->files;

	if (d->write.enabled && d->write.mode == WRITE_SCRATCH && !is_empty)
		loss = "its Scratch files";
	else if (s && s->write && s->write->pending_changes)
		loss = "writes that larder flush has yet to store";
	return loss ? err_set(err, -ENOTEMPTY,
			      "%s would be deleted, with %s; keep it as it is, or add --discard-pending",
			      name, loss)
		    : r;
}

static int check_changes(const struct apply *a, struct err *err)
{
	Larder__V1__StatusReply *status = NULL;
	/* After a restart of the worker, only a call that waits makes the connection again. */
	int r = node_ping(a->u->node, NODE_CALL_NS, err);

	if (!r)
		r = node_status(a->u->node, NULL, (struct node_status_more){0}, NODE_CALL_NS, &status, err);
	for (size_t i = 0; !r && i < a->before.count; i++) {
		const char *name = a->before.names[i];
		enum change change = change_of(a, name);
		if (change == CHANGE_REFUSED)
			r = err_set(err, -EINVAL,
				    "%s: spec.cache.span cannot be changed; create another Dataset", name);
		else if (change == CHANGE_DELETE && !a->discards)
			r = check_deletion(a->u, a->before.all[i], name, up_find_status(status, name), err);
	}
	larder__v1__status_reply__free_unpacked(status, NULL);
	return r;
}

/* ---- sources ---- */

static const struct secret *find_secret(const struct specs *s, const char *namespace_, const char *name)
{
	for (size_t i = 0; name && i < s->file_count; i++)
		for (size_t k = 0; k < s->files[i]->secret_count; k++) {
			const struct secret *secret = s->files[i]->secrets[k];
			if (strcmp(secret->namespace_, namespace_) == 0 && strcmp(secret->name, name) == 0)
				return secret;
		}
	return NULL;
}

static bool keeps_secret(const struct apply *a, const struct dataset *d, const char *name)
{
	return secrets_are_equal(find_secret(&a->before, d->namespace_, name),
				 find_secret(&a->after, d->namespace_, name));
}

static bool keeps_sources(const struct apply *a, const struct dataset *now, const struct dataset *next)
{
	bool is_kept = now && sources_are_equal(now, next);

	for (size_t i = 0; is_kept && i < next->source_count; i++)
		is_kept = keeps_secret(a, next, next->sources[i].secret) &&
			  keeps_secret(a, next, next->sources[i].s3.ca_secret);
	return is_kept;
}

static int list_sources(const struct up *u, const char *name, struct err *err)
{
	struct child c = {.name = "larder-operator"};
	CLEANUP(free_str) char *failure = NULL;
	int status = 0;

	child_arg(&c, "%s", u->children[UP_OPERATOR].program);
	child_arg(&c, "--probe");
	child_arg(&c, "--list=%s", name);
	if (geteuid() == 0)
		child_arg(&c, "--run-as=%u:%u", (unsigned)u->o->uid, (unsigned)u->o->gid);
	for (size_t i = 0; i < u->document_count; i++)
		child_arg(&c, "%s/%s", u->run, u->documents[i].name);
	int r = c.truncated ? -ENOMEM : child_output(c.args, PROBE_S, &failure, &status);
	child_done(&c);
	if (r || (status && !*failure))
		return err_set(err, r ? r : -ECHILD,
			       "nothing was changed: the sources of %s could not be tested", name);
	return status ? err_set(err, -EIO, "nothing was changed: %.*s", (int)strcspn(failure, "\n"), failure)
		      : 0;
}

/* Afterwards a wrong key would fail the reads of open files, and a wrong bucket could have deleted the Dataset. A source that stays
 * as it is may be down. */
static int check_sources(const struct apply *a, struct err *err)
{
	int r = 0;

	for (size_t i = 0; !r && i < a->after.count; i++) {
		const struct dataset *next = a->after.all[i];
		if (next->source_count && !keeps_sources(a, find_spec(&a->before, a->after.names[i]), next))
			r = list_sources(&a->next, a->after.names[i], err);
	}
	return r;
}

/* ---- mounts ---- */

/* A mount never moves. If one has the mount directory itself, that leaves no place for others. Returns that one, or NULL. */
static const struct record_target *keep_places(struct apply *a)
{
	struct record *plan = &a->next.record;

	for (struct record_target *t = plan->targets; t < plan->targets + plan->target_count; t++) {
		const struct record_target *mounted = find_target(&a->u->record, t->dataset);

		if (!mounted || strcmp(mounted->target, t->target) == 0)
			continue;
		term_line(stderr, "larder: note: %s stays at %s; a start with these Datasets mounts it at %s",
			  t->dataset, mounted->target, t->target);
		memcpy(t->target, mounted->target, sizeof t->target);
		t->made = mounted->made;
		if (!t->made) {
			plan->targets[0] = *t;
			plan->target_count = 1;
			return plan->targets;
		}
	}
	return NULL;
}

static void report_unmounted(const struct apply *a, const struct record_target *top)
{
	for (size_t i = 0; top && i < a->after.count; i++)
		if (!find_spec(&a->before, a->after.names[i]))
			term_line(
				stderr,
				"larder: note: %s is mounted at %s itself; to mount the new Dataset, run larder mount %s DIR",
				top->dataset, top->target, a->after.names[i]);
}

/* Why the mount @t cannot stay, or NULL. */
static const char *reason_to_unmount(const struct apply *a, const struct record_target *t)
{
	const struct record_target *planned = find_target(&a->next.record, t->dataset);

	if (t->is_added)
		return NULL;
	if (!planned)
		return "it is removed";
	if (change_of(a, t->dataset) != CHANGE_LIVE || t->admits_group != planned->admits_group)
		return "its sources, version, access, volume or write settings need a new mount";
	return NULL;
}

/* Whether @t, of larder mount, is in the way. One that keeps its version outlasts other sources, but not other access. */
static bool blocks_change(const struct apply *a, const struct record_target *t)
{
	const struct record *plan = &a->next.record;
	enum change change = change_of(a, t->dataset);

	for (size_t i = 0; i < plan->target_count; i++)
		if (path_is_within(t->target, plan->targets[i].target))
			return true;
	return change != CHANGE_LIVE &&
	       (change == CHANGE_DELETE || !t->version ||
		!has_same_access(find_spec(&a->before, t->dataset), find_spec(&a->after, t->dataset)));
}

static int check_holders(const struct apply *a, struct err *err)
{
	const struct up *u = a->u;

	for (size_t i = 0; i < u->record.target_count; i++) {
		const struct record_target *t = &u->record.targets[i];
		const char *reason = reason_to_unmount(a, t);
		if (t->is_added && blocks_change(a, t))
			return err_set(err, -EBUSY,
				       "nothing was changed: the change of %s needs larder unmount %s first",
				       t->dataset, t->target);
		if (reason && find_holders(u->proc_fd, t, 1, true))
			return err_set(
				err, -EBUSY,
				"nothing was changed: %s is in use, but must be unmounted from %s, because %s",
				t->dataset, t->target, reason);
	}
	return 0;
}

static int unmount_changed(struct apply *a, struct err *err)
{
	struct up *u = a->u;
	int r = 0;

	for (size_t i = u->record.target_count; !r && i-- > 0;) {
		const struct record_target t = u->record.targets[i];
		if (!reason_to_unmount(a, &t) ||
		    (r = record_add(&a->unmounted, t.dataset, t.target, t.made)) != 0)
			continue;
		a->unmounted.targets[a->unmounted.target_count - 1] = t;
		r = up_mount_remove(u, i, err);
	}
	return r;
}

/* One that fails does not hold up the others. */
static int mount_missing(struct up *u, const struct record *wanted, struct err *err)
{
	int result = 0;

	for (size_t i = 0; i < wanted->target_count; i++) {
		const struct record_target *t = &wanted->targets[i],
					   *mounted = find_target(&u->record, t->dataset);
		struct err why = {0};
		int r = mounted ? 0 : up_mount_add(u, t, &why);

		if (r)
			term_line(stderr, "larder: %s", err_words(&why, r));
		if (r)
			result = err_set(
				err, r,
				"the files are applied, but %s is not mounted; correct it, and apply again",
				t->dataset);
	}
	return result;
}

/* ---- the operator's files ---- */

/* Moves the documents of --file to the directory @folder, and renames them in @u. */
static int move_files(struct up *u, const char *folder)
{
	for (size_t i = 0; i < u->file_count; i++) {
		char name[sizeof u->documents[i].name];
		(void)snprintf(name, sizeof name, "%s%.16s", folder, strchr(u->documents[i].name, '/'));
		if (renameat(u->run_fd, u->documents[i].name, u->run_fd, name) < 0)
			return -errno;
		memcpy(u->documents[i].name, name, sizeof name);
	}
	return 0;
}

/* Whether the masters lack the dataset @name (@wanted is false), or the node has their spec of it. */
static bool is_settled(struct masters *m, const Larder__V1__StatusReply *status, char *name, bool wanted)
{
	Larder__V1__DatasetsRequest q = LARDER__V1__DATASETS_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	const Larder__V1__DatasetStatus *s = up_find_status(status, name);

	q.dataset = name;
	int r = masters_ask(m, "Datasets", &q.base, &larder__v1__datasets_reply__descriptor, ASK_NS, &reply,
			    NULL);
	const Larder__V1__DatasetsReply *found = (const void *)reply;
	if (r == -ENOENT || (!r && !found->n_datasets))
		return !wanted && !s;
	return !r && wanted && s && found->datasets[0]->spec &&
	       s->generation >= found->datasets[0]->spec->generation;
}

/* The first dataset that the node does not have as @wanted says, or NULL. @other: the specs that it had. */
static const char *find_unsettled(struct up *u, struct masters *m, struct specs *wanted, struct specs *other)
{
	Larder__V1__StatusReply *status = NULL;
	const char *name = NULL;

	if (!up_has_told(u, UP_OPERATOR) ||
	    node_status(u->node, NULL, (struct node_status_more){0}, ASK_NS, &status, NULL) != 0)
		return "the files";
	for (size_t i = 0; !name && i < wanted->count; i++)
		name = is_settled(m, status, wanted->names[i], true) ? NULL : wanted->names[i];
	for (size_t i = 0; !name && i < other->count; i++)
		name = find_spec(wanted, other->names[i]) || is_settled(m, status, other->names[i], false)
			       ? NULL
			       : other->names[i];
	larder__v1__status_reply__free_unpacked(status, NULL);
	return name;
}

static int wait_settled(struct up *u, struct specs *wanted, struct specs *other, struct err *err)
{
	CLEANUP(tls_free) struct tls *tls = NULL;
	CLEANUP(masters_free) struct masters *m = NULL;
	int64_t deadline = clock_mono_ns() + APPLY_NS;
	pid_t pid = u->children[UP_OPERATOR].pid;
	char identity[INSTANCE_PATH_MAX];

	instance_path(u->o->name, INSTANCE_OPERATOR, identity);
	int r = up_connect_masters(u, identity, &tls, &m, err);
	for (const char *name; !r && (name = find_unsettled(u, m, wanted, other));) {
		r = up_turn(u, POLL_MS, err);
		if (!r && (u->stops || u->children[UP_OPERATOR].pid != pid || clock_mono_ns() > deadline))
			r = err_set(
				err, -EIO,
				"the masters have not accepted the change of %s; the instance's log says why",
				name);
	}
	return r;
}

/* The operator does not run meanwhile, since it would delete a Dataset that is in no file for a moment. */
static int exchange(struct apply *a, bool is_undone, struct err *err)
{
	struct up *u = a->u;
	bool discards = a->discards && !is_undone;

	if (!u->o->join)
		up_stop_operator(u);
	int r = move_files(is_undone ? &a->next : u, is_undone ? NEXT : PREVIOUS);
	if (!r)
		r = move_files(is_undone ? u : &a->next, "files");
	if (r)
		return err_set(err, r, "moving files in %s: %s", u->run, err_text(r));
	if (u->o->join)
		return 0;
	r = up_restart_operator(u, discards, err);
	if (!r)
		r = wait_settled(u, is_undone ? &a->before : &a->after, is_undone ? &a->after : &a->before,
				 err);
	return r || !discards ? r : up_restart_operator(u, false, err);
}

static void adopt(struct apply *a)
{
	struct up *u = a->u;

	memcpy(u->documents, a->next.documents, sizeof u->documents);
	u->document_count = a->next.document_count;
	u->file_count = a->next.file_count;
	for (size_t i = 0; i < u->file_count; i++)
		u->documents[i].label = "(a file of larder apply)";
}

static void print_changes(const struct apply *a)
{
	const char *suffix = a->is_dry ? " (dry run)" : "";

	for (size_t i = 0; i < a->after.count; i++) {
		const struct dataset *now = find_spec(&a->before, a->after.names[i]), *next = a->after.all[i];
		const char *what = !now                                         ? "created"
				   : change_between(now, next) == CHANGE_DELETE ? "deleted and created again"
				   : datasets_are_equal(now, next) && keeps_sources(a, now, next)
					   ? "unchanged"
					   : "configured";

		term_line(stdout, "%s: %s%s", a->after.names[i], what, suffix);
	}
	for (size_t i = 0; i < a->before.count; i++)
		if (!find_spec(&a->after, a->before.names[i]))
			term_line(stdout, "%s: removed%s", a->before.names[i], suffix);
}

static int change(struct apply *a, int peer, struct err *err)
{
	struct up *u = a->u;
	bool is_same = memcmp(a->before.hashes, a->after.hashes, sizeof a->after.hashes) == 0;

	if (u->o->nodes)
		return is_same ? 0
			       : err_set(err, -ERR_UNSUPPORTED,
					 "an instance with --nodes needs a restart to change its Datasets");
	int r = u->o->join || is_same ? 0 : check_changes(a, err);
	if (!r && !u->o->join && !is_same)
		r = check_sources(a, err);
	const struct record_target *top = r ? NULL : keep_places(a);
	if (r || (r = check_holders(a, err)) != 0)
		return r;
	if (a->is_dry) {
		print_changes(a);
		report_unmounted(a, top);
		return 0;
	}
	r = unmount_changed(a, err);
	if (!r && !is_same && (r = exchange(a, false, err)) != 0)
		(void)!exchange(a, true, &(struct err){0});
	u->asker_fd = peer;
	if (r) {
		(void)!mount_missing(u, &a->unmounted, NULL);
		return r;
	}
	if (!is_same)
		adopt(a);
	print_changes(a);
	r = mount_missing(u, &a->next.record, err);
	report_unmounted(a, top);
	if (!r)
		term_line(stdout,
			  is_same ? "instance %s has these files already" : "instance %s has the new files",
			  u->o->name);
	return r;
}

static void specs_done(struct specs *s)
{
	for (size_t i = 0; i < s->file_count; i++)
		(void)dataset_file_free(s->files[i]);
}

static int run(struct up *u, int peer, uint32_t flags, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct apply));
	struct apply *a = memory;

	if (!a)
		return err_set(err, -ENOMEM, "out of memory");
	a->u = u;
	a->discards = flags & UPGRADE_DISCARD;
	a->keeps = flags & UPGRADE_KEEP;
	a->is_dry = flags & UPGRADE_DRY_RUN;
	a->next = *u;
	a->next.document_count = a->next.file_count = a->next.record.target_count = 0;
	a->next.record.targets = NULL;
	a->next.unmounted = NULL;
	int r = prepare(a, peer, err);
	if (!r)
		r = change(a, peer, err);
	u->asker_fd = 0;
	(void)!instance_remove_tree(u->run_fd, NEXT);
	(void)!instance_remove_tree(u->run_fd, PREVIOUS);
	specs_done(&a->before);
	specs_done(&a->after);
	record_done(&a->next.record);
	record_done(&a->unmounted);
	(void)mem_free(a->next.unmounted);
	return r;
}

static FILE *open_output(int fd)
{
	CLEANUP(fd_close) int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	FILE *file = copy < 0 ? NULL : fdopen(copy, "w");

	if (file && fd_take(&copy) >= 0)
		setlinebuf(file);
	return file;
}

/* The streams change and not their descriptors, which a daemon that is restarted meanwhile would inherit and keep open. */
int up_apply(struct up *u, int peer, const int outputs[2], uint32_t flags, struct err *err)
{
	FILE *const own[] = {stdout, stderr}, *const theirs[] = {open_output(outputs[0]),
								 open_output(outputs[1])};
	const struct progress_line line = u->line;
	int r = theirs[0] && theirs[1]
			? 0
			: err_set(err, -EBADF, "larder apply needs a standard output and error");

	if (!r) {
		stdout = theirs[0];
		stderr = theirs[1];
		u->line = progress_line_on(stderr);
		r = run(u, peer, flags, err);
		progress_line_clear(&u->line);
		u->line = line;
		stdout = own[0];
		stderr = own[1];
	}
	for (size_t i = 0; i < LENGTH(theirs); i++)
		if (theirs[i])
			(void)fclose(theirs[i]);
	return r;
}
