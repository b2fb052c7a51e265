#include "cache-node/cache/table/plan.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "common/base/mem.h"

#define REORDER_MAX (8 * PLAN_WINDOW_MIN) /* bytes by which requests of one reader overtake each other */
#define SPREAD_WINDOW \
	(4 * PLAN_WINDOW_MIN) /* from this window on, a reader is taken to want the whole file */
#define SPREAD_PIECE     (2 * PLAN_WINDOW_MIN)
#define SPREAD_BAND      (64 * PLAN_SPAN_MAX)
#define RECORD_MAX       (8 * PLAN_WINDOW_MIN) /* who reads more in one piece is better served by a window */
#define FIRST_READ_BYTES (UINT64_C(128) << 10) /* a shorter first read may be for a header alone ... */
#define SMALL_FILE_BYTES (4 * PLAN_WINDOW_MIN) /* ... unless the file is this small */
#define RUN_SLACK_BYTES \
	(PLAN_WINDOW_MIN / 2) /* by which a run may exceed the expected length without a new window */
#define WINDOW_GAIN \
	4 /* a full-sized fetch takes up to twice the shortest one, and the window must be able to double */
#define DOUBLING_BYTES  (32 * PLAN_WINDOW_MIN) /* read without a miss, for each of plan_doublings() */
#define DISTANT_NS      INT64_C(10000000)      /* a store whose shortest fetch takes this long is distant */
#define SCAN_BYTES      (3 * PLAN_WINDOW_MIN)  /* read from a file's start, which is more than a header */
#define SCAN_SPAN_BYTES (2 * PLAN_WINDOW_MIN)
#define SCAN_GROWTH     7 /* bytes of window for each byte read: eightfold in a round trip */
#define SCAN_WINDOW_MIN (32 * PLAN_WINDOW_MIN)
#define DOUBLINGS_MAX   UINT64_C(2)
#define CURSORS         4 /* positions that a stream remembers having jumped away from */

/* A jump to a cached block earns REUSE_HIT points, and a miss costs one. Jumps are widened from REUSE_ENOUGH on. */
enum { REUSE_HIT = 16, REUSE_ENOUGH = 32, REUSE_MAX = 64 };

/* How a stream gets from one record to the next. */
struct steps {
	uint64_t at, run; /* of its last record: reads that followed each other without a gap */
	uint64_t length;  /* that the next records are expected to have */
	int64_t by;       /* from the start of the record before to that of the last */
	bool joined;      /* the last record took several reads */
	uint64_t same;    /* steps by so much, one after the other */
};

struct stream {
	uint64_t id;            /* 0: guessed */
	uint64_t next;          /* offset behind its last read */
	uint64_t window;        /* bytes wanted ahead of next; 0: it jumps */
	uint64_t grow;          /* the window doubles when next gets here */
	uint64_t ahead;         /* asked for up to here */
	uint64_t used;          /* number of its last read; 0: free */
	uint64_t until;         /* not 0: its window ends exactly here */
	uint64_t run;           /* bytes read since its last jump */
	uint64_t expected;      /* bytes of its last run that left a window unread; 0: none did */
	uint64_t left[CURSORS]; /* where its last jumps started, newest first */
	uint32_t reuse;         /* points; see REUSE_HIT */
	bool from_start;        /* it began at offset 0 and has not jumped */
	bool waited;            /* a read missed since the window last grew */
	struct steps steps;
};

struct plan {
	uint64_t size, blocks, span_bytes, worth_bytes;
	uint32_t block_bytes, loads, load_spans;
	uint64_t load_next; /* no block before it is absent, as far as a load knows */
	uint64_t
		after_miss; /* no block from the last miss up to this one is absent, as far as a load knows */
	bool is_urgent;     /* plan_urgent_load() */
	uint64_t load_most; /* bytes of its next fetch */
	uint64_t spread_next,
		spread_left; /* plan_spread(): the next piece, and how many were not looked at */
	uint64_t reads;
	uint64_t hit_bytes;     /* read since the last miss */
	uint64_t here_count;    /* blocks */
	bool calm;              /* nobody read since a fetch failed */
	bool in_memory;         /* plan_in_memory() */
	uint64_t boundary;      /* plan_stop_windows_at() */
	bool suspended;         /* plan_suspend_windows() */
	uint64_t window_limit;  /* plan_window_limit() */
	double peak_rate;       /* bytes a nanosecond of all fetches together */
	int64_t least_ns;       /* that a fetch took; 0: none has ended */
	struct stream *streams; /* stream_count of them */
	unsigned stream_count;
	uint64_t *here, *flying; /* bitmaps; no block is in both */
};

