/*
 * Single situations in the world of simulation_test.c: what the store ends up with, what a flush reports, and what it costs.
 */
#include "cache-node/write/test_faults.h"

#include "cache-node/write/report.h"
#include "cache-node/write/size_limit.h"

static void replace_original_of_link(void)
{
	bool has_second_object = below(2), is_lost = !has_second_object || below(2);

	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	if (has_second_object) {
		make_link("a", "b");
		converge();
	}
	make_link("a", "link");
	store_set("a", below(2) ? "theirs" : NULL, NULL, true);
	if (is_lost)
		store_set("b", "theirs", NULL, true);
	converge();
	require(has_conflict("link") == is_lost, "a flush would report the wrong result");
	require(is_lost ? !object_at("link") : is_stored("link", "old"), "the link has the wrong object");
}

static void a_pending_link_is_stored_or_reported(void **state)
{
	run_some_schedules(replace_original_of_link, SCHEDULES / 5);
}

static void replace_original_of_rename(void)
{
	bool moves_directory = below(2), has_target = !moves_directory && below(2), is_deleted = below(2);
	const char *target = moves_directory ? "e/a" : "b";

	world.spec.write.mode = WRITE_BACK;
	store_set(target, has_target ? "replaced" : NULL, NULL, true);
	must(make_directory(enter(0), "d"));
	save(enter(0), "d/a", "old");
	converge();
	must(moves_directory ? rename_path(enter(0), "d", "e") : rename_path(enter(0), "d/a", target));
	store_set("d/a", is_deleted ? NULL : "theirs", NULL, true);
	converge();
	require(has_conflict(target), "a flush would not report the lost rename");
	require((is_deleted || is_stored("d/a", "theirs")) &&
			(has_target ? is_stored(target, "replaced") : !object_at(target)),
		"the lost rename has changed an object");
}

static void a_lost_rename_is_reported(void **state)
{
	run_some_schedules(replace_original_of_rename, SCHEDULES / 5);
}

static void flush_after_failed_write(void)
{
	enum { PLAIN, LINKED, SPILLED, KINDS } kind = below(KINDS);
	bool is_repeated = below(3) == 0;
	struct volume_file *f = NULL;

	world.spec.write.mode = kind == LINKED ? WRITE_BACK : world.spec.write.mode;
	must(create_file(enter(0), "f", &f));
	must(append(f, "half"));
	must(below(2) ? volume_publish(f) : 0);
	if (kind == LINKED)
		make_link("f", "g");
	if (kind == SPILLED) {
		world.spec.cache.quota_bytes = 5;
		save(enter(0), "other", "123");
		world.spec.cache.quota_bytes = 0;
	}
	volume_note_write(f, 4, 1, -ENOSPC);
	CLEANUP(ns_reply_free) NsReply *began = ask((NsRequest){NS_REQUEST(FLUSH)});
	fiber_sleep(20 * NS_PER_S);
	CLEANUP(ns_reply_free)
	NsReply *flush = ask((NsRequest){NS_REQUEST(FLUSHED), .time_ns = began->now_ns});
	require(!object_at("f") && !object_at("g"), "a flush has stored a fragment");
	require(flush->pending && !flush->count && flush->n_changes, "a flush does not name the fragment");
	if (is_repeated)
		volume_note_write(f, 4, 1, append(f, "!"));
	if (below(2))
		require(volume_sync_closed(f) == (is_repeated ? 0 : -ENOSPC), "close has the wrong result");
	volume_close(f, true);
	converge();
	require(is_repeated ? is_stored("f", "half!")
			    : !object_at("f") && !object_at("g") && count_objects("half"),
		"the file has ended under the wrong name");
	require(has_conflict("f") != is_repeated, "a flush would report the wrong result");
}

static void a_flush_stores_no_fragment(void **state)
{
	run_some_schedules(flush_after_failed_write, SCHEDULES / 3);
}

