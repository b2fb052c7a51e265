/*
 * larder versions, diff - the versions of a dataset that the node keeps, and what changed between two of them.
 */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cli/commands.h"
#include "common/base/clock.h"
#include "common/base/human.h"
#include "cli/output/json.h"
#include "cli/moment.h"
#include "cli/node_client.h"
#include "cli/output/terminal.h"
#include "cli/when.h"
#include "common/base/quantity.h"
#include "common/dataset/tag.h"
#include "common/message.h"

/* Connects, runs @ask, and ends both. The exit status. */
static int with_node(const struct common_options *o,
		     int (*ask)(void *ctx, struct rpc_client *c, struct err *err), void *ctx)
{
	char name[NAME_LABEL_MAX + 1];
	struct rpc_client *c = NULL;
	struct err err = {0};

	rpc_init();
	int r = node_connect(o->instance, name, &c, &err);
	if (!r)
		r = ask(ctx, c, &err);
	(void)rpc_client_free(c);
	rpc_done();
	if (!r && fflush(stdout) != 0)
		r = err_set(&err, -errno, "writing: %s", err_text(-errno));
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

struct question {
	struct common_options o;
	struct dataset_ref ref;
	Larder__V1__DatasetName name; /* borrows from ref */
	bool names_file;              /* the operand was DATASET:/PATH, and not a path in a mount */
	bool is_in_mount;
};

/* Reads the words. -1: go on; else the exit status. */
static int read_words(struct question *q, const struct command *self, int argc, char **argv)
{
	struct err err = {0};
	int status = common_options_read(self, argc, argv, 0, 1, &q->o);
	const char *given = q->o.operand;

	if (status >= 0 ||
	    (status = operand_resolve(&q->o.instance, &q->o.operand, OPERAND_NEEDED | OPERAND_PAST)) >= 0)
		return status;
	int r = dataset_ref_parse(q->o.operand, &q->ref, &err);
	q->ref.force = q->o.force;
	q->names_file = !r && q->o.operand == given && q->ref.has_path;
	q->is_in_mount = given && q->o.operand != given && (*given == '/' || *given == '.');
	larder__v1__dataset_name__init(&q->name);
	q->name.namespace_ = q->ref.namespace_;
	q->name.name = q->ref.name;
	return r ? command_fail(EXIT_USAGE, &err, r) : -1;
}

/* ---- versions of a file or a directory ---- */

static void print_bursts(const Larder__V1__FileVersionsReply *reply)
{
	char time[MOMENT_TEXT_BYTES], before[MOMENT_TEXT_BYTES], deleted[HUMAN_COUNT_MAX],
		replaced[HUMAN_COUNT_MAX];

	if (!reply->n_bursts)
		(void)puts("the bucket has no time at which a file below it was deleted or replaced");
	else
		(void)printf("%-19s  %9s  %9s  %-29s  IN\n", "WHEN", "DELETED", "REPLACED", "BEFORE THAT");
	for (size_t i = 0; i < reply->n_bursts; i++) {
		const Larder__V1__ChangeBurst *b = reply->bursts[i];

		(void)printf("%-19s  %9s  %9s  --at %-24s  /", moment_format(b->first_ns, false, time),
			     human_count(b->deleted, deleted), human_count(b->replaced, replaced),
			     moment_format_utc(b->before_ns, before));
		term_text(stdout, b->path.data, b->path.len);
		(void)putchar('\n');
	}
}

static void print_file_versions(const Larder__V1__FileVersionsReply *reply)
{
	char time[MOMENT_TEXT_BYTES], size[16];

	if (reply->n_versions)
		(void)printf("%-24s  %10s  VERSION ID\n", "SINCE", "SIZE");
	for (size_t i = 0; i < reply->n_versions; i++) {
		const Larder__V1__FileVersion *v = reply->versions[i];

		bytes_format(v->size, size);
		term_line(stdout, "%-24s  %10s  %s%s%s", moment_format(v->time_ns, true, time),
			  v->deleted ? "deleted" : size, v->id, v->latest ? "  latest" : "",
			  v->archived ? "  archived" : "");
	}
	if (reply->directory)
		print_bursts(reply);
	if (reply->more)
		(void)puts("and older ones");
	if (reply->undated_deletions)
		(void)printf("%llu deleted at a time that the store has not recorded\n",
			     (unsigned long long)reply->undated_deletions);
	(void)fflush(stdout);
	if (*reply->note)
		term_line(stderr, "larder: note: %s", reply->note);
}

/* The list also has conflict copies and notices, which no flush removes. */
static bool is_change(const Larder__V1__PendingItem *item)
{
	static const char *const others[] = {"conflict", "fragment", "replaced", "hidden",
					     "undone",   "vanished", "unstored"};

	for (size_t i = 0; i < LENGTH(others); i++)
		if (strcmp(item->state, others[i]) == 0)
			return false;
	return strcmp(item->action, "check") != 0;
}

/* The accident may be among the changes that the bucket has yet to see, and the newest line then shows another one. */
static void warn_of_pending(struct rpc_client *c, const Larder__V1__PathRequest *where)
{
	Larder__V1__PendingRequest q = LARDER__V1__PENDING_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *last = NULL;
	bool is_pending = false;

	q.dataset = where->dataset;
	q.path = where->path;
	do {
		CLEANUP(message_free) ProtobufCMessage *previous = TAKE(last);

		if (rpc_unary(c, "/larder.v1.Node/Pending", &q.base, &larder__v1__pending_reply__descriptor,
			      NODE_CALL_NS, false, &last, NULL) != 0)
			return;
		const Larder__V1__PendingReply *page = (const void *)last;
		for (size_t i = 0; i < page->n_items; i++)
			is_pending |= is_change(page->items[i]);
		q.cursor = page->cursor;
	} while (!is_pending && q.cursor.len);
	if (is_pending)
		term_line(
			stderr,
			"larder: warning: the latest changes there are not in the bucket yet, so the list lacks them; "
			"run larder flush, and then this command again");
}

static int ask_file_versions(struct question *q, struct rpc_client *c, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct path_at where;
	int r = path_at_init(&where, &q->ref, err);

	if (r)
		return r;
	warn_of_pending(c, &where.request);
	r = rpc_unary(c, "/larder.v1.Node/FileVersions", &where.request.base,
		      &larder__v1__file_versions_reply__descriptor, 0, false, &reply, err);
	if (r)
		return r;
	if (q->o.json) {
		json_message(stdout, reply);
		(void)fputc('\n', stdout);
	} else {
		print_file_versions((const void *)reply);
	}
	return 0;
}

/* ---- versions ---- */

static void print_version(const Larder__V1__Version *v)
{
	char bytes[16], date[MOMENT_TEXT_BYTES], mounts[sizeof(struct human_amount) + 2] = "";

	bytes_format(v->bytes, bytes);
	(void)moment_format(v->committed_ns, false, date);
	if (v->mounts)
		(void)snprintf(mounts, sizeof mounts, ", %s", human_amount(v->mounts, "mount").text);
	(void)printf("%8llu  %s  %18s  %10s%s%s%s", (unsigned long long)v->version, date,
		     human_amount(v->files, "file").text, bytes, v->latest ? "  latest" : "",
		     v->pinned ? "  pinned" : "", mounts);
	for (size_t i = 0; i < v->n_tags; i++) {
		(void)fputs(i ? ", " : "  tags: ", stdout);
		term_text(stdout, v->tags[i], strlen(v->tags[i]));
	}
	(void)fputc('\n', stdout);
	if (v->message[0]) {
		(void)fputs("          ", stdout);
		term_text(stdout, v->message, strlen(v->message));
		(void)fputc('\n', stdout);
	}
}

static int ask_versions(void *ctx, struct rpc_client *c, struct err *err)
{
	struct question *q = ctx;
	const char *why = node_why_unversioned(c, &q->ref);
	ProtobufCMessage *m;

	/* A path in a mount selects its Dataset if that has versions of its own. */
	if (q->names_file || (why && (q->ref.has_path || q->is_in_mount)))
		return ask_file_versions(q, c, err);
	if (why && !q->o.json) {
		term_line(stdout, "%s/%s %s, so it has no versions; for those of its bucket, write %s/%s:/",
			  q->ref.namespace_, q->ref.name, why, q->ref.namespace_, q->ref.name);
		return 0;
	}
	int r = rpc_unary(c, "/larder.v1.Node/Versions", &q->name.base,
			  &larder__v1__versions_reply__descriptor, NODE_CALL_NS, false, &m, err);

	if (r)
		return r;
	const Larder__V1__VersionsReply *reply = (const void *)m;
	if (q->o.json) {
		json_message(stdout, m);
		(void)fputc('\n', stdout);
	} else if (!reply->n_versions) {
		(void)puts("no version yet");
	}
	for (size_t i = 0; !q->o.json && i < reply->n_versions; i++)
		print_version(reply->versions[i]);
	protobuf_c_message_free_unpacked(m, NULL);
	return 0;
}

static int versions(const struct command *self, int argc, char **argv)
{
	struct question q;
	int status = read_words(&q, self, argc, argv);

	return status >= 0 ? status : with_node(&q.o, ask_versions, &q);
}

const struct command versions_command = {
	"versions",
	"DATASET[:/PATH]",
	"list the retained versions of a dataset, or what a bucket has of a file or directory",
	versions,
	NULL,
	0};

/* ---- diff ---- */

/* "+ path", "- path", "~ path (1.0 KiB -> 2.0 KiB)", a folder with a slash at its end. */
static void print_change(const Larder__V1__Change *c)
{
	static const char marks[] = {[LARDER__V1__CHANGE__KIND__ADDED] = '+',
				     [LARDER__V1__CHANGE__KIND__REMOVED] = '-',
				     [LARDER__V1__CHANGE__KIND__CHANGED] = '~'};
	const Larder__V1__Entry *e = c->to ? c->to : c->from;
	char from[16], to[16];

	if (!e)
		return;
	(void)printf("%c ", (unsigned)c->kind < sizeof marks && marks[c->kind] ? marks[c->kind] : '?');
	term_text(stdout, e->path.data, e->path.len);
	if (e->type == LARDER__V1__ENTRY__TYPE__DIR)
		(void)fputc('/', stdout);
	if (c->from && c->to && c->from->size != c->to->size) {
		bytes_format(c->from->size, from);
		bytes_format(c->to->size, to);
		(void)printf(" (%s -> %s)", from, to);
	}
	(void)fputc('\n', stdout);
}

struct comparison {
	struct common_options o;
	struct dataset_ref refs[2];
	struct path_at sides[2];
	bool names_versions; /* the operands were DATASET FROM TO */
	bool has_printed;
};

static int print_changes(struct comparison *q, struct rpc_client *c, const char *method,
			 const ProtobufCMessage *request, struct err *err)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	ProtobufCMessage *m;
	int r = rpc_stream_open(c, method, request, &larder__v1__change_batch__descriptor, 0, false, &s, err);

	if (r)
		return r;
	while ((r = rpc_stream_next(s, &m, err)) > 0) {
		const Larder__V1__ChangeBatch *batch = (const void *)m;
		for (size_t i = 0; i < batch->n_changes; i++, q->has_printed = true) {
			if (!q->o.json) {
				print_change(batch->changes[i]);
				continue;
			}
			(void)fputs(q->has_printed ? ",\n" : "[\n", stdout);
			json_message(stdout, &batch->changes[i]->base);
		}
		if (*batch->note)
			term_line(stderr, "larder: note: %s", batch->note);
		protobuf_c_message_free_unpacked(m, NULL);
	}
	if (q->o.json && !r)
		(void)fputs(q->has_printed ? "\n]\n" : "[]\n", stdout);
	return r;
}

