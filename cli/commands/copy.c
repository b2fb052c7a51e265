/*
 * larder cp, undelete and snapshot.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/commands/job_watch.h"
#include "cli/moment.h"
#include "cli/when.h"
#include "common/base/clock.h"
#include "common/base/text.h"
#include "common/dataset/dataset.h"
#include "common/message.h"

#define NEEDS_TIME "undelete needs a time at which the files existed, like --at \"10m ago\" or PATH@yesterday"

struct copy_operand {
	char text[DATASET_FULL_MAX + PATH_MAX + 2], path[PATH_MAX];
	struct dataset_ref ref;
	bool takes_when;      /* set by the caller */
	bool names_directory; /* its path ended in a slash */
};

/* Copies the name, because operand_resolve() reuses its memory. @instance may be NULL. */
static void keep_instance(struct common_options *o, const char *instance)
{
	static char kept[NAME_LABEL_MAX + 1];

	if (!instance || o->instance)
		return;
	(void)snprintf(kept, sizeof kept, "%s", instance);
	o->instance = kept;
}

/* Returns -1 to go on, or else the exit status. */
static int read_copy_operand(struct common_options *o, const char *operand, struct copy_operand *ret)
{
	const char *instance = o->instance;
	char relative[PATH_MAX];
	struct err err = {0};

	/* Inside a mount, or if it leads into one, a word without a colon is a path, also if nothing has that name yet. */
	if (*operand && !strchr("/.", *operand) && !strchr(operand, ':') &&
	    (operand_instance_of(".") || (strchr(operand, '/') && operand_instance_of(operand))) &&
	    snprintf(relative, sizeof relative, "./%s", operand) < (int)sizeof relative)
		operand = relative;
	ret->names_directory = *operand && operand[strlen(operand) - 1] == '/';
	int status =
		operand_resolve(&instance, &operand, OPERAND_NEEDED | (ret->takes_when ? OPERAND_WHEN : 0));
	if (status >= 0)
		return status;
	(void)snprintf(ret->text, sizeof ret->text, "%s", operand);
	int r = (ret->takes_when ? dataset_ref_parse_at : dataset_ref_parse)(ret->text, &ret->ref, &err);
	if (!r && o->instance && instance && strcmp(o->instance, instance) != 0)
		r = err_set(&err, -EINVAL, "both paths must belong to the same instance");
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	keep_instance(o, instance);
	size_t len = strlen(ret->ref.path);
	while (len && ret->ref.path[len - 1] == '/')
		len--;
	if (snprintf(ret->path, sizeof ret->path, "%.*s", (int)len, ret->ref.path) >= (int)sizeof ret->path)
		return command_fail(EXIT_USAGE, &err, err_set(&err, -ENAMETOOLONG, "a path is too long"));
	return -1;
}

static int refuse(const char *why)
{
	struct err err = {0};

	return command_fail(EXIT_USAGE, &err, err_set(&err, -EINVAL, "%s", why));
}

/* @copy and @snapshot may be NULL. */
static int run(const struct common_options *o, struct dataset_ref *dataset, Larder__V1__CopySpec *copy,
	       Larder__V1__SnapshotSpec *snapshot)
{
	Larder__V1__JobSpec q = LARDER__V1__JOB_SPEC__INIT;
	Larder__V1__When when;
	struct err err = {0};
	int r = when_read(dataset->when, &when, &err);

	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	q.when = *dataset->when ? &when : NULL;
	q.kind = copy ? LARDER__V1__JOB_SPEC__KIND__COPY : LARDER__V1__JOB_SPEC__KIND__SNAPSHOT;
	q.namespace_ = dataset->namespace_;
	q.dataset = dataset->name;
	q.concurrency = o->concurrency;
	q.copy = copy;
	q.snapshot = snapshot;
	return job_watch_once(o, &q);
}

/* Without @to, the files return to where they were. */
static Larder__V1__CopySpec copy_spec(const struct common_options *o, char *from, struct copy_operand *to)
{
	Larder__V1__CopySpec copy = LARDER__V1__COPY_SPEC__INIT;

	copy.from = from;
	copy.recursive = true;
	copy.confirmed = o->yes;
	copy.merge = o->merge;
	copy.force = o->force;
	copy.dry_run = o->dry_run;
	if (to) {
		copy.to_namespace = to->ref.namespace_;
		copy.to_dataset = to->ref.name;
		copy.to = to->path;
		copy.to_is_directory = to->names_directory;
	}
	return copy;
}

