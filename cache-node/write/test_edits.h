/*
 * test_edits - a job that edits one file again and again, and a model of every content that the file may have.
 */
#ifndef CACHE_NODE_WRITE_TEST_EDITS_H
#define CACHE_NODE_WRITE_TEST_EDITS_H

#include "cache-node/write/test_calls.h"

#define PATH       "dir/busy"
#define STATES_MAX 8192u
#define LENGTH_MAX 150u

enum edit { EDIT_APPEND, EDIT_OVERWRITE, EDIT_REWRITE, EDITS };

static struct {
	struct text states[STATES_MAX];
	unsigned first, count; /* the states before `first` were replaced by an acknowledged one */
	unsigned begun, ended, limit;
	unsigned edits; /* bits of enum edit */
	bool keeps_open, must_succeed;
	int64_t pause_ns;
	const char *path;
	struct fiber *writer;
} job = {.path = PATH};

/* ---- the model ---- */

static void add_state(struct text state)
{
	CHECK(job.count < STATES_MAX);
	job.states[job.count++] = state;
}

static struct text edited(struct text state, enum edit how, const char *token)
{
	if (how == EDIT_OVERWRITE && strlen(state.s) > strlen(token))
		return text_of("%s%s", token, state.s + strlen(token));
	return text_of("%s%s", how == EDIT_APPEND ? state.s : "", token);
}

/* Returns what `first` becomes if the edit is acknowledged. */
static unsigned expect_edit(enum edit how, const char *token)
{
	unsigned end = job.count;

	if (how == EDIT_REWRITE)
		add_state((struct text){""});
	unsigned first = job.count;

	for (unsigned i = how == EDIT_REWRITE ? end - 1 : job.first; i < end; i++)
		add_state(edited(job.states[i], how, token));
	return first;
}

static bool is_state_since(unsigned first, const char *text)
{
	while (first < job.count && strcmp(job.states[first].s, text) != 0)
		first++;
	return first < job.count;
}

static bool is_size_since(unsigned first, uint64_t size)
{
	while (first < job.count && strlen(job.states[first].s) != size)
		first++;
	return first < job.count;
}

/* ---- writing ---- */

static enum edit choose_edit(void)
{
	enum edit how;

	do
		how = (enum edit)below(EDITS);
	while (!(job.edits & 1u << how));
	for (unsigned i = job.first; i < job.count; i++)
		if (strlen(job.states[i].s) > LENGTH_MAX)
			return EDIT_REWRITE;
	return how;
}

static int apply_edit(struct volume_file *f, enum edit how, const char *token)
{
	uint64_t offset = how == EDIT_APPEND ? VOLUME_APPEND : 0;
	int r = how == EDIT_REWRITE ? volume_truncate(f, NULL, 0, false) : 0;

	return r ? r : volume_write(f, NULL, &offset, (const uint8_t *)token, (uint32_t)strlen(token));
}

static int open_for_writing(struct volume *v, struct volume_file **ret)
{
	NsInode n;
	int r = find(v, job.path, &n);

	return r ? r : volume_open_shared(v, n.id, true, ret);
}

/* *@f stays open if the job keeps it so, and the edit succeeds. */
static void edit_once(struct volume *v, struct volume_file **f)
{
	const struct text token = text_of("%x.", ++job.begun);
	enum edit how = choose_edit();
	int r = *f ? 0 : open_for_writing(v, f);
	unsigned first = r ? 0 : expect_edit(how, token.s);

	if (!r)
		r = apply_edit(*f, how, token.s);
	fiber_sleep((int64_t)below(NS_PER_MS / 2));
	if (!r)
		r = job.keeps_open ? volume_sync(*f) : volume_sync_closed(*f);
	job.first = r ? job.first : first;
	if (*f && (r || !job.keeps_open))
		volume_close(TAKE(*f), true);
	require(!traced(r, "edit", job.path, token.s) || !job.must_succeed, "an edit failed: %s",
		err_text(r));
	job.ended = job.begun;
}

static void close_if_open(struct volume_file *f)
{
	if (!f)
		return;
	int r = volume_sync_closed(f);

	require(!r || !job.must_succeed, "the close failed: %s", err_text(r));
	volume_close(f, true);
}

static void *edit_file(UNUSED void *arg)
{
	struct volume *v = enter(0);
	struct volume_file *f = NULL;

	for (; job.begun < job.limit; fiber_sleep(job.pause_ns))
		edit_once(v, &f);
	close_if_open(f);
	return NULL;
}

static void start_writer(unsigned edits)
{
	fibers.current->group = 0;
	job.limit = job.begun + edits;
	if (!job.writer || !job.writer->alive)
		job.writer = fiber_start(1, edit_file, NULL);
}

static void edit_and_stop(unsigned edits)
{
	start_writer(edits);
	fiber_join(job.writer);
}

/* Returns somewhere within the next few edits. */
static void keep_writing(void)
{
	start_writer(20);
	for (unsigned until = job.begun + 5 + (unsigned)below(8); job.writer->alive && job.begun < until;)
		fiber_sleep((int64_t)below(world.nodes[0].cut_off_until_ns > fibers.now_ns ? NS_PER_S
											   : 3 * NS_PER_MS));
}

#endif
