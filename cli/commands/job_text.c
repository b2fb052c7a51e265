#include "cli/commands/job_text.h"

#include <string.h>

#include "common/base/human.h"
#include "cli/output/terminal.h"
#include "common/base/attr.h"
#include "common/base/clock.h"
#include "common/base/text.h"

void job_print_failures(FILE *out, const char *before, const Larder__V1__JobProgress *p, bool files)
{
	for (size_t i = 0; i < p->n_failures; i++) {
		const Larder__V1__Failure *f = p->failures[i];
		const char *rest = files && *f->message == '/' ? text_after(f->message + 1, f->path) : NULL;

		(void)fputs(before, out);
		if (!rest || *rest != ' ') { /* else the message begins with the path */
			(void)fputs(files ? "/" : "", out);
			term_text(out, f->path, strlen(f->path));
			(void)fputs(": ", out);
		}
		term_text(out, f->message, strlen(f->message));
		if (f->key[0] && files) {
			(void)fputs(" (key ", out);
			term_text(out, f->key, strlen(f->key));
			(void)fputc(')', out);
		}
		(void)fputc('\n', out);
	}
	if (p->objects_failed > p->n_failures)
		(void)fprintf(out, "%sand %llu more\n", before,
			      (unsigned long long)(p->objects_failed - p->n_failures));
}

const char *job_state_name(Larder__V1__JobProgress__State state)
{
	static const char *const names[] = {
		[LARDER__V1__JOB_PROGRESS__STATE__WAITING] = "waiting",
		[LARDER__V1__JOB_PROGRESS__STATE__RUNNING] = "running",
		[LARDER__V1__JOB_PROGRESS__STATE__COMPLETE] = "complete",
		[LARDER__V1__JOB_PROGRESS__STATE__FAILED] = "failed",
		[LARDER__V1__JOB_PROGRESS__STATE__PARTLY] = "partly done",
		[LARDER__V1__JOB_PROGRESS__STATE__CANCELLED] = "cancelled",
	};
	return (unsigned)state < LENGTH(names) ? names[state] : "unknown";
}

static const char *kind_name(Larder__V1__JobSpec__Kind kind)
{
	static const char *const names[] = {
		[LARDER__V1__JOB_SPEC__KIND__LOAD] = "load",
		[LARDER__V1__JOB_SPEC__KIND__EVICT] = "evict",
		[LARDER__V1__JOB_SPEC__KIND__SYNC] = "sync",
		[LARDER__V1__JOB_SPEC__KIND__SCRUB] = "scrub",
		[LARDER__V1__JOB_SPEC__KIND__COPY] = "copy",
		[LARDER__V1__JOB_SPEC__KIND__SNAPSHOT] = "snapshot",
	};
	return (unsigned)kind < LENGTH(names) && names[kind] ? names[kind] : "unknown";
}

static void print_what(FILE *out, const Larder__V1__Job *job)
{
	const Larder__V1__JobSpec *s = job->spec;
	char count[HUMAN_COUNT_MAX];

	(void)fprintf(out, "%s: %s", s->id, kind_name(s->kind));
	if (s->dataset[0]) /* a scrub is of all */
		(void)fprintf(out, " %s/%s", s->namespace_, s->dataset);
	if (job->paths)
		(void)fprintf(out, ", a list of %s", human_count(job->paths, count));
	else if (s->n_globs) {
		(void)fputs(":/", out);
		term_text(out, s->globs[0], strlen(s->globs[0]));
	}
}

/* "running, 1.2 GiB of 3.4 GiB (35%), ..., 5s left". */
static void print_state(FILE *out, const Larder__V1__Job *job)
{
	const Larder__V1__JobProgress *p = job->progress;
	struct human_progress h = {.objects_done = p->objects_done,
				   .objects_total = p->objects_total,
				   .objects_failed = p->objects_failed,
				   .bytes_done = p->bytes_done,
				   .bytes_total = p->bytes_total,
				   .bytes_per_second = p->bytes_per_second};
	char line[256], ago[16];
	int64_t seconds = (clock_wall_ns() - job->ended_ns) / NS_PER_S;

	(void)fputs(job_state_name(p->state), out);
	if (job->ended_ns)
		(void)fprintf(out, " %s ago", human_seconds(seconds > 0 ? (uint64_t)seconds : 0, ago));
	if (p->objects_total ||
	    (!job->ended_ns && p->bytes_done && job->spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD)) {
		human_progress_line(&h, line, sizeof line);
		(void)fprintf(out, ", %s", line);
	}
	if (p->version)
		(void)fprintf(out, ", version %llu", (unsigned long long)p->version);
	if (p->message[0] && p->state == LARDER__V1__JOB_PROGRESS__STATE__FAILED) {
		(void)fputs(": ", out);
		term_text(out, p->message, strlen(p->message));
	}
}

void job_print(FILE *out, const Larder__V1__Job *job)
{
	print_what(out, job);
	(void)fputs(job->spec->preload ? " (spec.preload), " : ", ", out);
	print_state(out, job);
	(void)fputc('\n', out);
}

void job_print_preload(FILE *out, const Larder__V1__Job *job)
{
	(void)fprintf(out, "%llu: ", (unsigned long long)job->spec->preload);
	print_state(out, job);
	(void)fprintf(out, "; job %s\n", job->spec->id);
}
