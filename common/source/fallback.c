#include "common/source/fallback.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "common/base/human.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/source/kind.h"

static const struct {
	const char *cause, *effect, *remedy;
} texts[FALLBACK_KINDS] = {
	[FALLBACK_COPY] = {"refuses to copy some objects", "a rename or chmod uploads the whole file",
			   "allow copies, or write large files under their final names"},
	[FALLBACK_PART_COPY] = {"refuses to copy parts of some objects",
				"an append or edit uploads the whole file",
				"allow copies, or avoid edits of large files"},
	[FALLBACK_COPY_HEADERS] = {"keeps the old headers in a copy",
				   "a copy that changes them takes more requests",
				   "upgrade the store, or write files under their final extensions"},
	[FALLBACK_PARTS] = {"refuses uploads in parts for some objects",
			    "such a file is sent in one slower request",
			    "allow multipart uploads; on Data Lake Gen2, write under a new name"},
	[FALLBACK_PATCH] =
		{"refuses to change metadata in place",
		 "chmod and touch copy the object, and the old one may be billed",
		 "on Cloud Storage, grant storage.objects.update and the scope devstorage.full_control"},
	[FALLBACK_TIME_TAG] = {"refuses to tag versions", "each new time leaves a billed version",
			       "allow s3:GetObjectVersionTagging and s3:PutObjectVersionTagging"},
	[FALLBACK_MOVE] = {"refuses to move objects",
			   "a rename copies the object, and the old one may be billed",
			   "grant roles/storage.objectUser and the scope devstorage.full_control"},
	[FALLBACK_MARKERS] = {"turns directory markers into files",
			      "empty directories and the modes of directories are not stored",
			      "protect private files by their own modes"},
	[FALLBACK_MARKER_MODES] =
		{"drops the metadata of directory markers",
		 "a new cluster shows private directories with the mode and owner of spec.access",
		 "protect private files by their own modes"},
};

void source_note_fallback(struct source *s, enum source_fallback kind, uint64_t bytes,
			  const struct err *refusal)
{
	struct fallback_record *r = &s->fallbacks[kind];

	(void)pthread_mutex_lock(&s->lock);
	bool is_first = r->count++ == 0;
	r->bytes += bytes;
	if (refusal && refusal->http_status)
		(void)snprintf(r->response, sizeof r->response, " (HTTP %d%s%s)", refusal->http_status,
			       *refusal->store_code ? " " : "", refusal->store_code);
	(void)pthread_mutex_unlock(&s->lock);
	CLEANUP(free_str) char *text = is_first ? source_fallback_text(s, kind) : NULL;
	if (text)
		log_write(LOG_WARN, "the store needs a fallback", LOG_STR("source", s->label),
			  LOG_STR("fallback", text), LOG_STR("error", refusal ? refusal->text : ""), NULL);
}

char *source_fallback_text(struct source *s, enum source_fallback kind)
{
	char bytes[16], cost[64] = "";

	(void)pthread_mutex_lock(&s->lock);
	const struct fallback_record r = s->fallbacks[kind];
	(void)pthread_mutex_unlock(&s->lock);
	bytes_format(r.bytes, bytes);
	if (r.bytes)
		(void)snprintf(cost, sizeof cost, " (%s in %s so far)", bytes,
			       human_amount(r.count, "file").text);
	return r.count ? mem_printf("the store %s%s, so %s%s", texts[kind].cause, r.response,
				    texts[kind].effect, cost)
		       : NULL;
}

const char *source_fallback_remedy(enum source_fallback kind)
{
	return texts[kind].remedy;
}

bool source_refused_copy(int code)
{
	return code == -EOPNOTSUPP || code == -EINVAL || code == -EACCES || code == -EFBIG;
}
