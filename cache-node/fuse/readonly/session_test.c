/* A session against a kernel played by the test. */
#include <sys/resource.h>
#include <sys/wait.h>

#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/fuse/readonly/test_kernel.h"
#include "common/fuse_kernel.h"

static const char *const first_version[] = {"a=1", "dir/b=2", "dir/c=3", "dir/sub/d=4"};

static int setup(void **state)
{
	/* One request at a time: that a node is forgotten only after its reply was read is an order that goes through the kernel,
	 * which a thread sanitizer does not see. */
	const struct kernel_config c = {.threads = 1};

	*state = kernel_new(first_version, LENGTH(first_version), &c);
	return 0;
}

static int teardown(void **state)
{
	kernel_free(*state);
	return 0;
}

/* ---- tests ---- */

static void names_lead_to_nodes_with_the_datasets_owner_and_mode(void **state)
{
	struct kernel *k = *state;
	struct fuse_entry_out e = {0}, again = {0};
	struct fuse_attr_out a = {0};

	assert_int_equal(lookup(k, 1, "a", &e), 0);
	assert_true(e.nodeid > 1);
	assert_int_equal(e.attr.mode, S_IFREG | 0440);
	assert_int_equal(e.attr.uid, 7);
	assert_int_equal(e.attr.gid, 8);
	assert_int_equal(e.attr.mtime, 1);
	assert_int_equal(lookup(k, 1, "a", &again), 0);
	assert_int_equal(again.nodeid, e.nodeid);
	assert_int_equal(lookup(k, 1, "none", &e), 0);
	assert_int_equal(e.nodeid, 0); /* a cached "no such name" */
	assert_true(e.entry_valid > 0);
	assert_int_equal(lookup(k, 1, "dir", &e), 0);
	assert_int_equal(e.attr.mode, S_IFDIR | 0550);
	assert_int_equal(getattr(k, e.nodeid, &a), 0);
	assert_int_equal(a.attr.ino, e.attr.ino);
}

static void an_unknown_node_is_estale(void **state)
{
	struct kernel *k = *state;
	struct fuse_attr_out a = {0};
	struct fuse_entry_out e = {0};

	assert_int_equal(getattr(k, 12345ULL << 32 | 77, &a), -ESTALE);
	assert_int_equal(lookup(k, 999, "a", &e), -ESTALE);
}

static void a_directory_is_read_in_pieces_without_gaps(void **state)
{
	struct kernel *k = *state;
	struct fuse_entry_out dir = {0};
	char names[256], all[512] = "";
	uint64_t next = 0, before;

	assert_int_equal(lookup(k, 1, "dir", &dir), 0);
	uint64_t fh = open_dir(k, dir.nodeid);
	do {
		before = next;
		read_dir(k, dir.nodeid, fh, before, 64, names, &next);
		if (names[0])
			snprintf(all + strlen(all), sizeof all - strlen(all), "%s ", names);
	} while (names[0]);
	assert_string_equal(all, ". .. b c sub ");
}

/* A walk over more names than there are places must leave some to those who open files. */
static void listings_leave_a_quarter_of_the_table_to_lookups(void **state)
{
	static const char *const files[] = {"a=1", "b=1", "c=1", "d=1", "e=1",
					    "f=1", "g=1", "h=1", "i=1", "j=1"};
	const struct kernel_config c = {.threads = 1};
	struct kernel *k = kernel_new(files, LENGTH(files), &c);
	struct fuse_entry_out e = {.nodeid = 0};
	struct shm shm;
	size_t names;

	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	shm.h->node_max = 8 + 1; /* place 0 is nobody's, 1 the root's */
	assert_int_equal(names_with_nodes(k, 1, &names), 5);
	assert_int_equal(names, 2 + LENGTH(files));
	assert_int_equal(names_with_nodes(k, 1, &names), 0);
	assert_int_equal(names, 2 + LENGTH(files));
	k->ignores_notices = true; /* it is asked to let go of some */
	assert_int_equal(lookup(k, 1, "i", &e), 0);
	assert_true(e.nodeid > 1);
	assert_int_equal(lookup(k, 1, "j", &e), 0);
	assert_int_equal(lookup(k, 1, "h", &e), -ENOMEM);
	shm.h->node_max = SHM_NODES_MAX;
	shm_unmap(&shm);
	kernel_free(k);
}

