#include "common/kube/fill.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

bool snapshot_handle_accepts(const char *name)
{
	size_t len = strspn(name, LETTERS "._-");

	return strspn(name, LETTERS) && !name[len] && len <= HANDLE_NAME_MAX;
}

/* Takes the label that stands at *@text before one of @ends, and moves *@text to that character. */
static bool take_label(const char **text, const char *ends, char out[DATASET_LABEL_MAX + 1])
{
	size_t len = strcspn(*text, ends);

	(void)snprintf(out, DATASET_LABEL_MAX + 1, "%.*s", (int)MIN(len, (size_t)DATASET_LABEL_MAX), *text);
	*text += len;
	return len <= DATASET_LABEL_MAX && dataset_label_valid(out);
}

static bool skip(const char **text, char expected)
{
	bool is_there = **text == expected;

	*text += is_there;
	return is_there;
}

int snapshot_handle_parse(const char *text, struct snapshot_handle *ret, struct err *err)
{
	const char *at = text;

	*ret = (struct snapshot_handle){.name = ""};
	if (!take_label(&at, "/", ret->namespace_) || !skip(&at, '/') ||
	    !take_label(&at, ":/", ret->dataset) || (skip(&at, ':') && !take_label(&at, "/", ret->policy)) ||
	    !skip(&at, '/') || (strchr(at, '/') && (!take_label(&at, "/", ret->scope) || !skip(&at, '/'))) ||
	    !snapshot_handle_accepts(at))
		return err_set(
			err, -EINVAL,
			"the snapshot handle \"%.200s\" is not NAMESPACE/DATASET[:POLICY]/[CLAIM-NAMESPACE/]NAME",
			text);
	(void)snprintf(ret->name, sizeof ret->name, "%s", at);
	return 0;
}

const char *snapshot_handle_format(const struct snapshot_handle *h, char out[SNAPSHOT_HANDLE_BYTES])
{
	(void)snprintf(out, SNAPSHOT_HANDLE_BYTES, "%s/%s%s%s/%s%s%s", h->namespace_, h->dataset,
		       h->policy[0] ? ":" : "", h->policy, h->scope, h->scope[0] ? "/" : "", h->name);
	return out;
}

bool fill_is_pending(const cJSON *volume)
{
	const cJSON *attributes = json_at(volume, "spec.csi.volumeAttributes");

	return (json_member(attributes, VOLUME_FROM_SNAPSHOT) ||
		json_member(attributes, VOLUME_FROM_DIRECTORY)) &&
	       strcmp(json_string(json_member(json_at(volume, "metadata.annotations"), ANNOTATION_FILLED)),
		      "true") != 0;
}

bool fill_is_wanted(const cJSON *volume)
{
	bool is_doomed = json_at(volume, "metadata.deletionTimestamp") ||
			 (json_is(volume, "status.phase", "Released") &&
			  !json_is(volume, "spec.persistentVolumeReclaimPolicy", "Retain"));

	return fill_is_pending(volume) && (!is_doomed || json_is(volume, "status.phase", "Bound"));
}

bool fill_read_source(const cJSON *volume, struct fill_source *ret)
{
	return fill_read_origin(volume, ret) && fill_is_pending(volume);
}

bool fill_read_origin(const cJSON *volume, struct fill_source *ret)
{
	const char *handle = json_text(volume, "spec.csi.volumeAttributes." VOLUME_FROM_SNAPSHOT);
	const char *at = json_text(volume, "spec.csi.volumeAttributes." VOLUME_FROM_DIRECTORY);
	struct snapshot_handle *h = &ret->snapshot;

	*ret = (struct fill_source){.directory = NULL};
	if (*handle ? snapshot_handle_parse(handle, h, NULL) != 0
		    : !take_label(&at, "/", h->namespace_) || !skip(&at, '/') ||
			      !take_label(&at, ":", h->dataset) || !skip(&at, ':') || !skip(&at, '/'))
		return false;
	ret->directory = *handle ? NULL : at;
	(void)snprintf(ret->dataset, sizeof ret->dataset, "%s/%s", h->namespace_, h->dataset);
	return true;
}
