/*
 * Logged removals and renames of stored files in the simulated world: node 0 changes a tree that the store has, and node 1 is its
 * replica.
 */
#include "cache-node/write/test_faults.h"
#include "cache-node/write/test_power.h"
#include "cache-node/write/walk.h"

#define DIRECTORIES 4u
#define NAMES       12u /* of each; a third of them are free at first */
#define PATHS       (DIRECTORIES * NAMES)

static struct {
	struct text files[PATHS]; /* "": absent */
	bool is_unsure[PATHS];    /* a call on it has not returned, or has failed */
	bool is_removed[DIRECTORIES];
	unsigned changes, limit;
	struct fiber *writer;
} model;

static struct text directory_of(unsigned file)
{
	return text_of("top/d%u", file / NAMES);
}

static struct text path_of(unsigned file)
{
	return text_of("%s/f%u", directory_of(file).s, file % NAMES);
}

/* As the kernel does before any call. */
static int look_up(struct volume *v, const char *path)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	const struct volume_name name = name_at(v, path);

	return volume_lookup_with_rights(v, name.dir, name.path, &found);
}

static int list(struct volume *v, const char *path, size_t *ret_count)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	NsInode dir;
	int r = find(v, path, &dir);

	if (!r && (r = volume_list(v, dir.id, "", 0, &page)) == 0)
		*ret_count = page->n_entries;
	return r;
}

static void walk(unsigned node)
{
	must(look_up(enter(node), "top"));
	must(list(enter(node), "top", &(size_t){0}));
	for (unsigned i = 0; i < PATHS; i++) {
		if (i % NAMES == 0 && look_up(enter(node), directory_of(i).s) == 0)
			must(list(enter(node), directory_of(i).s, &(size_t){0}));
		(void)look_up(enter(node), path_of(i).s);
	}
}

static void start(uint32_t replicas)
{
	world.spec.write.mode = WRITE_BACK;
	world.spec.write.replicas = replicas;
	world.one_lost_reply_in = UINT64_MAX;
	world.on_sync = power_note_sync;
	world.store_never_stalls = true; /* or listings would expire before the first grant */
	world_use_delegations();
	world_store_metadata();
	for (unsigned i = 0; i < PATHS; i++) {
		model.files[i] = i % 3 == 2 ? text_of("%s", "") : text_of("old %u", i);
		if (*model.files[i].s)
			store_set(path_of(i).s, model.files[i].s, NULL, true);
	}
	for (unsigned i = 0; i < NODES; i++)
		(void)look_up(enter(i), "top");
	fiber_sleep(NS_PER_S); /* both have a session by then */
	walk(0);
	walk(1);
}

static int write_new(struct volume *v, const char *path, const char *text)
{
	struct volume_file *f = NULL;
	int r = create_file(v, path, &f);

	if (r)
		return traced(r, "create", path, "");
	r = append(f, text);
	if (!r)
		r = volume_sync_closed(f);
	volume_close(f, true);
	return traced(r, "write", path, text);
}

static void unlink_file(struct volume *v, unsigned file)
{
	model.is_unsure[file] = true;
	must(remove_path(v, path_of(file).s, false));
	model.files[file].s[0] = '\0';
	model.is_unsure[file] = false;
}

static void create(struct volume *v, unsigned file)
{
	const struct text content = text_of("new %u", model.changes);

	model.is_unsure[file] = true;
	if (write_new(v, path_of(file).s, content.s) != 0)
		return;
	model.files[file] = content;
	model.is_unsure[file] = false;
}

static void move(struct volume *v, unsigned from, unsigned to)
{
	model.is_unsure[from] = model.is_unsure[to] = true;
	must(rename_path(v, path_of(from).s, path_of(to).s));
	model.files[to] = model.files[from];
	model.files[from].s[0] = '\0';
	model.is_unsure[from] = model.is_unsure[to] = false;
}

