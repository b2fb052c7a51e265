#include "cache-node/worker/tagging.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/tags.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/job/when.h"
#include "cache-node/tree/tree.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/master/masters.h"
#include "common/message.h"
#include "common/source/web/response.h"

#define ASK_NS        (5 * NS_PER_S)
#define PINS_MAX      128u /* of Jobs of one namespace, without spec.automaticTags */
#define PIN_TTL_NS    (7 * 86400 * NS_PER_S)
#define OWN_PIN       "pin"   /* in place of a tag, for a version that only its mount keeps */
#define FILES_CHECKED 100000u /* for version ids, so that tagging a huge dataset stays quick */

static int ask(struct masters *masters, const char *method, ProtobufCMessage *request,
	       const ProtobufCMessageDescriptor *type, ProtobufCMessage **ret, struct err *err)
{
	if (!masters)
		return err_set(err, -ERR_UNREACHABLE, "this node is not registered with the masters yet");
	int r = masters_ask(masters, method, request, type, ASK_NS, ret, err);
	return masters_gave_no_answer(r) ? err_wrap(err, -ERR_UNREACHABLE, "the masters are unreachable") : r;
}

static int put(struct masters *masters, struct node_dataset *d, Larder__V1__PutTagRequest *q,
	       uint64_t *ret_version, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	q->dataset = (char *)(uintptr_t)node_dataset_name(d); /* only read */
	(void)node_dataset_current_spec(d, &q->config);
	int r = ask(masters, "PutTag", &q->base, &larder__v1__put_tag_reply__descriptor, &reply, err);
	if (r)
		return err_wrap(err, r, "cannot set the tag %s of %s", q->name, q->dataset);
	*ret_version = ((const Larder__V1__PutTagReply *)(const void *)reply)->version;
	return 0;
}

/* ---- larder tag ---- */

struct id_survey {
	const struct dataset *spec;
	uint32_t files;
	struct err *warning;
};

static int check_version_id(void *ctx, const struct tree_attr *a)
{
	struct id_survey *s = ctx;
	size_t len;

	if (a->e.type != VFS_FILE || !a->e.size)
		return TREE_DESCEND;
	if (a->e.source < s->spec->source_count && s->spec->sources[a->e.source].kind != SOURCE_HF &&
	    !s3_version_of(&a->e.validator, &len))
		return err_set(
			s->warning, -ECANCELED,
			"files like %.100s have no version id in their store; the tag keeps their names, but "
			"they become unreadable if they are overwritten or deleted there",
			a->e.path);
	return ++s->files < FILES_CHECKED ? 0 : -ECANCELED;
}

static void warn_without_version_ids(struct node_dataset *d, uint64_t version, struct err *warning)
{
	struct id_survey survey = {.spec = node_dataset_current_spec(d, NULL), .warning = warning};
	CLEANUP(tree_close) struct file_tree *t = NULL;
	struct catalog_head head;
	struct err why = {0};

	int r = node_dataset_await_version(d, version, clock_mono_ns() + ASK_NS, &head, &why);
	if (!r)
		r = tree_open(NULL, d, version, 0, &t, &why);
	if (!r)
		r = tree_walk(t, "", check_version_id, &survey, &why);
	if (r && r != -ECANCELED)
		(void)err_set(warning, r, "cannot check whether its files have version ids: %s",
			      err_words(&why, r));
}

/* A mistake is found here, before the first tag makes the masters raise their format. "" gives 0, the newest. */
static int parse_version(struct node_dataset *d, const char *text, uint64_t *ret, struct err *err)
{
	struct catalog_head head;

	*ret = 0;
	if (!*text)
		return 0;
	if (number_parse(text, INT64_MAX, ret) != 0)
		return node_dataset_resolve_tag(d, text, ret, err);
	return node_dataset_version(d, *ret, &head, err);
}

static int set(struct masters *masters, struct node_dataset *d, const Larder__V1__TagsRequest *q,
	       struct err *warning, struct err *err)
{
	Larder__V1__PutTagRequest request = LARDER__V1__PUT_TAG_REQUEST__INIT;
	uint64_t version = 0;

