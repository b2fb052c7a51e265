/*
 * test_world - real volumes and the real namespace, around a store in memory and a stand-in for the cache.
 *
 * The store is a write driver, so the code of common/source/write runs too. Its ETags depend only on the content, as those of S3
 * do. Nothing is cached, so each read of an uploaded file goes to the store.
 */
#ifndef CACHE_NODE_WRITE_TEST_WORLD_H
#define CACHE_NODE_WRITE_TEST_WORLD_H

#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/placement.h"
#include "cache-node/datasets/pending.h"
#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/vfs/discover.h"
#include "cache-node/vfs/vfs.h"
#include "cache-node/write/test_fibers.h"
#include "cache-node/write/test_history.h"
#include "cache-node/write/test_invariants.h"
#include "cache-node/write/upload/private.h"
#include "cache-node/write/volumes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/namespace/batch.h"
#include "common/namespace/policy.h"
#include "common/namespace/sessions.h"
#include "common/source/write/driver.h"
#include "common/source/write/repeats.h"

#ifndef NODES
#define NODES 2u /* connected by test_pair.h; more by test_network.h */
#endif
#ifndef OBJECTS_MAX
#define OBJECTS_MAX 256u
#endif
#define TEXT_BYTES 200u /* of a key or of an object */
#define NAMESPACE  7u

enum verb { VERB_PUT = 1, VERB_COPY = 2, VERB_DELETE = 4 };

struct object {
	char key[TEXT_BYTES];  /* "": the slot is free */
	char text[TEXT_BYTES]; /* of a larger object: its size and checksum */
	uint8_t *large;        /* the content of that; never freed */
	uint64_t size;
	char tag[SOURCE_TAG_MAX + 1];
	int64_t written_ns;
	bool foreign; /* someone else wrote it, or a cluster whose state has been lost since */
};

/* Stands in for the node's datasets, and for its one dataset. */
struct node {
	char name[8];
	char neighbor;       /* its address stands in for world.neighbor_spec's dataset */
	int root_fd, dir_fd; /* of all its disks; of the first one */
	struct staging_layout layout;
	struct volumes *volumes;
	struct volume *volume;  /* with a reference, as if it were mounted */
	struct peers *peers;    /* NULL with test_pair.h */
	uint64_t staging_bytes; /* 0: 1 GiB */
	bool is_down;           /* its worker is starting */
	uint32_t reboots;
	uint64_t calls;           /* to the masters */
	int store_error;          /* of all its writes; 0: none */
	int64_t cut_off_until_ns; /* from the masters */
	bool is_away;             /* its blobs cannot be read */
	int64_t gone_ns;          /* when it was removed from the cluster; 0: it is a member */
	int64_t stopped_ns;       /* when it was shut down in order; 0: it was not */
};

static struct {
	struct kv *kv;
	uint32_t format; /* the newest, unless LARDER_FORMAT names another */
	struct sessions *sessions;
	uint64_t seed, term;
	struct dataset spec;
	NsPolicy policy;
	struct dataset_source source_spec;
	struct source source;
	struct namespace_channel channel, neighbor_channel;
	struct dataset neighbor_spec; /* of a second dataset, which exists only where a test opens it */
	struct node nodes[NODES];
	unsigned unused_nodes; /* at the end, which are never started */
	struct object objects[OBJECTS_MAX];