static void remove_directory(struct volume *v, unsigned dir)
{
	bool is_sure = true;

	for (unsigned i = dir * NAMES; i < (dir + 1) * NAMES; i++) {
		is_sure &= !model.is_unsure[i];
		if (!*model.files[i].s || model.is_unsure[i])
			continue;
		if (below(30) == 0)
			require(remove_path(v, directory_of(i).s, true) == -ENOTEMPTY,
				"a directory was removed with its files");
		unlink_file(v, i);
	}
	if (!is_sure)
		return;
	model.is_removed[dir] = true;
	must(remove_path(v, directory_of(dir * NAMES).s, true));
}

static void change_something(struct volume *v)
{
	unsigned file = (unsigned)below(PATHS), other = (unsigned)below(PATHS);

	if (model.is_removed[file / NAMES]) {
		int r = below(4) ? -ENOENT : make_directory(v, directory_of(file).s);

		model.is_removed[file / NAMES] = r && r != -EEXIST;
	} else if (model.is_unsure[file]) {
		return;
	} else if (!*model.files[file].s) {
		create(v, file);
	} else if (below(25) == 0) {
		remove_directory(v, file / NAMES);
	} else if (below(2) && other != file && !model.is_removed[other / NAMES] && !model.is_unsure[other]) {
		move(v, file, other);
	} else {
		unlink_file(v, file);
		if (below(2))
			create(v, file);
	}
}

static void *change_tree(UNUSED void *arg)
{
	for (; model.changes < model.limit; model.changes++) {
		change_something(enter(0));
		fiber_sleep((int64_t)below(NS_PER_MS));
	}
	return NULL;
}

/* The writer may change it meanwhile. */
static void require_as_modeled(unsigned node, unsigned file)
{
	const struct text expected = model.files[file];
	struct text read = {""};
	unsigned changes = model.changes;
	bool was_unsure = model.is_unsure[file];
	int r = read_file(enter(node), path_of(file).s, &read);

	if (was_unsure || changes != model.changes || model.is_unsure[file] ||
	    strcmp(expected.s, model.files[file].s) != 0)
		return;
	require(*expected.s ? !r && strcmp(read.s, expected.s) == 0 : r == -ENOENT,
		"node %u reads %s as \"%s\" instead of \"%s\": %s", node, path_of(file).s, read.s, expected.s,
		err_text(r));
}

static NsReply *ask_replica(NsRequest q)
{
	NsReply *reply = NULL;

	must(volume_send(enter(1), NULL, q, &reply));
	return reply;
}

static void flush(void)
{
	CLEANUP(ns_reply_free) NsReply *begun = ask_replica((NsRequest){NS_REQUEST(FLUSH)});

	for (bool pending = true; pending; fiber_sleep(NS_PER_S / 2)) {
		CLEANUP(ns_reply_free)
		NsReply *now = ask_replica((NsRequest){NS_REQUEST(FLUSHED), .time_ns = begun->now_ns});

		pending = now->pending;
		require(fibers.now_ns - begun->now_ns < 600 * NS_PER_S, "the flush never ends: %s",
			now->path);
	}
}

static void require_stored_as_modeled(void)
{
	flush();
	for (unsigned i = 0; i < PATHS; i++)
		require(model.is_unsure[i] || (*model.files[i].s ? is_stored(path_of(i).s, model.files[i].s)
								 : !object_at(path_of(i).s)),
			"the store does not have \"%s\" at %s", model.files[i].s, path_of(i).s);
}

static void require_all_as_modeled(void)
{
	unsigned first = (unsigned)below(PATHS);

	for (unsigned i = 0; i < PATHS; i++)
		require_as_modeled(world.nodes[0].is_away ? 1 : (unsigned)below(NODES), (first + i) % PATHS);
}

static uint64_t delegations(void)
{
	CLEANUP(ns_reply_free) NsReply *poll = ask_replica((NsRequest){NS_REQUEST(POLL)});

	return poll->totals->delegations;
}

static void lose_holder(void)
{
	fibers.current->group = 0;
	fibers_kill(1);
	world.nodes[0].is_away = true;
}

