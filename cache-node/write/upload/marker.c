/*
 * The objects that mark a directory as incomplete, or have the rights of the root (common/namespace/changes/markers.c).
 *
 * A marker can vouch for a previous copy of its directory, which is made before the marker and deleted after it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/namespace/paths.h"
#include "common/source/write/description.h"

struct marking {
	struct claim *claim;
	struct volume *volume;
	const NsChange *change;
	const struct source_writer *writer;
	const char *key;
	char *directory, *previous[PREVIOUS_INSIDE + 1]; /* paths without a final slash; borrowed */
	struct err *err;
};

static int read_text(void *text, void *buffer, size_t len, uint64_t offset)
{
	memcpy(buffer, (const char *)text + offset, len);
	return 0;
}

/* 0 if the store lets Larder delete, 1 if not, or -errno. Credentials may be limited to some prefixes, so a refused put tells
 * nothing. */
static int test_deleting(struct volume *v, const struct source_writer *w, struct err *err)
{
	if (v->uploader->can_delete)
		return 0;
	int r = source_check_writable(w, v->channel->dataset, err);
	if (source_is_refusal(r) || (!r && !err->code)) {
		v->uploader->can_delete = !r;
		*err = (struct err){0};
		return 0;
	}
	return r ? r : source_is_refusal(err->code) ? 1 : err->code;
}

