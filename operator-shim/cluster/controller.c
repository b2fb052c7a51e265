/*
 * Life: wait for the Lease -> list all -> work until a signal, or until the Lease is lost. Nothing waits for the masters: what
 * needs them fails at once while they are away, and is due again when they are back.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/monitor/monitor.h"
#include "operator-shim/cluster/internal.h"

#define CALL_NS      (3 * NS_PER_S)
#define TICK_NS      NS_PER_S
#define TICK_NODE_NS (2 * NS_PER_MS) /* more for each */
#define STANDBY_MS   100             /* between looks at the Lease; less at first, when it may be free */
#define GROUP_NS     (30 * NS_PER_S)
#define HOMES_NS     (30 * NS_PER_S) /* from its beginning, or from when the masters are back */
#define BACKUPS_NS   (30 * NS_PER_S)
#define RAFT_PORT    "7069"

/* ---- the masters ---- */

static void note_masters(struct controller *c, int r, const struct err *why)
{
	if (r && !c->masters_away.code)
		log_write(LOG_WARN, "the masters are unreachable", LOG_STR("why", err_words(why, r)), NULL);
	if (!r != !c->masters_away.code)
		for (enum kind kind = KIND_DATASET; kind <= KIND_CACHE_NODE; kind++)
			store_want(c->store, kind, NULL);
	c->masters_away = (struct err){0};
	if (r)
		(void)err_set(&c->masters_away, -ERR_UNREACHABLE, "the masters are unreachable: %s",
			      err_words(why, r));
	if (r)
		c->homes_ns = clock_mono_ns() + HOMES_NS;
	c->figures.masters_answer = !r;
}

static int64_t time_left_ns(void *ctx)
{
	const struct controller *c = ctx;

	return lease_left_ns(c->lease);
}

int ask_masters(struct controller *c, const char *method, ProtobufCMessage *q,
		const ProtobufCMessageDescriptor *type, ProtobufCMessage **ret, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct err why = {0};

	if (c->masters_away.code)
		return err_set(err, c->masters_away.code, "%s", c->masters_away.text);
	if (lease_left_ns(c->lease) < CALL_NS)
		return err_set(err, -ERR_LEASE_LOST, "this operator may have lost the leader Lease");
	int r = masters_ask(c->masters, method, q, type, CALL_NS, &reply, &why);
	if (masters_gave_no_answer(r))
		note_masters(c, r, &why);
	if (!r && ret)
		*ret = TAKE(reply);
	return r ? err_set(err, r, "%s", err_words(&why, r)) : 0;
}

/* A list may be stale, and the cache of a dataset is dear. One whose spec is refused stays as well. */
static bool is_gone(void *ctx, const char *namespace_, const char *name)
{
	struct controller *c = ctx;
	const struct key k = key_of(KIND_DATASET, namespace_, name);
	CLEANUP(kube_json_free) cJSON *there = NULL;

	return !store_has(c->store, &k) && api_get(c, &k, &there, NULL) == -ENOENT;
}

static void on_ends_soon(UNUSED void *owner, int64_t left_s, const struct err *why)
{
	log_write(LOG_WARN, "cannot renew the certificate", LOG_INT("seconds", left_s),
		  LOG_STR("why", why->text), NULL);
}

/* What was made stays for the next try. */
static int connect_all(struct controller *c, struct err *err)
{
	const struct operator_config *o = c->config;
	const struct certify_config certify = {.masters = o->masters,
					       .desks = o->desks,
					       .token = o->token,
					       .dir_fd = c->identity_fd,
					       .authorities = o->authorities,
					       .by_token = true,
					       .ends_soon = on_ends_soon};
	int r = c->tls || !o->token ? 0 : certify_first(&certify, 0, err);

	if (!r && !c->tls)
		r = tls_open(o->identity, &c->tls, err);
	if (!r && o->token && !c->certify)
		r = certify_new(&certify, c->tls, &c->certify);
	if (!r && !c->masters)
		r = masters_new(&(struct masters_config){.addresses = o->masters, .tls = c->tls}, &c->masters,
				err);
	if (!r &&
	    (r = teller_new(c->masters, c->kube, c->reconcile, (uint64_t)clock_wall_ns(), &c->teller)) == 0) {
		teller_asks_first(c->teller, time_left_ns, is_gone, c);
		teller_set_guard(c->teller, &retention_guard);
	}
	return r;
}

