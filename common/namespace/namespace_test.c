/*
 * A seeded model of nodes and a store around the state machine. Uploads are slow, fail, lose their replies and race with renames.
 * Every file must stay readable throughout, and after a flush the store must equal the tree.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/namespace/check.h"
#include "common/namespace/extents.h"
#include "common/namespace/messages.h"

#define BYTES      24
#define PATH_BYTES 64
#define ITEMS_MAX  512
#define JOBS_MAX   4

/* A file as it should be, or an object. */
struct item {
	char path[PATH_BYTES];
	uint64_t inode, version, size, bytes[BYTES], validator;
	int64_t began_ns;
};

struct job {
	NsChange *change; /* NULL: free */
	enum { CLAIMED, READ, SENT } stage;
	struct item data;
	bool has_object;
	Larder__Ns__Request__Outcome outcome;
};

static struct world {
	struct kv *kv;
	struct rng rng;
	int64_t now;
	uint64_t counter, blobs[1 << 14][BYTES]; /* by lease */
	struct item files[ITEMS_MAX], objects[ITEMS_MAX];
	struct job jobs[JOBS_MAX];
	NsReply *replies[1 << 17];
	size_t reply_count;
	bool write_back;
	uint32_t format;
} w;

static uint64_t below(uint64_t n)
{
	return rng_below(&w.rng, n);
}

/* Every mutation is delivered twice, and must get the same reply. */
static int deliver(struct namespace_channel *c, bool mutation, struct slice q, unsigned ms,
		   struct namespace_reply *ret, struct err *err)
{
	struct namespace_reply first;

	if (!mutation)
		return namespace_query(kv_now(w.kv), w.format, c->dataset, w.now, q, ret);
	assert_int_equal(namespace_apply(w.kv, w.format, c->dataset, w.now, q, &first), 0);
	assert_int_equal(namespace_apply(w.kv, w.format, c->dataset, w.now, q, ret), 0);
	assert_int_equal(first.len, ret->len);
	assert_memory_equal(first.bytes, ret->bytes, first.len);
	mem_free(first.bytes);
	return 0;
}

static NsReply *send(NsRequest q)
{
	NsReply **reply = &w.replies[w.reply_count++];

	CHECK(w.reply_count <= LENGTH(w.replies));
	q.client = 1;
	q.client_sequence = w.reply_count;
	q.node = q.node ? q.node : ns_text("n1");
	q.path_max = 16;
	q.write_back = w.write_back;
	if (w.format >= 2 && q.op != NS_OP(COMMIT) &&
	    q.op != NS_OP(RELEASE)) /* without it, those are syncs and closes */
		q.format = w.format;
	q.only_writer = q.format != 0;
	(void)!ns_call(&(struct namespace_channel){7, deliver}, &q, 0, reply, NULL);
	CHECK(*reply);
	return *reply;
}
#define SEND(name, ...) send((NsRequest){NS_REQUEST(name), __VA_ARGS__})
#define INODE(...)      (&(NsInode){NS_INIT(inode), __VA_ARGS__})

static NsReply *ok(NsReply *reply)
{
	assert_int_equal(reply->error, 0);
	return reply;
}

static struct item *object_at(const char *path)
{
	for (size_t i = 0; i < ITEMS_MAX; i++)
		if (strcmp(w.objects[i].path, path) == 0)
			return &w.objects[i];
	return NULL;
}

static struct item *file_of(uint64_t inode)
{
	struct item *f = w.files;

	while (f->inode && f->inode != inode)
		CHECK(++f < w.files + ITEMS_MAX);
	f->inode = inode;
	return f;
}

static bool matches(const struct item *stored, const NsObject *known)
{
	return stored && known ? memcmp(&stored->validator, known->validator.data, 8) == 0
			       : !stored && !known;
}

/* False if the file is gone, or its object was replaced by an upload that is not recorded yet. */
static bool read_content(uint64_t inode, struct item *ret)
{
	const NsReply *c = SEND(CONTENT, .inode = inode);

	if (c->error)
		return false;
	*ret = (struct item){.inode = inode,
			     .version = c->inode->version,
			     .size = c->inode->size,
			     .began_ns = c->totals->clock_ns};
	snprintf(ret->path, PATH_BYTES, "%s", c->path);
	for (size_t i = 0; i < c->extents.len / sizeof(struct extent); i++) {
		const struct extent *x = (const struct extent *)(void *)c->extents.data + i;
		const struct item *o = x->blob.lease ? NULL : object_at(c->inode->object->path);
		NsBlob *blob = &(NsBlob){NS_INIT(blob), .lease = x->blob.lease, .sequence = x->blob.sequence};
		if (!x->blob.lease && !matches(o, c->inode->object)) {
			assert_true(c->pending);
			return false;
		}
		assert_true(o || SEND(LOCATE, .blobs = &blob, .n_blobs = 1)->n_blobs);
		for (uint64_t k = 0; k < x->length; k++)
			ret->bytes[x->offset + k] =
				o ? o->bytes[x->offset + k] : w.blobs[x->blob.lease][x->blob_offset + k];
	}
	return true;
}

