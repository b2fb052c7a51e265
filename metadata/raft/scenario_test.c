/* Whole stories, compared as text: who said what to whom. */
#include "metadata/raft/test_rig.h"

static void first_election(void **state)
{
	struct rig *g = rig_new(3);
	rig_timeout(g, 1);
	rig_expect(g, "1>2 pre-vote t2 1/1\n"
		      "1>3 pre-vote t2 1/1\n");
	rig_flush(g);
	rig_expect(g, "2>1 pre-vote-resp t2\n"
		      "3>1 pre-vote-resp t2\n"
		      "1>2 vote t2 1/1\n"
		      "1>3 vote t2 1/1\n"
		      "2>1 vote-resp t2\n"
		      "3>1 vote-resp t2\n"
		      "1>2 append t2 1/1 +1 c1\n"
		      "1>3 append t2 1/1 +1 c1\n"
		      "2>1 append-resp t2 2\n"
		      "3>1 append-resp t2 2\n"
		      "1>2 append t2 2/2 +0 c2\n"
		      "1>3 append t2 2/2 +0 c2\n"
		      "2>1 append-resp t2 2\n"
		      "3>1 append-resp t2 2\n");
	assert_int_equal(rig_propose(g, 1, "x"), 0);
	rig_flush(g);
	for (int i = 1; i <= 3; i++)
		assert_string_equal(g->applied[i], " x ");
	rig_free(g);
}

/* A vote, a request and an acknowledgement leave only after what they say is durable. */
static void durable_before_said(void **state)
{
	struct rig *g = rig_new(3);
	g->lazy[1] = g->lazy[2] = true;
	g->cut[1][3] = true;
	rig_timeout(g, 1);
	rig_flush(g);
	rig_expect(g, "1>2 pre-vote t2 1/1\n1>3 pre-vote t2 1/1\n2>1 pre-vote-resp t2\n");
	rig_persist(g, 1);
	rig_expect(g, "1>2 vote t2 1/1\n1>3 vote t2 1/1\n");
	rig_flush(g);
	rig_expect(g, "");
	rig_persist(g, 2);
	rig_expect(g, "2>1 vote-resp t2\n");
	rig_flush(g); /* the leader sends before its own write, and commits without it */
	rig_expect(g, "1>2 append t2 1/1 +1 c1\n1>3 append t2 1/1 +1 c1\n");
	rig_persist(g, 2);
	rig_expect(g, "2>1 append-resp t2 2\n");
	rig_flush(g);
	assert_int_equal(raft_status(g->m[1]).commit, 1); /* one durable copy of three */
	rig_persist(g, 1);
	assert_int_equal(raft_status(g->m[1]).commit, 2);
	rig_flush(g);
	assert_int_equal(raft_status(g->m[2]).commit, 2);
	rig_free(g);
}

/* Committed by the others, but nothing is applied before it is durable here. */
static void applied_only_when_durable(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	g->lazy[1] = true;
	assert_int_equal(rig_propose(g, 1, "x"), 0);
	rig_flush(g);
	assert_int_equal(raft_status(g->m[1]).commit, 3);
	assert_string_equal(g->applied[1], " ");
	assert_string_equal(g->applied[2], " x ");
	rig_persist(g, 1);
	assert_string_equal(g->applied[1], " x ");
	rig_free(g);
}

/* A member that was cut off comes back with its old term: nobody has to be elected anew [O 9.6]. */
static void pre_vote_keeps_the_leader(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	rig_isolate(g, 3, true);
	for (int i = 0; i < 5; i++) {
		g->now += 2000 * MS;
		rig_timeout(g, 3);
		rig_flush(g);
	}
	assert_int_equal(raft_status(g->m[3]).term, 2);
	assert_int_equal(raft_status(g->m[3]).role, RAFT_PRE_CANDIDATE);
	rig_isolate(g, 3, false);
	rig_timeout(g, 1);
	rig_flush(g);
	assert_int_equal(raft_status(g->m[1]).role, RAFT_LEADER);
	assert_int_equal(raft_status(g->m[3]).leader, 1);
	assert_int_equal(raft_status(g->m[3]).term, 2);
	rig_free(g);
}

