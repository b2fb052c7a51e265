#include "cache-node/write/events.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"
#include "common/source/events/notification.h"

#define ASKED_MAX 16u /* keys of one batch; a listing costs about as much */

enum verdict {
	KNOWN,
	DIFFERENT,
	PENDING, /* the file has a change that is not recorded as uploaded */
	EXPIRES  /* there is no listing to save, or one object does not tell */
};

struct filter {
	struct volume *volume;
	unsigned asked;
	uint64_t inode; /* that the last comparison has found */
};

static int look_up(struct volume *v, const char *path, NsReply **ret)
{
	return volume_send(v, NULL,
			   (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = ns_text(path),
				       .ignores_delegations = true},
			   ret);
}

/* In S3, an object that gets other metadata keeps its ETag, and only its time tells. */
static bool has_object(struct volume *v, const NsInode *n, const struct changed_key *k)
{
	if (!n->object || strcmp(n->object->path, k->key) != 0)
		return false;
	const struct validator validator = ns_validator(n->object);
	NsObject notified = *n->object;
	notified.written_ns = volume_written_ns(v, k->time_ns ? k->time_ns : INT64_MAX);
	return k->state && k->state == notification_state_of(&validator) &&
	       !ns_is_rewritten(n->object, &notified);
}

static enum verdict compare(struct filter *f, const struct changed_key *k)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = look_up(f->volume, k->key, &found);
	if (!found || (r && r != -ENOENT))
		return EXPIRES;
	const NsInode *n = r ? NULL : found->inode;
	if (n && S_ISDIR(n->mode))
		return k->is_directory && k->state > NOTIFIED_ABSENT ? KNOWN : EXPIRES;
	if (n && !k->is_directory && has_object(f->volume, n, k))
		return KNOWN;
	if (found->n_imports)
		return EXPIRES;
	if (!n && k->state == NOTIFIED_ABSENT)
		return KNOWN;
	f->inode = n ? n->id : 0;
	return k->is_directory ? EXPIRES : n && !ns_is_stored_at(n, k->key) ? PENDING : DIFFERENT;
}

static bool import_object(struct filter *f, const struct changed_key *k)
{
	CLEANUP(ns_reply_free) NsReply *dir = NULL;
	const char *slash = strrchr(k->key, '/');
	CLEANUP(free_str) char *parent = mem_strndup(k->key, slash ? (size_t)(slash - k->key) : 0);

	return parent && look_up(f->volume, parent, &dir) == 0 &&
	       volume_import_object(f->volume, dir->inode->id, slash ? slash + 1 : k->key) > 0 &&
	       compare(f, k) == KNOWN;
}

/* The event may be late, or may have overtaken the report of the upload that caused it. */
static bool agrees_with_store(struct filter *f, struct changed_key k)
{
	struct source_writer writer;
	struct source_object object = {0};
	struct tag_fields tag;

	if (store_writer(f->volume, &writer, NULL) != 0)
		return false;
	writer.timeout_ns = MIN(writer.timeout_ns, REFRESH_TIMEOUT_NS);
	int r = source_head(&writer, k.key, &object, NULL);
	if (r && r != -ENOENT)
		return false;
	k.state = r ? NOTIFIED_ABSENT : notification_state_of(&object.validator);
	k.time_ns = object.written_ns;
	enum verdict verdict = compare(f, &k);
	return verdict == KNOWN ||
	       (verdict == PENDING && tag_parse(object.tag, &tag) && tag.inode == f->inode);
}

/* The marker of an incomplete directory cannot hide one that is shown already. */
static bool marks_known_directory(struct filter *f, const char *key)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	const char *slash = strrchr(key, '/'), *name = slash ? slash + 1 : key;

	if (strcmp(key, NS_ROOT_RIGHTS) == 0)
		return true;
	CLEANUP(free_str)
	char *path = mem_printf("%.*s%s", (int)(name - key), key, name + strlen(NS_MARKER_PREFIX));
	return path && look_up(f->volume, path, &found) == 0 && S_ISDIR(found->inode->mode);
}

static bool is_handled(struct filter *f, const struct changed_key *k)
{
	if (strlen(k->key) >= NS_PATH_MAX || !name_is_plain(k->key, strlen(k->key)))
		return false;
	if (ns_is_marker(k->key))
		return !k->is_directory && marks_known_directory(f, k->key);
	enum verdict verdict = compare(f, k);
	if (verdict == KNOWN || verdict == EXPIRES || f->asked++ >= ASKED_MAX || store_is_failing(f->volume))
		return verdict == KNOWN;
	return (verdict == DIFFERENT && k->state > NOTIFIED_ABSENT && import_object(f, k)) ||
	       agrees_with_store(f, *k);
}

void volume_filter_events(struct volume *v, const struct changed_keys *keys, struct changed_keys *ret)
{
	struct filter f = {.volume = v};
	int64_t until_ns = clock_mono_ns() + REFRESH_TIMEOUT_NS;
	bool compares =
		v && volume_spec(v)->source_count && strcmp(volume_spec(v)->sources->mount_path, "/") == 0;

	ret->all = keys->all;
	for (const struct changed_key *k = keys->items; k && k < keys->items + keys->count; k++)
		if (!compares || clock_mono_ns() > until_ns || !is_handled(&f, k))
			changed_keys_copy(ret, k);
}
