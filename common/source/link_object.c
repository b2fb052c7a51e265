#include "common/source/link_object.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/s3/s3_plain_files.h"
#include "common/source/s3/s3_source.h"
#include "common/source/versions.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"

enum {
	FILE_SLOTS = 1 << 18,
	LINK_SLOTS = 1 << 15,
	REMEMBERED_TARGET_MAX = 255,
	HELPERS_MAX = 15,
	HEADS_PER_PAGE = 13, /* Amazon bills as much for a listing */
	NOTICED_HEADS_MIN = 100,
	ATTEMPTS = 3
};
#define CANDIDATE_BYTES_MAX ((size_t)64 << 20) /* of one listing */

struct link_candidate {
	struct link_candidate *next;
	struct source_entry entry;
	bool wants_mode, is_version;
	uint64_t id;
	char *target; /* owned; NULL: it is a file */
	bool is_gone;
	bool is_plain; /* a listing has shown that it is no link */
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

static struct etag etag_of(const struct source_entry *e)
{
	return etag_is_known(&e->etag) ? e->etag : etag_parse(e->validator.bytes, e->validator.len);
}

static bool has_one_part(const struct source_entry *e)
{
	const struct etag etag = etag_of(e);

	return etag.parts[0] == 1 && !etag.parts[1];
}

static struct link_candidate *add_candidate(struct link_candidates *c, const struct source_entry *e)
{
	struct link_candidate *copy = mem_calloc(1, sizeof *copy + e->key_len + 1);

	if (!copy)
		return NULL;
	*copy = (struct link_candidate){
		.next = c->first, .entry = *e, .wants_mode = c->wants_modes, .is_version = c->are_versions};
	copy->entry.key = memcpy(copy->key, e->key, e->key_len);
	copy->key[e->key_len] = '\0';
	c->bytes += sizeof *copy + e->key_len;
	return c->first = copy;
}

/* No entry may pass unasked, since it could be private. Nothing is remembered: a listing does not show every change of metadata. */
static int offer_for_mode(struct link_candidates *c, const struct source_entry *e)
{
	if (!e->key_len)
		return 0;
	if (c->bytes > CANDIDATE_BYTES_MAX)
		return -E2BIG;
	c->mode_count++;
	return add_candidate(c, e) ? 1 : -ENOMEM;
}

int link_candidates_offer(struct link_candidates *c, struct source *s, const struct source_entry *e)
{
	if (c->wants_modes)
		return offer_for_mode(c, e);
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
	c->bytes += e->size;
	struct link_candidate *copy = add_candidate(c, e);
	if (!copy)
		return -ENOMEM;
	copy->id = id;
	copy->target = recall_target(id);
	c->count += !copy->target;
	return 1;
}

void source_entry_take_metadata(struct source_entry *e, const struct posix_metadata *m)
{
	e->mode = !(m->fields & POSIX_MODE) ? 0 : m->mode & 0777 ? m->mode & 0777 : SOURCE_NO_ACCESS;
	if (m->fields & POSIX_MTIME)
		e->mtime_ns = m->mtime_ns;
}

static int describe_object(const struct source_writer *w, const struct link_candidate *c,
			   struct source_description *ret, struct err *err)
{
	bool is_directory = c->entry.type == SOURCE_TYPE_DIR;

	if (!c->is_version)
		return (is_directory ? source_describe_marker : source_describe)(w, c->key, ret, err);
	CLEANUP(free_str) char *key = mem_printf("%s%s", c->key, is_directory ? "/" : "");
	return key ? source_describe_version(w, key, &c->entry.validator, ret, err) : -ENOMEM;
}

/* Unless it is a version, makes the candidate the object that its key has now. */
static int describe(const struct source_writer *w, struct link_candidate *c, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *d = memory;
	bool is_directory = c->entry.type == SOURCE_TYPE_DIR;
	struct posix_metadata stored = {0};

	int rc = d ? describe_object(w, c, d, err) : -ENOMEM;
	if (rc == -ENOENT && is_directory)
		return 0;
	for (size_t i = 0; !rc && i < d->attributes.metadata_count; i++)
		posix_metadata_add(&stored, d->attributes.metadata[i].name, d->attributes.metadata[i].value);
	stored.fields |= rc ? POSIX_MODE : 0; /* what cannot be asked stays closed */
	if (c->wants_mode)
		source_entry_take_metadata(&c->entry, &stored);
	if (rc || is_directory)
		return rc;
	const char *mode = attributes_metadata(&d->attributes, "mode");
	struct source_entry *e = &c->entry;
	const struct etag etag = etag_parse(d->object.validator.bytes, d->object.validator.len);
	e->has_link_mode = mode && strcmp(mode, LINK_OBJECT_MODE) == 0 && d->object.size &&
			   d->object.size <= LINK_TARGET_MAX;
	if (!c->is_version && !validator_equal(&e->validator, &d->object.validator) &&
	    (!etag_is_known(&etag) || !etag_equal(&etag, &e->etag))) {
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
			rc = write_read(w,
					&(struct source_original){
						.key = c->key, .size = e->size, .validator = e->validator},
					(struct source_range){.length = e->size}, target, err);
	}
	c->is_gone = rc == -ENOENT && !c->is_version;
	/* One unreadable object must not fail the listing. It is shown as a file, whose reads report the error. */
	if (rc == -ERR_CORRUPT || rc == -EINVAL) {
		source_notice_add(w->source, SOURCE_NOTICE_UNCHECKED_LINKS, 1, e->key, e->key_len);
		return 0;
	}
	if (rc) /* status 400 is left for an expired token */
		return source_is_refusal(rc) && err->http_status != 400 ? 0 : rc;
	if (e->has_link_mode && !memchr(target, '\0', e->size) && !(c->target = mem_strndup(target, e->size)))
		return -ENOMEM;
	if (!c->wants_mode && validator_equal(&listed, &e->validator))
		remember(c);
	return 0;
}

/* ---- ruling out many at once ---- */

struct sorted_candidates {
	const char *prefix; /* of the source */
	struct link_candidate **items;
	size_t count, next; /* the pages so far have reached up to the one before `next` */
	size_t ruled_out;   /* by the last page */
};

static int compare_with_key(const void *key, const void *item)
{
	return strcmp(key, (*(struct link_candidate *const *)item)->key);
}

static int compare_candidates(const void *a, const void *b)
{
	return compare_with_key((*(struct link_candidate *const *)a)->key, b);
}

static void note_plain(void *sorted, const char *full_key, const struct etag *etag)
{
	struct sorted_candidates *s = sorted;
	const char *key = text_after(full_key, s->prefix);
	struct link_candidate **found =
		key ? bsearch(key, (void *)s->items, s->count, sizeof *s->items, compare_with_key) : NULL;

	if (!found || (*found)->is_plain)
		return;
	const struct etag listed = etag_of(&(*found)->entry);
	if (!etag_equal(&listed, etag))
		return;
	(*found)->is_plain = true;
	remember(*found);
	s->ruled_out++;
	s->next = MAX(s->next, (size_t)(found - s->items) + 1);
}

/* Lists one page from just before the next candidate, in the directory that has all the remaining ones. */
static int list_next(struct sorted_candidates *s, const struct source_writer *w)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	const char *first = s->items[s->next]->key, *last = s->items[s->count - 1]->key;
	size_t shared = 0, before = strlen(first);

