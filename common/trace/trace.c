#include "common/trace/trace.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/escape.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/base/version.h"
#include "common/trace/exporter.h"

#define ATTRIBUTES_MAX 8
#define TEXT_MAX       1024
#define STATUS_ERROR   2

struct attribute {
	Otlp__Attribute pair;
	Otlp__Value value;
};

struct span {
	Otlp__Span message;
	struct trace_context context, parent;
	int64_t started_ns; /* CLOCK_MONOTONIC */
	struct attribute attributes[ATTRIBUTES_MAX];
	Otlp__Attribute *list[ATTRIBUTES_MAX];
};

static struct trace_settings settings;
static bool enabled;

static uint64_t random_id(void)
{
	static thread_local struct rng rng;

	if (!rng.s[0] && getrandom(&rng, sizeof rng, GRND_NONBLOCK) != sizeof rng)
		rng = rng_seeded((uint64_t)clock_wall_ns() ^ (uintptr_t)&rng);
	uint64_t id = rng_next(&rng);
	return id ? id : 1;
}

/* A collector refuses a whole batch for one string that is not UTF-8. */
static char *copy_text(const char *text)
{
	return escape_printable(mem_strndup(text, strnlen(text, TEXT_MAX)));
}

/* With a NULL @text, the value is @number. */
static Otlp__Attribute *attribute_init(struct attribute *a, const char *key, const char *text,
				       uint64_t number)
{
	otlp__attribute__init(&a->pair);
	otlp__value__init(&a->value);
	a->pair.key = (char *)(uintptr_t)key; /* only read */
	a->pair.value = &a->value;
	a->value.kind_case = text ? OTLP__VALUE__KIND_TEXT : OTLP__VALUE__KIND_NUMBER;
	if (text)
		a->value.text = copy_text(text);
	else
		a->value.number = (int64_t)number;
	return &a->pair;
}

/* The first value of a key counts. */
static void add_resource(Otlp__Resource *resource, const char *key, const char *text)
{
	static struct attribute attributes[TRACE_PAIRS_MAX + ATTRIBUTES_MAX];
	static Otlp__Attribute *list[TRACE_PAIRS_MAX + ATTRIBUTES_MAX];
	size_t n = resource->n_attributes;

	for (size_t i = 0; i < n; i++)
		if (strcmp(list[i]->key, key) == 0)
			return;
	resource->attributes = list;
	if (text)
		list[resource->n_attributes++] = attribute_init(&attributes[n], key, text, 0);
}

void trace_setup(const char *service, const char *instance)
{
	static Otlp__Resource resource = OTLP__RESOURCE__INIT;
	char host[HOST_NAME_MAX + 1] = "";
	struct err err = {0};

	int r = trace_settings_read(getenv, &settings, &err);
	if (!r && settings.url[0]) {
		(void)gethostname(host, sizeof host - 1);
		add_resource(&resource, "service.name", settings.service);
		for (size_t i = 0; i < settings.resource.count; i++)
			add_resource(&resource, escape_printable(settings.resource.keys[i]),
				     settings.resource.values[i]);
		add_resource(&resource, "service.name", service);
		add_resource(&resource, "service.version", LARDER_VERSION);
		add_resource(&resource, "service.instance.id", instance);
		add_resource(&resource, "host.name", host);
		r = exporter_start(&settings, &resource);
		enabled = r == 0;
	}
	if (r)
		log_write(LOG_ERROR, "tracing is off", LOG_STR("error", err_words(&err, r)), NULL);
}

struct trace_context trace_from_header(const char *header)
{
	struct trace_context c = traceparent_parse(header ? header : "");

	if (c.state != TRACE_NONE && !settings.follows_parent)
		c.state = trace_is_sampled(&c, settings.ratio) ? TRACE_SAMPLED : TRACE_DROPPED;
	return c;
}

struct span *span_start(const char *name, enum span_kind kind, struct trace_context parent)
{
	if (!enabled || parent.state == TRACE_DROPPED)
		return NULL;
	if (parent.state == TRACE_NONE) {
		put_le64(parent.trace_id, random_id());
		put_le64(parent.trace_id + 8, random_id());
		if (!trace_is_sampled(&parent, settings.ratio))
			return NULL;
	}
	struct span *s = mem_alloc(sizeof *s);
	if (!s)
		return NULL;
	s->context = s->parent = parent;
	s->context.state = TRACE_SAMPLED;
	put_le64(s->context.span_id, random_id());
	s->started_ns = clock_mono_ns();
	otlp__span__init(&s->message);
	span_rename(s, name);
	s->message.kind = kind;
	s->message.start_ns = (uint64_t)clock_wall_ns();
	s->message.attributes = s->list;
	s->message.trace_id = (ProtobufCBinaryData){sizeof parent.trace_id, s->context.trace_id};
	s->message.span_id = (ProtobufCBinaryData){sizeof parent.span_id, s->context.span_id};
	if (parent.state == TRACE_SAMPLED)
		s->message.parent_span_id = (ProtobufCBinaryData){sizeof parent.span_id, s->parent.span_id};
	return s;
}

void span_rename(struct span *s, const char *name)
{
	if (s)
		s->message.name = (char *)(uintptr_t)name; /* only read */
}

static void add_attribute(struct span *s, const char *key, const char *text, uint64_t number)
{
	if (!s || s->message.n_attributes == ATTRIBUTES_MAX)
		return;
	size_t n = s->message.n_attributes++;
	s->list[n] = attribute_init(&s->attributes[n], key, text, number);
}

void span_text(struct span *s, const char *key, const char *text)
{
	if (text)
		add_attribute(s, key, text, 0);
}

void span_number(struct span *s, const char *key, uint64_t number)
{
	add_attribute(s, key, NULL, number);
}

void span_end(struct span *s, int status, const struct err *err)
{
	Otlp__Status failure = OTLP__STATUS__INIT;

	if (!s)
		return;
	bool failed = status < 0 && status != -ECANCELED;
	CLEANUP(free_str) char *message = failed ? copy_text(err_words(err, status)) : NULL;
	failure.code = STATUS_ERROR;
	failure.message = message;
	s->message.status = failed ? &failure : NULL;
	s->message.end_ns = s->message.start_ns + (uint64_t)(clock_mono_ns() - s->started_ns);
	exporter_add(&s->message);
	for (size_t i = 0; i < s->message.n_attributes; i++)
		if (s->attributes[i].value.kind_case == OTLP__VALUE__KIND_TEXT)
			(void)mem_free(s->attributes[i].value.text);
	(void)mem_free(s);
}

struct trace_context span_context(const struct span *s)
{
	return s ? s->context : (struct trace_context){.state = TRACE_DROPPED};
}