/* One step towards master @number, at the host of @address, having a vote. 0: it has. */
static int admit_master(struct controller *c, const Larder__V1__GroupReply *group, uint64_t number,
			const char *address, struct err *err)
{
	Larder__V1__ChangeMemberRequest q = LARDER__V1__CHANGE_MEMBER_REQUEST__INIT;
	const char *colon = strrchr(address, ':');
	CLEANUP(free_str)
	char *raft = mem_printf("%.*s:" RAFT_PORT, colon ? (int)(colon - address) : 0, address);

	q.kind = LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD;
	for (size_t i = 0; i < group->n_members; i++) {
		const Larder__V1__Member *m = group->members[i];
		if (m->id == number && (!m->learner || !m->reached)) /* a promotion would only wait */
			return m->learner ? -EAGAIN : 0;
		if (m->id == number)
			q.kind = LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__PROMOTE;
	}
	if (lease_left_ns(c->lease) < TICK_NS)
		return -EAGAIN;
	q.member = number;
	q.raft_address = raft;
	int r = raft ? masters_tell(c->masters, "ChangeMember", &q.base, TICK_NS, err) : -ENOMEM;
	if (!r)
		log_write(LOG_INFO,
			  q.kind == LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD
				  ? "added a master as a learner"
				  : "promoted a master to voter",
			  LOG_INT("master", number), NULL);
	return r ? r : -EAGAIN;
}

/* A group is born as one master; those of a StatefulSet wait to be added. */
static void grow_group(struct controller *c)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	CLEANUP(message_free) ProtobufCMessage *group = NULL;
	bool is_whole =
		ask_masters(c, "Group", &q.base, &larder__v1__group_reply__descriptor, &group, NULL) == 0;

	for (size_t i = 0; group && c->config->masters[i]; i++) {
		struct err err = {0};
		int r = admit_master(c, (const void *)group, i + 1, c->config->masters[i], &err);
		if (r && !masters_gave_no_answer(r))
			log_write(LOG_WARN, "cannot add a master", LOG_INT("master", i + 1),
				  LOG_STR("why", err_words(&err, r)), NULL);
		is_whole = is_whole && !r;
	}
	c->group_ns = clock_mono_ns() + (is_whole ? GROUP_NS : 0);
}

static uint64_t count_draining(const struct fleet *f)
{
	uint64_t count = 0;

	for (const struct fleet_node *n = f->nodes; n < f->nodes + f->count; n++)
		count += n->member->live && n->report && n->report->node->draining &&
			 !n->report->node->writes_drained;
	return count;
}

static void tick(struct controller *c)
{
	struct err err = {0};
	int r = c->teller ? 0 : connect_all(c, &err);

	if (!r) {
		(void)!tls_refresh(c->tls, NULL); /* files that do not fit yet do at the next look */
		r = fleet_refresh(&c->fleet, c->masters, c->store, &err);
	}
	note_masters(c, r, &err);
	c->nodes_are_due = c->nodes_are_due || c->fleet.has_news;
	c->fleet.has_news = false;
	if (!r && c->config->adds_masters && clock_mono_ns() >= c->group_ns)
		grow_group(c);
	uint64_t cluster = c->teller ? teller_cluster(c->teller) : 0;
	if (cluster && cluster != c->cluster && grants_sweep(c, NULL) == 0) {
		c->cluster = cluster;
		c->jobs_are_due = true;
		store_want(c->store, KIND_GRANT, NULL);
		store_want(c->store, KIND_VOLUME, NULL); /* see is_stranded() */
	}
	if (c->jobs_are_due)
		c->jobs_are_due = operations_sweep(c, NULL) != 0;
	const struct store_counts n = store_count(c->store);
	c->figures.datasets = n.datasets;
	c->figures.unready = n.unready;
	c->figures.retained = (uint64_t)cJSON_GetArraySize(retention_datasets(c));
	c->figures.nodes = c->fleet.count;
	c->figures.live = c->fleet.live;
	c->figures.draining = count_draining(&c->fleet);
	c->fleet_ns = clock_mono_ns() + TICK_NS + (int64_t)c->fleet.count * TICK_NODE_NS;
}

