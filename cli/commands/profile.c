/*
 * larder profile.
 */
#include <limits.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/commands/profile_report.h"
#include "cli/node_client.h"
#include "common/dataset/glob.h"

int profile_command(const struct command *self, int argc, char **argv)
{
	Larder__V1__ProfileRequest q = LARDER__V1__PROFILE_REQUEST__INIT;
	char dataset[2 * NAME_LABEL_MAX + PATH_MAX] = "";
	struct common_options o;
	struct dataset_ref ref;
	struct err err = {0};
	cJSON *profile = NULL;

	int status = dataset_options_read(self, argc, argv, 0, &o);
	if (status >= 0)
		return status;
	int r = o.operand ? dataset_ref_parse(o.operand, &ref, &err) : 0;
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	if (o.operand) {
		size_t len = strlen(ref.path);
		const char *path = glob_trim(ref.path, &len);
		(void)snprintf(dataset, sizeof dataset, "%s/%s%s%.*s", ref.namespace_, ref.name,
			       len ? ":/" : "", (int)len, path);
	}
	if (o.node)
		q.node = (char *)(uintptr_t)o.node; /* only read */
	q.dataset = dataset;
	q.seconds = o.seconds ? (uint32_t)o.seconds : PROFILE_SECONDS_DEFAULT;
	rpc_init();
	r = node_document(o.instance, "/larder.v1.Node/Profile", &q.base, q.seconds * NS_PER_S + NODE_CALL_NS,
			  &profile, &err);
	rpc_done();
	if (r)
		return command_fail(EXIT_FAILED, &err, r);
	status = o.json ? command_print_json(EXIT_GOOD, profile) : EXIT_GOOD;
	if (!o.json)
		profile_report_print(stdout, profile);
	cJSON_Delete(profile);
	return status;
}
