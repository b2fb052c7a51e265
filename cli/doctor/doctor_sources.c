#include "cli/doctor/doctor_sources.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/doctor/checks.h"
#include "cli/node_client.h"
#include "cli/up/child.h"
#include "cli/up/secret_file.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/doctor/print.h"

#define ON_NODE_NS (600 * NS_PER_S)

enum {
	DOCTOR_FILE = 1,
	DOCTOR_SECRET,
	DOCTOR_RUN_AS,
	DOCTOR_INSTANCE,
	DOCTOR_OUTPUT,
	DOCTOR_HELP,
	DOCTOR_PROFILE,
	DOCTOR_REGION,
	DOCTOR_ENDPOINT,
	DOCTOR_ANONYMOUS,
	DOCTOR_WRITE_MODE,
	DOCTOR_SET
};

const struct option_spec doctor_option_specs[] = {
	{DOCTOR_FILE, 'f', "file", "FILE", "test each source of these Datasets, step by step (repeatable)"},
	{DOCTOR_SECRET, 0, "secret", "NAME=FILE",
	 "a Secret from a file of KEY=VALUE or KEY=@FILE lines (repeatable)"},
	{DOCTOR_PROFILE, 0, "profile", "NAME", "with an s3:// URL: profile in ~/.aws"},
	{DOCTOR_REGION, 0, "region", "REGION", "with an s3:// URL: region"},
	{DOCTOR_ENDPOINT, 0, "endpoint-url", "URL", "with a URL: server"},
	{DOCTOR_ANONYMOUS, 0, "no-sign-request", NULL, "with a URL: use no credentials"},
	{DOCTOR_WRITE_MODE, 0, "write", "MODE",
	 "with a URL: also test writing, for WriteThrough or WriteBack"},
	{DOCTOR_SET, 0, "set", "FIELD=VALUE", "with a URL: set a field of its Dataset (repeatable)"},
	{DOCTOR_RUN_AS, 0, "run-as", "UID[:GID]", "with -f or a URL: user to test as (default: 65532)"},
	{DOCTOR_INSTANCE, 0, "instance", "NAME",
	 "with DATASET: instance to use (default: the only running one)"},
	{DOCTOR_OUTPUT, 'o', "output", "text|json", "output format (default: text)"},
	{DOCTOR_HELP, 'h', "help", NULL, "show this help"},
};

static bool is_document(const char *path)
{
	const char *suffix = strrchr(path, '.');

	return suffix &&
	       (strcmp(suffix, ".yaml") == 0 || strcmp(suffix, ".yml") == 0 || strcmp(suffix, ".json") == 0);
}

static int take_operand(struct doctor_words *w, const char *value, struct err *err)
{
	bool is_url = strstr(value, "://");

	if (w->dataset || w->url.url || (!is_url && is_document(value)))
		return err_set(err, -EINVAL, "\"%.80s\" is not expected here; files are given with -f",
			       value);
	*(is_url ? &w->url.url : &w->dataset) = value;
	return 0;
}

static int take(struct doctor_words *w, int id, const char *value, struct err *err)
{
	int r = 0;

	switch (id) {
	case DOCTOR_FILE:
		return up_files_add(value, w->files, &w->file_count, err);
	case DOCTOR_SECRET:
		if (w->secret_count == UP_SECRETS_MAX)
			return err_set(err, -EINVAL, "at most %d secrets are allowed", UP_SECRETS_MAX);
		r = up_secret_parse(value, &w->secrets[w->secret_count], err);
		w->secret_count += r == 0;
		return r;
	case DOCTOR_RUN_AS:
		return up_run_as_parse(value, &w->uid, &w->gid, err);
	case DOCTOR_OUTPUT:
		w->json = strcmp(value, "json") == 0;
		return w->json || strcmp(value, "text") == 0
			       ? 0
			       : err_set(err, -EINVAL, "--output \"%.80s\" must be text or json", value);
	case DOCTOR_HELP:
		w->help = true;
		return 0;
	case DOCTOR_INSTANCE:
		w->instance = value;
		return 0;
	case DOCTOR_PROFILE:
		w->url.profile = value;
		return 0;
	case DOCTOR_REGION:
		w->url.region = value;
		return 0;
	case DOCTOR_ENDPOINT:
		w->url.endpoint = value;
		return 0;
	case DOCTOR_ANONYMOUS:
		w->url.anonymous = true;
		return 0;
	case DOCTOR_WRITE_MODE:
		return up_write_parse(value, &w->url.write, err);
	case DOCTOR_SET:
		return overrides_add(&w->url.overrides, value, err);
	default:
		return take_operand(w, value, err);
	}
}

