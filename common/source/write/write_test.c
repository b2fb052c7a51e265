/*
 * The contract of write.h. By itself it runs on a directory and on larder-origin, with faults. e2e/sources/test_write_contract.py
 * points it at real servers, by the variables STORE_*.
 */
#include "common/source/write/test_checks.h"

/* ---- every store ---- */

static void objects_of_any_size_and_name(void **state)
{
	static const uint64_t sizes[] = {0, 1, 256 << 10, (3 << 20) + 1, PART + 1};
	static const char *const keys[] = {"a b", "a+b",    "50%",   "%41",        "q?x=1&y",
					   "#1",  "<&>'\"", "k=v;w", "grüße-日本", "d/e/e/p"};
	struct source_metadata metadata[] = {
		{"owner", "two  spaces"}, {"a-b", "\"q\""}, {"a1", "x"}, {"empty", ""}};
	const struct source_attributes attributes = {.tag = "7:\"a\\+",
						     .content_type = "text/x-test",
						     .metadata = metadata,
						     .metadata_count = LENGTH(metadata)};
	bool is_refused = told("no-double-spaces");
	struct source_object o;

	EXPECT(source_put(&w, "small", BODY(1, 0), NULL, &attributes, &o, &err), is_refused ? -EACCES : 0);
	metadata[0].value = is_refused ? "one space" : metadata[0].value;
	for (size_t i = 0; i < LENGTH(sizes); i++) {
		const char *key = sizes[i] > PART ? "large" : "small";
		OK(source_put(&w, key, BODY(sizes[i], i), NULL, &attributes, &o, &err));
		assert_string_equal(o.tag, attributes.tag);
		check_object(key, &o, sizes[i], i);
	}
	for (size_t i = 0; i < LENGTH(keys); i++) {
		CLEANUP(free_str) char *key = mem_printf("odd/%s/%s", keys[i], keys[i]);
		OK(source_put(&w, key, BODY(9, i), ABSENT, NULL, &o, &err));
		check_object(key, &o, 9, i);
		OK(source_delete(&w, key, MATCH(o), &err));
		EXPECT(source_head(&w, key, &o, &err), -ENOENT);
	}
}

static void check_conditions(uint64_t size)
{
	struct source_object first, second, o;

	OK(source_put(&w, "if", BODY(size, 1), ABSENT, TAG("1"), &first, &err));
	EXPECT(source_put(&w, "if", BODY(size, 2), ABSENT, TAG("2"), &o, &err), -ERR_CONFLICT);
	OK(source_put(&w, "if", BODY(size, 2), MATCH(first), TAG("2"), &second, &err));
	EXPECT(source_put(&w, "if", BODY(size, 3), MATCH(first), NULL, &o, &err), -ERR_CONFLICT);
	EXPECT(source_delete(&w, "if", MATCH(first), &err), -ERR_CONFLICT);
	OK(source_put(&w, "if", BODY(size, 2), MATCH(first), TAG("2"), &o, &err)); /* as after a lost reply */
	assert_true(validator_equal(&o.validator, &second.validator));
	check_object("if", &second, size, 2);
	/* A recursive listing of a versioned bucket gives a version id. */
	OK(source_put(&w, "if", BODY(1, 4), MATCH(listed("if", false, false).found), NULL, &second, &err));
	OK(source_delete(&w, "if", MATCH(second), &err));
	OK(source_delete(&w, "if", MATCH(second), &err));
	EXPECT(source_put(&w, "if", BODY(size, 4), MATCH(second), NULL, &o, &err), -ERR_CONFLICT);
}

static void conditions_hold_before_and_after_the_probe(void **state)
{
	bool enforced;

	check_conditions(10);
	OK(source_probe_conditions(&w, 1, &enforced, &err));
	assert_int_equal(enforced, !can(SOURCE_HAS_DIRECTORIES) && !told("unenforced"));
	check_conditions(2 << 20);
	assert_int_equal(cleaned(-5), 0);
}

static void *send_first_part(void *upload)
{
	return (void *)(intptr_t)source_upload_part(upload, 0, 0, BODY(PART, 0), &err);
}

static void parts_come_in_any_order(void **state)
{
	CLEANUP(source_upload_free) struct source_upload *u = NULL;
	struct source_object old, o;
	pthread_t thread;
	void *status;

	OK(source_put(&w, "parts", BODY(5, 9), NULL, NULL, &old, &err));
	int refusal = can(SOURCE_CAN_MULTIPART) ? 0 : -EOPNOTSUPP;
	EXPECT(source_upload_begin(&w, "parts", TAG("p"), &u, &err), refusal);
	if (!u)
		return;
	OK(source_upload_part(u, 1, PART, BODY(900, 5), &err));
	EXPECT(source_upload_complete(u, 2, NULL, &o, &err), -EINVAL);
	OK(pthread_create(&thread, NULL, send_first_part, u));
	OK(source_upload_part(u, 1, PART, BODY(77, PART), &err));
	OK(pthread_join(thread, &status));
	assert_null(status);
	assert_int_equal(listed("", false, false).temporaries, 0);
	EXPECT(source_upload_complete(u, 2, ABSENT, &o, &err), -ERR_CONFLICT);
	check_object("parts", &old, 5, 9);
	OK(source_upload_complete(u, 2, MATCH(old), &o, &err));
	u = source_upload_free(u);
	check_object("parts", &o, PART + 77, 0);
	OK(source_upload_begin(&w, "parts", NULL, &u, &err));
	refusal = told("no-empty-parts") ? -EINVAL : 0;
	EXPECT(source_upload_part(u, 0, 0, BODY(0, 0), &err), refusal);
	EXPECT(source_upload_complete(u, 1, NULL, &o, &err), refusal);
	u = source_upload_free(u);
	check_object("parts", &o, refusal ? PART + 77 : 0, 0);
	assert_int_equal(cleaned(-5), 0);
}

