/* The way of one request: credentials, redirects, and what statuses mean. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/source/http/http_site.h"
#include "common/source/web/http_url.h"

void http_trip_done(struct http_trip *trip)
{
	trip->url = mem_free(trip->url);
}

/* ---- requests ---- */

/* A credential goes to the server it was given for, and to no other that one leads to. */
static int add_credential(const struct http_site *site, const struct http_trip *trip, struct web_fetch *f)
{
	const struct credential *c = f->credential;

	if ((!c->username && !c->token) || !http_url_same_origin(trip->url, site->base))
		return 0;
	return c->token ? web_fetch_header(f, mem_printf("Authorization: Bearer %s", c->token))
			: web_fetch_basic_auth(f);
}

int http_trip_request(const struct http_site *site, struct http_trip *trip, struct web_fetch *f, char *url)
{
	if (f->redirect) {
		mem_free(url);
		url = mem_strdup(f->redirect);
	}
	mem_free(trip->url);
	trip->url = url;
	if (!trip->url)
		return -ENOMEM;
	http_url_clean(trip->url, trip->clean, sizeof trip->clean);
	f->subject = trip->clean;
	if (trip->size_by == TRIP_HEAD && atomic_load(&site->no_head))
		trip->size_by = TRIP_FIRST_BYTE;
	f->head_only = trip->size_only && trip->size_by == TRIP_HEAD;
	int rc = web_fetch_url(f, mem_strdup(trip->url));
	if (rc == 0)
		rc = web_fetch_header(f, mem_strdup("Accept-Encoding: identity"));
	if (rc == 0 && trip->size_only && trip->size_by == TRIP_FIRST_BYTE)
		rc = web_fetch_header(f, mem_strdup("Range: bytes=0-0"));
	return rc == 0 ? add_credential(site, trip, f) : rc;
}

/* ---- answers ---- */

static const char *hint_of(const struct web_fetch *f)
{
	bool known = f->credential && (f->credential->username || f->credential->token);

	switch (f->head.status) {
	case 401:
		return known ? "; the server rejected the credentials in the Secret"
			     : "; authentication is required, set secretRef to a Secret with username and password, or token";
	case 403:
		return "; access denied, check the credentials in the Secret and the server's permissions";
	case 407:
		return "; the proxy requires authentication";
	default:
		return "";
	}
}

int http_trip_refused(struct http_site *site, struct http_trip *trip, struct web_fetch *f, bool read,
		      enum web_verdict *ret)
{
	int status = f->head.status;
	bool retry;

	if (web_fetch_succeeded(f))
		return f->err.code; /* its body was no good: the words are there */
	if (web_fetch_redirected(f))
		return web_fetch_follow(f, ret);
	int code = response_code(read, status, &retry);
	if (f->head_only && (status == 405 || status == 501))
		atomic_store(&site->no_head, true);
	/* A URL that is presigned for GET refuses HEAD, and an empty file has no first byte. */
	if (f->head_only ? !retry : trip->size_only && trip->size_by == TRIP_FIRST_BYTE && status == 416) {
		trip->size_by = f->head_only ? TRIP_FIRST_BYTE : TRIP_WHOLE;
		*ret = WEB_AGAIN;
		return -ERR_UNREACHABLE;
	}
	web_fetch_note_refusal(f, "");
	*ret = retry ? WEB_RETRY : WEB_FAIL;
	(void)err_set(&f->err, code, "%.80s: HTTP %d for %.200s%s", f->source->base.label, status,
		      trip->clean, hint_of(f));
	err_set_response(&f->err, status, "");
	return code;
}

int http_trip_head(struct http_trip *trip, const struct web_fetch *f)
{
	if (!f->head_only || f->head.has_length)
		return 0;
	trip->size_by = TRIP_FIRST_BYTE; /* Apache omits Content-Length from HEAD for an empty file */
	return -EAGAIN;
}

int http_trip_entry(const struct http_trip *trip, struct web_fetch *f, struct source_entry *ret)
{
	const struct response *r = &f->head;
	bool one = r->status == 206 || r->has_range;

	if (r->bad || !(one ? r->has_total : r->has_length))
		return err_set(&f->err, -ERR_CORRUPT, "%.80s: %.200s: the response has no Content-Length",
			       f->source->base.label, trip->clean);
	ret->type = SOURCE_TYPE_FILE;
	ret->size = one ? r->total : r->length;
	ret->mtime_ns = r->mtime_ns;
	ret->validator = r->validator;
	if (ret->validator.kind == VALIDATOR_NONE)
		ret->validator = response_dated_validator(r->mtime_ns, ret->size);
	return 0;
}
