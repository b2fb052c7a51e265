/*
 * survey - lists the files below a directory of a source, within limits, for a dataset that has no manifest. Private to datasets/.
 *
 * It lists one level at a time, as lookups do, so that files get the validators under which readers cache them.
 */
#ifndef CACHE_NODE_DATASETS_SURVEY_H
#define CACHE_NODE_DATASETS_SURVEY_H

#include "common/dataset/dataset.h"
#include "common/source/source.h"

struct survey_file {
	uint64_t size;
	struct validator validator;
	char key[]; /* of a directory: with a slash at its end */
};

struct survey_list {
	struct survey_file **items; /* owned */
	size_t count, room;
};

struct survey_request {
	struct source *source;
	const struct dataset_source *spec; /* its patterns and its timeout hold */
	const char *directory;             /* "" or with a slash at its end */
	uint64_t entries_max;
	const _Atomic bool *stop;
};

/* Fills the zeroed @ret with the files that are not empty. Blocks. 0; -E2BIG beyond entries_max; -EOVERFLOW beyond 32 MiB;
 * another -errno. The caller frees @ret, also after a failure. */
MUST_CHECK int survey_run(const struct survey_request *q, struct survey_list *ret);
void survey_list_done(struct survey_list *l);

#endif
