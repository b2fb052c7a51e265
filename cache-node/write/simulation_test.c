/*
 * The whole write path under seeded schedules: slow and failing requests, lost replies, refusals, stalled and killed nodes, another
 * writer in the bucket, and restored backups. The rules of docs/design/writes.md are checked after every change to the store.
 *
 * Each schedule runs in a process of its own. SEED=N repeats one and shows it; LARDER_HISTORIES sets how many each test runs.
 */
#include "cache-node/write/test_faults.h"

/* ---- a training job that rotates checkpoints ---- */

#define STEPS 6
static const char *const shards[] = {"a", "b", "_SUCCESS"};
static bool uses_pointer;

static bool has_shard(unsigned step, size_t i)
{
	const struct object *o = object_at(text_of("step-%u/%s", step, shards[i]).s);

	return o && strcmp(o->text, text_of("%u%s", step, shards[i]).s) == 0;
}

static void check_checkpoints(UNUSED const struct object *former)
{
	const struct object *latest = object_at("latest");
	bool any = false;

	for (unsigned step = 0; step <= STEPS; step++) {
		bool complete = has_shard(step, 0) && has_shard(step, 1) && has_shard(step, 2);
		require(complete || !object_at(text_of("step-%u/_SUCCESS", step).s),
			"step %u has a marker, but not its data", step);
		any |= complete &&
		       (!uses_pointer || (latest && strcmp(latest->text, text_of("step-%u", step).s) == 0));
	}
	require(any, "no checkpoint can be resumed");
}

static int write_checkpoint(unsigned step, bool renames)
{
	const struct text final = text_of("step-%u", step),
			  dir = renames ? text_of(below(2) ? "step-%u.tmp" : "tmp-%u", step) : final;
	int r = make_directory(next_client(), dir.s);

	for (size_t i = 0; !r && i < LENGTH(shards); i++)
		r = write_file(next_client(), text_of("%s/%s", dir.s, shards[i]).s,
			       text_of("%u%s", step, shards[i]).s, true);
	if (!r && renames)
		r = rename_path(next_client(), dir.s, final.s);
	if (!r && uses_pointer)
		r = write_file(next_client(), renames ? "latest.new" : "latest", final.s, true);
	return r || !uses_pointer || !renames ? r : rename_path(next_client(), "latest.new", "latest");
}

static int delete_checkpoint(unsigned step)
{
	int r = 0;

	for (size_t i = LENGTH(shards); !r && i--;)
		r = remove_path(next_client(), text_of("step-%u/%s", step, shards[i]).s, false);
	return r ? r : remove_path(next_client(), text_of("step-%u", step).s, true);
}

static void rotate_checkpoints(void)
{
	bool renames = below(2) == 0, with_refusals = below(2) == 0;
	int r = 0;

	uses_pointer = below(2) == 0;
	for (size_t i = 0; i < LENGTH(shards); i++)
		store_set(text_of("step-0/%s", shards[i]).s, text_of("0%s", shards[i]).s, NULL, true);
	store_set("latest", "step-0", NULL, true);
	world.check = check_checkpoints;
	struct fiber *faults = start_faults(with_refusals);
	for (unsigned step = 1; !r && step <= STEPS; step++)
		if ((r = write_checkpoint(step, renames)) == 0)
			r = delete_checkpoint(step - 1);
	heal_and_converge(faults);
	/* EIO: the file was given up while its node stalled for longer than a lease. */
	require(!r || r == -EIO || with_refusals || world.spec.write.mode == WRITE_THROUGH,
		"a write-back failed: %s", err_text(r));
	require(r || (has_shard(STEPS, 2) && count_objects(NULL) == LENGTH(shards) + 1),
		"the last checkpoint is not all that is left");
}

/* ---- renames of stored files ---- */

#define STORED 4
static const char *const names[] = {"a",   "b",          "c",           "d",     "a/x",
				    "b/x", "a/_SUCCESS", "c/.metadata", "c/d/x", "t.tmp"};

static void check_stored_bytes(UNUSED const struct object *former)
{
	for (unsigned i = 0; i < STORED; i++)
		require(count_objects(text_of("stored-%u", i).s) != 0, "stored-%u is under no name", i);
}

