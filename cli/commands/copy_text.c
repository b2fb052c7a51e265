#include "cli/commands/copy_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cli/moment.h"
#include "cli/output/terminal.h"
#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

static bool is_action(const Larder__V1__JobSpec *spec, Larder__V1__SnapshotSpec__Action action)
{
	return !spec->copy && spec->snapshot->action == action;
}

static void print_amount(FILE *out, uint64_t files, uint64_t bytes)
{
	char size[16];

	bytes_format(bytes, size);
	(void)fprintf(out, "%s, %s", human_amount(files, "file").text, size);
}

static const char *activity(const Larder__V1__JobSpec *spec)
{
	if (spec->copy)
		return spec->snapshot || spec->copy->at_ns ? "restoring" : "copying";
	return is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE)   ? "saving"
	       : is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__VERIFY) ? "verifying"
									    : "deleting";
}

static bool is_refused(const Larder__V1__JobProgress *p)
{
	return p->copy && p->copy->conflicts;
}

static void print_plan(FILE *out, const char *verb, const Larder__V1__JobProgress *p)
{
	const Larder__V1__CopyCounts *c = p->copy;
	char count[HUMAN_COUNT_MAX], size[16];

	(void)fprintf(out, "%s ", verb);
	print_amount(out, p->objects_total - c->planned_existing, p->bytes_total - c->planned_existing_bytes);
	bytes_format(c->planned_bytes_in_store, size);
	if (c->planned_in_store)
		(void)fprintf(out, "; the store copies %s (%s)", human_count(c->planned_in_store, count),
			      size);
	if (c->planned_requests)
		(void)fprintf(out, ", in roughly %s", human_amount(c->planned_requests, "request").text);
	if (c->planned_existing)
		(void)fprintf(out, "; the target has %s more already",
			      human_count(c->planned_existing, count));
	(void)fputc('\n', out);
}

void copy_print_plan(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p)
{
	if (!is_refused(p) && !(spec->copy && spec->copy->dry_run))
		print_plan(stderr, activity(spec), p);
}

/* ---- a target from another moment ---- */

