#include "cache-node/gateway/routes.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"

/* It does not change once it is built. */
struct route_table {
	atomic_uint refs;
	uint64_t change_count;
	struct route *
		items; /* sorted by bucket and prefix; each owns one allocation, which starts at its bucket */
	size_t count;
	bool failed;
};

/* ---- the table ---- */

static struct route_table *table_unref(struct route_table *t)
{
	if (!t || --t->refs)
		return NULL;
	for (size_t i = 0; i < t->count; i++)
		(void)mem_free((void *)(uintptr_t)t->items[i].bucket);
	(void)mem_free(t->items);
	return mem_free(t);
}

static void add_dataset(void *ctx, struct node_dataset *d)
{
	struct route_table *t = ctx;
	const struct dataset *spec = node_dataset_current_spec(d, NULL);

	if (!spec->gateway.bucket)
		return;
	const char *prefix = dataset_gateway_prefix(spec), *name = node_dataset_name(d);
	struct route *items = mem_resize(t->items, t->count + 1, sizeof *items);
	char *text = items ? mem_printf("%s%c%s%c%s", spec->gateway.bucket, 0, prefix, 0, name) : NULL;
	t->items = items ? items : t->items;
	t->failed |= !text;
	if (!text)
		return;
	char *own_prefix = text + strlen(text) + 1, *own_name = own_prefix + strlen(prefix) + 1;
	items[t->count++] = (struct route){
		.bucket = text, .prefix = own_prefix, .dataset = own_name, .writable = spec->write.enabled};
}

static int compare_routes(const void *left, const void *right)
{
	const struct route *a = left, *b = right;
	int order = strcmp(a->bucket, b->bucket);

	if (!order)
		order = strcmp(a->prefix, b->prefix);
	return order ? order : strcmp(a->dataset, b->dataset);
}

static struct route_table *table_new(struct datasets *datasets)
{
	struct route_table *t = mem_calloc(1, sizeof *t);

	if (!t)
		return NULL;
	t->refs = 1;
	t->change_count = datasets_change_count();
	datasets_each(datasets, add_dataset, t);
	if (t->count)
		qsort(t->items, t->count, sizeof *t->items, compare_routes);
	return t->failed ? table_unref(t) : t;
}

void route_cache_init(struct route_cache *cache)
{
	*cache = (struct route_cache){.table = NULL};
	(void)pthread_mutex_init(&cache->lock, NULL);
}

/* A reference; NULL: out of memory. */
static struct route_table *current_table(struct route_cache *cache, struct datasets *datasets)
{
	LOCK_GUARD(&cache->lock);
	if (!cache->table || cache->table->change_count != datasets_change_count()) {
		(void)table_unref(cache->table);
		cache->table = table_new(datasets);
	}
	if (cache->table)
		cache->table->refs++;
	return cache->table;
}

/* ---- one bucket ---- */

bool prefixes_overlap(const char *a, const char *b)
{
	return text_after(a, b) || text_after(b, a);
}

static bool is_in_namespace(const struct route *r, const char *name, size_t len)
{
	return strncmp(r->dataset, name, len) == 0 && r->dataset[len] == '/';
}

static bool is_contested(const struct route *r, const struct route *first, const struct route *end,
			 const struct access_key *key)
{
	size_t len = strcspn(r->dataset, "/");

	for (const struct route *other = first; other < end; other++)
		if (!is_in_namespace(other, r->dataset, len) && prefixes_overlap(r->prefix, other->prefix) &&
		    access_key_allows(key, other->dataset))
			return true;
	return false;
}

int routes_find(struct route_cache *cache, struct datasets *datasets, const char *bucket,
		const struct access_key *key, const char *home, struct routes *ret)
{
	const struct route_table *t = ret->table = current_table(cache, datasets);

	if (!t || !t->count)
		return t ? 0 : -ENOMEM;
	const struct route *first = t->items, *all = t->items + t->count;
	while (first < all && strcmp(first->bucket, bucket) != 0)
		first++;
	const struct route *end = first;
	while (end < all && strcmp(end->bucket, bucket) == 0)
		end++;
	if (first < end && !(ret->items = mem_calloc((size_t)(end - first), sizeof *first)))
		return -ENOMEM;
	for (const struct route *r = first; r < end; r++) {
		bool at_home = is_in_namespace(r, home, strlen(home));
		if (!access_key_allows(key, r->dataset) || (!at_home && is_contested(r, first, end, key)))
			continue;
		ret->at_home |= at_home;
		if (ret->count && strcmp(ret->items[ret->count - 1].prefix, r->prefix) == 0)
			ret->items[ret->count - 1].rival = r->dataset;
		else
			ret->items[ret->count++] = *r;
	}
	return 0;
}

void routes_done(struct routes *r)
{
	(void)mem_free(r->items);
	(void)table_unref(r->table);
	*r = (struct routes){0};
}

const struct route *routes_owner(const struct routes *r, const char *key)
{
	for (size_t i = r->count; i-- > 0;)
		if (text_after(key, r->items[i].prefix))
			return &r->items[i];
	return NULL;
}

const struct route *routes_resolve(const struct routes *r, const char *key, const char **ret_inner)
{
	const struct route *owner = routes_owner(r, key), *found = NULL;
	size_t len = strlen(key);

	*ret_inner = len ? NULL : key;
	if (owner && key[strlen(owner->prefix)])
		*ret_inner = key + strlen(owner->prefix);
	if (owner && len)
		return owner;
	for (size_t i = r->count; i-- > 0;) {
		const char *rest = text_after(r->items[i].prefix, key);
		if (rest && (!len || key[len - 1] == '/' || *rest == '/') &&
		    (!found || (!r->items[i].rival && !found->writable)))
			found = &r->items[i];
	}
	return found;
}
