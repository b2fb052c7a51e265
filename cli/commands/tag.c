/*
 * larder tag - lists, sets and deletes the tags of a dataset.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/moment.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"
#include "common/base/quantity.h"
#include "common/dataset/tag.h"
#include "common/message.h"

static void print_list(const Larder__V1__TagsReply *reply)
{
	char created[MOMENT_TEXT_BYTES], expires[MOMENT_TEXT_BYTES];
	int width = (int)strlen("TAG");

	for (size_t i = 0; i < reply->n_tags; i++)
		width = MAX(width, (int)strlen(reply->tags[i]->name));
	if (reply->n_tags)
		(void)printf("%-*s  %7s  %-19s  EXPIRES\n", width, "TAG", "VERSION", "SET");
	else
		(void)puts("no tags");
	for (size_t i = reply->n_tags; i-- > 0;) {
		const Larder__V1__Tag *t = reply->tags[i];
		term_line(stdout, "%-*s  %7llu  %s  %s%s", width, t->name, (unsigned long long)t->version,
			  moment_format(t->created_ns, false, created),
			  t->expires_ns ? moment_format(t->expires_ns, false, expires) : "never",
			  t->invalid ? "  invalid: the sources have changed" : "");
	}
}

static void print_reply(const Larder__V1__TagsRequest *q, const Larder__V1__TagsReply *reply, bool json)
{
	if (json) {
		json_message(stdout, &reply->base);
		(void)fputc('\n', stdout);
	} else if (q->action == LARDER__V1__TAGS_REQUEST__ACTION__LIST) {
		print_list(reply);
	} else if (reply->n_tags) {
		term_line(stdout, "%s is version %llu of %s/%s", q->name,
			  (unsigned long long)reply->tags[0]->version, q->dataset->namespace_,
			  q->dataset->name);
	} else {
		term_line(stdout, "%s was deleted", q->name);
	}
	if (!json && reply->warning[0])
		term_line(stderr, "larder: warning: %s", reply->warning);
}

/* @q borrows from @o. */
static int fill_request(const struct common_options *o, Larder__V1__TagsRequest *q, struct err *err)
{
	uint64_t number;

	if (!o->more[0])
		return o->force || o->discard
			       ? err_set(err, -EINVAL, "--force and --delete need DATASET NAME")
			       : 0;
	if (o->discard && (o->force || o->more[1]))
		return err_set(err, -EINVAL, "--delete takes neither a version nor --force");
	q->action =
		o->discard ? LARDER__V1__TAGS_REQUEST__ACTION__DELETE : LARDER__V1__TAGS_REQUEST__ACTION__SET;
	q->name = (char *)(uintptr_t)o->more[0]; /* both only read */
	q->version = (char *)(uintptr_t)(o->more[1] ? o->more[1] : "");
	q->force = o->force;
	if (o->more[1] && number_parse(q->version, INT64_MAX, &number) != 0 &&
	    tag_name_check(q->version, NULL) != 0)
		return err_set(err, -EINVAL,
			       "\"%.80s\" is not a version number or a tag; see larder versions", q->version);
	return tag_name_check(q->name, err);
}

static int ask(const struct common_options *o, const Larder__V1__TagsRequest *q, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	char instance[NAME_LABEL_MAX + 1];
	struct rpc_client *c = NULL;

	rpc_init();
	int r = node_connect(o->instance, instance, &c, err);
	if (!r)
		r = rpc_unary(c, "/larder.v1.Node/Tags", &q->base, &larder__v1__tags_reply__descriptor,
			      NODE_CALL_NS, false, &reply, err);
	(void)rpc_client_free(c);
	rpc_done();
	if (r)
		return r;
	print_reply(q, (const void *)reply, o->json);
	return fflush(stdout) == 0 ? 0 : err_set(err, -errno, "writing: %s", err_text(-errno));
}

static int run(const struct command *self, int argc, char **argv)
{
	Larder__V1__TagsRequest q = LARDER__V1__TAGS_REQUEST__INIT;
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	struct common_options o;
	struct dataset_ref ref;
	struct err err = {0};
	int r, status = common_options_read(self, argc, argv, 0, 3, &o);

	if (status < 0 && (r = fill_request(&o, &q, &err)) != 0)
		status = command_fail(EXIT_USAGE, &err, r);
	if (status < 0)
		status = operand_resolve(&o.instance, &o.operand, OPERAND_NEEDED | OPERAND_WHOLE);
	if (status >= 0)
		return status;
	r = dataset_ref_parse_name(o.operand, &ref, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	name.namespace_ = ref.namespace_;
	name.name = ref.name;
	q.dataset = &name;
	r = ask(&o, &q, &err);
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

const struct command tag_command = {
	"tag", "DATASET [NAME [VERSION]]", "keep a version under a name, or list the tags", run, NULL, 0};
