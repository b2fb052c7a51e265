#include "cache-node/benchmark/benchmark.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/benchmark/internal.h"
#include "cache-node/datasets/placement.h"
#include "cache-node/peer/ring.h"
#include "cache-node/storage/index.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define SAMPLES_MAX    4096u
#define STEP_BYTES_MIN (UINT64_C(1) << 20)
#define STEP_BYTES_MAX (UINT64_C(1) << 40)
#define STEP_NS_MAX    (600 * NS_PER_S)
#define MASTERS_NS     (5 * NS_PER_S)
#define ROOM_FACTOR \
	3 /* a node may hold a file's stripes and a copy, and completes a file that is mostly cached */

struct sampling {
	struct benchmark *benchmark;
	uint64_t bytes;
	int64_t deadline_ns;
	struct err *err;
};

static int add_sample(void *ctx, const struct tree_attr *a)
{
	struct sampling *s = ctx;
	struct benchmark *b = s->benchmark;

	if (b->sample_count == SAMPLES_MAX || s->bytes == b->step_bytes || clock_mono_ns() > s->deadline_ns)
		return -ECANCELED;
	if (a->e.type != VFS_FILE || a->is_special || a->is_staged || !a->e.size ||
	    a->stored_size != a->e.size)
		return TREE_DESCEND;
	struct sample *sample = &b->samples[b->sample_count];
	struct manifest_found found;
	size_t len;
	tree_describe_object(a, &found);
	sample->key = mem_strdup(manifest_key(&found, &len));
	if (!sample->key)
		return -ENOMEM;
	b->sample_count++;
	found.e.path = found.e.key = sample->key;
	found.e.path_len = found.e.key_len = len;
	sample->entry = found.e;
	sample->config = a->e.config;
	sample->length = MIN(a->e.size, b->step_bytes - s->bytes);
	s->bytes += sample->length;
	return node_dataset_describe(b->config->dataset, sample->config, &found, &sample->spec, s->err);
}

/* Takes the first stored files at or below @path, up to the bytes of a step. */
static int choose_samples(struct benchmark *b, ProtobufCBinaryData path, struct err *err)
{
	CLEANUP(tree_close) struct file_tree *tree = NULL;
	struct sampling s = {.benchmark = b, .deadline_ns = clock_mono_ns() + 2 * b->step_ns, .err = err};

	if (path.len > VFS_PATH_MAX || (path.len && memchr(path.data, 0, path.len)))
		return err_set(err, -EINVAL, "the path is too long or contains a NUL byte");
	CLEANUP(free_str)
	char *top = mem_printf("%.*s", (int)path.len, path.len ? (const char *)path.data : "");
	b->samples = mem_calloc(SAMPLES_MAX, sizeof *b->samples);
	if (!top || !b->samples)
		return err_set(err, -ENOMEM, "out of memory");
	for (size_t len = path.len; len && top[len - 1] == '/'; len--)
		top[len - 1] = '\0';
	int r = tree_open(b->config->volumes, b->config->dataset, 0, 0, &tree, err);
	if (!r)
		r = tree_walk(tree, top, add_sample, &s, err);
	return r == -ECANCELED ? 0 : r;
}

static bool has_local_room(const struct benchmark *b, uint8_t kind, uint64_t bytes)
{
	struct cache *cache = b->config->cache;

	for (size_t i = 0; i < cache_tier_count(cache); i++) {
		struct cache_tier_stats t;
		cache_tier_stats_get(cache, i, &t);
		if (t.kind == kind && !t.failed && !t.read_only && t.bytes_used + bytes <= t.bytes_high)
			return true;
	}
	return false;
}

static bool has_index_room(const struct benchmark *b)
{
	uint64_t objects = 2 * b->sample_count + b->step_bytes / CACHE_STRIPE_BYTES;
	struct cache_stats stats;

	for (size_t i = 0; i < cache_tier_count(b->config->cache); i++) {
		struct cache_tier_stats t;
		cache_tier_stats_get(b->config->cache, i, &t);
		objects += t.objects;
	}
	cache_stats_get(b->config->cache, &stats);
	return objects <= stats.objects_max;
}