static void cause_fault(void)
{
	unsigned node = below(3) == 0;

	fibers.current->group = 0;
	switch (below(6)) {
	case 0:
		node_restart(node);
		break;
	case 1:
		power_cut(below(2) ? 1u << node : 3);
		break;
	case 2:
		fibers.frozen_until_ns[1 + node] = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
		break;
	case 3:
		world.nodes[0].cut_off_until_ns = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
		break;
	case 4:
		elect_leader();
		break;
	default:
		require_as_modeled(1, (unsigned)below(PATHS));
	}
}

/* Returns somewhere within the next changes. */
static void begin_burst(void)
{
	fibers.current->group = 0;
	model.limit = model.changes + 20;
	model.writer = fiber_start(1, change_tree, NULL);
	for (unsigned until = model.changes + (unsigned)below(20);
	     model.writer->alive && model.changes < until;)
		fiber_sleep((int64_t)below(5 * NS_PER_MS));
}

/* ---- scenarios ---- */

static void random_changes(void)
{
	start(2);
	world.one_lost_reply_in = below(2) ? 20 : UINT64_MAX;
	for (unsigned round = 0; round < 4; round++) {
		world.store_never_stalls = false;
		begin_burst();
		cause_fault();
		fibers.current->group = 0;
		fiber_join(model.writer);
		if (below(2))
			require_all_as_modeled();
		require_stored_as_modeled();
		require_all_as_modeled();
		fiber_sleep(20 * NS_PER_S); /* longer than the pause after a recall */
		world.store_never_stalls = true;
		walk(0);
		walk(1);
	}
	begin_burst();
	lose_holder();
	require_all_as_modeled();
	require_stored_as_modeled();
}

static void tree_is_removed(void)
{
	size_t left = 0;

	start(1 + (uint32_t)below(2));
	uint64_t calls = world.nodes[0].calls;

	for (unsigned i = 0; i < PATHS; i++) {
		if (*model.files[i].s)
			unlink_file(enter(0), i);
		if (i % NAMES == NAMES - 1)
			must(remove_path(enter(0), directory_of(i).s, true));
	}
	calls = world.nodes[0].calls - calls;
	require(calls <= 5 * DIRECTORIES, "%" PRIu64 " calls to the masters", calls);
	if (world.spec.write.replicas > 1 && below(2))
		lose_holder();
	must(list(enter(1), "top", &left));
	require(!left, "%zu directories are left", left);
	require_stored_as_modeled();
	require(!object_at("top/d0/") && !count_objects(NULL), "objects are left");
}

/* The masters hear nothing of what follows for a while. */
static void cut_off_holder(void)
{
	unlink_file(enter(0), 0);
	require(delegations(), "nothing was delegated");
	world.nodes[0].cut_off_until_ns = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
}

static void check_commit_file(UNUSED const struct object *former)
{
	require(!object_at("_SUCCESS") || is_stored(path_of(1).s, model.files[1].s),
		"the commit file has overtaken an overwrite");
}

static void commit_follows_overwrite(void)
{
	start(2);
	cut_off_holder();
	if (below(2)) {
		move(enter(0), 3, 1);
	} else {
		unlink_file(enter(0), 1);
		create(enter(0), 1);
	}
	if (below(3) == 0)
		lose_holder();
	world.check = check_commit_file;
	world.upload_ns_per_byte = (int64_t)below(NS_PER_S);
	must(write_new(enter(1), "_SUCCESS", "done"));
	require_stored_as_modeled();
	require(object_at("_SUCCESS"), "the commit file is not stored");
}

static void check_checkpoint(UNUSED const struct object *former)
{
	require(is_stored(path_of(1).s, "old 1") || object_at("next"),
		"the old checkpoint went before the new one came");
}

/* The new checkpoint is closed after the grant. */
static void deletion_follows_checkpoint(void)
{
	start(2);
	unlink_file(enter(0), 0);
	world.upload_ns_per_byte = NS_PER_S;
	world.check = check_checkpoint;
	must(write_new(enter(1), "next", "checkpoint"));
	if (below(2))
		unlink_file(enter(0), 1);
	else
		move(enter(0), 3, 1);
	require_stored_as_modeled();
}

static int64_t private_since_ns;