static void kill_writer_of_uploaded_log(void)
{
	const int errors[] = {EOWNERDEAD, ECONNABORTED, ENOSPC}, error = errors[below(LENGTH(errors))];
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	must(create_file(enter(0), "log", &f));
	must(append(f, "head"));
	fiber_sleep(11 * 60 * NS_PER_S);
	require(is_stored("log", "head"), "an open log is not uploaded");
	must(append(f, " tail"));
	volume_note_write(f, 9, 1, -error);
	if (error == ENOSPC && below(2))
		volume_note_write(f, 0, 0, -EOWNERDEAD);
	if (error != ECONNABORTED)
		require(volume_sync_closed(f) == (error == ENOSPC ? -ENOSPC : 0),
			"close has the wrong result");
	volume_close(f, true);
	converge();
	require(is_stored("log", error == ENOSPC ? "head" : "head tail"), "the log has the wrong content");
	require(!has_conflict("log"), "the log has a conflict copy");
}

static void a_killed_writer_keeps_the_end_of_an_uploaded_log(void **state)
{
	run_some_schedules(kill_writer_of_uploaded_log, SCHEDULES / 10);
}

static struct volume_file *open_for_appending(const char *path)
{
	struct volume_file *f = NULL;
	NsInode n;

	must(find(enter(0), path, &n));
	must(volume_open(enter(0), n.id, true, &f));
	volume_file_note_appender(f);
	return f;
}

/* Whether a flush that begins now has nothing left to wait for after a while. */
static bool flush_ends(void)
{
	CLEANUP(ns_reply_free) NsReply *began = ask((NsRequest){NS_REQUEST(FLUSH)});

	fiber_sleep(40 * NS_PER_S);
	CLEANUP(ns_reply_free)
	NsReply *flush = ask((NsRequest){NS_REQUEST(FLUSHED), .time_ns = began->now_ns});
	return !flush->pending;
}

static void flush_with_appender_and_rewriter(void)
{
	struct volume_file *rewriter = NULL, *appender = NULL;
	bool is_emptied_again = below(2);
	NsInode n;

	store_set("f", "good", NULL, true);
	if (below(2))
		appender = open_for_appending("f");
	must(find(enter(0), "f", &n));
	must(volume_open(enter(0), n.id, true, &rewriter));
	must(volume_truncate(rewriter, NULL, 0, false));
	must(volume_write(rewriter, NULL, &(uint64_t){0}, (const uint8_t *)"half", 4));
	appender = appender ? appender : open_for_appending("f");
	require(!flush_ends() && is_stored("f", "good"), "a flush has stored an unfinished rewrite");
	must(volume_sync_closed(rewriter));
	volume_close(rewriter, true);
	must(is_emptied_again ? volume_truncate(appender, NULL, 0, false) : 0);
	must(append(appender, "line"));
	require(flush_ends() && is_stored("f", is_emptied_again ? "line" : "halfline"),
		"a flush has not stored the log");
}

static void append_after_kill(void)
{
	store_set("f", "good", NULL, true);
	struct volume_file *f = open_for_appending("f");

	must(volume_truncate(f, NULL, 0, false));
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	volume_note_write(f, 0, 4, append(f, "line"));
	require(volume_sync_closed(f) == -EIO, "the close of a killed rewriter succeeds");
	volume_close(f, true);
	require(flush_ends() && is_stored("f", "good"), "a killed rewrite has replaced the object");
}

static void an_append_does_not_hide_the_kill_of_a_rewriter(void **state)
{
	run_some_schedules(append_after_kill, SCHEDULES / 5);
}

static void a_flush_stores_a_log_but_not_while_it_is_rewritten(void **state)
{
	run_some_schedules(flush_with_appender_and_rewriter, SCHEDULES / 5);
}

static void flush_appended_commit_file(void)
{
	struct volume_file *f = NULL;

	must(create_file(enter(0), "_SUCCESS", &f));
	volume_file_note_appender(f);
	must(append(f, "half"));
	require(!flush_ends() && !object_at("_SUCCESS"), "a flush has stored an open commit file");
}

static void a_commit_file_is_no_log(void **state)
{
	run_some_schedules(flush_appended_commit_file, 3);
}

static int put_marker_slowly(struct write_job *job, const struct source_body *body)
{
	if (strcmp(job->key, "private/") == 0)
		fiber_sleep(5 * NS_PER_S);
	return model_put(job, body);
}

