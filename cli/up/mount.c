/*
 * larder mount, larder unmount - give a running instance a further mount, and end it. The node chooses the version, and the
 * instance's `larder up` makes the mount (up_added.c).
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/doctor/checks.h"
#include "cli/node_client.h"
#include "cli/up/up.h"
#include "cli/up/upgrade.h"
#include "cli/when.h"
#include "common/admit.h"
#include "common/base/fd.h"
#include "common/message.h"

#define ADMIT_WAIT_NS (10 * NS_PER_S)

/* Mounts with a @wish, and unmounts without. */
static int ask_up(const char *instance, const char *target, const struct mount_wish *wish, struct err *err)
{
	struct upgrade_request q = {.version = UPGRADE_VERSION,
				    .flags = wish ? UPGRADE_MOUNT : UPGRADE_UNMOUNT};
	struct upgrade_word word = {0};
	int fds[FD_PASS_MAX];
	size_t count;
	CLEANUP(fd_close) int fd = upgrade_connect(instance, err);

	if (fd < 0)
		return fd;
	(void)snprintf(q.folder, sizeof q.folder, "%s", target);
	if (fd_send(fd, &q, sizeof q, NULL, 0) == 0 && wish)
		(void)!fd_send(fd, wish, sizeof *wish, NULL, 0);
	/* One that refuses the request closes at once. The reset is reported first, and then its reply can be read. */
	ssize_t n = fd_recv(fd, &word, sizeof word, fds, &count);
	if (n == -ECONNRESET)
		n = fd_recv(fd, &word, sizeof word, fds, &count);
	word.text[sizeof word.text - 1] = 0;
	if (n != (ssize_t)sizeof word)
		return err_set(err, -ECONNRESET, "larder up exited before it had finished");
	if (strstr(word.text, UPGRADE_UNKNOWN))
		return err_set(err, -ERR_UNSUPPORTED,
			       "instance %s was started by an earlier release; restart it to add mounts",
			       instance);
	return word.state == UPGRADE_DONE ? 0 : err_set(err, -ECHILD, "%s", word.text);
}

/* Waits for a sync that is due, unless @when names the version. */
static int choose_version(struct rpc_client *node, struct dataset_ref *ref, Larder__V1__When *when, bool pins,
			  struct mount_wish *ret, struct err *err)
{
	Larder__V1__AdmitRequest q = LARDER__V1__ADMIT_REQUEST__INIT;
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	name.namespace_ = ref->namespace_;
	name.name = ref->name;
	q.dataset = &name;
	q.wait_ns = ADMIT_WAIT_NS;
	q.begins_use = true;
	q.pins = pins;
	q.when = when->version || *when->tag || *when->name ? when : NULL;
	int r = admit_call(node, &q, NODE_CALL_NS, &reply, err);
	if (r)
		return r;
	const Larder__V1__AdmitReply *admitted = (const void *)reply;
	if (*admitted->notice)
		term_line(stderr, "larder: warning: %s", admitted->notice);
	(void)snprintf(ret->dataset, sizeof ret->dataset, "%s/%s", ref->namespace_, ref->name);
	ret->version = *admitted->tag ? admitted->listed_version : 0;
	return 0;
}

static int parse_reference(const char *text, struct dataset_ref *ref, Larder__V1__When *when, struct err *err)
{
	int r = dataset_ref_parse_at(text, ref, err);

	if (!r && ref->has_path)
		r = err_set(err, -EINVAL, "larder mount takes a whole Dataset, without a path");
	if (!r)
		r = when_parse(ref->when, clock_wall_ns(), when, err);
	if (!r && (when->time_ns || *when->snapshot))
		r = err_set(
			err, -EINVAL,
			"only a version or a tag can be mounted; for a time or a snapshot, add a Dataset whose "
			"source has `at` or `snapshot`");
	return r;
}

static int run_mount(const struct command *self, int argc, char **argv)
{
	char instance[NAME_LABEL_MAX + 1], target[PATH_MAX];
	struct rpc_client *node = NULL;
	struct mount_wish wish = {0};
	struct common_options o;
	struct dataset_ref ref;
	Larder__V1__When when;
	struct err err = {0};
	int status = common_options_read(self, argc, argv, 2, 2, &o);

	if (status >= 0)
		return status;
	int r = parse_reference(o.operand, &ref, &when, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	if (!command_owns_instance(self, o.instance))
		return EXIT_FAILED;
	rpc_init();
	CLEANUP(fd_close) int proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	r = path_resolve_parent(o.more[0], target, &err);
	if (!r)
		r = check_mount_point(proc_fd, target, &err); /* before any wait */
	if (!r)
		r = node_connect(o.instance, instance, &node, &err);
	if (!r)
		r = choose_version(node, &ref, &when, o.pin, &wish, &err);
	(void)rpc_client_free(node);
	if (!r)
		r = ask_up(instance, target, &wish, &err);
	if (r)
		return command_fail(EXIT_FAILED, &err, r);
	if (wish.version)
		term_line(stdout, "%s: pinned to version %llu at %s", wish.dataset,
			  (unsigned long long)wish.version, target);
	else
		term_line(stdout, "%s: mounted at %s", wish.dataset, target);
	return EXIT_GOOD;
}

static int run_unmount(const struct command *self, int argc, char **argv)
{
	char instance[NAME_LABEL_MAX + 1];
	struct record_target t = {0};
	struct common_options o;
	struct err err = {0};
	int status = common_options_read(self, argc, argv, 1, 1, &o);

	if (status >= 0)
		return status;
	int r = path_resolve_parent(o.operand, t.target, &err);
	if (r)
		return command_fail(EXIT_FAILED, &err, r);
	const char *wanted = o.instance ? o.instance : operand_instance_of(t.target);
	if (!command_owns_instance(self, wanted))
		return EXIT_FAILED;
	CLEANUP(fd_close) int root_fd = instance_root_open();
	CLEANUP(fd_close) int proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	r = instance_choose(root_fd, wanted, instance, &err);
	if (!r)
		r = ask_up(instance, t.target, NULL, &err);
	if (r && strstr(err.text, "in use"))
		(void)find_holders(proc_fd, &t, 1, true);
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

const struct command mount_command = {.name = "mount",
				      .operands = "DATASET[@WHEN] DIR",
				      .summary =
					      "add a mount to a running instance, which can keep one version",
				      .run = run_mount};
const struct command unmount_command = {
	.name = "unmount", .operands = "DIR", .summary = "end a mount of larder mount", .run = run_unmount};
