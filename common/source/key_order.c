#include "common/source/key_order.h"

#include "common/source/s3/s3_source.h"
#include "common/source/write/driver.h"

bool source_keeps_key_order(struct source *s)
{
	return s->writes == &gcs_writes || (s->writes == &s3_writes && s3_source_of(s)->is_listed_by_amazon);
}