	for (size_t i = 0; first[i] && first[i] == last[i]; i++)
		shared = first[i] == '/' ? i + 1 : shared;
	while (before && ((uint8_t)first[--before] & 0xc0) == 0x80)
		;
	CLEANUP(free_str) char *prefix = mem_printf("%s%.*s", s->prefix, (int)shared, first);
	CLEANUP(free_str) char *after = mem_printf("%s%.*s", s->prefix, (int)before, first);
	if (!prefix || !after)
		return -ENOMEM;
	call_printf(&call, &call.target, "encoding-type=url&list-type=2%s&prefix=",
		    s3_source_of(w->source)->is_listed_by_amazon ? "" : "&metadata=true");
	call_escape(&call, &call.target, prefix, false);
	call_printf(&call, &call.target, "&start-after=");
	call_escape(&call, &call.target, after, false);
	s->ruled_out = 0;
	int rc = web_call_run(&(struct write_job){.writer = w, .key = first}, &call);
	return rc ? rc : s3_plain_files(call_string(&call.reply), note_plain, s);
}

/* Goes on while the pages cost less than they save. Whatever they leave, also after a failure, is asked for singly. */
static void rule_out_by_listing(struct link_candidates *c, const struct source_writer *w)
{
	CLEANUP(mem_free) void *items = mem_calloc(c->count, sizeof(struct link_candidate *));
	struct sorted_candidates s = {.prefix = s3_source_of(w->source)->prefix, .items = items};
	size_t saved = 0;

	if (!items)
		return;
	for (struct link_candidate *one = c->first; one && s.count < c->count; one = one->next)
		if (!one->target)
			s.items[s.count++] = one;
	qsort(items, s.count, sizeof *s.items, compare_candidates);
	for (size_t pages = 0; saved >= pages * HEADS_PER_PAGE && s.next + HEADS_PER_PAGE <= s.count &&
			       list_next(&s, w) == 0 && s.ruled_out;
	     pages++)
		saved += s.ruled_out;
}

/* ---- asking for the rest ---- */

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
		int rc = c->target || c->is_plain ? 0 : ask(w, c, &why);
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

static void note_cost(const struct link_candidates *c, struct source *s)
{
	size_t heads = 0;

	for (const struct link_candidate *one = c->first; one; one = one->next) {
		if (one->target)
			return;
		heads += !one->is_plain && !one->wants_mode;
	}
	if (heads >= NOTICED_HEADS_MIN)
		source_notice_add(s, SOURCE_NOTICE_LINK_CHECKS, heads, c->first->key,
				  c->first->entry.key_len);
}

int link_candidates_resolve(struct link_candidates *c, const struct source_writer *w,
			    int (*visit)(void *ctx, const struct source_entry *e), void *ctx, struct err *err)
{
	struct resolver r = {*w, PTHREAD_MUTEX_INITIALIZER, c->first, 0, err};
	pthread_t helpers[HELPERS_MAX];
	size_t count = 0;

	if (w->source->writes == &s3_writes && c->count >= HEADS_PER_PAGE)
		rule_out_by_listing(c, w);
	r.writer.caller = NULL;
	while (count < MIN((c->count + c->mode_count) / 2, LENGTH(helpers)) &&
	       pthread_create(&helpers[count], NULL, run_helper, &r) == 0)
		count++;
	ask_remaining(&r, w);
	while (count)
		(void)pthread_join(helpers[--count], NULL);
	if (!r.status)
		note_cost(c, w->source);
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
	*c = (struct link_candidates){.wants_modes = c->wants_modes, .are_versions = c->are_versions};
}
