#include "cache-node/datasets/hub/hub_index.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/hub/hub_records.h"
#include "cache-node/datasets/hub/hub_refusals.h"
#include "cache-node/datasets/sources/sources.h"
#include "cache-node/datasets/sync_mode.h"
#include "cache-node/sync/query.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/freshness.h"
#include "common/manifest/key.h"
#include "common/source/hf/hf.h"
#include "common/source/web/http_url.h"

#define REF_LIFETIME_NS (60 * NS_PER_S)
#define FIRST_TRY_NS (3 * NS_PER_S) /* before saved answers are considered, unless the source has a timeout */
#define DENIAL_LIFETIME_NS \
	(10 * NS_PER_S) /* short, since a user who accepts a repository's terms tries again */
#define POLL_NS (100 * NS_PER_MS)

enum {
	NAME_BYTES = 512,
	REVISION_MAX = 200,
	STALLED_MAX = 8, /* threads that may wait for a failing Hub, and again as many behind them */
	MEMORY_BYTES = 32 << 20,
	CHARGE_MIN = 64 << 10 /* keeps the list short */
};

/* Identifies a record in this process. */
struct record_key {
	struct list link;
	uint64_t dataset; /* its serial */
	char name[NAME_BYTES];
	bool is_probing; /* its thread waits for a failing Hub; guarded by memory.lock */
};

struct loaded_commit {
	struct record_key key;
	atomic_uint refs; /* one is that of the list */
	struct hub_bytes bytes;
	struct hub_commit commit;
};

static struct {
	pthread_mutex_t lock; /* guards the rest; a leaf */
	pthread_cond_t released;
	struct list busy;    /* records that a thread is loading */
	struct list commits; /* the least recently used first */
	size_t bytes;
	unsigned probes, followers; /* threads that wait for a failing Hub, and for those threads */
} memory = {PTHREAD_MUTEX_INITIALIZER,
	    PTHREAD_COND_INITIALIZER,
	    {&memory.busy, &memory.busy},
	    {&memory.commits, &memory.commits},
	    0,
	    0,
	    0};

__attribute__((constructor)) static void init_condition(void)
{
	clock_cond_init(&memory.released);
}

struct hub_times {
	_Atomic int64_t
		retry_ns; /* the Hub has failed; until then (CLOCK_MONOTONIC), saved answers come first */
	_Atomic int64_t expired_ns; /* refs that were checked before then (since 1970) are checked again */
};

const struct dataset_part hub_part = {.size = sizeof(struct hub_times)};

static struct hub_times *times_of(const struct node_dataset *d)
{
	return d->parts[PART_HUB];
}

/* The search for one record. */
struct lookup {
	const struct hub_index *index;
	const struct dataset *spec;
	const struct hub_repo *repo;
	const char *revision;         /* percent-encoded */
	const struct hub_bytes *info; /* of that commit, if the Hub has just sent it; else NULL */
	int (*fetch)(const struct lookup *l, int64_t timeout_ns, struct hub_bytes *ret, struct err *err);
	struct record_key key;
};

/* Other credentials or another endpoint get another index. */
static struct record_key key_of(const struct hub_index *index, const char *directory, const char *kind,
				const char *revision)
{
	struct record_key key = {.dataset = index->dataset->serial};
	char hex[HASH256_HEX];

	LOCK_GUARD(&index->dataset->lock);
	const char *domain = sources_of_config(index->dataset, index->config)->domains[0];
	hex_encode(hash256_of(domain, strlen(domain)).bytes, 16, hex);
	(void)snprintf(key.name, sizeof key.name, "%.32s/%.250s%.16s%.200s", hex, directory, kind, revision);
	return key;
}

static bool has_saved_commits(const struct hub_index *index, const struct hub_repo *repo)
{
	const struct record_key key = key_of(index, repo->directory, "/commits", "");

	return hub_records_exist(index->dataset, key.name);
}

/* ---- in memory ---- */

/* When a commit of @repo was last fetched by its id. Repositories may share a slot. */
static _Atomic int64_t *commit_fetched_ns(const struct hub_repo *repo)
{
	static _Atomic int64_t slots[1024];

	return &slots[crc32c(0, repo->directory, strlen(repo->directory)) % LENGTH(slots)];
}