static bool read_file(uint64_t inode, struct item *ret)
{
	if (!read_content(inode, ret))
		return false;
	assert_int_equal(ret->size, file_of(inode)->size);
	assert_memory_equal(ret->bytes, file_of(inode)->bytes, sizeof ret->bytes);
	return true;
}

static NsReply *commit(uint64_t lease, const struct item *data, uint64_t keep, uint64_t from, uint64_t to)
{
	struct extent x = {from, to - from, {lease, 1}, from};
	NsBlob *blob = &(NsBlob){NS_INIT(blob), .lease = lease, .sequence = 1,
				 .size = BYTES, .n_holders = 1, .holders = (char *[]){ns_text("n1")}};

	CHECK(lease < LENGTH(w.blobs));
	memcpy(w.blobs[lease], data->bytes, sizeof data->bytes);
	return SEND(COMMIT, .lease = lease, .sequence = 1, .keep_bytes = keep,
		    .extents = {x.length ? sizeof x : 0, (uint8_t *)&x}, .blobs = &blob, .n_blobs = 1,
		    .attributes = INODE(.size = data->size), .urgent = !w.write_back);
}

static void write_file(char *path)
{
	uint64_t lease = ++w.counter, from = below(BYTES), to = from + below(BYTES - from);

	SEND(CREATE, .inode = NS_ROOT, .path = path, .attributes = INODE(.mode = S_IFREG), .prefixes = true);
	const NsInode *n = SEND(LOOKUP, .inode = NS_ROOT, .path = path)->inode;
	if (!n || SEND(ACQUIRE, .inode = n->id, .lease = lease)->error)
		return;
	struct item *f = file_of(n->id);
	uint64_t keep = below(3) ? f->size : below(f->size + 1);
	for (uint64_t i = 0; i < BYTES; i++)
		f->bytes[i] = i >= from && i < to ? lease * BYTES + i : i < keep ? f->bytes[i] : 0;
	f->size = MAX(keep, to);
	ok(commit(lease, f, keep, from, to));
	if (below(10))
		ok(SEND(RELEASE, .lease = lease));
}

static char *some_path(char ret[PATH_BYTES])
{
	static const char *const dirs[] = {"", "", "", "a/", "b/", "a/b/"}, *const names[] = {
										    "a", "b",     "c",
										    "c", "d.tmp", "_SUCCESS"};

	snprintf(ret, PATH_BYTES, "%s%s", dirs[below(LENGTH(dirs))], names[below(LENGTH(names))]);
	return ret;
}

static void change_names(void)
{
	char from[PATH_BYTES], to[PATH_BYTES];
	NsRequest q = {NS_REQUEST(RENAME),  .inode = NS_ROOT,     .path = some_path(from),
		       .to_inode = NS_ROOT, .lease = ++w.counter, .urgent = !w.write_back};

	q.to_path = some_path(to);
	q.prefixes = below(2) == 0;
	q.directory = below(3) == 0;
	q.op = below(3) ? NS_OP(RENAME) : NS_OP(REMOVE);
	q.has_markers = w.format >= 2 && w.counter % 4 != 0;
	if (w.format >= 5 && q.prefixes && q.op == NS_OP(RENAME)) {
		q.keeps_parent = w.counter % 3 == 0;
		q.token = q.fingerprint = w.counter;
	}
	const NsReply *reply = send(q);
	const NsLease *orphan = reply->lease;
	uint64_t renamed = reply->error || !q.token ? 0 : reply->inode->id;
	if (orphan && below(5))
		ok(SEND(RELEASE, .lease = orphan->id));
	if (renamed)
		assert_int_equal(ok(send(q))->inode->id, renamed);
}

static void store_object(struct item *data)
{
	struct item *o = object_at(data->path) ? object_at(data->path) : object_at("");

	CHECK(o);
	data->validator = ++w.counter;
	*o = *data;
}

