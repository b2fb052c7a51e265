#include "cli/operand.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/doctor/checks.h"
#include "cli/host/instance.h"
#include "cli/host/mountinfo.h"
#include "cli/node_client.h"
#include "cli/output/terminal.h"
#include "cli/up/record.h"
#include "cli/when.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/message.h"
#include "common/source/hf/hub_names.h"

struct search {
	const char *instance, *text;
	unsigned flags;
	Larder__V1__StatusReply *status; /* owned; NULL until the node has answered */
	bool node_failed;
	bool has_models;                           /* a Dataset serves them by name */
	const Larder__V1__DatasetStatus *model_in; /* in @status; NULL unless the match is a model */
	struct hub_repo model;
	char in_model[PATH_MAX];
	unsigned count; /* of the Datasets that fit */
	char names[300];
	char result[2 * PATH_MAX];
	char instance_of_mount[NAME_LABEL_MAX + 1];
};

static int ask_node(struct search *s, struct err *err)
{
	Larder__V1__StatusRequest q = LARDER__V1__STATUS_REQUEST__INIT;
	char name[NAME_LABEL_MAX + 1];
	struct rpc_client *node = NULL;
	ProtobufCMessage *reply = NULL;

	q.sources = true;
	rpc_init();
	int r = node_connect(s->instance, name, &node, err);
	if (!r)
		r = rpc_unary(node, "/larder.v1.Node/Status", &q.base, &larder__v1__status_reply__descriptor,
			      NODE_CALL_NS, false, &reply, err);
	(void)rpc_client_free(node);
	rpc_done();
	larder__v1__status_reply__free_unpacked(s->status, NULL);
	s->status = r ? NULL : (void *)reply;
	s->node_failed = r != 0;
	return r;
}

/* @directory and @path have no slash at their start, and may be empty. */
static void add_match(struct search *s, const char *dataset, const char *directory, const char *path)
{
	size_t used = strlen(s->names);

	(void)snprintf(s->names + used, sizeof s->names - used, "%s%s", s->count++ ? ", " : "", dataset);
	if (s->flags & OPERAND_WHOLE || (!*directory && !*path))
		(void)snprintf(s->result, sizeof s->result, "%s", dataset);
	else
		(void)snprintf(s->result, sizeof s->result, "%s:/%s%s%s", dataset, directory,
			       *directory && *path ? "/" : "", path);
}

static const char *full_name(const char *namespace_, const char *name, char ret[RECORD_DATASET_MAX])
{
	(void)snprintf(ret, RECORD_DATASET_MAX, "%.63s/%.63s", namespace_, name);
	return ret;
}

/* The part of @text below @directory, without a slash at its start; NULL if it is elsewhere. */
static const char *below(const char *text, const char *directory)
{
	size_t len = strlen(directory);

	len -= len && directory[len - 1] == '/';
	return strncmp(text, directory, len) == 0 && strchr("/", text[len]) ? text + len + (text[len] != '\0')
									    : NULL;
}

/* ---- nothing ---- */

static int find_only(struct search *s, struct err *err)
{
	char name[RECORD_DATASET_MAX];
	bool needs_write = false;
	int r = ask_node(s, err);

	for (size_t i = 0; !r && i < s->status->n_datasets; i++)
		needs_write |= s->flags & OPERAND_WRITABLE && s->status->datasets[i]->write;
	for (size_t i = 0; !r && i < s->status->n_datasets; i++) {
		const Larder__V1__DatasetStatus *d = s->status->datasets[i];
		if (d->write || !needs_write)
			add_match(s, full_name(d->namespace_, d->name, name), "", "");
	}
	s->node_failed = false; /* the argument is missing in any case */
	if (r)
		return err_wrap(err, r, "this command needs DATASET");
	return s->count ? 0 : err_set(err, -ENOENT, "the instance has no Dataset");
}

/* ---- URLs and models ---- */

static void match_source(struct search *s, const Larder__V1__DatasetStatus *d, size_t i, const char *url)
{
	const char *patterns = text_after(d->source_urls[i], "hf://"), *model = text_after(url, "hf://");
	char name[RECORD_DATASET_MAX], directory[HUB_ID_MAX + 32];
	const char *rest = below(url, d->source_urls[i]);
	struct hub_repo repo;

	(void)full_name(d->namespace_, d->name, name);
	if (patterns && model && d->on_demand) {
		s->has_models = true;
		rest = hub_take_repo(model, &repo);
		if (!rest || !hub_repo_may_match(&repo, patterns))
			return;
		(void)snprintf(directory, sizeof directory, "%s%s", repo.directory,
			       *rest ? "/snapshots/*" : "");
		add_match(s, name, directory, rest);
		s->model_in = d;
		s->model = repo;
		(void)snprintf(s->in_model, sizeof s->in_model, "%s", rest);
		return;
	}
	if (patterns && model && hub_take_type(&model)) /* a source's URL lacks the type */
		rest = below(model, patterns);
	if (rest)
		add_match(s, name, d->source_paths[i] + (*d->source_paths[i] == '/'), rest);
}