static void put_into_private_directory(void)
{
	static struct write_driver driver;
	const char *key = below(2) ? "private/secret" : "private/below/secret";

	driver = model_driver;
	driver.put = put_marker_slowly;
	world.source.writes = &driver;
	world.spec.write.mode = WRITE_BACK;
	must(change(enter(0), (NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT, .path = ns_text("private"),
					  .attributes = &(NsInode){NS_INIT(inode), .mode = S_IFDIR | 0700}}));
	must(put_object(enter((unsigned)below(NODES)), key, "secret", true));
	require(is_stored(key, "secret") && object_at("private/") &&
			object_at("private/")->written_ns <= object_at(key)->written_ns,
		"the object was stored before the mode of its directory");
}

static void a_reserved_write_waits_for_a_private_directory(void **state)
{
	run_some_schedules(put_into_private_directory, SCHEDULES / 10);
}

/* The kernel repeats an open once after ESTALE, but no read. */
static struct text read_as_the_kernel_does(struct volume *v, const char *path)
{
	struct volume_file *f = NULL;
	struct text text = {""};
	uint32_t len = TEXT_BYTES - 1;
	int r = -ESTALE;
	NsInode n;

	for (unsigned attempt = 0; r == -ESTALE && attempt < 2; attempt++) {
		must(find(v, path, &n));
		r = volume_open(v, n.id, false, &f);
	}
	must(r);
	must(volume_read(f, 0, 0, (uint8_t *)text.s, &len));
	volume_close(f, false);
	return text;
}

static void restore_and_read(int64_t unreachable_ns)
{
	bool is_uploaded = below(4), is_foreign = !is_uploaded || below(3) == 0, is_empty = below(3) == 0;

	world.spec.write.mode = WRITE_BACK;
	store_set("f", !is_empty && below(2) ? "old" : NULL, NULL, true);
	save(enter(0), "f", is_empty ? "" : "pending");
	struct kv *backup = copy_of_records();
	if (is_uploaded) {
		must(below(2) ? write_file(enter(0), "f", "+", false) : 0);
		converge();
	}
	if (is_foreign)
		store_set("f", "theirs", NULL, true);
	fibers.current->group = 0;
	fibers_kill(1);
	fibers_kill(2);
	world.kv = backup;
	elect_leader();
	must(namespace_restore(backup, NAMESPACE, fibers.now_ns));
	for (unsigned node = 0; node < NODES; node++)
		node_restart(node);
	world.probes_fail_until_ns = fibers.now_ns + unreachable_ns;
	const struct text read = read_as_the_kernel_does(enter((unsigned)below(NODES)), "f");
	require(!is_uploaded || is_empty || is_stored("f", read.s), "the first read gives %s", read.s);
	converge();
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(poll->totals->conflicts == is_foreign && has_conflict("f") == (!is_uploaded && !is_empty),
		"the wrong conflicts are reported");
	require(is_uploaded || is_empty || count_objects("pending") == 1, "a pending write is lost");
}

static void read_after_restore(void)
{
	restore_and_read(0);
}

static void read_before_nodes_meet(void)
{
	restore_and_read((int64_t)below(20 * NS_PER_S));
}

static void a_read_after_a_restore_waits_for_an_unreachable_holder(void **state)
{
	run_some_schedules(read_before_nodes_meet, SCHEDULES);
}

static void an_upload_after_the_backup_is_no_conflict(void **state)
{
	run_regression_seed(read_after_restore, 98);
	run_regression_seed(read_after_restore, 580);
	run_some_schedules(read_after_restore, SCHEDULES);
}

static void fill_staging_with_open_files(void)
{
	struct volume_file *files[6];

	world.spec.cache.quota_bytes = 25;
	for (unsigned i = 0; i < LENGTH(files); i++)
		must(create_file(enter(0), text_of("f%u", i).s, &files[i]));
	for (unsigned i = 0; i < 2 * LENGTH(files); i++)
		must(append(files[i % LENGTH(files)], "0123456789"));
	require(!object_at("f0"), "an unfinished file was stored");
	for (unsigned i = 0; i < LENGTH(files); i++) {
		must(volume_sync_closed(files[i]));
		volume_close(files[i], true);
	}
	converge();
	require(count_objects("01234567890123456789") == LENGTH(files) &&
			count_objects(NULL) == LENGTH(files),
		"the store does not have exactly those files");
}