static struct record_key *find_key(struct list *list, const struct record_key *key)
{
	list_for_each (at, list) {
		struct record_key *other = LIST_ENTRY(at, struct record_key, link);
		if (other->dataset == key->dataset && strcmp(other->name, key->name) == 0)
			return other;
	}
	return NULL;
}

/* The threads are shared with lookups of cached repositories, so an outage may occupy only a few. */
static int refuse_to_wait(const struct lookup *l, struct err *err)
{
	return err_set(err, -ERR_UNREACHABLE, "the Hub does not answer, and %s is not cached", l->repo->id);
}

/* -EBUSY: try again. */
static int try_acquire(struct lookup *l, struct err *err)
{
	LOCK_GUARD(&memory.lock);
	const struct record_key *holder = find_key(&memory.busy, &l->key);
	if (!holder) {
		list_push_back(&memory.busy, &l->key.link);
		return 0;
	}
	bool follows = holder->is_probing;
	if (follows && memory.followers == STALLED_MAX)
		return refuse_to_wait(l, err);
	memory.followers += follows;
	(void)cancel_cond_wait(l->index->cancel, &memory.released, &memory.lock, clock_mono_ns() + POLL_NS);
	memory.followers -= follows;
	return -EBUSY;
}

/* Counts @l as a probe until release(). False: there are too many. */
static bool start_probe(struct lookup *l)
{
	LOCK_GUARD(&memory.lock);
	l->key.is_probing = memory.probes < STALLED_MAX;
	memory.probes += l->key.is_probing;
	return l->key.is_probing;
}

/* One thread at a time loads a record, so that concurrent lookups share its requests. */
static int acquire(struct lookup *l, struct err *err)
{
	int64_t until_ns = clock_mono_ns() + 2 * l->spec->sources->timeout_ns;
	const struct source_caller *caller = l->index->caller;
	int r;

	while ((r = try_acquire(l, err)) == -EBUSY) {
		if (cancel_is_requested(l->index->cancel) || (caller && caller->has_given_up(caller->ctx)))
			return -ECANCELED;
		if (clock_mono_ns() > until_ns)
			return err_set(err, -ETIMEDOUT, "timed out behind another request for %s",
				       l->repo->id);
	}
	return r;
}

static void release(struct lookup *l)
{
	LOCK_GUARD(&memory.lock);
	memory.probes -= l->key.is_probing;
	list_remove(&l->key.link);
	(void)pthread_cond_broadcast(&memory.released);
}

struct hub_commit *hub_commit_unref(struct hub_commit *commit)
{
	struct loaded_commit *c = commit ? CONTAINER_OF(commit, struct loaded_commit, commit) : NULL;

	if (!c || --c->refs)
		return NULL;
	hub_bytes_done(&c->bytes);
	(void)mem_free(c->commit.files);
	return mem_free(c);
}

static size_t charge_of(const struct loaded_commit *c)
{
	return MAX(c->bytes.len + c->commit.count * sizeof *c->commit.files, (size_t)CHARGE_MIN);
}

static struct hub_commit *find_loaded(const struct record_key *key)
{
	LOCK_GUARD(&memory.lock);
	struct record_key *found = find_key(&memory.commits, key);
	if (!found)
		return NULL;
	struct loaded_commit *c = CONTAINER_OF(found, struct loaded_commit, key);
	list_remove(&found->link);
	list_push_back(&memory.commits, &found->link);
	c->refs++;
	return &c->commit;
}

static void keep_loaded(struct loaded_commit *c)
{
	LOCK_GUARD(&memory.lock);
	memory.bytes += charge_of(c);
	list_for_each_safe (at, next, &memory.commits) {
		struct loaded_commit *old = LIST_ENTRY(at, struct loaded_commit, key.link);
		if (memory.bytes <= MEMORY_BYTES)
			break;
		memory.bytes -= charge_of(old);
		list_remove(at);
		(void)hub_commit_unref(&old->commit);
	}
	c->refs++;
	list_push_back(&memory.commits, &c->key.link);
}

/* ---- from the Hub ---- */

struct api_call {
	bool is_tree;
	struct hub_bytes *out;
	struct err err;
};

static int take_page(void *ctx, const struct source_entry *page)
{
	struct api_call *call = ctx;

	return (call->is_tree ? hub_encode_tree : hub_encode_info)(call->out, page->target, page->target_len,
								   &call->err);
}