static bool may_be_version(const Larder__V1__When *w)
{
	return w->version || tag_name_check(w->name, NULL) == 0;
}

/* Versions and tags need fewer rights than times and snapshots, and have a call of their own. */
static int ask_diff(void *ctx, struct rpc_client *c, struct err *err)
{
	struct comparison *q = ctx;
	Larder__V1__DiffAtRequest states = LARDER__V1__DIFF_AT_REQUEST__INIT;
	Larder__V1__DiffRequest versions = LARDER__V1__DIFF_REQUEST__INIT;
	const Larder__V1__When *from = &q->sides[0].when, *to = &q->sides[1].when;

	states.from = &q->sides[0].request;
	states.to = &q->sides[1].request;
	if (!q->names_versions || !may_be_version(from) || !may_be_version(to))
		return print_changes(q, c, "/larder.v1.Node/DiffAt", &states.base, err);
	versions.dataset = &q->sides[0].name;
	versions.from = from->version;
	versions.to = to->version;
	versions.from_tag = from->name;
	versions.to_tag = to->name;
	int r = print_changes(q, c, "/larder.v1.Node/Diff", &versions.base, err);
	if (r != -ENOENT || q->has_printed || (from->version && to->version))
		return r;
	return print_changes(q, c, "/larder.v1.Node/DiffAt", &states.base, NULL) == 0 ? 0 : r;
}

