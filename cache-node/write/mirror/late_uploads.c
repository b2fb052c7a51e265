/*
 * Tells the masters which upload has written a listed object, if that may be one that they never got an answer to.
 */
#include <string.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"

/* Copies keep an object's metadata, so a tag is valid only in its dataset and at its path. A restore makes all earlier tags
 * foreign, because the uploads that followed the backup are not those of the changes in it. */
uint64_t store_tag_scope(const struct volume *v, const char *path, int64_t restored_ns)
{
	return v->channel->dataset ^ crc32c(0, path, strlen(path)) ^ (uint64_t)restored_ns;
}

int64_t store_upload_ns(const struct volume *v, const char *path, int64_t restored_ns, const char *tag)
{
	struct tag_fields parsed;

	return ns_format_has(v->format, NS_LATE_UPLOADS) && tag_parse(tag, &parsed) &&
			       parsed.scope == store_tag_scope(v, path, restored_ns)
		       ? parsed.began_ns + parsed.repeats
		       : 0;
}

static int date_entry(struct volume *v, const char *dir_path, int64_t restored_ns, NsInode *listed)
{
	CLEANUP(free_str) char *path = mem_printf("%s%s", dir_path, listed->name);
	const struct validator validator = ns_validator(listed->object);
	char key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct source_object found;
	struct err err = {};

	if (!path || store_key_of(path, key, nullptr) != 0)
		return path ? 0 : -ENOMEM;
	int r = store_writer(v, &writer, &err);
	if (!r && (r = source_head(&writer, key, &found, &err)) == 0 &&
	    validator_equal(&found.validator, &validator))
		listed->upload_ns = store_upload_ns(v, path, restored_ns, found.tag);
	if (r == -ENOENT)
		listed->mode = 0;
	return !r || r == -ENOENT || source_is_refusal(r)
		       ? 0
		       : volume_fail(v, "cannot look at an object of the store", err_words(&err, r));
}

int import_date_uploads(struct volume *v, const NsRequest *import)
{
	CLEANUP(ns_reply_free) NsReply *doubted = nullptr;
	int r = volume_send(v, nullptr,
			    (NsRequest){NS_REQUEST(DELETED), .finds_unanswered = true, .inode = import->inode,
					.entries = import->entries, .n_entries = import->n_entries},
			    &doubted);

	for (size_t i = 0, k = 0; !r && i < import->n_entries && k < doubted->n_entries; i++) {
		if (strcmp(import->entries[i]->name, doubted->entries[k]->name) != 0)
			continue;
		k++;
		r = date_entry(v, import->path, doubted->totals->restored_ns, import->entries[i]);
	}
	return r;
}
