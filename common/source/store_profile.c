#include "common/source/store_profile.h"

#include "common/source/write/driver.h"

const char *store_fact_text(enum store_fact fact)
{
	static const char *const texts[] = {"", "unknown", "yes", "no"};

	return texts[fact];
}

static enum store_fact condition_fact(const struct write_driver *d, int probed)
{
	int support = d->conditions == CONDITIONS_UNKNOWN ? probed : (int)d->conditions;

	return store_fact_of(support != CONDITIONS_UNKNOWN, support == CONDITIONS_ENFORCED);
}

struct store_profile store_profile_of(struct source *s)
{
	const struct write_driver *d = s->writes;

	if (!d)
		return (struct store_profile){0};
	unsigned can = source_capabilities(s);
	bool is_discovered = !d->discover || s->discovered & SOURCE_CAN_WRITE;
	struct store_profile p = {
		.conditional_writes = condition_fact(d, s->conditions),
		.conditional_copies = d->copy ? condition_fact(d, s->copy_conditions) : FACT_NOT_APPLICABLE,
		.conditional_deletes = condition_fact(d, s->delete_conditions),
		.deletes = store_fact_of(s->deletes != DELETES_UNKNOWN, s->deletes == DELETES_ALLOWED),
		.directories = store_fact_of(is_discovered, can & SOURCE_HAS_DIRECTORIES),
		.renames = store_fact_of(is_discovered || !d->rename, can & SOURCE_CAN_RENAME)};

	if (d->profile)
		d->profile(s, &p);
	return p;
}
