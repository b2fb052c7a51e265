#include "csi-driver/csi/terms.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/overlay.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/dataset/fields.h"
#include "common/kube/grant.h"
#include "common/kube/json.h"
#include "common/kube/objects.h"
#include "common/kube/quantity.h"

#define OF_CSI "csi.storage.k8s.io/"

static const char *const profiles[] = {"Auto", "LargeFiles", "SmallFiles"};

const char *pairs_get(struct pairs p, const char *key)
{
	for (size_t i = 0; i < p.count; i++)
		if (strcmp(p.items[i]->key, key) == 0)
			return p.items[i]->value;
	return NULL;
}

const char *terms_profile_name(Larder__V1__Volume__Profile profile)
{
	return profiles[profile];
}

/* The place of @word among @words, or the error that it is no @what. */
static int choose(const char *what, const char *word, const char *const *words, size_t count, struct err *err)
{
	struct nearest n = {.name = word};
	char hint[sizeof n.has + 32];

	for (size_t i = 0; i < count; i++) {
		if (strcmp(word, words[i]) == 0)
			return (int)i;
		nearest_offer(&n, words[i]);
	}
	nearest_words(&n, hint, sizeof hint);
	return err_set(err, -EINVAL, "\"%.80s\" is not a supported %s; %s", word, what, hint);
}

/* ---- attributes ---- */

static int take_dataset(const char *text, struct terms *t, struct err *err)
{
	const char *slash = strchr(text, '/'), *name = slash ? slash + 1 : text;
	int len = slash ? (int)MIN(slash - text, 200) : 0;

	(void)snprintf(t->namespace_, sizeof t->namespace_, "%.*s", len, text);
	(void)snprintf(t->name, sizeof t->name, "%s", name);
	if (dataset_label_valid(name) &&
	    (!slash || (len <= DATASET_LABEL_MAX && dataset_label_valid(t->namespace_))))
		return 0;
	return err_set(err, -EINVAL,
		       VOLUME_DATASET
		       " \"%.140s\" is not [NAMESPACE/]NAME, in lower-case letters, digits and \"-\"",
		       text);
}

static int take_folder(const char *text, struct terms *t, struct err *err)
{
	size_t at = 0;

	if (strlen(text) >= sizeof t->folder)
		return err_set(err, -EINVAL, VOLUME_SUB_PATH " has more than %zu bytes",
			       sizeof t->folder - 1);
	t->folder[0] = 0;
	for (const char *p = text + strspn(text, "/"); *p; p += strspn(p, "/")) {
		size_t len = strcspn(p, "/");
		if (len <= 2 && strncmp(p, "..", len) == 0)
			return err_set(err, -EINVAL, VOLUME_SUB_PATH " \"%.200s\" must not contain . or ..",
				       text);
		at += (size_t)snprintf(t->folder + at, sizeof t->folder - at, "%s%.*s", at ? "/" : "",
				       (int)len, p);
		p += len;
	}
	return 0;
}

static int take_members(const char *text, struct terms *t, struct err *err)
{
	(void)snprintf(t->members, sizeof t->members, "%s", text);
	return volume_members_parse(text, &(struct volume_members){.count = 0}, err);
}

static int take_spec(const char *text, struct terms *t, struct err *err)
{
	CLEANUP(kube_json_free)
	cJSON *json = strlen(text) < sizeof t->spec ? cJSON_ParseWithOpts(text, NULL, true) : NULL;
	CLEANUP(dataset_file_free) struct dataset_file *parsed = NULL;
	char document[sizeof t->spec + 128];

	if (!cJSON_IsObject(json))
		return err_set(err, -EINVAL, VOLUME_SPEC " must be a JSON object of at most %zu bytes",
			       sizeof t->spec - 1);
	(void)snprintf(t->spec, sizeof t->spec, "%s", text);
	(void)snprintf(document, sizeof document,
		       "{spec: %s, kind: Dataset, metadata: {name: volume}, apiVersion: " DATASET_API_VERSION
		       "}",
		       t->spec);
	return dataset_file_parse(VOLUME_SPEC, document, strlen(document), &parsed, err) ? -EINVAL : 0;
}

