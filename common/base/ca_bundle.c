#include "common/base/ca_bundle.h"

#include <unistd.h>

#include "common/base/attr.h"

const char *ca_bundle_path(void)
{
	static const char *const paths[] = {
		"/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine */
		"/etc/pki/tls/certs/ca-bundle.crt",                  /* RHEL, Amazon Linux, Azure Linux */
		"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora */
		"/etc/ssl/ca-bundle.pem",                            /* SUSE */
	};

	for (size_t i = 0; i < LENGTH(paths); i++)
		if (access(paths[i], F_OK) == 0)
			return paths[i];
	return paths[0];
}