static void check_copy(const char *key, uint64_t size, bool supported)
{
	struct source_object original, o;

	OK(source_put(&w, key, BODY(size, 3), NULL, TAG("original"), &original, &err));
	const struct source_original from = {.key = key, .size = size, .validator = original.validator};
	EXPECT(source_copy(&w, "to/b", &from, ABSENT, TAG("copy"), &o, &err), supported ? 0 : -EOPNOTSUPP);
	if (!supported)
		return;
	EXPECT(source_copy(&w, "to/b", &from, ABSENT, TAG("other"), &original, &err), -ERR_CONFLICT);
	if (size < PART)
		OK(source_copy(&w, "to/b", &from, MATCH(o), NULL, &o, &err));
	OK(source_put(&w, from.key, BODY(100, 4), NULL, NULL, &original, &err));
	EXPECT(source_copy(&w, "to/b", &from, NULL, NULL, &original, &err), -ESTALE);
	check_object("to/b", &o, size, 3);
	OK(source_delete(&w, "to/b", NULL, &err));
}

static void copies_are_pinned(void **state)
{
	check_copy("from", 0, can(SOURCE_CAN_COPY));
	check_copy("from a+ü%41", 100, can(SOURCE_CAN_COPY));
	if (config.kind != SOURCE_S3)
		return;
	bool enforced;
	OK(source_probe_conditions(&w, 1, &enforced, &err));
	check_copy("from a+%41", 4 * PART + 1, enforced && !told("no-large-copies"));
	if (!enforced)
		check_copy("from a+ü", 4 * PART + 1, true);
}

static void directories(void **state)
{
	struct source_object o;

	for (int again = 0; again < 2; again++)
		OK(source_mkdir(&w, "dir", NULL, &err));
	assert_int_equal(listed("dir", true, false).found.type, SOURCE_TYPE_DIR);
	OK(source_put(&w, "dir/f", BODY(1, 0), NULL, NULL, &o, &err));
	if (can(SOURCE_HAS_DIRECTORIES)) {
		struct write_job leftover = {
			.writer = &w, .key = "dir/" SOURCE_TEMPORARY_PREFIX "1", .err = &err};
		OK(w.source->writes->put ? w.source->writes->put(&leftover, BODY(1, 0))
					 : upload_whole(&leftover, BODY(1, 0), NULL));
		EXPECT(source_put(&w, "dir", BODY(1, 0), NULL, NULL, &o, &err), -EISDIR);
		EXPECT(source_put(&w, "dir/f/g", BODY(1, 0), NULL, NULL, &o, &err), -ENOTDIR);
		EXPECT(source_mkdir(&w, "dir/f", NULL, &err), -ENOTDIR);
		EXPECT(source_rmdir(&w, "dir/f", clock_boot_ns(), &err), -ENOTDIR);
		EXPECT(source_delete(&w, "dir", NULL, &err), -EISDIR);
	}
	EXPECT(source_rmdir(&w, "dir", clock_boot_ns(), &err), can(SOURCE_HAS_DIRECTORIES) ? -ENOTEMPTY : 0);
	check_object("dir/f", &o, 1, 0);
	OK(source_delete(&w, "dir/f", NULL, &err));
	for (int again = 0; again < 2; again++)
		OK(source_rmdir(&w, "dir", clock_boot_ns(), &err));
	assert_int_equal(listed("dir", !told("keeps-prefixes"), false).found.type, 0);
}

static bool has_keys(const char *prefix)
{
	bool found;

	OK(source_has_keys(&w, prefix, &found, &err));
	return found;
}

static void a_directory_exists_while_it_has_keys(void **state)
{
	struct source_object o;

	OK(source_put(&w, "keys/a b/deep/f", BODY(1, 0), NULL, NULL, &o, &err));
	OK(source_mkdir(&w, "keys/empty", NULL, &err));
	assert_true(has_keys("keys") && has_keys("keys/a b/") && has_keys("keys/empty"));
	assert_false(has_keys("keys/a") || has_keys("keys/a b/deep/f"));
	OK(source_discover(&w, &err));
	/* This marker is newer than the request. The test server sends no Date. */
	if (getenv("STORE_URL") && !can(SOURCE_HAS_DIRECTORIES) && !can(SOURCE_CAN_RENAME) &&
	    !told("directory-times")) {
		EXPECT(source_rmdir(&w, "keys/empty", clock_boot_ns() - 600 * NS_PER_S, &err), -ERR_CONFLICT);
		assert_true(has_keys("keys/empty"));
	}
	OK(source_rmdir(&w, "keys/empty", clock_boot_ns(), &err));
	assert_false(has_keys("keys/empty"));
}

static void the_write_check_leaves_nothing(void **state)
{
	OK(source_check_writable(&w, 7, &err));
	assert_int_equal(err.code, 0);
	assert_int_equal(listed("", false, true).temporaries, 0);
}

static void renames_are_conditional_and_repeatable(void **state)
{
	const struct source_original tree = {.key = "moved", .is_directory = true};
	struct source_object first, other, o;

	OK(source_put(&w, "mv/a %41", BODY(7, 1), NULL, TAG("a"), &first, &err));
	struct source_original from = {.key = "mv/a %41", .size = 7, .validator = first.validator};
	OK(source_discover(&w, &err));
	if (!can(SOURCE_CAN_RENAME)) {
		EXPECT(source_rename(&w, "b", &from, NULL, &o, &err), -EOPNOTSUPP);
		return;
	}
	for (int again = 0; again < 2; again++)
		OK(source_rename(&w, "moved/new/b", &from, ABSENT, &o, &err));
	check_object("moved/new/b", &o, 7, 1);
	EXPECT(source_rename(&w, "elsewhere", &from, ABSENT, &first, &err), -ESTALE);

	OK(source_put(&w, "moved/c", BODY(3, 2), NULL, NULL, &other, &err));
	from = (struct source_original){.key = "moved/new/b", .size = 7, .validator = o.validator};
	EXPECT(source_rename(&w, "moved/c", &from, ABSENT, &o, &err), -ERR_CONFLICT);
	EXPECT(source_rename(&w, "moved/c", &from, MATCH(first), &o, &err), -ERR_CONFLICT);
	OK(source_rename(&w, "moved/c", &from, MATCH(other), &first, &err));

	EXPECT(source_rename(&w, "mv", &tree, NULL, &o, &err), -ERR_CONFLICT);
	for (int again = 0; again < 2; again++)
		OK(source_rename(&w, "far/away", &tree, ABSENT, &o, &err));
	assert_int_equal(o.type, SOURCE_TYPE_DIR);
	check_object("far/away/c", &first, 7, 1);
}

