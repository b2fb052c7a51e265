/*
 * In the world of simulation_test.c: each recovery runs once for each of its file system calls, which then fails, begins 20 seconds
 * of failures, or meets a power cut. In the end each acknowledged file is in the store, or `larder pending` can save it.
 *
 * LARDER_STRIDE=1 takes every call. CALL=N and FAULT=N repeat one run, with its SEED.
 */
#include "cache-node/datasets/catch_up.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/staging/delete.h"
#include "cache-node/write/test_disk.h"
#include "cache-node/write/test_faults.h"

#define FILES       3u
#define RECOVERY_NS (100 * NS_PER_S)

static int64_t last_restore_ns; /* as the masters give it for a deleted dataset */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
WRAP_DISK(datasets_caught_up);
WRAP_DISK(datasets_open_channel);

bool __wrap_datasets_caught_up(UNUSED struct datasets *all)
{
	return true;
}

static int answer_as_deleted(UNUSED struct namespace_channel *channel, UNUSED bool mutation,
			     struct slice request, UNUSED unsigned timeout_ms, struct namespace_reply *ret,
			     UNUSED struct err *err)
{
	NsRequest *q = larder__ns__request__unpack(nullptr, request.len, request.p);
	const NsReply reply = {NS_INIT(reply), .oldest_ns = last_restore_ns,
			       .totals = &(NsTotals){NS_INIT(totals)}};
	bool is_answered = q->op == NS_OP(LAST_RESTORE);

	larder__ns__request__free_unpacked(q, nullptr);
	if (!is_answered)
		return -ENOENT;
	ret->bytes = mem_alloc(larder__ns__reply__get_packed_size(&reply));
	ret->len = larder__ns__reply__pack(&reply, ret->bytes);
	return 0;
}