	unsigned refused_verbs;
	bool refusal_ends_at_test;      /* the next test object clears refused_prefix and each store_error */
	const char *refused_prefix;     /* of keys; NULL: none */
	const char *conflicting_prefix; /* of keys for which every condition fails; NULL: none */
	const char *delayed_key;        /* its next PUT times out, */
	struct object delayed;          /* and is left here */
	bool repeats_delayed;           /* the same call then sends it again, */
	uint64_t repeats;               /* and counts that */
	bool fails_after_repeat;        /* the HEAD that follows such a call times out */
	bool is_full;                   /* the store refuses new objects with ENOSPC */
	const char *full_prefix;        /* the same only for these keys; NULL: none */
	int64_t upload_ns_per_byte;
	bool store_never_stalls;
	uint64_t stored_bytes;                      /* by puts and copies */
	int64_t probes_fail_until_ns;               /* as if the nodes had not found each other yet */
	uint64_t one_fault_in;                      /* requests to the store; 0: there are none */
	uint64_t one_lost_reply_in, queries, calls; /* of the masters */
	uint64_t listings;                          /* of directories of the store */
	bool only_counts;                           /* the tables are not checked after each mutation */
	int64_t (*delay_ns)(const NsRequest *q);    /* of a request on its way to the masters */
	void (*on_call)(void);
	bool verbose, delegates, is_starting;
	bool knows_other_nodes;    /* in test_pair.h: with one log, a node does not count as alone */
	bool mixes_in_delegations; /* every fourth schedule uses them */
	void (*on_sync)(int fd);
	int (*sync)(int fd, bool is_of_file_system); /* of test_disk.h; its calls can fail */
	/* Called after each change that Larder makes to the store, with the object that was there or NULL. */
	void (*check)(const struct object *former);
} world;

/* ---- the store ---- */

static struct object *object_at(const char *key)
{
	for (struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (strcmp(o->key, key) == 0)
			return o;
	return NULL;
}

static uint64_t size_of_object(const struct object *o)
{
	return o->large ? o->size : strlen(o->text);
}

static struct validator etag_of(const struct object *o)
{
	struct validator v = {.kind = VALIDATOR_STRONG};

