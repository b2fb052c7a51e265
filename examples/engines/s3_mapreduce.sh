#!/bin/sh
# Reads CSV in a local job. Usage: s3_mapreduce.sh s3://DATASET/PREFIX, with hadoop-aws on the class path.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mapred streaming -D fs.s3a.endpoint="$AWS_ENDPOINT_URL" -D fs.s3a.path.style.access=true \
	-D mapreduce.framework.name=local -D hadoop.tmp.dir="$work" -D mapreduce.jobtracker.staging.root.dir="$work" \
	-input "s3a://${1#s3://}/*/*.csv" -output "file://$work/result" -mapper 'cut -d, -f2' \
	-reducer "awk '/^[0-9]/ { n++; total += \$1 } END { printf \"%d %.0f\", n, total }'"
cat "$work"/result/part-*