static void only_abandoned_uploads_of_our_own_are_removed(void **state)
{
	CLEANUP(source_upload_free) struct source_upload *u = NULL;
	CLEANUP(source_upload_free) struct source_upload *foreign = NULL;
	struct source_object o;

	if (!can(SOURCE_HAS_DIRECTORIES)) {
		OK(w.source->writes->put(
			&(struct write_job){.writer = &w, .key = SOURCE_TEMPORARY_PREFIX "1", .err = &err},
			BODY(1, 0)));
		assert_int_equal(listed("", false, false).temporaries, 0);
		assert_int_equal(cleaned(3600), 0);
		assert_int_equal(cleaned(-5), 1);
	}
	if (!can(SOURCE_CAN_MULTIPART) || !w.source->writes->discard)
		return;
	OK(source_upload_begin(&(struct source_writer){.source = w.source}, "left/foreign", NULL, &foreign,
			       &err));
	OK(source_upload_part(foreign, 0, 0, BODY(5, 0), &err));
	OK(source_upload_begin(&w, "left/a&b c", NULL, &u, &err));
	OK(source_upload_part(u, 0, 0, BODY(5, 0), &err));
	assert_int_equal(cleaned(3600), 0);
	OK(close(u->record_fd)); /* as if its process had died */
	u->record_fd = -1;
	assert_int_equal(cleaned(3600), 1);
	if (!told("missing-500"))
		EXPECT(source_upload_complete(u, 1, NULL, &o, &err), -ESTALE);
	OK(source_upload_complete(foreign, 1, NULL, &o, &err));
	foreign = source_upload_free(foreign);
	assert_int_equal(listed("", false, true).temporaries, 0);
}

static int fail_to_remove(struct write_job *job)
{
	return write_fail(job, -ERR_UNREACHABLE, NULL);
}

static void interrupted_probes_are_cleaned_up(void **state)
{
	const struct write_driver *real = w.source->writes;
	struct write_driver failing = *real;
	bool probes = real->conditions == CONDITIONS_UNKNOWN, result;
	const uint64_t ids[] = {0, 5, 5};

	failing.remove = fail_to_remove;
	w.source->writes = &failing;
	for (size_t i = 0; i < 2; i++)
		OK(source_check_writable(&w, 5, &err));
	if (probes) {
		w.source->conditions = CONDITIONS_UNKNOWN;
		for (size_t i = 0; i < LENGTH(ids); i++)
			EXPECT(source_probe_conditions(&w, ids[i], &result, &err), -ERR_UNREACHABLE);
		OK(write_keeps_markers(&(struct write_job){.writer = &w}, &result));
		w.source->has_versions = true;
		w.source->discovered &= ~(unsigned)SOURCE_LISTS_EMPTY_PREFIXES;
		source_probe_prefixes(&w);
	}
	w.source->writes = real;
	assert_int_equal(cleaned(3600), probes ? 5 : 1); /* a repeated name has one record */
	assert_int_equal(listed("", false, true).temporaries, 0);
}

static int refuse_to_remove(struct write_job *job)
{
	return write_fail(job, -EACCES, NULL);
}

/* In a versioned bucket, deleting only the second probe's version would bring back the first. */
static void a_probe_removes_the_object_of_an_interrupted_one(void **state)
{
	const struct write_driver *real = w.source->writes;
	struct write_driver failing = *real;
	uint64_t count;

	failing.remove = fail_to_remove;
	w.source->writes = &failing;
	OK(source_check_writable(&w, 5, &err));
	failing.remove = refuse_to_remove;
	int checked = source_check_writable(&w, 5, &err), swept = source_clean_recorded(&w, &count, &err);
	w.source->writes = real;
	OK(checked);
	EXPECT(swept, -EACCES); /* the record has outlasted the refusals */
	OK(source_check_writable(&w, 5, &err));
	assert_int_equal(listed("", false, true).temporaries, 0);
	assert_int_equal(cleaned(3600), 0);
}

static void a_refused_probe_record_expires(void **state)
{
	const char *name = SOURCE_TEMPORARY_PREFIX "0000000000000006";
	const struct timespec long_ago[2] = {{.tv_sec = 1}, {.tv_sec = 1}};
	const struct write_driver *real = w.source->writes;
	struct write_driver failing = *real;
	uint64_t count;

	int record_fd = record_open(&(struct write_job){.writer = &w, .key = name}, name, NULL);
	assert_int_equal(futimens(record_fd, long_ago), 0);
	record_close(&w, name, record_fd, false);
	failing.head = failing.remove = refuse_to_remove;
	w.source->writes = &failing;
	int rc = source_clean_recorded(&w, &count, &err);
	w.source->writes = real;
	OK(rc);
	assert_int_equal(count + cleaned(3600), 0);
}

static void a_probe_does_not_share_its_object(void **state)
{
	const char *name = SOURCE_TEMPORARY_PREFIX "0000000000000005";
	struct write_job other = {.writer = &w, .key = name, .is_probe = true, .err = &err};
	const struct write_driver *d = w.source->writes;
	bool enforced;

	if (d->conditions != CONDITIONS_UNKNOWN)
		return;
	int record_fd = record_open(&other, name, NULL);
	OK(d->put(&other, BODY(1, 0)));
	w.source->conditions = CONDITIONS_UNKNOWN;
	OK(source_probe_conditions(&w, 5, &enforced, &err));
	OK(d->head(&other));
	record_close(&w, name, record_fd, false);
	assert_int_equal(cleaned(3600), 1);
}

