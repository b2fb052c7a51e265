/*
 * larder-master - one of the masters, which agree on what a cluster serves.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/process.h"
#include "common/rpc/rpc.h"
#include "metadata/backup/command.h"
#include "metadata/backup/volume.h"
#include "metadata/ca/command.h"
#include "metadata/master/master.h"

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
	CLEANUP(fd_close) int end = process_become_server();
	rpc_init_serving();
	r = master_run(&config, end, &err);
	rpc_done();
	if (r)
		log_write(LOG_ERROR, "fatal error", LOG_STR("error", err_words(&err, r)), NULL);
	return r != 0;
}