static bool bit_get(const uint64_t *map, uint64_t i)
{
	return map[i / 64] >> (i % 64) & 1;
}

static void bit_put(uint64_t *map, uint64_t i, bool on)
{
	uint64_t bit = UINT64_C(1) << (i % 64);
	map[i / 64] = on ? map[i / 64] | bit : map[i / 64] & ~bit;
}

int plan_new(uint64_t size, uint32_t block_bytes, struct plan **ret)
{
	CHECK(size > 0);
	CHECK(block_bytes > 0 && (block_bytes & (block_bytes - 1)) == 0 && block_bytes <= PLAN_WINDOW_MIN);
	CLEANUP(plan_free) struct plan *p = mem_calloc(1, sizeof *p);
	if (!p)
		return -ENOMEM;
	p->size = size;
	p->block_bytes = block_bytes;
	p->span_bytes = p->worth_bytes = PLAN_WINDOW_MIN;
	p->load_most = PLAN_SPAN_MAX;
	p->blocks = (size + block_bytes - 1) / block_bytes;
	size_t words = (size_t)((p->blocks + 63) / 64);
	p->here = mem_calloc(words, sizeof *p->here);
	p->flying = mem_calloc(words, sizeof *p->flying);
	p->stream_count = PLAN_STREAMS;
	p->streams = mem_calloc(p->stream_count, sizeof *p->streams);
	if (!p->here || !p->flying || !p->streams)
		return -ENOMEM;
	*ret = TAKE(p);
	return 0;
}

struct plan *plan_free(struct plan *p)
{
	if (!p)
		return NULL;
	(void)mem_free(p->streams);
	(void)mem_free(p->here);
	(void)mem_free(p->flying);
	return mem_free(p);
}

static bool is_span(uint64_t bytes)
{
	return bytes >= PLAN_WINDOW_MIN && bytes <= PLAN_SPAN_MAX && bytes % PLAN_WINDOW_MIN == 0;
}

void plan_span_bytes(struct plan *p, uint64_t worth, uint64_t span)
{
	CHECK(is_span(worth) && is_span(span));
	p->worth_bytes = worth;
	p->span_bytes = span;
}

unsigned plan_doublings(const struct plan *p)
{
	return p->in_memory ? 0 : (unsigned)MIN(p->hit_bytes / DOUBLING_BYTES, DOUBLINGS_MAX);
}

void plan_window_limit(struct plan *p, uint64_t bytes)
{
	p->window_limit = bytes;
}

void plan_fetched(struct plan *p, uint64_t bytes, int64_t took_ns)
{
	took_ns = MAX(took_ns, 1);
	p->peak_rate = MAX(p->peak_rate, (double)bytes / (double)took_ns);
	p->least_ns = p->least_ns ? MIN(p->least_ns, took_ns) : took_ns;
}

/* The bytes that may be ahead of one reader, at least @base. As in BBR, the best rate and the shortest delay are used: while the
 * delay limits the rate, a larger window raises their product; once the link is full, it does not. */
static uint64_t window_most(const struct plan *p, uint64_t base)
{
	double wanted = MIN(WINDOW_GAIN * p->peak_rate * (double)p->least_ns, (double)p->window_limit);

	return MAX((uint64_t)wanted / PLAN_WINDOW_MIN * PLAN_WINDOW_MIN, base);
}

void plan_in_memory(struct plan *p, bool in_memory)
{
	p->in_memory = in_memory;
}

void plan_stop_windows_at(struct plan *p, uint64_t multiple)
{
	p->boundary = multiple;
}

void plan_suspend_windows(struct plan *p, bool suspended)
{
	p->suspended = suspended;
}

