#include "cli/commands/console.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>

#include "cli/commands/du.h"
#include "cli/commands/du_earlier.h"
#include "cli/console/server.h"
#include "cli/console/top.h"
#include "cli/console/view.h"
#include "cli/host/instance.h"
#include "cli/node_client.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"
#include "cli/up/child.h"
#include "common/base/bytes.h"
#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/message.h"

#define GROUP_LOOKUP_SECONDS 5

struct invocation {
	struct common_options o;
	struct dataset_ref where;
	struct top_options top;
	struct console_source source;
};

static int ask(struct rpc_client *c, const char *method, const ProtobufCMessage *request, int64_t more_ns,
	       cJSON **ret, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	int r = rpc_unary(c, method, request, &larder__v1__document__descriptor, NODE_CALL_NS + more_ns,
			  false, &reply, err);

	if (r)
		return r;
	*ret = cJSON_Parse(((const Larder__V1__Document *)(const void *)reply)->json);
	return *ret ? 0 : err_set(err, -EPROTO, "the node's response is not JSON");
}

static int node_overview(void *client, cJSON **ret, struct err *err)
{
	const Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;

	return ask(client, "/larder.v1.Node/Overview", &q.base, 0, ret, err);
}

static int node_browse(void *client, const struct dataset_ref *where, const char *after, uint32_t seconds,
		       cJSON **ret, struct err *err)
{
	Larder__V1__BrowseRequest q = LARDER__V1__BROWSE_REQUEST__INIT;
	char name[2 * NAME_LABEL_MAX + 2];

	(void)snprintf(name, sizeof name, "%s/%s", where->namespace_, where->name);
	q.dataset = name;
	q.seconds = seconds;
	q.path = (ProtobufCBinaryData){strlen(where->path),
				       (uint8_t *)(uintptr_t)where->path}; /* both only read */
	q.after = (ProtobufCBinaryData){strlen(after), (uint8_t *)(uintptr_t)after};
	while (q.path.len && q.path.data[q.path.len - 1] == '/')
		q.path.len--;
	return node_explain_timeout(
		client, ask(client, "/larder.v1.Node/Browse", &q.base, seconds * NS_PER_S, ret, err), err);
}

static int parse_message(const ProtobufCMessage *m, cJSON **ret)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	if (!out)
		return -ENOMEM;
	json_message(out, m);
	*ret = fclose(out) == 0 ? cJSON_Parse(text) : NULL;
	(void)mem_free(text);
	return *ret ? 0 : -ENOMEM;
}

static int node_snapshots(void *client, const struct dataset_ref *of, uint32_t seconds, cJSON **ret,
			  struct err *err)
{
	Larder__V1__JobSpec q = LARDER__V1__JOB_SPEC__INIT;
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	CLEANUP(message_free) ProtobufCMessage *last = NULL;
	struct dataset_ref names = *of;
	ProtobufCMessage *m;

	q.kind = LARDER__V1__JOB_SPEC__KIND__SNAPSHOT;
	q.namespace_ = names.namespace_;
	q.dataset = names.name;
	q.snapshot = &(Larder__V1__SnapshotSpec)LARDER__V1__SNAPSHOT_SPEC__INIT;
	int r = rpc_stream_open(client, "/larder.v1.Node/Run", &q.base, &larder__v1__job_progress__descriptor,
				seconds * NS_PER_S, false, &s, err);
	if (r)
		return r;
	while ((r = rpc_stream_next(s, &m, err)) > 0) {
		(void)message_free(last);
		last = m;
	}
	return r ? node_explain_timeout(client, r, err) : last ? parse_message(last, ret) : -EPROTO;
}

static int run_top(const struct invocation *v, struct err *err)
{
	cJSON *json = NULL;

	if (!v->o.raw)
		return top_run(&v->source, &v->top, err);
	int r = node_overview(v->source.ctx, &json, err);
	if (!r)
		view_filter(json, &v->top.scope);
	if (!r)
		r = top_print_json(json);
	cJSON_Delete(json);
	return r;
}

/* Whether @user is in the --group of @instance. The host's id(1) can load the host's modules for LDAP or SSSD. */
static bool is_in_group(const void *instance, uid_t user)
{
	char path[INSTANCE_PATH_MAX], number[16];
	const char *const args[] = {"/usr/bin/id", "-G", number, NULL};
	CLEANUP(free_str) char *groups = NULL;
	struct stat st;
	unsigned group;
	int status = 0, len;

	instance_path(instance, "group", path);
	(void)snprintf(number, sizeof number, "%u", user);
	if (stat(path, &st) < 0 ||
	    child_output((char *const *)(uintptr_t)args, GROUP_LOOKUP_SECONDS, &groups, &status) || status)
		return false;
	for (const char *p = groups; sscanf(p, "%u%n", &group, &len) == 1; p += len)
		if (group == st.st_gid)
			return true;
	return false;
}

static int run_ui(const struct invocation *v, const char *instance, struct err *err)
{
	const struct console_config c = {.admits = is_in_group,
					 .admits_ctx = instance,
					 .address = v->o.listen ? v->o.listen : CONSOLE_ADDRESS_DEFAULT,
					 .keys = v->o.keys,
					 .tls_cert = v->o.tls_cert,
					 .tls_key = v->o.tls_key,
					 .source = v->source};
	uint64_t inherited;

	if (!v->o.listen_fd) {
		int fd = console_listen(&c, err);
		return fd < 0 ? fd : console_serve(&c, fd, err);
	}
	if (number_parse(v->o.listen_fd, INT32_MAX, &inherited) || !c.tls_cert != !c.tls_key)
		return err_set(err, -EINVAL,
			       "--listen-fd must be a number, and --tls-cert and --tls-key go together");
	return console_serve(&c, (int)inherited, err);
}

