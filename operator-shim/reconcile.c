/*
 * An item is a dataset or a secret that a file names or that the masters know. It goes when neither is so any more; a secret
 * that no file names is forgotten at once, and the pusher asks which are left.
 */
#include "operator-shim/reconcile.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/writable.h"
#include "common/message.h"
#include "operator-shim/quota_set.h"

struct item {
	bool is_secret;
	char *namespace_, *name; /* owned */
	/* What a file says; NULL and NULL: no file names it. Borrowed from the file. */
	struct dataset *dataset;
	struct secret *secret;
	struct hash256 wanted, told_hash; /* of the content */
	bool told;                        /* told_hash counts: the masters know it */
	bool tried;                       /* in this round */
	uint64_t generation;              /* the last one given */
	char uid[40];                     /* of its object; "": it has none */
	bool is_replaced;                 /* the masters may still have the dataset of a former object */
	struct err *refusal;              /* owned: of what is to be done about it; NULL: none */
};

struct source_file {
	char *name;
	struct dataset_file *content;
};

struct reconcile {
	struct item *items;
	size_t item_count;
	struct source_file *files;
	size_t file_count;
	struct quota_set quotas;
	uint64_t nodes;
	bool same_identity;
};

int reconcile_new(struct reconcile **ret)
{
	struct reconcile *r = mem_calloc(1, sizeof *r);
	if (!r)
		return -ENOMEM;
	*ret = r;
	return 0;
}

void reconcile_set_same_identity(struct reconcile *r, bool is_same)
{
	r->same_identity = is_same;
}

void reconcile_set_nodes(struct reconcile *r, uint64_t nodes)
{
	r->nodes = nodes;
}

static void item_done(struct item *it)
{
	(void)mem_free(it->namespace_);
	(void)mem_free(it->name);
	(void)mem_free(it->refusal);
}

struct reconcile *reconcile_free(struct reconcile *r)
{
	if (!r)
		return NULL;
	for (size_t i = 0; i < r->item_count; i++)
		item_done(&r->items[i]);
	for (size_t i = 0; i < r->file_count; i++) {
		(void)mem_free(r->files[i].name);
		(void)dataset_file_free(r->files[i].content);
	}
	quota_set_done(&r->quotas);
	(void)mem_free(r->items);
	(void)mem_free(r->files);
	return mem_free(r);
}

static struct item *find_item(struct reconcile *r, bool is_secret, const char *namespace_, const char *name)
{
	for (size_t i = 0; i < r->item_count; i++) {
		struct item *it = &r->items[i];
		if (it->is_secret == is_secret && strcmp(it->name, name) == 0 &&
		    strcmp(it->namespace_, namespace_) == 0)
			return it;
	}
	return NULL;
}

/* Finds or makes. There must be room for one more. */
static struct item *need_item(struct reconcile *r, bool is_secret, const char *namespace_, const char *name)
{
	struct item *it = find_item(r, is_secret, namespace_, name);
	if (it)
		return it;
	struct item fresh = {
		.is_secret = is_secret, .namespace_ = mem_strdup(namespace_), .name = mem_strdup(name)};
	if (!fresh.namespace_ || !fresh.name) {
		item_done(&fresh);
		return NULL;
	}
	r->items[r->item_count] = fresh;
	return &r->items[r->item_count++];
}

/* ---- hashes of content: the message without its generation ---- */

static int hash_dataset(const struct dataset *d, struct hash256 *ret)
{
	Larder__V1__Dataset *m;
	int r = dataset_to_message(d, &m);
	if (r != 0)
		return r;
	m->generation = 0;
	r = message_hash(&m->base, ret);
	larder__v1__dataset__free_unpacked(m, NULL);
	return r;
}

int reconcile_hash_secret(const struct secret *s, struct hash256 *ret)
{
	Larder__V1__Credential *m;
	int r = secret_to_message(s, &m);
	if (r != 0)
		return r;
	r = message_hash(&m->base, ret);
	(void)secret_message_free(m);
	return r;
}

/* ---- files ---- */

static struct source_file *find_file(struct reconcile *r, const char *name)
{
	for (size_t i = 0; i < r->file_count; i++)
		if (strcmp(r->files[i].name, name) == 0)
			return &r->files[i];
	return NULL;
}

static bool holds(const struct dataset_file *f, const struct item *it)
{
	for (size_t i = 0; f && i < f->dataset_count; i++)
		if (f->datasets[i] == it->dataset)
			return true;
	for (size_t i = 0; f && i < f->secret_count; i++)
		if (f->secrets[i] == it->secret)
			return true;
	return false;
}