static void small_open_files_can_exceed_the_staging_area(void **state)
{
	run_some_schedules(fill_staging_with_open_files, 6);
}

static void *store_late(void *tag)
{
	fiber_sleep(3 * NS_LEASE_NS);
	store_set("f", "late", tag, false);
	return mem_free(tag);
}

/* The store has the whole request, and carries it out whether or not its sender still waits. */
static int put_slowly(struct write_job *job, UNUSED const struct source_body *body)
{
	const struct fiber *store = fiber_start(0, store_late, mem_strdup(job->attributes.tag));

	while (store->alive && clock_boot_ns() <= *job->writer->deadline_ns)
		fiber_sleep(NS_PER_S);
	return store->alive ? write_fail(job, -ECANCELED, NULL) : 0;
}

static void delete_during_slow_upload(void)
{
	static struct write_driver driver;

	driver = model_driver;
	driver.put = put_slowly;
	world.source.writes = &driver;
	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "f", "late");
	fiber_sleep(10 * NS_PER_S);
	must(remove_path(enter((unsigned)below(NODES)), "f", false));
	fiber_sleep(3 * NS_LEASE_NS);
	converge();
	require(!object_at("f"), "a deleted file has come back");
}

static void a_canceled_upload_is_awaited(void **state)
{
	run_some_schedules(delete_during_slow_upload, 4);
}

struct request_count {
	const char *op;
	uint64_t count;
};

static void note_count(void *wanted, const char *op, uint64_t count)
{
	struct request_count *c = wanted;

	c->count += strcmp(op, c->op) == 0 ? count : 0;
}

static uint64_t requests(const char *op)
{
	struct request_count c = {.op = op};

	volumes_count_requests(note_count, &c);
	return c.count;
}

static void look_up_after_pause(void)
{
	uint64_t before = 0;
	NsInode n;

	world.one_lost_reply_in = UINT32_MAX;
	for (unsigned i = 0; i < 20; i++)
		store_set(text_of("f%u", i).s, "old", NULL, true);
	for (unsigned pass = 0; pass < 3; pass++) {
		fiber_sleep(20 * NS_PER_S);
		before = requests("LOOKUP");
		for (unsigned i = 0; i < 20; i++)
			must(find(enter(0), text_of("f%u", i).s, &n));
	}
	require(requests("LOOKUP") - before <= 2, "the names of an unchanged directory are renewed singly");
	store_set("f1", NULL, NULL, true);
	store_set("f2", "newer", NULL, true);
	fiber_sleep(20 * NS_PER_S);
	must(find(enter((unsigned)below(NODES)), "f0", &n));
	must(find(enter(0), "f0", &n));
	require(find(enter(0), "f1", &n) == -ENOENT, "a deleted name was renewed");
	require_reads(0, "f2", "newer");
}

static void one_reply_renews_an_unchanged_directory(void **state)
{
	run_some_schedules(look_up_after_pause, 6);
}

static void walk_after_session_has_ended(void)
{
	enum { DIRECTORIES = 4, FILES = 8 };
	NsInode n;

	world.one_lost_reply_in = UINT32_MAX;
	world.spec.write.exclusive = true;
	for (unsigned i = 0; i < DIRECTORIES * FILES; i++)
		store_set(text_of("d%u/f%u", i / FILES, i % FILES).s, "old", NULL, true);
	for (unsigned i = 0; i < DIRECTORIES * FILES; i++)
		must(find(enter(0), text_of("d%u/f%u", i / FILES, i % FILES).s, &n));
	fiber_sleep(100 * NS_PER_S);
	must(find(enter(0), "d0", &n));
	fiber_sleep(2 * NS_PER_S); /* for the new session */
	uint64_t before = requests("LOOKUP") + requests("LIST");
	for (unsigned i = 0; i < DIRECTORIES * FILES; i++)
		must(find(enter(0), text_of("d%u/f%u", i / FILES, i % FILES).s, &n));
	uint64_t count = requests("LOOKUP") + requests("LIST") - before;
	require(count <= 3 * DIRECTORIES, "the walk took %u requests", (unsigned)count);
	must(remove_path(enter(1), "d3/f7", false));
	require(find(enter(0), "d3/f7", &n) == -ENOENT, "a sibling's lease was not revoked");
}

