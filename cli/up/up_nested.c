/*
 * Reports mounts inside a writable Dataset. When the name below one changes, Linux detaches it without telling anybody.
 */
#include <fcntl.h>
#include <string.h>

#include "cli/host/mountinfo.h"
#include "cli/up/up.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"

struct scan {
	const struct record *record;
	struct up_nested *before; /* those of the last scan that have not been found again */
	struct up_nested *now;
	bool is_writable[RECORD_TARGETS_MAX]; /* of the targets, which come first in the table */
};

struct up_nested {
	struct up_nested *next;
	char point[];
};

static bool is_nested(struct scan *s, const struct mount_entry *m)
{
	const struct record *record = s->record;

	for (size_t i = 0; i < record->target_count; i++) {
		const char *rest = text_after(m->point, record->targets[i].target);
		if (rest && !*rest)
			s->is_writable[i] = !m->read_only;
		if (rest && *rest == '/' && s->is_writable[i])
			return true;
	}
	return false;
}

static void visit(void *ctx, const struct mount_entry *m)
{
	struct scan *s = ctx;
	struct up_nested **link = &s->before;

	if (!is_nested(s, m))
		return;
	while (*link && strcmp((*link)->point, m->point) != 0)
		link = &(*link)->next;
	struct up_nested *one = *link;
	if (one) {
		*link = one->next;
	} else {
		one = mem_alloc(sizeof *one + strlen(m->point) + 1);
		if (!one)
			return;
		memcpy(one->point, m->point, strlen(m->point) + 1);
		log_write(
			LOG_WARN,
			"a mount inside a writable Dataset is detached when another client changes its name",
			LOG_STR("path", m->point), NULL);
	}
	one->next = s->now;
	s->now = one;
}

struct up_nested *up_nested_free(struct up_nested *list)
{
	for (struct up_nested *next; list; list = next) {
		next = list->next;
		(void)mem_free(list);
	}
	return NULL;
}

void up_nested_scan(struct up *u)
{
	struct scan s = {.record = &u->record, .before = u->nested};

	if (mount_each(u->proc_fd, visit, &s) != 0)
		return;
	for (const struct up_nested *gone = s.before; gone; gone = gone->next)
		log_write(LOG_WARN,
			  "a mount inside a Dataset is gone; unless you unmounted it, mount it again",
			  LOG_STR("path", gone->point), NULL);
	(void)up_nested_free(s.before);
	u->nested = s.now;
}

void up_nested_watch(struct up *u)
{
	if (u->o->nodes ||
	    u->o->overlay_bytes) /* members watch their own mounts; an overlay keeps its version */
		return;
	u->mounts_fd = openat(u->proc_fd, "self/mountinfo", O_RDONLY | O_CLOEXEC);
	up_nested_scan(u);
}
