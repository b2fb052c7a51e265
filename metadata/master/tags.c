/* Calls that change tags. The first tag, and the first of another namespace, raise the registry's format. */
#include <errno.h>
#include <string.h>

#include "common/message.h"
#include "metadata/master/internal.h"
#include "metadata/state/fields.h"

#define TAGS_FORMAT   3u
#define GUESTS_FORMAT 4u

static ProtobufCMessage *unpack_spec(const struct record *dataset)
{
	return protobuf_c_message_unpack(&larder__v1__dataset__descriptor, NULL, dataset->dataset.spec.len,
					 dataset->dataset.spec.p);
}

int dataset_can_have_tags(const struct record *record)
{
	CLEANUP(message_free) ProtobufCMessage *message = unpack_spec(record);
	const Larder__V1__Dataset *spec = (const void *)message;

	if (!spec)
		return -ENOMEM;
	return !spec->write && !(spec->sync && spec->sync->mode == LARDER__V1__SYNC__MODE__ON_DEMAND);
}

int dataset_pins_pods(const struct record *record)
{
	CLEANUP(message_free) ProtobufCMessage *message = unpack_spec(record);
	const Larder__V1__Dataset *spec = (const void *)message;

	return spec ? spec->volume && spec->volume->pin : -ENOMEM;
}

static int admit_put(const struct ask *a, struct err *err)
{
	const Larder__V1__PutTagRequest *q = a->request;
	struct record dataset = {.kind = RECORD_DATASET, .name = slice_of(q->dataset)};
	CLEANUP(state_view_free) struct state_view *v = NULL;
	int r = view_as_leader(a->service, &v, err);

	if (r)
		return r;
	if (!query_get(v, &dataset))
		return err_set(err, -ENOENT, "there is no dataset %s", q->dataset);
	r = dataset_can_have_tags(&dataset);
	if (r <= 0)
		return r ? r
			 : err_set(err, -EINVAL, "%s is writable or OnDemand, so it has no versions to tag",
				   q->dataset);
	return require_format(a->service, v, q->guest[0] ? GUESTS_FORMAT : TAGS_FORMAT, "tag", err);
}

static void tag_was_put(struct ask *a, uint64_t value)
{
	Larder__V1__PutTagReply reply = LARDER__V1__PUT_TAG_REPLY__INIT;

	reply.version = value;
	ask_reply(a, &reply.base);
}

const struct method put_tag = {
	.draft = draft_put_tag,
	.admits = admit_put,
	.done = tag_was_put,
	.refusals = REFUSALS(
		{-ENOENT, "that version is not retained", false},
		{-ESTALE, "that version was listed from other sources than the Dataset has now", false},
		{-EEXIST, "the tag exists, and only --force moves it; it has version", true},
		{-EDQUOT, "delete a tag first; the Dataset or this namespace has reached its limit of",
		 true}),
};

static int admit_delete(const struct ask *a, struct err *err)
{
	const Larder__V1__DeleteTagRequest *q = a->request;
	struct record dataset = {.kind = RECORD_DATASET, .name = slice_of(q->dataset)}, tag;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	int r = view_as_leader(a->service, &v, err);

	if (r)
		return r;
	if (state_view_status(v).format < TAGS_FORMAT)
		return err_set(err, -ENOENT, "there is no such tag");
	/* The state answers the rest, since it recognizes a repeated request. */
	if (!query_get(v, &dataset) || !query_tag(v, dataset.name, slice_of(q->name), &tag))
		return 0;
	CLEANUP(message_free) ProtobufCMessage *message = unpack_spec(&dataset);
	const Larder__V1__Dataset *spec = (const void *)message;
	if (spec && strcmp(spec->version, q->name) == 0)
		return err_set(err, -EBUSY, "spec.version names it; change that first");
	return spec ? 0 : -ENOMEM;
}

const struct method delete_tag = {
	.draft = draft_delete_tag,
	.admits = admit_delete,
	.refusals = REFUSALS({-ENOENT, "there is no such tag", false}),
};
