#include "cli/commands/master_backup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/up/child.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/master/backup_file.h"

#define ROUNDS 3u

/* Its exit status, and in *ret what it printed, the caller's. What went wrong it has said itself. */
static int run_master(const char *action, const char *file, const struct common_options *o, char **ret,
		      struct err *err)
{
	char folder[PATH_MAX];
	int status = 0, r = libexec_folder(folder, err);

	if (r)
		return r;
	CLEANUP(free_str) char *program = mem_printf("%s/larder-master", folder);
	const char *args[10] = {program, action, "--output", o->json ? "json" : "text"}, **at = args + 4;
	if (o->state) {
		*at++ = "--state";
		*at++ = o->state;
	}
	*at++ = "--";
	*at++ = file;
	*at = o->more[0];
	r = program ? child_output((char *const *)(uintptr_t)args, 0, ret, &status) : -ENOMEM;
	if (!r && (!WIFEXITED(status) || WEXITSTATUS(status) > EXIT_PARTLY))
		r = -ENOEXEC;
	return r ? err_set(err, r, "cannot run %s/larder-master", folder) : WEXITSTATUS(status);
}

int master_backup_locally(const char *action, const struct common_options *o, struct err *err)
{
	CLEANUP(free_str) char *said = NULL;
	int r = run_master(action, o->operand, o, &said, err);

	if (said)
		(void)fputs(said, stdout);
	return r;
}

static int fetch(const char *address, struct tls *tls, const char *path, struct err *err)
{
	CLEANUP(fd_close) int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	uint64_t bytes;

	if (fd < 0)
		return err_set(err, -errno, "%s: %s", path, err_text(errno));
	int r = backup_file_fetch(address, tls, fd, &bytes, err);
	return !r && fsync(fd) < 0 ? err_set(err, -errno, "%s: %s", path, err_text(errno)) : r;
}

/* Another master can be tried only while nothing has been written. */
static int fetch_to_stdout(const Larder__V1__GroupReply *g, struct tls *tls, struct err *err)
{
	uint64_t bytes = 0;
	int r = -ERR_UNREACHABLE;

	for (size_t i = 0; r && !bytes && i < g->n_members; i++)
		r = backup_file_fetch(g->members[i]->address, tls, STDOUT_FILENO, &bytes, err);
	return r && bytes ? err_wrap(err, -EIO, "the backup is incomplete") : r;
}

/* An older backup of that name stays until the new one is whole. */
int master_backup_fetch(const Larder__V1__GroupReply *g, struct tls *tls, const struct common_options *o,
			struct err *err)
{
	if (strcmp(o->operand, "-") == 0)
		return fetch_to_stdout(g, tls, err);
	CLEANUP(free_str) char *part = mem_printf("%s.%d.part", o->operand, (int)getpid());
	CLEANUP(free_str) char *kept = NULL; /* what was said of the one that has a name */
	/* The older one may be the last that has what this one lacks. */
	bool has_older = access(o->operand, F_OK) == 0;
	CLEANUP(free_str) char *lesser = mem_printf("%s%s", o->operand, has_older ? ".incomplete" : "");
	int r = err_set(err, -ENOMEM, "out of memory");

	/* Each may lack a chunk of another version for a moment. */
	for (size_t i = 0; part && lesser && r && i < (kept ? ROUNDS : 1) * g->n_members; i++) {
		CLEANUP(free_str) char *said = NULL;
		r = fetch(g->members[i % g->n_members]->address, tls, part, err);
		if (!r)
			r = run_master("summarize", part, o, &said, err);
		int named = r == EXIT_GOOD || r == EXIT_PARTLY
				    ? backup_file_replace(part, r ? lesser : o->operand, err)
				    : 1;
		(void)unlink(part);
		if (named < 0)
			return named;
		if (named == 0) {
			(void)mem_free(kept);
			kept = TAKE(said);
		}
	}
	if (kept)
		(void)fputs(kept, stdout);
	if (has_older && !r && backup_file_keep_foreign(lesser, o->operand, NULL) == 0)
		(void)unlink(lesser);
	if (has_older && r && kept)
		(void)fprintf(
			stderr,
			"larder: %s was not replaced; the new backup lacks chunks and was saved as %s\n",
			o->operand, lesser);
	return r && kept ? EXIT_PARTLY : r;
}
