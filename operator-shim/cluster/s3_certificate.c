/*
 * The certificate of the S3 gateway, where the administrator brings none. It is kept in the nodes' Secret.
 *
 * Tenants get its authority in a ConfigMap, together with the system's roots, because a client takes only one bundle. In
 * their Secret that text would exceed the size of an environment variable.
 *
 * Removing tls.key from the Secret asks for a replacement. Kubelets update the volumes of nodes and clients at different times, so
 * the bundle gets the new authority first, then the nodes get the new certificate, and then the bundle loses the old authority.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/tls/authority.h"
#include "operator-shim/cluster/internal.h"

#define CONFIG_MAP      "larder-s3-ca"
#define SYSTEM_ROOTS    "/etc/ssl/certs/ca-certificates.crt"
#define ROOTS_BYTES_MAX ((size_t)900 << 10) /* a ConfigMap holds 1 MiB */
#define ANNOTATION_HASH "larder.dev/sha256"

#define ANNOUNCE_S 180 /* a kubelet updates a volume within 90 seconds */
#define RETIRE_S   300

enum file { CERTIFICATE, KEY, AUTHORITIES, KEY_COPY, NEXT_CERTIFICATE, NEXT_KEY, NEXT_AUTHORITY, DUE, FILES };

static const char *const file_names[FILES] = {"tls.crt",     "tls.key",  S3_AUTHORITY_FILE,
					      "copy.key",    "next.crt", "next.key",
					      "next-ca.crt", "next-step" /* seconds since 1970 */};

struct files {
	char *text[FILES]; /* owned; "": absent */
};

static void cleanup_files(struct files *f)
{
	for (size_t i = 0; i < FILES; i++)
		(void)text_wipe(f->text[i]);
}

/* Takes @text. False if that is NULL, which changes nothing. */
static bool set(struct files *f, enum file which, char *text)
{
	if (!text)
		return false;
	(void)text_wipe(f->text[which]);
	f->text[which] = text;
	return true;
}

static bool copy(struct files *f, enum file to, enum file from)
{
	return set(f, to, mem_strdup(f->text[from]));
}

static bool clear(struct files *f, enum file which)
{
	return set(f, which, mem_strdup(""));
}

static int generate_next(struct files *f, const char *home, int64_t now_s, struct err *err)
{
	static const char *const suffixes[] = {"", ".svc", ".svc.cluster.local"};
	char names[LENGTH(suffixes)][DATASET_LABEL_MAX + 32];
	const char *hosts[LENGTH(suffixes) + 1] = {NULL};
	struct server_identity made = {};

	for (size_t i = 0; i < LENGTH(suffixes); i++) {
		(void)snprintf(names[i], sizeof names[i], "larder-s3.%s%s", home, suffixes[i]);
		hosts[i] = names[i];
	}
	int r = authority_new_for_server(hosts, now_s, &made, err);
	(void)set(f, NEXT_CERTIFICATE, made.certificate);
	(void)set(f, NEXT_KEY, made.key);
	(void)set(f, NEXT_AUTHORITY, made.root);
	return r;
}

static bool announce_next(struct files *f, int64_t now_s)
{
	return set(f, AUTHORITIES, mem_printf("%s%s", f->text[AUTHORITIES], f->text[NEXT_AUTHORITY])) &&
	       set(f, DUE, mem_printf("%lld", (long long)now_s + ANNOUNCE_S));
}

static bool serve_next(struct files *f, int64_t now_s)
{
	return copy(f, CERTIFICATE, NEXT_CERTIFICATE) && copy(f, KEY, NEXT_KEY) &&
	       clear(f, NEXT_CERTIFICATE) && clear(f, NEXT_KEY) &&
	       set(f, DUE, mem_printf("%lld", (long long)now_s + RETIRE_S));
}

static bool trust_only_next(struct files *f)
{
	return copy(f, AUTHORITIES, NEXT_AUTHORITY) && clear(f, NEXT_AUTHORITY) && clear(f, DUE);
}

static int advance(struct files *f, const char *home, int64_t now_s, struct err *err)
{
	char *const *text = f->text;
	bool is_announced = *text[NEXT_CERTIFICATE] && *text[NEXT_KEY] && *text[NEXT_AUTHORITY], good = true;
	int r = 0;

	if (!*text[CERTIFICATE] || !*text[AUTHORITIES] || (!*text[KEY] && !*text[KEY_COPY])) {
		r = generate_next(f, home, now_s, err);
		good = serve_next(f, now_s) && trust_only_next(f);
	} else if (!*text[KEY]) {
		r = is_announced ? 0 : generate_next(f, home, now_s, err);
		good = copy(f, KEY, KEY_COPY) && (is_announced || announce_next(f, now_s));
	} else if (*text[NEXT_AUTHORITY] && now_s >= strtoll(text[DUE], nullptr, 10)) {
		good = is_announced ? serve_next(f, now_s) : trust_only_next(f);
	}
	return r ? r : good && copy(f, KEY_COPY, KEY) ? 0 : -ENOMEM;
}

int s3_certificate_keep(const char *home, int64_t now_s, const cJSON *secret, cJSON *values, struct err *err)
{
	CLEANUP(files) struct files f = {};

	for (enum file i = 0; i < FILES; i++)
		if (!set(&f, i, api_secret_value(secret, file_names[i])))
			return -ENOMEM;
	int r = advance(&f, home, now_s, err);
	for (size_t i = 0; !r && i < FILES; i++)
		r = json_put(values, file_names[i], cJSON_CreateString(f.text[i])) ? 0 : -ENOMEM;
	return r;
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
