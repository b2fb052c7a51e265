#include "cache-node/cache/fill/load_window.h"

#include "common/base/attr.h"
#include "common/base/clock.h"

#define BULK_BYTES   \
	(UINT64_C(1) \
	 << 20) /* readers with such fetches are limited by bandwidth, and lose what a load gains */
#define JITTER_NS   NS_PER_MS
#define SAMPLES_MIN 4u  /* before a baseline counts */
#define SAMPLES_MAX 16u /* in its mean */
#define SURE_ROUNDS 4   /* after so many good rounds in a row, the window grows faster */

static uint64_t window_of(const struct load_window *t)
{
	return LOAD_WINDOW_MIN + t->extra;
}

uint64_t load_window_take(struct load_window *t, uint64_t bytes)
{
	uint64_t cost = MAX(bytes, LOAD_WINDOW_COST_MIN);

	t->running += cost;
	t->peak = MAX(t->peak, t->running);
	return cost;
}

void load_window_give(struct load_window *t, uint64_t cost)
{
	CHECK(cost <= t->running);
	t->running -= cost;
}

uint64_t load_window_room(const struct load_window *t)
{
	return window_of(t) - MIN(window_of(t), t->running);
}

/* Sizes within a factor of two are of one kind, and so are all small ones. */
static uint64_t kind_of(const struct load_window_sample *s)
{
	return s->origin << 6 | (uint64_t)__builtin_clzll(MAX(s->bytes, LOAD_WINDOW_COST_MIN) - 1);
}

/* NULL if there is none. */
static struct load_window_baseline *find_baseline(struct load_window *t, uint64_t kind)
{
	for (unsigned i = 0; i < LOAD_WINDOW_BASELINES; i++)
		if (t->baselines[i].samples && t->baselines[i].kind == kind)
			return &t->baselines[i];
	return NULL;
}

/* Returns the baseline for @s, which may have been updated by it; 0 if too little is known. */
static int64_t learn(struct load_window *t, const struct load_window_sample *s)
{
	bool quiet = MAX(s->beside, t->running) <= LOAD_WINDOW_MIN + LOAD_WINDOW_COST_MIN;
	struct load_window_baseline *b = find_baseline(t, kind_of(s));

	if (!b && quiet) {
		b = &t->baselines[t->next_baseline++ % LOAD_WINDOW_BASELINES];
		*b = (struct load_window_baseline){.kind = kind_of(s)};
	}
	if (!b)
		return 0;
	if (quiet) {
		bool outdated = b->samples >= SAMPLES_MIN && s->took_ns > 3 * b->took_ns;
		b->samples = outdated ? 1 : MIN(b->samples + 1, SAMPLES_MAX);
		b->took_ns += (s->took_ns - b->took_ns) / b->samples;
	} else if (s->took_ns < b->took_ns / 2) { /* the baseline is from a slow moment */
		b->took_ns += (s->took_ns - b->took_ns) / SAMPLES_MAX;
	}
	return b->samples >= SAMPLES_MIN ? b->took_ns : 0;
}

static void end_round(struct load_window *t, int64_t now_ns)
{
	uint64_t window = window_of(t);

	t->good_rounds = t->votes > 0 ? t->good_rounds + 1 : 0;
	if (t->votes <= 0)
		window = MIN(window, t->peak + t->peak / 2) / 4 * 3;
	else if (t->peak >= window / 2) /* a window that is not used proves nothing */
		window += window / (t->good_rounds >= SURE_ROUNDS ? 4 : 8);
	t->extra = window - MIN(window, LOAD_WINDOW_MIN);
	t->peak = t->running;
	t->votes = 0;
	t->round_ns = now_ns;
}

void load_window_observe(struct load_window *t, const struct load_window_sample *s, int64_t now_ns)
{
	int64_t usual_ns = learn(t, s),
		allowed_ns = usual_ns + usual_ns / (s->bytes >= BULK_BYTES ? 6 : 2) + JITTER_NS;

	/* Without a baseline the window shrinks until one can be measured. */
	t->votes += usual_ns && s->took_ns <= allowed_ns ? 1 : -1;
	if (now_ns - t->round_ns >= s->took_ns)
		end_round(t, now_ns);
}
