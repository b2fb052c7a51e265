/*
 * larder pending: lists the changes that the store lacks and the conflicts, and retries, saves or discards one of them.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/names.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/human.h"
#include "common/base/quantity.h"
#include "common/dataset/glob.h"
#include "common/namespace/messages.h"
#include "common/message.h"

#define ACTION(name)    LARDER__V1__PENDING_REQUEST__ACTION__##name
#define QUIET_ZEROS_MAX (UINT64_C(1) << 30) /* that are written out without a warning */

struct pending {
	const struct common_options *options;
	struct rpc_client *node;
	Larder__V1__DatasetName name;
	Larder__V1__PendingRequest request;
	uint64_t shown;
	unsigned shown_states; /* a bit for each of `states` */
};

static int ask(struct pending *p, ProtobufCMessage **ret, struct err *err)
{
	return rpc_unary(p->node, "/larder.v1.Node/Pending", &p->request.base,
			 &larder__v1__pending_reply__descriptor, NODE_CALL_NS, false, ret, err);
}

/* ---- listing ---- */

static void print_row(struct pending *p, const char *state, const char *action, uint64_t size,
		      int64_t since_ns)
{
	char bytes[16], age[16];

	if (!p->shown++)
		(void)printf("%-9s %-7s %10s %7s  %s\n", "STATE", "ACTION", "SIZE", "AGE", "PATH");
	bytes_format(size, bytes);
	(void)printf("%-9s %-7s %10s %7s  ", state, action, bytes,
		     human_seconds((uint64_t)MAX((clock_wall_ns() - since_ns) / NS_PER_S, 0), age));
}

static void print_path(const char *before, ProtobufCBinaryData path, const char *after)
{
	if (!path.len)
		return;
	(void)fputs(before, stdout);
	term_text(stdout, path.data, path.len);
	(void)fputs(after, stdout);
}

/* The table's states say what the user has to do. Each covers some of the states of the JSON output. */
static const struct state {
	const char *shown, *of_json[6];
	const char *advice; /* NULL: nothing is to be done */
} states[] = {
	{"uploading", {"queued", "running"}, nullptr},
	{"waiting", {"open", "waiting", "retained"}, nullptr},
	{"failing",
	 {"failed", "retrying", "refused"},
	 "fix the cause, then run larder pending DATASET:/PATH --retry; or give the change up with --discard"},
	{"held", {"held", "blocked", "hidden"}, "let it go ahead with larder pending DATASET:/PATH --retry"},
	{"conflict", {"conflict"}, "rename or delete the copy; flushes fail until then"},
	{"lost",
	 {"lost", "undone", "vanished", "unstored"},
	 "write it again, or accept the loss with larder pending DATASET:/PATH --discard"},
	{"kept",
	 {"fragment", "replaced"},
	 "if you need it, run larder pending DATASET:/PATH with --save FILE, or after a kill with --restore"},
	{"orphaned", {"orphaned"}, "run larder pending --orphan ID with --save FILE, --discard, or both"},
};

/* The word for @name in the table. A newer node may send others, which are shown as they are. */
static const char *note_state(struct pending *p, const char *name)
{
	for (size_t i = 0; i < LENGTH(states); i++)
		for (const char *const *of = states[i].of_json; *of; of++)
			if (strcmp(*of, name) == 0) {
				p->shown_states |= 1u << i;
				return states[i].shown;
			}
	return name;
}

static void print_advice(const struct pending *p)
{
	(void)fflush(stdout);
	for (size_t i = 0; i < LENGTH(states); i++)
		if (p->shown_states & 1u << i && states[i].advice)
			(void)fprintf(stderr, "%s: %s\n", states[i].shown, states[i].advice);
}

static void print_item(struct pending *p, const Larder__V1__PendingItem *item)
{
	const char *state = note_state(p, item->state);
	bool is_copy = strcmp(state, "conflict") == 0 || strcmp(state, "kept") == 0;

	print_row(p, state, item->action, item->bytes, item->since_ns);
	(void)printf("%s/%s:", p->name.namespace_, p->name.name);
	print_path("/", item->path, "\n");
	print_path(is_copy ? "    written as /" : "    renamed from /", item->source, "\n");
	print_path("    waits for /", item->waits_for, item->wait_reason[0] ? "" : "\n");
	if (item->wait_reason[0])
		term_line(stdout, " (%s)", item->wait_reason);
	print_path("    in the scope /", item->scope, "\n");
	if (item->reason[0])
		term_line(stdout, "    %s", item->reason);
	else if (strcmp(item->state, "open") == 0)
		(void)puts("    its writer has not closed it");
	else if (strcmp(item->state, "retained") == 0)
		(void)puts("    a temporary copy of a deleted file that is still open");
}

