#include "metadata/master/figures.h"

#include <errno.h>
#include <pthread.h>

#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/monitor/monitor.h"

#define BEHIND_MAX 1024u /* entries that are committed and not applied here */

struct figures {
	struct tls *tls;
	struct monitor *monitor;
	pthread_mutex_t lock;  /* of the following */
	struct node_status is; /* all zero while its disk is empty */
	struct shards_health shards;
};

void figures_note(struct figures *f, const struct node_status *is, struct shards_health shards)
{
	(void)pthread_mutex_lock(&f->lock);
	f->is = *is;
	f->shards = shards;
	(void)pthread_mutex_unlock(&f->lock);
}

static struct node_status last_noted(struct figures *f)
{
	(void)pthread_mutex_lock(&f->lock);
	const struct node_status is = f->is;
	(void)pthread_mutex_unlock(&f->lock);
	return is;
}

static struct shards_health shards_of(struct figures *f)
{
	LOCK_GUARD(&f->lock);
	return f->shards;
}

static const char *unready(void *ctx)
{
	const struct node_status is = last_noted(ctx);
	bool votes = false;

	for (uint32_t i = 0; i < is.members.count; i++)
		votes = votes || (is.members.m[i].id == is.raft.id && !is.members.m[i].learner);
	if (!votes || is.raft.repairing || shards_of(ctx).joining)
		return "this master is not a voter yet\n";
	if (is.raft.leader == RAFT_NOBODY)
		return "no leader\n";
	return is.applied + BEHIND_MAX < is.raft.commit ? "this master is behind the others\n" : NULL;
}

static void fill(void *ctx, struct page *p)
{
	struct figures *f = ctx;
	const struct node_status is = last_noted(f);
	const struct shards_health shards = shards_of(f);

	page_single(p, "master_has_leader", "gauge", "1 if this master knows the leader.",
		    is.raft.leader != RAFT_NOBODY);
	page_single(p, "master_is_leader", "gauge", "1 if this master is the leader.",
		    is.raft.role == RAFT_LEADER);
	page_single(p, "master_term", "gauge", "Current Raft term.", is.raft.term);
	page_single(p, "master_members", "gauge", "Masters in the group, including learners.",
		    is.members.count);
	page_single(p, "master_committed_index", "gauge", "Index of the last committed entry.",
		    is.raft.commit);
	page_single(p, "master_applied_index", "gauge", "Index of the last applied entry.", is.applied);
	page_single(p, "master_disk_full", "gauge", "1 if the disk is nearly too full for new entries.",
		    is.disk_full);
	page_single(
		p, "master_state_differs", "gauge",
		"1 if another master's state differed at the same entry, in the registry or a data group.",
		is.differs_from || shards.differing);
	page_single(p, "master_data_groups", "gauge", "Raft groups for writable datasets.", shards.groups);
	page_single(p, "master_data_groups_unavailable", "gauge",
		    "Data groups whose replica here has stopped or has no leader.",
		    shards.stopped + shards.leaderless);
	page_single(p, "master_data_group_max_bytes", "gauge", "State size of the largest data group.",
		    shards.largest_bytes);
	page_single(p, "master_data_group_limit_bytes", "gauge",
		    "Limit on the metadata of one Dataset in that group.", shards.limit_bytes);
	page_single(p, "certificate_end_timestamp_seconds", "gauge",
		    "Expiry time of the certificate of this master or node.", (uint64_t)tls_expiry_s(f->tls));
}

int figures_new(const char *address, struct tls *tls, struct figures **ret, struct err *err)
{
	struct figures *f = mem_calloc(1, sizeof *f);

	if (!f)
		return err_set(err, -ENOMEM, "out of memory");
	f->tls = tls;
	(void)pthread_mutex_init(&f->lock, NULL);
	int r = monitor_new(&(struct monitor_config){address, "larder-master", fill, unready, f}, &f->monitor,
			    err);
	if (r)
		(void)figures_free(f);
	else
		*ret = f;
	return r;
}

struct figures *figures_free(struct figures *f)
{
	if (!f)
		return NULL;
	(void)monitor_free(f->monitor);
	(void)pthread_mutex_destroy(&f->lock);
	return mem_free(f);
}
