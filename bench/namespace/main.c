/*
 * larder-namespace MASTERS IDENTITY NAMESPACE_ID FILES [batched|pending] - fills a Scratch namespace with the requests that nodes
 * send for files of 4 KiB with two copies, and prints rate and latency as JSON. No file data is written. With `batched`, each call
 * carries 64 requests. With `pending`, the files wait for their upload to a store.
 * larder-namespace MASTERS IDENTITY create OPERATOR_IDENTITY - registers as a node, creates a Scratch dataset, and prints its id.
 * larder-namespace MASTERS OPERATOR_IDENTITY reports - asks for the nodes' reports, which they then send for two minutes.
 */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/dataset/features.h"
#include "common/master/data_groups.h"
#include "common/namespace/batch.h"
#include "common/namespace/extents.h"
#include "common/namespace/messages.h"
#include "common/rpc/rpc.h"

enum { WRITERS = 32, FILE_BYTES = 4096, PROBES = 200, TIMEOUT_MS = 60000 };

static bool has_store;

struct writer {
	struct namespace_channel channel;
	struct masters *masters;
	uint64_t number, files, sequence;
	pthread_t thread;
	bool is_batched;
	struct namespace_reply batch; /* the requests that are not sent yet */
	unsigned batch_count;
};

static int call(struct namespace_channel *channel, bool mutation, struct slice request, unsigned timeout_ms,
		struct namespace_reply *ret, struct err *err)
{
	const struct writer *w = CONTAINER_OF(channel, struct writer, channel);
	Larder__V1__DataGroupRequest q = LARDER__V1__DATA_GROUP_REQUEST__INIT;
	Larder__V1__DataGroupReply *reply = NULL;

	q.namespace_id = channel->dataset;
	q.mutation = mutation;
	q.request = (ProtobufCBinaryData){request.len, (uint8_t *)(uintptr_t)request.p};
	int r = masters_ask_data_group(w->masters, "CallNamespace", &q, timeout_ms * NS_PER_MS, &reply, err);
	if (r)
		return r;
	ret->bytes = TAKE(reply->reply.data);
	ret->len = reply->reply.len;
	larder__v1__data_group_reply__free_unpacked(reply, NULL);
	return 0;
}

static void exit_on_error(int r, const struct err *err)
{
	if (!r)
		return;
	(void)fprintf(stderr, "larder-namespace: %s\n", err_words(err, r));
	_Exit(1);
}

static void send_batch(struct writer *w)
{
	struct namespace_reply replies = {0};
	struct err err = {0};

	if (!w->batch_count)
		return;
	exit_on_error(call(&w->channel, true, (struct slice){w->batch.bytes, w->batch.len}, TIMEOUT_MS,
			   &replies, &err),
		      &err);
	for (struct slice rest = {replies.bytes, replies.len}, one; batch_next(&rest, &one);
	     w->batch_count--) {
		CLEANUP(ns_reply_free) NsReply *reply = larder__ns__reply__unpack(NULL, one.len, one.p);
		exit_on_error(reply ? -reply->error : -EBADMSG, NULL);
	}
	exit_on_error(w->batch_count ? -EBADMSG : 0, NULL);
	(void)mem_free(replies.bytes);
	(void)mem_free(w->batch.bytes);
	w->batch = (struct namespace_reply){0};
}

/* Each place in a batch is a client of its own, so that a repeated batch gets its first replies. */
static void add_to_batch(struct writer *w, NsRequest *q)
{
	uint8_t bytes[1024];

	q->client = q->client * BATCH_PARTS_MAX + w->batch_count;
	CHECK(larder__ns__request__get_packed_size(q) <= sizeof bytes);
	exit_on_error(batch_add(&w->batch, (struct slice){bytes, larder__ns__request__pack(q, bytes)}), NULL);
	if (++w->batch_count == BATCH_PARTS_MAX)
		send_batch(w);
}