void plan_here(struct plan *p, uint64_t first, uint64_t count)
{
	CHECK(first <= p->blocks && count <= p->blocks - first);
	for (uint64_t b = first; b < first + count; b++) {
		p->here_count += !bit_get(p->here, b);
		bit_put(p->here, b, true);
		bit_put(p->flying, b, false);
	}
}

void plan_lost(struct plan *p, uint64_t first, uint64_t count)
{
	CHECK(first <= p->blocks && count <= p->blocks - first);
	for (uint64_t b = first; b < first + count; b++) {
		p->here_count -= bit_get(p->here, b);
		bit_put(p->here, b, false);
	}
	p->load_next = MIN(p->load_next, first);
}

void plan_loads(struct plan *p, uint32_t loads)
{
	p->loads = loads;
	p->load_next = 0;
}

void plan_urgent_load(struct plan *p, bool is_urgent)
{
	p->is_urgent = is_urgent;
}

bool plan_is_urgent(const struct plan *p)
{
	return p->is_urgent;
}

void plan_load_most(struct plan *p, uint64_t bytes)
{
	CHECK(bytes % p->block_bytes == 0);
	p->load_most = bytes;
}

void plan_left(struct plan *p)
{
	for (unsigned i = 0; i < p->stream_count; i++)
		p->streams[i] = (struct stream){.id = 0};
}

void plan_calm(struct plan *p)
{
	plan_left(p);
	p->calm = true;
}

/* ---- steps ---- */

static void note_step(struct steps *t, uint64_t offset, uint64_t length, bool first)
{
	if (!first && offset == t->at + t->run) {
		t->run += length;
		t->joined = true;
		if (t->run > t->length) /* it reads on where it used to step */
			t->same = 0;
		return;
	}
	if (!first && offset > t->at &&
	    offset + length <= t->at + t->length) { /* out of order within the record */
		t->run = MAX(t->run, offset + length - t->at);
		t->joined = true;
		return;
	}
	int64_t by = first ? 0 : (int64_t)(offset - t->at);
	t->same = by != 0 && by == t->by ? t->same + 1 : by != 0;
	t->length = t->joined && t->run <= RECORD_MAX ? MAX(t->run, length) : length;
	t->by = by;
	t->at = offset;
	t->run = length;
	t->joined = false;
}

/* Whether it goes backwards or by steps that leave much out; who goes forward is read ahead for as a whole. */
static bool is_stepping(const struct stream *s)
{
	const struct steps *t = &s->steps;
	uint64_t least = PLAN_WINDOW_MIN + (t->length > PLAN_WINDOW_MIN ? t->length : 0);

	return s->used && t->same >= 3 && (t->by < 0 || t->by > (int64_t)least);
}

/* Stretch number @k, from 1, of what a stepping stream will read: as many steps as it made, or, where steps back leave nothing
 * out, as many bytes, in pieces that lie where they lie while it goes on. False: it is not wanted yet, or there is none. */
static bool stretch_get(const struct plan *p, const struct stream *s, uint64_t k, uint64_t *ret_from,
			uint64_t *ret_to)
{
	const struct steps *t = &s->steps;
	uint64_t by = (uint64_t)(t->by < 0 ? -t->by : t->by);

	if (t->by > 0 || by > t->length + p->block_bytes) {
		uint64_t room = t->by < 0 ? t->at : p->size - t->at - 1;
		if (k > MIN(t->same, (uint64_t)PLAN_STEPS_MAX) || room / by < k)
			return false;
		*ret_from = t->by < 0 ? t->at - k * by : t->at + k * by;
		*ret_to = MIN(*ret_from + t->length, p->size);
		return true;
	}
	uint64_t reach = MIN(MAX(MIN(t->same, PLAN_WINDOW_BASE) * by, PLAN_WINDOW_MIN), PLAN_WINDOW_BASE);
	uint64_t piece = PLAN_WINDOW_MIN; /* doubles, so that old pieces and new ones have ends in common */
	while (2 * piece <= MIN(reach / 2, p->span_bytes))
		piece *= 2;
	uint64_t pieces = (t->at + piece - 1) / piece; /* up to the one that it is in */
	if (k > pieces || (k > 1 && (k - 1) * piece > reach))
		return false;
	*ret_from = (pieces - k) * piece;
	*ret_to = MIN(*ret_from + piece, t->at);
	return true;
}

