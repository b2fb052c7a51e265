#include "common/source/s3/s3_lifecycle.h"

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"

struct rules {
	const char *prefix;
	size_t source_len;
	struct source_expiry *result;
	bool has_root, removes_markers;
	struct rule { /* that is being read */
		char prefix[XML_FIELD_SIZE];
		uint32_t version_days, object_days, archive_days;
		struct expiry_rule expiry;
		bool is_disabled, removes_markers;
	} rule;
	struct action { /* the same */
		uint64_t days, kept;
		bool is_offline, has_date;
	} action;
};

static void end_rule(struct rules *r)
{
	const struct rule *rule = &r->rule;
	struct source_expiry *e = r->result;

	if (!rule->is_disabled &&
	    (text_after(rule->prefix, r->prefix) || text_after(r->prefix, rule->prefix))) {
		e->version_days = expiry_days_min(e->version_days, rule->version_days);
		e->object_days = expiry_days_min(e->object_days, rule->object_days);
		e->archive_days = expiry_days_min(e->archive_days, rule->archive_days);
		r->removes_markers |= rule->removes_markers;
		if (rule->version_days)
			expiry_add_rule(e, rule->expiry, rule->prefix, r->prefix, r->source_len);
	}
	r->rule = (struct rule){0};
}

/* A transition to an online class leaves a version readable. An expiration without days or a date removes only delete markers. */
static void end_action(struct rules *r, const char *name)
{
	const struct action *a = &r->action;
	uint32_t days = a->days ? (uint32_t)a->days : 1; /* by a date, a count, or at once */

	if (strcmp(name, "NoncurrentVersionExpiration") == 0) {
		r->rule.version_days = days;
		r->rule.expiry.days = (uint32_t)a->days;
		r->rule.expiry.newer = a->kept ? (uint32_t)a->kept + 1 : 0; /* with the current one */
	} else if (strstr(name, "Expiration")) {
		r->rule.removes_markers = true;
	} else if (a->is_offline) {
		r->rule.archive_days = expiry_days_min(r->rule.archive_days, days);
	}
	if (strcmp(name, "Expiration") == 0 && (a->days || a->has_date))
		r->rule.object_days = days;
	r->action = (struct action){0};
}

static int take_field(void *rules, const char *name, const char *text)
{
	struct rules *r = rules;

	if (strcmp(name, "Days") == 0 || strcmp(name, "NoncurrentDays") == 0)
		return number_parse(text, UINT32_MAX, &r->action.days) ? -ERR_CORRUPT : 0;
	if (strcmp(name, "NewerNoncurrentVersions") == 0)
		return number_parse(text, INT32_MAX, &r->action.kept) ? -ERR_CORRUPT : 0;
	r->action.has_date |= strcmp(name, "Date") == 0;
	if (strcmp(name, "StorageClass") == 0)
		r->action.is_offline = storage_class_is_offline(text);
	if (strcmp(name, "Status") == 0)
		r->rule.is_disabled |= strcmp(text, "Enabled") != 0;
	if (strcmp(name, "Prefix") == 0 && *text)
		(void)snprintf(r->rule.prefix, sizeof r->rule.prefix, "%s", text);
	r->rule.expiry.is_selective |= strcmp(name, "Key") == 0 || text_after(name, "ObjectSize");
	if (strcmp(name, "Transition") == 0 || strcmp(name, "NoncurrentVersionTransition") == 0 ||
	    strstr(name, "Expiration"))
		end_action(r, name);
	if (strcmp(name, "Rule") == 0)
		end_rule(r);
	r->has_root = strcmp(name, "LifecycleConfiguration") == 0;
	return 0;
}

/* An expired version leaves its delete marker, by which a listing shows the loss, unless a rule removes that too. Some stores
 * remove such markers by themselves, so only a rule that is probably meant for other objects gets the benefit of that. */
int s3_lifecycle_expiry(const char *xml, const char *prefix, size_t source_len, struct source_expiry *ret)
{
	struct rules rules = {.prefix = prefix, .source_len = source_len, .result = ret};

	*ret = (struct source_expiry){0};
	int rc = xml_fields(xml, take_field, &rules);
	for (struct expiry_rule *r = ret->rules; r < ret->rules + ret->rule_count; r++)
		r->erases_keys = !r->newer && (!r->is_selective || rules.removes_markers);
	return rc || rules.has_root ? rc : -ERR_CORRUPT;
}
