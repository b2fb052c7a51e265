#include "cli/console/view.h"

#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"

#define RATE_WINDOW_MS_MAX 3700000 /* just over the longest --interval */
#define WORTH_POINTS       5       /* of hit ratio, for which another cache size is advised */

static const char *const counters[] = {"read_bytes", "estimated_bytes", "peer_bytes",  "store_bytes",
				       "load_bytes", "saved_bytes",     "space_bytes", "written_bytes"};
static const char *const rates[] = {"read", "local", "peer", "store", "written"};

static cJSON *first_of(cJSON *overview, const char *list)
{
	return cJSON_GetArrayItem(cJSON_GetObjectItem(overview, list), 0);
}

static void set_number(cJSON *object, const char *name, uint64_t value)
{
	(void)!json_put(object, name, cJSON_CreateNumber((double)value));
}

static uint64_t minus(uint64_t a, uint64_t b)
{
	return a - MIN(a, b);
}

/* Rounded down: 100 only if nothing was missed. */
static uint64_t hit_percent(uint64_t read, uint64_t missed)
{
	return missed ? MIN((uint64_t)(100 * (double)minus(read, missed) / (double)read), UINT64_C(99)) : 100;
}

/* Read-ahead is a miss although no reader waited for it. A load is none. */
static uint64_t missed_bytes(const cJSON *item)
{
	return MIN(minus(json_number(item, "store_bytes"), json_number(item, "load_bytes")),
		   json_number(item, "read_bytes"));
}

static void add_sizing(cJSON *dataset)
{
	static const char *const steps[] = {"half", "current", "double", "quadruple"};
	const cJSON *sample = json_at(dataset, "sample");
	uint64_t read = json_number(sample, "read"), hits[LENGTH(steps)];
	const char *advice = "The cache size fits these reads.";

	if (!read)
		return;
	cJSON *sizing = cJSON_AddObjectToObject(dataset, "sizing");
	for (size_t i = 0; i < LENGTH(steps); i++) {
		hits[i] = hit_percent(read, json_number(sample, steps[i]));
		set_number(sizing, steps[i], hits[i]);
	}
	if (hits[2] >= hits[1] + WORTH_POINTS)
		advice = "Twice the cache would help.";
	else if (hits[3] >= hits[1] + WORTH_POINTS)
		advice = "Four times the cache would help.";
	else if (hits[3] < WORTH_POINTS)
		advice = "None of these sizes would help so far.";
	else if (hits[0] + 1 >= hits[1])
		advice = "Half the cache would do as well.";
	(void)cJSON_AddStringToObject(sizing, "advice", advice);
}

static uint64_t rate_of(const cJSON *now, const cJSON *before, const char *counter, uint64_t ms)
{
	return (uint64_t)((double)minus(json_number(now, counter), json_number(before, counter)) * 1000 /
			  (double)ms);
}

/* The item of the same name among @earlier_items, or NULL. */
static const cJSON *earlier(const cJSON *item, const cJSON *earlier_items)
{
	json_for_each (before, earlier_items)
		if (json_is(before, "name", json_text(item, "name")))
			return before;
	return NULL;
}

static void add_rates(cJSON *item, const cJSON *earlier_items, uint64_t ms)
{
	const cJSON *before = earlier(item, earlier_items);

	if (!before)
		return;
	uint64_t read = rate_of(item, before, "read_bytes", ms),
		 peer = rate_of(item, before, "peer_bytes", ms);
	uint64_t store = rate_of(item, before, "store_bytes", ms);
	uint64_t local = minus(read, peer + minus(store, rate_of(item, before, "load_bytes", ms)));
	(void)!json_put(item, "rates",
			json_make("{'read':$u,'local':$u,'peer':$u,'store':$u,'written':$u}", read, local,
				  peer, store, rate_of(item, before, "written_bytes", ms)));
}

