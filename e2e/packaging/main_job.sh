#!/bin/sh
# main_job.sh ENDPOINT STORE WORK - loads, reads and writes a bucket through kills of the worker, with the larder on the PATH.
# STORE is a copy of the bucket, from e2e/support/main_job.py. BusyBox is enough to run this.
set -eux
endpoint=$1 store=$2 work=$3
export AWS_EC2_METADATA_DISABLED=true
mkdir -p "$work/mnt"

up() { larder up s3://bucket --endpoint-url "$endpoint" --no-sign-request --mount "$work/mnt" --daemon "$@"; }
kill_worker() { kill -9 "$(grep -l "^PPid:.$(cat /run/larder/default/node.pid)$" /proc/[0-9]*/status | cut -d / -f 3)"; }
same_small_files() { [ "$(cat "$work"/mnt/small/* | md5sum)" = "$(cat "$store"/small/* | md5sum)" ]; } 2>/dev/null

up --state "$work/read"
larder load bucket:small
echo "RESULT packed-kib $(du -sk "$work/read/tier/larder/objects" | cut -f 1)"
cmp "$store/model" "$work/mnt/model"
exec 3<"$work/mnt/model"
kill_worker
cmp "$store/model" - <&3
exec 3<&-
same_small_files
larder down

up --state "$work/memory" --dram 128Mi
larder load bucket:small
echo "RESULT dram-kib $(du -sk /run/larder/default/dram/larder/objects | cut -f 1)"
echo "RESULT dram-counted $(larder status -o json | sed -n 's/.*"bytes_used": *\([0-9]*\).*/\1/p' | head -n 1)"
larder down

up --state "$work/write" --write WriteBack
{
	head -c 1000001 "$store/model"
	kill_worker
	tail -c +1000002 "$store/model"
} >"$work/mnt/checkpoint.tmp"
mv "$work/mnt/checkpoint.tmp" "$work/mnt/checkpoint"
cmp "$store/model" "$work/mnt/checkpoint"
larder down
up --state "$work/verify"
cmp "$store/model" "$work/mnt/checkpoint"
larder down
echo "RESULT finished yes"