/* Says how the saved orphan differs from the file that was written. Each line starts with @prefix. */
static void print_defects(FILE *out, const char *prefix, const Larder__V1__Orphan *o)
{
	uint64_t listed = 0;

	if (o->missing_bytes) {
		(void)fprintf(out, "%s%" PRIu64 " of %" PRIu64 " bytes are missing and are saved as zeros:",
			      prefix, o->missing_bytes, o->file_bytes);
		for (size_t i = 0; i < o->n_missing; listed += o->missing[i++]->length)
			(void)fprintf(out, "%s %" PRIu64 "-%" PRIu64, i ? "," : "", o->missing[i]->offset,
				      o->missing[i]->offset + o->missing[i]->length - 1);
		(void)fprintf(out, "%s; look for them in the store, in other orphans and on other nodes\n",
			      listed < o->missing_bytes ? ", ..." : "");
	}
	if (o->unplaced_bytes)
		(void)fprintf(out,
			      "%sthe last %" PRIu64 " of %" PRIu64
			      " bytes have no recorded positions and are saved in "
			      "write order; they may be misplaced, repeated or incomplete\n",
			      prefix, o->unplaced_bytes, o->file_bytes);
	if (!o->exact && !o->missing_bytes && !o->unplaced_bytes)
		(void)fprintf(
			out, "%sthis node may lack some writes to the file, so parts of it may be outdated\n",
			prefix);
}

static void print_orphan(struct pending *p, const Larder__V1__Orphan *orphan)
{
	print_row(p, note_state(p, "orphaned"), "-", orphan->bytes, orphan->written_ns);
	term_line(stdout, "--orphan %s", orphan->id);
	print_path("    written as ", orphan->written_as, "\n");
	print_defects(stdout, "    ", orphan);
}

static void print_page(struct pending *p, const Larder__V1__PendingReply *page)
{
	for (size_t i = 0; i < page->n_items + page->n_orphans; i++) {
		Larder__V1__PendingItem *item = i < page->n_items ? page->items[i] : NULL;
		const Larder__V1__Orphan *orphan = item ? NULL : page->orphans[i - page->n_items];
		if (p->options->json) {
			if (item)
				item->dataset = &p->name;
			json_message(stdout, item ? &item->base : &orphan->base);
			(void)putchar('\n');
			if (item)
				item->dataset = NULL;
		} else if (item) {
			print_item(p, item);
		} else {
			print_orphan(p, orphan);
		}
	}
}

static int list(struct pending *p, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *last = NULL;

	do {
		CLEANUP(message_free) ProtobufCMessage *previous = TAKE(last);
		int r = ask(p, &last, err);
		p->request.cursor = (ProtobufCBinaryData){0};
		if (r)
			return r;
		const Larder__V1__PendingReply *page = (const void *)last;
		print_page(p, page);
		p->request.cursor = page->cursor;
	} while (p->request.cursor.len);
	return 0;
}

/* A dataset that fails does not hide the others, or the orphans. Each unavailable one would take a timeout, so after a failure
 * those are only named. */
static int list_everything(struct pending *p, struct err *err)
{
	Larder__V1__StatusReply *status;
	size_t failed = 0;

	int r = node_status(p->node, NULL, (struct node_status_more){0}, NODE_CALL_NS, &status, err);
	if (r)
		return r;
	p->request.dataset = &p->name;
	for (size_t i = 0; i < status->n_datasets; i++) {
		const Larder__V1__DatasetStatus *d = status->datasets[i];
		struct err why = {0};
		if (!d->write)
			continue;
		p->name.namespace_ = d->namespace_;
		p->name.name = d->name;
		r = failed && !d->write->available
			    ? err_set(&why, -EAGAIN, "the masters cannot serve the dataset")
			    : list(p, &why);
		if (r)
			term_line(stderr, "larder: %s/%s: %s", d->namespace_, d->name, err_words(&why, r));
		failed += r != 0;
	}
	larder__v1__status_reply__free_unpacked(status, NULL);
	p->request.dataset = NULL;
	r = list(p, err);
	return r || !failed ? r
			    : err_set(err, -EIO, "the list lacks the pending changes of %s",
				      human_amount(failed, "dataset").text);
}

