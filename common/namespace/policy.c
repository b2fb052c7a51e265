#include "common/namespace/policy.h"

#include <errno.h>
#include <string.h>

#include "common/dataset/glob_set.h"
#include "common/namespace/paths.h"

#define DELAY_MAX_NS (86400 * NS_SECOND)

/* ---- formats 1 to 3; none of this may change ---- */

static const char *const commit_names[] = {"_SUCCESS",
					   "_metadata",
					   "_common_metadata",
					   ".metadata",
					   ".snapshot_metadata",
					   "commit_success.txt",
					   "_CHECKPOINT_METADATA",
					   "checkpoint",
					   "latest",
					   "LATEST",
					   "latest_checkpointed_iteration.txt",
					   "trainer_state.json",
					   "version-hint.text",
					   "_latest.manifest"};
static const char *const commit_suffixes[] = {".index", ".index.json", ".metadata.json"};
static const char *const commit_directories[] = {"_delta_log/", "_versions/", ".hoodie/", "_spark_metadata/"};

#define TEXT(literal) ((char[]){literal})

static char *temporary_suffixes[] = {TEXT(".tmp"),      TEXT(".temp"),       TEXT(".part"),
				     TEXT(".partial"),  TEXT(".incomplete"), TEXT(".inprogress"),
				     TEXT("._COPYING_")};
static char *temporary_parts[] = {TEXT("_temporary/"), TEXT(".tmp/"), TEXT(".spark-staging-"),
				  TEXT(".hive-staging"), TEXT(".orbax-checkpoint-tmp")};
/* Transformers writes the index of the weights before the optimizer's state. */
static char *early_commit_suffixes[] = {TEXT(".index.json")};

const NsPolicy ns_builtin_policy = {
	NS_INIT(policy),
	.early_commit_suffixes = early_commit_suffixes,
	.n_early_commit_suffixes = LENGTH(early_commit_suffixes),
	.temporary_suffixes = temporary_suffixes,
	.n_temporary_suffixes = LENGTH(temporary_suffixes),
	.temporary_parts = temporary_parts,
	.n_temporary_parts = LENGTH(temporary_parts),
	.settle_ns = NS_SECOND,
	.hold_ns = 600 * NS_SECOND,
	.replan_ns = 5 * NS_SECOND,
	.takeover_ns = 10 * NS_SECOND,
	.after_failure = &(NsBackoff){NS_INIT(backoff), .min_ns = NS_SECOND, .max_ns = 30 * NS_SECOND},
	.after_refusal = &(NsBackoff){NS_INIT(backoff), .min_ns = 30 * NS_SECOND, .max_ns = 1800 * NS_SECOND},
	.between_probes = &(NsBackoff){NS_INIT(backoff), .min_ns = 2 * NS_SECOND, .max_ns = 60 * NS_SECOND},
	.rollback_ns = 30 * NS_SECOND,
	.outage_ns = 900 * NS_SECOND,
	.open_upload_bytes = UINT64_C(1) << 30,
	.hole_bytes = UINT64_C(64) << 30,
	.small_file_bytes = UINT64_C(1) << 20,
	.staged_reader_bytes = UINT64_C(1) << 20,
	.spill_bytes = UINT64_C(1) << 20,
};

static bool has_directory(const char *path, const char *directory)
{
	for (const char *at = path; (at = strstr(at, directory)); at++)
		if (at == path || at[-1] == '/')
			return true;
	return false;
}

static bool has_default_commit_name(const char *path)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

	for (size_t i = 0; i < LENGTH(commit_names); i++)
		if (strcmp(name, commit_names[i]) == 0)
			return true;
	for (size_t i = 0; i < LENGTH(commit_suffixes); i++)
		if (path_ends_with(name, commit_suffixes[i]))
			return true;
	for (size_t i = 0; i < LENGTH(commit_directories); i++)
		if (has_directory(path, commit_directories[i]))
			return true;
	return false;
}

bool namespace_is_commit_file(char *const *patterns, size_t count, const char *path)
{
	return count ? glob_cache_match(NULL, patterns, count, path, strlen(path))
		     : has_default_commit_name(path);
}

uint64_t ns_hash_of_scopes(char *const *patterns, size_t count)
{
	uint64_t hash = 0;

	for (size_t i = 0; i < count; i++)
		hash += key_hash(patterns[i]);
	return hash;
}