/* Prints a blank and one word for a shell. It takes @word, which may be NULL. */
static void print_word(char *word)
{
	CLEANUP(free_str) char *own = word;
	const char *at = own ? own : "";
	bool is_plain =
		!at[strspn(at, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@=")];

	(void)fputs(is_plain ? " " : " '", stderr);
	for (size_t len; *at; at += len + (at[len] != 0)) {
		len = strcspn(at, "'");
		term_text(stderr, at, len);
		(void)fputs(at[len] ? "'\\''" : "", stderr);
	}
	(void)fputs(is_plain ? "" : "'", stderr);
}

/* The caller frees it. */
static char *when_text(const Larder__V1__When *w)
{
	char time[MOMENT_TEXT_BYTES];

	return !w             ? mem_strdup("")
	       : w->time_ns   ? mem_printf("@%s", moment_format_utc(w->time_ns, time))
	       : w->version   ? mem_printf("@%" PRIu64, w->version)
	       : *w->tag      ? mem_printf("@tag=%s", w->tag)
	       : *w->snapshot ? mem_printf("@snapshot=%s", w->snapshot)
			      : mem_printf("@%s", *w->name ? w->name : "latest");
}

static void print_other_command(const Larder__V1__JobSpec *spec, const char *instance, const char *target)
{
	const Larder__V1__CopySpec *c = spec->copy;
	CLEANUP(free_str) char *when = when_text(spec->when);
	char time[MOMENT_TEXT_BYTES];

	(void)fputs(spec->snapshot ? "  larder snapshot restore"
		    : c->at_ns     ? "  larder undelete"
				   : "  larder cp -r",
		    stderr);
	if (spec->snapshot) {
		print_word(mem_printf("%s/%s", spec->namespace_, spec->dataset));
		print_word(mem_strdup(spec->snapshot->name));
		if (*spec->snapshot->policy)
			print_word(mem_printf("--policy=%s", spec->snapshot->policy));
		if (*c->from)
			print_word(mem_printf("--path=%s", c->from));
	} else {
		print_word(mem_printf("%s/%s%s:/%s", spec->namespace_, spec->dataset, when ? when : "",
				      c->from));
	}
	if (c->at_ns)
		(void)fprintf(stderr, " --at %s --to", moment_format_utc(c->at_ns, time));
	print_word(mem_printf("%s/%s:/%s%s%s", *c->to_dataset ? c->to_namespace : spec->namespace_,
			      *c->to_dataset ? c->to_dataset : spec->dataset, target, *target ? "-" : "",
			      spec->snapshot || c->at_ns || spec->when ? "restored" : "copy"));
	if (c->force)
		(void)fputs(" --force", stderr);
	if (instance)
		print_word(mem_printf("--instance=%s", instance));
	(void)fputc('\n', stderr);
}

/* It suggests no single path, because the missing file may be the one that would do harm. */
bool copy_print_refusal(const Larder__V1__JobSpec *spec, const char *instance,
			const Larder__V1__JobProgress *p)
{
	if (!is_refused(p))
		return false;
	term_line(stderr, "larder: nothing was written, because the target has entries from another moment; "
			  "add --merge to write only the missing files, or choose another target:");
	print_other_command(spec, instance, p->copy->target);
	return true;
}

/* ---- results ---- */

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
	const struct {
		uint64_t count;
		const char *before, *after;
	} notes[] = {
		{p->copy->private_directories,
		 "the store has lost some directories, so empty ones may be missing. Only the owners of their files may enter ",
		 " of the others; use chmod and chown to let others in"},
		{p->copy->keys_replaced, "the encryption key of ",
		 " of the files cannot be used there, so they got the default encryption"},
		{p->copy->keys_dropped, "that place has no encryption keys, so ",
		 " of the files are kept there without theirs"},
		{p->copy->tags_dropped, "the store refused to read or write the tags of ",
		 " of the files, so their copies have none, and may have an older time; allow the actions for tags"},
		{p->copy->without_checksum, "the store itself had saved ",
		 " of the files, which have no checksum and were checked only by their validators"}};

	for (size_t i = 0; i < LENGTH(notes); i++)
		if (notes[i].count)
			term_line(stderr, "larder: note: %s%s%s", notes[i].before,
				  human_count(notes[i].count, count), notes[i].after);
	if (*p->copy->note)
		term_line(stderr, "larder: note: %s", p->copy->note);
	if (p->copy->expiry_unknown)
		term_line(stderr, "larder: note: the bucket's rule for expiring versions cannot be read, "
				  "so files of that time may be missing");
	if (p->copy->deletions_undated)
		term_line(
			stderr,
			"larder: note: the store does not record when files were deleted, so some may have been gone at that time");
	if (p->copy->unprotected)
		term_line(
			stderr,
			"larder: note: the destination is not writable, so nothing kept the snapshot from being deleted meanwhile");
	if (!spec->copy && p->n_snapshots && p->snapshots[0]->expiry_days)
		term_line(
			stderr,
			"larder: note: a lifecycle rule may remove or archive a version of this snapshot after %s",
			human_amount(p->snapshots[0]->expiry_days, "day").text);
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
	int64_t at_ns = !spec->copy ? 0 : spec->when ? spec->when->time_ns : spec->copy->at_ns;
	static char advice[120];
	char time[MOMENT_TEXT_BYTES];

	if (spec->copy && spec->copy->consistent)
		return "a consistent copy cannot be resumed, so remove what it has copied and start again";
	if (is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE))
		return "run the command again; it starts over, but does not upload finished files of 1 MiB or more again";
	if (at_ns) { /* a relative time would mean a later one then */
		(void)snprintf(advice, sizeof advice, "run the command again with the time %s to do the rest",
			       moment_format_utc(at_ns, time));
		return advice;
	}
	if (spec->copy || is_action(spec, LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE))
		return "run the command again to do the rest";
	return "run the command again; it starts over";
}

static void print_planned_paths(const Larder__V1__JobProgress *p)
{
	const Larder__V1__CopyCounts *c = p->copy;
	uint64_t all = p->objects_total - c->planned_existing;
	char count[HUMAN_COUNT_MAX];

	for (size_t i = 0; i < c->n_planned_paths; i++) {
		(void)fputs("+ /", stdout);
		term_text(stdout, c->planned_paths[i].data, c->planned_paths[i].len);
		(void)putchar('\n');
	}
	if (c->n_planned_paths && all > c->n_planned_paths)
		(void)printf("and %s more\n", human_count(all - c->n_planned_paths, count));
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
	if (is_refused(p))
		return;
	if (spec->copy && spec->copy->dry_run && p->copy) {
		print_planned_paths(p);
		print_plan(stdout, strcmp(activity(spec), "restoring") == 0 ? "would restore" : "would copy",
			   p);
		print_notes(spec, p);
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
		(void)printf("  (versions may expire after %s)", human_amount(s->expiry_days, "day").text);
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
