/*
 * After Larder has left a node: what its programs made there goes too. A folder of the client is emptied with its rights and no
 * more, so nothing that a client has put into one can lead root elsewhere.
 */
#include <errno.h>
#include <ftw.h>
#include <grp.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/staged_data.h"
#include "csi-driver/mounter/state.h"

#define FOLDERS_OPEN 16
#define WORKERS      16 /* an unlink waits for the disk, and a tier has millions of files */
#define DEALT_LEVEL  2  /* a tier's objects/NN */

static unsigned turn; /* of a worker: the next folder is its own where this is 0 */

static void detach_below(void *folder, const struct marked_mount *mark)
{
	if (path_below(folder, mark->path) &&
	    umount2(mark->path, UMOUNT_NOFOLLOW | MNT_FORCE | MNT_DETACH) == 0)
		(void)rmdir(mark->path); /* else it goes with /run */
}

static int remove_entry(const char *path, UNUSED const struct stat *st, UNUSED int type, struct FTW *at)
{
	return at->level == 0 || remove(path) == 0 ? 0 : -1;
}

static int remove_own_file(const char *path, UNUSED const struct stat *st, int type, struct FTW *at)
{
	if (type == FTW_D && at->level == DEALT_LEVEL) {
		turn = (turn + 1) % WORKERS;
		return turn ? FTW_SKIP_SUBTREE : FTW_CONTINUE;
	}
	if (type == FTW_F && at->level > DEALT_LEVEL)
		(void)unlink(path);
	return FTW_CONTINUE;
}

/* Only for speed: what they leave, and why, the walk after them finds. */
static void remove_most(const char *folder)
{
	for (unsigned worker = 0; worker < WORKERS; worker++) {
		if (fork() != 0)
			continue;
		turn = worker;
		_exit(nftw(folder, remove_own_file, FOLDERS_OPEN, FTW_ACTIONRETVAL | FTW_PHYS | FTW_MOUNT));
	}
	while (wait(NULL) > 0)
		continue;
}

/* The mounter has refused a tier that is somebody else's, so nothing in such a folder is Larder's. */
static int empty_if_owned(const char *folder, uid_t client)
{
	gid_t gid = getegid();
	struct stat st;

	if (lstat(folder, &st) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (st.st_uid != client)
		return 0;
	if (setgroups(0, NULL) < 0 || setegid(client) < 0 || seteuid(client) < 0)
		return -errno;
	remove_most(folder);
	int r = nftw(folder, remove_entry, FOLDERS_OPEN, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) ? -errno : 0;
	return seteuid(getuid()) < 0 || setegid(gid) < 0 ? -errno : r;
}

int wipe(char *folder, uid_t client, bool force)
{
	each_marked_mount(detach_below, folder);
	if (!force && has_staged_data(folder)) {
		(void)fprintf(
			stderr,
			"larder-mounter: %s has written data that may exist nowhere else; "
			"drain the node and save and discard any orphaned writes first, or use --force-wipe\n",
			folder);
		return -ENOTEMPTY;
	}
	int r = dram_unmount(folder);
	if (!r)
		r = empty_if_owned(folder, client);
	/* What a pod was given as a volume can only be left empty. */
	if (!r && rmdir(folder) < 0 && errno != ENOENT && errno != EBUSY && errno != EROFS &&
	    errno != ENOTEMPTY)
		r = -errno;
	if (r)
		(void)fprintf(stderr, "larder-mounter: --wipe %s: %s\n", folder, strerrordesc_np(-r));
	return r;
}
