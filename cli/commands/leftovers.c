/*
 * larder leftovers: lists, and can remove, the temporary objects and incomplete directories in a writable dataset's store.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"
#include "common/base/human.h"
#include "common/base/quantity.h"

#define SEARCH_NS  (24 * 3600 * NS_PER_S)
#define ROW_FORMAT "%-10s  %-7s  %9s  %7s  %8s  %-8s  "

struct tally {
	uint64_t listed, in_use;
};

static void print_row(const Larder__V1__Leftover *l, bool is_first)
{
	char size[16], objects[HUMAN_COUNT_MAX], age[16];
	int64_t age_ns = MAX(clock_wall_ns() - l->modified_ns, 0);

	if (is_first)
		(void)printf(ROW_FORMAT "PATH\n", "KIND", "STATE", "SIZE", "OBJECTS", "AGE", "CLUSTER");
	bytes_format(l->bytes, size);
	(void)printf(ROW_FORMAT, l->kind,
		     l->removed  ? "removed"
		     : l->in_use ? "in use"
				 : "foreign",
		     l->objects ? size : "-", human_count(l->objects, objects),
		     l->modified_ns > 0 ? human_seconds((uint64_t)(age_ns / NS_PER_S), age) : "-",
		     *l->cluster ? l->cluster : "-");
	term_text(stdout, (const char *)l->path.data, l->path.len);
}

static int search(struct rpc_client *c, struct dataset_ref *ref, const struct common_options *o,
		  struct tally *tally, struct err *err)
{
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	Larder__V1__LeftoversRequest q = LARDER__V1__LEFTOVERS_REQUEST__INIT;
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	ProtobufCMessage *m;

	name.namespace_ = ref->namespace_;
	name.name = ref->name;
	q.dataset = &name;
	q.path = (ProtobufCBinaryData){strlen(ref->path), (uint8_t *)(uintptr_t)ref->path};
	q.remove = o->force;
	q.cluster = o->from ? (char *)(uintptr_t)o->from : q.cluster;
	int r = rpc_stream_open(c, "/larder.v1.Node/Leftovers", &q.base, &larder__v1__leftover__descriptor,
				SEARCH_NS, false, &stream, err);
	if (r)
		return r;
	while ((r = rpc_stream_next(stream, &m, err)) == 1) {
		const Larder__V1__Leftover *l = (const void *)m;

		if (o->json)
			json_message(stdout, m);
		else
			print_row(l, !tally->listed);
		(void)putchar('\n');
		tally->listed++;
		tally->in_use += l->in_use != 0;
		protobuf_c_message_free_unpacked(m, NULL);
	}
	return r;
}

static int conclude(const struct common_options *o, struct tally tally, struct err *err)
{
	if (o->force && tally.in_use)
		return err_set(
			err, -EBUSY,
			"%" PRIu64
			" of them stay, because this cluster shows or may need them; see larder pending",
			tally.in_use);
	if (!tally.listed && !o->json)
		(void)puts("no leftovers");
	if (!o->force && tally.listed > tally.in_use)
		(void)fputs(
			"larder: the writer of a foreign leftover may still be running, however old it is, and it can be the only "
			"copy of that writer's data. If the writer is gone for good, "
			"use --remove with a path or with --from CLUSTER\n",
			stderr);
	return 0;
}

int leftovers_command(const struct command *self, int argc, char **argv)
{
	char instance[NAME_LABEL_MAX + 1];
	struct rpc_client *c = NULL;
	struct common_options o;
	struct dataset_ref ref;
	struct tally tally = {0};
	struct err err = {0};
	int status = dataset_options_read(self, argc, argv, OPERAND_NEEDED | OPERAND_WRITABLE, &o);

	if (status >= 0)
		return status;
	int r = o.from && !*o.from ? err_set(&err, -EINVAL, "--from needs the id of a cluster")
				   : dataset_ref_parse(o.operand, &ref, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	rpc_init();
	r = node_connect(o.instance, instance, &c, &err);
	if (!r && (r = search(c, &ref, &o, &tally, &err)) == 0)
		r = conclude(&o, tally, &err);
	(void)rpc_client_free(c);
	rpc_done();
	return r ? command_fail(r == -EINVAL ? EXIT_USAGE : EXIT_FAILED, &err, r) : EXIT_GOOD;
}
