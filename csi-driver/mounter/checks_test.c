#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "csi-driver/mounter/state.h"

static struct backing_facts good_facts(void)
{
	return (struct backing_facts){
		.fl_flags = O_RDONLY,
		.st = {.st_mode = S_IFREG | 0400, .st_uid = 65532, .st_nlink = 1},
		.client_uid = 65532,
	};
}

static void own_cache_files_are_accepted_also_when_unlinked(void **state)
{
	struct backing_facts f = good_facts();

	assert_null(backing_refusal(&f));
	f.st.st_nlink = 0;
	assert_null(backing_refusal(&f));
}

static void what_is_not_the_clients_own_cache_file_is_refused(void **state)
{
	struct backing_facts f = good_facts();

	f.fl_flags = O_PATH;
	assert_string_equal(backing_refusal(&f), "it was opened with O_PATH");
	f.fl_flags = O_RDWR;
	assert_string_equal(backing_refusal(&f), "it is not opened read-only");
	f = good_facts();
	f.st.st_mode = S_IFIFO | 0600;
	assert_string_equal(backing_refusal(&f), "it is not a regular file");
	f = good_facts();
	f.st.st_uid = 0;
	assert_string_equal(backing_refusal(&f), "it belongs to another user");
	f = good_facts();
	f.st.st_nlink = 2;
	assert_string_equal(backing_refusal(&f), "it has more than one link");
}

static void paths_with_dots_or_without_end_are_not_clean(void **state)
{
	static const char *const good[] = {"/", "/a", "/a/b.c", "/..a", "/a.."};
	static const char *const bad[] = {"", "a", "/a/", "//a", "/a//b", "/.", "/..", "/a/../b", "/a/."};

	for (size_t i = 0; i < LENGTH(good); i++)
		assert_true(path_is_clean(good[i], 4096));
	for (size_t i = 0; i < LENGTH(bad); i++)
		assert_false(path_is_clean(bad[i], 4096));
	assert_false(path_is_clean("/abc", 4));
}

static void a_path_is_below_its_root_only_at_a_component(void **state)
{
	assert_string_equal(path_below("/a", "/a/b"), "b");
	assert_string_equal(path_below("/a", "/a"), "");
	assert_string_equal(path_below("/", "/x/y"), "x/y");
	assert_null(path_below("/a", "/ab"));
	assert_null(path_below("/a/b", "/a"));
}

static bool read_line(const char *text, struct marked_mount *ret)
{
	static char line[1024];

	snprintf(line, sizeof line, "%s", text);
	return mark_read(line, 0, ret);
}

#define ID  "000102030405060708090a0b0c0d0eff"
#define END " rw,user_id=0,group_id=0,default_permissions,allow_other\n"

static void a_mark_tells_whose_a_mount_is(void **state)
{
	static const uint8_t id[MOUNTER_SESSION_BYTES] = {0, 1, 2,  3,  4,  5,  6,  7,
							  8, 9, 10, 11, 12, 13, 14, 255};
	struct marked_mount m;
	char mark[MOUNTER_MARK_MAX];

	assert_int_equal(mark_format(id, "/run/a b/s", mark), 0);
	assert_string_equal(mark, "larder:" ID ":/run/a b/s");
	assert_true(read_line("36 35 0:77 / /mnt/a\\040b ro,nosuid shared:1 master:2 - fuse.larder larder:" ID
			      ":/run/a\\040b/s" END,
			      &m));
	assert_memory_equal(m.session, id, sizeof id);
	assert_int_equal(m.minor, 77);
	assert_string_equal(m.path, "/mnt/a b");
	assert_string_equal(m.socket, "/run/a b/s");
	assert_string_equal(m.root, "/");
	assert_true(read_line("40 35 0:77 /sub\\040x /mnt/pod ro - fuse.larder larder:" ID ":/s" END, &m));
	assert_string_equal(m.root, "/sub x"); /* a part of it, bound elsewhere */
	char socket[MOUNTER_MARK_MAX];
	memset(socket, 'x', sizeof socket - 1);
	socket[sizeof socket - 1] = 0;
	assert_int_equal(mark_format(id, socket, mark), -1);
}

