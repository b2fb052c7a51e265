/*
 * The calls that need a version of a dataset. The first use on a node may have to wait for a listing or for a large manifest.
 */
#include "cache-node/datasets/tags.h"
#include "cache-node/datasets/versions/versions.h"

#define ATTACH_NS      (10 * NS_PER_S)   /* how long a first use without a deadline waits for a manifest */
#define CLIENT_POLL_NS (200 * NS_PER_MS) /* between checks whether a client has disconnected */

/* What ends a wait early. */
struct wait_limit {
	int64_t deadline_ns;
	struct cancel_token *cancel;     /* may be NULL */
	bool (*is_abandoned)(void *ctx); /* may be NULL */
	void *ctx;
};

/* Waits for a change of @d. Returns 0, -ETIMEDOUT or -ECANCELED. The lock is held, as for the next two. */
static int wait_for_change(struct node_dataset *d, const struct wait_limit *limit)
{
	int64_t now_ns = clock_mono_ns();

	if (now_ns >= limit->deadline_ns)
		return -ETIMEDOUT;
	if (dataset_is_stopped(d) || (limit->is_abandoned && limit->is_abandoned(limit->ctx)))
		return -ECANCELED;
	int64_t until_ns = MIN(limit->deadline_ns, limit->is_abandoned ? now_ns + CLIENT_POLL_NS : INT64_MAX);
	return cancel_cond_wait(limit->cancel, &d->changed, &d->lock, until_ns) ? 0 : -ECANCELED;
}

/* From its first use on, this node fetches the dataset's manifests whatever their size. */
static void begin_use(struct node_dataset *d)
{
	if (d->detached && !d->used)
		following_request(d);
	d->used = true;
}

static int not_attached(const struct node_dataset *d, struct err *err)
{
	return err_set(
		err, -EAGAIN,
		"this node is still fetching the listing of %s (%llu files) from the masters; try again",
		d->name, (unsigned long long)d->stats.files);
}

/* Begins a use, and waits for the manifest unless the masters are failing. Returns 0, or -EAGAIN with a message. */
static int attach(struct node_dataset *d, struct err *err)
{
	const struct wait_limit limit = {.deadline_ns = clock_mono_ns() + ATTACH_NS};

	LOCK_GUARD(&d->lock);
	begin_use(d);
	while (d->detached && !following_is_failing(d) && wait_for_change(d, &limit) == 0)
		;
	return d->detached ? not_attached(d, err) : 0;
}

int node_dataset_version(struct node_dataset *d, uint64_t version, struct catalog_head *ret, struct err *err)
{
	int r = attach(d, err);

	if (r)
		return r;
	(void)pthread_mutex_lock(&d->lock);
	r = versions_get(d, version, ret, err);
	(void)pthread_mutex_unlock(&d->lock);
	return r;
}

int node_dataset_await_version(struct node_dataset *d, uint64_t version, int64_t deadline_ns,
			       struct catalog_head *ret, struct err *err)
{
	const struct wait_limit limit = {.deadline_ns = deadline_ns};

	LOCK_GUARD(&d->lock);
	begin_use(d);
	while ((d->detached || d->head.version < version) && wait_for_change(d, &limit) == 0)
		;
	return d->detached ? not_attached(d, err) : versions_get(d, version, ret, err);
}

int node_dataset_versions(struct node_dataset *d, struct catalog_head **ret, size_t *ret_count,
			  uint64_t *ret_pinned)
{
	int r = attach(d, NULL);

	if (r)
		return r;
	(void)pthread_mutex_lock(&d->lock);
	*ret_pinned = d->set->spec->version;
	(void)pthread_mutex_unlock(&d->lock);
	return catalog_versions(d->all->config.catalog, d->name, ret, ret_count);
}

int node_dataset_open(struct node_dataset *d, const struct hash256 *root, struct manifest **ret,
		      struct err *err)
{
	int r = attach(d, err);

	return r ? r : catalog_open(d->all->config.catalog, d->name, root, ret, err);
}

int node_dataset_head(struct node_dataset *d, struct catalog_head *ret, struct err *err)
{
	(void)pthread_mutex_lock(&d->lock);
	int r = versions_shown(d, ret, err);
	(void)pthread_mutex_unlock(&d->lock);
	return r;
}

/* Whether @r is an error that waiting will not resolve. */
static bool is_permanent(int r)
{
	return r && r != -ERR_UNREACHABLE && r != -ETIMEDOUT && r != -EAGAIN && r != -ERR_CONFLICT &&
	       r != -ERR_LEASE_LOST && r != -ERR_NOT_LEADER;
}

static int wait_for_head(struct node_dataset *d, const struct wait_limit *limit, struct catalog_head *ret,
			 struct err *err)
{
	LOCK_GUARD(&d->lock);
	begin_use(d);
	for (;;) {
		int r = d->detached ? not_attached(d, err) : versions_shown(d, ret, err);
		/* With a head, the error means that the pinned version is not retained. */
		if (!r || (!d->detached && d->head.version && !syncing_status(d).is_requested))
			return r;
		if (dataset_is_stopped(d))
			return err_set(err, -ENOENT, "%s is being deleted", d->name);
		r = is_permanent(d->last_error) ? d->last_error : wait_for_change(d, limit);
		if (r)
			return r;
	}
}

static int wait_for_sources(struct node_dataset *d, const struct wait_limit *limit, struct err *err)
{
	struct catalog_head head;
	int r = wait_for_head(d, limit, &head, err);

	LOCK_GUARD(&d->lock);
	while (!r && !d->sources_ready)
		if ((r = wait_for_change(d, limit)) != 0)
			(void)err_set(err, r, "%s", d->message_text);
	return r;
}

int node_dataset_wait(struct node_dataset *d, int64_t deadline_ns, bool (*stop)(void *ctx), void *ctx,
		      struct catalog_head *ret, struct err *err)
{
	return wait_for_head(d, &(struct wait_limit){deadline_ns, NULL, stop, ctx}, ret, err);
}

int node_dataset_wait_sources(struct node_dataset *d, int64_t deadline_ns, bool (*stop)(void *ctx), void *ctx,
			      struct err *err)
{
	return wait_for_sources(d, &(struct wait_limit){deadline_ns, NULL, stop, ctx}, err);
}

int datasets_wait_ready(struct datasets *all, const char *full_name, int64_t deadline_ns,
			struct cancel_token *cancel, struct node_dataset **ret, struct err *err)
{
	(void)pthread_mutex_lock(&all->lock);
	while (!datasets_find_locked(all, full_name) && clock_mono_ns() < deadline_ns &&
	       cancel_cond_wait(cancel, &all->changed, &all->lock, deadline_ns))
		;
	(void)pthread_mutex_unlock(&all->lock);
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, full_name);
	if (!d)
		return err_set(err, -ENOENT, "there is no dataset %s on this node", full_name);
	int r = wait_for_sources(d, &(struct wait_limit){.deadline_ns = deadline_ns, .cancel = cancel}, err);
	if (!r)
		*ret = TAKE(d);
	return r;
}
