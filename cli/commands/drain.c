/*
 * larder drain and larder undrain: take a node out of the peer cache without losing what it has cached, and put it back.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "api/larder/v1/node.pb-c.h"
#include "cli/commands.h"
#include "cli/node_client.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/quantity.h"

#define POLL_US       200000
#define EXPLAIN_POLLS 50
#define PATIENCE_NS   (15 * NS_PER_S) /* with failed stripes and no progress */

static int ask(struct rpc_client *c, bool undo, bool explain, Larder__V1__DrainReply *ret, struct err *err)
{
	Larder__V1__DrainRequest q = LARDER__V1__DRAIN_REQUEST__INIT;
	ProtobufCMessage *reply;

	q.undo = undo;
	int r = rpc_unary(c, "/larder.v1.Node/Drain", &q.base, &larder__v1__drain_reply__descriptor,
			  NODE_CALL_NS, false, &reply, err);
	if (r)
		return r;
	*ret = *(const Larder__V1__DrainReply *)(const void *)reply;
	if (explain && ret->staged[0])
		term_line(
			stderr,
			"larder: waiting until the data written to %s is uploaded or on other nodes; see larder status",
			ret->staged);
	if (explain && ret->orphans)
		term_line(
			stderr,
			"larder: waiting: this node may have orphaned writes; save and discard them with larder pending --orphan");
	ret->staged = NULL; /* the rest are numbers */
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

static int drain(struct rpc_client *c, bool undo, struct err *err)
{
	Larder__V1__DrainReply now = LARDER__V1__DRAIN_REPLY__INIT;
	int64_t progress_ns = clock_mono_ns();
	char moved[16], left[16];

	int r = ask(c, undo, false, &now, err);
	if (!r)
		(void)puts(undo ? "the node owns stripes again"
				: "handing cached stripes over to the other nodes");
	(void)fflush(stdout);
	uint64_t first = now.moved_bytes;
	for (unsigned polls = 1; !r && !undo && (!now.finished || now.failed_stripes); polls++) {
		uint64_t before = now.moved_bytes;
		(void)usleep(POLL_US);
		r = ask(c, false, polls % EXPLAIN_POLLS == 0, &now, err);
		if (!now.finished || now.moved_bytes != before)
			progress_ns = clock_mono_ns();
		if (clock_mono_ns() - progress_ns > PATIENCE_NS)
			return err_set(
				err, -EAGAIN,
				"%" PRIu64
				" stripes could not be handed over: the other nodes are full or unreachable. "
				"The node keeps trying; if you stop it now, they are fetched from the store again",
				now.failed_stripes);
	}
	bytes_format(now.moved_bytes - MIN(first, now.moved_bytes), moved);
	bytes_format(now.left_bytes, left);
	if (!r && !undo && now.left_bytes)
		(void)printf(
			"drained: %s moved, %s left behind. Other nodes cannot use that data, because it is not shared or its "
			"source is unknown; if you stop the node, it is fetched from the store again\n",
			moved, left);
	else if (!r && !undo)
		(void)printf("drained: %s moved; the node can be stopped\n", moved);
	return r;
}

int drain_command(const struct command *self, int argc, char **argv)
{
	char name[NAME_LABEL_MAX + 1];
	struct rpc_client *c = NULL;
	struct common_options o;
	struct err err = {0};
	int status = common_options_read(self, argc, argv, 0, 0, &o);

	if (status >= 0)
		return status;
	rpc_init();
	int r = node_connect(o.instance, name, &c, &err);
	if (!r)
		r = drain(c, strcmp(self->name, "undrain") == 0, &err);
	(void)rpc_client_free(c);
	rpc_done();
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}
