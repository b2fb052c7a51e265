#include "common/source/link_object.h"

#include <ctype.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/write/description.h"
#include "common/source/write/driver.h"

enum {
	FILE_SLOTS = 1 << 18,
	LINK_SLOTS = 1 << 15,
	REMEMBERED_TARGET_MAX = 255,
	HELPERS_MAX = 15,
	ATTEMPTS = 3,
	SAMPLED_GROUP_MIN = 32, /* all members of a smaller group are asked about */
	USUAL_TARGET_MAX = 255
};
#define CANDIDATE_BYTES_MAX ((size_t)64 << 20) /* of one listing */

struct link_candidate {
	struct link_candidate *next;
	struct source_entry entry;
	uint64_t id;
	char *target;   /* owned; NULL: it is a file */
	uint32_t group; /* see group_of() */
	bool is_selected, was_asked;
	bool is_file; /* the store has confirmed that */
	bool is_gone;
	char key[];
};

/* ---- what is remembered; any of it may be displaced ---- */

static _Atomic uint64_t known_files[FILE_SLOTS];
static pthread_mutex_t links_lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next; a leaf */
static struct known_link {
	uint64_t id;
	char *target; /* owned */
} known_links[LINK_SLOTS];

/* Replacing the metadata of an object changes its time. */
static uint64_t id_of(const struct source *s, const struct source_entry *e)
{
	int64_t mtime_s = e->mtime_ns / NS_PER_S;
	const struct hash_part parts[] = {{s->label, strlen(s->label) + 1},
					  {e->key, e->key_len},
					  {&mtime_s, sizeof mtime_s},
					  {e->validator.bytes, e->validator.len}};
	const struct hash256 hash = hash256_of_parts(parts, LENGTH(parts));

	return get_le64(hash.bytes);
}

static char *recall_target(uint64_t id)
{
	LOCK_GUARD(&links_lock);
	const struct known_link *l = &known_links[id % LINK_SLOTS];

	return l->id == id && l->target ? mem_strdup(l->target) : NULL;
}

static void remember(const struct link_candidate *c)
{
	if (!c->target) {
		known_files[c->id % FILE_SLOTS] = c->id;
	} else if (strlen(c->target) <= REMEMBERED_TARGET_MAX) {
		LOCK_GUARD(&links_lock);
		(void)mem_free(known_links[c->id % LINK_SLOTS].target);
		known_links[c->id % LINK_SLOTS] = (struct known_link){c->id, mem_strdup(c->target)};
	}
}

/* ---- writing ---- */

static int read_target(void *target, void *buffer, size_t len, uint64_t offset)
{
	memcpy(buffer, *(const char **)target + offset, len);
	return 0;
}

int link_object_put(const struct source_writer *w, const char *key, const char *target,
		    const struct source_condition *condition, const struct source_attributes *attributes,
		    struct source_object *ret, struct err *err)
{
	struct source_reuse reuse = {.part_bytes = w->source->writes == &s3_writes ? SOURCE_PART_BYTES : 0};
	int rc = source_put_reusing(w, key,
				    &(struct source_body){strlen(target), read_target, (void *)&target},
				    &reuse, condition, attributes, ret, err);

	(void)source_upload_free(reuse.upload);
	return rc;
}

/* ---- reading ---- */

static bool has_one_part(const struct source_entry *e)
{
	const struct etag etag =
		etag_is_known(&e->etag) ? e->etag : etag_parse(e->validator.bytes, e->validator.len);

	return etag.parts[0] == 1 && !etag.parts[1];
}

/* A hash that the output files of one job share: of the key without the words that contain digits, or of the extension alone if
 * the object is larger than a usual link. */
static uint32_t group_of(const char *key, uint64_t size)
{
	const char *extension = strrchr(key, '.');
	uint32_t hash = 0;

	if (size > USUAL_TARGET_MAX && extension && !strchr(extension, '/'))
		key = extension;
	for (size_t len; *key; key += len) {
		bool has_digit = false;
		for (len = 0; isalnum((uint8_t)key[len]); len++)
			has_digit |= isdigit((uint8_t)key[len]) != 0;
		len = MAX(len, (size_t)1);
		hash = has_digit ? crc32c(hash, "0", 1) : crc32c(hash, key, len);
	}
	return hash;
}

