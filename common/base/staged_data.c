#include "common/base/staged_data.h"

#include <errno.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>

#include "common/base/attr.h"

#define FOLDERS_OPEN 8

static int is_data(UNUSED const char *path, const struct stat *st, int type, UNUSED struct FTW *at)
{
	return type == FTW_DNR || (type == FTW_F && st->st_size > 0);
}

static bool has_data_in(const char *folder, const char *name)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof path, "%s/%s", folder, name);
	int found = nftw(path, is_data, FOLDERS_OPEN, FTW_PHYS | FTW_MOUNT);
	return found > 0 || (found < 0 && errno != ENOENT && errno != ENOTDIR);
}

bool has_staged_data(const char *folder)
{
	return has_data_in(folder, "staging") || has_data_in(folder, STAGING_ORPHANS);
}
