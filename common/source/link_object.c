#include "common/source/link_object.h"

#include <pthread.h>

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
	ATTEMPTS = 3
};
#define CANDIDATE_BYTES_MAX ((size_t)64 << 20) /* of one listing */

struct link_candidate {
	struct link_candidate *next;
	struct source_entry entry;
	uint64_t id;
	char *target; /* owned; NULL: it is a file */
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
	c->first = copy;
	c->count += !copy->target;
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
					(struct source_range){.length = e->size}, target, err);
	}
	c->is_gone = rc == -ENOENT;
	/* One unreadable object must not fail the listing. It is shown as a file, whose reads report the error. */
	if (rc == -ERR_CORRUPT || rc == -EINVAL) {
		source_notice_add(w->source, SOURCE_NOTICE_UNCHECKED_LINKS, 1, e->key, e->key_len);
		return 0;
	}
	if (rc) /* status 400 is left for an expired token */
		return source_is_refusal(rc) && err->http_status != 400 ? 0 : rc;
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

static void ask_remaining(struct resolver *r, const struct source_writer *w)
{
	LOCK_GUARD(&r->lock);
	while (r->next && !r->status) {
		struct link_candidate *c = r->next;
		struct err why = {0};

		r->next = c->next;
		(void)pthread_mutex_unlock(&r->lock);
		int rc = c->target ? 0 : ask(w, c, &why);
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

int link_candidates_resolve(struct link_candidates *c, const struct source_writer *w,
			    int (*visit)(void *ctx, const struct source_entry *e), void *ctx, struct err *err)
{
	struct resolver r = {*w, PTHREAD_MUTEX_INITIALIZER, c->first, 0, err};
	pthread_t helpers[HELPERS_MAX];
	size_t count = 0;

	r.writer.caller = NULL;
	while (count < MIN(c->count / 2, LENGTH(helpers)) &&
	       pthread_create(&helpers[count], NULL, run_helper, &r) == 0)
		count++;
	ask_remaining(&r, w);
	while (count)
		(void)pthread_join(helpers[--count], NULL);
	for (struct link_candidate *one = c->first; one && !r.status; one = one->next) {
		struct source_entry e = one->entry;
		if (one->target)
			e = (struct source_entry){.type = SOURCE_TYPE_SYMLINK,
						  .key = e.key,
						  .key_len = e.key_len,
						  .mtime_ns = e.mtime_ns,
						  .target = one->target,
						  .target_len = strlen(one->target)};
		r.status = one->is_gone ? 0 : visit(ctx, &e);
	}
	return r.status;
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