	v.len = (uint8_t)snprintf((char *)v.bytes, sizeof v.bytes, "%08x",
				  crc32c(0, o->text, strlen(o->text)));
	return v;
}

/* @content NULL deletes. */
static void store_set_object(const char *key, const struct object *content, const char *tag, bool foreign)
{
	const char *text = content ? content->text : NULL;
	struct object *o = object_at(key);
	const struct object former = o ? *o : (struct object){0};

	if (world.verbose)
		printf("%.3f %s: %s = %s\n", (double)(fibers.now_ns % (1000 * NS_PER_S)) / 1e9,
		       foreign ? "others" : "larder", key, text ? text : "(deleted)");
	o = o ? o : object_at("");
	CHECK(o);
	*o = content ? *content : (struct object){};
	o->written_ns = fibers.now_ns;
	o->foreign = foreign;
	(void)snprintf(o->key, sizeof o->key, "%s", text ? key : "");
	(void)snprintf(o->tag, sizeof o->tag, "%s", tag ? tag : "");
	if (!foreign && world.check)
		world.check(*former.key ? &former : NULL);
}

/* @text NULL deletes. */
UNUSED static void store_set(const char *key, const char *text, const char *tag, bool foreign)
{
	struct object content = {};

	(void)snprintf(content.text, sizeof content.text, "%s", text ? text : "");
	store_set_object(key, text ? &content : NULL, tag, foreign);
}

static bool fault_strikes(void)
{
	return world.one_fault_in && below(world.one_fault_in) == 0;
}

static int send_request(struct write_job *job, unsigned verb)
{
	fiber_sleep((int64_t)below(below(10) || world.store_never_stalls ? 50 * NS_PER_MS : 4 * NS_PER_S));
	if (write_canceled(job->writer))
		return write_fail(job, -ECANCELED, NULL);
	unsigned node = fibers.current->group - 1;
	if (world.refusal_ends_at_test && strstr(job->key, SOURCE_TEMPORARY_PREFIX "check-")) {
		world.refused_prefix = NULL;
		for (unsigned i = 0; i < NODES; i++)
			world.nodes[i].store_error = 0;
	}
	if (node < NODES && world.nodes[node].store_error)
		return write_fail(job, world.nodes[node].store_error, NULL);
	bool is_full = world.is_full || (world.full_prefix && text_after(job->key, world.full_prefix));
	if (is_full && verb & (VERB_PUT | VERB_COPY) && !strstr(job->key, SOURCE_TEMPORARY_PREFIX))
		return write_fail(job, -ENOSPC, "QuotaExceeded");
	if (world.refused_verbs & verb ||
	    (verb && world.refused_prefix && text_after(job->key, world.refused_prefix)))
		return write_fail(job, -EACCES, "AccessDenied");
	if (verb && world.conflicting_prefix && text_after(job->key, world.conflicting_prefix))
		return write_fail(job, -ERR_CONFLICT, NULL);
	return fault_strikes() ? write_fail(job, -ERR_UNREACHABLE, NULL) : 0;
}

static bool is_temporary(const char *key)
{
	return strstr(key, SOURCE_TEMPORARY_PREFIX) != NULL;
}

/* @content NULL deletes. */
static int change_object(struct write_job *job, const struct object *content, const char *tag)
{
	const struct object *o = object_at(job->key);
	const struct validator etag = o ? etag_of(o) : (struct validator){0};

	if (job->condition.kind == SOURCE_IF_ABSENT
		    ? o != NULL
		    : job->condition.kind == SOURCE_IF_MATCH &&
			      !validator_equal(&etag, &job->condition.validator))
		return write_fail(job, -ERR_CONFLICT, NULL);
	if (is_temporary(job->key))
		return 0;
	store_set_object(job->key, content, tag, false);
	if (content) {
		const struct object *stored = object_at(job->key);
		job->result.validator = etag_of(stored);
		world.stored_bytes += size_of_object(stored);
	}
	fiber_sleep((int64_t)below(50 * NS_PER_MS));
	return fault_strikes() ? write_fail(job, -ERR_UNREACHABLE, "the reply was lost") : 0;
}

static int model_head(struct write_job *job)
{
	int r = send_request(job, 0);
	const struct object *o = object_at(job->key);

	if (!r && world.repeats && world.fails_after_repeat) {
		world.fails_after_repeat = false;
		return write_fail(job, -ERR_UNREACHABLE, NULL);
	}
	if (r || !o)
		return r ? r : write_fail(job, -ENOENT, NULL);
	job->result = (struct source_object){
		.type = SOURCE_TYPE_FILE, .size = size_of_object(o), .validator = etag_of(o)};
	memcpy(job->result.tag, o->tag, sizeof o->tag);
	return 0;
}

static int read_small_body(const struct source_body *body, struct object *o)
{
	if (world.upload_ns_per_byte)
		fiber_sleep((int64_t)body->size * world.upload_ns_per_byte);
	int r = body->size ? body->read(body->ctx, o->text, body->size, 0) : 0;
	for (uint64_t i = 0; i < body->size; i++)
		if (!o->text[i])
			o->text[i] = '_';
	return r;
}

static int read_large_body(const struct source_body *body, struct object *o)
{
	int r = 0;

	o->size = body->size;
	o->large = mem_calloc(1, o->size);
	CHECK(o->large);
	for (uint64_t at = 0; !r && at < o->size; at += VOLUME_IO_MAX) {
		size_t len = MIN(o->size - at, VOLUME_IO_MAX);
		fiber_sleep((int64_t)len * world.upload_ns_per_byte);
		r = body->read(body->ctx, o->large + at, len, at);
	}
	(void)snprintf(o->text, sizeof o->text, "%zu bytes, %08x", (size_t)o->size,
		       crc32c(0, o->large, o->size));
	return r;
}

static int model_put(struct write_job *job, const struct source_body *body)
{
	struct object o = {0};
	int r = body->size < sizeof o.text ? read_small_body(body, &o) : read_large_body(body, &o);

	if (!r && world.delayed_key && strcmp(job->key, world.delayed_key) == 0) {
		world.delayed_key = NULL;
		world.delayed = o;
		(void)snprintf(world.delayed.tag, sizeof o.tag, "%s", job->attributes.tag);
		if (!world.repeats_delayed)
			return write_fail(job, -ERR_UNREACHABLE, NULL);
		const char *counter = tag_counter(job->attributes.tag);

		world.repeats++;
		if (counter) { /* as web_call.c does */
			memcpy(o.tag, world.delayed.tag, sizeof o.tag);
			o.tag[counter - job->attributes.tag]++;
		}
	}
	if (!r && (r = send_request(job, VERB_PUT)) == 0)
		return change_object(job, &o, *o.tag ? o.tag : job->attributes.tag);
	(void)mem_free(o.large);
	return r;
}

static int model_copy(struct write_job *job, const struct source_original *from)
{
	int r = send_request(job, VERB_COPY);
	const struct object *o = object_at(from->key);
	const struct object original = o ? *o : (struct object){0};
	const struct validator etag = etag_of(&original);

	if (!r && (!o || !validator_equal(&etag, &from->validator)))
		r = write_fail(job, -ERR_CONFLICT, NULL);
	return r ? r : change_object(job, &original, job->attributes.tag);
}

static int model_remove(struct write_job *job)
{
	int r = send_request(job, VERB_DELETE);

	return r || !object_at(job->key) ? r : change_object(job, NULL, NULL);
}

static const struct write_driver model_driver = {.conditions = CONDITIONS_ENFORCED,
						 .head = model_head,
						 .put = model_put,
						 .copy = model_copy,
						 .remove = model_remove};

static int describe_object(struct write_job *job, UNUSED bool all, UNUSED struct source_description *ret)
{
	return model_head(job);
}

/* Mounts, and renames of imported directories, ask the store for modes and owners. */
UNUSED static void world_store_metadata(void)
{
	static struct write_driver driver;

	driver = model_driver;
	driver.describe = describe_object;
	world.source.writes = &driver;
}

/* ---- the masters ---- */

/* The leader's clock is up to 5% faster than those of the nodes. */
static int64_t leader_clock_ns(void)
{
	return fibers.now_ns + (fibers.now_ns - FIBERS_START_NS) / 20;
}

/* The new leader knows no lease, and the replies that the old one was holding back are never sent. */
static void elect_leader(void)
{
	ELSEWHERE((void)sessions_free(world.sessions));
	ELSEWHERE(world.sessions = sessions_new(leader_clock_ns()));
	CHECK(world.sessions);
	world.term++;
	fibers_wake(&world.sessions);
}

/* False if the leader has changed first. */
static bool await_release(const struct sessions_wait *wait, struct namespace_reply *reply)
{
	for (uint64_t term = world.term; term == world.term;
	     fiber_wait(&world.sessions, fibers.now_ns + NS_PER_S / 2)) {
		int released;
		ELSEWHERE(sessions_advance(world.sessions, leader_clock_ns()));
		ELSEWHERE(released = sessions_release(world.sessions, wait, reply));
		if (released == 1)
			return true;
	}
	return false;
}

static void serve_request(uint64_t dataset, bool mutation, struct slice request, struct namespace_reply *ret,
			  struct sessions_wait *ret_wait)
{
	sessions_advance(world.sessions, leader_clock_ns());
	uint64_t progress = sessions_progress(world.sessions);
	history_before_request(kv_now(world.kv), mutation, fibers.now_ns, request);
	CHECK((mutation ? sessions_apply(world.sessions, world.kv, world.format, dataset, fibers.now_ns,
					 request, ret, ret_wait)
			: sessions_query(world.sessions, kv_now(world.kv), world.format, dataset,
					 fibers.now_ns, request, ret, ret_wait)) == 0);
	history_after_request(kv_now(world.kv));
	if (mutation && !world.only_counts)
		check_invariants(world.kv, NAMESPACE);
	if (progress != sessions_progress(world.sessions))
		fibers_wake(&world.sessions);
}

static int64_t delay_of(struct slice request)
{
	NsRequest *q = larder__ns__request__unpack(nullptr, request.len, request.p);
	int64_t delay_ns = q && world.delay_ns ? world.delay_ns(q) : 0;

	larder__ns__request__free_unpacked(q, nullptr);
	return delay_ns;
}

static void delay_call(struct slice call)
{
	int64_t longest_ns = batch_is(call) ? 0 : delay_of(call);

	for (struct slice part; batch_next(&call, &part);) {
		int64_t delay_ns = delay_of(part);

		longest_ns = MAX(longest_ns, delay_ns);
	}
	fiber_sleep(longest_ns);
}

/* A mutation sometimes arrives twice, as after a lost reply. */
static int call_namespace(struct namespace_channel *channel, bool mutation, struct slice request,
			  unsigned timeout_ms, struct namespace_reply *ret, UNUSED struct err *err)
{
	unsigned node = fibers.current->group - 1;
	int64_t outage_ns = node < NODES ? world.nodes[node].cut_off_until_ns - fibers.now_ns : 0;

	if (outage_ns > 0)
		fiber_sleep(MIN(outage_ns, timeout_ms * NS_PER_MS));
	if (outage_ns > timeout_ms * NS_PER_MS)
		return -ETIMEDOUT;
	world.calls++;
	if (world.delay_ns)
		delay_call(request);
	if (world.on_call)
		world.on_call();
	if (node < NODES)
		world.nodes[node].calls++;
	for (bool lost = mutation && below(world.one_lost_reply_in) == 0;; lost = false) {
		struct sessions_wait wait;
		fiber_sleep((int64_t)below(2 * NS_PER_MS));
		ELSEWHERE(serve_request(channel->dataset, mutation, request, ret, &wait));
		if (!lost && await_release(&wait, ret))
			break;
		ret->bytes = mem_free(ret->bytes);
	}
	world.queries += !mutation;
	fiber_sleep((int64_t)below(below(50) ? 2 * NS_PER_MS : 100 * NS_PER_MS));
	return 0;
}

UNUSED static void world_raise_format(uint32_t format)
{
	history_end(); /* converted records are not of the format that is being recorded */
	ELSEWHERE(CHECK(namespace_upgrade(world.kv, NAMESPACE, world.format, format) == 0));
	world.format = format;
}

UNUSED static struct kv *copy_of_records(void)
{
	struct kv_record record = {.key = {"", 0}};
	struct kv *copy;

	CHECK(kv_new(&copy) == 0);
	while (kv_next(kv_now(world.kv), record.key, true, &record) == 0)
		CHECK(kv_put(copy, record.key, record.value) == 0);
	CHECK(kv_commit(copy) == 0);
	return copy;
}

/* ---- the rest of a node ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
/* What the write path asks of the rest of a worker; each is replaced below. */
WRAP(datasets_find);
WRAP(datasets_each);
WRAP(datasets_unref);
WRAP(datasets_node_name);
WRAP(node_dataset_name);
WRAP(node_dataset_channel);
WRAP(node_dataset_current_spec);
WRAP(node_dataset_source);
WRAP(node_dataset_identify);
WRAP(node_dataset_key_object);
WRAP(node_dataset_discard_object);
WRAP(node_dataset_keep_object);
WRAP(node_dataset_ring);
WRAP(cache_open);
WRAP(cache_close);
WRAP(cache_put);
WRAP(content_is_at_hand);
WRAP(vfs_read);
WRAP(vfs_read_for);
WRAP(discover_children);
WRAP(discover_entry);
WRAP(discover_keys);
WRAP(datasets_node_is_gone);
WRAP(datasets_next_removed_node);
WRAP(datasets_node_stopped_ns);
WRAP(source_clean_uploads);
WRAP(pending_flush);
WRAP(source_count_repeats);
WRAP(fsync);
WRAP(syncfs);
WRAP(fdatasync);

static struct node *node_of(const struct node_dataset *d)
{
	return &world.nodes[((uintptr_t)d - (uintptr_t)world.nodes) / sizeof *world.nodes];
}

static bool is_neighbor(const struct node_dataset *d)
{
	return world.neighbor_channel.call && (const void *)d == &node_of(d)->neighbor;
}

struct node_dataset *__wrap_datasets_find(struct datasets *all, const char *name)
{
	return world.neighbor_channel.call && strcmp(name, "test/neighbor") == 0
		       ? (void *)&((struct node *)(void *)all)->neighbor
		       : (void *)all;
}

void __wrap_datasets_each(struct datasets *all, void (*visit)(void *ctx, struct node_dataset *d), void *ctx)
{
	visit(ctx, (void *)all);
}

struct node_dataset *__wrap_datasets_unref(UNUSED struct node_dataset *d)
{
	return NULL;
}

const char *__wrap_datasets_node_name(struct datasets *all)
{
	return ((struct node *)(void *)all)->name;
}

const char *__wrap_node_dataset_name(const struct node_dataset *d)
{
	return is_neighbor(d) ? "test/neighbor" : "test/data";
}

struct namespace_channel *__wrap_node_dataset_channel(struct node_dataset *d)
{
	return is_neighbor(d) ? &world.neighbor_channel : &world.channel;
}

const struct dataset *__wrap_node_dataset_current_spec(struct node_dataset *d, uint64_t *ret_config)
{
	if (ret_config)
		*ret_config = 1;
	return is_neighbor(d) ? &world.neighbor_spec : &world.spec;
}

int __wrap_node_dataset_source(UNUSED struct node_dataset *d, UNUSED uint64_t config, UNUSED size_t index,
			       struct source **ret, UNUSED struct err *err)
{
	*ret = &world.source;
	return 0;
}

int __wrap_node_dataset_identify(UNUSED struct node_dataset *d, UNUSED struct peer_request *object,
				 UNUSED struct err *err)
{
	return 0;
}

int __wrap_node_dataset_key_object(UNUSED struct node_dataset *d, const struct peer_request *object,
				   UNUSED struct cache_remote *filler, struct cache_object **ret,
				   UNUSED struct err *err)
{
	struct peer_request *copy = mem_alloc(sizeof *copy + strlen(object->key) + 1); /* never freed */
	CHECK(copy);
	*copy = (struct peer_request){.key = memcpy(copy + 1, object->key, strlen(object->key) + 1),
				      .validator = object->validator};
	*ret = (void *)copy;
	return 0;
}

void __wrap_node_dataset_discard_object(UNUSED struct node_dataset *d,
					UNUSED const struct peer_request *object)
{
}

void __wrap_node_dataset_keep_object(UNUSED struct node_dataset *d, UNUSED const struct peer_request *object)
{
}

void __wrap_cache_open(UNUSED struct cache_object *o)
{
}

void __wrap_cache_close(UNUSED struct cache_object *o)
{
}

struct cache_object *__wrap_cache_put(UNUSED struct cache_object *o)
{
	return NULL;
}

bool __wrap_content_is_at_hand(UNUSED struct content *c)
{
	return false;
}

int __wrap_vfs_read_for(UNUSED const struct source_caller *caller, struct cache_object *cached,
			struct cache_read read, void *buffer, struct err *err)
{
	return __wrap_vfs_read(cached, read.stream, read.offset, buffer, read.length, err);
}

int __wrap_vfs_read(struct cache_object *cached, UNUSED uint64_t stream, uint64_t offset, void *buffer,
		    uint32_t len, UNUSED struct err *err)
{
	const struct peer_request *wanted = (void *)cached;

	fiber_sleep((int64_t)below(20 * NS_PER_MS));
	const struct object *o = object_at(wanted->key);
	const struct validator etag = o ? etag_of(o) : (struct validator){0};
	if (!validator_equal(&etag, &wanted->validator))
		return -ESTALE;
	memcpy(buffer, (o->large ? o->large : (const uint8_t *)o->text) + offset, len);
	return 0;
}

/* Lists the directory that has the first @len bytes of @path. If @path is longer, only that entry. */
static int list_objects(const char *path, size_t len, struct directory *ret)
{
	size_t skipped = len ? len + 1 : 0;

	fiber_sleep((int64_t)below(20 * NS_PER_MS));
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++) {
		if (strncmp(o->key, path, len) != 0 || (len && o->key[len] != '/') || !o->key[skipped] ||
		    text_after(o->key, SOURCE_SPILL_PREFIX) ||
		    text_after(o->key + skipped, SOURCE_KEPT_PREFIX))
			continue;
		size_t path_len = skipped + strcspn(o->key + skipped, "/");
		if (path[len] && (path_len != strlen(path) || strncmp(o->key, path, path_len) != 0))
			continue;
		const struct vfs_attr e = {.type = o->key[path_len] ? VFS_DIR : VFS_FILE,
					   .size = o->key[path_len] ? 0 : size_of_object(o),
					   .validator = etag_of(o),
					   .path = o->key,
					   .key = o->key,
					   .path_len = path_len,
					   .key_len = path_len};
		CHECK(directory_add(ret, &e) == 0);
	}
	fiber_sleep(
		(int64_t)below(below(10) ? 20 * NS_PER_MS : 2 * NS_PER_S)); /* so the listing can be old */
	return directory_merge(ret);
}

