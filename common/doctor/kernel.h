/*
 * kernel - reports the FUSE flags that this machine lacks. Any thread.
 */
#ifndef COMMON_DOCTOR_KERNEL_H
#define COMMON_DOCTOR_KERNEL_H

#include <stdint.h>

struct doctor_report;

/* Remembers the flags2 of a FUSE_INIT request. */
void doctor_note_kernel(uint32_t flags2, bool is_private); /* such a mount needs no id mapping */

/* Adds the row, which is "unknown" before that. */
void doctor_add_kernel(struct doctor_report *r);

#endif