static void rename_to_free_name(struct volume *v)
{
	const char *from = names[below(LENGTH(names))], *to = names[below(LENGTH(names))];
	NsInode n;

	if (strchr(to, '/') && find(v, from, &n) == 0)
		(void)make_directory(v, text_of("%.*s", (int)(strrchr(to, '/') - to), to).s);
	if (find(v, to, &n) == -ENOENT)
		(void)rename_path(v, from, to);
	else if (S_ISDIR(n.mode))
		(void)remove_path(v, to, true);
}

static void shuffle_names(void)
{
	static const char *const first[STORED] = {"a/x", "a/_SUCCESS", "b", "d"};

	for (unsigned i = 0; i < STORED; i++)
		store_set(first[i], text_of("stored-%u", i).s, NULL, true);
	world.check = check_stored_bytes;
	struct fiber *faults = start_faults(true);
	for (unsigned i = 0; i < 50; i++)
		rename_to_free_name(next_client());
	heal_and_converge(faults);
	/* A write-through whose deletion was refused leaves the file under both names, and says so. */
	require(world.spec.write.mode == WRITE_THROUGH || count_objects(NULL) == STORED,
		"a copy was left behind");
}

static void swap_names(void)
{
	must(rename_path(enter(0), "a", "t.tmp"));
	must(rename_path(enter(0), "b", "a"));
	must(rename_path(enter(0), "t.tmp", "b"));
}

static bool is_parking(void)
{
	CLEANUP(ns_reply_free) NsReply *left = ask((NsRequest){NS_REQUEST(PENDING)});

	for (size_t i = 0; i < left->n_changes; i++)
		if (left->changes[i]->parks && left->changes[i]->claimed_ns)
			return true;
	return false;
}

/* The temporary copy that breaks the cycle is refused or still running when no change needs it any more. */
static void swap_back_during_the_copy(void)
{
	bool is_refused = below(4) == 0;

	world.spec.write.mode = WRITE_BACK;
	store_set("a", "1", NULL, true);
	store_set("b", "2", NULL, true);
	world.refused_verbs = is_refused ? VERB_COPY | VERB_PUT : 0;
	swap_names();
	for (int64_t end_ns = fibers.now_ns + 20 * NS_PER_S; fibers.now_ns < end_ns && !is_parking();)
		fiber_sleep(10 * NS_PER_MS);
	swap_names();
	fiber_sleep(300 * NS_PER_S);
	CLEANUP(ns_reply_free) NsReply *left = ask((NsRequest){NS_REQUEST(PENDING)});
	require(!left->n_changes && is_stored("a", "1") && is_stored("b", "2") && count_objects(NULL) == 2,
		"the copy is still pending, or was left behind");
}

static void swap_while_the_copy_always_conflicts(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("a", "1", NULL, true);
	store_set("b", "2", NULL, true);
	world.conflicting_prefix = ".larder-moved-";
	swap_names();
	fiber_sleep(120 * NS_PER_S);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(strstr(poll->totals->last_error, "keeps refusing"), "no refusal: %s",
		poll->totals->last_error);
	world.conflicting_prefix = NULL;
	converge();
	require(is_stored("a", "2") && is_stored("b", "1"), "the swap was lost");
}

/* ---- a table's log with three committers ---- */

#define VERSIONS 12u
static struct text acknowledged[VERSIONS];

static void check_commits(const struct object *former)
{
	require(!former || strncmp(former->key, "log/", 4) != 0 || !former->key[4],
		"a commit was replaced or deleted");
	for (unsigned version = 0; version < VERSIONS; version++) {
		const struct object *commit = object_at(text_of("log/%u", version).s);
		require(!commit || commit->foreign || object_at(text_of("data/%s", commit->text).s),
			"commit %u lacks its data", version);
	}
}

static int commit_directly(const char *key, const char *id)
{
	fiber_sleep((int64_t)below(3 * NS_PER_S));
	if (object_at(key))
		return -EEXIST;
	store_set(key, id, NULL, true);
	return 0;
}