/* Appends the info or the tree of the revision to @out. */
static int call_api(const struct lookup *l, bool is_tree, int64_t timeout_ns, struct hub_bytes *out,
		    struct err *err)
{
	CLEANUP(free_str)
	char *path =
		mem_printf("api/%s/%s/%s/%s%s", l->repo->type, l->repo->id, is_tree ? "tree" : "revision",
			   l->revision, is_tree ? "?recursive=true&expand=false" : "");
	struct api_call call = {.is_tree = is_tree, .out = out};
	struct query_request q = {.kind = QUERY_BELOW,
				  .key = path,
				  .timeout_ns = timeout_ns,
				  .caller = l->index->caller,
				  .entry = take_page,
				  .ctx = &call};
	struct err why = {0};

	int r = path ? node_dataset_source(l->index->dataset, l->index->config, 0, &q.source, &why) : -ENOMEM;
	int64_t limited_ns = r ? 0 : hf_api_limit_end_ns(q.source) - clock_mono_ns();
	if (limited_ns > timeout_ns)
		return err_set(err, -ERR_UNREACHABLE,
			       "the Hub's rate limit (HTTP 429) ends in %lld s; it is higher with HF_TOKEN",
			       (long long)(limited_ns / NS_PER_S));
	if (!r)
		r = query_finish(query_start(&q), l->index->cancel, &why);
	if (r >= 0)
		return 0;
	/* Without a token, a missing repository looks like a private one. */
	if (why.http_status == 401 &&
	    (*why.store_code ? strcmp(why.store_code, "RepoNotFound") == 0 : !l->spec->sources->secret))
		r = -ENOENT;
	return err_copy(err, r, call.err.code ? &call.err : &why);
}

static int refuse_by_patterns(const struct hub_index *index, const struct hub_repo *repo, const char *id,
			      struct err *err)
{
	struct err why = {0};

	(void)err_set(&why, -ENOENT, "%s is not among the huggingFace.repos of Dataset %s", id,
		      index->dataset->name);
	hub_refusals_set(index, repo, "", &why);
	return err_copy(err, -ENOENT, &why);
}

/* A short name is covered if the full name is, which the Hub gives in the info of @commit. */
static int check_full_name(const struct lookup *l, const struct hub_commit *commit, struct err *err)
{
	const char *patterns = dataset_hub_patterns(l->spec);
	struct hub_repo full;

	if (hub_repo_matches(l->repo, patterns))
		return 0;
	CLEANUP(json_free) cJSON *info = cJSON_Parse(commit->info);
	const char *id = json_text(info, "id");
	if (!hub_repo_init(&full, l->repo->type, id, strlen(id)))
		full = *l->repo;
	return hub_repo_matches(&full, patterns) ? 0 : refuse_by_patterns(l->index, l->repo, full.id, err);
}

static int fetch_commit(const struct lookup *l, int64_t timeout_ns, struct hub_bytes *ret, struct err *err)
{
	struct hub_commit checked = {0};
	int r = l->info ? hub_bytes_add(ret, l->info->data, l->info->len, err)
			: call_api(l, false, timeout_ns, ret, err);

	if (!r)
		r = hub_commit_decode(ret, &checked, err);
	checked.files = mem_free(checked.files);
	if (!r)
		r = check_full_name(l, &checked, err);
	if (!r)
		r = call_api(l, true, timeout_ns, ret, err);
	if (!r)
		r = hub_commit_decode(ret, &checked, err);
	(void)mem_free(checked.files);
	if (!r && !l->info)
		*commit_fetched_ns(l->repo) = clock_wall_ns();
	if (!r && strcmp(checked.id, l->revision) != 0)
		return err_set(err, -ERR_CORRUPT, "the Hub answered for commit %s instead of %s", checked.id,
			       l->revision);
	return r;
}

static bool is_outage(int r)
{
	return r == -ERR_UNREACHABLE || r == -ETIMEDOUT;
}

/* Replaces *ret if it succeeds. */
static int fetch_and_save(const struct lookup *l, int64_t timeout_ns, struct hub_bytes *ret, struct err *err)
{
	struct node_dataset *d = l->index->dataset;
	struct hub_bytes fetched = {0};
	int64_t began_ns = clock_wall_ns();
	int r = l->fetch(l, timeout_ns, &fetched, err);

	if (!r || is_outage(r))
		times_of(d)->retry_ns = r ? clock_mono_ns() + REF_LIFETIME_NS : 0;
	if (!r)
		r = hub_record_write(d, l->key.name, &fetched, began_ns, err);
	hub_bytes_done(r ? &fetched : ret);
	if (r)
		return r;
	*ret = fetched;
	hub_refusals_set(l->index, l->repo, "", NULL);
	return 0;
}

