#include "cache-node/job/history.h"

#include <stdio.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/job/bursts.h"
#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/manifest/key.h"
#include "common/manifest/name.h"
#include "common/message.h"
#include "common/namespace/messages.h"
#include "common/namespace/paths.h"

enum { LISTING_ENDS = 1, UPLOAD_MAX_S = 3600, SLOW_UPLOAD_BYTES_PER_S = 8 << 20 };
#define MARKERS_MAX 100000u /* versions of markers that one listing remembers */

int history_open(struct node_dataset *d, const char *path, struct cancel_token *cancel, struct history *ret,
		 struct err *err)
{
	uint64_t config;
	const struct dataset *spec = node_dataset_current_spec(d, &config);
	const struct dataset_source *found = NULL;
	size_t len = 0;

	for (const struct dataset_source *s = spec->sources; s && s < spec->sources + spec->source_count; s++)
		if (path_is_within(path, s->mount_path + 1) &&
		    (!found || strlen(s->mount_path) > strlen(found->mount_path)))
			found = s;
	if (!found || !dataset_store_of(found->kind)->flat || found->snapshot)
		return err_set(
			err, -ERR_UNSUPPORTED,
			"%s:/%.200s is not in an S3 bucket, Cloud Storage or Azure, so it has no versions; " ONLY_SNAPSHOTS,
			node_dataset_name(d), path);
	*ret = (struct history){
		.writer = {.cancel = cancel ? &cancel->is_cancelled : NULL, .timeout_ns = found->timeout_ns},
		.source = found,
		.mount_path = found->mount_path + 1};
	const char *rest = path + strlen(ret->mount_path);
	rest += *rest == '/';
	if (*rest && (strlen(rest) > MANIFEST_PATH_MAX ||
		      name_to_key(rest, strlen(rest), ret->key, &len, &(bool){false}) != 0))
		return err_set(err, -EINVAL, "/%.200s is not the path of an object", path);
	int r = node_dataset_source(d, config, (size_t)(found - spec->sources), &ret->writer.source, err);
	return r ? r : source_get_past(&ret->writer, ret->key, &ret->bucket, err);
}

bool history_path_of(const struct history *h, const char *key, size_t len,
		     char ret[2 * (MANIFEST_PATH_MAX + 1)])
{
	size_t at = (size_t)snprintf(ret, MANIFEST_PATH_MAX + 1, "%s%s", h->mount_path,
				     *h->mount_path ? "/" : "");

	return at <= MANIFEST_PATH_MAX && !versions_hide_key(key, len) &&
	       name_of_key(key, len, false, ret + at, &len) == 0 && at + len <= MANIFEST_PATH_MAX;
}

struct key_visitor {
	size_t key_len;
	int (*visit)(void *ctx, const struct source_version *version);
	void *ctx;
};

/* The key itself sorts before the others that start with it. */
static int visit_key(void *visitor, const struct source_version *version)
{
	const struct key_visitor *v = visitor;

	return version->key_len == v->key_len ? v->visit(v->ctx, version) : LISTING_ENDS;
}

int history_each_of_key(const struct history *h, const char *key,
			int (*visit)(void *ctx, const struct source_version *version), void *ctx,
			struct err *err)
{
	int r = source_each_version(&h->writer, key, visit_key,
				    &(struct key_visitor){strlen(key), visit, ctx}, err);

	return MIN(r, 0);
}

int history_each_marker_key(const struct history *h, int (*visit)(void *ctx, const char *key), void *ctx)
{
	const char *key = h->key;
	int r = 0;

	for (size_t at = 0, len; !r && key[at]; at += len + (key[at + len] != 0)) {
		len = strcspn(key + at, "/");
		CLEANUP(free_str)
		char *marker = mem_printf("%.*s" NS_MARKER_PREFIX "%.*s", (int)at, key, (int)len, key + at);
		r = marker ? visit(ctx, marker) : -ENOMEM;
	}
	return r;
}

static int add_version(void *list, const struct source_version *version)
{
	Larder__V1__FileVersionsReply *reply = list;
	Larder__V1__FileVersion m = LARDER__V1__FILE_VERSION__INIT;
	CLEANUP(free_str) char *id = escape_printable(mem_strndup(version->id, version->id_len));

	reply->more = reply->n_versions == FILE_VERSIONS_MAX;
	if (reply->more || !id)
		return id ? LISTING_ENDS : -ENOMEM;
	m.id = id;
	m.time_ns = version->mtime_ns;
	m.size = version->size;
	m.latest = version->is_latest;
	reply->undated_deletions += version->was_deleted;
	m.deleted = version->is_deletion;
	m.archived = version->is_archived;
	if (!(reply->versions[reply->n_versions] = message_copy(&m.base)))
		return -ENOMEM;
	reply->n_versions++;
	return 0;
}

