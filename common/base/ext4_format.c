/*
 * Offsets are those of the kernel's Documentation/filesystems/ext4. With flex_bg, all metadata can lie in one run at the start:
 * superblock, group descriptors, block bitmaps, inode bitmaps, inode tables, and the blocks of / and /lost+found.
 */
#include "common/base/ext4_format.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bytes.h"

#define GROUP_BLOCKS     (8 * EXT4_BLOCK_BYTES)
#define DESCRIPTOR_BYTES 32u
#define INODE_BYTES      256u
#define BLOCK_INODES     (EXT4_BLOCK_BYTES / INODE_BYTES)
#define ROOT_INODE       2u
#define LOST_INODE       11u /* the first that is not reserved */

struct image {
	int fd, error;
	uint32_t blocks, groups, group_inodes;
	uint32_t block_bitmaps, inode_bitmaps, tables, directories, first_free; /* block numbers */
};

static void put(struct image *m, uint32_t block, uint32_t offset, const uint8_t *bytes, size_t len)
{
	ssize_t n = m->error ? 0 : pwrite(m->fd, bytes, len, (off_t)block * EXT4_BLOCK_BYTES + offset);

	if (!m->error && n != (ssize_t)len)
		m->error = n < 0 ? -errno : -ENOSPC;
}

/* Only the bits from @first to before @end are free. */
static void put_bitmap(struct image *m, uint32_t block, uint32_t first, uint32_t end)
{
	uint8_t bits[EXT4_BLOCK_BYTES];

	if (!first && end == GROUP_BLOCKS)
		return;
	memset(bits, 0xff, sizeof bits);
	for (uint32_t i = first; i < end; i++)
		bits[i / 8] &= (uint8_t)~(1u << i % 8);
	put(m, block, 0, bits, sizeof bits);
}

static void put_group(struct image *m, uint32_t group)
{
	uint32_t start = group * GROUP_BLOCKS, blocks = MIN(m->blocks - start, GROUP_BLOCKS);
	uint32_t used = m->first_free > start ? MIN(m->first_free - start, blocks) : 0,
		 used_inodes = group ? 0 : LOST_INODE;
	uint8_t d[DESCRIPTOR_BYTES] = {0};

	put_le32(d, m->block_bitmaps + group);
	put_le32(d + 0x4, m->inode_bitmaps + group);
	put_le32(d + 0x8, m->tables + group * (m->group_inodes / BLOCK_INODES));
	put_le16(d + 0xc, (uint16_t)(blocks - used));
	put_le16(d + 0xe, (uint16_t)(m->group_inodes - used_inodes));
	put_le16(d + 0x10, group ? 0 : 2); /* directories */
	put(m, 1, group * DESCRIPTOR_BYTES, d, sizeof d);
	put_bitmap(m, m->block_bitmaps + group, used, blocks);
	put_bitmap(m, m->inode_bitmaps + group, used_inodes, m->group_inodes);
}

static void put_directory(struct image *m, uint32_t number, uint32_t block)
{
	enum { DOT_ENTRY_BYTES = 12, TYPE_DIRECTORY = 2 };
	static const char *const names[] = {".", "..", "lost+found"};
	const uint32_t targets[] = {number, ROOT_INODE, LOST_INODE}, count = number == ROOT_INODE ? 3 : 2;
	uint8_t inode[INODE_BYTES] = {0}, entries[64] = {0};

	for (size_t i = 0; i < count; i++) {
		uint8_t *e = entries + i * DOT_ENTRY_BYTES;
		put_le32(e, targets[i]);
		put_le16(e + 4, (uint16_t)(i + 1 < count ? DOT_ENTRY_BYTES
							 : EXT4_BLOCK_BYTES - i * DOT_ENTRY_BYTES));
		e[6] = (uint8_t)strlen(names[i]);
		e[7] = TYPE_DIRECTORY;
		memcpy(e + 8, names[i], e[6]);
	}
	put(m, block, 0, entries, sizeof entries);
	put_le16(inode, S_IFDIR | 0700);
	put_le32(inode + 0x4, EXT4_BLOCK_BYTES);        /* size */
	put_le16(inode + 0x1a, (uint16_t)count);        /* links */
	put_le32(inode + 0x1c, EXT4_BLOCK_BYTES / 512); /* sectors */
	put_le32(inode + 0x28, block);
	put(m, m->tables, (number - 1) * INODE_BYTES, inode, sizeof inode);
}

static void put_superblock(struct image *m)
{
	enum { EXT_ATTR = 0x8, DIR_INDEX = 0x20, SPARSE_SUPER2 = 0x200 };
	enum { FILETYPE = 0x2, EXTENTS = 0x40, FLEX_BG = 0x200 };
	enum { SPARSE_SUPER = 0x1, LARGE_FILE = 0x2, HUGE_FILE = 0x8, DIR_NLINK = 0x20 };
	uint8_t s[1024] = {0};

	put_le32(s, m->groups * m->group_inodes);
	put_le32(s + 0x4, m->blocks);
	put_le32(s + 0xc, m->blocks - m->first_free);
	put_le32(s + 0x10, m->groups * m->group_inodes - LOST_INODE);
	s[0x18] = s[0x1c] = 2; /* blocks and clusters have 1024 << 2 bytes */
	put_le32(s + 0x20, GROUP_BLOCKS);
	put_le32(s + 0x24, GROUP_BLOCKS);
	put_le32(s + 0x28, m->group_inodes);
	put_le16(s + 0x36, UINT16_MAX); /* no check is ever due */
	put_le16(s + 0x38, 0xef53);
	s[0x3a] = 1; /* clean */
	s[0x3c] = 2; /* read-only after an error */
	s[0x4c] = 1; /* revision */
	put_le32(s + 0x54, LOST_INODE);
	put_le16(s + 0x58, INODE_BYTES);
	put_le32(s + 0x5c, EXT_ATTR | DIR_INDEX | SPARSE_SUPER2);
	put_le32(s + 0x60, FILETYPE | EXTENTS | FLEX_BG);
	put_le32(s + 0x64, SPARSE_SUPER | LARGE_FILE | HUGE_FILE | DIR_NLINK);
	s[0xfc] = s[0x160] = 1; /* directories are hashed by signed half MD4 */
	s[0x174] = 4;           /* 16 groups in a flex group */
	put(m, 0, sizeof s, s, sizeof s);
}

int ext4_format(int fd, uint64_t bytes)
{
	struct image m = {.fd = fd, .blocks = (uint32_t)(bytes / EXT4_BLOCK_BYTES)};

	if (bytes < EXT4_BYTES_MIN || bytes > EXT4_BYTES_MAX)
		return -ERANGE;
	m.groups = (m.blocks + GROUP_BLOCKS - 1) / GROUP_BLOCKS;
	m.group_inodes = m.blocks / m.groups / 4 / BLOCK_INODES * BLOCK_INODES;
	m.block_bitmaps = 1 + (m.groups * DESCRIPTOR_BYTES + EXT4_BLOCK_BYTES - 1) / EXT4_BLOCK_BYTES;
	m.inode_bitmaps = m.block_bitmaps + m.groups;
	m.tables = m.inode_bitmaps + m.groups;
	m.directories = m.tables + m.groups * (m.group_inodes / BLOCK_INODES);
	m.first_free = m.directories + 2;
	for (uint32_t group = 0; group < m.groups; group++)
		put_group(&m, group);
	put_directory(&m, ROOT_INODE, m.directories);
	put_directory(&m, LOST_INODE, m.directories + 1);
	put_superblock(&m);
	return m.error;
}
