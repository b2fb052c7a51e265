#include "common/source/hdfs/hdfs_metadata.h"

#include <stdio.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/hdfs/hdfs_access.h"
#include "common/source/posix_metadata.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"

#define XATTR_NAME "user.larder.metadata"

enum { TEXT_BYTES = 2048 };

static const char *const names[] = {"mode", "uid", "gid", POSIX_XATTRS_NAME};

/* Sets those @values that the response @xattrs has. They borrow @text. */
static void parse(const cJSON *xattrs, char text[TEXT_BYTES], const char *values[LENGTH(names)])
{
	*text = '\0';
	json_for_each (item, json_at(xattrs, "XAttrs")) {
		const char *hex = text_after(json_text(item, "value"), "0x");
		size_t len = hex ? strlen(hex) / 2 : TEXT_BYTES;

		if (json_is(item, "name", XATTR_NAME) && len < TEXT_BYTES)
			text[hex_decode(hex, (uint8_t *)text, len) == 0 ? len : 0] = '\0';
	}
	for (char *rest = text, *line; (line = strsep(&rest, "\n"));) {
		const char *name = strsep(&line, "=");

		for (size_t i = 0; line && i < LENGTH(names); i++)
			values[i] = strcmp(name, names[i]) == 0 ? line : values[i];
	}
}

int hdfs_metadata_read(struct write_job *job, struct source_description *ret)
{
	CLEANUP(json_free) cJSON *xattrs = NULL;
	const char *values[LENGTH(names)] = {0};
	char text[TEXT_BYTES];
	int rc = hdfs_request(job, "GET", "GETXATTRS&encoding=hex", &xattrs);

	/* Larder may read all that it has written, and no mount can read the others. */
	if (rc)
		return rc == -EOPNOTSUPP || rc == -EACCES ? 0 : rc == -ENOTDIR ? -ENOENT : rc;
	parse(xattrs, text, values);
	for (size_t i = 0; i < LENGTH(names); i++)
		if (values[i])
			description_add_metadata(ret, names[i], values[i]);
	return 0;
}

int hdfs_metadata_write(const struct write_job *job, const cJSON *former)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT"};
	const char *values[LENGTH(names)] = {0};
	char old[TEXT_BYTES], text[TEXT_BYTES], hex[2 * TEXT_BYTES + 1];
	bool changes = false;
	size_t len = 0;

	parse(former, old, values);
	for (size_t i = 0; i < LENGTH(names); i++) {
		const char *own = attributes_metadata(&job->attributes, names[i]);

		if (own && !strchr(own, '\n') && (!values[i] || strcmp(own, values[i]) != 0)) {
			values[i] = own;
			changes = true;
		}
		if (values[i] && len < sizeof text)
			len += (size_t)snprintf(text + len, sizeof text - len, "%s=%s\n", names[i],
						values[i]);
	}
	if (!changes)
		return 0;
	if (len >= sizeof text)
		return write_fail(job, -EINVAL, "the metadata is too long");
	hex_encode((const uint8_t *)text, len, hex);
	call_printf(&call, &call.target,
		    "SETXATTR&flag=CREATE,REPLACE&xattr.name=" XATTR_NAME "&xattr.value=0x%s", hex);
	int rc = web_call_run(job, &call);
	if (rc == -EOPNOTSUPP && attributes_metadata(&job->attributes, POSIX_XATTRS_NAME))
		attributes_note_dropped(&job->attributes, POSIX_XATTRS_NAME);
	return rc == -EOPNOTSUPP ? 0 : rc;
}
