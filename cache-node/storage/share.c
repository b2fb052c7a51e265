#include "cache-node/storage/share.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

#define SPARE_OF_100 2
#define SPARE_MIN    (UINT64_C(64) << 20)

static uint64_t spare(uint64_t bytes_max)
{
	return MAX(bytes_max / 100 * SPARE_OF_100, MIN(SPARE_MIN, bytes_max / 10));
}

uint64_t watermark_high(uint64_t bytes_max)
{
	return bytes_max - spare(bytes_max);
}

uint64_t watermark_low(uint64_t bytes_max)
{
	return bytes_max - spare(bytes_max) - spare(bytes_max) / 2;
}

int shares_init(struct shares *s, uint64_t capacity)
{
	*s = (struct shares){.capacity = capacity, .room = 16};
	(void)pthread_mutex_init(&s->lock, NULL); /* cannot fail without attributes */
	s->items = mem_calloc(s->room, sizeof *s->items);
	if (!s->items)
		return -ENOMEM;
	s->items[SHARE_NOBODYS].dataset = CACHE_NO_DATASET;
	s->count = 1;
	return 0;
}

void shares_done(struct shares *s)
{
	s->items = mem_free(s->items);
	(void)pthread_mutex_destroy(&s->lock);
}

uint64_t share_name(const char *dataset)
{
	struct hash256 h = hash256_of(dataset, strlen(dataset));
	uint64_t name = get_le64(h.bytes);
	return name ? name : 1;
}

/* ---- who is charged; all under the lock ---- */

static bool is_joint(const struct share *share)
{
	return share->owners[0] != SHARE_NOBODYS;
}

static bool is_owner(const struct share *joint, uint16_t number)
{
	for (size_t i = 0; i < OWNERS_MAX; i++)
		if (joint->owners[i] == number)
			return number != SHARE_NOBODYS;
	return false;
}

/* Who pays for what is taken of @number: itself, or its owners, those whose dataset was forgotten only when no other is left. */
static size_t payers(const struct shares *s, uint16_t number, uint16_t ret[OWNERS_MAX])
{
	const struct share *share = &s->items[number];
	size_t count = 0;

	if (!is_joint(share)) {
		ret[0] = number;
		return 1;
	}
	for (int all = 0; all <= 1 && !count; all++)
		for (size_t i = 0; i < OWNERS_MAX && share->owners[i]; i++)
			if (all || !s->items[share->owners[i]].gone)
				ret[count++] = share->owners[i];
	return count;
}

/* What payer @i of @count has of @bytes: all parts together are exactly those. */
static uint64_t part(uint64_t bytes, size_t count, size_t i)
{
	return bytes / count + (i < bytes % count);
}

static void pay(struct shares *s, uint16_t number, uint64_t more, uint64_t less)
{
	struct share *share = &s->items[number];
	CHECK(share->used + more >= less);
	share->used += more - less; /* unsigned arithmetic wraps to the right sum */
	s->groups[share->limits.group].used += more - less;
}

static void change(struct shares *s, uint16_t number, uint64_t more, uint64_t less)
{
	struct share *share = &s->items[number];
	uint16_t who[OWNERS_MAX];
	size_t count = payers(s, number, who);
	uint64_t before = share->held;

	CHECK(before + more >= less);
	share->held = before + more - less;
	share->whole += more - less;
	share->fresh = false;
	for (size_t i = 0; i < OWNERS_MAX && share->owners[i]; i++)
		s->items[share->owners[i]].whole += more - less;
	for (size_t i = 0; i < count; i++)
		pay(s, who[i], part(share->held, count, i), part(before, count, i));
}

/* Takes what @number is charged with for joint shares off all their owners, or puts it on again: who pays changes between. */
static void levy(struct shares *s, uint16_t number, bool on)
{
	for (size_t j = 1; s->joints && j < s->count; j++) {
		uint16_t who[OWNERS_MAX];
		const struct share *joint = &s->items[j];
		size_t count = is_owner(joint, number) ? payers(s, (uint16_t)j, who) : 0;
		for (size_t i = 0; i < count; i++) {
			uint64_t bytes = part(joint->held, count, i);
			pay(s, who[i], on ? bytes : 0, on ? 0 : bytes);
		}
	}
}

