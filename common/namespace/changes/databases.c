/*
 * A database and its log are uploaded independently, so the stored version of one need not fit the other. SQLite would replay such
 * a log all the same.
 */
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/paths.h"

/* A deleted log counts until the store has lost it too. */
static bool has_log(struct txn *t, const char *path, const char *suffix)
{
	const char *log = txn_printf(t, "%s%s", path, suffix);
	bool exists;

	if (strlen(log) > NS_PATH_MAX || strlen(log + strlen(path_parent(t, log))) > NS_NAME_MAX)
		return false;
	(void)inode_nearest(t, log, &exists);
	return exists || change_find(t, log);
}

bool database_includes(struct txn *t, const char *path)
{
	if (!txn_has(t, NS_CREATED_STREAMS))
		return false;
	for (const char *const *suffix = database_log_suffixes; *suffix; suffix++)
		if (path_ends_with(path, *suffix) || has_log(t, path, *suffix))
			return true;
	return false;
}

/* If @step deletes a log, the change of its database, if any. */
static const NsChange *database_change(struct txn *t, const NsChange *step)
{
	const char *suffix = path_database_log_suffix(step->path);

	if (!txn_has(t, NS_CREATED_STREAMS) || !suffix || !step->removed || !step->object)
		return NULL;
	return change_find(t, txn_printf(t, "%.*s", (int)(strlen(step->path) - strlen(suffix)), step->path));
}

const NsChange *database_lost_before(struct txn *t, const NsChange *step)
{
	const NsChange *c = database_change(t, step);

	return c && c->lost && c->object ? c : NULL;
}

bool database_keeps_change(struct txn *t, const NsChange *c)
{
	if (!c->removed)
		return database_includes(t, c->path);
	const NsChange *database = database_change(t, c);
	return txn_has(t, NS_CREATED_STREAMS) && path_database_log_suffix(c->path) &&
	       !(database && database->removed);
}
