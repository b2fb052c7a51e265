#include "common/dataset/features.h"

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
	return NULL;
}