static int read_commit(const struct search *s, char ret[HUB_COMMIT_LEN + 1], struct err *err)
{
	Larder__V1__DatasetName dataset = LARDER__V1__DATASET_NAME__INIT;
	CLEANUP(fd_close) int fd = memfd_create("commit", MFD_CLOEXEC);
	char name[NAME_LABEL_MAX + 1], path[sizeof s->model.directory + 16];
	struct rpc_client *node = NULL;

	if (fd < 0)
		return -errno;
	dataset.namespace_ = s->model_in->namespace_;
	dataset.name = s->model_in->name;
	(void)snprintf(path, sizeof path, "%s/refs/" HUB_DEFAULT_REVISION, s->model.directory);
	rpc_init();
	int r = node_connect(s->instance, name, &node, err);
	if (!r)
		r = node_cat(node, &dataset, (ProtobufCBinaryData){strlen(path), (uint8_t *)path}, fd, err);
	(void)rpc_client_free(node);
	rpc_done();
	ret[HUB_COMMIT_LEN] = '\0';
	return r || pread(fd, ret, HUB_COMMIT_LEN, 0) == HUB_COMMIT_LEN ? r : -EPROTO;
}

/* Replaces the match, which is a model, by a path in its current commit. */
static int match_commit(struct search *s, struct err *err)
{
	char commit[HUB_COMMIT_LEN + 1], name[RECORD_DATASET_MAX], directory[HUB_ID_MAX + 80];
	int r = read_commit(s, commit, err);

	s->node_failed = r != 0;
	if (r)
		return r;
	(void)snprintf(directory, sizeof directory, "%s/snapshots/%s", s->model.directory, commit);
	s->count = 0;
	add_match(s, full_name(s->model_in->namespace_, s->model_in->name, name), directory, s->in_model);
	return 0;
}

static int match_url(struct search *s, const char *scheme, const char *location)
{
	CLEANUP(free_str) char *url = mem_printf("%s%s", scheme, location);

	for (size_t i = 0; url && i < s->status->n_datasets; i++) {
		const Larder__V1__DatasetStatus *d = s->status->datasets[i];
		for (size_t k = 0; k < MIN(d->n_source_urls, d->n_source_paths); k++)
			match_source(s, d, k, url);
	}
	return url ? 0 : -ENOMEM;
}

static int find_by_url(struct search *s, struct err *err)
{
	static const char *const aliases[][2] = {{"s3a://", "s3://"},
						 {"abfs://", "az://"},
						 {"abfss://", "az://"},
						 {"wasbs://", "az://"},
						 {"swebhdfs://", "webhdfs://"},
						 {"file://", "file:"},
						 {"", ""}};
	size_t i = 0;

	while (!text_after(s->text, aliases[i][0]))
		i++;
	CLEANUP(free_str) char *url = mem_printf("%s%s", aliases[i][1], s->text + strlen(aliases[i][0]));
	char *account = url && text_after(url, "az://") ? strpbrk(url + strlen("az://"), "@/") : NULL;
	if (account) /* a source's URL names only the container */
		memmove(account, strchrnul(account, '/'), strlen(strchrnul(account, '/')) + 1);
	int r = url ? ask_node(s, err) : -ENOMEM;
	if (!r)
		r = match_url(s, "", url);
	return r || s->count
		       ? r
		       : err_set(err, -ENOENT, "no Dataset of this instance covers %.300s; see larder status",
				 s->text);
}

/* ---- paths ---- */

/* Resolves the symbolic links in the first @len bytes of @path. Returns the new length of that part, or 0. */
static size_t resolve_start(char path[PATH_MAX], size_t len)
{
	CLEANUP(free_str) char *start = mem_strndup(path, len);
	char real[PATH_MAX];

	if (!start || !realpath(start, real) || strlen(real) + strlen(path + len) >= PATH_MAX)
		return 0;
	size_t real_len = strlen(real);
	len += real_len == 1 && path[len];
	memmove(path + real_len, path + len, strlen(path + len) + 1);
	memcpy(path, real, real_len);
	return real_len;
}

