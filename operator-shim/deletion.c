#include "operator-shim/deletion.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/master/data_groups.h"
#include "common/message.h"
#include "common/namespace/unused.h"

#define SEAL_NS NS_PER_S /* a data group without a quorum must not hold up other datasets */

int deletion_look_up(struct masters *m, char *dataset, int64_t timeout_ns, struct written_dataset *ret,
		     struct err *err)
{
	Larder__V1__DatasetsRequest lookup = LARDER__V1__DATASETS_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	*ret = (struct written_dataset){0};
	lookup.dataset = dataset;
	int r = masters_ask(m, "Datasets", &lookup.base, &larder__v1__datasets_reply__descriptor, timeout_ns,
			    &reply, err);
	if (r)
		return r == -ENOENT ? 0 : r;
	const Larder__V1__DatasetsReply *found = (const void *)reply;
	const Larder__V1__Dataset *spec = found->n_datasets ? found->datasets[0]->spec : NULL;
	for (size_t i = 0; spec && i < found->datasets[0]->n_tags; i++)
		ret->tags += !found->datasets[0]->tags[i]->expires_ns;
	if (spec && spec->write) {
		ret->is_scratch = spec->write->mode == LARDER__V1__WRITE_POLICY__MODE__SCRATCH;
		(void)snprintf(ret->uid, sizeof ret->uid, "%s", spec->uid);
		ret->namespace_id = spec->write->namespace_id;
	}
	return 0;
}

static int seal_namespace(struct masters *m, char *dataset, bool only_unused, int64_t timeout_ns,
			  struct err *err)
{
	char condition[] = SEAL_UNUSED_REQUEST;
	struct written_dataset write;
	Larder__V1__DataGroupRequest seal = LARDER__V1__DATA_GROUP_REQUEST__INIT;
	Larder__V1__DataGroupReply *sealed = NULL;

	int r = deletion_look_up(m, dataset, timeout_ns - SEAL_NS, &write, err);
	if (r || !write.namespace_id)
		return r;
	seal.namespace_id = write.namespace_id;
	if (only_unused)
		seal.request = (ProtobufCBinaryData){strlen(condition), (uint8_t *)condition};
	r = masters_ask_data_group(m, "SealNamespace", &seal, SEAL_NS, &sealed, err);
	larder__v1__data_group_reply__free_unpacked(sealed, NULL);
	return r == -ETIMEDOUT ? err_wrap(err, -EBUSY, "cannot check for pending writes") : r;
}

int deletion_seal(struct masters *m, char *dataset, int64_t timeout_ns, struct err *err)
{
	return seal_namespace(m, dataset, false, timeout_ns, err);
}

static int delete_record(struct masters *m, char *dataset, bool discard, int64_t end_ns, struct err *err)
{
	Larder__V1__DeleteDatasetRequest q = LARDER__V1__DELETE_DATASET_REQUEST__INIT;

	q.dataset = dataset;
	q.discard_writes = discard;
	int r = masters_tell(m, "DeleteDataset", &q.base, end_ns - clock_mono_ns(), err);
	if (r == -EBUSY)
		return err_set(err, r, "%s is mounted or open on a node; unmount it first", dataset);
	return r == -ENOENT ? 0 : r;
}

int deletion_run(struct masters *m, char *dataset, bool discard, int64_t timeout_ns, struct err *err)
{
	int64_t end_ns = clock_mono_ns() + timeout_ns;
	int r = delete_record(m, dataset, discard, end_ns, err);

	if (r != -ENOTEMPTY) /* which the masters say of any writable dataset that is not mounted */
		return r;
	r = deletion_seal(m, dataset, end_ns - clock_mono_ns(), err);
	return r ? r : delete_record(m, dataset, true, end_ns, err);
}

int deletion_run_if_empty(struct masters *m, char *dataset, int64_t timeout_ns, struct err *err)
{
	int64_t end_ns = clock_mono_ns() + timeout_ns;
	int r = delete_record(m, dataset, false, end_ns, err);

	if (r == -ENOTEMPTY) /* so it is not mounted */
		r = deletion_run_if_unused(m, dataset, end_ns - clock_mono_ns(), err);
	return r == -ENOTEMPTY ? err_set(err, r, "its Scratch files are in no store") : r;
}

int deletion_run_if_unused(struct masters *m, char *dataset, int64_t timeout_ns, struct err *err)
{
	int64_t end_ns = clock_mono_ns() + timeout_ns;
	int r = seal_namespace(m, dataset, true, timeout_ns, err);

	return r ? r : delete_record(m, dataset, true, end_ns, err);
}
