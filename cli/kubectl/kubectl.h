/*
 * kubectl - the one way to the cluster: kubectl as a child, never through a shell (docs/design/kubernetes.md).
 *
 * It has our standard input, for a login that asks. What it writes to standard error is held, to become the words of its failure;
 * but if it runs on after that it may be waiting for the person, and the text is shown. So it is before a line of output.
 */
#ifndef CLI_KUBECTL_KUBECTL_H
#define CLI_KUBECTL_KUBECTL_H

#include <stdint.h>
#include <sys/types.h>

#include "cli/kubectl/words.h"
#include "common/kube/json.h"

#define KUBECTL_ARGS_MAX  16
#define KUBECTL_BYTES_MAX (512u << 20) /* of an answer, or of a line that is not ended */
#define KUBECTL_NEVER     INT64_MAX    /* a deadline */
#define KUBECTL_ALL       "*"          /* namespaces */

struct kubectl_call {
	const char *namespace_;                 /* NULL or "": that of the context */
	const char *args[KUBECTL_ARGS_MAX + 1]; /* NULL-ended */
	const char *input;                      /* its standard input; NULL: ours */
	const int *input_fd, *output_fd;        /* unless NULL, files for its standard input and output */
	bool lasts;                             /* a watch or a command, which --request-timeout is not for */
	bool quiet;                             /* nothing of its standard error is shown */
	int64_t timeout_ns;                     /* of kubectl_text() and kubectl_json(); 0: none */
};

struct kubectl {
	pid_t pid;            /* 0: it is reaped */
	int out_fd, error_fd; /* -1 at their ends */
	bool quiet;
	char *out;               /* owned: what was read of its output */
	size_t len, room, taken; /* bytes in it, that fit, that were handed out */
	char said[8192];         /* the end of its standard error */
	size_t said_len, shown;  /* bytes in it, that were shown */
	int64_t said_ns;         /* when the first that is not shown came */
};

/* Starts it, with the options of @w that are passed on. 0 and hands *ret to the caller; -errno with words. */
MUST_CHECK int kubectl_start(const struct words *w, const struct kubectl_call *call, struct kubectl **ret,
			     struct err *err);

/* Ends it if it runs, frees @k (NULL is fine), returns NULL. */
struct kubectl *kubectl_free(struct kubectl *k);
DEFINE_CLEANUP(struct kubectl *, kubectl_free)

/* 1 and its next line, without its end, borrowed until the next call; 0: it has ended well. With words: -ETIMEDOUT (it runs on,
 * and may be asked again), those of refusal.h, -EFBIG, -errno. @deadline_ns is of clock_mono_ns(). */
MUST_CHECK int kubectl_line(struct kubectl *k, int64_t deadline_ns, const char **ret, size_t *ret_len,
			    struct err *err);

/* Waits for its end. 0 or those errors; in either case *ret is all that it wrote, borrowed from @k. */
MUST_CHECK int kubectl_finish(struct kubectl *k, int64_t deadline_ns, const char **ret, struct err *err);

/* Start and finish in one. *ret is the caller's; it is set also when kubectl has failed, and NULL where it did not run. */
MUST_CHECK int kubectl_text(const struct words *w, const struct kubectl_call *call, char **ret,
			    struct err *err);

/* The same with "--output=json". 0 and hands *ret to the caller; those errors; -EPROTO: it is no object. */
MUST_CHECK int kubectl_json(const struct words *w, const struct kubectl_call *call, cJSON **ret,
			    struct err *err);

DEFINE_CLEANUP(cJSON *, cJSON_Delete)

#endif
