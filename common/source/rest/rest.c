#include "common/source/rest/rest.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/text.h"
#include "common/base/timestamp.h"
#include "common/source/web/http_url.h"

bool rest_at_endpoint(const struct web_fetch *f)
{
	const char *path = text_after(f->url, f->source->origin);

	return (path && *path == '/') || http_url_same_origin(f->url, f->source->origin);
}

int rest_sign_bearer(struct web_fetch *f)
{
	if (!f->credential->token || !rest_at_endpoint(f))
		return 0;
	return web_fetch_header(f, mem_printf("Authorization: Bearer %s", f->credential->token));
}

char *rest_object_name(const struct web_op *op, bool keep_slashes)
{
	CLEANUP(free_str)
	char *name = mem_printf("%s%s", rest_of(web_source_of(op))->setting[SOURCE_PREFIX], op->key);

	return name && keep_slashes ? http_url_below("", name, "") : http_url_escape(name);
}

int rest_next_step(struct web_fetch *f, int step, enum web_verdict *ret)
{
	f->next_step = step;
	*ret = WEB_AGAIN;
	return -ERR_UNREACHABLE;
}

int rest_changed(struct web_fetch *f)
{
	return err_set(&f->err, -ESTALE, "%.80s: %.200s: the object was changed since it was listed",
		       f->source->base.label, f->subject);
}

void rest_error_set(struct rest_error *e, const char *code, const char *message)
{
	response_copy_clean(e->code, sizeof e->code, code, strlen(code));
	response_copy_clean(e->message, sizeof e->message, message, strcspn(message, "\r\n"));
}

static const struct rest_remedy *find_remedy(const struct rest_remedy *row, int status, const char *code)
{
	while (row->text && (row->code ? strcmp(row->code, code) != 0 : row->status != status))
		row++;
	return row;
}

static void describe(struct web_fetch *f, int code, const struct rest_error *e)
{
	const char *id = f->head.request_id;

	(void)err_set(&f->err, code, "%.80s: HTTP %d%s%s for %.100s%s%s%s%s%s%s", f->source->base.label,
		      f->head.status, *e->code ? " " : "", e->code, f->subject, *e->message ? ": " : "",
		      e->message, f->remedy ? "; " : "", f->remedy ? f->remedy : "", *id ? "; request " : "",
		      id);
	err_set_response(&f->err, f->head.status, e->code);
}

/* By the store's clock, if it tells that. */
static bool has_sas_expired(const struct web_fetch *f)
{
	const char *sas = f->credential->session_token;
	const char *field = !sas ? NULL : strncmp(sas, "se=", 3) == 0 ? sas : strstr(sas, "&se=");
	char text[40], expiry[] = "0000-00-00T00:00:00"; /* a SAS may have only the date, or no seconds */

	if (!field)
		return false;
	(void)snprintf(text, sizeof text, "%s", field + strcspn(field, "=") + 1);
	text[percent_decode(text, strlen(text))] = '\0';
	memcpy(expiry, text, MIN(strcspn(text, "&Z"), strlen("YYYY-MM-DDThh:mm")));
	int64_t expiry_ns = timestamp_parse(expiry, strlen(expiry));
	return expiry_ns && expiry_ns <= (f->head.date_ns > 0 ? f->head.date_ns : clock_wall_ns());
}

/* These stores answer a wrong token and an expired one alike. A key or a password does not expire. */
static bool may_have_expired(const struct web_fetch *f, const struct rest_error *e)
{
	return (f->credential->token || has_sas_expired(f)) &&
	       (f->head.status == 401 || strcmp(e->code, "AuthenticationFailed") == 0 ||
		strcmp(e->code, "InvalidToken") == 0);
}

int rest_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	const struct rest_kind *kind = rest_of(f->source)->kind;
	struct rest_error e = {0};
	bool retry;

	if (web_fetch_redirected(f))
		return web_fetch_follow(f, ret);
	if (f->error_len)
		kind->parse_error((const char *)f->error_body, f->error_len, &e);
	if (*f->head.error_code)
		(void)snprintf(e.code, sizeof e.code, "%s", f->head.error_code);
	const struct rest_remedy *special = kind->special_remedy ? kind->special_remedy(op, f) : NULL;
	const struct rest_remedy *remedy =
		special ? special : find_remedy(kind->remedies, f->head.status, e.code);
	int code = response_code(op->kind == WEB_READ, f->head.status, &retry);
	if (remedy->action != REST_BY_STATUS) {
		retry = remedy->action == REST_RETRY;
		code = retry ? -ERR_UNREACHABLE : -EACCES;
	}
	if (remedy->action == REST_ARCHIVED) {
		op->base.archived = true;
		source_notice_add(op->base.source, SOURCE_NOTICE_ARCHIVED_READ, 1, op->key, strlen(op->key));
	}
	f->remedy = !rest_of(f->source)->is_queue || !remedy->text
			    ? remedy->text
			    : "check the URL, and that the source's identity may receive and delete messages";
	describe(f, code, &e);
	web_fetch_note_refusal(f, e.code);
	f->outlasts_refusal = kind->web.writes && web_awaits_credentials(op, f) && may_have_expired(f, &e);
	if (remedy->action == REST_LOG_IN && refresher_refused(f->source->refresher, f, false))
		return rest_next_step(f, 0, ret);
	*ret = retry || f->outlasts_refusal ? WEB_RETRY : WEB_FAIL;
	return code;
}

void rest_done(struct web_source *web)
{
	for (size_t i = 0; i < SOURCE_SETTINGS; i++)
		mem_free(rest_of(web)->setting[i]);
}

int rest_source_new(const struct rest_kind *kind, const char *endpoint, struct source_loop *loop,
		    const struct source_config *config, struct source **ret, struct err *err)
{
	struct rest_source *s = mem_calloc(1, kind->size);
	const char *given = config->setting[SOURCE_ENDPOINT];

	if (!s)
		return -ENOMEM;
	s->kind = kind;
	s->node_identity = config->node_identity;
	s->write_scope = config->write_scope;
	s->is_queue = config->is_queue;
	int rc =
		web_source_init(&s->web, loop, config, &kind->web, mem_strdup(given ? given : endpoint), err);
	for (size_t i = 0; rc == 0 && i < SOURCE_SETTINGS; i++)
		if (!(s->setting[i] = mem_strdup(config->setting[i] ? config->setting[i] : "")))
			rc = -ENOMEM;
	if (rc == 0)
		rc = refresher_attach(&s->web, kind->lookup);
	if (rc < 0) {
		web_source_done(&s->web);
		mem_free(s);
		return rc;
	}
	*ret = &s->web.base;
	return 0;
}
