#include "cli/kubectl/report.h"

#include <inttypes.h>
#include <string.h>

#include "api/reasons.h"
#include "api/sync_delays.h"
#include "cli/kubectl/operation.h"
#include "cli/output/cache_totals.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

const char *report_remedy(const cJSON *condition)
{
	static const struct {
		const char *reason, *remedy;
	} remedies[] = {
#define X(name, warns, meaning, remedy) {#name, remedy},
		REASONS(X)
#undef X
	};

	for (size_t i = 0; i < LENGTH(remedies); i++)
		if (json_is(condition, "reason", remedies[i].reason))
			return remedies[i].remedy;
	return "";
}

const char *report_names(const cJSON *list, size_t most, char *out, size_t size)
{
	size_t used = 0, count = 0;

	out[0] = 0;
	json_for_each (name, list)
		if (count++ < most && used < size)
			used += (size_t)snprintf(out + used, size - used, "%s%s", count > 1 ? ", " : "",
						 json_string(name));
	if (count > most && used < size)
		(void)snprintf(out + used, size - used, " and %zu more", count - most);
	return out;
}

static void print_condition(FILE *out, const cJSON *object, const cJSON *c)
{
	const char *message = json_text(c, "message");
	bool is_old = json_number(c, "observedGeneration") < json_number(object, "metadata.generation");

	term_line(out, "  %-11s %-5s %s%s%s%s", json_text(c, "type"), json_text(c, "status"),
		  json_text(c, "reason"), *message ? ": " : "", message,
		  is_old ? " (of an earlier spec)" : "");
}

static void describe_writes(const cJSON *dataset, char *out, size_t len)
{
	const cJSON *write = json_at(dataset, "status.write");
	const char *mode = json_text(dataset, "spec.write.mode");
	bool scratch = !json_at(dataset, "spec.sources");
	char bytes[16];

	bytes_format(json_number(dataset, scratch ? "status.bytes" : "status.write.pendingBytes"), bytes);
	if (scratch)
		(void)snprintf(out, len, "%s, %s, %s", mode,
			       human_amount(json_number(dataset, "status.files"), "file").text, bytes);
	else
		(void)snprintf(out, len, "%s, %s (%s) to upload%s%s, %s", mode,
			       human_amount(json_number(write, "pendingChanges"), "change").text, bytes,
			       json_at(write, "oldestPendingTime") ? " since " : "",
			       json_text(write, "oldestPendingTime"),
			       human_amount(json_number(write, "conflicts"), "conflict").text);
}

static void print_cache_totals(FILE *out, const cJSON *cache)
{
	cache_totals_print(
		out, &(Larder__V1__WriteStatus){
			     .opens = json_number(cache, "opens"),
			     .stored_files = json_number(cache, "storedFiles"),
			     .evicted_files = json_number(cache, "evictedFiles"),
			     .evicted_bytes = json_number(cache, "evictedBytes"),
			     .evicted_age_ns = (int64_t)json_number(cache, "evictedAgeSeconds") * NS_PER_S,
			     .expired_files = json_number(cache, "expiredFiles"),
			     .lost_files = json_number(cache, "lostFiles")});
}

/* By its bound, which stays true while the operator leaves the time alone. */
static void print_next_sync(FILE *out, const cJSON *dataset)
{
	static const struct {
		const char *reason, *text;
	} delays[] = {
#define X(name, reason, text) {reason, text},
		SYNC_DELAYS(X)
#undef X
	};
	const cJSON *next = json_at(dataset, "status.nextSync");
	char within[16];

	if (json_is(next, "reason", SYNC_ON_REQUEST))
		term_line(out,
			  "  spec.sync.interval is 0s, so only kubectl larder sync picks up later changes");
	for (size_t i = 0; i < LENGTH(delays); i++)
		if (json_is(next, "reason", delays[i].reason))
			term_line(out, "  next sync within %s%s%s",
				  human_seconds(json_number(next, "withinSeconds"), within),
				  json_at(dataset, "spec.sync.interval") ? "" : " if it is in use",
				  delays[i].text);
}

