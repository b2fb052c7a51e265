/*
 * Locks against a model of single bytes, the set of leased keys, and the limits of metadata.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/rng.h"
#include "common/namespace/keyset.h"
#include "common/namespace/revalidate.h"
#include "common/namespace/sessions.h"

#define BYTES      12u
#define OWNERS     3u
#define FILE_ID    77u
#define INODE(...) (&(NsInode){NS_INIT(inode), __VA_ARGS__})

static struct {
	struct kv *kv;
	int64_t now;
	uint64_t dataset;
	NsReply *reply;
	struct sessions *sessions; /* NULL: no leases are granted */
} w;

static int deliver(struct namespace_channel *c, bool mutation, struct slice q, unsigned ms,
		   struct namespace_reply *ret, struct err *err)
{
	struct sessions_wait wait;

	if (w.sessions) {
		int r = mutation ? sessions_apply(w.sessions, w.kv, NAMESPACE_FORMAT, c->dataset, w.now, q,
						  ret, &wait)
				 : sessions_query(w.sessions, kv_now(w.kv), NAMESPACE_FORMAT, c->dataset,
						  w.now, q, ret, &wait);
		return r ? r : MIN(sessions_release(w.sessions, &wait, ret), 0);
	}
	return mutation ? namespace_apply(w.kv, NAMESPACE_FORMAT, c->dataset, w.now, q, ret)
			: namespace_query(kv_now(w.kv), NAMESPACE_FORMAT, c->dataset, w.now, q, ret);
}

/* The reply lasts until the next request. */
static const NsReply *ask(NsRequest q)
{
	w.reply = ns_reply_free(w.reply);
	q.format = NAMESPACE_FORMAT;
	q.node = q.node ? q.node : ns_text("n1");
	(void)!ns_call(&(struct namespace_channel){w.dataset, deliver}, &q, 0, &w.reply, NULL);
	CHECK(w.reply);
	return w.reply;
}

static int set_up(void **state)
{
	w.now = 1800000000 * NS_SECOND;
	w.dataset = 1;
	return kv_new(&w.kv);
}

static int tear_down(void **state)
{
	w.reply = ns_reply_free(w.reply);
	w.kv = kv_free(w.kv);
	w.sessions = sessions_free(w.sessions);
	return 0;
}

static const NsReply *ask_lock(NsRequest q, NsLock lock)
{
	lock.base.descriptor = NS_TYPE(lock);
	lock.inode = q.inode = FILE_ID;
	lock.handle = lock.owner;
	q.locks = &(NsLock *){&lock};
	q.n_locks = 1;
	return ask(q);
}

static bool is_free(Larder__Ns__Lock__Type held[OWNERS][BYTES], const NsLock *l)
{
	for (uint64_t other = 0; other < OWNERS; other++)
		for (uint64_t at = l->first; other != l->owner && at <= l->last; at++)
			if (l->type && held[other][at] && MAX(l->type, held[other][at]) == NS_LOCK(EXCLUSIVE))
				return false;
	return true;
}

static void byte_range_locks_agree_with_a_model(void **state)
{
	Larder__Ns__Lock__Type held[OWNERS][BYTES] = {0};
	struct rng rng = rng_seeded(1);

	print_message("seed 1\n");
	for (unsigned step = 0; step < 20000; step++) {
		NsLock l = {
			.owner = rng_below(&rng, OWNERS),
			.first = rng_below(&rng, BYTES),
			.type = (Larder__Ns__Lock__Type)(rng_below(&rng, 2) ? 0 : 1 + rng_below(&rng, 2))};
		l.last = l.first + rng_below(&rng, BYTES - l.first);
		bool expected = is_free(held, &l);
		assert_int_equal(!ask_lock((NsRequest){NS_REQUEST(TEST_LOCK)}, l)->n_locks, expected);
		assert_int_equal(!ask_lock((NsRequest){NS_REQUEST(LOCK)}, l)->n_locks, expected);
		uint64_t ranges = 0;
		for (uint64_t at = l.first; expected && at <= l.last; at++)
			held[l.owner][at] = l.type;
		for (size_t owner = 0; owner < OWNERS; owner++)
			for (size_t at = 0; at < BYTES; at++)
				ranges += held[owner][at] && (!at || held[owner][at - 1] != held[owner][at]);
		assert_int_equal(w.reply->count, ranges);
	}
}