static void check_mode(UNUSED const struct object *former)
{
	const struct object *marker = object_at("top/");

	require(!object_at(path_of(1).s) || (marker && marker->written_ns == private_since_ns),
		"the directory was opened while the store had a deleted file");
}

static void set_mode(const char *path, uint32_t mode)
{
	NsInode n;

	must(find(enter(1), path, &n));
	must(volume_set_attributes(enter(1), NULL, n.id, &(NsInode){NS_INIT(inode), .mode = mode},
				   NS_ATTR(MODE)));
}

/* The masters have no pending change below it yet. */
static void directory_is_opened(void)
{
	start(2);
	set_mode("top", 0700);
	flush();
	private_since_ns = object_at("top/")->written_ns;
	fiber_sleep(2 * NS_PER_S);
	walk(0);
	world.check = check_mode;
	unlink_file(enter(0), 1);
	world.nodes[0].cut_off_until_ns = fibers.now_ns + 20 * NS_PER_S;
	set_mode("top", 0755);
	require_stored_as_modeled();
}

static void open_file_is_removed(void)
{
	struct volume_file *reader = NULL;
	struct text read = {""};
	unsigned node = (unsigned)below(NODES);
	int64_t began_ns = fibers.now_ns;

	start(2);
	require_as_modeled(node, NAMES); /* a node reports its first open at once */
	if (!node)
		unlink_file(enter(0), 0);
	must(open_path(enter(node), path_of(1).s, false, &reader));
	fiber_sleep((int64_t)below(2) * node * 6 * NS_PER_S); /* the open may be reported */
	if (below(2))
		unlink_file(enter(0), 1);
	else
		move(enter(0), 3, 1);
	bool has_expired =
		fibers.now_ns - began_ns > 10 * NS_PER_S; /* the listing, which a delegation needs */

	require(delegations() || has_expired, "nothing was delegated");
	require_stored_as_modeled();
	fiber_sleep(30 * NS_PER_S);
	(void)enter(node);
	must(volume_read(reader, 0, 0, (uint8_t *)read.s, &(uint32_t){5}));
	require(strcmp(read.s, "old 1") == 0, "the open file reads \"%s\"", read.s);
}

static void empty_and_remove(unsigned dir)
{
	for (unsigned i = dir * NAMES; i < (dir + 1) * NAMES; i++)
		if (*model.files[i].s)
			must(remove_path(enter(0), path_of(i).s, false));
	must(remove_path(enter(0), directory_of(dir * NAMES).s, true));
}

static void bring_holder_back(void)
{
	fibers.current->group = 0;
	world.nodes[0].cut_off_until_ns = world.nodes[0].gone_ns = 0;
	world.nodes[0].is_away = false;
	node_restart(0);
	fiber_sleep(30 * NS_PER_S);
}

static int descend(UNUSED void *ctx, UNUSED const char *path, UNUSED const NsInode *n)
{
	return WALK_DESCEND;
}

/* The holder comes back after the loss of its only log was accepted. */
static void logs_are_lost(void)
{
	size_t count = 0;

	start(1);
	unlink_file(enter(0), 0);
	empty_and_remove(1);
	fiber_sleep(NS_PER_S / 2);
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	if (below(2))
		must(rename_path(enter(0), path_of(10).s, path_of(8).s));
	must(remove_path(enter(0), path_of(1).s, false));
	must(rename_path(enter(0), path_of(3).s, path_of(4).s));
	must(remove_path(enter(0), path_of(7).s, false));
	must(rename_path(enter(0), path_of(9).s, path_of(11).s));
	lose_holder();
	require(look_up(enter(1), path_of(1).s) == -EIO,
		"a removed file is shown while the log is only away");
	require_as_modeled(1, 2 * NAMES);
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	must(list(enter(1), "top/d0", &count));
	require_as_modeled(1, 6);
	must(list(enter(1), "top", &count));
	require(count == DIRECTORIES, "a directory whose deletion was canceled is not listed");
	require_as_modeled(1, NAMES);
	require(volume_walk(enter(1), (ProtobufCBinaryData){0}, false, descend, NULL, &(struct err){0}) ==
			-EIO,
		"a job takes the tree for complete");
	require(remove_path(enter(1), path_of(6).s, false) == -EIO, "the directory takes changes");
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text("top/d0/.")}));
	save(enter(1), path_of(9).s, "newer");
	bring_holder_back();
	require_reads(0, path_of(9).s, "newer");
	for (unsigned i = 1; i <= 10; i += 3) /* the administrator has got these back */
		require_as_modeled((unsigned)below(NODES), i);
}

