#include "cli/when.h"

#include <errno.h>
#include <string.h>

#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/message.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

static int parse_time(const char *text, int64_t now_ns, int64_t *ret, struct err *err)
{
	return moment_parse(text, now_ns - now_ns % NS_PER_MS, ret, err); /* as it is printed */
}

int when_parse(const char *text, int64_t now_ns, Larder__V1__When *ret, struct err *err)
{
	const char *tag = text_after(text, "tag="), *snapshot = text_after(text, "snapshot=");
	const char *name = tag ? tag : snapshot ? snapshot : text;

	larder__v1__when__init(ret);
	if (!*text || strcmp(text, "latest") == 0 || strcmp(text, "Latest") == 0)
		return 0;
	if (!text[strspn(text, "0123456789")])
		return number_parse(text, INT64_MAX, &ret->version) == 0 && ret->version
			       ? 0
			       : err_set(err, -EINVAL, "\"%.80s\" is not a version number; they start at 1",
					 text);
	if (name == text && strpbrk(text, " :"))
		return parse_time(text, now_ns, &ret->time_ns, err);
	if (!*name || name[strspn(name, NAME_CHARACTERS)])
		return err_set(err, -EINVAL, "\"%.80s\" is not a version number, a tag, a snapshot or a time",
			       text);
	*(tag ? &ret->tag : snapshot ? &ret->snapshot : &ret->name) = message_text(name);
	if (name == text && parse_time(text, now_ns, &ret->name_as_time_ns, NULL))
		ret->name_as_time_ns = 0;
	return 0;
}

int when_read_time(const char *text, int64_t *ret, struct err *err)
{
	char time[MOMENT_TEXT_BYTES];
	int r = parse_time(text, clock_wall_ns(), ret, err);

	if (!r && moment_is_relative(text))
		term_line(stderr, "larder: %s is %s", text, moment_format_utc(*ret, time));
	return r;
}

int when_read(const char *text, Larder__V1__When *ret, struct err *err)
{
	int r = when_parse(text, clock_wall_ns(), ret, err);

	return !r && ret->time_ns ? when_read_time(text, &ret->time_ns, err) : r;
}

int path_at_init(struct path_at *p, struct dataset_ref *ref, struct err *err)
{
	size_t len = strlen(ref->path);

	while (len && ref->path[len - 1] == '/')
		len--;
	larder__v1__dataset_name__init(&p->name);
	larder__v1__path_request__init(&p->request);
	p->name.namespace_ = ref->namespace_;
	p->name.name = ref->name;
	p->request.dataset = &p->name;
	p->request.path = (ProtobufCBinaryData){len, (uint8_t *)message_text(ref->path)};
	p->request.force = ref->force;
	p->request.when = *ref->when ? &p->when : NULL;
	return when_read(ref->when, &p->when, err);
}