static void a_silent_holder_is_fenced_only_by_a_node_that_has_reached_the_masters(void **state)
{
	const NsLock first = {.type = NS_LOCK(EXCLUSIVE), .flock = true, .owner = 1};
	const NsLock second = {.type = NS_LOCK(SHARED), .flock = true, .owner = 2};
	const NsRequest take = {NS_REQUEST(LOCK), .node = ns_text("n2"), .exclusive = true};

	assert_int_equal(ask_lock((NsRequest){NS_REQUEST(LOCK)}, first)->n_locks, 0);
	w.now += NS_LEASE_NS - NS_SECOND;
	assert_int_equal(ask_lock((NsRequest){NS_REQUEST(RENEW)}, first)->n_locks, 0);
	w.now += NS_LEASE_NS - NS_SECOND;
	assert_int_equal(ask_lock(take, second)->n_locks, 1);
	w.now += 2 * NS_SECOND;
	assert_int_equal(ask_lock((NsRequest){NS_REQUEST(LOCK), .node = ns_text("n2")}, second)->n_locks, 1);
	assert_int_equal(ask_lock(take, second)->n_locks, 0);
	assert_int_equal(ask_lock((NsRequest){NS_REQUEST(RENEW)}, first)->n_locks, 1);
	assert_int_equal(ask_lock((NsRequest){NS_REQUEST(LOCK)}, first)->error, ESTALE);
	assert_int_equal(ask_lock((NsRequest){NS_REQUEST(LOCK), .closed = true}, first)->count, 0);
}

static void a_key_set_agrees_with_an_array(void **state)
{
	bool present[500] = {0};
	struct keyset set = {0};
	struct rng rng = rng_seeded(1);

	print_message("seed 1\n");
	for (unsigned step = 0; step < 100000; step++) {
		uint64_t i = rng_below(&rng, LENGTH(present)),
			 key = (i + 1) << 20 | (i * 37 % 50 + 1000); /* many collide */
		bool adds = rng_below(&rng, 2);
		assert_true(adds ? keyset_add(&set, key) : keyset_remove(&set, key) == present[i]);
		present[i] = adds;
	}
	keyset_clear(&set);
}

static int make_link(unsigned number, uint64_t quota)
{
	char name[16];

	(void)snprintf(name, sizeof name, "%u", number);
	return ask((NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT, .path = name, .metadata_quota = quota,
			       .attributes = INODE(.mode = S_IFLNK, .target = name)})
		->error;
}

static void a_quota_stops_one_dataset_until_it_deletes_something(void **state)
{
	unsigned count = 0;

	while (make_link(count, 50000) == 0)
		count++;
	assert_int_equal(w.reply->error, ENOSPC);
	assert_in_range(w.reply->totals->metadata_bytes, 50000, 51000);
	assert_int_equal(ask((NsRequest){NS_REQUEST(REMOVE), .inode = NS_ROOT, .path = ns_text("0")})->error,
			 0);
	assert_int_equal(ask((NsRequest){NS_REQUEST(REMOVE), .inode = NS_ROOT, .path = ns_text("1")})->error,
			 0);
	assert_int_equal(make_link(count, 50000), 0);
	w.dataset = 2;
	assert_int_equal(make_link(0, 0), 0);
	assert_in_range(w.reply->metadata_limit, NAMESPACE_BYTES_MAX - 60000, NAMESPACE_BYTES_MAX - 30000);
}

static const NsReply *look_up(uint64_t dir, const char *path)
{
	return ask((NsRequest){NS_REQUEST(LOOKUP), .inode = dir, .path = ns_text(path),
			       .path_max = NS_PATH_MAX});
}