static char *name_in(char *path)
{
	char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* Its tag tells larder leftovers whose marker it is. */
static int put_marker(const struct marking *m, enum previous_place place, struct source_condition condition)
{
	NsTotals totals = {NS_INIT(totals), .restored_ns = volume_totals(m->volume).restored_ns};
	NsInode no_inode = {NS_INIT(inode)};
	const NsReply tagged = {NS_INIT(reply), .path = m->change->path, .inode = &no_inode,
				.totals = &totals};
	char tag[SOURCE_TAG_MAX + 1], *text = name_in(m->previous[PREVIOUS_BESIDE]);
	struct source_object stored;

	upload_tag(m->volume, &tagged, place == PREVIOUS_INSIDE ? MARKER_TAG_INSIDE : 0, tag);
	return source_put(m->writer, m->key,
			  &(struct source_body){place == PREVIOUS_BESIDE ? strlen(text) : 0, read_text, text},
			  &condition, &(struct source_attributes){.tag = tag, .is_new = true}, &stored,
			  m->err);
}

static int copy_tree(const struct marking *m, const char *from, const char *to, bool only_adds)
{
	const char *marker = to == m->directory ? m->key : NULL;

	return tree_copy(&(struct tree_copy){m->claim, m->writer, from, to, only_adds, marker}, m->err);
}

/* Inside, the rules of a bucket for the directory's keys cover the copy too. A real directory passes its mode on to its copy, and
 * could not be removed with that in it. */
static enum previous_place place_for_copy(const struct marking *m)
{
	return ns_format_has(m->volume->format, NS_INNER_COPIES) &&
			       !(source_capabilities(m->writer->source) & SOURCE_HAS_DIRECTORIES)
		       ? PREVIOUS_INSIDE
		       : PREVIOUS_BESIDE;
}

/* The store may have a part of a copy even if it has no marker, also from a round of format 6. One that cannot be deleted is left
 * to larder leftovers. */
static int delete_previous(const struct marking *m)
{
	for (unsigned place = place_for_copy(m); m->change->previous && place != PREVIOUS_NOWHERE; place--) {
		int r = copy_tree(m, NULL, m->previous[place], false);

		if (r && !source_is_refusal(r))
			return r;
	}
	return 0;
}

/* ---- putting it ---- */

/* Returns @result, after it has tried to delete what there is of the copy. */
static int give_up_previous(struct marking m, int result)
{
	m.err = &(struct err){0};
	(void)delete_previous(&m);
	return result;
}

/* If the store cannot make the copy at all, the directory is replaced without one. If it only lacks the room, that waits. */
static int mark_with_previous(const struct marking *m, NsRequest *finish)
{
	enum previous_place place = place_for_copy(m);
	int r = copy_tree(m, m->directory, m->previous[place], false);

	if (r == -ENOSPC || r == -EDQUOT)
		return give_up_previous(
			*m,
			err_wrap(
				m->err, r,
				"no room to keep the stored version of %.200s until the new one is complete; "
				"larder pending --retry --force of that directory overwrites it all the same",
				m->directory));
	finish->lacks_previous = source_is_refusal(r) || r == -EOVERFLOW || r == -ENAMETOOLONG;
	if (r && !finish->lacks_previous)
		return r;
	if (r) {
		log_write(LOG_WARN, "a directory is replaced without a previous copy",
			  LOG_STR("dataset", node_dataset_name(m->volume->dataset)),
			  LOG_STR("path", m->directory), LOG_STR("error", err_words(m->err, r)), NULL);
		*m->err = (struct err){0};
		if ((r = delete_previous(m)) != 0)
			return r;
	}
	r = put_marker(m, finish->lacks_previous ? PREVIOUS_NOWHERE : place,
		       (struct source_condition){.kind = SOURCE_IF_ANY});
	/* An earlier request of that call may have put it. */
	bool is_absent = source_is_refusal(r) && !finish->lacks_previous &&
			 source_head(m->writer, m->key, &(struct source_object){0}, NULL) == -ENOENT;
	return is_absent ? give_up_previous(*m, r) : r;
}

/* Once the store has a marker, the directory may be a mixture, and the copy stays as it is. */
static int mark(const struct marking *m, NsRequest *finish)
{
	const NsChange *c = m->change;
	struct source_object found;
	int r = c->uncertain ? 0 : test_deleting(m->volume, m->writer, m->err);

	if (r)
		return r;
	r = c->previous ? source_head(m->writer, m->key, &found, NULL) : -ENOENT;
	if (r && r != -ENOENT && !source_is_refusal(r))
		return err_set(m->err, r, "cannot look for the marker: %s", err_text(r));
	if (r == -ENOENT && c->previous == NS_PREVIOUS(MAKE))
		return mark_with_previous(m, finish);
	finish->lacks_previous = r && c->previous == NS_PREVIOUS(MAKE);
	return put_marker(m, r ? PREVIOUS_NOWHERE : store_previous_place(&found),
			  (struct source_condition){.kind = SOURCE_IF_ANY});
}

/* The root as it is to be stored. It points into itself, and into this cluster's root. */
struct merged_root {
	struct source_description stored;
	struct stored_xattrs theirs;
	NsXattr *xattrs[2 * STORED_XATTRS_MAX];
	NsInode inode;
};

static bool has_xattr(const NsInode *n, const char *name)
{
	for (size_t i = 0; i < n->n_xattrs; i++)
		if (strcmp(n->xattrs[i]->name, name) == 0)
			return true;
	return false;
}

/* Takes from m->stored whatever @changed does not name. False if the attributes of both sides do not fit together. */
static bool merge_root(struct merged_root *m, const NsInode *changed)
{
	const struct source_attributes *a = &m->stored.attributes;
	const char *text = attributes_metadata(a, POSIX_XATTRS_NAME);
	NsInode theirs = {NS_INIT(inode)}, *n = &m->inode;
	struct posix_metadata p = {0};
	size_t count = 0;

	for (size_t i = 0; i < a->metadata_count; i++)
		posix_metadata_add(&p, a->metadata[i].name, a->metadata[i].value);
	if (p.fields & POSIX_MODE && !(changed->overridden & NS_ATTR(MODE)))
		n->mode = S_IFDIR | (p.mode & 07777);
	n->uid = p.fields & POSIX_UID && !(changed->overridden & NS_ATTR(UID)) ? p.uid : n->uid;
	n->gid = p.fields & POSIX_GID && !(changed->overridden & NS_ATTR(GID)) ? p.gid : n->gid;
	if (text)
		stored_xattrs_decode(text, &m->theirs, &theirs);
	if (!theirs.stores_xattrs || !stored_xattrs_fit(n))
		return true;
	for (size_t i = 0; i < theirs.n_xattrs; i++)
		if (!has_xattr(changed, theirs.xattrs[i]->name))
			m->xattrs[count++] = theirs.xattrs[i];
	for (size_t i = 0; i < n->n_xattrs; i++)
		if (has_xattr(changed, n->xattrs[i]->name))
			m->xattrs[count++] = n->xattrs[i];
	n->xattrs = m->xattrs;
	n->n_xattrs = count;
	return stored_xattrs_fit(n);
}

/* Keeps what another cluster has set. The content is random, since an ETag does not cover the metadata. */
static int put_root(const struct marking *m, const NsInode *root, NsRequest *finish)
{
	bool lacks_metadata = false;
	struct send_attributes a = {
		.attributes = {.metadata = a.metadata, .like = m->key, .lacks_metadata = &lacks_metadata}};
	struct source_object found = {0};
	char text[20];
	int r = source_head(m->writer, m->key, &found, NULL);

	if (r && r != -ENOENT && !source_is_refusal(r))
		return err_set(m->err, r, "cannot look for %s: %s", m->key, err_text(r));
	const struct source_condition condition = {r == -ENOENT                             ? SOURCE_IF_ABSENT
						   : found.validator.kind != VALIDATOR_NONE ? SOURCE_IF_MATCH
											    : SOURCE_IF_ANY,
						   found.validator};
	size_t len = (size_t)snprintf(text, sizeof text, "%016" PRIx64 "\n", random_id());

	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct merged_root));
	struct merged_root *merged = memory;

	if (!merged)
		return -ENOMEM;
	merged->inode = *root;
	if (!r && m->change->former) {
		r = source_describe_rights(m->writer, m->key, false, &merged->stored, m->err);
		if (r)
			return r == -ENOENT ? -ERR_CONFLICT : r;
		lacks_metadata = !merge_root(merged, m->change->former);
	}
	rights_to_attributes(&merged->inode, &a);
	r = source_put(m->writer, m->key, &(struct source_body){len, read_text, text}, &condition,
		       &a.attributes, &found, m->err);
	finish->lacks_metadata = lacks_metadata;
	return r;
}

