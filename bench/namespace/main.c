/*
 * larder-namespace MASTERS IDENTITY NAMESPACE_ID FILES - fills a Scratch namespace with the requests that nodes send for files of
 * 4 KiB with two copies, and prints rate and latency as JSON. No file data is written.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/master/data_groups.h"
#include "common/namespace/extents.h"
#include "common/namespace/messages.h"
#include "common/rpc/rpc.h"

enum { WRITERS = 32, FILE_BYTES = 4096, PROBES = 2000, TIMEOUT_MS = 60000 };

struct writer {
	struct namespace_channel channel;
	struct masters *masters;
	uint64_t number, files, sequence;
	pthread_t thread;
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

static void request(struct writer *w, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct err err = {0};

	q.node = ns_text("cache-node-0001");
	q.inode = NS_ROOT;
	q.client = w->number;
	q.client_sequence = ++w->sequence;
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
	return NULL;
}

static double mean_us(struct writer *w, NsRequest q)
{
	int64_t began_ns = clock_mono_ns();

	for (int i = 0; i < PROBES; i++)
		request(w, q);
	return (double)(clock_mono_ns() - began_ns) / PROBES / 1e3;
}

static void measure(struct masters *masters, uint64_t id, uint64_t files)
{
	struct writer writers[WRITERS];
	int64_t began_ns = clock_mono_ns();

	for (size_t i = 0; i < WRITERS; i++) {
		writers[i] = (struct writer){.channel = {id, call},
					     .masters = masters,
					     .number = i + 1,
					     .files = (files + i) / WRITERS};
		exit_on_error(-pthread_create(&writers[i].thread, NULL, write_files, &writers[i]), NULL);
	}
	for (size_t i = 0; i < WRITERS; i++)
		(void)pthread_join(writers[i].thread, NULL);
	double rate = (double)files * 1e9 / (double)(clock_mono_ns() - began_ns);
	double query_us = mean_us(writers, (NsRequest){NS_REQUEST(LOOKUP)}),
	       mutation_us = mean_us(writers, (NsRequest){NS_REQUEST(RENEW)});
	(void)printf("{\"files_per_second\": %.0f, \"query_us\": %.0f, \"mutation_us\": %.0f}\n", rate,
		     query_us, mutation_us);
}

int main(int argc, char **argv)
{
	const char *addresses[MASTERS_KNOWN_MAX + 1];
	struct masters *masters = NULL;
	struct tls *tls = NULL;
	struct err err = {0};
	uint64_t files;

	if (argc != 5 || masters_split(argv[1], addresses) != 0 ||
	    number_parse(argv[4], UINT32_MAX, &files) != 0) {
		(void)fputs("usage: larder-namespace MASTERS IDENTITY NAMESPACE_ID FILES\n", stderr);
		return 2;
	}
	rpc_init();
	exit_on_error(tls_open(argv[2], &tls, &err), &err);
	exit_on_error(
		masters_new(&(struct masters_config){.addresses = addresses, .tls = tls}, &masters, &err),
		&err);
	measure(masters, strtoull(argv[3], NULL, 10), files);
	(void)masters_free(masters);
	(void)tls_free(tls);
	rpc_done();
	return 0;
}
