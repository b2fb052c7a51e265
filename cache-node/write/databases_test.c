/*
 * A database and its log reach the store as of one moment, in the world of simulation_test.c
 * (docs/design/upload-order.md#databases).
 *
 * The database has two pages, each with the number of a transaction. A rollback journal has the number to return to. A write-ahead
 * log has the number that it begins at, and one more byte for each transaction.
 */
#include "cache-node/write/test_faults.h"

#define DATABASE "app/db"
#define DIGITS   4
#define TORN     (-1)
#define PADDING  (UINT64_C(1100) << 10) /* a claim does not include the content of such a file */

/* What the store had at some moment. */
struct remains {
	struct object pages, log; /* without a key if it had none */
	int flushed;
	bool is_at_rest;
};

static struct {
	bool has_wal, keeps_log, stops;
	const char *log_path;
	const struct fiber *program;
	struct volume_file *database, *log;
	int committed, logged;
	int newest_stored; /* that the store has had in a sound state */
	int flushed;
	struct remains remains[100];
	size_t moments;
} db;

/* ---- what a new cluster would find ---- */

static int number_at(const char *text)
{
	return (int)strtol(text_of("%.*s", DIGITS, text).s, nullptr, 10);
}

/* The last transaction after a recovery, or TORN. */
static int state_of(const struct object *pages, const struct object *log)
{
	if (!pages)
		return TORN;
	const char *text = pages->large ? (const char *)pages->large : pages->text;
	int a = number_at(text), b = number_at(text + DIGITS);

	if (!log || !*log->text)
		return a == b ? a : TORN;
	int first = number_at(log->text), last = first + (db.has_wal ? (int)strlen(log->text) - DIGITS : 1);

	if (MIN(a, b) < first || MAX(a, b) > last)
		return TORN;
	return db.has_wal ? last : first;
}

static int stored_state(void)
{
	return state_of(object_at(DATABASE), object_at(db.log_path));
}

/* Only those that a new cluster must refuse, or must accept. */
static void keep_remains(bool is_at_rest)
{
	const struct object *log = object_at(db.log_path);

	if (is_at_rest || stored_state() < db.flushed)
		db.remains[db.moments++ % LENGTH(db.remains)] = (struct remains){
			*object_at(DATABASE), log ? *log : (struct object){}, db.flushed, is_at_rest};
}

static void note_stored_state(UNUSED const struct object *former)
{
	db.newest_stored = MAX(db.newest_stored, stored_state());
	keep_remains(false);
}

static void copy_object(const struct object *o, size_t number)
{
	const struct text key = text_of("copies/%zu/%s", number, o->key + strlen("app/"));

	if (*o->key)
		store_set(key.s, o->text, o->tag, true);
}

static int touch(const char *path)
{
	NsInode n;
	int r = find(enter(1), path, &n);

	return r ? r
		 : volume_set_attributes(enter(1), nullptr, n.id,
					 &(NsInode){NS_INIT(inode), .uid = 1000, .mtime = 1},
					 NS_ATTR(UID) | NS_ATTR(MTIME));
}

/* One of the calls that would give an object of the pair in @dir a new tag. */
static int change_pair(const char *dir, const char *log)
{
	const struct text file = below(2) ? text_of("%s/db", dir) : text_of("%s", log);
	CLEANUP(ns_reply_free) NsReply *reply = nullptr;
	struct volume_file *f = nullptr;
	NsInode n;

	switch (below(5)) {
	case 0:
		return touch(file.s);
	case 1:
		return rename_path(enter(1), file.s, text_of("%s.old", file.s).s);
	case 2:
		return rename_path(enter(1), dir, text_of("%s.old", dir).s);
	case 3:
		must(find(enter(1), file.s, &n));
		return volume_link(enter(1), nullptr, n.id, NS_ROOT, text_of("link-%" PRIx64, n.id).s,
				   &reply);
	default:
		break;
	}
	(void)!find(enter(1), log, &n); /* as the database does before it writes */
	int r = open_path(enter(1), file.s, true, &f);

	if (!r)
		volume_close(f, true);
	return r;
}

static void overwrite_refused_log(const char *path)
{
	struct volume_file *f = nullptr;
	NsInode n;

	must(find(enter(1), path, &n));
	must(volume_open_to_empty(enter(1), n.id, &f));
	must(volume_truncate(f, nullptr, 0, false));
	must(append(f, "restored"));
	must(volume_sync_closed(f));
	volume_close(f, true);
	require_reads(1, path, "restored");
}

