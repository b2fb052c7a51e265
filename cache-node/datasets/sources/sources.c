/*
 * Creates the sources of a dataset's specs, and retries those that could not be created.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/snapshots.h"
#include "cache-node/datasets/sources/claim_root.h"
#include "cache-node/datasets/sources/sources.h"
#include "cache-node/sync/listed_commit.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/cache_options.h"
#include "common/dataset/table_roots.h"
#include "common/dataset/write_patterns.h"
#include "common/message.h"
#include "common/source/events/queue.h"
#include "common/source/links.h"

#define SOURCE_RETRY_NS  (2 * NS_PER_S)   /* after a source could not be made */
#define MOUNTER_RETRY_NS (20 * NS_PER_MS) /* while readers wait for the next mounter */
/* How long they wait. It is short, because a worker that takes over open files serves no later mount meanwhile. */
#define MOUNTER_WAIT_NS (6 * NS_PER_S)

struct sources {
	int64_t retry_ns; /* when to try again to create the sources; 0: never */
};

static struct sources *sources_of(const struct node_dataset *d)
{
	return d->parts[PART_SOURCES];
}

struct source_set *source_set_free(struct source_set *set, struct cache *cache)
{
	succession_unlink(set);
	while (set) {
		struct source_set *older = set->older;
		if (set->message)
			larder__v1__dataset__free_unpacked(set->message, NULL);
		for (size_t i = 0; set->spec && i < set->spec->source_count; i++) {
			if (set->read[i])
				cache_source_gone(cache, set->read[i]);
			(void)source_free(set->read[i]);
			(void)source_free(set->list[i]);
			(void)mem_free(set->domains[i]);
		}
		(void)source_free(set->queue);
		(void)dataset_free(set->spec);
		(void)mem_free(set);
		set = older;
	}
	return NULL;
}

/* Tells a Hugging Face source at which commits the retained versions listed a file. */
static size_t find_commits(void *ctx, const char *key, const struct validator *content, struct hf_commit *ret,
			   size_t max)
{
	const struct source_place *at = ctx;
	const struct source_set *set = at->set;
	struct node_dataset *d = at->dataset;
	struct catalog_head *versions = NULL;
	size_t version_count = 0, count = 0;

	(void)!catalog_versions(d->all->config.catalog, d->name, &versions, &version_count);
	for (size_t i = 0; i < version_count && count < max; i++) {
		CLEANUP(manifest_free) struct manifest *m = NULL;
		if (versions[i].config != set->config ||
		    dataset_open_manifest(d, &versions[i].root, &m) != 0 ||
		    !listed_commit_has_file(m, set->spec, at->index, key, content))
			continue;
		ret[count] = listed_commit_get(m, set->spec, at->index);
		count += ret[count].id[0] != '\0';
	}
	(void)mem_free(versions);
	return count;
}

static int configure_source(struct node_dataset *d, const struct dataset *spec, size_t i,
			    const struct source_credential *credential, struct source_config *c, int *root_fd,
			    struct err *err)
{
	const struct dataset_source *s = &spec->sources[i];

	dataset_source_config(s, NULL, NULL, c);
	c->credential = *credential;
	c->write_scope = spec->write.enabled;
	c->write_bandwidth = spec->write.bandwidth;
	c->party = d->number + 1;
	c->without_hedging = d->all->config.without_hedging;
	if (s->kind == SOURCE_PVC && s->setting[SOURCE_ACCOUNT])
		return claim_root_delegate(d->all->config.mounter, spec->namespace_, s, c, err);
	if (s->kind == SOURCE_PVC) {
		int r = claim_root_open(d->all->config.mounter, spec->namespace_, s, root_fd, err);
		c->file.root_fd = *root_fd;
		return r;
	}
	if (s->kind != SOURCE_FILE)
		return 0;
	int r = mounter_root_open(d->all->config.mounter, s->file.path, root_fd, err);
	c->file.root_fd = *root_fd;
	c->file.writable = cache_options_allow_writes(d->all->config.options, s->file.path);
	return r;
}

