/*
 * Listings of a rest_source: each cursor pages through one prefix, and directories that need their own listing wait on a stack.
 */
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/link_object.h"
#include "common/source/rest/rest.h"
#include "common/source/s3/s3_guard.h"

enum { CURSORS = 8, PAGE_BYTES_MAX = 64 << 20, LINK_BYTES_MAX = 16 << 10 };
/* Azure returns empty pages while it skips deleted blobs and old versions. */
enum { EMPTY_PAGES_MAX = 10000 };

/* A prefix that waits to be listed. */
struct pending {
	struct pending *next;
	bool is_root;
	char prefix[];
};

struct cursor {
	struct web_fetch fetch;
	struct pending *at; /* NULL: idle */
	char *token, *body;
	size_t len, capacity;
	char link[LINK_BYTES_MAX];
	struct rest_page page;
	struct s3_guard guard;
	bool asks_object; /* and not for a listing */
};

/* op->data */
struct listing {
	struct pending *stack;
	size_t cursor_count;
	struct cursor cursors[];
};

static int push(struct web_op *op, const char *key, size_t len, bool is_root)
{
	struct listing *l = op->data;
	const char *base = rest_of(web_source_of(op))->setting[SOURCE_PREFIX];
	size_t size = strlen(base) + len + 2;
	struct pending *p = mem_alloc(sizeof *p + size);

	if (!p)
		return -ENOMEM;
	p->next = l->stack;
	p->is_root = is_root;
	(void)snprintf(p->prefix, size, "%s%.*s%s", base, (int)len, key, is_root ? "" : "/");
	l->stack = p;
	return 0;
}

/* Starts every cursor that has work, and ends the operation if none has. */
static void advance(struct web_op *op)
{
	struct listing *l = op->data;
	bool busy = false;

	for (struct cursor *c = l->cursors; c < l->cursors + l->cursor_count; c++) {
		if (!c->at && l->stack) {
			c->at = l->stack;
			l->stack = c->at->next;
			c->guard = (struct s3_guard){0};
			c->fetch.subject = *c->at->prefix ? c->at->prefix : "the listing";
		}
		c->fetch.patient = op->kind != WEB_STAT && op->want.list.patient;
		if (c->at && !web_fetch_runs(&c->fetch))
			web_fetch_start(&c->fetch, op->kind == WEB_STAT
							   ? op->want.stat.deadline_ns
							   : clock_mono_ns() + op->want.list.deadline_ns);
		busy |= c->at != NULL;
	}
	if (!busy)
		web_op_end(op, op->kind == WEB_STAT ? -ENOENT : 0, NULL, NULL);
}

/* ---- receiving a page ---- */

static int on_request(struct web_fetch *f)
{
	struct cursor *c = f->data;
	struct rest_source *s = rest_of(f->source);
	struct web_op *op = web_op_of(f);
	const struct rest_query q = {c->at->prefix,
				     c->token ? c->token : "",
				     c->page.commit,
				     c->page.shallow,
				     op->kind == WEB_STAT || op->want.list.first_only,
				     op->start_after};
	int rc = op->kind == WEB_STAT && s->kind->object_request ? s->kind->object_request(op, f) : 1;

	c->asks_object = rc == 0;
	f->is_listing = !c->asks_object;
	if (rc > 0 || (rc == 0 && f->redirect))
		rc = web_fetch_url(f, f->redirect ? mem_strdup(f->redirect) : s->kind->page_url(s, &q));
	c->page.is_directory = c->page.has_link_mode = false;
	c->len = 0;
	c->link[0] = '\0';
	return rc ? rc : s->kind->web.sign(f);
}

static bool is_word(const char *text, size_t len, const char *word)
{
	return len == strlen(word) && strncasecmp(text, word, len) == 0;
}

static void on_header(struct web_fetch *f, const char *name, size_t name_len, const char *value, size_t len)
{
	struct cursor *c = f->data;
	size_t used = strlen(c->link);

	c->page.is_directory |=
		(is_word(name, name_len, "x-ms-meta-hdi_isfolder") && is_word(value, len, "true")) ||
		(is_word(name, name_len, "x-ms-resource-type") && is_word(value, len, "directory"));
	c->page.has_link_mode |=
		is_word(name, name_len, "x-ms-meta-mode") && is_word(value, len, LINK_OBJECT_MODE);
	if (!is_word(name, name_len, "link"))
		return;
	f->head.bad |= len >= sizeof c->link - used;
	response_copy_clean(c->link + used, sizeof c->link - used, value, len);
}

