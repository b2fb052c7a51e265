#include "common/workload.h"

#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/lock.h"

#define NAME_LIFE_NS (10 * NS_PER_S)
/* The claims of a new process for which its name is asked again. The kernel reads a program before exec() renames the process. */
#define RECHECKS 16u
enum { CALLER_SETS = 256, CALLER_WAYS = 4, OTHER_ROWS_MAX = WORKLOAD_ROWS_MAX / 4 };

/* What it has caused is added to the row of its name when that is needed, since the first charges come before the name. */
struct caller {
	uint64_t id;
	int64_t used_ns, asked_ns; /* 0: its name was never asked for */
	unsigned rechecks;         /* that are left */
	bool is_rechecked;         /* the name that was asked for last corrects the one before */
	struct workload_row pending;
};

struct row {
	struct workload_row sums;
	int64_t used_ns;
};

thread_local uint64_t workload_current;
thread_local uint64_t workload_unnamed;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the rest; a leaf */
static struct caller callers[CALLER_SETS][CALLER_WAYS];
static struct row named_rows[WORKLOAD_ROWS_MAX - OTHER_ROWS_MAX];
static struct workload_row other_rows[OTHER_ROWS_MAX], namespaces[WORKLOAD_NAMESPACES_MAX];

static bool is_same(const struct workload_name *a, const struct workload_name *b)
{
	return strcmp(a->name, b->name) == 0 && strcmp(a->namespace_, b->namespace_) == 0 &&
	       strcmp(a->dataset, b->dataset) == 0;
}

static void add(struct workload_row *to, const struct workload_row *from)
{
	for (size_t i = 0; i < WORKLOAD_COUNTERS; i++)
		to->counters[i] += from->counters[i];
}

/* Adds @from to the row @name. The last of the @count rows takes all that find no room. */
static void add_or_overflow(struct workload_row *rows, size_t count, const struct workload_name *name,
			    const struct workload_row *from)
{
	struct workload_row *row = rows;

	while (row < rows + count - 1 && row->of.name[0] && !is_same(&row->of, name))
		row++;
	if (!row->of.name[0])
		row->of = row < rows + count - 1 ? *name
						 : (struct workload_name){WORKLOAD_OTHER, WORKLOAD_OTHER, ""};
	add(row, from);
}

static struct row *row_of(const struct workload_name *name)
{
	struct row *idlest = named_rows;

	for (struct row *row = named_rows; row < named_rows + LENGTH(named_rows); row++) {
		if (is_same(&row->sums.of, name))
			return row;
		idlest = row->used_ns < idlest->used_ns ? row : idlest;
	}
	if (idlest->used_ns) {
		(void)snprintf(idlest->sums.of.name, sizeof idlest->sums.of.name, WORKLOAD_OTHER);
		add_or_overflow(other_rows, LENGTH(other_rows), &idlest->sums.of, &idlest->sums);
	}
	*idlest = (struct row){.sums.of = *name};
	return idlest;
}

static void settle(struct caller *c)
{
	static const uint64_t none[WORKLOAD_COUNTERS];
	const struct workload_name *name = &c->pending.of;
	struct workload_name total = {.name = WORKLOAD_OTHER};

	if (!name->name[0] || memcmp(c->pending.counters, none, sizeof none) == 0)
		return;
	struct row *row = row_of(name);
	add(&row->sums, &c->pending);
	row->used_ns = MAX(row->used_ns, c->used_ns);
	const char *namespace_ = name->namespace_[0] ? name->namespace_ : name->dataset;
	memcpy(total.namespace_, namespace_, MIN(strcspn(namespace_, "/"), sizeof total.namespace_ - 1));
	add_or_overflow(namespaces, LENGTH(namespaces), &total, &c->pending);
	memset(c->pending.counters, 0, sizeof c->pending.counters);
}

static struct caller *caller_of(uint64_t id, int64_t now_ns)
{
	struct caller *set = callers[(id * UINT64_C(0x9e3779b97f4a7c15) >> 32) % CALLER_SETS], *found = set;

	for (struct caller *c = set; c < set + CALLER_WAYS && found->id != id; c++)
		found = c->id == id || c->used_ns < found->used_ns ? c : found;
	if (found->id != id) {
		settle(found);
		*found = (struct caller){.id = id};
	}
	found->used_ns = now_ns;
	return found;
}

