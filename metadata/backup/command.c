#include "metadata/backup/command.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/human.h"
#include "common/base/log.h"
#include "common/base/options.h"
#include "common/base/quantity.h"
#include "metadata/backup/backup.h"
#include "metadata/chunk/folder.h"
#include "metadata/node/group0.h"
#include "metadata/node/member.h"
#include "metadata/shard/directory.h"
#include "metadata/shard/snapshot.h"
#include "metadata/state/query.h"

static const char usage[] =
	"usage: larder-master backup FILE --state DIR      back up a stopped master into a new FILE\n"
	"       larder-master verify FILE                  verify a backup and summarize its contents\n"
	"       larder-master summarize FILE               the same, but inconsistent metadata is only a warning\n"
	"       larder-master restore FILE N --state DIR   restore into the empty DIR as master N of a new group\n"
	"  --output text|json output format (default: text)\n";

struct words {
	const char *file, *state;
	uint64_t number;
	bool json;
};

static int open_path(const char *path, int flags, struct err *err)
{
	int fd = open(path, flags | O_CLOEXEC, 0600);

	return fd < 0 ? err_set(err, -errno, "%s: %s", path, err_text(-errno)) : fd;
}

/* @ret_state NULL: it is of no interest. */
static int read_file(const struct words *w, int chunks_fd, struct backup_summary *ret,
		     struct state **ret_state, struct backup_groups *ret_groups, struct err *err)
{
	CLEANUP(fd_close) int fd = open_path(w->file, O_RDONLY, err);
	CLEANUP(state_free) struct state *s = NULL;

	if (fd < 0)
		return fd;
	int r = backup_read(fd, chunks_fd, ret, &s, ret_groups, err);
	if (!r && ret_state)
		*ret_state = TAKE(s);
	return r ? err_wrap(err, r, "%s", w->file) : 0;
}

/* ---- what there is to do ---- */

static int verify(const struct words *w, struct backup_summary *ret, struct err *err)
{
	return read_file(w, -1, ret, NULL, NULL, err);
}

static int to_file(void *fd, const void *bytes, size_t len)
{
	return fd_write_full(*(const int *)fd, bytes, len);
}

static int salvage_group(int dir_fd, uint32_t number, void **ret_view, struct err *err)
{
	CLEANUP(fd_close) int fd = shard_directory_open(dir_fd, number, err);
	uint64_t cluster;
	void *found = NULL;
	int r = fd < 0 ? fd : node_salvage(fd, &shard_machine, &cluster, &found, err);
	const struct shard_state *state = found;

	if (state)
		r = state->index ? shard_view(found, ret_view)
				 : err_set(err, -ENODATA,
					   "this master has not received it yet; back up another one");
	(void)shard_machine.free(found);
	return r ? err_wrap(err, r, "data group %u", number) : 0;
}

static int write_file(const struct words *w, struct state *s, uint64_t cluster, int dir_fd, int chunks_fd,
		      struct err *err)
{
	CLEANUP(fd_close) int fd = open_path(w->file, O_WRONLY | O_CREAT | O_EXCL, err);
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct backup_groups groups = {0};

	if (fd < 0)
		return fd;
	int r = state_view_new(s, &v);
	for (uint32_t i = 0; !r && i < query_group_count(v); i++)
		r = salvage_group(dir_fd, i + 1, &groups.views[i], err);
	if (!r)
		r = backup_write(TAKE(v), &groups, cluster, chunks_fd, to_file, &fd, err);
	backup_groups_done(&groups);
	if (!r && fsync(fd) < 0)
		r = err_set(err, -errno, "%s: %s", w->file, err_text(-errno));
	if (r)
		(void)unlink(w->file);
	return r;
}