static int page_error(struct web_fetch *f, int code, const char *why)
{
	return err_set(&f->err, code, "%.80s: %.150s: %.200s", f->source->base.label, f->subject, why);
}

static int on_head(struct web_fetch *f)
{
	return f->head.bad ? page_error(f, -ERR_CORRUPT, "the response has a malformed or oversized header")
			   : 0;
}

static int append(struct cursor *c, const uint8_t *p, size_t len)
{
	if (len > PAGE_BYTES_MAX - c->len)
		return page_error(&c->fetch, -ERR_CORRUPT, "a page is larger than 64 MiB");
	if (c->len + len >= c->capacity) {
		size_t capacity = 2 * (c->len + len) + 1;
		char *more = mem_resize(c->body, capacity, 1);
		if (!more)
			return -ENOMEM;
		c->body = more;
		c->capacity = capacity;
	}
	memcpy(c->body + c->len, p, len);
	c->len += len;
	c->body[c->len] = '\0';
	return 0;
}

static enum http_taken on_body(struct web_fetch *f, const uint8_t *p, size_t len, size_t *ret_used)
{
	(void)ret_used;
	atomic_fetch_add_explicit(&f->source->base.bytes, len, memory_order_relaxed);
	f->transfer.abort_code = append(f->data, p, len);
	return f->transfer.abort_code ? HTTP_ABORTED : HTTP_TAKEN;
}

static int on_refused(struct web_fetch *f, enum web_verdict *ret)
{
	return rest_refused(web_op_of(f), f, ret);
}

/* ---- using a page ---- */

static int parse(struct cursor *c)
{
	struct rest_page *page = &c->page;
	struct err why = {0};

	page->text = c->len ? c->body : "";
	page->len = c->len;
	page->prefix = c->at->prefix;
	page->link = c->link;
	page->head = &c->fetch.head;
	const struct rest_kind *kind = rest_of(c->fetch.source)->kind;
	int rc = (c->asks_object ? kind->parse_object : kind->parse_page)(page, &why);
	for (size_t i = 0; i < page->count; i++)
		s3_guard_key(&c->guard, page->entries[i].key, page->entries[i].key_len);
	if (rc == 0 && page->next)
		rc = s3_guard_page(&c->guard, page->next, page->count > 0, EMPTY_PAGES_MAX, &why);
	return rc ? page_error(&c->fetch, rc, err_words(&why, rc)) : 0;
}

/* Makes @e relative to the source, and a marker "a/" the directory "a". False: it is not shown. */
static bool make_relative(struct rest_source *s, struct source_entry *e)
{
	size_t skip = strlen(s->setting[SOURCE_PREFIX]), len = e->key_len - skip;

	if (len == 0 && e->size == 0)
		return false;
	if (len == 0 || len > SOURCE_KEY_MAX || e->type == SOURCE_TYPE_SYMLINK) {
		source_notice_add(&s->web.base,
				  len == 0               ? SOURCE_NOTICE_BAD_NAME
				  : len > SOURCE_KEY_MAX ? SOURCE_NOTICE_TOO_LONG
							 : SOURCE_NOTICE_SPECIAL,
				  1, e->key, e->key_len);
		return false;
	}
	e->key += skip;
	e->key_len = len;
	if (e->key[len - 1] == '/' && e->size == 0) {
		e->type = SOURCE_TYPE_DIR;
		e->key_len--;
	}
	return true;
}

static int deliver(struct web_op *op, const struct rest_page *page)
{
	struct rest_source *s = rest_of(web_source_of(op));
	const struct source_list_request *r = &op->want.list;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < page->count; i++) {
		struct source_entry e = page->entries[i];
		if (!make_relative(s, &e) || (!r->temporaries && source_is_hidden(e.key, e.key_len)))
			continue;
		rc = r->entries(r->ctx, &e, 1);
		if (rc == 0 && e.type == SOURCE_TYPE_DIR && s->kind->layout == REST_DIRECTORIES &&
		    !(r->skips && r->skips(r->ctx, e.key, e.key_len)))
			rc = push(op, e.key, e.key_len, false);
	}
	return rc;
}

