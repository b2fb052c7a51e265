/*
 * change - what a running instance has to do when a Dataset gets another spec. Pure.
 */
#ifndef CLI_UP_CHANGE_H
#define CLI_UP_CHANGE_H

#include "common/dataset/dataset.h"

enum change {
	CHANGE_LIVE,    /* mounts stay */
	CHANGE_REMOUNT, /* a field changes that a mount reads only when it is made */
	CHANGE_DELETE,  /* the Dataset is deleted, and perhaps created again */
	CHANGE_REFUSED, /* cache.span */
};

/* @next is NULL if the Dataset is removed. */
enum change change_between(const struct dataset *now, const struct dataset *next);

/* In spec.access. */
bool has_same_access(const struct dataset *a, const struct dataset *b);

/* In every field. False also without memory. */
bool sources_are_equal(const struct dataset *a, const struct dataset *b);
bool datasets_are_equal(const struct dataset *a, const struct dataset *b);

/* Compares the values. Either may be NULL. */
bool secrets_are_equal(const struct secret *a, const struct secret *b);

#endif
