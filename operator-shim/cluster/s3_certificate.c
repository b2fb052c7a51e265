/*
 * The certificate of the S3 gateway, where the administrator brings none. It is kept in the nodes' Secret.
 *
 * Tenants get its authority in a ConfigMap, together with the system's roots, because a client takes only one bundle. In
 * their Secret that text would exceed the size of an environment variable.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/tls/authority.h"
#include "operator-shim/cluster/internal.h"

#define CONFIG_MAP      "larder-s3-ca"
#define SYSTEM_ROOTS    "/etc/ssl/certs/ca-certificates.crt"
#define ROOTS_BYTES_MAX ((size_t)900 << 10) /* a ConfigMap holds 1 MiB */
#define ANNOTATION_HASH "larder.dev/sha256"

static int generate(const struct controller *c, cJSON *values, struct err *err)
{
	static const char *const suffixes[] = {"", ".svc", ".svc.cluster.local"};
	char names[LENGTH(suffixes)][DATASET_LABEL_MAX + 32];
	const char *hosts[LENGTH(suffixes) + 1] = {NULL};
	struct server_identity made = {};

	for (size_t i = 0; i < LENGTH(suffixes); i++) {
		(void)snprintf(names[i], sizeof names[i], "larder-s3.%s%s",
			       key_of_dataset(c->config->lease).namespace_, suffixes[i]);
		hosts[i] = names[i];
	}
	int r = authority_new_for_server(hosts, clock_wall_ns() / NS_PER_S, &made, err);
	if (!r && (!json_put(values, "tls.crt", cJSON_CreateString(made.certificate)) ||
		   !json_put(values, "tls.key", cJSON_CreateString(made.key)) ||
		   !json_put(values, S3_AUTHORITY_FILE, cJSON_CreateString(made.root))))
		r = -ENOMEM;
	(void)mem_free(made.root);
	(void)mem_free(made.certificate);
	(void)text_wipe(made.key);
	return r;
}

int s3_certificate_keep(const struct controller *c, const cJSON *secret, cJSON *values, struct err *err)
{
	static const char *const files[] = {"tls.crt", "tls.key", S3_AUTHORITY_FILE};

	for (size_t i = 0; i < LENGTH(files); i++) {
		CLEANUP(text_wipe) char *text = api_secret_value(secret, files[i]);
		if (text && !*text)
			return generate(c, values, err);
		if (!text || !json_put(values, files[i], cJSON_CreateString(text)))
			return -ENOMEM;
	}
	return 0;
}

static int read_hash(void *found, cJSON *config_map)
{
	(void)snprintf(found, HASH256_HEX, "%s", resource_annotation(config_map, ANNOTATION_HASH));
	return 0;
}

int s3_certificate_publish(struct controller *c, const char *namespace_, const char *authority,
			   struct err *err)
{
	const struct key all = key_of(KIND_S3_AUTHORITY, namespace_, ""),
			 key = key_of(KIND_S3_AUTHORITY, namespace_, CONFIG_MAP);
	char wanted[HASH256_HEX], found[HASH256_HEX] = "", version[32];
	size_t len;

	int r = c->system_roots ? 0 : text_file_read(SYSTEM_ROOTS, ROOTS_BYTES_MAX, &c->system_roots, &len);
	if (r)
		return err_set(err, r, SYSTEM_ROOTS ": %s", err_text(r));
	CLEANUP(free_str) char *bundle = mem_printf("%s%s", authority, c->system_roots);
	if (!bundle)
		return -ENOMEM;
	const struct hash256 hash = hash256_of(bundle, strlen(bundle));
	hash256_hex(&hash, wanted);
	r = reflector_list(c->kube, &all, true, read_hash, found, version, err); /* without the data */
	if (r || strcmp(found, wanted) == 0)
		return r;
	return api_apply(c, &key,
			 json_make("{'metadata': {'annotations': {$s: $s}}, 'data': {$s: $s}}",
				   ANNOTATION_HASH, wanted, S3_AUTHORITY_FILE, bundle),
			 err);
}
