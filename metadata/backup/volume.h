/*
 * volume - `larder-master volume`: what `kubectl larder restore` runs in a pod that has the volume of a stopped master.
 */
#ifndef METADATA_BACKUP_VOLUME_H
#define METADATA_BACKUP_VOLUME_H

/* @argv starts with "volume". Returns an exit status. */
int volume_command(int argc, char **argv);

#endif