int doctor_words_parse(int argc, char **argv, struct doctor_words **ret, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof **ret);
	struct doctor_words *w = memory;
	struct options words = options_over(doctor_option_specs, DOCTOR_OPTIONS, argc, argv);
	int r = 0;

	if (!w)
		return err_set(err, -ENOMEM, "out of memory");
	w->uid = w->gid = UP_RUN_AS;
	for (int id; !r && (id = options_next(&words, err)) != OPTIONS_END;)
		r = id < 0 ? id : take(w, id, words.value, err);
	const struct url_options *u = &w->url;
	if (!r && !u->url &&
	    (u->profile || u->region || u->endpoint || u->anonymous || u->write || u->overrides.count))
		r = err_set(
			err, -EINVAL,
			"--profile, --region, --endpoint-url, --no-sign-request, --write and --set need a URL");
	if (!r && w->file_count && (w->dataset || u->url))
		r = err_set(err, -EINVAL, "give either a dataset or -f");
	if (!r && w->secret_count && !w->file_count)
		r = err_set(err, -EINVAL, "--secret is for the sources of a Dataset: -f dataset.yaml");
	if (!r)
		*ret = TAKE(memory);
	return r;
}

/* Passes a document in memory that the next program inherits, so that its Secrets never reach a disk. */
static int pass_document(struct child *c, const char *document, struct err *err)
{
	CLEANUP(fd_close) int fd = memfd_create("larder-secret", 0);
	int r = fd < 0 ? -errno : fd_write_full(fd, document, strlen(document));

	if (r)
		return err_set(err, r, "storing a document in memory: %s", err_text(r));
	child_arg(c, "/proc/self/fd/%d", fd_take(&fd)); /* open until the other program ends */
	return 0;
}

int doctor_sources(const struct doctor_words *w, struct err *err)
{
	char folder[PATH_MAX];
	struct child c = {.name = "larder-operator"};
	int r = libexec_folder(folder, err);

	if (r)
		return r;
	child_arg(&c, "%s/larder-operator", folder);
	child_arg(&c, "--probe");
	child_arg(&c, "--output");
	child_arg(&c, w->json ? "json" : "text");
	child_arg(&c, "--run-as");
	child_arg(&c, "%u:%u", (unsigned)w->uid, (unsigned)w->gid);
	for (size_t i = 0; i < w->file_count; i++)
		child_arg(&c, "--label=%s", w->files[i]);
	for (size_t i = 0; i < w->secret_count; i++)
		child_arg(&c, "--label=%s", w->secrets[i].file);
	if (w->url.url)
		child_arg(&c, "--label=(Dataset for the URL)");
	child_arg(&c, "--");
	for (size_t i = 0; i < w->file_count; i++)
		child_arg(&c, "%s", w->files[i]);
	for (size_t i = 0; r == 0 && i < w->secret_count; i++) {
		CLEANUP(text_wipe) char *document = NULL;
		r = secret_file_read(&w->secrets[i].name, w->secrets[i].file, &document, err);
		if (r == 0)
			r = pass_document(&c, document, err);
	}
	CLEANUP(text_wipe) char *of_url = NULL;
	if (r == 0 && w->url.url && (r = url_dataset_make(&w->url, "", &of_url, &(int64_t){0}, err)) == 0)
		r = pass_document(&c, of_url, err);
	if (r == 0 && c.truncated)
		r = err_set(err, -ENOMEM, "out of memory");
	if (r == 0) {
		(void)execv(c.args[0], c.args);
		r = err_set(err, -errno, "%s: %s; the installation is incomplete, reinstall Larder",
			    c.args[0], err_text(-errno));
	}
	child_done(&c);
	return r;
}

int doctor_on_node(const struct doctor_words *w)
{
	Larder__V1__DatasetName q = LARDER__V1__DATASET_NAME__INIT;
	const char *instance = w->instance, *dataset = w->dataset;
	struct dataset_ref ref;
	struct err err = {0};
	cJSON *reports = NULL;

	int status = operand_resolve(&instance, &dataset, OPERAND_WHOLE);
	if (status >= 0)
		return status;
	int r = dataset_ref_parse_name(dataset, &ref, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	q.namespace_ = ref.namespace_;
	q.name = ref.name;
	rpc_init();
	r = node_document(instance, "/larder.v1.Node/Doctor", &q.base, ON_NODE_NS, &reports, &err);
	rpc_done();
	if (r)
		return command_fail(EXIT_FAILED, &err, r);
	status = doctor_all_good(reports) ? EXIT_GOOD : EXIT_FAILED;
	if (w->json)
		status = command_print_json(status, reports);
	else
		json_for_each (report, reports)
			doctor_print_report(report, stdout);
	cJSON_Delete(reports);
	return status;
}