/* @node is NULL for the one that goes straight to the store. */
static void *commit_to_table(void *node)
{
	struct volume *v = node ? enter((unsigned)((struct node *)node - world.nodes)) : NULL;

	for (unsigned version = 0, commit = 0, attempts = 0; version < VERSIONS && attempts < 100;
	     attempts++) {
		const struct text id = text_of("%s-%u", v ? volume_node(v) : "others", commit),
				  key = text_of("log/%u", version);
		int r = v ? put_object(v, text_of("data/%s", id.s).s, id.s, false) : 0;
		if (r) {
			fiber_sleep(2 * NS_PER_S);
			continue;
		}
		r = v ? put_object(v, key.s, id.s, true) : commit_directly(key.s, id.s);
		const struct object *stored = object_at(key.s);
		require(r || (stored && strcmp(stored->text, id.s) == 0),
			"%s was acknowledged before it was stored", id.s);
		require(r != -EEXIST || (stored && strcmp(stored->text, id.s) != 0),
			"%s lost against itself or nobody", id.s);
		if (!r)
			acknowledged[version] = id;
		commit += !r;
		version += !r || r == -EEXIST;
	}
	return NULL;
}

static void race_commits(void)
{
	world.check = check_commits;
	struct fiber *faults = start_faults(below(2) == 0);
	const struct fiber *committers[] = {fiber_start(0, commit_to_table, &world.nodes[0]),
					    fiber_start(0, commit_to_table, &world.nodes[1]),
					    fiber_start(0, commit_to_table, NULL)};
	for (size_t i = 0; i < LENGTH(committers); i++)
		fiber_join(committers[i]);
	heal_and_converge(faults);
	for (unsigned version = 0; version < VERSIONS; version++)
		require(!*acknowledged[version].s || strcmp(object_at(text_of("log/%u", version).s)->text,
							    acknowledged[version].s) == 0,
			"commit %u was lost", version);
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		require(!strstr(o->key, ".conflict-"), "a refused commit was stored");
}

/* ---- a bucket that others write to, and masters that are restored ---- */

static const char *const shared[] = {"p", "q", "r", "latest"};
static int64_t meant_until_ns[LENGTH(
	shared)]; /* a user has meant to replace or delete what was at the path until then */
static int unseen_allowed[LENGTH(shared)];       /* each PUT may replace one later object, after copying it */
static struct text last_written[LENGTH(shared)]; /* and acknowledged; "": nothing that still has to exist */

static void check_only_what_was_meant(const struct object *former)
{
	for (size_t i = 0; former && former->foreign && i < LENGTH(shared); i++)
		require(strcmp(former->key, shared[i]) != 0 || former->written_ns <= meant_until_ns[i] ||
				(unseen_allowed[i]-- > 0 && count_objects(former->text)),
			"%s = %s was newer than anything that a user did there", former->key, former->text);
}

static void act_as_user(unsigned number)
{
	struct volume *v = next_client();
	size_t i = below(LENGTH(shared)), k = below(LENGTH(shared));
	const struct text text = text_of("u%u;", number);
	uint64_t dice = below(5);
	int r;

	k = dice == 4 ? k : i;
	meant_until_ns[i] = meant_until_ns[k] = INT64_MAX;
	unseen_allowed[i] += dice == 2;
	if (dice < 2)
		r = write_file(v, shared[i], text.s, dice == 0);
	else if (dice == 2)
		r = put_object(v, shared[i], text.s, false);
	else
		r = dice == 3 ? remove_path(v, shared[i], false) : rename_path(v, shared[i], shared[k]);
	meant_until_ns[i] = meant_until_ns[k] = fibers.now_ns;
	last_written[k] = last_written[i] = !r && dice < 3 ? text : (struct text){""};
}

static void act_as_someone_else(unsigned number)
{
	size_t i = below(LENGTH(shared));
	const struct object *o = object_at(shared[i]);

	if (o && *last_written[i].s && strstr(o->text, last_written[i].s))
		last_written[i] = (struct text){""};
	fiber_sleep(1);
	store_set(shared[i], below(4) ? text_of("o%u;", number).s : NULL, NULL, true);
}