static int take_attribute(const char *key, const char *value, struct terms *t, struct err *err)
{
	enum {
		DATASET,
		SUB_PATH,
		READ_ONLY,
		PROFILE,
		SPEC,
		ENFORCE_SIZE,
		SIZE,
		OVERLAY,
		ON_DELETE,
		OVERLAY_MEDIUM,
		DATASETS
	};
	static const char *const keys[] = {VOLUME_DATASET,        VOLUME_SUB_PATH, VOLUME_READ_ONLY,
					   VOLUME_PROFILE,        VOLUME_SPEC,     VOLUME_ENFORCE_SIZE,
					   VOLUME_SIZE,           VOLUME_OVERLAY,  VOLUME_ON_DELETE,
					   VOLUME_OVERLAY_MEDIUM, VOLUME_DATASETS};
	int r = choose("attribute", key, keys, LENGTH(keys), err);

	switch (r) {
	case DATASET:
		return take_dataset(value, t, err);
	case DATASETS:
		return take_members(value, t, err);
	case SUB_PATH:
		return take_folder(value, t, err);
	case READ_ONLY:
		r = choose("value of " VOLUME_READ_ONLY, value, (const char *const[]){"false", "true"}, 2,
			   err);
		t->read_only = t->read_only || r == 1;
		return MIN(r, 0);
	case ENFORCE_SIZE:
		r = choose("value of " VOLUME_ENFORCE_SIZE, value, (const char *const[]){"false", "true"}, 2,
			   err);
		t->enforces_size = r == 1;
		return MIN(r, 0);
	case SIZE:
		return number_parse(value, INT64_MAX, &t->size) != 0 || !t->size
			       ? err_set(err, -EINVAL,
					 VOLUME_SIZE " \"%.40s\" is not a positive number of bytes", value)
			       : 0;
	case OVERLAY:
		return kube_quantity_parse(value, QUANTITY_UP, &t->overlay_bytes) != 0 ||
				       t->overlay_bytes < OVERLAY_BYTES_MIN
			       ? err_set(err, -EINVAL,
					 VOLUME_OVERLAY " \"%.40s\" must be a size of at least 1Mi, like 8Gi",
					 value)
			       : 0;
	case ON_DELETE:
		r = choose("value of " VOLUME_ON_DELETE, value, (const char *const[]){"retain", "delete"}, 2,
			   err);
		t->deletes_directory = r == 1;
		return MIN(r, 0);
	case OVERLAY_MEDIUM:
		r = choose("value of " VOLUME_OVERLAY_MEDIUM, value, (const char *const[]){"Memory", "Disk"},
			   2, err);
		t->overlay_on_disk = r == 1;
		return MIN(r, 0);
	case SPEC:
		return take_spec(value, t, err);
	case PROFILE:
		r = choose("profile", value, profiles, LENGTH(profiles), err);
		t->profile = (Larder__V1__Volume__Profile)MAX(r, 0);
		return MIN(r, 0);
	default:
		return r;
	}
}

static bool has_source(struct pairs attributes)
{
	return pairs_get(attributes, VOLUME_FROM_SNAPSHOT) || pairs_get(attributes, VOLUME_FROM_DIRECTORY);
}

/* Kubernetes adds keys of its own, and only the operator reads a volume's source. */
static bool is_ours(const char *key)
{
	return !text_after(key, OF_CSI) && !text_after(key, "storage.kubernetes.io/") &&
	       strcmp(key, VOLUME_FROM_SNAPSHOT) != 0 && strcmp(key, VOLUME_FROM_DIRECTORY) != 0;
}

bool terms_limit_directory(const struct terms *t)
{
	CLEANUP(kube_json_free) cJSON *spec = t->enforces_size ? cJSON_Parse(t->spec) : NULL;

	return t->enforces_size && !json_is(spec, "write.mode", "Scratch") &&
	       !json_is(spec, "write.mode", "Cache");
}

