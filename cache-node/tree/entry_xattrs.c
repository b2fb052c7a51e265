#include "cache-node/tree/entry_xattrs.h"

void entry_take_xattrs(struct snapshot_entry *e, const char *text, struct entry_xattrs *memory)
{
	NsInode n = {NS_INIT(inode)};

	if (text)
		stored_xattrs_decode(text, &memory->stored, &n);
	for (size_t i = 0; i < n.n_xattrs; i++)
		memory->items[i] = (struct snapshot_xattr){n.xattrs[i]->name, n.xattrs[i]->value.data,
							   n.xattrs[i]->value.len};
	e->xattrs = memory->items;
	e->xattr_count = n.n_xattrs;
}
