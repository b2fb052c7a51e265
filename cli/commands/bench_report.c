#include "cli/commands/bench_report.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/base/attr.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

#define KIND(name)  LARDER__V1__BENCH_STEP__KIND__##name
#define NEAR        0.7 /* of a limit, from which a rate counts as held by it */
#define OUTLIER     3.0 /* times slower than the best of its kind */
#define SHORT_NS    2e8 /* a step of less is mostly start-up */
#define SMALL_BYTES (UINT64_C(1) << 20)

struct size_text {
	char text[16];
};

static struct size_text size_text(double bytes)
{
	struct size_text t = {""};

	bytes_format((uint64_t)bytes, t.text);
	return t;
}

/* Bytes a second; 0 if @s is NULL. */
static double rate_of(const Larder__V1__BenchStep *s)
{
	return s && s->elapsed_ns > 0 ? (double)s->bytes * 1e9 / (double)s->elapsed_ns : 0;
}

static bool is_cpu_bound(const Larder__V1__BenchStep *s)
{
	return (double)s->cpu_ns >= NEAR * s->cpus * (double)s->elapsed_ns;
}

void bench_step_text(const Larder__V1__BenchStep *s, char ret[BENCH_TEXT_BYTES])
{
	static const char *const names[] = {"",      "disk write", "disk read", "peer",
					    "store", "cold read",  "warm read"};
	const char *name = (size_t)s->kind < LENGTH(names) ? names[s->kind] : "";
	double seconds = (double)s->elapsed_ns / 1e9;
	char more[64] = "";

	if (s->skipped[0] || s->error[0] || (s->finished && !s->bytes)) {
		const char *none = s->kind == KIND(PEER) ? "it has none of these files cached"
							 : "no bytes arrived in time";
		(void)snprintf(ret, BENCH_TEXT_BYTES, "%-10s  %.200s: %s: %.500s", name, s->subject,
			       s->error[0] ? "failed" : "not measured",
			       s->error[0]     ? s->error
			       : s->skipped[0] ? s->skipped
					       : none);
		return;
	}
	if (s->first_byte_ns)
		(void)snprintf(more, sizeof more, ", first byte after %.1f ms",
			       (double)s->first_byte_ns / 1e6);
	else if (s->files && s->finished)
		(void)snprintf(more, sizeof more, ", %s", human_amount(s->files, "file").text);
	(void)snprintf(ret, BENCH_TEXT_BYTES, "%-10s  %10s/s  %.200s (%s in %.2f s, %u at once%s)", name,
		       size_text(rate_of(s)).text, s->subject, size_text((double)s->bytes).text, seconds,
		       s->parallel, more);
}

/* The measured steps of one kind. */
struct group {
	const Larder__V1__BenchStep *slowest, *fastest; /* NULL: there is none */
	double total;                                   /* of their rates */
};

static struct group group_of(Larder__V1__BenchStep *const *steps, size_t count,
			     Larder__V1__BenchStep__Kind kind)
{
	struct group g = {0};

	for (size_t i = 0; i < count; i++) {
		const Larder__V1__BenchStep *s = steps[i];
		if (s->kind != kind || s->error[0] || rate_of(s) <= 0)
			continue;
		g.total += rate_of(s);
		g.slowest = !g.slowest || rate_of(s) < rate_of(g.slowest) ? s : g.slowest;
		g.fastest = rate_of(s) > rate_of(g.fastest) ? s : g.fastest;
	}
	return g;
}

static size_t say(struct bench_finding *f, const char *topic, const char *bottleneck, const char *format, ...)
	PRINTF(4, 5);

/* Returns 1, the number of findings made. */
static size_t say(struct bench_finding *f, const char *topic, const char *bottleneck, const char *format, ...)
{
	va_list arguments;

	f->topic = topic;
	f->bottleneck = bottleneck;
	va_start(arguments, format);
	(void)vsnprintf(f->text, sizeof f->text, format, arguments);
	va_end(arguments);
	return 1;
}

static size_t explain_cold(const Larder__V1__BenchStep *cold, const Larder__V1__BenchStep *store,
			   struct group writes, struct group peers, struct bench_finding *f)
{
	const char *topic = "cold reads";
	/* A request takes about twice its first byte, and read-ahead may use three quarters of the buffers. */
	double needed = 2 * rate_of(store) * (double)store->first_byte_ns / 1e9, rate = rate_of(cold);