/* Whether a stepping stream will read some of these bytes. */
static bool steps_want(const struct plan *p, const struct stream *s, uint64_t from, uint64_t to)
{
	uint64_t start = s->steps.at, end = start + s->steps.length;

	if (is_stepping(s) && s->steps.length > p->block_bytes && start < to && from < end)
		return true; /* the record that it is in */
	for (uint64_t k = 1; is_stepping(s) && stretch_get(p, s, k, &start, &end); k++)
		if (start < to && from < end)
			return true;
	return false;
}

/* The kernel's read-ahead requests are taken by several threads, so they arrive out of order: the more, the faster the reader. */
static uint64_t reorder_bytes(const struct stream *s)
{
	return MIN(MAX(s->window / 2, PLAN_WINDOW_MIN), REORDER_MAX);
}

static bool continues(const struct stream *s, uint64_t offset)
{
	return offset + reorder_bytes(s) >= s->next && offset <= s->next + reorder_bytes(s);
}

static bool is_stream(const struct stream *s, uint64_t id, uint64_t offset)
{
	return s->used && s->id == id && (id || continues(s, offset));
}

static bool jumped_from(const struct stream *s, uint64_t offset)
{
	for (unsigned i = 0; offset && i < CURSORS; i++)
		if (s->left[i] == offset)
			return true;
	return false;
}

/* The stream that a new reader with the handle @id takes over: @oldest, or a new one if that is another handle's and in use. */
static struct stream *stream_to_reuse(struct plan *p, struct stream *oldest, uint64_t id)
{
	unsigned count = p->stream_count;
	bool in_use = oldest->used && oldest->id && oldest->id != id &&
		      p->reads - oldest->used < UINT64_C(8) * count;
	struct stream *more = id && in_use && count < PLAN_STREAMS_MAX
				      ? mem_resize(p->streams, (size_t)2 * count, sizeof *more)
				      : NULL;

	if (!more)
		return oldest;
	memset(more + count, 0, count * sizeof *more);
	p->streams = more;
	p->stream_count = 2 * count;
	return &more[count];
}

/* One handle may have several cursors: a read that resumes where the handle jumped away gets a stream of its own. */
static struct stream *stream_of(struct plan *p, uint64_t id, uint64_t offset)
{
	struct stream *oldest = &p->streams[0], *latest = NULL;
	bool resumes = false;
	for (unsigned i = 0; i < p->stream_count; i++) {
		struct stream *s = &p->streams[i];
		if (is_stream(s, id, offset) && continues(s, offset))
			return s;
		if (is_stream(s, id, offset)) {
			resumes |= jumped_from(s, offset);
			latest = !latest || s->used > latest->used ? s : latest;
		}
		if (s->used < oldest->used)
			oldest = s;
	}
	if (latest && !resumes)
		return latest;
	oldest = stream_to_reuse(p, oldest, id);
	*oldest = (struct stream){.id = id, .next = offset, .window = 0, .ahead = offset, .grow = offset};
	return oldest;
}

static void note_jump(struct stream *s, uint64_t offset, uint64_t length, bool hit)
{
	uint32_t reuse = hit ? MIN(s->reuse + REUSE_HIT, (uint32_t)REUSE_MAX) : s->reuse - (s->reuse > 0);
	struct stream after = {.id = s->id,
			       .next = offset + length,
			       .ahead = offset + length,
			       .grow = offset + length,
			       .used = s->used,
			       .run = length,
			       .from_start = offset == 0,
			       .expected = s->window ? s->run : s->expected,
			       .left = {s->run ? s->next : 0},
			       .reuse = is_stepping(s) ? 0 : reuse,
			       .steps = s->steps};

	for (unsigned i = 1; i < CURSORS; i++)
		after.left[i] = s->left[i - 1];
	*s = after;
}

/* Whether the first read of a stream shows that it will read on. */
static bool begins_scan(const struct plan *p, uint64_t offset, uint64_t length)
{
	return offset == 0 && (length >= FIRST_READ_BYTES || p->size <= SMALL_FILE_BYTES);
}