static void import_file(uint64_t dir, const char *path, const char *name)
{
	NsInode *entry =
		INODE(.name = ns_text(name), .mode = S_IFREG,
		      .object = &(NsObject){NS_INIT(object), .validator = {3, (uint8_t *)ns_text("\1ab")}});

	assert_int_equal(ask((NsRequest){NS_REQUEST(IMPORT), .inode = dir, .path = ns_text(path),
					 .path_max = NS_PATH_MAX, .time_ns = w.now, .one_name = true,
					 .entries = &entry, .n_entries = 1})
				 ->error,
			 0);
}

/* A long path makes each file count for much. */
static void files_that_were_only_read_are_evicted_and_return_with_their_ids(void **state)
{
	char path[NS_PATH_MAX] = "", name[NS_NAME_MAX + 1];
	uint64_t dir = NS_ROOT;

	(void)snprintf(name, sizeof name, "%0250d", 0);
	for (size_t depth = 0; depth < 15; depth++) {
		dir = ask((NsRequest){NS_REQUEST(CREATE), .inode = dir, .path = name,
				      .attributes = INODE(.mode = S_IFDIR)})
			      ->inode->id;
		(void)snprintf(path + 251 * depth, 252, "%s/", name);
	}
	w.now += NS_SECOND;
	import_file(dir, path, "a-read");
	import_file(dir, path, "a-changed");
	uint64_t id = look_up(dir, "a-read")->inode->id, changed = look_up(dir, "a-changed")->inode->id;
	assert_int_equal(ask((NsRequest){NS_REQUEST(SETATTR), .inode = changed, .mask = NS_ATTR(UID)})->error,
			 0);
	for (unsigned i = 0; i < 46000; i++, w.now += NS_SECOND / 100) {
		(void)snprintf(name, sizeof name, "f%u", i);
		import_file(dir, path, name);
		assert_int_equal(look_up(dir, name)->error, 0);
	}
	assert_in_range(kv_bytes(kv_now(w.kv)), 140u << 20, 170u << 20);
	assert_int_equal(ask((NsRequest){NS_REQUEST(LOOKUP), .inode = changed})->error, 0);
	assert_int_equal(look_up(dir, "a-read")->error, EAGAIN);
	import_file(dir, path, "a-read");
	assert_int_equal(look_up(dir, "a-read")->inode->id, id);
}

static void import_directory(const char *name)
{
	NsInode *entry = INODE(.name = ns_text(name), .mode = S_IFDIR);

	assert_int_equal(
		ask((NsRequest){NS_REQUEST(IMPORT), .inode = NS_ROOT, .path_max = NS_PATH_MAX,
				.time_ns = w.now, .one_name = true, .entries = &entry, .n_entries = 1})
			->error,
		0);
}

static uint64_t sweep_and_count_directory_bytes(void)
{
	while (ask((NsRequest){NS_REQUEST(SWEEP), .path_max = NS_PATH_MAX})->more)
		;
	return w.reply->totals->directory_bytes;
}

static void directories_that_were_only_read_take_no_quota_and_are_bounded(void **state)
{
	const uint64_t limit = 800000;
	char name[16];

	assert_int_equal(namespace_set_limit(w.kv, limit), 0);
	import_directory("changed");
	uint64_t changed = look_up(NS_ROOT, "changed")->inode->id;
	assert_int_equal(ask((NsRequest){NS_REQUEST(SETATTR), .inode = changed, .mask = NS_ATTR(UID)})->error,
			 0);
	import_directory("in-use");
	import_file(look_up(NS_ROOT, "in-use")->inode->id, "in-use/", "file");
	for (unsigned i = 0; i < 1000; i++) {
		(void)snprintf(name, sizeof name, "d%u", i);
		import_directory(name);
	}
	assert_int_equal(make_link(0, 10000), 0);
	assert_in_range(sweep_and_count_directory_bytes(), w.reply->totals->metadata_bytes - 1000, limit);

	w.now += 3601 * NS_SECOND;
	assert_in_range(sweep_and_count_directory_bytes(), limit / 8, limit / 6);
	assert_int_equal(look_up(NS_ROOT, "changed")->inode->id, changed);
	assert_int_equal(look_up(NS_ROOT, "in-use/file")->error, 0);
	assert_int_equal(look_up(NS_ROOT, "d0")->error, EAGAIN);
	import_directory("d0");
	assert_int_equal(look_up(NS_ROOT, "d0")->error, 0);
}

