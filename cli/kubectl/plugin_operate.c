/*
 * kubectl larder load, evict - makes the object, and watches it until it has ended.
 *
 * The watch is of a list with one name in it: watching by the name alone, kubectl drops the first event for one that it has shown,
 * and so the end, if that came just then. A list does not tell of an object that was gone before it began, so the object is asked
 * for whenever a watch has ended, or has begun with silence.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "cli/kubectl/operation.h"
#include "cli/kubectl/plugin.h"
#include "cli/kubectl/report.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"

#define SILENCE_NS (5 * NS_PER_S)
#define FAILURES_MAX \
	6 /* of watches in a row, each with a second more of pause: an API server may be restarted */

struct follower {
	const struct words *w;
	struct words named; /* the same for the Dataset of a claim */
	char namespace_[NAME_LABEL_MAX + 1], name[NAME_LABEL_MAX + 1];
	const char *resource;
	cJSON *object;  /* owned: as it was seen last */
	char told[128]; /* attempt and reason that were told last */
	struct progress_line line;
	unsigned failures;
};

/* ---- telling ---- */

/* Why it waits is told once, and stays on the screen. */
static void show(struct follower *f)
{
	const cJSON *c = condition_find(json_at(f->object, "status"), "Complete");
	char progress[OPERATION_LINE_MAX], state[sizeof f->told];

	if (f->w->json || !c || operation_outcome(f->object) >= 0)
		return;
	(void)snprintf(state, sizeof state, "%" PRIu64 " %.80s", json_number(f->object, "status.attempts"),
		       json_text(c, "reason"));
	if (json_is(c, "reason", "Running")) {
		if (*operation_progress(f->object, progress))
			progress_line_show(&f->line, progress, clock_mono_ns());
	} else if (strcmp(state, f->told) != 0) {
		progress_line_clear(&f->line);
		term_line(stderr, "waiting: %s: %s", json_text(c, "reason"), json_text(c, "message"));
		operation_print_failures(stderr, "  ", f->object);
	}
	memcpy(f->told, state, sizeof state);
}

static int tell_end(const struct follower *f)
{
	const cJSON *failed = condition_find(json_at(f->object, "status"), "Failed");
	int status = operation_outcome(f->object);
	char progress[OPERATION_LINE_MAX];
	struct err err = {0};

	if (f->w->json)
		status = plugin_print_json(status, f->object);
	else if (status != EXIT_FAILED)
		(void)puts(operation_progress(f->object, progress));
	if (operation_outcome(f->object) == EXIT_GOOD)
		return status;
	(void)fflush(stdout);
	operation_print_failures(stderr, "kubectl larder: ", f->object);
	return plugin_fail(status, &err,
			   err_set(&err, -EIO, "%s/%s has failed: %s: %.300s%s%s", operation_kind(f->object),
				   f->name, json_text(failed, "reason"), json_text(failed, "message"),
				   *report_remedy(failed) ? ". " : "", report_remedy(failed)));
}

/* ---- following ---- */

/* Takes @object. 1: it has ended; 0: not yet; -ENOENT: it is gone without. */
static int see(struct follower *f, cJSON *object, bool is_gone)
{
	if (!json_is(object, "metadata.uid", json_text(f->object, "metadata.uid"))) {
		cJSON_Delete(object);
		return -ENOENT;
	}
	cJSON_Delete(f->object);
	f->object = object;
	show(f);
	return operation_outcome(object) >= 0 ? 1 : is_gone ? -ENOENT : 0;
}

/* As see(), or an error of kubectl_json(). */
static int ask(struct follower *f, struct err *err)
{
	const struct kubectl_call call = {.namespace_ = f->namespace_, .args = {"get", f->resource, f->name}};
	cJSON *object = NULL;
	int r = kubectl_json(f->w, &call, &object, err);

	return r ? r : see(f, object, false);
}

static int see_event(struct follower *f, const char *line, size_t len, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *event = cJSON_ParseWithLength(line, len);

	if (json_is(event, "type", "ERROR"))
		return err_set(err, -EIO, "%s", json_text(event, "object.message"));
	if (!json_is(event, "object.metadata.name", f->name))
		return err_set(err, -EPROTO, "kubectl printed \"%.*s\" instead of a watch event",
			       (int)MIN(len, 80u), line);
	f->failures = 0;
	return see(f, cJSON_DetachItemFromObjectCaseSensitive(event, "object"),
		   json_is(event, "type", "DELETED"));
}

/* Returns 0. */
static int see_silence(struct follower *f)
{
	if (!f->w->json && !json_at(f->object, "status") && !f->told[0]) {
		term_line(stderr, "waiting: " REPORT_UNSEEN "; if this persists, run kubectl larder doctor");
		(void)snprintf(f->told, sizeof f->told, "unseen");
	}
	show(f);
	return 0;
}

