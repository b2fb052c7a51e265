/*
 * kubectl larder bundle - a tar.gz of objects, logs and node status. It never asks for a Secret or a ConfigMap.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

#include "cli/kubectl/plugin.h"
#include "cli/kubectl/pods.h"
#include "cli/kubectl/redact.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define CALL_NS (60 * NS_PER_S)

struct bundle {
	const struct words *words;
	const char *home;
	gzFile out;
	uint64_t files, skipped;
};

struct ustar_header {
	char name[100], mode[8], uid[8], gid[8], size[12], time[12], checksum[8], type, link[100], magic[6],
		version[2];
	char owner[80], directory[155], padding[12];
};

/* Redacts @text in place. An error in writing shows when the archive is closed. */
static void add_file(struct bundle *b, const char *directory, const char *name, const char *suffix,
		     char *text)
{
	static const struct ustar_header zeros;
	struct ustar_header h = {.mode = "0000644",
				 .uid = "0",
				 .gid = "0",
				 .type = '0',
				 .magic = "ustar",
				 .version = {'0', '0'}};
	unsigned len = (unsigned)strlen(text), sum = 0;

	redact_text(text);
	(void)snprintf(h.directory, sizeof h.directory, "larder-bundle/%.130s", directory);
	(void)snprintf(h.name, sizeof h.name, "%.70s%.20s", name, suffix);
	(void)snprintf(h.size, sizeof h.size, "%011o", len);
	(void)snprintf(h.time, sizeof h.time, "%011o", (unsigned)time(NULL));
	memset(h.checksum, ' ', sizeof h.checksum);
	for (size_t i = 0; i < sizeof h; i++)
		sum += ((const uint8_t *)&h)[i];
	(void)snprintf(h.checksum, sizeof h.checksum, "%06o", sum & 0777777);
	(void)gzwrite(b->out, &h, sizeof h);
	(void)gzwrite(b->out, text, len);
	(void)gzwrite(b->out, &zeros, (0u - len) % sizeof zeros);
	b->files++;
}

static void add_error(struct bundle *b, const char *directory, const char *name, struct err *err)
{
	term_line(stderr, "skipped %s/%s: %s", directory, name, err->text);
	add_file(b, directory, name, ".error", err->text);
	b->skipped++;
}

/* Output counts whatever the exit status: larder doctor fails in a pod for what it does not need there. */
static void add_output(struct bundle *b, const char *directory, const char *name, const char *suffix,
		       struct kubectl_call call)
{
	CLEANUP(free_str) char *text = NULL;
	struct err err = {0};

	call.timeout_ns = CALL_NS;
	call.quiet = true;
	int r = kubectl_text(b->words, &call, &text, &err);
	if (text && (!r || text[0]))
		add_file(b, directory, name, suffix, text);
	else
		add_error(b, directory, name, &err);
}

/* Returns the list, which the caller frees, or NULL. */
static cJSON *add_objects(struct bundle *b, const char *resource, const char *namespace_,
			  const char *selector)
{
	struct err err = {0};
	cJSON *list = NULL;

	int r = plugin_list(b->words, resource, namespace_, selector, NULL, &list, &err);
	redact_objects(list);
	char *text = r ? NULL : cJSON_Print(list);
	if (text)
		add_file(b, "cluster", resource, ".json", text);
	else
		add_error(b, "cluster", resource, &err);
	cJSON_free(text);
	return list;
}

static void add_pod(struct bundle *b, const cJSON *pod)
{
	static const char *const commands[] = {"status", "jobs", "doctor"};
	const char *name = json_text(pod, "metadata.name");

	json_for_each (container, json_at(pod, "spec.containers")) {
		const char *which = json_text(container, "name");
		struct kubectl_call logs = {.namespace_ = b->home,
					    .args = {"logs", name, "--container", which, "--tail=10000"}};
		if (!container_is_larder(container))
			continue;
		add_output(b, name, which, ".log", logs);
		logs.args[5] = "--previous";
		json_for_each (state, json_at(pod, "status.containerStatuses"))
			if (json_is(state, "name", which) && json_number(state, "restartCount"))
				add_output(b, name, which, ".previous.log", logs);
	}
	for (size_t i = 0; i < LENGTH(commands) && pod_can_run(pod, NULL); i++)
		add_output(b, name, commands[i], ".json",
			   plugin_exec(b->home, pod, (const char *[]){commands[i], "--output=json", NULL}));
	if (pod_can_run(pod, NULL))
		add_output(b, name, "tasks", ".json",
			   plugin_exec(b->home, pod,
				       (const char *[]){"status", "--tasks", "--output=json", NULL}));
}