static void what_only_looks_like_a_mark_is_nobodys(void **state)
{
	static const char *const lines[] = {
		"",
		"\n",
		"36 35 0:77 / /mnt/a",
		"36 35 0:77 / /mnt/a ro -",
		"36 35 0:77 / /mnt/a ro - fuse.larder larder:" ID ":/s",
		/* mounted by a user with a setuid helper */
		"36 35 0:77 / /mnt/a ro - fuse.larder larder:" ID ":/s rw,user_id=1000,group_id=0\n",
		"36 35 0:77 / /mnt/a ro - fuse.larder larder:" ID ":/s rw,xuser_id=0\n",
		"36 35 0:77 / /mnt/a ro - fuse.other larder:" ID ":/s" END,
		"36 35 8:77 / /mnt/a ro - fuse.larder larder:" ID ":/s" END,
		"36 35 0:x / /mnt/a ro - fuse.larder larder:" ID ":/s" END,
		"36 35 0:77 sub /mnt/a ro - fuse.larder larder:" ID ":/s" END,
		"36 35 0:77 / /mnt/a ro - fuse.larder larder" END,
		"36 35 0:77 / /mnt/a ro - fuse.larder larder:0001:/s" END,
		"36 35 0:77 / /mnt/a ro - fuse.larder larder:" ID END,
		"36 35 0:77 / /mnt/a ro - fuse.larder larder:0001020304050607080G0A0B0C0D0EFF:/s" END,
	};
	struct marked_mount m;

	for (size_t i = 0; i < LENGTH(lines); i++)
		assert_false(read_line(lines[i], &m));
}

static void a_session_is_found_by_its_owner_alone(void **state)
{
	static struct session sessions[MOUNTER_SESSIONS_MAX];
	struct mounter m = {.sessions = sessions};
	uint8_t id[MOUNTER_SESSION_BYTES] = {1}, other[MOUNTER_SESSION_BYTES] = {2};
	static struct mounter_request q;
	static struct exchange x[2];

	sessions[3] =
		(struct session){.used = true, .client = 1, .dev_fd = -1, .memory_fd = -1, .path = "/m"};
	memcpy(sessions[3].id, id, sizeof id);
	assert_ptr_equal(session_find(&m, 1, id), &sessions[3]);
	assert_null(session_find(&m, 0, id));
	assert_null(session_find(&m, 1, other));
	assert_ptr_equal(session_at(&m, 1, "/m"), &sessions[3]);
	assert_null(session_at(&m, 0, "/m"));
	assert_ptr_equal(session_find(&m, ANY_CLIENT, id), &sessions[3]);
	for (size_t client = 0; client < 2; client++) {
		x[client].request = &q;
		x[client].client = client;
		assert_int_equal(list_sessions(&m, &x[client]), 0);
		assert_int_equal(x[client].reply.value, client);
	}
	assert_memory_equal(x[1].reply.sessions[0], id, sizeof id);
	session_release(&sessions[3]);
	assert_null(session_find(&m, ANY_CLIENT, id));
}

static void a_namespace_has_only_its_own_ids(UNUSED void **state)
{
	const char *list = "team=10-19,team-b=30,team=40";

	for (uint32_t id = 0; id < 50; id++) {
		assert_int_equal(ids_allow(list, "team", 4, id), id / 10 == 1 || id == 40);
		assert_false(ids_allow(list, "team", 3, id) || ids_allow(NULL, "team", 4, id));
	}
}

static void mount_points_are_named_by_their_path_in_the_session(UNUSED void **state)
{
	char table[] = "1 0 8:1 / / rw - ext4 /dev/sda rw\n"
		       "2 1 0:50 / /data ro - fuse.larder larder ro\n"
		       "3 2 8:1 /own /data/a\\040b/config rw - ext4 /dev/sda rw\n"
		       "4 3 0:9 / /data/a\\040b/config rw - tmpfs tmpfs rw\n"
		       "5 1 0:50 /llama//deleted /model ro - fuse.larder larder ro\n"
		       "6 5 0:9 / /model/out rw - tmpfs tmpfs rw\n"
		       "7 1 0:500 / /other ro - fuse.larder larder ro\n"
		       "8 7 0:9 / /other/x rw - tmpfs tmpfs rw\n"
		       "9 2 0:9 / /data rw - tmpfs tmpfs rw\n"
		       "10 2 0:9";
	static const char want[] = "a b/config\0llama/out";
	char got[64] = "";
	FILE *out = fmemopen(got, sizeof got, "w");

	assert_int_equal(covered_in_table(table, 50, out), 0);
	assert_int_equal(ftell(out), sizeof want);
	assert_int_equal(fclose(out), 0);
	assert_memory_equal(got, want, sizeof want);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(own_cache_files_are_accepted_also_when_unlinked),
		cmocka_unit_test(what_is_not_the_clients_own_cache_file_is_refused),
		cmocka_unit_test(paths_with_dots_or_without_end_are_not_clean),
		cmocka_unit_test(a_path_is_below_its_root_only_at_a_component),
		cmocka_unit_test(a_mark_tells_whose_a_mount_is),
		cmocka_unit_test(mount_points_are_named_by_their_path_in_the_session),
		cmocka_unit_test(a_namespace_has_only_its_own_ids),
		cmocka_unit_test(what_only_looks_like_a_mark_is_nobodys),
		cmocka_unit_test(a_session_is_found_by_its_owner_alone),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