static const struct write_driver *real_driver;

/* The refusal of deletions ends, and a cleanup runs, as soon as the object exists. */
static int put_and_clean(struct write_job *job, const struct source_body *body)
{
	w.source->writes = real_driver;
	int rc = real_driver->put(job, body);
	assert_int_equal(cleaned(3600), 0);
	return rc;
}

static void a_probe_locks_the_record_that_it_could_not_clean(void **state)
{
	const char *name = SOURCE_TEMPORARY_PREFIX "0000000000000005";
	struct write_job older = {.writer = &w, .key = name, .is_probe = true, .err = &err};
	struct write_driver failing = *w.source->writes;
	bool enforced;

	real_driver = w.source->writes;
	if (real_driver->conditions != CONDITIONS_UNKNOWN)
		return;
	record_close(&w, name, record_open(&older, name, NULL), false);
	OK(real_driver->put(&older, BODY(1, 0)));
	failing.remove = refuse_to_remove;
	failing.put = put_and_clean;
	w.source->writes = &failing;
	w.source->conditions = CONDITIONS_UNKNOWN;
	OK(source_probe_conditions(&w, 5, &enforced, &err));
	assert_int_equal(cleaned(3600), 1);
	assert_int_equal(listed("", false, true).temporaries, 0);
}

static void check_attributes(const char *key, const struct source_attributes *wanted)
{
	static struct source_description d;

	OK(source_describe(&w, key, &d, &err));
	assert_string_equal(d.attributes.content_type, wanted->content_type);
	assert_int_equal(d.attributes.metadata_count, wanted->metadata_count);
	if (wanted->metadata_count)
		assert_string_equal(d.attributes.metadata->value, wanted->metadata->value);
	for (enum source_field f = 0; f <= SOURCE_CONTENT_LANGUAGE && !told("few-headers"); f++)
		assert_string_equal(d.attributes.field[f] ? d.attributes.field[f] : "",
				    wanted->field[f] ? wanted->field[f] : "");
}

static void copies_and_edits_keep_attributes(void **state)
{
	const struct source_attributes first = {.content_type = "text/x-test",
						.metadata = &(struct source_metadata){"owner", "me"},
						.metadata_count = 1,
						.field = {[SOURCE_CACHE_CONTROL] = "max-age=1",
							  [SOURCE_CONTENT_LANGUAGE] = "de",
							  [SOURCE_CONTENT_DISPOSITION] = "inline"}};
	const struct source_attributes other = {.content_type = "text/x-other", .replaces_headers = true};
	struct source_object o;
	if (!w.source->writes->describe)
		return;
	OK(source_put(&w, "attr/a", BODY(5, 0), NULL, &first, &o, &err));
	const struct source_original from = {.key = "attr/a", .size = 5, .validator = o.validator};
	OK(source_copy(&w, "attr/b", &from, ABSENT, TAG("copy"), &o, &err));
	check_attributes("attr/b", &first);
	for (uint64_t size = 1; size <= PART + 1; size += PART) {
		OK(source_put(&w, "attr/b", BODY(size, 0), MATCH(o),
			      &(struct source_attributes){.like = "attr/b"}, &o, &err));
		check_attributes("attr/b", &first);
	}
	OK(source_copy(&w, "attr/c", &from, ABSENT, &other, &o, &err));
	check_attributes("attr/c", &other);
	OK(source_put(&w, "attr/d.HTML", BODY(1, 0), NULL, &(struct source_attributes){.guesses_type = true},
		      &o, &err));
	check_attributes("attr/d.HTML", &(struct source_attributes){.content_type = "text/html"});
}

struct counted {
	uint64_t seed;
	_Atomic uint64_t bytes;
};

static int read_counted(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	((struct counted *)ctx)->bytes += len;
	return read_pattern(&((struct counted *)ctx)->seed, buffer, len, offset);
}

/* Makes "edit" @size bytes long, given that @ranges of *o are unchanged. Returns the bytes that were read for it. */
static uint64_t edit(struct source_object *o, uint64_t size, const struct source_range *ranges, size_t count)
{
	struct source_reuse reuse = {
		{.key = "edit", .size = o->size, .validator = o->validator}, ranges, count, NULL, 0};
	struct counted counted = {0};
	char tag[WRITE_NAME_SIZE];

	write_temporary_name(tag);
	OK(source_put_reusing(&w, "edit", &(struct source_body){size, read_counted, &counted}, &reuse, NULL,
			      TAG(tag), o, &err));
	check_object("edit", o, size, 0);
	return counted.bytes;
}

static void edits_send_only_what_has_changed(void **state)
{
	const uint64_t mib = 1 << 20, size = 12 * mib;
	bool copies = config.kind != SOURCE_HDFS;
	struct source_object o, outdated;

	OK(source_put(&w, "edit", BODY(size, 0), NULL, NULL, &o, &err));
	outdated = o;
	assert_int_equal(edit(&o, size + 9, &(struct source_range){.length = size}, 1) <= 18, copies);
	const struct source_range around[] = {{.offset = 0, .length = 6 * mib},
					      {.offset = 6 * mib + 1, .length = 6 * mib + 8}};
	assert_true(edit(&o, size + 9, around, 2) >= 6 * mib);
	const struct source_range behind[] = {{.offset = 1, .length = size + 8}};
	assert_int_equal(edit(&o, size + 9, behind, 1) <= 2 * PART_BYTES_MIN,
			 copies && config.kind != SOURCE_GCS);
	OK(source_put(&w, "edit", BODY(size, 5), NULL, NULL, &o, &err));
	assert_true(edit(&outdated, size + 9, &(struct source_range){.length = size}, 1) > size);
	assert_int_equal(cleaned(-5), 0);
}

