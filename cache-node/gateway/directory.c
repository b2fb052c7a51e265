#include "cache-node/gateway/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <ldap.h>
#include <netdb.h>
#include <openldap.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "common/base/ca_bundle.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define TIMEOUT_S 5
#define LOGIN_NS  (20 * NS_PER_S) /* after which no further server is tried */
#define USER_MAX  128
/* None of these needs escaping in a DN or a filter. */
#define USER_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-@"

/* Older versions of libldap apply the network timeout to the TLS handshake only on an asynchronous connection. Newer ones, as in
 * Debian 13, do not wait for it on such a connection, and return LDAP_X_CONNECTING. */
static atomic_bool library_needs_sync;

/* The static functions return LDAP result codes. */
static int secure(LDAP *ldap, const struct directory_config *c, bool is_ldaps)
{
	const struct timeval timeout = {.tv_sec = TIMEOUT_S};
	char authorities[64] = "";
	CLEANUP(fd_close) int fd = c->ca_cert ? memfd_create("ldap-ca", MFD_CLOEXEC) : -1;

	if (c->ca_cert) {
		if (fd < 0 || write(fd, c->ca_cert, strlen(c->ca_cert)) < 0)
			return LDAP_LOCAL_ERROR;
		(void)snprintf(authorities, sizeof authorities, "/proc/self/fd/%d", fd);
	}
	if (ldap_set_option(ldap, LDAP_OPT_PROTOCOL_VERSION, &(int){LDAP_VERSION3}) ||
	    ldap_set_option(ldap, LDAP_OPT_REFERRALS, LDAP_OPT_OFF) ||
	    ldap_set_option(ldap, LDAP_OPT_CONNECT_ASYNC, library_needs_sync ? LDAP_OPT_OFF : LDAP_OPT_ON) ||
	    ldap_set_option(ldap, LDAP_OPT_NETWORK_TIMEOUT, &timeout) ||
	    ldap_set_option(ldap, LDAP_OPT_TIMEOUT, &timeout) ||
	    ldap_set_option(ldap, LDAP_OPT_X_TLS_REQUIRE_CERT, &(int){LDAP_OPT_X_TLS_HARD}) ||
	    ldap_set_option(ldap, LDAP_OPT_X_TLS_CACERTFILE, c->ca_cert ? authorities : ca_bundle_path()) ||
	    ldap_set_option(ldap, LDAP_OPT_X_TLS_NEWCTX, &(int){0}))
		return LDAP_LOCAL_ERROR;
	return is_ldaps ? ldap_install_tls(ldap) : ldap_start_tls_s(ldap, NULL, NULL);
}

/* A group that the user cannot see counts as one that they are not in. */
static int add_group(LDAP *ldap, const struct node *group, const char *filter, struct markup *datasets)
{
	char none[] = LDAP_NO_ATTRS, *attributes[] = {none, NULL};
	LDAPMessage *found = NULL;

	int r = ldap_search_ext_s(ldap, group->key, LDAP_SCOPE_BASE, filter, attributes, 0, NULL, NULL, NULL,
				  1, &found);
	for (const struct node *n = !r && ldap_first_entry(ldap, found) ? group->first : NULL; n;
	     n = n->next) {
		markup_text(datasets, n->text);
		markup_text(datasets, ",");
	}
	(void)ldap_msgfree(found);
	return r == LDAP_NO_SUCH_OBJECT || r == LDAP_INSUFFICIENT_ACCESS ? LDAP_SUCCESS : r;
}

static int add_term(struct markup *filter, const char *attribute, struct berval *value)
{
	struct berval escaped;

	if (ldap_bv2escaped_filter_value(value, &escaped))
		return LDAP_NO_MEMORY;
	CLEANUP(free_str) char *term = mem_printf("(%s=%s)", attribute, escaped.bv_val ? escaped.bv_val : "");
	ber_memfree(escaped.bv_val);
	if (term)
		markup_text(filter, term);
	return term ? LDAP_SUCCESS : LDAP_NO_MEMORY;
}

/* Active Directory lists all security groups of the bound user, nested and primary ones too, in its root entry. */
static int add_token_groups(LDAP *ldap, struct markup *filter)
{
	char name[] = "tokenGroups", *attributes[] = {name, NULL};
	LDAPMessage *found = NULL;

	int r = ldap_search_ext_s(ldap, "", LDAP_SCOPE_BASE, "(objectClass=*)", attributes, 0, NULL, NULL,
				  NULL, 1, &found);
	LDAPMessage *entry = r ? NULL : ldap_first_entry(ldap, found);
	struct berval **ids = entry ? ldap_get_values_len(ldap, entry, name) : NULL;
	for (size_t i = 0; !r && ids && ids[i]; i++)
		r = add_term(filter, "objectSid", ids[i]);
	ldap_value_free_len(ids);
	(void)ldap_msgfree(found);
	return r == LDAP_NO_SUCH_OBJECT || r == LDAP_INSUFFICIENT_ACCESS ? LDAP_SUCCESS : r;
}

