/*
 * larder-master - one of the masters, which agree on what a cluster serves.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/process.h"
#include "common/namespace/namespace.h"
#include "common/rpc/rpc.h"
#include "metadata/backup/command.h"
#include "metadata/backup/volume.h"
#include "metadata/ca/command.h"
#include "metadata/master/master.h"

/* A defect tends to recur with every request, so the log gets fewer and fewer of them. */
static void log_defect(uint64_t dataset, const char *defect)
{
	static _Atomic uint64_t total;
	uint64_t count = ++total;

	if (!(count & (count - 1)))
		log_write(LOG_ERROR,
			  "the metadata of a writable Dataset is inconsistent; please report this bug",
			  LOG_INT("namespace_id", dataset), LOG_STR("defect", defect),
			  LOG_INT("count", count), NULL);
}

int main(int argc, char **argv)
{
	struct master_config config;
	struct err err = {0};

	if (argc > 1 && strcmp(argv[1], "ca") == 0) {
		process_limit();
		return ca_command(argc - 1, argv + 1);
	}
	if (argc > 1 && backup_is_command(argv[1]))
		return backup_command(argc - 1, argv + 1);
	if (argc > 1 && strcmp(argv[1], "volume") == 0)
		return volume_command(argc - 1, argv + 1);
	int r = master_config_parse(argc, argv, &config);
	if (r)
		return r == 1 ? 0 : 2;
	log_setup("larder-master", config.level, config.json);
	namespace_defect_handler = log_defect;
	CLEANUP(fd_close) int end = process_become_server();
	rpc_init_serving();
	r = master_run(&config, end, &err);
	rpc_done();
	if (r)
		log_write(LOG_ERROR, "fatal error", LOG_STR("error", err_words(&err, r)), NULL);
	return r != 0;
}
