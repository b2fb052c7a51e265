#include "cli/commands/du.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/console/top.h"
#include "cli/output/terminal.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/task.h"

static const char *const counters[] = {"files", "bytes", "cached_bytes", "staged_bytes"};

struct report {
	const struct console_source *source;
	const struct dataset_ref *where;
	bool is_json;
	pthread_mutex_t lock; /* guards the rest, and the output */
	cJSON *all;
	cJSON *directories;
	uint64_t sums[LENGTH(counters)];
	bool is_complete, is_printed;
	char last[NAME_MAX + 1]; /* the name that was listed last */
};

static int add_entry(struct report *r, const cJSON *e)
{
	const cJSON *total = json_at(e, "total");
	size_t len = MIN(strlen(json_text(e, "hex")) / 2, sizeof r->last - 1);

	r->last[len] = 0;
	if (hex_decode(json_text(e, "hex"), (uint8_t *)r->last, len) != 0)
		return -EPROTO;
	if (json_is(e, "type", "file")) {
		r->sums[0]++;
		r->sums[1] += json_number(e, "bytes");
		r->sums[2] += json_number(e, "cached_bytes");
		r->sums[3] += cJSON_IsTrue(json_at(e, "staged")) ? json_number(e, "bytes") : 0;
	}
	if (!json_is(e, "type", "directory"))
		return 0;
	if (!total)
		return -ERR_UNSUPPORTED;
	for (size_t i = 0; i < LENGTH(counters); i++)
		r->sums[i] += json_number(total, counters[i]);
	r->is_complete &= cJSON_IsTrue(json_at(total, "complete"));
	cJSON *row = cJSON_Duplicate(total, true);
	return json_put(r->directories, NULL, row) &&
			       json_put(row, "name", json_make("$s", json_text(e, "name")))
		       ? 0
		       : -ENOMEM;
}

/* The lock is held. With @yields, it is released while the node counts. */
static int collect(struct report *report, uint32_t seconds, bool yields, struct err *err)
{
	int64_t end_ns = clock_mono_ns() + seconds * NS_PER_S;
	bool more = true;
	int r = 0;

	for (int64_t left_ns; more && !r && (left_ns = end_ns - clock_mono_ns()) > 0;) {
		cJSON *page = NULL;
		char after[sizeof report->last];

		memcpy(after, report->last, sizeof after);
		if (yields)
			(void)pthread_mutex_unlock(&report->lock);
		r = report->source->browse(report->source->ctx, report->where, after,
					   (uint32_t)((left_ns + NS_PER_S - 1) / NS_PER_S), &page, err);
		if (yields)
			(void)pthread_mutex_lock(&report->lock);
		json_for_each (e, json_at(page, "entries"))
			r = r ? r : add_entry(report, e);
		more = cJSON_IsTrue(json_at(page, "more"));
		cJSON_Delete(page);
	}
	report->is_complete &= !more;
	return r;
}

static void print_row(const cJSON *row, const char *name, const char *suffix)
{
	char size[16], cached[16], staged[16];

	bytes_format(json_number(row, "bytes"), size);
	bytes_format(json_number(row, "cached_bytes"), cached);
	bytes_format(json_number(row, "staged_bytes"), staged);
	term_line(stdout, "%10s %3u%% %10s %10s %10" PRIu64 "  %s%s%s%s%s", cached,
		  human_percent(json_number(row, "cached_bytes"), json_number(row, "bytes")), staged, size,
		  json_number(row, "files"), name, suffix,
		  cJSON_IsTrue(json_at(row, "complete")) ? "" : "  (at least)",
		  json_at(row, "error") ? ": " : "", json_text(row, "error"));
}

static int most_cached_first(const void *left, const void *right)
{
	const cJSON *a = *(const cJSON *const *)left, *b = *(const cJSON *const *)right;
	uint64_t x = json_number(a, "cached_bytes") + json_number(a, "staged_bytes"),
		 y = json_number(b, "cached_bytes") + json_number(b, "staged_bytes");

	return x == y ? strverscmp(json_text(a, "name"), json_text(b, "name")) : x > y ? -1 : 1;
}