struct login {
	const struct directory_config *config;
	const char *user, *password;
	struct markup *datasets;
	int64_t deadline_ns;
};

static int bind_and_search(LDAP *ldap, const struct login *l)
{
	const char *pattern = l->config->user_dn, *at = strstr(pattern, USER_PLACEHOLDER);
	CLEANUP(free_str)
	char *name =
		mem_printf("%.*s%s%s", (int)(at - pattern), pattern, l->user, at + strlen(USER_PLACEHOLDER));
	struct markup filter = {0};
	struct berval value;

	int r = name ? ldap_sasl_bind_s(ldap, name, LDAP_SASL_SIMPLE, ber_str2bv(l->password, 0, 0, &value),
					NULL, NULL, NULL)
		     : LDAP_NO_MEMORY;
	markup_text(&filter, "(|");
	if (!r)
		r = add_term(&filter, "memberUid", ber_str2bv(l->user, 0, 0, &value));
	if (!r && strchr(name, '=') && (r = add_term(&filter, "member", ber_str2bv(name, 0, 0, &value))) == 0)
		r = add_term(&filter, "uniqueMember", &value);
	if (!r)
		r = add_token_groups(ldap, &filter);
	markup_text(&filter, ")");
	CLEANUP(free_str) char *text = filter.text;
	if (!r && filter.failed)
		r = LDAP_NO_MEMORY;
	for (const struct node *group = l->config->groups->first; group && !r; group = group->next)
		r = add_group(ldap, group, text, l->datasets);
	return r;
}

static int connect_and_log_in(const struct login *l, const char *url, const struct addrinfo *address)
{
	const struct timeval timeout = {.tv_sec = TIMEOUT_S};
	CLEANUP(fd_close) int fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	LDAP *ldap = NULL;

	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) < 0 ||
	    connect(fd, address->ai_addr, address->ai_addrlen) < 0 || fcntl(fd, F_SETFL, O_NONBLOCK) < 0)
		return LDAP_SERVER_DOWN;
	int r = ldap_init_fd(fd, LDAP_PROTO_TCP, url, &ldap);
	if (r)
		return r;
	int socket_fd = fd_take(&fd);
	r = secure(ldap, l->config, strncmp(url, "ldaps:", 6) == 0);
	/* A synchronous handshake leaves the socket blocking, and half a reply would then never time out. */
	if (!r && fcntl(socket_fd, F_SETFL, O_NONBLOCK) < 0)
		r = LDAP_LOCAL_ERROR;
	if (!r)
		r = bind_and_search(ldap, l);
	(void)ldap_unbind_ext_s(ldap, NULL, NULL);
	return r;
}

/* libldap would stop at the first address of a name. */
static int log_in_at(const struct login *l, const char *url, const struct addrinfo *address)
{
	int r = connect_and_log_in(l, url, address);

	if (r != LDAP_X_CONNECTING)
		return r;
	library_needs_sync = true;
	return connect_and_log_in(l, url, address);
}

/* A wrong password is not tried elsewhere, since each attempt counts toward locking the account. */
static bool should_try_next(const struct login *l, int result)
{
	return result != LDAP_SUCCESS && result != LDAP_INVALID_CREDENTIALS &&
	       clock_mono_ns() < l->deadline_ns;
}

static int log_in_at_any_address(const struct login *l, const char *url)
{
	struct addrinfo *addresses = NULL;
	LDAPURLDesc *parts = NULL;
	char port[16];
	int r = LDAP_SERVER_DOWN;

	if (!url || ldap_url_parse(url, &parts))
		return LDAP_PARAM_ERROR;
	(void)snprintf(port, sizeof port, "%d", parts->lud_port);
	if (getaddrinfo(parts->lud_host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &addresses) ==
	    0) {
		for (const struct addrinfo *a = addresses; a && should_try_next(l, r); a = a->ai_next)
			r = log_in_at(l, url, a);
		freeaddrinfo(addresses);
	}
	ldap_free_urldesc(parts);
	return r;
}

int directory_login(const struct directory_config *c, const char *user, const char *password,
		    struct markup *datasets, struct err *err)
{
	const struct login l = {c, user, password, datasets, clock_mono_ns() + LOGIN_NS};
	size_t len = strspn(user, USER_CHARACTERS);

	/* A bind with an empty password is anonymous, and succeeds on many servers. */
	int r = !len || len > USER_MAX || user[len] || !password[0] ? LDAP_INVALID_CREDENTIALS
								    : LDAP_SERVER_DOWN;
	for (const char *at = c->url; *at && should_try_next(&l, r); at += len + strspn(at + len, " ")) {
		len = strcspn(at, " ");
		CLEANUP(free_str) char *url = mem_strndup(at, len);
		r = log_in_at_any_address(&l, url);
	}
	if (r == LDAP_INVALID_CREDENTIALS)
		return err_set(err, -EACCES, "The user name or password is wrong.");
	return r ? err_set(err, -EIO, "LDAP failed: %s. Check the server's address and certificate.",
			   ldap_err2string(r))
		 : 0;
}
