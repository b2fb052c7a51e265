#include "common/doctor/trial.h"

#include "common/source/write/description.h"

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

struct source_body trial_body(struct trial *t, uint64_t size)
{
	return (struct source_body){size, make_bytes, t};
}

int trial_put(struct trial *t, enum trial_name name, uint64_t size, struct source_reuse *reuse)
{
	static const struct source_metadata metadata[] = {{"purpose", "doctor"}, {"mtime", "1"}};
	struct source_object *object = &t->objects[name];
	const struct source_condition condition = {object->size ? SOURCE_IF_MATCH : SOURCE_IF_ABSENT,
						   object->validator};
	const struct source_body body = trial_body(t, size);
	char tag[WRITE_NAME_SIZE];

	write_temporary_name(tag);
	const struct source_attributes attributes = {.tag = tag,
						     .content_type = "text/x-larder",
						     .metadata = metadata,
						     .metadata_count = LENGTH(metadata),
						     .field[SOURCE_TAGS] = t->tags};
	int rc = source_put_reusing(&t->writer, t->keys[name], &body, reuse, &condition, &attributes, object,
				    &t->err);
	if (reuse)
		reuse->upload = source_upload_free(reuse->upload);
	return rc;
}

struct source_original trial_original(const struct trial *t, enum trial_name name)
{
	return (struct source_original){
		.key = t->keys[name], .size = t->objects[name].size, .validator = t->objects[name].validator};
}

int trial_read(struct trial *t, struct source_original object, uint64_t offset)
{
	uint8_t bytes[4 * SMALL_BYTES];
	const struct source_range range = {.offset = offset,
					   .length = MIN(object.size - offset, sizeof bytes)};

	int rc = write_read(&t->writer, &object, range, bytes, &t->err);
	for (size_t i = 0; !rc && i < range.length; i++)
		if (bytes[i] != byte_at(offset + i))
			rc = err_set(&t->err, -ERR_CORRUPT, "%s has other bytes than were written",
				     object.key);
	return rc;
}

struct write_job trial_job(struct trial *t, enum trial_name name)
{
	struct write_job job = {.writer = &t->writer, .key = t->keys[name], .is_probe = true, .err = &t->err};

	attributes_inherit(&job.attributes, job.key, NULL, false, t->writer.defaults);
	return job;
}