	if (is_cpu_bound(cold))
		return say(
			f, topic, "cpu",
			"the node's %u CPUs are the limit. Give it more CPUs, or load data ahead with spec.preload.",
			cold->cpus);
	if (writes.slowest && writes.total < rate_of(store) && rate >= NEAR * writes.total)
		return say(
			f, topic, "disk",
			"the cache disks write %s/s, less than the store delivers. Add or replace disks (--disk, node.disks), "
			"or add memory as a tier (--dram, node.dram).",
			size_text(writes.total).text);
	if (rate >= NEAR * rate_of(store))
		return say(
			f, topic, "store",
			"the store or the network to it is the limit, at %s/s. Load data ahead with spec.preload, or add "
			"nodes, which fetch in parallel. Check the source's s3.connections and s3.bandwidth.",
			size_text(MAX(rate_of(store), rate)).text);
	if (cold->bytes / MAX(cold->files, 1u) >= SMALL_BYTES &&
	    needed > NEAR * (double)cold->read_ahead_bytes)
		return say(
			f, topic, "buffers",
			"read-ahead has %s, and the store's rate and delay need %s. Raise --memory or node.buffers to "
			"%" PRIu64 "Mi.",
			size_text((double)cold->read_ahead_bytes).text, size_text(needed).text,
			((uint64_t)(3 * needed) >> 26 << 6) + 64);
	if (peers.slowest && rate >= NEAR * rate_of(peers.slowest))
		return say(
			f, topic, "network",
			"data comes through other nodes, and %.200s sends only %s/s. Check the network between the nodes.",
			peers.slowest->subject, size_text(rate_of(peers.slowest)).text);
	return say(
		f, topic, "latency",
		"%s reached %.0f%% of the store's rate, because reads wait for its first byte (%.0f ms). Read "
		"more files at once, or load them ahead with spec.preload.",
		human_amount(cold->parallel, "reader").text, 100 * rate / rate_of(store),
		(double)store->first_byte_ns / 1e6);
}

static size_t explain_warm(struct group reads, struct group peers, struct bench_finding *f)
{
	const char *topic = "warm reads";

	if (peers.fastest && rate_of(peers.fastest) < NEAR * reads.total)
		return say(
			f, topic, is_cpu_bound(peers.fastest) ? "cpu" : "network",
			"data on other nodes comes at up to %s/s, slower than from "
			"local disks. On a trusted network, set --rdma if the status shows none, or --peer-plaintext "
			"(peerCache.plaintext); neither encrypts data. "
			"If the dataset fits on each node, set cache.placement: Replicate.",
			size_text(rate_of(peers.fastest)).text);
	if (!reads.fastest)
		return 0;
	return say(
		f, topic, "disk",
		"data that does not fit in the page cache comes from the disks at %s/s. For more, add disks (--disk, "
		"node.disks) or a memory tier (--dram, node.dram).",
		size_text(reads.total).text);
}

static size_t explain_outlier(struct group g, const char *topic, const char *bottleneck, const char *remedy,
			      struct bench_finding *f)
{
	if (!g.slowest || OUTLIER * rate_of(g.slowest) > rate_of(g.fastest))
		return 0;
	return say(f, topic, bottleneck, "%.200s reaches %s/s, and %.200s %s/s. %s", g.slowest->subject,
		   size_text(rate_of(g.slowest)).text, g.fastest->subject, size_text(rate_of(g.fastest)).text,
		   remedy);
}

size_t bench_findings(Larder__V1__BenchStep *const *steps, size_t count,
		      struct bench_finding ret[BENCH_FINDINGS_MAX])
{
	const Larder__V1__BenchStep *store = group_of(steps, count, KIND(STORE)).fastest,
				    *cold = group_of(steps, count, KIND(COLD_READ)).fastest;
	struct group writes = group_of(steps, count, KIND(DISK_WRITE)),
		     reads = group_of(steps, count, KIND(DISK_READ)),
		     peers = group_of(steps, count, KIND(PEER));
	size_t n = 0;

	if (store && cold && store->bytes >= SMALL_BYTES / 2)
		n += explain_cold(cold, store, writes, peers, &ret[n]);
	n += explain_warm(reads, peers, &ret[n]);
	n += explain_outlier(reads, "disk", "disk",
			     "Replace the slow disk, or remove it from --disk or node.disks.", &ret[n]);
	n += explain_outlier(peers, "peer", "network",
			     "Check the slow node's network, disks and load, or drain it.", &ret[n]);
	if (store && (double)store->elapsed_ns < SHORT_NS)
		n += say(
			&ret[n], "measurement", "none",
			"the store was read for only %.0f ms, so these figures are rough. Raise --bytes, or name a "
			"path with more data.",
			(double)store->elapsed_ns / 1e6);
	return n;
}
