/*
 * What the files behind controller.h share. All runs on one thread.
 *
 *   controller.c   the loop, and the way to the masters
 *   writes.c       what is said to the API server: fenced; statuses, finalizers, events
 *   datasets.c     Datasets and CacheQuotas
 *   health.c       the conditions of a Dataset, from what masters and nodes say
 *   grants.c       DatasetGrants
 *   claims.c       the volumes and claims of both, and the pods that use them
 *   operations.c   DataLoads and DataEvicts
 *   nodes.c        CacheNodes, and the labels of nodes
 *   pods.c         events for pods
 *   gate.c         the scheduling gate of pods, and the startup taint of nodes
 *   sync.c         sync requests of Datasets
 *   rollout.c      replacement of outdated mounters
 *   s3_keys.c      access keys for the S3 gateway
 *   writable.c     status and deletion of writable Datasets, and those of dynamic volumes
 *   source_claims.c  the pods that mount the claims of pvc sources
 *   capacity.c     the size of a claim as a quota, and its expansion
 *   accounts.c     the quotas of tenants in another namespace's Dataset
 *   reclaim.c      deletion of a claim's directory
 *   fill.c         the files of a restored or cloned claim
 *   move.c         the Dataset of a volume that is bound in another namespace
 *   scope.c        the default scope of DatasetGrants
 *   tags.c         the condition about automatic tags
 *   snapshot_users.c  the VolumeSnapshots that need a Dataset
 *   s3_certificate.c  the generated certificate of the S3 gateway
 *   retention.c    written data and credentials that outlive their objects; metadata that the masters have lost
 *   drain.c        the pods that make kubectl drain wait for written data
 *   blocked.c      writes that the API server refuses
 *   hooks.c        the jobs of the chart: before an installation, and around its end
 *
 * A reconciler makes the world as one object asks, from whatever state: 0, or an error with words after which it is called again.
 */
#ifndef OPERATOR_SHIM_CLUSTER_INTERNAL_H
#define OPERATOR_SHIM_CLUSTER_INTERNAL_H

#include <stdatomic.h>

#include "common/base/clock.h"
#include "common/master/certify.h"
#include "common/message.h"
#include "operator-shim/cluster/conditions.h"
#include "operator-shim/cluster/controller.h"
#include "operator-shim/cluster/fleet.h"
#include "operator-shim/cluster/lease.h"
#include "operator-shim/cluster/reflector.h"
#include "operator-shim/teller.h"

#define REPORT_AGE_NS (15 * NS_PER_S) /* that a node's report may have when the operator reads it */

/* Of a volume, so that a deleted Dataset does not come back empty. The value is the volume's uid, which a restore changes. */
#define ANNOTATION_CREATED "larder.dev/dataset-created"

#define EVENTS_KEPT 256
#define RESYNC_NS   (60 * NS_PER_S)

/* An event that was made lately: the same again becomes a series of it. */
struct told_event {
	uint64_t hash, count;
	int64_t first_ns; /* since 1970 */
};

