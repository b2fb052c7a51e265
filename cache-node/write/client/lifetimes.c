/*
 * spec.freshness in the form in which the masters apply it: patterns of directories, each with one lifetime. The node itself
 * exempts the immutable files of the preset Tables.
 */
#include <string.h>

#include "cache-node/write/client/private.h"
#include "common/base/hash.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/freshness.h"

/* Requests may refer to it as long as the volume lives, like to its spec. */
struct lifetimes {
	struct lifetimes *older;
	const struct freshness *of;
	NsLifetime **items;
	size_t count;
};

static struct lifetimes *free_one(struct lifetimes *l)
{
	struct lifetimes *older = l->older;

	for (size_t i = 0; i < l->count; i++) {
		(void)mem_free(l->items[i]->pattern);
		(void)mem_free(l->items[i]);
	}
	(void)mem_free((void *)l->items);
	(void)mem_free(l);
	return older;
}

void volume_free_lifetimes(struct volume *v)
{
	for (struct lifetimes *l = v->client->lifetimes; l;)
		l = free_one(l);
}

/* Adds the directories that @pattern selects. False: out of memory. */
static bool add(struct lifetimes *l, const char *pattern, int64_t ns)
{
	size_t len = 0;
	const char *start = freshness_directories(pattern, &len);

	if (!start || ns == LIFETIME_UNSET)
		return true;
	NsLifetime **more = mem_resize((void *)l->items, l->count + 1, sizeof *more);
	if (!more)
		return false;
	l->items = more;
	NsLifetime *item = mem_alloc(sizeof *item);
	if (!item)
		return false;
	*item = (NsLifetime){NS_INIT(lifetime), .ns = ns,
			     .pattern = mem_printf("%.*s%s", (int)len, start, len ? "{,/**}" : "")};
	more[l->count++] = item;
	return item->pattern != NULL;
}

/* Nobody else changes the store of an exclusive dataset, so only the user's own lifetimes make its listings expire. */
static int64_t lifetime_of(const struct dataset *spec, const struct freshness_rule *rule)
{
	struct freshness f = spec->freshness;

	if (spec->write.exclusive) {
		f.for_tables = false;
		if (f.lifetimes_ns[LIFETIME_LISTING] == LIFETIME_UNSET)
			f.lifetimes_ns[LIFETIME_LISTING] = INT64_MAX;
	}
	return freshness_of_writable(&f, rule);
}

static struct lifetimes *lifetimes_new(const struct dataset *spec)
{
	const struct freshness *f = &spec->freshness;
	struct lifetimes *l = mem_calloc(1, sizeof *l);
	bool ok = true;

	if (!l)
		return NULL;
	l->of = f;
	for (size_t r = 0; r < f->rule_count; r++)
		for (size_t i = 0; ok && i < f->rules[r].paths.count; i++)
			ok = add(l, f->rules[r].paths.items[i], lifetime_of(spec, &f->rules[r]));
	return ok && add(l, "**", lifetime_of(spec, NULL)) ? l : free_one(l);
}

void volume_add_lifetimes(struct volume *v, NsRequest *q)
{
	static pthread_mutex_t making = PTHREAD_MUTEX_INITIALIZER;
	const struct dataset *spec = volume_spec(v);
	const struct freshness *f = &spec->freshness;
	struct lifetimes *l = v->client->lifetimes;

	if (!freshness_is_set(f) && !spec->write.exclusive)
		return;
	if (!l || l->of != f) {
		LOCK_GUARD(&making);
		l = lifetimes_new(spec);
		if (!l) /* the defaults apply to this request */
			return;
		l->older = v->client->lifetimes;
		v->client->lifetimes = l;
	}
	q->lifetimes = l->items;
	q->n_lifetimes = l->count;
}

/* ---- immutable files ---- */

#define CONFIRMED_SLOTS (1u << 17)

/* The tokens of files that the store has confirmed, of all volumes. The namespace records only when a file was imported. */
static _Atomic uint64_t confirmed[CONFIRMED_SLOTS];

bool volume_is_immutable(struct volume *v, const NsInode *n)
{
	return n->whole && !n->lease &&
	       freshness_is_immutable(&volume_spec(v)->freshness, n->object->path, strlen(n->object->path));
}

/* The last `larder sync`, or the last write to the file's key whose outcome is unknown. */
static int64_t expired_ns(const NsReply *found)
{
	return MAX(found->totals->expired_ns, found->inode->uncertain_ns);
}

/* Changes with the object, with expired_ns(), and once per lifetime. */
static uint64_t token_of(const struct volume *v, const NsReply *found)
{
	int64_t seen_ns = found->inode->object->seen_ns;
	const uint64_t parts[] = {v->channel->dataset, found->inode->id, (uint64_t)seen_ns,
				  (uint64_t)expired_ns(found),
				  (uint64_t)((found->now_ns - seen_ns) / LIFETIME_IMMUTABLE_NS)};

	return siphash24((const uint8_t[16]){0}, parts, sizeof parts);
}

bool volume_trusts_lookup(struct volume *v, const NsReply *found)
{
	if (!volume_is_immutable(v, found->inode))
		return false;
	uint64_t token = token_of(v, found);
	return found->inode->object->seen_ns >
		       MAX(expired_ns(found), found->now_ns - LIFETIME_IMMUTABLE_NS) ||
	       confirmed[token % CONFIRMED_SLOTS] == token;
}

void volume_note_confirmed(struct volume *v, const NsReply *found)
{
	if (!volume_is_immutable(v, found->inode))
		return;
	uint64_t token = token_of(v, found);
	confirmed[token % CONFIRMED_SLOTS] = token;
}
