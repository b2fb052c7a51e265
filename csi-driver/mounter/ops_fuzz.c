/*
 * Requests of a hostile client, in a short form: the operation, who asks, for which session, with which descriptors, flags, a
 * number, then two paths. All folders that the mounter would touch lie below one that does not exist.
 *
 * Decoders: csi-driver/mounter/checks.c
 */
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "csi-driver/mounter/state.h"

#define NOWHERE "/larder-fuzz-nowhere"
#define HEAD    16 /* bytes before the paths */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct session sessions[MOUNTER_SESSIONS_MAX];
static struct mounter mounter;
static struct mounter_request request;
static struct exchange x;

static int memory(int access)
{
	char path[40];
	int fd = memfd_create("fuzz", MFD_CLOEXEC | MFD_ALLOW_SEALING);

	(void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	int again = open(path, access | O_CLOEXEC);
	(void)close(fd);
	return again;
}

static int descriptor(uint8_t kind)
{
	return kind == 1   ? memory(O_RDONLY)
	       : kind == 2 ? memory(O_RDWR)
	       : kind == 3 ? open("/", O_PATH | O_CLOEXEC)
			   : open("/dev/null", O_RDONLY | O_CLOEXEC);
}

/* Two clients, the second one of another uid, with a session each; @device is one of a tier of both. */
static void set_up(dev_t device)
{
	static struct tier tier;

	tier = (struct tier){.path = NOWHERE "/tier", .opened = {true, true}, .dev = device};
	mounter = (struct mounter){.client_count = 2,
				   .mounts = {.paths = {NOWHERE "/mnt"}, .count = 1},
				   .files = {.paths = {NOWHERE "/files"}, .count = 1},
				   .tiers = &tier,
				   .tier_count = 1,
				   .sessions = sessions};
	for (size_t i = 0; i < 2; i++) {
		mounter.clients[i] = (struct client){
			.socket = NOWHERE "/s", .uid = getuid() + (uid_t)i, .listener = -1, .state_fd = -1};
		sessions[i] = (struct session){.used = true,
					       .id = {(uint8_t)(i + 1)},
					       .client = i,
					       .dev_fd = open("/dev/null", O_RDWR | O_CLOEXEC),
					       .memory_fd = -1,
					       .minor = UINT32_MAX};
		(void)snprintf(sessions[i].path, sizeof sessions[i].path, NOWHERE "/mnt/%zu", i);
	}
}

static void read_request(const uint8_t *data, size_t size)
{
	const uint8_t *split = memchr(data + HEAD, 0, size - HEAD);
	size_t first = split ? (size_t)(split - data) - HEAD : size - HEAD;
	size_t second = split ? size - HEAD - first - 1 : 0;

	memset(&request, 0, sizeof request);
	request.version = MOUNTER_VERSION;
	request.op = data[0];
	request.session[0] = data[2];
	memcpy(&request.flags, data + 4, sizeof request.flags);
	memcpy(&request.arg, data + 8, sizeof request.arg);
	memcpy(request.path, data + HEAD, MIN(first, sizeof request.path));
	if (second)
		memcpy(request.path2, split + 1, MIN(second, sizeof request.path2));
}

/* A namespace gets only the ids that are listed for it. */
static void check_id_list(const char *name, size_t len, uint32_t id)
{
	bool listed = len == 4 && memcmp(name, "team", len) == 0 && (id / 10 == 1 || id == 40);

	if (!memchr(name, '=', len) && ids_allow("team=10-19,team=40", name, len, id) != listed)
		abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct stat st = {0};
	int fds[3];
	size_t count;

	if (size < HEAD)
		return 0;
	for (count = 0; count < data[3] / 4 % 4u; count++)
		fds[count] = descriptor(data[3] % 4);
	if (count && examine(fds[0], &st) < 0)
		return 0;
	set_up(st.st_dev);
	read_request(data, size);
	check_id_list(request.path, strnlen(request.path, sizeof request.path), (uint32_t)request.arg);
	x = (struct exchange){
		.client = data[1] % 2, .peer = -1, .request = &request, .fds = fds, .fd_count = count};
	exchange_run(&mounter, &x);
	/* A refusal has words that end, and what is the other client's is as it was. */
	const struct session *other = &sessions[!x.client];
	if (x.reply.status > 0 || (x.reply.status && !x.reply.text[0]) ||
	    !memchr(x.reply.text, 0, sizeof x.reply.text) || !other->used || other->memory_fd >= 0 ||
	    fcntl(other->dev_fd, F_GETFD) < 0)
		abort();
	for (size_t i = 0; i < count; i++)
		(void)close(fds[i]);
	for (size_t i = 0; i < 2; i++) {
		if (sessions[i].used)
			session_release(&sessions[i]);
		(void)fd_close(mounter.clients[i].state_fd);
	}
	return 0;
}
