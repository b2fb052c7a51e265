/*
 * layout - the directories of the self-contained archive, below its root. packaging/bundle.py fills them.
 */
#ifndef CLI_LAUNCHER_LAYOUT_H
#define CLI_LAUNCHER_LAYOUT_H

#define LAYOUT_LIBRARIES "/lib/larder"
#define LAYOUT_PROGRAMS  LAYOUT_LIBRARIES "/programs/"
/* A copy of the dynamic loader under the name of each program, so that ps and /proc/PID/exe show that name. */
#define LAYOUT_LOADERS LAYOUT_LIBRARIES "/loaders/"

#endif