static void act_on_store(struct job *j)
{
	const NsChange *c = j->change;
	struct item *o = object_at(c->path);

	if (c->action == NS_ACTION(CHECK)) {
		j->outcome = matches(o, c->object) ? NS_OUTCOME(UNCHANGED) : NS_OUTCOME(FOUND);
		j->has_object = o && j->outcome == NS_OUTCOME(FOUND);
		if (j->has_object)
			j->data = *o;
		assert_true(!j->has_object || j->data.began_ns >= c->settled_ns);
	} else if (c->action == NS_ACTION(PUT)) {
		assert_true(matches(o, c->object));
		store_object(&j->data);
		j->has_object = true;
	} else if (c->action == NS_ACTION(PARK)) {
		const struct item *original = object_at(c->parks->path);
		j->has_object = !o && matches(original, c->parks);
		j->outcome = j->has_object ? NS_OUTCOME(DONE) : NS_OUTCOME(FAILED);
		if (!j->has_object)
			return;
		j->data = *original;
		j->data.began_ns = c->claimed_ns;
		snprintf(j->data.path, PATH_BYTES, "%s", c->path);
		store_object(&j->data);
	} else if (c->action == NS_ACTION(DELETE)) {
		CHECK(o && matches(o, c->object));
		o->path[0] = '\0';
	}
}

static void finish(struct job *j)
{
	NsObject object = {NS_INIT(object), .size = j->data.size,
			   .validator = {8, (uint8_t *)&j->data.validator}};
	uint64_t lease = ++w.counter, copy = 0;

	if (j->change->action == NS_ACTION(DETACH) && j->outcome == NS_OUTCOME(DONE)) {
		copy = ok(SEND(CREATE, .lease = lease, .attributes = INODE(.mode = S_IFREG)))->inode->id;
		ok(commit(lease, &j->data, 0, 0, j->data.size));
		j->outcome = NS_OUTCOME(DETACHED);
	}
	ok(SEND(FINISH, .changes = &j->change, .n_changes = 1, .outcome = j->outcome, .inode = copy,
		.attributes = INODE(.id = j->data.inode, .version = j->data.version,
				    .object = j->has_object ? &object : NULL)));
	if (copy)
		ok(SEND(RELEASE, .lease = lease));
	j->change = NULL;
}

/* Reads what a claim sends, as a node does. False if that has moved. */
static bool read_claimed(const NsChange *c, struct item *ret)
{
	if (c->action != NS_ACTION(PUT))
		return c->action != NS_ACTION(DETACH) || read_file(c->inode, ret);
	if (!c->claimed_version)
		return read_file(c->inode, ret) && strcmp(ret->path, c->path) == 0 &&
		       !SEND(CONTENT, .inode = c->inode)->superseded;
	if (!read_content(c->claimed_version, ret))
		return false;
	ret->inode = c->inode;
	snprintf(ret->path, PATH_BYTES, "%s", c->path);
	return true;
}

static void advance(struct job *j, bool faults)
{
	if (!j->change) {
		const NsReply *claimed = ok(SEND(CLAIM, .count = 1));
		*j = (struct job){.change = claimed->n_changes ? claimed->changes[0] : NULL,
				  .outcome = NS_OUTCOME(DONE)};
	} else if (faults && below(12) == 0) {
		j->outcome = NS_OUTCOME(FAILED);
		finish(j);
	} else if (j->stage == CLAIMED) {
		bool moved = !read_claimed(j->change, &j->data);
		j->stage = moved ? SENT : READ;
		j->outcome = moved ? NS_OUTCOME(UNCHANGED) : NS_OUTCOME(DONE);
	} else if (j->stage == READ) {
		act_on_store(j);
		j->stage = SENT;
	} else {
		finish(j);
	}
}

static void pass_time(void)
{
	if (w.format >= 3) /* as any node does while a survey is open */
		ok(SEND(HOLD, .holds = &(NsHoldReport){NS_INIT(hold_report)}));
	w.now += (int64_t)below(NS_SECOND);
	for (struct job *j = w.jobs; j < w.jobs + JOBS_MAX; j++)
		if (j->change)
			ok(SEND(RENEW, .changes = &j->change, .n_changes = 1));
}

static void flush_and_compare(void)
{
	size_t files = 0, objects = 0;
	struct item found;

	ok(SEND(FLUSH, .count = 0));
	for (unsigned i = 0; SEND(POLL, .count = 0)->totals->changes; i++) {
		assert_true(i < 3000);
		advance(&w.jobs[i % JOBS_MAX], false);
		pass_time();
	}
	for (const struct item *f = w.files; f->inode; f++) {
		if (!read_file(f->inode, &found) || !*found.path)
			continue;
		const struct item *o = object_at(found.path);
		assert_true(o && o->size == f->size && memcmp(o->bytes, f->bytes, sizeof f->bytes) == 0);
		files++;
	}
	for (size_t i = 0; i < ITEMS_MAX; i++)
		objects += *w.objects[i].path != 0;
	assert_int_equal(files + SEND(POLL, .count = 0)->totals->retained, objects);
	w.now += 8 * 24 * 3600 * NS_SECOND;
	const NsTotals *t = ok(SEND(SWEEP, .count = 0))->totals;
	if (t->unlinked)
		t = ok(SEND(HOLD, .holds = &(NsHoldReport){NS_INIT(hold_report)}))->totals;
	assert_int_equal(t->files, files);
	assert_int_equal(t->staged_bytes | t->change_bytes | t->failing | t->retained |
				 SEND(POLL, .count = 0)->count,
			 0);
}