static void print_entry(const cJSON *e)
{
	const char *name = json_text(e, "name"), *separator = "  on ";
	bool is_counted = cJSON_IsTrue(json_at(e, "total.complete"));
	uint64_t bytes = json_number(e, is_counted ? "total.bytes" : "bytes"),
		 unnamed = json_number(e, "node_count");
	char size[16];

	bytes_format(bytes, size);
	if (cJSON_IsTrue(json_at(e, "staged")))
		(void)printf("%10s    -  ", size);
	else if (json_is(e, "type", "file"))
		(void)printf("%10s %3u%%  ", size, human_percent(json_number(e, "cached_bytes"), bytes));
	else if (is_counted)
		(void)printf("%10s %3u%%  ", size,
			     human_percent(json_number(e, "total.cached_bytes"), bytes));
	else
		(void)printf("%15s  ", json_text(e, "type"));
	term_text(stdout, name, strlen(name));
	if (is_counted)
		(void)putchar('/');
	json_for_each (node, json_at(e, "nodes")) {
		(void)printf("%s%s (%u%%)", separator, json_text(node, "name"),
			     human_percent(json_number(node, "bytes"), bytes));
		separator = ", ";
		unnamed--;
	}
	if (unnamed)
		(void)printf(" and %llu more", (unsigned long long)unnamed);
	(void)puts(cJSON_IsTrue(json_at(e, "staged")) ? "  (not in the store)" : "");
}

static int run_where(const struct invocation *v, struct err *err)
{
	const char *after = v->o.after ? v->o.after : "";
	char last[NAME_MAX + 1] = "";
	int r = 0;

	for (bool more = true; more && !r; after = last) {
		cJSON *page = NULL;
		r = node_browse(v->source.ctx, &v->where, after, (uint32_t)v->o.seconds, &page, err);
		if (!r && v->o.json)
			r = top_print_json(page);
		json_for_each (e, v->o.json ? NULL : json_at(page, "entries")) {
			print_entry(e);
			size_t len = MIN(strlen(json_text(e, "hex")) / 2, sizeof last - 1);
			r = hex_decode(json_text(e, "hex"), (uint8_t *)last, len);
			last[len] = 0;
		}
		more = !v->o.json && cJSON_IsTrue(json_at(page, "more"));
		cJSON_Delete(page);
	}
	return r;
}

static int run_du(const struct invocation *v, struct err *err)
{
	const struct console_source earlier = {.browse = du_browse_earlier, .ctx = v->source.ctx};

	return du_run(*v->where.when ? &earlier : &v->source, &v->where,
		      v->o.seconds ? (uint32_t)v->o.seconds : DU_SECONDS, v->o.json, err);
}

static bool is_command(const struct command *self, const char *name)
{
	return strcmp(self->name, name) == 0;
}

static int run(const struct command *self, int argc, char **argv)
{
	struct invocation v = {.where.path = ""};
	char instance[NAME_LABEL_MAX + 1];
	struct rpc_client *client = NULL;
	struct err err = {0};

	int status = common_options_read(self, argc, argv, 0, self->operands[0] ? 1 : 0, &v.o);
	if (status >= 0)
		return status;
	v.top.json = v.o.json;
	v.top.scope.namespace_ = v.o.namespace_;
	int r = top_options_parse(v.o.interval, v.o.updates, &v.top, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	status = operand_resolve(&v.o.instance, &v.o.operand,
				 (self->operands[0] ? OPERAND_NEEDED | OPERAND_COMMIT : 0) |
					 (is_command(self, "du") ? OPERAND_WHEN : 0));
	if (status >= 0)
		return status;
	if (v.o.operand && (r = (is_command(self, "du") ? dataset_ref_parse_at : dataset_ref_parse)(
				    v.o.operand, &v.where, &err)) != 0)
		return command_fail(EXIT_USAGE, &err, r);
	v.where.force = v.o.force;
	if (v.o.listen_fd)
		(void)prctl(PR_SET_PDEATHSIG, SIGTERM);
	rpc_init();
	r = node_connect(v.o.instance, instance, &client, &err);
	v.source = (struct console_source){node_overview, node_browse, client, node_snapshots};
	if (!r && is_command(self, "ui"))
		r = run_ui(&v, instance, &err);
	else if (!r)
		r = is_command(self, "top")  ? run_top(&v, &err)
		    : is_command(self, "du") ? run_du(&v, &err)
					     : run_where(&v, &err);
	(void)rpc_client_free(client);
	rpc_done();
	if (!r && fflush(stdout) != 0)
		r = err_set(&err, -EIO, "the output could not be written");
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

const struct command du_command = {
	"du", "DATASET[:/PATH]", "show the size and the cached bytes of each directory", run, NULL, 0};
const struct command top_command = {"top", "", "show live rates, hit ratios and sizing advice", run, NULL, 0};
const struct command ui_command = {"ui", "", "serve the web console", run, NULL, 0};
const struct command where_command = {
	"where", "DATASET[:/PATH]", "show which nodes cache each file", run, NULL, 0};