/* Who looks at more names than there are places must not be told that memory ran out. */
static void the_kernel_is_asked_to_let_go_of_names_before_the_table_is_full(void **state)
{
	static const char *const files[] = {"a=1", "b=1", "c=1", "d=1", "dir/e=1"};
	const struct kernel_config c = {.threads = 1};
	struct kernel *k = kernel_new(files, LENGTH(files), &c);
	bool answered = false, asked[4] = {false};
	struct fuse_out_header out;
	struct fuse_entry_out e;
	uint8_t buf[8192];
	struct shm shm;

	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	shm.h->node_max = 8 + 1;
	assert_int_equal(lookup(k, 1, "dir", &e), 0);
	for (size_t i = 0; i < 3; i++)
		assert_int_equal(lookup(k, 1, (char[]){files[i][0], 0}, &e), 0);
	/* The sixth place of eight, the root's counted: messages may come before the answer. */
	size_t n = make_request(k, buf, FUSE_LOOKUP, 1, "d", 2);
	assert_int_equal(send(k->kernel, buf, n, 0), n);
	while (!answered || !asked[0] || !asked[1] || !asked[2]) {
		struct fuse_notify_inval_entry_out entry;
		assert_true(receive(k->kernel, buf, sizeof buf) > (ssize_t)sizeof out);
		memcpy(&out, buf, sizeof out);
		answered |= out.unique == k->unique;
		if (out.unique)
			continue;
		assert_int_equal(out.error, FUSE_NOTIFY_INVAL_ENTRY);
		memcpy(&entry, buf + sizeof out, sizeof entry);
		assert_int_equal(entry.parent, 1);
		assert_int_equal(entry.namelen, 1); /* not the folder */
		asked[buf[sizeof out + sizeof entry] - 'a'] = true;
	}
	shm.h->node_max = SHM_NODES_MAX;
	shm_unmap(&shm);
	kernel_free(k);
}

/* The value of an attribute, "!" and the error, or for size 0 "#" and the length. */
static const char *attribute(struct kernel *k, uint64_t node, const char *name, uint32_t size)
{
	static char text[8192];
	struct fuse_getxattr_in in = {.size = size};
	struct fuse_getxattr_out out;
	uint8_t body[sizeof in + 64], reply[8192];
	size_t len, body_len = sizeof in + (name ? strlen(name) + 1 : 0);

	memcpy(body, &in, sizeof in);
	if (name)
		memcpy(body + sizeof in, name, strlen(name) + 1);
	int r = ask(k, name ? FUSE_GETXATTR : FUSE_LISTXATTR, node, body, body_len, reply, &len);
	memcpy(&out, reply, MIN(len, sizeof out));
	if (r)
		snprintf(text, sizeof text, "!%d", -r);
	else if (size == 0)
		snprintf(text, sizeof text, "#%u", out.size);
	else
		snprintf(text, sizeof text, "%.*s", (int)len, (char *)reply);
	return text;
}