/* Both locks are held. */
static int make_source(struct node_dataset *d, struct source_set *set, size_t i,
		       const struct source_credential *credential, struct err *err)
{
	CLEANUP(fd_close) int root_fd = -1;
	struct source_config c;
	char text[256], label[512];

	(void)dataset_source_text(&set->spec->sources[i], text, sizeof text);
	(void)snprintf(label, sizeof label, "%s source %zu (%s)", d->name, i, text);
	int r = configure_source(d, set->spec, i, credential, &c, &root_fd, err);
	if (r)
		return err_wrap(err, r, "%s", label);
	c.label = label;
	c.observer = dataset_health_observer(d, i, false);
	if (!set->read[i] && (r = source_new(d->all->config.read_loop, &c, &set->read[i], err)) == 0 &&
	    set->spec->sources[i].kind == SOURCE_HF) {
		set->places[i] = (struct source_place){d, set, i};
		hf_set_commit_finder(set->read[i], find_commits, &set->places[i]);
	}
	c.observer = dataset_health_queue_observer(d);
	if (!r && set == d->set && !set->queue && set->spec->sync.queue && dataset_follows_events(set->spec))
		r = queue_source_new(d->all->config.sync_loop, &c, set->spec->sync.queue, &set->queue, err);
	c.observer = dataset_health_observer(d, i, true);
	succession_link(d);
	return r || set != d->set ? r : source_new(d->all->config.sync_loop, &c, &set->list[i], err);
}

struct stored_secret *secrets_find(struct datasets *all, const char *namespace_, const char *name)
{
	list_for_each (l, &all->secrets) {
		struct stored_secret *s = LIST_ENTRY(l, struct stored_secret, link);
		if (strcmp(s->secret->namespace_, namespace_) == 0 && strcmp(s->secret->name, name) == 0)
			return s;
	}
	return NULL;
}

/* @name may be NULL. Returns 0, or -EAGAIN with a message. datasets.lock is held. */
static int find_secret(struct datasets *all, const char *namespace_, const char *name,
		       const struct secret **ret, struct err *err)
{
	const struct stored_secret *stored = name ? secrets_find(all, namespace_, name) : NULL;

	if (!stored && dataset_account_of(name))
		return err_set(
			err, -EAGAIN,
			"waiting for the operator to get credentials for service account %s/%s; see the Dataset's conditions",
			namespace_, dataset_account_of(name));
	if (name && !stored)
		return err_set(err, -EAGAIN, "waiting for Secret %s/%s", namespace_, name);
	*ret = stored ? stored->secret : NULL;
	return 0;
}

int sources_credential(struct datasets *all, const struct source_set *set, size_t i,
		       struct source_credential *ret, struct err *err)
{
	const struct dataset_source *s = &set->spec->sources[i];
	const struct secret *secret = NULL, *ca = NULL;
	int r = find_secret(all, set->spec->namespace_, s->secret, &secret, err);

	if (r == 0)
		r = find_secret(all, set->spec->namespace_, s->s3.ca_secret, &ca, err);
	if (r)
		return r;
	struct source_config c;
	dataset_source_config(s, secret, ca, &c);
	*ret = c.credential;
	return 0;
}

/* Whether creating source @i failed with @r only because the mounter is down, and readers should still wait. The mounter is down
 * briefly after each upgrade or crash, and readers must not notice that. */
static bool awaits_mounter(struct source_set *set, size_t i, int r)
{
	const struct dataset_source *s = &set->spec->sources[i];
	int64_t now = clock_mono_ns();

	if ((s->kind != SOURCE_FILE && s->kind != SOURCE_PVC) || (r != -ENOTCONN && r != -ECONNRESET))
		set->mounter_due_ns = 0;
	else if (!set->mounter_due_ns)
		set->mounter_due_ns = now + MIN(s->timeout_ns, MOUNTER_WAIT_NS);
	return now < set->mounter_due_ns;
}

/* Like make_source(). Open files switch to the new source, because it may have a corrected proxy or CA. */
static int make_newest(struct node_dataset *d, size_t i, const struct source_credential *credential,
		       struct err *err)
{
	const struct source_set *set = d->set;
	int r = make_source(d, d->set, i, credential, err);