/* Whether a name of @content is another file's already. */
static int check_owner(struct reconcile *r, bool is_secret, const char *namespace_, const char *name,
		       const struct dataset_file *own, struct err *err)
{
	const struct item *it = find_item(r, is_secret, namespace_, name);
	if (!it || (!it->dataset && !it->secret) || holds(own, it))
		return 0;
	const char *other = "another file";
	for (size_t i = 0; i < r->file_count; i++)
		if (holds(r->files[i].content, it))
			other = r->files[i].name;
	return err_set(err, -EEXIST, "%s %s/%s is also defined in %s; define it in one file only",
		       is_secret ? "Secret" : "Dataset", namespace_, name, other);
}

/* Whether the quotas of @content may stand beside those of all other files. */
static int check_quotas(const struct reconcile *r, const struct dataset_file *content,
			const struct dataset_file *own, struct err *err)
{
	for (size_t f = 0; f < r->file_count; f++) {
		const struct dataset_file *other = r->files[f].content;
		for (size_t i = 0; other && other != own && i < other->quota_count; i++)
			for (size_t j = 0; j < content->quota_count; j++)
				if (quota_clash(content->quotas[j], other->quotas[i], err) != 0)
					return err_wrap(err, -EEXIST, "beside %s", r->files[f].name);
	}
	return 0;
}

static int check_owners(struct reconcile *r, const struct dataset_file *content,
			const struct dataset_file *own, struct err *err)
{
	int s = 0;

	for (size_t i = 0; i < content->dataset_count && s == 0; i++)
		s = check_owner(r, false, content->datasets[i]->namespace_, content->datasets[i]->name, own,
				err);
	for (size_t i = 0; i < content->secret_count && s == 0; i++)
		s = check_owner(r, true, content->secrets[i]->namespace_, content->secrets[i]->name, own,
				err);
	return s == 0 ? check_quotas(r, content, own, err) : s;
}

/* Drops items that neither a file nor the masters know. */
static void sweep(struct reconcile *r)
{
	size_t kept = 0;

	for (size_t i = 0; i < r->item_count; i++) {
		struct item *it = &r->items[i];
		bool wanted = it->dataset || it->secret;
		if (wanted || (it->told && !it->is_secret))
			r->items[kept++] = *it;
		else
			item_done(it);
	}
	r->item_count = kept;
}

static const struct quota *quota_in(const struct dataset_file *f, const char *namespace_)
{
	for (size_t i = 0; f && i < f->quota_count; i++)
		if (quota_has(f->quotas[i], namespace_))
			return f->quotas[i];
	return NULL;
}

const struct quota *reconcile_quota_of(const struct reconcile *r, const char *namespace_)
{
	const struct quota *q = NULL;

	for (size_t i = 0; !q && i < r->file_count; i++)
		q = quota_in(r->files[i].content, namespace_);
	return q;
}

size_t reconcile_count_datasets(const struct reconcile *r, const struct quota *q)
{
	size_t count = 0;

	for (size_t i = 0; i < r->item_count; i++)
		count += r->items[i].dataset && quota_has(q, r->items[i].namespace_);
	return count;
}

/* Nodes learn the limits of a quota on metadata and weights from the specs of its datasets. Returns whether @d has changed. */
static bool copy_quota(struct dataset *d, const struct quota *q)
{
	uint64_t limit = q && d->write.enabled ? q->metadata_limit : 0;
	const char *name = limit ? q->name : "";
	uint32_t weight_limit = q && q->weight_limit < d->cache.weight ? (uint32_t)q->weight_limit : 0;

	if (d->write.quota_metadata_limit == limit && strcmp(d->write.quota, name) == 0 &&
	    d->cache.weight_limit == weight_limit)
		return false;
	d->cache.weight_limit = weight_limit;
	d->write.quota_metadata_limit = limit;
	(void)snprintf(d->write.quota, sizeof d->write.quota, "%s", name);
	return true;
}

static void follow_quotas(struct reconcile *r, uint64_t now)
{
	for (struct item *it = r->items; it < r->items + r->item_count; it++) {
		if (!it->dataset || !copy_quota(it->dataset, reconcile_quota_of(r, it->namespace_)))
			continue;
		if (hash_dataset(it->dataset, &it->wanted) != 0) /* any other value has it told again */
			it->wanted = hash256_of(&it->wanted, sizeof it->wanted);
		it->dataset->generation = it->generation = MAX(it->generation + 1, now);
	}
}