static void fail_on_defect(uint64_t dataset, const char *defect)
{
	if (defect)
		fail_msg("%s", defect);
}

static int set_up(void **state)
{
	namespace_defect_handler = fail_on_defect;
	memset(&w, 0, sizeof w);
	w.rng = rng_seeded(1);
	w.now = 1000 * NS_SECOND;
	w.format = NAMESPACE_FORMAT;
	assert_int_equal(kv_new(&w.kv), 0);
	return SEND(IMPORT, .inode = NS_ROOT)->error;
}

static int tear_down(void **state)
{
	while (namespace_drop(w.kv, 7, 5) == 1)
		;
	assert_int_equal(kv_count(kv_now(w.kv)), 0);
	kv_free(w.kv);
	while (w.reply_count)
		ns_reply_free(w.replies[--w.reply_count]);
	return 0;
}

static void random_step(void)
{
	uint64_t dice = below(200);
	char path[PATH_BYTES];
	struct item found;

	if (dice < 20) {
		write_file(some_path(path));
	} else if (dice < 60) {
		change_names();
	} else if (dice < 80) {
		pass_time();
	} else if (dice == 80) {
		memset(w.jobs, 0, sizeof w.jobs);
		ok(SEND(CLAIM, .restarted = true));
	} else if (dice < 84) {
		for (const struct item *f = w.files; f->inode; f++)
			read_file(f->inode, &found);
	} else {
		advance(&w.jobs[below(JOBS_MAX)], true);
	}
}

static void files_stay_readable_and_the_store_converges(void **state)
{
	const char *given = getenv("SEED"), *count = getenv("LARDER_HISTORIES");
	uint64_t first = given ? strtoull(given, NULL, 10) : 1;

	for (uint64_t seed = first; seed < first + (count ? strtoull(count, NULL, 10) : 20); seed++) {
		print_message("seed %llu\n", (unsigned long long)seed);
		set_up(state);
		w.rng = rng_seeded(seed);
		w.write_back = seed % 2;
		w.format = seed % 3 ? NAMESPACE_FORMAT : 1;
		for (int i = 0; i < 1500; i++) {
			if (i == 750 && w.format == 1) {
				assert_int_equal(namespace_upgrade(w.kv, 7, 1, NAMESPACE_FORMAT), 0);
				w.format = NAMESPACE_FORMAT;
			}
			random_step();
			if (i % 25 == 0)
				fail_on_defect(7, namespace_check(kv_now(w.kv), 7));
		}
		flush_and_compare();
		tear_down(state);
	}
}

static void an_expired_lease_holds_until_it_is_taken_and_then_is_fenced(void **state)
{
	uint64_t id = ok(SEND(CREATE, .inode = NS_ROOT, .path = ns_text("f"), .lease = 1,
			      .attributes = INODE(.mode = S_IFREG)))
			      ->inode->id;
	const NsRequest take = {NS_REQUEST(ACQUIRE), .inode = id, .lease = 2, .node = ns_text("n2")};

	w.now += 2 * NS_LEASE_NS;
	ok(commit(1, &(struct item){.size = 1}, 0, 0, 1));
	assert_int_equal(send(take)->error, EBUSY);
	w.now += 2 * NS_LEASE_NS;
	ok(send(take));
	assert_int_equal(SEND(COMMIT, .lease = 1, .sequence = 2)->error, ESTALE);
}

/* Imports the directory "d" with the stored file "d/f", and returns the request that did the former. */
static NsRequest import_prefix(NsInode **listed)
{
	struct item stored = {.path = "d/f"};
	NsRequest import = {NS_REQUEST(IMPORT), .inode = NS_ROOT, .entries = listed, .n_entries = 1};

	store_object(&stored);
	NsInode *file =
		INODE(.name = ns_text("f"), .mode = S_IFREG,
		      .object = &(NsObject){NS_INIT(object), .validator = {8, (uint8_t *)&stored.validator}});
	import.time_ns = ok(SEND(POLL, .count = 0))->now_ns;
	ok(send(import));
	uint64_t id = ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("d")))->inode->id;
	import.time_ns = ok(SEND(IMPORT, .inode = id, .path = ns_text("d/"), .entries = &file, .n_entries = 1,
				 .time_ns = import.time_ns + 1))
				 ->now_ns;
	return import;
}

