#include "cache-node/worker/workloads.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/message.h"
#include "common/workload.h"

int workloads_report(Larder__V1__PeerReport *report)
{
	CLEANUP(mem_free) void *memory = mem_calloc(WORKLOAD_ROWS_MAX, sizeof(struct workload_row));
	struct workload_row *rows = memory;

	report->workloads = mem_calloc(WORKLOAD_ROWS_MAX, sizeof(Larder__V1__WorkloadUse *));
	if (!rows || !report->workloads)
		return -ENOMEM;
	for (size_t i = 0, count = workload_rows(rows); i < count; i++) {
		Larder__V1__WorkloadUse use = LARDER__V1__WORKLOAD_USE__INIT;
		use.namespace_ = rows[i].of.namespace_;
		use.name = rows[i].of.name;
		use.dataset = rows[i].of.dataset;
		use.counters = rows[i].counters;
		use.n_counters = WORKLOAD_COUNTERS;
		if (!(report->workloads[i] = message_copy(&use.base)))
			return -ENOMEM;
		report->n_workloads++;
	}
	return 0;
}

void workloads_metrics(struct page *p)
{
	static const char *const metrics[WORKLOAD_COUNTERS][2] = {
		{"workload_store_bytes_total", "Bytes read from stores for the workloads of a namespace."},
		{"workload_store_requests_total",
		 "Reads, lookups and listings at stores that workloads caused."},
		{"workload_peer_bytes_total", "Bytes that workloads read from other nodes."},
		{"workload_peer_requests_total", "Requests of workloads to other nodes."},
		{"workload_written_bytes_total", "Bytes that workloads wrote."}};
	CLEANUP(mem_free) void *memory = mem_calloc(WORKLOAD_NAMESPACES_MAX, sizeof(struct workload_row));
	struct workload_row *rows = memory;
	size_t count = rows ? workload_namespaces(rows) : 0;

	for (size_t k = 0; k < WORKLOAD_COUNTERS; k++) {
		page_head(p, metrics[k][0], "counter", metrics[k][1]);
		for (size_t i = 0; i < count; i++)
			if (!strpbrk(rows[i].of.namespace_, "\"\\\n"))
				page_put(p, "larder_%s{program=\"%s\",namespace=\"%s\"} %" PRIu64 "\n",
					 metrics[k][0], p->program, rows[i].of.namespace_,
					 rows[i].counters[k]);
	}
}