static void the_key_of_a_file_is_its_attribute(void **state)
{
	static const char *const files[] = {"dir=1", "dir/b=2", "e=3"};
	struct kernel *k = kernel_new(files, LENGTH(files), NULL);
	struct fuse_entry_out e = {0}, beside = {0}, dir = {0};

	assert_int_equal(lookup(k, 1, "e", &e), 0);
	assert_int_equal(lookup(k, 1, "dir%~f", &beside), 0);
	assert_int_equal(lookup(k, 1, "dir", &dir), 0);
	assert_string_equal(attribute(k, e.nodeid, "user.larder.key", 100), "e");
	assert_string_equal(attribute(k, beside.nodeid, "user.larder.key", 3), "dir");
	assert_string_equal(attribute(k, beside.nodeid, "user.larder.key", 0), "#3");
	assert_string_equal(attribute(k, beside.nodeid, "user.larder.key", 2), "!34"); /* ERANGE */
	assert_string_equal(attribute(k, dir.nodeid, "user.larder.key", 100), "!61");  /* ENODATA */
	assert_string_equal(attribute(k, e.nodeid, "system.posix_acl_access", 100), "!95");
	assert_string_equal(attribute(k, e.nodeid, "user.larder.key2", 100), "!61");
	assert_string_equal(attribute(k, 999, "user.larder.key", 100), "!116"); /* ESTALE */
	/* Named where the path does not tell it. */
	assert_string_equal(attribute(k, beside.nodeid, NULL, 100), "user.larder.key");
	assert_string_equal(attribute(k, beside.nodeid, NULL, 0), "#16");
	assert_string_equal(attribute(k, e.nodeid, NULL, 0), "#0");
	assert_string_equal(attribute(k, e.nodeid, NULL, 100), "");
	assert_string_equal(attribute(k, dir.nodeid, NULL, 100), "");
	kernel_free(k);
}

static void forgotten_nodes_are_gone_and_their_ids_not_reused(void **state)
{
	struct kernel *k = *state;
	struct fuse_entry_out e = {0}, again = {0};
	struct fuse_attr_out a = {0};
	struct fuse_forget_in in = {.nlookup = 1};
	uint8_t buf[256];

	assert_int_equal(lookup(k, 1, "a", &e), 0);
	size_t n = make_request(k, buf, FUSE_FORGET, e.nodeid, &in, sizeof in);
	assert_int_equal(send(k->kernel, buf, n, 0), n);
	while (getattr(k, e.nodeid, &a) ==
	       0) /* FORGET has no answer, and another thread may be the slower one */
		;
	assert_int_equal(getattr(k, e.nodeid, &a), -ESTALE);
	assert_int_equal(lookup(k, 1, "a", &again), 0);
	assert_true(again.nodeid != e.nodeid);
	assert_int_equal(again.attr.ino, e.attr.ino);
}

