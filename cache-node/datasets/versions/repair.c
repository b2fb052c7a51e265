/*
 * The syncs that start because a read has met a replaced object. They list everything if the budget allows, and otherwise only the
 * replaced objects.
 */
#include <string.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/base/mem.h"
#include "common/dataset/glob.h"
#include "common/dataset/stores.h"
#include "common/manifest/name.h"

struct repair {
	uint64_t stale_version; /* the newest version when a read last met a replaced object; 0: none did */
};

static struct repair *repair_of(const struct node_dataset *d)
{
	return d->parts[PART_REPAIR];
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event == DATASET_OBJECT_CHANGED && !d->set->spec->version)
		repair_of(d)->stale_version = d->head.version;
}

const struct dataset_part repair_part = {.size = sizeof(struct repair), .on_event = on_event};

/* A version that another node has made meanwhile may have the object. If not, the next read says so. */
int64_t repair_due_ns(const struct node_dataset *d)
{
	const struct sync_state_view state = sync_state_get(d);

	return d->head.version && repair_of(d)->stale_version == d->head.version
		       ? MAX(state.schedule->repair_ns, (int64_t)1)
		       : TASK_NEVER;
}

void repair_forget(struct node_dataset *d)
{
	struct replaced_objects replaced = dataset_health_take_replaced(d);

	replaced_objects_done(&replaced);
	repair_of(d)->stale_version = 0;
}

/* Adds a pattern for the path at which @source shows @key. False if that is not known, or without memory. */
static bool add_glob(struct dataset_list *globs, const struct dataset_source *source, const char *key)
{
	const char *mount = source->mount_path + 1;
	CLEANUP(free_str) char *name = mem_printf("%s%s%s", mount, *mount ? "/" : "", key);
	char path[MANIFEST_PATH_MAX + 1], **items = mem_resize(globs->items, globs->count + 1, sizeof *items);
	size_t len;
	bool key_is_path =
		source->kind != SOURCE_HTTP || (*key != '/' && source->http.index != SOURCE_INDEX_LIST);

	globs->items = items ? items : globs->items;
	if (!items || !name || !key_is_path || name_of_key(name, strlen(name), false, path, &len) != 0)
		return false;
	path[len] = 0;
	char *glob = glob_escape(path);

	if (!glob)
		return false;
	items[globs->count++] = glob;
	return !glob_error(glob);
}

bool repair_take(struct node_dataset *d, struct changed_keys *ret_keys, struct dataset_list *ret_globs)
{
	const struct dataset *spec = d->set->spec;
	struct replaced_objects replaced = dataset_health_take_replaced(d);
	bool by_key = spec->source_count == 1 && dataset_store_of(spec->sources->kind)->flat;
	bool is_partial = replaced.count && has_listings(spec) &&
			  (is_listed_on_request(spec) ||
			   !schedule_repairs_all(sync_state_get(d).schedule, clock_mono_ns()));

	for (size_t i = 0; is_partial && i < replaced.count; i++) {
		const struct replaced_object *o = &replaced.items[i];
		if (by_key)
			changed_keys_add(ret_keys, o->key, strlen(o->key), false);
		else
			is_partial = o->source < spec->source_count &&
				     add_glob(ret_globs, &spec->sources[o->source], o->key);
	}
	replaced_objects_done(&replaced);
	repair_of(d)->stale_version = 0;
	return is_partial;
}