static void an_object_is_assembled_from_several_others(void **state)
{
	const uint64_t piece = PART_BYTES_MIN + 3, size = 2 * piece + 9;
	struct source_original pieces[] = {{.key = "piece-0"}, {.key = "piece-1"}};
	struct source_range ranges[LENGTH(pieces)];
	struct counted counted = {0};
	struct source_object o;

	for (size_t i = 0; i < LENGTH(pieces); i++) {
		uint64_t skipped = i && config.kind != SOURCE_GCS ? 7 : 0, start = i * piece - skipped;
		OK(source_put(&w, pieces[i].key, &(struct source_body){piece + skipped, read_pattern, &start},
			      NULL, NULL, &o, &err));
		pieces[i].size = o.size;
		pieces[i].validator = o.validator;
		ranges[i] = (struct source_range){i * piece, piece, &pieces[i], skipped};
	}
	OK(source_put_reusing(&w, "assembled", &(struct source_body){size, read_counted, &counted},
			      &(struct source_reuse){.ranges = ranges, .range_count = LENGTH(ranges)}, NULL,
			      NULL, &o, &err));
	check_object("assembled", &o, size, 0);
	assert_int_equal(counted.bytes <= 18, config.kind != SOURCE_HDFS);
	for (size_t i = 0; i < LENGTH(pieces); i++)
		OK(source_head(&w, pieces[i].key, &o, &err));
	assert_int_equal(cleaned(-5), 0);
}

/* After 1 MiB, sets the flag @ctx, or fails if there is none. */
static int read_interrupted(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	memset(buffer, 1, len);
	if (offset >= 1 << 20 && ctx)
		atomic_store((atomic_bool *)ctx, true);
	return offset >= 1 << 20 && !ctx ? -EIO : 0;
}

/* Fails in the last pass over a body of 2 MiB. *ctx counts the passes left. */
static int read_until_sent(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	memset(buffer, 1, len);
	return offset + len == 2 << 20 && --*(int *)ctx == 0 ? -EIO : 0;
}

static void an_interrupted_write_changes_nothing(void **state)
{
	struct source_object old, o;
	int passes = config.kind == SOURCE_FILE || config.kind == SOURCE_HDFS
			     ? 1
			     : 2; /* one is for the checksum */

	OK(source_put(&w, "kept", BODY(5, 1), NULL, NULL, &old, &err));
	EXPECT(source_put(&w, "kept", &(struct source_body){2 << 20, read_until_sent, &passes}, NULL, NULL,
			  &o, &err),
	       -EIO);
	for (uint64_t size = PART; size <= 2 * PART; size += PART) {
		EXPECT(source_put(&w, "kept", &(struct source_body){size, read_interrupted, NULL}, NULL, NULL,
				  &o, &err),
		       -EIO);
		EXPECT(source_put(&w, "kept", &(struct source_body){size, read_interrupted, &cancel}, NULL,
				  NULL, &o, &err),
		       -ECANCELED);
		atomic_store(&cancel, false);
	}
	check_object("kept", &old, 5, 1);
	/* A DataNode may create the temporary file after it was deleted, so the records stay. */
	assert_int_equal(cleaned(-5), config.kind == SOURCE_HDFS ? 5 : 0);
}

static void bad_arguments_are_rejected(void **state)
{
	static const char *const keys[] = {
		"", "/a", "a/", "a//b", "../a", "a/./b", ("a/" SOURCE_TEMPORARY_PREFIX "x")};
	static const struct source_metadata bad[] = {
		{"a", "b\r\nc: d"}, {"a:", "b"}, {"", "b"}, {WRITE_TAG_NAME, "b"}};
	struct source_object o;

	for (size_t i = 0; i < LENGTH(keys); i++) {
		EXPECT(source_put(&w, keys[i], BODY(1, 0), NULL, NULL, &o, &err), -EINVAL);
		EXPECT(source_delete(&w, keys[i], NULL, &err), -EINVAL);
	}
	for (size_t i = 0; i < LENGTH(bad); i++)
		EXPECT(source_put(&w, "a", BODY(1, 0), NULL,
				  &((struct source_attributes){.metadata = &bad[i], .metadata_count = 1}), &o,
				  &err),
		       -EINVAL);
	EXPECT(source_put(&w, "a", BODY(1, 0), NULL, TAG("a\nb"), &o, &err), -EINVAL);
}

/* ---- one kind ---- */

/* Small parts, sent past the check of their offsets. */
static void more_parts_than_one_compose_takes(void **state)
{
	CLEANUP(source_upload_free) struct source_upload *u = NULL;
	struct source_object o;

	OK(source_upload_begin(&w, "many", TAG("m"), &u, &err));
	for (uint32_t i = 0; i < 64; i++) {
		OK(source_upload_part(u, i, i * PART, BODY(10, 10 * i), &err));
		u->parts[i].offset = 10 * i;
	}
	OK(source_upload_complete(u, 64, ABSENT, &o, &err));
	u = source_upload_free(u);
	check_object("many", &o, 640, 0);
	assert_int_equal(cleaned(-5), 0);
}

static void links_do_not_lead_out_of_the_root(void **state)
{
	struct source_object o;

	OK(symlinkat("..", config.file.root_fd, "up"));
	OK(symlinkat("../outside", config.file.root_fd, "link"));
	EXPECT(source_put(&w, "up/outside", BODY(1, 0), NULL, NULL, &o, &err), -EACCES);
	EXPECT(source_mkdir(&w, "up/outside", NULL, &err), -EACCES);
	EXPECT(source_delete(&w, "up/outside", NULL, &err), -EACCES);
	OK(source_put(&w, "link", BODY(1, 0), NULL, NULL, &o, &err));
	assert_int_equal(folder_count(directory, "outside"), 0);
}

static mode_t mode_of(const char *key)
{
	struct stat st;

	OK(fstatat(config.file.root_fd, key, &st, 0));
	return st.st_mode & 07777;
}