/* ---- work ---- */

struct memo *memo_of(struct controller *c, enum kind kind, const cJSON *object)
{
	const struct key k = key_of_object(kind, object);
	struct memo *m = store_memo(c->store, &k);

	CHECK(m);
	if (strncmp(m->uid, json_text(object, "metadata.uid"), sizeof m->uid - 1) != 0) {
		if (m->uid[0] && (kind == KIND_LOAD || kind == KIND_EVICT))
			c->jobs_are_due = true;
		(void)mem_free(m->homes);
		cJSON_Delete(m->loads);
		*m = (struct memo){0};
		(void)snprintf(m->uid, sizeof m->uid, "%s", json_text(object, "metadata.uid"));
	}
	return m;
}

/* What else may have to change with it. */
static void want_others(struct controller *c, const struct work *w)
{
	enum kind kind = w->key.kind;
	bool is_volume = kind == KIND_VOLUME || kind == KIND_CLAIM;

	if (is_volume || kind == KIND_CLASS)
		store_want(c->store, KIND_DATASET,
			   strcmp(w->dataset, SEVERAL_DATASETS) == 0 ? NULL : w->dataset);
	if (is_volume || kind == KIND_CLASS || (kind == KIND_DATASET && (!w->object || !w->memo->read)))
		store_want(c->store, KIND_GRANT, w->dataset);
	uint64_t generation = json_number(w->object, "metadata.generation");
	if (kind == KIND_DATASET && (!w->object || w->memo->volumes_generation != generation))
		store_want(c->store, KIND_VOLUME, w->dataset);
	if (kind == KIND_DATASET && w->object)
		w->memo->volumes_generation = generation;
	c->nodes_are_due = c->nodes_are_due || kind == KIND_VOLUME || kind == KIND_NODE ||
			   (!w->object && kind != KIND_COMPLAINT && kind != KIND_GATED_POD);
}

static void work_on(struct controller *c, struct work *w)
{
	static int (*const reconcilers[KINDS])(struct controller *, struct work *, struct err *) = {
		[KIND_DATASET] = reconcile_dataset,
		[KIND_QUOTA] = reconcile_quota,
		[KIND_GRANT] = reconcile_grant,
		[KIND_LOAD] = reconcile_operation,
		[KIND_EVICT] = reconcile_operation,
		[KIND_CACHE_NODE] = reconcile_cache_node,
		[KIND_VOLUME] = reconcile_volume,
		[KIND_COMPLAINT] = reconcile_complaint,
		[KIND_DAEMON_SET] = reconcile_daemon_set,
		[KIND_GATED_POD] = reconcile_gated_pod,
		[KIND_NODE] = reconcile_startup_taint,
		[KIND_PROVISIONED_CLAIM] = reconcile_provisioned_claim};
	char task[sizeof w->key + 16];
	struct err err = {0};

	if (w->object)
		(void)memo_of(c, w->key.kind, w->object);
	want_others(c, w);
	int r = reconcilers[w->key.kind] ? reconcilers[w->key.kind](c, w, &err) : 0;
	(void)snprintf(task, sizeof task, "%d/%s/%s", (int)w->key.kind, w->key.namespace_, w->key.name);
	blocked_end_task(c, task);
	c->figures.reconciles++;
	c->figures.failures += r != 0;
	/* These only say that its next event is on the way. */
	if (r)
		log_write(r == -ERR_CONFLICT || r == -ENOENT ? LOG_DEBUG : LOG_WARN,
			  "reconcile failed; will retry", LOG_STR("kind", resources[w->key.kind].kind),
			  LOG_STR("namespace", w->key.namespace_), LOG_STR("name", w->key.name),
			  LOG_STR("why", err_words(&err, r)), NULL);
	store_done(c->store, w, r != 0, clock_mono_ns());
}