/* Everything that may fail: room, items and hashes for all of @content. Hashes go to @hashes, datasets first. */
static int prepare(struct reconcile *r, const struct dataset_file *content, struct hash256 *hashes)
{
	size_t more = content->dataset_count + content->secret_count;

	if (r->item_count + more > RECONCILE_ITEMS_MAX)
		return -EFBIG;
	struct item *items = mem_resize(r->items, r->item_count + more, sizeof *items);
	if (!items)
		return -ENOMEM;
	r->items = items;
	int s = 0;
	for (size_t i = 0; i < content->dataset_count && s == 0; i++) {
		struct dataset *d = content->datasets[i];
		const struct quota *q = quota_in(content, d->namespace_);
		dataset_fit_replicas(d, r->nodes);
		if (r->same_identity)
			dataset_assume_same_identity(d);
		(void)copy_quota(d, q ? q : reconcile_quota_of(r, d->namespace_));
		s = need_item(r, false, d->namespace_, d->name) ? hash_dataset(d, hashes++) : -ENOMEM;
	}
	for (size_t i = 0; i < content->secret_count && s == 0; i++) {
		const struct secret *d = content->secrets[i];
		s = need_item(r, true, d->namespace_, d->name) ? reconcile_hash_secret(d, hashes++) : -ENOMEM;
	}
	return s;
}

static void unset_content(struct reconcile *r, const struct dataset_file *old)
{
	for (size_t i = 0; i < r->item_count; i++)
		if (holds(old, &r->items[i])) {
			r->items[i].dataset = NULL;
			r->items[i].secret = NULL;
		}
}

static void set_content(struct reconcile *r, struct dataset_file *content, const struct hash256 *hashes,
			uint64_t now)
{
	for (size_t i = 0; i < content->dataset_count; i++) {
		struct dataset *d = content->datasets[i];
		struct item *it = find_item(r, false, d->namespace_, d->name);
		CHECK(it);
		if (it->generation == 0 || hash256_compare(&it->wanted, hashes) != 0)
			it->generation = MAX(it->generation + 1, now);
		it->refusal = mem_free(it->refusal);
		it->wanted = *hashes++;
		it->dataset = d;
		d->generation = it->generation;
	}
	for (size_t i = 0; i < content->secret_count; i++) {
		struct secret *d = content->secrets[i];
		struct item *it = find_item(r, true, d->namespace_, d->name);
		CHECK(it);
		it->wanted = *hashes++;
		it->secret = d;
	}
}

static void remove_file(struct reconcile *r, struct source_file *f, uint64_t now)
{
	bool had_quotas = f->content && f->content->quota_count;

	unset_content(r, f->content);
	quota_set_change(&r->quotas, f->content, NULL, NULL, now);
	(void)mem_free(f->name);
	(void)dataset_file_free(f->content);
	*f = r->files[--r->file_count];
	if (had_quotas)
		follow_quotas(r, now);
	sweep(r);
}

/* The file's place; made empty where there is none. */
static struct source_file *need_file(struct reconcile *r, const char *name)
{
	struct source_file *f = find_file(r, name);
	if (f)
		return f;
	struct source_file *files = mem_resize(r->files, r->file_count + 1, sizeof *files);
	if (!files)
		return NULL;
	r->files = files;
	f = &files[r->file_count];
	*f = (struct source_file){.name = mem_strdup(name)};
	if (!f->name)
		return NULL;
	r->file_count++;
	return f;
}

int reconcile_file(struct reconcile *r, const char *name, struct dataset_file *content, uint64_t now,
		   struct err *err)
{
	struct source_file *f = find_file(r, name);

	if (!content) {
		if (f)
			remove_file(r, f, now);
		return 0;
	}
	int s = check_owners(r, content, f ? f->content : NULL, err);
	if (s != 0)
		return s;
	f = need_file(r, name);
	struct hash256 *hashes = mem_calloc(content->dataset_count + content->secret_count, sizeof *hashes);
	const struct quota **quotas = NULL;
	s = f && hashes ? prepare(r, content, hashes) : -ENOMEM;
	if (s == 0)
		s = quota_set_prepare(&r->quotas, f->content, content, &quotas);
	if (s == 0) {
		bool has_quotas = content->quota_count || (f->content && f->content->quota_count);
		unset_content(r, f->content);
		set_content(r, content, hashes, now);
		quota_set_change(&r->quotas, f->content, content, quotas, now);
		(void)dataset_file_free(f->content);
		f->content = content;
		if (has_quotas)
			follow_quotas(r, now);
	}
	sweep(r);
	(void)mem_free(hashes);
	return s == 0 ? 0 : err_set(err, s, "%s: %s", name, err_text(s));
}