/* One watch. As ask(); 0: the API server has ended it, as it does now and then. */
static int watch(struct follower *f, struct err *err)
{
	char selector[sizeof "metadata.name=" + NAME_LABEL_MAX];
	const struct kubectl_call call = {.namespace_ = f->namespace_,
					  .args = {"get", f->resource, "--field-selector", selector,
						   "--watch", "--output-watch-events", "--output=json"},
					  .lasts = true};
	CLEANUP(kubectl_free) struct kubectl *k = NULL;
	const char *line;
	size_t len;

	(void)snprintf(selector, sizeof selector, "metadata.name=%s", f->name);
	int r = kubectl_start(f->w, &call, &k, err);
	for (bool has_spoken = false; !r;) {
		r = kubectl_line(k, clock_mono_ns() + SILENCE_NS, &line, &len, err);
		if (r == 0)
			break;
		has_spoken = has_spoken || r > 0;
		if (r > 0)
			r = see_event(f, line, len, err);
		else if (r == -ETIMEDOUT)
			r = has_spoken ? see_silence(f) : ask(f, err);
	}
	return r;
}

/* 0: it has ended. */
static int follow(struct follower *f, struct err *err)
{
	int r = watch(f, err);

	while (r <= 0 && r != -ENOENT && r != -EACCES && (!r || ++f->failures < FAILURES_MAX)) {
		(void)sleep(MAX(f->failures, 1u));
		r = ask(f, err);
		if (!r)
			r = watch(f, err);
	}
	progress_line_clear(&f->line);
	if (r == -ENOENT)
		return err_set(err, r, "%s/%s was deleted before it finished; its work so far is not undone",
			       operation_kind(f->object), f->name);
	return r > 0 ? 0
		     : err_wrap(err, r, "%s/%s continues, but cannot be watched", operation_kind(f->object),
				f->name);
}

/* ---- making ---- */

/* An object would wait for a dataset that is not there, but here that is a slip. Who may not look is taken at their word. */
static int find_dataset(const struct words *w, struct words *named, struct target *t, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
	int r = plugin_dataset_or_claim(w, named, t, &dataset, err);

	return r == -EACCES && !*t->volume ? 0 : r;
}

static int create(struct follower *f, const cJSON *wanted, struct err *err)
{
	char *text = cJSON_PrintUnformatted(wanted);
	const struct kubectl_call call = {
		.namespace_ = f->w->namespace_, .args = {"create", "--filename=-"}, .input = text};
	int r = text ? kubectl_json(f->w, &call, &f->object, err) : err_set(err, -ENOMEM, "out of memory");

	cJSON_free(text);
	if (r)
		return r;
	const char *namespace_ = json_text(f->object, "metadata.namespace"),
		   *name = json_text(f->object, "metadata.name");
	if (!name_label_valid(namespace_) || !name_label_valid(name))
		return err_set(err, -EPROTO, "kubectl create returned the invalid name \"%.80s/%.80s\"",
			       namespace_, name);
	(void)snprintf(f->namespace_, sizeof f->namespace_, "%s", namespace_);
	(void)snprintf(f->name, sizeof f->name, "%s", name);
	return 0;
}

static int run(struct follower *f, cJSON *wanted)
{
	const char *kind = operation_kind(wanted);
	struct err err = {0};
	struct target t;
	int r = find_dataset(f->w, &f->named, &t, &err);

	f->w = &f->named;
	if (!r && *t.volume)
		r = operation_aim_at(wanted, t.name, t.directory, &err);
	if (!r)
		r = create(f, wanted, &err);
	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	if (f->w->given[WORD_DETACH] && f->w->json)
		return plugin_print_json(EXIT_GOOD, f->object);
	if (f->w->given[WORD_DETACH]) {
		term_line(stdout, "%s/%s", kind, f->name);
		return EXIT_GOOD;
	}
	if (!f->w->json)
		term_line(stderr,
			  "%s/%s created in namespace %s; it continues after Ctrl-C unless you delete it",
			  kind, f->name, f->namespace_);
	r = follow(f, &err);
	return r ? plugin_fail(EXIT_FAILED, &err, r) : tell_end(f);
}

static int operate(const struct words *w, const char *resource)
{
	struct follower f = {.w = w, .resource = resource, .line = progress_line_on(stderr)};
	struct path_list list = {.count = 0};
	CLEANUP(cJSON_Delete) cJSON *wanted = NULL;
	struct err err = {0};
	int r = w->given[WORD_LIST] ? path_list_read(w->given[WORD_LIST], &list, &err) : 0;

	if (!r)
		r = operation_make(w, &list, &wanted, &err);
	path_list_done(&list);
	if (r)
		return plugin_fail(r == -ENOMEM ? EXIT_FAILED : EXIT_USAGE, &err, r);
	int status = run(&f, wanted);
	cJSON_Delete(f.object);
	return status;
}

int plugin_load(const struct words *w)
{
	return *w->when ? plugin_load_earlier(w) : operate(w, "dataloads.larder.dev");
}

int plugin_evict(const struct words *w)
{
	return operate(w, "dataevicts.larder.dev");
}
