/*
 * upload - changes the store: claims, uploads and reservations.
 */
#ifndef CACHE_NODE_WRITE_UPLOAD_UPLOAD_H
#define CACHE_NODE_WRITE_UPLOAD_UPLOAD_H

#include "cache-node/write/file/file.h"

/* Set up and free v->uploader. 0 or -ENOMEM. */
MUST_CHECK int uploader_open(struct volume *v);
void uploader_close(struct volume *v);
/* Claims the changes that are due and starts their uploads. */
MUST_CHECK int uploads_claim(struct volume *v, bool restarted);
/* Aborts the uploads that nobody will finish. Fails if the store is unreachable, so that it is soon repeated. */
MUST_CHECK int uploads_tidy(struct volume *v);
/* The id of the dataset that has written an object with @tag, which changes with each restore. False if it has no such tag. */
bool upload_tag_cluster(const char *tag, uint32_t *ret);
/* 1 if this dataset may need the temporary object at @path, 0 if it does not, or -errno. */
MUST_CHECK int temporary_is_needed(struct volume *v, const char *path);
/* Lists the store for the temporary objects of other clusters, and deletes nothing. */
MUST_CHECK int temporaries_look_again(struct volume *v, const struct source_writer *w);
/* A warning about those, which the caller owns, or NULL. */
MUST_CHECK char *temporaries_warning(struct volume *v);
/* Whether none is running, none is kept for another attempt, and uploads_tidy() has had its turn. */
bool uploads_are_idle(struct volume *v);
/* No change is pending, so what failed uploads have left in the store can go. */
void uploads_note_drained(struct volume *v);
/* Renews the claims if that @is_due, or if one may have become obsolete. */
void claims_renew(struct volume *v, bool is_due);
/* A file was deleted, whose upload may be under way. */
void claims_note_deletion(struct volume *v);
void claims_cancel_all(struct volume *v);

/* ---- direct.c ---- */
/* 1 if the store's directories are only prefixes and markers, 0 if not, or -EIO. This is Request.has_markers. */
MUST_CHECK int store_has_markers(struct volume *v);
/* Makes a RENAME with the store's own rename. -EOPNOTSUPP if it has none, or the paths have pending uploads. */
MUST_CHECK int volume_rename_direct(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret);
/* Makes a LINK of the open file @f by a copy in the store, which decides whether the name is free. */
MUST_CHECK int volume_link_direct(struct volume_file *f, struct volume_once *once, NsRequest q,
				  const char *path, NsReply **ret);
/* Fills @o, which borrows @path. */
void volume_object_set(const struct volume *v, struct volume_object *o, const char *path,
		       const struct source_object *from);

/* ---- stream.c: the upload of a large file starts while the file is written ---- */

/* Called after each write, while the file takes no other. A truncation ends at UINT64_MAX. The file owns *@stream. */
void stream_note_write(struct stream **stream, struct volume_file *f, uint64_t offset, uint64_t end,
		       bool may_start);
/* Takes @s, which may be NULL, after the last writer's close. @c is what its writes have made of the file, or NULL. */
void stream_close(struct stream *s, struct content *c);

#endif
