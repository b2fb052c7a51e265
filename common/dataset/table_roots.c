#include "common/dataset/table_roots.h"

#include <stdatomic.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/dataset/glob.h"

enum { SETS = 1024, WAYS = 4, UUID_DIGITS = 32 };

struct table_roots {
	_Atomic uint64_t hashes[SETS][WAYS]; /* of the paths, with their final slash; 0: free */
	atomic_uint added;
};

struct table_roots *table_roots_new(void)
{
	return mem_calloc(1, sizeof(struct table_roots));
}

static uint64_t hash_of(const char *root, size_t len)
{
	static const uint8_t key[16];

	return siphash24(key, root, len) | UINT64_C(1) << 63;
}

static bool contains(const struct table_roots *roots, uint64_t hash)
{
	for (size_t i = 0; i < WAYS; i++)
		if (atomic_load(&roots->hashes[hash % SETS][i]) == hash)
			return true;
	return false;
}

/* The length of the directory that has @path, with its slash. A slash at the end of @path is ignored. */
static size_t parent_length(const char *path, size_t len)
{
	const char *slash = len ? memrchr(path, '/', len - 1) : NULL;

	return slash ? (size_t)(slash - path) + 1 : 0;
}

static bool matches_any(const char *const *patterns, const char *path, size_t len)
{
	while (*patterns && !glob_match(*patterns, path, len))
		patterns++;
	return *patterns != NULL;
}

void table_roots_note(struct table_roots *roots, const char *path, size_t len)
{
	static const char *const metadata[] = {
		"_delta_log/[0-9]*.{json,parquet}", "metadata/*.metadata.json",  "metadata/snap-[0-9]*.avro",
		".hoodie/hoodie.properties",        "_versions/[0-9]*.manifest", NULL};

	if (!roots)
		return;
	size_t root = parent_length(path, parent_length(path, len)), way = 0;
	uint64_t hash = hash_of(path, root);
	if (contains(roots, hash) || !matches_any(metadata, path + root, len - root))
		return;
	_Atomic uint64_t *set = roots->hashes[hash % SETS];
	while (way < WAYS && atomic_load(&set[way]))
		way++;
	atomic_store(&set[way < WAYS ? way : atomic_fetch_add(&roots->added, 1) % WAYS], hash);
}

/* With or without hyphens. Dates and counters have no letters. */
static bool has_uuid(const char *name, size_t len)
{
	size_t digits = 0;
	bool has_letter = false;

	for (size_t i = 0; i < len; i++) {
		int digit = hex_digit(name[i]);
		if (name[i] == '-')
			continue;
		digits = digit < 0 ? 0 : digits + 1;
		has_letter = digits && (has_letter || digit > 9);
		if (digits >= UUID_DIGITS && has_letter)
			return true;
	}
	return false;
}

/* @path is relative to a table. Other programs may put files there too, so a data file must be named as the formats name theirs. */
static bool is_written_once(const char *path, size_t len)
{
	static const char *const logs[] = {"_delta_log/[0-9]*.{json,crc,parquet}",
					   "_versions/[0-9]*.manifest",
					   "{_transactions,_deletions,_indices}/**", NULL};
	static const char *const data[] = {"*.{parquet,orc,avro,lance,puffin,hfile,metadata.json}",
					   "deletion_vector_*.bin", NULL};
	size_t name = parent_length(path, len);

	return (has_uuid(path + name, len - name) && matches_any(data, path + name, len - name)) ||
	       matches_any(logs, path, len);
}

bool table_roots_is_immutable(const struct table_roots *roots, const char *path, size_t len)
{
	for (size_t root = len; roots && root;) {
		root = parent_length(path, root);
		if (contains(roots, hash_of(path, root)))
			return is_written_once(path + root, len - root);
	}
	return false;
}
