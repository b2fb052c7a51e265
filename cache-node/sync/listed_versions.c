#include "cache-node/sync/listed_versions.h"

#include <sys/stat.h>

#include "cache-node/snapshot/versions_at.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/snapshot_policy.h"
#include "common/namespace/messages.h"
#include "common/source/link_object.h"
#include "common/source/web/response.h"

#define BATCH_ENTRIES 4096u /* whose metadata is asked for together */
#define LISTED        UINT16_MAX

struct listing {
	const struct dataset_source *source;
	struct source_writer writer;
	struct source_past bucket;
	struct past_check check;
	struct source_visitor visitor;
	struct link_candidates unasked;
	struct version_filter filter;
	struct err *err;
	bool has_entries;
	bool has_undated; /* deletions */
	/* Only where the store forgets markers: the last key, and for the directory that ends at each of its slashes LISTED, the
	 * mode of a later marker, or 0. */
	char key[SOURCE_KEY_MAX + 1];
	uint16_t directories[SOURCE_KEY_MAX + 1];
};

static int ask_store(struct listing *l)
{
	int r = link_candidates_resolve(&l->unasked, &l->writer, l->visitor.visit, l->visitor.ctx, l->err);

	link_candidates_done(&l->unasked);
	return r;
}

static void move_to(struct listing *l, const struct source_version *v)
{
	size_t shared = 0, len = strlen(l->key);

	while (shared < MIN(len, v->key_len) && l->key[shared] == v->key[shared])
		shared++;
	memset(l->directories + shared, 0, (len - shared) * sizeof *l->directories);
	*(char *)mempcpy(l->key, v->key, v->key_len) = '\0';
}

/* A directory whose marker is gone may have been all that kept others from the files of an owner. */
static int add_parents(struct listing *l, const struct source_version *v)
{
	int r = 0;

	for (size_t at = 1; !r && at + 1 < v->key_len; at++) {
		uint16_t *state = &l->directories[at];

		if (v->key[at] != '/' || *state == LISTED || (!*state && !(v->posix.fields & POSIX_UID)))
			continue;
		r = l->visitor.visit(l->visitor.ctx,
				     &(struct source_entry){.type = SOURCE_TYPE_DIR,
							    .key = v->key,
							    .key_len = at,
							    .mode = *state ? *state : S_IRWXU});
		*state = LISTED;
	}
	return r;
}

/* A version that no store has, so that reading it fails. */
static struct validator lost_validator(void)
{
	return s3_version_validator("0", 1);
}

static bool may_repin(const struct manifest_entry *old, const struct source_entry *e)
{
	const struct validator lost = lost_validator();

	return old->type == MANIFEST_FILE && !s3_version_of(&old->validator, &(size_t){0}) &&
	       (!e || (e->type == SOURCE_TYPE_FILE && e->size == old->size &&
		       s3_version_of(&e->validator, &(size_t){0}) && !validator_equal(&e->validator, &lost)));
}

/* Lost rights are private. */
static struct source_entry entry_of(const struct listing *l, const struct source_version *v, bool is_lost)
{
	bool is_directory = v->key[v->key_len - 1] == '/' && !v->size;
	bool may_be_replaced =
		v->is_latest &&
		(v->changed_ns || (v->is_unversioned && l->bucket.versioning != VERSIONING_ENABLED));
	struct source_entry e = {.type = is_directory ? SOURCE_TYPE_DIR : SOURCE_TYPE_FILE,
				 .key = v->key,
				 .key_len = v->key_len - is_directory,
				 .size = is_lost ? MAX(v->size, UINT64_C(1)) : v->size,
				 .mtime_ns = v->mtime_ns,
				 .validator = is_lost           ? lost_validator()
					      : may_be_replaced ? v->etag
								: v->validator,
				 .etag = etag_parse(v->etag.bytes, is_lost ? 0 : v->etag.len)};

	if (l->unasked.wants_modes)
		source_entry_take_metadata(&e, &v->posix);
	e.has_link_mode = !is_lost && S_ISLNK(v->posix.mode) && v->size && v->size <= LINK_TARGET_MAX;
	return e;
}