struct change_search {
	const struct history *history;
	Larder__V1__FileVersionsReply *reply;
	struct bursts *bursts;
	struct past_check check;
	char key[SOURCE_KEY_MAX +
		 1]; /* of the version that was seen last, which is newer than the next of that key */
	int64_t newer_ns;
	bool is_newer_deletion;
	struct validator newer_etag;
	uint32_t markers;
	struct err *err;
};

static int add_checked_version(void *search, const struct source_version *v)
{
	struct change_search *s = search;

	past_check_add(&s->check, v);
	return add_version(s->reply, v);
}

/* An upload from a mount was pending since the time in its metadata, unless a program has set that. Amazon lists no metadata,
 * and dates an upload in parts by its start, so there the size has to tell. */
static int note_upload(const struct change_search *s, const struct source_version *v)
{
	int64_t written_ns = v->posix.fields & POSIX_MTIME ? v->posix.mtime_ns : 0;
	int64_t longest_ns =
		v->posix.fields & POSIX_COMPLETE
			? 0
			: (int64_t)MIN(v->size / SLOW_UPLOAD_BYTES_PER_S, (uint64_t)UPLOAD_MAX_S) * NS_PER_S;
	bool is_recent = written_ns <= v->mtime_ns && written_ns > v->mtime_ns - UPLOAD_MAX_S * NS_PER_S;

	return bursts_add_upload(s->bursts, v->mtime_ns, is_recent ? written_ns : v->mtime_ns - longest_ns,
				 MIN(v->mtime_ns, INT64_MAX - longest_ns) + longest_ns);
}

/* An empty directory may be the first thing that `rm -r` deletes. */
static int note_directory(const struct change_search *s, const struct source_version *v, bool is_older)
{
	struct marker_record record = {v->key_len, 0, is_older && s->is_newer_deletion && !v->is_deletion};
	bool is_record = marker_record_parse(v, &record);
	char path[2 * (MANIFEST_PATH_MAX + 1)];

	return record.is_removal && v->key[record.key_len - 1] == '/' &&
			       history_path_of(s->history, v->key, record.key_len - 1, path) &&
			       !ns_is_in_previous_copy(path)
		       ? bursts_add(s->bursts, path, 0, is_record ? v->mtime_ns : s->newer_ns,
				    DIRECTORY_DELETED)
		       : 0;
}

/* Notes @v if it is a version of the marker of an incomplete directory, which lasted until @until_ns. */
static int note_marker(struct change_search *s, const struct source_version *v, int64_t until_ns)
{
	const char *slash = memrchr(v->key, '/', v->key_len);
	size_t start = slash ? (size_t)(slash + 1 - v->key) : 0, name = start + strlen(NS_MARKER_PREFIX);
	char path[2 * (MANIFEST_PATH_MAX + 1)];

	if (v->is_deletion || v->was_deleted || s->markers == MARKERS_MAX || v->key_len <= name ||
	    memcmp(v->key + start, NS_MARKER_PREFIX, name - start) != 0)
		return 0;
	CLEANUP(free_str)
	char *key = mem_printf("%.*s%.*s", (int)start, v->key, (int)(v->key_len - name), v->key + name);
	if (!key)
		return -ENOMEM;
	s->markers++;
	return history_path_of(s->history, key, strlen(key), path)
		       ? bursts_add_marker(s->bursts, path, v->mtime_ns, until_ns)
		       : 0;
}

static int note_outer_marker(void *search, const struct source_version *v)
{
	struct change_search *s = search;
	int r = note_marker(s, v, s->newer_ns);

	s->newer_ns = v->mtime_ns;
	return r;
}

static int list_outer_marker(void *search, const char *key)
{
	struct change_search *s = search;

	s->newer_ns = INT64_MAX;
	s->markers = 0;
	return history_each_of_key(s->history, key, note_outer_marker, s, s->err);
}

int history_unmarked_time(const struct history *h, int64_t *at_ns, struct err *err)
{
	CLEANUP(bursts_free) struct bursts *bursts = bursts_new();
	struct change_search s = {.history = h, .bursts = bursts, .err = err};
	char path[2 * (MANIFEST_PATH_MAX + 1)];
	int r = bursts ? history_each_marker_key(h, list_outer_marker, &s) : -ENOMEM;

	if (r || !history_path_of(h, h->key, strlen(h->key), path))
		return r ? r : -EINVAL;
	*at_ns = bursts_unmarked_time(bursts, path, *at_ns);
	return 0;
}