/* A copy of the bucket that keeps the tags is as foreign as the bucket of a lost cluster. As SQLite does, it opens no empty log. */
static void open_remains(void)
{
	size_t count = MIN(db.moments, LENGTH(db.remains));
	struct text read;

	world_store_metadata();
	for (size_t i = 0; i < count; i++) {
		copy_object(&db.remains[i].pages, i);
		copy_object(&db.remains[i].log, i);
	}
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(EXPIRE)}));
	for (size_t i = 0; i < count; i++) {
		const struct remains *r = &db.remains[i];
		const struct text log = text_of("copies/%zu/%s", i, db.log_path + strlen("app/"));
		const struct text dir = text_of("copies/%zu", i);
		int changed = r->is_at_rest || i % 4 ? -EIO : change_pair(dir.s, log.s);
		int result = *r->log.text ? read_file(enter(1), log.s, &read) : 0;

		require(changed == -EIO, "a change of the pair in %s gives: %s", dir.s, err_text(changed));
		require(result == (r->is_at_rest ? 0 : -EIO), "%s, with the state %d after a flush of %d: %s",
			log.s, state_of(&r->pages, &r->log), r->flushed,
			result ? err_text(result) : "it opens");
		if (i % 16 == 0 && r->is_at_rest && *r->log.text)
			must(change_pair(dir.s, log.s));
		else if (i % 16 == 0 && result)
			overwrite_refused_log(log.s);
	}
}

/* No time passes during this call. */
static bool is_being_sent(void)
{
	const NsRequest q = {NS_REQUEST(PENDING), .path = ns_text("app")};
	uint8_t packed[64];
	struct namespace_reply bytes;
	bool found = false;

	ELSEWHERE(CHECK(namespace_query(kv_now(world.kv), world.format, NAMESPACE, fibers.now_ns,
					(struct slice){packed, larder__ns__request__pack(&q, packed)},
					&bytes) == 0));
	CLEANUP(ns_reply_free) NsReply *reply = larder__ns__reply__unpack(nullptr, bytes.len, bytes.bytes);

	(void)mem_free(bytes.bytes);
	for (size_t i = 0; i < reply->n_changes; i++)
		found |= reply->changes[i]->claimed_ns ||
			 reply->changes[i]->urgent_ns >= reply->changes[i]->since_ns;
	return found;
}

static void require_one_moment(void)
{
	if (is_being_sent())
		return;
	require(stored_state() != TORN, "the database and its log do not fit");
	keep_remains(true);
}

/* ---- the program ---- */

static void pause_briefly(void)
{
	fiber_sleep((int64_t)below(below(20) ? 60 * NS_PER_MS : 3 * NS_PER_S));
}

static void write_page(uint64_t page, int number)
{
	uint64_t offset = page * DIGITS;

	must(volume_write(db.database, nullptr, &offset, (const uint8_t *)text_of("%0*d", DIGITS, number).s,
			  DIGITS));
	must(volume_sync(db.database));
}

static void write_pages(int number)
{
	for (uint64_t page = 0; page < 2; page++) {
		write_page(page, number);
		pause_briefly();
	}
}

static void begin_log(void)
{
	must(open_path(enter(0), db.log_path, true, &db.log));
	must(append(db.log, text_of("%0*d", DIGITS, db.committed).s));
	must(volume_sync(db.log));
	db.logged = 0;
}

static void end_log(void)
{
	if (db.keeps_log)
		must(volume_truncate(db.log, nullptr, 0, false));
	must(volume_sync_closed(db.log));
	volume_close(TAKE(db.log), true);
	if (!db.keeps_log)
		must(remove_path(enter(0), db.log_path, false));
}

static void commit(void)
{
	if (!db.log)
		begin_log();
	if (db.has_wal) {
		must(append(db.log, "+"));
		must(volume_sync(db.log));
		db.logged++;
	} else {
		write_pages(db.committed + 1);
		end_log();
	}
	db.committed++;
}

static void checkpoint(bool closes)
{
	if (!db.log)
		return;
	write_pages(db.committed);
	if (closes) {
		end_log();
		return;
	}
	must(volume_truncate(db.log, nullptr, 0, false));
	must(append(db.log, text_of("%0*d", DIGITS, db.committed).s));
	must(volume_sync(db.log));
	db.logged = 0;
}

static void *run_program(UNUSED void *nothing)
{
	while (!db.stops) {
		must(open_path(enter(0), DATABASE, true, &db.database));
		for (uint64_t left = 1 + below(60); left && !db.stops; left--) {
			commit();
			pause_briefly();
			if (db.logged > (int)below(40))
				checkpoint(false);
		}
		checkpoint(true);
		must(volume_sync_closed(db.database));
		volume_close(TAKE(db.database), true);
		if (!below(10)) {
			fibers.current->group = 0;
			has_killed_worker = true;
			node_restart(0);
		}
		pause_briefly();
	}
	return nullptr;
}

/* ---- scenarios ---- */

