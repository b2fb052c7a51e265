/*
 * Writes that the API server refuses. Each task (the reconciliation of one object, or a periodic job) has at most one entry, which
 * its next run replaces or removes. The entries become a metric, and a condition of one CacheNode: many of the refused objects have
 * no owner with a status, and a condition on all CacheNodes would cost a write for each node.
 */
#include <errno.h>
#include <string.h>

#include "operator-shim/cluster/internal.h"

#define ENTRIES_MAX 1000

void blocked_note(struct controller *c, const char *namespace_, int code, const struct err *why)
{
	/* A webhook that is down gives 500. Conflicts, outages and deletions end by themselves. */
	bool is_refusal = code == -EACCES || code == -EINVAL || strstr(why->text, "webhook");

	if (is_refusal && !c->refusal.code && !strstr(why->text, "is being terminated"))
		(void)err_set(&c->refusal, code, "%s%s%s%s", *namespace_ ? "in namespace " : "", namespace_,
			      *namespace_ ? ", " : "", why->text);
}

void blocked_end_task(struct controller *c, const char *task)
{
	if (strcmp(json_string(json_member(c->blocked, task)), c->refusal.text) != 0) {
		c->blocked = c->blocked ? c->blocked : cJSON_CreateObject();
		cJSON_DeleteItemFromObjectCaseSensitive(c->blocked, task);
		if (c->refusal.code && cJSON_GetArraySize(c->blocked) < ENTRIES_MAX)
			(void)cJSON_AddStringToObject(c->blocked, task,
						      c->refusal.text); /* or at its next run */
		c->figures.blocked = (uint64_t)cJSON_GetArraySize(c->blocked);
		store_want(c->store, KIND_CACHE_NODE, NULL);
	}
	c->refusal = (struct err){0};
}

static bool is_first_cache_node(const struct controller *c, const char *name)
{
	for (size_t i = 0; i < c->fleet.count; i++) {
		const struct key key = key_of(KIND_CACHE_NODE, "", c->fleet.nodes[i].member->name);
		if (store_has(c->store, &key))
			return strcmp(key.name, name) == 0;
	}
	return false;
}

void blocked_report(const struct controller *c, const char *node, struct status *s)
{
	int count = cJSON_GetArraySize(c->blocked);

	if (count && is_first_cache_node(c, node))
		status_condition(
			s, "OperatorBlocked", true, REASON_WriteRefused, "%d refused %s %s", count,
			count == 1 ? "write:" : "writes; the first:", json_string(json_first(c->blocked)));
	else
		status_no_condition(s, "OperatorBlocked");
}
