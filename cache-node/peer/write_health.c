#include "cache-node/peer/write_health.h"

#include "cache-node/peer/internal.h"
#include "common/base/lock.h"

#define PATIENCE_MIN_NS (3 * NS_PER_S / 2) /* a busy disk can take a second to sync */
#define ALIVE_NS        (30 * NS_PER_S)    /* the masters report a node that has died sooner */

int64_t write_health_patience(struct peers *p, uint64_t node, uint64_t bytes)
{
	struct peer_health *h = &p->write_health;

	LOCK_GUARD(&p->health_lock);
	if (health_avoids(h, node, clock_mono_ns()))
		return 0;
	/* Only a timely answer ends the avoidance, so the writer that tries such a node again waits no longer than that. */
	if (health_state_of(h, node, clock_mono_ns()) == HEALTH_SLOW)
		return MIN(health_patience(h, node, PATIENCE_MIN_NS) + health_progress_credit(bytes),
			   WRITE_PATIENCE_MAX_NS);
	int64_t usual_ns = MAX(health_patience(h, node, 0), PATIENCE_MIN_NS) + health_progress_credit(bytes);
	return health_can_hedge(h) ? MIN(usual_ns, WRITE_PATIENCE_MAX_NS) : WRITE_PATIENCE_MAX_NS;
}

struct health_suspect write_health_note_late(struct peers *p, uint64_t node, int64_t waited_ns)
{
	struct health_suspect s = {.node = node, .waited_ns = waited_ns};

	LOCK_GUARD(&p->health_lock);
	(void)health_hedge(&p->write_health, node, clock_mono_ns(), &s.hedged);
	return s;
}

void write_health_note_copy(struct peers *p, uint64_t node, int64_t took_ns,
			    const struct health_suspect *late)
{
	LOCK_GUARD(&p->health_lock);
	health_answered(&p->write_health, node, took_ns);
	if (late->node)
		health_judge(&p->write_health, late, took_ns, clock_mono_ns());
}

void write_health_note_failure(struct peers *p, uint64_t node)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&p->health_lock);
	if (health_note_error(&p->write_health, node, now_ns) >= ALIVE_NS)
		health_judge(&p->write_health, &(struct health_suspect){.node = node, .waited_ns = ALIVE_NS},
			     0, now_ns);
}

void write_health_blame(struct peers *p, struct health_suspect s)
{
	LOCK_GUARD(&p->health_lock);
	health_judge(&p->write_health, &s, 0, clock_mono_ns());
}

enum health_state write_health_of(struct peers *p, uint64_t node)
{
	LOCK_GUARD(&p->health_lock);
	return health_state_of(&p->write_health, node, clock_mono_ns());
}
