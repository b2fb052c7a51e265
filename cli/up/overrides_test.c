#include "cli/up/overrides.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/dataset.h"
#include "common/dataset/fields.h"

static const char documents[] =
	"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: d}\n"
	"spec: {sources: [{s3: {bucket: data}}], access: {uid: 7}, cache: {pin: yes, ttl: 1h}}\n---\n"
	"apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {username: '123', password: a/b+c=}\n";

static void values_get_the_type_of_their_field(UNUSED void **state)
{
	const struct overrides o = {
		{"access.mode=0640", "spec.sync.interval=5m", "sources.include=a, *.{b,c}",
		 "sources[1].mountPath=/x", "sources[1].s3={bucket: other}", "cache.nodeSelector.a.io/b=1",
		 "cache.ttl=", "write.exclusive=", "preload={}", "metadata.name=123", "version=3",
		 "cache.quota=1Gi", "volume.noexec=true", "cache.tiers=[DRAM]"},
		14};
	CLEANUP(dataset_file_free) struct dataset_file *f = NULL;
	CLEANUP(free_str) char *text = NULL;
	struct err err = {0};

	if (overrides_apply(&o, "f", documents, strlen(documents), &text, &err) ||
	    dataset_file_parse("f", text, strlen(text), &f, &err))
		fail_msg("%s", err.text);
	CHECK(f);
	const struct dataset *d = f->datasets[0];
	assert_string_equal(d->name, "123");
	assert_int_equal(d->access.mode, 0640);
	assert_int_equal(d->access.uid, 7);
	assert_int_equal(d->sync.interval_ns, 300 * FIELD_S);
	assert_string_equal(d->sources[0].include.items[1], "*.{b,c}");
	assert_string_equal(d->sources[1].s3.bucket, "other");
	assert_string_equal(d->cache.node_selector.items[0], "a.io/b=1");
	assert_true(d->cache.pin && d->preload.enabled && d->volume.noexec && d->version == 3 &&
		    d->cache.tier_count == 1);
	assert_false(d->cache.ttl_ns || d->write.enabled || overrides_make_writable(&o));
	assert_string_equal(f->secrets[0]->value[SECRET_USERNAME], "123");
	assert_string_equal(f->secrets[0]->value[SECRET_PASSWORD], "a/b+c=");
}

static void every_field_of_the_spec_is_reached(UNUSED void **state)
{
	for (enum field_id id = F_SOURCES; id <= F_NOEXEC; id++) {
		const struct field *f = field_get(id);
		CLEANUP(free_str) char *text = mem_printf("%s=%s", f->path, f->fallback ? f->fallback : "");
		struct err err = {0};

		if (overrides_add(&(struct overrides){0}, text, &err))
			fail_msg("%s", err.text);
	}
}

static void a_version_may_be_a_tag(UNUSED void **state)
{
	assert_int_equal(overrides_add(&(struct overrides){0}, "version=paper", NULL), 0);
	assert_int_equal(overrides_add(&(struct overrides){0}, "version=no tag", NULL), -EINVAL);
}

static void mistakes_are_named(UNUSED void **state)
{
	static const char *const rows[][2] = {{"sync.intervalx=1s", "did you mean \"interval\""},
					      {"sync", "FIELD=VALUE"},
					      {"sync.mode=Fast", "OnDemand"},
					      {"sync.mode.a=1", "has no fields"},
					      {"write=true", "a map"},
					      {"sources[99].timeout=1s", "an index"},
					      {"access.uid=1,x: 2", "number"}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct err err = {0};

		assert_int_equal(overrides_add(&(struct overrides){0}, rows[i][0], &err), -EINVAL);
		if (!strstr(err.text, rows[i][1]))
			fail_msg("%s", err.text);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(values_get_the_type_of_their_field),
		cmocka_unit_test(every_field_of_the_spec_is_reached),
		cmocka_unit_test(a_version_may_be_a_tag),
		cmocka_unit_test(mistakes_are_named),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
