#include "common/trace/settings.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/percent.h"
#include "common/base/quantity.h"

typedef char *lookup_fn(const char *name);

/* Trims and decodes in place. NULL if the result would hold a control character. */
static char *decode(char *text)
{
	text += strspn(text, " \t");
	char *end = text + strlen(text);

	while (end > text && isspace((unsigned char)end[-1]))
		*--end = 0;
	size_t len = percent_decode(text, strlen(text));
	for (size_t i = 0; i < len; i++)
		if (iscntrl((unsigned char)text[i]))
			return NULL;
	text[len] = 0;
	return text;
}

int trace_pairs_parse(const char *text, struct trace_pairs *ret)
{
	ret->count = 0;
	if (snprintf(ret->text, sizeof ret->text, "%s", text ? text : "") >= (int)sizeof ret->text)
		return -EINVAL;
	for (char *rest = ret->text, *item; (item = strsep(&rest, ",")) != NULL;) {
		char *key = decode(strsep(&item, "=")), *value = item ? decode(item) : NULL;
		if (key && !key[0] && !item)
			continue;
		if (!key || !key[0] || !value || ret->count == TRACE_PAIRS_MAX)
			return -EINVAL;
		ret->keys[ret->count] = key;
		ret->values[ret->count++] = value;
	}
	return 0;
}

/* An empty variable counts as unset. */
static const char *variable(lookup_fn *lookup, const char *name, const char *otherwise)
{
	const char *value = lookup(name);

	return value && value[0] ? value : otherwise;
}

#define EXPORTER(name)                                      \
	variable(lookup, "OTEL_EXPORTER_OTLP_TRACES_" name, \
		 variable(lookup, "OTEL_EXPORTER_OTLP_" name, NULL))

static int read_sampler(lookup_fn *lookup, struct trace_settings *s, struct err *err)
{
	static const char prefix[] = "parentbased_";
	const char *name = variable(lookup, "OTEL_TRACES_SAMPLER", "parentbased_always_on");
	char *end;

	s->follows_parent = strncasecmp(name, prefix, strlen(prefix)) == 0;
	name += s->follows_parent ? strlen(prefix) : 0;
	s->ratio = strcasecmp(name, "always_on") == 0;
	if (s->ratio > 0 || strcasecmp(name, "always_off") == 0)
		return 0;
	if (strcasecmp(name, "traceidratio") != 0)
		return err_set(err, -EINVAL,
			       "OTEL_TRACES_SAMPLER must be always_on, always_off or traceidratio, "
			       "optionally with the prefix parentbased_");
	s->ratio = strtod(variable(lookup, "OTEL_TRACES_SAMPLER_ARG", "1"), &end);
	if (*end || !(s->ratio >= 0 && s->ratio <= 1))
		return err_set(err, -EINVAL, "OTEL_TRACES_SAMPLER_ARG must be a number from 0 to 1");
	return 0;
}