static void restore(struct kv *backup, int64_t backup_ns)
{
	fibers.current->group = 0;
	fibers_kill(1);
	fibers_kill(2);
	world.kv = backup;
	elect_leader();
	CHECK(namespace_restore(backup, NAMESPACE, fibers.now_ns) == 0);
	for (struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		o->foreign |= o->written_ns > backup_ns;
	for (size_t i = 0; i < LENGTH(shared); i++) {
		meant_until_ns[i] = MIN(meant_until_ns[i], backup_ns);
		last_written[i] = (struct text){""};
	}
	for (unsigned node = 0; node < NODES; node++)
		node_restart(node);
	(void)traced(0, "restore", "", "");
}

struct backup {
	struct kv *kv;
	int64_t time_ns;
};

static void *back_up_soon(void *backup)
{
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	*(struct backup *)backup = (struct backup){copy_of_records(), fibers.now_ns};
	(void)traced(0, "backup", "", "");
	return NULL;
}

static bool is_stored_somewhere(const char *text)
{
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (strstr(o->text, text))
			return true;
	return false;
}

static void share_the_bucket(void)
{
	struct backup backup = {0};
	struct fiber *faults = start_faults(below(2) == 0);
	const struct fiber *backing_up = fiber_start(0, back_up_soon, &backup);
	unsigned restores_at = 20 + (unsigned)below(30), others_in = below(2) ? 4 : 40;

	memset(unseen_allowed, 0, sizeof unseen_allowed);
	world.check = check_only_what_was_meant;
	for (unsigned i = 0; i < 35; i++) {
		if (i == restores_at && backup.kv) {
			restore(backup.kv, backup.time_ns);
			fiber_sleep((int64_t)below(30 * NS_PER_S));
		}
		if (below(others_in))
			act_as_user(i);
		else
			act_as_someone_else(i);
	}
	fiber_join(backing_up);
	heal_and_converge(faults);
	for (size_t i = 0; i < LENGTH(shared); i++)
		require(!*last_written[i].s || is_stored_somewhere(last_written[i].s),
			"the acknowledged write %s is lost", last_written[i].s);
}

/* ---- one tree, seen from both nodes ---- */

#define NAMES 4u
static const char *const visible[NAMES] = {"a", "b", "c", "_SUCCESS"};

/* The files that the names should be. Names with the same number are hard links. */
static struct expected_file {
	unsigned number; /* 0: none */
	struct text text;
} expected[NAMES];

static void check_name(unsigned node, size_t i)
{
	unsigned links = 0;
	struct text read;
	NsInode n;

	for (size_t k = 0; k < NAMES; k++)
		links += expected[k].number == expected[i].number;
	int r = find(enter(node), visible[i], &n);
	require(r == (expected[i].number ? 0 : -ENOENT), "n%u looks up %s: %s", node, visible[i],
		r ? err_text(r) : "it exists");
	if (r)
		return;
	require(n.size == strlen(expected[i].text.s) && MAX(n.links, 1u) == links,
		"n%u has old attributes of %s", node, visible[i]);
	r = read_file(enter(node), visible[i], &read);
	require(!r && strcmp(read.s, expected[i].text.s) == 0, "n%u reads %s as %s instead of %s", node,
		visible[i], r ? err_text(r) : read.s, expected[i].text.s);
}

static int link_path(struct volume *v, const char *from, const char *to)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode n;

	int r = find(v, from, &n);
	return traced(r ? r : volume_link(v, NULL, n.id, NS_ROOT, to, &reply), "link", from, to);
}

static int edit_expected(struct volume *v, size_t i, unsigned number)
{
	bool truncates = below(2) || strlen(expected[i].text.s) > TEXT_BYTES / 2;
	const struct text added = text_of("%u;", number),
			  all = text_of("%s%s", truncates ? "" : expected[i].text.s, added.s);

	expected[i].number = expected[i].number ? expected[i].number : number;
	for (size_t k = 0; k < NAMES; k++)
		if (expected[k].number == expected[i].number)
			expected[k].text = all;
	return write_file(v, visible[i], added.s, truncates);
}

static int change_expected(struct volume *v, unsigned number)
{
	size_t i = below(NAMES), k = below(NAMES);
	uint64_t dice = below(6);

	if (!expected[i].number || dice < 2)
		return edit_expected(v, i, number);
	if (dice < 4 && !expected[k].number) {
		expected[k] = expected[i];
		return link_path(v, visible[i], visible[k]);
	}
	if (dice < 5 && expected[k].number != expected[i].number) {
		expected[k] = expected[i];
		expected[i] = (struct expected_file){0};
		return rename_path(v, visible[i], visible[k]);
	}
	expected[i] = (struct expected_file){0};
	return remove_path(v, visible[i], false);
}