/* While a leader is heard, neither votes nor pre-votes are given. */
static void lease_holds_votes_back(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	struct raft_message m = {
		.kind = RAFT_MSG_VOTE, .from = 3, .to = 2, .term = 9, .index = 2, .log_term = 2};
	assert_int_equal(rig_deliver(g, &m), 0);
	rig_expect(g, "");
	assert_int_equal(raft_status(g->m[2]).term, 2);
	m.kind = RAFT_MSG_PRE_VOTE;
	assert_int_equal(rig_deliver(g, &m), 0);
	m.to = 1;
	assert_int_equal(rig_deliver(g, &m), 0); /* the leader itself too */
	rig_expect(g, "");
	m.to = 2;
	m.kind = RAFT_MSG_VOTE;
	m.context = RAFT_FORCED;
	assert_int_equal(rig_deliver(g, &m), 0);
	rig_expect(g, "2>3 vote-resp t9\n");
	rig_free(g);
}

/* A leader that hears no majority for an election timeout steps down, and says so to those who read. */
static void check_quorum(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	rig_isolate(g, 1, true);
	assert_int_equal(rig_read(g, 1, 7), 0);
	for (int i = 0; i < 25 && raft_status(g->m[1]).role == RAFT_LEADER; i++) {
		rig_timeout(g, 1);
		rig_flush(g);
	}
	assert_int_equal(raft_status(g->m[1]).role, RAFT_FOLLOWER);
	assert_non_null(strstr(g->trace, "1 read 7: -11 at"));
	assert_null(strstr(g->trace, "read 7: 0"));
	assert_int_equal(rig_read(g, 1, 8), 0);
	assert_non_null(strstr(g->trace, "1 read 8: -11 at 0"));
	assert_int_equal(rig_propose(g, 1, "x"), -EPERM);
	rig_free(g);
}

/* Figure 8 of the paper, figure 3.7 of [O]: an entry of an older term on a majority is not committed by counting. */
static void figure_8(void **state)
{
	struct rig *g = rig_new(5);
	rig_elect(g, 1);
	for (uint64_t i = 3; i <= 5; i++)
		rig_isolate(g, i, true);
	assert_int_equal(rig_propose(g, 1, "old"), 0); /* term 2: on 1 and 2 */
	rig_flush(g);
	/* 1 fails, 2 cannot lead; 5 does, by 3 and 4, and appends where nobody sees it. */
	for (uint64_t i = 1; i <= 5; i++)
		rig_isolate(g, i, i <= 2);
	g->term_max = 2;
	g->now += 3000 * MS;
	for (uint64_t i = 1; i <= 4; i++)
		rig_timeout(g, i);
	rig_drop(g);
	rig_timeout(g, 5);
	while (raft_status(g->m[5]).role != RAFT_LEADER)
		rig_deliver_first(g);
	rig_drop(g);
	rig_isolate(g, 5, true);
	/* 1 leads again, by 2 and 3. Now "old" gets to three of five, but nothing of its new term does. */
	rig_isolate(g, 1, false);
	rig_isolate(g, 2, false);
	rig_isolate(g, 4, true);
	g->cut[1][5] = g->cut[2][5] = g->cut[3][5] = true;
	while (raft_status(g->m[1]).role != RAFT_LEADER) {
		g->now += 3000 * MS;
		rig_timeout(g, 1);
		rig_flush(g);
	}
	for (int i = 0; i < 3; i++) {
		rig_timeout(g, 1);
		rig_flush(g);
	}
	assert_int_equal(raft_status(g->m[3]).last, 3);
	assert_string_equal(g->applied[1], " "); /* on a majority, and yet not committed */
	g->term_max = 0;
	for (int i = 0; i < 3; i++) {
		rig_timeout(g, 1);
		rig_flush(g);
	}
	assert_string_equal(g->applied[1], " old  ");
	assert_string_equal(g->applied[3], " old  ");
	rig_free(g);
}

