/*
 * test_cluster - many simulated nodes with heartbeats and a leader that wakes them, and counts of what they do. For scale_test.c.
 */
#ifndef CACHE_NODE_WRITE_TEST_CLUSTER_H
#define CACHE_NODE_WRITE_TEST_CLUSTER_H

#define NODES       1000u
#define OBJECTS_MAX 8192u
#define FIBERS_MANY
#include "cache-node/write/report.h"
#include "cache-node/write/test_faults.h"
#include "common/namespace/wakeups.h"

#define RANKS_PER_NODE 8u
#define FILE_BYTES     100
#define HEARTBEAT_NS   (5 * NS_PER_S)
#define SETTLED_NS     (60 * NS_PER_S)

struct counts {
	uint64_t calls, log_entries, records, headers, moved_bytes;
	uint64_t
		requests; /* as larder_namespace_requests_total: before batching, and with those of the readers */
};

static struct {
	unsigned size;
	struct wakeups *wakeups;
	bool is_down[NODES];
	const struct fiber *readers[NODES];
	uint64_t reader_calls, records, headers;
	struct counts *result; /* shared with the parent */
} rig;

UNUSED static void add_requests(void *sum, UNUSED const char *operation, uint64_t count)
{
	*(uint64_t *)sum += count;
}

UNUSED static struct counts counts_since(struct counts start)
{
	uint64_t requests = 0;

	volumes_count_requests(add_requests, &requests);
	return (struct counts){world.calls - rig.reader_calls - start.calls,
			       world.calls - world.queries - start.log_entries,
			       rig.records - start.records,
			       rig.headers - start.headers,
			       network.read_bytes - start.moved_bytes,
			       requests - start.requests};
}

UNUSED static struct counts counts_now(void)
{
	return counts_since((struct counts){0});
}

UNUSED static void report(const char *name, struct counts c)
{
	*rig.result = c;
	printf("{\"scenario\": \"%s\", \"nodes\": %u, \"calls\": %" PRIu64 ", \"log_entries\": %" PRIu64
	       ", \"records\": %" PRIu64 ", \"headers\": %" PRIu64 ", \"moved_bytes\": %" PRIu64
	       ", \"requests\": %" PRIu64 "}\n",
	       name, rig.size, c.calls, c.log_entries, c.records, c.headers, c.moved_bytes, c.requests);
}

/* ---- the cluster ---- */

UNUSED static int compare_names(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

UNUSED static void *run_leader(UNUSED void *unused)
{
	for (;; fiber_sleep(HEARTBEAT_NS + NS_PER_S)) {
		const char *live[NODES];
		size_t count = 0;

		for (unsigned i = 0; i < rig.size; i++)
			if (!rig.is_down[i])
				live[count++] = world.nodes[i].name;
		qsort((void *)live, count, sizeof *live, compare_names);
		for (size_t i = 0; i < count; i++)
			must(wakeups_add_node(rig.wakeups, live[i]));
		must(wakeups_examine(rig.wakeups, kv_now(world.kv), world.format, NAMESPACE, fibers.now_ns));
		wakeups_end_round(rig.wakeups);
	}
	return NULL;
}

/* The heartbeats of a worker, and its thread of volumes_start(). */
UNUSED static void *run_worker(void *node)
{
	const struct node *n = node;

	for (;; fiber_sleep(HEARTBEAT_NS)) {
		size_t count;
		CLEANUP(mem_free) void *ids = wakeups_for(rig.wakeups, n->name, &count);

		volumes_note_wakeups(n->volumes, ids, count, UINT32_MAX);
		(void)volumes_tend(n->volumes);
	}
	return NULL;
}

UNUSED static void count_reader(void)
{
	unsigned node = fibers.current->group - 1;

	rig.reader_calls += node < NODES && rig.readers[node] == fibers.current;
}

/* All nodes have the dataset mounted. */
UNUSED static void start_cluster(bool is_scratch)
{
	world.spec.write.mode = WRITE_BACK;
	world.spec.write.replicas = 2;
	world.spec.source_count = !is_scratch;
	world.one_lost_reply_in = UINT64_MAX;
	world.only_counts = rig.size > 8;
	world.on_call = count_reader;
	network_start();
	rig.wakeups = wakeups_new();
	CHECK(rig.wakeups);
	(void)fiber_start(0, run_leader, NULL);
	for (unsigned i = 0; i < rig.size; i++)
		(void)fiber_start(i + 1, run_worker, &world.nodes[i]);
}

UNUSED static void pause_for(int64_t ns)
{
	fibers.current->group = 0;
	fiber_sleep(ns);
}

UNUSED static void unmount(unsigned node)
{
	world.nodes[node].volume = volume_unref(world.nodes[node].volume);
}

UNUSED static bool is_open(unsigned node)
{
	return !list_empty(&world.nodes[node].volumes->list);
}

UNUSED static void set_down(unsigned node, bool is_down)
{
	fibers.current->group = 0;
	rig.is_down[node] = is_down;
	for (unsigned i = 0; i < rig.size; i++) {
		network.is_cut[i][node] = is_down;
		if (i != node)
			network_tell(i, node, 1, !is_down);
	}
}

UNUSED static void stop_node(unsigned node, bool in_order)
{
	world.nodes[node].stopped_ns = in_order ? fibers.now_ns : 0;
	set_down(node, true);
	fibers_kill(node + 1);
}

UNUSED static void start_node(unsigned node)
{
	node_restart(node);
	(void)fiber_start(node + 1, run_worker, &world.nodes[node]);
	set_down(node, false);
}

UNUSED static NsReply *poll_from(unsigned node)
{
	NsReply *reply = NULL;

	must(volume_send(enter(node), NULL, (NsRequest){NS_REQUEST(POLL)}, &reply));
	return reply;
}

UNUSED static uint64_t staged_everywhere(void)
{
	uint64_t bytes = 0, limit, own;

	for (unsigned i = 0; i < rig.size; i++) {
		volumes_usage(world.nodes[i].volumes, &own, &limit);
		bytes += rig.is_down[i] ? 0 : own;
	}
	return bytes;
}

UNUSED static void await_quiet(void)
{
	for (int64_t end_ns = fibers.now_ns + CONVERGENCE_NS;; pause_for(NS_PER_S)) {
		CLEANUP(ns_reply_free) NsReply *poll = poll_from(0);

		if (!poll->totals->changes && !poll->totals->unlinked && !staged_everywhere())
			return;
		require(fibers.now_ns < end_ns, "some changes never end");
	}
}

/* Runs @work for the numbers below @count at once, each on the node with that remainder. */
UNUSED static void in_parallel(unsigned count, void *(*work)(void *number))
{
	static struct fiber *running[NODES * RANKS_PER_NODE];
	static unsigned numbers[LENGTH(running)];

	for (unsigned i = 0; i < count; i++) {
		numbers[i] = i;
		running[i] = fiber_start(i % rig.size + 1, work, &numbers[i]);
	}
	fibers.current->group = 0;
	for (unsigned i = 0; i < count; i++)
		fiber_join(running[i]);
}

UNUSED static void put_file(struct volume *v, const char *path)
{
	struct volume_file *f = NULL;

	must(create_file(v, path, &f));
	must(append(f, text_of("%*s", FILE_BYTES, path).s));
	must(volume_sync_closed(f));
	volume_close(f, true);
}

#endif
