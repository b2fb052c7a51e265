#include "common/doctor/paging.h"

#include <stdio.h>
#include <string.h>

#include "common/source/write/driver.h"

enum { ENTRIES_ENOUGH = 4 };

struct pages {
	const char *wanted;
	bool found, is_unordered;
	size_t count;
	char last[SOURCE_KEY_MAX + 1];
};

static int on_entries(void *pages, const struct source_entry *entries, size_t count)
{
	struct pages *p = pages;
	char key[sizeof p->last];

	for (const struct source_entry *e = entries; e < entries + count; e++) {
		if (e->type == SOURCE_TYPE_DIR)
			continue;
		(void)snprintf(key, sizeof key, "%.*s", (int)e->key_len, e->key);
		p->is_unordered |= strcmp(key, p->last) <= 0;
		p->found |= strcmp(key, p->wanted) == 0;
		memcpy(p->last, key, strlen(key) + 1);
	}
	p->count += count;
	return p->count >= ENTRIES_ENOUGH ? -ECANCELED : 0;
}

int doctor_check_paging(const struct source_writer *w, const char *key, struct err *err)
{
	const struct write_job job = {.writer = w, .key = key, .err = err};
	const char *slash = strrchr(key, '/');
	struct pages p = {.wanted = key};
	char prefix[SOURCE_KEY_MAX + 1];

	(void)snprintf(prefix, sizeof prefix, "%.*s", slash ? (int)(slash + 1 - key) : 0, key);
	int rc = write_list(&job, &(struct source_list_request){.prefix = prefix,
								.shallow = true,
								.first_only = true,
								.entries = on_entries,
								.ctx = &p});
	if (p.is_unordered)
		return err_set(err, -ERR_CORRUPT, "the store repeats keys, or does not list them in order");
	if (p.count >= ENTRIES_ENOUGH)
		return 0;
	return rc || p.found ? rc : err_set(err, -ERR_CORRUPT, "a listing in pages lacks %.200s", key);
}
