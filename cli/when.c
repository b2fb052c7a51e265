#include "cli/when.h"

#include <errno.h>
#include <string.h>

#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/message.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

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
	if (name == text && strpbrk(text, " :")) {
		int r = moment_parse(text, now_ns, &ret->time_ns, err);

		ret->time_ns -=
			r || !strstr(text, "ago") ? 0 : ret->time_ns % NS_PER_MS; /* as it is printed */
		return r;
	}
	if (!*name || name[strspn(name, NAME_CHARACTERS)])
		return err_set(err, -EINVAL, "\"%.80s\" is not a version number, a tag, a snapshot or a time",
			       text);
	*(tag ? &ret->tag : snapshot ? &ret->snapshot : &ret->name) = message_text(name);
	return 0;
}

int when_read(const char *text, Larder__V1__When *ret, struct err *err)
{
	char time[MOMENT_TEXT_BYTES];
	int r = when_parse(text, clock_wall_ns(), ret, err);

	if (!r && ret->time_ns && strstr(text, "ago"))
		term_line(stderr, "larder: %s is %s", text, moment_format_utc(ret->time_ns, time));
	return r;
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
