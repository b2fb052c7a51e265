/*
 * larder upgrade - has the programs beside this one take the place of those of a running instance, while its mounts are used.
 */
#include "cli/up/upgrade.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/node_client.h"
#include "cli/up/overrides.h"
#include "cli/up/up.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/base/version.h"
#include "common/namespace/format.h"

#define TRY_S         10 /* for a program to tell its version */
#define DRAIN_POLL_US 200000

#define OLDEST_LIVE_VERSION "0.6.0"

/* Whether the program starts at all, before anything is touched. */
static int try_program(const char *folder, const char *name, struct err *err)
{
	char path[PATH_MAX + 32], option[] = "--version", *text = NULL;
	char *const args[] = {path, option, NULL};
	int status = 0;

	(void)snprintf(path, sizeof path, "%s/%s", folder, name);
	if (access(path, X_OK) < 0)
		return err_set(err, -errno, "%s: %s; the installation is incomplete, reinstall Larder", path,
			       err_text(-errno));
	int r = child_output(args, TRY_S, &text, &status);
	(void)mem_free(text);
	if (r)
		return err_set(err, r, "starting %s: %s", path, err_text(r));
	if (status)
		return err_set(err, -ENOEXEC, "%s does not start (%s %d)", path,
			       WIFSIGNALED(status) ? "signal" : "status",
			       WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
	return 0;
}

static int try_programs(const char *folder, struct err *err)
{
	static const char *const names[] = {"larder-node", "larder-keeper", "larder-mounter",
					    "larder-operator", "larder-master"};
	int r = 0;

	for (size_t i = 0; !r && i < LENGTH(names); i++)
		r = try_program(folder, names[i], err);
	return r;
}

int upgrade_connect(const char *name, struct err *err)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int root_fd = instance_root_open();
	enum instance_state state = instance_look(root_fd, name);

	(void)fd_close(root_fd);
	if (state == INSTANCE_LEFT)
		return err_set(
			err, -ESRCH,
			"the larder up of instance %s was killed; its mounts still work; to clean up, run: larder down %s",
			name, name);
	if (state == INSTANCE_ABSENT)
		return err_set(err, -ENOENT, "instance %s is not running", name);
	CLEANUP(fd_close) int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	(void)snprintf(address.sun_path, sizeof address.sun_path, "%s/%s/" UPGRADE_SOCKET, instance_root(),
		       name);
	if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) < 0)
		return err_set(
			err, -errno,
			"the larder up of instance %s does not listen at %s (%s): it is starting, stopping or too old",
			name, address.sun_path, err_text(-errno));
	return fd_take(&fd);
}

/* Asks, and shows the words that come. 0 with the last of them, or negative with words. */
static int ask(int fd, const struct upgrade_request *q, bool quiet, struct upgrade_word *ret, struct err *err)
{
	struct progress_line line = progress_line_on(stderr);
	int fds[FD_PASS_MAX];
	size_t count;

	int r = fd_send(fd, q, sizeof *q, NULL, 0);
	while (!r) {
		ssize_t n = fd_recv(fd, ret, sizeof *ret, fds, &count);
		for (size_t i = 0; i < count; i++)
			(void)fd_close(fds[i]);
		progress_line_clear(&line);
		if (n != (ssize_t)sizeof *ret)
			r = n < 0 && n != -EMSGSIZE ? (int)n : -ECONNRESET;
		ret->text[sizeof ret->text - 1] = 0;
		if (r || ret->state != UPGRADE_GOES_ON)
			break;
		if (!quiet)
			progress_line_show(&line, ret->text, clock_mono_ns());
	}
	return r ? err_set(err, r, "larder up exited during the upgrade: %s", err_text(r)) : 0;
}

static int ask_once(const char *name, const struct upgrade_request *q, bool quiet, struct upgrade_word *ret,
		    struct err *err)
{
	CLEANUP(fd_close) int fd = upgrade_connect(name, err);
	return fd < 0 ? fd : ask(fd, q, quiet, ret, err);
}

/* ---- releases and formats that only a stopped instance can leave ---- */

