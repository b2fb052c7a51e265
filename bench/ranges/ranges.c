#include "bench/ranges/ranges.h"

#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "bench/ranges/transfers.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/source/s3/s3_sign.h"

enum { HOST_MAX = 300 };

struct run {
	const struct ranges_config *config;
	uint64_t part;
	struct curl_slist *headers;
	_Atomic uint64_t next; /* offset that nobody has taken yet */
	_Atomic uint64_t requests;
};

static int write_body(struct transfer *t, const char *bytes, size_t len)
{
	const struct run *run = t->config->ctx;
	int rc = len > t->end - t->at ? -EIO : fd_pwrite_full(run->config->out_fd, bytes, len, t->at);

	t->at += rc ? 0 : len;
	return rc;
}

static int next_range(struct transfer *t)
{
	struct run *run = t->config->ctx;
	char range[64];
	uint64_t at = atomic_fetch_add(&run->next, run->part);

	if (at >= run->config->size)
		return 0;
	t->at = at;
	t->end = MIN(at + run->part, run->config->size);
	(void)snprintf(range, sizeof range, "%" PRIu64 "-%" PRIu64, at, t->end - 1);
	(void)curl_easy_setopt(t->easy, CURLOPT_URL, run->config->url); /* copied, as the range */
	(void)curl_easy_setopt(t->easy, CURLOPT_HTTPHEADER, run->headers);
	(void)curl_easy_setopt(t->easy, CURLOPT_RANGE, range);
	(void)atomic_fetch_add(&run->requests, 1);
	return 1;
}

static int judge(const struct transfer *t, long status, struct err *err)
{
	return status == 206 && t->at == t->end
		       ? 0
		       : err_set(err, -EIO, "status %ld, %" PRIu64 " bytes short", status, t->end - t->at);
}

/* "http://HOST/PATH" into its parts; a URL with a query is refused. */
static int split_url(const char *url, char host[HOST_MAX], const char **ret_path)
{
	const char *start = strstr(url, "://");
	size_t len = start ? strcspn(start + 3, "/") : 0;

	if (!start || len == 0 || len >= HOST_MAX || start[3 + len] != '/' || strchr(url, '?'))
		return -EINVAL;
	(void)snprintf(host, HOST_MAX, "%.*s", (int)len, start + 3);
	*ret_path = start + 3 + len;
	return 0;
}

static int add_header(struct curl_slist **list, const char *name, const char *value)
{
	CLEANUP(free_str) char *line = mem_printf("%s: %s", name, value);
	struct curl_slist *more = line ? curl_slist_append(*list, line) : NULL;

	if (!more)
		return -ENOMEM;
	*list = more;
	return 0;
}

/* One signature serves all requests: the range is not part of it, and it stays good for 15 minutes. */
static int make_headers(const struct ranges_config *c, struct curl_slist **ret)
{
	char date[S3_DATE_SIZE], auth[S3_AUTH_SIZE], host[HOST_MAX];
	const char *path;

	int rc = split_url(c->url, host, &path);
	if (rc || !c->access_key)
		return rc;
	s3_sign_date(clock_wall_ns(), date);
	const struct s3_header headers[] = {
		{"host", host}, {"x-amz-content-sha256", S3_EMPTY_SHA256}, {"x-amz-date", date}};
	const struct s3_to_sign in = {.method = "GET",
				      .path = path,
				      .query = "",
				      .headers = headers,
				      .header_count = LENGTH(headers),
				      .payload_hash = S3_EMPTY_SHA256,
				      .date = date,
				      .region = c->region,
				      .service = "s3",
				      .access_key = c->access_key,
				      .secret_key = c->secret_key};
	rc = s3_sign(&in, auth, sizeof auth);
	if (rc == 0)
		rc = add_header(ret, "Authorization", auth);
	for (size_t i = 1; i < LENGTH(headers) && rc == 0; i++)
		rc = add_header(ret, headers[i].name, headers[i].value);
	return rc;
}

static bool config_is_right(const struct ranges_config *c)
{
	return c->size > 0 && c->connections > 0 && !c->access_key == !c->secret_key &&
	       (!c->access_key || c->region);
}

int ranges_run(const struct ranges_config *config, struct ranges_result *ret, struct err *err)
{
	if (!config_is_right(config))
		return -EINVAL;
	struct run run = {.config = config,
			  .part = config->part
					  ? config->part
					  : (config->size + config->connections - 1) / config->connections};
	const struct transfers transfers = {.connections = config->connections,
					    .threads = config->threads,
					    .ctx = &run,
					    .next = next_range,
					    .body = write_body,
					    .judge = judge};
	int64_t start_ns = clock_mono_ns();
	int rc = make_headers(config, &run.headers);
	if (rc == 0)
		rc = transfers_run(&transfers, err);
	*ret = (struct ranges_result){.bytes = config->size,
				      .requests = atomic_load(&run.requests),
				      .start_ns = start_ns,
				      .end_ns = clock_mono_ns()};
	curl_slist_free_all(run.headers);
	return rc;
}
