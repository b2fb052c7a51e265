/*
 * larder lost: lists, and can delete, the files of a writable dataset whose data no running node has.
 */
#include <errno.h>
#include <stdio.h>

#include "cli/commands.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"

#define SEARCH_NS (24 * 3600 * NS_PER_S)

static void print_file(const Larder__V1__LostFile *file, bool json)
{
	if (json) {
		json_message(stdout, &file->base);
	} else {
		(void)fputs(file->removed ? "removed " : "", stdout);
		term_text(stdout, (const char *)file->path.data, file->path.len);
	}
	(void)putchar('\n');
}

static int search(struct rpc_client *c, struct dataset_ref *ref, const struct common_options *o,
		  struct err *err)
{
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	Larder__V1__LostRequest q = LARDER__V1__LOST_REQUEST__INIT;
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	ProtobufCMessage *m;

	name.namespace_ = ref->namespace_;
	name.name = ref->name;
	q.dataset = &name;
	q.remove = o->discard;
	q.force = o->force;
	int r = rpc_stream_open(c, "/larder.v1.Node/Lost", &q.base, &larder__v1__lost_file__descriptor,
				SEARCH_NS, false, &stream, err);
	if (r)
		return r;
	while ((r = rpc_stream_next(stream, &m, err)) == 1) {
		print_file((const void *)m, o->json);
		protobuf_c_message_free_unpacked(m, NULL);
	}
	return r;
}

int lost_command(const struct command *self, int argc, char **argv)
{
	char instance[NAME_LABEL_MAX + 1];
	struct rpc_client *c = NULL;
	struct common_options o;
	struct dataset_ref ref;
	struct err err = {0};
	int status = common_options_read(self, argc, argv, 0, 1, &o);

	if (status < 0) /* --remove acts on the whole Dataset, so a part must not stand for it */
		status = operand_resolve(&o.instance, &o.operand,
					 OPERAND_NEEDED | OPERAND_WRITABLE | (o.discard ? 0 : OPERAND_WHOLE));
	if (status >= 0)
		return status;
	int r = o.force && !o.discard ? err_set(&err, -EINVAL, "--force needs --remove")
				      : dataset_ref_parse_name(o.operand, &ref, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	rpc_init();
	r = node_connect(o.instance, instance, &c, &err);
	if (!r)
		r = search(c, &ref, &o, &err);
	(void)rpc_client_free(c);
	rpc_done();
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}