static void a_new_version_moves_what_is_the_same_and_invalidates_what_is_not(void **state)
{
	struct kernel *k = *state;
	static const char *const second[] = {"a=1", "dir/b=20", "dir/new=5", "dir/sub/d=4"};
	struct fuse_entry_out a = {0}, dir = {0}, b = {0}, c = {0}, absent = {0}, e = {0};
	struct fuse_attr_out attr = {0};
	char text[300], names[256];
	uint64_t next = 0;

	assert_int_equal(lookup(k, 1, "a", &a), 0);
	assert_int_equal(lookup(k, 1, "dir", &dir), 0);
	assert_int_equal(lookup(k, dir.nodeid, "b", &b), 0);
	assert_int_equal(lookup(k, dir.nodeid, "c", &c), 0);
	assert_int_equal(lookup(k, dir.nodeid, "new", &absent), 0);
	assert_int_equal(absent.nodeid, 0);
	uint64_t fh = open_dir(k, dir.nodeid);
	read_dir(k, dir.nodeid, fh, 0, 100, names, &next);
	assert_string_equal(names, ". .. b");
	struct hash256 root = build_version(k, second, LENGTH(second));
	assert_int_equal(session_switch(k->session, &(struct vfs_version){.number = 2, .root = root}, NULL),
			 0);
	/* b changed, c went, "new" came: three names, and last the listing they stand in. */
	bool seen_b = false, seen_c = false, seen_new = false, seen_dir = false;
	while (!seen_dir) {
		char want[64];
		notification(k, text);
		snprintf(want, sizeof want, "entry %llu b", (unsigned long long)dir.nodeid);
		seen_b |= strcmp(text, want) == 0;
		want[strlen(want) - 1] = 'c';
		seen_c |= strcmp(text, want) == 0;
		snprintf(want, sizeof want, "entry %llu new", (unsigned long long)dir.nodeid);
		seen_new |= strcmp(text, want) == 0;
		snprintf(want, sizeof want, "inode %llu", (unsigned long long)dir.nodeid);
		seen_dir |= strcmp(text, want) == 0;
	}
	assert_true(seen_b && seen_c && seen_new);
	char again[300];
	notification(k, again);
	assert_string_equal(again, text); /* as of every folder that was listed */
	assert_int_equal(lookup(k, 1, "a", &e), 0);
	assert_int_equal(e.nodeid, a.nodeid); /* unchanged: the same node */
	assert_int_equal(lookup(k, dir.nodeid, "b", &e), 0);
	assert_true(e.nodeid != b.nodeid); /* changed: another node of the same inode number */
	assert_int_equal(e.attr.ino, b.attr.ino);
	assert_int_equal(e.attr.mtime, 20);
	assert_int_equal(getattr(k, b.nodeid, &attr), 0); /* who holds the old one still sees the old one */
	assert_int_equal(attr.attr.mtime, 2);
	assert_int_equal(getattr(k, c.nodeid, &attr), 0);
	assert_int_equal(lookup(k, dir.nodeid, "c", &e), 0);
	assert_int_equal(e.nodeid, 0);
	read_dir(k, dir.nodeid, fh, next, 4096, names, &next);
	assert_string_equal(names, "c sub"); /* a listing goes on in its version */
	read_dir(k, dir.nodeid, fh, 0, 4096, names, &next);
	assert_string_equal(
		names, ". .. b new sub"); /* and begins anew in that of now: the kernel keeps it for others */
}

static void a_version_of_other_sources_shares_no_file_with_the_former_one(void **state)
{
	struct kernel *k = *state;
	struct fuse_entry_out dir = {0}, a = {0}, e = {0};

	assert_int_equal(lookup(k, 1, "a", &a), 0);
	assert_int_equal(lookup(k, 1, "dir", &dir), 0);
	struct vfs_version next = {
		.number = 2, .root = build_version(k, first_version, LENGTH(first_version)), .config = 9};
	assert_int_equal(session_switch(k->session, &next, NULL), 0);
	k->ignores_notices = true;
	assert_int_equal(lookup(k, 1, "a", &e), 0);
	assert_true(e.nodeid != a.nodeid); /* the same name, size and validator, in another store */
	assert_int_equal(e.attr.ino, a.attr.ino);
	assert_int_equal(lookup(k, 1, "dir", &e), 0);
	assert_int_equal(e.nodeid, dir.nodeid);
}

static void a_successor_answers_what_a_killed_worker_left_in_its_slots(void **state)
{
	struct kernel *k = *state;
	struct fuse_entry_out a = {0}, e = {0};
	struct fuse_out_header out;
	struct shm shm;
	uint8_t buf[4096];

	assert_int_equal(lookup(k, 1, "a", &a), 0);
	detach(k);
	k->ended = false;
	/* What a worker killed between read(2) and its answer leaves behind. */
	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	make_request(k, shm.slots[5].request, FUSE_LOOKUP, 1, "a", 2);
	atomic_store(&shm.slots[5].state, SHM_SLOT_READING);
	shm_unmap(&shm);
	open_pair(k);
	attach(k, NULL); /* the version is in the memory */
	swallow_init(k);
	assert_true(receive(k->kernel, buf, sizeof buf) > 0);
	memcpy(&out, buf, sizeof out);
	assert_int_equal(out.unique, k->unique);
	assert_int_equal(out.error, 0);
	memcpy(&e, buf + sizeof out, sizeof e);
	assert_int_equal(e.nodeid, a.nodeid);
	struct session_stats stats;
	session_stats_get(k->session, &stats);
	assert_int_equal(stats.recovered, 1);
	assert_int_equal(stats.recovered_reads, 0);
	assert_int_equal(stats.version, 1);
}