/* The log arrives after the loss of the new checkpoint was recorded. It has the deletion of the old one. */
static void checkpoint_is_lost(void)
{
	start(2);
	set_mode("top/d1", 0700);
	flush();
	walk(0);
	world.spec.write.replicas = 1;
	world.nodes[0].store_error = -ERR_UNREACHABLE;
	must(write_new(enter(0), "next", "checkpoint"));
	world.spec.write.replicas = 2;
	empty_and_remove(0); /* which gets the parent granted */
	must(remove_path(enter(0), path_of(NAMES).s, false));
	model.files[NAMES].s[0] = '\0';
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	empty_and_remove(1);
	lose_holder();
	world.nodes[1].cut_off_until_ns = fibers.now_ns + (int64_t)below(2) * 100 * NS_PER_S;
	fiber_sleep((int64_t)below(2) * 50 * NS_PER_S);
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(300 * NS_PER_S);
	require_as_modeled(1, 1);
	require_as_modeled(1, NAMES + 1);
	require(object_at("top/d1/"), "the store has lost the mode of the old checkpoint");
}

/* The deletions below the directory have arrived, and are canceled. Only its own removal is late. */
static void removal_of_parent_is_late(void)
{
	store_set("top/step/a/model", "model", NULL, true);
	start(1);
	must(look_up(enter(1), "top/step"));
	set_mode("top/step", 0700);
	flush();
	volume_poll_soon(enter(0), 0); /* a node ends its delegation when it learns of a flush */
	fiber_sleep(NS_PER_S / 2);
	walk(0);
	must(look_up(enter(0), "top/step"));
	must(list(enter(0), "top/step", &(size_t){0}));
	must(look_up(enter(0), "top/step/a"));
	must(list(enter(0), "top/step/a", &(size_t){0}));
	must(look_up(enter(0), "top/step/a/model"));
	must(remove_path(enter(0), "top/step/a/model", false));
	must(remove_path(enter(0), "top/step/a", true));
	empty_and_remove(0); /* which gets the parent granted */
	fiber_sleep(NS_PER_S / 2);
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	must(remove_path(enter(0), "top/step", true));
	lose_holder();
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	bring_holder_back();
	flush();
	require(!object_at("top/step/a/model") || object_at("top/step/"),
		"the old checkpoint has lost its mode");
}

static void write_journal(void)
{
	must(write_new(enter(0), "top/d0/journal", "old page"));
	fiber_sleep(100 * NS_PER_MS);
	must(remove_path(enter(0), "top/d0/journal", false));
}

/* The log returns after a discard, or after a deletion was canceled, so that the masters refuse one of its records. */
static void late_log_has_a_journal(void)
{
	struct volume_file *torn = NULL;
	NsInode n;

	start(1);
	require_as_modeled(0, NAMES); /* a node's first open needs the masters */
	unlink_file(enter(0), 0);
	must(create_file(enter(0), "top/d0/torn", &torn));
	must(append(torn, "first half"));
	must(volume_publish(torn));
	fiber_sleep(NS_PER_S / 2);
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	bool is_discarded = below(2);

	if (!is_discarded)
		create(enter(0), 0);
	write_journal();
	must(append(torn, ", second half"));
	must(volume_sync_closed(torn));
	volume_close(torn, true);
	write_journal();
	must(remove_path(enter(0), path_of(1).s, false));
	must(write_new(enter(0), path_of(2).s, "last"));
	lose_holder();
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	if (is_discarded)
		(void)ns_reply_free(
			ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text("top/d0/.")}));
	bring_holder_back();
	require(find(enter(1), "top/d0/journal", &n) == -ENOENT, "a journal has come without its removal");
	require(is_discarded || has_orphan(model.files[0].s), "a closed file is lost");
	require_as_modeled(1, 1);
	require_as_modeled(1, 2);
	require(has_orphan(", second half"), "the end of a closed file is lost");
}