static const NsReply *ask_with_store(NsRequest q)
{
	q.path_max = 1024;
	q.write_back = q.only_writer = true;
	return ask(q);
}

/* Imports @count files, or with 0 the directory "a". */
static void import_entries(uint64_t dir, const char *path, unsigned count)
{
	for (unsigned i = 0; i < MAX(count, 1u); i++) {
		char name[16];
		(void)snprintf(name, sizeof name, "%u", i);
		NsInode *entry = INODE(.mode = count ? S_IFREG : S_IFDIR, .name = count ? name : ns_text("a"),
				       .object = &(NsObject){NS_INIT(object)});
		assert_int_equal(
			ask_with_store((NsRequest){NS_REQUEST(IMPORT), .inode = dir, .path = ns_text(path),
						   .time_ns = INT64_MAX, .entries = &entry, .n_entries = 1})
				->error,
			0);
	}
}

/* LARDER_RENAMED_FILES sets another number of files. */
static void a_large_directory_is_renamed_in_bounded_steps(void **state)
{
	const char *given = getenv("LARDER_RENAMED_FILES");
	unsigned files = given ? (unsigned)strtoul(given, NULL, 10) : 3000;
	NsRequest q = {NS_REQUEST(PREPARE_MOVE), .inode = NS_ROOT, .path = ns_text("a"), .to_inode = NS_ROOT,
		       .to_path = ns_text("b")};
	const NsRequest removal = {NS_REQUEST(REMOVE), .inode = NS_ROOT, .path = ns_text("b/7"), .lease = 1};
	char cursor[32] = "";

	import_entries(NS_ROOT, "", 0);
	import_entries(
		ask_with_store((NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = q.path})->inode->id,
		"a/", files);
	for (q.message = cursor; ask_with_store(q)->more;)
		(void)snprintf(cursor, sizeof cursor, "%s", w.reply->path);
	q.op = NS_OP(RENAME);
	q.more = true;
	assert_int_equal(ask_with_store(q)->error, 0);
	assert_int_equal(ask_with_store(removal)->error, EINPROGRESS);
	for (bool more = true; more;) {
		uint64_t before = w.reply->totals->changes;
		more = ask_with_store((NsRequest){NS_REQUEST(MOVE), .path = ns_text("b/")})->more;
		assert_in_range(w.reply->totals->changes - before, 0, 2048);
	}
	assert_int_equal(w.reply->totals->changes, 2 * files + 3); /* with both directories and the marker */
	assert_int_equal(ask_with_store(removal)->error, 0);
}

/* Whether the root's listing is renewed if the store has only that entry. */
static bool is_renewed_by(const char *name, const NsObject *object, int64_t began_ns)
{
	NsListingDigest digest = {NS_INIT(listing_digest)};

	if (name)
		listing_digest_add(&digest, (struct slice){name, strlen(name)}, object);
	return ask_with_store((NsRequest){NS_REQUEST(REVALIDATE), .time_ns = began_ns,
					  .listings = &(NsListingDigest *){&digest}, .n_listings = 1})
		       ->count == 1;
}

static void only_an_unchanged_listing_is_renewed(void **state)
{
	const NsRequest lookup = {NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = ns_text("f")};
	NsObject stored = {NS_INIT(object), .size = 1, .validator = {2, (uint8_t[]){1, 'a'}},
			   .written_ns = w.now};
	NsObject changed[] = {stored, stored, stored};
	NsInode *entry = INODE(.mode = S_IFREG, .name = lookup.path, .object = &stored);

	assert_false(is_renewed_by(NULL, NULL, w.now)); /* it was never listed */
	(void)ask_with_store((NsRequest){NS_REQUEST(IMPORT), .inode = NS_ROOT, .time_ns = w.now,
					 .entries = &entry, .n_entries = 1});
	w.now += 60 * NS_SECOND;
	changed[0].size++;
	changed[1].validator.data = (uint8_t[]){1, 'b'};
	changed[2].written_ns += NS_SECOND;
	for (size_t i = 0; i < LENGTH(changed); i++)
		assert_false(is_renewed_by("f", &changed[i], w.now));
	assert_false(is_renewed_by("g", &stored, w.now));
	assert_false(is_renewed_by("f", NULL, w.now));
	assert_false(is_renewed_by(NULL, NULL, w.now));

	int64_t synced_ns = ask_with_store((NsRequest){NS_REQUEST(EXPIRE)})->now_ns;
	assert_false(is_renewed_by("f", &stored, synced_ns - 1));
	assert_int_equal(ask_with_store(lookup)->n_imports, 1);
	assert_true(is_renewed_by("f", &stored, synced_ns));
	assert_int_equal(ask_with_store(lookup)->n_imports, 0);
}

