/*
 * Objects that the store confirmed a moment ago. With the preset Tables, each request for a file outside a table is checked with
 * the store, so a query's many ranges would cost as much as direct access. A range whose If-Match names such an object needs no
 * check: its client asks for exactly those bytes. DuckDB and pyarrow send no If-Match, but find the ranges of a Parquet or ORC
 * file by the size that a listing or HEAD has just shown them. So that ETag stands in for the header.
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
#define SLOTS       4096u

/* Constant but for its references and expiry. */
struct confirmed {
	atomic_uint refs;
	uint64_t dataset, config;
	int64_t expires_ns;
	struct object object; /* owned; its file is not open */
	char key[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards both tables and the expiries; a leaf */
static struct confirmed *slots[SLOTS];                   /* references */
static struct shown {
	uint64_t id; /* of the key and ETag */
	int64_t expires_ns;
} shown[SLOTS];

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

static bool is_columnar(const char *key)
{
	const char *dot = strrchr(key, '.');

	return dot && (strcmp(dot, ".parquet") == 0 || strcmp(dot, ".orc") == 0);
}

static uint64_t shown_id(const struct s3_bucket *b, const char *etag)
{
	return (uint64_t)crc32c((uint32_t)node_dataset_serial(b->dataset), b->key, strlen(b->key)) << 32 |
	       crc32c(0, etag, strlen(etag));
}

static bool is_of(const struct confirmed *c, const struct s3_bucket *b, uint64_t config)
{
	return c && c->dataset == node_dataset_serial(b->dataset) && c->config == config &&
	       strcmp(c->key, b->key) == 0;
}

void confirmed_note_shown(const struct s3_bucket *bucket, const char *key, const struct tree_attr *a,
			  int64_t asked_ns)
{
	const struct s3_bucket b = {.dataset = bucket->dataset, .tree = bucket->tree, .key = key};
	struct object_facts facts;
	uint64_t config = 0;
	struct confirmed **slot = is_columnar(key) ? slot_of(&b, &config) : NULL;

	if (!slot)
		return;
	object_facts_of(a, &facts);
	LOCK_GUARD(&lock);
	struct confirmed *c = *slot;
	shown[slot - slots] = (struct shown){shown_id(&b, facts.etag), clock_mono_ns() + LIFETIME_NS};
	if (asked_ns && is_of(c, &b, config) && strcmp(c->object.facts.etag, facts.etag) == 0 &&
	    c->object.facts.mtime_s == facts.mtime_s)
		c->expires_ns = MAX(c->expires_ns, asked_ns + LIFETIME_NS);
}

bool confirmed_find(const struct s3_bucket *b, const struct request *r, struct object *ret)
{
	const char *match = request_header(r, "if-match");
	bool names_version = match ? !strpbrk(match, "*,")
				   : is_columnar(b->key) && !request_header(r, "if-none-match") &&
					     !request_header(r, "if-range") && !request_query(r, "versionId");
	uint64_t config = 0;
	struct confirmed **slot = names_version && request_header(r, "range") ? slot_of(b, &config) : NULL;

	if (!slot)
		return false;
	LOCK_GUARD(&lock);
	struct confirmed *c = *slot;
	const struct shown *s = &shown[slot - slots];
	int64_t now_ns = clock_mono_ns();
	if (!is_of(c, b, config) || now_ns >= c->expires_ns)
		return false;
	if (match ? !request_lists_etag(match, c->object.facts.etag)
		  : now_ns >= s->expires_ns || s->id != shown_id(b, c->object.facts.etag))
		return false;
	lend(c, ret);
	return true;
}