static bool is_of_another(const struct item *it, const char *uid)
{
	return it->uid[0] && uid[0] && strncmp(it->uid, uid, sizeof it->uid - 1) != 0;
}

bool reconcile_identify(struct reconcile *r, const char *namespace_, const char *name, const char *uid)
{
	struct item *it = find_item(r, false, namespace_, name);

	if (!it)
		return false;
	bool is_other = is_of_another(it, uid);
	(void)snprintf(it->uid, sizeof it->uid, "%s", uid);
	if (!is_other)
		return false;
	it->is_replaced = true;
	it->generation++;
	if (it->dataset)
		it->dataset->generation = it->generation;
	return true;
}

/* ---- actions ---- */

void reconcile_forget(struct reconcile *r)
{
	for (size_t i = 0; i < r->item_count; i++)
		r->items[i].told = false;
	r->quotas.told = false;
	sweep(r);
}

void reconcile_adopt(struct reconcile *r, const Larder__V1__Dataset *spec)
{
	struct item *it = find_item(r, false, spec->namespace_, spec->name);
	Larder__V1__Dataset content = *spec;
	Larder__V1__WritePolicy write;
	struct hash256 hash;

	content.generation = 0;
	content.uid = NULL;
	if (spec->write) {
		write = *spec->write;
		write.namespace_id = 0;
		content.write = &write;
	}
	if (!it || it->told || !it->dataset || !it->uid[0] || strcmp(it->uid, spec->uid) != 0 ||
	    message_hash(&content.base, &hash) != 0 || hash256_compare(&hash, &it->wanted) != 0)
		return;
	it->refusal = mem_free(it->refusal);
	it->told = true;
	it->told_hash = hash;
	it->generation = it->dataset->generation = spec->generation;
}

int reconcile_found(struct reconcile *r, const char *namespace_, const char *name, const char *uid,
		    uint64_t generation, bool goes)
{
	struct item *it = find_item(r, false, namespace_, name);

	if (!it && goes) {
		if (r->item_count == RECONCILE_ITEMS_MAX)
			return -EFBIG;
		struct item *items = mem_resize(r->items, r->item_count + 1, sizeof *items);
		if (!items)
			return -ENOMEM;
		r->items = items;
		it = need_item(r, false, namespace_, name);
		if (!it)
			return -ENOMEM;
		(void)snprintf(it->uid, sizeof it->uid, "%s", uid);
	}
	if (it && is_of_another(it, uid))
		it->is_replaced = true;
	if (!it || (it->told && it->generation >= generation))
		return 0;
	it->told = true;
	it->told_hash = (struct hash256){{0}};
	it->generation = MAX(it->generation, generation + 1);
	if (it->dataset)
		it->dataset->generation = it->generation;
	return 0;
}

void reconcile_found_quotas(struct reconcile *r, uint64_t generation)
{
	if (r->quotas.told && r->quotas.generation >= generation)
		return;
	r->quotas.told = false;
	r->quotas.generation = MAX(r->quotas.generation, generation + 1);
}

bool reconcile_has_secret(struct reconcile *r, const char *namespace_, const char *name)
{
	return find_item(r, true, namespace_, name) != NULL;
}

void reconcile_each_missing(struct reconcile *r,
			    void (*visit)(void *ctx, const char *namespace_, const char *name), void *ctx)
{
	for (size_t i = 0; i < r->item_count; i++) {
		const struct dataset *d = r->items[i].dataset;
		const struct dataset_source *s;
		for (size_t j = 0; d && (s = dataset_store_at(d, j / 2)); j++) {
			const char *name = j % 2 ? s->s3.ca_secret : s->secret;
			if (name && !reconcile_has_secret(r, d->namespace_, name))
				visit(ctx, d->namespace_, name);
		}
	}
}

const char *reconcile_region_of(const struct reconcile *r, const char *namespace_, const char *name)
{
	for (size_t i = 0; i < r->item_count; i++) {
		const struct dataset *d = r->items[i].dataset;
		const struct dataset_source *s;
		for (size_t j = 0; d && (s = dataset_store_at(d, j)); j++) {
			if (s->kind == SOURCE_S3 && s->secret && strcmp(s->secret, name) == 0 &&
			    strcmp(d->namespace_, namespace_) == 0)
				return s->s3.region ? s->s3.region : "";
		}
	}
	return "";
}