static NsReply *ask_other_node(NsRequest q)
{
	NsReply *reply = nullptr;

	must(volume_send(enter(1), nullptr, q, &reply));
	return reply;
}

/* False if it has stopped at a change that makes no progress. */
static bool flush(bool outlasts_errors)
{
	int committed = db.committed;
	CLEANUP(ns_reply_free) NsReply *begun = ask_other_node((NsRequest){NS_REQUEST(FLUSH)});

	for (;; fiber_sleep(NS_PER_S / 4)) {
		CLEANUP(ns_reply_free)
		NsReply *now = ask_other_node((NsRequest){NS_REQUEST(FLUSHED), .time_ns = begun->now_ns});

		require_one_moment();
		if (!now->pending)
			break;
		if (!now->count && now->n_changes && !outlasts_errors)
			return false;
		require(fibers.now_ns - begun->now_ns < 400 * NS_PER_S, "the flush never ends");
	}
	require(db.newest_stored >= committed, "a flush after transaction %d has stored only %d", committed,
		db.newest_stored);
	db.flushed = committed;
	return true;
}

static struct fiber *start_program(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.one_lost_reply_in = 200;
	db.has_wal = below(2);
	db.log_path = db.has_wal ? DATABASE "-wal" : DATABASE "-journal";
	db.keeps_log = !below(4);
	must(make_directory(enter(0), "app"));
	save(enter(0), DATABASE, "00000000");
	converge();
	if (below(2))
		world_use_delegations();
	world.check = note_stored_state;
	fibers.current->group = 0; /* or it would end with the worker of node 0 */
	return fiber_start(1, run_program, nullptr);
}

static void end_program(struct fiber *program)
{
	db.stops = true;
	fibers.current->group = 0;
	fiber_join(program);
	converge();
	require(stored_state() == db.committed && count_objects(nullptr) == 1u + db.keeps_log,
		"the last state is not stored");
	open_remains();
}

static void flush_a_busy_database(void)
{
	struct fiber *program = start_program();

	for (unsigned i = 0; i < 6; i++) {
		world.one_fault_in = below(2) * 8;
		for (uint64_t looks = below(20); looks; looks--) {
			fiber_sleep((int64_t)below(NS_PER_S / 2));
			require_one_moment();
		}
		if (!below(6))
			elect_leader();
		(void)flush(true);
	}
	end_program(program);
}

/* The prefix of the database covers its log too. */
static void flush_while_the_store_refuses(void)
{
	struct fiber *program = start_program();

	for (unsigned i = 0; i < 3; i++) {
		fiber_sleep((int64_t)below(3 * NS_PER_S));
		world.refused_prefix = below(2) ? db.log_path : DATABASE;
		world.refused_verbs = below(4) ? 0 : VERB_PUT | VERB_COPY | VERB_DELETE;
		(void)flush(false);
		world.refused_prefix = nullptr;
		world.refused_verbs = 0;
		(void)flush(true);
	}
	end_program(program);
}

static void *checkpoint_soon(UNUSED void *nothing)
{
	fiber_sleep(NS_PER_S);
	checkpoint(false);
	return nullptr;
}

/* Only the log is pending when the flush begins, but the database has changed too by the time that it is claimed. */
static void checkpoint_during_a_flush(void)
{
	world.spec.write.mode = WRITE_BACK;
	db.has_wal = true;
	db.log_path = DATABASE "-wal";
	must(make_directory(enter(0), "app"));
	save(enter(0), DATABASE, "00000000");
	converge();
	world.check = note_stored_state;
	world.upload_ns_per_byte = 3 * NS_PER_S;
	must(open_path(enter(0), DATABASE, true, &db.database));
	commit();
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(FLUSH)}));
	fiber_sleep(5 * NS_PER_S);
	commit();
	(void)fiber_start(1, checkpoint_soon, nullptr);
	(void)flush(true);
}

static void require_sound(UNUSED const struct object *former)
{
	require(!object_at(DATABASE) || object_at(db.log_path) || stored_state() != TORN,
		"the store has half a transaction without its journal");
}

static int64_t delay_one_content_request(const NsRequest *q)
{
	if (q->op != NS_OP(CONTENT) || fibers.current == db.program)
		return 0;
	world.delay_ns = nullptr;
	return 5 * NS_PER_S;
}

static int64_t delay_records(const NsRequest *q)
{
	return q->delegation_sequence ? 3 * NS_PER_S : 0;
}