static int read_limits(lookup_fn *lookup, struct trace_settings *s, struct err *err)
{
	const struct {
		const char *name, *otherwise;
		uint64_t *value, max;
	} limits[] = {
		{"OTEL_EXPORTER_OTLP_TIMEOUT", "10000", &s->timeout_ms, 3600000},
		{"OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", NULL, &s->timeout_ms, 3600000},
		{"OTEL_BSP_SCHEDULE_DELAY", "5000", &s->delay_ms, 3600000},
		{"OTEL_BSP_MAX_QUEUE_SIZE", "2048", &s->queue_size, TRACE_QUEUE_MAX},
		{"OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "512", &s->batch_size, TRACE_QUEUE_MAX},
	};

	for (size_t i = 0; i < LENGTH(limits); i++) {
		const char *text = variable(lookup, limits[i].name, limits[i].otherwise);
		if (text && (number_parse(text, UINT32_MAX, limits[i].value) || !*limits[i].value))
			return err_set(err, -EINVAL, "%s must be a positive whole number", limits[i].name);
		*limits[i].value = MIN(*limits[i].value, limits[i].max);
	}
	s->batch_size = MIN(s->batch_size, s->queue_size);
	return 0;
}

int trace_settings_read(lookup_fn *lookup, struct trace_settings *ret, struct err *err)
{
	const char *url = EXPORTER("ENDPOINT"), *protocol = EXPORTER("PROTOCOL");

	*ret = (struct trace_settings){.service = variable(lookup, "OTEL_SERVICE_NAME", NULL),
				       .ca_file = EXPORTER("CERTIFICATE"),
				       .cert_file = EXPORTER("CLIENT_CERTIFICATE"),
				       .key_file = EXPORTER("CLIENT_KEY")};
	if (!url || strcasecmp(variable(lookup, "OTEL_SDK_DISABLED", ""), "true") == 0 ||
	    !strcasestr(variable(lookup, "OTEL_TRACES_EXPORTER", "otlp"), "otlp"))
		return 0;
	if (protocol && strncasecmp(protocol, "http/", 5) != 0)
		return err_set(err, -EINVAL,
			       "OTEL_EXPORTER_OTLP_PROTOCOL must be http/protobuf, usually on port 4318");
	const char *path = url[strlen(url) - 1] == '/' ? "v1/traces" : "/v1/traces";
	if (variable(lookup, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", NULL))
		path = "";
	if ((strncasecmp(url, "http://", 7) != 0 && strncasecmp(url, "https://", 8) != 0) ||
	    snprintf(ret->url, sizeof ret->url, "%s%s", url, path) >= (int)sizeof ret->url)
		return err_set(err, -EINVAL,
			       "OTEL_EXPORTER_OTLP_ENDPOINT must be a URL like http://collector:4318");
	bool headers_valid = trace_pairs_parse(EXPORTER("HEADERS"), &ret->headers) == 0;
	if (!headers_valid || trace_pairs_parse(lookup("OTEL_RESOURCE_ATTRIBUTES"), &ret->resource))
		return err_set(err, -EINVAL,
			       "%s must be up to %d KEY=VALUE pairs, separated by commas, in 8 KiB",
			       headers_valid ? "OTEL_RESOURCE_ATTRIBUTES" : "OTEL_EXPORTER_OTLP_HEADERS",
			       TRACE_PAIRS_MAX);
	int r = read_sampler(lookup, ret, err);
	return r ? r : read_limits(lookup, ret, err);
}

/* Takes @len bytes in lower-case hex, and the dash after them if there is one. */
static bool take_hex(const char **at, uint8_t *ret, size_t len)
{
	if (strspn(*at, "0123456789abcdef") != 2 * len)
		return false;
	for (size_t i = 0; i < len; i++, *at += 2)
		ret[i] = (uint8_t)(hex_digit((*at)[0]) * 16 + hex_digit((*at)[1]));
	return !**at || *(*at)++ == '-';
}

struct trace_context traceparent_parse(const char *header)
{
	enum { VERSION_0_BYTES = 55 };
	struct trace_context c = {.state = TRACE_NONE};
	const char *at = header;
	uint8_t version, flags;

	if (take_hex(&at, &version, 1) && take_hex(&at, c.trace_id, sizeof c.trace_id) &&
	    take_hex(&at, c.span_id, sizeof c.span_id) && take_hex(&at, &flags, 1) && version != 0xff &&
	    (version || strlen(header) == VERSION_0_BYTES) && get_le64(c.span_id) &&
	    (get_le64(c.trace_id) || get_le64(c.trace_id + 8)))
		c.state = flags & 1 ? TRACE_SAMPLED : TRACE_DROPPED;
	return c;
}

bool trace_is_sampled(const struct trace_context *c, double ratio)
{
	return (double)get_le32(c->trace_id + 12) < ratio * 0x1p32;
}
