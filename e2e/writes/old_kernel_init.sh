#!/bin/sh
# Process 1 of the virtual machine of test_write_old_kernel.py.
set -eux
trap 'poweroff -f' EXIT
export PATH=/usr/bin:/bin
mkdir -p /proc /sys /dev /run /tmp /var/lib /mnt/data
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
mount -t tmpfs run /run
depmod
modprobe -a fuse virtio_pci virtio_blk crc32c_generic ext4
mount -t ext4 /dev/vda /var/lib
ip link set lo up

mkdir -p /var/lib/store/bucket
/usr/bench/larder-origin --listen 127.0.0.1:9000 --root /var/lib/store >/tmp/origin &
until grep -q listening /tmp/origin; do sleep 1; done
LARDER_PID_NAMESPACES=larder-node larder up -f /dataset.yaml --mount /mnt/data --daemon
cd /mnt/data
python3 -S /old_kernel_guest.py