struct dataset_channel __wrap_datasets_open_channel(struct datasets *all, uint64_t id)
{
	return (struct dataset_channel){{id, answer_as_deleted}, all};
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* ---- steps ---- */

static struct text path_of(unsigned file)
{
	return text_of("out/f%u", file);
}

static void write_one(unsigned file)
{
	struct volume_file *f = nullptr;

	if (create_file(enter(0), path_of(file).s, &f) != 0)
		return;
	if (append(f, disk_payload(file).s) == 0 && volume_sync_closed(f) == 0)
		disk_acknowledge(file);
	volume_close(f, true);
}

static void *write_files(UNUSED void *arg)
{
	for (unsigned i = 0; i < FILES; i++)
		write_one(i);
	return nullptr;
}

static void write_all(void)
{
	fiber_join(fiber_start(1, write_files, nullptr));
	require(disk.ledger == (1u << FILES) - 1, "a write has failed");
}

static void start(uint32_t replicas, bool uses_log)
{
	struct volume_file *first = nullptr;
	NsInode n;

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.replicas = replicas;
	world.one_lost_reply_in = UINT64_MAX;
	world.store_never_stalls = true;
	disk_start();
	if (uses_log)
		world_use_delegations();
	for (unsigned i = 0; i < NODES; i++)
		(void)find(enter(i), "out", &n);
	fiber_sleep(NS_PER_S); /* both have a session by then */
	must(make_directory(enter(0), "out"));
	/* Unlike save(), this never takes so long that the delegation ends. */
	must(create_file(enter(0), "out/first", &first));
	must(append(first, "first"));
	must(volume_sync_closed(first));
	volume_close(first, true);
	fibers.current->group = 0;
}

/* The masters know the delegation, but none of the files. */
static void write_only_to_log(uint32_t replicas)
{
	start(replicas, true);
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	write_all();
	fibers_kill(1);
	world.nodes[0].cut_off_until_ns = 0;
}

static void *restart(void *node)
{
	node_restart((unsigned)((struct node *)node - world.nodes));
	return nullptr;
}

static void *restart_after_power_cut(void *node)
{
	while (!disk.wants_power_cut)
		fiber_wait(&disk, INT64_MAX);
	disk.group = 0;
	disk_cut_power((unsigned)((struct node *)node - world.nodes));
	return restart(node);
}

static void arm(unsigned node)
{
	disk.group = node + 1;
	(void)fiber_start(0, restart_after_power_cut, &world.nodes[node]);
}

/* The step runs on node 0, and may be ended by a power cut. */
static void run_step(void *(*step)(void *node))
{
	(void)fiber_start(1, step, &world.nodes[0]);
	fiber_sleep(RECOVERY_NS);
}

static void restore_masters(struct kv *backup)
{
	ELSEWHERE(must(namespace_restore(backup, NAMESPACE, fibers.now_ns)));
	world.kv = backup;
	elect_leader();
}

/* The nodes get a new dataset, and no longer have one for their staged data. */
static void forget_dataset(void)
{
	fibers_kill(2);
	world.channel.dataset = world.spec.write.namespace_id = NAMESPACE + 1;
}

/* ---- the verdict ---- */

/* As `larder pending --orphan`. NULL after an error; the caller frees the reply. */
static Larder__V1__PendingReply *ask_orphans(Larder__V1__PendingRequest__Action action, char *id)
{
	Larder__V1__PendingRequest q = LARDER__V1__PENDING_REQUEST__INIT;
	Larder__V1__PendingReply *reply = nullptr;

	q.action = action;
	q.orphan = id;
	return orphans_handle(world.nodes[0].volumes, &q, &reply, &(struct err){}) == 0 ? reply : nullptr;
}

/* Copies the id of the orphan that has the content of @file. */
static bool find_orphan(unsigned file, struct text *ret_id)
{
	Larder__V1__PendingReply *all = ask_orphans(LARDER__V1__PENDING_REQUEST__ACTION__LIST, ns_text(""));
	const struct text wanted = disk_payload(file);
	bool found = false;

	for (size_t i = 0; all && !found && i < all->n_orphans; i++) {
		Larder__V1__PendingReply *saved =
			ask_orphans(LARDER__V1__PENDING_REQUEST__ACTION__READ, all->orphans[i]->id);

		found = saved && saved->data.len == strlen(wanted.s) &&
			memcmp(saved->data.data, wanted.s, saved->data.len) == 0;
		*ret_id = text_of("%s", all->orphans[i]->id);
		larder__v1__pending_reply__free_unpacked(saved, nullptr);
	}
	larder__v1__pending_reply__free_unpacked(all, nullptr);
	return found;
}

static void heal(void)
{
	disk.group = 0;
	fiber_sleep(RECOVERY_NS);
}

static void require_stored(void)
{
	heal();
	for (unsigned i = 0; i < FILES; i++)
		require(!(disk.ledger & 1u << i) || is_stored(path_of(i).s, disk_payload(i).s),
			"the acknowledged file %u is not stored", i);
}

static void require_stored_or_listed(void)
{
	heal();
	(void)enter(0);
	for (unsigned i = 0; i < FILES; i++)
		require(!(disk.ledger & 1u << i) || count_objects(disk_payload(i).s) ||
				find_orphan(i, &(struct text){}),
			"the acknowledged file %u is neither stored nor an orphan", i);
	disk_check_ledger("the", "end");
}

/* ---- scenarios ---- */

static void write_with_log(void)
{
	start(1, true);
	arm(0);
	run_step(write_files);
	require_stored();
}

static void write_without_log(void)
{
	start(1, false);
	arm(0);
	run_step(write_files);
	require_stored();
}

static void worker_is_killed(void)
{
	write_only_to_log(1);
	arm(0);
	run_step(restart);
	require_stored();
}

static void power_is_cut(void)
{
	write_only_to_log(1);
	disk_cut_power(0);
	arm(0);
	run_step(restart);
	require_stored();
}

static void replica_takes_over(void)
{
	write_only_to_log(2);
	world.nodes[0].is_away = true;
	arm(1);
	fiber_sleep(RECOVERY_NS);
	require_stored();
}

static void give_log_up(bool cuts_power)
{
	write_only_to_log(1);
	if (cuts_power)
		disk_cut_power(0);
	world.nodes[0].is_away = true;
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	CLEANUP(ns_reply_free) NsReply *reply = nullptr;

	must(volume_send(enter(1), nullptr, (NsRequest){NS_REQUEST(DISCARD), .path = ns_text("out/.")},
			 &reply));
	fibers.current->group = 0;
}

static void bring_log_back(void)
{
	world.nodes[0].is_away = false;
	world.nodes[0].gone_ns = 0;
	arm(0);
	run_step(restart);
	require_stored_or_listed();
}

static void log_is_late(void)
{
	give_log_up(false);
	bring_log_back();
}

static void log_is_late_after_power_cut(void)
{
	give_log_up(true);
	bring_log_back();
}

static void log_is_forgotten(void)
{
	CLEANUP(ns_reply_free) NsReply *reply = nullptr;

	give_log_up(true);
	fibers.frozen_until_ns[2] = fibers.now_ns + 2 * NS_UNRETURNED_KEPT_NS;
	fiber_sleep(2 * NS_UNRETURNED_KEPT_NS);
	must(volume_send(enter(1), nullptr, (NsRequest){NS_REQUEST(SWEEP)}, &reply));
	fibers.current->group = 0;
	bring_log_back();
}

static void masters_are_restored(void)
{
	start(1, false);
	struct kv *backup = copy_of_records();

	world.refused_prefix = "out/f";
	write_all();
	restore_masters(backup);
	arm(0);
	fiber_sleep(RECOVERY_NS);
	require_stored_or_listed();
}

static void masters_are_restored_after_power_cut(void)
{
	struct kv *backup = copy_of_records();

	start(1, true);
	world.refused_prefix = "out/f";
	write_all();
	disk_cut_power(0);
	restore_masters(backup);
	arm(0);
	run_step(restart);
	require_stored_or_listed();
}

static void newer_backup_follows(void)
{
	start(1, false);
	struct kv *older = copy_of_records();

	world.refused_prefix = "out/f";
	write_all();
	struct kv *newer = copy_of_records();

	restore_masters(older);
	fiber_sleep(RECOVERY_NS);
	world.refused_prefix = nullptr;
	restore_masters(newer);
	arm(0);
	fiber_sleep(RECOVERY_NS);
	require_stored_or_listed();
}

static void *discard_first_orphan(void *node)
{
	struct text id;

	(void)restart(node);
	if (!find_orphan(0, &id))
		return nullptr;
	disk.ledger &= ~UINT64_C(1);
	larder__v1__pending_reply__free_unpacked(
		ask_orphans(LARDER__V1__PENDING_REQUEST__ACTION__DISCARD, id.s), nullptr);
	return nullptr;
}

static void masters_are_lost(void)
{
	write_only_to_log(1);
	disk_cut_power(0);
	forget_dataset();
	arm(0);
	run_step(discard_first_orphan);
	require_stored_or_listed();
}

static void *prune(void *node)
{
	(void)restart(node);
	volumes_prune(((struct node *)node)->volumes);
	volumes_prune(((struct node *)node)->volumes);
	return nullptr;
}

static void dataset_is_deleted_after_restore(void)
{
	write_only_to_log(1);
	disk_cut_power(0);
	forget_dataset();
	last_restore_ns = fibers.now_ns;
	arm(0);
	run_step(prune);
	require_stored_or_listed();
}

static void *gather(void *node)
{
	atomic_bool stops = false;

	(void)restart(node);
	(void)!staging_gather(volume_blobs(((struct node *)node)->volume), &stops);
	return nullptr;
}

/* Its former disk has a log, and the blob of a file that the store refuses. */
static void disk_is_replaced(void)
{
	struct node *n = &world.nodes[0];

	world.refused_prefix = "out/f";
	start(1, true);
	write_one(0);
	fibers.current->group = 0;
	fiber_sleep(10 * NS_PER_S);
	write_one(1);
	fibers.current->group = 0;
	disk_cut_power(0);
	CHECK(mkdirat(n->root_fd, "new", 0700) == 0);
	disk_start();
	n->layout = (struct staging_layout){.other_fds = {n->root_fd}, .other_count = 1, .gathers = true};
	n->dir_fd = openat(n->root_fd, "new", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	arm(0);
	run_step(gather);
	world.refused_prefix = nullptr;
	disk.group = 0;
	fiber_sleep(NS_PER_S);
	if (volume_blobs(n->volume)->has_unopened_place) { /* as the advice of larder pending says */
		disk_check_ledger("the start without", "a disk");
		run_step(gather);
	}
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(FLUSH)}));
	fibers.current->group = 0;
	require_stored();
}