	for (const struct source_set *older = set->older; older && !r; older = older->older)
		if (older->config == set->config && older->read[i] &&
		    strcmp(older->domains[i], set->domains[i]) == 0)
			cache_source_follows(d->all->config.cache, set->read[i], older->read[i]);
	return r;
}

/* Source @failed could not be created, but the files of the later sources must still be readable. */
static void make_later_ones(struct node_dataset *d, size_t failed)
{
	for (size_t i = failed + 1; i < d->set->spec->source_count; i++) {
		struct source_credential credential;
		struct err err = {0};
		if (!d->set->list[i] && sources_credential(d->all, d->set, i, &credential, &err) == 0)
			(void)make_newest(d, i, &credential,
					  &err); /* the status shows only the first error */
	}
	dataset_wake(d);
}

void sources_make(struct node_dataset *d)
{
	struct source_set *set = d->set;
	struct err err = {0};

	sources_of(d)->retry_ns = 0;
	for (size_t i = 0; i < set->spec->source_count; i++) {
		struct source_credential credential;
		if (sources_credential(d->all, set, i, &credential, &err)) {
			(void)snprintf(d->message_text, sizeof d->message_text, "%s", err.text);
			set->mounter_due_ns = 0;
			make_later_ones(d, i);
			return;
		}
		if (set->list[i])
			continue;
		int r = make_newest(d, i, &credential, &err);
		if (r) {
			(void)snprintf(d->message_text, sizeof d->message_text, "%s", err_words(&err, r));
			d->last_error = r;
			d->phase = LARDER__V1__DATASET_STATUS__PHASE__FAILED;
			sources_of(d)->retry_ns =
				clock_mono_ns() +
				(awaits_mounter(set, i, r) ? MOUNTER_RETRY_NS : SOURCE_RETRY_NS);
			make_later_ones(d, i);
			return;
		}
	}
	d->sources_ready = true;
	set->mounter_due_ns = 0;
	d->last_error = 0;
	d->message_text[0] = 0;
	if (d->head.version)
		d->phase = LARDER__V1__DATASET_STATUS__PHASE__READY;
	dataset_notify(d, DATASET_SOURCES_READY);
}

int sources_make_private(struct node_dataset *d, const struct source_set *set, size_t i, const char *label,
			 struct source **ret, struct source **ret_queue, struct err *err)
{
	CLEANUP(fd_close) int root_fd = -1;
	struct source_credential credential;
	struct source_config c;

	LOCK_GUARD(&d->all->lock);
	int r = sources_credential(d->all, set, i, &credential, err);
	if (r || (r = configure_source(d, set->spec, i, &credential, &c, &root_fd, err)) != 0)
		return r;
	c.label = label;
	if (i == 0 && set->spec->sync.queue && dataset_follows_events(set->spec))
		r = queue_source_new(d->all->config.sync_loop, &c, set->spec->sync.queue, ret_queue, err);
	return r ? r : source_new(d->all->config.sync_loop, &c, ret, err);
}

int node_dataset_open_destination(struct node_dataset *d, const struct snapshot_policy *policy,
				  struct source **ret, struct err *err)
{
	CLEANUP(fd_close) int root_fd = -1;
	struct source_credential credential;
	struct source_config c;
	char label[256];

	(void)dataset_source_text(policy->store->sources, label, sizeof label);
	LOCK_GUARD(&d->all->lock);
	int r = sources_credential(d->all, &(struct source_set){.spec = policy->store}, 0, &credential, err);
	if (r || (r = configure_source(d, policy->store, 0, &credential, &c, &root_fd, err)) != 0)
		return err_wrap(err, r, "%s", label);
	c.label = label;
	c.party = SHARE_BACKGROUND;
	return source_new(d->all->config.read_loop, &c, ret, err);
}

void node_dataset_renew_destination(struct node_dataset *d, const struct snapshot_policy *policy,
				    struct source *s, uint64_t *generation)
{
	const char *name = policy->store->sources->secret;
	struct source_credential credential;

	LOCK_GUARD(&d->all->lock);
	const struct stored_secret *secret =
		name ? secrets_find(d->all, policy->store->namespace_, name) : NULL;
	if (secret && secret->message->generation != *generation &&
	    sources_credential(d->all, &(struct source_set){.spec = policy->store}, 0, &credential, NULL) ==
		    0 &&
	    source_set_credential(s, &credential) == 0)
		*generation = secret->message->generation;
}

