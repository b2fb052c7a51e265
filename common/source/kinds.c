/* The kinds of stores that are built in. */
#include "common/source/kind.h"

static source_constructor *const constructors[] = {
	[SOURCE_S3] = source_s3_new,   [SOURCE_HTTP] = source_http_new,   [SOURCE_FILE] = source_file_new,
	[SOURCE_GCS] = source_gcs_new, [SOURCE_AZURE] = source_azure_new, [SOURCE_HDFS] = source_hdfs_new,
	[SOURCE_HF] = source_hf_new,   [SOURCE_OCI] = source_oci_new,
};

source_constructor *source_constructor_of(enum source_kind kind)
{
	return (size_t)kind < LENGTH(constructors) ? constructors[kind] : NULL;
}
