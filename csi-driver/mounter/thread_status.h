/*
 * thread_status - parses the files status, stat, cgroup, cmdline, fdinfo, uid_map and gid_map of a thread in /proc. Pure.
 */
#ifndef CSI_DRIVER_MOUNTER_THREAD_STATUS_H
#define CSI_DRIVER_MOUNTER_THREAD_STATUS_H

#include <stddef.h>
#include <stdint.h>

struct thread_status {
	uint32_t process, parent;
	uint32_t fsuid, fsgid;
	uint32_t group; /* set by the caller */
	bool is_member; /* of that group */
	bool is_nested; /* in a PID namespace below that of the reader */
	bool is_init;   /* the first process of its PID namespace */
	bool is_zombie;
	bool has_memory;  /* an exiting thread gives that up before it closes its files */
	uint64_t pending; /* a mask of signals */
	uint64_t handled; /* blocked, ignored or caught */
};

/* Adds one line of the file status to @s, which starts as zero but for the group. */
void thread_status_add(struct thread_status *s, const char *line);

/* Whether a pending signal will end the process. */
bool thread_status_is_fatal(const struct thread_status *s);

/* Whether the exit code in the text of the file stat names a signal. */
bool thread_stat_is_killed(const char *text);

struct thread_descriptor {
	uint64_t inode; /* 0 before Linux 5.14 */
	uint32_t flags; /* of open(2), with O_CLOEXEC */
};

/* Parses the beginning of a file in fdinfo. */
struct thread_descriptor thread_descriptor_parse(const char *text);

/* Translates @id by the text of a uid_map or gid_map, into its user namespace or out of it. UINT32_MAX if it is not mapped. */
uint32_t thread_map_id(const char *map, uint32_t id, bool inward);

/* Whether @program, a name as in the file comm, runs scripts. */
bool thread_is_interpreter(const char *program);

/* The script or module in the @len bytes of an interpreter's file cmdline, which are followed by a NUL; NULL if there is
 * none. Other arguments may be secrets. */
const char *thread_script(const char *cmdline, size_t len);

#define CGROUP_NAME_BYTES 80

enum cgroup_owner { CGROUP_NOBODY, CGROUP_POD, CGROUP_SERVICE };

/* Finds in the text of the file cgroup the uid of a pod, or the name of a systemd service or a Slurm job. */
enum cgroup_owner thread_cgroup_owner(const char *text, char ret[CGROUP_NAME_BYTES]);

#endif