/* The latency is the mean since the earlier overview if there were requests, else that of all. @ms 0: none is comparable. */
static void add_gateway_rates(cJSON *use, const cJSON *earlier_uses, uint64_t ms)
{
	const cJSON *before = ms ? earlier(use, earlier_uses) : NULL;
	const cJSON *since = json_number(use, "requests") > json_number(before, "requests") ? before : NULL;
	uint64_t requests = json_number(use, "requests") - json_number(since, "requests");

	if (requests)
		set_number(use, "latency_us",
			   minus(json_number(use, "waited_us"), json_number(since, "waited_us")) / requests);
	if (ms)
		(void)!json_put(use, "rates",
				json_make("{'requests':$u,'sent':$u,'received':$u}",
					  rate_of(use, before, "requests", ms),
					  rate_of(use, before, "sent_bytes", ms),
					  rate_of(use, before, "received_bytes", ms)));
}

/* A workload's counters start at zero on each node, so a node that joins does not make them jump. */
static void add_workload_rates(cJSON *use, const cJSON *earlier_uses, uint64_t ms)
{
	const cJSON *before = earlier(use, earlier_uses);

	(void)!json_put(use, "rates",
			json_make("{'store':$u,'peer':$u,'written':$u,'requests':$u}",
				  rate_of(use, before, "store_bytes", ms),
				  rate_of(use, before, "peer_bytes", ms),
				  rate_of(use, before, "written_bytes", ms),
				  rate_of(use, before, "store_requests", ms)));
}

void view_derive(cJSON *overview, const cJSON *before)
{
	uint64_t ms = minus(json_number(overview, "time_ms"), json_number(before, "time_ms"));
	/* When a node joins, leaves or restarts, the sums jump by its whole history. */
	bool comparable = ms && ms < RATE_WINDOW_MS_MAX && json_at(before, "epoch") &&
			  json_number(before, "epoch") == json_number(overview, "epoch");

	for (cJSON *d = first_of(overview, "datasets"); d; d = d->next) {
		uint64_t read = json_number(d, "read_bytes");
		bool has_store = !json_is(d, "mode", "Scratch") && !json_is(d, "mode", "Cache");
		set_number(d, "saved_bytes", has_store ? minus(read, json_number(d, "store_bytes")) : 0);
		if (read)
			set_number(d, "hit_percent", hit_percent(read, missed_bytes(d)));
		add_sizing(d);
		cJSON_DeleteItemFromObject(d, "sample");
		if (comparable)
			add_rates(d, json_at(before, "datasets"), ms);
	}
	for (cJSON *node = first_of(overview, "nodes"); comparable && node; node = node->next)
		add_rates(node, json_at(before, "nodes"), ms);
	for (cJSON *use = first_of(overview, "gateway"); use; use = use->next)
		add_gateway_rates(use, json_at(before, "gateway"), comparable ? ms : 0);
	for (cJSON *use = first_of(overview, "workloads");
	     ms && ms < RATE_WINDOW_MS_MAX && json_at(before, "workloads") && use; use = use->next)
		add_workload_rates(use, json_at(before, "workloads"), ms);
}

static void keep_allowed(cJSON *overview, const char *list, const char *field, const struct access_key *key)
{
	for (cJSON *item = first_of(overview, list), *next; item; item = next) {
		const char *dataset = json_text(item, field);
		next = item->next;
		if (!dataset[0] || !access_key_allows(key, dataset))
			cJSON_Delete(cJSON_DetachItemViaPointer(cJSON_GetObjectItem(overview, list), item));
	}
}

/* The directories of @dataset that @key names, as a list that the caller owns. */
static cJSON *directories_of(const struct access_key *key, const char *dataset)
{
	cJSON *list = cJSON_CreateArray();

	for (const char *at = key->datasets; at && *(at += strspn(at, ", ")); at += strcspn(at, ", ")) {
		const char *rest = text_after(at, dataset);
		CLEANUP(free_str)
		char *directory =
			rest && *rest == '/' ? mem_strndup(rest + 1, strcspn(rest + 1, ":, ")) : NULL;

		if (directory)
			(void)!json_put(list, NULL, json_make("$s", directory));
	}
	return list;
}

