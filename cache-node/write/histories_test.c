/*
 * Random programs that run at the same time, each in its own directory and beside a model of it. They start from objects without
 * directory markers, keep files open across renames, and are killed in the middle of rewrites. Every call has to succeed.
 */
#include "cache-node/write/test_faults.h"

#include "cache-node/write/attach.h"

#define ACTORS      3u
#define ENTRIES_MAX 24u
#define STEPS       30u
#define DEPTH_BYTES 12u /* nothing is added to a directory with a longer path */

struct entry {
	struct text path; /* "": the slot is free */
	bool is_directory;
	struct text closed, written; /* the second while it is open for a rewrite */
	struct volume_file *writer;
	unsigned node; /* of the writer */
};

static struct actor {
	struct entry entries[ENTRIES_MAX]; /* the first is its own directory */
	unsigned writes;
} actors[ACTORS];

static struct volume *any_node(void)
{
	return enter((unsigned)below(NODES));
}

static struct entry *entry_at(struct actor *a, const char *path)
{
	for (struct entry *e = a->entries; e < a->entries + ENTRIES_MAX; e++)
		if (strcmp(e->path.s, path) == 0)
			return e;
	return NULL;
}

static struct entry *any_entry(struct actor *a, bool only_directories)
{
	for (;;) {
		struct entry *e = &a->entries[below(ENTRIES_MAX)];
		if (*e->path.s && (!only_directories || (e->is_directory && strlen(e->path.s) < DEPTH_BYTES)))
			return e;
	}
}

static struct text any_path(struct actor *a)
{
	static const char *const names[] = {"x", "y", "latest", "log"};
	const struct entry *dir = any_entry(a, true);

	return text_of("%s/%s", dir->path.s, names[below(LENGTH(names))]);
}

static bool is_below(const char *path, const struct entry *dir)
{
	return text_after(path, text_of("%s/", dir->path.s).s) != NULL;
}

/* ---- steps ---- */

static void begin_rewrite(struct actor *a, struct entry *e)
{
	e->node = (unsigned)below(NODES);
	e->written = text_of("%u", ++a->writes);
	must(traced(open_path(enter(e->node), e->path.s, true, &e->writer), "rewrite", e->path.s,
		    e->written.s));
	must(volume_truncate(e->writer, NULL, 0, false));
	must(append(e->writer, e->written.s));
	must(below(2) ? volume_publish(e->writer) : 0);
}

static void remove_fragments(const struct actor *a)
{
	CLEANUP(ns_reply_free)
	NsReply *listed = ask((NsRequest){NS_REQUEST(CONFLICTS), .path = ns_text(a->entries->path.s)});

	for (size_t i = 0; i < listed->n_conflicts; i++) {
		if (listed->conflicts[i]->reason == NS_REASON(REWRITE_UNDONE))
			continue;
		require(listed->conflicts[i]->reason == NS_REASON(WRITER_KILLED), "%s has a conflict",
			listed->conflicts[i]->path);
		must(remove_path(any_node(), listed->conflicts[i]->copy, false));
	}
}