int __wrap_discover_children(UNUSED const struct discovery *how, const char *path, struct directory *ret,
			     UNUSED struct err *err)
{
	world.listings++;
	return list_objects(path, strlen(path), ret);
}

/* Only the time of a directory depends on it. */
int __wrap_discover_keys(UNUSED const struct discovery *how, UNUSED const struct discover_range *range,
			 UNUSED struct directory *ret, UNUSED char **ret_last, UNUSED struct err *err)
{
	return 0;
}

int __wrap_discover_entry(UNUSED const struct discovery *how, const char *path, struct directory *ret,
			  UNUSED struct err *err)
{
	const char *slash = strrchr(path, '/');

	return list_objects(path, slash ? (size_t)(slash - path) : 0, ret);
}

static const struct node *node_named(const char *name)
{
	return &world.nodes[strtoul(name + 1, NULL, 10)];
}

int __wrap_datasets_node_is_gone(UNUSED struct datasets *all, const char *name, int64_t *ret_age_ns)
{
	*ret_age_ns = fibers.now_ns - node_named(name)->gone_ns;
	return node_named(name)->gone_ns != 0;
}

int64_t __wrap_datasets_node_stopped_ns(UNUSED struct datasets *all, const char *name,
					UNUSED uint64_t departures)
{
	return node_named(name)->stopped_ns ? fibers.now_ns - node_named(name)->stopped_ns : 0;
}

