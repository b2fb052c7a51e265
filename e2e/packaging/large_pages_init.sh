#!/bin/busybox sh
# shellcheck shell=sh
# Process 1 of the virtual machine of test_large_pages.py.
set -eux
/bin/busybox --install -s /bin
trap 'poweroff -f' EXIT
export PATH=/larder/bin:/bin
mkdir -p /proc /sys /dev /run /tmp /work
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
depmod
for module in /lib/modules/*/*.ko; do modprobe "$(basename "$module" .ko)"; done
mount -t xfs /dev/vda /work
ip link set lo up
/larder/bench/larder-origin --listen 127.0.0.1:9000 --root /store >/tmp/origin &
until grep -q listening /tmp/origin; do sleep 1; done
sh /main_job.sh http://127.0.0.1:9000 /store/bucket /work