/* The masters refuse the log from its first record on, since the deletion before that was canceled. */
static void refused_log_ends_no_loss(void)
{
	struct volume_file *last = NULL;

	start(1);
	require_as_modeled(0, NAMES); /* a node's first open needs the masters */
	unlink_file(enter(0), 0);
	fiber_sleep(NS_PER_S / 2);
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	create(enter(0), 0);
	must(create_file(enter(0), "top/d0/last", &last));
	must(append(last, "last"));
	must(volume_sync(last));
	lose_holder();
	fiber_sleep(60 * NS_PER_S);
	unlink_file(enter(1), NAMES);
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	world.nodes[0].reboots += (uint32_t)below(2);
	world.one_lost_reply_in = below(2) ? 1 : UINT64_MAX;
	bring_holder_back();
	require(!delegations(), "the log was not sent");
	require(object_at(path_of(NAMES).s), "a deletion has gone ahead of lost files");
	require(has_orphan(model.files[0].s), "a closed file is lost");
	require(has_orphan("last"), "the last record's data is lost");
}

/* As through an O_PATH descriptor. A refusal of its record would take the later ones along. */
static void destroyed_file_is_changed(void)
{
	struct volume_file *reader = NULL;
	NsInode n;

	start(2);
	unlink_file(enter(0), 0);
	create(enter(0), 2);
	must(find(enter(0), path_of(2).s, &n));
	must(open_path(enter(0), path_of(2).s, false, &reader));
	unlink_file(enter(0), 2);
	fiber_sleep(NS_PER_S / 10);
	volume_close(reader, false);
	for (unsigned i = NAMES; i < NAMES + 10; i += 3) { /* the delegation stays busy */
		fiber_sleep(NS_PER_S * 3 / 5);
		unlink_file(enter(0), i);
	}
	int r = volume_set_attributes(enter(0), NULL, n.id, &(NsInode){NS_INIT(inode), .mode = 0600},
				      NS_ATTR(MODE));

	require(!r || r == -ESTALE, "chmod fails: %s", err_text(r));
	unlink_file(enter(0), 1);
	require_stored_as_modeled();
}

/* Each dropped file makes the deletions that have waited for it wait for its successors. */
static void deletion_beside_journal(void)
{
	start(2);
	for (unsigned i = 0, until = 5 + (unsigned)below(40); i < until; i++)
		write_journal();
	unlink_file(enter(1), NAMES);
	int64_t deleted_ns = fibers.now_ns;

	for (unsigned i = 0; object_at(path_of(NAMES).s); i++) {
		write_journal();
		if (i % 10 == 0)
			must(write_new(enter(0), text_of("top/d0/result%u", i).s, "result"));
		require(fibers.now_ns - deleted_ns < 30 * NS_PER_S, "the deletion starves");
	}
}

/* The records of idle files are swept while the masters are short of room. */
static void masters_run_full(void)
{
	start(1);
	unlink_file(enter(0), 0);
	world.nodes[0].cut_off_until_ns = fibers.now_ns + 3 * NS_SWEEP_NS + 3600 * NS_PER_S;
	move(enter(0), 1, 2);
	uint64_t files = volume_totals(enter(1)).files;

	must(namespace_set_limit(world.kv, 1));
	fiber_sleep(world.nodes[0].cut_off_until_ns - fibers.now_ns);
	must(namespace_set_limit(world.kv, NAMESPACE_BYTES_MAX));
	require(volume_totals(enter(1)).files < files / 2, "nothing was swept");
	fiber_sleep(STALL_TIMEOUT_NS);
	require_stored_as_modeled();
}

