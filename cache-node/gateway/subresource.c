/*
 * Subresources such as ?acl and ?tagging. Only object tags can be changed; the rest read as in a bucket that was never configured.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"

#define RACE_ATTEMPTS          8
#define ELEMENT(name, content) "<" name XML_NAMESPACE ">" content "</" name ">"
#define EMPTY_LIST(name)       ELEMENT(name, "<IsTruncated>false</IsTruncated>")
#define PRIVATE_ACL                                                                                   \
	XML_OWNER                                                                                     \
	"<AccessControlList><Grant><Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" " \
	"xsi:type=\"CanonicalUser\"><ID>larder</ID><DisplayName>larder</DisplayName></Grantee>"       \
	"<Permission>FULL_CONTROL</Permission></Grant></AccessControlList>"

static enum s3_code tagging_get(struct exchange *x, const struct object *o)
{
	struct markup out = {0};

	markup_text(&out, XML_HEAD);
	tags_to_xml(metadata_get(o->headers, FIELD_TAGS), &out);
	(void)respond_xml(x, 200, &out);
	return S3_OK;
}

/* A GET is answered by the first of these that applies; without any, it is not implemented. */
static const struct subresource {
	const char *name;
	enum s3_code (*of_object)(struct exchange *x, const struct object *o);
	const char *xml;
	enum s3_code absent;
} subresources[] = {
	{"accelerate", .xml = ELEMENT("AccelerateConfiguration", "")},
	{"acl", .xml = ELEMENT("AccessControlPolicy", PRIVATE_ACL)},
	{"analytics", .xml = EMPTY_LIST("ListBucketAnalyticsConfigurationResult")},
	{"attributes", .of_object = attributes_get},
	{"cors", .absent = S3_NoSuchCORSConfiguration},
	{"encryption", .absent = S3_ServerSideEncryptionConfigurationNotFoundError},
	{"intelligent-tiering", .xml = EMPTY_LIST("ListBucketIntelligentTieringConfigurationsOutput")},
	{"inventory", .xml = EMPTY_LIST("ListInventoryConfigurationsResult")},
	{"legal-hold", .absent = S3_InvalidRequest},
	{"lifecycle", .absent = S3_NoSuchLifecycleConfiguration},
	{"location", .xml = ELEMENT("LocationConstraint", "")},
	{"logging", .xml = ELEMENT("BucketLoggingStatus", "")},
	{"metrics", .xml = EMPTY_LIST("ListMetricsConfigurationsResult")},
	{"notification", .xml = ELEMENT("NotificationConfiguration", "")},
	{"object-lock", .absent = S3_ObjectLockConfigurationNotFoundError},
	{"ownershipControls", .absent = S3_OwnershipControlsNotFoundError},
	{"policy", .absent = S3_NoSuchBucketPolicy},
	{"policyStatus", .absent = S3_NoSuchBucketPolicy},
	{"publicAccessBlock", .absent = S3_NoSuchPublicAccessBlockConfiguration},
	{"replication", .absent = S3_ReplicationConfigurationNotFoundError},
	{"requestPayment", .xml = ELEMENT("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>")},
	{"retention", .absent = S3_InvalidRequest},
	{"tagging", .of_object = tagging_get, .absent = S3_NoSuchTagSet},
	{"versioning", .xml = ELEMENT("VersioningConfiguration", "")},
	{"website", .absent = S3_NoSuchWebsiteConfiguration},
	{.name = "abac"},
	{.name = "annotation"},
	{.name = "metadataConfiguration"},
	{.name = "metadataTable"},
	{.name = "select"},
	{.name = "session"},
	{.name = "torrent"},
};

static const struct subresource *subresource_of(const struct request *r)
{
	for (size_t i = 0; r->query_count && i < LENGTH(subresources); i++)
		if (request_query(r, subresources[i].name))
			return &subresources[i];
	return NULL;
}

const char *subresource_name(const struct request *r)
{
	const struct subresource *sub = subresource_of(r);

	return sub ? sub->name : NULL;
}

static enum s3_code not_implemented(struct exchange *x, const struct subresource *sub)
{
	return S3_FAIL(&x->err, S3_NotImplemented, "%s ?%s is not implemented.", x->request.method,
		       sub->name);
}

static enum s3_code respond_to_read(struct exchange *x, const struct subresource *sub, const struct object *o)
{
	enum s3_code absent = request_query(&x->request, "id") ? S3_NoSuchConfiguration : sub->absent;
	struct markup out = {0};

	if (x->request.key[0] && sub->of_object)
		return sub->of_object(x, o);
	if (absent)
		return S3_FAIL(&x->err, absent, "The bucket has no %s configuration.", sub->name);
	if (!sub->xml)
		return not_implemented(x, sub);
	markup_text(&out, XML_HEAD);
	markup_text(&out, sub->xml);
	(void)respond_xml(x, 200, &out);
	return S3_OK;
}

/* A request succeeds if it asks for what is already so. */
static enum s3_code respond_to_write(struct exchange *x, const struct subresource *sub)
{
	const struct request *r = &x->request;
	const char *acl = strcmp(sub->name, "acl") == 0 ? request_header(r, "x-amz-acl") : NULL;

	if (strcmp(r->method, "DELETE") == 0 && !r->key[0] && sub->absent)
		(void)respond_empty(x, 204);
	else if (strcmp(r->method, "PUT") == 0 && acl &&
		 (strcmp(acl, "private") == 0 || strcmp(acl, "bucket-owner-full-control") == 0))
		(void)respond_empty(x, 200);
	else
		return not_implemented(x, sub);
	return S3_OK;
}

enum s3_code subresource_respond(struct exchange *x)
{
	const struct subresource *sub = subresource_of(&x->request);
	struct object object = {0};
	enum s3_code code = S3_OK;

	CHECK(sub);
	if (x->request.key[0])
		code = exchange_error(x, object_open(&x->bucket, 0, &object, &x->err));
	if (!code && x->request.key[0])
		code = object_check_version(&object, &x->request, &x->err);
	if (!code)
		code = request_is_read(&x->request) ? respond_to_read(x, sub, &object)
						    : respond_to_write(x, sub);
	object_close(&object);
	return code;
}

static int store_tags(struct exchange *x, const char *tags, const char *xml)
{
	struct metadata *m = &x->mutation->metadata;
	struct tree_entry found = {0};

	int r = tree_find_object(x->bucket.tree, x->bucket.key, 0, &found, &x->err);
	if (!r && found.a.e.type == VFS_SYMLINK)
		r = -EPROTOTYPE;
	if (!r) {
		metadata_init_all(m, found.a.headers);
		metadata_replace(m, FIELD_TAGS, tags);
		r = tree_set_tags(x->bucket.tree, &found.a, &m->headers, xml, &x->err);
	}
	tree_entry_done(&found);
	return r;
}

enum s3_code tagging_change(struct exchange *x)
{
	bool put = strcmp(x->request.method, "PUT") == 0;
	char *tags = x->mutation->metadata.tags;
	int r = -EBUSY;

	enum s3_code code = put ? tags_from_xml((const char *)x->buffer, tags, &x->err) : S3_OK;
	if (code)
		return code;
	for (int i = 0; r == -EBUSY && i < RACE_ATTEMPTS; i++)
		r = store_tags(x, tags, put ? (const char *)x->buffer : NULL);
	if (r == -EPROTOTYPE)
		return S3_FAIL(&x->err, S3_NotImplemented, "A symbolic link cannot have tags.");
	if (!r)
		(void)respond_empty(x, put ? 200 : 204);
	return exchange_error(x, r);
}