static int store_root(const struct marking *m, NsRequest *finish)
{
	CLEANUP(ns_reply_free) NsReply *root = NULL;
	int r = volume_send(
		m->volume, NULL,
		(NsRequest){NS_REQUEST(LOOKUP), .inode = m->change->inode, .ignores_delegations = true},
		&root);

	if (r || (r = put_root(m, root->inode, finish)) != -ERR_CONFLICT)
		return r;
	*m->err = (struct err){0};
	return put_root(m, root->inode, finish); /* a second conflict counts as a failed attempt */
}

/* ---- removing it ---- */

static int delete_marker(const struct marking *m)
{
	int r = source_delete(m->writer, m->key, &(struct source_condition){.kind = SOURCE_IF_ANY}, m->err);

	return r ? r : delete_previous(m);
}

/* Another cluster removes the marker when it moves the directory away, or puts its own there. The import then reports the files
 * that are missing. Returns 1 for such a marker, which stays. Without a time of close, the directory was never published. */
static int unmark(const struct marking *m)
{
	struct volume *v = m->volume;
	const NsChange *c = m->change;
	bool checks = c->closed_ns || c->marker_is_tagged;
	struct source_object found;
	uint32_t cluster;
	int r = checks ? source_head(m->writer, m->key, &found, NULL) : -EOPNOTSUPP;
	bool is_taken =
		!r && c->marker_is_tagged && upload_tag_cluster(found.tag, &cluster) &&
		cluster != (uint32_t)((v->channel->dataset ^ (uint64_t)volume_totals(v).restored_ns) >> 32);

	if (r && !source_is_refusal(r))
		return err_set(m->err, r, "cannot check the marker before its removal: %s", err_text(r));
	if (r != -ENOENT && !is_taken)
		return delete_marker(m);
	if (!is_taken && (r = delete_previous(m)) != 0)
		return r;
	if (!c->closed_ns)
		return is_taken;
	r = mirror_import_tree(v, m->directory);
	return r ? err_set(m->err, -EIO, "the marker is gone, and its directory cannot be listed: %s",
			   err_text(r))
		 : is_taken;
}

/* The marker's writer may be alive. So the marker first becomes this cluster's, which fails that one's flush and keeps it from
 * deleting the copy, and what it has uploaded gets a conflict name. */
static int restore_previous(const struct marking *m)
{
	const char *name = name_in(m->directory);
	CLEANUP(free_str)
	char *aside = mem_printf("%.*s.%.*s.conflict-%" PRIx64, (int)(name - m->directory), m->directory,
				 text_prefix_len(name, NS_NAME_MAX - 32), name,
				 (uint64_t)m->change->since_ns / 1000);
	struct source_object found;
	int r = aside ? source_head(m->writer, m->key, &found, m->err) : -ENOMEM;

	if (r == -ENOENT) /* its writer has finished, or an earlier attempt */
		return m->change->uncertain || m->change->failures ? delete_previous(m) : 0;
	enum previous_place place = r ? PREVIOUS_NOWHERE : store_previous_place(&found);

	if (place == PREVIOUS_NOWHERE)
		return r ? r : err_set(m->err, -EINVAL, "another cluster is replacing %.300s", m->directory);
	r = put_marker(m, place, (struct source_condition){SOURCE_IF_MATCH, found.validator});
	if (!r)
		r = copy_tree(m, m->directory, aside, true);
	if (!r)
		r = copy_tree(m, m->previous[place], m->directory, false);
	return r ? MIN(r, 0) : delete_marker(m); /* 1: another cluster has finished first */
}

int marker_store(struct claim *claim, const struct source_writer *w, const char *key, NsRequest *finish,
		 struct err *err)
{
	const NsChange *c = claim->change;
	CLEANUP(free_str) char *directory = mem_strndup(c->marks, strlen(c->marks) - 1);
	const char *name = directory ? name_in(directory) : NULL;
	CLEANUP(free_str)
	char *beside =
		name ? mem_printf("%.*s" NS_PREVIOUS_PREFIX "%s", (int)(name - directory), directory, name)
		     : NULL;
	CLEANUP(free_str) char *inside = name ? mem_printf("%s/" NS_PREVIOUS_PREFIX, directory) : nullptr;
	const struct marking m = {claim,
				  claim->volume,
				  c,
				  w,
				  key,
				  directory,
				  {[PREVIOUS_BESIDE] = beside, [PREVIOUS_INSIDE] = inside},
				  err};

	if (!beside || !inside)
		return -ENOMEM;
	struct err why = {};
	int r = c->previous ? source_discover(w, &why) : 0; /* whether the store has real directories */

	if (r && !source_is_refusal(r))
		return err_copy(err, r, &why);
	if (c->previous == NS_PREVIOUS(RESTORE))
		return restore_previous(&m);
	return c->action == NS_ACTION(UNMARK) ? unmark(&m)
	       : c->inode                     ? store_root(&m, finish)
					      : mark(&m, finish);
}
