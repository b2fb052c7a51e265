/*
 * rest - what the stores with a paged listing API share: listing, stat, credential renewal and error messages.
 *
 * A stat asks for the object where the store has such a request, since a listing costs about twelve times as much. Otherwise it is
 * a short listing.
 */
#ifndef COMMON_SOURCE_REST_REST_H
#define COMMON_SOURCE_REST_REST_H

#include "common/source/rest/page.h"
#include "common/source/web/refresher.h"
#include "common/source/web/web.h"

/* The details of a response that is no success. */
struct rest_error {
	char code[64], message[160];
};

enum rest_action { REST_BY_STATUS, REST_RETRY, REST_LOG_IN, REST_DENIED, REST_ARCHIVED };

/* What to do about an error code of the store or, without one, about a status. The first row that matches counts. */
struct rest_remedy {
	const char *code;
	int status;
	enum rest_action action;
	const char *text; /* NULL ends the table */
};

/* The page to request. */
struct rest_query {
	const char *prefix; /* including the source's own */
	const char *token;  /* "" for the first page */
	const char *commit;
	bool shallow;            /* by delimiter */
	bool first_only;         /* only the first name matters */
	const char *start_after; /* below the source's prefix; may be NULL */
};

enum rest_layout {
	REST_FLAT,        /* lists all keys with any prefix */
	REST_TREE,        /* lists everything below a directory */
	REST_DIRECTORIES, /* lists one directory at a time; a token is the name to start after */
};

struct rest_source {
	struct web_source web; /* its origin is the endpoint */
	const struct rest_kind *kind;
	char *setting[SOURCE_SETTINGS]; /* never NULL */
	bool node_identity, write_scope, is_queue;
};

struct rest_kind {
	struct web_kind web; /* with rest_list_start, rest_list_stop and rest_done */
	size_t size;         /* of the kind's struct, which starts with a struct rest_source */
	enum rest_layout layout;
	char *(*page_url)(struct rest_source *s, const struct rest_query *q); /* NULL: out of memory */
	void (*note_commit)(struct rest_source *s, const char *commit); /* for kinds whose pages have one */
	rest_page_parser *parse_page;
	/* Sets the URL and the method that ask for the object of the stat @op. 0; 1 if only a listing finds that key; -ENOMEM.
	 * May be NULL. */
	int (*object_request)(struct web_op *op, struct web_fetch *f);
	rest_page_parser *parse_object; /* makes the response to it a page with one entry */
	void (*parse_error)(const char *body, size_t len, struct rest_error *ret);
	const struct rest_remedy *remedies;
	/* May be NULL. A row that takes the place of those for this response, or NULL. */
	const struct rest_remedy *(*special_remedy)(const struct web_op *op, const struct web_fetch *f);
	credential_lookup *lookup;
};

static inline struct rest_source *rest_of(struct web_source *web)
{
	return CONTAINER_OF(web, struct rest_source, web);
}

/* As a source_constructor. @endpoint applies if the configuration names none. */
MUST_CHECK int rest_source_new(const struct rest_kind *kind, const char *endpoint, struct source_loop *loop,
			       const struct source_config *config, struct source **ret, struct err *err);

/* For struct web_kind. rest_sign_bearer() sends the token only to the endpoint's origin. */
void rest_list_start(struct web_op *op);
void rest_list_stop(struct web_op *op);
void rest_done(struct web_source *web);
int rest_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret);
int rest_sign_bearer(struct web_fetch *f);

/* Whether the request goes to the endpoint's origin, and so may carry credentials. */
bool rest_at_endpoint(const struct web_fetch *f);

/* From refused(), whose result they return: go on with @step; fail because the object is not the listed one. */
int rest_next_step(struct web_fetch *f, int step, enum web_verdict *ret);
int rest_changed(struct web_fetch *f);

/* The percent-encoded name of the operation's object in the store, owned by the caller. NULL: out of memory. */
MUST_CHECK char *rest_object_name(const struct web_op *op, bool keep_slashes);

/* Fills in @e from text of the server. */
void rest_error_set(struct rest_error *e, const char *code, const char *message);

#endif