void report_dataset(FILE *out, const cJSON *dataset)
{
	const cJSON *status = json_at(dataset, "status");
	char figures[160] = "no version yet", size[16], source[16], peer[16], local[16], cached[16];

	bytes_format(json_number(status, "bytes"), size);
	bytes_format(json_number(status, "cachedBytes"), cached);
	bytes_format(json_number(status, "bytesFrom.source"), source);
	bytes_format(json_number(status, "bytesFrom.peer"), peer);
	bytes_format(json_number(status, "bytesFrom.local"), local);
	if (json_at(status, "write"))
		describe_writes(dataset, figures, sizeof figures);
	else if (json_number(status, "version") && !json_at(status, "files"))
		(void)snprintf(figures, sizeof figures, "size unknown, %s cached", cached);
	else if (json_number(status, "version"))
		(void)snprintf(figures, sizeof figures, "version %" PRIu64 ", %s, %s, %" PRIu64 "%% cached",
			       json_number(status, "version"),
			       human_amount(json_number(status, "files"), "file").text, size,
			       json_number(status, "cachedPercent"));
	term_line(out, "%s/%s: %s%s", json_text(dataset, "metadata.namespace"),
		  json_text(dataset, "metadata.name"), status ? figures : REPORT_UNSEEN,
		  json_at(dataset, "metadata.deletionTimestamp") ? "; it is being deleted" : "");
	if (json_number(status, "bytesFrom.source") || json_number(status, "bytesFrom.peer") ||
	    json_number(status, "bytesFrom.local"))
		term_line(out, "  %s came from the sources, %s from peers, %s from the cache", source, peer,
			  local);
	print_cache_totals(out, json_at(status, "write.cache"));
	print_next_sync(out, dataset);
	json_for_each (c, json_at(status, "conditions"))
		print_condition(out, dataset, c);
}

void report_operation(FILE *out, const cJSON *operation)
{
	const cJSON *c = condition_find(json_at(operation, "status"), "Complete");
	const char *words = json_text(c, "message"), *next = json_text(operation, "status.nextScheduleTime");
	char progress[OPERATION_LINE_MAX];

	if (json_is(c, "reason", "Running") && *operation_progress(operation, progress))
		words = progress;
	term_line(out, "%s/%s of %s/%s: %s%s%s%s%s", operation_kind(operation),
		  json_text(operation, "metadata.name"), json_text(operation, "metadata.namespace"),
		  json_text(operation, "spec.dataset"), c ? json_text(c, "reason") : REPORT_UNSEEN,
		  *words ? ": " : "", words, *next ? "; next at " : "", next);
	operation_print_failures(out, "  ", operation);
}

void report_node(FILE *out, const cJSON *node)
{
	const cJSON *status = json_at(node, "status"), *ready = condition_find(status, "Ready");
	char figures[160] = "", without[256], used[16], size[16];

	bytes_format(json_number(status, "usedBytes"), used);
	bytes_format(json_number(status, "bytes"), size);
	if (json_number(status, "bytes"))
		(void)snprintf(figures, sizeof figures, ", %s of %s used (%" PRIu64 "%%), version %.40s",
			       used, size, json_number(status, "usedPercent"), json_text(status, "version"));
	(void)report_names(json_at(status, "without"), SIZE_MAX, without, sizeof without);
	term_line(out, "node %s: %s%s%s%s", json_text(node, "metadata.name"),
		  ready ? json_text(ready, "reason") : REPORT_UNSEEN, figures, without[0] ? ", without " : "",
		  without);
	if (ready && !condition_holds(status, "Ready"))
		print_condition(out, node, ready);
	if (condition_holds(status, "Degraded"))
		print_condition(out, node, condition_find(status, "Degraded"));
	json_for_each (advice, json_at(status, "advice"))
		term_line(out, "  %s; %s", json_text(advice, "message"), json_text(advice, "remedy"));
}