/* A stall is longer than a read lease, but shorter than a write lease. */
static void *stall_and_elect(UNUSED void *unused)
{
	for (;;) {
		fiber_sleep((int64_t)below(10 * NS_PER_S));
		if (below(3) == 0)
			elect_leader();
		else if (below(2))
			fibers.frozen_until_ns[1 + below(NODES)] =
				fibers.now_ns + (int64_t)below(7 * NS_PER_S);
		fiber_sleep(8 * NS_PER_S);
	}
	return NULL;
}

static void look_from_both_nodes(void)
{
	struct fiber *faults = fiber_start(0, stall_and_elect, NULL);

	for (unsigned number = 1; number <= 40; number++) {
		int r = change_expected(next_client(), number);
		require(!r, "a change failed: %s", err_text(r));
		for (unsigned looks = 0; looks < 8; looks++)
			check_name((unsigned)below(NODES), below(NAMES));
	}
	heal_and_converge(faults);
	for (size_t i = 0; i < NAMES; i++) {
		const struct object *o = object_at(visible[i]);
		require(expected[i].number ? o && strcmp(o->text, expected[i].text.s) == 0 : !o,
			"%s is not stored as %s", visible[i], expected[i].text.s);
	}
	NsInode n;
	uint64_t queries = 0;
	for (unsigned round = 0; round < 103; round++) {
		if (round == 1) /* the last stall ends, and the node gets a session */
			fiber_sleep(8 * NS_PER_S);
		queries = round == 3 ? world.queries : queries;
		for (size_t i = 0; i < NAMES; i++)
			(void)find(enter(0), visible[i], &n);
	}
	require(world.queries - queries < 20, "warm lookups ask the masters");
}

/* ---- a counter and a log that both nodes write ---- */

#define INCREMENTS 10u
static unsigned increments, unsure_increments, lines[NODES];

static int take_lock(struct volume_file *f, NsLock lock)
{
	NsLock conflict;
	int r;

	while ((r = volume_lock(f, lock, &conflict)) == -EAGAIN)
		fiber_sleep((int64_t)below(200 * NS_PER_MS));
	return r;
}

static int increment(struct volume_file *f, uint64_t handle)
{
	NsLock lock = {.type = NS_LOCK(EXCLUSIVE), .owner = handle, .handle = handle, .last = INT64_MAX};
	char digits[5] = "";
	uint32_t len = 4;
	uint64_t offset = 0;

	int r = take_lock(f, lock);
	if (r || (r = volume_read(f, 0, 0, (uint8_t *)digits, &len)) != 0)
		return r;
	const struct text next = text_of("%04lu", strtoul(digits, NULL, 10) + 1);
	fiber_sleep((int64_t)below(below(4) ? 10 * NS_PER_MS : 3 * NS_PER_S));
	r = volume_lock_is_lost(f, handle) ? -EIO
					   : volume_write(f, NULL, &offset, (const uint8_t *)next.s, 4);
	lock.type = NS_LOCK(UNLOCKED);
	if (r || (r = take_lock(f, lock)) != 0)
		return r;
	return volume_sync(f);
}

/* These nodes have no peers, so a delegation has one log, and what it covers is unavailable while its holder stalls. */
static bool may_be_unavailable(void)
{
	return world.delegates && MAX(fibers.frozen_until_ns[1], fibers.frozen_until_ns[2]) > fibers.now_ns;
}

static struct volume_file *open_shared(struct volume *v, const char *path)
{
	struct volume_file *f = NULL;
	NsInode n;
	int r;

	while (((r = find(v, path, &n)) || (r = volume_open_shared(v, n.id, true, &f))) && r == -EIO &&
	       may_be_unavailable())
		fiber_sleep(NS_PER_S);
	require(!r, "cannot open %s", path);
	return f;
}

