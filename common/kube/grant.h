/*
 * grant - what a DatasetGrant opens to a namespace. Pure.
 */
#ifndef COMMON_KUBE_GRANT_H
#define COMMON_KUBE_GRANT_H

#include "common/kube/json.h"

/* Whether @grant is in effect for @account of @namespace_. With NULL for @account: for all accounts of the namespace. */
bool grant_names(const cJSON *grant, const char *namespace_, const char *account);

/* Whether it has the scope Claims. */
bool grant_is_for_claims(const cJSON *grant);

/* Whether it opens all files. One without a scope does so only once the operator has seen it, which may set Claims instead. */
bool grant_opens_dataset(const cJSON *grant);

/* Whether the provisioned volume named @volume, whose claim is in @namespace_, has @directory to itself or to that namespace. A
 * tenant chooses the names of its claims, so a directory that has only those could be anybody's. */
bool grant_directory_is_private(const char *directory, const char *volume, const char *namespace_);

/* The directory of a PersistentVolume that the scope Claims opens to @namespace_, borrowed; NULL if there is none. */
const char *grant_claim_directory(const cJSON *volume, const char *namespace_);

#endif
