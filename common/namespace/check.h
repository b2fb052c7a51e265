/*
 * check - verifies the tables of a namespace against each other.
 *
 * Each record adds hashes of the index entries and counts that it needs, and subtracts those that it provides. All sums are zero
 * if the tables agree. So the check takes records in any order, needs no memory for them, and can follow single changes.
 */
#ifndef COMMON_NAMESPACE_CHECK_H
#define COMMON_NAMESPACE_CHECK_H

#include "common/namespace/namespace.h"

#define NAMESPACE_CHECK_SUMS 32u

/* All zero at first. */
struct namespace_checker {
	const struct kv_view *view; /* if set, what a record refers to is also looked up there */
	uint64_t sums[NAMESPACE_CHECK_SUMS];
	const char *defect; /* the first that a single record has shown */
};

/* The dataset that the record with @key belongs to, or 0. */
uint64_t namespace_of_key(struct slice key);

/* Adds a record of the dataset, or takes one out again. Records of no dataset are skipped. */
void namespace_checker_add(struct namespace_checker *checker, const struct kv_record *record);
void namespace_checker_remove(struct namespace_checker *checker, const struct kv_record *record);

/* Once it has all records: a static text that says what is wrong, or NULL. */
const char *namespace_checker_result(const struct namespace_checker *checker);

/* The same for all records of @dataset. The caller checks kv_error(). */
const char *namespace_check(const struct kv_view *view, uint64_t dataset);

#endif