static void a_walk_leases_each_directory_with_one_request(void **state)
{
	run_some_schedules(walk_after_session_has_ended, 6);
}

static void flush_small_files(void)
{
	world.spec.write.mode = WRITE_BACK;
	for (unsigned i = 0; i < 100; i++)
		save(enter(0), text_of("%u.tmp", i).s, "small");
	uint64_t contents = requests("CONTENT"), claims = requests("CLAIM");
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(FLUSH)}));
	fiber_sleep(20 * NS_PER_S);
	require(count_objects("small") == 100, "the files were not uploaded");
	require(requests("CONTENT") - contents <= 1 && requests("CLAIM") - claims <= 33,
		"small files are not uploaded in batches");
}

static void small_files_are_claimed_in_batches(void **state)
{
	run_some_schedules(flush_small_files, 2);
}

static int add_size(void *sum, UNUSED const char *prefix, const NsInode *n)
{
	*(uint64_t *)sum += n->size;
	return 0;
}

static void change_at_random(void)
{
	static const char *const dirs[] = {"claim/a",      "claim/a/b", "claim/z", "claim/many/0",
					   "claim/many/z", "out",       "out/c"};
	const char *dir = dirs[below(LENGTH(dirs))], *other = dirs[below(LENGTH(dirs))];
	const struct text file = text_of("%s/%u", dir, (unsigned)below(2));
	struct volume *v = enter((unsigned)below(NODES));
	uint64_t dice = below(8);

	(void)make_directory(v, dir);
	if (dice < 4)
		(void)write_file(v, file.s, &"12345"[below(5)], below(2));
	else if (dice == 4)
		(void)rename_path(v, dir, other);
	else if (dice == 5)
		(void)rename_path(v, file.s, text_of("%s/0", other).s);
	else
		(void)remove_path(v, dice == 6 ? file.s : dir, dice != 6);
}

static void measure_changing_claim(void)
{
	struct volume_file *f = NULL;
	uint64_t sum = 0;
	NsInode claim;

	world.spec.write.mode = WRITE_BACK;
	must(make_directory(enter(0), "claim"));
	must(make_directory(enter(0), "claim/many"));
	for (unsigned i = below(4) ? 0 : 1100; i > 0; i--) /* more than one request counts */
		must(change(enter(0),
			    (NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT,
					.path = text_of("claim/many/%u", i).s,
					.attributes = &(NsInode){NS_INIT(inode), .mode = S_IFIFO}}));
	must(find(enter(0), "claim", &claim));
	for (unsigned round = 0; round < 8; round++) {
		for (unsigned i = 0; i < 12; i++)
			change_at_random();
		sum = 0;
		must(mirror_each_file(enter(0), claim.id, add_size, &sum));
		CLEANUP(ns_reply_free)
		NsReply *reply = ask((NsRequest){NS_REQUEST(MEASURE), .inode = claim.id});
		require(reply->more || reply->count == sum,
			"the masters count %" PRIu64 " of %" PRIu64 " bytes", reply->count, sum);
	}
	must(size_limit_set(enter(0), &claim, "pv", sum + 3, ""));
	must(create_file(enter(0), "claim/last", &f));
	uint64_t listings = requests("LIST");
	require(append(f, "123") == 0 && append(f, "4") == -ENOSPC, "the limit is not exact");
	require(requests("LIST") == listings, "the node has walked the claim");
}

static NsAccount set_account(const char *tenant, uint64_t bytes_max, uint64_t files_max)
{
	NsAccount *a = &(NsAccount){NS_INIT(account), .tenant = ns_text(tenant), .bytes_max = bytes_max,
				    .files_max = files_max};
	const NsRequest query = {NS_REQUEST(POLL), .accounts = &a, .n_accounts = 1};
	CLEANUP(ns_reply_free) NsReply *before = ask(query);
	CLEANUP(ns_reply_free)
	NsReply *set = ask((NsRequest){NS_REQUEST(SET_ACCOUNTS), .accounts = &a, .n_accounts = 1});
	CLEANUP(ns_reply_free) NsReply *reply = ask(query);

	require(before->stale == set->stale && !reply->stale, "a query misjudges the limits");
	return (NsAccount){.bytes = reply->accounts[0]->bytes, .files = reply->accounts[0]->files};
}