static void an_emptied_prefix_keeps_its_marker_and_returns_only_with_other_keys(void **state)
{
	NsInode *listed = INODE(.name = ns_text("d"), .mode = S_IFDIR);
	NsRequest import = import_prefix(&listed);

	const NsReply *removed = ok(SEND(REMOVE, .inode = NS_ROOT, .path = ns_text("d/f"), .lease = 99,
					 .prefixes = true, .has_markers = true));
	assert_int_equal(removed->totals->changes, 1);
	ok(SEND(RELEASE, .lease = 99));
	for (int is_uploaded = 0; is_uploaded < 2; is_uploaded++) {
		assert_int_equal(ok(send(import))->n_omitted_directories, 1);
		assert_int_equal(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("d"))->error, ENOENT);
		flush_and_compare();
	}
	import.has_other_keys = true;
	assert_int_equal(ok(send(import))->n_omitted_directories, 0);
	ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("d")));
}

static void the_marker_of_a_full_directory_is_deleted_unless_it_is_put_again(void **state)
{
	NsInode *listed = INODE(.name = ns_text("d"), .mode = S_IFDIR);
	const NsRequest removal = {NS_REQUEST(REMOVE), .inode = NS_ROOT, .path = ns_text("d"), .urgent = true,
				   .directory = true,  .prefixes = true, .has_markers = true};

	(void)import_prefix(&listed);
	ok(send(removal));
	ok(SEND(CREATE, .inode = NS_ROOT, .path = ns_text("d"), .prefixes = true, .urgent = true,
		.attributes = INODE(.mode = S_IFDIR)));
	assert_int_equal(ok(SEND(CLAIM, .count = 1))->n_changes, 0);
	ok(send(removal));
	advance(&w.jobs[0], false);
	assert_int_equal(w.jobs[0].change->action, NS_ACTION(RMDIR));
	finish(&w.jobs[0]);
	assert_int_equal(ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("d/f")))->totals->changes, 0);
}

static void a_marker_deletion_knows_its_own_put_and_does_not_survive_a_restore(void **state)
{
	ok(SEND(CREATE, .inode = NS_ROOT, .path = ns_text("d"), .urgent = true,
		.attributes = INODE(.mode = S_IFDIR)));
	NsChange *put = ok(SEND(CLAIM, .count = 1))->changes[0];
	ok(SEND(REMOVE, .inode = NS_ROOT, .path = ns_text("d"), .urgent = true, .directory = true,
		.prefixes = true, .has_markers = true));
	w.now += 20 * NS_SECOND;
	int64_t put_ns =
		ok(SEND(FINISH, .changes = &put, .n_changes = 1, .outcome = NS_OUTCOME(DONE)))->now_ns;
	const NsChange *deletion = ok(SEND(CLAIM, .count = 1))->changes[0];
	assert_int_equal(deletion->action, NS_ACTION(RMDIR));
	assert_true(deletion->marker_put_ns >= put_ns);
	assert_int_equal(namespace_restore(w.kv, 7, w.now), 0);
	assert_int_equal(ok(SEND(POLL, .count = 0))->totals->changes, 0);
}

static void format_1_refuses_the_fields_for_markers(void **state)
{
	w.format = 1;
	assert_int_equal(SEND(REMOVE, .has_markers = true)->error, EOPNOTSUPP);
	assert_int_equal(SEND(PROGRESS, .only_marker = true)->error, EOPNOTSUPP);
	assert_int_equal(SEND(IMPORT, .has_other_keys = true)->error, EOPNOTSUPP);
}

static void an_old_listing_brings_no_deleted_file_back(void **state)
{
	struct item stored = {.path = "f"};

	store_object(&stored);
	NsInode *listed =
		INODE(.name = stored.path, .mode = S_IFREG,
		      .object = &(NsObject){NS_INIT(object), .validator = {8, (uint8_t *)&stored.validator}});
	NsRequest import = {NS_REQUEST(IMPORT), .inode = NS_ROOT, .entries = &listed, .n_entries = 1};
	import.time_ns = ok(send(import))->now_ns;
	ok(SEND(REMOVE, .inode = NS_ROOT, .path = stored.path, .lease = 99));
	ok(send(import));
	flush_and_compare();
	ok(send(import));
	assert_int_equal(SEND(LOOKUP, .inode = NS_ROOT, .path = stored.path)->error, ENOENT);
}

static void a_success_marker_is_uploaded_last(void **state)
{
	w.write_back = true;
	write_file(ns_text("o/p/part"));
	write_file(ns_text("o/_SUCCESS"));
	ok(SEND(FLUSH, .count = 0));
	const NsReply *claimed = ok(SEND(CLAIM, .count = 9));
	assert_int_equal(claimed->n_changes, 1);
	assert_string_equal(claimed->changes[0]->path, "o/p/part");
}