static void tend_nodes(struct controller *c)
{
	struct err err = {0};
	/* A new operator would take away what the last one set. Not for long: some homes are never known. */
	bool waits = clock_mono_ns() < c->homes_ns && store_count(c->store).homeless;
	int r = nodes_tend(c, !waits, &err);

	blocked_end_task(c, "nodes");
	c->nodes_are_due = r || waits;
	c->nodes_failures = r ? MIN(c->nodes_failures + 1, 5) : 0;
	c->nodes_ns = clock_mono_ns() + MAX(c->nodes_failures, 1) * TICK_NS;
	if (r && r != -ERR_CONFLICT)
		log_write(LOG_WARN, "cannot update CacheNodes or node labels; will retry",
			  LOG_STR("why", err_words(&err, r)), NULL);
}

/* Secrets are polled, because the operator may not watch them. */
static void update_s3_keys(struct controller *c)
{
	struct err err = {0};
	int r = s3_keys_reconcile(c, &err);

	blocked_end_task(c, "S3 keys");
	c->s3_ns = clock_mono_ns() + 10 * NS_PER_S;
	if (r)
		log_write(LOG_WARN, "cannot update the S3 keys; will retry",
			  LOG_STR("why", err_words(&err, r)), NULL);
}

static void update_drain_guards(struct controller *c)
{
	struct err err = {0};
	int r = drain_guards_reconcile(c, &err);

	blocked_end_task(c, "drain guards");
	c->guards_ns = clock_mono_ns() + 4 * (TICK_NS + (int64_t)c->fleet.count * TICK_NODE_NS);
	if (r && r != -ERR_CONFLICT)
		log_write(LOG_WARN, "cannot update the drain guard pods; will retry",
			  LOG_STR("why", err_words(&err, r)), NULL);
}

static void update_pool(struct controller *c)
{
	struct err err = {0};
	int r = pool_reconcile(c, &err);

	blocked_end_task(c, "pool");
	c->pool_ns = clock_mono_ns() + 4 * TICK_NS;
	if (r && r != -ERR_CONFLICT)
		log_write(LOG_WARN, "cannot update the pool on claims; will retry",
			  LOG_STR("why", err_words(&err, r)), NULL);
}

/* Helm cannot create an object together with its CRD. Once is enough, and the uninstall can then delete it. */
static void apply_snapshot_dataset(struct controller *c)
{
	struct err err = {0};
	int r = snapshot_users_apply_dataset(c, &err);

	blocked_end_task(c, "snapshots");
	c->snapshots_ns = r ? clock_mono_ns() + 4 * TICK_NS : INT64_MAX;
	if (r)
		log_write(LOG_WARN, "cannot apply the Dataset of csi.snapshots; will retry",
			  LOG_STR("why", err_words(&err, r)), NULL);
}

/* A CronJob that cannot be read counts as one that fails. */
static void look_at_backups(struct controller *c)
{
	const struct key k =
		key_of(KIND_CRON_JOB, key_of_dataset(c->config->lease).namespace_, "larder-backup");
	CLEANUP(kube_json_free) cJSON *job = NULL;
	int r = api_get(c, &k, &job, NULL);
	int64_t succeeded_ns = json_time(job, "status.lastSuccessfulTime");

	c->backups_ns = clock_mono_ns() + BACKUPS_NS;
	c->figures.backup_is_behind = r || succeeded_ns < json_time(job, "status.lastScheduleTime");
	if (!r)
		c->figures.backup_s = (uint64_t)(succeeded_ns / NS_PER_S);
}