static void collect(struct bundle *b)
{
	static const char *const kinds[] = {"datasets.larder.dev",    "dataloads.larder.dev",
					    "dataevicts.larder.dev",  "datasetgrants.larder.dev",
					    "cachequotas.larder.dev", "cachenodes.larder.dev"};
	static const char *const workloads[] = {"daemonsets.apps", "statefulsets.apps", "deployments.apps"};
	static const char ours[] = "--selector=" PODS_OF_LARDER;
	const char *node = b->words->given[WORD_NODE];

	add_output(b, "cluster", "version", ".json",
		   (struct kubectl_call){.args = {"version", "--output=json"}});
	for (size_t i = 0; i < LENGTH(kinds); i++)
		cJSON_Delete(add_objects(b, kinds[i],
					 b->words->namespace_[0] ? b->words->namespace_ : KUBECTL_ALL, NULL));
	for (size_t i = 0; i < LENGTH(workloads); i++)
		cJSON_Delete(add_objects(b, workloads[i], b->home, ours));
	cJSON_Delete(add_objects(b, "events", b->home, NULL));
	CLEANUP(cJSON_Delete) cJSON *pods = add_objects(b, "pods", b->home, ours);
	json_for_each (pod, pods)
		if (!node || json_is(pod, "spec.nodeName", node) || pod_is_of(pod, "larder-master") ||
		    pod_is_of(pod, "larder-operator"))
			add_pod(b, pod);
	CLEANUP(cJSON_Delete) cJSON *leases = plugin_node_leases(b->words, pods);
	const cJSON *any = pods_choose(pods, NULL, leases, node);
	if (any)
		add_output(b, "cluster", "top", ".txt",
			   plugin_exec(b->home, any, (const char *[]){"top", "--interval=1", NULL}));
}

static int write_archive(struct bundle *b, const char *path, struct err *err)
{
	static const struct ustar_header end[2];
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (fd < 0)
		return err_set(err, -errno, "cannot create %s: %s", path, err_text(-errno));
	b->out = gzdopen(fd, "w");
	if (b->out)
		collect(b);
	else
		(void)fd_close(fd);
	bool written = gzwrite(b->out, end, sizeof end) == sizeof end;
	if (gzclose(b->out) == Z_OK && written)
		return 0;
	(void)unlink(path);
	return err_set(err, -EIO, "cannot write %s; the disk may be full", path);
}

int plugin_bundle(const struct words *w)
{
	CLEANUP(cJSON_Delete) cJSON *driver = NULL;
	struct err err = {0};
	char dated[64];
	struct tm tm;

	int r = plugin_driver(w, &driver, &err);
	if (r && r != -EACCES && r != -ENOENT)
		return plugin_fail(EXIT_FAILED, &err, r);
	(void)strftime(dated, sizeof dated, "larder-bundle-%Y%m%d-%H%M%S.tar.gz",
		       gmtime_r(&(time_t){time(NULL)}, &tm));
	const char *path = w->given[WORD_FILE] ? w->given[WORD_FILE] : dated;
	struct bundle b = {.words = w, .home = plugin_home(w, driver)};
	r = write_archive(&b, path, &err);
	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	int status = b.skipped ? EXIT_PARTLY : EXIT_GOOD;
	CLEANUP(cJSON_Delete)
	cJSON *result = json_make("{'file':$s,'files':$u,'skipped':$u}", path, b.files, b.skipped);
	if (w->json)
		return plugin_print_json(status, result);
	term_line(stdout,
		  "wrote %s; it has the names of buckets, files and nodes, so look at it before you share it",
		  path);
	return status;
}
