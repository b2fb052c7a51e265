#include "cache-node/peer/call_gate.h"

#include "common/base/lock.h"

void call_gate_init(struct call_gate *g)
{
	(void)pthread_mutex_init(&g->lock, NULL);
	list_init(&g->waiting);
}

/* Admits the oldest tickets for which there is room, and tells all but @own. The lock is held. */
static void admit_waiting(struct call_gate *g, const struct call_ticket *own, int64_t now_ns)
{
	list_for_each_safe (l, next, &g->waiting) {
		struct call_ticket *t = LIST_ENTRY(l, struct call_ticket, link);
		struct call_party *p = &g->parties[t->party];
		if (p->running >= links_limit(SHARE_PEERS, t->party) || now_ns < p->resume_ns)
			continue;
		list_remove(&t->link);
		t->state = TICKET_ADMITTED;
		t->admitted_ns = now_ns;
		p->running++;
		links_begin(SHARE_PEERS, t->party, now_ns);
		if (t != own)
			t->wake(t);
	}
}

int64_t call_gate_enter(struct call_gate *g, struct call_ticket *t, int64_t now_ns)
{
	links_count(SHARE_PEERS, t->party, 0, now_ns); /* ends the period, even if nothing arrives */
	LOCK_GUARD(&g->lock);
	if (t->state == TICKET_UNUSED) {
		t->state = TICKET_WAITING;
		list_push_back(&g->waiting, &t->link);
	}
	if (t->state == TICKET_WAITING)
		admit_waiting(g, t, now_ns);
	int64_t resume_ns = g->parties[t->party].resume_ns;
	return t->state == TICKET_ADMITTED ? 0 : resume_ns > now_ns ? resume_ns : now_ns + LINKS_PERIOD_NS;
}

/* The oldest waiting ticket of @party learns when the pause ends. The lock is held. */
static void begin_pause(struct call_gate *g, uint32_t party, int64_t until_ns)
{
	g->parties[party].resume_ns = until_ns;
	list_for_each (l, &g->waiting) {
		struct call_ticket *t = LIST_ENTRY(l, struct call_ticket, link);
		if (t->party == party) {
			t->wake(t);
			return;
		}
	}
}

void call_gate_leave(struct call_gate *g, struct call_ticket *t, int64_t now_ns)
{
	LOCK_GUARD(&g->lock);
	if (t->state == TICKET_WAITING) {
		list_remove(&t->link);
	} else if (t->state == TICKET_ADMITTED) {
		int64_t pause_ns = links_pause_ns(t->party, now_ns - t->admitted_ns);
		g->parties[t->party].running--;
		if (pause_ns > 0)
			begin_pause(g, t->party, now_ns + pause_ns);
		links_end(SHARE_PEERS, t->party, now_ns);
		admit_waiting(g, NULL, now_ns);
	}
	t->state = TICKET_UNUSED;
}