static void the_reply_leases_all_renewed_listings(void **state)
{
	enum { COUNT = NS_REVALIDATED_MAX };
	NsListingDigest digests[COUNT], *listings[COUNT];
	NsInode directories[COUNT], *entries[COUNT];
	char names[COUNT][8], paths[COUNT][8];
	size_t leased = 0;

	for (unsigned i = 0; i < COUNT; i++) {
		(void)snprintf(names[i], sizeof *names, "%03u", i);
		(void)snprintf(paths[i], sizeof *paths, "%03u/", i);
		*(entries[i] = &directories[i]) = *INODE(.mode = S_IFDIR, .name = names[i]);
		*(listings[i] = &digests[i]) = (NsListingDigest){NS_INIT(listing_digest), .path = paths[i]};
	}
	(void)ask_with_store((NsRequest){NS_REQUEST(IMPORT), .inode = NS_ROOT, .time_ns = w.now,
					 .entries = entries, .n_entries = COUNT});
	for (unsigned i = 0; i < COUNT; i++) {
		uint64_t id =
			ask_with_store((NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = names[i]})
				->inode->id;
		(void)ask_with_store(
			(NsRequest){NS_REQUEST(IMPORT), .inode = id, .path = paths[i], .time_ns = w.now});
	}
	w.now += 60 * NS_SECOND;
	w.sessions = sessions_new(0);
	(void)ask((NsRequest){NS_REQUEST(SESSION)});
	uint64_t session = ask((NsRequest){NS_REQUEST(WATCH)})->session;
	const NsReply *reply =
		ask_with_store((NsRequest){NS_REQUEST(REVALIDATE), .session = session, .with_items = true,
					   .time_ns = w.now, .listings = listings, .n_listings = COUNT});
	for (size_t i = 0; i < reply->n_items; i++)
		leased += reply->items[i]->kind == NS_ITEM(NAMES) && reply->items[i]->lifetime_ns;
	assert_int_equal(reply->count, COUNT);
	assert_int_equal(leased, COUNT);
}

static const NsInode *look_up_rights(void)
{
	return ask_with_store((NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = ns_text("f"),
					  .stores_rights = true})
		->inode;
}

static void describe_mode(uint64_t id, uint32_t mode, int64_t asked_ns)
{
	NsInode *answer = INODE(.id = id, .mode = mode,
				.defaults = NS_ATTR(UID) | NS_ATTR(GID) | (mode ? 0 : NS_ATTR(MODE)));

	(void)ask_with_store((NsRequest){NS_REQUEST(DESCRIBE), .entries = &answer, .n_entries = 1,
					 .time_ns = asked_ns, .stores_rights = true});
}

