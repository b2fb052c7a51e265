#!/bin/sh
# Usage: s3_aws_cli.sh s3://DATASET/PREFIX [s3://DATASET/COPY]. The CLI takes AWS_ENDPOINT_URL from the environment.
set -eu
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
aws s3 sync --only-show-errors "$1" "$copy"
[ $# = 1 ] || aws s3 sync --only-show-errors --delete "$copy" "$2"
python "$(dirname "$0")/mount_dask.py" "$copy"
