#include "cli/commands/job_watch.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/commands/copy_text.h"
#include "cli/commands/job_text.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

static void print_end(const struct job_watch *w, const Larder__V1__JobProgress *p)
{
	char bytes[16], rate[16];

	bytes_format(w->spec->kind == LARDER__V1__JOB_SPEC__KIND__EVICT ? p->bytes_freed : p->bytes_done,
		     bytes);
	bytes_format(p->bytes_per_second, rate);
	if (w->spec->kind == LARDER__V1__JOB_SPEC__KIND__SCRUB)
		(void)printf("%s, %s verified (%s/s), %llu damaged\n",
			     human_amount(p->objects_done, "object").text, bytes, rate,
			     (unsigned long long)p->objects_failed);
	else if (w->spec->copy || w->spec->snapshot)
		copy_print_end(w->spec, p);
	else if (w->is_unversioned)
		(void)puts("expired the cached listings; the next lookups show what the store has now");
	else if (w->spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC)
		(void)printf("%s %llu: %s, %s\n", p->changed ? "new version" : "nothing changed in version",
			     (unsigned long long)p->version, human_amount(p->objects_done, "file").text,
			     bytes);
	else if (w->spec->lists_only)
		(void)printf("%s listed\n", human_amount(p->objects_done, "file").text);
	else if (w->spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD)
		(void)printf(p->bytes_per_second ? "%s, %s cached (%s/s)\n" : "%s, %s cached\n",
			     human_amount(p->objects_done, "file").text, bytes, rate);
	else
		(void)printf("%s, %s evicted\n", human_amount(p->objects_done, "file").text, bytes);
	if (w->spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC &&
	    p->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE && p->message[0])
		term_line(stderr, "larder: warning: %s", p->message);
}

/* What the last message means for the exit status. */
static int end_job(struct job_watch *w, const Larder__V1__JobProgress *p, struct err *err)
{
	progress_line_clear(&w->line);
	if (w->json) {
		json_message(stdout, &p->base);
		(void)fputc('\n', stdout);
	} else {
		job_print_failures(stderr, "larder: ", p, w->spec->kind != LARDER__V1__JOB_SPEC__KIND__SCRUB);
		print_end(w, p);
	}
	if (copy_print_refusal(w->spec, w->instance, p))
		return EXIT_FAILED;
	const Larder__V1__CopySpec *copy = w->spec->copy;
	if (copy && p->objects_failed && !p->objects_done && !p->message[0] &&
	    p->objects_failed < p->objects_total)
		return copy->merge && copy->dry_run
			       ? EXIT_PARTLY
			       : command_fail(EXIT_FAILED, err, err_set(err, -EIO, "nothing was copied"));
	switch (p->state) {
	case LARDER__V1__JOB_PROGRESS__STATE__COMPLETE:
		if (p->copy && p->copy->skipped_directories && !p->objects_total)
			return command_fail(
				EXIT_FAILED, err,
				err_set(err, -ENOENT,
					"nothing else was there at that time; choose another time"));
		return EXIT_GOOD;
	case LARDER__V1__JOB_PROGRESS__STATE__PARTLY:
		return EXIT_PARTLY;
	default:
		return command_fail(EXIT_FAILED, err,
				    err_set(err, -EIO, "%s",
					    p->message[0] ? p->message
					    : p->copy && p->copy->unchecked
						    ? "the verification is incomplete; run it again"
					    : p->state == LARDER__V1__JOB_PROGRESS__STATE__FAILED
						    ? "every file failed"
						    : "the node aborted the job"));
	}
}

/* It runs without us. */
static int end_detached(const struct job_watch *w, const Larder__V1__JobProgress *p)
{
	if (w->json) {
		json_message(stdout, &p->base);
		(void)fputc('\n', stdout);
	} else if (w->spec->cluster) {
		(void)printf("job %s started on the cluster; larder jobs shows each node's progress\n",
			     p->id);
	} else {
		(void)printf("job %s; larder jobs shows its progress\n", p->id);
	}
	return EXIT_GOOD;
}

