/*
 * paging - checks that an object store continues a listing, and lists in order.
 */
#ifndef COMMON_DOCTOR_PAGING_H
#define COMMON_DOCTOR_PAGING_H

#include "common/source/write.h"

#define PAGING_PASSED      "a listing in pages of one entry is in order"
#define PAGING_CONSEQUENCE "large directories can lack files"
#define PAGING_REMEDY      "let no proxy change or cache listings"

/* Lists the first few entries of the directory of the file @key. It writes nothing. 0, or -errno with a message. */
MUST_CHECK int doctor_check_paging(const struct source_writer *w, const char *key, struct err *err);

#endif
