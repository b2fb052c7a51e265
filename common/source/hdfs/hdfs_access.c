#include "common/source/hdfs/hdfs_access.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/text.h"
#include "common/source/hdfs/hdfs_metadata.h"
#include "common/source/write/web_call.h"

int hdfs_request(const struct write_job *job, const char *method, const char *operation, cJSON **ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = method};

	call_printf(&call, &call.target, "%s", operation);
	int rc = web_call_run(job, &call);
	if (rc == 0 && ret)
		*ret = cJSON_Parse(call_string(&call.reply));
	return rc;
}

void hdfs_access_done(struct hdfs_access *a)
{
	cJSON_Delete(a->status);
	cJSON_Delete(a->acl);
	cJSON_Delete(a->xattrs);
	*a = (struct hdfs_access){0};
}

static int read_model(const struct write_job *model, bool directory, struct hdfs_access *a)
{
	int rc = hdfs_request(model, "GET", "GETFILESTATUS", &a->status);

	if (rc || !json_is(a->status, "FileStatus.type", directory ? "DIRECTORY" : "FILE"))
		return rc ? rc : -ENOENT;
	if (cJSON_IsTrue(json_at(a->status, "FileStatus.aclBit")))
		rc = hdfs_request(model, "GET", "GETACLSTATUS", &a->acl);
	if (rc)
		return rc;
	rc = hdfs_request(model, "GET", "GETXATTRS&encoding=hex", &a->xattrs);
	return rc == -EOPNOTSUPP || rc == -EACCES ? 0 : rc;
}

int hdfs_access_read(const struct write_job *job, const char *model, bool directory, struct hdfs_access *ret)
{
	const struct write_job other = write_job_for(job, model);
	bool is_new = model == job->key && job->condition.kind == SOURCE_IF_ABSENT;
	int rc = model && !is_new ? read_model(&other, directory, ret) : -ENOENT;

	if (rc)
		hdfs_access_done(ret);
	uint32_t mode = job->attributes.mode
				? job->attributes.mode
				: (uint32_t)strtoul(json_text(ret->status, "FileStatus.permission"), NULL, 8);
	if (mode || *json_text(ret->status,
			       "FileStatus.permission")) /* Larder's user keeps the access that it needs */
		ret->mode = directory ? (mode & 01777) | 0700 : (mode & 0777) | 0400;
	return rc == -ENOENT || rc == -ENOTDIR ? 0 : rc;
}

static int set_xattrs(const struct write_job *job, const cJSON *list)
{
	json_for_each (item, list) {
		WEB_CALL_CLEANUP struct web_call call = {.method = "PUT"};
		const char *name = json_text(item, "name");
		if (!text_after(name, "user.") || strcmp(name, WRITE_TAG_XATTR) == 0)
			continue;
		call_printf(&call, &call.target, "SETXATTR&flag=CREATE,REPLACE&xattr.name=");
		call_escape(&call, &call.target, name, false);
		call_printf(&call, &call.target, "&xattr.value=");
		call_escape(&call, &call.target, json_text(item, "value"), false);
		int rc = web_call_run(job, &call);
		if (rc)
			return rc;
	}
	return 0;
}

/* SETACL needs the three base entries. The mode, which is set afterwards, gives the owner, the others and the mask their rights. */
static int set_acl(const struct write_job *job, const cJSON *entries)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT"};
	bool has_group = false;

	call_printf(&call, &call.target, "SETACL&aclspec=user::rwx,other::---");
	json_for_each (entry, entries) {
		has_group |= text_after(json_string(entry), "group::") != NULL;
		call_printf(&call, &call.target, ",");
		call_escape(&call, &call.target, json_string(entry), false);
	}
	call_printf(&call, &call.target, "%s", has_group ? "" : ",group::---");
	return web_call_run(job, &call);
}

static int set_owner(const struct write_job *job, const char *field, const char *name)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT"};

	call_printf(&call, &call.target, "SETOWNER&%s=", field);
	call_escape(&call, &call.target, name, false);
	return web_call_run(job, &call);
}

/* Only a superuser can give a file away, and only a member can give it to a group. */
static int follow_model(const struct write_job *job, const struct hdfs_access *a, const cJSON *now,
			uint32_t *mode)
{
	const char *owner = json_text(a->status, "FileStatus.owner"),
		   *group = json_text(a->status, "FileStatus.group");
	int rc = set_xattrs(job, json_at(a->xattrs, "XAttrs"));

	if (rc == 0)
		rc = hdfs_metadata_write(job, a->xattrs);
	if (rc == 0 && !json_is(now, "FileStatus.group", group) && *group &&
	    (rc = set_owner(job, "group", group)) == -EACCES) {
		*mode &= ~070u | (*mode & 07) << 3; /* the rights of the old group must not go to another */
		rc = 0;
	}
	if (rc == 0 && a->acl)
		rc = set_acl(job, json_at(a->acl, "AclStatus.entries"));
	else if (rc == 0 && cJSON_IsTrue(json_at(now, "FileStatus.aclBit")))
		rc = hdfs_request(job, "PUT", "REMOVEACL", NULL);
	if (rc == 0 && !json_is(now, "FileStatus.owner", owner) && *owner &&
	    (rc = set_owner(job, "owner", owner)) == -EACCES)
		rc = 0;
	return rc;
}

/* With a @mode of 0, it stays as it is. */
static int set_mode(const struct write_job *job, uint32_t mode)
{
	char operation[40];

	(void)snprintf(operation, sizeof operation, "SETPERMISSION&permission=%o", mode);
	return mode ? hdfs_request(job, "PUT", operation, NULL) : 0;
}

int hdfs_access_apply(const struct write_job *job, const struct hdfs_access *a, uint32_t present_mode)
{
	CLEANUP(json_free) cJSON *now = NULL;
	uint32_t mode = a->mode;
	int rc = a->status ? hdfs_request(job, "GET", "GETFILESTATUS", &now) : hdfs_metadata_write(job, NULL);

	if (rc == 0 && a->status)
		rc = follow_model(job, a, now, &mode);
	return rc || (!a->status && mode == present_mode) ? rc : set_mode(job, mode);
}

int hdfs_access_change(const struct write_job *job, const struct hdfs_access *a)
{
	uint32_t present = (uint32_t)strtoul(json_text(a->status, "FileStatus.permission"), NULL, 8);
	/* A mount does not show the permissions of HDFS, so a mode that it sets must open nothing there. */
	uint32_t mode = (a->mode & (present | 01700)) | (present & 01000), writable = mode | 0200;
	int rc = writable == present ? 0 : set_mode(job, writable);
	/* Only its owner can set the permissions of a file. Mounts show the mode all the same if Larder may write to it. */
	bool is_foreign = rc == -EACCES;

	if (rc == 0 || is_foreign)
		rc = hdfs_metadata_write(job, a->xattrs);
	return rc || is_foreign || writable == mode ? rc : set_mode(job, mode);
}