/* ---- records ---- */

/* A client that asks the Hub itself looks up a new commit, and then expects the ref to name it. So that makes refs expire too. */
static bool is_current(const struct lookup *l, int64_t checked_ns)
{
	const char *path = l->repo->directory;
	int64_t lifetime_ns = freshness_of(&l->spec->freshness, LIFETIME_ATTRIBUTES, path, strlen(path));
	int64_t age_ns = clock_wall_ns() - checked_ns;

	return age_ns >= 0 && age_ns < (lifetime_ns == LIFETIME_UNSET ? REF_LIFETIME_NS : lifetime_ns) &&
	       checked_ns > times_of(l->index->dataset)->expired_ns &&
	       checked_ns > *commit_fetched_ns(l->repo);
}

/* A proxy or mirror may answer a plain 404 while the Hub is down. */
static bool is_deleted(const struct err *why)
{
	return strcmp(why->store_code, "RepoNotFound") == 0 ||
	       strcmp(why->store_code, "RevisionNotFound") == 0;
}

/* For a record that is not saved here, after the Hub has failed with @r. */
static int load_unsaved(struct lookup *l, int r, const struct err *why, struct hub_bytes *ret,
			struct err *err)
{
	struct node_dataset *d = l->index->dataset;
	int64_t checked_ns = 0;

	if ((is_outage(r) || r == -ERR_CORRUPT) && hub_record_from_peers(d, l->key.name, ret, &checked_ns))
		return hub_record_write(d, l->key.name, ret, checked_ns, err);
	if (r == -EACCES || (r == -ENOENT && !has_saved_commits(l->index, l->repo)))
		hub_refusals_set(l->index, l->repo, r == -EACCES || !why->http_status ? l->key.name : "",
				 why);
	if (!is_outage(r))
		return err_copy(err, r, why);
	if (!l->info && !start_probe(l)) /* with info, the Hub has just answered */
		return refuse_to_wait(l, err);
	return fetch_and_save(l, l->spec->sources->timeout_ns, ret, err);
}

/* A client looks up many names of a repository, and each request would count against the Hub's rate limit. */
static int repeat_denial(const struct lookup *l, struct err *err)
{
	struct err why = {0};
	int64_t denied_ns = hub_refusals_get(l->index, l->repo, l->key.name, &why);

	return is_current(l, denied_ns) && clock_wall_ns() - denied_ns < DENIAL_LIFETIME_NS
		       ? err_copy(err, why.code, &why)
		       : 0;
}

static int load_record(struct lookup *l, struct hub_bytes *ret, struct err *err)
{
	const struct dataset_source *source = l->spec->sources;
	struct node_dataset *d = l->index->dataset;
	int64_t checked_ns = 0;
	bool is_saved = hub_record_read(d, l->key.name, ret, &checked_ns);
	struct err why = {0};

	if (is_saved && (hub_is_commit(l->revision) || is_current(l, checked_ns)))
		return 0;
	int denied = is_saved ? 0 : repeat_denial(l, err);
	if (denied)
		return denied;
	int r = clock_mono_ns() < times_of(d)->retry_ns
			? -ERR_UNREACHABLE
			: fetch_and_save(l, source->has_timeout ? source->timeout_ns : FIRST_TRY_NS, ret,
					 &why);
	if (!r || r == -ECANCELED)
		return r ? err_copy(err, r, &why) : 0;
	if (!is_saved)
		return load_unsaved(l, r, &why, ret, err);
	if (r == -ENOENT && is_deleted(&why)) {
		hub_records_remove(d, l->key.name);
		return err_copy(err, r, &why);
	}
	if (why.code)
		log_write(LOG_WARN, "cannot check a revision with the Hub; using its last known commit",
			  LOG_STR("repository", l->repo->id), LOG_STR("error", why.text), NULL);
	if (!is_outage(r)) /* a refusal is not provoked again at each lookup */
		(void)!hub_record_write(d, l->key.name, ret, clock_wall_ns(), NULL);
	return 0;
}

