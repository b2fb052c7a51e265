#include "csi-driver/mounter/thread_status.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/attr.h"

#define BIT_OF(signal) (UINT64_C(1) << ((signal) - 1))

/* What does not end a process by default: signal(7). */
#define HARMLESS                                                                                   \
	(BIT_OF(SIGCHLD) | BIT_OF(SIGCONT) | BIT_OF(SIGURG) | BIT_OF(SIGWINCH) | BIT_OF(SIGSTOP) | \
	 BIT_OF(SIGTSTP) | BIT_OF(SIGTTIN) | BIT_OF(SIGTTOU))

#define NAME_FIELD       2 /* as proc(5) counts */
#define EXIT_CODE_FIELD  52
#define EXIT_SIGNAL_MASK 0x7fu

static uint64_t value_of(const char *line, const char *key, int base)
{
	return strncmp(line, key, strlen(key)) == 0 ? strtoull(line + strlen(key), NULL, base) : 0;
}

static bool has_number(const char *list, uint32_t wanted)
{
	for (char *end;; list = end) {
		uint64_t number = strtoull(list, &end, 10);
		if (end == list || number == wanted)
			return end != list;
	}
}

void thread_status_add(struct thread_status *s, const char *line)
{
	s->process |= (uint32_t)value_of(line, "Tgid:", 10);
	s->parent |= (uint32_t)value_of(line, "PPid:", 10);
	s->is_zombie |= strncmp(line, "State:\tZ", strlen("State:\tZ")) == 0;
	const char *innermost = value_of(line, "NStgid:", 10) ? strrchr(line, '\t') : NULL;
	if (innermost) {
		s->is_nested = innermost != strchr(line, '\t');
		s->is_init = strtoul(innermost, NULL, 10) == 1;
	}
	const char *last_uid = strncmp(line, "Uid:", strlen("Uid:")) == 0 ? strrchr(line, '\t') : NULL;
	if (last_uid)
		s->fsuid = (uint32_t)strtoul(last_uid, NULL, 10);
	const char *last_gid = strncmp(line, "Gid:", strlen("Gid:")) == 0 ? strrchr(line, '\t') : NULL;
	if (last_gid)
		s->fsgid = (uint32_t)strtoul(last_gid, NULL, 10);
	const char *groups =
		strncmp(line, "Groups:", strlen("Groups:")) == 0 ? line + strlen("Groups:") : last_gid;
	s->is_member |= groups && has_number(groups, s->group);
	s->has_memory |= value_of(line, "VmSize:", 10) != 0;
	s->pending |= value_of(line, "SigPnd:", 16) | value_of(line, "ShdPnd:", 16);
	s->handled |=
		value_of(line, "SigBlk:", 16) | value_of(line, "SigIgn:", 16) | value_of(line, "SigCgt:", 16);
}

bool thread_status_is_fatal(const struct thread_status *s)
{
	return (s->pending & ~(s->handled | HARMLESS)) != 0;
}

/* The flag PF_SIGNALED would not do: it is also set in the other threads of a process that exits normally. */
bool thread_stat_is_killed(const char *text)
{
	const char *at = strrchr(text, ')'); /* the name may contain any character */

	for (int field = NAME_FIELD; at && field < EXIT_CODE_FIELD; field++)
		at = strchr(at + 1, ' ');
	return at && (strtoul(at, NULL, 10) & EXIT_SIGNAL_MASK) != 0;
}

struct thread_descriptor thread_descriptor_parse(const char *text)
{
	const char *flags = strstr(text, "\nflags:"), *inode = strstr(text, "\nino:");

	return (struct thread_descriptor){.inode = inode ? value_of(inode + 1, "ino:", 10) : 0,
					  .flags = flags ? (uint32_t)value_of(flags + 1, "flags:", 8) : 0};
}

uint32_t thread_map_id(const char *map, uint32_t id, bool inward)
{
	for (char *end;; map = end) {
		uint64_t inside = strtoull(map, &end, 10), outside = strtoull(end, &end, 10);
		uint64_t count = strtoull(end, &end, 10), from = inward ? outside : inside;
		if (!count)
			return UINT32_MAX;
		if (id >= from && id - from < count)
			return (uint32_t)(id - from + (inward ? inside : outside));
	}
}

/* The systemd driver of the kubelet writes a uid with underscores. */
enum cgroup_owner thread_cgroup_owner(const char *text, char ret[CGROUP_NAME_BYTES])
{
	enum { UID_BYTES = 36, SUFFIX_BYTES = sizeof ".service" - 1 };
	enum cgroup_owner owner = CGROUP_NOBODY;

	for (const char *at = text; (at = strstr(at, "pod")); at++)
		if (strspn(at + 3, "0123456789abcdef-_") == UID_BYTES) {
			for (size_t i = 0; i < UID_BYTES; i++)
				ret[i] = (char)(at[3 + i] == '_' ? '-' : at[3 + i]);
			ret[UID_BYTES] = 0;
			return CGROUP_POD;
		}
	for (const char *at = text; (at = strchr(at, '/'));) {
		size_t len = strcspn(++at, "/\n");
		bool is_service =
			len > SUFFIX_BYTES && memcmp(at + len - SUFFIX_BYTES, ".service", SUFFIX_BYTES) == 0;
		if (len < CGROUP_NAME_BYTES &&
		    (is_service ? strncmp(at, "user@", 5) != 0 : strncmp(at, "job_", 4) == 0)) {
			memcpy(ret, at, len);
			ret[len] = 0;
			owner = CGROUP_SERVICE;
		}
	}
	return owner;
}

bool thread_is_interpreter(const char *program)
{
	static const char *const names[] = {"python", "bash", "sh", "perl", "ruby", "node", "julia"};

	for (size_t i = 0; i < LENGTH(names); i++) {
		size_t len = strlen(names[i]);
		if (strncmp(program, names[i], len) == 0 &&
		    !program[len + strspn(program + len, "0123456789.")])
			return true;
	}
	return false;
}

/* Any other option may take a value, such as a program's text. */
static bool precedes_script(const char *argument)
{
	return argument[0] == '-' && argument[1] && !argument[1 + strspn(argument + 1, "muxBO")];
}

const char *thread_script(const char *cmdline, size_t len)
{
	const char *end = cmdline + len, *argument = cmdline + strlen(cmdline) + 1;

	while (argument < end && precedes_script(argument))
		argument += strlen(argument) + 1;
	if (argument >= end || *argument == '-')
		return NULL;
	const char *slash = strrchr(argument, '/'), *name = slash ? slash + 1 : argument;
	return *name ? name : NULL;
}
