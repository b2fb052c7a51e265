#include "common/source/s3/s3_lifecycle.h"

#include <string.h>

#include "common/base/err.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"

struct rules {
	const char *prefix;
	uint64_t days;      /* of the action that is being read */
	uint64_t rule_days; /* the fewest of its rule; 0: none */
	bool is_offline, is_ignored, has_root;
	uint64_t result;
};

static uint64_t fewer(uint64_t a, uint64_t b)
{
	return a && (!b || a < b) ? a : b;
}

/* Expiring a current version only makes it noncurrent, and a transition to an online class leaves it readable. */
static int take_field(void *rules, const char *name, const char *text)
{
	struct rules *r = rules;
	bool is_transition =
		strcmp(name, "Transition") == 0 || strcmp(name, "NoncurrentVersionTransition") == 0;

	if (strcmp(name, "Days") == 0 || strcmp(name, "NoncurrentDays") == 0)
		return number_parse(text, UINT32_MAX, &r->days) ? -ERR_CORRUPT : 0;
	if (strcmp(name, "StorageClass") == 0)
		r->is_offline = storage_class_is_offline(text);
	if (strcmp(name, "Status") == 0)
		r->is_ignored |= strcmp(text, "Enabled") != 0;
	if (strcmp(name, "Prefix") == 0)
		r->is_ignored |= !text_after(text, r->prefix) && !text_after(r->prefix, text);
	if (strcmp(name, "NoncurrentVersionExpiration") == 0 || (is_transition && r->is_offline))
		r->rule_days =
			fewer(r->rule_days, r->days ? r->days : 1); /* by a date, a count, or at once */
	if (is_transition || strstr(name, "Expiration")) {
		r->days = 0;
		r->is_offline = false;
	}
	if (strcmp(name, "Rule") == 0)
		*r = (struct rules){.prefix = r->prefix,
				    .result = fewer(r->result, r->is_ignored ? 0 : r->rule_days)};
	r->has_root = strcmp(name, "LifecycleConfiguration") == 0;
	return 0;
}

int s3_lifecycle_expiry_days(const char *xml, const char *prefix, uint32_t *ret)
{
	struct rules rules = {.prefix = prefix};
	int rc = xml_fields(xml, take_field, &rules);

	*ret = (uint32_t)rules.result;
	return rc || rules.has_root ? rc : -ERR_CORRUPT;
}
