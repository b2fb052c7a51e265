/*
 * figures - what a master tells Prometheus, and the kubelet: it is ready when it votes, knows who leads and has applied nearly all.
 * So a StatefulSet ends the next one only when the last is of use again.
 *
 * Threads: the loop's notes; the monitor's reads.
 */
#ifndef METADATA_MASTER_FIGURES_H
#define METADATA_MASTER_FIGURES_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/tls.h"
#include "metadata/node/node.h"
#include "metadata/shard/shards.h"

struct figures;

/* Serves at @address; @tls is borrowed for its life. As monitor_new(). */
MUST_CHECK int figures_new(const char *address, struct tls *tls, struct figures **ret, struct err *err);

/* NULL is fine; returns NULL. */
struct figures *figures_free(struct figures *f);

/* The member stands so now. */
void figures_note(struct figures *f, const struct node_status *is, struct shards_health shards);

#endif