/* Claims that share a directory could not each have a limit. */
static int check_class_size(const struct terms *t, const char *sub_path, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *spec = cJSON_Parse(t->spec);

	if (t->size)
		return err_set(err, -EINVAL,
			       "a StorageClass has no " VOLUME_SIZE "; set " VOLUME_ENFORCE_SIZE
			       ", and the claim's request");
	if (!t->enforces_size || json_at(spec, "write") ||
	    (!spec && sub_path && (strstr(sub_path, "${pvc.name}") || strstr(sub_path, "${pv.name}"))))
		return 0;
	return err_set(err, -EINVAL,
		       VOLUME_ENFORCE_SIZE " needs a writable " VOLUME_SPEC ", or a " VOLUME_SUB_PATH
					   " with ${pvc.name} or ${pv.name}");
}

static int check_members(const struct terms *t, struct err *err)
{
	struct volume_members members;
	int r = volume_members_parse(t->members, &members, err);

	if (t->name[0] || t->folder[0] || t->spec[0] || t->overlay_bytes || t->enforces_size ||
	    t->deletes_directory)
		return err_set(err, -EINVAL,
			       VOLUME_DATASETS " can be combined only with " VOLUME_READ_ONLY
					       " and " VOLUME_PROFILE);
	for (size_t i = 0; t->is_inline && i < members.count; i++)
		if (members.items[i].namespace_[0])
			return err_set(
				err, -EINVAL,
				"an inline volume can only mount datasets of its pod's namespace; leave out the namespace");
	return r;
}

/* @home: the namespace of a dataset that is named without one; NULL: it is not known. */
static int complete(struct terms *t, const char *home, struct err *err)
{
	int r = t->members[0] ? check_members(t, err) : 0;

	if (r)
		return r;
	if (!t->name[0] && !t->members[0])
		return err_set(err, -EINVAL,
			       "the volume names no dataset; set the attribute \"" VOLUME_DATASET
			       ": [NAMESPACE/]NAME\"");
	if (t->overlay_on_disk && !t->overlay_bytes)
		return err_set(err, -EINVAL, VOLUME_OVERLAY_MEDIUM " needs a size in " VOLUME_OVERLAY);
	if (t->overlay_bytes && (t->read_only || t->enforces_size || t->deletes_directory))
		return err_set(err, -EINVAL,
			       VOLUME_OVERLAY " cannot be combined with ReadOnlyMany, ro, " VOLUME_READ_ONLY
					      ", " VOLUME_ENFORCE_SIZE " or " VOLUME_ON_DELETE);
	if (!t->namespace_[0] && home && dataset_label_valid(home))
		(void)snprintf(t->namespace_, sizeof t->namespace_, "%s", home);
	return 0;
}

int terms_of_volume(struct pairs attributes, struct terms *ret, struct err *err)
{
	const char *ephemeral = pairs_get(attributes, OF_CSI "ephemeral");
	int r = 0;

	for (size_t i = 0; !r && i < attributes.count; i++)
		if (is_ours(attributes.items[i]->key))
			r = take_attribute(attributes.items[i]->key, attributes.items[i]->value, ret, err);
	ret->has_source = has_source(attributes);
	ret->is_inline = ephemeral && strcmp(ephemeral, "true") == 0;
	if (!r && (terms_limit_directory(ret) != (ret->size != 0) || (ret->size && ret->is_inline)))
		return err_set(err, -EINVAL,
			       VOLUME_ENFORCE_SIZE " and " VOLUME_SIZE
						   " are for the volumes of a StorageClass");
	if (!r && ret->is_inline && ret->deletes_directory)
		return err_set(err, -EINVAL, VOLUME_ON_DELETE " is for the volumes of a StorageClass");
	if (!r && ret->is_inline && ret->has_source)
		return err_set(
			err, -EINVAL,
			"an inline volume cannot be restored or cloned; use a claim with a dataSource");
	if (!r && ret->is_inline && ret->spec[0])
		return err_set(err, -EINVAL,
			       "an inline volume cannot have a " VOLUME_SPEC "; use an ephemeral claim");
	if (!r && ret->is_inline && ret->namespace_[0])
		return err_set(
			err, -EINVAL,
			"an inline volume can only mount a dataset of its pod's namespace; leave out the namespace");
	return r ? r : complete(ret, pairs_get(attributes, OF_CSI "pod.namespace"), err);
}