bool __wrap_datasets_next_removed_node(UNUSED struct datasets *all, uint64_t *position,
				       char ret[REMOVED_NAME_BYTES])
{
	for (size_t i = 0; !*position && i < NODES; i++) {
		if (!world.nodes[i].gone_ns)
			continue;
		memcpy(ret, world.nodes[i].name, sizeof world.nodes[i].name);
		return ++*position;
	}
	return false;
}

int __wrap_pending_flush(UNUSED struct node_dataset *d, const char *path, Larder__V1__FlushReply *reply,
			 struct err *err)
{
	int r = reply->started_ns
			? 0
			: namespace_start_flush(&world.channel, path, 1000, &reply->started_ns, err);

	if (r)
		return r;
	CHECK((reply->status = larder__v1__write_status__unpack(nullptr, 0, (const uint8_t *)"")) != nullptr);
	return 0;
}

uint64_t __wrap_source_count_repeats(void)
{
	return world.repeats;
}

int __wrap_source_clean_uploads(UNUSED const struct source_writer *w, UNUSED int64_t age_ns,
				UNUSED const struct source_visitor *other, uint64_t *ret_count,
				UNUSED struct err *err)
{
	*ret_count = 0;
	return 0;
}

int __wrap_syncfs(int fd)
{
	return world.sync ? world.sync(fd, true) : __wrap_fdatasync(fd);
}

