/*
 * A node that crashed leaves its pins with the masters, which then refuse to replace or delete the Dataset. A restarted node
 * releases them, but `larder up` starts its nodes only after the Datasets are replaced, so it releases them in their name.
 */
#include <stdio.h>
#include <string.h>

#include "cli/up/up.h"
#include "common/base/clock.h"
#include "common/dataset/dataset.h"
#include "common/message.h"

#define ASK_NS (5 * NS_PER_S)

static int release_dataset(struct masters *node, char *dataset)
{
	Larder__V1__KeptVersionsRequest q = LARDER__V1__KEPT_VERSIONS_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	q.dataset = dataset;
	int r = masters_ask(node, "KeptVersions", &q.base, &larder__v1__kept_versions_reply__descriptor,
			    ASK_NS, &reply, NULL);
	const Larder__V1__KeptVersionsReply *kept = (const void *)reply;

	for (size_t i = 0; !r && i < kept->n_pinned; i++) {
		Larder__V1__UnpinVersionRequest unpin = LARDER__V1__UNPIN_VERSION_REQUEST__INIT;

		unpin.dataset = dataset;
		unpin.version = kept->pinned[i];
		r = masters_tell(node, "UnpinVersion", &unpin.base, ASK_NS, NULL);
		r = r == -ENOENT ? 0 : r; /* it has just expired */
	}
	return r;
}

static int release_all(struct masters *node)
{
	Larder__V1__DatasetsRequest q = LARDER__V1__DATASETS_REQUEST__INIT;
	char after[DATASET_FULL_MAX] = "";
	int r = 0;

	q.after = after;
	for (bool more = true; !r && more;) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;

		r = masters_ask(node, "Datasets", &q.base, &larder__v1__datasets_reply__descriptor, ASK_NS,
				&reply, NULL);
		const Larder__V1__DatasetsReply *page = (const void *)reply;

		for (size_t i = 0; !r && i < page->n_datasets; i++) {
			(void)snprintf(after, sizeof after, "%s", page->datasets[i]->name);
			r = release_dataset(node, after);
		}
		more = !r && page->more && page->n_datasets;
	}
	return r;
}

static int release_node(const struct up *u, uint32_t number)
{
	CLEANUP(tls_free) struct tls *tls = NULL;
	CLEANUP(masters_free) struct masters *m = NULL;
	char identity[INSTANCE_PATH_MAX + 32];

	(void)snprintf(identity, sizeof identity, "%s/identity/node-%u", u->run, number);
	int r = up_connect_masters(u, identity, &tls, &m, NULL);

	return r ? r : release_all(m);
}

/* A refusal is left to the operator, which reports the pin if it is in the way. */
static bool try_release(struct up *u, size_t which)
{
	(void)which;
	for (uint32_t i = 1; i <= MAX(u->o->nodes, 1u); i++)
		if (masters_gave_no_answer(release_node(u, i)))
			return false;
	return true;
}

int up_release_pins(struct up *u, struct err *err)
{
	return u->made_state ? 0 : up_wait(u, UP_MASTER, try_release, "answer", err);
}
