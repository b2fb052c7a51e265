/*
 * larder doctor - asks the kernel itself where it can be asked; a version number only where it cannot.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <linux/openat2.h>
#include <stdarg.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "api/switches.h"
#include "cli/commands.h"
#include "cli/doctor/checks.h"
#include "cli/doctor/doctor_sources.h"
#include "common/doctor/fuse_probe.h"
#include "cli/doctor/rdma_probe.h"
#include "cli/host/instance.h"
#include "cli/output/json.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/uring_offer.h"
#include "common/fuse_kernel.h"

#define FILES_WANTED (1u << 16)
#define FREE_WANTED  (10ULL << 30)
#define PAGES_WANTED ((1u << 20) / (unsigned)getpagesize()) /* in one request */

enum finding { FINDING_OK, FINDING_LIMITED, FINDING_MISSING };

struct finding_row {
	const char *name;
	bool required;
	enum finding finding;
	char detail[96];
	const char *cost; /* what is lost and how to get it; shown when not ok */
};

static void set(struct finding_row *r, enum finding f, const char *fmt, ...) PRINTF(3, 4);
static void set(struct finding_row *r, enum finding f, const char *fmt, ...)
{
	va_list args;

	r->finding = f;
	va_start(args, fmt);
	(void)vsnprintf(r->detail, sizeof r->detail, fmt, args);
	va_end(args);
}

/* ---- FUSE ---- */

static void look_fuse(struct finding_row *r)
{
	struct stat st;

	if (stat("/dev/fuse", &st) == 0 && S_ISCHR(st.st_mode))
		set(r, FINDING_OK, "/dev/fuse exists");
	else
		set(r, FINDING_MISSING, "no /dev/fuse");
}

/* Whether the kernel is at least that new: only where it could not be asked. */
static bool kernel_at_least(unsigned major, unsigned minor)
{
	struct utsname u;
	unsigned a = 0, b = 0;

	return uname(&u) == 0 && sscanf(u.release, "%u.%u", &a, &b) == 2 &&
	       (a > major || (a == major && b >= minor));
}

static void set_fuse_feature(struct finding_row *r, const struct fuse_offer *offer, uint32_t flag,
			     bool new_enough)
{
	bool offered = offer->flags2 & flag;

	if (offer->asked)
		set(r, offered ? FINDING_OK : FINDING_MISSING,
		    offered ? "supported by the kernel" : "not supported by the kernel");
	else if (new_enough)
		set(r, FINDING_OK, "judging by the kernel version; run as root to check");
	else
		set(r, FINDING_MISSING, "the kernel is too old");
}

static void look_max_pages(struct finding_row *r)
{
	char *text;
	size_t len;

	if (fd_read_file(AT_FDCWD, "/proc/sys/fs/fuse/max_pages_limit", 64, &text, &len)) {
		set(r, FINDING_OK,
		    "1 MiB"); /* the constant of kernels before 6.13, and what Larder asks for */
		return;
	}
	unsigned long pages = strtoul(text, NULL, 10);
	(void)mem_free(text);
	set(r, pages >= PAGES_WANTED ? FINDING_OK : FINDING_LIMITED, "fs.fuse.max_pages_limit is %lu", pages);
}

/* ---- the rest of the kernel ---- */

static void look_openat2(struct finding_row *r)
{
	struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_BENEATH};
	long fd = syscall(SYS_openat2, AT_FDCWD, ".", &how, sizeof how);

	if (fd >= 0)
		(void)close((int)fd);
	set(r, fd >= 0 ? FINDING_OK : FINDING_MISSING, "%s", fd >= 0 ? "works" : err_text(-errno));
}

static void look_huge_pages(struct finding_row *r)
{
	char *text;
	size_t len;

	if (fd_read_file(AT_FDCWD, "/sys/kernel/mm/transparent_hugepage/shmem_enabled", 256, &text, &len)) {
		set(r, FINDING_MISSING, "no transparent huge pages for tmpfs");
		return;
	}
	bool denied = strstr(text, "[deny]") != NULL;
	(void)mem_free(text);
	set(r, denied ? FINDING_MISSING : FINDING_OK,
	    denied ? "switched off" : "huge=within_size is possible");
}

static void look_uring(struct finding_row *r)
{
	int offer = uring_offer();

	if (offer)
		set(r, FINDING_LIMITED, "%s", uring_offer_text(offer));
	else
		set(r, FINDING_OK, "works");
}

static void look_rdma(struct finding_row *r)
{
	struct err found = {0};
	int code = rdma_probe(&found);

	set(r, !code ? FINDING_OK : code == -ENOMEM ? FINDING_LIMITED : FINDING_MISSING, "%s", found.text);
}

/* ---- limits ---- */

