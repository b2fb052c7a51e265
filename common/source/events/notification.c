#include "common/source/events/notification.h"

#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/text.h"
#include "common/source/web/http_url.h"
#include "common/source/web/response.h"

struct parser {
	const char *bucket;
	notification_visit_fn *visit;
	void *ctx;
};

uint64_t notification_state_of(const struct validator *v)
{
	static const uint8_t key[16] = "larder versions";

	return v->len ? siphash24(key, v->bytes, v->len) | 2 : NOTIFIED_UNKNOWN;
}

static uint64_t state_of_etag(const char *text)
{
	const struct validator v = etag_validator(text, strlen(text));

	return notification_state_of(&v);
}

/* Ceph calls a tenant's bucket TENANT:NAME, but only NAME in events. */
static bool is_own_bucket(const struct parser *p, const char *name)
{
	const char *colon = strchr(p->bucket, ':');

	return strcmp(name, p->bucket) == 0 || (colon && strcmp(name, colon + 1) == 0);
}

static int visit_plain(const struct parser *p, struct notified_key k)
{
	return *k.key ? p->visit(p->ctx, &k) : -EBADMSG;
}

/* Visits the decoded key, and with @may_be_plain also the key as it stands. */
static int visit_encoded(const struct parser *p, struct notified_key k, bool is_form, bool may_be_plain)
{
	CLEANUP(free_str) char *decoded = mem_strdup(k.key);

	if (!decoded)
		return -ENOMEM;
	for (char *plus = decoded; is_form && (plus = strchr(plus, '+'));)
		*plus = ' ';
	size_t len = percent_decode(decoded, strlen(decoded));
	decoded[len] = '\0';
	int r = may_be_plain && strcmp(decoded, k.key) != 0 ? visit_plain(p, k) : 0;
	k.key = decoded;
	return r || strlen(decoded) != len ? r : visit_plain(p, k);
}

/* ---- S3 ---- */

/* Deleting one version can uncover another. */
static uint64_t state_after_deletion(bool makes_marker, const char *version)
{
	return makes_marker || !*version ? NOTIFIED_ABSENT : NOTIFIED_UNKNOWN;
}

static uint64_t state_of_record(const cJSON *record)
{
	const char *name = json_text(record, "eventName");

	if (strstr(name, "ObjectRemoved:"))
		return state_after_deletion(strstr(name, "DeleteMarkerCreated"),
					    json_text(record, "s3.object.versionId"));
	return strstr(name, "ObjectCreated:") ? state_of_etag(json_text(record, "s3.object.eTag"))
					      : NOTIFIED_UNKNOWN;
}

static uint64_t state_of_event_bridge(const cJSON *event)
{
	if (json_is(event, "detail-type", "Object Deleted"))
		return state_after_deletion(json_is(event, "detail.deletion-type", "Delete Marker Created"),
					    json_text(event, "detail.object.version-id"));
	return json_is(event, "detail-type", "Object Created")
		       ? state_of_etag(json_text(event, "detail.object.etag"))
		       : NOTIFIED_UNKNOWN;
}

static int parse_record(const struct parser *p, const cJSON *record)
{
	const struct notified_key k = {.key = json_text(record, "s3.object.key"),
				       .state = state_of_record(record),
				       .time_ns = json_time(record, "eventTime")};

	if (!*json_text(record, "s3.bucket.name"))
		return -EBADMSG;
	if (!is_own_bucket(p, json_text(record, "s3.bucket.name")))
		return -EXDEV;
	if (!*k.key) /* MinIO also reports events of the bucket itself */
		return 0;
	return visit_encoded(p, k, true,
			     !json_is(record, "eventSource", "aws:s3") &&
				     !json_is(record, "eventSource", "minio:s3"));
}

static int parse_event_bridge(const struct parser *p, const cJSON *event)
{
	const struct notified_key k = {.key = json_text(event, "detail.object.key"),
				       .state = state_of_event_bridge(event),
				       .time_ns = json_time(event, "time")};

	return is_own_bucket(p, json_text(event, "detail.bucket.name")) ? visit_encoded(p, k, true, true)
									: -EXDEV;
}

