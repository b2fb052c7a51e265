/*
 * writes - tries what a writable Dataset will ask of its store, with the drivers that a node uses. It writes about 22 MiB
 * below a directory of its own, and removes that.
 */
#ifndef COMMON_DOCTOR_WRITES_H
#define COMMON_DOCTOR_WRITES_H

#include "common/doctor/steps.h"

/* Adds a row to @r for each check that applies to the store. The store must allow puts and deletes. Ends within about
 * three minutes. */
void doctor_try_writes(const struct source_writer *writer, const struct doctor_target *target,
		       struct doctor_report *r);

#endif
