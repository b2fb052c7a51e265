/*
 * larder-launcher - stands in for each dynamically linked program of the archive, and runs it with the archive's own loader and
 * libraries. An ELF file cannot name its loader relative to itself. No variable is set, so children use the host's libraries.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "cli/launcher/layout.h"
#include "common/base/mem.h"

static int fail(const char *path, const char *why)
{
	(void)fprintf(stderr, "larder: cannot run %s: %s\n", path, why);
	return 127;
}

/* Cuts off the last component of an absolute path, and returns it. */
static char *split(char *path)
{
	char *slash = strrchr(path, '/');

	if (!slash)
		return path;
	*slash = 0;
	return slash + 1;
}

int main(int argc, char **argv)
{
	static char own[PATH_MAX], loader[2 * PATH_MAX], libraries[2 * PATH_MAX], program[2 * PATH_MAX],
		inherited[64];
	static char path_option[] = "--library-path", name_option[] = "--argv0";
	const char *root = own;
	int directory_fd;

	if (argc < 1 || readlink("/proc/self/exe", own, sizeof own - 1) < 0)
		return fail("/proc/self/exe", "is /proc mounted?");
	bool is_reachable = access(own, X_OK) == 0;
	const char *name = split(own);
	bool in_libexec = strcmp(split(own), "larder") == 0;
	if (in_libexec)
		(void)split(own);
	/* In a private home directory, `larder up` starts the daemons through a descriptor of their directory. */
	if (!is_reachable && sscanf((const char *)getauxval(AT_EXECFN), "/dev/fd/%d/", &directory_fd) == 1) {
		(void)snprintf(inherited, sizeof inherited, "/proc/self/fd/%d/..%s", directory_fd,
			       in_libexec ? "/.." : "");
		root = inherited;
	}
	if (strpbrk(root, ":;$"))
		return fail(
			name,
			"the dynamic loader cannot use a directory with : ; or $ in its path; move the installation");
	(void)snprintf(loader, sizeof loader, "%s" LAYOUT_LOADERS "%s", root, name);
	(void)snprintf(libraries, sizeof libraries, "%s" LAYOUT_LIBRARIES, root);
	(void)snprintf(program, sizeof program, "%s" LAYOUT_PROGRAMS "%s", root, name);
	char *const first[] = {argv[0], path_option, libraries, name_option, argv[0], program};
	CLEANUP(mem_free) void *args = mem_calloc(LENGTH(first) + (size_t)argc, sizeof *argv);
	if (!args)
		return fail(name, "out of memory");
	memcpy(mempcpy(args, (const void *)first, sizeof first), (const void *)(argv + 1),
	       (size_t)argc * sizeof *argv);
	/* A library of the host may need a newer glibc than the archive has. */
	(void)unsetenv("LD_PRELOAD"); /* NOLINT(concurrency-mt-unsafe): there is one thread */
	(void)execv(loader, (char *const *)args);
	if (errno == EACCES) {
		(void)fprintf(
			stderr,
			"larder: uid %u may not run %s; run chmod -R a+rX '%s', and check that it is not mounted noexec\n",
			geteuid(), name, own);
		return 127;
	}
	return fail(loader,
		    errno == ENOENT
			    ? "it is missing; keep the unpacked archive together, and link to bin/larder"
			    : strerrordesc_np(errno));
}
