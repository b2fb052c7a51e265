#include "common/doctor/writes.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/doctor/paging.h"
#include "common/doctor/trial.h"
#include "common/source/link_object.h"
#include "common/source/store_profile.h"
#include "common/source/write/description.h"
#include "common/source/write/driver.h"

#define CHECKS_NS   (120 * NS_PER_S)
#define CLEANUP_NS  (30 * NS_PER_S)
#define EVENT_NS    (20 * NS_PER_S)
#define LARGE_BYTES (PART_BYTES_MIN + SMALL_BYTES)

enum { VERSIONS_MAX = 10 };

static bool has(const struct trial *t, enum source_capability capability)
{
	return source_capabilities(t->writer.source) & capability;
}

/* ---- checks: 0, SKIPPED, or -errno with a message ---- */

static int check_read_back(struct trial *t)
{
	int rc = source_discover(&t->writer, &t->err);

	if (!rc)
		rc = trial_put(t, SMALL, SMALL_BYTES, NULL);
	if (!rc)
		rc = trial_read(t, trial_original(t, SMALL), 0);
	return rc ? rc : trial_read(t, trial_original(t, SMALL), SMALL_BYTES / 3);
}

static int check_overwrite(struct trial *t)
{
	struct source_original stale = trial_original(t, SMALL);

	int rc = trial_put(t, SMALL, SMALL_BYTES + 1, NULL);
	if (!rc)
		rc = trial_read(t, trial_original(t, SMALL), 0);
	if (rc)
		return rc;
	stale.size++; /* so that only the validator tells the two apart */
	rc = trial_read(t, stale, 0);
	return rc == -ESTALE ? 0
	       : rc          ? rc
			     : err_set(&t->err, -ERR_CORRUPT, "a read of the old version got the new one");
}

/* Ends the listing with -EEXIST at the key @ctx. */
static int find_key(void *ctx, const struct source_entry *entries, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (entries[i].key_len == strlen(ctx) && memcmp(entries[i].key, ctx, entries[i].key_len) == 0)
			return -EEXIST;
	return 0;
}

static int check_names(struct trial *t)
{
	const struct write_job job = write_job_of(&t->writer, t->root, NULL, NULL, &t->err);
	char prefix[KEY_BYTES];

	int rc = source_head(&t->writer, t->keys[MISSING], &t->objects[MISSING], &t->err);
	if (rc != -ENOENT)
		return rc ? rc : err_set(&t->err, -ERR_CORRUPT, "the store has a key that was never written");
	rc = trial_put(t, ODD, SMALL_BYTES, NULL);
	if (!rc)
		rc = trial_read(t, trial_original(t, ODD), 0);
	if (rc)
		return rc;
	(void)snprintf(prefix, sizeof prefix, "%s/", t->root);
	rc = write_list(&job,
			&(struct source_list_request){
				.prefix = prefix, .shallow = true, .entries = find_key, .ctx = t->keys[ODD]});
	return rc == -EEXIST ? 0
	       : rc          ? rc
			     : err_set(&t->err, -ERR_CORRUPT, "the listing lacks %s", t->keys[ODD]);
}

static int check_paging(struct trial *t)
{
	return trial_has_objects(t) ? doctor_check_paging(&t->writer, t->keys[SMALL], &t->err) : SKIPPED;
}

static int check_multipart(struct trial *t)
{
	if (!has(t, SOURCE_CAN_MULTIPART))
		return SKIPPED;
	int rc = trial_put(t, LARGE, LARGE_BYTES, &(struct source_reuse){.part_bytes = PART_BYTES_MIN});
	return rc ? rc : trial_read(t, trial_original(t, LARGE), PART_BYTES_MIN - SMALL_BYTES);
}

static int check_abort(struct trial *t)
{
	struct write_job job = write_job_of(&t->writer, t->keys[MISSING], NULL, NULL, &t->err);
	struct source_upload *upload = NULL;

	int rc = t->kind == SOURCE_S3 && t->objects[LARGE].size
			 ? source_upload_begin(&t->writer, job.key, NULL, &upload, &t->err)
			 : SKIPPED;
	if (!rc)
		rc = write_driver_of(&job)->discard(&job, upload->name, upload->id);
	source_upload_abandon(upload);
	return rc;
}