static void count_objects(struct shares *s, uint16_t number, bool more)
{
	struct share *share = &s->items[number];

	CHECK(more || share->objects > 0);
	share->objects += more ? 1 : UINT64_MAX;
	share->fresh = false;
	for (size_t i = 0; i < OWNERS_MAX && share->owners[i]; i++)
		s->items[share->owners[i]].objects += more ? 1 : UINT64_MAX;
}

static void carry(struct shares *s, uint16_t from, uint16_t to, uint64_t bytes)
{
	change(s, from, 0, bytes);
	change(s, to, bytes, 0);
	count_objects(s, from, false);
	count_objects(s, to, true);
}

/* ---- numbers ---- */

/* Whether nothing is left of it, also not in a joint share of its own. One that was given out and not used yet is not free. */
static bool is_free(const struct shares *s, uint16_t number)
{
	const struct share *share = &s->items[number];
	if (share->dataset != CACHE_NO_DATASET || share->fresh || share->used || share->held ||
	    share->objects)
		return false;
	for (size_t i = 1; i < s->count; i++) {
		const struct share *joint = &s->items[i];
		if (is_owner(joint, number) && (joint->fresh || joint->held || joint->objects))
			return false;
	}
	return true;
}

static void clear(struct shares *s, uint16_t number)
{
	s->joints -= is_joint(&s->items[number]);
	s->items[number] = (struct share){.dataset = CACHE_NO_DATASET};
}

/* A slot whose bytes and dataset are gone, or a new one; SHARE_NOBODYS without either. */
static uint16_t slot_for(struct shares *s)
{
	for (size_t i = 1; i < s->count; i++) {
		uint16_t number = (uint16_t)i;
		if (!is_free(s, number))
			continue;
		for (size_t j = 1; j < s->count; j++) /* all of them are empty */
			if (is_owner(&s->items[j], number))
				clear(s, (uint16_t)j);
		clear(s, number);
		return number;
	}
	if (s->count == s->room) {
		size_t room = MIN(2 * s->room, SHARES_MAX);
		struct share *more = s->count < room ? mem_resize(s->items, room, sizeof *more) : NULL;
		if (!more)
			return SHARE_NOBODYS;
		s->items = more;
		s->room = room;
	}
	return (uint16_t)s->count++;
}

static uint16_t of_name(struct shares *s, uint64_t name)
{
	for (size_t i = 1; name && i < s->count; i++)
		if (s->items[i].name == name)
			return (uint16_t)i;
	uint16_t number = slot_for(s);
	if (number != SHARE_NOBODYS)
		s->items[number] = (struct share){.name = name, .dataset = CACHE_NO_DATASET, .fresh = true};
	return number;
}

/* That of @count owners (at least one), whatever their order. */
static uint16_t of_owners(struct shares *s, const uint16_t *owners, size_t count)
{
	uint16_t sorted[OWNERS_MAX] = {0};

	if (count == 1)
		return owners[0];
	for (size_t i = 0; i < count; i++) {
		size_t at = i;
		for (; at > 0 && sorted[at - 1] > owners[i]; at--)
			sorted[at] = sorted[at - 1];
		sorted[at] = owners[i];
	}
	for (size_t i = 1; i < s->count; i++)
		if (memcmp(s->items[i].owners, sorted, sizeof sorted) == 0)
			return (uint16_t)i;
	uint16_t number = s->joints < JOINTS_MAX ? slot_for(s) : SHARE_NOBODYS;
	if (number == SHARE_NOBODYS)
		return number;
	s->items[number] = (struct share){.dataset = CACHE_NO_DATASET, .fresh = true};
	memcpy(s->items[number].owners, sorted, sizeof sorted);
	s->joints++;
	return number;
}

uint16_t share_of_owners(struct shares *s, const struct owners *owners)
{
	uint16_t numbers[OWNERS_MAX], number = SHARE_NOBODYS;
	size_t count = 0;

	(void)pthread_mutex_lock(&s->lock);
	for (size_t i = 0; i < OWNERS_MAX && owners->name[i]; i++) {
		numbers[count] = of_name(s, owners->name[i]);
		count += numbers[count] != SHARE_NOBODYS;
	}
	if (count)
		number = of_owners(s, numbers, count);
	(void)pthread_mutex_unlock(&s->lock);
	return number;
}