/* A file that was deleted at an unknown time counts as lost, since it may have been gone by then. */
static int add_version(void *listing, const struct source_version *v, bool is_lost)
{
	struct listing *l = listing;

	is_lost |= v->was_deleted && v->key[v->key_len - 1] != '/';
	const struct source_entry e = entry_of(l, v, is_lost);
	bool is_directory = e.type == SOURCE_TYPE_DIR, wants_modes = l->unasked.wants_modes;
	int r = 0;

	if (v->key_len > SOURCE_KEY_MAX || versions_hide_key(e.key, e.key_len))
		return 0;
	if (l->bucket.loses_markers && wants_modes) {
		move_to(l, v);
		if (is_directory)
			l->directories[e.key_len] = is_lost ? (uint16_t)e.mode : LISTED;
		r = is_directory && is_lost ? 0 : add_parents(l, v);
	}
	if (r || (is_directory && is_lost))
		return r;
	if (!is_directory && is_lost) { /* the marker of an upload that has ended */
		CLEANUP(free_str) char *key = mem_strndup(v->key, v->key_len);

		if (!key || ns_is_marker(key))
			return key ? 0 : -ENOMEM;
	}
	l->has_entries = true;
	l->has_undated |= v->was_deleted;
	if (!wants_modes || is_lost || v->is_record ||
	    (v->posix.fields & POSIX_COMPLETE && !e.has_link_mode) ||
	    (!is_directory && !dataset_source_takes(l->source, e.key, e.key_len)))
		return l->visitor.visit(l->visitor.ctx, &e);
	struct source_entry version = e;
	version.validator = v->validator;
	r = link_candidates_offer(&l->unasked, l->writer.source, &version);
	return r > 0 && l->unasked.mode_count == BATCH_ENTRIES ? ask_store(l) : MIN(r, 0);
}

static int warn(struct dataset_list *warnings, const char *text)
{
	return dataset_list_add(warnings, text, DATASET_LIST_MAX) == -ENOMEM ? -ENOMEM : 0;
}

int listed_versions_each(const struct sync_request *q, size_t index, bool is_repeated,
			 struct source_visitor visitor, struct dataset_list *warnings, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct listing));
	struct listing *l = memory;

	if (!l)
		return err_set(err, -ENOMEM, "out of memory");
	l->source = &q->dataset->sources[index];
	l->writer = (struct source_writer){.source = q->sources[index],
					   .cancel = &q->cancel->is_cancelled,
					   .timeout_ns = l->source->timeout_ns};
	l->visitor = visitor;
	l->unasked = (struct link_candidates){.wants_modes = q->dataset->access.stored_modes,
					      .are_versions = true};
	l->check = (struct past_check){
		.past = &l->bucket, .at_ns = dataset_time_parse(l->source->at), .now_ns = clock_wall_ns()};
	l->filter = (struct version_filter){&l->check, add_version, l, ""};
	l->err = err;
	int r = source_get_past(&l->writer, "", &l->bucket, err);
	if (!r && (r = versions_check_time(l->check.at_ns, err)) == 0)
		r = source_each_version(&l->writer, "", version_filter_add, &l->filter, err);
	if (!r)
		r = source_confirm_past(&l->writer, &l->check, "", false,
					is_repeated || l->source->allows_incomplete, err);
	if (!r)
		r = ask_store(l);
	link_candidates_done(&l->unasked);
	if (!r && !l->has_entries && !is_repeated)
		return err_set(err, -ERR_UNSUPPORTED, "the bucket had nothing below that prefix at %s",
			       l->source->at);
	if (!r && l->check.note)
		r = warn(warnings, l->check.note);
	if (!r && l->bucket.is_expiry_unknown)
		r = warn(
			warnings,
			"the bucket's rule for expiring versions cannot be read, so files of that time may be missing");
	if (!r && l->has_undated)
		r = warn(
			warnings,
			"the store does not record when files were deleted, so deleted files cannot be read");
	return r;
}

bool listed_versions_is_final(const struct sync_request *q, struct manifest *before, size_t index)
{
	return q->dataset->sources[index].at && before &&
	       q->lease->newest.config == dataset_config_hash(q->dataset);
}

static int find_unpinned(void *index, const struct manifest_found *f)
{
	return f->e.source == *(size_t *)index && may_repin(&f->e, NULL);
}

bool listed_versions_has_unpinned(struct manifest *before, size_t index)
{
	return manifest_scan(before, 0, UINT64_MAX, find_unpinned, &index) > 0;
}

bool listed_versions_repins(struct manifest *before, const struct manifest_entry *at,
			    const struct source_entry *e)
{
	struct manifest_found old;

	return manifest_lookup(before, at->path, at->path_len, &old) == 0 && old.e.source == at->source &&
	       may_repin(&old.e, e);
}
