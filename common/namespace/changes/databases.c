/*
 * A database and its logs, which are known by their names. SQLite replays a log even if it belongs to another version of the
 * database, so neither a loss nor an upload may change one of them without the other.
 */
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/paths.h"

/* NULL if that is too long for a path. */
static const char *log_path(struct txn *t, const char *database, const char *suffix)
{
	const char *log = txn_printf(t, "%s%s", database, suffix);

	return strlen(log) > NS_PATH_MAX || strlen(log + strlen(path_parent(t, log))) > NS_NAME_MAX ? nullptr
												    : log;
}

/* A deleted log counts until the store has lost it too. */
static bool has_log(struct txn *t, const char *path, const char *suffix)
{
	const char *log = log_path(t, path, suffix);
	bool exists;

	if (!log)
		return false;
	(void)inode_nearest(t, log, &exists);
	return exists || change_find(t, log);
}

bool database_has_log(struct txn *t, const char *path)
{
	for (const char *const *suffix = database_log_suffixes; *suffix; suffix++)
		if (has_log(t, path, *suffix))
			return true;
	return false;
}

bool database_includes(struct txn *t, const char *path)
{
	return txn_has(t, NS_CREATED_STREAMS) &&
	       (path_database_log_suffix(path) || database_has_log(t, path));
}

static bool is_regular_file(struct txn *t, const char *path)
{
	bool exists = false;
	const NsInode *n = *path && !path_ends_with(path, "/") ? inode_nearest(t, path, &exists) : nullptr;

	return exists && S_ISREG(n->mode);
}

const char *database_of_log(struct txn *t, const char *path)
{
	const char *suffix = txn_has(t, NS_JOINT_CLAIMS) ? path_database_log_suffix(path) : nullptr;
	const char *database =
		suffix ? txn_printf(t, "%.*s", (int)(strlen(path) - strlen(suffix)), path) : nullptr;

	return database && !path_database_log_suffix(database) && is_regular_file(t, database) ? database
											       : nullptr;
}

struct database_changes database_changes_of(struct txn *t, const char *path)
{
	struct database_changes found = {};
	const char *database = path_database_log_suffix(path) ? database_of_log(t, path) : path;

	if (!txn_has(t, NS_JOINT_CLAIMS) || !database || path_ends_with(database, "/"))
		return found;
	for (const char *const *suffix = database_log_suffixes; *suffix; suffix++) {
		const char *log = log_path(t, database, *suffix);
		NsChange *c = log ? change_find(t, log) : nullptr;

		if (c && txn_expect(t, found.count + 1 < LENGTH(found.items), "a database has too many logs"))
			found.items[found.count++] = c;
	}
	if (!found.count || !is_regular_file(t, database))
		return (struct database_changes){};
	found.items[found.count] = change_find(t, database);
	found.count += found.items[found.count] != nullptr;
	return found;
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