static void create_file(const char *path)
{
	ok(SEND(CREATE, .inode = NS_ROOT, .path = ns_text(path), .attributes = INODE(.mode = S_IFREG)));
}

static void rename_file(const char *from, const char *to)
{
	ok(SEND(RENAME, .inode = NS_ROOT, .path = ns_text(from), .to_inode = NS_ROOT, .to_path = ns_text(to),
		.lease = ++w.counter));
}

static void a_key_rename_checks_its_source_and_takes_effect_once(void **state)
{
	NsRequest q = {NS_REQUEST(RENAME),        .inode = NS_ROOT, .path = ns_text("a"), .to_inode = NS_ROOT,
		       .to_path = ns_text("d/b"), .prefixes = true, .token = 7,           .fingerprint = 8};

	create_file("a");
	q.expected_source = INODE(.mode = S_IFDIR);
	assert_int_equal(send(q)->error, ENOENT);
	q.expected_source = INODE(.id = UINT64_MAX);
	assert_int_equal(send(q)->error, ECANCELED);
	q.expected_source = INODE(.mode = S_IFREG);
	uint64_t renamed = ok(send(q))->inode->id;
	create_file("a");
	assert_int_equal(ok(send(q))->inode->id, renamed);
	ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("a")));
	q.fingerprint++;
	assert_int_equal(send(q)->error, EBADE);
	ok(SEND(UNDO, .to_path = ns_text("d/b"), .token = q.token));
	q.exclusive = true;
	assert_int_equal(send(q)->error, EEXIST);

	ok(SEND(SET_SCOPE, .inode = ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("d")))->inode->id));
	q.path = ns_text("d");
	q.to_path = ns_text("e");
	q.expected_source = INODE(.mode = 0);
	assert_int_equal(send(q)->error, EBADR);
}

static void a_flush_waits_for_the_file_that_replaces_a_pending_one(void **state)
{
	w.write_back = true;
	create_file("f");
	int64_t flushed_ns = ok(SEND(FLUSH, .count = 0))->now_ns;
	create_file("new");
	rename_file("new", "f");
	assert_in_range(SEND(POLL, .count = 0)->oldest_ns, 1, flushed_ns);
	assert_int_equal(ok(SEND(CLAIM, .count = 1))->n_changes, 1);
}

static void a_write_through_waits_for_the_file_that_replaces_it(void **state)
{
	ok(SEND(CREATE, .inode = NS_ROOT, .path = ns_text("f"), .lease = 99,
		.attributes = INODE(.mode = S_IFREG)));
	const NsReply *synced = ok(commit(99, &(struct item){.size = 1}, 0, 0, 1));
	const NsRequest progress = {NS_REQUEST(PROGRESS), .inode = synced->inode->id, .path = synced->path,
				    .time_ns = synced->now_ns};

	write_file(ns_text("new"));
	rename_file("new", "f");
	assert_true(ok(send(progress))->pending);
	flush_and_compare();
	assert_false(ok(send(progress))->pending);
}

/* Calls @modify twice a second, and expects an upload after about ten minutes. */
static void expect_upload_despite(void (*modify)(void))
{
	w.write_back = true;
	create_file("f");
	for (int64_t limit = w.now + 640 * NS_SECOND; !ok(SEND(CLAIM, .count = 1))->n_changes;) {
		assert_true(w.now < limit);
		modify();
		w.now += NS_SECOND / 2;
	}
}

static void edit_in_place(void)
{
	uint64_t lease = ++w.counter,
		 id = ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("f")))->inode->id;

	ok(SEND(ACQUIRE, .inode = id, .lease = lease));
	ok(commit(lease, &(struct item){.size = 1}, 0, 0, 1));
	ok(SEND(RELEASE, .lease = lease));
}

static void replace_by_rename(void)
{
	create_file("new");
	rename_file("new", "f");
}

static void a_constantly_edited_file_is_uploaded(void **state)
{
	expect_upload_despite(edit_in_place);
}

static void a_constantly_replaced_file_is_uploaded(void **state)
{
	expect_upload_despite(replace_by_rename);
}

static void an_object_that_gets_a_temporary_name_stays_in_the_store(void **state)
{
	w.write_back = true;
	write_file(ns_text("f"));
	flush_and_compare();
	rename_file("f", "f.tmp");
	for (unsigned i = 0; i < 100; i++) {
		advance(&w.jobs[0], false);
		pass_time();
		assert_true(object_at("f") || object_at("f.tmp"));
	}
	assert_null(object_at("f"));
}