/* Until the request threads are done with all that was sent. */
static uint32_t nodes_known(struct kernel *k)
{
	struct fuse_attr_out root;
	struct session_stats stats;

	assert_int_equal(getattr(k, FUSE_ROOT_ID, &root), 0);
	session_stats_get(k->session, &stats);
	return stats.nodes;
}

/* The request is answered twice, and the kernel has the second answer alone: as if a worker had been killed before its reply. */
static void answer_twice(struct kernel *k, uint32_t opcode, const void *body, size_t len)
{
	uint8_t reply[8192];
	struct shm shm;
	size_t got;

	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	assert_int_equal(ask(k, opcode, FUSE_ROOT_ID, body, len, reply, &got), 0);
	detach(k);
	k->ended = false;
	struct shm_slot *slot = &shm.slots[0]; /* that of the one thread; its notes are still there */
	make_request(k, slot->request, opcode, FUSE_ROOT_ID, body, len);
	atomic_store(&slot->noted, opcode == FUSE_LOOKUP ? 1 : 2);
	atomic_store(&slot->state, SHM_SLOT_READING);
	shm_unmap(&shm);
	open_pair(k);
	attach(k, NULL);
	swallow_init(k);
	assert_true(receive(k->kernel, reply, sizeof reply) > 0);
}

/* The kernel forgets a name of the root, of which it was told so often. */
static void forget_name(struct kernel *k, const char *name, uint64_t told)
{
	const struct fuse_forget_in in = {.nlookup = told + 1};
	struct fuse_entry_out e = {0};
	uint8_t buf[256];

	assert_int_equal(lookup(k, FUSE_ROOT_ID, name, &e), 0);
	size_t n = make_request(k, buf, FUSE_FORGET, e.nodeid, &in, sizeof in);
	assert_int_equal(send(k->kernel, buf, n, 0), n);
}

static void names_that_a_killed_worker_counted_and_never_told_do_not_stay_for_good(void **state)
{
	struct kernel *k = *state;
	const struct fuse_read_in in = {.fh = open_dir(k, FUSE_ROOT_ID), .size = 4096};

	answer_twice(k, FUSE_READDIRPLUS, &in, sizeof in);
	answer_twice(k, FUSE_LOOKUP, "a", 2);
	assert_int_equal(nodes_known(k), 3);
	forget_name(k, "a", 1); /* once too few */
	forget_name(k, "dir", 1);
	assert_int_equal(nodes_known(k), 2);
	forget_name(k, "a", 1);
	assert_int_equal(nodes_known(k), 1);
}

static void a_successor_has_the_kernel_ask_again_for_what_was_lost(void **state)
{
	const struct kernel_config c = {.features = SHM_RESEND};
	struct kernel *k = kernel_new(first_version, LENGTH(first_version), &c);
	struct fuse_entry_out e = {0};
	struct fuse_out_header out;
	uint8_t buf[4096];

	assert_int_equal(lookup(k, 1, "a", &e), 0); /* a new mount asks for nothing */
	detach(k);
	k->ended = false;
	open_pair(k);
	attach(k, NULL);
	swallow_init(k);
	assert_int_equal(receive(k->kernel, buf, sizeof buf), sizeof out);
	memcpy(&out, buf, sizeof out);
	assert_int_equal(out.unique, 0);
	assert_int_equal(out.error, NOTIFY_RESEND);
	kernel_free(k);
}