	request.name = q->name;
	request.force = q->force;
	int r = parse_version(d, q->version, &request.version, err);
	if (!r)
		r = put(masters, d, &request, &version, err);
	if (r)
		return r;
	node_dataset_await_tag(d, q->name, version, clock_mono_ns() + ASK_NS);
	warn_without_version_ids(d, version, warning);
	return 0;
}

static int delete_tag(struct masters *masters, struct node_dataset *d, const Larder__V1__TagsRequest *q,
		      struct err *err)
{
	Larder__V1__DeleteTagRequest request = LARDER__V1__DELETE_TAG_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	request.dataset = (char *)(uintptr_t)node_dataset_name(d); /* only read */
	request.name = q->name;
	int r = ask(masters, "DeleteTag", &request.base, &larder__v1__empty__descriptor, &reply, err);
	if (r)
		return err_wrap(err, r, "cannot delete the tag %.80s of %s", q->name, request.dataset);
	node_dataset_await_tag(d, q->name, 0, clock_mono_ns() + ASK_NS);
	return 0;
}

/* Asks the masters, because this node's copy lacks renewals. With a @name, only that tag is sent. */
static int reply_with_tags(struct masters *masters, struct node_dataset *d, const char *name, char *warning,
			   struct rpc_call *call, struct err *err)
{
	Larder__V1__DatasetsRequest request = LARDER__V1__DATASETS_REQUEST__INIT;
	Larder__V1__TagsReply reply = LARDER__V1__TAGS_REPLY__INIT;
	CLEANUP(message_free) ProtobufCMessage *message = NULL;
	Larder__V1__Tag *tags[TAGS_MAX];

	request.dataset = (char *)(uintptr_t)node_dataset_name(d); /* only read */
	int r = ask(masters, "Datasets", &request.base, &larder__v1__datasets_reply__descriptor, &message,
		    err);
	if (r)
		return r;
	const Larder__V1__DatasetsReply *kept = (const void *)message;
	for (size_t i = 0; kept->n_datasets && i < MIN(kept->datasets[0]->n_tags, LENGTH(tags)); i++) {
		Larder__V1__Tag *tag = kept->datasets[0]->tags[i];
		tag->invalid = node_dataset_check_tag(d, tag, NULL) != 0;
		if (!*name || strcmp(name, tag->name) == 0)
			tags[reply.n_tags++] = tag;
	}
	reply.tags = tags;
	reply.warning = warning;
	rpc_reply(call, &reply.base);
	return 0;
}

void tagging_answer(struct masters *masters, struct node_dataset *d, const Larder__V1__TagsRequest *q,
		    struct rpc_call *call)
{
	struct err err = {0}, warning = {0};
	int r = q->action == LARDER__V1__TAGS_REQUEST__ACTION__SET      ? set(masters, d, q, &warning, &err)
		: q->action == LARDER__V1__TAGS_REQUEST__ACTION__DELETE ? delete_tag(masters, d, q, &err)
									: 0;

	if (r || (r = reply_with_tags(masters, d, q->name, warning.text, call, &err)) != 0)
		rpc_finish(call, r, &err);
}

/* ---- pods ---- */

/* The operator deletes the pin of a Job when that ends, so its TTL matters only to a Job that has no running pod. */
static Larder__V1__AutomaticTags policy_of(struct node_dataset *d)
{
	const struct dataset *spec = node_dataset_current_spec(d, NULL);
	Larder__V1__AutomaticTags policy = LARDER__V1__AUTOMATIC_TAGS__INIT;

	policy.limit = spec->automatic_tags.enabled ? spec->automatic_tags.limit : PINS_MAX;
	policy.ttl_ns = spec->automatic_tags.enabled ? spec->automatic_tags.ttl_ns : PIN_TTL_NS;
	return policy;
}

/* Creates or renews a tag. It gets an eighth more than its TTL, so that most uses need not renew it. */
static int put_automatic(struct masters *masters, struct node_dataset *d, const Larder__V1__Tag *tag,
			 uint64_t *ret_version, struct err *err)
{
	const struct dataset *spec = node_dataset_current_spec(d, NULL);
	Larder__V1__PutTagRequest request = LARDER__V1__PUT_TAG_REQUEST__INIT;
	Larder__V1__AutomaticTags automatic = policy_of(d);

	automatic.ttl_ns += automatic.ttl_ns / 8;
	request.automatic = &automatic;
	request.name = tag->name;
	request.version = tag->version ? tag->version : spec->version;
	request.guest = tag->guest;
	int r = put(masters, d, &request, ret_version, err);
	if (r != -ERR_UNSUPPORTED || !tag->guest[0])
		return r;
	request.guest = NULL; /* until the masters can raise their format, all namespaces share one count */
	return put(masters, d, &request, ret_version, err);
}

