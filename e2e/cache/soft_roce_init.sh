#!/bin/sh
# Process 1 of the virtual machine of test_soft_roce.py. Lines that start with "RESULT" go to the test.
set -eu
trap 'tail -n 8 /tmp/*.log | cut -c 1-300; poweroff -f' EXIT
export PATH=/usr/bin:/bin
mkdir -p /proc /sys /dev /run /tmp /var/lib /mnt/1 /mnt/2
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
mount -t tmpfs run /run
depmod
modprobe -a fuse virtio_pci virtio_blk crc32c_generic crc32_generic ext4 dummy rdma_rxe rdma_ucm
mount -t ext4 /dev/vda /var/lib
# Control connections use the loopback interface, so that the RDMA link can go down alone.
ip link set lo up
echo '127.0.0.1 localhost' >/etc/hosts # the verbs provider resolves it
ip address add 198.51.100.1/24 dev dummy0
ip link set dummy0 up
rdma link add roce type rxe netdev dummy0
chmod a+rw /dev/infiniband/*
chown -R 65532 /identity/node-*
echo # ends the line of the firmware
echo "RESULT doctor $(larder doctor | awk '$2 == "RDMA" { print $1 ":" $3 }')"
# A refused write breaks the connection, which must then be replaced.
echo "RESULT late-write $(transfer_test verbs 'a_write_after_its_link_is_lost*' 2>&1 | tee /tmp/transfer.log | grep -c ' OK ')"

/usr/bench/larder-origin --listen 127.0.0.1:9000 --root /store >/tmp/origin &
/usr/libexec/larder/larder-master --state /var/lib/master --identity /identity/master-1 --address 127.0.0.1:7001 \
	--listen 127.0.0.1:7001 --api 127.0.0.1:7002 --found 2>/tmp/master.log &
/usr/libexec/larder/larder-operator --files /files --masters 127.0.0.1:7002 --identity /identity/operator-o 2>/tmp/operator.log &
timeout 60 sh -c 'until grep -q listening /tmp/origin; do sleep 1; done'
for n in 1 2; do
	mkdir "/var/lib/tier$n"
	larder up -f /files/data.yaml --name "n$n" --mount "/mnt/$n" --disk "/var/lib/tier$n:256Mi" --join 127.0.0.1:7002 \
		--identity "/identity/node-n$n" --peers "127.0.0.$n:7071" --label "n=$n" --rdma --peer-timeout 5 \
		--without hedging >"/tmp/n$n.log" 2>&1 &
done
timeout 180 sh -c 'until [ -e /mnt/1/model ] && [ -e /mnt/2/model ]; do sleep 1; done'

checksum() { echo 1 >/proc/sys/vm/drop_caches && md5sum /mnt/1/model | cut -d ' ' -f 1; }
field() { larder status --instance n1 --output json | tr -d ' "' | tr ',{}' '\n' | sed -n "s/^$1://p"; }
worker() { larder status --instance "$1" | sed -n 's/.*worker pid \([0-9]*\).*/\1/p'; }

# Waits for RDMA, reads, and reports the checksum and the MiB that came by RDMA.
read_by_rdma() {
	deadline=$(($(date +%s) + 90))
	until [ "$(field transport)" = rdma ]; do
		[ "$(date +%s)" -lt "$deadline" ] || { larder status --instance n1 && exit 1; }
		checksum >/dev/null
		sleep 1
	done
	before=$(field rdma_bytes)
	echo "RESULT $1 $(checksum):$((($(field rdma_bytes) - before) >> 20))"
}

# Runs a command after the first MiB of a read, and reports the checksum.
read_during() {
	name=$1
	shift
	echo 1 >/proc/sys/vm/drop_caches
	echo "RESULT $name $({ dd bs=1M count=1 iflag=fullblock 2>/dev/null && "$@" && cat; } </mnt/1/model | md5sum | cut -d ' ' -f 1)"
}

timeout 180 larder load data --cluster --instance n1 >/tmp/load.log 2>&1
read_by_rdma first
read_during owner-killed kill -9 "$(worker n2)"
read_by_rdma owner-back
read_during reader-killed kill -9 "$(worker n1)"
read_by_rdma reader-back
read_during link-down ip link set dummy0 down
echo "RESULT fallback $(checksum):$(field transport)"
larder status --instance n1 | grep RDMA
# The link stays down: once soft RoCE has failed to send on it, it accepts no new connections from any process.