static void rotated_objects_are_copied_within_the_store(void **state)
{
	w.write_back = true;
	write_file(ns_text("1"));
	write_file(ns_text("2"));
	flush_and_compare();
	rename_file("2", "3");
	rename_file("1", "2");
	w.now += 2 * NS_SECOND;
	const NsReply *claimed = ok(SEND(CLAIM, .count = 9));
	assert_int_equal(claimed->n_changes, 1);
	assert_string_equal(claimed->changes[0]->path, "3");
	flush_and_compare();
}

static void a_multipart_upload_is_dropped_a_week_after_its_last_part(void **state)
{
	const int64_t day = 86400 * NS_SECOND;

	ok(SEND(CREATE, .inode = NS_UPLOADS, .path = ns_text("u"), .attributes = INODE(.mode = S_IFDIR)));
	w.now += 6 * day;
	ok(SEND(CREATE, .inode = NS_UPLOADS, .path = ns_text("u/00001"), .lease = 1,
		.attributes = INODE(.mode = S_IFREG)));
	ok(commit(1, &(struct item){.size = 1}, 0, 0, 1));
	w.now += 6 * day;
	assert_int_not_equal(ok(send((NsRequest){NS_REQUEST(SWEEP)}))->totals->staged_bytes, 0);
	w.now += 2 * day;
	assert_int_equal(ok(send((NsRequest){NS_REQUEST(SWEEP)}))->totals->staged_bytes, 0);
	assert_int_equal(ok(SEND(LIST, .inode = NS_UPLOADS))->n_entries, 0);
}

static void a_holder_that_returns_during_a_repair_stays_one(void **state)
{
	char *both[] = {ns_text("n1"), ns_text("n2")};
	NsBlob *blob = &(NsBlob){NS_INIT(blob), .lease = 1, .sequence = 1, .holders = both, .n_holders = 2};

	ok(SEND(CREATE, .lease = 1, .attributes = INODE(.mode = S_IFREG)));
	ok(commit(1, &(struct item){.size = 1}, 0, 0, 1));
	ok(SEND(MOVE_BLOBS, .blobs = &blob, .n_blobs = 1, .gone = both, .n_gone = 1));
	assert_int_equal(SEND(LOCATE, .blobs = &blob, .n_blobs = 1)->blobs[0]->n_holders, 2);
}

static void a_dropped_copy_voids_its_earlier_confirmation(void **state)
{
	char *other[] = {ns_text("n2")}, *own[] = {ns_text("n1")};
	NsBlob *blob = &(NsBlob){NS_INIT(blob), .lease = 1, .sequence = 1, .holders = other, .n_holders = 1};

	ok(SEND(CREATE, .lease = 1, .attributes = INODE(.mode = S_IFREG)));
	ok(commit(1, &(struct item){.size = 1}, 0, 0, 1));
	assert_int_equal(SEND(DROP_COPY, .blobs = &blob, .n_blobs = 1)->error, ESTALE); /* it is a holder */
	ok(SEND(MOVE_BLOBS, .blobs = &blob, .n_blobs = 1, .gone = own, .n_gone = 1));
	blob->n_holders = 0;
	assert_int_equal(SEND(DROP_COPY, .blobs = &blob, .n_blobs = 1)->error,
			 ESTALE); /* nobody has confirmed */
	blob->n_holders = 1;
	ok(SEND(DROP_COPY, .blobs = &blob, .n_blobs = 1));
	blob->holders = own;
	assert_true(ok(SEND(MOVE_BLOBS, .blobs = &blob, .n_blobs = 1, .gone = other, .n_gone = 1))->stale);
	assert_string_equal(SEND(LOCATE, .blobs = &blob, .n_blobs = 1)->blobs[0]->holders[0], "n2");
	blob->dropped_copies = 1;
	assert_false(ok(SEND(MOVE_BLOBS, .blobs = &blob, .n_blobs = 1, .gone = other, .n_gone = 1))->stale);
}

/* Of the blobs that a HELD request lists in all its pages. */
static size_t count_held(NsRequest q)
{
	uint8_t cursor[KV_KEY_MAX];

	for (size_t count = 0;;) {
		const NsReply *page = ok(send(q));

		count += page->n_blobs;
		if (!page->more)
			return count;
		q.cursor = (ProtobufCBinaryData){page->cursor.len,
						 memcpy(cursor, page->cursor.data, page->cursor.len)};
	}
}