static void add_name(struct owners *o, uint64_t name)
{
	size_t at = OWNERS_MAX - 1;

	if (!name)
		return;
	while (at > 0 && (!o->name[at - 1] || o->name[at - 1] > name)) {
		o->name[at] = o->name[at - 1];
		at--;
	}
	o->name[at] = name;
}

struct owners share_owners(struct shares *s, uint16_t number)
{
	struct owners o = {{0}};

	(void)pthread_mutex_lock(&s->lock);
	const struct share *share = &s->items[number];
	add_name(&o, share->name);
	for (size_t i = 0; i < OWNERS_MAX && share->owners[i]; i++)
		add_name(&o, s->items[share->owners[i]].name);
	(void)pthread_mutex_unlock(&s->lock);
	return o;
}

uint16_t share_tell(struct shares *s, uint64_t name, uint32_t dataset)
{
	(void)pthread_mutex_lock(&s->lock);
	uint16_t number = of_name(s, name);
	if (number != SHARE_NOBODYS) {
		levy(s, number, false);
		s->items[number].dataset = dataset;
		s->items[number].gone = false;
		levy(s, number, true);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return number;
}

/* ---- limits ---- */

/* Adds up what is promised: a group's floor contains those of its members. */
static void add_promises(struct shares *s)
{
	uint64_t in_group[CACHE_GROUPS_MAX] = {0};
	for (size_t i = 0; i < s->count; i++)
		in_group[s->items[i].limits.group] += s->items[i].limits.floor;
	s->promised = in_group[0];
	for (size_t g = 1; g < CACHE_GROUPS_MAX; g++)
		s->promised += MAX(in_group[g], s->groups[g].floor);
}

static void limit(struct shares *s, uint16_t number, const struct cache_limits *limits)
{
	struct share *share = &s->items[number];
	s->groups[share->limits.group].used -= share->used;
	bool promises = share->limits.floor || limits->floor;
	share->limits = *limits;
	s->groups[share->limits.group].used += share->used;
	if (promises)
		add_promises(s);
}

void share_limit(struct shares *s, uint16_t number, const struct cache_limits *limits)
{
	CHECK(limits->group < CACHE_GROUPS_MAX && number != SHARE_NOBODYS);
	(void)pthread_mutex_lock(&s->lock);
	limit(s, number, limits);
	(void)pthread_mutex_unlock(&s->lock);
}

bool share_forget(struct shares *s, uint16_t number, uint32_t dataset)
{
	(void)pthread_mutex_lock(&s->lock);
	bool its = s->items[number].dataset == dataset;
	if (its) {
		levy(s, number, false);
		limit(s, number, &(const struct cache_limits){0});
		s->items[number].dataset = CACHE_NO_DATASET;
		s->items[number].gone = true;
		s->items[number].fresh = false;
		levy(s, number, true);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return its;
}

void share_group_limit(struct shares *s, uint16_t group, uint64_t floor, uint64_t max)
{
	CHECK(group > 0 && group < CACHE_GROUPS_MAX);
	(void)pthread_mutex_lock(&s->lock);
	s->groups[group].floor = floor;
	s->groups[group].limit = max;
	add_promises(s);
	(void)pthread_mutex_unlock(&s->lock);
}

struct share share_get(struct shares *s, uint16_t number)
{
	(void)pthread_mutex_lock(&s->lock);
	struct share share = s->items[number];
	bool stays = false; /* an owner has no ttl */
	for (size_t i = OWNERS_MAX; i-- > 0;) {
		const struct share *owner = &s->items[share.owners[i]];
		if (!share.owners[i] || owner->dataset == CACHE_NO_DATASET)
			continue;
		share.dataset = owner->dataset;
		share.limits.pin |= owner->limits.pin;
		share.limits.ttl_ns = MAX(share.limits.ttl_ns, owner->limits.ttl_ns);
		stays |= !owner->limits.ttl_ns;
	}
	if (stays)
		share.limits.ttl_ns = 0;
	(void)pthread_mutex_unlock(&s->lock);
	return share;
}

/* @floor beside all others: in proportion where they do not fit. */
static uint64_t effective(const struct shares *s, uint64_t floor)
{
	if (s->promised <= s->capacity)
		return floor;
	return (uint64_t)((double)floor * ((double)s->capacity / (double)s->promised));
}

uint64_t share_floor(struct shares *s, uint16_t number)
{
	(void)pthread_mutex_lock(&s->lock);
	uint64_t floor = effective(s, s->items[number].limits.floor);
	(void)pthread_mutex_unlock(&s->lock);
	return floor;
}

struct share_group share_group_get(struct shares *s, uint16_t group)
{
	(void)pthread_mutex_lock(&s->lock);
	struct share_group g = s->groups[group];
	g.floor = effective(s, g.floor);
	(void)pthread_mutex_unlock(&s->lock);
	return g;
}

/* ---- taking and giving ---- */

/* Whether @number or its group is beyond a limit with its part of what was just taken, @bytes; then so much is wanted, if it can
 * ever fit: else all would go for nothing. */
static bool is_beyond(struct shares *s, uint16_t number, uint64_t bytes)
{
	struct share *share = &s->items[number];
	struct share_group *group = &s->groups[share->limits.group];
	bool full = share->limits.quota && share->used > share->limits.quota;
	bool group_full = group->limit && group->used > group->limit;

	bool fits = (!share->limits.quota || bytes <= share->limits.quota) &&
		    (!group->limit || bytes <= group->limit);

	if (full && fits)
		share->wanted = MAX(share->wanted, bytes);
	if (group_full && fits)
		group->wanted = MAX(group->wanted, bytes);
	return full || group_full;
}

bool share_take(struct shares *s, uint16_t number, uint64_t bytes)
{
	uint16_t who[OWNERS_MAX];
	bool full = false;

	(void)pthread_mutex_lock(&s->lock);
	size_t count = payers(s, number, who);
	change(s, number, bytes, 0);
	for (size_t i = 0; i < count; i++)
		full |= is_beyond(s, who[i], part(bytes, count, i));
	if (full)
		change(s, number, 0, bytes);
	(void)pthread_mutex_unlock(&s->lock);
	return !full;
}

void share_add(struct shares *s, uint16_t number, uint64_t bytes)
{
	(void)pthread_mutex_lock(&s->lock);
	change(s, number, bytes, 0);
	(void)pthread_mutex_unlock(&s->lock);
}

void share_give(struct shares *s, uint16_t number, uint64_t bytes)
{
	(void)pthread_mutex_lock(&s->lock);
	change(s, number, 0, bytes);
	(void)pthread_mutex_unlock(&s->lock);
}

void share_count(struct shares *s, uint16_t number, int objects)
{
	(void)pthread_mutex_lock(&s->lock);
	count_objects(s, number, objects > 0);
	(void)pthread_mutex_unlock(&s->lock);
}

void share_move(struct shares *s, uint16_t from, uint16_t to, uint64_t bytes)
{
	(void)pthread_mutex_lock(&s->lock);
	carry(s, from, to, bytes);
	(void)pthread_mutex_unlock(&s->lock);
}

/* The share of @who and all owners of @number whose dataset is there; SHARE_NOBODYS: there is none. */
static uint16_t joined(struct shares *s, uint16_t number, uint16_t who)
{
	const struct share *share = &s->items[number];
	const uint16_t itself[OWNERS_MAX] = {number}, *owners = is_joint(share) ? share->owners : itself;
	uint16_t all[OWNERS_MAX] = {who};
	size_t count = 1;
	bool same = false; /* the usual case looks for no number */

	for (size_t i = 0; i < OWNERS_MAX && owners[i]; i++)
		same |= owners[i] == who;
	for (size_t i = 0; i < OWNERS_MAX && owners[i]; i++)
		same &= s->items[owners[i]].dataset != CACHE_NO_DATASET;
	if (same)
		return number;
	for (size_t i = 0; i < OWNERS_MAX && owners[i]; i++) {
		if (owners[i] == who || s->items[owners[i]].dataset == CACHE_NO_DATASET)
			continue;
		if (count == OWNERS_MAX)
			return SHARE_NOBODYS;
		all[count++] = owners[i];
	}
	return of_owners(s, all, count);
}

/* Carries an object over unless somebody would then have more than before and than it may. */
static bool carry_if_it_fits(struct shares *s, uint16_t from, uint16_t to, uint64_t bytes)
{
	uint16_t who[OWNERS_MAX];
	uint64_t used[OWNERS_MAX], in_group[OWNERS_MAX];
	size_t count = payers(s, to, who);
	bool fits = true;

	for (size_t i = 0; i < count; i++) {
		used[i] = s->items[who[i]].used;
		in_group[i] = s->groups[s->items[who[i]].limits.group].used;
	}
	carry(s, from, to, bytes);
	for (size_t i = 0; i < count; i++) {
		const struct share *share = &s->items[who[i]];
		if (share->used > used[i] || s->groups[share->limits.group].used > in_group[i])
			fits = !is_beyond(s, who[i], part(bytes, count, i)) && fits;
	}
	if (!fits)
		carry(s, to, from, bytes);
	return fits;
}

bool share_join(struct shares *s, uint16_t *number, uint16_t who, uint64_t bytes)
{
	(void)pthread_mutex_lock(&s->lock);
	uint16_t to = who ? joined(s, *number, who) : SHARE_NOBODYS;
	bool joins = to != SHARE_NOBODYS && (to == *number || carry_if_it_fits(s, *number, to, bytes));
	if (joins)
		*number = to;
	(void)pthread_mutex_unlock(&s->lock);
	return joins;
}

bool share_fits(struct shares *s, uint16_t number, uint64_t bytes)
{
	(void)pthread_mutex_lock(&s->lock);
	const struct cache_limits *l = &s->items[number].limits;
	uint64_t max = s->groups[l->group].limit;
	bool fits = (!l->quota || bytes <= l->quota) && (!max || bytes <= max);
	(void)pthread_mutex_unlock(&s->lock);
	return fits;
}

/* ---- what follows from it ---- */

bool share_is_owner(struct shares *s, uint16_t number, uint16_t who)
{
	(void)pthread_mutex_lock(&s->lock);
	bool owns = number == who || is_owner(&s->items[number], who);
	(void)pthread_mutex_unlock(&s->lock);
	return owns;
}

bool share_is_others(struct shares *s, uint16_t number, uint16_t who)
{
	uint16_t owners[OWNERS_MAX];
	bool others = false;

	(void)pthread_mutex_lock(&s->lock);
	size_t count = payers(s, number, owners);
	for (size_t i = 0; i < count; i++)
		others |= owners[i] != who && s->items[owners[i]].dataset != CACHE_NO_DATASET;
	(void)pthread_mutex_unlock(&s->lock);
	return others;
}

uint16_t share_next_joint(struct shares *s, uint16_t number, uint16_t after)
{
	(void)pthread_mutex_lock(&s->lock);
	size_t i = s->joints ? after + 1u : s->count;
	while (i < s->count && !is_owner(&s->items[i], number))
		i++;
	uint16_t next = i < s->count ? (uint16_t)i : SHARE_NOBODYS;
	(void)pthread_mutex_unlock(&s->lock);
	return next;
}

bool share_is_joint(struct shares *s, uint16_t number)
{
	(void)pthread_mutex_lock(&s->lock);
	bool is = is_joint(&s->items[number]);
	(void)pthread_mutex_unlock(&s->lock);
	return is;
}

bool share_is_apart(struct shares *s, uint16_t number)
{
	uint16_t who[OWNERS_MAX];
	bool apart = false;

	(void)pthread_mutex_lock(&s->lock);
	size_t count = payers(s, number, who);
	for (size_t i = 0; i < count; i++) {
		const struct cache_limits *l = &s->items[who[i]].limits;
		apart |= l->floor || l->quota || l->group || l->pin;
	}
	(void)pthread_mutex_unlock(&s->lock);
	return apart;
}

/* Whether less than @floor is left of @used without @bytes. */
static bool keeps(uint64_t floor, uint64_t used, uint64_t bytes)
{
	return floor && used < floor + bytes;
}

/* Whether its own floor, or its group's, is more than it would hold without @bytes. */
static bool is_promised(const struct shares *s, const struct share *share, uint64_t bytes)
{
	const struct share_group *group = &s->groups[share->limits.group];

	return keeps(effective(s, share->limits.floor), share->used, bytes) ||
	       keeps(effective(s, group->floor), group->used, bytes);
}

bool share_is_protected(struct shares *s, uint16_t number, uint64_t bytes, bool for_owner)
{
	uint16_t who[OWNERS_MAX];
	bool is = false;

	(void)pthread_mutex_lock(&s->lock);
	size_t count = payers(s, number, who);
	for (size_t i = 0; i < count; i++) {
		const struct share *share = &s->items[who[i]];
		if (for_owner && (share->giving || s->groups[share->limits.group].giving || count == 1))
			continue;
		is |= share->limits.pin || is_promised(s, share, part(bytes, count, i));
	}
	(void)pthread_mutex_unlock(&s->lock);
	return is;
}

uint64_t share_pinned_bytes(struct shares *s)
{
	uint64_t bytes = 0;

	(void)pthread_mutex_lock(&s->lock);
	for (size_t number = 0; number < s->count; number++) {
		uint16_t who[OWNERS_MAX];
		bool pinned = false;
		for (size_t i = payers(s, (uint16_t)number, who); i-- > 0;)
			pinned |= s->items[who[i]].limits.pin;
		bytes += pinned ? s->items[number].held : 0;
	}
	(void)pthread_mutex_unlock(&s->lock);
	return bytes;
}

uint64_t share_reserve(struct shares *s, uint16_t number, uint64_t bytes_max)
{
	(void)pthread_mutex_lock(&s->lock);
	bool below = is_promised(s, &s->items[number], 0);
	uint64_t reserve = s->promised && !below ? spare(bytes_max) / 2 : 0;
	(void)pthread_mutex_unlock(&s->lock);
	return reserve;
}

int64_t share_shortest_ttl(struct shares *s)
{
	int64_t shortest = 0;
	(void)pthread_mutex_lock(&s->lock);
	for (size_t i = 0; i < s->count; i++) {
		int64_t ttl_ns = s->items[i].limits.ttl_ns;
		if (ttl_ns && (!shortest || ttl_ns < shortest))
			shortest = ttl_ns;
	}
	(void)pthread_mutex_unlock(&s->lock);
	return shortest;
}

/* Whether so much of a room is over; sets whether it gives from now on. What found no room is to find it the next time. */
static bool is_over(uint64_t used, uint64_t max, bool *giving, uint64_t *wanted)
{
	uint64_t most = *giving || *wanted ? watermark_low(max) : watermark_high(max);
	*giving = max && used > MIN(most, max - MIN(*wanted, max));
	if (!*giving)
		*wanted = 0;
	return *giving;
}

enum share_over share_over(struct shares *s, uint16_t number)
{
	uint16_t who[OWNERS_MAX];
	bool own = false, all = false;

	(void)pthread_mutex_lock(&s->lock);
	size_t count = payers(s, number, who);
	for (size_t i = 0; i < count; i++) {
		struct share *share = &s->items[who[i]];
		struct share_group *group = &s->groups[share->limits.group];
		own |= is_over(share->used, share->limits.quota, &share->giving, &share->wanted);
		all |= is_over(group->used, group->limit, &group->giving, &group->wanted);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return own ? SHARE_OVER_QUOTA : all ? SHARE_OVER_GROUP : SHARE_WITHIN;
}

bool share_is_high(struct shares *s, uint16_t number)
{
	(void)pthread_mutex_lock(&s->lock);
	const struct share *share = &s->items[number];
	const struct share_group *group = &s->groups[share->limits.group];
	bool is_high = (share->limits.quota && share->used > watermark_high(share->limits.quota)) ||
		       (group->limit && group->used > watermark_high(group->limit));
	(void)pthread_mutex_unlock(&s->lock);
	return is_high;
}
