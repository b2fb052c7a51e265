#include "common/tls/name.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static const struct {
	enum tls_role role;
	const char *word;
} roles_known[] = {
	{TLS_MASTER, "master"}, {TLS_NODE, "node"}, {TLS_OPERATOR, "operator"}, {TLS_CLIENT, "client"}};

static const char scheme[] = "spiffe://";

static bool is_label_char(char c, bool capitals)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '.' || c == '-' || c == '_' ||
	       (capitals && c >= 'A' && c <= 'Z');
}

/* Copies what stands before @end of the URI, or before its next '/', into @out. False: it is no label. */
static bool take_label(const char **p, const char *end, bool capitals, char out[TLS_LABEL_MAX + 1])
{
	size_t len = 0;

	while (*p + len < end && (*p)[len] != '/') {
		if (len == TLS_LABEL_MAX || !is_label_char((*p)[len], capitals))
			return false;
		out[len] = (*p)[len];
		len++;
	}
	out[len] = 0;
	*p += len;
	/* A path of dots would mean another place. */
	return len > 0 && strcmp(out, ".") != 0 && strcmp(out, "..") != 0;
}

static bool take_slash(const char **p, const char *end)
{
	return *p < end && *(*p)++ == '/';
}

/* All from @p to @end, into role and name of @n. False: it is not of that form. */
static bool take_holder(const char *p, const char *end, struct tls_name *n)
{
	char role[TLS_LABEL_MAX + 1];

	if (!take_label(&p, end, false, role) || !take_slash(&p, end) ||
	    !take_label(&p, end, true, n->name) || p != end)
		return false;
	for (size_t i = 0; i < LENGTH(roles_known); i++)
		if (strcmp(role, roles_known[i].word) == 0)
			n->role = roles_known[i].role;
	return n->role != 0;
}

int tls_name_parse(const char *uri, size_t len, struct tls_name *ret)
{
	const char *p = uri + sizeof scheme - 1, *end = uri + len;
	struct tls_name n = {0};

	if (len < sizeof scheme || memcmp(uri, scheme, sizeof scheme - 1) != 0)
		return -EINVAL;
	if (!take_label(&p, end, false, n.domain) || !take_slash(&p, end) || !take_holder(p, end, &n))
		return -EINVAL;
	*ret = n;
	return 0;
}

int tls_holder_parse(const char *text, struct tls_name *ret)
{
	struct tls_name n = {0};

	if (!take_holder(text, text + strlen(text), &n))
		return -EINVAL;
	*ret = n;
	return 0;
}

void tls_holder_format(const struct tls_name *name, char out[TLS_HOLDER_MAX])
{
	char role[TLS_ROLES_MAX];

	(void)snprintf(out, TLS_HOLDER_MAX, "%.8s/%s", tls_roles_text(name->role, role), name->name);
}

void tls_name_format(const struct tls_name *name, char out[TLS_URI_MAX])
{
	char role[TLS_ROLES_MAX];

	(void)snprintf(out, TLS_URI_MAX, "%s%s/%s/%s", scheme, name->domain, tls_roles_text(name->role, role),
		       name->name);
}

const char *tls_roles_text(unsigned roles, char out[TLS_ROLES_MAX])
{
	int len = 0;

	(void)snprintf(out, TLS_ROLES_MAX, "nobody");
	for (size_t i = 0; i < LENGTH(roles_known); i++)
		if (roles & roles_known[i].role)
			len += snprintf(out + len, TLS_ROLES_MAX - (size_t)len, "%s%s", len ? " or " : "",
					roles_known[i].word);
	return out;
}
