#include "operator-shim/doctor_writes.h"

#include <errno.h>
#include <inttypes.h>
#include <semaphore.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/write/driver.h"

#define CHECKS_NS   (120 * NS_PER_S)
#define CLEANUP_NS  (30 * NS_PER_S)
#define LARGE_BYTES (PART_BYTES_MIN + SMALL_BYTES)

enum { SMALL_BYTES = 1000, KEY_BYTES = 96, VERSIONS_MAX = 4 };
enum { SKIPPED = 1 }; /* the result of a check that does not apply to the store */
enum name { SMALL, ODD, MISSING, LARGE, RENAMED, FILES, DIRECTORY = FILES, NAMES };

struct trial {
	struct source_writer writer;
	enum source_kind kind;
	_Atomic int64_t deadline_ns;
	uint64_t id;
	char root[KEY_BYTES / 2], keys[NAMES][KEY_BYTES];
	struct source_object objects[FILES]; /* as last written; size 0: never */
	uint64_t body_bytes;                 /* that the drivers have read */
	const char *detail;                  /* static; replaces the usual text of a check that passed */
	struct err err;
	struct source_description before, after;
};

/* ---- objects with known content ---- */

static uint8_t byte_at(uint64_t offset)
{
	return (uint8_t)(offset % 251);
}

static int make_bytes(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	((struct trial *)ctx)->body_bytes += len;
	for (size_t i = 0; i < len; i++)
		((uint8_t *)buffer)[i] = byte_at(offset + i);
	return 0;
}

/* Writes as a node does: on the condition that the store has what was last written. @reuse may be NULL. */
static int put(struct trial *t, enum name name, uint64_t size, struct source_reuse *reuse)
{
	static const struct source_metadata metadata = {"purpose", "doctor"};
	struct source_object *object = &t->objects[name];
	const struct source_condition condition = {object->size ? SOURCE_IF_MATCH : SOURCE_IF_ABSENT,
						   object->validator};
	char tag[WRITE_NAME_SIZE];

	write_temporary_name(tag);
	const struct source_attributes attributes = {
		.tag = tag, .content_type = "text/x-larder", .metadata = &metadata, .metadata_count = 1};
	int rc = source_put_reusing(&t->writer, t->keys[name], &(struct source_body){size, make_bytes, t},
				    reuse, &condition, &attributes, object, &t->err);
	if (reuse)
		reuse->upload = source_upload_free(reuse->upload);
	return rc;
}

static struct source_original original_of(const struct trial *t, enum name name)
{
	return (struct source_original){
		.key = t->keys[name], .size = t->objects[name].size, .validator = t->objects[name].validator};
}

struct reading {
	sem_t ended;
	uint64_t offset;
	bool differs;
	int status;
	struct err *err;
	uint8_t bytes[SMALL_BYTES];
};

static uint8_t *on_space(void *ctx, size_t *ret_len)
{
	*ret_len = SMALL_BYTES;
	return ((struct reading *)ctx)->bytes;
}

static void on_filled(void *ctx, size_t len)
{
	struct reading *r = ctx;

	for (size_t i = 0; i < len; i++)
		r->differs |= r->bytes[i] != byte_at(r->offset++);
}

static void on_done(void *ctx, int status, const struct err *err)
{
	struct reading *r = ctx;

	r->status = status ? err_set(r->err, status, "%s", err_words(err, status)) : 0;
	(void)sem_post(&r->ended);
}

/* Reads that version of an object from @offset to its end, and compares the bytes. */
static int read_back(struct trial *t, struct source_original object, uint64_t offset)
{
	static const struct source_sink sink = {on_space, on_filled, on_done};
	struct reading r = {.offset = offset, .err = &t->err};
	const struct source_read_request request = {.key = object.key,
						    .offset = offset,
						    .length = object.size - offset,
						    .object_size = object.size,
						    .validator = object.validator,
						    .deadline_ns = clock_mono_ns() + t->writer.timeout_ns,
						    .sink = &sink,
						    .ctx = &r};
	struct source_op *op;

	(void)sem_init(&r.ended, 0, 0);
	int rc = source_read(t->writer.source, &request, &op);
	while (!rc && sem_wait(&r.ended) != 0)
		; /* interrupted by a signal */
	(void)sem_destroy(&r.ended);
	if (r.differs)
		return err_set(&t->err, -ERR_CORRUPT, "%s has other bytes than were written", object.key);
	return rc ? rc : r.status;
}

static bool has(const struct trial *t, enum source_capability capability)
{
	return source_capabilities(t->writer.source) & capability;
}

/* ---- checks: 0, SKIPPED, or -errno with a message ---- */

static int check_read_back(struct trial *t)
{
	int rc = source_discover(&t->writer, &t->err);

	if (!rc)
		rc = put(t, SMALL, SMALL_BYTES, NULL);
	if (!rc)
		rc = read_back(t, original_of(t, SMALL), 0);
	return rc ? rc : read_back(t, original_of(t, SMALL), SMALL_BYTES / 3);
}