static int print_table(const cJSON *total, const cJSON *directories)
{
	const cJSON **rows =
		(const cJSON **)mem_calloc((size_t)cJSON_GetArraySize(directories) + 1, sizeof(cJSON *));
	size_t count = 0;

	if (!rows)
		return -ENOMEM;
	json_for_each (row, directories)
		rows[count++] = row;
	qsort((void *)rows, count, sizeof(cJSON *), most_cached_first);
	(void)puts("    CACHED          STAGED       SIZE      FILES  DIRECTORY");
	for (size_t i = 0; i < count; i++)
		print_row(rows[i], json_text(rows[i], "name"), "/");
	print_row(total, "total", "");
	if (!cJSON_IsTrue(json_at(total, "complete")))
		(void)puts("Not all files were counted; name a smaller directory, or raise --seconds.");
	(void)mem_free((void *)rows);
	return 0;
}

/* The lock is held. */
static int print_report(struct report *report)
{
	for (size_t i = 0; i < LENGTH(counters); i++)
		if (!json_put(report->all, counters[i], json_make("$u", report->sums[i])))
			return -ENOMEM;
	if (!json_put(report->all, "complete", cJSON_CreateBool(report->is_complete)))
		return -ENOMEM;
	return report->is_json ? top_print_json(report->all) : print_table(report->all, report->directories);
}

/* ---- Ctrl-C ---- */

static sem_t interrupted;

static void on_interrupt(UNUSED int number)
{
	(void)sem_post(&interrupted);
}

/* The node answers only when its time is up. So this asks again with one second, in which the node counts what it has listed by
 * now, and then ends the process. The handler is reset, so a second Ctrl-C ends it at once. */
static int64_t await_interrupt(void *ctx)
{
	struct report *report = ctx;
	struct err err = {0};

	while (sem_wait(&interrupted) != 0)
		continue;
	LOCK_GUARD(&report->lock);
	if (report->is_printed)
		return TASK_NEVER;
	int r = collect(report, 1, false, &err);
	if (r || (r = print_report(report)) != 0)
		term_line(stderr, "larder: %s", err_words(&err, r));
	(void)fflush(stdout);
	(void)raise(SIGINT);
	_exit(128 + SIGINT); /* if this thread blocks the signal */
}

int du_run(const struct console_source *source, const struct dataset_ref *where, uint32_t seconds, bool json,
	   struct err *err)
{
	CLEANUP(json_free) cJSON *all = json_make("{'directories':[]}");
	struct report report = {.source = source,
				.where = where,
				.is_json = json,
				.lock = PTHREAD_MUTEX_INITIALIZER,
				.all = all,
				.directories = cJSON_GetObjectItem(all, "directories"),
				.is_complete = true};
	struct task watcher = {0};
	struct sigaction before;

	if (!all || sem_init(&interrupted, 0, 0) != 0 || sigaction(SIGINT, NULL, &before) != 0)
		return -ENOMEM;
	int r = task_start(&watcher,
			   &(struct task_config){.name = "interrupt", .run = await_interrupt, .ctx = &report},
			   TASK_NOW);
	if (r)
		return r;
	if (before.sa_handler != SIG_IGN && !*where->when) /* an earlier state has no partial result */
		(void)sigaction(
			SIGINT,
			&(struct sigaction){.sa_handler = on_interrupt, .sa_flags = (int)SA_RESETHAND}, NULL);
	(void)pthread_mutex_lock(&report.lock);
	r = collect(&report, seconds, true, err);
	(void)sigaction(SIGINT, &before, NULL);
	if (!r)
		r = print_report(&report);
	report.is_printed = true;
	(void)pthread_mutex_unlock(&report.lock);
	(void)sem_post(&interrupted);
	task_stop(&watcher);
	return r;
}