static void *count_and_log(void *node)
{
	unsigned index = (unsigned)((struct node *)node - world.nodes);
	struct volume *v = enter(index);

	for (unsigned i = 0; i < INCREMENTS; i++) {
		struct volume_file *counter = open_shared(v, "counter"), *log = open_shared(v, "log");
		uint64_t handle = random_id();
		int r = traced(increment(counter, handle), "increment", volume_node(v), "");
		require(!r || r == -EIO, "an increment failed: %s", err_text(r));
		increments += !r;
		unsure_increments += r != 0;
		volume_unlock_handle(counter, handle);
		volume_close(counter, true);
		r = append(log, index ? "b" : "a");
		fiber_sleep((int64_t)below(NS_PER_S));
		lines[index] += !r && volume_sync_closed(log) == 0;
		volume_close(log, true);
	}
	return NULL;
}

/* Stalls that are longer than a lock lasts. */
static void *stall_for_long(UNUSED void *unused)
{
	for (;;) {
		fiber_sleep((int64_t)below(20 * NS_PER_S));
		elect_leader();
		fibers.frozen_until_ns[1 + below(NODES)] =
			fibers.now_ns + (below(2) ? 70 * NS_PER_S : NS_PER_S);
		fiber_sleep(80 * NS_PER_S);
	}
	return NULL;
}

static void share_files(void)
{
	bool stalls = below(2);

	require(write_file(enter(0), "counter", "0000", true) == 0 &&
			write_file(enter(1), "log", ">", true) == 0,
		"cannot begin");
	struct fiber *faults = fiber_start(0, stalls ? stall_for_long : stall_and_elect, NULL);
	const struct fiber *writers[] = {fiber_start(0, count_and_log, &world.nodes[0]),
					 fiber_start(0, count_and_log, &world.nodes[1])};
	for (size_t i = 0; i < LENGTH(writers); i++)
		fiber_join(writers[i]);
	heal_and_converge(faults);
	unsigned long counted = strtoul(object_at("counter")->text, NULL, 10);
	require(counted >= increments && counted <= increments + unsure_increments &&
			(stalls || counted == NODES * INCREMENTS),
		"%u increments were acknowledged", increments);
	unsigned found[NODES] = {0};
	for (const char *at = object_at("log")->text + 1; *at; at++)
		found[*at == 'b']++;
	for (unsigned i = 0; i < NODES; i++)
		require(found[i] >= lines[i] && found[i] <= INCREMENTS && (stalls || found[i] == INCREMENTS),
			"n%u has appended %u times", i, lines[i]);
}

/* ---- files that lose their names while they are open ---- */

static void require_content(struct volume_file *f, const char *wanted)
{
	struct text read = {""};
	uint32_t len = TEXT_BYTES - 1;
	int r = volume_read(f, 0, 0, (uint8_t *)read.s, &len);

	require(!r && strcmp(read.s, wanted) == 0, "an open file reads as %s instead of %s",
		r ? err_text(r) : read.s, wanted);
}

static void require_no_staged_data(void)
{
	fiber_sleep(STALL_TIMEOUT_NS);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	require(!poll->totals->unlinked && !poll->totals->staged_bytes,
		"an unlinked file outlives its last close");
	for (unsigned i = 0; i < NODES; i++)
		require(!volume_local_bytes(world.nodes[i].volume), "n%u keeps a dead blob", i);
}

static void *elect_often(UNUSED void *unused)
{
	for (;;) {
		fiber_sleep((int64_t)below(10 * NS_PER_S));
		elect_leader();
	}
	return NULL;
}

/* A node that was silent at the unlink keeps the files that it had reported, also through a new worker. */
static void unlink_while_open(unsigned number)
{
	const struct text text = text_of("v%u", number);
	unsigned reader = (unsigned)below(NODES), remover = (unsigned)below(NODES);
	require(write_file(next_client(), "f", text.s, true) == 0, "cannot write");
	fiber_sleep((int64_t)below(3 * NS_PER_S));
	struct volume_file *f = open_shared(enter(reader), "f");
	uint64_t id = file_id(f);

	if (reader != remover && below(3) == 0) {
		fiber_sleep(3 * NS_SESSION_NS);
		fibers.frozen_until_ns[1 + reader] = fibers.now_ns + 60 * NS_PER_S;
	}
	struct volume *v = enter(remover);

	require(below(2) ? remove_path(v, "f", false) == 0
			 : write_file(v, "g", "new", true) == 0 && rename_path(v, "g", "f") == 0,
		"cannot unlink");
	if (below(4) == 0) {
		node_restart(reader);
		world.nodes[reader].volume->all->started = false;
		f = volume_adopt(enter(reader), id, true);
		volume_file_share(f);
		world.nodes[reader].volume->all->started = true;
	}
	fiber_sleep((int64_t)below(20 * NS_PER_S));
	(void)enter(reader);
	require_content(f, text.s);
	require(append(f, "+") == 0 && volume_sync(f) == 0, "cannot append to an unlinked file");
	require_content(f, text_of("%s+", text.s).s);
	volume_close(f, true);
}

