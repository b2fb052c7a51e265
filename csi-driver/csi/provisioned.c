#include "csi-driver/csi/provisioned.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/dataset_fields.h"
#include "api/volume.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/kube/fill.h"
#include "common/kube/grant.h"

#define ASK_NS     (10 * NS_PER_S)
#define PAGE_ITEMS "200"

void provisioned_done(struct provisioned *p)
{
	for (size_t i = 0; i < PROVISIONED_KEPT; i++)
		p->made[i].place = mem_free(p->made[i].place);
}

int provisioned_add(struct provisioned *p, const struct volume_place *place, uint64_t terms, struct err *err)
{
	LOCK_GUARD(&p->lock);
	for (size_t i = 0; i < PROVISIONED_KEPT; i++)
		if (p->made[i].place && strcmp(p->made[i].place->name, place->name) == 0)
			return p->made[i].terms == terms
				       ? 0
				       : err_set(err, -EEXIST,
						 "volume %.140s already exists with a different size or parameters",
						 place->name);
	size_t slot = p->made_count++ % PROVISIONED_KEPT;
	(void)mem_free(p->made[slot].place);
	p->made[slot].place = mem_dup(place, sizeof *place);
	p->made[slot].terms = terms;
	return p->made[slot].place ? 0 : -ENOMEM;
}

void provisioned_forget(struct provisioned *p, const char *id)
{
	LOCK_GUARD(&p->lock);
	for (size_t i = 0; i < PROVISIONED_KEPT; i++)
		if (p->made[i].place && strcmp(p->made[i].place->id, id) == 0)
			p->made[i].place = mem_free(p->made[i].place);
}

/* ---- PersistentVolumes ---- */

static int get(const struct provisioned *p, const char *path, cJSON **ret, struct err *err)
{
	return path ? kube_ask(p->kube, &(struct kube_request){.path = path, .timeout_ns = ASK_NS}, ret, err)
		    : -ENOMEM;
}

static int each_object(const struct provisioned *p, int (*visit)(void *ctx, const cJSON *volume), void *ctx,
		       struct err *err)
{
	CLEANUP(kube_json_free) cJSON *page = NULL;
	int r;

	do {
		CLEANUP(free_str)
		char *path = mem_printf("/api/v1/persistentvolumes?limit=" PAGE_ITEMS "&continue=%s",
					json_text(page, "metadata.continue"));
		page = kube_json_free(page);
		r = get(p, path, &page, err);
		if (r)
			return err_wrap(err, -ERR_UNREACHABLE, "cannot list PersistentVolumes");
		json_for_each (volume, json_at(page, "items"))
			if (!r && json_is(volume, "spec.csi.driver", VOLUME_DRIVER))
				r = visit(ctx, volume);
	} while (!r && *json_text(page, "metadata.continue"));
	return r;
}

struct place_visitor {
	volume_place_fn *visit;
	void *ctx;
};

static int visit_place(void *ctx, const cJSON *volume)
{
	const struct place_visitor *v = ctx;
	const cJSON *attributes = json_at(volume, "spec.csi.volumeAttributes");
	const char *dataset = json_text(attributes, VOLUME_DATASET);
	struct volume_place place = {.is_pending = fill_is_pending(volume)};

	(void)snprintf(place.id, sizeof place.id, "%s", json_text(volume, "spec.csi.volumeHandle"));
	(void)snprintf(place.name, sizeof place.name, "%s", json_text(volume, "metadata.name"));
	(void)snprintf(place.tenant, sizeof place.tenant, "%s", json_text(volume, "spec.claimRef.namespace"));
	(void)kube_volume_dataset(volume, place.dataset, sizeof place.dataset);
	(void)snprintf(place.directory, sizeof place.directory, "%s", json_text(attributes, VOLUME_SUB_PATH));
	place.is_writable = *dataset && json_member(attributes, VOLUME_PROVISIONER) &&
			    !json_member(attributes, VOLUME_OVERLAY) &&
			    !json_is(attributes, VOLUME_READ_ONLY, "true");
	return v->visit(v->ctx, &place);
}

int provisioned_each(struct provisioned *p, volume_place_fn *visit, void *ctx, struct err *err)
{
	int r = 0;

	if (p->kube)
		return each_object(p, visit_place, &(struct place_visitor){visit, ctx}, err);
	LOCK_GUARD(&p->lock);
	for (size_t i = 0; !r && i < PROVISIONED_KEPT; i++)
		r = p->made[i].place ? visit(ctx, p->made[i].place) : 0;
	return r;
}