/* A scan from a distant store opens its window with each read, as TCP's slow start does, up to what 1 GB/s needs. Its waits mean
 * nothing until it has read what was requested meanwhile. False from then on. */
static bool starts_scan(const struct plan *p, struct stream *s, uint64_t length)
{
	uint64_t goal = MAX(MIN((uint64_t)p->least_ns, p->window_limit), SCAN_WINDOW_MIN);

	if (s->run > goal + goal / 2)
		return false;
	s->window = MAX(s->window, MIN(s->window + SCAN_GROWTH * length, goal));
	s->waited = false;
	return true;
}

void plan_read(struct plan *p, uint64_t offset, uint64_t length, uint64_t stream)
{
	CHECK(length > 0 && offset < p->size && length <= p->size - offset);
	struct stream *s = stream_of(p, stream, offset);
	uint64_t end = offset + length;
	bool fresh = s->used == 0, hit = bit_get(p->here, (end - 1) / p->block_bytes);
	s->used = ++p->reads;
	p->calm = false;
	p->hit_bytes = hit ? p->hit_bytes + length : 0;
	if (!hit)
		p->after_miss = offset / p->block_bytes;
	note_step(&s->steps, offset, length, fresh);
	if (is_stepping(s) || !continues(s, offset) || (fresh && !begins_scan(p, offset, length))) {
		note_jump(s, offset, length, hit);
		return;
	}
	s->next = MAX(s->next, end);
	s->from_start |= offset == 0;
	s->run += length;
	s->waited |= !hit;
	bool is_distant_scan =
		s->from_start && s->run > SCAN_BYTES && p->least_ns >= DISTANT_NS && !p->in_memory;
	if ((is_distant_scan && starts_scan(p, s, length)) || s->next < s->grow)
		return;
	uint64_t most = MAX(s->window, s->waited ? window_most(p, PLAN_WINDOW_BASE) : PLAN_WINDOW_BASE);
	if (!(p->in_memory || is_distant_scan) || s->waited || s->window < 2 * p->span_bytes)
		s->window = s->window ? MIN(2 * s->window, most) : PLAN_WINDOW_MIN;
	s->waited = false;
	s->grow = s->next + s->window / 2;
}

void plan_inherit_window(struct plan *p, _Atomic uint64_t *inherited)
{
	for (unsigned i = 0; p->size > SMALL_FILE_BYTES && !p->in_memory && i < p->stream_count; i++) {
		struct stream *s = &p->streams[i];
		if (s->used != p->reads || !s->from_start || !s->window || s->run < FIRST_READ_BYTES)
			continue;
		if (s->next == p->size) {
			atomic_store(inherited, MIN(s->window, s->run));
			s->from_start = false;
		} else if (s->next <= SMALL_FILE_BYTES && atomic_load(inherited)) {
			uint64_t window = atomic_exchange(inherited, 0);
			s->window = MAX(s->window, window);
			s->grow = s->next + s->window / 2;
		}
	}
}

bool plan_is_random(const struct plan *p, uint64_t offset, uint64_t stream)
{
	for (unsigned i = 0; i < p->stream_count; i++) {
		const struct stream *s = &p->streams[i];
		if (is_stream(s, stream, offset) && s->used == p->reads)
			return !s->window && !is_stepping(s);
	}
	return false;
}

void plan_read_until(struct plan *p, uint64_t next, uint64_t until, uint64_t stream)
{
	CHECK(stream && next <= until && until <= p->size);
	struct stream *s = stream_of(p, stream, next);

	*s = (struct stream){.id = stream,
			     .next = next,
			     .window = until - next,
			     .ahead = next,
			     .until = until,
			     .used = next < until ? ++p->reads : 0};
}

static uint64_t spread_pieces(const struct plan *p)
{
	return (p->size + SPREAD_BAND - 1) / SPREAD_BAND * (SPREAD_BAND / SPREAD_PIECE);
}