static int backup(const struct words *w, struct backup_summary *ret, struct err *err)
{
	CLEANUP(fd_close) int dir = open_path(w->state, O_RDONLY | O_DIRECTORY, err);
	uint64_t cluster = 0;
	void *found = NULL;

	if (dir < 0)
		return dir;
	int r = node_salvage(dir, &group0_machine, &cluster, &found, err);
	if (r)
		return err_wrap(err, r, "%s", w->state);
	CLEANUP(fd_close) int chunks = chunk_folder_open(dir, err);
	r = chunks < 0 ? chunks : write_file(w, found, cluster, dir, chunks, err);
	(void)state_free(found);
	return r ? r : verify(w, ret, err);
}

/* A namespace that was unused at the backup may have been written since. Without the time of the restore, nodes would take that
 * data for garbage. */
static int open_registered_namespaces(struct state *registry, const struct backup_groups *groups)
{
	CLEANUP(state_view_free) struct state_view *v = nullptr;
	struct record record = {.kind = RECORD_WRITABLE};
	int r = state_view_new(registry, &v);

	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &record); first = false) {
		const uint64_t id = record.writable.namespace_id;
		struct shard_state *state = groups->states[namespace_group(id) - 1];

		r = state ? shard_open_namespace(state, id) : -ERR_CORRUPT;
	}
	return r;
}

/* The file `member` is written last: until then the folder is nobody's, and this may be done again. */
static int restore(const struct words *w, struct backup_summary *ret, struct err *err)
{
	const struct raft_members alone = {.count = 1, .m = {{.id = w->number, .learner = false}}};
	CLEANUP(state_free) struct state *s = NULL;
	struct member is;
	const struct member self = {w->number, member_draw()};
	struct backup_groups groups = {0};

	(void)mkdir(w->state, 0700); /* if it is not there afterwards, that is told */
	CLEANUP(fd_close) int dir = open_path(w->state, O_RDONLY | O_DIRECTORY, err);
	if (dir < 0)
		return dir;
	if (member_read(dir, &is, NULL) != -ENOENT)
		return err_set(err, -EEXIST,
			       "%s already contains a master's state; restore into an empty directory",
			       w->state);
	/* A restore empties snapshots/, and an interrupted one has made chunks/ first. */
	if (faccessat(dir, "snapshots", F_OK, 0) == 0 && faccessat(dir, "chunks", F_OK, 0) != 0)
		return err_set(err, -EEXIST,
			       "%s already contains snapshots/; restore into an empty directory", w->state);
	CLEANUP(fd_close) int chunks = chunk_folder_open(dir, err);
	db_remove_others(dir, ""); /* of an interrupted restore */
	groups.stores_fd = &dir;
	int r = chunks < 0 ? chunks : read_file(w, chunks, ret, &s, &groups, err);
	if (!r)
		r = open_registered_namespaces(s, &groups);
	for (uint32_t i = 0; !r && i < DATA_GROUPS_MAX && groups.states[i]; i++) {
		struct shard_state *state = groups.states[i];
		r = shard_restore(state, clock_wall_ns());
		if (!r)
			r = shard_directory_create(dir, i + 1, &self,
						   &(struct node_birth){&alone, state, state->index}, err);
	}
	backup_groups_done(&groups);
	if (r)
		return r;
	const struct node_birth birth = {.members = &alone, .state = s, .index = ret->state.index};
	return node_format_from(dir, &group0_machine, self.id, self.cluster, &birth, err);
}

static const struct action {
	const char *name;
	int (*run)(const struct words *w, struct backup_summary *ret, struct err *err);
	int operands;
	bool has_state;
	bool fails_on_defect; /* inconsistent metadata is still worth a backup */
} actions[] = {{"backup", backup, 1, true, false},
	       {"verify", verify, 1, false, true},
	       {"summarize", verify, 1, false, false},
	       {"restore", restore, 2, true, false}};

/* ---- words ---- */

