/*
 * kubectl larder sync, flush - set a Dataset's sync annotation and wait for the operator to report the outcome in status.sync.
 */
#include <errno.h>
#include <string.h>
#include <inttypes.h>
#include <unistd.h>

#include "api/volume.h"
#include "cli/kubectl/plugin.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"

#define FAILURES_MAX 10 /* polls in a row: an API server may be restarting */
#define NOTICE_POLLS 10

/* A later request by someone else replaces ours, and its listing starts after ours would have. */
static const char *request_of(const cJSON *dataset)
{
	return json_string(json_member(json_at(dataset, "metadata.annotations"), ANNOTATION_SYNC));
}

/* Replaces *dataset until it has the outcome. */
static int await_outcome(const struct words *w, cJSON **dataset, struct err *err)
{
	for (int polls = 0, failures = 0;; polls++) {
		const cJSON *status = json_at(*dataset, "status"),
			    *stalled = condition_find(status, "Stalled");
		cJSON *next = NULL;
		if (!*request_of(*dataset))
			return err_set(err, -ECANCELED,
				       "the annotation " ANNOTATION_SYNC
				       " was removed before the sync finished");
		if (json_is(status, "sync.request", request_of(*dataset)))
			return 0;
		if (condition_holds(status, "Stalled") &&
		    json_number(stalled, "observedGeneration") ==
			    json_number(*dataset, "metadata.generation"))
			return err_set(err, -EINVAL, "the Dataset's spec is invalid: %s",
				       json_text(stalled, "message"));
		if (polls == NOTICE_POLLS && !w->json)
			term_line(
				stderr,
				"waiting for the sync, which continues after Ctrl-C; if it seems stuck, run kubectl larder doctor");
		(void)sleep(1);
		int r = plugin_dataset(w, &next, err);
		failures = r ? failures + 1 : 0;
		if (r == -ENOENT || r == -EACCES || failures == FAILURES_MAX)
			return r;
		if (!r) {
			cJSON_Delete(*dataset);
			*dataset = next;
		}
	}
}

static int request_sync(const struct words *w, bool flush, cJSON **ret, struct err *err)
{
	char now[JSON_TIME_MAX], annotation[sizeof ANNOTATION_SYNC + JSON_TIME_MAX + sizeof SYNC_LISTS_ONLY];
	const struct kubectl_call call = {
		.namespace_ = w->namespace_,
		.args = {"annotate", "--overwrite", "datasets.larder.dev", w->dataset, annotation}};
	CLEANUP(cJSON_Delete) cJSON *before = NULL;
	int r = plugin_dataset(w, &before, err); /* it suggests the nearest name */

	(void)snprintf(annotation, sizeof annotation, ANNOTATION_SYNC "=%s%s",
		       json_time_format(clock_wall_ns(), true, now),
		       flush || !json_at(before, "spec.write") ? "" : SYNC_LISTS_ONLY);
	if (!r && json_at(before, "metadata.deletionTimestamp"))
		return err_set(err, -EINVAL, "dataset %s is being deleted", w->dataset);
	if (!r && flush && !json_at(before, "spec.write"))
		return err_set(err, -EROFS, "dataset %s is read-only, so there is nothing to flush",
			       w->dataset);
	return r ? r : kubectl_json(w, &call, ret, err);
}

static int run(const struct words *w, bool flush)
{
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
	struct err err = {0};
	bool waits = !w->given[WORD_DETACH];

	if (w->path_count)
		return plugin_fail(EXIT_USAGE, &err,
				   err_set(&err, -EINVAL, "%s the whole dataset and takes no path",
					   flush ? "flush uploads" : "sync lists"));
	int r = request_sync(w, flush, &dataset, &err);
	struct target claim;
	if (r == -ENOENT && flush && plugin_claim(w, w->namespace_, w->dataset, &claim))
		return plugin_flush_claim(w, &claim);
	struct words named;
	CLEANUP(cJSON_Delete) cJSON *of_claim = NULL;
	if (r == -ENOENT && !flush &&
	    (r = plugin_dataset_or_claim(w, &named, &claim, &of_claim, &err)) == 0) {
		w = &named;
		r = request_sync(w, flush, &dataset, &err);
	}
	if (!r && waits)
		r = await_outcome(w, &dataset, &err);
	if (!r && waits && flush && strstr(request_of(dataset), SYNC_LISTS_ONLY))
		r = err_set(&err, -EAGAIN, "a sync has replaced the request for this flush; run it again");
	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	const cJSON *outcome = json_at(dataset, "status.sync");
	bool failed = waits && !json_is(outcome, "result", "Complete");
	if (w->json)
		return plugin_print_json(failed ? EXIT_FAILED : EXIT_GOOD, dataset);
	if (failed)
		return plugin_fail(EXIT_FAILED, &err,
				   err_set(&err, -EIO, "the %s failed: %s", flush ? "flush" : "sync",
					   json_text(outcome, "message")));
	if (waits && flush)
		term_line(stdout, "%s",
			  json_at(dataset, "spec.sources") ? "all earlier writes are in the store"
			  : json_is(dataset, "spec.write.mode", "Cache")
				  ? "a Cache dataset has no store, so a flush saves nothing"
				  : "a Scratch dataset has no store, so a flush saves nothing");
	else if (waits)
		term_line(stdout, "sync %s; the latest version is %" PRIu64, json_text(outcome, "message"),
			  json_number(outcome, "version"));
	else
		term_line(stdout, "dataset/%s", w->dataset);
	return EXIT_GOOD;
}

int plugin_sync(const struct words *w)
{
	return run(w, false);
}

int plugin_flush(const struct words *w)
{
	return run(w, true);
}
