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
	const char *path;
	const NsInode *file; /* NULL if the namespace has not asked the store for that name */
	struct source_object found;
	struct tag_fields tag;
	bool is_current; /* that is the object of the file */
};

static bool is_absent(int looked_up)
{
	return looked_up == -ENOENT || looked_up == -ENOTDIR || looked_up == -EISDIR ||
	       looked_up == -EINVAL || looked_up == -ENAMETOOLONG || looked_up == -ESTALE;
}

static int look_at(struct volume *v, struct member *m)
{
	const struct validator known = m->file ? ns_validator(m->file->object) : (struct validator){};
	char key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct outage outage;
	struct err err = {};

	int r = store_key_of(m->path, key, &err);

	if (!r && (r = store_writer(v, &writer, &err)) == 0) {
		outage_begin(&outage, v);
		store_writer_serve(&writer, outage.caller);
		do
			r = source_head(&writer, key, &m->found, &err);
		while (outage_retries(&outage, &r));
	}
	m->is_current = !r && (!m->file || validator_equal(&m->found.validator, &known));
	if (m->is_current)
		(void)tag_parse(m->found.tag, &m->tag);
	/* S3 refuses to say that a key is missing unless the credentials may list the whole bucket. */
	bool is_missing = m->file ? r == -ENOENT : is_absent(r) || source_is_refusal(r);

	if (!r || is_missing || r == -EINTR)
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

static bool is_mismatched(const struct member *a, const struct member *b)
{
	return outdates(a, b) || outdates(b, a);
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
	return is_mismatched(&log, &database);
}

static int refuse(struct volume *v, const struct member *log, const struct member *database)
{
	struct err why = {};

	if (!log->is_current || !database->is_current) {
		int r = mirror_import_path(v, (log->is_current ? database : log)->path);

		if (r || !log->is_current)
			return r ? r : -ESTALE;
		(void)err_set(&why, -EIO, "%s has changed in the store; open it again", database->path);
	} else {
		(void)err_set(&why, -EIO,
			      "only one of %s and its database has been uploaded; let their writer finish, "
			      "or restore both",
			      log->path);
	}
	return volume_fail(v, "a log does not match its database", why.text);
}

static int compare(struct volume *v, const NsInode *log_file, const NsInode *database_file)
{
	struct member log = {.path = log_file->object->path, .file = log_file};
	struct member database = {.path = database_file->object->path, .file = database_file};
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
	if (is_mismatched(&log, &database))
		return refuse(v, &log, &database);
	*matched = key;
	return 0;
}

static bool is_stored_data(const NsInode *n)
{
	return S_ISREG(n->mode) && n->whole && n->object && n->size;
}

/* The suffix that makes @n the log of a database, if it has stored data; else NULL. */
static const char *log_suffix_of(const NsInode *n)
{
	const char *suffix = n->parent && is_stored_data(n) ? path_database_log_suffix(n->name) : nullptr;

	return suffix && strcmp(suffix, n->name) != 0 ? suffix : nullptr;
}

/* What this cluster has uploaded itself is what its files had. */
static int check_files(struct volume *v, const NsInode *log, const NsInode *database)
{
	return is_stored_data(log) && is_stored_data(database) &&
			       (log->imported_bytes || database->imported_bytes)
		       ? compare(v, log, database)
		       : 0;
}

/* The name or path of the other member of the pair, from @own, which ends with @suffix if @is_log. NULL without memory. */
static char *partner_of(const char *own, const char *suffix, bool is_log)
{
	return is_log ? mem_strndup(own, strlen(own) - strlen(suffix)) : mem_printf("%s%s", own, suffix);
}

int mirror_check_log(struct volume *v, const NsInode *n)
{
	const char *suffix = log_suffix_of(n);
	CLEANUP(ns_reply_free) NsReply *found = nullptr;

	if (!suffix)
		return 0;
	CLEANUP(free_str) char *name = partner_of(n->name, suffix, true);
	int r = name ? mirror_lookup(v, nullptr, n->parent, name, &found) : -ENOMEM;

	if (r)
		return is_absent(r) ? 0 : r;
	return check_files(v, n, found->inode);
}

/* It imports nothing, since that could replace the file that the caller is about to change by one that it has not seen. */
static int check_unknown_partner(struct volume *v, const NsInode *n, const char *suffix, bool is_log)
{
	if (is_log && !path_ends_with(n->object->path, suffix))
		return 0;
	CLEANUP(free_str) char *path = partner_of(n->object->path, suffix, is_log);
	struct member own = {.path = n->object->path, .file = n}, partner = {.path = path};
	int r = path ? look_at(v, &partner) : -ENOMEM;

	if (r || !partner.is_current || !partner.found.size || (r = look_at(v, &own)) != 0)
		return r;
	if (!is_mismatched(&own, &partner))
		return 0;
	return is_log ? refuse(v, &own, &partner) : refuse(v, &partner, &own);
}

static int check_partner(struct volume *v, const NsInode *n, const char *suffix, bool is_log, bool asks_store)
{
	CLEANUP(free_str) char *name = partner_of(n->name, suffix, is_log);
	CLEANUP(ns_reply_free) NsReply *found = nullptr;

	if (!name || strlen(name) > NS_NAME_MAX)
		return name ? 0 : -ENOMEM;
	int r = volume_send(v, nullptr, (NsRequest){NS_REQUEST(LOOKUP), .inode = n->parent, .path = name},
			    &found);

	if (r == -EAGAIN)
		return asks_store ? check_unknown_partner(v, n, suffix, is_log) : 0;
	if (r)
		return is_absent(r) ? 0 : r;
	return is_log ? check_files(v, n, found->inode) : check_files(v, found->inode, n);
}

static int check_pair(struct volume *v, const NsInode *n, bool asks_for_logs)
{
	const char *own_suffix = log_suffix_of(n);
	int r = 0;

	if (path_database_log_suffix(n->name))
		return own_suffix ? check_partner(v, n, own_suffix, true, true) : 0;
	if (!n->imported_bytes || !is_stored_data(n))
		return 0;
	for (const char *const *suffix = database_log_suffixes; !r && *suffix; suffix++)
		r = check_partner(v, n, *suffix, false, asks_for_logs);
	return r;
}

int mirror_check_pair(struct volume *v, const NsInode *n)
{
	return check_pair(v, n, true);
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
