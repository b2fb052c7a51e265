/*
 * Makes the tags of uploads.
 */
#include <errno.h>

#include "cache-node/write/upload/private.h"

bool upload_tag_cluster(const char *tag, uint32_t *ret)
{
	struct tag_fields parsed;
	bool is_valid = tag_parse(tag, &parsed);

	*ret = (uint32_t)(parsed.scope >> 32); /* the path changes only the lower half */
	return is_valid;
}

static struct tag_fields tag_of(const struct volume *v, const NsReply *reply, uint64_t version)
{
	return (struct tag_fields){.scope = store_tag_scope(v, reply->path, reply->totals->restored_ns),
				   .inode = reply->inode->id,
				   .version = version,
				   .began_ns = reply->totals->clock_ns};
}

void upload_tag(const struct volume *v, const NsReply *reply, uint64_t version, char ret[SOURCE_TAG_MAX + 1])
{
	const struct tag_fields tag = tag_of(v, reply, version);

	tag_format(&tag, ret);
}

int upload_tag_of_claim(const struct volume *v, const struct source_writer *writer, const NsChange *claim,
			const NsReply *content, char ret[SOURCE_TAG_MAX + 1], struct err *err)
{
	struct tag_fields tag = tag_of(v, content, content->inode->version);

	/* The namespace does not keep tags, so the store is asked for those of the outdated objects. */
	for (size_t i = 0; claim->joint && i < MIN(claim->joint->n_outdates, TAG_OUTDATED_MAX); i++) {
		char key[NS_PATH_MAX + 1];
		struct source_object found;
		struct err why = {};

		int r = store_key_of(claim->joint->outdates[i], key, &why);

		if (!r && (r = source_head(writer, key, &found, &why)) == 0)
			tag.outdated[tag.outdated_count++] = tag_object_id(&found);
		if (r && r != -ENOENT && r != -ENOTDIR)
			return err_copy(err, r, &why);
	}
	tag.counts_requests = ns_format_has(v->format, NS_LATE_UPLOADS);
	tag_format(&tag, ret);
	return 0;
}
