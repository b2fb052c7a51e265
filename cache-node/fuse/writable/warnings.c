/*
 * What status says about a writable mount whose promises are weakened.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#include "cache-node/datasets/warning.h"
#include "cache-node/fuse/writable/internal.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define INCIDENT_SHOWN_NS  (24 * 3600 * NS_PER_S)
#define SILENCE_SHOWN_NS   (60 * NS_PER_S) /* of the mounter */
#define INCIDENT_LOGGED_NS (60 * NS_PER_S) /* between two lines about one file */

static const char *const incident_texts[RW_INCIDENT_KINDS] = {
	[RW_MAPPING_CONFLICT] =
		"a shared mapping was written back after another node had changed the file, and may have "
		"overwritten that change; map the file on one node, or use write()",
	[RW_WAL_REFUSED] = "refused a SQLite database in WAL mode that is open on another mount; "
			   "use journal_mode=DELETE to share it",
};

static struct rw_incident last_incident(struct rw_session *s, size_t kind)
{
	LOCK_GUARD(&s->lock);
	return s->extension->incidents[kind];
}

void rw_report(struct rw_request *r, enum rw_incident_kind kind)
{
	struct rw_session *s = r->session;
	const struct rw_incident last = last_incident(s, kind);
	struct rw_incident now = {.wall_ns = clock_wall_ns(), .inode = r->inode};
	char path[NS_PATH_MAX + 1];

	if (last.inode == now.inode && now.wall_ns - last.wall_ns < INCIDENT_LOGGED_NS)
		return;
	if (volume_path(s->volume, r->inode, path) == 0)
		(void)snprintf(now.path, sizeof now.path, "/%.*s", (int)sizeof now.path - 2, path);
	else
		(void)snprintf(now.path, sizeof now.path, "inode %" PRIu64, r->inode);
	log_write(LOG_WARN, incident_texts[kind], LOG_STR("dataset", s->shm.h->dataset),
		  LOG_STR("path", now.path), NULL);
	LOCK_GUARD(&s->lock);
	s->extension->incidents[kind] = now;
}

static void warn_of_unattributed_closes(const struct rw_session *s, Larder__V1__DatasetStatus *status)
{
	bool is_hidden = s->extension->flags & RW_MOUNT_HIDDEN_WRITERS;
	int64_t failed_ns = s->mounter_failed_ns;

	if (is_hidden || (failed_ns && clock_mono_ns() - failed_ns < SILENCE_SHOWN_NS))
		dataset_status_warn(
			status,
			mem_printf(
				"mount %s cannot tell which process closes a file, so a killed writer or a child process "
				"may publish an unfinished one; %s",
				s->shm.h->target,
				is_hidden
					? "run larder-mounter in the host's PID namespace (mounter.hostPID), and mount again"
					: "larder-mounter did not answer"));
}

void rw_session_add_warnings(struct rw_session *s, Larder__V1__DatasetStatus *status)
{
	int spool_error = s->spool_error;

	for (size_t kind = 0; kind < RW_INCIDENT_KINDS; kind++) {
		const struct rw_incident last = last_incident(s, kind);
		if (last.wall_ns && clock_wall_ns() - last.wall_ns < INCIDENT_SHOWN_NS)
			dataset_status_warn(status, mem_printf("%.*s: %s", (int)sizeof last.path, last.path,
							       incident_texts[kind]));
	}
	if (spool_error)
		dataset_status_warn(
			status, mem_printf("mount %s cannot keep waiting writes in the state directory (%s), "
					   "so they delay its other requests",
					   s->shm.h->target, err_text(spool_error)));
	warn_of_unattributed_closes(s, status);
}