static int check_overwrite(struct trial *t)
{
	struct source_original stale = original_of(t, SMALL);

	int rc = put(t, SMALL, SMALL_BYTES + 1, NULL);
	if (!rc)
		rc = read_back(t, original_of(t, SMALL), 0);
	if (rc)
		return rc;
	stale.size++; /* so that only the validator tells the two apart */
	rc = read_back(t, stale, 0);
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
	rc = put(t, ODD, SMALL_BYTES, NULL);
	if (!rc)
		rc = read_back(t, original_of(t, ODD), 0);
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

/* Other kinds of store do not differ from server to server. */
static int check_conditions(struct trial *t)
{
	bool enforced = false;
	int rc = t->kind == SOURCE_S3 ? source_probe_conditions(&t->writer, t->id, &enforced, &t->err)
				      : SKIPPED;

	return rc || enforced ? rc
			      : err_set(&t->err, -EOPNOTSUPP,
					"the store ignores If-Match or If-None-Match on writes");
}

static int check_multipart(struct trial *t)
{
	if (!has(t, SOURCE_CAN_MULTIPART))
		return SKIPPED;
	int rc = put(t, LARGE, LARGE_BYTES, &(struct source_reuse){.part_bytes = PART_BYTES_MIN});
	return rc ? rc : read_back(t, original_of(t, LARGE), PART_BYTES_MIN - SMALL_BYTES);
}

static int check_abort(struct trial *t)
{
	struct write_job job = write_job_of(&t->writer, t->keys[MISSING], NULL, NULL, &t->err);
	struct source_upload *upload = NULL;

	int rc = t->kind == SOURCE_S3 ? source_upload_begin(&t->writer, job.key, NULL, &upload, &t->err)
				      : SKIPPED;
	if (!rc)
		rc = write_driver_of(&job)->discard(&job, upload->name, upload->id);
	source_upload_abandon(upload);
	return rc;
}

static int check_append(struct trial *t)
{
	const struct source_range unchanged = {0, LARGE_BYTES};

	if (!t->objects[LARGE].size)
		return SKIPPED;
	t->body_bytes = 0;
	int rc = put(t, LARGE, LARGE_BYTES + SMALL_BYTES,
		     &(struct source_reuse){
			     .base = original_of(t, LARGE), .ranges = &unchanged, .range_count = 1});
	if (t->body_bytes >= LARGE_BYTES)
		t->detail = "the store did not copy the unchanged bytes, so an append sends the whole file";
	return rc ? rc : read_back(t, original_of(t, LARGE), PART_BYTES_MIN);
}

static bool same_text(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

static int compare_attributes(struct trial *t)
{
	const struct source_attributes *a = &t->before.attributes, *b = &t->after.attributes;

	int rc = source_describe(&t->writer, t->keys[RENAMED], &t->after, &t->err);
	if (rc)
		return rc == -EOPNOTSUPP ? 0 : rc;
	bool same = same_text(a->content_type, b->content_type) && b->metadata_count == 1 &&
		    same_text(b->metadata->value, "doctor");
	for (enum source_field f = SOURCE_STORAGE_CLASS; f <= SOURCE_ENCRYPTION_KEY; f++)
		same &= same_text(a->field[f], b->field[f]);
	return same ? 0
		    : err_set(&t->err, -ERR_CORRUPT,
			      "the object lost its metadata, content type, storage class or encryption");
}

/* Small objects may be copied through memory, which needs fewer permissions. */
static int check_rename(struct trial *t)
{
	const struct source_original from = original_of(t, t->objects[LARGE].size ? LARGE : SMALL);
	const struct source_condition absent = {.kind = SOURCE_IF_ABSENT};

	int rc = source_describe(&t->writer, from.key, &t->before, &t->err);
	if (rc && rc != -EOPNOTSUPP)
		return rc;
	if (has(t, SOURCE_CAN_RENAME)) {
		t->detail = "the store renames files and directories itself";
		rc = source_rename(&t->writer, t->keys[RENAMED], &from, &absent, &t->objects[RENAMED],
				   &t->err);
	} else {
		rc = source_copy(&t->writer, t->keys[RENAMED], &from, &absent,
				 &(struct source_attributes){.tag = "renamed"}, &t->objects[RENAMED],
				 &t->err);
	}
	if (!rc)
		rc = read_back(t, original_of(t, RENAMED), from.size - SMALL_BYTES);
	return rc ? rc : compare_attributes(t);
}

static int check_directories(struct trial *t)
{
	bool exists = false;

	int rc = source_mkdir(&t->writer, t->keys[DIRECTORY], NULL, &t->err);
	if (!rc)
		rc = source_has_keys(&t->writer, t->keys[DIRECTORY], &exists, &t->err);
	if (!rc && !exists)
		return err_set(&t->err, -ERR_CORRUPT, "the store does not list an empty directory");
	if (has(t, SOURCE_HAS_DIRECTORIES))
		t->detail = "hierarchical namespace; a directory was made and removed";
	return rc ? rc : source_rmdir(&t->writer, t->keys[DIRECTORY], SOURCE_ANY_AGE, &t->err);
}

static int check_versioning(struct trial *t)
{
	int rc = t->kind == SOURCE_S3 ? source_describe(&t->writer, t->keys[SMALL], &t->after, &t->err)
				      : SKIPPED;

	if (rc || !t->after.version_id || strcmp(t->after.version_id, "null") == 0)
		return rc;
	return err_set(&t->err, -EEXIST, "the bucket keeps versions");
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
	for (enum name name = 0; !rc && name < FILES; name++)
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
	const char *s3_remedy; /* the other stores have roles */
} checks[] = {
	{DOCTOR_READ_BACK, DOCTOR_FAILED, check_read_back, "a new object was read whole and by range",
	 "written files cannot be read", "allow s3:GetObject, and kms:Decrypt with a KMS key"},
	{DOCTOR_OVERWRITE, DOCTOR_FAILED, check_overwrite, "a replaced object is told from its old version",
	 "edits will fail or go unnoticed", "the store must allow overwrites and send ETags"},
	{DOCTOR_NAMES, DOCTOR_WARNING, check_names,
	 "a missing key is reported, and an unusual name is listed at once",
	 "files can be missing or fail to open", "allow s3:ListBucket, and let no proxy rewrite paths"},
	{DOCTOR_CONDITIONS, DOCTOR_WARNING, check_conditions,
	 "the store enforces conditions on puts and multipart uploads",
	 "another client's concurrent write can be lost", "let only Larder write below this prefix"},
	{DOCTOR_MULTIPART, DOCTOR_FAILED, check_multipart, "an object was uploaded in two parts",
	 "files over 16 MiB cannot be stored", "allow s3:PutObject, and kms:Decrypt with a KMS key"},
	{DOCTOR_ABORT, DOCTOR_WARNING, check_abort, "an upload was aborted",
	 "the parts of interrupted uploads stay and are billed", "allow s3:AbortMultipartUpload"},
	{DOCTOR_APPEND, DOCTOR_FAILED, check_append, "an append sent only the new bytes",
	 "edits of large files will fail", "allow s3:GetObject and s3:PutObject"},
	{DOCTOR_RENAME, DOCTOR_FAILED, check_rename,
	 "a rename is a copy in the store, which kept metadata and encryption",
	 "mv and chmod will fail or lose attributes",
	 "allow copies, s3:GetObjectTagging and s3:PutObjectTagging"},
	{DOCTOR_DIRECTORIES, DOCTOR_FAILED, check_directories,
	 "flat namespace; a directory marker was made and removed", "mkdir and rmdir will fail",
	 "the store must accept keys that end in a slash"},
	{DOCTOR_VERSIONING, DOCTOR_WARNING, check_versioning, "the bucket keeps no versions",
	 "each edit, rename and chmod leaves a billed copy",
	 "make sure that a lifecycle rule expires noncurrent versions"},
};

static const char *remedy_of(const struct trial *t, const struct check *c, int rc)
{
	if (rc == -ERR_UNREACHABLE || rc == -ETIMEDOUT || rc == -ECANCELED)
		return "the store failed or was too slow, so try again";
	return t->kind == SOURCE_S3      ? c->s3_remedy
	       : t->kind == SOURCE_GCS   ? "grant roles/storage.objectUser"
	       : t->kind == SOURCE_AZURE ? "grant Storage Blob Data Contributor"
					 : "grant read and write access to the directory";
}

/* Returns whether the next check is worth trying. */
static bool run_check(struct trial *t, const struct check *c, struct doctor_report *r)
{
	char remedy[sizeof r->rows->remedy];

	t->err = (struct err){0};
	t->detail = c->passed;
	int rc = c->run(t);
	if (rc >= 0)
		return rc == SKIPPED || doctor_add(r, c->step, DOCTOR_OK, "", "%s", t->detail);
	(void)snprintf(remedy, sizeof remedy, "%s; %s", c->consequence, remedy_of(t, c, rc));
	(void)doctor_add(r, c->step, rc == -ECANCELED ? DOCTOR_FAILED : c->otherwise, remedy, "%s",
			 err_words(&t->err, rc));
	return c->step != DOCTOR_READ_BACK && rc != -ECANCELED;
}

void doctor_try_writes(const struct source_writer *writer, enum source_kind kind, struct doctor_report *r)
{
	static const char *const names[NAMES] = {"small", "a b+c%41&\xc3\xa9", "missing",
						 "large", "renamed",           "directory"};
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
	t->kind = kind;
	t->id = (uint64_t)clock_wall_ns();
	(void)snprintf(root, sizeof root, ".larder-doctor-%" PRIx64, t->id);
	memcpy(t->root, root, sizeof root);
	for (enum name name = 0; name < NAMES; name++)
		(void)snprintf(t->keys[name], KEY_BYTES, "%s/%s", root, names[name]);
	for (size_t i = 0; i < LENGTH(checks) && run_check(t, &checks[i], r); i++)
		;
	int rc = clean_up(t);
	if (rc)
		(void)doctor_add(r, DOCTOR_CLEANUP, DOCTOR_WARNING, "delete that directory from the store",
				 "%s may be left: %s", root, err_words(&t->err, rc));
}