static int match_id(void *wanted, const struct volume_place *place)
{
	if (strcmp(place->id, ((struct volume_place *)wanted)->id) != 0)
		return 0;
	*(struct volume_place *)wanted = *place;
	return 1;
}

int provisioned_find(struct provisioned *p, const char *id, struct volume_place *ret, struct err *err)
{
	(void)snprintf(ret->id, sizeof ret->id, "%s", id);
	int r = provisioned_each(p, match_id, ret, err);
	return r ? MIN(r, 0) : err_set(err, -ENOENT, "there is no volume %.140s", id);
}

struct snapshot_use {
	const char *handle;
	struct err *err;
};

static int match_snapshot(void *ctx, const cJSON *volume)
{
	const struct snapshot_use *u = ctx;

	if (!fill_is_wanted(volume) ||
	    !json_is(volume, "spec.csi.volumeAttributes." VOLUME_FROM_SNAPSHOT, u->handle))
		return 0;
	return err_set(u->err, -EBUSY,
		       "claim %s/%s is still being restored from this snapshot, into volume %s",
		       json_text(volume, "spec.claimRef.namespace"), json_text(volume, "spec.claimRef.name"),
		       json_text(volume, "metadata.name"));
}

int provisioned_check_unused(struct provisioned *p, const char *handle, struct err *err)
{
	return p->kube ? each_object(p, match_snapshot, &(struct snapshot_use){handle, err}, err) : 0;
}

/* ---- access ---- */

static int check_grants(const struct provisioned *p, const struct volume_place *place, const char *home,
			const char *name, bool writes, struct err *err)
{
	CLEANUP(free_str)
	char *path = mem_printf("/apis/" DATASET_API_VERSION "/namespaces/%s/datasetgrants", home);
	CLEANUP(kube_json_free) cJSON *grants = NULL;

	if (get(p, path, &grants, err) != 0)
		return err_wrap(err, -ERR_UNREACHABLE, "cannot list the DatasetGrants of namespace %s", home);
	json_for_each (grant, json_at(grants, "items"))
		if (json_is(grant, "spec.dataset", name) && grant_names(grant, place->tenant, NULL) &&
		    (!writes || json_is(grant, "spec.access", "ReadWrite")) &&
		    (grant_opens_dataset(grant) ||
		     grant_directory_is_private(place->directory, place->name, place->tenant)))
			return 0;
	return err_set(err, -EACCES,
		       "namespace %s may not %s %s; that needs a DatasetGrant for all its service accounts",
		       place->tenant, writes ? "write to" : "read", place->dataset);
}

static int check_dataset(const struct provisioned *p, const char *home, const char *name, struct err *err)
{
	CLEANUP(free_str)
	char *path = mem_printf("/apis/" DATASET_API_VERSION "/namespaces/%s/datasets/%s", home, name);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;
	int r = get(p, path, &dataset, err);

	if (r)
		return err_wrap(err, r == -ENOENT ? -EBUSY : -ERR_UNREACHABLE, "cannot read Dataset %s/%s",
				home, name);
	return json_at(dataset, "spec.write")
		       ? 0
		       : err_set(err, -EINVAL,
				 "Dataset %s/%s is read-only; only writable volumes have snapshots and clones",
				 home, name);
}

int provisioned_check_access(struct provisioned *p, const struct volume_place *place, bool writes,
			     struct err *err)
{
	char home[DATASET_FULL_MAX], *name = home;

	(void)snprintf(home, sizeof home, "%s", place->dataset);
	(void)strsep(&name, "/");
	if (!place->is_writable || !name || !dataset_label_valid(home) || !dataset_label_valid(name))
		return err_set(
			err, -EINVAL,
			"volume %.140s has no snapshots or clones; only the writable volumes of a StorageClass do",
			place->name);
	if (!p->kube)
		return 0;
	int r = strcmp(home, place->tenant) == 0 ? 0 : check_grants(p, place, home, name, writes, err);
	if (!r && !writes && place->is_pending)
		return err_set(err, -EBUSY, "volume %.140s is still being filled from its dataSource",
			       place->name);
	return r ? r : check_dataset(p, home, name, err);
}