/* ---- saving ---- */

static int write_data(int fd, ProtobufCBinaryData data, struct err *err)
{
	int r = fd_write_full(fd, data.data, data.len);

	return r ? err_set(err, r, "cannot write the file: %s", err_text(r)) : 0;
}

/* Whether seeking in @fd leaves zeros behind. */
static bool can_have_holes(int fd)
{
	struct stat st;

	return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && !(fcntl(fd, F_GETFL) & O_APPEND) &&
	       lseek(fd, 0, SEEK_CUR) >= st.st_size;
}

static int write_zeros(int fd, uint64_t count, struct err *err)
{
	static uint8_t zeros[64 << 10];
	int r = 0;

	if (count && can_have_holes(fd) && lseek(fd, (off_t)count, SEEK_CUR) >= 0)
		return 0;
	for (; !r && count; count -= MIN(count, sizeof zeros))
		r = write_data(fd, (ProtobufCBinaryData){MIN(count, sizeof zeros), zeros}, err);
	return r;
}

static int warn_of_orphan(struct pending *p, int fd, uint64_t *ret_layout, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *message = NULL;
	int r = ask(p, &message, err);
	const Larder__V1__PendingReply *reply = (const void *)message;
	char size[16];

	if (r || reply->n_orphans != 1)
		return r;
	const Larder__V1__Orphan *o = reply->orphans[0];

	*ret_layout = reply->layout;
	print_defects(stderr, "warning: ", o);
	bytes_format(o->file_bytes, size);
	if (o->file_bytes > o->bytes + QUIET_ZEROS_MAX && !can_have_holes(fd))
		(void)fprintf(
			stderr,
			"warning: writing %s, including the zeros of a sparse file; --save FILE skips them\n",
			size);
	return 0;
}

static int copy_orphan(struct pending *p, int fd, struct err *err)
{
	uint64_t layout = 0;
	int r = warn_of_orphan(p, fd, &layout, err);

	p->request.action = ACTION(READ);
	p->request.skip_zeros = true;
	while (!r) {
		CLEANUP(message_free) ProtobufCMessage *message = NULL;
		r = ask(p, &message, err);
		const Larder__V1__PendingReply *reply = (const void *)message;
		if (!r && reply->layout != layout)
			return err_set(err, -ESTALE,
				       "the orphan changed while it was being saved; save it again");
		if (r || !reply->data.len || (r = write_zeros(fd, reply->zeros, err)) != 0)
			return r;
		r = write_data(fd, reply->data, err);
		p->request.offset += reply->zeros + reply->data.len;
	}
	return r;
}

static bool is_path(ProtobufCBinaryData listed, ProtobufCBinaryData typed)
{
	const char *path = glob_trim((const char *)typed.data, &typed.len);

	return listed.len && listed.len == typed.len && memcmp(listed.data, path, typed.len) == 0;
}

struct kept_copy {
	uint8_t path[PATH_MAX];
	size_t len;      /* 0: no killed writer has left one */
	bool is_pending; /* the file itself is not uploaded yet */
};

static void note_kept_copy(const Larder__V1__PendingItem *item, ProtobufCBinaryData file,
			   struct kept_copy *copy)
{
	if (is_path(item->source, file) &&
	    memmem(item->path.data, item->path.len, NS_KEPT_PREFIX, strlen(NS_KEPT_PREFIX))) {
		copy->len = MIN(item->path.len, sizeof copy->path);
		memcpy(copy->path, item->path.data, copy->len);
	} else if (is_path(item->path, file) && strcmp(item->state, "undone") != 0) {
		copy->is_pending = true;
	}
}

static int find_kept_copy(struct pending *p, struct kept_copy *ret, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *last = nullptr;

	do {
		CLEANUP(message_free) ProtobufCMessage *previous = TAKE(last);
		int r = ask(p, &last, err);
		p->request.cursor = (ProtobufCBinaryData){};
		if (r)
			return r;
		const Larder__V1__PendingReply *page = (const void *)last;
		for (size_t i = 0; i < page->n_items; i++)
			note_kept_copy(page->items[i], p->request.path, ret);
		p->request.cursor = page->cursor;
	} while (p->request.cursor.len);
	return 0;
}

