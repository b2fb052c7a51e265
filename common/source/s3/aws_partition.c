#include "common/source/s3/aws_partition.h"

#include <string.h>
#include <strings.h>

#include "common/base/mem.h"
#include "common/base/text.h"

/* The last row matches everything. */
static const struct partition {
	const char *region_prefix, *arn_prefix, *dns_suffix, *dual_stack_suffix, *main_region;
} partitions[] = {
	{"cn-", "arn:aws-cn:", "amazonaws.com.cn", "api.amazonwebservices.com.cn", "cn-northwest-1"},
	{"eusc-", "arn:aws-eusc:", "amazonaws.eu", "api.amazonwebservices.eu", "eusc-de-east-1"},
	{"us-gov-", "arn:aws-us-gov:", "amazonaws.com", "api.aws", "us-gov-west-1"},
	{"us-iso-", "arn:aws-iso:", "c2s.ic.gov", "api.aws.ic.gov", "us-iso-east-1"},
	{"us-isob-", "arn:aws-iso-b:", "sc2s.sgov.gov", "api.aws.scloud", "us-isob-east-1"},
	{"eu-isoe-", "arn:aws-iso-e:", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk", "eu-isoe-west-1"},
	{"us-isof-", "arn:aws-iso-f:", "csp.hci.ic.gov", "api.aws.hci.ic.gov", "us-isof-south-1"},
	{"", "", "amazonaws.com", "api.aws", "us-east-1"},
};

static const struct partition *partition_of(const char *region)
{
	const struct partition *p = partitions;

	while (strncmp(region, p->region_prefix, strlen(p->region_prefix)) != 0)
		p++;
	return p;
}

static bool is_on(aws_environment *env, const char *name)
{
	const char *value = env(name);

	return value && strcasecmp(value, "true") == 0;
}

const char *aws_default_region(aws_environment *env)
{
	const char *region = env("AWS_REGION");

	if (!region || !*region)
		region = env("AWS_DEFAULT_REGION");
	return region && *region ? region : NULL;
}

char *aws_s3_host(const char *region, aws_environment *env)
{
	return mem_printf("s3%s%s.%s.%s", is_on(env, "AWS_USE_FIPS_ENDPOINT") ? "-fips" : "",
			  is_on(env, "AWS_USE_DUALSTACK_ENDPOINT") ? ".dualstack" : "", region,
			  partition_of(region)->dns_suffix);
}

char *aws_sts_url(const char *region, aws_environment *env)
{
	const struct partition *p = partition_of(region);
	bool dual_stack = is_on(env, "AWS_USE_DUALSTACK_ENDPOINT");
	/* GovCloud's ordinary endpoints are its FIPS endpoints. */
	bool fips = is_on(env, "AWS_USE_FIPS_ENDPOINT") && (dual_stack || !text_after(region, "us-gov-"));

	return mem_printf("https://sts%s.%s.%s/", fips ? "-fips" : "", region,
			  dual_stack ? p->dual_stack_suffix : p->dns_suffix);
}

const char *aws_metadata_url(aws_environment *env)
{
	const char *given = env("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
		   *mode = env("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE");

	if (given && *given)
		return given;
	return mode && strcasecmp(mode, "IPv6") == 0 ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
}

const char *aws_sts_region(const char *role_arn, const char *preferred)
{
	const struct partition *p = partitions;

	while (strncmp(role_arn, p->arn_prefix, strlen(p->arn_prefix)) != 0)
		p++;
	return preferred && *preferred && partition_of(preferred) == p ? preferred : p->main_region;
}