/* Whether the instance that this user's commands go to is root's, as after sudo larder up. */
static bool uses_instance_of_root(void)
{
	char names[INSTANCES_MAX][NAME_LABEL_MAX + 1];

	instance_root_select(nullptr);
	CLEANUP(fd_close) int fd = instance_root_is_private() ? -1 : instance_root_open();
	return instance_list(fd, INSTANCE_RUNNING, names) > 0;
}

static void look_privileges(struct finding_row *r)
{
	struct err why = {0};

	if (geteuid() == 0)
		set(r, FINDING_OK, "root");
	else if (uses_instance_of_root())
		set(r, FINDING_OK, "the running instance is root's");
	else if (check_user_mounts(&why) == 0)
		set(r, FINDING_LIMITED, "an ordinary user, who can mount with fusermount3");
	else
		set(r, FINDING_MISSING, "%s", why.text);
}

static void look_files(struct finding_row *r)
{
	struct rlimit l;

	if (getrlimit(RLIMIT_NOFILE, &l) < 0)
		set(r, FINDING_MISSING, "%s", err_text(-errno));
	else
		set(r, l.rlim_max >= FILES_WANTED ? FINDING_OK : FINDING_LIMITED, "%llu open files",
		    (unsigned long long)l.rlim_max);
}

/* An existing directory above the default cache. */
static const char *state_parent(void)
{
	const char *const candidates[] = {getenv("XDG_STATE_HOME"), getenv("HOME")};

	for (size_t i = 0; geteuid() != 0 && i < LENGTH(candidates); i++)
		if (candidates[i] && access(candidates[i], X_OK) == 0)
			return candidates[i];
	return "/var/lib";
}

static void look_disk(struct finding_row *r)
{
	const char *path = state_parent();
	struct statvfs fs;
	char size[16];

	if (statvfs(path, &fs) < 0) {
		set(r, FINDING_MISSING, "%s: %s", path, err_text(-errno));
		return;
	}
	uint64_t left = (uint64_t)fs.f_bavail * fs.f_frsize;
	bytes_format(left, size);
	set(r, left >= FREE_WANTED ? FINDING_OK : FINDING_LIMITED, "%s free in %s", size, path);
}

/* ---- the table ---- */

#define ROWS 17

static void look(struct finding_row rows[ROWS])
{
	const struct finding_row names[ROWS] = {
		{.name = "FUSE",
		 .required = true,
		 .cost = "nothing can be mounted; modprobe fuse, in a container --device /dev/fuse"},
		{.name = "openat2",
		 .required = true,
		 .cost = "mount points cannot be resolved safely; Linux 5.6 or newer is needed"},
		{.name = "FUSE passthrough",
		 .cost = "cached reads go through the daemon, which is much slower; use Linux 6.9 or newer"},
		{.name = "large FUSE requests",
		 .cost = "cold reads take more round trips; sysctl fs.fuse.max_pages_limit=256"},
		{.name = "huge pages in tmpfs",
		 .cost = "the DRAM tier needs more TLB entries; echo advise > "
			 "/sys/kernel/mm/transparent_hugepage/shmem_enabled"},
		{.name = "io_uring",
		 .cost = "cache writes use blocking threads; allow it in the seccomp profile, or sysctl "
			 "kernel.io_uring_disabled=0"},
		{.name = "open files",
		 .cost = "fewer files can be open for writing, or stay open for passthrough; ulimit -Hn 1048576"},
		{.name = "free disk",
		 .cost = "the default cache uses half of the free space; choose a larger disk with --disk"},
		{.name = "RDMA",
		 .cost = "nodes exchange data over TCP; --rdma needs a device, libfabric1 and ulimit -l unlimited"},
		{.name = "FUSE resend",
		 .cost = "a request that a crashing worker had partly read hangs until unmount; use Linux 6.9 or newer"},
		{.name = "FUSE direct I/O mmap",
		 .cost = "files that may be mapped are written through the page cache, which can split "
			 "their appends; use Linux 6.6 or newer"},
		{.name = "FUSE idmapped mounts",
		 .cost = "pods with hostUsers: false cannot mount datasets; use Linux 6.12 or newer"},
		{.name = "mount beneath",
		 .cost = "while a lost mount is replaced, its empty directory shows for a moment; use Linux 6.5 or newer"},
		{.name = "page size",
		 .cost = "a small file takes two pages of the DRAM tier; cache small files on a disk"},
		{.name = "privileges",
		 .cost = "without root there is no passthrough and no --dram, and only you can use your mounts"},
		{.name = "FUSE name expiry",
		 .cost = "getcwd fails in a directory that another node renamed, until its new name is used; use a newer kernel"},
		{.name = "FUSE O_TMPFILE", .cost = "O_TMPFILE fails with EOPNOTSUPP; use Linux 6.1 or newer"},
	};
	struct fuse_offer offer;

	memcpy(rows, names, sizeof names);
	fuse_probe(&offer);
	look_fuse(&rows[0]);
	look_openat2(&rows[1]);
	set_fuse_feature(&rows[2], &offer, FUSE_INIT2_PASSTHROUGH, kernel_at_least(6, 9));
	if (geteuid() != 0 && rows[2].finding == FINDING_OK && !uses_instance_of_root()) {
		set(&rows[2], FINDING_LIMITED, "the kernel is new enough, but only root may use it");
		rows[2].cost = "cached reads go through the daemon, which is slower; run larder up as root";
	}
	look_max_pages(&rows[3]);
	look_huge_pages(&rows[4]);
	look_uring(&rows[5]);
	look_files(&rows[6]);
	look_disk(&rows[7]);
	look_rdma(&rows[8]);
	set_fuse_feature(&rows[9], &offer, FUSE_INIT2_HAS_RESEND, kernel_at_least(6, 9));
	set_fuse_feature(&rows[10], &offer, FUSE_INIT2_DIRECT_IO_ALLOW_MMAP, kernel_at_least(6, 6));
	set_fuse_feature(&rows[11], &offer, FUSE_INIT2_ALLOW_IDMAP, kernel_at_least(6, 12));
	set(&rows[12], kernel_at_least(6, 5) ? FINDING_OK : FINDING_MISSING, "judging by the kernel version");
	set(&rows[13], getpagesize() > 4096 ? FINDING_LIMITED : FINDING_OK, "%d KiB", getpagesize() >> 10);
	look_privileges(&rows[14]);
	set_fuse_feature(&rows[15], &offer, FUSE_INIT2_HAS_EXPIRE_ONLY, kernel_at_least(6, 5));
	set(&rows[16], kernel_at_least(6, 1) ? FINDING_OK : FINDING_MISSING, "judging by the kernel version");
}