static void rights_are_read_again_after_a_sync_or_a_restore(void **state)
{
	NsObject stored = {NS_INIT(object), .size = 1, .validator = {2, (uint8_t[]){1, 'a'}}};
	NsInode *entry = INODE(.mode = S_IFREG, .name = ns_text("f"), .object = &stored);

	(void)ask_with_store((NsRequest){NS_REQUEST(IMPORT), .inode = NS_ROOT, .time_ns = w.now,
					 .entries = &entry, .n_entries = 1, .stores_rights = true});
	uint64_t id = look_up_rights()->id;
	describe_mode(id, 0644, w.reply->totals->clock_ns);
	(void)ask_with_store((NsRequest){NS_REQUEST(EXPIRE)}); /* as for change events */
	assert_false(look_up_rights()->rights_unknown);

	assert_int_equal(namespace_restore(w.kv, w.dataset, w.now += NS_SECOND), 0);
	assert_true(look_up_rights()->rights_unknown);
	int64_t early_ns = w.reply->totals->clock_ns;
	describe_mode(id, 0600, early_ns);
	assert_int_equal(look_up_rights()->mode, S_IFREG | 0600);
	assert_false(w.reply->inode->rights_unknown);

	(void)ask_with_store((NsRequest){NS_REQUEST(EXPIRE), .mask = NS_ATTR(MODE)});
	describe_mode(id, 0, early_ns); /* an object without a mode, and an answer from before the sync */
	assert_int_equal(look_up_rights()->mode, S_IFREG | 0600);
	assert_true(w.reply->inode->rights_unknown);

	(void)ask_with_store((NsRequest){NS_REQUEST(SETATTR), .inode = id, .mask = NS_ATTR(MODE),
					 .attributes = INODE(.mode = 0400), .stores_rights = true});
	describe_mode(id, 0600, w.reply->totals->clock_ns);
	assert_int_equal(look_up_rights()->mode, S_IFREG | 0400);
}

static uint64_t set_filler(uint64_t directory, uint64_t filler)
{
	return ask((NsRequest){NS_REQUEST(FILL), .inode = directory, .attributes = INODE(.filler = filler)})
		->inode->filler;
}

static int change_as_filler(NsRequest q, uint64_t directory, uint64_t filler)
{
	q.inode = q.filled_directory = directory;
	q.filler = filler;
	return ask(q)->error;
}

static void only_the_latest_attempt_fills_a_directory_and_none_after_the_end(void **state)
{
	const NsRequest create = {NS_REQUEST(CREATE), .inode = NS_ROOT, .path = ns_text("d"),
				  .attributes = INODE(.mode = S_IFDIR)};
	const NsRequest remove = {NS_REQUEST(REMOVE), .path = ns_text("d"), .directory = true};
	const NsRequest end = {NS_REQUEST(FILL), .attributes = INODE(.filler = NS_FILLED)};
	const uint64_t directories[] = {ask(create)->inode->id, NS_ROOT};

	for (const uint64_t *d = directories; d < directories + LENGTH(directories); d++) {
		uint64_t first = 10, second = 11, late = 12;

		assert_int_equal(set_filler(*d, first), first);
		assert_int_equal(change_as_filler(create, *d, first), *d == NS_ROOT ? EEXIST : 0);
		assert_int_equal(set_filler(*d, second), second);
		assert_int_equal(change_as_filler(remove, *d, first), NS_FENCED);
		assert_int_equal(change_as_filler(end, *d, first), NS_FENCED);
		assert_int_equal(change_as_filler(end, *d, second), 0);
		assert_int_equal(set_filler(*d, late), NS_FILLED);
		for (uint64_t attempt = first; attempt <= late; attempt++)
			assert_int_equal(change_as_filler(remove, *d, attempt), NS_FENCED);
		assert_int_equal(change_as_filler(remove, *d, 0), 0);
	}
}

/* @node makes a file with its own name in @dir, and adopts it under the delegation @id. */
static void adopt_new_file(uint64_t dir, char *node, uint64_t id)
{
	uint64_t file = ask((NsRequest){NS_REQUEST(CREATE), .node = node, .inode = dir, .path = node,
					.lease = id << 48, .attributes = INODE(.mode = S_IFREG)})
				->inode->id;

	assert_int_equal(ask((NsRequest){NS_REQUEST(DELEGATE), .node = node, .inode = file, .lease = id << 48,
					 .delegation = id, .write_back = true, .logs = &node, .n_logs = 1})
				 ->error,
			 0);
}