static void *close_writer(void *file)
{
	volume_close(file, true);
	return NULL;
}

/* The kernel releases a file after close(2) has returned, so the next calls can overtake that. */
static void overtake_release(void)
{
	struct volume *v = enter(0);
	struct volume_file *writer = NULL, *reader = NULL;

	require(create_file(v, "early", &writer) == 0 && append(writer, "kept") == 0 &&
			volume_sync_closed(writer) == 0,
		"cannot write");
	uint64_t id = file_id(writer);
	const struct fiber *closing = fiber_start(1, close_writer, writer);

	fiber_sleep(1000);
	require(volume_open(v, id, false, &reader) == 0 && remove_path(v, "early", false) == 0,
		"cannot unlink");
	fiber_join(closing);
	fiber_sleep(3 * NS_PER_S);
	require_content(reader, "kept");
	volume_close(reader, false);
}

static void unlink_open_files(void)
{
	struct fiber *faults = fiber_start(0, elect_often, NULL);

	overtake_release();
	for (unsigned number = 0; number < 3; number++)
		unlink_while_open(number);
	faults->alive = false;
	require(write_file(enter(0), "last", "1", true) == 0, "cannot write");
	heal_and_converge(faults);
	require_no_staged_data();
}

static void refuse_unlink_of_open_file(void)
{
	bool renames = below(2), writes_first = below(2);

	world.spec.write.mode = WRITE_THROUGH;
	store_set("f", "a", NULL, true);
	store_set("g", "other", NULL, true);
	struct volume_file *f = open_shared(enter(0), "f");

	require(!writes_first || append(f, "b") == 0, "cannot write");
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	world.refused_verbs = VERB_DELETE | VERB_COPY | VERB_PUT;
	struct volume *v = enter((unsigned)below(NODES));

	require((renames ? rename_path(v, "g", "f") : remove_path(v, "f", false)) == -EACCES,
		"the store's refusal was not reported");
	world.refused_verbs = 0;
	(void)enter(0);
	require(append(f, "c") == 0 && volume_sync_closed(f) == 0, "the writer cannot go on");
	require(object_at("f") && strcmp(object_at("f")->text, writes_first ? "abc" : "ac") == 0,
		"a synced write is not in the store");
}

/* ---- space ---- */

#define PIECE_BYTES (256u << 10)
#define PIECES      12u

static void overwrite_in_place(void)
{
	static uint8_t wanted[PIECES][PIECE_BYTES], read[PIECE_BYTES];
	struct volume_file *f = NULL;
	bool has_just_restarted = false;

	world.spec.source_count = 0;
	world.spec.write.mode = WRITE_SCRATCH;
	require(create_file(enter(0), "f", &f) == 0 && volume_truncate(f, NULL, sizeof wanted, false) == 0,
		"cannot begin");
	for (unsigned i = 1; i <= 120; i++) {
		uint64_t piece = below(1 + below(PIECES)), skip = below(PIECE_BYTES / 2),
			 offset = piece * PIECE_BYTES + skip, id = file_id(f);
		uint32_t len = PIECE_BYTES - (uint32_t)skip;
		bool punches = below(8) == 0;

		memset(wanted[piece] + skip, punches ? 0 : (int)i, len);
		require((punches ? volume_punch_hole(f, NULL, offset, len)
				 : volume_write(f, NULL, &offset, wanted[piece] + skip, len)) == 0 &&
				(below(10) || volume_sync(f) == 0),
			"a write failed");
		has_just_restarted = below(30) == 0;
		if (has_just_restarted) {
			node_restart(0);
			f = volume_adopt(enter(0), id, true);
		}
	}
	require(volume_sync_closed(f) == 0, "cannot sync");
	/* The commit of replayed writes does not compact; that of the next overwrite does. */
	require(!has_just_restarted || (volume_write(f, NULL, &(uint64_t){0}, wanted[0], PIECE_BYTES) == 0 &&
					volume_sync_closed(f) == 0),
		"cannot overwrite after the restart");
	for (uint32_t piece = 0, len = PIECE_BYTES; piece < PIECES; piece++)
		require(volume_read(f, 0, (uint64_t)piece * PIECE_BYTES, read, &len) == 0 &&
				memcmp(read, wanted[piece], sizeof read) == 0,
			"piece %u has wrong bytes", piece);
	fiber_sleep(2 * NS_PER_S);
	require(volume_local_bytes(enter(0)) <= 2 * sizeof wanted, "overwritten data stays staged");
	volume_close(f, true);
	require(remove_path(enter(1), "f", false) == 0, "cannot remove");
	require_no_staged_data();
}