int link_candidates_offer(struct link_candidates *c, struct source *s, const struct source_entry *e)
{
	if (e->type != SOURCE_TYPE_FILE || !e->size || e->size > LINK_TARGET_MAX || e->archived ||
	    !(e->has_link_mode || (s->writes == &s3_writes && has_one_part(e))))
		return 0;
	uint64_t id = id_of(s, e);
	if (known_files[id % FILE_SLOTS] == id)
		return 0;
	if (c->bytes > CANDIDATE_BYTES_MAX) {
		source_notice_add(s, SOURCE_NOTICE_UNCHECKED_LINKS, 1, e->key, e->key_len);
		return 0;
	}
	c->bytes += sizeof(struct link_candidate) + e->key_len + e->size;
	struct link_candidate *copy = mem_calloc(1, sizeof *copy + e->key_len + 1);
	if (!copy)
		return -ENOMEM;
	*copy = (struct link_candidate){.next = c->first, .entry = *e, .id = id, .target = recall_target(id)};
	copy->entry.key = memcpy(copy->key, e->key, e->key_len);
	copy->key[e->key_len] = '\0';
	copy->group = group_of(copy->key, e->size);
	c->first = copy;
	c->count++;
	return 1;
}

/* Makes the candidate the object that its key has now. */
static int describe(const struct source_writer *w, struct link_candidate *c, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *d = memory;

	int rc = d ? source_describe(w, c->key, d, err) : -ENOMEM;
	if (rc)
		return rc;
	const char *mode = attributes_metadata(&d->attributes, "mode");
	struct source_entry *e = &c->entry;
	const struct etag etag = etag_parse(d->object.validator.bytes, d->object.validator.len);
	e->has_link_mode = mode && strcmp(mode, LINK_OBJECT_MODE) == 0 && d->object.size &&
			   d->object.size <= LINK_TARGET_MAX;
	if (!etag_is_known(&etag) || !etag_equal(&etag, &e->etag)) {
		e->size = d->object.size;
		e->validator = d->object.validator;
		e->etag = (struct etag){0};
	}
	return 0;
}

static int ask(const struct source_writer *w, struct link_candidate *c, struct err *err)
{
	const struct source_entry *e = &c->entry;
	const struct validator listed = e->validator;
	char target[LINK_TARGET_MAX + 1] = "";
	int rc = -ESTALE;

	for (int i = 0; rc == -ESTALE && i < ATTEMPTS; i++) {
		rc = i || !e->has_link_mode ? describe(w, c, err) : 0;
		if (rc == 0 && e->has_link_mode)
			rc = write_read(w, &(struct source_original){c->key, e->size, e->validator, false},
					(struct source_range){0, e->size}, target, err);
	}
	c->is_gone = rc == -ENOENT;
	/* One unreadable object must not fail the listing. It is shown as a file, whose reads report the error. */
	if (rc == -ERR_CORRUPT || rc == -EINVAL) {
		source_notice_add(w->source, SOURCE_NOTICE_UNCHECKED_LINKS, 1, e->key, e->key_len);
		return 0;
	}
	if (rc) /* status 400 is left for an expired token */
		return source_is_refusal(rc) && err->http_status != 400 ? 0 : rc;
	c->is_file = !e->has_link_mode;
	if (e->has_link_mode && !memchr(target, '\0', e->size) && !(c->target = mem_strndup(target, e->size)))
		return -ENOMEM;
	if (validator_equal(&listed, &e->validator))
		remember(c);
	return 0;
}

struct resolver {
	struct source_writer writer; /* of the helpers */
	pthread_mutex_t lock;        /* guards the rest */
	struct link_candidate *next;
	int status;
	struct err *err;
};

static bool is_due(const struct link_candidate *c)
{
	return c->is_selected && !c->was_asked && !c->target;
}

static void ask_remaining(struct resolver *r, const struct source_writer *w)
{
	LOCK_GUARD(&r->lock);
	while (r->next && !r->status) {
		struct link_candidate *c = r->next;
		struct err why = {0};

		r->next = c->next;
		if (!is_due(c))
			continue;
		c->was_asked = true;
		(void)pthread_mutex_unlock(&r->lock);
		int rc = ask(w, c, &why);
		(void)pthread_mutex_lock(&r->lock);
		if (rc && !r->status)
			r->status = err_copy(r->err, rc, &why);
	}
}

