/*
 * The first line is a pattern, the rest a path. The input is also tried as a compiled set.
 *
 * Decoders: common/dataset/glob.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/glob_set.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const uint8_t *line = size ? memchr(data, '\n', size) : NULL;

	const struct glob_set received = {(uint8_t *)(uintptr_t)data, size}; /* only read */

	if (glob_set_is_valid(&received))
		(void)glob_set_match(&received, "a/b.c", 5);
	if (!line)
		return 0;
	size_t len = (size_t)(line - data);
	char *pattern = mem_strndup((const char *)data, len), *path = mem_dup(line + 1, size - len - 1);
	if (pattern && path && !glob_error(pattern)) {
		size_t path_len = size - len - 1;
		struct glob_cache cache = {0};
		CHECK(glob_match(pattern, path, path_len) ==
		      glob_cache_match(&cache, &pattern, 1, path, path_len));
		CHECK(!cache.sets[0] || glob_set_is_valid(cache.sets[0]));
		glob_cache_done(&cache);
		(void)glob_selects(pattern, path, path_len);
		(void)glob_selects_all_below(pattern, path, path_len);
		(void)glob_may_select_below(pattern, path, path_len);
	}
	(void)mem_free(pattern);
	(void)mem_free(path);
	return 0;
}