static int check_status(const char *name, const Larder__V1__StatusReply *s, struct err *err)
{
	if (s->node && strverscmp(s->node->version, OLDEST_LIVE_VERSION) < 0)
		return err_set(
			err, -ERR_UNSUPPORTED,
			"instance %s runs version %.20s, which cannot be upgraded while it runs. Run larder down %s and "
			"then the same larder up with this version, or upgrade it to " OLDEST_LIVE_VERSION
			" first",
			name, s->node->version, name);
	for (size_t i = 0; i < s->n_datasets; i++) {
		const Larder__V1__WriteStatus *w = s->datasets[i]->write;
		const char *format = w ? text_after(w->format_obstacle, "format ") : NULL;

		if (format && strtoul(format, NULL, 10) < NAMESPACE_FORMAT_SERVED)
			return err_set(
				err, -ERR_UNSUPPORTED,
				"Dataset %s/%s still has a metadata format from before " OLDEST_LIVE_VERSION
				" (%s). Finish that "
				"upgrade first, or run larder down %s and then larder up without --hold-format",
				s->datasets[i]->namespace_, s->datasets[i]->name, w->format_obstacle, name);
	}
	return 0;
}

/* A node that does not answer is not refused, since the upgrade may be its cure. */
static int check_running_release(const char *name, struct err *err)
{
	Larder__V1__StatusReply *status = NULL;
	struct rpc_client *node = NULL;
	char found[NAME_LABEL_MAX + 1];
	int r = 0;

	rpc_init();
	if (node_connect(name, found, &node, NULL) == 0 &&
	    node_status(node, NULL, (struct node_status_more){0}, TRY_S * NS_PER_S, &status, NULL) == 0)
		r = check_status(name, status, err);
	larder__v1__status_reply__free_unpacked(status, NULL);
	(void)rpc_client_free(node);
	rpc_done();
	return r;
}

/* ---- mounts that the new version cannot take over ---- */

