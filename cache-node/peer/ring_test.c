/*
 * Properties of the placement, and a simulation of 1,000 nodes whose output stands in docs/design/peer-cache.md.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "cache-node/peer/ring.h"
#include "cache-node/cache/table/stripe.h"
#include "common/base/rng.h"

#define NODES_MAX 1001

static const struct hash256 file = {{1, 2, 3}};

/* The view of node @self of nodes with the ids 1 to @count in three zones, without those whose bit is set in @missing. */
static struct ring *view_of(uint32_t self, uint32_t count, uint32_t replicas, uint64_t missing)
{
	static Larder__V1__ClusterNode nodes[NODES_MAX], *list[NODES_MAX];
	static Larder__V1__NodeInfo infos[3];
	static char names[NODES_MAX][16], zones[3][64], *labels[3], address[] = "127.0.0.1:1";
	Larder__V1__Changes changes = LARDER__V1__CHANGES__INIT;

	for (uint32_t i = 0; i < count; i++) {
		uint32_t id = i + 1, zone = id % 3;
		(void)snprintf(names[i], sizeof names[i], "n%u", id);
		(void)snprintf(zones[zone], sizeof zones[zone], PEER_ZONE_LABEL "=%u", zone);
		labels[zone] = zones[zone];
		larder__v1__node_info__init(&infos[zone]);
		infos[zone].data_address = address;
		infos[zone].labels = &labels[zone];
		infos[zone].n_labels = 1;
		larder__v1__cluster_node__init(&nodes[i]);
		nodes[i].name = names[i];
		nodes[i].id = id;
		nodes[i].live = !(missing >> id % 64 & 1);
		nodes[i].capacity_bytes = UINT64_C(1) << 40;
		nodes[i].info = &infos[zone];
		list[i] = &nodes[i];
	}
	changes.nodes = list;
	changes.n_nodes = count;
	CLEANUP(peer_members_unref)
	struct peer_members *m = peer_members_apply(NULL, &changes, names[self - 1]);
	return ring_new(m, "default/data", NULL, 0, replicas, false);
}

static uint64_t id_of(const struct ring *r, uint32_t node)
{
	return r->members->weights[node].id;
}

static uint64_t primary_of(const struct ring *r, uint64_t stripe)
{
	struct ring_order o;

	ring_rank(r, &file, stripe, &o);
	return id_of(r, o.nodes[0]);
}

static void a_join_moves_only_the_share_of_the_new_node(void **state)
{
	enum { STRIPES = 10000 };

	for (uint32_t n = 2; n <= 32; n *= 2) {
		CLEANUP(ring_unref) struct ring *before = view_of(1, n - 1, 1, 0);
		CLEANUP(ring_unref) struct ring *after = view_of(n, n, 1, 0);
		unsigned moved = 0;
		for (uint64_t i = 0; i < STRIPES; i++) {
			uint64_t now = primary_of(after, i);
			assert_true(now == n || now == primary_of(before, i));
			moved += now == n;
		}
		print_message("node %u joins: %.4f of the stripes move (1/n = %.4f)\n", n,
			      (double)moved / STRIPES, 1.0 / n);
		assert_in_range(moved, STRIPES / n - STRIPES / 100, STRIPES / n + STRIPES / 100);
	}
}

static void replicas_lie_in_different_zones_and_a_reader_asks_its_own(void **state)
{
	CLEANUP(ring_unref) struct ring *r = view_of(4, 12, 3, 0);
	struct ring_step steps[RING_STEPS_MAX];
	struct ring_order o;

	for (uint64_t i = 0; i < 1000; i++) {
		unsigned zones = 0;
		ring_rank(r, &file, i, &o);
		for (size_t k = 0; k < o.count; k++)
			zones += o.owns[k] ? 1u << 4 * (id_of(r, o.nodes[k]) % 3) : 0;
		assert_int_equal(zones, 0x111);
		assert_true(ring_route(r, &(struct cache_route){.file = file}, i, true, steps) > 0);
		assert_int_equal(id_of(r, steps[0].node) % 3, 4 % 3);
	}
}