static void renew_if_due(struct masters *masters, struct node_dataset *d, const Larder__V1__Tag *tag)
{
	int64_t ttl_ns = policy_of(d).ttl_ns;
	struct err err = {0};
	uint64_t version;

	if (tag->expires_ns && tag->expires_ns - clock_wall_ns() < ttl_ns &&
	    put_automatic(masters, d, tag, &version, &err) != 0)
		log_write(LOG_WARN, "cannot renew a tag", LOG_STR("error", err.text), NULL);
}

static int find_or_create(struct masters *masters, struct node_dataset *d, const Larder__V1__Tag *tag,
			  bool is_pin, uint64_t *ret_version, struct err *err)
{
	*ret_version = tag->version;
	if (tag->version)
		return node_dataset_check_tag(d, tag, err);
	if (is_pin || node_dataset_current_spec(d, NULL)->automatic_tags.enabled)
		return put_automatic(masters, d, tag, ret_version, err);
	return err_set(
		err, -ENOENT,
		"%s has no tag %s, which the pod names; create it with kubectl larder tag, or set spec.automaticTags",
		node_dataset_name(d), tag->name);
}

/* Reruns keep a tag that the user has named, so it is not made of an outdated version. */
bool tagging_needs_fresh(struct node_dataset *d, const Larder__V1__AdmitRequest *q,
			 const Larder__V1__AuthorizeReply *granted, struct fresh_request *fresh)
{
	const Larder__V1__Tag *tag = granted ? granted->tag : NULL;
	bool pins = q->pins || (granted && granted->pins);

	fresh->is_pin = pins || tag;
	fresh->must_succeed = tag && !pins;
	if (!q->begins_use || q->when || (tag && tag->version))
		return false;
	return !fresh->must_succeed || node_dataset_current_spec(d, NULL)->automatic_tags.enabled;
}

/* The version that `larder mount` or a pod outside of a Job keeps. The masters retain it while it is mounted. */
static int choose_own_pin(struct node_dataset *d, const Larder__V1__When *when, uint64_t *ret,
			  struct err *err)
{
	const struct dataset *spec = node_dataset_current_spec(d, NULL);
	struct catalog_head head = {0};

	if (spec->write.enabled || spec->sync.mode == SYNC_ON_DEMAND)
		return err_set(err, -EINVAL, "%s is writable or OnDemand, so it has no version to keep",
			       node_dataset_name(d));
	int r = when ? when_resolve_version(d, when, &head.version, err) : node_dataset_head(d, &head, err);
	*ret = head.version;
	return r || !when ? r : node_dataset_version(d, *ret, &head, err);
}

int tagging_admit(struct masters *masters, struct node_dataset *d, const Larder__V1__AdmitRequest *q,
		  const Larder__V1__AuthorizeReply *granted, int64_t deadline_ns, struct pod_version *ret,
		  struct err *err)
{
	const Larder__V1__Tag *named = granted ? granted->tag : NULL;
	bool pins = q->pins || q->when || (granted && granted->pins);
	struct catalog_head head;
	int r = 0;

	*ret = (struct pod_version){q->tagged_version ? q->tag
				    : named           ? named->name
				    : pins            ? OWN_PIN
						      : NULL,
				    q->tagged_version};
	if (!ret->tag)
		return 0;
	if (!ret->version)
		r = named ? find_or_create(masters, d, named, pins, &ret->version, err)
			  : choose_own_pin(d, q->when, &ret->version, err);
	if (r)
		return r;
	if (named && named->version == ret->version)
		renew_if_due(masters, d, named);
	r = node_dataset_await_version(d, ret->version, deadline_ns, &head, err);
	if (!r)
		r = node_dataset_need_listing(d, head.config, err);
	return r && strcmp(ret->tag, OWN_PIN) != 0 ? err_wrap(err, r, "tag %.63s", ret->tag) : r;
}
