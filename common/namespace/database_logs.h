/*
 * database_logs - the logs of SQLite and DuckDB. No undo may bring an earlier one back, since the newer database would replay it.
 */
#ifndef COMMON_NAMESPACE_DATABASE_LOGS_H
#define COMMON_NAMESPACE_DATABASE_LOGS_H

#include "common/namespace/paths.h"

/* @path may also be its last name alone. The state machine depends on the answer, so other names need a new format. */
static inline bool ns_is_database_log(const char *path)
{
	return path_ends_with(path, "-journal") || path_ends_with(path, "-wal") ||
	       path_ends_with(path, ".wal");
}

#endif