static bool never(UNUSED const void *unused)
{
	return false;
}

static void *heal_after_ten_minutes(UNUSED void *unused)
{
	fiber_sleep(600 * NS_PER_S);
	world.one_fault_in = 0;
	return NULL;
}

static void fill_staging_during_outage(void)
{
	static const struct volume_waiter mount = {.is_interrupted = never, .is_killed = never};

	world.spec.write.mode = WRITE_BACK;
	world.spec.cache.quota_bytes = 15;
	world.one_fault_in = 1;
	ELSEWHERE(volume_set_waiter(&mount)); /* fibers share thread-local variables */
	struct fiber *outage = fiber_start(0, heal_after_ten_minutes, NULL);

	require(write_file(enter(0), "a", "0123456789", true) == 0 &&
			write_file(enter(0), "b", "0123456789", true) == 0 && !outage->alive,
		"the second writer did not wait for room");
	heal_and_converge(outage);
	require(count_objects("0123456789") == 2, "a file is missing");
}

/* ---- the tests ---- */

static void run_schedules(void (*scenario)(void))
{
	run_some_schedules(scenario, SCHEDULES);
}

static void the_store_always_has_a_checkpoint_to_resume(void **state)
{
	run_schedules(rotate_checkpoints);
}

static void renames_never_take_bytes_out_of_the_store(void **state)
{
	run_some_schedules(swap_back_during_the_copy, SCHEDULES / 4);
	run_some_schedules(swap_while_the_copy_always_conflicts, 2);
	run_schedules(shuffle_names);
}

static void the_store_decides_conditional_writes(void **state)
{
	run_schedules(race_commits);
}

static void newer_objects_survive_uploads_and_restores(void **state)
{
	run_schedules(share_the_bucket);
}

static void every_node_sees_each_change_once_it_has_returned(void **state)
{
	run_schedules(look_from_both_nodes);
}

static void locked_increments_and_appends_are_never_lost(void **state)
{
	run_schedules(share_files);
}

static void a_file_lives_until_its_last_close_on_any_node(void **state)
{
	run_some_schedules(unlink_open_files, SCHEDULES / 2);
}

static void a_refused_unlink_changes_nothing_for_the_writer(void **state)
{
	run_schedules(refuse_unlink_of_open_file);
}

static void compaction_keeps_every_byte_and_bounds_the_space(void **state)
{
	run_some_schedules(overwrite_in_place, SCHEDULES / 5);
	run_regression_seed(overwrite_in_place, 151068977);
}

static void back_pressure_outlasts_a_failing_store(void **state)
{
	run_some_schedules(fill_staging_during_outage, 3);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_store_always_has_a_checkpoint_to_resume),
		cmocka_unit_test(renames_never_take_bytes_out_of_the_store),
		cmocka_unit_test(the_store_decides_conditional_writes),
		cmocka_unit_test(newer_objects_survive_uploads_and_restores),
		cmocka_unit_test(every_node_sees_each_change_once_it_has_returned),
		cmocka_unit_test(locked_increments_and_appends_are_never_lost),
		cmocka_unit_test(a_file_lives_until_its_last_close_on_any_node),
		cmocka_unit_test(a_refused_unlink_changes_nothing_for_the_writer),
		cmocka_unit_test(compaction_keeps_every_byte_and_bounds_the_space),
		cmocka_unit_test(back_pressure_outlasts_a_failing_store),
	};

	world.mixes_in_delegations = true;
	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