static int load_commit(struct lookup *l, struct hub_commit **ret, struct err *err)
{
	struct loaded_commit *c = mem_calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	c->key = (struct record_key){.dataset = l->key.dataset};
	memcpy(c->key.name, l->key.name, sizeof c->key.name);
	c->refs = 1;
	int r = load_record(l, &c->bytes, err);
	if (!r)
		r = hub_commit_decode(&c->bytes, &c->commit, err);
	if (!r)
		keep_loaded(c);
	*ret = r ? hub_commit_unref(&c->commit) : &c->commit;
	return r;
}

static int get_commit(const struct lookup *of_repo, const char *id, const struct hub_bytes *info,
		      struct hub_commit **ret, struct err *err)
{
	if (!id || !hub_is_commit(id))
		return err_set(err, -ERR_CORRUPT, "a ref of %s names no commit", of_repo->repo->id);
	struct lookup l = {of_repo->index,
			   of_repo->spec,
			   of_repo->repo,
			   id,
			   info,
			   fetch_commit,
			   key_of(of_repo->index, of_repo->repo->directory, "/commits/", id)};
	int r = acquire(&l, err);
	if (r)
		return r;
	*ret = find_loaded(&l.key);
	r = *ret ? 0 : load_commit(&l, ret, err);
	release(&l);
	if (!r && (r = check_full_name(&l, *ret, err)) != 0) /* the patterns may have changed */
		*ret = hub_commit_unref(*ret);
	return r;
}

/* The commit is saved first, so that a saved ref never needs the Hub. */
static int fetch_ref(const struct lookup *l, int64_t timeout_ns, struct hub_bytes *ret, struct err *err)
{
	HUB_BYTES_CLEANUP struct hub_bytes info = {0};
	CLEANUP(hub_commit_unref) struct hub_commit *commit = NULL;
	int r = call_api(l, false, timeout_ns, &info, err);

	if (!r)
		r = get_commit(l, info.data, &info, &commit, err);
	return r ? r : hub_bytes_add(ret, commit->id, HUB_COMMIT_LEN, err);
}

static int check_patterns(const struct hub_index *index, const struct hub_repo *repo, struct err *err)
{
	const char *patterns = dataset_hub_patterns(node_dataset_spec_of(index->dataset, index->config));

	return patterns && hub_repo_may_match(repo, patterns)
		       ? 0
		       : refuse_by_patterns(index, repo, repo->id, err);
}

int hub_index_resolve(const struct hub_index *index, const struct hub_repo *repo, const char *revision,
		      struct hub_commit **ret, struct err *err)
{
	CLEANUP(free_str) char *escaped = http_url_escape(revision);
	HUB_BYTES_CLEANUP struct hub_bytes ref = {0};
	int r = escaped ? check_patterns(index, repo, err) : -ENOMEM;

	if (r)
		return r;
	if (!*revision || strlen(escaped) > REVISION_MAX || !manifest_path_valid(revision, strlen(revision)))
		return err_set(err, -ENOENT, "\"%.80s\" is not a valid revision", revision);
	struct lookup l = {
		index,     node_dataset_spec_of(index->dataset, index->config), repo, escaped, NULL,
		fetch_ref, key_of(index, repo->directory, "/refs/", escaped)};
	if (hub_is_commit(revision))
		return get_commit(&l, revision, NULL, ret, err);
	r = acquire(&l, err);
	if (r)
		return r;
	r = load_record(&l, &ref, err);
	release(&l);
	return r ? r : get_commit(&l, ref.data, NULL, ret, err);
}

int hub_index_find(const struct hub_index *index, const struct hub_repo *repo, struct err *err)
{
	CLEANUP(hub_commit_unref) struct hub_commit *commit = NULL;
	int r = check_patterns(index, repo, err);

	return r || has_saved_commits(index, repo)
		       ? r
		       : hub_index_resolve(index, repo, HUB_DEFAULT_REVISION, &commit, err);
}

int hub_index_each(const struct hub_index *index, const struct hub_repo *repo,
		   int (*visit)(void *ctx, const char *name), void *ctx)
{
	const struct record_key key = key_of(index, repo ? repo->directory : "", repo ? "/commits" : "", "");

	return hub_records_each(index->dataset, key.name, visit, ctx);
}

void hub_index_expire(struct node_dataset *d)
{
	times_of(d)->expired_ns = clock_wall_ns();
	times_of(d)->retry_ns = 0;
}