static void transfer(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	struct raft_event e = {.kind = RAFT_TRANSFER, .peer = 2};
	assert_int_equal(rig_step(g, 1, &e), 0);
	assert_int_equal(rig_propose(g, 1, "x"), -EBUSY);
	assert_int_equal(rig_step(g, 1, &e), 0); /* the same again is no error, another is */
	e.peer = 3;
	assert_int_equal(rig_step(g, 1, &e), -EBUSY);
	rig_flush(g);
	rig_expect(g, "1>2 timeout-now t2\n"
		      "2>1 vote t3 2/2 forced\n"
		      "2>3 vote t3 2/2 forced\n"
		      "1>2 vote-resp t3\n"
		      "3>2 vote-resp t3\n"
		      "2>1 append t3 2/2 +1 c2\n"
		      "2>3 append t3 2/2 +1 c2\n"
		      "1>2 append-resp t3 3\n"
		      "3>2 append-resp t3 3\n"
		      "2>1 append t3 3/3 +0 c3\n"
		      "2>3 append t3 3/3 +0 c3\n"
		      "1>2 append-resp t3 3\n"
		      "3>2 append-resp t3 3\n");
	assert_int_equal(raft_status(g->m[2]).role, RAFT_LEADER);
	/* To one that lags: first its log, then the office. */
	e.peer = 3;
	rig_isolate(g, 3, true);
	assert_int_equal(rig_propose(g, 2, "y"), 0);
	rig_flush(g);
	rig_isolate(g, 3, false);
	assert_int_equal(rig_step(g, 2, &e), 0);
	rig_timeout(g, 2);
	rig_flush(g);
	assert_int_equal(raft_status(g->m[3]).role, RAFT_LEADER);
	/* It fails: after an election timeout proposals are taken again. */
	rig_isolate(g, 1, true);
	e.peer = 1;
	assert_int_equal(rig_step(g, 3, &e), 0);
	for (int i = 0; i < 12; i++) {
		rig_timeout(g, 3);
		rig_flush(g);
	}
	assert_int_equal(raft_status(g->m[3]).role, RAFT_LEADER);
	assert_int_equal(rig_propose(g, 3, "z"), 0);
	rig_free(g);
}

static void learner_promotion(void **state)
{
	struct rig *g = rig_new(1);
	rig_elect(g, 1);
	assert_int_equal(rig_change(g, 1, RAFT_ADD_VOTER, 2), -EINVAL); /* a learner first */
	assert_int_equal(rig_change(g, 1, RAFT_ADD_LEARNER, 2), 0);
	assert_int_equal(rig_change(g, 1, RAFT_ADD_LEARNER, 2), -EEXIST);
	rig_drop(g);
	rig_start(g, 2, &(struct raft_start){.hard = {0}});
	assert_int_equal(raft_deadline(g->m[2]), INT64_MAX);           /* it campaigns never */
	assert_int_equal(rig_change(g, 1, RAFT_ADD_VOTER, 2), -EBUSY); /* it has nothing yet */
	g->trace[0] = 0;
	rig_timeout(g, 1);
	rig_flush(g);
	rig_expect(g, "1>2 heartbeat t2\n"); /* it has to write down the term first */
	rig_timeout(g, 1);
	rig_flush(g);
	rig_expect(g, "1>2 heartbeat t2\n"
		      "2>1 heartbeat-resp t2\n"
		      "1>2 append t2 3/2 +0 c3\n"
		      "2>1 append-resp t2 3 no 0/0\n"
		      "1>2 snapshot t2 1/1\n"
		      "2>1 append-resp t2 1\n"
		      "1>2 append t2 1/1 +2 c3\n"
		      "2>1 append-resp t2 3\n");
	assert_int_equal(rig_change(g, 1, RAFT_ADD_VOTER, 2), 0);
	rig_flush(g);
	struct raft_members m;
	raft_members(g->m[2], &m);
	assert_int_equal(m.count, 2);
	assert_false(m.m[1].learner);
	assert_int_equal(raft_status(g->m[2]).members_index, 4);
	/* Two voters now: nothing is committed without both. */
	rig_isolate(g, 2, true);
	assert_int_equal(rig_propose(g, 1, "x"), 0);
	rig_flush(g);
	assert_int_equal(raft_status(g->m[1]).commit, 4);
	rig_free(g);
}

