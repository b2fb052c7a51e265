#include "common/cache_options.h"

#include <errno.h>
#include <net/if.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/quantity.h"
#include "common/frame/resolve.h"
#include "common/master/neighbours.h"

struct cache_options cache_options_default(void)
{
	return (struct cache_options){.peer_timeout_ns = NS_PER_S,
				      .repair_delay_ns = 300 * NS_PER_S,
				      .masters_wait_ns = 600 * NS_PER_S,
				      .keep_free_percent = 20,
				      .keep_free_max = UINT64_C(20) << 30};
}

const char *cache_option_name(int id)
{
	static const struct option_spec specs[] = {CACHE_OPTION_SPECS};

	return id >= OPTION_PEERS && id < OPTION_PEERS + (int)LENGTH(specs) ? specs[id - OPTION_PEERS].name
									    : NULL;
}

static int read_number(const char *value, unsigned least, unsigned most, uint64_t *ret, struct err *err)
{
	return number_parse(value, most, ret) || *ret < least
		       ? err_set(err, -EINVAL, "must be a whole number from %u to %u", least, most)
		       : 0;
}

static int read_rate(const char *value, uint64_t *ret, struct err *err)
{
	return bytes_parse(value, ret) || *ret < 1000000 || *ret > UINT64_C(1) << 40
		       ? err_set(err, -EINVAL, "must be bytes a second from 1M to 1Ti, such as 500Mi")
		       : 0;
}

static int check_listen_address(const char *value, struct err *err)
{
	struct sockaddr_storage address;
	socklen_t len;

	return resolve_socket_path(value) || resolve_numeric(value, &address, &len, NULL)
		       ? err_set(err, -EINVAL, "must be a numeric address and a port, such as 127.0.0.1:9000")
		       : 0;
}

/* Browsers send an origin as SCHEME://HOST[:PORT], so anything else would never match. */
static int check_origins(const char *list, struct err *err)
{
	for (size_t len; *(list += strspn(list, ", ")); list += len) {
		len = strcspn(list, ", ");
		size_t scheme = strcspn(list, ":/, "), host = scheme + strlen("://");
		bool is_origin = scheme && len > host && strncmp(list + scheme, "://", 3) == 0 &&
				 strcspn(list + host, "/*, ") == len - host;
		if (!is_origin && (len != 1 || *list != '*'))
			return err_set(
				err, -EINVAL,
				"must be * or origins without a path, such as https://app.example.com");
	}
	return 0;
}

static int check_interfaces(const char *value, struct err *err)
{
	for (int count = 0; count < PEER_INTERFACES_MAX; count++) {
		size_t len = strcspn(value, ",/: \t\n");
		if (!len || len >= IF_NAMESIZE || (value[len] && value[len] != ','))
			break;
		if (!value[len])
			return 0;
		value += len + 1;
	}
	return err_set(err, -EINVAL,
		       "must be up to %d interface names, separated by commas, such as eth1,eth2",
		       PEER_INTERFACES_MAX);
}

static int add_label(struct cache_options *o, const char *value, struct err *err)
{
	if (!label_is_valid(value))
		return err_set(err, -EINVAL, "must be KEY=VALUE, of letters, digits and \"-_.\"");
	if (o->label_count == LENGTH(o->labels))
		return err_set(err, -EINVAL, "a node has at most %d labels", LABELS_PER_NODE_MAX);
	o->labels[o->label_count++] = value;
	return 0;
}

static int add_writable_root(struct cache_options *o, const char *value, struct err *err)
{
	if (*value != '/' || o->writable_root_count == WRITABLE_ROOTS_MAX)
		return err_set(err, -EINVAL, "takes up to %d absolute paths", WRITABLE_ROOTS_MAX);
	o->writable_roots[o->writable_root_count++] = value;
	return 0;
}

bool cache_options_allow_writes(const struct cache_options *o, const char *path)
{
	for (size_t i = 0; o && i < o->writable_root_count; i++) {
		const char *root = o->writable_roots[i];
		size_t len = strlen(root);
		len -= root[len - 1] == '/';
		if (strncmp(path, root, len) == 0 && (path[len] == '/' || !path[len]))
			return true;
	}
	return false;
}

int cache_options_set(struct cache_options *o, int id, const char *value, struct err *err)
{
	uint64_t n = 0;
	int r = 0;

	switch ((enum cache_option)id) {
	case OPTION_PEERS:
		o->peers = value;
		r = neighbour_address_check(value, err);
		break;
	case OPTION_PEER_PLAINTEXT:
		o->peer_plaintext = true;
		break;
	case OPTION_PEER_INTERFACES:
		o->peer_interfaces = value;
		r = check_interfaces(value, err);
		break;
	case OPTION_RDMA:
		o->rdma = true;
		break;
	case OPTION_PEER_TIMEOUT:
		r = read_number(value, 1, 60, &n, err);
		o->peer_timeout_ns = (int64_t)n * NS_PER_S;
		break;
	case OPTION_REPAIR_DELAY:
		r = read_number(value, 0, 86400, &n, err);
		o->repair_delay_ns = (int64_t)n * NS_PER_S;
		break;
	case OPTION_HANDOVER_RATE:
		r = read_rate(value, &o->handover_rate, err);
		break;
	case OPTION_CPUS:
		r = read_number(value, 1, CPUS_MAX, &n, err);
		o->cpus = (uint32_t)n;
		break;
	case OPTION_MASTERS_WAIT:
		r = read_number(value, 5, 86400, &n, err);
		o->masters_wait_ns = (int64_t)n * NS_PER_S;
		break;
	case OPTION_S3:
		o->s3 = value;
		r = check_listen_address(value, err);
		break;
	case OPTION_S3_KEYS:
		o->s3_keys = value;
		break;
	case OPTION_S3_DOMAIN:
		o->s3_domain = value;
		break;
	case OPTION_S3_TLS_CERT:
		o->s3_tls_cert = value;
		break;
	case OPTION_S3_TLS_KEY:
		o->s3_tls_key = value;
		break;
	case OPTION_S3_LDAP:
		o->s3_ldap = value;
		break;
	case OPTION_S3_CORS:
		o->s3_cors = value;
		r = check_origins(value, err);
		break;
	case OPTION_S3_AUDIT:
		o->s3_audit = true;
		break;
	case OPTION_WRITABLE_FILE_ROOT:
		r = add_writable_root(o, value, err);
		break;
	case OPTION_LABEL:
		r = add_label(o, value, err);
		break;
	case OPTION_KEEP_FREE:
		r = read_number(value, 0, 90, &n, err);
		o->keep_free_percent = (uint32_t)n;
		o->keep_free_max = 0;
		break;
	}
	return r ? err_wrap(err, -EINVAL, "--%s \"%.80s\"", cache_option_name(id), value) : 0;
}