/* Only the path has the name of the PersistentVolume: .../kubernetes.io~csi/NAME/mount. */
void terms_of_target(struct pairs attributes, const char *target, struct terms *t)
{
	static const char marker[] = "/kubernetes.io~csi/";
	const char *namespace_ = pairs_get(attributes, OF_CSI "pod.namespace"), *at = strstr(target, marker);

	at = at ? at + strlen(marker) : "";
	(void)snprintf(t->volume, sizeof t->volume, "%.*s", (int)strcspn(at, "/"), at);
	(void)snprintf(t->tenant, sizeof t->tenant, "%s", namespace_ ? namespace_ : "");
	t->is_own_claim = !t->is_inline && namespace_ && pairs_get(attributes, VOLUME_PROVISIONER) &&
			  grant_directory_is_private(t->folder, t->volume, namespace_);
}

/* What stands for the variable at the start of @text, which has *ret_len bytes. */
static int look_up(struct pairs parameters, const char *text, const char **ret, size_t *ret_len,
		   struct err *err)
{
	static const char *const names[] = {"${pvc.name}", "${pvc.namespace}", "${pv.name}"};
	static const char *const keys[] = {OF_CSI "pvc/name", OF_CSI "pvc/namespace", OF_CSI "pv/name"};
	size_t len = strcspn(text, "}");
	char name[48];

	*ret_len = len + (text[len] != 0);
	(void)snprintf(name, sizeof name, "%.*s", (int)MIN(*ret_len, sizeof name), text);
	int r = choose("variable", name, names, LENGTH(names), err);
	if (r < 0)
		return r;
	*ret = pairs_get(parameters, keys[r]);
	return *ret ? 0
		    : err_set(err, -EINVAL, "%s needs a provisioner that runs with --extra-create-metadata",
			      name);
}

#define VALUE_MAX (VOLUME_MEMBERS_TEXT_MAX + 1)

/* One byte more than any value may have is room enough to be refused. */
static int expand(struct pairs parameters, const char *text, char out[VALUE_MAX + 1], struct err *err)
{
	out[0] = 0;
	for (size_t len = 1, at = 0; *text; text += len, at = strlen(out)) {
		const char *value = (char[]){*text, 0};
		len = 1;
		int r = text_after(text, "${") ? look_up(parameters, text, &value, &len, err) : 0;
		if (r)
			return r;
		(void)snprintf(out + at, VALUE_MAX + 1 - at, "%s", value);
	}
	return 0;
}

int terms_of_class(struct pairs parameters, struct terms *ret, struct err *err)
{
	char value[VALUE_MAX + 1];
	int r = 0;

	for (size_t i = 0; !r && i < parameters.count; i++) {
		if (!is_ours(parameters.items[i]->key))
			continue;
		r = expand(parameters, parameters.items[i]->value, value, err);
		if (!r)
			r = take_attribute(parameters.items[i]->key, value, ret, err);
	}
	if (!r && has_source(parameters))
		return err_set(err, -EINVAL,
			       "a StorageClass cannot name a source; set the claim's dataSource");
	if (!r && ret->spec[0] && ret->name[0])
		return err_set(err, -EINVAL,
			       "a StorageClass has " VOLUME_DATASET " or " VOLUME_SPEC ", not both");
	if (!r && ret->spec[0] && (r = expand(parameters, "${pv.name}", value, err)) == 0)
		r = take_dataset(value, ret, err);
	const char *sub_path = pairs_get(parameters, VOLUME_SUB_PATH);
	if (!r && ret->deletes_directory && (ret->spec[0] || !sub_path || !strstr(sub_path, "${pv.name}")))
		return err_set(err, -EINVAL,
			       VOLUME_ON_DELETE ": delete needs " VOLUME_DATASET ", and a " VOLUME_SUB_PATH
						" with ${pv.name}");
	if (!r)
		r = check_class_size(ret, sub_path, err);
	return r ? r : complete(ret, pairs_get(parameters, OF_CSI "pvc/namespace"), err);
}

static bool has_own_prefix(const cJSON *source, const char *volume)
{
	json_for_each (store, source)
		if (strstr(json_text(store, "prefix"), volume) || strstr(json_text(store, "path"), volume))
			return true;
	return false;
}

