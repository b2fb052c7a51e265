/*
 * larder apply - gives a running instance other Datasets. Its `larder up` does the work (up_apply.c), and prints to our output.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/up/up.h"
#include "cli/up/upgrade.h"
#include "common/base/fd.h"
#include "common/base/text_file.h"

enum { FILE_OPTION = 1, PRUNE, DRY_RUN, DISCARD, INSTANCE, HELP };

struct invocation {
	char files[UP_FILES_MAX][PATH_MAX];
	int texts[UP_FILES_MAX]; /* owned descriptors, text_count of them */
	size_t file_count, text_count;
	const char *instance;
	bool prunes, is_dry, discards, help;
};

static int parse(const struct command *self, int argc, char **argv, struct invocation *v, struct err *err)
{
	struct options words = options_over(self->options, self->option_count, argc, argv);
	int r = 0;

	for (int id; !r && (id = options_next(&words, err)) != OPTIONS_END;) {
		if (id == OPTIONS_OPERAND)
			r = err_set(err, -EINVAL, "unexpected argument \"%.80s\"; name a file with -f",
				    words.value);
		else if (id < 0)
			r = id;
		else if (id == FILE_OPTION)
			r = up_files_add(words.value, v->files, &v->file_count, err);
		else if (id == INSTANCE)
			v->instance = words.value;
		v->prunes |= id == PRUNE;
		v->is_dry |= id == DRY_RUN;
		v->discards |= id == DISCARD;
		v->help |= id == HELP;
	}
	return r;
}

/* `larder up` gets a copy, so that it never waits for a pipe. Returns its descriptor, or -errno with a message. */
static int copy_to_memory(const char *path, struct err *err)
{
	CLEANUP(text_wipe) char *text = NULL;
	size_t len;
	int r = fd_read_file(AT_FDCWD, path, UP_FILE_BYTES_MAX, &text, &len);

	if (r)
		return err_set(err, r, "%s: %s", path, file_error(r, UP_FILE_BYTES_MAX).text);
	CLEANUP(fd_close) int fd = memfd_create("manifest", MFD_CLOEXEC);
	r = fd < 0 ? -errno : fd_pwrite_full(fd, text, len, 0);
	return r ? err_set(err, r, "copying %s: %s", path, err_text(r)) : fd_take(&fd);
}

static int ask(int fd, const struct invocation *v, struct upgrade_word *ret, struct err *err)
{
	const struct upgrade_request q = {.version = UPGRADE_VERSION,
					  .flags = UPGRADE_APPLY | (v->discards ? UPGRADE_DISCARD : 0u) |
						   (v->prunes ? 0u : UPGRADE_KEEP) |
						   (v->is_dry ? UPGRADE_DRY_RUN : 0u)};
	int fds[FD_PASS_MAX];
	size_t count;
	int r = fd_send(fd, &q, sizeof q, (const int[]){STDOUT_FILENO, STDERR_FILENO}, 2);

	for (size_t i = 0; !r && i < v->file_count; i++)
		r = fd_send(fd, v->files[i], strlen(v->files[i]) + 1, &v->texts[i], 1);
	if (!r)
		(void)!fd_send(fd, "", 1, NULL, 0);
	/* One that refuses the request closes at once. The reset is reported first, and then its reply can be read. */
	ssize_t n = fd_recv(fd, ret, sizeof *ret, fds, &count);
	if (n == -ECONNRESET)
		n = fd_recv(fd, ret, sizeof *ret, fds, &count);
	ret->text[sizeof ret->text - 1] = 0;
	return n == (ssize_t)sizeof *ret
		       ? 0
		       : err_set(err, -ECONNRESET, "larder up exited before it had finished");
}

static int apply(struct invocation *v, struct err *err)
{
	CLEANUP(fd_close) int root_fd = instance_root_open();
	struct upgrade_word word = {.state = 0};
	char name[NAME_LABEL_MAX + 1];
	int r = instance_choose(root_fd, v->instance, name, err);

	while (r >= 0 && v->text_count < v->file_count &&
	       (r = copy_to_memory(v->files[v->text_count], err)) >= 0)
		v->texts[v->text_count++] = r;
	CLEANUP(fd_close) int fd = r < 0 ? r : upgrade_connect(name, err);
	r = fd < 0 ? fd : ask(fd, v, &word, err);
	if (r || word.state == UPGRADE_DONE)
		return r;
	if (!strstr(word.text, UPGRADE_UNKNOWN))
		return err_set(err, -ECHILD, "%s", word.text);
	/* The reload of a unit, which has just upgraded it, must not fail. */
	(void)err_set(err, -ERR_UNSUPPORTED,
		      "instance %s was started by an earlier release; restart it to change its Datasets",
		      name);
	if (v->file_count || !v->prunes || v->is_dry)
		return err->code;
	term_line(stderr, "larder: warning: %s", err->text);
	return 0;
}

static int run(const struct command *self, int argc, char **argv)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct invocation));
	struct invocation *v = memory;
	struct err err = {0};
	int r = v ? parse(self, argc, argv, v, &err) : -ENOMEM;

	if (r)
		return command_fail(r == -EINVAL ? EXIT_USAGE : EXIT_FAILED, &err, r);
	if (v->help) {
		command_help(self);
		return EXIT_GOOD;
	}
	if (!command_owns_instance(self, v->instance))
		return EXIT_FAILED;
	r = apply(v, &err);
	for (size_t i = 0; i < v->text_count; i++)
		(void)fd_close(v->texts[i]);
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

static const struct option_spec options[] = {
	{FILE_OPTION, 'f', "file", "FILE",
	 "Datasets to add or change; repeatable (default: the files of larder up)"},
	{PRUNE, 0, "prune", NULL, "remove the Datasets that the files lack"},
	{DRY_RUN, 0, "dry-run", NULL, "check the files and print what would change"},
	{DISCARD, 0, "discard-pending", NULL,
	 "remove Datasets even if they have tags, Scratch files or pending writes"},
	{INSTANCE, 0, "instance", "NAME", "instance to use (default: the only running one, or \"default\")"},
	{HELP, 'h', "help", NULL, "show this help"},
};

const struct command apply_command = {
	"apply", "[-f FILE]", "change, add or remove Datasets of a running instance",
	run,     options,     LENGTH(options)};
