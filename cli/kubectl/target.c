#include "cli/kubectl/target.h"

#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/mem.h"

bool target_of_name(const char *tenant, const char *dataset, struct target *ret)
{
	struct dataset_ref ref;

	*ret = (struct target){.account = "default"};
	if (!name_label_valid(tenant) || dataset_ref_parse_name(dataset, &ref, NULL) != 0)
		return false;
	(void)snprintf(ret->namespace_, sizeof ret->namespace_, "%s",
		       strchr(dataset, '/') ? ref.namespace_ : tenant);
	(void)snprintf(ret->name, sizeof ret->name, "%s", ref.name);
	(void)snprintf(ret->tenant, sizeof ret->tenant, "%s", tenant);
	return true;
}

bool target_of_claim(const cJSON *claim, struct target *ret)
{
	const cJSON *annotations = json_at(claim, "metadata.annotations");

	if (!target_of_name(json_text(claim, "metadata.namespace"),
			    json_string(json_member(annotations, ANNOTATION_SHOWS)), ret))
		return false;
	(void)snprintf(ret->volume, sizeof ret->volume, "%s", json_text(claim, "spec.volumeName"));
	(void)snprintf(ret->directory, sizeof ret->directory, "%s",
		       json_string(json_member(annotations, ANNOTATION_DIRECTORY)));
	return true;
}

char *target_path(const struct target *t, const char *path)
{
	const char *when = t->when ? t->when : "";

	path += strspn(path, "/");
	return mem_printf("%s/%s%s%s:/%s%s%s", t->namespace_, t->name, *when ? "@" : "", when, t->directory,
			  *t->directory && *path ? "/" : "", path);
}