/* The masters know each node's total only, so a quarter stays free for what that hides. */
static bool have_all_nodes_room(struct masters *masters, uint64_t bytes)
{
	Larder__V1__NodesRequest q = LARDER__V1__NODES_REQUEST__INIT;
	char after[256] = "";
	bool room = masters != NULL;

	q.after = after;
	for (bool more = true; room && more;) {
		ProtobufCMessage *message;
		if (masters_ask(masters, "Nodes", &q.base, &larder__v1__nodes_reply__descriptor, MASTERS_NS,
				&message, NULL) != 0)
			return false;
		const Larder__V1__NodesReply *reply = (const void *)message;
		for (size_t i = 0; i < reply->n_nodes; i++) {
			const Larder__V1__ClusterNode *n = reply->nodes[i];
			room = room && (!n->live || !n->capacity_bytes ||
					n->used_bytes + bytes <= n->capacity_bytes / 4 * 3);
			(void)snprintf(after, sizeof after, "%s", n->name);
		}
		more = reply->more && reply->n_nodes;
		protobuf_c_message_free_unpacked(message, NULL);
	}
	return room;
}

/* Whether the samples can be cached without an eviction on any node. */
static bool has_room(const struct benchmark *b)
{
	const struct cache_object_spec *first = &b->samples[0].spec;
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(b->config->dataset);
	uint64_t allowance = cache_dataset_allowance(b->config->cache, first->dataset), bytes = 0;
	uint8_t kind = first->tiers[0] ? first->tiers[0] : CACHE_TIER_DISK;

	for (size_t i = 0; i < b->sample_count; i++)
		bytes += ROOM_FACTOR * cache_bytes_needed(b->samples[i].length);
	/* How much of a quota is used, by other datasets or on other nodes, is not known here. */
	if (allowance != UINT64_MAX || !has_local_room(b, kind, bytes) || !has_index_room(b))
		return false;
	return !ring_is_striped(ring) ||
	       (kind == CACHE_TIER_DISK && have_all_nodes_room(b->config->masters, bytes));
}

static void measure_dataset(struct benchmark *b)
{
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s", node_dataset_name(b->config->dataset));
	if (!b->sample_count) {
		struct meter m = meter_of(b, LARDER__V1__BENCH_STEP__KIND__STORE, name);
		meter_skip(&m, "no non-empty file was found; name another path");
		return;
	}
	measure_store(b, name);
	measure_reads(b, has_room(b));
	measure_peers(b);
}

int benchmark_run(const struct benchmark_config *config, const Larder__V1__BenchRequest *request,
		  struct err *err)
{
	static atomic_bool runs;
	struct benchmark b = {
		.config = config, .step_bytes = request->step_bytes, .step_ns = request->step_ns};

	if (b.step_bytes < STEP_BYTES_MIN || b.step_bytes > STEP_BYTES_MAX || b.step_ns <= 0 ||
	    b.step_ns > STEP_NS_MAX)
		return err_set(err, -EINVAL, "a step moves 1Mi to 1Ti bytes, in at most 600 seconds");
	if (atomic_exchange(&runs, true))
		return err_set(err, -EBUSY, "another benchmark is running on this node");
	int r = config->dataset ? choose_samples(&b, request->path, err) : 0;
	if (!r)
		measure_disks(&b);
	if (!r && config->dataset)
		measure_dataset(&b);
	for (size_t i = 0; i < b.sample_count; i++)
		(void)mem_free(b.samples[i].key);
	(void)mem_free(b.samples);
	atomic_store(&runs, false);
	return !r && b.cancelled ? err_set(err, -ECANCELED, "the benchmark was cancelled") : r;
}
