/*
 * larder bench: has the node measure its disks, peers, a store and reads, shows each step, and names the bottleneck.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/commands/bench_report.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"

#define STEP_BYTES_DEFAULT (UINT64_C(1) << 30)
#define STEP_NS_DEFAULT    (5 * NS_PER_S)
#define CALL_NS            (24 * 3600 * NS_PER_S) /* the node bounds each step */
#define STEPS_MAX          256                    /* that the findings are drawn from */

struct results {
	Larder__V1__BenchStep *steps[STEPS_MAX]; /* owned */
	size_t count;
	bool failed;
};

/* Takes over @step. */
static void show_step(struct results *results, Larder__V1__BenchStep *step, struct progress_line *line,
		      bool json)
{
	char text[BENCH_TEXT_BYTES];

	bench_step_text(step, text);
	if (step->finished)
		progress_line_clear(line);
	else if (step->elapsed_ns)
		progress_line_show(line, text, clock_mono_ns());
	if (step->finished && !json) {
		term_line(stdout, "%s", text);
		(void)fflush(stdout);
	}
	results->failed |= step->error[0] != '\0';
	if (step->finished && results->count < STEPS_MAX)
		results->steps[results->count++] = step;
	else
		larder__v1__bench_step__free_unpacked(step, NULL);
}

static int measure(struct rpc_client *c, struct dataset_ref *ref, const struct common_options *o,
		   struct results *results, struct err *err)
{
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	Larder__V1__BenchRequest q = LARDER__V1__BENCH_REQUEST__INIT;
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	struct progress_line line = progress_line_on(stderr);
	char path[PATH_MAX];
	ProtobufCMessage *m;

	if (ref) {
		if (snprintf(path, sizeof path, "%s", ref->path) >= (int)sizeof path)
			return err_set(err, -EINVAL, "the path is too long");
		name.namespace_ = ref->namespace_;
		name.name = ref->name;
		q.dataset = &name;
		q.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)path};
	}
	q.step_bytes = o->bytes ? o->bytes : STEP_BYTES_DEFAULT;
	q.step_ns = o->seconds ? (int64_t)o->seconds * NS_PER_S : STEP_NS_DEFAULT;
	int r = rpc_stream_open(c, "/larder.v1.Node/Bench", &q.base, &larder__v1__bench_step__descriptor,
				CALL_NS, false, &stream, err);
	if (r)
		return r;
	while ((r = rpc_stream_next(stream, &m, err)) == 1)
		show_step(results, (void *)m, &line, o->json);
	progress_line_clear(&line);
	return r;
}

static void print_json(const struct results *results, const struct bench_finding *findings, size_t count)
{
	(void)fputs("{\"steps\":[", stdout);
	for (size_t i = 0; i < results->count; i++) {
		(void)fputs(i ? "," : "", stdout);
		json_message(stdout, &results->steps[i]->base);
	}
	(void)fputs("],\"findings\":[", stdout);
	for (size_t i = 0; i < count; i++) {
		(void)printf("%s{\"topic\":\"%s\",\"bottleneck\":\"%s\",\"text\":", i ? "," : "",
			     findings[i].topic, findings[i].bottleneck);
		json_write_string(stdout, findings[i].text, strlen(findings[i].text));
		(void)putchar('}');
	}
	(void)puts("]}");
}

static void conclude(const struct results *results, const struct common_options *o)
{
	struct bench_finding findings[BENCH_FINDINGS_MAX];
	size_t count = bench_findings(results->steps, results->count, findings);

	if (o->json) {
		print_json(results, findings, count);
		return;
	}
	(void)putchar('\n');
	for (size_t i = 0; i < count; i++)
		term_line(stdout, "%s: %s", findings[i].topic, findings[i].text);
	if (!o->operand)
		(void)puts(
			"To measure the store, other nodes and reads too, name a dataset: larder bench DATASET");
}

int bench_command(const struct command *self, int argc, char **argv)
{
	char instance[NAME_LABEL_MAX + 1];
	struct results results = {.count = 0};
	struct rpc_client *c = NULL;
	struct common_options o;
	struct dataset_ref ref;
	struct err err = {0};
	int status = dataset_options_read(self, argc, argv, 0, &o);

	if (status >= 0)
		return status;
	int r = o.operand ? dataset_ref_parse(o.operand, &ref, &err) : 0;
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	rpc_init();
	r = node_connect(o.instance, instance, &c, &err);
	if (!r)
		r = measure(c, o.operand ? &ref : NULL, &o, &results, &err);
	(void)rpc_client_free(c);
	rpc_done();
	if (!r)
		conclude(&results, &o);
	for (size_t i = 0; i < results.count; i++)
		larder__v1__bench_step__free_unpacked(results.steps[i], NULL);
	return r ? command_fail(EXIT_FAILED, &err, r) : results.failed ? EXIT_PARTLY : EXIT_GOOD;
}