/* Takes @spec and @message on success. Returns 0 or -ENOMEM. */
static int wrap_spec(struct dataset *spec, Larder__V1__Dataset *message, struct source_set **ret)
{
	struct source_set *set = write_patterns_resolve(spec) == 0 ? mem_calloc(1, sizeof *set) : NULL;

	if (!set)
		return -ENOMEM;
	for (size_t i = 0; i < spec->source_count; i++) {
		set->domains[i] = dataset_trust_domain(spec, i);
		if (set->domains[i])
			continue;
		while (i > 0)
			(void)mem_free(set->domains[--i]);
		(void)mem_free(set);
		return -ENOMEM;
	}
	if (spec->freshness.for_tables) /* without the memory, every file is checked */
		spec->freshness.tables = table_roots_new();
	set->spec = spec;
	set->message = message;
	set->config = dataset_config_hash(spec);
	*ret = set;
	return 0;
}

int source_set_new(const Larder__V1__Dataset *message, struct source_set **ret, struct err *err)
{
	struct dataset *spec = NULL;
	int r = dataset_from_message(message, &spec, err);

	if (r)
		return r;
	Larder__V1__Dataset *copy = message_copy(&message->base);
	if (copy && wrap_spec(spec, copy, ret) == 0)
		return 0;
	(void)message_free((ProtobufCMessage *)copy);
	(void)dataset_free(spec);
	return err_set(err, -ENOMEM, "out of memory");
}

/* node_dataset.lock is held, and is released briefly because datasets.lock comes first. */
static void lock_all(struct node_dataset *d)
{
	(void)pthread_mutex_unlock(&d->lock);
	(void)pthread_mutex_lock(&d->all->lock);
	(void)pthread_mutex_lock(&d->lock);
}

/* Creates source @i of a replaced spec, for reads. node_dataset.lock is held, and released meanwhile. */
static int make_older(struct node_dataset *d, struct source_set *set, size_t i, struct err *err)
{
	for (;;) {
		struct source_credential credential;

		lock_all(d);
		int r = sources_credential(d->all, set, i, &credential, err);
		if (!r && !set->read[i])
			r = make_source(d, set, i, &credential, err);
		(void)pthread_mutex_unlock(&d->all->lock);
		if (!awaits_mounter(set, i, r) || dataset_is_stopped(d))
			return r;
		clock_cond_wait_until(&d->changed, &d->lock, clock_mono_ns() + MOUNTER_RETRY_NS);
	}
}

int sources_find(struct node_dataset *d, uint64_t config, size_t i, struct source_set **ret, struct err *err)
{
	struct source_set *set = *ret = sources_of_config(d, config);

	if (!set || i >= set->spec->source_count)
		return err_set(err, -ESTALE,
			       "the sources that this version of %s was listed from are not known", d->name);
	while (set == d->set && !set->read[i] && !dataset_is_stopped(d) &&
	       clock_mono_ns() < set->mounter_due_ns)
		clock_cond_wait_until(&d->changed, &d->lock, set->mounter_due_ns);
	int r = !set->read[i] && set != d->set ? make_older(d, set, i, err) : 0;
	if (!r && !set->read[i])
		return err_set(err, -EIO, "source %zu of %s is unavailable: %s", i, d->name, d->message_text);
	return r;
}

static int64_t retry_due_ns(const struct node_dataset *d)
{
	return d->sources_ready ? TASK_NEVER : due_or_never(sources_of(d)->retry_ns);
}

static void retry(struct node_dataset *d)
{
	lock_all(d);
	if (!dataset_is_stopped(d) && !d->sources_ready)
		sources_make(d);
	(void)pthread_mutex_unlock(&d->all->lock);
}

static void destroy(struct node_dataset *d)
{
	(void)source_set_free(d->set, d->all->config.cache);
}

const struct dataset_part sources_part = {
	.size = sizeof(struct sources), .due_ns = retry_due_ns, .run = retry, .destroy = destroy};