static void make_claim(const char *path, const char *tenant)
{
	NsInode claim;

	must(make_directory(enter(0), path));
	must(find(enter(0), path, &claim));
	must(size_limit_set(enter(0), &claim, path, 1000, tenant));
}

static int try_save(const char *path, const char *text)
{
	struct volume_file *f = NULL;
	int r = create_file(enter(0), path, &f);

	if (r)
		return r;
	r = *text ? append(f, text) : 0;
	must(volume_sync_closed(f));
	volume_close(f, true);
	return r;
}

/* What statfs(2) shows in @path, if the whole volume has 50 files and room for 100 more. */
static bool shows_files(const char *path, uint64_t used, uint64_t available)
{
	uint64_t used_files = 50, free_files = 100;
	NsInode dir;

	must(find(enter(0), path, &dir));
	size_limit_apply_files(enter(0), dir.id, &used_files, &free_files);
	return used_files == used && free_files == available;
}

static void fill_the_claims_of_a_tenant(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.nodes[0].volume->all->config.has_tenants = true;
	if (below(2))
		world_use_delegations();
	make_claim("a1", "a");
	make_claim("a2", "a");
	make_claim("b", "b");
	(void)set_account("a", 8, 4);
	must(try_save("a1/x", "12345"));
	fiber_sleep(11 * NS_PER_S);
	require(shows_files("a2", 1, 3) && shows_files("b", 0, 100),
		"df -i does not show the tenant's files");
	require(try_save("a2/x", "1234") == -ENOSPC, "two claims exceed their tenant's bytes");
	must(try_save("a2/y", "123"));
	must(try_save("a2/z", ""));
	require(try_save("a1/y", "") == -ENOSPC, "two claims exceed their tenant's files");
	must(rename_path(enter(0), "a1/x", "a1/y"));
	must(try_save("b/x", "123456789"));
	require(change(enter(0), (NsRequest){NS_REQUEST(RENAME), .inode = NS_ROOT, .path = ns_text("b/x"),
					     .to_inode = NS_ROOT, .to_path = ns_text("a2/z")}) == -ENOSPC,
		"a rename, as for an S3 client, exceeds the limit");
	must(remove_path(enter(0), "a1/y", false));
	must(try_save("a1/z", "12"));
	const NsAccount a = set_account("a", 8, 4), b = set_account("b", 0, 0);
	require(a.bytes == 5 && a.files == 4 && b.bytes == 9 && b.files == 1, "the accounts are wrong");
	must(try_save("a1/unlimited", "123456789"));
}

static void the_claims_of_a_tenant_share_its_limits(void **state)
{
	run_some_schedules(fill_the_claims_of_a_tenant, 8);
}

static void the_masters_keep_the_size_of_a_claim(void **state)
{
	run_some_schedules(measure_changing_claim, SCHEDULES / 10);
}

/* The dropped file makes the deletions wait for the file that waits for them. */
static void replace_directory_by_file(void)
{
	const unsigned files = 60;

	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	must(make_directory(enter(0), "d"));
	for (unsigned i = 0; i < files; i++)
		must(put_object(enter(0), text_of("d/%s%u", i % 2 ? "sub/" : "", i).s, "old", false));
	converge();
	world.upload_ns_per_byte = NS_PER_S;
	must(put_object(enter(0), "dropped", "a slow upload", false));
	for (unsigned i = 0; i < files; i++)
		must(remove_path(enter(0), text_of("d/%s%u", i % 2 ? "sub/" : "", i).s, false));
	(void)remove_path(enter(0), "d/sub", true);
	must(remove_path(enter(0), "d", true));
	must(put_object(enter(0), "d", "f", false));
	must(remove_path(enter(0), "dropped", false));
	fiber_sleep(30 * NS_PER_S);
	require(is_stored("d", "f") && count_objects(NULL) == 1, "the deletions go one at a time");
}