static void the_sweep_indexes_the_blobs_of_format_3(void **state)
{
	char *running[] = {ns_text("n2")};
	const NsRequest own = {NS_REQUEST(HELD)}, unheld = {NS_REQUEST(HELD), .gone = running, .n_gone = 1};
	const uint64_t count = 1100;

	for (uint64_t lease = 1; lease <= count; lease++) {
		w.format = lease < count ? 3 : NAMESPACE_FORMAT;
		ok(SEND(CREATE, .lease = lease, .attributes = INODE(.mode = S_IFREG)));
		ok(commit(lease, &(struct item){.size = 1}, 0, 0, 1));
	}
	for (unsigned pages = 0; pages < 2; pages++) {
		assert_true(ok(SEND(HELD, .gone = running, .n_gone = 1, .count = 1))->stale);
		assert_int_equal(count_held(own), count);
		(void)ok(send((NsRequest){NS_REQUEST(SWEEP)}));
	}
	assert_int_equal(ok(SEND(HELD, .gone = running, .n_gone = 1, .count = 1))->n_blobs, 1);
	assert_int_equal(count_held(own), count);
	assert_int_equal(count_held(unheld), count);
	assert_null(namespace_check(kv_now(w.kv), 7));
}

static void headers_of_earlier_content_are_refused(void **state)
{
	NsInode *old = ok(SEND(CREATE, .lease = 1, .attributes = INODE(.mode = S_IFREG)))->inode;
	const NsRequest q = {NS_REQUEST(SETATTR), .inode = old->id, .expected = old, .attributes = old,
			     .mask = NS_ATTR(HEADERS)};

	ok(send(q));
	ok(commit(1, &(struct item){.size = 1}, 0, 0, 1));
	assert_int_equal(send(q)->error, ECANCELED);
}

/* Truncates and half writes the stored file "f" with the lease 1000, as a periodic commit shows it. */
static uint64_t begin_rewrite(void)
{
	w.write_back = true;
	write_file(ns_text("f"));
	flush_and_compare();
	const NsInode *n = ok(SEND(LOOKUP, .inode = NS_ROOT, .path = ns_text("f")))->inode;
	assert_true(n->size > 1);
	ok(SEND(ACQUIRE, .inode = n->id, .lease = 1000));
	ok(SEND(COMMIT, .format = 2, .lease = 1000, .sequence = 1, .attributes = INODE(.size = 1)));
	ok(SEND(FLUSH, .count = 0));
	return n->id;
}

static void the_rewrite_of_a_vanished_node_is_given_up(void **state)
{
	uint64_t id = begin_rewrite();

	for (unsigned i = 0; i < 4; i++, w.now += NS_LEASE_NS)
		assert_int_equal(ok(SEND(CLAIM, .count = 1, .node = ns_text("n1")))->n_changes, 0);
	assert_true(ok(SEND(LOOKUP, .inode = id))->inode->whole);
	assert_int_equal(SEND(COMMIT, .lease = 1000, .sequence = 2)->error, ESTALE);
	flush_and_compare();
}

static void the_next_writer_does_not_finish_such_a_rewrite(void **state)
{
	uint64_t id = begin_rewrite();

	w.now += 2 * NS_LEASE_NS;
	assert_true(ok(SEND(ACQUIRE, .inode = id, .lease = 1001, .node = ns_text("n2")))->inode->whole);
	ok(SEND(RELEASE, .lease = 1001));
	flush_and_compare();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(files_stay_readable_and_the_store_converges),
		cmocka_unit_test_setup_teardown(the_rewrite_of_a_vanished_node_is_given_up, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(the_next_writer_does_not_finish_such_a_rewrite, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_dropped_copy_voids_its_earlier_confirmation, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(the_sweep_indexes_the_blobs_of_format_3, set_up, tear_down),
		cmocka_unit_test_setup_teardown(headers_of_earlier_content_are_refused, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_holder_that_returns_during_a_repair_stays_one, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(an_expired_lease_holds_until_it_is_taken_and_then_is_fenced,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			an_emptied_prefix_keeps_its_marker_and_returns_only_with_other_keys, set_up,
			tear_down),
		cmocka_unit_test_setup_teardown(
			the_marker_of_a_full_directory_is_deleted_unless_it_is_put_again, set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			a_marker_deletion_knows_its_own_put_and_does_not_survive_a_restore, set_up,
			tear_down),
		cmocka_unit_test_setup_teardown(format_1_refuses_the_fields_for_markers, set_up, tear_down),
		cmocka_unit_test_setup_teardown(an_old_listing_brings_no_deleted_file_back, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_multipart_upload_is_dropped_a_week_after_its_last_part,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_flush_waits_for_the_file_that_replaces_a_pending_one,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_constantly_edited_file_is_uploaded, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_constantly_replaced_file_is_uploaded, set_up, tear_down),
		cmocka_unit_test_setup_teardown(an_object_that_gets_a_temporary_name_stays_in_the_store,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_write_through_waits_for_the_file_that_replaces_it, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(rotated_objects_are_copied_within_the_store, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_key_rename_checks_its_source_and_takes_effect_once, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_success_marker_is_uploaded_last, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