static void names_that_a_killed_worker_did_not_invalidate_are_told_by_its_successor(void **state)
{
	struct kernel *k = *state;
	static const char *const second[] = {"a=1", "dir/b=20", "dir/c=3", "dir/new=5", "dir/sub/d=4"};
	struct fuse_entry_out dir = {0}, e = {0};
	char text[300], want[3][64];
	bool seen[3] = {false};
	struct shm shm;

	assert_int_equal(lookup(k, 1, "dir", &dir), 0);
	assert_int_equal(lookup(k, dir.nodeid, "b", &e), 0);
	assert_int_equal(lookup(k, dir.nodeid, "new", &e), 0);
	assert_int_equal(e.nodeid, 0);
	struct hash256 root = build_version(k, second, LENGTH(second));
	assert_int_equal(session_switch(k->session, &(struct vfs_version){.number = 2, .root = root}, NULL),
			 0);
	detach(k);
	k->ended = false;
	/* As if it had been killed before its first message: the mark of the change is still there. */
	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	atomic_store(&shm.h->untold, 1);
	open_pair(k);
	attach(k, NULL);
	swallow_init(k);
	snprintf(want[0], sizeof want[0], "entry %llu b", (unsigned long long)dir.nodeid);
	snprintf(want[1], sizeof want[1], "entry %llu new", (unsigned long long)dir.nodeid);
	snprintf(want[2], sizeof want[2], "inode %llu", (unsigned long long)dir.nodeid);
	while (!seen[0] || !seen[1] || !seen[2]) {
		notification(k, text);
		for (size_t i = 0; i < LENGTH(want); i++)
			seen[i] |= strcmp(text, want[i]) == 0;
	}
	while (atomic_load(&shm.h->untold)) /* cleared once all of it was sent */
		(void)usleep(1000);
	shm_unmap(&shm);
}

static void show(struct kernel *k, uint64_t number, const char *const *files, size_t count)
{
	const struct vfs_version version = {.number = number, .root = build_version(k, files, count)};

	assert_int_equal(session_switch(k->session, &version, NULL), 0);
}

static void a_worker_killed_in_a_change_of_version_leaves_no_node_that_is_another_file(void **state)
{
	struct kernel *k = *state;
	static const char *const second[] = {"0=9", "a=1", "dir/b=2", "dir/c=3", "dir/sub/d=4"};
	struct fuse_entry_out dir = {0}, b = {0}, c = {0}, e = {0};
	struct fuse_attr_out attr = {0};
	struct shm shm;

	assert_int_equal(lookup(k, 1, "dir", &dir), 0);
	assert_int_equal(lookup(k, dir.nodeid, "b", &b), 0);
	assert_int_equal(lookup(k, dir.nodeid, "c", &c), 0);
	show(k, 2, second, LENGTH(second));
	detach(k);
	k->ended = false;
	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	struct shm_node *torn = &shm.nodes[(uint32_t)b.nodeid], *unmoved = &shm.nodes[(uint32_t)c.nodeid];
	shm.h->move = (struct shm_move){b.nodeid, torn->ordinal, torn->version};
	torn->version = unmoved->version = 0;
	unmoved->ordinal--;
	atomic_store(&shm.h->untold, 1);
	atomic_store(&shm.h->current, 0);
	open_pair(k);
	attach(k, NULL);
	swallow_init(k);
	while (atomic_load(&shm.h->untold))
		(void)usleep(1000);
	shm_unmap(&shm);
	while (recv(k->kernel, &e, sizeof e, MSG_DONTWAIT) > 0)
		; /* what it told again */
	assert_int_equal(getattr(k, b.nodeid, &attr), 0);
	assert_int_equal(attr.attr.mtime, 2);
	assert_int_equal(lookup(k, dir.nodeid, "c", &e), 0);
	assert_int_equal(e.nodeid, c.nodeid);
}

static void files_that_are_held_and_never_change_do_not_keep_a_mount_at_an_old_version(void **state)
{
	struct kernel *k = *state;
	struct fuse_entry_out e = {0};
	struct shm_header *h = k->session->shm.h;
	struct vfs_version version = {.root = h->versions[0].root};

	for (version.number = 2; version.number < 2 * SHM_VERSIONS_MAX; version.number++) {
		assert_int_equal(lookup(k, 1, "a", &e), 0);
		nodes_detach(k->session->nodes,
			     nodes_get(k->session->nodes, e.nodeid)); /* as when it is complete */
		assert_int_equal(session_switch(k->session, &version, NULL), 0);
	}
}

