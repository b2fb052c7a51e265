#include "common/dataset/features.h"

#include <string.h>

#include "common/namespace/format.h"

#define LAST_FEATURE "write.format5" /* only 0.5.0 and later releases announce it */

/* Masters of 0.5.0 know no protocol numbers. They admit a node by these names, so the list never changes. */
static const char *const features_of_0_5[] = {
	"gcs",
	"azure",
	"hdfs",
	"huggingFace",
	"pvc",
	"sync.mode",
	"sync.events",
	"s3.roleArn",
	"azure.namespace",
	"huggingFace.repos",
	"pvc.readAs",
	"freshness",
	"tags",
	"gateway",
	"cache.span",
	"access.readPosixMetadata",
	"preload.unlisted",
	"sources.bandwidth",
	"snapshots",
	"write",
	"write.bandwidth",
	"write.encryption",
	"write.streamFiles",
	"write.commitFiles.defaults",
	"write.readPosixMetadata",
	"write.format2",
	"write.format3",
	"write.format4",
	LAST_FEATURE,
};

void node_info_set_protocol(Larder__V1__NodeInfo *info)
{
	info->protocol = PROTOCOL_CURRENT;
	info->features = (char **)(uintptr_t)features_of_0_5; /* only read */
	info->n_features = LENGTH(features_of_0_5);
}

uint32_t node_info_protocol(const Larder__V1__NodeInfo *info)
{
	for (size_t i = 0; !info->protocol && i < info->n_features; i++)
		if (strcmp(info->features[i], LAST_FEATURE) == 0)
			return PROTOCOL_PREVIOUS;
	return info->protocol;
}

uint32_t protocol_for_format(uint32_t format)
{
	return format > NAMESPACE_FORMAT_SERVED ? PROTOCOL_CURRENT : PROTOCOL_PREVIOUS;
}

const char *dataset_new_field(const Larder__V1__Dataset *spec)
{
	if (spec->write && spec->write->mode == LARDER__V1__WRITE_POLICY__MODE__CACHE)
		return "write.mode: Cache";
	if (spec->volume && spec->volume->pin)
		return "volume.pin";
	for (size_t i = 0; i < spec->n_sources; i++)
		if (*spec->sources[i]->at)
			return "sources[].at";
	for (size_t i = 0; i < spec->n_snapshots; i++)
		if (*spec->snapshots[i]->encryption_key)
			return "snapshots[].encryptionKey";
	return NULL;
}