static void request(struct writer *w, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct err err = {0};

	q.node = ns_text("cache-node-0001");
	q.inode = NS_ROOT;
	q.path_max = has_store ? 1024 : 0;
	q.write_back = q.importing = has_store;
	q.client = w->number;
	q.client_sequence = ++w->sequence;
	if (w->is_batched)
		add_to_batch(w, &q);
	else
		exit_on_error(ns_call(&w->channel, &q, TIMEOUT_MS, &reply, &err), &err);
}

static void *write_files(void *writer)
{
	struct writer *w = writer;
	char name[64], *holders[] = {ns_text("cache-node-0001"), ns_text("cache-node-0002")};

	for (uint64_t i = 0; i < w->files; i++) {
		uint64_t lease = w->number << 32 | i;
		struct extent extent = {.length = FILE_BYTES, .blob = {lease, 1}};
		NsBlob *blob = &(NsBlob){NS_INIT(blob),
					 .lease = lease,
					 .sequence = 1,
					 .size = FILE_BYTES,
					 .n_holders = LENGTH(holders),
					 .holders = holders};
		(void)snprintf(name, sizeof name, "part-%05" PRIu64 "-%08" PRIu64 ".parquet", w->number, i);
		request(w, (NsRequest){NS_REQUEST(CREATE), .path = name, .lease = lease,
				       .attributes = &(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}});
		request(w, (NsRequest){NS_REQUEST(COMMIT), .lease = lease, .sequence = 1, .n_blobs = 1,
				       .blobs = &blob, .extents = {sizeof extent, (uint8_t *)&extent},
				       .attributes = &(NsInode){NS_INIT(inode), .size = FILE_BYTES,
								.mtime = clock_wall_ns()}});
		request(w, (NsRequest){NS_REQUEST(RELEASE), .lease = lease});
	}
	send_batch(w);
	w->is_batched = false;
	return NULL;
}

static double mean_us(struct writer *w, NsRequest q)
{
	int64_t began_ns = clock_mono_ns();

	for (int i = 0; i < PROBES; i++)
		request(w, q);
	return (double)(clock_mono_ns() - began_ns) / (double)PROBES / 1e3;
}

static uint64_t count_files(struct writer *w)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsRequest q = {NS_REQUEST(POLL)};
	struct err err = {0};

	exit_on_error(ns_call(&w->channel, &q, TIMEOUT_MS, &reply, &err), &err);
	return reply->totals->files;
}

static void measure(struct masters *masters, uint64_t id, uint64_t files, bool is_batched)
{
	struct writer writers[WRITERS];
	int64_t began_ns = clock_mono_ns();

	for (size_t i = 0; i < WRITERS; i++) {
		writers[i] = (struct writer){.channel = {id, call},
					     .masters = masters,
					     .number = i + 1,
					     .is_batched = is_batched,
					     .files = (files + i) / WRITERS};
		exit_on_error(-pthread_create(&writers[i].thread, NULL, write_files, &writers[i]), NULL);
	}
	for (size_t i = 0; i < WRITERS; i++)
		(void)pthread_join(writers[i].thread, NULL);
	double rate = (double)files * 1e9 / (double)(clock_mono_ns() - began_ns);
	double query_us = mean_us(writers, (NsRequest){NS_REQUEST(LOOKUP)}),
	       mutation_us = mean_us(writers, (NsRequest){NS_REQUEST(RENEW)});
	(void)printf(
		"{\"files_per_second\": %.0f, \"query_us\": %.0f, \"mutation_us\": %.0f, \"files\": %" PRIu64
		"}\n",
		rate, query_us, mutation_us, count_files(writers));
}

/* A connection to the masters under one identity. */
struct client {
	struct tls *tls;
	struct masters *masters;
};

static struct client connect_as(const char *const *addresses, const char *identity)
{
	struct client c = {0};
	struct err err = {0};

	exit_on_error(tls_open(identity, &c.tls, &err), &err);
	exit_on_error(
		masters_new(&(struct masters_config){.addresses = addresses, .tls = c.tls}, &c.masters, &err),
		&err);
	return c;
}