static bool has_no_recent_name(const struct caller *c, int64_t now_ns)
{
	return !c->asked_ns || now_ns - c->asked_ns > NAME_LIFE_NS;
}

uint64_t workload_claim(void)
{
	if (!workload_current)
		return 0;
	int64_t now_ns = clock_mono_ns();
	LOCK_GUARD(&lock);
	const struct caller *c = caller_of(workload_current, now_ns);
	if (c->rechecks || has_no_recent_name(c, now_ns))
		workload_unnamed = workload_current;
	return workload_current;
}

bool workload_needs_name(void)
{
	if (!workload_unnamed || workload_unnamed != workload_current)
		return false;
	workload_unnamed = 0;
	int64_t now_ns = clock_mono_ns();
	LOCK_GUARD(&lock);
	struct caller *c = caller_of(workload_current, now_ns);
	bool is_old = has_no_recent_name(c, now_ns);
	if (!is_old && !c->rechecks)
		return false;
	c->is_rechecked = !is_old;
	c->rechecks = is_old ? 0 : c->rechecks - 1;
	c->asked_ns = now_ns;
	return true;
}

void workload_set_name(const struct workload_name *name)
{
	LOCK_GUARD(&lock);
	struct caller *c = caller_of(workload_current, clock_mono_ns());

	settle(c);
	c->pending.of = *name;
}

void workload_set_program_name(const struct workload_name *name, bool is_writing)
{
	LOCK_GUARD(&lock);
	struct caller *c = caller_of(workload_current, clock_mono_ns());

	if (is_writing || (c->pending.of.name[0] && strcmp(c->pending.of.name, name->name) != 0))
		c->rechecks = 0;
	else if (!c->pending.of.name[0])
		c->rechecks = RECHECKS;
	if (!c->is_rechecked)
		settle(c);
	c->pending.of = *name;
}

void workload_set_unknown_name(const struct workload_name *name)
{
	LOCK_GUARD(&lock);
	struct caller *c = caller_of(workload_current, clock_mono_ns());

	c->rechecks = 0;
	if (c->is_rechecked) /* the program has ended since */
		return;
	settle(c);
	c->pending.of = *name;
}

void workload_charge(uint64_t caller, enum workload_counter counter, uint64_t amount)
{
	if (!caller || !amount)
		return;
	int64_t now_ns = clock_mono_ns();
	LOCK_GUARD(&lock);
	caller_of(caller, now_ns)->pending.counters[counter] += amount;
}

static void settle_all(void)
{
	for (size_t set = 0; set < CALLER_SETS; set++)
		for (size_t way = 0; way < CALLER_WAYS; way++)
			settle(&callers[set][way]);
}

static size_t copy_used(const struct workload_row *rows, size_t most, struct workload_row *ret)
{
	size_t count = 0;

	for (; count < most && rows[count].of.name[0]; count++)
		ret[count] = rows[count];
	return count;
}

size_t workload_rows(struct workload_row ret[WORKLOAD_ROWS_MAX])
{
	size_t count = 0;

	LOCK_GUARD(&lock);
	settle_all();
	for (size_t i = 0; i < LENGTH(named_rows); i++)
		if (named_rows[i].used_ns)
			ret[count++] = named_rows[i].sums;
	return count + copy_used(other_rows, LENGTH(other_rows), ret + count);
}

size_t workload_namespaces(struct workload_row ret[WORKLOAD_NAMESPACES_MAX])
{
	LOCK_GUARD(&lock);
	settle_all();
	return copy_used(namespaces, LENGTH(namespaces), ret);
}

/* The length of @pod, of @len bytes, without a last part of @least to @most characters of @alphabet. */
static size_t without_part(const char *pod, size_t len, const char *alphabet, size_t least, size_t most)
{
	size_t start = len;

	while (start && strchr(alphabet, pod[start - 1]))
		start--;
	return start > 1 && pod[start - 1] == '-' && len - start >= least && len - start <= most ? start - 1
												 : len;
}

size_t workload_owner_length(const char *pod)
{
	static const char random[] = "bcdfghjklmnpqrstvwxz2456789",
			  digits[] = "0123456789"; /* as Kubernetes has them */
	size_t whole = strlen(pod), len = without_part(pod, whole, random, 5, 5);
	size_t without_hash = len < whole ? without_part(pod, len, random, 8, 10) : len;

	return without_hash < len ? without_hash : without_part(pod, len, digits, 1, 10);
}
