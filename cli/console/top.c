#include "cli/console/top.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "cli/console/view.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define RATE_COLUMNS "%10s %10s %10s"

struct cell {
	char text[40];
};

int top_options_parse(const char *interval, const char *count, struct top_options *o, struct err *err)
{
	char *end;
	double seconds = strtod(interval ? interval : "2", &end);

	if ((*end && strcmp(end, "s") != 0) || !(seconds >= 0.1 && seconds <= 3600))
		return err_set(err, -EINVAL, "--interval must be 0.1 to 3600 seconds");
	o->interval_ms = (uint64_t)(seconds * 1000);
	o->count = isatty(STDOUT_FILENO) ? 0 : 1;
	if (count && number_parse(count, UINT32_MAX, &o->count))
		return err_set(err, -EINVAL, "--count must be a whole number, or 0 for no limit");
	return 0;
}

static struct cell size(const cJSON *item, const char *path)
{
	struct cell c = {"-"};

	if (json_at(item, path))
		bytes_format(json_number(item, path), c.text);
	return c;
}

static struct cell percent(const cJSON *item, const char *path, bool estimated)
{
	struct cell c = {"-"};

	if (json_at(item, path))
		(void)snprintf(c.text, sizeof c.text, "%s%" PRIu64 "%%", estimated ? "~" : "",
			       json_number(item, path));
	return c;
}

static void print_dataset(const cJSON *d, int width)
{
	term_line(stdout, "%-*s %6s %5s " RATE_COLUMNS " %10s", width, json_text(d, "name"),
		  percent(d, "cached_percent", false).text,
		  percent(d, "hit_percent", json_number(d, "estimated_bytes")).text,
		  size(d, "rates.local").text, size(d, "rates.peer").text, size(d, "rates.store").text,
		  size(d, "saved_bytes").text);
}

static void print_sizing(const cJSON *d, int width)
{
	term_line(stdout, "%-*s %6s %5s %5s %5s  %s", width, json_text(d, "name"),
		  percent(d, "sizing.half", false).text, percent(d, "sizing.current", false).text,
		  percent(d, "sizing.double", false).text, percent(d, "sizing.quadruple", false).text,
		  json_text(d, "sizing.advice"));
}

static void print_uploads(const cJSON *d, int width)
{
	term_line(stdout, "%-*s %12s %10" PRIu64 " %10" PRIu64 " %10s %10s", width, json_text(d, "name"),
		  size(d, "uploads.bytes").text, json_number(d, "uploads.changes"),
		  json_number(d, "uploads.conflicts"), size(d, "uploads.staged_bytes").text,
		  size(d, "rates.written").text);
}

static void print_store_requests(const cJSON *d, int width)
{
	const cJSON *n = json_at(d, "store_requests");

	term_line(stdout, "%-*s %10" PRIu64 " %10" PRIu64 " %10" PRIu64 " %10" PRIu64 " %10" PRIu64, width,
		  json_text(d, "name"), json_number(n, "get"), json_number(n, "head"), json_number(n, "list"),
		  json_number(n, "write"), json_number(n, "delete"));
}

static void print_source(const cJSON *d, int width)
{
	const cJSON *sources = json_at(d, "sources");
	time_t synced = (time_t)(json_number(d, "synced_ms") / 1000);
	struct cell when = {"-"}, more = {""};
	struct tm local;

	if (synced && localtime_r(&synced, &local))
		(void)strftime(when.text, sizeof when.text, "%F %T", &local);
	if (cJSON_GetArraySize(sources) > 1)
		(void)snprintf(more.text, sizeof more.text, " and %d more", cJSON_GetArraySize(sources) - 1);
	term_line(stdout, "%-*s %-12s %-19s %s%s", width, json_text(d, "name"), json_text(d, "mode"),
		  when.text, sources->child ? json_string(sources->child) : "-", more.text);
}