/* Does what is due, and one object. Returns when more is. */
static int64_t turn(struct controller *c)
{
	int64_t next_ns;
	struct work w;

	if (clock_mono_ns() >= c->fleet_ns)
		tick(c);
	bool may_tell = !c->masters_away.code && lease_left_ns(c->lease);
	if (may_tell && clock_mono_ns() >= c->tell_ns)
		c->tell_ns = teller_run(c->teller, true, clock_mono_ns());
	if (c->nodes_are_due && clock_mono_ns() >= c->nodes_ns)
		tend_nodes(c);
	if (c->config->s3_endpoint && clock_mono_ns() >= c->s3_ns)
		update_s3_keys(c);
	if (clock_mono_ns() >= c->guards_ns)
		update_drain_guards(c);
	if (clock_mono_ns() >= c->pool_ns)
		update_pool(c);
	if (c->config->snapshots && clock_mono_ns() >= c->snapshots_ns)
		apply_snapshot_dataset(c);
	if (c->config->watches_backups && clock_mono_ns() >= c->backups_ns)
		look_at_backups(c);
	if (store_take(c->store, clock_mono_ns(), &w, &next_ns)) {
		work_on(c, &w);
		return 0;
	}
	next_ns = MIN(next_ns, c->fleet_ns);
	return may_tell ? MIN(next_ns, c->tell_ns) : next_ns;
}

/* Waits until @until_ns, or for news of @store if that is given. Whether the process is to go on. */
static bool goes_on(int end_fd, const struct store *store, int64_t until_ns)
{
	struct pollfd polls[] = {{.fd = end_fd, .events = POLLIN},
				 {.fd = store ? store_fd(store) : -1, .events = POLLIN}};
	int64_t left_ns = until_ns - clock_mono_ns();

	return poll(polls, LENGTH(polls), left_ns > 0 ? (int)(left_ns / NS_PER_MS) + 1 : 0) <= 0 ||
	       !polls[0].revents;
}

static int lead(struct controller *c, int end_fd, struct err *err)
{
	bool has_read = false;
	int r = reflectors_new(c->kube, c->store, KINDS_WATCHED, key_of_dataset(c->config->lease).namespace_,
			       &c->reflectors);

	log_write(LOG_INFO, "acquired the leader Lease", NULL);
	c->fleet.began_ns = clock_wall_ns();
	for (int64_t next_ns = 0; !r && goes_on(end_fd, c->store, next_ns);) {
		if (!lease_left_ns(c->lease))
			return err_set(err, -ERR_LEASE_LOST,
				       "the Lease could not be renewed in time; another operator may act");
		if (!has_read && (has_read = store_is_whole(c->store))) {
			c->homes_ns = clock_mono_ns() + HOMES_NS;
			r = datasets_read_all(c);
		}
		next_ns = !r && has_read ? turn(c) : clock_mono_ns() + TICK_NS;
	}
	return r;
}

/* ---- life ---- */

