#include "cache-node/fuse/base/shm.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/fuse/base/volume_memory.h"
#include "cache-node/vfs/ino.h"
#include "common/base/fd.h"

#define PAGE     4096u
#define READ_MAX (1u << 20) /* what the cache answers at once */

static uint64_t page_up(uint64_t n)
{
	return (n + PAGE - 1) / PAGE * PAGE;
}

/* Of the parts at the end. */
static uint64_t live_bytes(const struct shm_header *h)
{
	if (h->features & SHM_VOLUME)
		return sizeof(struct rw_memory);
	return h->features & SHM_LIVE
		       ? SHM_WAITING * sizeof(struct shm_waiting) +
				 (uint64_t)SHM_RECORD_PIECES * SHM_RECORD_PIECE * SHM_LIVE_NODES
		       : 0;
}

static uint32_t layout_version(uint32_t features)
{
	return features & SHM_VOLUME ? SHM_VERSION | SHM_VOLUME
	       : features & SHM_LIVE ? SHM_VERSION_LIVE
				     : SHM_VERSION;
}

static void fill_header(struct shm_header *h, const struct shm_config *c)
{
	*h = (struct shm_header){
		.magic = SHM_MAGIC,
		.version = layout_version(c->features),
		.header_bytes = sizeof *h,
		.slot_count = SHM_SLOTS,
		.slot_bytes = sizeof(struct shm_slot),
		.parked_count = SHM_PARKED,
		.parked_bytes = sizeof(struct shm_parked),
		.node_max = c->features & SHM_LIVE ? SHM_LIVE_NODES : SHM_NODES_MAX,
		.node_bytes = sizeof(struct shm_node),
		.slots_at = page_up(sizeof *h),
		.offered = *c->offered,
		.max_read = c->max_read,
		.features = c->features,
		.unbound = c->unbound,
		.next_handle = 1,
		.nodes_high = 2, /* 0 is nobody's, 1 is the root's place */
		.current = SHM_VERSIONS_MAX,
	};
	h->parked_at = h->slots_at + page_up((uint64_t)SHM_SLOTS * sizeof(struct shm_slot));
	h->nodes_at = h->parked_at + page_up((uint64_t)SHM_PARKED * sizeof(struct shm_parked));
	h->unused_at = h->nodes_at + (uint64_t)SHM_NODES_MAX * sizeof(struct shm_node);
	h->total_bytes = h->unused_at + (uint64_t)SHM_UNUSED_MAX * sizeof(int32_t) + live_bytes(h);
	memcpy(h->session, c->session, sizeof h->session);
	memcpy(h->dataset, c->dataset, strlen(c->dataset));
	memcpy(h->target, c->target, strlen(c->target));
	ino_key_of(c->dataset, h->ino_key);
}

int shm_create(const struct shm_config *config, int *ret_fd)
{
	struct shm_header h;

	if (strlen(config->dataset) >= sizeof((struct shm_header){0}.dataset) ||
	    strlen(config->target) >= SHM_TARGET_MAX)
		return -ENAMETOOLONG;
	fill_header(&h, config);
	CLEANUP(fd_close) int fd = memfd_create("larder-session", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (fd < 0 || ftruncate(fd, (off_t)h.total_bytes) < 0)
		return -errno;
	int r = fd_pwrite_full(fd, &h, sizeof h, 0);
	if (r)
		return r;
	if (fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) < 0)
		return -errno;
	*ret_fd = fd_take(&fd);
	return 0;
}

static bool header_is_sane(const struct shm_header *h, uint64_t file_bytes)
{
	return h->header_bytes == sizeof *h && h->slot_bytes == sizeof(struct shm_slot) &&
	       h->node_bytes == sizeof(struct shm_node) && h->slot_count == SHM_SLOTS &&
	       h->node_max == (h->features & SHM_LIVE ? SHM_LIVE_NODES : SHM_NODES_MAX) &&
	       h->slots_at == page_up(sizeof *h) && h->parked_count == SHM_PARKED &&
	       h->parked_bytes == sizeof(struct shm_parked) &&
	       h->parked_at == h->slots_at + page_up((uint64_t)SHM_SLOTS * sizeof(struct shm_slot)) &&
	       h->nodes_at == h->parked_at + page_up((uint64_t)SHM_PARKED * sizeof(struct shm_parked)) &&
	       h->unused_at == h->nodes_at + (uint64_t)SHM_NODES_MAX * sizeof(struct shm_node) &&
	       h->total_bytes == h->unused_at + (uint64_t)SHM_UNUSED_MAX * sizeof(int32_t) + live_bytes(h) &&
	       h->total_bytes == file_bytes && h->parked_high <= h->parked_count && h->nodes_high >= 2 &&
	       h->nodes_high <= h->node_max && h->max_read >= PAGE && h->max_read <= READ_MAX &&
	       h->max_read % PAGE == 0 && memchr(h->dataset, 0, sizeof h->dataset) &&
	       memchr(h->target, 0, sizeof h->target);
}

/* The kernel keeps the locks of such a mount, or knows its directories by other ids. The first worker sets the flag. */
static bool is_outdated_volume(const struct shm *shm)
{
	const struct rw_extension *extension = (const void *)shm->nodes;

	return !(shm->h->features & SHM_SHARED) ||
	       (shm->h->current != SHM_VERSIONS_MAX && !(extension->flags & RW_MOUNT_STABLE_DIRECTORIES));
}