int __wrap_fsync(int fd)
{
	return world.sync ? world.sync(fd, false) : 0;
}

int __wrap_fdatasync(int fd)
{
	if (world.on_sync)
		world.on_sync(fd);
	return __wrap_fsync(fd);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Kills the worker of a node if it has one, and starts another. Its fibers are in the group of its index plus one. */
static void node_restart(unsigned index)
{
	struct node *n = &world.nodes[index];
	const struct volumes_config config = {.datasets = (void *)n,
					      .disk_fd = n->dir_fd,
					      .layout = n->layout,
					      .policy = &world.policy,
					      .peers = n->peers,
					      .bytes_max =
						      n->staging_bytes ? n->staging_bytes : UINT64_C(1) << 30,
					      .burst_files = world.delegates ? 0 : VOLUME_BURST_FILES,
					      .repair_delay_ns = 300 * NS_PER_S,
					      .masters_wait_ns = 600 * NS_PER_S};
	unsigned own_group = fibers.current->group;
	struct volumes *all;
	struct volume *v;

	fibers_kill(index + 1);
	fibers.current->group = index + 1;
	n->is_down = world.is_starting = true;
	CHECK(volumes_new(&config, &all) == 0);
	all->boot += n->reboots;
	for (; volumes_get(all, (void *)n, &v, NULL) != 0; fiber_sleep(2 * NS_PER_S))
		CHECK(world.sync);
	__tsan_release(v);
	n->volume = v;
	n->volumes = all;
	n->is_down = world.is_starting = false;
	all->started = true;
	fibers.current->group = own_group;
}

/* From now on, even a single file is delegated and logged. */
UNUSED static void world_use_delegations(void)
{
	world.delegates = true;
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].volume->all->config.burst_files = 0;
}