unsigned reconcile_kinds_of(const struct reconcile *r, const char *namespace_, const char *name)
{
	unsigned kinds = 0;

	for (size_t i = 0; i < r->item_count; i++) {
		const struct dataset *d = r->items[i].dataset;
		const struct dataset_source *s;
		for (size_t j = 0; d && (s = dataset_store_at(d, j)); j++)
			if (s->secret && strcmp(s->secret, name) == 0 &&
			    strcmp(d->namespace_, namespace_) == 0)
				kinds |= 1u << s->kind;
	}
	return kinds;
}

void reconcile_round(struct reconcile *r)
{
	for (size_t i = 0; i < r->item_count; i++)
		r->items[i].tried = false;
	r->quotas.tried = false;
}

/* What is to be done about the item; 0: nothing. */
static int kind_of(const struct item *it)
{
	if (it->is_replaced || (!it->dataset && !it->secret))
		return RECONCILE_DELETE_DATASET; /* sweep() keeps only those that the masters know */
	if (it->told && hash256_compare(&it->told_hash, &it->wanted) == 0)
		return 0;
	return it->is_secret ? RECONCILE_PUT_SECRET : RECONCILE_PUT_DATASET;
}

bool reconcile_next(struct reconcile *r, struct reconcile_action *ret)
{
	if (!r->quotas.told && !r->quotas.tried) {
		r->quotas.tried = true;
		*ret = (struct reconcile_action){.kind = RECONCILE_PUT_QUOTAS,
						 .quotas = r->quotas.quotas,
						 .quota_count = r->quotas.count,
						 .generation = r->quotas.generation,
						 .namespace_ = "",
						 .name = ""};
		return true;
	}
	for (int kind = RECONCILE_PUT_SECRET; kind <= RECONCILE_PUT_DATASET; kind++) {
		for (size_t i = 0; i < r->item_count; i++) {
			struct item *it = &r->items[i];
			if (it->tried || kind_of(it) != kind)
				continue;
			it->tried = true;
			*ret = (struct reconcile_action){.kind = (enum reconcile_kind)kind,
							 .secret = it->secret,
							 .dataset = it->dataset,
							 .uid = it->uid,
							 .namespace_ = it->namespace_,
							 .name = it->name,
							 .is_replaced = it->is_replaced,
							 .item = i};
			return true;
		}
	}
	return false;
}

void reconcile_told(struct reconcile *r, const struct reconcile_action *a, bool well)
{
	if (a->kind == RECONCILE_PUT_QUOTAS) {
		r->quotas.told = well;
		return;
	}
	CHECK(a->item < r->item_count);
	struct item *it = &r->items[a->item];

	if (!well)
		return;
	it->refusal = mem_free(it->refusal);
	if (a->kind == RECONCILE_DELETE_DATASET) {
		it->told = it->is_replaced = false;
		it->tried = false; /* the one that replaces it is put in this round */
		sweep(r);
		return;
	}
	it->told = true;
	it->told_hash = it->wanted;
}

void reconcile_replace(struct reconcile *r, const struct reconcile_action *a)
{
	CHECK(a->item < r->item_count);
	r->items[a->item].is_replaced = true;
}

void reconcile_refused(struct reconcile *r, const struct reconcile_action *a, int code, const char *words)
{
	if (a->kind == RECONCILE_PUT_QUOTAS)
		return;
	CHECK(a->item < r->item_count);
	struct item *it = &r->items[a->item];

	if (!it->refusal)
		it->refusal = mem_calloc(1, sizeof *it->refusal);
	if (it->refusal) /* else the next round notes it */
		(void)err_set(it->refusal, code, "%s", words);
}

const struct err *reconcile_refusal(struct reconcile *r, const char *namespace_, const char *name)
{
	const struct item *it = find_item(r, false, namespace_, name);

	return it ? it->refusal : NULL;
}

bool reconcile_pending(const struct reconcile *r)
{
	for (size_t i = 0; i < r->item_count; i++)
		if (kind_of(&r->items[i]) != 0)
			return true;
	return !r->quotas.told;
}

bool reconcile_has_told(struct reconcile *r, const char *namespace_, const char *name)
{
	const struct item *it = find_item(r, false, namespace_, name);

	return it && kind_of(it) == 0;
}

bool reconcile_has_told_quotas(const struct reconcile *r)
{
	return r->quotas.told;
}