/* Of a dataset in which the key opens only directories, it sees no figures: they include the files of others. */
static void keep_allowed_datasets(cJSON *overview, const struct access_key *key)
{
	CLEANUP(json_free) cJSON *in_part = cJSON_CreateArray();

	json_for_each (d, json_at(overview, "datasets")) {
		const char *name = json_text(d, "name");

		if (access_key_allows(key, name) || !access_key_allows_path(key, name, NULL, false))
			continue;
		CLEANUP(json_free) cJSON *directories = directories_of(key, name);
		(void)!json_put(in_part, NULL,
				json_make("{'name':$s,'phase':$s,'mode':$s,'directories':$j}", name,
					  json_text(d, "phase"), json_text(d, "mode"), directories));
	}
	keep_allowed(overview, "datasets", "name", key);
	while (json_first(in_part))
		(void)!json_put(cJSON_GetObjectItem(overview, "datasets"), NULL,
				cJSON_DetachItemFromArray(in_part, 0));
}

static bool is_in(const char *dataset, const char *namespace_)
{
	const char *rest = text_after(dataset, namespace_);

	return rest && *rest == '/';
}

/* The owner of a shared dataset does not see its guests, and a guest sees itself. */
static bool owns_workload(const struct access_key *key, const cJSON *use)
{
	const char *namespace_ = json_text(use, "namespace"), *dataset = json_text(use, "dataset");

	if (!*namespace_)
		return *dataset && access_key_allows(key, dataset) &&
		       (!key->namespace_ || is_in(dataset, key->namespace_));
	return key->namespace_ ? strcmp(key->namespace_, namespace_) == 0
			       : is_in(dataset, namespace_) && access_key_allows(key, dataset);
}

static void keep_own_workloads(cJSON *overview, const struct access_key *key)
{
	for (cJSON *use = first_of(overview, "workloads"), *next; use; use = next) {
		next = use->next;
		if (!owns_workload(key, use))
			cJSON_Delete(
				cJSON_DetachItemViaPointer(cJSON_GetObjectItem(overview, "workloads"), use));
	}
}

static void add_up(cJSON *sum, const cJSON *item, const char *const *names, size_t count)
{
	for (size_t i = 0; i < count; i++)
		set_number(sum, names[i], json_number(sum, names[i]) + json_number(item, names[i]));
}

void view_filter(cJSON *overview, const struct access_key *key)
{
	if (key && (key->namespace_ || key->datasets)) {
		keep_allowed_datasets(overview, key);
		keep_allowed(overview, "jobs", "dataset", key);
		keep_allowed(overview, "gateway", "dataset", key);
		keep_own_workloads(overview, key);
		keep_allowed(overview, "problems", "dataset", key);
		if (json_at(overview, "lacks_masters")) /* without the names and addresses of the original */
			(void)!json_put(
				cJSON_GetObjectItem(overview, "problems"), NULL,
				json_make("{'dataset':'','node':'','time_ms':0,'message':$s,'remedy':$s}",
					  "Larder's masters cannot be reached, so syncs and writes wait",
					  "Cached reads go on. Tell your administrator."));
		cJSON_DeleteItemFromObject(overview, "nodes");
		cJSON_DeleteItemFromObject(overview, "masters");
	}
}

void view_restrict(cJSON *overview, const struct access_key *key)
{
	cJSON *total = cJSON_AddObjectToObject(overview, "total"), *total_rates = NULL;
	uint64_t missed = 0;

	view_filter(overview, key);
	add_up(total, NULL, counters, LENGTH(counters));
	json_for_each (d, json_at(overview, "datasets")) {
		add_up(total, d, counters, LENGTH(counters));
		missed += missed_bytes(d);
		if (!json_at(d, "rates"))
			continue;
		total_rates = total_rates ? total_rates : cJSON_AddObjectToObject(total, "rates");
		add_up(total_rates, json_at(d, "rates"), rates, LENGTH(rates));
	}
	if (json_number(total, "read_bytes"))
		set_number(total, "hit_percent", hit_percent(json_number(total, "read_bytes"), missed));
}