static void print(const struct words *w, const struct backup_summary *s)
{
	time_t then = (time_t)(s->state.time_ns / NS_PER_S);
	char when[32], bytes[16];
	struct tm tm = {0};

	if (w->json) {
		(void)printf("{\"cluster\": %" PRIu64 ", \"entry\": %" PRIu64 ", \"time_ns\": %" PRId64
			     ", \"hash\": %" PRIu64 ", \"records\": %" PRIu64 ", \"versions\": %" PRIu64
			     ", \"chunks\": %" PRIu64 ", \"chunk_bytes\": %" PRIu64
			     ", \"incomplete\": %" PRIu64 "}\n",
			     s->cluster, s->state.index, s->state.time_ns, s->state.hash, s->state.records,
			     s->versions, s->chunks, s->chunk_bytes, s->incomplete);
		return;
	}
	(void)gmtime_r(&then, &tm);
	(void)strftime(when, sizeof when, "%Y-%m-%d %H:%M:%S UTC", &tm);
	bytes_format(s->chunk_bytes, bytes);
	(void)printf("entry %" PRIu64 " (specs and versions last changed at %s), state %016" PRIx64
		     ": %s, %s, %s of %s\n",
		     s->state.index, when, s->state.hash, human_amount(s->state.records, "record").text,
		     human_amount(s->versions, "version").text, human_amount(s->chunks, "chunk").text, bytes);
	if (s->incomplete)
		(void)printf("%" PRIu64 " of the versions lack chunks and cannot be read, the first of %s: "
			     "delete such datasets and declare them again\n",
			     s->incomplete, s->first);
	if (w->number)
		(void)printf(
			"next: start master %" PRIu64
			" with --state %s, others with empty directories and --join; then larder master add\n",
			w->number, w->state);
}

static const struct action *find(const char *word)
{
	for (size_t i = 0; i < LENGTH(actions); i++)
		if (strcmp(word, actions[i].name) == 0)
			return &actions[i];
	return NULL;
}

bool backup_is_command(const char *word)
{
	return find(word) != NULL;
}

/* 0; 1: help is wanted; 2: they are wrong. */
static int parse(const struct action *a, int argc, char **argv, struct words *w)
{
	static const struct option_spec options[] = {
		{'s', 0, "state", "DIR", NULL},
		{'o', 'o', "output", "text|json", NULL},
		{'h', 0, "help", NULL, NULL},
	};
	struct options args = options_over(options, LENGTH(options), argc, argv);
	char *end = NULL;

	for (int c; (c = options_scan(&args, "larder-master")) != OPTIONS_END;) {
		if (c == 's')
			w->state = args.value;
		else if (c == 'o' && (strcmp(args.value, "json") == 0 || strcmp(args.value, "text") == 0))
			w->json = args.value[0] == 'j';
		else
			return c == 'h' ? 1 : 2;
	}
	if (args.operand_count != a->operands || a->has_state != (w->state != NULL))
		return 2;
	w->file = args.operands[0];
	if (a->operands == 2)
		w->number = strtoull(args.operands[1], &end, 10);
	return end && (*end || !w->number || w->number > MEMBER_NUMBER_MAX) ? 2 : 0;
}

int backup_command(int argc, char **argv)
{
	const struct action *a = find(argv[0]);
	struct backup_summary s = {0};
	struct words w = {0};
	struct err err = {0};

	CHECK(a);
	int r = parse(a, argc, argv, &w);
	if (r) {
		(void)fputs(usage, r == 1 ? stdout : stderr);
		return r == 1 ? 0 : 2;
	}
	log_setup("larder-master", LOG_WARN, false);
	r = a->run(&w, &s, &err);
	if (r) {
		(void)fprintf(stderr, "larder-master: %s\n", err_words(&err, r));
		return 1;
	}
	print(&w, &s);
	if (a->fails_on_defect && !s.defect.text && !w.json)
		(void)puts("checked the metadata of all writable Datasets: it is consistent");
	if (s.defect.text)
		(void)fprintf(stderr,
			      "larder-master: the metadata of a writable Dataset (namespace id %" PRIu64
			      ") is inconsistent: %s; "
			      "keep this backup and report the bug\n",
			      s.defect.namespace_id, s.defect.text);
	return s.incomplete || (s.defect.text && a->fails_on_defect) ? 3 : 0;
}
