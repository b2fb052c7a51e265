/*
 * Objects that the store confirmed a moment ago. With the preset Tables, each request for a file outside a table is checked with
 * the store, so a query's many ranges would cost as much as direct access. A range whose If-Match names such an object needs no
 * check: its client asks for exactly those bytes.
 */
#include <pthread.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/freshness.h"
#include "common/message.h"

#define LIFETIME_NS (10 * NS_PER_S)
#define SLOTS       1024u

/* Constant but for its references. */
struct confirmed {
	atomic_uint refs;
	uint64_t dataset, config;
	int64_t expires_ns;
	struct object object; /* owned; its file is not open */
	char key[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the slots; a leaf */
static struct confirmed *slots[SLOTS];                   /* references */

void confirmed_unref(struct confirmed *c)
{
	if (!c || atomic_fetch_sub(&c->refs, 1) > 1)
		return;
	tree_entry_done(&c->object.entry);
	(void)message_free(c->object.stored ? &c->object.stored->base : NULL);
	(void)mem_free(c);
}

/* NULL unless the preset decides how long attributes live. */
static struct confirmed **slot_of(const struct s3_bucket *b, uint64_t *ret_config)
{
	if (tree_is_immutable(b->tree))
		return NULL;
	const struct freshness *f = &node_dataset_current_spec(b->dataset, ret_config)->freshness;
	struct freshness own = *f;
	size_t len = strlen(b->key);

	own.for_tables = false;
	own.tables = NULL;
	if (!f->for_tables || freshness_of(&own, LIFETIME_ATTRIBUTES, b->key, len) != LIFETIME_UNSET)
		return NULL;
	return &slots[crc32c(node_dataset_number(b->dataset), b->key, len) % SLOTS];
}

static void lend(struct confirmed *c, struct object *o)
{
	(void)atomic_fetch_add(&c->refs, 1);
	o->confirmed = c;
	o->entry = (struct tree_entry){.a = c->object.entry.a};
	o->facts = c->object.facts;
	o->headers = c->object.headers;
	o->stored = c->object.stored;
}

void confirmed_set(const struct s3_bucket *b, struct object *o)
{
	uint64_t config = 0;
	struct confirmed **slot = slot_of(b, &config);

	if (!slot)
		return;
	size_t key_bytes = strlen(b->key) + 1;
	struct confirmed *c = o && !o->entry.a.is_staged ? mem_alloc(sizeof *c + key_bytes) : NULL;
	if (c) {
		*c = (struct confirmed){1, node_dataset_serial(b->dataset), config,
					clock_mono_ns() + LIFETIME_NS, *o};
		c->object.file = (struct tree_file){0};
		memcpy(c->key, b->key, key_bytes);
		lend(c, o);
	}
	(void)pthread_mutex_lock(&lock);
	struct confirmed *old = *slot;
	*slot = c;
	(void)pthread_mutex_unlock(&lock);
	confirmed_unref(old);
}

bool confirmed_find(const struct s3_bucket *b, const struct request *r, struct object *ret)
{
	const char *match = request_header(r, "if-match");
	uint64_t config = 0;
	struct confirmed **slot =
		match && !strpbrk(match, "*,") && request_header(r, "range") ? slot_of(b, &config) : NULL;

	if (!slot)
		return false;
	uint64_t dataset = node_dataset_serial(b->dataset);
	LOCK_GUARD(&lock);
	struct confirmed *c = *slot;
	if (!c || c->dataset != dataset || c->config != config || clock_mono_ns() >= c->expires_ns ||
	    strcmp(c->key, b->key) != 0 || !request_lists_etag(match, c->object.facts.etag))
		return false;
	lend(c, ret);
	return true;
}
