/*
 * job_text - loads, evictions and their failures as people read them.
 */
#ifndef CLI_COMMANDS_JOB_TEXT_H
#define CLI_COMMANDS_JOB_TEXT_H

#include <stdio.h>

#include "api/larder/v1/types.pb-c.h"

/* The failures that are named, a line each after @before, and how many more there are. @files: they are of paths in a dataset. */
void job_print_failures(FILE *out, const char *before, const Larder__V1__JobProgress *p, bool files);

/* "waiting", "running", "complete", ... */
const char *job_state_name(Larder__V1__JobProgress__State state);

/* "3: running, 1.2 GiB of 3.4 GiB (35%), ..., 5s left; job 12" on a line, of what a dataset's spec asks for; 3 is the version. */
void job_print_preload(FILE *out, const Larder__V1__Job *job);

/* "12: load default/data:/train/a, running, 1.2 GiB of 3.4 GiB (35%), ..., 5s left" on a line. */
void job_print(FILE *out, const Larder__V1__Job *job);

#endif