static int find_dataset(void *ref, struct rpc_client *c, UNUSED struct err *err)
{
	Larder__V1__StatusReply *reply = NULL;
	struct dataset_ref *wanted = ref;

	wanted->has_path =
		node_status(c, wanted, (struct node_status_more){0}, NODE_CALL_NS, &reply, NULL) == 0 &&
		reply->n_datasets == 1;
	larder__v1__status_reply__free_unpacked(reply, NULL);
	return 0;
}

/* Two words without an "@" are FROM and TO of the only Dataset, unless the first names a Dataset. */
static bool starts_with_dataset(const struct common_options *o)
{
	struct dataset_ref ref;

	if (o->operand_count == 3 || strpbrk(o->operand, "/") || *o->operand == '.')
		return true;
	return !isdigit((unsigned char)*o->operand) && dataset_ref_parse_name(o->operand, &ref, NULL) == 0 &&
	       with_node(o, find_dataset, &ref) == EXIT_GOOD && ref.has_path;
}

/* [DATASET] FROM [TO]. Returns -1 to go on, or else the exit status. */
static int read_versions(struct comparison *q, struct err *err)
{
	bool has_dataset = starts_with_dataset(&q->o);
	const char *dataset = has_dataset ? q->o.operand : NULL;
	const char *const words[] = {q->o.operand, q->o.more[0], q->o.more[1]};
	int status = operand_resolve(&q->o.instance, &dataset, OPERAND_NEEDED | OPERAND_WHOLE);

	for (int i = 0; status < 0 && i < 2; i++) {
		const char *word = words[has_dataset + i] ? words[has_dataset + i] : "latest";
		int r = dataset_ref_parse_name(dataset, &q->refs[i], err);

		if (!r && (!*word || strlen(word) > WHEN_TEXT_MAX))
			r = err_set(err, -EINVAL,
				    "\"%.80s\" is not a version number, a tag, a snapshot or a time", word);
		if (r)
			return command_fail(EXIT_USAGE, err, r);
		(void)snprintf(q->refs[i].when, sizeof q->refs[i].when, "%s", word);
	}
	q->names_versions = true;
	return status;
}

