/*
 * Objects that the store confirmed a moment ago. With the preset Tables, each request for a file outside a table is checked with
 * the store, so a query's many ranges would cost as much as direct access. A range whose If-Match names such an object needs no
 * check: its client asks for exactly those bytes. Nor does an inner range of a Parquet or ORC file, if its client rejects any
 * other ETag than the one that it opened. Other clients may have read the footer elsewhere, and would mix two versions unawares.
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
#include "common/source/write.h"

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

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the slots and expiries; a leaf */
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

static bool is_columnar(const char *key)
{
	const char *dot = strrchr(key, '.');

	return dot && (strcmp(dot, ".parquet") == 0 || strcmp(dot, ".orc") == 0);
}

static bool is_of(const struct confirmed *c, const struct s3_bucket *b, uint64_t config)
{
	return c && c->dataset == node_dataset_serial(b->dataset) && c->config == config &&
	       strcmp(c->key, b->key) == 0;
}

void confirmed_note_listed(const struct s3_bucket *bucket, const char *key, const struct tree_attr *a)
{
	const struct s3_bucket b = {.dataset = bucket->dataset, .tree = bucket->tree, .key = key};
	struct object_facts facts;
	uint64_t config = 0;
	struct confirmed **slot = is_columnar(key) ? slot_of(&b, &config) : NULL;

	if (!slot)
		return;
	object_facts_of(a, &facts);
	LOCK_GUARD(&lock);
	if (is_of(*slot, &b, config) && strcmp((*slot)->object.facts.etag, facts.etag) != 0)
		(*slot)->expires_ns = 0;
}

/* DuckDB sends no If-Match, but from 1.4 on it compares the ETag of each response with that of its HEAD or listing. */
static bool client_compares_etags(const struct request *r)
{
	static const char prefix[] = "duckdb/v";
	const char *agent = request_header(r, "user-agent");

	return agent && strncmp(agent, prefix, sizeof prefix - 1) == 0 &&
	       strverscmp(agent + sizeof prefix - 1, "1.4") >= 0;
}

/* Whether the request continues a read of that version. */
static bool continues(const struct request *r, const struct object_facts *facts)
{
	const char *match = request_header(r, "if-match");
	uint64_t from = 0, to = 0;

	if (match)
		return !strpbrk(match, "*,") && request_lists_etag(match, facts->etag);
	return client_compares_etags(r) &&
	       request_range(r, facts->etag, facts->mtime_s, facts->size, &from, &to) == 206 && from > 0 &&
	       to < facts->size && !request_header(r, "if-none-match");
}

/* One request in place of a lookup's three. In WriteBack the store may be behind. */
static bool is_still_stored(const struct s3_bucket *b, const struct vfs_attr *e)
{
	const struct dataset *spec = node_dataset_current_spec(b->dataset, NULL);
	struct source_writer writer = {.timeout_ns = NS_PER_S};
	struct source_object now;
	struct err err = {0};

	PROFILE_WAIT(WAIT_NAMES);
	return spec->write.enabled && spec->write.mode == WRITE_THROUGH && !spec->write.exclusive &&
	       node_dataset_source(b->dataset, e->config, e->source, &writer.source, &err) == 0 &&
	       source_head(&writer, e->key, &now, &err) == 0 && now.size == e->size && e->validator.len &&
	       validator_equal(&now.validator, &e->validator);
}

bool confirmed_find(const struct s3_bucket *b, const struct request *r, struct object *ret)
{
	bool applies =
		request_header(r, "range") &&
		(request_header(r, "if-match") || (is_columnar(b->key) && !request_query(r, "versionId")));
	uint64_t config = 0;
	struct confirmed **slot = applies ? slot_of(b, &config) : NULL;

	if (!slot)
		return false;
	int64_t now_ns = clock_mono_ns();
	(void)pthread_mutex_lock(&lock);
	struct confirmed *c = is_of(*slot, b, config) ? *slot : NULL;
	bool is_recent = c && now_ns < c->expires_ns;
	if (c)
		lend(c, ret);
	(void)pthread_mutex_unlock(&lock);
	if (is_recent && continues(r, &c->object.facts))
		return true;
	if (!c || !is_columnar(b->key) || !tree_is_writable(b->tree) ||
	    freshness_is_immutable(&node_dataset_current_spec(b->dataset, NULL)->freshness, b->key,
				   strlen(b->key)) ||
	    !is_still_stored(b, &c->object.entry.a.e))
		return false;
	LOCK_GUARD(&lock);
	c->expires_ns = now_ns + LIFETIME_NS;
	return true;
}
