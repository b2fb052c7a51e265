/* command - larder-master backup, verify and restore: what is done with files and disks, while no master has them. */
#ifndef METADATA_BACKUP_COMMAND_H
#define METADATA_BACKUP_COMMAND_H

/* Whether @word is one of the three. */
bool backup_is_command(const char *word);

/* @argv[0] is that word. Prints what it did or what is wrong; returns the exit status: 0; 1: it failed; 2: the words are wrong;
 * 3: it was done, but versions lack chunks. */
int backup_command(int argc, char **argv);

#endif