static int cp(const struct command *self, int argc, char **argv)
{
	struct copy_operand from = {.takes_when = true}, to = {0};
	struct common_options o;
	int status = common_options_read(self, argc, argv, 2, 2, &o);

	if (status >= 0 || (status = read_copy_operand(&o, o.operand, &from)) >= 0 ||
	    (status = read_copy_operand(&o, o.more[0], &to)) >= 0)
		return status;
	Larder__V1__CopySpec copy = copy_spec(&o, from.path, &to);
	copy.recursive = o.recursive;
	copy.from_is_directory = from.names_directory;
	copy.consistent = o.consistent;
	return run(&o, &from.ref, &copy, NULL);
}

const struct command cp_command = {"cp",
				   "DATASET[@WHEN]:/FROM DATASET:/TO",
				   "copy files inside the store, without replacing any",
				   cp,
				   NULL,
				   0};

static int undelete(const struct command *self, int argc, char **argv)
{
	struct copy_operand from = {0}, to = {0};
	struct common_options o;
	struct err err = {0};
	int64_t at_ns = 0;
	int status = common_options_read(self, argc, argv, 1, 1, &o);

	if (status >= 0)
		return status;
	from.takes_when = !o.at; /* beside --at, an "@" is part of the name */
	int r = o.at ? when_read_time(o.at, &at_ns, &err) : 0;
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	if (!o.at && !strchr(o.operand, '@'))
		return refuse(NEEDS_TIME);
	if ((status = read_copy_operand(&o, o.operand, &from)) >= 0 ||
	    (o.to && (status = read_copy_operand(&o, o.to, &to)) >= 0))
		return status;
	if (!o.at && !*from.ref.when)
		return refuse(NEEDS_TIME);
	if (!o.at && (r = when_read_time(from.ref.when, &at_ns, &err)) != 0)
		return command_fail(EXIT_USAGE, &err, r);
	*from.ref.when = '\0';
	Larder__V1__CopySpec copy = copy_spec(&o, from.path, o.to ? &to : NULL);
	copy.at_ns = at_ns;
	return run(&o, &from.ref, &copy, NULL);
}

const struct command undelete_command = {
	"undelete", "DATASET@TIME:/PATH", "bring files back from the versions of a bucket", undelete, NULL,
	0};

/* ---- snapshots ---- */

struct action {
	const char *name, *operands;
	int least, most; /* operands after the action */
	Larder__V1__SnapshotSpec__Action action;
	bool restores;
};

static const struct action actions[] = {
	{"create", "DATASET[:/DIR] NAME", 2, 2, LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE, false},
	{"list", "[DATASET [NAME]]", 0, 2, LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST, false},
	{"verify", "DATASET NAME", 2, 2, LARDER__V1__SNAPSHOT_SPEC__ACTION__VERIFY, false},
	{"delete", "DATASET NAME", 2, 2, LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE, false},
	{"restore", "DATASET NAME [TARGET:/DIR]", 2, 3, LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST, true},
};

static int find_action(const struct common_options *o, const struct action **ret, struct err *err)
{
	const struct action *a = actions;

	while (a < actions + LENGTH(actions) && strcmp(a->name, o->operand) != 0)
		a++;
	if (a == actions + LENGTH(actions))
		return err_set(err, -EINVAL,
			       "\"%.80s\" is not one of create, list, verify, delete and restore",
			       o->operand);
	if (o->operand_count - 1 < a->least || o->operand_count - 1 > a->most)
		return err_set(err, -EINVAL, "usage: larder snapshot %s %s", a->name, a->operands);
	*ret = a;
	const char *option = o->path      ? "--path"
			     : o->merge   ? "--merge"
			     : o->dry_run ? "--dry-run"
			     : o->to      ? "--to"
					  : NULL;
	return option && !a->restores
		       ? err_set(err, -EINVAL, "%s is only for larder snapshot restore", option)
		       : 0;
}

/* A path in a mount only selects its Dataset. Returns -1 to go on, or else the exit status. */
static int read_dataset(struct common_options *o, const char *operand, struct dataset_ref *ret)
{
	const char *instance = o->instance;
	struct err err = {0};
	int status = operand_resolve(&instance, &operand, OPERAND_NEEDED | OPERAND_WHOLE);

	if (status >= 0)
		return status;
	keep_instance(o, instance);
	int r = dataset_ref_parse_name(operand, ret, &err);
	return r ? command_fail(EXIT_USAGE, &err, r) : -1;
}

