#include "metadata/shard/verify.h"

#include "metadata/shard/machine.h"

static void end_namespace(struct shard_verifier *v)
{
	const char *text = namespace_checker_result(&v->checker);

	if (text && v->defect_count < SHARD_DEFECTS_MAX)
		v->defects[v->defect_count++] = (struct shard_defect){v->current, text};
	v->checker = (struct namespace_checker){0};
}

void shard_verifier_add(struct shard_verifier *v, const struct kv_record *record)
{
	uint64_t id = namespace_of_key(record->key), sealed = shard_sealed_by_key(record->key);

	if (id != v->current)
		end_namespace(v);
	v->current = id;
	namespace_checker_add(&v->checker, record);
	/* A sealed namespace may be partly deleted. Its seal sorts after the records of all namespaces. */
	for (size_t i = 0; sealed && i < v->defect_count; i++)
		if (v->defects[i].namespace_id == sealed)
			v->defects[i].text = NULL;
}

struct shard_defect shard_verifier_end(struct shard_verifier *v)
{
	end_namespace(v);
	for (size_t i = 0; i < v->defect_count; i++)
		if (v->defects[i].text)
			return v->defects[i];
	return (struct shard_defect){0};
}