static void a_file_that_outlived_the_node_of_its_folder_is_invalidated_all_the_same(void **state)
{
	struct kernel *k = *state;
	static const char *const second[] = {"a=1", "dir/b=20", "dir/c=30", "dir/sub/d=4"};
	struct fuse_entry_out dir = {0}, e = {0};
	char text[300] = "", want[64];

	for (int turn = 0; turn < 2; turn++) {
		if (turn)
			nodes_forget(k->session->nodes, dir.nodeid, 1);
		assert_int_equal(lookup(k, 1, "dir", &dir), 0);
		assert_int_equal(lookup(k, dir.nodeid, "b", &e), 0);
	}
	show(k, 2, second, LENGTH(second));
	snprintf(want, sizeof want, "entry %llu b", (unsigned long long)dir.nodeid);
	while (strcmp(text, want) != 0)
		notification(k, text);
}

/* An ordinary user with two threads: this one, and the first that a session starts. */
static void become_poor(void)
{
	enum { NOBODY_ELSE = 54321 };
	const struct rlimit two = {.rlim_cur = 2, .rlim_max = 2};

	if ((geteuid() == 0 && setresuid(NOBODY_ELSE, NOBODY_ELSE, NOBODY_ELSE) < 0) ||
	    setrlimit(RLIMIT_NPROC, &two) < 0)
		_exit(9);
	(void)alarm(20);
}

static void a_session_without_enough_threads_is_refused_and_leaves_what_waits(void **state)
{
	struct kernel *k = *state;
	struct shm shm;
	int status;

	detach(k);
	assert_int_equal(shm_map(k->memory_fd, &shm, NULL), 0);
	(void)make_request(k, shm.parked[0].request, FUSE_READ, 2, &(struct fuse_read_in){.size = 1},
			   sizeof(struct fuse_read_in));
	atomic_store(&shm.parked[0].state, SHM_SLOT_READING);
	atomic_store(&shm.h->parked_high, 1);
	open_pair(k);
	pid_t pid = fork();
	if (pid == 0) {
		become_poor();
		_exit(try_attach(k, NULL) == -EAGAIN ? 0 : 1);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
	assert_non_null(shm_parked_request(&shm.parked[0]));
	atomic_store(&shm.parked[0].state, SHM_SLOT_FREE);
	shm_unmap(&shm);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(names_lead_to_nodes_with_the_datasets_owner_and_mode),
		T(an_unknown_node_is_estale),
		T(a_directory_is_read_in_pieces_without_gaps),
		T(listings_leave_a_quarter_of_the_table_to_lookups),
		cmocka_unit_test(the_kernel_is_asked_to_let_go_of_names_before_the_table_is_full),
		cmocka_unit_test(the_key_of_a_file_is_its_attribute),
		T(forgotten_nodes_are_gone_and_their_ids_not_reused),
		T(a_new_version_moves_what_is_the_same_and_invalidates_what_is_not),
		T(a_version_of_other_sources_shares_no_file_with_the_former_one),
		T(a_successor_answers_what_a_killed_worker_left_in_its_slots),
		T(names_that_a_killed_worker_counted_and_never_told_do_not_stay_for_good),
		cmocka_unit_test(a_successor_has_the_kernel_ask_again_for_what_was_lost),
		T(names_that_a_killed_worker_did_not_invalidate_are_told_by_its_successor),
		T(a_worker_killed_in_a_change_of_version_leaves_no_node_that_is_another_file),
		T(files_that_are_held_and_never_change_do_not_keep_a_mount_at_an_old_version),
		T(a_file_that_outlived_the_node_of_its_folder_is_invalidated_all_the_same),
		T(a_session_without_enough_threads_is_refused_and_leaves_what_waits),
#undef T
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