static void files_and_directories_get_and_keep_their_mode(void **state)
{
	struct source_object o;

	OK(source_put(&w, "mode", BODY(1, 0), NULL, &(struct source_attributes){.mode = 0750}, &o, &err));
	OK(source_put(&w, "mode", BODY(2, 0), NULL, NULL, &o, &err));
	OK(source_put(&w, "mode2", BODY(1, 0), NULL, &(struct source_attributes){.like = "mode"}, &o, &err));
	OK(source_mkdir(&w, "private", &(struct source_attributes){.mode = 0710}, &err));
	OK(source_mkdir(&w, "private2", &(struct source_attributes){.like = "private"}, &err));
	assert_true(mode_of("mode") == 0750 && mode_of("mode2") == 0750 && mode_of("private2") == 0710);
	OK(source_put(&w, "mode", BODY(1, 0), NULL, &(struct source_attributes){.is_new = true}, &o, &err));
	assert_int_equal(mode_of("mode") & 0111, 0);
}

static void links_are_conditional_and_repeatable(void **state)
{
	struct source_object first, again;

	OK(source_symlink(&w, "links/a", "one", ABSENT, &first, &err));
	OK(source_symlink(&w, "links/a", "one", ABSENT, &again, &err));
	assert_true(validator_equal(&first.validator, &again.validator));
	EXPECT(source_symlink(&w, "links/a", "two", ABSENT, &again, &err), -ERR_CONFLICT);
	OK(source_symlink(&w, "links/a", "two", MATCH(first), &again, &err));
	EXPECT(source_delete(&w, "links/a", MATCH(first), &err), -ERR_CONFLICT);
	OK(source_delete(&w, "links/a", MATCH(again), &err));
}

static void read_only_sources(void **state)
{
	static const enum source_kind kinds[] = {SOURCE_FILE, SOURCE_HTTP, SOURCE_HF};
	struct source_config c = config;
	struct source_object o;

	struct cache_options options = cache_options_default();
	OK(cache_options_set(&options, OPTION_WRITABLE_FILE_ROOT, "/data/out/", &err));
	assert_true(cache_options_allow_writes(&options, "/data/out") &&
		    cache_options_allow_writes(&options, "/data/out/a"));
	c.file.writable = cache_options_allow_writes(&options, "/data/outer") ||
			  cache_options_allow_writes(&options, "/data");
	c.credential = (struct source_credential){0};
	c.http.url = c.setting[SOURCE_ENDPOINT] = config.s3.endpoint;
	c.http.index = SOURCE_INDEX_LIST;
	for (size_t i = 0; i < LENGTH(kinds); i++) {
		CLEANUP(source_free) struct source *s = NULL;
		c.kind = kinds[i];
		OK(source_new(loop, &c, &s, &err));
		assert_int_equal(source_capabilities(s), 0);
		EXPECT(source_put(&(struct source_writer){.source = s}, "a", BODY(1, 0), NULL, NULL, &o,
				  &err),
		       -EROFS);
	}
}

static void fault(const char *rule)
{
	CLEANUP(free_str) char *json = mem_strdup(rule);

	for (char *quote; (quote = strchr(json, '\''));)
		*quote = '"';
	origin_ask(port, "DELETE", "/_control/fault", "", NULL, 0);
	assert_int_equal(origin_ask(port, "PUT", "/_control/fault", json, NULL, 0), 200);
}

static void faults_and_lost_replies_are_survived(void **state)
{
	static const struct {
		const char *rule;
		uint64_t size;
	} cases[] = {
		{"{'match': 'PUT ', 'times': 2, 'status': 503}", 900000},
		{"{'match': 'PUT ', 'times': 2, 'close': true}", 900000},
		{"{'match': 'PUT ', 'times': 1, 'lose_reply': true}", 3000000},
		{"{'match': 'PUT ', 'times': 1, 'status': 409, 'code': 'ConditionalRequestConflict'}", 1},
		{"{'match': 'partNumber', 'times': 2, 'lose_reply': true}", PART + 1},
		{"{'match': '?uploadId', 'times': 1, 'lose_reply': true}", PART + 1},
		{"{'match': '?uploadId', 'times': 1, 'status': 200, 'code': 'InternalError'}", PART + 1},
		{"{'match': '?uploadId', 'times': 1, 'status': 200, 'body': '<?xml version=1.0?>  '}",
		 PART + 1},
		{"{'match': '?uploadId', 'times': 1, 'status': 409, 'code': 'ConditionalRequestConflict'}",
		 PART + 1},
		{"{'match': 'PUT ', 'times': 1, 'status': 400, 'code': 'BadDigest'}", 1},
		{"{'match': 'HEAD ', 'times': 1, 'status': 403}", PART + 1},
		{"{'match': 'PUT ', 'times': 1, 'status': 501}", 1},
	};
	struct source_object o;

	for (size_t i = 0; i < LENGTH(cases); i++) {
		fault(cases[i].rule);
		OK(source_put(&w, "faulty", BODY(cases[i].size, i), ABSENT, TAG("t"), &o, &err));
		check_object("faulty", &o, cases[i].size, i);
		OK(source_delete(&w, "faulty", NULL, &err));
	}
}

static void an_outage_ends_at_the_timeout(void **state)
{
	static const char *const rules[] = {"{'status': 500}", "{'stall': true}", "{'lose_reply': true}"};
	struct source_object o;

	fault("{'status': 507}");
	EXPECT(source_put(&w, "down", BODY(PART, 0), NULL, NULL, &o, &err), -ENOSPC);
	w.timeout_ns = 100 * NS_PER_MS;
	for (size_t i = 0; i < LENGTH(rules); i++) {
		fault(rules[i]);
		EXPECT(source_put(&w, "down", BODY(900000, 0), NULL, NULL, &o, &err), -ERR_UNREACHABLE);
	}
}