static void reads_share_a_round(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	assert_int_equal(rig_read(g, 1, 1), 0); /* begins a round */
	assert_int_equal(rig_read(g, 1, 2), 0); /* these came after it began */
	assert_int_equal(rig_read(g, 1, 3), 0);
	rig_expect(g, "1>2 heartbeat t2\n1>3 heartbeat t2\n");
	rig_flush(g);
	rig_expect(g, "2>1 heartbeat-resp t2\n"
		      "3>1 heartbeat-resp t2\n"
		      "1>2 heartbeat t2\n"
		      "1>3 heartbeat t2\n"
		      "1 read 1: 0 at 2\n"
		      "2>1 heartbeat-resp t2\n"
		      "3>1 heartbeat-resp t2\n"
		      "1 read 2: 0 at 2\n"
		      "1 read 3: 0 at 2\n");
	/* From a follower: the leader says when its state is new enough. */
	assert_int_equal(rig_read(g, 2, 9), 0);
	rig_flush(g);
	assert_non_null(strstr(g->trace, "1>2 read-index-resp t2\n"));
	assert_non_null(strstr(g->trace, "2 read 9: 0 at 2\n"));
	rig_free(g);
}

/* A new leader knows how far its group had got only once an entry of its own is committed [O 6.4]. */
static void reads_wait_for_the_term(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	g->now += 2000 * MS;
	g->lazy[3] = true;
	rig_isolate(g, 1, true);
	rig_timeout(g, 2);
	for (int i = 0; i < 6; i++) {
		rig_flush(g);
		if (g->written[3].number && raft_status(g->m[2]).role != RAFT_LEADER)
			rig_persist(g, 3);
	}
	assert_int_equal(raft_status(g->m[2]).role, RAFT_LEADER);
	g->trace[0] = 0;
	assert_int_equal(rig_read(g, 2, 5), 0);
	assert_int_equal(rig_change(g, 2, RAFT_REMOVE, 1), -EBUSY);
	rig_flush(g);
	rig_expect(g, "");
	rig_persist(g, 3);
	rig_flush(g);
	assert_non_null(strstr(g->trace, "2 read 5: 0 at 3\n"));
	rig_free(g);
}

static void removed_leader_ends(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	assert_int_equal(rig_change(g, 1, RAFT_REMOVE, 1), 0);
	assert_int_equal(rig_change(g, 1, RAFT_REMOVE, 2), -EBUSY);
	rig_flush(g);
	assert_int_equal(raft_status(g->m[1]).role, RAFT_FOLLOWER);
	rig_elect(g, 2);
	struct raft_members m;
	raft_members(g->m[3], &m);
	assert_int_equal(m.count, 2);
	assert_int_equal(raft_deadline(g->m[1]), INT64_MAX);
	rig_free(g);
}

