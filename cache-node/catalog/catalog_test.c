/* The catalogs of two nodes and a master: versions that are built, followed and dropped, and which chunks go with them. */
#include <errno.h>

#include "cache-node/catalog/catalog_impl.h"
#include "cache-node/peer/chunk_server.h"
#include "cache-node/worker/test_node.h"

#define NAME "default/x"

struct fixture {
	char *dir;
	int fd;
	struct catalog *c;
	struct test_caller self;
	struct test_master *master;
	struct fixture *other; /* another node */
};

static void node_start(struct fixture *f)
{
	assert_int_equal(catalog_new(f->fd, &f->c, NULL), 0);
	assert_int_equal(catalog_attach(f->c, f->self.masters, f->self.tls), 0);
}

static void node_init(struct fixture *f, struct test_master *master, const char *name)
{
	f->dir = test_dir_new();
	f->fd = open(f->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	f->master = master;
	if (!master->pid)
		test_master_init(master, f->dir);
	test_caller_init(master, TLS_NODE, name, &f->self);
	node_start(f);
}

static void node_done(struct fixture *f)
{
	catalog_free(f->c);
	test_caller_done(&f->self);
	fd_close(f->fd);
}

static void put_spec(struct fixture *f, unsigned versions)
{
	static uint64_t generation;
	char yaml[512];

	snprintf(yaml, sizeof yaml, TEST_DATASET "  retention: {versions: %u}\n", "x", "", "data", versions);
	test_master_put_yaml(f->master, yaml, ++generation);
}

static int setup(void **state)
{
	static struct test_master master;
	struct fixture *f = calloc(2, sizeof *f);

	f->other = f + 1;
	node_init(f, &master, "n1");
	node_init(f->other, &master, "n2");
	put_spec(f, 10);
	*state = f;
	return 0;
}

static int teardown(void **state)
{
	struct fixture *f = *state;

	node_done(f);
	node_done(f->other);
	test_master_done(f->master);
	test_dir_free(f->dir);
	test_dir_free(f->other->dir);
	free(f);
	return 0;
}

/* Writes a manifest of one file of that name. */
static struct hash256 build(struct fixture *f, const char *name)
{
	struct manifest_builder_config config = {.temp_dir_fd = f->fd, .memory_max = 1 << 20};
	struct manifest_sink sink = catalog_chunk_sink(f->c);
	struct manifest_entry e = {.type = MANIFEST_FILE, .path = name, .path_len = strlen(name)};
	struct manifest_builder *b;
	struct manifest_stats stats;
	struct hash256 root;

	assert_int_equal(manifest_builder_new(&config, &b), 0);
	assert_int_equal(manifest_builder_add(b, &e, NULL), 0);
	assert_int_equal(manifest_builder_finish(b, &sink, &root, &stats, NULL), 0);
	manifest_builder_free(b);
	return root;
}

static struct catalog_lease take(struct fixture *f)
{
	struct catalog_followed followed;
	struct catalog_lease lease;

	assert_int_equal(catalog_lease_take(f->c, NAME, &lease, &followed, NULL), 0);
	return lease;
}

static struct catalog_note note_of(const char *text)
{
	return (struct catalog_note){.bytes = (const uint8_t *)text, .len = strlen(text)};
}

static int move_with(struct fixture *f, const struct catalog_lease *lease, const struct hash256 *root,
		     const char *note)
{
	struct catalog_head head = {.root = *root, .config = 7};
	int r = catalog_head_move(f->c, lease, &head, note_of(note), NULL);

	assert_true(r || head.version == lease->newest.version + 1);
	return r;
}

/* The next version, of one file of that name, which is its note too. */
static void make_version(struct fixture *f, const char *name)
{
	const struct catalog_lease lease = take(f);
	const struct hash256 root = build(f, name);

	assert_int_equal(move_with(f, &lease, &root, name), 0);
	catalog_lease_drop(f->c, &lease);
}

/* Versions 1 to @count, each of a file of its number. */
static void make_versions(struct fixture *f, unsigned count)
{
	for (unsigned i = 1; i <= count; i++) {
		char name[16];
		snprintf(name, sizeof name, "f%u", i);
		make_version(f, name);
	}
}

static struct catalog_followed follow(struct fixture *f)
{
	struct catalog_followed done;

	assert_int_equal(catalog_follow(f->c, NAME, &done, NULL), 0);
	return done;
}

/* What the master says to that; then the node follows. */
static int drop(struct fixture *f, uint64_t version)
{
	Larder__V1__DropVersionRequest q = LARDER__V1__DROP_VERSION_REQUEST__INIT;

	q.dataset = (char[]){NAME};
	q.version = version;
	int r = masters_tell(f->master->operator_.masters, "DropVersion", &q.base, TEST_WAIT_NS, NULL);
	follow(f);
	return r;
}

/* The numbers of the versions, "3 2 1". */
static const char *numbers(struct fixture *f)
{
	static char text[64];
	struct catalog_head *list;
	size_t count;

	assert_int_equal(catalog_versions(f->c, NAME, &list, &count), 0);
	text[0] = 0;
	for (size_t i = 0; i < count; i++)
		snprintf(text + strlen(text), sizeof text - strlen(text), "%s%d", i ? " " : "",
			 (int)list[i].version);
	mem_free(list);
	return text;
}

static uint64_t collect(struct fixture *f)
{
	struct catalog_collected gone;

	assert_int_equal(catalog_collect(f->c, &gone, NULL), 0);
	return gone.chunks;
}

static bool opens(struct fixture *f, uint64_t version, struct manifest **ret)
{
	struct catalog_head head;

	return catalog_version_get(f->c, NAME, version, &head) == 0 &&
	       catalog_open(f->c, NAME, &head.root, ret, NULL) == 0;
}

static bool shows(struct fixture *f, uint64_t version, const char *name)
{
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct manifest_found found;

	return opens(f, version, &m) && manifest_lookup(m, name, strlen(name), &found) == 0;
}

static void versions_are_kept_until_they_are_dropped(void **state)
{
	struct fixture *f = *state;
	struct catalog_head head;
	struct manifest *m = NULL;

	assert_string_equal(numbers(f), "");
	make_versions(f, 3);
	assert_string_equal(numbers(f), "3 2 1");
	assert_int_equal(collect(f), 0);
	assert_int_equal(catalog_version_get(f->c, NAME, 2, &head), 0);
	assert_true(head.committed_ns > 0 && head.committed_ns <= clock_wall_ns() + NS_PER_S &&
		    head.config == 7);
	assert_int_equal(catalog_version_get(f->c, NAME, 4, &head), -ENOENT);
	assert_int_equal(drop(f, 3), -EBUSY);
	assert_int_equal(drop(f, 2), 0);
	assert_int_equal(drop(f, 2), -ENOENT);
	assert_string_equal(numbers(f), "3 1");
	assert_int_equal(collect(f), 2); /* root and chunk */
	assert_true(opens(f, 1, &m));
	manifest_free(m);
}

/* The note of a version as text, "" for none. */
static const char *note(struct fixture *f, uint64_t version)
{
	static char text[64];
	uint8_t *bytes;
	size_t len = 0;
	int r = catalog_note_get(f->c, NAME, version, &bytes, &len);

	if (r)
		assert_int_equal(r, -ENOENT);
	else
		memcpy(text, bytes, len);
	text[len] = 0;
	if (!r)
		mem_free(bytes);
	return text;
}

static void a_note_stays_as_long_as_its_version(void **state)
{
	struct fixture *f = *state;

	make_versions(f, 2);
	const struct catalog_lease lease = take(f);
	assert_int_equal(catalog_note_move(f->c, &lease, note_of("again"), NULL), 0);
	catalog_lease_drop(f->c, &lease);
	assert_string_equal(numbers(f), "2 1");
	assert_string_equal(note(f, 1), "f1");
	assert_string_equal(note(f, 2), "again");
	follow(f->other);
	assert_string_equal(note(f->other, 2), "again");
	assert_int_equal(drop(f, 1), 0);
	assert_string_equal(note(f, 1), "");
	assert_int_equal(catalog_dataset_delete(f->c, NAME, NULL), 0);
	assert_string_equal(note(f, 2), "");
	assert_int_equal(faccessat(f->fd, "versions/default/x", F_OK, 0), -1);
}

static void what_an_open_manifest_names_stays(void **state)
{
	struct fixture *f = *state;
	struct manifest_found found;
	struct manifest *m = NULL;

	make_versions(f, 2);
	assert_true(opens(f, 1, &m));
	assert_int_equal(catalog_version_drop(f->c, NAME, 1), -EBUSY);
	assert_int_equal(catalog_dataset_delete(f->c, NAME, NULL), 0);
	assert_int_equal(collect(f), 2);                          /* of version 2 */
	assert_int_equal(manifest_lookup(m, "f1", 2, &found), 0); /* maps the chunk now */
	manifest_free(m);
	assert_int_equal(collect(f), 2);
}

static void what_a_build_puts_or_finds_stays_until_it_ends(void **state)
{
	struct fixture *f = *state;
	struct manifest *m = NULL;

	make_versions(f, 2);
	const struct catalog_lease lease = take(f);
	assert_int_equal(drop(f, 1), 0);
	struct hash256 again = build(f, "f1"), other = build(f, "f3"); /* the first is there already */
	assert_int_equal(collect(f), 0);
	assert_int_equal(move_with(f, &lease, &again, "note"), 0);
	catalog_lease_drop(f->c, &lease);
	assert_int_equal(collect(f), 2); /* of the other, which no version names */
	assert_true(opens(f, 3, &m));
	manifest_free(m);
	assert_int_equal(hash256_compare(&again, &other) == 0, 0);
}

static void a_move_that_was_killed_half_way_does_not_count(void **state)
{
	struct fixture *f = *state;
	struct catalog_head head = {0};
	char from[64], to[64];

	make_versions(f, 3);
	/* As if the head had not been written: the version is newer than it. */
	snprintf(from, sizeof from, "versions/%s/2", NAME);
	snprintf(to, sizeof to, "heads/%s", NAME);
	assert_int_equal(renameat(f->fd, from, f->fd, to), 0);
	assert_string_equal(numbers(f), "2 1");
	assert_int_equal(catalog_version_get(f->c, NAME, 3, &head), -ENOENT);
	assert_int_equal(collect(f), 2);
	assert_int_equal(follow(f).added, 2);
	assert_string_equal(numbers(f), "3 2 1");
	assert_true(shows(f, 3, "f3"));
}

static void a_deleted_dataset_begins_anew(void **state)
{
	struct fixture *f = *state;
	char path[64];

	make_versions(f, 3);
	assert_int_equal(catalog_dataset_delete(f->c, NAME, NULL), 0);
	assert_string_equal(numbers(f), "");
	assert_int_equal(collect(f), 6);
	snprintf(path, sizeof path, "versions/%s", NAME);
	assert_int_equal(faccessat(f->fd, path, F_OK, 0), -1);
	assert_int_equal(test_master_delete(f->master, NAME), 0);
	put_spec(f, 10);
	make_versions(f, 1);
	assert_string_equal(numbers(f), "1");
}

static void a_root_that_cannot_be_read_keeps_all_chunks(void **state)
{
	struct fixture *f = *state;
	struct catalog_collected gone;
	struct catalog_head head;
	char path[PATH_MAX], hex[HASH256_HEX];
	struct err err = {0};

	make_versions(f, 2);
	assert_int_equal(catalog_version_get(f->c, NAME, 1, &head), 0);
	hash256_hex(&head.root, hex);
	snprintf(path, sizeof path, "chunks/%.2s/%s", hex, hex + 2);
	assert_int_equal(unlinkat(f->fd, path, 0), 0);
	assert_int_equal(fd_write_file(f->fd, path, "LDRR\1\0\0\0 and no more", 20, 0400), 0);
	assert_int_equal(catalog_collect(f->c, &gone, &err), -ERR_CORRUPT);
	assert_int_equal(gone.chunks, 0);
}

/* ---- two nodes ---- */

static void another_node_fetches_all_versions_and_shows_them_without_the_master(void **state)
{
	struct fixture *f = *state, *other = f->other;

	make_versions(f, 3);
	assert_int_equal(follow(other).added, 3);
	assert_int_equal(follow(other).added, 0);
	make_version(other, "f4");
	assert_int_equal(follow(f).added, 1);
	test_master_kill(f->master);
	other->c = catalog_free(other->c);
	assert_int_equal(catalog_new(other->fd, &other->c, NULL), 0);
	assert_string_equal(numbers(other), "4 3 2 1");
	assert_true(shows(other, 1, "f1") && shows(other, 3, "f3") && shows(f, 4, "f4"));
}

static void a_version_and_its_note_come_from_another_node_when_the_master_has_lost_them(void **state)
{
	struct fixture *f = *state, *other = f->other;
	struct catalog_followed done;
	char address[32], path[PATH_MAX];

	make_versions(f, 2);
	test_master_kill(f->master);
	snprintf(path, sizeof path, "%s/master-%u/chunks", f->master->dir, f->master->life);
	test_dir_free(strdup(path));
	test_master_start(f->master);
	assert_int_equal(catalog_follow(other->c, NAME, &done, NULL), -ENODATA);
	assert_int_equal(catalog_serve(f->c, "127.0.0.1:0", f->self.tls, NULL), 0);
	snprintf(address, sizeof address, "127.0.0.1:%u", chunk_server_port(f->c->server));
	assert_int_equal(neighbours_put(catalog_neighbours(other->c), "n1", address), 0);
	TEST_UNTIL(catalog_follow(other->c, NAME, &done, NULL) == 0 && note(other, 2)[0]);
	assert_true(shows(other, 1, "f1") && shows(other, 2, "f2"));
	assert_string_equal(note(other, 2), "f2");
	assert_int_equal(catalog_traffic(other->c).of_nodes, 5); /* two roots, two chunks, the note */
	assert_true(catalog_traffic(f->c).given_bytes > 0);
}

static void one_node_builds_at_a_time_and_a_dead_process_is_fenced_out(void **state)
{
	struct fixture *f = *state;
	struct catalog_followed followed;
	struct catalog_lease none;

	const struct catalog_lease dead = take(f);
	assert_int_equal(catalog_lease_take(f->other->c, NAME, &none, &followed, NULL), -EBUSY);
	f->c = catalog_free(f->c); /* as after a kill */
	node_start(f);
	const struct catalog_lease lease = take(f);
	const struct hash256 root = build(f, "f1");
	assert_true(lease.token > dead.token);
	assert_int_equal(move_with(f, &dead, &root, "note"), -ERR_LEASE_LOST);
	assert_int_equal(move_with(f, &lease, &root, "note"), 0);
	catalog_lease_drop(f->c, &lease);
	none = take(f->other);
	assert_true(none.is_held && none.newest.version == 1);
	catalog_lease_drop(f->other->c, &none);
}

/* It is given a far end, which the thread replaces with its own. */
static void a_lease_is_renewed_while_it_is_held(void **state)
{
	Larder__V1__RenewLeaseRequest q = LARDER__V1__RENEW_LEASE_REQUEST__INIT;
	struct fixture *f = *state;
	struct err err = {0};
	Larder__V1__TakeLeaseRequest next = LARDER__V1__TAKE_LEASE_REQUEST__INIT;
	long long ends_ns = 0;

	const struct catalog_lease lease = take(f);
	next.dataset = q.dataset = (char[]){NAME};
	next.ttl_ns = NS_PER_S;
	q.token = lease.token;
	q.ttl_ns = 3000 * NS_PER_S;
	assert_int_equal(masters_tell(f->self.masters, "RenewLease", &q.base, TEST_WAIT_NS, NULL), 0);
	TEST_UNTIL(masters_tell(f->other->self.masters, "TakeLease", &next.base, TEST_WAIT_NS, &err) ==
			   -EBUSY &&
		   sscanf(strrchr(err.text, ' '), "%lld", &ends_ns) == 1 &&
		   ends_ns < clock_wall_ns() + 2 * CATALOG_LEASE_NS);
	catalog_lease_drop(f->c, &lease);
}

static void a_version_that_is_open_on_one_node_is_kept_for_all_until_it_is_closed(void **state)
{
	struct fixture *f = *state, *other = f->other;
	struct manifest *m = NULL;

	put_spec(f, 1);
	make_version(f, "f1");
	assert_true(opens(f, 1, &m));
	catalog_settle(f->c, TEST_WAIT_NS);
	make_version(other, "f2");
	make_version(other, "f3");
	assert_string_equal(numbers(other), "3 1");
	assert_int_equal(test_master_delete(f->master, NAME), -EBUSY);
	test_master_kill(f->master); /* so that the pin outlives the process */
	manifest_free(m);
	f->c = catalog_free(f->c);
	test_master_start(f->master);
	node_start(f);
	follow(f);
	catalog_settle(f->c, TEST_WAIT_NS);
	assert_int_equal(follow(other).dropped, 1);
	assert_string_equal(numbers(other), "3");
}

static void versions_of_another_cluster_or_of_none_are_dropped_and_what_is_open_stays_readable(void **state)
{
	struct fixture *f = *state, *other = f->other;
	struct manifest_found found;
	struct manifest *m = NULL;

	make_versions(f, 2);
	follow(other);
	assert_int_equal(unlinkat(other->fd, "lives/" NAME, 0),
			 0); /* as a node left it that knew no masters */
	assert_true(follow(other).anew);
	assert_true(opens(f, 2, &m));
	test_master_kill(f->master);
	f->master->life++;
	test_master_start(f->master);
	put_spec(f, 10);
	assert_true(follow(f).anew);
	assert_string_equal(numbers(f), "");
	assert_int_equal(collect(f), 2);
	assert_int_equal(manifest_lookup(m, "f2", 2, &found), 0);
	manifest_free(m);
	assert_true(follow(other).anew);
	make_version(other, "new");
	follow(f);
	assert_true(shows(f, 1, "new"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(versions_are_kept_until_they_are_dropped),
		TEST(a_note_stays_as_long_as_its_version),
		TEST(what_an_open_manifest_names_stays),
		TEST(what_a_build_puts_or_finds_stays_until_it_ends),
		TEST(a_move_that_was_killed_half_way_does_not_count),
		TEST(a_deleted_dataset_begins_anew),
		TEST(a_root_that_cannot_be_read_keeps_all_chunks),
		TEST(another_node_fetches_all_versions_and_shows_them_without_the_master),
		TEST(a_version_and_its_note_come_from_another_node_when_the_master_has_lost_them),
		TEST(one_node_builds_at_a_time_and_a_dead_process_is_fenced_out),
		TEST(a_lease_is_renewed_while_it_is_held),
		TEST(a_version_that_is_open_on_one_node_is_kept_for_all_until_it_is_closed),
		TEST(versions_of_another_cluster_or_of_none_are_dropped_and_what_is_open_stays_readable),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
