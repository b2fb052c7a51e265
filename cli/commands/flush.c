#include "cli/commands/flush.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

#define CALL_INTERVAL_NS \
	(50 * NS_PER_MS)         /* at least, since a node does not always wait for the uploads itself */
#define QUIET_NS        NS_PER_S /* before progress is shown */
#define FAILING_NS      (60 * NS_PER_S)
#define STOP_FAILING_NS (8 * NS_PER_S) /* a retry that sends data is noticed within 5 s */

struct flush {
	struct rpc_client *node;
	Larder__V1__DatasetName name;
	const char *path;   /* NULL: everything */
	int64_t failing_ns; /* give up after so long without an upload under way */
	bool (*interrupted)(void *ctx);
	void *ctx;
	Larder__V1__FlushReply *last; /* owned; NULL before the first reply */
};

/* 1: finished; 0: in progress; -errno with a message. */
static int poll_once(struct flush *f, struct err *err)
{
	Larder__V1__FlushRequest q = LARDER__V1__FLUSH_REQUEST__INIT;
	ProtobufCMessage *reply = NULL;

	q.dataset = &f->name;
	q.path = (ProtobufCBinaryData){f->path ? strlen(f->path) : 0,
				       (uint8_t *)(uintptr_t)f->path}; /* only read */
	q.started_ns = f->last ? f->last->started_ns : 0;
	int r = rpc_unary(f->node, "/larder.v1.Node/Flush", &q.base, &larder__v1__flush_reply__descriptor,
			  NODE_CALL_NS, false, &reply, err);
	if (r)
		return r;
	larder__v1__flush_reply__free_unpacked(f->last, NULL);
	f->last = (void *)reply;
	const Larder__V1__FlushReply *now = f->last;
	const char *why = now->obstacle;
	if (now->finished && now->obstacle[0])
		return err_set(err, -EEXIST, "conflict: %s; see larder pending", why);
	if (now->metadata_lost)
		return err_set(err, -ECANCELED, "%s", why);
	if (!now->finished && !now->active && why[0])
		return err_set(err, now->given_up ? -ECANCELED : -EIO,
			       "uploads are failing: %s; see larder pending", why);
	return now->finished != 0;
}

static void show_progress(struct progress_line *line, const struct flush *f)
{
	char text[256], bytes[16];

	bytes_format(f->last->status->pending_bytes, bytes);
	(void)snprintf(text, sizeof text, "uploading %s: %s (%s) left%s", f->name.name,
		       human_amount(f->last->status->pending_changes, "change").text, bytes,
		       f->last->status->last_error[0] ? "; retrying after an error" : "");
	progress_line_show(line, text, clock_mono_ns());
}

static int wait_for_uploads(struct flush *f, struct err *err)
{
	struct progress_line line = progress_line_on(stderr);
	int64_t began_ns = clock_mono_ns(), healthy_ns = began_ns, next_call_ns = began_ns;
	uint64_t fewest = UINT64_MAX;
	int r;

	while ((r = poll_once(f, err)) == 0 || r == -EIO || r == -ETIMEDOUT || r == -ERR_UNREACHABLE) {
		int64_t now_ns = clock_mono_ns();
		if (f->last && f->last->status->pending_changes < fewest) {
			fewest = f->last->status->pending_changes;
			healthy_ns = now_ns;
		}
		if (!r) {
			healthy_ns = now_ns;
			r = err_set(err, -EAGAIN, "the uploads have not finished");
		}
		if (now_ns - healthy_ns > f->failing_ns || (f->interrupted && f->interrupted(f->ctx)))
			break;
		if (f->last && now_ns - began_ns > QUIET_NS)
			show_progress(&line, f);
		if (now_ns < next_call_ns)
			(void)usleep((useconds_t)((next_call_ns - now_ns) / 1000));
		next_call_ns = MAX(now_ns, next_call_ns) + CALL_INTERVAL_NS;
	}
	progress_line_clear(&line);
	if (r > 0 && f->last->warning[0])
		term_line(stderr, "larder: warning: %s", f->last->warning);
	return MIN(r, 0);
}

bool flush_before_stop(struct rpc_client *node, bool (*interrupted)(void *ctx), void *ctx)
{
	Larder__V1__StatusReply *status;
	bool complete = true;

	if (node_status(node, NULL, (struct node_status_more){0}, NODE_UNMOUNT_NS, &status, NULL) != 0) {
		term_line(
			stderr,
			"larder: the node does not respond, so writes may be pending; run the same larder up again to upload them");
		return false;
	}
	for (size_t i = 0; i < status->n_datasets; i++) {
		const Larder__V1__DatasetStatus *d = status->datasets[i];
		struct flush f = {.node = node,
				  .name = LARDER__V1__DATASET_NAME__INIT,
				  .failing_ns = STOP_FAILING_NS,
				  .interrupted = interrupted,
				  .ctx = ctx};
		struct err err = {0};
		f.name.namespace_ = d->namespace_;
		f.name.name = d->name;
		int r = d->write && strcmp(d->write->mode, "Scratch") != 0 &&
					strcmp(d->write->mode, "Cache") != 0
				? wait_for_uploads(&f, &err)
				: 0;
		if (r)
			term_line(
				stderr, "larder: %s/%s: %s%s", d->namespace_, d->name, err.text,
				r == -EEXIST || (f.last && f.last->metadata_lost)
					? ""
					: ". Pending writes stay on disk; run the same larder up again to upload them");
		complete &= !r;
		larder__v1__flush_reply__free_unpacked(f.last, NULL);
	}
	larder__v1__status_reply__free_unpacked(status, NULL);
	return complete;
}

static void print_outcome(const struct flush *f, bool json)
{
	const Larder__V1__WriteStatus *s = f->last->status;

	if (json) {
		json_message(stdout, &f->last->base);
		(void)putchar('\n');
		return;
	}
	term_line(stdout, "%s/%s%s%s: %s", f->name.namespace_, f->name.name, *f->path ? ":/" : "", f->path,
		  strcmp(s->mode, "Scratch") == 0 ? "a Scratch dataset has no store, so a flush saves nothing"
		  : strcmp(s->mode, "Cache") == 0 ? "a Cache dataset has no store, so a flush saves nothing"
		  : s->conflicts                  ? "nothing is left to upload"
						  : "all earlier writes are in the store");
	if (s->conflicts)
		term_line(stderr,
			  "larder: warning: %" PRIu64
			  " conflicts or unfinished writes so far in the whole dataset, "
			  "whose changes may have been dropped; the last: %s",
			  s->conflicts, s->last_conflict);
}

int flush_command(const struct command *self, int argc, char **argv)
{
	struct flush f = {.name = LARDER__V1__DATASET_NAME__INIT, .failing_ns = FAILING_NS};
	char instance[NAME_LABEL_MAX + 1];
	struct common_options o;
	struct dataset_ref ref;
	struct err err = {0};
	int status = dataset_options_read(self, argc, argv, OPERAND_NEEDED | OPERAND_WRITABLE, &o);

	if (status >= 0)
		return status;
	int r = dataset_ref_parse(o.operand, &ref, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	f.name.namespace_ = ref.namespace_;
	f.name.name = ref.name;
	f.path = ref.path;
	rpc_init();
	r = node_connect(o.instance, instance, &f.node, &err);
	if (!r)
		r = wait_for_uploads(&f, &err);
	if (f.last && (!r || (r == -EEXIST && o.json)))
		print_outcome(&f, o.json);
	larder__v1__flush_reply__free_unpacked(f.last, NULL);
	(void)rpc_client_free(f.node);
	rpc_done();
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}
