/*
 * Any bytes as a file of Datasets; what was parsed must survive the way through a message.
 *
 * Decoders: common/dataset/yaml.c common/dataset/parse.c
 *   common/dataset/values.c common/dataset/assign.c common/dataset/secret.c common/dataset/quota.c
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/dataset/dataset.h"
#include "common/dataset/secret.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void there_and_back(const struct dataset *d)
{
	Larder__V1__Dataset *m;
	struct dataset *again = NULL;
	struct err err = {0};

	if (dataset_to_message(d, &m) != 0)
		return;
	if (dataset_from_message(m, &again, &err) != 0 ||
	    dataset_config_hash(again) != dataset_config_hash(d))
		abort();
	if (again->source_count)
		(void)dataset_source_takes(&again->sources[0], "train/a.jpg", 11);
	(void)dataset_free(again);
	larder__v1__dataset__free_unpacked(m, NULL);
}

static void secret_there_and_back(const struct secret *s)
{
	struct source_credential was, is;
	Larder__V1__Credential *m;
	struct secret *again = NULL;
	struct err err = {0};

	if (secret_to_message(s, &m) != 0)
		return;
	if (secret_from_message(m, &again, &err) != 0)
		abort();
	secret_credential(s, &was);
	secret_credential(again, &is);
	if (!was.ca_pem != !is.ca_pem || (was.token && strcmp(was.token, is.token) != 0))
		abort();
	(void)secret_free(again);
	(void)secret_message_free(m);
}

static void expect_refusal(const Larder__V1__Quotas *m)
{
	struct quota *quotas[QUOTAS_MAX];
	size_t count = 0;
	struct err err = {0};

	CHECK(quotas_from_message(m, quotas, &count, &err) == -EINVAL && err.text[0]);
}

/* A message is checked like a file. Each field of its last quota is made invalid in turn. */
static void damage_quota(Larder__V1__Quotas *m)
{
	Larder__V1__Quota *q = m->quotas[m->n_quotas - 1];
	char *const texts[] = {q->name, q->namespaces[0]};

	for (size_t i = 0; i < LENGTH(texts); i++) {
		char first = texts[i][0];
		texts[i][0] = '!';
		expect_refusal(m);
		texts[i][0] = first;
	}
	q->limit_bytes = UINT64_MAX;
	expect_refusal(m);
}

static void quotas_there_and_back(const struct dataset_file *f)
{
	struct quota *again[QUOTAS_MAX];
	size_t count = 0, sent = 0;
	Larder__V1__Quotas *m;
	struct err err = {0};

	if (quotas_to_message((const struct quota *const *)f->quotas, f->quota_count, 1, &m) != 0)
		return;
	CHECK(quotas_from_message(m, again, &count, &err) == 0);
	for (size_t i = 0; i < f->quota_count; i++) {
		const struct quota *q = f->quotas[i];
		if (!q->floor_bytes && !q->limit_bytes) /* the message has only quotas on cached bytes */
			continue;
		CHECK(sent < count && strcmp(again[sent]->name, q->name) == 0);
		CHECK(again[sent]->floor_bytes == q->floor_bytes &&
		      again[sent]->limit_bytes == q->limit_bytes);
		(void)quota_free(again[sent++]);
	}
	CHECK(sent == count);
	if (count)
		damage_quota(m);
	larder__v1__quotas__free_unpacked(m, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct dataset_file *f;
	struct err err = {0};
	int r = dataset_file_parse("f", (const char *)data, size, &f, &err);

	if (r != 0) {
		if (!err.text[0])
			abort(); /* every refusal has words */
		return 0;
	}
	for (size_t i = 0; i < f->dataset_count; i++)
		there_and_back(f->datasets[i]);
	for (size_t i = 0; i < f->secret_count; i++)
		secret_there_and_back(f->secrets[i]);
	quotas_there_and_back(f);
	(void)dataset_file_free(f);
	return 0;
}
