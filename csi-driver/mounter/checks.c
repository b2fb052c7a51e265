#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "csi-driver/mounter/state.h"

/* BACKING_OPEN looks at no access mode: a descriptor opened with O_PATH of a root-only file would become readable and
 * writable through the mount. So everything that says "this is the client's own cache file" is checked here. */
const char *backing_refusal(const struct backing_facts *f)
{
	if (f->fl_flags < 0 || f->fl_flags & O_PATH)
		return "it was opened with O_PATH";
	if ((f->fl_flags & O_ACCMODE) != O_RDONLY)
		return "it is not opened read-only";
	if (!S_ISREG(f->st.st_mode))
		return "it is not a regular file";
	if (f->st.st_uid != f->client_uid)
		return "it belongs to another user";
	return f->st.st_nlink > 1 ? "it has more than one link" : NULL;
}

bool path_is_clean(const char *path, size_t size)
{
	size_t len = strnlen(path, size);

	if (len == size || path[0] != '/')
		return false;
	for (const char *p = path; *p && len > 1;) {
		const char *name = p + 1;
		size_t n = strcspn(name, "/");
		if (n == 0 || (n <= 2 && strncmp(name, "..", n) == 0))
			return false;
		p = name + n;
	}
	return true;
}

const char *path_below(const char *root, const char *path)
{
	size_t n = strlen(root);

	if (n == 1) /* "/" */
		return path + 1;
	if (strncmp(root, path, n) != 0)
		return NULL;
	return path[n] == '/' ? path + n + 1 : path[n] ? NULL : path + n;
}

bool ids_allow(const char *list, const char *name, size_t len, uint32_t id)
{
	for (; list && *list; list += strcspn(list, ","), list += *list == ',') {
		char *end;
		if (strncmp(list, name, len) != 0 || list[len] != '=')
			continue;
		unsigned long long first = strtoull(list + len + 1, &end, 10);
		if (first <= id && id <= (*end == '-' ? strtoull(end + 1, NULL, 10) : first))
			return true;
	}
	return false;
}