struct controller {
	const struct operator_config *config;
	struct kube *kube;
	struct lease *lease;
	struct store *store;
	struct reflectors *reflectors;
	struct reconcile *reconcile;
	int identity_fd;
	struct tls *tls; /* NULL, as the next three, until it has a certificate */
	struct certify *certify;
	struct masters *masters;
	struct teller *teller;
	struct err masters_away; /* why they did not answer when they were last asked; code 0: they did */
	uint64_t cluster;        /* whose grants were looked at */
	struct fleet fleet;
	int64_t tell_ns, fleet_ns, group_ns, nodes_ns, s3_ns, guards_ns, pool_ns,
		backups_ns;        /* when each is due */
	uint32_t pool_wanted;      /* the size of the pool on claims */
	int64_t pool_since_ns;     /* when that was first seen */
	cJSON *retained;           /* owned: writable datasets without an object, as members; may be NULL */
	uint64_t retained_cluster; /* whose masters have them */
	cJSON *closed_nodes;       /* owned: those that get no locality labels, as members; may be NULL */
	cJSON *nested_pods;     /* owned: lists of the pods with nested mounts, by namespace; may be NULL */
	int64_t nested_pods_ns; /* when they expire */
	cJSON *waiting_pods;    /* the same for pods that wait for claims */
	int64_t waiting_pods_ns;
	int64_t snapshots_ns; /* when the Dataset of the chart's VolumeSnapshotClass is applied next */
	bool has_no_guards;
	cJSON *unguarded;   /* owned: by node, why it has no drain guard; may be NULL */
	cJSON *blocked;     /* owned: by task, the write that was refused; may be NULL */
	cJSON *accounts;    /* owned: by dataset and tenant, what their claims hold; may be NULL */
	char *system_roots; /* owned: the certificates that this image trusts; NULL: not read yet */
	struct err refusal; /* the first of the running task */
	int64_t homes_ns;   /* until when labels wait for the homes of all datasets to be known */
	bool jobs_are_due;  /* one may run whose object is gone */
	bool nodes_are_due; /* labels or CacheNodes may have to change */
	int nodes_failures; /* in a row, to change them */
	struct told_event events[EVENTS_KEPT];
	size_t event_count;
	struct {
		_Atomic uint64_t reconciles, failures, writes, datasets, unready, nodes, live, masters_answer,
			draining, retained, backup_s, backup_is_behind, blocked, unguarded;
	} figures;
};

/* Has @w be due again in @ns at the latest. */
static inline void work_again(struct work *w, int64_t ns)
{
	int64_t at_ns = clock_mono_ns() + ns;

	w->again_ns = MIN(w->again_ns, at_ns);
}

/* ---- controller.c ---- */

/* As masters_ask(), fenced; *ret may be left out. While they are away it fails at once. */
MUST_CHECK int ask_masters(struct controller *c, const char *method, ProtobufCMessage *q,
			   const ProtobufCMessageDescriptor *type, ProtobufCMessage **ret, struct err *err);

/* The memo of @object, emptied if it was of a former one of that name. */
struct memo *memo_of(struct controller *c, enum kind kind, const cJSON *object);

/* ---- writes.c ---- */

/* What the API server has now. 0 with *ret owned by the caller; -ENOENT, ... */
MUST_CHECK int api_get(struct controller *c, const struct key *k, cJSON **ret, struct err *err);
MUST_CHECK int api_get_namespace(struct controller *c, const char *name, cJSON **ret, struct err *err);

/* Read a Secret, as api_get(); apply one of this type with the strings of @values, where NULL is -ENOMEM. */
#define SECRET_TYPE_S3 "larder.dev/s3"
MUST_CHECK int api_get_secret(struct controller *c, const char *namespace_, const char *name, cJSON **ret,
			      struct err *err);
MUST_CHECK int api_apply_secret(struct controller *c, const char *namespace_, const char *name,
				const cJSON *values, struct err *err);

/* A decoded value of a Secret, owned by the caller; "" if it is missing; NULL if it cannot be decoded. */
MUST_CHECK char *api_secret_value(const cJSON *secret, const char *name);

/* Applies @object, which it takes and gives its kind and name; NULL is -ENOMEM. With a uid in it nothing is made anew. */
MUST_CHECK int api_apply(struct controller *c, const struct key *k, cJSON *object, struct err *err);

/* Deletes @object, and no later one of its name; 0 also when it is gone or going. */
MUST_CHECK int api_delete(struct controller *c, enum kind kind, const cJSON *object, struct err *err);

/* Deletes the pod @object with that grace period, which also shortens a deletion in progress. 0 also when it is gone. */
MUST_CHECK int api_delete_within(struct controller *c, enum kind kind, const cJSON *object, uint64_t grace_s,
				 struct err *err);

/* Sends the merge patch @patch, which it takes; NULL is -ENOMEM. */
MUST_CHECK int api_merge(struct controller *c, const struct key *k, cJSON *patch, struct err *err);

