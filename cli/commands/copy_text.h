/*
 * copy_text - what copies, undeletes and the jobs on snapshots print for people.
 */
#ifndef CLI_COMMANDS_COPY_TEXT_H
#define CLI_COMMANDS_COPY_TEXT_H

#include "api/larder/v1/types.pb-c.h"

/* Prints the bytes and requests that the job expects on standard error. @p has its `copy`. */
void copy_print_plan(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p);

/* Prints the result on standard output. */
void copy_print_end(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p);

/* Prints a table of the snapshots in @p on standard output. */
void copy_print_snapshots(const Larder__V1__JobProgress *p);

/* What to do after the job @spec was interrupted; a static string. */
const char *copy_resume_advice(const Larder__V1__JobSpec *spec);

/* If the job has written nothing because the target differs, says so and returns true. */
bool copy_print_refusal(const Larder__V1__JobSpec *spec, const char *instance,
			const Larder__V1__JobProgress *p);

#endif
