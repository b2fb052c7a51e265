/*
 * The mode, owner, times and headers of an inode.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/records.h"

#define ATTRIBUTES_BYTES_MAX (16u << 10)

/* An edit keeps the encryption, tags and headers of a file. The other fields, which start with a colon, describe its old bytes. */
static size_t keep_headers_of_edit(NsHeaders *h)
{
	size_t kept = 0;

	for (size_t i = 0; i + 1 < h->n_other; i += 2) {
		if (h->other[i][0] == ':' && strcmp(h->other[i], ":tags") != 0)
			continue;
		h->other[kept++] = h->other[i];
		h->other[kept++] = h->other[i + 1];
	}
	return kept;
}

void content_outdate_headers(const struct txn *t, NsInode *n)
{
	if (!n->headers)
		return;
	n->headers->etag = NULL;
	n->headers->n_other = txn_has(t, NS_OBJECT_METADATA) ? keep_headers_of_edit(n->headers) : 0;
}

void inode_note_rights_stored(const struct txn *t, NsInode *n)
{
	n->rights_pending = false;
	n->rights_ns = txn_has(t, NS_STORED_ATTRIBUTES) ? t->now : 0;
}

void inode_drop_header_rights(NsInode *n)
{
	NsHeaders *h = n->headers;
	size_t kept = 0;

	if (!h)
		return;
	for (size_t i = 0; i + 1 < h->n_metadata; i += 2) {
		uint32_t bit = 0;
		for (size_t k = 0; k < NS_RIGHTS; k++)
			bit |= strcmp(h->metadata[i], ns_right_names[k]) == 0 ? ns_right_bits[k] : 0;
		if (bit & ~n->defaults)
			continue;
		h->metadata[kept++] = h->metadata[i];
		h->metadata[kept++] = h->metadata[i + 1];
	}
	h->n_metadata = kept;
}

void inode_begin_writing(const struct txn *t, NsInode *n)
{
	n->unfinished = txn_has(t, NS_UNFINISHED_FILES);
	n->unfinished_ns = n->unfinished ? t->now : 0;
}

void inode_set_attributes(struct txn *t, NsInode *n, uint32_t mask)
{
	const NsInode *a = t->q->attributes;

	txn_require(t, larder__ns__inode__get_packed_size(a) <= ATTRIBUTES_BYTES_MAX, -E2BIG);
	if (mask & NS_ATTR(MODE))
		n->mode = (n->mode & S_IFMT) | (a->mode & 07777);
	if (mask & NS_ATTR(UID))
		n->uid = a->uid;
	if (mask & NS_ATTR(GID))
		n->gid = a->gid;
	if (mask & NS_ATTR(ATIME))
		n->atime = a->atime;
	if (mask & NS_ATTR(MTIME))
		n->mtime = a->mtime;
	if (mask & NS_ATTR(IMPLICIT))
		n->implicit = a->implicit;
	if (mask & NS_ATTR(HEADERS))
		n->headers = a->headers;
	n->defaults &= ~mask;
	if (txn_has(t, NS_STORED_ATTRIBUTES) && mask & ALL_DEFAULTS && !(mask & NS_ATTR(HEADERS)))
		inode_drop_header_rights(n);
	limits_keep(t, n);
	n->ctime = shown_time(t);
}