/* Until nobody uses a mount of the instance. Who ends this command meanwhile has changed nothing. */
static int wait_drained(const char *name, struct err *err)
{
	char run_path[INSTANCE_PATH_MAX];
	struct record record = {.targets = NULL};

	instance_path(name, NULL, run_path);
	CLEANUP(fd_close) int run_fd = open(run_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(fd_close) int proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int r = run_fd < 0 || proc_fd < 0 ? -errno : record_read(run_fd, &record);
	if (r)
		return err_set(err, r, "%s/instance.json: %s", run_path, err_text(r));
	(void)fputs(
		"larder: this upgrade needs a remount, and is waiting until the mounts are idle; Ctrl-C cancels it\n",
		stderr);
	for (bool tell = true; find_holders(proc_fd, record.targets, record.target_count, tell); tell = false)
		(void)usleep(DRAIN_POLL_US);
	record_done(&record);
	return 0;
}

static bool was_opened_by_spec(const char *run_path, const struct record *record)
{
	char pattern[INSTANCE_PATH_MAX + sizeof "/files/*"];
	glob_t files = {};
	bool found = false;

	(void)snprintf(pattern, sizeof pattern, "%s/files/*", run_path);
	if (glob(pattern, 0, nullptr, &files) != 0)
		return false;
	for (size_t i = 0; !found && i < files.gl_pathc; i++) {
		CLEANUP(text_wipe) char *text = nullptr;
		size_t len;

		if (fd_read_file(AT_FDCWD, files.gl_pathv[i], UP_FILE_BYTES_MAX, &text, &len) != 0)
			continue;
		for (size_t k = 0; !found && k < record->target_count; k++)
			found = documents_opened_mount(text, len, record->targets[k].dataset);
	}
	globfree(&files);
	return found;
}

/* Its mounts keep their access until it stops, which may be at a reboot that nobody watches. */
static void warn_of_private_mounts(const char *name)
{
	char run_path[INSTANCE_PATH_MAX], settings[NAME_LABEL_MAX + 32];
	struct record record = {.targets = NULL};

	instance_path(name, NULL, run_path);
	(void)snprintf(settings, sizeof settings, "/etc/larder/%s.env", name);
	CLEANUP(fd_close) int run_fd = open(run_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (geteuid() != 0 || run_fd < 0 || record_read(run_fd, &record) != 0)
		return;
	if (record.may_lose_access && was_opened_by_spec(run_path, &record)) {
		term_line(
			stderr,
			"larder: note: after its next start, spec.access no longer opens %s to all users, but only to "
			"its uid and gid, unless the instance has --allow-other",
			record.mount);
		if (access(settings, F_OK) == 0)
			term_line(
				stderr,
				"larder: note: to keep it open, add --allow-other to the OPTIONS of larder@%s.service in %s",
				name, settings);
		else if (text_after(name, "mount-"))
			term_line(
				stderr,
				"larder: note: to keep it open, add allow_other to the line for %s in /etc/fstab",
				record.mount);
		else
			term_line(
				stderr,
				"larder: note: to keep it open, add --allow-other to its larder up command");
	}
	record_done(&record);
}

/* Sets *@remounted if its mounts had to be made again. */
static int upgrade_one(const struct common_options *o, const char *name, struct upgrade_request q,
		       bool *remounted, struct err *err)
{
	struct upgrade_word word = {.state = 0};
	int r = ask_once(name, &q, o->json, &word, err);

	if (!r && word.state == UPGRADE_OTHER_LAYOUT) {
		q.flags = UPGRADE_DRAINED;
		*remounted = true;
		r = o->force ? 0 : wait_drained(name, err);
		if (!r)
			r = ask_once(name, &q, o->json, &word, err);
	}
	if (r)
		return r;
	if (word.version != UPGRADE_VERSION)
		return err_set(
			err, -EPROTO,
			"the larder up of instance %s cannot run the programs of this version; larder down %s, then larder up",
			name, name);
	return word.state == UPGRADE_DONE
		       ? 0
		       : err_set(err, -ECHILD, "%s; the previous version is still running", word.text);
}

/* The state directory of the instance @name, which the caller frees; NULL if it does not run. */
static char *state_of(const char *name)
{
	char run_path[INSTANCE_PATH_MAX];
	struct record record = {.targets = NULL};

	instance_path(name, NULL, run_path);
	CLEANUP(fd_close) int run_fd = open(run_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (run_fd < 0 || record_read(run_fd, &record) != 0)
		return NULL;
	char *state = mem_strdup(record.state);
	record_done(&record);
	return state;
}

/* The nodes of `larder up --nodes` are instances of their own, with their state inside that of the @cluster. */
static int upgrade_members(const struct common_options *o, const char *cluster,
			   const struct upgrade_request *q, bool *remounted, struct err *err)
{
	CLEANUP(free_str) char *home = state_of(cluster);
	char name[NAME_LABEL_MAX + 1];

	for (uint32_t n = 1; home && n <= UP_NODES_MAX; n++) {
		up_member_name(cluster, n, name);
		CLEANUP(free_str) char *state = state_of(name);
		CLEANUP(free_str) char *expected = mem_printf("%s/node-%u", home, n);

		if (!expected)
			return -ENOMEM;
		int r = state && strcmp(state, expected) == 0 ? upgrade_one(o, name, *q, remounted, err) : 0;
		if (r)
			return err_wrap(err, r, "node %s", name);
	}
	return 0;
}

static int run(const struct common_options *o, struct err *err)
{
	struct upgrade_request q = {.version = UPGRADE_VERSION};
	char name[NAME_LABEL_MAX + 1];
	bool remounted = false;
	int root_fd = instance_root_open();

	int r = instance_choose(root_fd, o->operand ? o->operand : o->instance, name, err);
	(void)fd_close(root_fd);
	if (!r)
		r = libexec_folder(q.folder, err);
	if (!r)
		r = try_programs(q.folder, err);
	if (!r)
		r = check_running_release(name, err);
	if (!r)
		r = upgrade_members(o, name, &q, &remounted, err);
	if (r || (r = upgrade_one(o, name, q, &remounted, err)) != 0)
		return r;
	warn_of_private_mounts(name);
	if (o->json) {
		CLEANUP(json_free) cJSON *kept = cJSON_CreateBool(!remounted);

		return command_print_new_json(
			json_make("{'instance': $s, 'version': $s, 'programs': $s, 'mounts_kept': $j}", name,
				  LARDER_VERSION, q.folder, kept));
	}
	(void)printf("instance %s runs version " LARDER_VERSION "; its mounts %s\n", name,
		     remounted ? "were recreated" : "stayed");
	return 0;
}

int upgrade_command(const struct command *self, int argc, char **argv)
{
	struct common_options o;
	struct err err = {0};

	int status = common_options_read(self, argc, argv, 0, 1, &o);
	if (status >= 0)
		return status;
	if (!command_owns_instance(self, o.operand ? o.operand : o.instance))
		return EXIT_FAILED;
	int r = run(&o, &err);
	return r ? command_fail(r == -EINVAL ? EXIT_USAGE : EXIT_FAILED, &err, r) : EXIT_GOOD;
}
