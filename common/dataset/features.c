#include "common/dataset/features.h"

#include <string.h>

#include "common/namespace/format.h"

uint32_t protocol_for_format(uint32_t format)
{
	return format > NAMESPACE_FORMAT_SERVED ? PROTOCOL_CURRENT : PROTOCOL_PREVIOUS;
}

const char *dataset_new_field(const Larder__V1__Dataset *spec)
{
	if (spec->write && spec->write->n_atomic_files)
		return "write.atomicFiles";
	if (spec->volume && spec->volume->pin)
		return "volume.pin";
	for (size_t i = 0; i < spec->n_sources; i++) {
		const Larder__V1__Source *s = spec->sources[i];

		if (s->store_case == LARDER__V1__SOURCE__STORE_OTHER && strcmp(s->other->kind, "oci") == 0)
			return "sources[].oci";
		if (s->allow_incomplete)
			return "sources[].allowIncomplete";
	}
	return NULL;
}