/* Whether @word is a path or a URL. */
static bool is_place(const char *word)
{
	return *word == '/' || *word == '.' || strstr(word, "://");
}

/* DATASET@WHEN[:/PATH] [DATASET[@WHEN][:/PATH]]. A side without a path has that of the other. */
static int read_states(struct comparison *q, struct err *err)
{
	static char texts[2][2 * PATH_MAX], instance[NAME_LABEL_MAX + 1];
	const char *words[] = {q->o.operand, q->o.more[0]};
	int r = 0;

	for (int i = 0; !r && i < 2 && words[i]; i++) {
		const char *found = q->o.instance;
		int status = is_place(words[i]) ? operand_resolve(&found, &words[i], OPERAND_WHEN) : -1;

		if (status >= 0)
			return status;
		if (found && !q->o.instance && snprintf(instance, sizeof instance, "%s", found) > 0)
			q->o.instance = instance;
		(void)snprintf(texts[i], sizeof texts[i], "%s",
			       words[i]); /* operand_resolve() reuses its memory */
		r = dataset_ref_parse_at(texts[i], &q->refs[i], err);
	}
	if (!words[1]) {
		q->refs[1] = q->refs[0];
		*q->refs[1].when = '\0';
	}
	for (int i = 0; !r && i < 2; i++)
		if (!q->refs[i].has_path)
			q->refs[i].path = q->refs[!i].path;
	return r ? command_fail(EXIT_USAGE, err, r) : -1;
}

static bool names_state(const char *word)
{
	struct dataset_ref ref;

	if (word && is_place(word) && strchr(word, '@') && !strchr(strrchr(word, '@'), '/'))
		return true;
	return word && dataset_ref_parse_at(word, &ref, NULL) == 0 && (*ref.when || strstr(word, ":/"));
}

static int diff(const struct command *self, int argc, char **argv)
{
	struct comparison q = {0};
	struct err err = {0};
	int r = 0, status = common_options_read(self, argc, argv, 1, 3, &q.o);

	if (status >= 0)
		return status;
	bool has_states = q.o.operand_count < 3 && (names_state(q.o.operand) || names_state(q.o.more[0]));
	if (!has_states && q.o.operand_count == 1)
		return command_fail(EXIT_USAGE, &err,
				    err_set(&err, -EINVAL, "diff needs an earlier state, like DATASET@WHEN"));
	if ((status = (has_states ? read_states : read_versions)(&q, &err)) >= 0)
		return status;
	q.refs[0].force = q.refs[1].force = q.o.force;
	for (int i = 0; !r && i < 2; i++)
		r = path_at_init(&q.sides[i], &q.refs[i], &err);
	return r ? command_fail(EXIT_USAGE, &err, r) : with_node(&q.o, ask_diff, &q);
}

const struct command diff_command = {"diff",
				     "DATASET@WHEN [DATASET]",
				     "show the changes between versions, tags, snapshots or times",
				     diff,
				     NULL,
				     0};