static int check_append(struct trial *t)
{
	const struct source_range unchanged = {.length = LARGE_BYTES};

	if (!t->objects[LARGE].size)
		return SKIPPED;
	t->body_bytes = 0;
	int rc = trial_put(t, LARGE, LARGE_BYTES + SMALL_BYTES,
			   &(struct source_reuse){
				   .base = trial_original(t, LARGE), .ranges = &unchanged, .range_count = 1});
	if (t->body_bytes >= LARGE_BYTES)
		t->detail = "the store did not copy the unchanged bytes, so an append sends the whole file";
	return rc ? rc : trial_read(t, trial_original(t, LARGE), PART_BYTES_MIN);
}

/* A copied part, a larger one, and a last one. */
static int check_parts(struct trial *t)
{
	const struct source_range unchanged = {.length = t->objects[LARGE].size};

	if (t->kind != SOURCE_S3 || unchanged.length <= LARGE_BYTES)
		return SKIPPED;
	int rc = trial_put(t, LARGE, unchanged.length + SOURCE_PART_BYTES + SMALL_BYTES,
			   &(struct source_reuse){
				   .base = trial_original(t, LARGE), .ranges = &unchanged, .range_count = 1});
	if (store_profile_of(t->writer.source).unequal_parts != FACT_YES)
		t->detail = "the store took only equal parts, so an edit sends up to 16 MiB more";
	return rc ? rc : trial_read(t, trial_original(t, LARGE), unchanged.length - SMALL_BYTES);
}

