#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/peer/call_gate.h"
#include "common/base/attr.h"

enum { GREEDY = 1, MODEST = 2, CALLS = 8 };

static struct call_gate gate;
static struct call_ticket *last_woken;

static void on_wake(struct call_ticket *t)
{
	last_woken = t;
}

static struct call_ticket ticket_of(uint32_t party)
{
	return (struct call_ticket){.party = party, .wake = on_wake};
}

static bool passes(struct call_ticket *t, int64_t now_ns)
{
	return call_gate_enter(&gate, t, now_ns) == 0;
}

static void a_leading_dataset_waits_in_order_until_the_other_is_idle(UNUSED void **state)
{
	struct call_ticket running[CALLS], modest = ticket_of(MODEST), other = ticket_of(MODEST);
	struct call_ticket waiting[] = {ticket_of(GREEDY), ticket_of(GREEDY), ticket_of(GREEDY)};
	int64_t now_ns = NS_PER_S;

	assert_true(passes(&modest, now_ns));
	for (size_t i = 0; i < CALLS; i++) {
		running[i] = ticket_of(GREEDY);
		assert_true(passes(&running[i], now_ns));
	}
	links_count(SHARE_PEERS, MODEST, 1 << 20, now_ns);
	links_count(SHARE_PEERS, GREEDY, CALLS << 20, now_ns);
	now_ns += LINKS_PERIOD_NS;
	for (size_t i = 0; i < LENGTH(waiting); i++)
		assert_false(passes(&waiting[i], now_ns));
	assert_true(passes(&other, now_ns));

	uint32_t limit = links_limit(SHARE_PEERS, GREEDY);
	assert_in_range(limit, 1, CALLS / 2);
	call_gate_leave(&gate, &waiting[0], now_ns); /* cancelled */
	for (size_t i = 0; i <= CALLS - limit; i++) {
		assert_null(last_woken);
		call_gate_leave(&gate, &running[i], now_ns);
	}
	assert_ptr_equal(last_woken, &waiting[1]);
	assert_true(passes(&waiting[1], now_ns));
	assert_false(passes(&waiting[2], now_ns));

	/* The calls that run hang, and the other dataset stops. */
	call_gate_leave(&gate, &modest, now_ns);
	call_gate_leave(&gate, &other, now_ns);
	for (int period = 0; !passes(&waiting[2], now_ns += LINKS_PERIOD_NS); period++)
		assert_in_range(period, 0, 5);
	for (size_t i = 0; i < CALLS; i++)
		call_gate_leave(&gate, &running[i], now_ns);
	for (size_t i = 0; i < LENGTH(waiting); i++)
		call_gate_leave(&gate, &waiting[i], now_ns);
	assert_int_equal(gate.parties[GREEDY].running, 0);
	assert_true(list_empty(&gate.waiting));
}

static void a_dataset_that_leads_with_one_call_pauses_between_its_calls(UNUSED void **state)
{
	struct call_ticket modest = ticket_of(MODEST), first = ticket_of(GREEDY), second = ticket_of(GREEDY);
	int64_t now_ns = 1000 * NS_PER_S;

	assert_true(passes(&modest, now_ns) && passes(&first, now_ns));
	for (int period = 0; period < 3; period++) {
		links_count(SHARE_PEERS, MODEST, 1 << 20, now_ns);
		links_count(SHARE_PEERS, GREEDY, CALLS << 20, now_ns);
		links_count(SHARE_PEERS, GREEDY, 0, now_ns += LINKS_PERIOD_NS);
	}
	assert_false(passes(&second, now_ns));
	call_gate_leave(&gate, &first, now_ns);
	assert_ptr_equal(last_woken, &second);
	int64_t again_ns = call_gate_enter(&gate, &second, now_ns);
	assert_in_range(again_ns, now_ns + 1, now_ns + LINKS_PERIOD_NS);
	assert_true(passes(&second, again_ns));
	call_gate_leave(&gate, &second, again_ns);
	call_gate_leave(&gate, &modest, again_ns);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_leading_dataset_waits_in_order_until_the_other_is_idle),
		cmocka_unit_test(a_dataset_that_leads_with_one_call_pauses_between_its_calls)};

	call_gate_init(&gate);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
