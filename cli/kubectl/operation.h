/*
 * operation - the DataLoad or DataEvict that a command line asks for, and what its status says. Pure.
 */
#ifndef CLI_KUBECTL_OPERATION_H
#define CLI_KUBECTL_OPERATION_H

#include "cli/kubectl/words.h"
#include "cli/path_list.h"
#include "common/kube/json.h"

#define OPERATION_LINE_MAX 256

/* Of @w and the @list that it names, which may be empty. The API server completes its name. 0 and hands *ret to the caller; with
 * words: -EINVAL, -ENOMEM. */
MUST_CHECK int operation_make(const struct words *w, const struct path_list *list, cJSON **ret,
			      struct err *err);

/* Makes such an object for a claim one for its @dataset, and only for the claim's @directory there ("": all). 0, or -errno with a
 * message. */
MUST_CHECK int operation_aim_at(cJSON *object, const char *dataset, const char *directory, struct err *err);

/* "dataload" or "dataevict", as kubectl takes it. */
const char *operation_kind(const cJSON *object);

/* The exit status by which it has ended; -1 while it has not. */
int operation_outcome(const cJSON *object);

/* How far it is, in figures alone; "" while nothing is counted. Returns @out. */
const char *operation_progress(const cJSON *object, char out[OPERATION_LINE_MAX]);

/* The files that failed, a line each behind @before, and how many more there are. */
void operation_print_failures(FILE *out, const char *before, const cJSON *object);

#endif
