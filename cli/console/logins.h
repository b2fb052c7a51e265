/*
 * logins - checks the console's HTTP Basic logins against a file of access keys. Any thread.
 */
#ifndef CLI_CONSOLE_LOGINS_H
#define CLI_CONSOLE_LOGINS_H

#include <sys/socket.h>

#include "common/access_keys.h"

struct logins;

/* What a login may read. login_done() frees the strings of @scope. */
struct login {
	struct access_key scope;
	struct err mistake; /* in the key file; its code is 0 if there is none */
};

/* Whether the file at @path has keys and no mistake. 0, or -errno with a message. */
MUST_CHECK int logins_check_file(const char *path, struct err *err);

/* Borrows @path. 0 with *ret owned by the caller, or -errno. */
MUST_CHECK int logins_new(const char *path, struct logins **ret);
struct logins *logins_free(struct logins *l);
DEFINE_CLEANUP(struct logins *, logins_free)

/* Reads the file again, and checks the header @authorization. After a mistake in the file, the keys that are unchanged still work.
 * 0; -EACCES, or -EAGAIN for a client that must wait, with a message for it; -ENOMEM. login_done() follows in any case. */
MUST_CHECK int logins_admit(struct logins *l, const struct sockaddr *client, const char *authorization,
			    struct login *ret, struct err *err);
void login_done(struct login *login);

#endif