static void a_file_replaces_a_large_directory_promptly(void **state)
{
	run_some_schedules(replace_directory_by_file, 8);
}

static void check_replaced_checkpoint(UNUSED const struct object *former)
{
	bool is_whole = object_at("1/Data") && object_at("1/model");

	require(is_whole || !object_at("1/_SUCCESS"), "a commit file has outlived its data");
	require((is_whole && object_at("1/_SUCCESS")) || object_at("2/model"), "no checkpoint is stored");
}

/* The new file counts from its first close, so it is the oldest change that the deletions wait for. */
static void replace_checkpoint_by_file(void)
{
	static const char *const files[] = {"1/_SUCCESS", "1/Data", "1/model"};

	world.spec.write.mode = WRITE_BACK;
	must(make_directory(enter(0), "1"));
	must(make_directory(enter(0), "2"));
	for (size_t i = LENGTH(files); i--;)
		save(enter(0), files[i], "old");
	converge();
	world.check = check_replaced_checkpoint;
	world.upload_ns_per_byte = NS_PER_S;
	must(put_object(enter(0), "f", "f", false));
	must(put_object(enter(0), "2/model", "a slow upload", false));
	for (size_t i = 0; i < LENGTH(files); i++)
		must(remove_path(enter(0), files[i], false));
	must(remove_path(enter(0), "1", true));
	must(rename_path(enter(0), "f", "1"));
	converge();
	require(is_stored("1", "f") && count_objects(NULL) == 2, "the directory was not replaced");
}

static void a_deletion_in_a_cycle_keeps_its_other_waits(void **state)
{
	run_some_schedules(replace_checkpoint_by_file, 16);
}

/* A commit after the rename would begin a rewrite, and the rename would wait for the close. */
static void rename_emptied_file(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_THROUGH;
	save(enter(0), "a", "old");
	must(open_path(enter(0), "a", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	if (below(2)) {
		uint64_t id = file_id(f);
		fibers.current->group = 0;
		node_restart(0);
		f = volume_adopt(enter(0), id, true);
		volume_file_note_other_writes(f);
	} else {
		fiber_sleep((int64_t)below(6 * NS_PER_S));
	}
	must(rename_path(enter(0), "a", "b"));
	require(is_stored("b", "") && !object_at("a"), "the rename has not published the truncation");
	must(volume_sync_closed(f));
	volume_close(f, true);
}

static void a_rename_publishes_the_truncation_of_an_open_file(void **state)
{
	run_some_schedules(rename_emptied_file, 16);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_pending_link_is_stored_or_reported),
		cmocka_unit_test(a_lost_rename_is_reported),
		cmocka_unit_test(a_flush_stores_no_fragment),
		cmocka_unit_test(a_killed_writer_keeps_the_end_of_an_uploaded_log),
		cmocka_unit_test(an_append_does_not_hide_the_kill_of_a_rewriter),
		cmocka_unit_test(a_flush_stores_a_log_but_not_while_it_is_rewritten),
		cmocka_unit_test(a_commit_file_is_no_log),
		cmocka_unit_test(a_reserved_write_waits_for_a_private_directory),
		cmocka_unit_test(a_read_after_a_restore_waits_for_an_unreachable_holder),
		cmocka_unit_test(an_upload_after_the_backup_is_no_conflict),
		cmocka_unit_test(small_open_files_can_exceed_the_staging_area),
		cmocka_unit_test(a_canceled_upload_is_awaited),
		cmocka_unit_test(one_reply_renews_an_unchanged_directory),
		cmocka_unit_test(a_walk_leases_each_directory_with_one_request),
		cmocka_unit_test(small_files_are_claimed_in_batches),
		cmocka_unit_test(the_claims_of_a_tenant_share_its_limits),
		cmocka_unit_test(the_masters_keep_the_size_of_a_claim),
		cmocka_unit_test(a_file_replaces_a_large_directory_promptly),
		cmocka_unit_test(a_deletion_in_a_cycle_keeps_its_other_waits),
		cmocka_unit_test(a_rename_publishes_the_truncation_of_an_open_file),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
