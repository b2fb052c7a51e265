/*
 * The gateway's metrics, in total and by Dataset and access key.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/gateway/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/message.h"

#define SERIES_MAX  256 /* pairs of Dataset and key; further ones are counted together */
#define LABELS      "program=\"%s\",dataset=\"%s\",key=\"%s\""
#define STALLED_NS  (5 * NS_PER_S) /* a store that is silent causes no error for much longer */
#define FAILURES_NS (60 * NS_PER_S)

static const struct {
	int64_t ns;
	const char *label;
} bounds[] = {{NS_PER_MS, "0.001"}, {10 * NS_PER_MS, "0.01"}, {100 * NS_PER_MS, "0.1"},
	      {NS_PER_S, "1"},      {10 * NS_PER_S, "10"},    {INT64_MAX, "+Inf"}};

struct series_name {
	char dataset[DATASET_FULL_MAX], key[ACCESS_KEY_MAX + 1];
};

struct series {
	struct series_name name;
	_Atomic uint64_t failures;
	_Atomic uint64_t responses[6]; /* by the first digit of the status */
	_Atomic uint64_t sent_bytes, received_bytes, waited_ns, waits[LENGTH(bounds)];
};

static struct series *_Atomic table[SERIES_MAX]; /* by hash, and then the next free place; never freed */
static struct series others = {.name = {"(other)", "(other)"}};
static _Atomic uint64_t responses[6], sent_bytes;

static struct {
	pthread_mutex_t lock;
	uint64_t count; /* since the last minute without any */
	int64_t last_ns;
	const char *last_code;
	struct list reads; /* struct blocked_read, the oldest first */
} failures = {.lock = PTHREAD_MUTEX_INITIALIZER, .reads = {&failures.reads, &failures.reads}};

/* Temporary keys are too many to count singly. Only those of pods have a namespace. */
static const char *key_name(const struct exchange *x)
{
	if (x->session.user)
		return x->session.key.namespace_ ? x->session.user : "(ldap)";
	return x->key ? x->key->id : "";
}

static void write_name(const struct exchange *x, struct series_name *ret)
{
	(void)snprintf(ret->dataset, sizeof ret->dataset, "%s",
		       x->bucket.tree ? node_dataset_name(x->bucket.dataset) : "");
	(void)snprintf(ret->key, sizeof ret->key, "%s", key_name(x));
	for (char *p = ret->key; *p; p++)
		if (*p < ' ' || *p > '~' || *p == '"' || *p == '\\')
			*p = '_';
}

static size_t add_to_hash(size_t hash, const char *text)
{
	for (; *text; text++)
		hash = (hash * 31 + (uint8_t)*text) % SERIES_MAX;
	return hash;
}

static struct series *series_of(const struct series_name *name)
{
	size_t hash = add_to_hash(add_to_hash(0, name->dataset), name->key);

	for (size_t i = 0; i < SERIES_MAX; i++) {
		struct series *_Atomic *place = &table[(hash + i) % SERIES_MAX];
		struct series *s = *place, *made = s ? NULL : mem_calloc(1, sizeof *made);
		if (made) {
			made->name = *name;
			if (atomic_compare_exchange_strong(place, &s, made))
				return made;
			(void)mem_free(made);
		}
		if (s && strcmp(s->name.dataset, name->dataset) == 0 && strcmp(s->name.key, name->key) == 0)
			return s;
	}
	return &others;
}

void statistics_identify(struct exchange *x)
{
	const char *key = key_name(x);

	x->workload = (uint64_t)crc32c(0, key, strlen(key)) << 32 |
		      (uint32_t)~node_dataset_serial(x->bucket.dataset);
}

void statistics_name_workload(const struct exchange *x)
{
	if (!workload_needs_name())
		return;
	struct workload_name name = {.name = ""};
	struct series_name series = {0};

	write_name(x, &series);
	(void)snprintf(name.name, sizeof name.name, "key %.75s", series.key[0] ? series.key : "(none)");
	(void)snprintf(name.dataset, sizeof name.dataset, "%.127s", series.dataset);
	if (x->key && x->key->namespace_)
		(void)snprintf(name.namespace_, sizeof name.namespace_, "%s", x->key->namespace_);
	workload_set_name(&name);
}

/* Clients probe for features and keys as a matter of course, and anybody may send a request without a signature. */
static bool is_failure(const struct exchange *x)
{
	return x->error_code && (x->status >= 500 ? x->status != 501 : x->status == 403 && x->claimed_key[0]);
}

static void note_failure(const char *code)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&failures.lock);
	failures.count = now_ns - failures.last_ns < FAILURES_NS ? failures.count + 1 : 1;
	failures.last_ns = now_ns;
	failures.last_code = code;
}

void statistics_add(const struct exchange *x)
{
	int64_t waited_ns = x->began_ns ? MAX(x->answered_ns - x->began_ns, 0) : 0;
	struct series_name name = {0};
	size_t bound = 0;

	write_name(x, &name);
	struct series *s = series_of(&name);
	while (waited_ns > bounds[bound].ns)
		bound++;
	responses[x->status / 100]++;
	sent_bytes += x->object_bytes;
	s->responses[x->status / 100]++;
	s->sent_bytes += x->object_bytes;
	s->received_bytes += x->received_bytes;
	s->waited_ns += (uint64_t)waited_ns;
	s->waits[bound]++;
	if (x->received_bytes && x->status < 300) {
		WORKLOAD_SCOPE(x->workload);
		workload_charge(workload_claim(), WORKLOAD_WRITTEN_BYTES, x->received_bytes);
		statistics_name_workload(x);
	}
	s->failures += is_failure(x);
	if (is_failure(x))
		note_failure(x->error_code);
}