/* Each file was confirmed by its upload, so no lookup lists the directory. */
static void listing_has_expired(void)
{
	start(2);
	fiber_sleep(7 * NS_PER_S);
	create(enter(0), 2);
	flush();
	fiber_sleep(4 * NS_PER_S);
	int64_t began_ns = fibers.now_ns;
	unlink_file(enter(0), 2);
	bool was_idle =
		fibers.now_ns - began_ns >= NS_PER_S; /* during a slow listing, which ends the delegation */
	require(delegations() || was_idle, "nothing was delegated");
	require_stored_as_modeled();
}

/* Their object stays, whether the holder has deleted or replaced the file that it knew. */
static void others_write_the_store(void)
{
	start(2);
	unlink_file(enter(0), 0);
	for (unsigned i = 3; i <= 4; i++)
		store_set(path_of(i).s, "theirs", NULL, true);
	unlink_file(enter(0), 3);
	unlink_file(enter(0), 4);
	create(enter(0), 4);
	converge();
	require_reads(0, path_of(3).s, "theirs");
	require_reads(1, path_of(4).s, "theirs");
	require(count_objects(model.files[4].s) == 1, "the new file has no conflict copy");
}

SCENARIO(all_nodes_and_the_store_follow_the_model, random_changes, SCHEDULES / 2)
SCENARIO(removing_a_tree_needs_few_calls, tree_is_removed, SCHEDULES / 15)
SCENARIO(a_commit_file_waits_for_a_logged_overwrite, commit_follows_overwrite, SCHEDULES / 7)
SCENARIO(a_logged_deletion_waits_for_files_closed_since_the_grant, deletion_follows_checkpoint,
	 SCHEDULES / 15)
SCENARIO(a_wider_mode_waits_for_logged_deletions, directory_is_opened, SCHEDULES / 15)
SCENARIO(an_open_file_outlives_a_logged_removal, open_file_is_removed, SCHEDULES / 7)
SCENARIO(stored_files_outlive_the_logs_and_late_records, logs_are_lost, SCHEDULES / 15)
SCENARIO(granted_files_are_not_swept, masters_run_full, 1)
SCENARIO(a_listing_is_renewed_for_a_grant, listing_has_expired, SCHEDULES / 15)
SCENARIO(a_late_deletion_is_canceled_by_a_loss, checkpoint_is_lost, SCHEDULES / 15)
SCENARIO(temporary_files_hold_no_deletion_back, deletion_beside_journal, SCHEDULES / 15)
SCENARIO(a_late_log_is_applied_without_holes, late_log_has_a_journal, SCHEDULES / 10)
SCENARIO(a_refused_log_stays_lost_and_keeps_its_data, refused_log_ends_no_loss, SCHEDULES / 5)
SCENARIO(the_holder_leaves_unlinked_files_to_the_masters, destroyed_file_is_changed, SCHEDULES / 10)
SCENARIO(a_late_rmdir_keeps_the_mode_of_what_is_back, removal_of_parent_is_late, SCHEDULES / 15)
SCENARIO(the_objects_of_other_writers_stay, others_write_the_store, SCHEDULES / 15)

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(all_nodes_and_the_store_follow_the_model),
		cmocka_unit_test(removing_a_tree_needs_few_calls),
		cmocka_unit_test(a_commit_file_waits_for_a_logged_overwrite),
		cmocka_unit_test(a_logged_deletion_waits_for_files_closed_since_the_grant),
		cmocka_unit_test(a_wider_mode_waits_for_logged_deletions),
		cmocka_unit_test(an_open_file_outlives_a_logged_removal),
		cmocka_unit_test(stored_files_outlive_the_logs_and_late_records),
		cmocka_unit_test(granted_files_are_not_swept),
		cmocka_unit_test(a_listing_is_renewed_for_a_grant),
		cmocka_unit_test(a_late_deletion_is_canceled_by_a_loss),
		cmocka_unit_test(temporary_files_hold_no_deletion_back),
		cmocka_unit_test(a_late_log_is_applied_without_holes),
		cmocka_unit_test(a_refused_log_stays_lost_and_keeps_its_data),
		cmocka_unit_test(the_holder_leaves_unlinked_files_to_the_masters),
		cmocka_unit_test(a_late_rmdir_keeps_the_mode_of_what_is_back),
		cmocka_unit_test(the_objects_of_other_writers_stay),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