/* Where piece @n starts; perhaps beyond the file. A band yields the first piece of each of its stripes, then the second of each. */
static uint64_t spread_offset(uint64_t n)
{
	uint64_t per_band = SPREAD_BAND / SPREAD_PIECE, stripes = SPREAD_BAND / PLAN_SPAN_MAX;

	return n / per_band * SPREAD_BAND + n % stripes * PLAN_SPAN_MAX +
	       n % per_band / stripes * SPREAD_PIECE;
}

void plan_spread(struct plan *p, uint32_t group)
{
	if (p->spread_left || p->size <= PLAN_SPAN_MAX)
		return;
	p->spread_left = spread_pieces(p);
	p->spread_next = (group * UINT64_C(0x9e3779b97f4a7c15) >> 24) % p->spread_left;
}

void plan_gave_up(struct plan *p, uint64_t offset, uint64_t stream)
{
	for (unsigned i = 0; i < p->stream_count; i++)
		if (is_stream(&p->streams[i], stream, offset))
			p->streams[i] = (struct stream){.id = 0};
}

static uint64_t block_end(const struct plan *p, uint64_t offset)
{
	return (offset + p->block_bytes - 1) / p->block_bytes;
}

/* Where the window of a stream ends: a rest of the file smaller than half of it is taken along. */
static uint64_t window_end(const struct plan *p, const struct stream *s)
{
	if (!s->used || !s->window || s->next >= p->size)
		return 0;
	if (s->until)
		return s->until;
	if (p->suspended)
		return s->next;
	uint64_t left = p->size - s->next, ahead = left <= s->window + s->window / 2 ? left : s->window;
	if (s->expected && s->run <= s->expected + MIN(s->expected, RUN_SLACK_BYTES))
		ahead = MIN(ahead, s->expected - MIN(s->expected, s->run));
	if (p->boundary)
		ahead = MIN(ahead, (p->boundary - s->next % p->boundary) % p->boundary);
	return s->next + ahead;
}

static bool absent(const struct plan *p, uint64_t block)
{
	return !bit_get(p->here, block) && !bit_get(p->flying, block);
}

/* A reader gets its next bytes at the rate of one connection, so the first fetches of a scan are small and many. */
static uint64_t span_bytes_at(const struct plan *p, uint64_t offset, enum plan_kind kind)
{
	bool starts = kind == PLAN_AHEAD && offset < SCAN_WINDOW_MIN && p->least_ns >= DISTANT_NS &&
		      p->worth_bytes < PLAN_SPAN_MAX;

	return starts ? MIN(p->span_bytes, SCAN_SPAN_BYTES) : p->span_bytes;
}

/* The run of absent blocks from @first on, before @end and within one span, marked as in flight. */
static void take_run(struct plan *p, uint64_t first, uint64_t end, enum plan_kind kind, struct plan_span *ret)
{
	uint64_t per_span = span_bytes_at(p, first * p->block_bytes, kind) / p->block_bytes;
	uint64_t span_end = MIN(MIN(end, p->blocks), (first / per_span + 1) * per_span);
	uint64_t b = first;
	CHECK(first < span_end);
	for (; b < span_end && absent(p, b); b++)
		bit_put(p->flying, b, true);
	CHECK(b > first);
	*ret = (struct plan_span){.first = first, .count = b - first, .kind = kind};
	if (kind == PLAN_LOAD)
		p->load_spans++;
}

/* The block before which a fetch at @offset ends for @s, if that read there last and jumps; else 0. */
static uint64_t jump_end(const struct plan *p, const struct stream *s, uint64_t offset)
{
	uint64_t range = p->worth_bytes / PLAN_JUMP_PART;
	if (s->reuse < REUSE_ENOUGH || s->window || p->in_memory || range <= p->block_bytes ||
	    offset < s->steps.at || offset >= s->steps.at + s->steps.length)
		return 0;
	return block_end(p, (offset / range + 1) * range);
}