static int note_change(void *search, const struct source_version *v)
{
	struct change_search *s = search;
	char path[2 * (MANIFEST_PATH_MAX + 1)];
	bool is_older = strlen(s->key) == v->key_len && memcmp(s->key, v->key, v->key_len) == 0;
	bool is_file = v->key[v->key_len - 1] != '/' &&
		       history_path_of(s->history, v->key, v->key_len, path) && !ns_is_marker(path) &&
		       !ns_is_in_previous_copy(path) &&
		       dataset_source_takes(s->history->source, v->key, v->key_len);
	/* A shell closes a new file once before it writes, and WriteThrough stores that. Filling it loses nothing. */
	bool is_filled = !v->size;
	/* A change of times, mode or owner writes the object again, as `cp -a` does right after it has made a link. */
	bool is_kept = v->etag.kind == VALIDATOR_STRONG && validator_equal(&v->etag, &s->newer_etag);
	bool is_loss = !v->is_deletion && (s->is_newer_deletion || (!is_filled && !is_kept));
	int r = is_file && is_older && is_loss
			? bursts_add(s->bursts, path, v->mtime_ns, s->newer_ns,
				     s->is_newer_deletion ? FILE_DELETED : FILE_REPLACED)
			: note_directory(s, v, is_older);

	past_check_add(&s->check, v);
	if (!r && is_file && !v->is_deletion)
		r = note_upload(s, v);
	if (!r)
		r = note_marker(s, v, is_older ? s->newer_ns : INT64_MAX);
	s->reply->directory = true;
	s->reply->undated_deletions += is_file && v->was_deleted;
	(void)snprintf(s->key, sizeof s->key, "%.*s", (int)v->key_len, v->key);
	s->newer_ns = v->mtime_ns;
	s->newer_etag = v->etag;
	s->is_newer_deletion = v->is_deletion;
	return r;
}

static int list_changes(struct history *h, bool force, Larder__V1__FileVersionsReply *reply, struct err *err)
{
	CLEANUP(bursts_free) struct bursts *bursts = bursts_new();
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", h->key, *h->key ? "/" : "");
	struct change_search s = {
		.history = h, .reply = reply, .bursts = bursts, .check.past = &h->bucket, .err = err};
	int r = bursts && prefix ? 0 : -ENOMEM;

	if (!r && *h->key && dataset_source_takes(h->source, h->key, strlen(h->key)))
		r = history_each_of_key(h, h->key, add_checked_version, &s, err);
	if (!r)
		r = source_each_version(&h->writer, prefix, note_change, &s, err);
	if (!r)
		r = source_confirm_past(&h->writer, &s.check, h->key, false, force, err);
	if (!r && s.check.note && !(reply->note = mem_strdup(s.check.note)))
		r = -ENOMEM;
	if (!r && reply->directory)
		r = history_each_marker_key(h, list_outer_marker, &s);
	return r ? r : bursts_report(bursts, FILE_VERSIONS_MAX, reply);
}

int history_of_file(struct node_dataset *d, const char *path, bool force, Larder__V1__FileVersionsReply **ret,
		    struct err *err)
{
	Larder__V1__FileVersionsReply *reply =
		message_copy(&((Larder__V1__FileVersionsReply)LARDER__V1__FILE_VERSIONS_REPLY__INIT).base);
	CLEANUP(message_free) ProtobufCMessage *owner = reply ? &reply->base : NULL;
	struct history h = {0};

	if (!reply || !(reply->versions = mem_calloc(FILE_VERSIONS_MAX, sizeof(Larder__V1__FileVersion *))))
		return err_set(err, -ENOMEM, "out of memory");
	int r = !*path || manifest_path_valid(path, strlen(path))
			? history_open(d, path, NULL, &h, err)
			: err_set(err, -EINVAL, "the path has an empty part, \".\" or \"..\"");
	if (!r)
		r = list_changes(&h, force, reply, err);
	if (!r && !reply->n_versions && !reply->directory)
		r = err_set(err, -ENOENT, "the bucket has no version of a file at or below /%.200s%s%s", path,
			    *h.bucket.recovery ? "; " : "", h.bucket.recovery);
	if (!r)
		*ret = (void *)TAKE(owner);
	return r;
}
