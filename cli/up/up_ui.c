/*
 * `larder up --ui`: binds the console's port, and runs `larder ui` on it as the daemons' user, with copies of its files.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/console/server.h"
#include "cli/up/up.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/text_file.h"

#define STOP_MS 2000

static const char *const file_options[UP_UI_FILES] = {"keys", "tls-cert", "tls-key"};

/* 1 if the copy changed. The directory is private, so the copy may be readable. An unreadable file becomes an empty one. */
static int copy_file(struct up *u, size_t i)
{
	CLEANUP(text_wipe) char *text = NULL;
	char name[32];
	size_t len;

	int unreadable = text_file_read(u->o->ui_files[i], ACCESS_KEYS_FILE_MAX, &text, &len);
	const char *content = unreadable ? "" : text;
	const struct hash256 hash = hash256_of(content, strlen(content));
	if (hash256_compare(&hash, &u->ui.hashes[i]) == 0)
		return 0;
	(void)snprintf(name, sizeof name, "node/ui-%s", file_options[i]);
	mode_t mask = umask(0);
	int r = fd_write_file(u->run_fd, name, content, strlen(content), 0444);
	(void)umask(mask);
	if (!r)
		u->ui.hashes[i] = hash;
	return r ? r : 1;
}

int up_ui_prepare(struct up *u, struct err *err)
{
	struct console_config config = {.address = u->o->ui};
	const char **files[UP_UI_FILES] = {&config.keys, &config.tls_cert, &config.tls_key};
	struct child *c = &u->ui.child;
	struct stat st;

	for (size_t i = 0; i < UP_UI_FILES; i++) {
		*files[i] = u->o->ui_files[i][0] ? u->o->ui_files[i] : NULL;
		if (*files[i] && !config.address)
			return err_set(err, -EINVAL, "--ui-%s needs --ui", file_options[i]);
		if (*files[i] && (stat(*files[i], &st) != 0 || !S_ISREG(st.st_mode)))
			return err_set(err, -EINVAL, "--ui-%s %s is not a regular file", file_options[i],
				       *files[i]);
	}
	if (!config.address)
		return 0;
	int fd = console_listen(&config, err);
	if (fd < 0)
		return fd;
	u->ui.listen_fd = fd;
	*c = (struct child){.name = "larder ui",
			    .pid_file = "ui.pid",
			    .uid = u->o->uid,
			    .gid = u->o->gid,
			    .error_fd = u->log_fd};
	int r = own_program(c->program, err);
	if (r)
		return r;
	child_arg(c, "%s", c->program);
	child_arg(c, "ui");
	child_arg(c, "--instance=%s", u->o->name);
	child_arg(c, "--listen-fd=%d", fd);
	for (size_t i = 0; i < UP_UI_FILES; i++)
		if (*files[i])
			child_arg(c, "--%s=%s/node/ui-%s", file_options[i], u->run, file_options[i]);
	return 0;
}

void up_ui_supervise(struct up *u)
{
	struct child *c = &u->ui.child;
	struct err err = {0};

	if (!c->name)
		return;
	for (size_t i = 0; i < UP_UI_FILES; i++) {
		/* It reads the keys for each request, but a certificate only when it starts. */
		if (u->o->ui_files[i][0] && copy_file(u, i) > 0 && i > 0)
			child_stop(c, STOP_MS);
	}
	if (c->pid && waitpid(c->pid, NULL, WNOHANG) == c->pid)
		child_died(c, clock_mono_ns());
	if (c->pid || c->restart_ns > clock_mono_ns())
		return;
	(void)fcntl(u->ui.listen_fd, F_SETFD, 0); /* for this child alone */
	if (child_start(c, u->run_fd, &err) && !c->pid) {
		log_write(LOG_ERROR, "cannot start the console", LOG_STR("error", err.text), NULL);
		child_died(c, clock_mono_ns());
	}
	(void)fcntl(u->ui.listen_fd, F_SETFD, FD_CLOEXEC);
}

void up_ui_stop(struct up *u)
{
	if (!u->ui.child.name)
		return;
	child_stop(&u->ui.child, STOP_MS);
	child_done(&u->ui.child);
	u->ui.listen_fd = fd_close(u->ui.listen_fd);
}