/* The length of @key without its last UTF-8 character. */
static size_t stem_length(const char *key)
{
	size_t len = strlen(key);

	while (len && ((unsigned char)key[--len] & 0xc0) == 0x80)
		;
	return len;
}

/* Looks for the key of a stat. In a flat store it comes first or not at all. A directory is listed from the key's stem on. */
static int search(struct web_op *op, const struct rest_page *page, struct source_entry *ret)
{
	struct rest_source *s = rest_of(web_source_of(op));

	for (size_t i = 0; i < page->count; i++) {
		struct source_entry e = page->entries[i];
		if (make_relative(s, &e) && strcmp(e.key, op->key) == 0) {
			*ret = e;
			ret->key = op->key; /* outlives the page */
			return 0;
		}
	}
	if (!page->count || s->kind->layout == REST_TREE)
		return 0;
	const char *last = page->entries[page->count - 1].key + strlen(s->setting[SOURCE_PREFIX]);
	return s->kind->layout == REST_FLAT || strncmp(last, op->key, stem_length(op->key)) != 0 ? -ENOENT
												 : 0;
}

static void on_done(struct web_fetch *f, int status)
{
	struct web_op *op = web_op_of(f);
	struct cursor *c = f->data;
	struct source_entry found = {0};

	if (status == 0)
		status = parse(c);
	if ((status == -ENOENT || status == -ENOTDIR) && !c->at->is_root) {
		source_notice_add(op->base.source, SOURCE_NOTICE_VANISHED, 1, f->subject, strlen(f->subject));
		status = 0;
	} else if (status == 0) {
		status = op->kind == WEB_STAT ? search(op, &c->page, &found) : deliver(op, &c->page);
	}
	if (status || found.key) {
		web_op_end(op, status, found.key ? &found : NULL, &f->err);
		return;
	}
	if (*c->page.commit)
		rest_of(f->source)->kind->note_commit(rest_of(f->source), c->page.commit);
	mem_free(c->token);
	c->token = TAKE(c->page.next);
	rest_page_clear(&c->page);
	if (c->token && op->kind == WEB_LIST && op->want.list.has_enough &&
	    op->want.list.has_enough(op->want.list.ctx))
		c->token = mem_free(c->token);
	if (!c->token)
		c->at = mem_free(c->at);
	advance(op);
}

void rest_list_start(struct web_op *op)
{
	static const struct web_fetch_ops ops = {.request = on_request,
						 .header = on_header,
						 .head = on_head,
						 .body = on_body,
						 .refused = on_refused,
						 .done = on_done};
	enum rest_layout layout = rest_of(web_source_of(op))->kind->layout;
	size_t count = layout == REST_DIRECTORIES ? CURSORS : 1, len = strlen(op->key);
	struct listing *l = mem_calloc(1, sizeof *l + count * sizeof *l->cursors);

	op->data = l;
	while (layout != REST_FLAT && len && op->key[len - 1] != '/')
		len--;
	if (!l || push(op, op->key, len, true) < 0) {
		web_op_end(op, -ENOMEM, NULL, NULL);
		return;
	}
	l->cursor_count = count;
	for (struct cursor *c = l->cursors; c < l->cursors + count; c++) {
		web_fetch_init(&c->fetch, web_source_of(op), &ops, op);
		c->fetch.key = op->key;
		c->fetch.data = c;
		c->page.shallow = op->kind == WEB_LIST && op->want.list.shallow;
	}
	if (op->kind == WEB_STAT && layout == REST_DIRECTORIES && stem_length(op->key) > len &&
	    !(l->cursors->token = mem_strndup(op->key + len, stem_length(op->key) - len)))
		web_op_end(op, -ENOMEM, NULL, NULL);
	else
		advance(op);
}

void rest_list_stop(struct web_op *op)
{
	struct listing *l = op->data;

	if (!l)
		return;
	for (struct cursor *c = l->cursors; c < l->cursors + l->cursor_count; c++) {
		web_fetch_stop(&c->fetch);
		rest_page_clear(&c->page);
		mem_free(c->at);
		mem_free(c->token);
		mem_free(c->body);
	}
	while (l->stack) {
		struct pending *p = l->stack;
		l->stack = p->next;
		mem_free(p);
	}
	op->data = mem_free(l);
}
