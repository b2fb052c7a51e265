#!/bin/sh
# Process 1 of the guest of test_cgroup2.py. Its root is the host's, read-only, under a layer on its own disk.
set -e
mkdir -p /proc /sys /dev /host /disk /new
mount -t proc proc /proc
mount -t devtmpfs dev /dev
depmod
for module in crc32c_generic /lib/modules/*/*.ko; do modprobe "$(basename "$module" .ko)" 2>/dev/null || true; done
mount -t 9p -o ro,trans=virtio,version=9p2000.L,msize=512000,cache=loose host /host
mount -t ext4 /dev/vda /disk
mkdir /disk/upper /disk/work /disk/data
mount -t overlay -o lowerdir=/host,upperdir=/disk/upper,workdir=/disk/work root /new
mount -o bind /disk/data /new/mnt
mount -t proc proc /new/proc
mount -t sysfs sys /new/sys
mount -t cgroup2 cgroup /new/sys/fs/cgroup
mount -t devtmpfs dev /new/dev
mount -t tmpfs run /new/run
ln -s /proc/self/fd /new/dev/fd
ip link set lo up
exec switch_root /new /bin/bash -c "$(cat /job)"
