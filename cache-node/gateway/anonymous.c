/*
 * What is answered without a key: the health check and CORS preflights. Neither says anything about Datasets.
 */
#include <string.h>

#include "cache-node/gateway/internal.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

static bool lists_origin(const char *list, const char *origin)
{
	for (size_t len; *(list += strspn(list, ", ")); list += len) {
		len = strcspn(list, ", ");
		if ((len == 1 && *list == '*') ||
		    (len == strlen(origin) && strncasecmp(list, origin, len) == 0))
			return true;
	}
	return false;
}

void cors_note_origin(struct exchange *x)
{
	const char *allowed = x->gateway->config.cors;
	const char *origin = allowed ? request_header(&x->request, "origin") : NULL;

	if (origin && lists_origin(allowed, origin))
		x->origin = mem_strdup(origin);
}

void cors_add_headers(const struct exchange *x, struct MHD_Response *response)
{
	if (x->gateway->config.cors)
		response_add(response, "Vary", "Origin");
	response_add(response, "Access-Control-Allow-Origin", x->origin);
	response_add(response, "Access-Control-Expose-Headers", x->origin ? "*" : NULL);
}

/* A signed request is for a bucket of that name. */
static bool is_health_check(const struct request *r)
{
	return strcmp(r->path, "/healthz") == 0 && request_is_read(r) && !r->query_count &&
	       !request_header(r, "authorization");
}

bool anonymous_is_wanted(const struct exchange *x)
{
	return x->begun && (is_health_check(&x->request) || strcmp(x->request.method, "OPTIONS") == 0);
}

static bool has_keys(struct gateway *g)
{
	LOCK_GUARD(&g->lock);
	return g->keys != NULL;
}

enum MHD_Result anonymous_respond(struct exchange *x)
{
	if (is_health_check(&x->request))
		return respond_empty(x, has_keys(x->gateway) ? 200 : 503);
	if (!x->origin)
		return respond_error(
			x, S3_FAIL(&x->err, S3_AccessDenied, "The origin is not listed in --s3-cors."));
	struct MHD_Response *response = MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);
	if (response) {
		response_add(response, "Access-Control-Allow-Methods", "GET, HEAD, PUT, POST, DELETE");
		response_add(response, "Access-Control-Allow-Headers",
			     request_header(&x->request, "access-control-request-headers"));
		response_add(response, "Access-Control-Max-Age", "600");
	}
	return respond(x, 200, response);
}