/* ---- the stored policy ---- */

static bool is_delay(int64_t ns)
{
	return ns > 0 && ns <= DELAY_MAX_NS;
}

static bool is_backoff(const NsBackoff *b)
{
	return b && is_delay(b->min_ns) && is_delay(b->max_ns);
}

static bool are_patterns(ProtobufCBinaryData compiled)
{
	return glob_set_is_valid(&(struct glob_set){compiled.data, compiled.len});
}

static bool is_valid(const NsPolicy *p)
{
	return !p->base.n_unknown_fields && are_patterns(p->commit_files) &&
	       are_patterns(p->commit_directories) && are_patterns(p->scopes) && is_delay(p->settle_ns) &&
	       is_delay(p->hold_ns) && is_delay(p->replan_ns) && is_delay(p->takeover_ns) &&
	       is_delay(p->rollback_ns) && is_delay(p->outage_ns) && is_backoff(p->after_failure) &&
	       is_backoff(p->after_refusal) && is_backoff(p->between_probes);
}

static void note_scopes(struct txn *t, uint64_t hash)
{
	if (hash == t->totals->scope_patterns)
		return;
	t->totals->scope_patterns = hash;
	t->totals->scopes_ns = t->now;
}

void policy_update(struct txn *t)
{
	const NsRequest *q = t->q;

	/* A record of a delegation cannot be sent again with its policy. */
	if (q->policy_id && q->policy_id != t->totals->policy && !t->delegation) {
		txn_require(t, q->policy, -ENOKEY);
		txn_require(t, is_valid(q->policy), -EINVAL);
		txn_put(t, key_table(t, TABLE_POLICY), &q->policy->base);
		t->totals->policy = q->policy_id;
		t->policy = q->policy;
		note_scopes(t, q->policy->scopes_hash);
	} else if (!t->totals->policy && sender_has(t, NS_SCOPES)) {
		note_scopes(t, ns_hash_of_scopes(q->scopes, q->n_scopes));
	}
}

const NsPolicy *policy_of(struct txn *t)
{
	if (!t->policy)
		t->policy = t->totals->policy ? txn_get(t, key_table(t, TABLE_POLICY), NS_TYPE(policy))
					      : &ns_builtin_policy;
	txn_require(t, t->policy, -EIO);
	return t->policy;
}

/* ---- names ---- */

/* Without a stored policy, each request has its own patterns. */
static bool matches(const struct txn *t, ProtobufCBinaryData compiled, char *const *patterns, size_t count,
		    const char *path, size_t len)
{
	return t->totals->policy ? glob_set_match(&(struct glob_set){compiled.data, compiled.len}, path, len)
				 : glob_cache_match(NULL, patterns, count, path, len);
}

static bool has_suffix(char *const *suffixes, size_t count, const char *path)
{
	while (count && !path_ends_with(path, suffixes[count - 1]))
		count--;
	return count != 0;
}

bool policy_is_commit_file(struct txn *t, const char *path)
{
	return t->totals->policy ? matches(t, policy_of(t)->commit_files, NULL, 0, path, strlen(path))
				 : namespace_is_commit_file(t->q->commit_files, t->q->n_commit_files, path);
}

bool policy_completes_directory(struct txn *t, const char *path)
{
	const NsPolicy *p = policy_of(t);

	return t->q->n_commit_files ||
	       !has_suffix(p->early_commit_suffixes, p->n_early_commit_suffixes, path);
}

bool policy_is_commit_directory(struct txn *t, const char *path, size_t len)
{
	return matches(t, policy_of(t)->commit_directories, t->q->commit_directories,
		       t->q->n_commit_directories, path, len);
}

bool policy_is_scope(struct txn *t, const char *path, size_t len)
{
	return matches(t, policy_of(t)->scopes, t->q->scopes, t->q->n_scopes, path, len);
}

bool ns_is_temporary_name(const NsPolicy *p, const char *path)
{
	for (size_t i = 0; i < p->n_temporary_parts; i++)
		if (strstr(path, p->temporary_parts[i]))
			return true;
	return has_suffix(p->temporary_suffixes, p->n_temporary_suffixes, path);
}

bool policy_is_temporary(struct txn *t, const char *path)
{
	return ns_is_temporary_name(policy_of(t), path);
}

bool request_follows_markers(const struct txn *t)
{
	return t->q->prefixes && t->q->has_markers;
}
