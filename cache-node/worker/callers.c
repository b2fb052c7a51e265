#include "cache-node/worker/callers.h"

#include <errno.h>
#include <string.h>

static bool is_among(const char *name, const char *const *names, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return false;
}

/* A method that is not named here is denied. None of these takes a local path or a source. */
bool callers_may_call(enum callers callers, const char *name)
{
	static const char *const for_all[] = {"Incarnation", "Status", "List",     "Stat",   "Versions",
					      "Diff",        "Jobs",   "Overview", "Browse", "Profile"};
	static const char *const for_user[] = {"Cat",   "Tags",   "FileVersions", "ListAt", "StatAt",
					       "CatAt", "DiffAt", "CancelJob",    "Tasks",  "Doctor",
					       "Flush", "Lost",   "Leftovers"};

	return callers == CALLERS_ROOT || is_among(name, for_all, LENGTH(for_all)) ||
	       (callers == CALLERS_USER && is_among(name, for_user, LENGTH(for_user)));
}

bool callers_may_run(enum callers callers, const Larder__V1__JobSpec *q)
{
	if (callers == CALLERS_ROOT)
		return true;
	if (q->id[0] || q->owner[0] || q->preload)
		return false;
	if (callers == CALLERS_GROUP)
		return q->kind == LARDER__V1__JOB_SPEC__KIND__LOAD && !q->copy && !q->snapshot;
	return q->kind != LARDER__V1__JOB_SPEC__KIND__SCRUB && !q->remove_directory[0] &&
	       !(q->copy && q->copy->fill);
}

/* A request without a Dataset is about orphans, which can be of any Dataset that the node has ever served. */
bool callers_may_ask_pending(enum callers callers, const Larder__V1__PendingRequest *q)
{
	return callers == CALLERS_ROOT ||
	       (callers == CALLERS_USER &&
		(q->dataset || q->action == LARDER__V1__PENDING_REQUEST__ACTION__LIST));
}

int callers_deny(enum callers callers, struct err *err)
{
	if (callers == CALLERS_USER)
		return err_set(err, -EACCES,
			       "this concerns more than the instance's Datasets; run it with sudo");
	return err_set(err, -EACCES,
		       "your group may only inspect this instance and load data; run this with sudo, "
		       "or flush a path with setfattr -n user.larder.flush PATH");
}
