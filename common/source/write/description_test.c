/*
 * Tags and ACLs as Amazon documents them, and what a new object inherits.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/source/write/description.h"

#define GRANT(grantee, permission) \
	"<Grant><Grantee>" grantee "</Grantee><Permission>" permission "</Permission></Grant>"
#define ACL(grants)                                                                 \
	"<AccessControlPolicy><Owner><ID>me</ID></Owner><AccessControlList>" GRANT( \
		"<ID>me</ID>", "FULL_CONTROL") grants "</AccessControlList></AccessControlPolicy>"

static struct source_description d;

static void tags_and_grants_become_headers(void **state)
{
	description_init(&d);
	assert_false(description_add_tags(&d, "content") || description_add_grants(&d, "<a/>"));
	assert_true(description_add_tags(
		&d,
		"<Tagging><TagSet><Tag><Key>a b</Key><Value>1=+</Value></Tag><Tag><Key>c</Key><Value/></Tag></TagSet></Tagging>"));
	assert_string_equal(d.attributes.field[SOURCE_TAGS], "a%20b=1%3D%2B&c=");
	assert_true(description_add_grants(&d, ACL("")));
	assert_string_equal(d.attributes.field[SOURCE_GRANTS], "");
	assert_true(description_add_grants(
		&d, ACL(GRANT("<URI>http://all</URI>", "READ") GRANT("<ID>you</ID>", "READ"))));
	assert_string_equal(
		d.attributes.field[SOURCE_GRANTS],
		"x-amz-grant-read: uri=\"http://all\", id=\"you\"\nx-amz-grant-full-control: id=\"me\"\n");
}

static struct source_attributes inherited(struct source_attributes a, bool has_original)
{
	static char key[] = "dataset-key", storage_class[] = "STANDARD_IA", acl[] = "public-read";
	const struct source_defaults defaults = {NULL, key, storage_class, acl};

	attributes_inherit(&a, "a.html", has_original ? &d : NULL, true, &defaults);
	return a;
}

static void defaults_never_weaken_an_existing_object(void **state)
{
	const struct source_attributes none = {0};

	description_init(&d);
	assert_string_equal(inherited(none, false).field[SOURCE_ACL], "public-read");
	assert_string_equal(inherited(none, false).field[SOURCE_STORAGE_CLASS], "STANDARD_IA");
	assert_null(inherited(none, true).field[SOURCE_ACL]);
	assert_null(inherited(none, true).field[SOURCE_STORAGE_CLASS]);
	description_add_header(&d, "x-amz-server-side-encryption", "AES256");
	assert_string_equal(inherited(none, true).field[SOURCE_ENCRYPTION_KEY], "dataset-key");
	description_add_header(&d, "x-amz-server-side-encryption", "aws:kms");
	description_add_header(&d, "x-amz-server-side-encryption-aws-kms-key-id", "own-key");
	assert_string_equal(inherited((struct source_attributes){.replaces_headers = true}, true)
				    .field[SOURCE_ENCRYPTION_KEY],
			    "own-key");
}

static void an_edit_drops_what_would_make_the_object_unusable(void **state)
{
	description_init(&d);
	description_add_header(&d, "x-amz-storage-class", "GLACIER");
	description_add_header(&d, "x-amz-meta-md5chksum", "of the old content");
	description_add_header(&d, "x-amz-meta-lardertag", "of the old upload");
	description_add_header(&d, "x-amz-meta-mtime", "1.5");
	description_add_header(&d, "x-amz-meta-mode", "41471"); /* a symbolic link */
	description_add_header(&d, "x-amz-meta-owner", "me");
	description_add_header(&d, "content-type", "binary/octet-stream");
	const struct source_attributes a =
		inherited((struct source_attributes){.like = "a.tmp", .guesses_type = true}, true);
	assert_string_equal(a.field[SOURCE_STORAGE_CLASS], "STANDARD_IA");
	assert_int_equal(a.metadata_count, 1);
	assert_string_equal(a.metadata->name, "owner");
	assert_string_equal(a.content_type, "text/html");
}

static void only_added_metadata_can_lack_room_and_that_is_reported(void **state)
{
	char notes[SOURCE_MERGED_BYTES + 100] = "";
	const struct source_metadata own = {"notes", memset(notes, 'n', sizeof notes - 1)};
	const char *kept = "mode";

	for (size_t adds = 0; adds < 2; adds++) {
		bool lacks = false;

		description_init(&d);
		description_add_header(&d, "x-amz-meta-mode", "33152");
		const struct source_attributes a =
			inherited((struct source_attributes){.metadata = &own,
							     .metadata_count = 1,
							     .kept_names = &kept,
							     .kept_count = 1,
							     .adds_metadata = adds,
							     .lacks_metadata = &lacks},
				  true);
		assert_int_equal(a.metadata_count, 2 - adds);
		assert_int_equal(lacks, adds);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(tags_and_grants_become_headers),
		cmocka_unit_test(defaults_never_weaken_an_existing_object),
		cmocka_unit_test(only_added_metadata_can_lack_room_and_that_is_reported),
		cmocka_unit_test(an_edit_drops_what_would_make_the_object_unusable)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