void statistics_begin_read(struct blocked_read *r)
{
	LOCK_GUARD(&failures.lock);
	r->began_ns = clock_mono_ns();
	list_push_back(&failures.reads, &r->link);
}

void statistics_end_read(struct blocked_read *r)
{
	LOCK_GUARD(&failures.lock);
	list_remove(&r->link);
}

struct err gateway_recent_failures(void)
{
	struct err found = {0};

	LOCK_GUARD(&failures.lock);
	int64_t waited_ns =
		list_empty(&failures.reads)
			? 0
			: clock_mono_ns() -
				  LIST_ENTRY(failures.reads.next, struct blocked_read, link)->began_ns;
	if (waited_ns >= STALLED_NS)
		(void)err_set(&found, -ETIMEDOUT,
			      "an S3 read has been waiting for the store or the masters for %llds",
			      (long long)(waited_ns / NS_PER_S));
	if (failures.count && clock_mono_ns() - failures.last_ns < FAILURES_NS)
		(void)err_set(&found, -EIO, "S3 requests are failing: %" PRIu64 " so far, the last with %s",
			      failures.count, failures.last_code);
	return found;
}

static void put_requests(struct page *p, const struct series *s)
{
	for (unsigned i = 2; i < LENGTH(s->responses); i++)
		page_put(p, "larder_s3_dataset_requests_total{" LABELS ",status=\"%uxx\"} %" PRIu64 "\n",
			 p->program, s->name.dataset, s->name.key, i, atomic_load(&s->responses[i]));
}

static void put_bytes(struct page *p, const struct series *s)
{
	for (int sent = 0; sent < 2; sent++)
		page_put(p, "larder_s3_dataset_bytes_total{" LABELS ",direction=\"%s\"} %" PRIu64 "\n",
			 p->program, s->name.dataset, s->name.key, sent ? "sent" : "received",
			 atomic_load(sent ? &s->sent_bytes : &s->received_bytes));
}

static void put_waits(struct page *p, const struct series *s)
{
	uint64_t count = 0;

	for (size_t i = 0; i < LENGTH(bounds); i++) {
		count += s->waits[i];
		page_put(p, "larder_s3_response_seconds_bucket{" LABELS ",le=\"%s\"} %" PRIu64 "\n",
			 p->program, s->name.dataset, s->name.key, bounds[i].label, count);
	}
	page_put(p, "larder_s3_response_seconds_sum{" LABELS "} %.6f\n", p->program, s->name.dataset,
		 s->name.key, (double)s->waited_ns / (double)NS_PER_S);
	page_put(p, "larder_s3_response_seconds_count{" LABELS "} %" PRIu64 "\n", p->program, s->name.dataset,
		 s->name.key, count);
}

static void put_all(struct page *p, void (*put)(struct page *, const struct series *))
{
	size_t count = 0;

	for (size_t i = 0; i < SERIES_MAX; i++) {
		const struct series *s = table[i];
		count += s != NULL;
		if (s)
			put(p, s);
	}
	if (count == SERIES_MAX)
		put(p, &others);
}

static int add_use(Larder__V1__PeerReport *report, const struct series *s)
{
	struct series_name name = s->name;
	Larder__V1__GatewayUse use = LARDER__V1__GATEWAY_USE__INIT;

	use.dataset = name.dataset;
	use.key = name.key;
	for (size_t i = 0; i < LENGTH(s->responses); i++)
		use.requests += s->responses[i];
	use.errors = s->failures;
	use.sent_bytes = s->sent_bytes;
	use.received_bytes = s->received_bytes;
	use.waited_ns = s->waited_ns;
	Larder__V1__GatewayUse *copy = message_copy(&use.base);
	if (!copy)
		return -ENOMEM;
	report->gateway[report->n_gateway++] = copy;
	return 0;
}

int gateway_report(Larder__V1__PeerReport *report)
{
	report->gateway = mem_calloc(SERIES_MAX + 1, sizeof *report->gateway);
	int r = report->gateway ? 0 : -ENOMEM;

	for (size_t i = 0; !r && i < SERIES_MAX; i++) {
		const struct series *s = table[i];
		r = s ? add_use(report, s) : 0;
	}
	return !r && report->n_gateway == SERIES_MAX ? add_use(report, &others) : r;
}

void gateway_metrics(struct page *p)
{
	page_head(p, "s3_requests_total", "counter",
		  "Requests that the S3 gateway answered, by status class.");
	for (unsigned i = 2; i < LENGTH(responses); i++)
		page_put(p, "larder_s3_requests_total{program=\"%s\",status=\"%uxx\"} %" PRIu64 "\n",
			 p->program, i, atomic_load(&responses[i]));
	page_single(p, "s3_sent_bytes_total", "counter", "Object bytes that the S3 gateway sent.",
		    atomic_load(&sent_bytes));
	page_head(p, "s3_dataset_requests_total", "counter",
		  "S3 requests by Dataset, access key and status class.");
	put_all(p, put_requests);
	page_head(p, "s3_dataset_bytes_total", "counter",
		  "Object bytes of S3 requests, by Dataset and access key.");
	put_all(p, put_bytes);
	page_head(p, "s3_response_seconds", "histogram",
		  "Time from the headers of an S3 request to its response.");
	put_all(p, put_waits);
}