static void print_gateway_use(const cJSON *use, int width)
{
	term_line(stdout, "%-*s %10" PRIu64 " %7" PRIu64 " %7" PRIu64 " %7.1f ms %10s %10s", width,
		  json_text(use, "name"), json_number(use, "requests"), json_number(use, "rates.requests"),
		  json_number(use, "errors"), (double)json_number(use, "latency_us") / 1000,
		  size(use, "rates.sent").text, size(use, "rates.received").text);
}

static void print_workload(const cJSON *use, int width)
{
	term_line(stdout, "%-*s " RATE_COLUMNS " %10s %10" PRIu64 " %10s %10s", width, json_text(use, "name"),
		  size(use, "rates.store").text, size(use, "rates.peer").text,
		  size(use, "rates.written").text, size(use, "store_bytes").text,
		  json_number(use, "store_requests"), size(use, "peer_bytes").text,
		  size(use, "written_bytes").text);
}

static void print_node(const cJSON *n, int width)
{
	uint64_t used = json_number(n, "staged_bytes"), capacity = 0;

	json_for_each (tier, json_at(n, "tiers")) {
		used += json_number(tier, "used_bytes");
		capacity += json_number(tier, "bytes");
	}
	term_line(stdout, "%-*s %12s " RATE_COLUMNS " %9u%%", width, json_text(n, "name"),
		  json_text(n, "state"), size(n, "rates.local").text, size(n, "rates.peer").text,
		  size(n, "rates.store").text, capacity ? human_percent(used, capacity) : 0);
}

static void print_job(const cJSON *j, int width)
{
	term_line(stdout, "%-*s %s %s: %s, %s of %s  %s", width, json_text(j, "dataset"),
		  json_text(j, "kind"), json_text(j, "id"), json_text(j, "state"), size(j, "bytes_done").text,
		  size(j, "bytes").text, json_text(j, "node"));
}

static void print_problem(const cJSON *p, int width)
{
	term_line(stdout, "%-*s %s", width, json_text(p, json_text(p, "dataset")[0] ? "dataset" : "node"),
		  json_text(p, "message"));
	int64_t left_s = (int64_t)(json_number(p, "retry_ms") / 1000) - clock_wall_ns() / NS_PER_S;
	if (left_s > 0)
		term_line(stdout, "%*s next try in %s", width, "",
			  human_seconds((uint64_t)left_s, (char[16]){0}));
	if (json_number(p, "similar"))
		term_line(stdout, "%*s and %" PRIu64 " similar", width, "", json_number(p, "similar"));
	if (json_text(p, "remedy")[0])
		term_line(stdout, "%*s %s", width, "", json_text(p, "remedy"));
}

/* A section has a row for each item of `list` that has the member `needs`. */
static const struct section {
	const char *list, *needs, *title, *columns;
	void (*print)(const cJSON *item, int width);
} sections[] = {
	{"datasets", "name", "DATASET", "CACHED   HIT    LOCAL/s     PEER/s    STORE/s      SAVED",
	 print_dataset},
	{"workloads", "name", "WORKLOAD, DATASET",
	 "   STORE/s     PEER/s  WRITTEN/s FROM STORE   REQUESTS FROM PEERS    WRITTEN", print_workload},
	{"datasets", "sizing", "ESTIMATED HIT AT", "  0.5x    1x    2x    4x", print_sizing},
	{"datasets", "uploads", "PENDING UPLOADS", "       BYTES    CHANGES  CONFLICTS     STAGED  WRITTEN/s",
	 print_uploads},
	{"datasets", "sources", "SOURCES", "MODE         LAST SYNC           LOCATION", print_source},
	{"datasets", "store_requests", "STORE REQUESTS",
	 "       GET       HEAD       LIST      WRITE     DELETE", print_store_requests},
	{"gateway", "name", "S3 GATEWAY, BY KEY",
	 "  REQUESTS   REQ/s  ERRORS    LATENCY     SENT/s RECEIVED/s", print_gateway_use},
	{"nodes", "name", "NODE", "       STATE    LOCAL/s     PEER/s    STORE/s CACHE USED", print_node},
	{"jobs", "id", "JOBS", "", print_job},
	{"problems", "message", "PROBLEMS", "", print_problem},
};

