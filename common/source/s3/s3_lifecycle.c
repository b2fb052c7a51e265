#include "common/source/s3/s3_lifecycle.h"

#include <string.h>

#include "common/base/err.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"

struct rules {
	const char *prefix;
	uint64_t days;             /* of the action that is being read */
	struct source_expiry rule; /* that is being read */
	bool is_offline, is_ignored, has_root, has_date;
	struct source_expiry result;
};

static void end_rule(struct rules *r)
{
	const struct source_expiry none = {0}, rule = r->is_ignored ? none : r->rule;

	*r = (struct rules){
		.prefix = r->prefix,
		.result = {.version_days = expiry_days_min(r->result.version_days, rule.version_days),
			   .object_days = expiry_days_min(r->result.object_days, rule.object_days),
			   .archive_days = expiry_days_min(r->result.archive_days, rule.archive_days)}};
}

/* A transition to an online class leaves a version readable. An expiration without days or a date removes only delete markers. */
static int take_field(void *rules, const char *name, const char *text)
{
	struct rules *r = rules;
	bool is_transition =
		strcmp(name, "Transition") == 0 || strcmp(name, "NoncurrentVersionTransition") == 0;
	uint32_t days = r->days ? (uint32_t)r->days : 1; /* by a date, a count, or at once */

	if (strcmp(name, "Days") == 0 || strcmp(name, "NoncurrentDays") == 0)
		return number_parse(text, UINT32_MAX, &r->days) ? -ERR_CORRUPT : 0;
	r->has_date |= strcmp(name, "Date") == 0;
	if (strcmp(name, "StorageClass") == 0)
		r->is_offline = storage_class_is_offline(text);
	if (strcmp(name, "Status") == 0)
		r->is_ignored |= strcmp(text, "Enabled") != 0;
	if (strcmp(name, "Prefix") == 0)
		r->is_ignored |= !text_after(text, r->prefix) && !text_after(r->prefix, text);
	if (strcmp(name, "NoncurrentVersionExpiration") == 0)
		r->rule.version_days = days;
	if (strcmp(name, "Expiration") == 0 && (r->days || r->has_date))
		r->rule.object_days = days;
	if (is_transition && r->is_offline)
		r->rule.archive_days = expiry_days_min(r->rule.archive_days, days);
	if (is_transition || strstr(name, "Expiration")) {
		r->days = 0;
		r->is_offline = r->has_date = false;
	}
	if (strcmp(name, "Rule") == 0)
		end_rule(r);
	r->has_root = strcmp(name, "LifecycleConfiguration") == 0;
	return 0;
}

int s3_lifecycle_expiry(const char *xml, const char *prefix, struct source_expiry *ret)
{
	struct rules rules = {.prefix = prefix};
	int rc = xml_fields(xml, take_field, &rules);

	*ret = rules.result;
	return rc || rules.has_root ? rc : -ERR_CORRUPT;
}