static void *run_helper(void *resolver)
{
	struct resolver *r = resolver;

	ask_remaining(r, &r->writer);
	return NULL;
}

static int ask_selected(struct link_candidates *c, const struct source_writer *w, struct err *err)
{
	struct resolver r = {*w, PTHREAD_MUTEX_INITIALIZER, c->first, 0, err};
	pthread_t helpers[HELPERS_MAX];
	size_t count = 0, due = 0;

	for (const struct link_candidate *one = c->first; one; one = one->next)
		due += is_due(one);
	r.writer.caller = NULL;
	while (count < MIN(due / 2, LENGTH(helpers)) &&
	       pthread_create(&helpers[count], NULL, run_helper, &r) == 0)
		count++;
	ask_remaining(&r, w);
	while (count)
		(void)pthread_join(helpers[--count], NULL);
	return r.status;
}

/* Selects all members of a group, or only those most likely to be a link among files: the smallest, the oldest and the newest. */
static void select_members(struct link_candidate **members, size_t count)
{
	struct link_candidate *smallest = *members, *oldest = *members, *newest = *members;
	bool needs_all = count < SAMPLED_GROUP_MIN;

	for (size_t i = 0; i < count; i++) {
		struct link_candidate *c = members[i];
		needs_all |= c->target || c->entry.has_link_mode || (c->was_asked && !c->is_file);
		smallest = c->entry.size < smallest->entry.size ? c : smallest;
		oldest = c->entry.mtime_ns < oldest->entry.mtime_ns ? c : oldest;
		newest = c->entry.mtime_ns >= newest->entry.mtime_ns ? c : newest;
	}
	smallest->is_selected = oldest->is_selected = newest->is_selected = true;
	for (size_t i = 0; needs_all && i < count; i++)
		members[i]->is_selected = true;
}

static int by_group(const void *left, const void *right)
{
	const struct link_candidate *a = *(struct link_candidate *const *)left,
				    *b = *(struct link_candidate *const *)right;

	return a->group == b->group ? strcmp(a->key, b->key) : a->group < b->group ? -1 : 1;
}

/* The first round asks about the samples, and the second about the groups in which those were not all files. */
static int ask_by_group(struct link_candidates *c, const struct source_writer *w, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(c->count, sizeof(struct link_candidate *));
	struct link_candidate **all = (struct link_candidate **)memory;
	size_t count = 0;
	int rc = 0;

	if (!all)
		return -ENOMEM;
	for (struct link_candidate *one = c->first; one; one = one->next)
		all[count++] = one;
	qsort(memory, count, sizeof(struct link_candidate *), by_group);
	for (int round = 0; rc == 0 && round < 2; round++) {
		for (size_t first = 0, end = 0; first < count; first = end) {
			while (end < count && all[end]->group == all[first]->group)
				end++;
			select_members(all + first, end - first);
		}
		rc = ask_selected(c, w, err);
	}
	return rc;
}

int link_candidates_resolve(struct link_candidates *c, const struct source_writer *w,
			    int (*visit)(void *ctx, const struct source_entry *e), void *ctx, struct err *err)
{
	int rc = c->first ? ask_by_group(c, w, err) : 0;

	for (struct link_candidate *one = c->first; one && rc == 0; one = one->next) {
		struct source_entry e = one->entry;
		if (one->target)
			e = (struct source_entry){.type = SOURCE_TYPE_SYMLINK,
						  .key = e.key,
						  .key_len = e.key_len,
						  .mtime_ns = e.mtime_ns,
						  .target = one->target,
						  .target_len = strlen(one->target)};
		rc = one->is_gone ? 0 : visit(ctx, &e);
	}
	return rc;
}

void link_candidates_done(struct link_candidates *c)
{
	while (c->first) {
		struct link_candidate *one = c->first;
		c->first = one->next;
		(void)mem_free(one->target);
		(void)mem_free(one);
	}
	*c = (struct link_candidates){0};
}
