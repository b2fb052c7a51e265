#include "cli/commands/copy_text.h"

#include <stdio.h>
#include <string.h>

#include "cli/moment.h"
#include "cli/output/terminal.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

static bool is_action(const Larder__V1__JobSpec *spec, Larder__V1__SnapshotSpec__Action action)
{
	return !spec->copy && spec->snapshot->action == action;
}

static void print_amount(FILE *out, uint64_t files, uint64_t bytes)
{
	char count[HUMAN_COUNT_MAX], size[16];

	bytes_format(bytes, size);
	(void)fprintf(out, "%s %s, %s", human_count(files, count), files_word(files), size);
}

static const char *activity(const Larder__V1__JobSpec *spec)
{
	if (spec->copy)
		return spec->snapshot || spec->copy->at_ns ? "restoring" : "copying";
	return is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE)   ? "saving"
	       : is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__VERIFY) ? "verifying"
									    : "deleting";
}

void copy_print_plan(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p)
{
	char count[HUMAN_COUNT_MAX], size[16];

	(void)fprintf(stderr, "%s ", activity(spec));
	print_amount(stderr, p->objects_total, p->bytes_total);
	bytes_format(p->copy->planned_bytes_in_store, size);
	if (p->copy->planned_in_store)
		(void)fprintf(stderr, "; the store copies %s (%s)",
			      human_count(p->copy->planned_in_store, count), size);
	if (p->copy->planned_requests)
		(void)fprintf(stderr, ", in roughly %s request%s",
			      human_count(p->copy->planned_requests, count),
			      p->copy->planned_requests == 1 ? "" : "s");
	(void)fputc('\n', stderr);
}

static void print_methods(const Larder__V1__CopyCounts *c)
{
	const struct {
		uint64_t count;
		const char *how;
	} kinds[] = {{c->in_store, "copied inside the store"},
		     {c->shared, "sharing staged data"},
		     {c->through_node, "copied through this node"},
		     {c->versions, "recorded by version id"},
		     {c->reused, "copied from an earlier snapshot"},
		     {c->links, "without content, such as symbolic links"},
		     {c->existing, "already there"}};
	char count[HUMAN_COUNT_MAX];
	const char *separator = ":";

	for (size_t i = 0; i < LENGTH(kinds); i++) {
		if (!kinds[i].count)
			continue;
		(void)printf("%s %s %s", separator, human_count(kinds[i].count, count), kinds[i].how);
		separator = ";";
	}
}

static void print_notes(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p)
{
	char count[HUMAN_COUNT_MAX];

	if (p->copy->skipped_directories)
		term_line(
			stderr,
			"larder: note: skipped %s checkpoint directories, whose upload had not ended at that time",
			human_count(p->copy->skipped_directories, count));
	if (p->copy->private_directories)
		term_line(
			stderr,
			"larder: note: the store has not kept the modes of directories, so %s got mode 0700 "
			"and the owner of their files; use chmod and chown to let others in",
			human_count(p->copy->private_directories, count));
	if (p->copy->unprotected)
		term_line(
			stderr,
			"larder: note: the destination is not writable, so nothing kept the snapshot from being deleted meanwhile");
	if (!spec->copy && p->n_snapshots && p->snapshots[0]->expiry_days)
		term_line(
			stderr,
			"larder: note: a lifecycle rule may remove or archive a version of this snapshot after %u days",
			p->snapshots[0]->expiry_days);
}

static void print_verdict(const Larder__V1__JobProgress *p)
{
	uint64_t unchecked = p->copy ? MIN(p->copy->unchecked, p->objects_failed) : 0;
	char count[HUMAN_COUNT_MAX];

	(void)printf(" intact, %s damaged or missing", human_count(p->objects_failed - unchecked, count));
	if (unchecked)
		(void)printf(", %s could not be checked", human_count(unchecked, count));
}

const char *copy_resume_advice(const Larder__V1__JobSpec *spec)
{
	if (spec->copy && spec->copy->consistent)
		return "a consistent copy cannot be resumed, so remove what it has copied and start again";
	if (is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE))
		return "run the command again; it starts over, but does not upload finished files of 1 MiB or more again";
	if (spec->copy || is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE))
		return "run the command again to do the rest";
	return "run the command again; it starts over";
}

void copy_print_end(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p)
{
	if (is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST)) {
		copy_print_snapshots(p);
		return;
	}
	if (is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE)) {
		term_line(stdout, "snapshot %s was deleted", spec->snapshot->name);
		return;
	}
	if (!spec->copy)
		(void)printf("snapshot %s: ", spec->snapshot->name);
	print_amount(stdout, p->objects_done, p->bytes_done);
	if (is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__VERIFY))
		print_verdict(p);
	else if (p->copy)
		print_methods(p->copy);
	(void)putchar('\n');
	(void)fflush(stdout);
	if (p->copy)
		print_notes(spec, p);
}

static void print_snapshot(const Larder__V1__SnapshotInfo *s, int name_width, int policy_width)
{
	char time[MOMENT_TEXT_BYTES], files[HUMAN_COUNT_MAX], size[16];

	bytes_format(s->bytes, size);
	(void)printf("%-*s  %-*s  %-19s  %-8s  %9s  %10s  ", name_width, s->name, policy_width, s->policy,
		     s->created_ns ? moment_format(s->created_ns, false, time) : "-",
		     *s->method ? s->method : "-", human_count(s->files, files), size);
	if (*s->dataset) {
		term_text(stdout, s->dataset, strlen(s->dataset));
		(void)fputs(":/", stdout);
		term_text(stdout, (const char *)s->path.data, s->path.len);
	}
	if (strcmp(s->consistency, "PerFile") == 0)
		(void)fputs("  (PerFile)", stdout);
	if (s->expiry_days)
		(void)printf("  (versions may expire after %u days)", s->expiry_days);
	term_line(stdout, "%s%s", *s->error ? "  unreadable: " : s->complete ? "" : "  unfinished", s->error);
}

void copy_print_snapshots(const Larder__V1__JobProgress *p)
{
	int name_width = (int)strlen("NAME"), policy_width = (int)strlen("POLICY");

	if (!p->n_snapshots) {
		(void)puts("no snapshots");
		return;
	}
	for (size_t i = 0; i < p->n_snapshots; i++) {
		name_width = MAX(name_width, (int)strlen(p->snapshots[i]->name));
		policy_width = MAX(policy_width, (int)strlen(p->snapshots[i]->policy));
	}
	(void)printf("%-*s  %-*s  %-19s  %-8s  %9s  %10s  OF\n", name_width, "NAME", policy_width, "POLICY",
		     "TAKEN", "METHOD", "FILES", "SIZE");
	for (size_t i = 0; i < p->n_snapshots; i++)
		print_snapshot(p->snapshots[i], name_width, policy_width);
}