static void recalls_every_holder(NsRequest q)
{
	char *nodes[] = {ns_text("a"), ns_text("b"), ns_text("c")};
	uint64_t sessions[LENGTH(nodes)];
	uint64_t dir = ask((NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT, .path = ns_text("logs"),
				       .attributes = INODE(.mode = S_IFDIR)})
			       ->inode->id;

	for (size_t i = 0; i < LENGTH(nodes); i++)
		adopt_new_file(dir, nodes[i], i + 1);
	w.sessions = sessions_new(0);
	for (size_t i = 0; i < LENGTH(nodes); i++) {
		(void)ask((NsRequest){NS_REQUEST(SESSION), .node = nodes[i]});
		sessions[i] = ask((NsRequest){NS_REQUEST(WATCH), .node = nodes[i]})->session;
	}
	q.inode = q.inode ? q.inode : dir;
	assert_int_equal(ask(q)->error, EINPROGRESS);
	for (size_t i = 0; i < LENGTH(nodes); i++) {
		const NsReply *notices =
			ask((NsRequest){NS_REQUEST(WATCH), .node = nodes[i], .session = sessions[i]});

		assert_int_equal(notices->n_items, 1);
		assert_int_equal(notices->items[0]->kind, NS_ITEM(RETURN));
	}
}

static void a_listing_recalls_all_adopted_files_at_once(void **state)
{
	recalls_every_holder((NsRequest){NS_REQUEST(LIST)});
}

static void a_rename_recalls_all_adopted_files_at_once(void **state)
{
	recalls_every_holder((NsRequest){NS_REQUEST(RENAME), .inode = NS_ROOT, .path = ns_text("logs"),
					 .to_inode = NS_ROOT, .to_path = ns_text("old")});
}

static void a_poll_reports_an_overdue_delegation_among_younger_ones(void **state)
{
	char node[16];

	for (unsigned i = 0; i < 20; i++, w.now += NS_SECOND) {
		(void)snprintf(node, sizeof node, "n%u", i);
		adopt_new_file(NS_ROOT, node, 100 - i);
		const NsReply *poll = ask((NsRequest){NS_REQUEST(POLL), .node = node});

		assert_int_not_equal(poll->count, 0);
		assert_int_equal(poll->n_delegations, i < 12 ? 0 : i - 11);
	}
}

static void one_sweep_removes_all_old_delegations(void **state)
{
	const uint64_t count = 70000;

	for (uint64_t id = 1; id <= count; id++)
		assert_int_equal(ask((NsRequest){NS_REQUEST(RETURN), .delegation = id})->error, 0);
	assert_int_equal(ask((NsRequest){NS_REQUEST(POLL), .delegation = count})->n_delegations, 1);
	w.now += 3601 * NS_SECOND;
	while (ask((NsRequest){NS_REQUEST(SWEEP)})->more)
		;
	for (uint64_t id = count; id; id -= 100)
		assert_int_equal(ask((NsRequest){NS_REQUEST(POLL), .delegation = id})->n_delegations, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_large_directory_is_renamed_in_bounded_steps, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(byte_range_locks_agree_with_a_model, set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			a_silent_holder_is_fenced_only_by_a_node_that_has_reached_the_masters, set_up,
			tear_down),
		cmocka_unit_test_setup_teardown(only_an_unchanged_listing_is_renewed, set_up, tear_down),
		cmocka_unit_test_setup_teardown(the_reply_leases_all_renewed_listings, set_up, tear_down),
		cmocka_unit_test_setup_teardown(rights_are_read_again_after_a_sync_or_a_restore, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(
			only_the_latest_attempt_fills_a_directory_and_none_after_the_end, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_listing_recalls_all_adopted_files_at_once, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_rename_recalls_all_adopted_files_at_once, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_poll_reports_an_overdue_delegation_among_younger_ones,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(one_sweep_removes_all_old_delegations, set_up, tear_down),
		cmocka_unit_test(a_key_set_agrees_with_an_array),
		cmocka_unit_test_setup_teardown(a_quota_stops_one_dataset_until_it_deletes_something, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(
			files_that_were_only_read_are_evicted_and_return_with_their_ids, set_up, tear_down),
		cmocka_unit_test_setup_teardown(directories_that_were_only_read_take_no_quota_and_are_bounded,
						set_up, tear_down),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
