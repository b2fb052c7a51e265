#include "common/source/write/recent.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/lock.h"
#include "common/source/write/description.h"

#define LIFETIME_NS   (60 * NS_PER_S)
#define MTIME_ERROR_S 5u

struct recent {
	uint64_t id, metadata; /* hashes; the second leaves out the mtime */
	uint64_t mtime_s;
	struct validator validator;
	int64_t written_ns, expires_ns;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the slots; a leaf */
static struct recent slots[1024];

static uint64_t hash_text(const char *text)
{
	const struct hash256 hash = hash256_of(text, strlen(text));
	uint64_t part;

	memcpy(&part, hash.bytes, sizeof part);
	return part;
}

static struct recent describe(const struct source *s, const char *key, const struct source_object *object,
			      const struct source_attributes *a)
{
	const char *mtime = attributes_metadata(a, "mtime");
	struct recent r = {.id = hash_text(key) ^ (uintptr_t)s};

	if (!object || !mtime || !object->written_ns || object->size <= SOURCE_PART_BYTES)
		return r;
	for (size_t i = 0; i < a->metadata_count; i++)
		if (strcmp(a->metadata[i].name, "mtime") != 0)
			r.metadata ^= (hash_text(a->metadata[i].name) | 1) * hash_text(a->metadata[i].value);
	r.mtime_s = strtoull(mtime, NULL, 10);
	r.validator = object->validator;
	r.written_ns = object->written_ns;
	r.expires_ns = clock_mono_ns() + LIFETIME_NS;
	return r;
}

void recent_note(const struct source *s, const char *key, const struct source_object *object,
		 const struct source_attributes *attributes)
{
	const struct recent r = describe(s, key, object, attributes);
	struct recent *slot = &slots[r.id % LENGTH(slots)];

	LOCK_GUARD(&lock);
	if (r.expires_ns || slot->id == r.id)
		*slot = r;
}

bool recent_has_metadata(const struct source *s, const char *key, const struct source_object *object,
			 const struct source_attributes *wanted)
{
	const struct recent r = describe(s, key, object, wanted), *known = &slots[r.id % LENGTH(slots)];

	LOCK_GUARD(&lock);
	return known->id == r.id && clock_mono_ns() < known->expires_ns &&
	       known->written_ns == r.written_ns && validator_equal(&known->validator, &r.validator) &&
	       known->metadata == r.metadata &&
	       (known->mtime_s - r.mtime_s <= MTIME_ERROR_S || r.mtime_s - known->mtime_s <= MTIME_ERROR_S);
}
