#include "cli/commands/du_earlier.h"

#include <errno.h>
#include <search.h>
#include <string.h>

#include "cli/node_client.h"
#include "cli/output/terminal.h"
#include "cli/when.h"
#include "common/base/mem.h"
#include "common/message.h"

/* An entry of the directory. */
struct child {
	char name[NAME_MAX + 1];
	bool is_directory;
	uint64_t files, bytes, cached_bytes;
};

struct page {
	cJSON *entries;
	bool has_failed;
};

static int compare_names(const void *first, const void *second)
{
	return strcmp(((const struct child *)first)->name, ((const struct child *)second)->name);
}

static void free_child(void *child)
{
	(void)mem_free(child);
}

static int add_entry(void **children, size_t skip, const Larder__V1__Entry *e)
{
	size_t start = skip && skip < e->path.len ? skip + 1 : 0;
	const uint8_t *name = e->path.data + start, *slash = memchr(name, '/', e->path.len - start);
	struct child key = {.is_directory = slash || e->type == LARDER__V1__ENTRY__TYPE__DIR};

	memcpy(key.name, name,
	       MIN(slash ? (size_t)(slash - name) : e->path.len - start, sizeof key.name - 1));
	key.is_directory &= skip != e->path.len;
	struct child *const *found = (struct child *const *)tfind(&key, children, compare_names);
	struct child *c = found ? *found : mem_dup(&key, sizeof key);
	if (!c || (!found && !tsearch(c, children, compare_names))) {
		(void)mem_free(c);
		return -ENOMEM;
	}
	c->files += e->type == LARDER__V1__ENTRY__TYPE__FILE;
	c->bytes += e->type == LARDER__V1__ENTRY__TYPE__FILE ? e->size : 0;
	c->cached_bytes += e->cached_bytes;
	return 0;
}

static void add_to_page(const void *node, VISIT which, void *page)
{
	const struct child *c = *(const struct child *const *)node;
	struct page *p = page;

	if ((which != postorder && which != leaf) || (!c->is_directory && !c->files))
		return;
	cJSON *entry = c->is_directory
			       ? json_make("{'type':'directory','name':$s,'total':{'files':$u,'bytes':$u,"
					   "'cached_bytes':$u,'staged_bytes':0,'complete':true}}",
					   c->name, c->files, c->bytes, c->cached_bytes)
			       : json_make("{'type':'file','bytes':$u,'cached_bytes':$u}", c->bytes,
					   c->cached_bytes);
	p->has_failed |= !json_put(p->entries, NULL, entry);
}

int du_browse_earlier(void *client, const struct dataset_ref *where, UNUSED const char *after,
		      UNUSED uint32_t seconds, cJSON **ret, struct err *err)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	struct dataset_ref ref = *where;
	struct path_at at;
	void *children = NULL;
	ProtobufCMessage *m;
	int r = path_at_init(&at, &ref, err);

	at.request.recursive = true;
	if (!r)
		r = rpc_stream_open(client, "/larder.v1.Node/ListAt", &at.request.base,
				    &larder__v1__entry_batch__descriptor, 0, false, &s, err);
	while (!r && (r = rpc_stream_next(s, &m, err)) > 0) {
		const Larder__V1__EntryBatch *batch = (const void *)m;

		r = 0;
		for (size_t i = 0; !r && i < batch->n_entries; i++)
			r = add_entry(&children, at.request.path.len, batch->entries[i]);
		if (*batch->note)
			term_line(stderr, "larder: note: %s", batch->note);
		protobuf_c_message_free_unpacked(m, NULL);
	}
	*ret = r ? NULL : json_make("{'entries':[]}");
	struct page page = {cJSON_GetObjectItem(*ret, "entries"), !*ret};
	if (*ret)
		twalk_r(children, add_to_page, &page);
	tdestroy(children, free_child);
	return r || !page.has_failed ? r : -ENOMEM;
}