static uint64_t activity(const cJSON *item)
{
	return json_number(item, "rates.read") + json_number(item, "rates.store") +
	       json_number(item, "rates.written") + json_number(item, "rates.requests") +
	       json_number(item, "rates.peer") * (json_at(item, "workload") != NULL) +
	       json_is(item, "state", "RUNNING");
}

static int busiest_first(const void *left, const void *right)
{
	const cJSON *a = *(const cJSON *const *)left, *b = *(const cJSON *const *)right;

	if (activity(a) != activity(b))
		return activity(a) > activity(b) ? -1 : 1;
	if (json_at(a, "workload") && json_number(a, "store_bytes") != json_number(b, "store_bytes"))
		return json_number(a, "store_bytes") > json_number(b, "store_bytes") ? -1 : 1;
	return strverscmp(json_text(a, "name"), json_text(b, "name"));
}

static void print_section(const cJSON *overview, const struct section *s, size_t rows_max)
{
	const cJSON *list = json_at(overview, s->list);
	const cJSON **rows = mem_calloc((size_t)cJSON_GetArraySize(list) + 1, sizeof *rows);
	size_t count = 0, width = 20;

	json_for_each (item, list)
		if (rows && json_at(item, s->needs)) {
			rows[count++] = item;
			width = MAX(width, strlen(json_text(item, "name")));
		}
	if (count) {
		qsort(rows, count, sizeof *rows, busiest_first);
		(void)printf("\n%-*s %s\n", (int)width, s->title, s->columns);
	}
	for (size_t i = 0; i < MIN(count, rows_max); i++)
		s->print(rows[i], (int)width);
	if (count > rows_max)
		(void)printf("and %zu more; --count 1 shows all\n", count - rows_max);
	(void)mem_free(rows);
}

static void print_frame(const cJSON *overview, bool full_screen)
{
	const cJSON *total = json_at(overview, "total");
	bool estimated = json_number(total, "estimated_bytes");
	struct winsize window;
	size_t rows_max = SIZE_MAX;

	if (full_screen && ioctl(STDOUT_FILENO, TIOCGWINSZ, &window) == 0) {
		rows_max = MAX(window.ws_row / 10u, 3u);
		(void)fputs("\033[H\033[J", stdout);
	}
	(void)printf("read %s, hit ratio %s, %s not fetched from the store\n", size(total, "read_bytes").text,
		     percent(total, "hit_percent", estimated).text, size(total, "saved_bytes").text);
	for (size_t i = 0; i < LENGTH(sections); i++)
		print_section(overview, &sections[i], rows_max);
	if (estimated)
		(void)puts(
			"\n~ HIT, LOCAL/s and SAVED are estimates: a passthrough open counts as a full read");
	if (json_at(overview, "note"))
		term_line(stdout, "%s", json_text(overview, "note"));
}

int top_print_json(const cJSON *json)
{
	char *text = cJSON_PrintUnformatted(json);

	if (!text)
		return -ENOMEM;
	term_json(stdout, text, strlen(text));
	(void)putchar('\n');
	cJSON_free(text);
	return 0;
}

int top_run(const struct console_source *source, const struct top_options *o, struct err *err)
{
	cJSON *before = NULL, *now;
	int r = source->overview(source->ctx, &before, err);

	for (uint64_t frame = 0; !r && (!o->count || frame < o->count); frame++) {
		(void)poll(NULL, 0, (int)o->interval_ms);
		int failure = source->overview(source->ctx, &now, err);
		if (failure && o->count)
			r = failure;
		else if (failure)
			term_line(stderr, "%s; retrying", err_words(err, failure));
		if (failure)
			continue;
		view_derive(now, before);
		view_restrict(now, &o->scope);
		cJSON_Delete(before);
		before = now;
		if (o->json)
			r = top_print_json(now);
		else
			print_frame(now, !o->count);
		if (fflush(stdout) != 0)
			r = err_set(err, -EIO, "the output could not be written");
	}
	cJSON_Delete(before);
	return r;
}