static void fill(void *ctx, struct page *p)
{
	struct controller *c = ctx;
	bool leads = lease_left_ns(c->lease) > 0;

	page_single(p, "operator_is_leader", "gauge", "Whether this operator is the leader.", leads);
	page_single(p, "operator_reconciles_total", "counter", "Reconciliations.", c->figures.reconciles);
	page_single(p, "operator_reconcile_failures_total", "counter", "Reconciliations that failed.",
		    c->figures.failures);
	page_single(p, "operator_writes_total", "counter", "Write requests to the API server.",
		    c->figures.writes);
	if (!leads)
		return;
	page_single(p, "operator_masters_answer", "gauge", "Whether the masters are reachable.",
		    c->figures.masters_answer);
	page_single(p, "operator_datasets", "gauge", "Datasets.", c->figures.datasets);
	page_single(p, "operator_datasets_not_ready", "gauge", "Datasets that are not Ready.",
		    c->figures.unready);
	page_single(p, "operator_datasets_retained", "gauge",
		    "Writable datasets that are kept without a Dataset.", c->figures.retained);
	page_single(p, "operator_nodes", "gauge", "Registered cache nodes.", c->figures.nodes);
	page_single(p, "operator_nodes_live", "gauge", "Cache nodes that send heartbeats.", c->figures.live);
	page_single(p, "operator_nodes_drain_waiting", "gauge",
		    "Cordoned nodes that still mount or hold data of a writable Dataset.",
		    c->figures.draining);
	page_single(p, "operator_nodes_unguarded", "gauge", "Nodes whose drain guard pod cannot be created.",
		    c->figures.unguarded);
	page_single(
		p, "operator_refused_writes", "gauge",
		"Objects that the API server does not let the operator write, and Datasets with quotas that are not enforced.",
		c->figures.blocked);
	if (!c->config->watches_backups)
		return;
	page_single(p, "backup_last_success_timestamp_seconds", "gauge",
		    "When a scheduled backup last succeeded; 0 if never.", c->figures.backup_s);
	page_single(p, "backup_behind", "gauge", "1 while the last scheduled backup has not succeeded.",
		    c->figures.backup_is_behind);
}

static int start(struct controller *c, struct err *err)
{
	c->identity_fd = open(c->config->identity, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (c->identity_fd < 0)
		return err_set(err, -errno, "--identity %s: %s", c->config->identity, err_text(errno));
	int r = kube_new(&c->config->kubernetes, &c->kube, err);
	if (!r)
		r = store_new(&c->store);
	if (!r)
		r = reconcile_new(&c->reconcile);
	if (!r)
		reconcile_set_same_identity(c->reconcile, c->config->same_identity);
	return r ? r
		 : lease_new(c->kube, c->config->lease, c->config->holder, c->config->lease_s, &c->lease,
			     err);
}

/* The Lease is given up when nothing is told any more, and while the API server can still be asked. */
static void stop(struct controller *c)
{
	struct err err = {0};

	(void)teller_free(c->teller);
	c->lease = lease_free(c->lease);
	if (c->reflectors && drain_guards_finish(c, &err) != 0)
		log_write(LOG_WARN, "cannot release the drain guards", LOG_STR("error", err.text), NULL);
	if (c->kube)
		kube_stop(c->kube);
	(void)reflectors_free(c->reflectors);
	(void)masters_free(c->masters);
	(void)certify_free(c->certify);
	(void)tls_free(c->tls);
	fleet_done(&c->fleet);
	(void)mem_free(c->system_roots);
	(void)kube_json_free(c->retained);
	(void)kube_json_free(c->blocked);
	(void)kube_json_free(c->unguarded);
	(void)kube_json_free(c->accounts);
	(void)kube_json_free(c->closed_nodes);
	(void)kube_json_free(c->nested_pods);
	(void)kube_json_free(c->waiting_pods);
	(void)reconcile_free(c->reconcile);
	(void)store_free(c->store);
	(void)kube_free(c->kube);
	(void)fd_close(c->identity_fd);
}

int controller_run(const struct operator_config *config, int end_fd, struct err *err)
{
	struct controller c = {.config = config};
	struct monitor *monitor = NULL;
	bool wanted = true;
	int r = start(&c, err);

	if (!r && config->metrics)
		r = monitor_new(&(struct monitor_config){config->metrics, "larder-operator", fill, NULL, &c},
				&monitor, err);
	for (int64_t ms = 1; !r && wanted && !lease_left_ns(c.lease); ms += ms < STANDBY_MS)
		wanted = goes_on(end_fd, NULL, clock_mono_ns() + ms * NS_PER_MS);
	if (!r && wanted)
		r = lead(&c, end_fd, err);
	(void)monitor_free(monitor);
	stop(&c);
	return r;
}