/* As with --restore and --discard, a file's name stands for its kept copy, unless it has a pending change. */
static int copy_change(struct pending *p, int fd, struct err *err)
{
	struct kept_copy copy = {};

	int r = find_kept_copy(p, &copy, err);
	if (r)
		return r;
	if (copy.len)
		term_line(stderr, "larder: note: saving %s kept copy /%.*s",
			  copy.is_pending ? "the pending file, and not its" : "the", (int)copy.len,
			  copy.path);
	return node_cat(p->node, &p->name,
			copy.len && !copy.is_pending ? (ProtobufCBinaryData){copy.len, copy.path}
						     : p->request.path,
			fd, err);
}

static int save(struct pending *p, const char *file, struct err *err)
{
	bool to_stdout = strcmp(file, "-") == 0;
	CLEANUP(fd_close)
	int fd = to_stdout ? dup(STDOUT_FILENO) : open(file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (fd < 0)
		return err_set(err, -errno, "%s: %s", file, err_text(-errno));
	int r = p->options->orphan ? copy_orphan(p, fd, err) : copy_change(p, fd, err);
	if (!r && !to_stdout && fsync(fd) < 0)
		r = err_set(err, -errno, "%s: %s", file, err_text(-errno));
	if (r && !to_stdout)
		(void)unlink(file);
	return r;
}

/* ---- the command ---- */

static int act(struct pending *p, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	p->request.action = p->options->retry     ? ACTION(RETRY)
			    : p->options->restore ? ACTION(RESTORE)
						  : ACTION(DISCARD);
	p->request.force = p->options->force;
	int r = ask(p, &reply, err);
	if (!r && !p->options->json)
		(void)puts(p->options->retry     ? "it is tried again now; larder flush waits for the result"
			   : p->options->restore ? "restored"
						 : "discarded");
	return r;
}

static int run(struct pending *p, struct err *err)
{
	const struct common_options *o = p->options;
	int r = o->save ? save(p, o->save, err) : 0;

	if (!r && (o->retry || o->restore || o->discard))
		return act(p, err);
	if (r || o->save)
		return r;
	r = o->operand || o->orphan ? list(p, err) : list_everything(p, err);
	print_advice(p);
	if (!r && !p->shown && !o->json)
		(void)puts("no pending changes or conflicts");
	return r;
}

static int check_options(const struct common_options *o, const struct dataset_ref *ref, struct err *err)
{
	if (o->operand && o->orphan)
		return err_set(err, -EINVAL, "give either a dataset or --orphan");
	if (o->retry && (o->discard || o->orphan))
		return err_set(err, -EINVAL, "--retry goes with neither --discard nor --orphan");
	if (o->restore && (o->retry || o->discard || o->orphan))
		return err_set(err, -EINVAL, "--restore goes with none of --retry, --discard and --orphan");
	if (o->force && !o->retry && !o->discard)
		return err_set(err, -EINVAL, "--force goes only with --retry or --discard");
	if ((o->retry || o->restore || o->discard || o->save) && !o->orphan && (!o->operand || !ref->path[0]))
		return err_set(err, -EINVAL, "name one change as DATASET:/PATH; larder pending lists them");
	return 0;
}

int pending_command(const struct command *self, int argc, char **argv)
{
	struct common_options o;
	struct pending p = {&o, NULL, LARDER__V1__DATASET_NAME__INIT, LARDER__V1__PENDING_REQUEST__INIT,
			    0,  0};
	char instance[NAME_LABEL_MAX + 1];
	struct dataset_ref ref = {.path = ""};
	struct err err = {0};
	int status = dataset_options_read(self, argc, argv, 0, &o);

	if (status >= 0)
		return status;
	int r = o.operand ? dataset_ref_parse(o.operand, &ref, &err) : 0;
	if (r || (r = check_options(&o, &ref, &err)) != 0)
		return command_fail(EXIT_USAGE, &err, r);
	p.name.namespace_ = ref.namespace_;
	p.name.name = ref.name;
	p.request.dataset = o.operand ? &p.name : NULL;
	p.request.path =
		(ProtobufCBinaryData){strlen(ref.path), (uint8_t *)(uintptr_t)ref.path}; /* only read */
	p.request.orphan = (char *)(uintptr_t)o.orphan;
	rpc_init();
	r = node_connect(o.instance, instance, &p.node, &err);
	if (!r)
		r = run(&p, &err);
	(void)rpc_client_free(p.node);
	rpc_done();
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}
