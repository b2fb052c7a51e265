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

enum {
	OPERAND,
	INSTANCE,
	OUTPUT,
	HELP,
	INTERVAL,
	COUNT,
	RAW,
	LISTEN,
	KEYS,
	TLS_CERT,
	TLS_KEY,
	LISTEN_FD,
	AFTER,
	SECONDS,
	NAMESPACE,
	OPTION_IDS
};

struct invocation {
	const char *given[OPTION_IDS]; /* "" for a flag; NULL: not given */
	bool json;
	uint32_t seconds; /* of du */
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

	if (!v->given[RAW])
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
					 .address = v->given[LISTEN] ? v->given[LISTEN]
								     : CONSOLE_ADDRESS_DEFAULT,
					 .keys = v->given[KEYS],
					 .tls_cert = v->given[TLS_CERT],
					 .tls_key = v->given[TLS_KEY],
					 .source = v->source};
	uint64_t inherited;

	if (!v->given[LISTEN_FD]) {
		int fd = console_listen(&c, err);
		return fd < 0 ? fd : console_serve(&c, fd, err);
	}
	if (number_parse(v->given[LISTEN_FD], INT32_MAX, &inherited) || !c.tls_cert != !c.tls_key)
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
	const char *after = v->given[AFTER] ? v->given[AFTER] : "";
	char last[NAME_MAX + 1] = "";
	int r = 0;

	for (bool more = true; more && !r; after = last) {
		cJSON *page = NULL;
		r = node_browse(v->source.ctx, &v->where, after, v->seconds, &page, err);
		if (!r && v->json)
			r = top_print_json(page);
		json_for_each (e, v->json ? NULL : json_at(page, "entries")) {
			print_entry(e);
			size_t len = MIN(strlen(json_text(e, "hex")) / 2, sizeof last - 1);
			r = hex_decode(json_text(e, "hex"), (uint8_t *)last, len);
			last[len] = 0;
		}
		more = !v->json && cJSON_IsTrue(json_at(page, "more"));
		cJSON_Delete(page);
	}
	return r;
}

static int run_du(const struct invocation *v, struct err *err)
{
	const struct console_source earlier = {.browse = du_browse_earlier, .ctx = v->source.ctx};

	return du_run(*v->where.when ? &earlier : &v->source, &v->where, v->seconds ? v->seconds : DU_SECONDS,
		      v->json, err);
}

static int parse(const struct command *self, int argc, char **argv, struct invocation *v, struct err *err)
{
	struct options words = options_over(self->options, self->option_count, argc, argv);

	for (int id; (id = options_next(&words, err)) != OPTIONS_END;) {
		if (id < 0)
			return id;
		if (id == OPTIONS_OPERAND && (v->given[OPERAND] || !self->operands[0]))
			return err_set(err, -EINVAL, "unexpected argument \"%.80s\"", words.value);
		v->given[id == OPTIONS_OPERAND ? OPERAND : id] = words.value ? words.value : "";
	}
	int r = v->given[OUTPUT] ? options_output(v->given[OUTPUT], &v->json, err) : 0;
	uint64_t seconds = 0;
	if (!r && v->given[SECONDS] && (number_parse(v->given[SECONDS], 3600, &seconds) != 0 || !seconds))
		r = err_set(err, -EINVAL, "--seconds must be 1 to 3600");
	v->seconds = (uint32_t)seconds;
	v->top.json = v->json;
	v->top.scope.namespace_ = v->given[NAMESPACE];
	return r ? r : top_options_parse(v->given[INTERVAL], v->given[COUNT], &v->top, err);
}

