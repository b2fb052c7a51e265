/*
 * doctor_writes - tries what a writable Dataset will ask of its store, with the drivers that a node uses. It writes about 10 MiB
 * below a directory of its own, and removes that.
 */
#ifndef OPERATOR_SHIM_DOCTOR_WRITES_H
#define OPERATOR_SHIM_DOCTOR_WRITES_H

#include "operator-shim/doctor_report.h"

/* Adds a row to @r for each check that applies to the store of @kind. The store must allow puts and deletes. Ends within about
 * three minutes. */
void doctor_try_writes(const struct source_writer *writer, enum source_kind kind, struct doctor_report *r);

#endif
