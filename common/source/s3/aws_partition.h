/* aws_partition - AWS partitions (China, GovCloud, the European Sovereign Cloud), which have their own domains. Pure. */
#ifndef COMMON_SOURCE_S3_AWS_PARTITION_H
#define COMMON_SOURCE_S3_AWS_PARTITION_H

/* Looks up an environment variable. */
typedef const char *aws_environment(const char *name);

/* AWS_REGION, else AWS_DEFAULT_REGION, else NULL. Borrowed from @env. */
const char *aws_default_region(aws_environment *env);

/* Amazon's endpoints in @region, as AWS_USE_FIPS_ENDPOINT and AWS_USE_DUALSTACK_ENDPOINT choose them. Owned by the caller; NULL
 * if memory is exhausted. */
char *aws_s3_host(const char *region, aws_environment *env);
char *aws_sts_url(const char *region, aws_environment *env);

/* The URL of the instance metadata service. Static, or borrowed from @env. */
const char *aws_metadata_url(aws_environment *env);

/* The region whose STS to ask for @role_arn: @preferred (may be NULL) if it is in the role's partition, else that partition's
 * main region. */
const char *aws_sts_region(const char *role_arn, const char *preferred);

#endif
