/*
 * larder up --help: first the options of a newcomer, and then the rest by subject.
 */
#include <stdio.h>

#include "cli/commands.h"
#include "cli/up/up_options.h"

static const struct {
	const char *heading, *names;
} groups[] = {
	{"options",
	 "file mount write allow-other disk profile region endpoint-url no-sign-request set ui name daemon help"},
	{"datasets", "at force secret overlay overlay-size overlay-disk writable-file-root discard-pending"},
	{"cache", "state memory dram keep-free cpus scrub-days without"},
	{"S3 gateway", "s3 s3-keys s3-domain s3-tls-cert s3-tls-key s3-ldap s3-audit s3-cors"},
	{"users and monitoring", "run-as group ui-keys ui-tls-cert ui-tls-key metrics log-format port-base"},
	{"clusters", nullptr}, /* all others */
};

static size_t group_of(const char *name)
{
	size_t i = 0;

	while (groups[i].names && !command_is_among(name, groups[i].names))
		i++;
	return i;
}

void up_help(const struct command *self)
{
	(void)printf("usage: larder %s %s [options]\n%s\n", self->name, self->operands, self->summary);
	for (size_t group = 0; group < LENGTH(groups); group++) {
		(void)printf("\n%s:\n", groups[group].heading);
		for (size_t i = 0; i < up_option_count; i++)
			if (group_of(up_option_specs[i].name) == group)
				options_help(&up_option_specs[i], 1, stdout);
	}
}