static void snapshot_for_one_that_lags(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	rig_isolate(g, 3, true);
	for (int i = 0; i < 20; i++) {
		assert_int_equal(rig_propose(g, 1, "x"), 0);
		rig_flush(g);
	}
	assert_int_equal(rig_index(g, 1, RAFT_COMPACT, 10), -EINVAL);
	assert_int_equal(rig_index(g, 1, RAFT_SNAPSHOT_TAKEN, 99), -EINVAL);
	assert_int_equal(rig_index(g, 1, RAFT_SNAPSHOT_TAKEN, 18), 0);
	assert_int_equal(rig_index(g, 1, RAFT_COMPACT, 15), 0);
	assert_int_equal(rig_index(g, 1, RAFT_COMPACT, 12), 0); /* an old wish */
	rig_isolate(g, 3, false);
	g->trace[0] = 0;
	rig_timeout(g, 1);
	rig_flush(g); /* a full window: an empty append finds out */
	rig_timeout(g, 1);
	rig_flush(g);
	assert_non_null(strstr(g->trace, "1>3 snapshot t2 18/2\n"));
	assert_non_null(strstr(g->trace, "3>1 append-resp t2 18\n"));
	struct raft_status s = raft_status(g->m[3]);
	assert_int_equal(s.commit, 22);
	assert_int_equal(s.first, 19);
	rig_free(g);
}

/* One whose entries rotted gets them again, and gives no vote until then. */
static void lost_entries_are_made_good(void **state)
{
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	for (int i = 0; i < 5; i++)
		assert_int_equal(rig_propose(g, 1, "x"), 0);
	rig_flush(g);
	g->m[3] = raft_free(g->m[3]);
	struct raft_start s = {
		{2, 1, 7}, {1, 1, {3, {{1, false}, {2, false}, {3, false}}}}, .lost_to = 7, .lost_term = 2};
	rig_start(g, 3, &s);
	for (uint64_t i = 2; i <= 3; i++)
		assert_int_equal(raft_load(g->m[3], &(struct raft_entry){.index = i, .term = 2}), 0);
	assert_true(raft_status(g->m[3]).repairing);
	assert_int_equal(raft_deadline(g->m[3]), INT64_MAX);
	struct raft_message m = {
		.kind = RAFT_MSG_VOTE, .from = 2, .to = 3, .term = 3, .index = 9, .log_term = 2};
	m.context = RAFT_FORCED;
	g->lazy[3] = true;
	g->trace[0] = 0;
	assert_int_equal(rig_deliver(g, &m), 0);
	rig_expect(g, ""); /* not even a no, before the term is durable */
	g->m[3] = raft_free(g->m[3]);
	g->lazy[3] = false;
	rig_start(g, 3, &s);
	for (uint64_t i = 2; i <= 3; i++)
		assert_int_equal(raft_load(g->m[3], &(struct raft_entry){.index = i, .term = 2}), 0);
	rig_timeout(g, 1);
	rig_flush(g);
	assert_non_null(strstr(g->trace, "3>1 append-resp t2 7 no 3/2\n"));
	assert_false(raft_status(g->m[3]).repairing);
	assert_int_equal(raft_status(g->m[3]).last, 7);
	rig_free(g);
}

/* A vote given while asking for pre-votes waits for the disk; winning those in the meantime takes it back: it must not be
 * sent for the new term. Found by the simulator. */
static void vote_of_an_older_term_is_not_sent(void **state)
{
	struct rig *g = rig_new(3);
	struct raft_message m = {.kind = RAFT_MSG_HEARTBEAT, .from = 3, .to = 1, .term = 2};
	assert_int_equal(rig_deliver(g, &m), 0);
	rig_timeout(g, 1); /* the leader is gone; nothing was voted in its term */
	g->lazy[1] = true;
	m = (struct raft_message){
		.kind = RAFT_MSG_VOTE, .from = 2, .to = 1, .term = 2, .index = 1, .log_term = 1};
	assert_int_equal(rig_deliver(g, &m), 0);
	assert_int_equal(raft_status(g->m[1]).vote, 2);
	m = (struct raft_message){.kind = RAFT_MSG_PRE_VOTE_RESP, .from = 3, .to = 1, .term = 3};
	assert_int_equal(rig_deliver(g, &m), 0);
	assert_int_equal(raft_status(g->m[1]).term, 3);
	g->trace[0] = 0;
	rig_persist(g, 1);
	rig_expect(g, "1>2 vote t3 1/1\n1>3 vote t3 1/1\n");
	rig_free(g);
}