/* The database is claimed alone, and its content is asked for in the middle of the next transaction. */
static void begin_a_transaction_after_the_claim(void)
{
	world.spec.write.mode = WRITE_BACK;
	db.log_path = DATABASE "-journal";
	must(make_directory(enter(0), "app"));
	save(enter(0), DATABASE, "00000000");
	converge();
	must(open_path(enter(0), DATABASE, true, &db.database));
	db.program = fibers.current;
	world.check = require_sound;
	world.delay_ns = delay_one_content_request;
	must(volume_write(db.database, nullptr, &(uint64_t){PADDING}, (const uint8_t *)"end", 3));
	must(volume_sync(db.database));
	(void)ns_reply_free(ask_other_node((NsRequest){NS_REQUEST(FLUSH)}));
	for (int64_t end_ns = fibers.now_ns + 60 * NS_PER_S; world.delay_ns; fiber_sleep(NS_PER_MS))
		require(fibers.now_ns < end_ns, "the database is not claimed");
	begin_log();
	write_page(0, 1);
	fiber_sleep(20 * NS_PER_S);
	(void)flush(true);
	require(object_at(DATABASE)->large && stored_state() == 0, "the transaction is not stored");
}

/* A node answers for the names in the directory, and is slow to send the record of the journal. */
static void log_only_the_journal(void)
{
	world.spec.write.mode = WRITE_BACK;
	db.log_path = DATABASE "-journal";
	must(make_directory(enter(0), "app"));
	converge();
	save(enter(0), DATABASE, "00000000"); /* a new file waits for no delegation in the order */
	must(open_path(enter(0), DATABASE, true, &db.database));
	world.check = require_sound;
	world.delay_ns = delay_records;
	world_use_delegations();
	begin_log();
	enter(0)->all->config.burst_files = VOLUME_BURST_FILES; /* the database is not adopted */
	write_page(0, 1);
	(void)ns_reply_free(ask_other_node((NsRequest){NS_REQUEST(FLUSH)}));
	fiber_sleep(20 * NS_PER_S);
	(void)flush(true);
	require(object_at(db.log_path) && stored_state() == 0, "the transaction is not stored");
}

/* Each database replaces an object, and so waits for the new logs of both. */
static void close_databases_that_keep_their_logs(void)
{
	static const char *const paths[] = {"a-journal", "b.wal", "latest", "a", "b"};

	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", nullptr, true);
	store_set("b", "old", nullptr, true);
	world.upload_ns_per_byte = (int64_t)below(NS_PER_S);
	for (size_t i = 0, first = below(LENGTH(paths)); i < LENGTH(paths); i++)
		save(enter((unsigned)below(NODES)), paths[(first + i) % LENGTH(paths)], "new");
	fiber_sleep(120 * NS_PER_S);
	require(count_objects("new") == LENGTH(paths), "the changes wait for each other");
	converge();
}

/* Another client replaces a file that was looked up by its name alone, and a request of the check for its partner may fail. */
static void check_a_replaced_file(void)
{
	const char *path = below(2) ? DATABASE : DATABASE "-wal";
	NsInode n;

	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	store_set(path, "seen", nullptr, true);
	if (below(2))
		store_set(strcmp(path, DATABASE) == 0 ? DATABASE "-wal" : DATABASE, "partner", nullptr, true);
	require_reads(1, path, "seen");
	must(find(enter(1), path, &n));
	store_set(path, "unseen", nullptr, true);
	world.one_fault_in = below(2) * 3;
	(void)!mirror_check_pairs_at(enter(1), (struct volume_name){n.id, ""}, false);
	world.one_fault_in = 0;
	CLEANUP(ns_reply_free) NsReply *known = ask((NsRequest){NS_REQUEST(LOOKUP), .inode = n.id});

	require(known->inode && known->inode->size == strlen("seen"), "the check has replaced the file");
}

SCENARIO(a_flush_stores_one_moment, flush_a_busy_database, SCHEDULES / 5)
SCENARIO(a_later_checkpoint_joins_the_flush, checkpoint_during_a_flush, SCHEDULES / 20)
SCENARIO(a_refusal_ends_the_flush, flush_while_the_store_refuses, SCHEDULES / 10)
SCENARIO(a_check_imports_nothing, check_a_replaced_file, SCHEDULES / 10)
SCENARIO(a_claim_sends_no_later_transaction, begin_a_transaction_after_the_claim, SCHEDULES / 20)
SCENARIO(a_journal_in_a_delegation_goes_first, log_only_the_journal, SCHEDULES / 10)
SCENARIO(the_order_forms_no_cycle, close_databases_that_keep_their_logs, SCHEDULES / 5)

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_flush_stores_one_moment),
		cmocka_unit_test(a_later_checkpoint_joins_the_flush),
		cmocka_unit_test(a_refusal_ends_the_flush),
		cmocka_unit_test(a_check_imports_nothing),
		cmocka_unit_test(a_claim_sends_no_later_transaction),
		cmocka_unit_test(a_journal_in_a_delegation_goes_first),
		cmocka_unit_test(the_order_forms_no_cycle),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
