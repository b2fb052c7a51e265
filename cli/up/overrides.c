#include "cli/up/overrides.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/dataset/fields.h"
#include "common/dataset/tag.h"
#include "common/dataset/yaml.h"
#include "common/kube/json.h"

/* ---- values ---- */

/* Takes @item, also if it fails. Without a @key, @parent is an array. */
static bool attach(cJSON *parent, const char *key, cJSON *item)
{
	if (key ? cJSON_AddItemToObject(parent, key, item) : cJSON_AddItemToArray(parent, item))
		return true;
	cJSON_Delete(item);
	return false;
}

/* The result is read as YAML again, so what may be a number or a boolean stays without quotes. NULL: out of memory. */
static cJSON *json_of(const struct node *n)
{
	static const char bare[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.+";

	if (node_is_null(n))
		return cJSON_CreateNull();
	if (n->kind == NODE_SCALAR)
		return n->plain && !n->text[strspn(n->text, bare)] ? cJSON_CreateRaw(n->text)
								   : cJSON_CreateString(n->text);
	cJSON *json = n->kind == NODE_MAP ? cJSON_CreateObject() : cJSON_CreateArray();
	for (const struct node *m = n->first; m; m = m->next)
		if (!attach(json, n->kind == NODE_MAP ? m->key : NULL, json_of(m))) {
			cJSON_Delete(json);
			return NULL;
		}
	return json;
}

static int parse_yaml(const char *text, enum node_kind kind, cJSON **ret, struct err *err)
{
	CLEANUP(yaml_docs_free) struct yaml_docs *docs = NULL;
	CLEANUP(node_free) struct node *n = NULL;
	int r = yaml_docs_new("the value", text, strlen(text), &docs, err);

	if (r || (r = yaml_docs_next(docs, &n, err)) < 0)
		return r;
	if (!n || n->kind != kind)
		return err_set(err, -EINVAL, "the value must be %s",
			       kind == NODE_MAP ? "a map like {} or {a: b}" : "a list like [a, b]");
	*ret = json_of(n);
	return 0;
}

/* A comma between braces belongs to a glob. */
static cJSON *split_list(const char *text)
{
	cJSON *list = cJSON_CreateArray();

	for (const char *end = text; *text; text = end += *end == ',') {
		for (int depth = 0; *end && (*end != ',' || depth > 0); end++)
			depth += (*end == '{') - (*end == '}');
		text += strspn(text, " ");
		CLEANUP(free_str) char *item = mem_strndup(text, (size_t)(end - text));
		if (!item || !attach(list, NULL, cJSON_CreateString(item))) {
			cJSON_Delete(list);
			return NULL;
		}
	}
	return list;
}

/* *ret stays NULL without memory. */
static int parse_value(enum field_id id, enum field_type type, const char *text, cJSON **ret, struct err *err)
{
	int64_t number;
	int r = 0;

	if (type == FIELD_TYPE_MAP || type == FIELD_TYPE_FREE)
		return parse_yaml(text, NODE_MAP, ret, err);
	bool is_list = type == FIELD_TYPE_TEXTS || type == FIELD_TYPE_ENUMS;
	if (type == FIELD_TYPE_MAPS || (is_list && *text == '[' && text[strlen(text) - 1] == ']'))
		return parse_yaml(text, NODE_LIST, ret, err);
	if (!is_list && type != FIELD_TYPE_TEXT &&
	    !(type == FIELD_TYPE_VERSION && tag_name_check(text, NULL) == 0))
		r = (type == FIELD_TYPE_ENUM ? field_enum : field_number)(id, text, &number, err);
	if (r)
		return r;
	bool is_bare = type == FIELD_TYPE_BOOL || type == FIELD_TYPE_NUMBER;
	*ret = is_list ? split_list(text) : is_bare ? cJSON_CreateRaw(text) : cJSON_CreateString(text);
	return 0;
}

/* ---- paths ---- */

static int set_member(cJSON *map, const char *key, enum field_id id, enum field_type type, const char *text,
		      struct err *err)
{
	cJSON *value = NULL;

	cJSON_DeleteItemFromObjectCaseSensitive(map, key);
	int r = *text ? parse_value(id, type, text, &value, err) : 0;
	return r || !*text || attach(map, key, value) ? r : -ENOMEM;
}

/* The map at @key, or with an @index that is not negative, that item of the list there. It is made if it is missing. */
static cJSON *descend(cJSON *map, const char *key, int index)
{
	cJSON *child = cJSON_GetObjectItemCaseSensitive(map, key);

	if (!child || cJSON_IsNull(child)) {
		cJSON_DeleteItemFromObjectCaseSensitive(map, key);
		child = index < 0 ? cJSON_AddObjectToObject(map, key) : cJSON_AddArrayToObject(map, key);
	}
	while (cJSON_IsArray(child) && cJSON_GetArraySize(child) <= index)
		if (!attach(child, NULL, cJSON_CreateObject()))
			return NULL;
	return index < 0 ? child : cJSON_GetArrayItem(child, index);
}

static int refuse_unknown(const char *parent, const char *name, struct err *err)
{
	struct nearest nearest = {.name = name};
	char words[300];

	nearest_field(&nearest, FIELDS_OF_DATASET, parent);
	nearest_words(&nearest, words, sizeof words);
	return err_set(err, -EINVAL, "unknown field \"%s.%.64s\"; %s", parent, name, words);
}

/* Sets the field at @path below @map, which is the field @parent. It changes @path. */
static int set_below(cJSON *map, const char *parent, char *path, const char *value, struct err *err)
{
	char *subscript = strsep(&path, "."), *end = NULL;
	const char *name = strsep(&subscript, "[");
	enum field_id id = field_find(FIELDS_OF_DATASET, parent, name);

	if (id == FIELD_COUNT)
		return refuse_unknown(parent, name, err);
	const struct field *f = field_get(id);
	bool is_list = f->type == FIELD_TYPE_MAPS;
	unsigned long index = subscript ? strtoul(subscript, &end, 10) : 0;
	if (subscript && (!is_list || !path || strcmp(end, "]") != 0 || index >= (unsigned long)f->max))
		return err_set(
			err, -EINVAL,
			"an index selects one of at most 32 sources or rules, as in sources[1].timeout");
	if (!path)
		return set_member(map, name, id, f->type, value, err);
	if (!is_list && f->type != FIELD_TYPE_MAP && f->type != FIELD_TYPE_FREE)
		return err_set(err, -EINVAL, "%s has no fields", f->path);
	/* Removing a field must not make its parent, which for spec.write has a meaning. */
	const cJSON *before = cJSON_GetObjectItemCaseSensitive(map, name);
	bool stays_absent = !*value && (!before || cJSON_IsNull(before));
	cJSON *child = descend(map, name, is_list ? (int)index : -1);
	if (!cJSON_IsObject(child))
		return err_set(err, -EINVAL, "%s has the wrong type in the Dataset", f->path);
	CLEANUP(free_str) char *next = mem_printf("%s%s", f->path, is_list ? "[]" : "");
	if (!next)
		return -ENOMEM;
	int r = f->type == FIELD_TYPE_FREE ? set_member(child, path, id, FIELD_TYPE_TEXT, value, err)
					   : set_below(child, next, path, value, err);
	if (stays_absent)
		cJSON_DeleteItemFromObjectCaseSensitive(map, name);
	return r;
}

static int set_field(cJSON *dataset, const char *text, struct err *err)
{
	bool is_full = text_after(text, "spec.") || text_after(text, "metadata.");
	int len = (int)strcspn(text, "=");
	CLEANUP(free_str) char *path = mem_printf("%s%.*s", is_full ? "" : "spec.", len, text);
	struct err why = {0};

	if (!len || !text[len])
		return err_set(err, -EINVAL, "--set \"%.80s\" must be FIELD=VALUE, like sync.interval=5m",
			       text);
	int r = path && dataset ? set_below(dataset, "", path, text + len + 1, &why) : -ENOMEM;
	return r ? err_set(err, r, "--set %.*s: %.400s", MIN(len, 80), text, err_words(&why, r)) : 0;
}

int overrides_add(struct overrides *o, const char *text, struct err *err)
{
	if (o->count == LENGTH(o->items))
		return err_set(err, -EINVAL, "--set is allowed %zu times; write a Dataset, and use -f",
			       LENGTH(o->items));
	cJSON *trial = cJSON_CreateObject();
	int r = set_field(trial, text, err);

	cJSON_Delete(trial);
	if (!r)
		o->items[o->count++] = text;
	return r;
}

/* ---- documents ---- */

static int set_all(const struct overrides *o, cJSON *dataset, struct err *err)
{
	int r = 0;

	for (size_t i = 0; !r && i < o->count; i++)
		r = set_field(dataset, o->items[i], err);
	return r;
}

bool overrides_make_writable(const struct overrides *o)
{
	cJSON *trial = cJSON_CreateObject();
	bool is_writable = set_all(o, trial, NULL) == 0 && json_at(trial, "spec.write");

	cJSON_Delete(trial);
	return is_writable;
}

static bool names_group(const cJSON *dataset)
{
	return json_at(dataset, "spec.access.gid") != NULL;
}

static bool names_owner_or_mode(const cJSON *dataset)
{
	return json_at(dataset, "spec.access.uid") || names_group(dataset) ||
	       json_at(dataset, "spec.access.mode");
}

bool overrides_set_group(const struct overrides *o)
{
	cJSON *trial = cJSON_CreateObject();
	bool sets = set_all(o, trial, NULL) == 0 && names_group(trial);

	cJSON_Delete(trial);
	return sets;
}

/* json_of() leaves a scalar without quotes raw. */
static const char *scalar_at(const cJSON *document, const char *path)
{
	const cJSON *value = json_at(document, path);

	return value && value->valuestring ? value->valuestring : "";
}

/* The @annotation of the Dataset @name has the answer, or else @test. */
struct question {
	const char *name, *annotation;
	bool (*test)(const cJSON *dataset);
};

static bool answer(const cJSON *document, const struct question *q)
{
	const char *namespace_ = scalar_at(document, "metadata.namespace");
	const char *rest = text_after(q->name, *namespace_ ? namespace_ : "default");
	const char *said = cJSON_GetStringValue(
		cJSON_GetObjectItemCaseSensitive(json_at(document, "metadata.annotations"), q->annotation));

	if (strcmp(scalar_at(document, "kind"), "Dataset") == 0)
		return rest && *rest == '/' && strcmp(scalar_at(document, "metadata.name"), rest + 1) == 0 &&
		       (said ? strcmp(said, "true") == 0 : q->test(document));
	json_for_each (item, json_at(document, "items"))
		if (answer(item, q))
			return true;
	return false;
}

static bool ask_documents(const char *text, size_t len, const struct question *q)
{
	CLEANUP(yaml_docs_free) struct yaml_docs *docs = NULL;
	struct err err = {0};
	struct node *n = NULL;
	bool found = false;

	if (yaml_docs_new("", text, len, &docs, &err) != 0)
		return false;
	while (!found && yaml_docs_next(docs, &n, &err) > 0) {
		cJSON *document = json_of(n);

		found = answer(document, q);
		cJSON_Delete(document);
		n = node_free(n);
	}
	return found;
}

bool documents_set_group(const char *text, size_t len, const char *name)
{
	return ask_documents(text, len, &(struct question){name, USER_GROUP_ANNOTATION, names_group});
}

bool documents_opened_mount(const char *text, size_t len, const char *name)
{
	return ask_documents(text, len,
			     &(struct question){name, "larder.dev/user-set-access", names_owner_or_mode});
}

static int change_document(const struct overrides *o, cJSON *document, struct err *err)
{
	const cJSON *kind = json_at(document, "kind");
	int r = 0;

	if (kind && kind->valuestring && strcmp(kind->valuestring, "Dataset") == 0)
		return set_all(o, document, err);
	for (cJSON *item = cJSON_GetArrayItem(json_at(document, "items"), 0); !r && item; item = item->next)
		r = change_document(o, item, err);
	return r;
}

static int append_document(const struct overrides *o, const struct node *n, char **text, struct err *err)
{
	CLEANUP(text_wipe) char *before = *text;
	cJSON *document = json_of(n);
	int r = change_document(o, document, err);
	char *printed = r ? NULL : cJSON_PrintUnformatted(document);

	*text = printed && before ? mem_printf("%s---\n%s\n", before, printed) : NULL;
	cJSON_free(printed);
	cJSON_Delete(document);
	return r;
}

int overrides_apply(const struct overrides *o, const char *file, const char *text, size_t len, char **ret,
		    struct err *err)
{
	CLEANUP(yaml_docs_free) struct yaml_docs *docs = NULL;
	CLEANUP(text_wipe) char *changed = mem_strdup("");
	struct node *n = NULL;
	int r = yaml_docs_new(file, text, len, &docs, err);

	while (!r && (r = yaml_docs_next(docs, &n, err)) > 0) {
		r = append_document(o, n, &changed, err);
		n = node_free(n);
	}
	if (r)
		return r;
	*ret = TAKE(changed);
	return *ret ? 0 : err_set(err, -ENOMEM, "out of memory");
}

/* Takes @document, and adds it or the items of a List to the array @objects. False: out of memory. */
static bool add_objects(cJSON *objects, cJSON *document)
{
	cJSON *items = cJSON_GetObjectItemCaseSensitive(document, "items");
	bool is_good = document != NULL;

	if (!items && cJSON_IsObject(document))
		return attach(objects, NULL, document);
	while (is_good && items && cJSON_IsArray(items) && items->child)
		is_good = add_objects(objects, cJSON_DetachItemFromArray(items, 0));
	(void)json_free(document);
	return is_good;
}

static int read_objects(const char *text, cJSON *objects, struct err *err)
{
	CLEANUP(yaml_docs_free) struct yaml_docs *docs = NULL;
	struct node *n = NULL;
	int r = objects ? yaml_docs_new("", text, strlen(text), &docs, err) : -ENOMEM;

	while (!r && (r = yaml_docs_next(docs, &n, err)) > 0) {
		r = add_objects(objects, json_of(n)) ? 0 : -ENOMEM;
		n = node_free(n);
	}
	return r;
}

static const char *namespace_of(const cJSON *object)
{
	return *scalar_at(object, "metadata.namespace") ? scalar_at(object, "metadata.namespace") : "default";
}

static bool is_among(const cJSON *object, const cJSON *objects)
{
	json_for_each (other, objects)
		if (strcmp(scalar_at(object, "kind"), scalar_at(other, "kind")) == 0 &&
		    strcmp(scalar_at(object, "metadata.name"), scalar_at(other, "metadata.name")) == 0 &&
		    strcmp(namespace_of(object), namespace_of(other)) == 0)
			return true;
	return false;
}

int documents_without(const char *text, const char *others, char **ret, struct err *err)
{
	CLEANUP(json_free) cJSON *all = cJSON_CreateArray();
	CLEANUP(json_free) cJSON *replaced = cJSON_CreateArray();
	int r = read_objects(text, all, err);

	if (r || (r = read_objects(others, replaced, err)) != 0)
		return r;
	*ret = mem_strdup("");
	json_for_each (object, all) {
		if (!*ret || is_among(object, replaced))
			continue;
		CLEANUP(text_wipe) char *before = *ret;
		char *printed = cJSON_PrintUnformatted(object);

		*ret = printed ? mem_printf("%s---\n%s\n", before, printed) : NULL;
		if (printed)
			explicit_bzero(printed, strlen(printed));
		cJSON_free(printed);
	}
	return *ret ? 0 : -ENOMEM;
}
