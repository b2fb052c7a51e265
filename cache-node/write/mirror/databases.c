/*
 * Refuses a log from the store that does not match its database there (docs/design/upload-order.md#databases).
 *
 * Whichever of the two is uploaded first names the other's outdated object in its tag. SQLite and DuckDB open a log that has data
 * before they use the database, so reading no other file needs a check. A change of either does, since its upload gets a new tag.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/namespace/paths.h"

/* The database or the log, and what the store has at its key now. */
struct member {
	const NsInode *file;
	struct source_object found;
	struct tag_fields tag;
	bool is_current; /* that is the object of the file */
};

static int look_at(struct volume *v, struct member *m)
{
	const struct validator known = ns_validator(m->file->object);
	char key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct outage outage;
	struct err err = {};

	int r = store_key_of(m->file->object->path, key, &err);

	if (!r && (r = store_writer(v, &writer, &err)) == 0) {
		outage_begin(&outage, v);
		store_writer_serve(&writer, outage.caller);
		do
			r = source_head(&writer, key, &m->found, &err);
		while (outage_retries(&outage, &r));
	}
	m->is_current = !r && validator_equal(&m->found.validator, &known);
	if (m->is_current)
		(void)tag_parse(m->found.tag, &m->tag);
	if (!r || r == -ENOENT || r == -EINTR)
		return r == -EINTR ? r : 0;
	return volume_fail(v, "cannot check whether a log matches its database", err_words(&err, r));
}

/* Nothing is known about an object that has been replaced since it was listed, so it may be the outdated one. */
static bool outdates(const struct member *m, const struct member *other)
{
	for (size_t i = 0; i < m->tag.outdated_count; i++)
		if (!other->is_current || m->tag.outdated[i] == TAG_OUTDATES_ANY ||
		    m->tag.outdated[i] == tag_object_id(&other->found))
			return true;
	return false;
}

int store_log_is_mismatched(const struct source_writer *writer, const char *key, struct err *err)
{
	const char *suffix = path_database_log_suffix(key);
	struct member log = {.is_current = true}, database = {.is_current = true};
	char database_key[NS_PATH_MAX + 1];
	struct err why = {};

	if (!suffix)
		return 0;
	(void)snprintf(database_key, sizeof database_key, "%.*s", (int)(strlen(key) - strlen(suffix)), key);
	int r = source_head(writer, database_key, &database.found, &why);

	if (r || (r = source_head(writer, key, &log.found, &why)) != 0)
		return r == -ENOENT || r == -EINVAL ? 0 : err_copy(err, r, &why);
	(void)tag_parse(log.found.tag, &log.tag);
	(void)tag_parse(database.found.tag, &database.tag);
	return outdates(&log, &database) || outdates(&database, &log);
}

static int refuse(struct volume *v, const struct member *log, const struct member *database)
{
	struct err why = {};

	if (!log->is_current || !database->is_current) {
		int r = mirror_import_path(v, (log->is_current ? database : log)->file->object->path);

		if (r || !log->is_current)
			return r ? r : -ESTALE;
		(void)err_set(&why, -EIO, "%s has changed in the store; open it again",
			      database->file->object->path);
	} else {
		(void)err_set(&why, -EIO,
			      "only one of %s and its database has been uploaded; let their writer finish, "
			      "or restore both",
			      log->file->object->path);
	}
	return volume_fail(v, "a log does not match its database", why.text);
}

static int compare(struct volume *v, const NsInode *log_file, const NsInode *database_file)
{
	struct member log = {.file = log_file}, database = {.file = database_file};
	const uint64_t pair[] = {log_file->id, (uint64_t)log_file->object->seen_ns, database_file->id,
				 (uint64_t)database_file->object->seen_ns};
	const struct hash256 hash = hash256_of(pair, sizeof pair);
	uint64_t key;

	memcpy(&key, hash.bytes, sizeof key);
	_Atomic uint64_t *matched = &v->mirror->matched_logs[key % LENGTH(v->mirror->matched_logs)];

	if (*matched == key)
		return 0;
	int r = look_at(v, &log);

	if (r || (r = look_at(v, &database)) != 0)
		return r;
	if (outdates(&log, &database) || outdates(&database, &log))
		return refuse(v, &log, &database);
	*matched = key;
	return 0;
}