static bool same_text(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

static int describe(struct trial *t, enum trial_name name, struct source_description *ret)
{
	struct write_job job = trial_job(t, name);

	description_init(ret);
	return trial_has_objects(t) ? write_driver_of(&job)->describe(&job, true, ret) : 0;
}

static int compare_attributes(struct trial *t, enum trial_name name)
{
	const struct source_attributes *a = &t->before.attributes, *b = &t->after.attributes;

	int rc = describe(t, name, &t->after);
	if (rc || !trial_has_objects(t))
		return rc;
	if (!same_text(a->content_type, b->content_type) ||
	    !same_text(attributes_metadata(b, "purpose"), "doctor"))
		return err_set(&t->err, -ERR_CORRUPT, "the object lost its metadata or content type");
	for (enum source_field f = SOURCE_TAGS; f < SOURCE_FIELDS; f++)
		if (!same_text(a->field[f], b->field[f]))
			return err_set(&t->err, -ERR_CORRUPT, "the object lost its %s",
				       source_field_header(f) ? source_field_header(f) : "ACL");
	return 0;
}

/* Renames an object or changes its metadata as a node does, which uploads the bytes if the store will not copy them. */
static int copy_or_put(struct trial *t, enum trial_name name, enum trial_name target,
		       struct source_attributes attributes)
{
	const struct source_original from = trial_original(t, name);
	const struct source_condition condition = {name == target ? SOURCE_IF_MATCH : SOURCE_IF_ABSENT,
						   from.validator};
	const struct source_body body = trial_body(t, from.size);

	int rc = (target == MOVED ? source_move : source_copy)(&t->writer, t->keys[target], &from, &condition,
							       &attributes, &t->objects[target], &t->err);
	if (!source_refused_copy(rc))
		return rc;
	const struct err refusal = t->err;
	attributes.like = from.key;
	t->detail = "the store refused a copy, so the file was uploaded again, and kept its attributes";
	rc = source_put(&t->writer, t->keys[target], &body, &condition, &attributes, &t->objects[target],
			&t->err);
	if (!rc)
		source_note_fallback(t->writer.source, FALLBACK_COPY, from.size, &refusal);
	return rc;
}

/* Small objects may be copied through memory, which needs fewer permissions. */
static int check_rename(struct trial *t)
{
	enum trial_name name = t->objects[LARGE].size ? LARGE : SMALL;
	const struct source_original from = trial_original(t, name);
	const struct source_condition absent = {.kind = SOURCE_IF_ABSENT};

	int rc = describe(t, name, &t->before);
	if (rc)
		return rc;
	if (has(t, SOURCE_CAN_RENAME)) {
		t->detail = "the store renames files and directories itself";
		rc = source_rename(&t->writer, t->keys[RENAMED], &from, &absent, &t->objects[RENAMED],
				   &t->err);
	} else {
		rc = copy_or_put(t, name, RENAMED, (struct source_attributes){.tag = "renamed"});
	}
	if (!rc)
		rc = trial_read(t, trial_original(t, RENAMED), from.size - SMALL_BYTES);
	return rc ? rc : compare_attributes(t, RENAMED);
}

static int chmod_and_move(struct trial *t)
{
	static const struct source_metadata mode = {"mode", "33152"};
	struct source_attributes attributes = {
		.tag = "changed", .metadata = &mode, .metadata_count = 1, .adds_metadata = true};

	int rc = copy_or_put(t, TAGGED, TAGGED, attributes);
	if (rc || (rc = compare_attributes(t, TAGGED)) != 0)
		return rc;
	if (!same_text(attributes_metadata(&t->after.attributes, mode.name), mode.value))
		return err_set(&t->err, -ERR_CORRUPT, "the store did not keep the new mode");
	attributes.tag = "moved";
	rc = copy_or_put(t, TAGGED, MOVED, attributes);
	return rc ? rc : compare_attributes(t, MOVED);
}

static int check_attributes(struct trial *t)
{
	if (!trial_has_objects(t))
		return SKIPPED;
	t->tags = "purpose=doctor";
	int rc = trial_put(t, TAGGED, WRITE_SMALL_BYTES + 1, NULL);
	t->tags = NULL;
	if (source_is_refusal(rc) && (rc != -EACCES || t->kind != SOURCE_S3))
		rc = trial_put(t, TAGGED, WRITE_SMALL_BYTES + 1, NULL);
	if (rc || (rc = describe(t, TAGGED, &t->before)) != 0)
		return rc;
	if (!same_text(t->before.attributes.field[SOURCE_TAGS], "purpose=doctor"))
		t->detail =
			"chmod and rename kept metadata, ACL and encryption; the store shows this identity no tags";
	return chmod_and_move(t);
}

static int check_times(struct trial *t)
{
	static const struct source_metadata mtime = {"mtime", "1577836800.000000000"};

	int rc = trial_has_objects(t) ? trial_put(t, DATED, WRITE_SMALL_BYTES + 1, NULL) : SKIPPED;
	if (!rc)
		rc = copy_or_put(t, DATED, DATED,
				 (struct source_attributes){.tag = "dated",
							    .metadata = &mtime,
							    .metadata_count = 1,
							    .adds_metadata = true});
	if (!rc)
		rc = source_describe(&t->writer, t->keys[DATED], &t->after, &t->err);
	return rc || same_text(attributes_metadata(&t->after.attributes, mtime.name), mtime.value)
		       ? rc
		       : err_set(&t->err, -ERR_CORRUPT, "the store does not show the new time");
}

struct link_search {
	struct trial *trial;
	struct link_candidates candidates;
	bool found;
};

static int offer_links(void *search, const struct source_entry *entries, size_t count)
{
	struct link_search *s = search;
	int rc = 0;

	for (size_t i = 0; rc >= 0 && i < count; i++)
		rc = link_candidates_offer(&s->candidates, s->trial->writer.source, &entries[i]);
	return MIN(rc, 0);
}

static int note_link(void *search, const struct source_entry *e)
{
	((struct link_search *)search)->found |=
		e->type == SOURCE_TYPE_SYMLINK && same_text(e->target, "small");
	return 0;
}

/* Writes a link, and looks for it as a read-only Dataset does. */
static int check_links(struct trial *t)
{
	static const struct source_metadata mode = {"mode", LINK_OBJECT_MODE};
	const struct write_job job = write_job_of(&t->writer, t->root, NULL, NULL, &t->err);
	struct link_search s = {.trial = t};
	char prefix[KEY_BYTES];

	if (!trial_has_objects(t))
		return SKIPPED;
	(void)snprintf(prefix, sizeof prefix, "%s/", t->root);
	int rc = link_object_put(
		&t->writer, t->keys[LINK], "small", NULL,
		&(struct source_attributes){.tag = "link", .metadata = &mode, .metadata_count = 1},
		&t->objects[LINK], &t->err);
	if (!rc)
		rc = write_list(
			&job, &(struct source_list_request){
				      .prefix = prefix, .shallow = true, .entries = offer_links, .ctx = &s});
	if (!rc)
		rc = link_candidates_resolve(&s.candidates, &t->writer, note_link, &s, &t->err);
	link_candidates_done(&s.candidates);
	return rc || s.found ? rc
			     : err_set(&t->err, -ERR_CORRUPT,
				       "a stored link cannot be told from a file in a listing");
}

static int check_data_lake(struct trial *t)
{
	struct write_job job = write_job_of(&t->writer, t->keys[FOREIGN], NULL, NULL, &t->err);
	struct source_reuse reuse = {.part_bytes = PART_BYTES_MIN};
	const struct source_body body = trial_body(t, SMALL_BYTES);

	int rc = t->kind == SOURCE_AZURE && has(t, SOURCE_CAN_RENAME) ? azure_create_path(&job) : SKIPPED;
	if (!rc)
		rc = source_put_reusing(&t->writer, job.key, &body, &reuse, NULL, NULL, &t->objects[FOREIGN],
					&t->err);
	(void)source_upload_free(reuse.upload);
	return rc ? rc : trial_read(t, trial_original(t, FOREIGN), 0);
}

/* Neither a chmod of the directory nor an rmdir may harm a file in it. */
static int check_filled_directory(struct trial *t, bool *ret_keeps_mode)
{
	static const struct source_metadata mode = {"mode", "16872"};
	const struct source_attributes attributes = {.mode = 0750, .metadata = &mode, .metadata_count = 1};

	int rc = source_mkdir(&t->writer, t->keys[DIRECTORY], &attributes, &t->err);
	if (!rc)
		rc = trial_put(t, CHILD, SMALL_BYTES, NULL);
	if (!rc)
		rc = source_mkdir(&t->writer, t->keys[DIRECTORY], &attributes, &t->err);
	if (rc)
		return rc;
	rc = source_describe_marker(&t->writer, t->keys[DIRECTORY], &t->after, &t->err);
	if (rc && rc != -ENOENT && rc != -EOPNOTSUPP)
		return rc;
	*ret_keeps_mode = !trial_has_objects(t) ||
			  same_text(attributes_metadata(&t->after.attributes, mode.name), mode.value);
	rc = source_rmdir(&t->writer, t->keys[DIRECTORY], SOURCE_ANY_AGE, &t->err);
	if (!rc || rc == -ENOTEMPTY)
		rc = trial_read(t, trial_original(t, CHILD), 0);
	return rc ? rc : source_delete_temporary(&t->writer, t->keys[CHILD], NULL, &t->err);
}

static int check_directories(struct trial *t)
{
	bool exists = false, keeps_mode = false;

	int rc = source_mkdir(&t->writer, t->keys[DIRECTORY], NULL, &t->err);
	if (!rc)
		rc = source_has_keys(&t->writer, t->keys[DIRECTORY], &exists, &t->err);
	if (!rc && !exists)
		return err_set(&t->err, -ERR_CORRUPT, "the store does not list an empty directory");
	if (has(t, SOURCE_HAS_DIRECTORIES))
		t->detail = "hierarchical namespace; a directory was made, changed and removed";
	if (!rc)
		rc = check_filled_directory(t, &keeps_mode);
	if (!rc)
		rc = source_rmdir(&t->writer, t->keys[DIRECTORY], SOURCE_ANY_AGE, &t->err);
	if (!rc && !keeps_mode) {
		t->remedy = source_fallback_remedy(FALLBACK_MARKER_MODES);
		(void)err_set(
			&t->err, -ERR_CORRUPT,
			"the store drops the mode of a directory, so a new cluster shows that of spec.access");
		return LIMITED;
	}
	if (rc || store_profile_of(t->writer.source).directories != FACT_UNKNOWN)
		return rc;
	t->remedy = t->kind == SOURCE_AZURE
			    ? "if it is hierarchical, edits lose ACLs; set azure.namespace"
			    : "if it is hierarchical, rmdir leaves folders; grant storage.objects.list";
	(void)err_set(&t->err, -EACCES,
		      "directories work, but the store does not tell its kind of namespace");
	return UNDECIDED;
}

/* Anywhere but in a node, receiving from the queue would keep events from the nodes. */
static int check_round_trip(struct trial *t)
{
	int64_t until_ns = clock_mono_ns() + EVENT_NS;

	if (!t->target->gets_events)
		return SKIPPED;
	while (!t->watch.has_arrived && clock_mono_ns() < until_ns && !write_canceled(&t->writer))
		(void)poll(NULL, 0, 20);
	return t->watch.has_arrived
		       ? 0
		       : err_set(&t->err, -ENOMSG, "no event for a new object arrived within 20 s");
}

/* Deleting the newest version of an object uncovers the one before. */
static int remove_versions(struct trial *t, const char *key)
{
	struct source_object object;
	int rc = 0;

	for (int i = 0; !rc && i < VERSIONS_MAX; i++) {
		rc = source_delete_temporary(&t->writer, key, NULL, &t->err);
		if (!rc && source_head(&t->writer, key, &object, NULL) != 0)
			break;
	}
	return rc;
}

static int clean_up(struct trial *t)
{
	struct source_object object;
	int rc = 0;

	t->deadline_ns = clock_boot_ns() + CLEANUP_NS;
	t->writer.caller = NULL;
	for (enum trial_name name = 0; !rc && name < FILES; name++)
		if (source_head(&t->writer, t->keys[name], &object, NULL) != -ENOENT)
			rc = remove_versions(t, t->keys[name]);
	if (!rc)
		rc = source_rmdir(&t->writer, t->keys[DIRECTORY], SOURCE_ANY_AGE, &t->err);
	return rc ? rc : source_rmdir(&t->writer, t->root, SOURCE_ANY_AGE, &t->err);
}

static const struct check {
	enum doctor_step step;
	enum doctor_finding otherwise;
	int (*run)(struct trial *t);
	const char *passed, *consequence;
	const char *remedy; /* a permission in it is that of S3; the other stores have roles */
} checks[] = {
	{DOCTOR_READ_BACK, DOCTOR_FAILED, check_read_back, "a new object was read whole and by range",
	 "written files cannot be read", "allow s3:GetObject, and kms:Decrypt with a KMS key"},
	{DOCTOR_OVERWRITE, DOCTOR_FAILED, check_overwrite, "a replaced object is told from its old version",
	 "edits will fail or go unnoticed", "the store must allow overwrites and send ETags"},
	{DOCTOR_NAMES, DOCTOR_WARNING, check_names,
	 "a missing key is reported, and an unusual name is listed at once",
	 "files can be missing or fail to open", "allow s3:ListBucket, and let no proxy rewrite paths"},
	{DOCTOR_PAGING, DOCTOR_WARNING, check_paging, PAGING_PASSED, PAGING_CONSEQUENCE, PAGING_REMEDY},
	{DOCTOR_CONDITIONS, DOCTOR_WARNING, check_conditions,
	 "the store enforces conditions on puts, multipart uploads and copies",
	 "another client's concurrent write can be lost", "let only Larder write below this prefix"},
	{DOCTOR_DELETES, DOCTOR_WARNING, check_deletes, "the store enforces conditions on deletes",
	 "a delete or rename can remove what another client writes at that moment",
	 "let no other client write the same keys"},
	{DOCTOR_CHECKSUM, DOCTOR_WARNING, check_checksum, "the store rejects a wrong checksum",
	 "damage on the way to the store can go unnoticed", "use an https endpoint"},
	{DOCTOR_MULTIPART, DOCTOR_FAILED, check_multipart, "an object was uploaded in two parts",
	 "files over 16 MiB cannot be stored", "allow s3:PutObject, and kms:Decrypt with a KMS key"},
	{DOCTOR_ABORT, DOCTOR_WARNING, check_abort, "an upload was aborted",
	 "the parts of interrupted uploads stay and are billed", "allow s3:AbortMultipartUpload"},
	{DOCTOR_APPEND, DOCTOR_FAILED, check_append, "an append sent only the new bytes",
	 "edits of large files will fail", "allow s3:GetObject and s3:PutObject"},
	{DOCTOR_PARTS, DOCTOR_FAILED, check_parts, "an object was made of unequal parts, one of them copied",
	 "edits of large files will fail", "let no proxy limit requests to less than 16 MiB"},
	{DOCTOR_RENAME, DOCTOR_FAILED, check_rename,
	 "a rename is a copy in the store, which kept metadata and encryption",
	 "mv and chmod will fail or lose attributes",
	 "allow copies, s3:GetObjectTagging and s3:PutObjectTagging"},
	{DOCTOR_ATTRIBUTES, DOCTOR_WARNING, check_attributes,
	 "chmod and rename kept tags, metadata, ACL and encryption",
	 "mv, chmod and edits can lose attributes",
	 "allow s3:GetObjectTagging and s3:PutObjectTagging, and with ACLs s3:GetObjectAcl and s3:PutObjectAcl"},
	{DOCTOR_TIMES, DOCTOR_WARNING, check_times, "a new time was stored and read back",
	 "a new cluster can show other times", "allow s3:GetObjectTagging"},
	{DOCTOR_LINKS, DOCTOR_WARNING, check_links, "a symbolic link was stored and found in a listing",
	 "links will fail, or be files in read-only Datasets",
	 "use no symbolic links, or read them through a writable Dataset"},
	{DOCTOR_DATA_LAKE, DOCTOR_FAILED, check_data_lake,
	 "a file from the dfs endpoint was overwritten; writes to Data Lake Gen2 are experimental",
	 "files from Spark cannot be changed", "write under new names"},
	{DOCTOR_DIRECTORIES, DOCTOR_FAILED, check_directories,
	 "flat namespace; a directory marker was made, changed and removed", "mkdir and rmdir will fail",
	 "the store must accept keys that end in a slash"},
	{DOCTOR_VERSIONING, DOCTOR_WARNING, check_versioning, "the bucket keeps no versions",
	 "each edit, rename and chmod leaves a billed copy",
	 "make sure that a lifecycle rule expires noncurrent versions"},
	{DOCTOR_UNDO, DOCTOR_OK, check_undo,
	 "Larder cannot bring back deleted files; that needs a versioned bucket or spec.snapshots", "", ""},
	{DOCTOR_SOFT_DELETE, DOCTOR_WARNING, check_soft_delete, "deleted objects are not kept",
	 "what is replaced or deleted is billed for the whole period",
	 "turn soft delete off for files that change often"},
	{DOCTOR_RETENTION, DOCTOR_WARNING, check_retention, "the bucket has no default retention",
	 "edits, renames and deletes fail or leave billed copies",
	 "use a bucket without retention for files that change"},
	{DOCTOR_ABORT_RULE, DOCTOR_WARNING, check_abort_rule, "a lifecycle rule aborts unfinished uploads",
	 "the parts that a lost node has uploaded are billed forever",
	 "add a lifecycle rule with AbortIncompleteMultipartUpload"},
	{DOCTOR_ROUND_TRIP, DOCTOR_WARNING, check_round_trip, "the event for a new object reached this node",
	 "other clients' changes show only when spec.freshness lets names expire",
	 "make the bucket send events for this prefix, and let nothing else consume them"},
};

static const char *remedy_of(const struct trial *t, int rc)
{
	if (rc == -ERR_UNREACHABLE || rc == -ETIMEDOUT || rc == -ECANCELED)
		return "the store failed or was too slow, so try again";
	if (rc == -ERR_CONFLICT || rc == -EBUSY)
		return "the store reports a conflict although there is no other writer; check its version, and any proxy";
	if (t->kind == SOURCE_S3 || (rc != -EACCES && !strstr(t->remedy, "s3:")))
		return t->remedy;
	return t->kind == SOURCE_GCS     ? "grant roles/storage.objectUser"
	       : t->kind == SOURCE_AZURE ? "grant Storage Blob Data Contributor"
					 : "grant read and write access to the directory";
}

/* Returns whether the next check is worth trying. */
static bool run_check(struct trial *t, const struct check *c, struct doctor_report *r)
{
	char remedy[sizeof r->rows->remedy];

	t->err = (struct err){0};
	t->detail = c->passed;
	t->remedy = c->remedy;
	int rc = c->run(t);
	if (rc == UNDECIDED || rc == LIMITED)
		return doctor_add(r, c->step, rc == LIMITED ? DOCTOR_WARNING : DOCTOR_UNKNOWN, t->remedy,
				  "%s", t->err.text);
	if (rc >= 0)
		return rc == SKIPPED || doctor_add(r, c->step, DOCTOR_OK, "", "%s", t->detail);
	(void)snprintf(remedy, sizeof remedy, "%s; %s", c->consequence, remedy_of(t, rc));
	(void)doctor_add(r, c->step, rc == -ECANCELED ? DOCTOR_FAILED : c->otherwise, remedy, "%s",
			 err_words(&t->err, rc));
	return c->step != DOCTOR_READ_BACK && rc != -ECANCELED;
}

/* The step for directories has reported those of markers. */
static void report_fallbacks(struct source *s, struct doctor_report *r)
{
	for (enum source_fallback kind = 0; kind < FALLBACK_MARKERS; kind++) {
		CLEANUP(free_str) char *text = source_fallback_text(s, kind);
		if (text)
			(void)doctor_add(r, DOCTOR_FALLBACK, DOCTOR_WARNING, source_fallback_remedy(kind),
					 "%s", text);
	}
}

void doctor_try_writes(const struct source_writer *writer, const struct doctor_target *target,
		       struct doctor_report *r)
{
	static const char *const names[NAMES] = {
		"small",   "a b+c%41&\xc3\xa9", "missing",        "large",    "renamed",
		"guarded", "damaged",           "tagged",         "moved",    "dated",
		"link",    "foreign",           "directory/file", "directory"};
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct trial));
	struct trial *t = memory;
	char root[sizeof t->root];

	if (!t) {
		(void)doctor_add(r, DOCTOR_READ_BACK, DOCTOR_FAILED, "", "out of memory");
		return;
	}
	t->writer = *writer;
	t->writer.deadline_ns = &t->deadline_ns;
	t->deadline_ns = clock_boot_ns() + CHECKS_NS;
	t->kind = target->source->kind;
	t->target = target;
	t->id = (uint64_t)clock_wall_ns();
	(void)snprintf(root, sizeof root, DOCTOR_PREFIX "%" PRIx64, t->id);
	memcpy(t->root, root, sizeof root);
	for (enum trial_name name = 0; name < NAMES; name++)
		(void)snprintf(t->keys[name], KEY_BYTES, "%s/%s", root, names[name]);
	event_watch_begin(&t->watch, t->root);
	for (size_t i = 0; i < LENGTH(checks) && run_check(t, &checks[i], r); i++)
		;
	event_watch_end(&t->watch);
	report_fallbacks(writer->source, r);
	int rc = clean_up(t);
	if (rc)
		(void)doctor_add(r, DOCTOR_CLEANUP, DOCTOR_WARNING, "delete that directory from the store",
				 "%s may be left: %s", root, err_words(&t->err, rc));
}
