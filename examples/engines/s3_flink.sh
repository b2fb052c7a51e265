#!/bin/sh
# Usage: s3_flink.sh s3://DATASET/PREFIX [s3://DATASET/COPY], with the plugin flink-s3-fs-hadoop, and flink-sql-parquet.
set -eu
FLINK_CONF_DIR=$(mktemp -d)
export FLINK_CONF_DIR
trap 'rm -rf "$FLINK_CONF_DIR"' EXIT
cd "$FLINK_CONF_DIR"
cat >config.yaml <<END
s3.endpoint: $AWS_ENDPOINT_URL
s3.path.style.access: true
execution.target: local
table.dml-sync: true
sql-client.execution.result-mode: tableau
END
# The copy is a streaming job, whose sink commits multipart uploads.
# shellcheck disable=SC2016 # the quotes are SQL
cat >job.sql <<END
CREATE TABLE sales (id BIGINT, amount BIGINT, \`year\` INT) PARTITIONED BY (\`year\`)
  WITH ('connector' = 'filesystem', 'format' = 'parquet', 'path' = '$1');
${2:+CREATE TABLE copied WITH ('path' = '$2') LIKE sales;
INSERT INTO copied SELECT * FROM sales;}
SET 'execution.runtime-mode' = 'batch';
SELECT count(*), sum(amount) FROM sales;
END
sql-client.sh -f job.sql >output
cat output >&2
awk '/^\| +[0-9]/ { print $2, $4; found = 1 } END { exit !found }' output