/* The same for the status of an object that is not watched. */
MUST_CHECK int api_merge_status(struct controller *c, const struct key *k, cJSON *patch, struct err *err);

/* Sets the replicas of @object, unless it has changed since it was read. */
MUST_CHECK int api_scale(struct controller *c, enum kind kind, const cJSON *object, uint64_t replicas,
			 struct err *err);

/* Sees to it that the object of @w has the finalizer, or has it not. */
MUST_CHECK int api_finalizer(struct controller *c, const struct work *w, bool wanted, struct err *err);

/* Writes @s, and ends it. News is told at once and as events; figures alone at most once in @pace_ns. 0: the object says so now; 1:
 * it will soon. */
MUST_CHECK int api_status(struct controller *c, struct work *w, struct status *s, int64_t pace_ns,
			  struct err *err);

struct event {
	const struct key *of;
	const char *uid, *reason, *note;
	bool once; /* else the same again makes it a series */
};

/* Whether the API server was asked. One that is lost is logged. */
bool api_event(struct controller *c, const struct event *e);

/* Records an event, once, on the claim of the PersistentVolume @volume if it has one. */
void api_claim_event(struct controller *c, const cJSON *volume, const char *reason, const char *fmt, ...)
	PRINTF(4, 5);

/* ---- blocked.c ---- */

/* Records a failed write of the running task, if the API server has refused it. */
void blocked_note(struct controller *c, const char *namespace_, int code, const struct err *why);

/* Ends a run of @task, whose outcome replaces that of its last run. */
void blocked_end_task(struct controller *c, const char *task);

/* Sets or removes the condition OperatorBlocked of a CacheNode. */
void blocked_report(const struct controller *c, const char *node, struct status *s);

/* ---- reconcilers ---- */