static void conditions_are_dropped_if_the_store_does_not_implement_them(void **state)
{
	struct source_object o;

	fault("{'match': 'PUT ', 'times': 1, 'status': 400, 'code': 'NotImplemented'}");
	OK(source_put(&w, "unimplemented", BODY(1, 0), ABSENT, NULL, &o, &err));
	EXPECT(source_put(&w, "unimplemented", BODY(1, 0), ABSENT, NULL, &o, &err), -ERR_CONFLICT);
}

static void a_silent_request_is_repeated(void **state)
{
	struct source_object o;

	w.timeout_ns = 600 * NS_PER_MS;
	fault("{'match': 'PUT ', 'times': 1, 'delay_ms': 900}");
	OK(source_put(&w, "silent", BODY(5, 0), ABSENT, TAG("t"), &o, &err));
}

static void *cancel_after_next_request(void *requests)
{
	while (origin_stat(port, "requests") == *(const unsigned long long *)requests)
		;
	atomic_store(&cancel, true);
	return NULL;
}

static void a_canceled_request_that_was_sent_is_awaited(void **state)
{
	static const atomic_bool never;
	unsigned long long requests = origin_stat(port, "requests");
	struct source_object o;
	pthread_t thread;

	w.abandon = &never;
	fault("{'match': 'PUT ', 'times': 1, 'delay_ms': 500}");
	OK(pthread_create(&thread, NULL, cancel_after_next_request, &requests));
	OK(source_put(&w, "awaited", BODY(0, 0), NULL, NULL, &o, &err));
	OK(pthread_join(thread, NULL));
}

static void refusals_are_definite_and_have_the_stores_code(void **state)
{
	static const char *const rules[] = {"{'match': 'PUT ', 'status': 403, 'code': 'AccessDenied'}",
					    "{'match': 'PUT ', 'status': 400, 'code': 'AccessDeniedByKms'}"};

	for (size_t i = 0; i < LENGTH(rules); i++) {
		fault(rules[i]);
		assert_true(source_is_refusal(source_check_writable(&w, 1, &err)));
		assert_non_null(strstr(err.text, "AccessDenied"));
	}
	fault("{'match': 'DELETE ', 'times': 1, 'status': 403, 'code': 'AccessDenied'}");
	OK(source_check_writable(&w, 1, &err));
	assert_int_equal(err.code, -EACCES);
	assert_int_equal(cleaned(-5), 1);
}

static void a_refused_completion_is_repeated_alone(void **state)
{
	struct counted counted = {0};
	const struct source_body body = {PART + 1, read_counted, &counted};
	struct source_reuse reuse = {0};
	struct source_object o;

	fault("{'match': '?uploadId', 'times': 1, 'status': 403, 'code': 'AccessDenied'}");
	EXPECT(source_put_reusing(&w, "again", &body, &reuse, ABSENT, TAG("1"), &o, &err), -EACCES);
	counted.bytes = 0;
	OK(source_put_reusing(&w, "again", &body, &reuse, ABSENT, TAG("2"), &o, &err));
	assert_true(counted.bytes == 0 && !reuse.upload);
	check_object("again", &o, PART + 1, 0);
}

static void an_upload_is_not_continued_with_outdated_attributes(void **state)
{
	const struct source_attributes changed = {.content_type = "text/x-new"};
	struct counted counted = {0};
	const struct source_body body = {PART + 1, read_counted, &counted};
	struct source_reuse reuse = {0};
	struct source_object o;

	fault("{'match': '?uploadId', 'times': 1, 'status': 403, 'code': 'AccessDenied'}");
	EXPECT(source_put_reusing(&w, "retyped", &body, &reuse, ABSENT, NULL, &o, &err), -EACCES);
	OK(source_put_reusing(&w, "retyped", &body, &reuse, ABSENT, &changed, &o, &err));
	check_attributes("retyped", &changed);
}

static void a_write_that_cannot_be_confirmed_is_no_refusal(void **state)
{
	struct write_job job = {.writer = &w, .key = "unconfirmed", .err = &err};
	struct source_object o;

	fault("{'status': 403, 'code': 'AccessDenied'}");
	EXPECT(write_finish(&job, 0, 1, &o), -EIO);
}

/* Has another writer create "raced" once the checksums are computed and the body is being sent. */
static int read_and_race(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	uint64_t *bytes = ctx, before = *bytes, halfway = PART + PART / 2;
	struct source_object o;

	*bytes += len;
	memset(buffer, 0, len);
	return before < halfway && *bytes >= halfway
		       ? source_put(&w, "raced", BODY(1, 0), NULL, NULL, &o, NULL)
		       : 0;
}

static void ignored_conditions_are_detected_and_checked(void **state)
{
	struct source_reuse reuse = {.part_bytes = SOURCE_ONE_REQUEST};
	const struct source_body large = {PART + 1, read_and_race, &(uint64_t){0}};
	struct source_object o;
	bool enforced;

	fault("{'ignore_conditions': true}");
	OK(source_probe_conditions(&w, 1, &enforced, &err));
	assert_false(enforced);
	check_conditions(10);
	EXPECT(source_put_reusing(&w, "raced", &large, &reuse, ABSENT, NULL, &o, &err), -ERR_CONFLICT);
	OK(source_head(&w, "raced", &o, &err));
	assert_int_equal(o.size, 1);
}

static void *create_exclusively(void *winners)
{
	struct source_object o;

	for (char key[] = "race0"; key[4] <= '9'; key[4]++) {
		int rc = source_put(&w, key, BODY(1000, 0), ABSENT, NULL, &o, &err);
		CHECK(rc == 0 || rc == -ERR_CONFLICT);
		atomic_fetch_add((atomic_int *)winners, rc == 0);
	}
	return NULL;
}

static void one_of_many_threads_creates_and_connections_are_reused(void **state)
{
	unsigned long long before = origin_stat(port, "connections");
	pthread_t threads[32];
	atomic_int winners = 0;

	for (size_t i = 0; i < LENGTH(threads); i++)
		OK(pthread_create(&threads[i], NULL, create_exclusively, &winners));
	for (size_t i = 0; i < LENGTH(threads); i++)
		OK(pthread_join(threads[i], NULL));
	assert_int_equal(winners, 10);
	assert_in_range(origin_stat(port, "connections") - before, 1, 2 * LENGTH(threads) + 1);
}