/* The hole on the disk may have held the entries that replaced those before it: nothing of them is committed by a
 * heartbeat, nor by the commit index the disk remembers. Found by the simulator. */
static void entries_before_a_hole_may_be_old(void **state)
{
	struct raft_start s = {
		{4, 0, 5}, {1, 1, {3, {{1, false}, {2, false}, {3, false}}}}, .lost_to = 6, .lost_term = 4};
	struct rig *g = calloc(1, sizeof *g);
	g->config = rig_config(1);
	rig_start(g, 1, &s);
	for (uint64_t i = 2; i <= 5; i++)
		assert_int_equal(raft_load(g->m[1], &(struct raft_entry){.index = i, .term = 2}), 0);
	struct raft_message m = {.kind = RAFT_MSG_HEARTBEAT, .from = 2, .to = 1, .term = 4, .commit = 5};
	assert_int_equal(rig_deliver(g, &m), 0);
	assert_int_equal(raft_status(g->m[1]).commit, 1);
	rig_expect(g, "1>2 append-resp t4 5 no 5/2\n1>2 heartbeat-resp t4\n");
	struct raft_entry e[] = {
		{4, 3, RAFT_NORMAL, 1, "a"}, {5, 4, RAFT_NORMAL, 1, "b"}, {6, 4, RAFT_NORMAL, 1, "c"}};
	m = (struct raft_message){
		.kind = RAFT_MSG_APPEND, .from = 2, .to = 1, .term = 4, .index = 3, .log_term = 2};
	m.entries = e;
	m.count = 3;
	m.commit = 5;
	assert_int_equal(rig_deliver(g, &m), 0);
	assert_string_equal(g->applied[1], "  a b ");
	assert_false(raft_status(g->m[1]).repairing);
	rig_free(g);
}

/* Where the logs differ at the very entry that the leader has compacted, only a snapshot helps. Found by the simulator: the
 * two asked and rejected as fast as the wire went. */
static void lost_entries_behind_the_leaders_log(void **state)
{
	struct raft_start s = {
		{2, 0, 1}, {1, 1, {3, {{1, false}, {2, false}, {3, false}}}}, .lost_to = 9, .lost_term = 2};
	struct rig *g = rig_new(3);
	rig_elect(g, 1);
	for (int i = 0; i < 8; i++)
		assert_int_equal(rig_propose(g, 1, "x"), 0);
	rig_flush(g);
	assert_int_equal(rig_index(g, 1, RAFT_SNAPSHOT_TAKEN, 6), 0);
	assert_int_equal(rig_index(g, 1, RAFT_COMPACT, 6), 0);
	g->m[3] = raft_free(g->m[3]); /* it comes back with entries of term 1, which a hole replaced */
	rig_start(g, 3, &s);
	for (uint64_t i = 2; i <= 6; i++)
		assert_int_equal(raft_load(g->m[3], &(struct raft_entry){.index = i, .term = 1}), 0);
	for (int i = 0; i < 4; i++) {
		rig_timeout(g, 1);
		rig_flush(g);
	}
	assert_false(raft_status(g->m[3]).repairing);
	assert_int_equal(raft_status(g->m[3]).commit, raft_status(g->m[1]).commit);
	rig_free(g);
}

/* Its log is as long as the one that was lost, but ends in an older term. */
static void an_older_term_does_not_end_a_repair(void **state)
{
	struct rig *g = rig_new(2);
	const struct raft_start s = {
		{3, 0, 1}, .snapshot = {1, 1, {2, {{1, false}, {2, false}}}}, .lost_to = 2, .lost_term = 3};
	const struct raft_entry entries[] = {{2, 2, RAFT_NORMAL, 0, NULL}, {3, 3, RAFT_NORMAL, 0, NULL}};
	struct raft_message m = {.kind = RAFT_MSG_APPEND,
				 .from = 1,
				 .to = 2,
				 .term = 3,
				 .index = 1,
				 .log_term = 1,
				 .entries = entries};
	g->m[2] = raft_free(g->m[2]);
	rig_start(g, 2, &s);
	for (m.count = 1; m.count <= 2; m.count++) {
		assert_int_equal(rig_deliver(g, &m), 0);
		assert_int_equal(raft_status(g->m[2]).repairing, m.count == 1);
	}
	rig_free(g);
}

