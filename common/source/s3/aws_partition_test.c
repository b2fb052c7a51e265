#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>

#include "common/base/mem.h"
#include "common/source/s3/aws_chain.h"
#include "common/source/s3/aws_partition.h"
#include "common/source/s3/s3_place.h"

static void the_environment_chooses_amazons_endpoints(void **state)
{
	static const char *const rows[][5] = {
		{"eu-west-1", "", "false", "b.s3.eu-west-1.amazonaws.com",
		 "https://sts.eu-west-1.amazonaws.com/"},
		{"eu-west-1", "", "TRUE", "b.s3.dualstack.eu-west-1.amazonaws.com",
		 "https://sts.eu-west-1.api.aws/"},
		{"us-east-2", "true", "", "b.s3-fips.us-east-2.amazonaws.com",
		 "https://sts-fips.us-east-2.amazonaws.com/"},
		{"us-east-2", "true", "true", "b.s3-fips.dualstack.us-east-2.amazonaws.com",
		 "https://sts-fips.us-east-2.api.aws/"},
		{"us-gov-west-1", "true", "", "b.s3-fips.us-gov-west-1.amazonaws.com",
		 "https://sts.us-gov-west-1.amazonaws.com/"},
	};
	struct s3_place place;

	(void)state;
	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct source_config config = {.label = "test", .s3.bucket = "b"};
		setenv("AWS_REGION", rows[i][0], 1);
		setenv("AWS_USE_FIPS_ENDPOINT", rows[i][1], 1);
		setenv("AWS_USE_DUALSTACK_ENDPOINT", rows[i][2], 1);
		CLEANUP(free_str) char *sts = aws_sts_url(rows[i][0], aws_chain_getenv);
		assert_string_equal(sts, rows[i][4]);
		assert_int_equal(s3_place_init(&place, &config, NULL), 0);
		assert_string_equal(place.host, rows[i][3]);
		s3_place_done(&place);

		config.s3.region = "us-east-1";
		assert_int_equal(s3_place_init(&place, &config, NULL), 0);
		assert_string_equal(place.region, "us-east-1");
		assert_int_equal(s3_place_move(&place, rows[i][0]), 0);
		assert_string_equal(place.host, rows[i][3]);
		s3_place_done(&place);
	}
}

static void the_metadata_service_has_an_ipv6_address(void **state)
{
	(void)state;
	unsetenv("AWS_EC2_METADATA_SERVICE_ENDPOINT");
	setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ipv6", 1);
	assert_string_equal(aws_metadata_url(aws_chain_getenv), "http://[fd00:ec2::254]");
	setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://localhost:1", 1);
	assert_string_equal(aws_metadata_url(aws_chain_getenv), "http://localhost:1");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_environment_chooses_amazons_endpoints),
		cmocka_unit_test(the_metadata_service_has_an_ipv6_address),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
