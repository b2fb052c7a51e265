#include "cache-node/gateway/directory_config.h"

#include <errno.h>
#include <string.h>

#include "common/access_keys.h"

#define SIGNING_KEY_MIN 32

static bool are_groups(const struct node *groups)
{
	for (const struct node *group = groups->first; group; group = group->next) {
		if (group->kind != NODE_LIST)
			return false;
		for (const struct node *n = group->first; n; n = n->next)
			if (n->kind != NODE_SCALAR || !access_grant_is_valid(n->text, strlen(n->text)))
				return false;
	}
	return groups->kind == NODE_MAP;
}

static bool are_urls(const char *text)
{
	do {
		if (strncmp(text, "ldaps://", 8) != 0 && strncmp(text, "ldap://", 7) != 0)
			return false;
		text += strcspn(text, ", ");
		text += strspn(text, " ");
	} while (*text);
	return true;
}

static int set_field(struct directory_config *c, const struct node *n, struct err *err)
{
	const struct {
		const char *name, **value;
	} fields[] = {{"url", &c->url},
		      {"userDN", &c->user_dn},
		      {"signingKey", &c->signing_key},
		      {"caCert", &c->ca_cert}};

	if (strcmp(n->key, "groups") == 0) {
		c->groups = n;
		return are_groups(n)
			       ? 0
			       : err_set(err, -EINVAL,
					 "line %zu: groups must map each DN to a list of NAMESPACE/NAME or NAMESPACE/NAME:rw",
					 n->line);
	}
	if (strcmp(n->key, "caCert") == 0 && n->kind == NODE_SCALAR && !strstr(n->text, "-----BEGIN"))
		return err_set(err, -EINVAL, "line %zu: caCert takes the PEM text, not a path", n->line);
	for (size_t i = 0; i < LENGTH(fields); i++)
		if (strcmp(n->key, fields[i].name) == 0 && n->kind == NODE_SCALAR) {
			*fields[i].value = n->text;
			return 0;
		}
	return err_set(err, -EINVAL,
		       "line %zu: expected groups, or a string for url, userDN, signingKey or caCert",
		       n->line);
}

int directory_config_parse(const char *text, size_t len, struct directory_config *ret, struct err *err)
{
	CLEANUP(yaml_docs_free) struct yaml_docs *docs = NULL;

	int r = yaml_docs_new("ldap.yaml", text, len, &docs, err);
	if (!r)
		r = yaml_docs_next(docs, &ret->root, err);
	for (const struct node *n = r > 0 && ret->root->kind == NODE_MAP ? ret->root->first : NULL;
	     n && r >= 0; n = n->next)
		r = set_field(ret, n, err);
	if (r < 0)
		return r;
	const char *missing = !ret->url           ? "url"
			      : !ret->user_dn     ? "userDN"
			      : !ret->signing_key ? "signingKey"
			      : !ret->groups      ? "groups"
						  : NULL;
	if (missing)
		return err_set(err, -EINVAL,
			       "%s is missing; url, userDN, signingKey and groups are required, "
			       "each as NAME, a colon, an ASCII space and the value",
			       missing);
	if (!are_urls(ret->url))
		return err_set(err, -EINVAL, "url must be ldaps:// or ldap:// URLs, separated by spaces");
	if (!strstr(ret->user_dn, USER_PLACEHOLDER))
		return err_set(err, -EINVAL, "userDN must contain " USER_PLACEHOLDER);
	return strlen(ret->signing_key) < SIGNING_KEY_MIN
		       ? err_set(err, -EINVAL, "signingKey needs at least %d characters", SIGNING_KEY_MIN)
		       : 0;
}
