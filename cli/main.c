/*
 * larder - the command line of Larder: starts an instance on this machine and asks it things.
 */
#include <stdio.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/commands/console.h"
#include "cli/up/up_options.h"
#include "common/base/nearest.h"

#define COMMANDS_MAX 40

static const char master_summary[] =
	"manage the masters: status, members, transfer, add, remove, remove-node, snapshot, revoke, "
	"readmit, backup, verify, restore";

/* The table that dispatch, help and "did you mean" are made from. Returns how many there are. */
static size_t commands(struct command ret[COMMANDS_MAX])
{
	const struct command all[] = {
		{"up", "URL|PATH|-f FILE --mount DIR",
		 "mount Datasets on this machine, until Ctrl-C or larder down", up_command, up_option_specs,
		 up_option_count},
		apply_command,
		mount_command,
		unmount_command,
		{"down", "[INSTANCE|MOUNT]", "unmount and stop an instance", down_command, NULL, 0},
		{"upgrade", "[INSTANCE]", "upgrade a running instance to this version without unmounting",
		 upgrade_command, NULL, 0},
		{"version", "", "print the version", version_command, NULL, 0},
		{"status", "[DATASET]", "show datasets, cache tiers, mounts and node health", status_command,
		 NULL, 0},
		top_command,
		ui_command,
		{"jobs", "[ID]", "list or cancel loads, evictions, syncs, scrubs and copies", jobs_command,
		 NULL, 0},
		{"doctor", "[DATASET|URL|-f FILE]", "check this machine, or the stores of a Dataset",
		 doctor_command, doctor_option_specs, DOCTOR_OPTIONS},
		{"profile", "[DATASET[:/DIR]]",
		 "show what running jobs wait for, and which store requests they cause", profile_command,
		 NULL, 0},
		{"bench", "[DATASET[:/PATH]]",
		 "measure disks, peers, the store and reads, and name the bottleneck", bench_command, NULL,
		 0},
		{"ls", "DATASET[@WHEN][:/PATH|GLOB]", "list the files of a dataset", ls_command, NULL, 0},
		{"stat", "DATASET[@WHEN]:/PATH", "show details of a file or directory", stat_command, NULL,
		 0},
		{"cat", "DATASET[@WHEN]:/PATH", "print a file", cat_command, NULL, 0},
		cp_command,
		du_command,
		where_command,
		{"load", "DATASET[:/PATH|GLOB]", "fetch files into the cache", job_command, NULL, 0},
		{"evict", "DATASET[:/PATH|GLOB]", "drop files from the cache", job_command, NULL, 0},
		{"sync", "DATASET[:/PATH|GLOB]", "list the sources again to pick up changes", job_command,
		 NULL, 0},
		{"scrub", "", "verify the checksums of all cached data", scrub_command, NULL, 0},
		{"flush", "DATASET[:/PATH]", "wait until all pending writes are in the store", flush_command,
		 NULL, 0},
		{"pending", "[DATASET[:/PATH]]",
		 "list, retry, save or discard writes that are not in the store", pending_command, NULL, 0},
		{"lost", "DATASET", "list the files whose written data no running node has", lost_command,
		 NULL, 0},
		{"leftovers", "DATASET[:/PATH]",
		 "list or remove temporary objects and incomplete directories", leftovers_command, NULL, 0},
		versions_command,
		diff_command,
		tag_command,
		snapshot_command,
		undelete_command,
		{"drain", "", "hand this node's cached and written data over to the other nodes",
		 drain_command, NULL, 0},
		{"undrain", "", "let a drained node own stripes again", drain_command, NULL, 0},
		{"master", "ACTION [FILE] [N] ...", master_summary, master_command, NULL, 0},
	};

	memcpy(ret, all, sizeof all);
	return LENGTH(all);
}

/* The heading of the group that begins with the command @name, or NULL. */
static const char *heading_before(const char *name)
{
	static const char *const groups[][2] = {
		{"up", "Run"},       {"status", "See what happens"}, {"ls", "Files"},     {"load", "Cache"},
		{"flush", "Writes"}, {"versions", "Earlier states"}, {"drain", "Cluster"}};

	for (size_t i = 0; i < LENGTH(groups); i++)
		if (strcmp(groups[i][0], name) == 0)
			return groups[i][1];
	return NULL;
}

static int help(void)
{
	struct command all[COMMANDS_MAX];
	size_t count = commands(all);

	(void)puts("usage: larder COMMAND [options]");
	for (size_t i = 0; i < count; i++) {
		const char *heading = heading_before(all[i].name);
		if (heading)
			(void)printf("\n%s:\n", heading);
		(void)printf("  %-9s %-28s %.*s\n", all[i].name, all[i].operands,
			     (int)strcspn(all[i].summary, "\n"), all[i].summary);
	}
	(void)puts(
		"\nRun larder COMMAND --help for options. Name a dataset as [NAMESPACE/]NAME, and a path in it as NAME:/PATH.\n"
		"A path in a mount, a source's URL and a model's name work too. With one dataset, DATASET can be left out.");
	return EXIT_GOOD;
}

static int refuse(const char *word)
{
	struct command all[COMMANDS_MAX];
	const char *names[COMMANDS_MAX];
	size_t count = commands(all);

	for (size_t i = 0; i < count; i++)
		names[i] = all[i].name;
	const char *meant = nearest_word(word, names, count);
	if (meant)
		(void)fprintf(stderr, "larder: unknown command \"%.80s\"; did you mean \"%s\"?\n", word,
			      meant);
	else
		(void)fprintf(stderr, "larder: unknown command \"%.80s\"; larder --help lists them\n", word);
	return EXIT_USAGE;
}

int main(int argc, char **argv)
{
	struct command all[COMMANDS_MAX];
	size_t count = commands(all);

	if (argc < 2) {
		(void)fputs("larder: a command is missing; larder --help lists them\n", stderr);
		return EXIT_USAGE;
	}
	if (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0 || strcmp(argv[1], "help") == 0)
		return help();
	const char *name = strcmp(argv[1], "--version") == 0 ? "version" : argv[1];
	for (size_t i = 0; i < count; i++)
		if (strcmp(all[i].name, name) == 0)
			return all[i].run(&all[i], argc - 1, argv + 1);
	return refuse(name);
}