/* Each of its kind. */
MUST_CHECK int reconcile_dataset(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_quota(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_grant(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_operation(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_cache_node(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_volume(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_provisioned_claim(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_gated_pod(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_startup_taint(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_complaint(struct controller *c, struct work *w, struct err *err);
MUST_CHECK int reconcile_refused_pod(struct controller *c, struct work *w,
				     struct err *err); /* of such an event */
MUST_CHECK int reconcile_daemon_set(struct controller *c, struct work *w, struct err *err);

/* Starts or follows the sync that the Dataset of @w requests, and puts its outcome into @s. */
void sync_reconcile(struct controller *c, struct work *w, struct status *s);

/* Starts one sync, which uploads the pending writes of a Dataset that is being deleted. */
void sync_before_deletion(struct controller *c, struct work *w);

/* The job of @owner in the dataset of @w, owned by the caller; *ret stays NULL if there is none. */
MUST_CHECK int operations_find_job(struct controller *c, struct work *w, const char *owner,
				   ProtobufCMessage **ret, struct err *err);

/* Cancels the job in the memo of @w, if there is one. */
MUST_CHECK int operations_cancel_job(struct controller *c, struct work *w, struct err *err);

/* Tells those pods of the dataset of @w which have lately got it without passthrough, or on a node that cannot reach its store. */
void pods_tell(struct controller *c, struct work *w);

/* Parses @spec as that of the object @k. 0 with *ret owned by the caller; -errno with a message. */
MUST_CHECK int datasets_parse(const struct key *k, const cJSON *spec, struct dataset_file **ret,
			      struct err *err);

/* Reads all Datasets and CacheQuotas, before the masters are told of any. 0, -ENOMEM. */
MUST_CHECK int datasets_read_all(struct controller *c);

/* Sets all that masters and nodes know of the dataset of @w. Where they cannot say, what @s has stays. */
void health_tell(struct controller *c, struct work *w, struct status *s);

/* Sets Degraded if a credential of the dataset of @w cannot be read. */
void health_tell_secrets(const struct controller *c, const struct work *w, struct status *s);

/* Issues missing S3 keys and updates the nodes' key file. */
MUST_CHECK int s3_keys_reconcile(struct controller *c, struct err *err);

/* Deletes the grants of the masters for which there is no object. */
MUST_CHECK int grants_sweep(struct controller *c, struct err *err);

/* Cancels the jobs of DataLoads and DataEvicts for which there is no object. */
MUST_CHECK int operations_sweep(struct controller *c, struct err *err);

/* Makes a CacheNode for each node that lives, and if it @labels, labels the homes of claims. */
MUST_CHECK int nodes_tend(struct controller *c, bool labels, struct err *err);

/* Creates the missing drain guards, and releases those that are no longer needed. */
MUST_CHECK int drain_guards_reconcile(struct controller *c, struct err *err);

/* Makes the masters forget that node, unless it lives. With @only_if_empty, -ENOTEMPTY if it holds written data. */
MUST_CHECK int nodes_remove(struct controller *c, struct key k, bool only_if_empty, struct err *err);

/* Keeps the CacheNodes and the replicas of the pool on claims. */
MUST_CHECK int pool_reconcile(struct controller *c, struct err *err);

/* For a leader that stops: releases all guards if its namespace is being deleted, since no operator will follow it. */
MUST_CHECK int drain_guards_finish(struct controller *c, struct err *err);

/* ---- writable.c ---- */

/* Sets status.write, and Degraded if writes are failing. Does nothing for a read-only Dataset. */
void writable_report(const struct controller *c, const struct work *w, struct status *s);

struct written_totals {
	uint64_t staged_bytes, metadata_bytes;
};

/* Of the datasets of @namespaces, a list of names. */
struct written_totals writable_totals(const struct fleet *fleet, const cJSON *namespaces);

/* Whether the user has given up the pending writes of that Dataset. */
bool writable_is_discarded(const cJSON *dataset);

/* Whether a volume with the policy Retain has Scratch files in that Dataset, which then outlive it without an annotation. */
bool writable_volume_retains(const struct controller *c, const cJSON *dataset);

/* Whether deleting that Dataset would erase the Scratch files of a Bound claim that the operator did not create. */
bool writable_has_bound_claim(const struct controller *c, const cJSON *dataset);

/* Deletes the data of the Dataset of @w, unless it is retained. 0 once the object can go without losing writes; else
 * -errno with a message. */
MUST_CHECK int writable_release(struct controller *c, struct work *w, struct err *err);

/* 1 if the PersistentVolume of @w must stay, because its Scratch Dataset would go with it although the policy is Retain or can
 * still become so; 0; -errno. */
MUST_CHECK int writable_needs_volume(const struct controller *c, const struct work *w);

/* Whether the Dataset may have Scratch files that its user has not given up. */
bool writable_has_scratch_files(const cJSON *dataset);

/* The spec of the Dataset that the PersistentVolume @volume describes. 0 with *ret owned by the caller; -EINVAL, -ENOMEM. */
MUST_CHECK int writable_spec_of(const cJSON *volume, cJSON **ret, struct err *err);

/* Creates the Dataset that the PersistentVolume of @w describes, if it does, and applies its reclaim policy. */
MUST_CHECK int writable_provision(struct controller *c, const struct work *w, struct err *err);

/* ---- accounts.c ---- */

/* Gives the masters the limits of the tenants of the Dataset of @w, and learns what they hold. */
void accounts_reconcile(struct controller *c, struct work *w, uint64_t namespace_id);

/* Of the claims that the namespaces of @q have in the Datasets of others. */
struct written_totals accounts_totals(const struct controller *c, const struct quota *q);

/* That Dataset is gone. */
void accounts_forget(struct controller *c, const char *dataset);

/* ---- reclaim.c ---- */

/* Deletes the directory of the PersistentVolume of @w with it, if its class and policy say so. */
MUST_CHECK int reclaim_reconcile(struct controller *c, struct work *w, struct err *err);

/* -EBUSY with a message while the deleted Dataset of @w must stay for such a deletion; 0; -errno. */
MUST_CHECK int reclaim_check_finished(struct controller *c, const struct work *w, struct err *err);

/* ---- fill.c ---- */

/* Fills the PersistentVolume of @w, if it has a source. 1 while the job of a deleted claim is being canceled; 0; -errno. */
MUST_CHECK int fill_reconcile(struct controller *c, struct work *w, struct err *err);

/* -EBUSY with a message while a volume is being filled from that directory, or with NULL from anything in @dataset; 0; -errno. */
MUST_CHECK int fill_check_unused(const struct controller *c, const char *dataset, const char *directory,
				 struct err *err);

/* The directories of @dataset that are still to be filled, as larder.v1.Dataset has them. The caller frees it; NULL: no memory. */
MUST_CHECK char *fill_list_unfilled(const struct controller *c, const char *dataset);

/* ---- move.c ---- */

/* Moves the Dataset of the PersistentVolume of @w to the namespace of its claim. 1 once it has, when @w is outdated; 0; -errno. */
MUST_CHECK int move_reconcile(struct controller *c, struct work *w, struct err *err);

/* ---- scope.c ---- */

/* Records in the Dataset of @w that it holds the claims of several namespaces, if it does. */
MUST_CHECK int scope_record(struct controller *c, const struct work *w, struct err *err);

/* Gives the DatasetGrant of @w the scope Claims, if that is its default. 1 if so, when @w is outdated; 0; -errno. */
MUST_CHECK int scope_apply_default(struct controller *c, const struct work *w, struct err *err);

/* ---- tags.c ---- */

/* Sets or removes the condition TagLimitReached. */
void tags_report(const Larder__V1__KeptDataset *kept, struct status *s);

/* ---- pins.c ---- */

/* Deletes the pins of Jobs that have ended. */
void pins_release(struct controller *c, struct work *w, const Larder__V1__KeptDataset *kept);

/* ---- snapshot_users.c ---- */

/* -EBUSY with a message while the deletion of a VolumeSnapshot will need @dataset; 0; -errno. */
MUST_CHECK int snapshot_users_check(struct controller *c, const cJSON *dataset, struct err *err);

/* Applies the Dataset of the chart's VolumeSnapshotClass. */
MUST_CHECK int snapshot_users_apply_dataset(struct controller *c, struct err *err);

/* ---- s3_certificate.c ---- */

/* The file in the nodes' Secret, and in the tenants' ConfigMaps, that has the authority. */
#define S3_AUTHORITY_FILE "ca.crt"

/* Puts the files of the certificate for the Service in @home into @values, as they follow from the nodes' @secret (may be NULL) at
 * @now_s since 1970. It generates what is missing, and advances a replacement. 0 or -errno. */
MUST_CHECK int s3_certificate_keep(const char *home, int64_t now_s, const cJSON *secret, cJSON *values,
				   struct err *err);

/* Gives @namespace_ a ConfigMap with the @authority and the system's roots, unless it has that. */
MUST_CHECK int s3_certificate_publish(struct controller *c, const char *namespace_, const char *authority,
				      struct err *err);

/* ---- source_claims.c ---- */

/* Has the claims of the pvc sources of @w mounted on all cache nodes, releases former ones, and says in @s what prevents that. */
void source_claims_reconcile(struct controller *c, struct work *w, struct status *s);

/* ---- capacity.c ---- */

/* Whether a PersistentVolume has the attribute enforceSize. */
bool capacity_is_enforced(const cJSON *volume);

/* Whether the capacity of a PersistentVolume is the quota of its Dataset. */
bool capacity_is_quota(const cJSON *volume);

/* The Kubernetes quantity @size as a value for spec.cache.quota, which takes whole bytes. Owned by the caller; NULL: no memory. */
MUST_CHECK cJSON *capacity_as_quota(const char *size);

/* Brings a volume with enforceSize, its limit and the status of its claim up to the claim's request. */
MUST_CHECK int capacity_reconcile(struct controller *c, struct work *w, struct err *err);

/* ---- retention.c ---- */

/* For the teller, whose context is the controller. */
extern const struct teller_guard retention_guard;

/* Whether the Scratch files of that Dataset are to outlive it. */
bool retention_applies(const cJSON *dataset);

/* Records in @s which metadata the masters have for the dataset. */
void retention_record(struct status *s, uint64_t namespace_id);

/* Whether the metadata with @namespace_id, or with 0 none, is what @dataset has recorded, or the user has accepted its loss. */
bool retention_expects(const cJSON *dataset, uint64_t namespace_id);

/* Takes that record away while the masters advise to replace an unused dataset, which the teller waits for. */
void retention_follow_replacement(struct controller *c, struct work *w, struct status *s);

/* Says in @s if the masters have lost the metadata of the dataset of @w. Returns whether they have. */
bool retention_report_loss(struct controller *c, const struct work *w, struct status *s);

/* That dataset has an object again. */
void retention_forget(struct controller *c, const char *dataset);

/* The datasets that the present masters retain, as members; borrowed. May be NULL. */
const cJSON *retention_datasets(const struct controller *c);

/* Lists the retained datasets in the status of a CacheNode. */
void retention_list(const struct controller *c, struct status *s);

/* ---- claims.c ---- */

struct users {
	uint64_t count, named;
	char names[400]; /* "namespace/pod, ..." of the first, and how many more there are */
	char namespace_[DATASET_LABEL_MAX + 1]; /* of one of them */
};

/* Calls @visit with each pod of @namespaces (an object with members of these names; NULL: of all) that names @dataset and has not
 * ended, until that answers other than 0. @volumes has the names of those of its volumes that show it without an overlay. */
MUST_CHECK int users_each(struct kube *kube, struct store *store, const char *dataset,
			  const cJSON *namespaces,
			  int (*visit)(void *ctx, const cJSON *pod, const cJSON *volumes), void *ctx,
			  struct err *err);

/* As users_each(), among the pods that @list lends for each namespace. */
typedef int pod_list_fn(struct controller *c, const char *namespace_, const cJSON **ret);
MUST_CHECK int users_each_listed(struct controller *c, const char *dataset, pod_list_fn *list,
				 int (*visit)(void *ctx, const cJSON *pod, const cJSON *volumes), void *ctx);

/* Those of them that have it mounted, as Kubernetes knows it. */
MUST_CHECK int users_find(struct kube *kube, struct store *store, const char *dataset,
			  const cJSON *namespaces, struct users *ret, struct err *err);

/* Says so in @s, if there are any, and has @w wait for them. */
void users_tell(struct controller *c, struct work *w, const struct users *u, struct status *s);

/* Gives the owner in @w a volume and a claim @name in each of @namespaces (as above; NULL: in none). 0; with words: -EEXIST
 * (the name is taken), -EBUSY (by a terminating claim), -EDQUOT (admission rejects it), -EPERM (a namespace accepts no claims). */
MUST_CHECK int claims_make(struct controller *c, const struct work *w, const cJSON *namespaces,
			   const char *name, struct err *err);

/* The provisioned claim that is bound to @volume, owned by the caller. 0; -ENOENT, -ENOMEM. */
MUST_CHECK int claims_get_provisioned(const struct controller *c, const cJSON *volume, cJSON **ret);

/* Whether @code, of claims_make(), is a lasting problem that belongs in a condition; and its reason there. */
bool claims_need_user(int code);
enum reason claims_reason(int code);

/* Adds the namespaces of its other ones to @ret; deletes those. */
MUST_CHECK int claims_find_others(struct controller *c, const struct work *w, const cJSON *namespaces,
				  const char *name, cJSON *ret);
MUST_CHECK int claims_delete_others(struct controller *c, const struct work *w, const cJSON *namespaces,
				    const char *name, struct err *err);

#endif