static void a_transfer_ends_only_when_its_member_goes(void **state)
{
	for (uint64_t goes = 2; goes <= 3; goes++) {
		struct rig *g = rig_new(4);
		rig_elect(g, 1);
		rig_isolate(g, 3, true);
		assert_int_equal(rig_change(g, 1, RAFT_REMOVE, goes), 0);
		assert_int_equal(rig_step(g, 1, &(struct raft_event){.kind = RAFT_TRANSFER, .peer = 3}), 0);
		assert_false(raft_status(g->m[1]).settled);
		rig_flush(g);
		assert_true(raft_status(g->m[1]).settled);
		assert_int_equal(raft_status(g->m[1]).transferee, goes == 3 ? RAFT_NOBODY : 3);
		rig_free(g);
	}
}

static void a_member_commits_its_own_removal(void **state)
{
	struct rig *g = rig_new(3);
	uint64_t match;
	rig_elect(g, 1);
	rig_isolate(g, 2, true);
	assert_int_equal(rig_change(g, 1, RAFT_REMOVE, 3), 0);
	rig_flush(g);
	assert_true(raft_status(g->m[1]).settled);
	assert_int_equal(raft_progress(g->m[1], 3, &match), -EINVAL);
	rig_free(g);
}

static void a_snapshot_of_what_the_log_has_only_commits(void **state)
{
	struct rig *g = rig_new(2);
	const struct raft_snapshot s = {2, 2, {2, {{1, false}, {2, false}}}};
	const struct raft_entry entries[] = {{2, 2, RAFT_NORMAL, 1, "a"}, {3, 2, RAFT_NORMAL, 1, "b"}};
	const struct raft_message append = {.kind = RAFT_MSG_APPEND,
					    .from = 1,
					    .to = 2,
					    .term = 2,
					    .index = 1,
					    .log_term = 1,
					    .entries = entries,
					    .count = 2};
	const struct raft_message snapshot = {
		.kind = RAFT_MSG_SNAPSHOT, .from = 1, .to = 2, .term = 2, .snapshot = &s};
	assert_int_equal(rig_deliver(g, &append), 0);
	assert_int_equal(rig_deliver(g, &snapshot), 0);
	assert_string_equal(g->applied[2], "a ");
	assert_int_equal(raft_status(g->m[2]).last, 3);
	rig_free(g);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(first_election),
		cmocka_unit_test(an_older_term_does_not_end_a_repair),
		cmocka_unit_test(a_transfer_ends_only_when_its_member_goes),
		cmocka_unit_test(a_member_commits_its_own_removal),
		cmocka_unit_test(a_snapshot_of_what_the_log_has_only_commits),
		cmocka_unit_test(durable_before_said),
		cmocka_unit_test(applied_only_when_durable),
		cmocka_unit_test(pre_vote_keeps_the_leader),
		cmocka_unit_test(lease_holds_votes_back),
		cmocka_unit_test(check_quorum),
		cmocka_unit_test(figure_8),
		cmocka_unit_test(transfer),
		cmocka_unit_test(learner_promotion),
		cmocka_unit_test(reads_share_a_round),
		cmocka_unit_test(reads_wait_for_the_term),
		cmocka_unit_test(removed_leader_ends),
		cmocka_unit_test(snapshot_for_one_that_lags),
		cmocka_unit_test(lost_entries_are_made_good),
		cmocka_unit_test(vote_of_an_older_term_is_not_sent),
		cmocka_unit_test(entries_before_a_hole_may_be_old),
		cmocka_unit_test(lost_entries_behind_the_leaders_log),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