/* ---- the gate alone: the recoveries above have a further copy, or check a second time ---- */

#define GATE_BLOB    "0000000000000001-1"
#define GATE_SEGMENT STAGING_LOG_PREFIX "1"

static int gate_fd;

static void write_payload(const char *name)
{
	CLEANUP(fd_close) int fd = openat(gate_fd, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	must(fd_pwrite_full(fd, disk_payload(0).s, strlen(disk_payload(0).s), 0));
}

/* A write is durable only in a log segment, and its blob is not synced yet. */
static void use_gate(void *(*step)(void *node))
{
	int root_fd = world.nodes[0].root_fd;

	fibers_kill(1);
	CHECK(mkdirat(root_fd, "gate", 0700) == 0 && mkdirat(root_fd, "gate/staged", 0700) == 0);
	gate_fd = openat(root_fd, "gate/staged", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	write_payload(GATE_SEGMENT);
	disk_start();
	write_payload(GATE_BLOB);
	disk_acknowledge(0);
	disk.group = 1;
	run_step(step);
	require(disk.fails_at || faccessat(gate_fd, GATE_SEGMENT, F_OK, 0) != 0, "the segment has stayed");
}

static void *checkpoint_segment(UNUSED void *node)
{
	(void)!staging_delete(gate_fd, GATE_SEGMENT, proof_of_checkpoint(0, syncfs(gate_fd)));
	return nullptr;
}

static void *orphan_blob(UNUSED void *node)
{
	if (staging_delete(gate_fd, GATE_BLOB, proof_of_orphan(NAMESPACE, 1)) == 0)
		(void)!staging_delete(gate_fd, GATE_SEGMENT, proof_of_checkpoint(0, 0));
	return nullptr;
}

static void segment_is_checkpointed(void)
{
	use_gate(checkpoint_segment);
}

static void blob_is_orphaned(void)
{
	use_gate(orphan_blob);
}

/* ---- the sweep ---- */

static uint64_t number_from(const char *variable, uint64_t usual)
{
	const char *text = getenv(variable);

	return text ? strtoull(text, nullptr, 10) : usual;
}

#if defined(__SANITIZE_ADDRESS__) || defined(FIBERS_WITH_TSAN)
#define USUAL_STRIDE 151
#else
#define USUAL_STRIDE (getenv("LARDER_FEW_SEEDS") ? 151 : 19)
#endif

static void sweep(void (*scenario)(void), uint64_t usual_stride)
{
	struct schedule s = {.scenario = scenario,
			     .seed = number_from("SEED", number_from("LARDER_FIRST_SEED", 1))};
	uint64_t stride = number_from("LARDER_STRIDE", usual_stride);

	disk.fails_at = (unsigned)number_from("CALL", 0);
	disk.fault = (enum disk_fault)number_from("FAULT", FAULT_ONCE);
	world.verbose = disk.fails_at != 0;
	*disk.calls = 0;
	if (!passes(&s))
		fail_msg("SEED=%" PRIu64, s.seed);
	unsigned calls = disk.fails_at || getenv("LARDER_RECORD") ? 0 : *disk.calls;

	assert_true(*disk.calls > 0);
	print_message("seed %" PRIu64 ": %u calls\n", s.seed, calls);
	for (uint64_t run = s.seed % stride; run < (uint64_t)calls * DISK_FAULTS; run += stride) {
		disk.fault = (enum disk_fault)(run / calls);
		disk.fails_at = (unsigned)(run % calls) + 1;
		*disk.calls = 0;
		if (!passes(&s))
			fail_msg("SEED=%" PRIu64 " CALL=%u FAULT=%u", s.seed, disk.fails_at, disk.fault);
	}
}

#define SWEEP(name, scenario)                  \
	static void name(UNUSED void **state)  \
	{                                      \
		sweep(scenario, USUAL_STRIDE); \
	}

/* docs/semantics.md#a-closed-or-synced-file-is-safe */
SWEEP(a_write_to_the_log_is_safe_or_fails, write_with_log)
SWEEP(a_write_to_a_blob_is_safe_or_fails, write_without_log)
SWEEP(the_log_of_a_killed_worker_is_sent, worker_is_killed)
SWEEP(the_log_is_sent_after_a_power_cut, power_is_cut)
SWEEP(the_log_of_a_replica_is_sent, replica_takes_over)
SWEEP(late_records_become_orphans, log_is_late)
SWEEP(late_records_become_orphans_after_a_power_cut, log_is_late_after_power_cut)
SWEEP(forgotten_records_become_orphans, log_is_forgotten)
SWEEP(restore_leaves_orphans, masters_are_restored)
SWEEP(restore_leaves_orphans_of_a_log, masters_are_restored_after_power_cut)
SWEEP(orphans_return_with_a_newer_backup, newer_backup_follows)
SWEEP(discarding_one_orphan_leaves_the_others, masters_are_lost)
SWEEP(pruning_after_a_restore_leaves_orphans, dataset_is_deleted_after_restore)
SWEEP(moving_to_another_disk_loses_nothing, disk_is_replaced)

static void the_gate_takes_no_failed_step(UNUSED void **state)
{
	sweep(segment_is_checkpointed, 1);
	sweep(blob_is_orphaned, 1);
}

/* The disk fails to read a restored file for its upload. */
static void an_unreadable_blob_is_not_lost_by_a_restore(UNUSED void **state)
{
	disk.fault = FAULT_LASTING;
	for (disk.fails_at = 60; disk.fails_at < 66; disk.fails_at++) {
		*disk.calls = 0;
		run_regression_seed(newer_backup_follows, 4711);
	}
}

static void a_disk_that_failed_to_open_is_used_after_a_restart(UNUSED void **state)
{
	disk.fault = FAULT_ONCE;
	for (disk.fails_at = 11; disk.fails_at < 13; disk.fails_at++) {
		*disk.calls = 0;
		run_regression_seed(disk_is_replaced, 4711);
	}
}

static void a_directory_is_synced_after_a_failed_attempt(UNUSED void **state)
{
	disk.fault = FAULT_LASTING;
	disk.fails_at = 2;
	*disk.calls = 0;
	run_regression_seed(disk_is_replaced, 4711);
}

/* The disk fails to write a blob from the log, and the empty file becomes an orphan before the whole one does. */
static void a_fragment_does_not_stand_for_its_blob(UNUSED void **state)
{
	disk.fault = FAULT_ONCE;
	for (disk.fails_at = 32; disk.fails_at < 37; disk.fails_at++) {
		*disk.calls = 0;
		run_regression_seed(masters_are_restored_after_power_cut, 4711);
	}
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_write_to_the_log_is_safe_or_fails),
		cmocka_unit_test(a_write_to_a_blob_is_safe_or_fails),
		cmocka_unit_test(the_log_of_a_killed_worker_is_sent),
		cmocka_unit_test(the_log_is_sent_after_a_power_cut),
		cmocka_unit_test(the_log_of_a_replica_is_sent),
		cmocka_unit_test(late_records_become_orphans),
		cmocka_unit_test(late_records_become_orphans_after_a_power_cut),
		cmocka_unit_test(forgotten_records_become_orphans),
		cmocka_unit_test(restore_leaves_orphans),
		cmocka_unit_test(restore_leaves_orphans_of_a_log),
		cmocka_unit_test(orphans_return_with_a_newer_backup),
		cmocka_unit_test(discarding_one_orphan_leaves_the_others),
		cmocka_unit_test(pruning_after_a_restore_leaves_orphans),
		cmocka_unit_test(moving_to_another_disk_loses_nothing),
		cmocka_unit_test(the_gate_takes_no_failed_step),
		cmocka_unit_test(an_unreadable_blob_is_not_lost_by_a_restore),
		cmocka_unit_test(a_disk_that_failed_to_open_is_used_after_a_restart),
		cmocka_unit_test(a_directory_is_synced_after_a_failed_attempt),
		cmocka_unit_test(a_fragment_does_not_stand_for_its_blob),
	};

	disk.calls =
		mmap(nullptr, sizeof *disk.calls, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	CHECK(disk.calls != MAP_FAILED);
	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
