/* The version of Larder and the commit that a program was built from. */
#ifndef COMMON_BASE_VERSION_H
#define COMMON_BASE_VERSION_H

/* The release number. The Makefile reads it from this line; charts/larder/Chart.yaml must agree. */
#define LARDER_VERSION "0.7.0"

/*
 * Prints the output of --version to stdout: "PROGRAM VERSION (commit COMMIT)", or an object with the keys "version" and
 * "commit" if `json` is true. The commit is left out if the build did not know it. Returns 0 or -EIO.
 */
int version_print(const char *program, bool json);

#endif