/* What --without=LIST switches off, and what that costs. */
struct switch_row {
	const char *name, *cost;
};
#define SWITCH_ROW(id, name, cost) {name, cost},
static const struct switch_row switches[] = {SWITCHES(SWITCH_ROW)};

static const char *finding_name(enum finding f)
{
	static const char *const names[] = {"ok", "limited", "missing"};
	return names[f];
}

static bool add_row(cJSON *list, const char *name, bool required, enum finding finding, const char *detail,
		    const char *cost)
{
	cJSON *row = json_make("{'name': $s, 'finding': $s, 'detail': $s, 'cost': $s}", name,
			       finding_name(finding), detail, cost);

	return json_put(list, NULL, row) && json_put(row, "required", cJSON_CreateBool(required));
}

static void print_json(const struct finding_row rows[ROWS])
{
	cJSON *list = cJSON_CreateArray();
	bool good = true;

	for (const struct finding_row *r = rows; good && r < rows + ROWS; r++)
		good = add_row(list, r->name, r->required, r->finding, r->detail,
			       r->finding == FINDING_OK ? "" : r->cost);
	for (size_t i = 0; good && i < LENGTH(switches); i++) {
		char name[64];

		(void)snprintf(name, sizeof name, "--without=%s", switches[i].name);
		good = add_row(list, name, false, FINDING_OK, "a switch of larder up", switches[i].cost);
	}
	(void)command_print_new_json(good ? list : json_free(list));
}

static void print_table(const struct finding_row rows[ROWS])
{
	for (size_t i = 0; i < ROWS; i++) {
		(void)printf("%-8s %-23s %s\n", finding_name(rows[i].finding), rows[i].name, rows[i].detail);
		if (rows[i].finding != FINDING_OK)
			(void)printf("%-32s -> %s\n", "", rows[i].cost);
	}
	(void)puts("\noptimizations that larder up can disable, and the cost of doing so:");
	for (size_t i = 0; i < LENGTH(switches); i++)
		(void)printf("  --without=%-12s %s\n", switches[i].name, switches[i].cost);
}

static int doctor_machine(bool json)
{
	struct finding_row rows[ROWS];

	look(rows);
	if (json)
		print_json(rows);
	else
		print_table(rows);
	for (size_t i = 0; i < ROWS; i++)
		if (rows[i].required && rows[i].finding == FINDING_MISSING)
			return EXIT_FAILED;
	return EXIT_GOOD;
}

int doctor_command(const struct command *self, int argc, char **argv)
{
	struct doctor_words *words = NULL;
	struct err err = {0};
	int r = doctor_words_parse(argc, argv, &words, &err);

	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	int status = EXIT_GOOD;
	if (words->help)
		command_help(self);
	else if (words->dataset)
		status = doctor_on_node(words);
	else if (!words->file_count && !words->url.url)
		status = doctor_machine(words->json);
	else if ((r = doctor_sources(words, &err)) < 0)
		status = command_fail(EXIT_FAILED, &err, r);
	(void)mem_free(words);
	return status;
}