static void world_start(const char *directory, enum write_mode mode)
{
	static char label[] = "model", any[] = "**", *all[] = {any};
	const char *format = getenv("LARDER_FORMAT");
	char path[PATH_MAX];

	world.format = format ? (uint32_t)strtoul(format, NULL, 10) : NAMESPACE_FORMAT;
	world.policy = ns_builtin_policy;
	history_open();
	namespace_defect_handler = fail_on_defect;
	CHECK(kv_new(&world.kv) == 0);
	elect_leader();
	world.one_lost_reply_in = below(2) ? 8 : 200;
	world.source =
		(struct source){.label = label, .writes = &model_driver, .conditions = CONDITIONS_ENFORCED};
	world.source_spec.kind = SOURCE_GCS; /* any flat store; it only sets the limits of names */
	world.spec = (struct dataset){
		.sources = &world.source_spec,
		.source_count = 1,
		.freshness.lifetimes_ns = {LIFETIME_UNSET, LIFETIME_UNSET, LIFETIME_UNSET},
		.write = {.enabled = true, .mode = mode, .replicas = 1, .namespace_id = NAMESPACE}};
	world.spec.write.atomic_files =
		(struct dataset_list){.items = all, .count = 1}; /* only kills_test.c has others */
	world.channel = (struct namespace_channel){NAMESPACE, call_namespace};
	for (unsigned i = 0; i < NODES - world.unused_nodes; i++) {
		struct node *n = &world.nodes[i];
		(void)snprintf(n->name, sizeof n->name, "n%u", i);
		(void)snprintf(path, sizeof path, "%s/%s", directory, n->name);
		CHECK(mkdir(path, 0700) == 0 &&
		      (n->root_fd = n->dir_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) >= 0);
		node_restart(i);
	}
}

#endif