bool plan_next_read(struct plan *p, uint64_t offset, uint64_t length, uint64_t room, struct plan_span *ret)
{
	CHECK(length > 0 && offset < p->size && length <= p->size - offset);
	uint64_t b = offset / p->block_bytes, end = block_end(p, offset + length);
	while (b < end && !absent(p, b))
		b++;
	if (b == end)
		return false;
	uint64_t more = end;
	for (unsigned i = 0; i < p->stream_count; i++) {
		const struct stream *s = &p->streams[i];
		uint64_t to = window_end(p, s);
		if (to > s->next && s->next >= offset && continues(s, offset))
			more = MAX(more, block_end(p, to));
		more = MAX(more, jump_end(p, s, offset));
	}
	take_run(p, b, MIN(more, end + room / p->block_bytes), PLAN_READ, ret);
	for (unsigned i = 0; i < p->stream_count; i++) {
		struct stream *s = &p->streams[i];
		uint64_t got = (ret->first + ret->count) * p->block_bytes;
		if (s->window && s->ahead < got && got <= s->next + 2 * MAX(s->window, PLAN_WINDOW_BASE) &&
		    s->ahead >= offset)
			s->ahead = got;
	}
	return true;
}

/* Reads ahead for one stream in pieces that are worth a request. */
static bool next_ahead(struct plan *p, struct stream *s, uint64_t room, struct plan_span *ret,
		       bool *ret_short)
{
	uint64_t to = window_end(p, s);
	uint64_t from = MAX(s->ahead, s->next);
	uint64_t piece = MIN(MAX(s->window / 2, PLAN_WINDOW_MIN), p->span_bytes);
	bool is_last = to >= p->size || (p->boundary && to % p->boundary == 0);
	if (from >= to || (!is_last && to - from < piece))
		return false;
	uint64_t b = from / p->block_bytes, end = block_end(p, to);
	while (b < end && !absent(p, b))
		b++;
	s->ahead = b * p->block_bytes;
	if (b == end)
		return false;
	if (room < MIN(piece, (end - b) * p->block_bytes)) {
		*ret_short = true;
		return false;
	}
	take_run(p, b, MIN(end, b + room / p->block_bytes), PLAN_AHEAD, ret);
	s->ahead = (ret->first + ret->count) * p->block_bytes;
	return true;
}

/* The same for one that steps. */
static bool next_step(struct plan *p, const struct stream *s, uint64_t room, struct plan_span *ret,
		      bool *ret_short)
{
	uint64_t from, to;

	for (uint64_t k = 1; is_stepping(s) && stretch_get(p, s, k, &from, &to); k++) {
		uint64_t b = from / p->block_bytes, end = block_end(p, to);
		while (b < end && !absent(p, b))
			b++;
		if (b == end)
			continue;
		if (room < (end - b) * p->block_bytes) {
			*ret_short = true;
			return false;
		}
		take_run(p, b, end, PLAN_AHEAD, ret);
		return true;
	}
	return false;
}

/* Who goes forward gets to the rest by itself, from memory. */
bool plan_wants_rest(const struct plan *p)
{
	bool forward = false;

	if (p->here_count == p->blocks)
		return false;
	for (unsigned i = 0; i < p->stream_count; i++)
		forward |= p->streams[i].window > 0;
	return p->loads || (!p->calm && !forward && p->here_count >= p->blocks - p->blocks / 4);
}

/* The bytes that a load may have in flight. An urgent one takes a short rest along, which would cost a round trip of its own. */
static uint64_t load_window(const struct plan *p)
{
	if (!p->is_urgent)
		return window_most(p, PLAN_LOAD_BYTES);
	uint64_t window = window_most(p, PLAN_URGENT_BYTES), stretched = window + window / 2;
	bool is_near_end = (p->blocks - p->here_count) * p->block_bytes <= stretched;

	return MIN(is_near_end ? stretched : window, p->window_limit);
}

static bool next_load(struct plan *p, uint64_t room, struct plan_span *ret, bool *ret_short)
{
	uint64_t most = MIN(p->span_bytes, p->load_most);
	if (!plan_wants_rest(p) || !most ||
	    p->load_spans >= MAX(PLAN_LOAD_SPANS, load_window(p) / p->span_bytes))
		return false;
	while (p->load_next < p->blocks && !absent(p, p->load_next))
		p->load_next++;
	if (p->load_next == p->blocks)
		return false;
	while (p->is_urgent && p->after_miss < p->blocks && !absent(p, p->after_miss))
		p->after_miss++;
	uint64_t first = p->is_urgent && p->after_miss < p->blocks ? p->after_miss : p->load_next;
	if (room < MIN(most, (p->blocks - first) * p->block_bytes)) {
		*ret_short = true;
		return false;
	}
	take_run(p, first, first + MIN(room, most) / p->block_bytes, PLAN_LOAD, ret);
	return true;
}

