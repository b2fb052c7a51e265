/*
 * The head of a dataset, which is its newest version on this node, and the version that its mounts show.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

static struct head_notes *notes_of(const struct node_dataset *d)
{
	return d->parts[PART_HEAD];
}

const struct head_notes *head_notes(const struct node_dataset *d)
{
	return notes_of(d);
}

void dataset_list_clear(struct dataset_list *list)
{
	for (size_t i = 0; i < list->count; i++)
		(void)mem_free(list->items[i]);
	(void)mem_free(list->items);
	*list = (struct dataset_list){.items = NULL};
}

static struct conflicts *read_conflicts(struct node_dataset *d, uint64_t version)
{
	struct conflicts *c = NULL;
	uint8_t *bytes;
	size_t len;

	if (catalog_note_get(d->all->config.catalog, d->name, version, &bytes, &len))
		return NULL;
	(void)!conflicts_decode(bytes, len, &c); /* the next sync finds them again */
	(void)mem_free(bytes);
	return c;
}

void head_adopt(struct node_dataset *d)
{
	struct head_notes *notes = notes_of(d);
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct catalog_head head;

	/* If it is unreadable or was listed from other sources, a sync will make the next version. */
	if (catalog_head_get(d->all->config.catalog, d->name, &head) || !sources_of_config(d, head.config) ||
	    dataset_open_manifest(d, &head.root, &m))
		return;
	if (head.version != d->head.version && d->sources_ready && head.config == d->set->config) {
		d->last_error = 0; /* another node could list what this one could not */
		d->message_text[0] = 0;
	}
	struct conflicts *conflicts = read_conflicts(d, head.version);
	if (conflicts || head.version != d->head.version) {
		(void)conflicts_free(notes->conflicts);
		notes->conflicts = conflicts;
	}
	if (head.version != d->head.version) {
		manifest_stats_get(m, &d->stats);
		dataset_list_clear(&notes->unmatched); /* the node that listed it reports them */
		notes->incomplete = mem_free(notes->incomplete);
	}
	d->head = head;
	d->detached = false;
	if (d->sources_ready || !d->last_error)
		d->phase = LARDER__V1__DATASET_STATUS__PHASE__READY;
}

void head_set_synced(struct node_dataset *d, const struct sync_result *result)
{
	struct head_notes *notes = notes_of(d);

	d->head = result->head;
	d->detached = false;
	d->stats = result->stats;
	(void)conflicts_free(notes->conflicts);
	notes->conflicts = result->conflicts;
	(void)mem_free(notes->incomplete);
	notes->incomplete = result->incomplete;
	if (result->whole || result->moved) {
		dataset_list_clear(&notes->unmatched);
		notes->unmatched = result->unmatched;
	}
}

void head_set_unfetched(struct node_dataset *d, const struct catalog_head *head,
			const struct manifest_stats *stats)
{
	d->head = *head;
	d->stats = *stats;
	d->detached = head->version != 0;
	notes_of(d)->conflicts = conflicts_free(notes_of(d)->conflicts);
}

int versions_get(struct node_dataset *d, uint64_t version, struct catalog_head *ret, struct err *err)
{
	struct catalog_head found, newest = {0};
	int r = catalog_version_get(d->all->config.catalog, d->name, version, &found);

	if (r) {
		(void)!catalog_head_get(d->all->config.catalog, d->name, &newest);
		return err_set(err, r, "version %llu of %s is not retained; the latest is %llu",
			       (unsigned long long)version, d->name, (unsigned long long)newest.version);
	}
	if (!sources_of_config(d, found.config))
		return err_set(err, -ENOENT,
			       "version %llu of %s was listed from sources that are no longer known",
			       (unsigned long long)version, d->name);
	*ret = found;
	return 0;
}

int versions_invalid_tag(const struct node_dataset *d, const char *tag, struct err *err)
{
	return err_set(err, -ESTALE,
		       "the tag %s of %s is invalid, because the Dataset's sources have changed", tag,
		       d->name);
}

/* A missing tag is an error only once there is a version, since none can be made before. */
static int check_spec_tag(struct node_dataset *d, struct err *err)
{
	const struct dataset *spec = d->set->spec;
	struct catalog_head tagged;

	if (spec->version == VERSION_OF_MISSING_TAG && d->head.version)
		return err_set(err, -ENOENT, "%s has no tag %s, which spec.version names", d->name,
			       spec->version_tag);
	if (catalog_version_get(d->all->config.catalog, d->name, spec->version, &tagged) == 0 &&
	    tagged.config != d->set->config)
		return versions_invalid_tag(d, spec->version_tag, err);
	return 0;
}

int versions_shown(struct node_dataset *d, struct catalog_head *ret, struct err *err)
{
	uint64_t pinned = d->set->spec->version;
	int invalid = d->set->spec->version_tag[0] ? check_spec_tag(d, err) : 0;

	if (invalid)
		return invalid;
	if (pinned && pinned != d->head.version) {
		struct err why = {0};
		int r = versions_get(d, pinned, ret, &why);
		if (!r || d->head.version)
			return r ? err_set(err, r, "%s", why.text) : 0;
	}
	if (!d->head.version)
		return err_set(err, -ENOENT, "%s",
			       d->message_text[0] ? d->message_text
						  : "its first listing is still in progress");
	*ret = d->head;
	return 0;
}

static void destroy(struct node_dataset *d)
{
	(void)conflicts_free(notes_of(d)->conflicts);
	(void)mem_free(notes_of(d)->incomplete);
	dataset_list_clear(&notes_of(d)->unmatched);
}

const struct dataset_part head_part = {.size = sizeof(struct head_notes), .destroy = destroy};
