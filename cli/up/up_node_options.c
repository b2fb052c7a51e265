/*
 * Passes the options of common/cache_options.h on to a node.
 */
#include <string.h>

#include "cli/up/up.h"

const char *up_cache_option(const struct up_options *o, int id)
{
	for (size_t i = o->cache_count; i-- > 0;)
		if (strcmp(o->cache[i].name, cache_option_name(id)) == 0)
			return o->cache[i].value;
	return NULL;
}

void up_pass_cache_options(struct child *c, const struct up *u, uint32_t node)
{
	const char *s3 = up_cache_option(u->o, OPTION_S3);
	char host[16];

	for (const struct up_cache_option *x = u->o->cache; x < u->o->cache + u->o->cache_count; x++)
		if (!x->node || x->node == node)
			child_arg(c, "--%s%s%s", x->name, x->value ? "=" : "", x->value ? x->value : "");
	/* Without --join, whoever runs this command also writes the Datasets. */
	if (!u->o->join && !up_cache_option(u->o, OPTION_WRITABLE_FILE_ROOT))
		child_arg(c, "--writable-file-root=/");
	/* The last value of an option counts. */
	if (s3)
		up_s3_pass_files(c, u);
	if (s3 && node) {
		up_net_host(u, UP_MEMBER + node - 1, host);
		child_arg(c, "--s3=%s%s", host, strrchr(s3, ':'));
	}
}
