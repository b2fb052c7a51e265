/*
 * ca_bundle - where the host keeps its CA certificates. The libraries of the archive know only Debian's path.
 */
#ifndef COMMON_BASE_CA_BUNDLE_H
#define COMMON_BASE_CA_BUNDLE_H

/* A static string; Debian's path if the host has no bundle. */
const char *ca_bundle_path(void);

#endif
