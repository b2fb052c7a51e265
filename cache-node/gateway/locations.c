#include "cache-node/gateway/locations.h"

#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/placement.h"

static void add_owner(const Larder__V1__ClusterNode *node, struct markup *out)
{
	const char *address = node->info->data_address, *port = strrchr(address, ':');
	size_t len = port ? (size_t)(port - address) : strlen(address);
	size_t brackets = len >= 2 && address[0] == '[' ? 1 : 0;
	char host[256];

	(void)snprintf(host, sizeof host, "%.*s", (int)(len - 2 * brackets), address + brackets);
	markup_text(out, "<Node>");
	markup_element(out, "Name", node->name);
	markup_element(out, "Address", host);
	markup_text(out, "</Node>");
}

size_t locations_describe(struct node_dataset *d, const struct tree_attr *a, struct markup *out)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	struct manifest_found object;
	struct hash256 id;
	bool is_shared = false;
	size_t count = 0;

	if (!ring || !ring->count || a->e.type != VFS_FILE || !a->stored_size || a->is_staged)
		return 0;
	tree_describe_object(a, &object);
	if (node_dataset_file_id(d, a->e.config, &object, &id, &is_shared) != 0 || !is_shared)
		return 0;
	const uint64_t span_bytes = ring->span_stripes * CACHE_STRIPE_BYTES;

	for (uint64_t at = 0; at < a->e.size && count < LOCATIONS_SPANS_MAX; at += span_bytes, count++) {
		struct ring_order order;

		ring_rank(ring, &id, at / CACHE_STRIPE_BYTES, &order);
		markup_text(out, "<Span>");
		markup_number(out, "Offset", at);
		markup_number(out, "Length", MIN(span_bytes, a->e.size - at));
		for (size_t i = 0; i < order.count; i++)
			if (order.owns[i])
				add_owner(ring->members->list->nodes[order.nodes[i]], out);
		markup_text(out, "</Span>");
	}
	return count;
}
