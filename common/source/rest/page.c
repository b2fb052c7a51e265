#include "common/source/rest/page.h"

#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text.h"

int rest_page_add(struct rest_page *page, const char *directory, const char *name,
		  const struct source_entry *e, struct err *err)
{
	CLEANUP(free_str) char *key = mem_printf("%s%s", directory, name);

	if (!key)
		return -ENOMEM;
	if (!*name || !text_after(key, page->prefix))
		return err_set(err, -ERR_CORRUPT,
			       "an entry has no name, or one outside the requested prefix");
	if (page->count == page->capacity) {
		size_t capacity = MAX(2 * page->capacity, (size_t)64);
		struct source_entry *more = mem_resize(page->entries, capacity, sizeof *more);
		if (!more)
			return -ENOMEM;
		page->entries = more;
		page->capacity = capacity;
	}
	struct source_entry *added = &page->entries[page->count++];
	*added = *e;
	added->key_len = strlen(key);
	added->key = TAKE(key);
	return 0;
}

int rest_page_continue(struct rest_page *page, const char *token)
{
	mem_free(page->next);
	page->next = *token ? mem_strdup(token) : NULL;
	return *token && !page->next ? -ENOMEM : 0;
}

void rest_page_clear(struct rest_page *page)
{
	while (page->count)
		mem_free((void *)(uintptr_t)page->entries[--page->count].key);
	page->entries = mem_free(page->entries);
	page->capacity = 0;
	page->next = mem_free(page->next);
}

bool rest_json_count(const cJSON *object, const char *path, uint64_t *ret)
{
	const cJSON *item = json_at(object, path);

	if (!cJSON_IsNumber(item))
		return number_parse(json_string(item), INT64_MAX, ret) == 0;
	if (item->valuedouble < 0 || item->valuedouble >= 0x1p63)
		return false;
	*ret = (uint64_t)item->valuedouble;
	return true;
}

int64_t rest_json_time(const cJSON *object, const char *path)
{
	const char *digit = strchr(json_text(object, path), '.');
	int64_t ns = json_time(object, path) / NS_PER_S * NS_PER_S;

	for (int64_t unit = NS_PER_S / 10; ns && digit && *++digit >= '0' && *digit <= '9'; unit /= 10)
		ns += (*digit - '0') * unit;
	return ns;
}