/* A fill that starts again first removes what is there. */
int terms_check_fillable(const struct terms *t, const char *volume, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *spec = cJSON_Parse(t->spec);
	bool is_own = spec != NULL;

	if (t->members[0] || t->overlay_bytes || t->read_only || (spec && !json_at(spec, "write")))
		return err_set(err, -EINVAL, "a dataSource needs a StorageClass of writable volumes");
	json_for_each (source, json_at(spec, "sources"))
		is_own = is_own && has_own_prefix(source, volume);
	if (is_own || strstr(t->folder, volume))
		return 0;
	return err_set(
		err, -EINVAL,
		"a dataSource needs a new, empty volume; use a StorageClass with ${pv.name} in its " VOLUME_SUB_PATH
		" or in the prefix of its " VOLUME_SPEC);
}

/* ---- use ---- */

static int take_options(const Csi__V1__MountUse *mount, struct terms *t, struct err *err)
{
	/* Only the first two change anything. */
	static const char *const options[] = {"noexec",  "ro",         "nosuid",   "nodev",
					      "noatime", "nodiratime", "relatime", "rw"};

	for (size_t i = 0; i < mount->n_mount_flags; i++) {
		int r = choose("mount option", mount->mount_flags[i], options, LENGTH(options), err);
		if (r < 0)
			return r;
		t->noexec = t->noexec || r == 0;
		t->read_only = t->read_only || r == 1;
	}
	return 0;
}

int terms_of_use(const Csi__V1__Use *use, struct terms *ret, struct err *err)
{
	uint64_t gid = 0;

	if (!use || !use->access_mode || (!use->mount && !use->block))
		return err_set(err, -EINVAL, "volume_capability is missing, or its access mode or type");
	if (!use->mount)
		return err_set(err, -EINVAL,
			       "block volumes are not supported; volumeMode must be Filesystem");
	switch (use->access_mode->mode) {
	case CSI__V1__ACCESS_MODE__MODE__SINGLE_NODE_SINGLE_WRITER:
		ret->exclusive = ret->single_node = true;
		break;
	case CSI__V1__ACCESS_MODE__MODE__SINGLE_NODE_WRITER:
	case CSI__V1__ACCESS_MODE__MODE__SINGLE_NODE_MULTI_WRITER:
		ret->single_node = true;
		break;
	case CSI__V1__ACCESS_MODE__MODE__SINGLE_NODE_READER_ONLY:
	case CSI__V1__ACCESS_MODE__MODE__MULTI_NODE_READER_ONLY:
		ret->read_only = true;
		break;
	case CSI__V1__ACCESS_MODE__MODE__MULTI_NODE_MULTI_WRITER:
		ret->needs_write = true;
		break;
	default:
		return err_set(err, -EINVAL, "unsupported access mode; use ReadOnlyMany or ReadWriteMany");
	}
	const char *group = use->mount->volume_mount_group;
	if (group[0] && number_parse(group, UINT32_MAX - 1, &gid) != 0)
		return err_set(err, -EINVAL, "volume_mount_group \"%.40s\" is not a numeric group id", group);
	ret->gid = (uint32_t)gid;
	return take_options(use->mount, ret, err);
}

uint64_t terms_hash(const struct terms *t, uint64_t salt)
{
	const uint64_t rest[] = {(uint64_t)t->profile + (t->overlay_bytes << 2), t->noexec, t->exclusive,
				 salt};
	const struct hash_part parts[] = {
		{t->namespace_, strlen(t->namespace_)},
		{t->name, strlen(t->name)},
		{t->members[0] ? t->members : t->folder, strlen(t->members[0] ? t->members : t->folder)},
		{rest, sizeof rest}};

	return get_le64(hash256_of_parts(parts, LENGTH(parts)).bytes);
}

char *terms_token(const Csi__V1__PublishRequest *q)
{
	static const char key[] = OF_CSI "serviceAccount.tokens";
	const char *text = pairs_get((struct pairs){q->secrets, q->n_secrets}, key);

	if (!text) /* before Kubernetes 1.35 */
		text = pairs_get((struct pairs){q->context, q->n_context}, key);
	CLEANUP(kube_json_free) cJSON *tokens = text ? cJSON_Parse(text) : NULL;
	return mem_strdup(json_text(tokens, KUBE_AUDIENCE ".token"));
}