static void show(struct job_watch *w, const Larder__V1__JobProgress *p)
{
	const struct human_progress h = {.objects_done = p->objects_done,
					 .objects_total = p->objects_total,
					 .objects_failed = p->objects_failed,
					 .bytes_done = p->bytes_done,
					 .bytes_total = p->bytes_total,
					 .bytes_per_second = p->bytes_per_second};
	char line[256];

	if (w->json || w->spec->detached || p->state == LARDER__V1__JOB_PROGRESS__STATE__WAITING)
		return;
	if (w->spec->copy && p->state == LARDER__V1__JOB_PROGRESS__STATE__RUNNING && p->message[0]) {
		progress_line_clear(&w->line);
		if (!w->has_shown_wait)
			term_line(stderr, "larder: waiting for %s", p->message);
		w->has_shown_wait = true;
		return;
	}
	if (p->copy && !w->has_shown_plan) {
		progress_line_clear(&w->line);
		copy_print_plan(w->spec, p);
		w->has_shown_plan = true;
		w->line.told_ns =
			clock_mono_ns(); /* in a log, the plan stands for the first line of progress */
	}
	if ((w->spec->copy || w->spec->snapshot) && (!p->copy || (w->spec->copy && w->spec->copy->dry_run)))
		return;
	if (w->spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC)
		human_sync_line(&h, clock_mono_ns() - w->started_ns, line, sizeof line);
	else if (w->spec->lists_only) /* it counts the files only when it has all names */
		(void)snprintf(line, sizeof line, "listing the names");
	else
		human_progress_line(&h, line, sizeof line);
	progress_line_show(&w->line, line, clock_mono_ns());
}

/* A node that meets a replaced object has its name looked up again. But the successor may belong to a node that has finished. */
static bool met_only_replaced_objects(const Larder__V1__JobProgress *p)
{
	for (size_t i = 0; i < p->n_failures; i++)
		if (p->failures[i]->code != -ESTALE)
			return false;
	return p->n_failures != 0;
}

/* Reads the stream to its end. The exit status, or JOB_REPEAT. */
static int watch(struct rpc_stream *s, struct job_watch *w)
{
	struct err err = {0};
	ProtobufCMessage *m, *last = NULL;
	int r;

	while ((r = rpc_stream_next(s, &m, &err)) > 0) {
		if (last)
			protobuf_c_message_free_unpacked(last, NULL);
		last = m;
		show(w, (const void *)m);
	}
	int status;
	if (r || !last) {
		progress_line_clear(&w->line);
		status = command_fail(EXIT_FAILED, &err, r ? r : -EPROTO);
		if (r == -ERR_UNREACHABLE && w->has_shown_plan)
			term_line(stderr, "larder: %s", copy_resume_advice(w->spec));
	} else if (w->may_repeat && met_only_replaced_objects((const void *)last)) {
		status = JOB_REPEAT;
	} else {
		status = w->spec->detached ? end_detached(w, (const void *)last)
					   : end_job(w, (const void *)last, &err);
	}
	if (last)
		protobuf_c_message_free_unpacked(last, NULL);
	return status;
}

int job_watch_run(struct job_watch *w, struct rpc_client *node)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	struct err err = {0};

	w->line = progress_line_on(stderr);
	w->started_ns = clock_mono_ns();
	bool is_new = w->spec->when || (w->spec->copy && w->spec->copy->dry_run);
	int r = rpc_stream_open(node, is_new ? "/larder.v1.Node/RunAt" : "/larder.v1.Node/Run",
				&w->spec->base, &larder__v1__job_progress__descriptor, 0, false, &s, &err);
	return r ? command_fail(EXIT_FAILED, &err, r) : watch(s, w);
}

static char interrupt_text[160];

static void on_interrupt(int number)
{
	(void)!write(STDERR_FILENO, interrupt_text, strlen(interrupt_text));
	(void)raise(number);
}

int job_watch_once(const struct common_options *o, const Larder__V1__JobSpec *spec)
{
	char name[NAME_LABEL_MAX + 1];
	struct rpc_client *node = NULL;
	struct err err = {0};
	struct sigaction before;

	(void)snprintf(interrupt_text, sizeof interrupt_text, "\nlarder: interrupted; %s\n",
		       copy_resume_advice(spec));
	if (sigaction(SIGINT, NULL, &before) == 0 && before.sa_handler != SIG_IGN)
		(void)sigaction(
			SIGINT,
			&(struct sigaction){.sa_handler = on_interrupt, .sa_flags = (int)SA_RESETHAND}, NULL);
	rpc_init();
	int r = node_connect(o->instance, name, &node, &err);
	int status =
		r ? command_fail(EXIT_FAILED, &err, r)
		  : job_watch_run(&(struct job_watch){.spec = spec, .instance = o->instance, .json = o->json},
				  node);
	(void)rpc_client_free(node);
	rpc_done();
	return status;
}