static bool next_spread(struct plan *p, uint64_t room, struct plan_span *ret)
{
	bool sequential = false;

	for (unsigned i = 0; p->spread_left && i < p->stream_count; i++)
		sequential |= p->streams[i].window >= SPREAD_WINDOW && !p->streams[i].until;
	if (!sequential || (p->loads && !p->is_urgent) || !p->load_most || room < SPREAD_PIECE ||
	    p->load_spans >= window_most(p, PLAN_LOAD_BYTES) / SPREAD_PIECE)
		return false;
	for (; p->spread_left; p->spread_left--) {
		uint64_t offset = spread_offset(p->spread_next),
			 end = MIN(block_end(p, offset + SPREAD_PIECE), p->blocks);
		for (uint64_t b = offset / p->block_bytes; b < end; b++) {
			if (absent(p, b)) {
				take_run(p, b, end, PLAN_LOAD, ret);
				return true;
			}
		}
		p->spread_next = (p->spread_next + 1) % spread_pieces(p);
	}
	return false;
}

bool plan_next(struct plan *p, uint64_t room, struct plan_span *ret, bool *ret_short)
{
	*ret_short = false;
	if (next_spread(p, room, ret))
		return true;
	for (unsigned i = 0; i < p->stream_count; i++)
		if (next_ahead(p, &p->streams[i], room, ret, ret_short) ||
		    next_step(p, &p->streams[i], room, ret, ret_short))
			return true;
	return next_load(p, room, ret, ret_short);
}

void plan_ended(struct plan *p, const struct plan_span *span)
{
	for (uint64_t b = span->first; b < span->first + span->count; b++)
		bit_put(p->flying, b, false);
	if (span->kind == PLAN_LOAD) {
		CHECK(p->load_spans > 0);
		p->load_spans--;
	}
	p->load_next = MIN(p->load_next, span->first);
}

bool plan_wants(const struct plan *p, uint64_t first, uint64_t count)
{
	uint64_t from = first * p->block_bytes, end = (first + count) * p->block_bytes;

	if (plan_wants_rest(p))
		return true;
	for (unsigned i = 0; i < p->stream_count; i++) {
		const struct stream *s = &p->streams[i];
		uint64_t to = window_end(p, s);
		if ((to > s->next && s->next < end && from < to) || steps_want(p, s, from, end))
			return true;
	}
	return false;
}

bool plan_reads_soon(const struct plan *p, uint64_t first, uint64_t count)
{
	uint64_t from = first * p->block_bytes, to = (first + count) * p->block_bytes;
	for (unsigned i = 0; i < p->stream_count; i++) {
		const struct stream *s = &p->streams[i];
		if (s->used && s->window && s->next < to + PLAN_WINDOW_MIN + reorder_bytes(s) &&
		    from < MAX(s->next + s->window, window_end(p, s)))
			return true;
		if (steps_want(p, s, from, to))
			return true;
	}
	return false;
}

bool plan_is_here(const struct plan *p, uint64_t block)
{
	return bit_get(p->here, block);
}

bool plan_in_flight(const struct plan *p, uint64_t block)
{
	return bit_get(p->flying, block);
}

void plan_check(const struct plan *p)
{
	for (uint64_t i = 0; i < (p->blocks + 63) / 64; i++)
		CHECK((p->here[i] & p->flying[i]) == 0);
	uint64_t here = 0;
	for (uint64_t b = 0; b < p->blocks; b++)
		here += bit_get(p->here, b);
	CHECK(here == p->here_count);
	CHECK(p->load_spans <= MAX(p->window_limit, PLAN_LOAD_BYTES) / PLAN_WINDOW_MIN);
	for (uint64_t b = 0; b < p->load_next; b++)
		CHECK(!absent(p, b));
	for (unsigned i = 0; i < p->stream_count; i++)
		CHECK(p->streams[i].window <= MAX(p->window_limit, PLAN_WINDOW_BASE));
}
