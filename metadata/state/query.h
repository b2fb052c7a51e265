/*
 * query - what can be asked of a view of the state. Any thread; what comes back is borrowed from the view.
 *
 * Records are found by their keys (metadata/state/record.h says of what each kind's key consists) and walked in their order: all
 * versions of a dataset are found by a record of that kind with the dataset's name, query_next() with RECORD_NAME and first, then
 * again without first.
 *
 * The versions that there are name all roots whose chunks are live, and their notes; a running build's base is among them. The
 * chunks that a build has put are live as long as query_build_runs().
 */
#ifndef METADATA_STATE_QUERY_H
#define METADATA_STATE_QUERY_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/placement.h"
#include "metadata/state/record.h"
#include "metadata/state/state.h"

/* Finds the record that has the key of *r and fills the rest. */
MUST_CHECK bool query_get(const struct state_view *v, struct record *r);

/* The record behind *r, or with @first the first one, among all of its kind (RECORD_ALL), those of its name, or those of its name
 * and number. */
MUST_CHECK bool query_next(const struct state_view *v, enum record_depth depth, bool first, struct record *r);

/* Tells which records behind *after (len 0: of all) are others in @to than in @from (NULL: an empty view): how each was and is,
 * NULL where it was or is not there. *after follows, so that a walk that @told ended by false goes on there. Costs what has
 * changed, not what there is. Returns whether that was all. */
typedef bool query_told(void *arg, const struct record *was, const struct record *is);
MUST_CHECK bool query_diff(const struct state_view *from, const struct state_view *to, struct key *after,
			   query_told *told, void *arg);

/* Whether that build of the dataset runs: its lease holds, and its head has not moved. */
bool query_build_runs(const struct state_view *v, struct slice dataset, uint64_t build);

/* The id that is given next: a build of this number or a higher one has not begun, as far as this view knows. */
uint64_t query_next_id(const struct state_view *v);

/* The lowest number that a build can have which runs now or will ever run: all below it have ended. */
uint64_t query_horizon(const struct state_view *v);

/* Whether pods of a service account may read the dataset ("namespace/name"): those of its own namespace, and those it is granted
 * to. */
bool query_may_read(const struct state_view *v, struct slice dataset, struct slice namespace_,
		    struct slice account);

/* The same for writing, if the dataset is writable. */
bool query_may_write(const struct state_view *v, struct slice dataset, struct slice namespace_,
		     struct slice account);

/* The namespace that created @tag through a grant, or an empty text. It is borrowed from @v. */
struct slice query_tag_guest(const struct state_view *v, const struct record *tag);

/* Finds the RECORD_TAG of that name, whose number is its version. O(tags of the dataset). */
MUST_CHECK bool query_tag(const struct state_view *v, struct slice dataset, struct slice name,
			  struct record *ret);

/* The data groups are numbered from 1 to this. */
uint32_t query_group_count(const struct state_view *v);

struct group_choice {
	uint32_t number;   /* 0: there is no data group */
	uint32_t datasets; /* that it holds already */
};

/* The data group that the next writable dataset would get. */
struct group_choice query_next_group(const struct state_view *v);

/* Finds the RECORD_WRITABLE with that namespace id. O(writable datasets). */
MUST_CHECK bool query_namespace(const struct state_view *v, uint64_t id, struct record *ret);

/* Divides @total_bytes of cache (0: all there is) among the live nodes by what they have, into @ret, which has room for
 * @max; nobody gets more than that. The parts of a quota, and what placement_order() ranks by. Returns how many nodes there are,
 * which may be more than @max: then *ret is not to be used. */
size_t query_shares(const struct state_view *v, uint64_t total_bytes, struct placement_node *ret, size_t max);

#endif