int shm_map(int fd, struct shm *ret, struct err *err)
{
	struct shm_header h;
	struct stat st;

	if (fstat(fd, &st) < 0)
		return err_set(err, -errno, "session memory: %s", err_text(errno));
	/* Who could make it shorter could end with SIGBUS whoever maps it, the supervisor among them. */
	int seals = fcntl(fd, F_GET_SEALS);
	if (seals < 0 || !(seals & F_SEAL_SHRINK))
		return err_set(err, -ERR_CORRUPT, "session memory: bad magic number");
	if (fd_pread_full(fd, &h, sizeof h, 0) || h.magic != SHM_MAGIC)
		return err_set(err, -ERR_CORRUPT, "session memory: bad magic number");
	if (h.version != layout_version(h.features))
		return err_set(err, -EPROTO, "session memory: layout version %u, this program supports %u",
			       h.version, SHM_VERSION);
	if (!header_is_sane(&h, (uint64_t)st.st_size))
		return err_set(err, -ERR_CORRUPT, "session memory: inconsistent header");
	uint8_t *base = mmap(NULL, h.total_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (base == MAP_FAILED)
		return err_set(err, -errno, "session memory: %s", err_text(errno));
	*ret = (struct shm){.h = (void *)base,
			    .slots = (void *)(base + h.slots_at),
			    .parked = (void *)(base + h.parked_at),
			    .nodes = (void *)(base + h.nodes_at),
			    .unused = (void *)(base + h.unused_at),
			    .bytes = h.total_bytes};
	if (h.features & SHM_VOLUME && is_outdated_volume(ret)) {
		shm_unmap(ret);
		return err_set(
			err, -EPROTO,
			"this mount was made by a release before 0.5.0, or under a format that 0.5.0 held; "
			"restart the pods that use it, or mount it again");
	}
	if (h.features & SHM_VOLUME) {
		ret->volume = (void *)(base + h.total_bytes - live_bytes(&h));
	} else if (h.features & SHM_LIVE) {
		ret->waiting = (void *)(base + h.total_bytes - live_bytes(&h));
		ret->records = (void *)(ret->waiting + SHM_WAITING);
		(void)madvise(ret->waiting, live_bytes(&h),
			      MADV_DONTDUMP); /* a core dump would fill its holes */
	}
	return 0;
}

void shm_unmap(struct shm *s)
{
	if (s->h)
		(void)munmap(s->h, s->bytes);
	*s = (struct shm){0};
}

static uint8_t *record_piece(const struct shm *s, uint32_t place, size_t at)
{
	CHECK(s->records && place < SHM_LIVE_NODES && at / SHM_RECORD_PIECE < SHM_RECORD_PIECES);
	return s->records + at * SHM_LIVE_NODES + (size_t)place * SHM_RECORD_PIECE;
}

void shm_record_write(struct shm *s, uint32_t place, const void *from, size_t len)
{
	for (size_t at = 0; at < len; at += SHM_RECORD_PIECE)
		memcpy(record_piece(s, place, at), (const uint8_t *)from + at,
		       MIN(len - at, (size_t)SHM_RECORD_PIECE));
}

void shm_record_read(const struct shm *s, uint32_t place, void *to, size_t len)
{
	for (size_t at = 0; at < len; at += SHM_RECORD_PIECE)
		memcpy((uint8_t *)to + at, record_piece(s, place, at),
		       MIN(len - at, (size_t)SHM_RECORD_PIECE));
}

const struct fuse_in_header *shm_slot_request(const struct shm_slot *slot)
{
	const struct fuse_in_header *in = (const void *)slot->request;

	if (atomic_load(&slot->state) != SHM_SLOT_READING || in->len < sizeof *in || in->len > SHM_SLOT_BYTES)
		return NULL;
	return in;
}

static bool can_be_parked(const struct fuse_in_header *in)
{
	size_t body = in->opcode == FUSE_READ ? sizeof(struct fuse_read_in) : sizeof(struct fuse_open_in);

	return (in->opcode == FUSE_READ || in->opcode == FUSE_OPEN) && in->len >= sizeof *in + body &&
	       in->len <= SHM_PARKED_BYTES;
}

const struct fuse_in_header *shm_parked_request(const struct shm_parked *p)
{
	const struct fuse_in_header *in = (const void *)p->request;

	return atomic_load(&p->state) == SHM_SLOT_READING && can_be_parked(in) ? in : NULL;
}

bool shm_park(const struct shm_slot *from, struct shm_parked *to)
{
	const struct fuse_in_header *in = shm_slot_request(from);

	if (!in || !can_be_parked(in))
		return false;
	memcpy(to->request, in, in->len);
	atomic_store(&to->effect, atomic_load(&from->effect));
	atomic_store(&to->state, SHM_SLOT_READING);
	return true;
}

void shm_count_requests(const struct shm *s, uint32_t *ret_all, uint32_t *ret_reads)
{
	*ret_all = *ret_reads = 0;
	for (uint32_t i = 0; i < SHM_SLOTS;
	     i++) { /* what the header says may have changed since it was checked */
		const struct fuse_in_header *in = shm_slot_request(&s->slots[i]);
		*ret_all += in != NULL;
		*ret_reads += in && in->opcode == FUSE_READ;
	}
	for (uint32_t i = 0; i < MIN(atomic_load(&s->h->parked_high), SHM_PARKED); i++) {
		const struct fuse_in_header *in = shm_parked_request(&s->parked[i]);
		*ret_all += in != NULL;
		*ret_reads += in && in->opcode == FUSE_READ;
	}
}