/* ---- */

static int open_source(void **state)
{
	w = (struct source_writer){.cancel = &cancel, .records_fd = &records_fd};
	atomic_store(&cancel, false);
	return source_new(loop, &config, &w.source, &err);
}

static int close_source(void **state)
{
	w.source = source_free(w.source);
	return 0;
}

#define T(test) cmocka_unit_test_setup_teardown(test, open_source, close_source)

static const struct CMUnitTest contract[] = {
	T(objects_of_any_size_and_name),
	T(conditions_hold_before_and_after_the_probe),
	T(interrupted_probes_are_cleaned_up),
	T(a_probe_removes_the_object_of_an_interrupted_one),
	T(a_refused_probe_record_expires),
	T(a_probe_does_not_share_its_object),
	T(a_probe_locks_the_record_that_it_could_not_clean),
	T(parts_come_in_any_order),
	T(copies_are_pinned),
	T(directories),
	T(a_directory_exists_while_it_has_keys),
	T(the_write_check_leaves_nothing),
	T(renames_are_conditional_and_repeatable),
	T(only_abandoned_uploads_of_our_own_are_removed),
	T(copies_and_edits_keep_attributes),
	T(edits_send_only_what_has_changed),
	T(an_object_is_assembled_from_several_others),
	T(an_interrupted_write_changes_nothing),
	T(bad_arguments_are_rejected),
};

static int run_on_server(const char *kind, const char *url)
{
	static const char *const names[] = {[SOURCE_S3] = "s3",
					    [SOURCE_FILE] = "file",
					    [SOURCE_GCS] = "gcs",
					    [SOURCE_AZURE] = "azure",
					    [SOURCE_HDFS] = "hdfs"};
	static const struct CMUnitTest gcs[] = {T(more_parts_than_one_compose_takes)};

	for (size_t i = 0; i < LENGTH(names); i++)
		if (names[i] && strcmp(names[i], kind) == 0)
			config.kind = (enum source_kind)i;
	cmocka_set_test_filter(getenv("STORE_TESTS"));
	config.s3.endpoint = config.setting[SOURCE_ENDPOINT] = url;
	config.file.root_fd = config.kind == SOURCE_FILE ? folder_open(url) : -1;
	config.setting[SOURCE_ACCOUNT] = "account";
	config.setting[SOURCE_PREFIX] = config.kind == SOURCE_HDFS ? "/bucket/the prefix/" : config.s3.prefix;
	config.credential = (struct source_credential){.access_key = getenv("STORE_AWS_ACCESS_KEY_ID"),
						       .secret_key = getenv("STORE_AWS_SECRET_ACCESS_KEY"),
						       .ca_pem = getenv("STORE_ca.crt")};
#define X(id, name) config.credential.store[STORE_KEY_##id] = getenv("STORE_" name);
	SOURCE_STORE_KEYS(X)
#undef X
	int failed = cmocka_run_group_tests(contract, NULL, NULL);
	return failed + (config.kind == SOURCE_GCS ? cmocka_run_group_tests(gcs, NULL, NULL) : 0);
}

static int run_locally(void)
{
	static const struct CMUnitTest file[] = {T(links_do_not_lead_out_of_the_root), T(read_only_sources),
						 T(links_are_conditional_and_repeatable),
						 T(files_and_directories_get_and_keep_their_mode),
						 T(one_of_many_threads_creates_and_connections_are_reused)};
	static const struct CMUnitTest s3[] = {T(one_of_many_threads_creates_and_connections_are_reused),
					       T(faults_and_lost_replies_are_survived),
					       T(conditions_are_dropped_if_the_store_does_not_implement_them),
					       T(a_silent_request_is_repeated),
					       T(a_canceled_request_that_was_sent_is_awaited),
					       T(refusals_are_definite_and_have_the_stores_code),
					       T(a_refused_completion_is_repeated_alone),
					       T(a_write_that_cannot_be_confirmed_is_no_refusal),
					       T(an_upload_is_not_continued_with_outdated_attributes),
					       T(an_outage_ends_at_the_timeout),
					       T(ignored_conditions_are_detected_and_checked)};
	pid_t origin;

	directory = folder_new();
	origin_start("127.0.0.1:0",
		     (const char *const[]){"--root", directory, "--require-auth", "key:secret", NULL},
		     &origin, &port);
	CLEANUP(free_str) char *url = mem_printf("http://127.0.0.1:%u/", port);
	CLEANUP(free_str) char *root = mem_printf("%s/root", directory);
	CHECK(mkdir(root, 0700) == 0);
	config.file.root_fd = folder_open(root);
	config.s3.endpoint = url;
	config.credential = (struct source_credential){.access_key = "key", .secret_key = "secret"};
	config.kind = SOURCE_FILE;
	int failed = cmocka_run_group_tests(contract, NULL, NULL);
	failed += cmocka_run_group_tests(file, NULL, NULL);
	config.kind = SOURCE_S3;
	failed += cmocka_run_group_tests(contract, NULL, NULL);
	failed += cmocka_run_group_tests(s3, NULL, NULL);
	origin_stop(origin);
	CHECK(remove_tree(directory) == 0);
	return failed;
}

int main(void)
{
	const char *kind = getenv("STORE_KIND"), *url = getenv("STORE_URL");

	CHECK(source_loop_new_threads("test", 2, &loop) == 0);
	config.s3.bucket = config.setting[SOURCE_CONTAINER] = "bucket";
	config.s3.prefix = "the prefix/";
	config.file.writable = true;
	CLEANUP(free_str) char *records = folder_new();
	records_fd = folder_open(records);
	int failed = kind && url ? run_on_server(kind, url) : run_locally();
	source_loop_free(loop);
	CHECK(remove_tree(records) == 0);
	return failed;
}
