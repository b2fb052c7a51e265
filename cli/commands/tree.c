/*
 * larder ls, stat, cat - the tree of a dataset as the node knows it, without a mount.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "cli/commands.h"
#include "common/base/human.h"
#include "cli/output/json.h"
#include "cli/node_client.h"
#include "cli/output/terminal.h"
#include "cli/when.h"
#include "common/base/fd.h"
#include "common/base/quantity.h"
#include "common/message.h"

struct tree {
	struct common_options o;
	struct dataset_ref ref;
	struct path_at where;
	struct rpc_client *client;
	bool is_pattern;
};

/* Listing the versions of a bucket takes as long as it takes. */
static int call_stat(const struct tree *t, ProtobufCMessage **ret, struct err *err)
{
	const Larder__V1__PathRequest *q = &t->where.request;

	return rpc_unary(t->client, q->when ? "/larder.v1.Node/StatAt" : "/larder.v1.Node/Stat", &q->base,
			 &larder__v1__entry__descriptor, q->when ? 0 : NODE_CALL_NS, false, ret, err);
}

static bool is_pattern(const struct tree *t)
{
	CLEANUP(message_free) ProtobufCMessage *entry = NULL;

	return path_is_glob(t->ref.path) && call_stat(t, &entry, NULL) != 0;
}

/* Reads the words and connects. -1: go on; else the exit status. rpc_init() is done after -1. */
static int tree_open(struct tree *t, const struct command *self, int argc, char **argv)
{
	char name[NAME_LABEL_MAX + 1];
	struct err err = {0};
	int status =
		dataset_options_read(self, argc, argv, OPERAND_NEEDED | OPERAND_COMMIT | OPERAND_WHEN, &t->o);

	t->client = NULL;
	if (status >= 0)
		return status;
	int r = dataset_ref_parse_at(t->o.operand, &t->ref, &err);
	t->ref.force = t->o.force;
	if (r || (r = path_at_init(&t->where, &t->ref, &err)) != 0)
		return command_fail(EXIT_USAGE, &err, r);
	rpc_init();
	r = node_connect(t->o.instance, name, &t->client, &err);
	t->is_pattern = !r && is_pattern(t);
	t->where.request.glob = t->is_pattern;
	t->where.request.recursive = t->o.recursive;
	if (!r)
		return -1;
	rpc_done();
	return command_fail(EXIT_FAILED, &err, r);
}

static int tree_close(struct tree *t, int r, struct err *err)
{
	(void)rpc_client_free(t->client);
	rpc_done();
	if (!r && fflush(stdout) != 0)
		r = err_set(err, -errno, "writing: %s", err_text(-errno));
	return r ? command_fail(EXIT_FAILED, err, r) : EXIT_GOOD;
}

/* ---- ls ---- */

static void print_long(const Larder__V1__Entry *e)
{
	static const char kinds[] = {[LARDER__V1__ENTRY__TYPE__FILE] = '-',
				     [LARDER__V1__ENTRY__TYPE__DIR] = 'd',
				     [LARDER__V1__ENTRY__TYPE__SYMLINK] = 'l'};
	char mode[11] = "?rwxrwxrwx", date[32] = "-", size[HUMAN_COUNT_MAX];
	time_t seconds = (time_t)(e->mtime_ns / NS_PER_S);
	struct tm tm;

	if ((unsigned)e->type < sizeof kinds && kinds[e->type])
		mode[0] = kinds[e->type];
	for (unsigned i = 0; i < 9; i++)
		if (!(e->mode & 0400u >> i))
			mode[i + 1] = '-';
	if (e->mtime_ns && localtime_r(&seconds, &tm))
		(void)strftime(date, sizeof date, "%Y-%m-%d %H:%M", &tm);
	(void)printf("%s %15s %16s ", mode, human_count(e->size, size), date);
	if (strcmp(e->cache_state, "staged") == 0)
		(void)fputs(" new ", stdout);
	else if (e->type == LARDER__V1__ENTRY__TYPE__FILE)
		(void)printf("%3u%% ", human_percent(e->cached_bytes, e->size));
	else
		(void)fputs("   - ", stdout);
}

/* Paths are shown below the folder asked for; those a glob found, in full. */
static void print_entry(const struct tree *t, const Larder__V1__PathRequest *q, const Larder__V1__Entry *e)
{
	size_t skip = q->glob || e->path.len <= q->path.len || !q->path.len ? 0 : q->path.len + 1;

	if (t->o.long_form)
		print_long(e);
	term_text(stdout, e->path.data + skip, e->path.len - skip);
	if (e->type == LARDER__V1__ENTRY__TYPE__DIR)
		(void)fputc('/', stdout);
	if (t->o.long_form && e->type == LARDER__V1__ENTRY__TYPE__SYMLINK) {
		(void)fputs(" -> ", stdout);
		term_text(stdout, e->target.data, e->target.len);
	}
	(void)fputc('\n', stdout);
}