static bool is_absent(int looked_up)
{
	return looked_up == -ENOENT || looked_up == -ENOTDIR || looked_up == -EISDIR ||
	       looked_up == -EINVAL || looked_up == -ENAMETOOLONG || looked_up == -ESTALE;
}

static bool is_stored_data(const NsInode *n)
{
	return S_ISREG(n->mode) && n->whole && n->object && n->size;
}

int mirror_check_log(struct volume *v, const NsInode *n)
{
	const char *suffix = n->parent && is_stored_data(n) ? path_database_log_suffix(n->name) : nullptr;
	CLEANUP(ns_reply_free) NsReply *found = nullptr;
	char name[NS_NAME_MAX + 1];

	if (!suffix || strcmp(suffix, n->name) == 0)
		return 0;
	(void)snprintf(name, sizeof name, "%.*s", (int)(strlen(n->name) - strlen(suffix)), n->name);
	int r = mirror_lookup(v, nullptr, n->parent, name, &found);

	if (r)
		return is_absent(r) ? 0 : r;
	/* What this cluster has uploaded itself is what its files had. */
	return is_stored_data(found->inode) && (n->imported_bytes || found->inode->imported_bytes)
		       ? compare(v, n, found->inode)
		       : 0;
}

/* An import could replace the file that the caller has seen by one that it has not, so only a log that may exist causes one. */
static bool may_be_in_store(struct volume *v, const NsInode *database, const char *suffix)
{
	CLEANUP(free_str) char *path = mem_printf("%s%s", database->object->path, suffix);
	char key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct source_object found;

	if (!path || store_writer(v, &writer, nullptr) != 0)
		return true;
	return store_key_of(path, key, nullptr) == 0 &&
	       !is_absent(source_head(&writer, key, &found, nullptr));
}

static int check_log_of(struct volume *v, const NsInode *database, const char *suffix, bool imports)
{
	CLEANUP(ns_reply_free) NsReply *log = nullptr;
	char name[NS_NAME_MAX + 1];

	if ((size_t)snprintf(name, sizeof name, "%s%s", database->name, suffix) >= sizeof name)
		return 0;
	int r = volume_send(v, nullptr,
			    (NsRequest){NS_REQUEST(LOOKUP), .inode = database->parent, .path = name}, &log);

	if (r == -EAGAIN) {
		if (!imports || !may_be_in_store(v, database, suffix))
			return 0;
		log = ns_reply_free(log);
		r = mirror_lookup(v, nullptr, database->parent, name, &log);
	}
	if (r)
		return is_absent(r) ? 0 : r;
	return is_stored_data(log->inode) ? compare(v, log->inode, database) : 0;
}

static int check_pair(struct volume *v, const NsInode *n, bool imports)
{
	int r = 0;

	if (path_database_log_suffix(n->name))
		return mirror_check_log(v, n);
	if (!n->imported_bytes || !is_stored_data(n))
		return 0;
	for (const char *const *suffix = database_log_suffixes; !r && *suffix; suffix++)
		r = check_log_of(v, n, *suffix, imports);
	return r;
}

/* Hardly any file is a database, so an outage of the store holds up only those with a log that is known. */
int mirror_check_pair(struct volume *v, const NsInode *n)
{
	return check_pair(v, n, !store_is_failing(v));
}

int mirror_check_known_pair(struct volume *v, const NsInode *n)
{
	return check_pair(v, n, false);
}

/* An import has replaced a log that gives -ESTALE, which the walk would take for a removed directory. */
static int check_listed_log(void *volume, UNUSED const char *prefix, const NsInode *n)
{
	int r = mirror_check_log(volume, n);

	return r == -ESTALE ? -EIO : r;
}

int mirror_check_pairs_at(struct volume *v, struct volume_name name, bool descends)
{
	CLEANUP(ns_reply_free) NsReply *found = nullptr;

	if (!volume_spec(v)->source_count)
		return 0;
	int r = mirror_lookup(v, nullptr, name.dir, name.path, &found);

	if (r)
		return is_absent(r) ? 0 : r;
	if (!S_ISDIR(found->inode->mode))
		return mirror_check_pair(v, found->inode);
	return descends ? each_imported_file(v, found->inode, check_listed_log, v) : 0;
}