/* Whether @text leads into a mount of Larder. Names in it are not looked up: they may be deleted, or wait for a store. */
static bool find_mount(const char *text, char ret_path[PATH_MAX], struct mount_entry *ret)
{
	CLEANUP(fd_close) int proc_fd = open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC);
	char given[PATH_MAX];
	size_t len = 0;

	(void)snprintf(given, sizeof given, "%s", text);
	for (const char *up = given; (up = strstr(up, "/..")); up++) /* what precedes it may be a link */
		len = strchr("/", up[3]) ? (size_t)(up + 3 - given) : len;
	*ret_path = '\0';
	if ((len && !resolve_start(given, len)) || path_absolute(given, ret_path, NULL) != 0)
		return false;
	for (len = 0; mount_of(proc_fd, ret_path, ret) == 0;) {
		if (mount_is_larder(ret) || mount_is_overlay(ret))
			return true;
		if (!ret_path[len] ||
		    !(len = resolve_start(ret_path, len + 1 + strcspn(ret_path + len + 1, "/"))))
			break;
	}
	return false;
}

/* A mount's source has a path in the directory of its instance. */
static void choose_instance(struct search *s, const struct mount_entry *m)
{
	const char *path = strchrnul(m->source, '/'), *name = below(path, instance_root());

	if (s->instance || (!name && !(name = below(path, INSTANCE_ROOT))))
		return;
	(void)snprintf(s->instance_of_mount, sizeof s->instance_of_mount, "%.*s", (int)strcspn(name, "/"),
		       name);
	s->instance = s->instance_of_mount;
}

static int find_by_path(struct search *s, struct err *err)
{
	char path[PATH_MAX];
	struct mount_entry m;

	if (!find_mount(s->text, path, &m)) {
		int r = ask_node(s, NULL) == 0 ? match_url(s, "file:", path) : 0;
		s->node_failed = false;
		return r || s->count
			       ? r
			       : err_set(err, -EINVAL,
					 "%.300s is not in a mount of Larder; see larder status", s->text);
	}
	const char *given = s->instance;
	choose_instance(s, &m);
	int r = ask_node(s, err);
	for (size_t i = 0; !r && !s->count && i < s->status->n_mounts; i++) {
		const char *rest = below(path, m.point);
		if (rest && strcmp(s->status->mounts[i]->target, m.point) == 0)
			add_match(s, s->status->mounts[i]->dataset, "", rest);
	}
	return r || s->count
		       ? r
		       : err_set(err, -EINVAL, "%.300s is not a mount point of that instance; %s", m.point,
				 given ? "leave out --instance" : "for a bind mount, write DATASET:/PATH");
}

/* ---- words ---- */

