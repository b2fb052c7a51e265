/*
 * profile_report - shows the JSON of docs/guides/monitoring.md to people.
 */
#ifndef CLI_COMMANDS_PROFILE_REPORT_H
#define CLI_COMMANDS_PROFILE_REPORT_H

#include <stdio.h>

#include "common/kube/json.h"

#define PROFILE_SECONDS_DEFAULT 10u

/* Prints tables and advice for each dataset. */
void profile_report_print(FILE *out, const cJSON *profile);

#endif