/* As a mount does it: the kill of a stream's writer is a close. */
static void end_rewrite(struct actor *a, struct entry *e, bool is_killed)
{
	(void)enter(e->node);
	bool is_undone = is_killed && !volume_file_is_stream(e->writer);

	if (is_undone)
		volume_note_write(e->writer, 0, 0, -EOWNERDEAD);
	else
		e->closed = e->written;
	int r = traced(volume_sync_closed(e->writer), is_undone ? "kill" : "close", e->path.s, "");
	must(is_undone ? 0 : r);
	volume_close(TAKE(e->writer), true);
	require_reads((unsigned)below(NODES), e->path.s, e->closed.s);
	remove_fragments(a);
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the model */
static void remove_tree(struct actor *a, struct entry *top)
{
	for (struct entry *e = a->entries; e < a->entries + ENTRIES_MAX; e++)
		if (is_below(e->path.s, top))
			remove_tree(a, e);
	must(remove_path(any_node(), top->path.s, top->is_directory));
	if (top->writer) {
		(void)enter(top->node);
		must(volume_sync_closed(top->writer));
		volume_close(top->writer, true);
	}
	*top = (struct entry){0};
}

static void move(struct actor *a, struct entry *top, struct text to)
{
	struct entry *replaced = entry_at(a, to.s);

	if (top->writer || replaced == top || is_below(to.s, top) ||
	    (replaced && (replaced->is_directory || top->is_directory || replaced->writer)))
		return;
	must(rename_path(any_node(), top->path.s, to.s));
	if (replaced)
		*replaced = (struct entry){0};
	for (struct entry *e = a->entries; e < a->entries + ENTRIES_MAX; e++)
		if (is_below(e->path.s, top))
			e->path = text_of("%s%s", to.s, e->path.s + strlen(top->path.s));
	top->path = to;
}

static void add(struct actor *a, struct text path, bool is_directory)
{
	struct entry *old = entry_at(a, path.s), *e = old ? old : entry_at(a, "");

	if (!e || (old && (is_directory || old->is_directory || old->writer)))
		return;
	*e = (struct entry){.path = path, .is_directory = is_directory, .closed = text_of("%u", ++a->writes)};
	must(is_directory ? make_directory(any_node(), path.s)
			  : write_file(any_node(), path.s, e->closed.s, true));
}

static void *act(void *actor)
{
	struct actor *a = actor;

	for (unsigned steps = 1 + (unsigned)below(STEPS); steps--;) {
		struct entry *e = any_entry(a, false);
		uint64_t dice = below(e == a->entries ? 3 : 10);
		if (dice < 3)
			add(a, any_path(a), dice == 0);
		else if (dice == 3)
			remove_tree(a, e);
		else if (dice < 6 || e->is_directory)
			move(a, e, any_path(a));
		else if (e->writer)
			end_rewrite(a, e, below(2));
		else
			begin_rewrite(a, e);
		fiber_sleep(below(3) ? 0 : (int64_t)below(4 * NS_PER_S));
	}
	return NULL;
}

/* ---- the scenario ---- */

static void put_first_objects(struct actor *a)
{
	static const char *const directories[] = {"", "/x", "/x/x", "/y"}, *const files[] = {"/x/x/y", "/y/x",
											     "/y/log"};
	struct entry *e = a->entries;

	for (size_t i = 0; i < LENGTH(directories); i++)
		*e++ = (struct entry){.path = text_of("%td%s", a - actors, directories[i]),
				      .is_directory = true};
	for (size_t i = 0; i < LENGTH(files); i++, e++) {
		*e = (struct entry){.path = text_of("%td%s", a - actors, files[i]),
				    .closed = text_of("%u", ++a->writes)};
		store_set(e->path.s, e->closed.s, NULL, true);
	}
}

static const struct entry *first_unstored_file(void)
{
	for (const struct actor *a = actors; a < actors + ACTORS; a++)
		for (const struct entry *e = a->entries; e < a->entries + ENTRIES_MAX; e++)
			if (*e->path.s && !e->is_directory && !e->writer &&
			    !is_stored(e->path.s, e->closed.s))
				return e;
	return NULL;
}

static void require_same_names(void)
{
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++) {
		size_t len = strlen(o->key), actor = (size_t)(*o->key - '0');
		bool is_marker = len && o->key[len - 1] == '/';
		const struct entry *e =
			actor < ACTORS
				? entry_at(&actors[actor], text_of("%.*s", (int)(len - is_marker), o->key).s)
				: NULL;
		require(!len || (e && e->is_directory == is_marker), "%s was left in the store", o->key);
	}
	for (const struct actor *a = actors; a < actors + ACTORS; a++) {
		for (const struct entry *e = a->entries; e < a->entries + ENTRIES_MAX; e++) {
			const struct object *o = world.objects;
			while (e->is_directory && o < world.objects + OBJECTS_MAX && !is_below(o->key, e))
				o++;
			require(o < world.objects + OBJECTS_MAX, "the store lacks the directory %s",
				e->path.s);
		}
	}
}

static void run_programs(void)
{
	const struct fiber *running[ACTORS];
	const struct entry *late;

	world_store_metadata();

	for (unsigned i = 0; i < ACTORS; i++) {
		put_first_objects(&actors[i]);
		running[i] = fiber_start(0, act, &actors[i]);
	}
	for (unsigned i = 0; i < ACTORS; i++) {
		while (running[i]->alive)
			fiber_sleep(NS_PER_S);
		__tsan_acquire((void *)running[i]); /* its files are closed below */
	}
	/* Without a flush, and sooner than an open file is uploaded anyway. */
	for (int64_t end_ns = fibers.now_ns + world.policy.hold_ns / 2; (late = first_unstored_file());
	     fiber_sleep(NS_PER_S)) {
		CLEANUP(ns_reply_free)
		NsReply *left = fibers.now_ns < end_ns ? NULL : ask((NsRequest){NS_REQUEST(PENDING)});
		for (size_t i = 0; left && i < left->n_changes; i++)
			printf("%s waits for \"%s\" %s\n", left->changes[i]->path,
			       left->changes[i]->waits_for, left->changes[i]->message);
		require(!left, "the closed file %s is not uploaded", late->path.s);
	}
	for (struct actor *a = actors; a < actors + ACTORS; a++)
		for (struct entry *e = a->entries; e < a->entries + ENTRIES_MAX; e++)
			if (e->writer)
				end_rewrite(a, e, below(2));
	converge();
	late = first_unstored_file();
	require(!late, "%s is not stored as it was written", late ? late->path.s : "");
	require_same_names();
}

/* ---- the tests ---- */

static void the_store_ends_as_concurrent_programs_left_the_tree(void **state)
{
	run_some_schedules(run_programs, SCHEDULES / 2);
	run_regression_seed(run_programs, 91);
	run_regression_seed(run_programs, 188);
	run_regression_seed(run_programs, 332);
	run_regression_seed(run_programs, 105481);
	run_regression_seed(run_programs, 217121);
	run_regression_seed(run_programs, 200952);
	run_regression_seed(run_programs, 207304);
	run_regression_seed(run_programs, 628498347);
	run_regression_seed(run_programs, 1891669336);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_store_ends_as_concurrent_programs_left_the_tree),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