static int list(struct tree *t, struct err *err)
{
	const Larder__V1__PathRequest q = t->where.request;
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	ProtobufCMessage *m;
	bool first = true;

	int r = rpc_stream_open(t->client, q.when ? "/larder.v1.Node/ListAt" : "/larder.v1.Node/List",
				&q.base, &larder__v1__entry_batch__descriptor, 0, false, &s, err);
	if (r)
		return r;
	while ((r = rpc_stream_next(s, &m, err)) > 0) {
		const Larder__V1__EntryBatch *batch = (const void *)m;
		for (size_t i = 0; i < batch->n_entries; i++) {
			if (t->o.json) {
				(void)fputs(first ? "[\n" : ",\n", stdout);
				json_message(stdout, &batch->entries[i]->base);
			} else {
				print_entry(t, &q, batch->entries[i]);
			}
			first = false;
		}
		if (*batch->note)
			term_line(stderr, "larder: note: %s", batch->note);
		protobuf_c_message_free_unpacked(m, NULL);
	}
	if (t->o.json && !r)
		(void)fputs(first ? "[\n]\n" : "\n]\n", stdout);
	return !r && first && q.glob && !t->o.json ? err_set(err, -ENOENT, "nothing matches /%s", t->ref.path)
						   : r;
}

int ls_command(const struct command *self, int argc, char **argv)
{
	struct tree t;
	struct err err = {0};
	int status = tree_open(&t, self, argc, argv);

	return status >= 0 ? status : tree_close(&t, list(&t, &err), &err);
}

/* ---- stat ---- */

static void print_stat(const Larder__V1__Entry *e)
{
	static const char *const kinds[] = {"unknown", "file", "directory", "symbolic link"};
	char size[16], cached[16], count[HUMAN_COUNT_MAX], date[40] = "unknown";
	time_t seconds = (time_t)(e->mtime_ns / NS_PER_S);
	struct tm tm;

	bytes_format(e->size, size);
	bytes_format(e->cached_bytes, cached);
	if (e->mtime_ns && gmtime_r(&seconds, &tm))
		(void)strftime(date, sizeof date, "%Y-%m-%dT%H:%M:%SZ", &tm);
	(void)fputs("path:      /", stdout);
	term_text(stdout, e->path.data, e->path.len);
	(void)printf(
		"\ntype:      %s\nsize:      %s (%s bytes)\nmode:      %04o\nmodified:  %s\ninode:     %llu\n",
		(unsigned)e->type < LENGTH(kinds) ? kinds[e->type] : kinds[0], size,
		human_count(e->size, count), e->mode & 07777, date, (unsigned long long)e->inode);
	if (e->version)
		(void)printf("version:   %llu\n", (unsigned long long)e->version);
	if (e->type != LARDER__V1__ENTRY__TYPE__FILE)
		return;
	(void)printf("source:    %u\nkey:       ", e->source);
	term_text(stdout, e->key.data, e->key.len);
	(void)fputs("\nvalidator: ", stdout);
	term_text(stdout, e->validator.data, e->validator.len);
	(void)printf(" (%s)\ncached:    %s, %s%s%s\n", e->validator_kind, e->cache_state, cached,
		     e->tier[0] ? " in " : "", e->tier);
}

static int stat_path(struct tree *t, struct err *err)
{
	ProtobufCMessage *m;
	int r = call_stat(t, &m, err);

	if (r)
		return r;
	if (t->o.json) {
		json_message(stdout, m);
		(void)fputc('\n', stdout);
	} else {
		print_stat((const void *)m);
	}
	protobuf_c_message_free_unpacked(m, NULL);
	return 0;
}

/* Whether the operand names one path; otherwise the exit status after saying so. -1: it does. */
static int need_one_path(struct tree *t, const struct command *self)
{
	struct err err = {0};

	if (!t->is_pattern)
		return -1;
	int r = err_set(&err, -EINVAL, "%s takes one path, not a glob; larder ls lists what matches",
			self->name);
	(void)tree_close(t, r, &err);
	return EXIT_USAGE;
}

int stat_command(const struct command *self, int argc, char **argv)
{
	struct tree t;
	struct err err = {0};
	int status = tree_open(&t, self, argc, argv);

	if (status < 0)
		status = need_one_path(&t, self);
	return status >= 0 ? status : tree_close(&t, stat_path(&t, &err), &err);
}

/* ---- cat ---- */

static int cat(struct tree *t, struct err *err)
{
	return node_cat_at(t->client, &t->where.request, STDOUT_FILENO, err);
}

int cat_command(const struct command *self, int argc, char **argv)
{
	struct tree t;
	struct err err = {0};
	int status = tree_open(&t, self, argc, argv);

	if (status < 0)
		status = need_one_path(&t, self);
	return status >= 0 ? status : tree_close(&t, cat(&t, &err), &err);
}