/* Saves a call to the node in the usual case. */
static bool is_mounted_dataset(const char *instance, const char *dataset)
{
	char name[NAME_LABEL_MAX + 1];
	struct record record = {0};
	bool found = false;

	instance_root_select(instance);
	CLEANUP(fd_close) int root = instance_root_open();
	CLEANUP(fd_close)
	int run = instance_choose(root, instance, name, NULL)
			  ? -1
			  : openat(root, name, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (run < 0 || record_read(run, &record) != 0)
		return false;
	for (size_t i = 0; i < record.target_count; i++)
		found |= strcmp(record.targets[i].dataset, dataset) == 0;
	record_done(&record);
	return found;
}

/* A Dataset's name comes first, then a relative path that exists, then a model, then a path that may have existed. */
static int find_by_word(struct search *s, struct err *err)
{
	char wanted[RECORD_DATASET_MAX] = "", name[RECORD_DATASET_MAX], path[PATH_MAX];
	struct dataset_ref ref;
	struct mount_entry m;
	struct stat st;

	if (dataset_ref_parse_at(s->text, &ref, NULL) == 0 &&
	    (ref.has_path || is_mounted_dataset(s->instance, full_name(ref.namespace_, ref.name, wanted))))
		return 0;
	int r = ask_node(s, err);
	for (size_t i = 0; !r && i < s->status->n_datasets; i++)
		if (strcmp(full_name(s->status->datasets[i]->namespace_, s->status->datasets[i]->name, name),
			   wanted) == 0)
			return 0;
	bool is_in_mount = find_mount(s->text, path, &m);
	bool is_past_path = is_in_mount && s->flags & OPERAND_PAST && !strchr(s->text, '@');

	if ((is_in_mount && (path_is_glob(s->text) || lstat(path, &st) == 0)) || (r && is_past_path))
		return find_by_path(s, err);
	if (r)
		return *wanted ? r : 0; /* the command says what is wrong with a name */
	r = match_url(s, "hf://", s->text);
	if (!r && !s->count && is_past_path)
		return find_by_path(s, err);
	if (!r && !s->count && s->has_models) /* no failure: a job may wait for a Dataset of that name */
		term_line(stderr, "larder: note: no Dataset's huggingFace.repos covers a model %.200s",
			  s->text);
	return r;
}

/* NAME://PATH is also a path in a Dataset. */
static bool is_url(const char *text)
{
	static const char *const schemes[] = {"s3",      "s3a",      "gs", "az",  "abfs", "abfss", "wasbs",
					      "webhdfs", "swebhdfs", "hf", "oci", "http", "https", "file"};

	for (size_t i = 0; i < LENGTH(schemes); i++) {
		const char *rest = text_after(text, schemes[i]);
		if (rest && text_after(rest, "://"))
			return true;
	}
	return false;
}

static int find(struct search *s, struct err *err)
{
	if (!s->text)
		return s->flags & OPERAND_NEEDED ? find_only(s, err) : 0;
	if (!*s->text || strlen(s->text) >= PATH_MAX)
		return 0;
	if (is_url(s->text))
		return find_by_url(s, err);
	return *s->text == '/' || *s->text == '.' ? find_by_path(s, err) : find_by_word(s, err);
}

/* ---- PATH@WHEN and URL@WHEN ---- */

/* Whether the match is a pattern, or something that the Dataset has now. */
static bool match_exists(const struct search *s)
{
	CLEANUP(message_free) ProtobufCMessage *entry = NULL;
	char name[NAME_LABEL_MAX + 1];
	struct rpc_client *node = NULL;
	struct dataset_ref ref;
	struct path_at where;

	if (dataset_ref_parse(s->result, &ref, NULL) != 0 || path_is_glob(ref.path) ||
	    path_at_init(&where, &ref, NULL) != 0)
		return true;
	rpc_init();
	int r = node_connect(s->instance, name, &node, NULL);
	if (!r)
		r = rpc_unary(node, "/larder.v1.Node/Stat", &where.request.base,
			      &larder__v1__entry__descriptor, NODE_CALL_NS, false, &entry, NULL);
	(void)rpc_client_free(node);
	rpc_done();
	return r != -ENOENT;
}

/* The "@" before a WHEN at the end of a path or URL, or NULL. */
static const char *find_when(const struct search *s)
{
	const char *at = s->text && s->flags & OPERAND_WHEN ? strrchr(s->text, '@') : NULL;
	Larder__V1__When when;

	return at && at[1] && strlen(at + 1) <= WHEN_TEXT_MAX &&
			       (strchr("/.", *s->text) || is_url(s->text)) &&
			       when_parse(at + 1, clock_wall_ns(), &when, NULL) == 0
		       ? at
		       : NULL;
}

static int find_with_when(struct search *s, struct err *err)
{
	const char *text = s->text, *at = find_when(s);
	int r = find(s, err);

	if (!at || s->node_failed || (!r && (s->count != 1 || match_exists(s))))
		return r;
	CLEANUP(free_str) char *bare = mem_strndup(text, (size_t)(at - text));
	s->text = bare;
	s->count = 0;
	*s->names = '\0';
	s->model_in = NULL;
	r = bare ? find(s, err) : -ENOMEM;
	s->text = text;
	size_t len = strcspn(s->result, ":");
	CLEANUP(free_str) char *result = mem_printf("%.*s%s%s", (int)len, s->result, at, s->result + len);
	if (!r && (!result || snprintf(s->result, sizeof s->result, "%s", result) >= (int)sizeof s->result))
		r = -ENOMEM;
	return r;
}

const char *operand_instance_of(const char *path)
{
	static struct search s;
	char absolute[PATH_MAX];
	struct mount_entry m;

	s.instance = NULL;
	if (find_mount(path, absolute, &m))
		choose_instance(&s, &m);
	return s.instance;
}

int operand_resolve(const char **instance, const char **operand, unsigned flags)
{
	static struct search s;
	struct err err = {0};

	s = (struct search){.instance = *instance, .text = *operand, .flags = flags};
	int r = find_with_when(&s, &err);
	if (!r && s.count == 1 && s.model_in && flags & OPERAND_COMMIT)
		r = match_commit(&s, &err);
	larder__v1__status_reply__free_unpacked(TAKE(s.status), NULL);
	if (!r && s.count > 1)
		r = err_set(&err, -EINVAL, "several Datasets fit; name one of %s", s.names);
	if (r)
		return command_fail(s.node_failed ? EXIT_FAILED : EXIT_USAGE, &err, r);
	*instance = s.instance;
	*operand = s.count ? s.result : s.text;
	return -1;
}