static void disconnect(struct client c)
{
	(void)masters_free(c.masters);
	(void)tls_free(c.tls);
}

/* The caller frees the reply. */
static void *ask(struct client c, const char *method, ProtobufCMessage *q,
		 const ProtobufCMessageDescriptor *reply_type)
{
	ProtobufCMessage *reply = NULL;
	struct err err = {0};

	exit_on_error(masters_ask(c.masters, method, q, reply_type, TIMEOUT_MS * NS_PER_MS, &reply, &err),
		      &err);
	return reply;
}

/* A data group gets the newest format only while a node that knows it is alive. */
static void register_node(struct client node)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;

	info.protocol = PROTOCOL_CURRENT;
	q.info = &info;
	q.instance = q.capacity_bytes = 1;
	protobuf_c_message_free_unpacked(
		ask(node, "RegisterNode", &q.base, &larder__v1__register_reply__descriptor), NULL);
}

static void create_dataset(struct client admin)
{
	Larder__V1__PutDatasetRequest put = LARDER__V1__PUT_DATASET_REQUEST__INIT;
	Larder__V1__DatasetsRequest get = LARDER__V1__DATASETS_REQUEST__INIT;
	Larder__V1__Dataset spec = LARDER__V1__DATASET__INIT;
	Larder__V1__WritePolicy policy = LARDER__V1__WRITE_POLICY__INIT;

	policy.mode = LARDER__V1__WRITE_POLICY__MODE__SCRATCH;
	spec.namespace_ = ns_text("bench");
	spec.name = ns_text("files");
	spec.write = &policy;
	put.dataset = &spec;
	get.dataset = ns_text("bench/files");
	protobuf_c_message_free_unpacked(
		ask(admin, "PutDataset", &put.base, &larder__v1__put_dataset_reply__descriptor), NULL);
	Larder__V1__DatasetsReply *reply =
		ask(admin, "Datasets", &get.base, &larder__v1__datasets_reply__descriptor);
	exit_on_error(reply->n_datasets == 1 ? 0 : -ENOENT, NULL);
	(void)printf("%" PRIu64 "\n", reply->datasets[0]->spec->write->namespace_id);
	larder__v1__datasets_reply__free_unpacked(reply, NULL);
}

static void ask_for_reports(struct client admin)
{
	Larder__V1__ReportsRequest q = LARDER__V1__REPORTS_REQUEST__INIT;

	protobuf_c_message_free_unpacked(
		ask(admin, "Reports", &q.base, &larder__v1__reports_reply__descriptor), NULL);
}

int main(int argc, char **argv)
{
	const char *addresses[MASTERS_KNOWN_MAX + 1];
	bool is_batched = argc == 6 && strcmp(argv[5], "batched") == 0,
	     creates = argc == 5 && strcmp(argv[3], "create") == 0,
	     reports = argc == 4 && strcmp(argv[3], "reports") == 0;
	uint64_t files = 0;

	has_store = argc == 6 && strcmp(argv[5], "pending") == 0;
	if (argc != 5 + is_batched + has_store - reports || masters_split(argv[1], addresses) != 0 ||
	    (!creates && !reports && number_parse(argv[4], UINT32_MAX, &files) != 0)) {
		(void)fputs("usage: larder-namespace MASTERS IDENTITY NAMESPACE_ID FILES [batched|pending]\n"
			    "       larder-namespace MASTERS IDENTITY create OPERATOR_IDENTITY\n"
			    "       larder-namespace MASTERS OPERATOR_IDENTITY reports\n",
			    stderr);
		return 2;
	}
	rpc_init();
	const struct client node = connect_as(addresses, argv[2]);
	if (creates) {
		const struct client admin = connect_as(addresses, argv[4]);
		register_node(node);
		create_dataset(admin);
		disconnect(admin);
	} else if (reports) {
		ask_for_reports(node);
	} else {
		measure(node.masters, strtoull(argv[3], NULL, 10), files, is_batched);
	}
	disconnect(node);
	rpc_done();
	return 0;
}