static int run(const struct command *self, int argc, char **argv)
{
	struct invocation v = {.where.path = ""};
	char instance[NAME_LABEL_MAX + 1];
	struct rpc_client *client = NULL;
	struct err err = {0};

	int r = parse(self, argc, argv, &v, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	if (v.given[HELP]) {
		command_help(self);
		return EXIT_GOOD;
	}
	int status = operand_resolve(&v.given[INSTANCE], &v.given[OPERAND],
				     self->operands[0] ? OPERAND_NEEDED | OPERAND_COMMIT : 0);
	if (status >= 0)
		return status;
	if (v.given[OPERAND] &&
	    (r = (self->options == du_command.options ? dataset_ref_parse_at : dataset_ref_parse)(
		     v.given[OPERAND], &v.where, &err)) != 0)
		return command_fail(EXIT_USAGE, &err, r);
	if (v.given[LISTEN_FD])
		(void)prctl(PR_SET_PDEATHSIG, SIGTERM);
	rpc_init();
	r = node_connect(v.given[INSTANCE], instance, &client, &err);
	v.source = (struct console_source){node_overview, node_browse, client, node_snapshots};
	if (!r && self->options == ui_command.options)
		r = run_ui(&v, instance, &err);
	else if (!r)
		r = self->options == top_command.options  ? run_top(&v, &err)
		    : self->options == du_command.options ? run_du(&v, &err)
							  : run_where(&v, &err);
	(void)rpc_client_free(client);
	rpc_done();
	if (!r && fflush(stdout) != 0)
		r = err_set(&err, -EIO, "the output could not be written");
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

#define INSTANCE_HELP "instance to use (default: the only running one, or \"default\")"

static const struct option_spec top_options[] = {
	{INTERVAL, 0, "interval", "SECONDS", "time between updates (default: 2)"},
	{COUNT, 0, "count", "N", "number of updates; 0: no limit (default: 0 on a terminal, otherwise 1)"},
	{RAW, 0, "raw", NULL, "print the counters at once, as JSON, without rates or ratios"},
	{NAMESPACE, 0, "namespace", "NAME", "show only the datasets and workloads of this namespace"},
	{INSTANCE, 0, "instance", "NAME", INSTANCE_HELP},
	{OUTPUT, 'o', "output", "text|json", "output format (default: text)"},
	{HELP, 'h', "help", NULL, "show this help"},
};

static const struct option_spec ui_options[] = {
	{LISTEN, 0, "listen", "ADDR:PORT", "address to serve on (default: " CONSOLE_ADDRESS_DEFAULT ")"},
	{KEYS, 0, "keys", "FILE", "access keys to log in with; required beyond loopback"},
	{TLS_CERT, 0, "tls-cert", "FILE", "serve HTTPS with this certificate"},
	{TLS_KEY, 0, "tls-key", "FILE", "private key of that certificate"},
	{LISTEN_FD, 0, "listen-fd", "N",
	 "for larder up: serve on this socket, and exit with the parent process"},
	{INSTANCE, 0, "instance", "NAME", INSTANCE_HELP},
	{HELP, 'h', "help", NULL, "show this help"},
};

static const struct option_spec where_options[] = {
	{AFTER, 0, "after", "NAME", "start after this entry"},
	{SECONDS, 0, "seconds", "N", "add up directories for so long, also if that lists the store"},
	{INSTANCE, 0, "instance", "NAME", INSTANCE_HELP},
	{OUTPUT, 'o', "output", "text|json",
	 "output format; json prints one page of 100 entries (default: text)"},
	{HELP, 'h', "help", NULL, "show this help"},
};

static const struct option_spec du_options[] = {
	{SECONDS, 0, "seconds", "N", "stop after so long, and show what was counted (default: 20)"},
	{INSTANCE, 0, "instance", "NAME", INSTANCE_HELP},
	{OUTPUT, 'o', "output", "text|json", "output format (default: text)"},
	{HELP, 'h', "help", NULL, "show this help"},
};

const struct command du_command = {
	"du", "DATASET[:/PATH]", "show the size and the cached bytes of each directory",
	run,  du_options,        LENGTH(du_options)};
const struct command top_command = {"top", "",          "show live rates, hit ratios and sizing advice",
				    run,   top_options, LENGTH(top_options)};
const struct command ui_command = {"ui", "", "serve the web console", run, ui_options, LENGTH(ui_options)};
const struct command where_command = {"where", "DATASET[:/PATH]", "show which nodes cache each file",
				      run,     where_options,     LENGTH(where_options)};