/* Leaves out the empty parts of @given, and those that are ".". Returns false if it is too long. */
static bool clean_path(const char *given, char ret[PATH_MAX])
{
	size_t at = 0;

	if (strlen(given) >= PATH_MAX)
		return false;
	*ret = '\0';
	for (size_t len; *(given += strspn(given, "/")); given += len) {
		len = strcspn(given, "/");
		if (len != 1 || *given != '.')
			at += (size_t)snprintf(ret + at, PATH_MAX - at, "%s%.*s", at ? "/" : "", (int)len,
					       given);
	}
	return true;
}

static int restore(struct common_options *o, struct dataset_ref *dataset, Larder__V1__SnapshotSpec *snapshot)
{
	struct copy_operand to = {0};
	char path[PATH_MAX];
	const char *target = o->to ? o->to : o->more[2];

	if (o->to && o->more[2])
		return refuse("give the target either as the last argument or with --to");
	int status = target ? read_copy_operand(o, target, &to) : -1;
	if (status >= 0)
		return status;
	if (!clean_path(o->path ? o->path : "", path))
		return refuse("a path is too long");
	Larder__V1__CopySpec copy = copy_spec(o, path, target ? &to : NULL);
	return run(o, dataset, &copy, snapshot);
}

/* Rewrites DATASET@NAME[:/PATH], MOUNT@NAME and DATASET @NAME as DATASET NAME [--path PATH]. Returns -1, or the exit status. */
static int split_snapshot_name(struct common_options *o)
{
	static struct dataset_ref ref;
	static char dataset[PATH_MAX];
	const char *word = o->more[0], *at = word ? strrchr(word, '@') : NULL, *name;

	if (o->more[1] && *o->more[1] == '@') {
		o->more[1]++;
		return -1;
	}
	if (!at || strcmp(o->operand, "create") == 0)
		return -1;
	if (!strstr(word, "://") && dataset_ref_parse_at(word, &ref, NULL) == 0 && *ref.when) {
		at = strchr(word, '@');
		name = ref.when;
	} else if (strchr(at, '/') || (at != word && !strstr(word, "://") &&
				       (!strchr("/.", *word) || access(word, F_OK) == 0))) {
		return -1;
	} else {
		name = at + 1;
	}
	if (o->more[2] || (*ref.when && *ref.path && o->path))
		return refuse("usage: larder snapshot restore DATASET@NAME[:/PATH] [TARGET:/DIR]");
	(void)snprintf(dataset, sizeof dataset, "%.*s", (int)(at - word), word);
	o->path = *ref.when && *ref.path ? ref.path : o->path;
	o->more[2] = o->more[1];
	o->more[1] = text_after(name, "snapshot=") ? text_after(name, "snapshot=") : name;
	o->more[0] = *dataset ? dataset : NULL;
	o->operand_count++;
	return -1;
}

static int snapshot(const struct command *self, int argc, char **argv)
{
	Larder__V1__SnapshotSpec spec = LARDER__V1__SNAPSHOT_SPEC__INIT;
	struct copy_operand of = {0};
	const struct action *a = NULL;
	struct common_options o;
	struct err err = {0};
	int r, status = common_options_read(self, argc, argv, 1, 4, &o);

	if (status >= 0 || (status = split_snapshot_name(&o)) >= 0)
		return status;
	if ((r = find_action(&o, &a, &err)) != 0)
		return command_fail(EXIT_USAGE, &err, r);
	bool creates = a->action == LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE;
	status = creates ? read_copy_operand(&o, o.more[0], &of) : read_dataset(&o, o.more[0], &of.ref);
	if (status >= 0)
		return status;
	spec.action = a->action;
	spec.name = message_text(o.more[1] ? o.more[1] : "");
	spec.policy = message_text(o.policy ? o.policy : "");
	spec.path = of.path;
	spec.confirmed = o.yes;
	return a->restores ? restore(&o, &of.ref, &spec) : run(&o, &of.ref, NULL, &spec);
}

const struct command snapshot_command = {
	"snapshot",
	"ACTION DATASET [NAME]",
	"back files up, and bring them back: create, list, verify, delete, restore\n\n"
	"  create DATASET[:/DIR] NAME          save the directory as it is now\n"
	"  list [DATASET [NAME]]               show the snapshots\n"
	"  verify DATASET NAME                 read and check every copy\n"
	"  delete DATASET NAME                 delete the snapshot and its copies\n"
	"  restore DATASET NAME [TARGET:/DIR]  create its files where they were, or in DIR\n\n"
	"DATASET@NAME stands for DATASET NAME, and DATASET@NAME:/PATH adds --path.",
	snapshot,
	NULL,
	0};