/* ---- Cloud Storage ---- */

static uint64_t state_of_pubsub(const cJSON *message)
{
	const char *type = json_text(message, "attributes.eventType");
	bool is_gone = strcmp(type, "OBJECT_DELETE") == 0 || strcmp(type, "OBJECT_ARCHIVE") == 0;
	const char *generation = json_text(message, is_gone ? "attributes.overwrittenByGeneration"
							    : "attributes.objectGeneration");
	const struct validator v = s3_version_validator(generation, strlen(generation));

	return is_gone && !*generation ? NOTIFIED_ABSENT : notification_state_of(&v);
}

static int parse_pubsub(const struct parser *p, const cJSON *message)
{
	const struct notified_key k = {.key = json_text(message, "attributes.objectId"),
				       .state = state_of_pubsub(message),
				       .time_ns = json_time(message, "publishTime")};

	return is_own_bucket(p, json_text(message, "attributes.bucketId")) ? visit_plain(p, k) : -EXDEV;
}

/* ---- Azure ---- */

/* What follows the container and @separator in @path; NULL if it names another. */
static const char *after_container(const struct parser *p, const char *path, const char *separator)
{
	const char *rest = text_after(path, p->bucket);

	return rest ? text_after(rest, separator) : NULL;
}

/* The subject of a rename is its destination. */
static int parse_event_grid(const struct parser *p, const cJSON *event, const char *path)
{
	const char *type = json_text(event, json_member(event, "eventType") ? "eventType" : "type"),
		   *source_url = json_text(event, "data.sourceUrl");
	const char *source_path = *source_url && !http_url_wrong(source_url) ? http_url_path(source_url) : "";
	const char *source = *source_path ? after_container(p, source_path + 1, "/") : NULL;
	struct notified_key k = {
		.key = after_container(p, path, "/blobs/"),
		.state = strstr(type, ".BlobDeleted")   ? NOTIFIED_ABSENT
			 : strstr(type, ".BlobCreated") ? state_of_etag(json_text(event, "data.eTag"))
							: NOTIFIED_UNKNOWN,
		.is_directory = strstr(type, ".Directory") != NULL,
		.time_ns = json_time(event, json_member(event, "eventTime") ? "eventTime" : "time")};

	if (!k.key && !source)
		return -EXDEV;
	int r = k.key ? visit_plain(p, k) : 0;
	k.key = source;
	return r || !source ? r : visit_encoded(p, k, false, true);
}

/* ---- envelopes ---- */

static int parse_event(const struct parser *p, const cJSON *event)
{
	const char *blob = text_after(json_text(event, "subject"), "/blobServices/default/containers/");

	if (json_member(event, "s3"))
		return parse_record(p, event);
	if (json_at(event, "detail.object"))
		return parse_event_bridge(p, event);
	if (json_at(event, "attributes.objectId"))
		return parse_pubsub(p, event);
	if (blob)
		return parse_event_grid(p, event, blob);
	return json_is(event, "Event", "s3:TestEvent") ? 0 : -EBADMSG;
}

/* An event that is refused does not hide the others of its message. */
static int parse_events(const struct parser *p, const cJSON *json)
{
	const cJSON *list = cJSON_IsArray(json) ? json : json_member(json, "Records");
	int result = 0;

	if (!cJSON_IsArray(list))
		return parse_event(p, json);
	json_for_each (event, list) {
		int r = parse_event(p, event);
		if (r && r != -EXDEV && r != -EBADMSG)
			return r;
		result = r ? r : result;
	}
	return result;
}

int notification_parse(const char *text, size_t len, const char *bucket, notification_visit_fn *visit,
		       void *ctx)
{
	const struct parser p = {bucket, visit, ctx};

	if (len > NOTIFICATION_BYTES_MAX)
		return -EMSGSIZE;
	CLEANUP(json_free) cJSON *json = cJSON_ParseWithLength(text, len);
	if (!json_is(json, "Type", "Notification"))
		return parse_events(&p, json);
	CLEANUP(json_free) cJSON *inner = cJSON_Parse(json_text(json, "Message")); /* of SNS */
	return parse_events(&p, inner);
}