/* Whichever nodes each takes for lost, it waits only for nodes that come earlier in one common order. */
static void nodes_that_disagree_never_wait_in_a_cycle(void **state)
{
	enum { NODES = 9 };
	const char *given = getenv("SEED");
	uint64_t seed = given ? strtoull(given, NULL, 10) : 1;
	struct rng rng = rng_seeded(seed);
	CLEANUP(ring_unref) struct ring *all = view_of(1, NODES, 1, 0);
	struct ring_step steps[RING_STEPS_MAX];
	struct ring_order o;

	print_message("seed %llu\n", (unsigned long long)seed);
	for (uint64_t stripe = 0; stripe < 3000; stripe++) {
		uint32_t self = 1 + rng_next(&rng) % NODES, replicas = 1 + rng_next(&rng) % 4;
		CLEANUP(ring_unref) struct ring *r = view_of(self, NODES, replicas, rng_next(&rng));
		const struct cache_route route = {.file = file, .failed = rng_next(&rng) % NODES};
		size_t rank[NODES + 1] = {0}, count = ring_route(r, &route, stripe, false, steps);
		ring_rank(all, &file, stripe, &o);
		for (size_t k = 0; k < o.count; k++)
			rank[id_of(all, o.nodes[k])] = k;
		for (size_t k = 0; k < count; k++)
			assert_true(steps[k].kind == PEER_READ_CACHED ||
				    rank[id_of(r, steps[k].node)] < rank[self]);
	}
}

static void a_model_spreads_evenly_over_a_thousand_nodes(void **state)
{
	enum { NODES = 1000 };
	const double link_bytes_per_s = 100e9 / 8;
	CLEANUP(ring_unref) struct ring *r = view_of(1, NODES, 1, 0);
	uint64_t stripes = stripe_count(UINT64_C(750000000000));
	unsigned owned[NODES + 1] = {0}, least = UINT32_MAX, most = 0;

	for (uint64_t i = 0; i < stripes; i++)
		owned[primary_of(r, i)]++;
	for (size_t i = 1; i <= NODES; i++) {
		least = MIN(least, owned[i]);
		most = MAX(most, owned[i]);
	}
	print_message("%llu stripes, %u to %u per node; the busiest node sends for %.0f s at 100 Gb/s\n",
		      (unsigned long long)stripes, least, most,
		      (double)(most * CACHE_STRIPE_BYTES) * (NODES - 1) / link_bytes_per_s);
	assert_true(least > 0 && most < 2 * stripes / NODES);
}

static void only_a_loss_or_a_drain_counts_as_a_departure(void **state)
{
	CLEANUP(ring_unref) struct ring *small = view_of(1, 3, 1, 0);
	CLEANUP(ring_unref) struct ring *large = view_of(1, 4, 1, 0);
	Larder__V1__ClusterNode *node = large->members->list->nodes[3];
	Larder__V1__Changes changes = LARDER__V1__CHANGES__INIT;

	changes.nodes = &node;
	changes.n_nodes = 1;
	enum { JOINS, DRAINS, IS_LOST };
	for (int event = JOINS; event <= IS_LOST; event++) {
		node->info->draining = event == DRAINS;
		node->live = event != IS_LOST;
		CLEANUP(peer_members_unref)
		struct peer_members *next = peer_members_apply(small->members, &changes, "n1");
		assert_int_equal(next->departures - small->members->departures, event != JOINS);
	}
}

static void the_stripes_of_a_span_share_their_owners(void **state)
{
	CLEANUP(ring_unref) struct ring *plain = view_of(1, 5, 1, 0);
	CLEANUP(ring_unref) struct ring *spanned = ring_derive(plain, "default/data", 1);
	struct ring_change change;

	ring_set_span(spanned, CACHE_STRIPE_BYTES);
	assert_int_equal(spanned->mark, plain->mark);
	ring_set_span(spanned, 8 * CACHE_STRIPE_BYTES);
	assert_int_not_equal(spanned->mark, plain->mark);
	ring_change_init(&change, plain, spanned);
	for (uint32_t stripe = 0; stripe < 800; stripe++) {
		uint64_t owner = primary_of(spanned, stripe);

		assert_int_equal(owner, primary_of(plain, stripe / 8));
		assert_int_equal(ring_is_among(spanned, &file, stripe, 1), owner == 1);
		assert_int_equal(ring_change_affects(&change, &(struct placement_key){file, stripe, 1}),
				 owner != primary_of(plain, stripe));
	}
	ring_change_done(&change);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_join_moves_only_the_share_of_the_new_node),
		cmocka_unit_test(replicas_lie_in_different_zones_and_a_reader_asks_its_own),
		cmocka_unit_test(nodes_that_disagree_never_wait_in_a_cycle),
		cmocka_unit_test(a_model_spreads_evenly_over_a_thousand_nodes),
		cmocka_unit_test(only_a_loss_or_a_drain_counts_as_a_departure),
		cmocka_unit_test(the_stripes_of_a_span_share_their_owners),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
