#!/bin/bash
# Runs a command on every node of a Slurm job, with a Dataset mounted at $DATA from a cache that the nodes share. Needs no root.
#
#   sbatch --nodes 4 job.sh datasets.yaml python train.py
#
# datasets.yaml has the Datasets and their Secrets. Submit from a directory that all nodes see, with larder on the PATH.
set -euo pipefail
export CACHE_SIZE=${CACHE_SIZE:-100Gi}                       # on each node
CACHE_DIR=${CACHE_DIR:-/tmp}                                 # on a local disk
export PORT=${LARDER_PORT:-$((20000 + SLURM_JOB_ID % 3000 * 3))} # and the next two
export INSTANCE=job-$SLURM_JOB_ID
unset XDG_RUNTIME_DIR # it ends with the login session
programs=$(dirname "$(realpath "$(command -v larder)")")/../libexec/larder

own_address() {
	getent ahostsv4 "$(scontrol show node "$SLURMD_NODENAME" | grep -oP 'NodeAddr=\K\S+')" | awk 'NR == 1 { print $1 }'
}

serve() {
	set -e
	mkdir -m 700 "$LOCAL" "$DATA"
	mkdir "$LOCAL/cache"
	larder up -f "$SHARED/datasets" --name "$INSTANCE" --mount "$DATA" --state "$LOCAL/state" --disk "$LOCAL/cache:$CACHE_SIZE" \
		--join "$MASTER" --identity "$SHARED/node-$SLURM_NODEID" --peers "$(own_address):$((PORT + 2))" --daemon
	touch "$SHARED/ready/$SLURM_NODEID"
	until [ -e "$SHARED/started" ] || [ -e "$SHARED/stop" ]; do
		owners=$(larder status --instance "$INSTANCE" -o json | grep -oP '"placement":\s*"?\d+' | sort | cksum)
		echo "$owners" >"$SHARED/ready/$SLURM_NODEID"
		sleep 1
	done
	# Slurm would end the daemons with this step.
	until [ -e "$SHARED/stop" ]; do sleep 1; done
	# This fails if writes are not in the store, and the files that hold them then stay.
	larder down "$INSTANCE" || exit 0
	rm -rf --one-file-system "$LOCAL"
	rmdir "$DATA"
	rm "$SHARED/ready/$SLURM_NODEID"
}
export -f own_address serve

SHARED=$(mktemp -d "$PWD/larder-job-$SLURM_JOB_ID.XXXXXX")
# A requeued job has the same id, and must not delete the writes that its last run has left.
export LOCAL=$CACHE_DIR/${SHARED##*/}
# AppArmor may let fusermount3 mount only in a few places, such as /tmp.
export DATA=${MOUNT_DIR:-/tmp}/${SHARED##*/}.data
address=$(own_address)
export SHARED MASTER=$address:$((PORT + 1))
mkdir "$SHARED/datasets" "$SHARED/ready"
cp "$1" "$SHARED/datasets/datasets.yaml"
shift
ca() { "$programs/larder-master" ca "$@" --ca "$SHARED/ca" >/dev/null; }
ca init --domain "$INSTANCE.slurm"
ca issue master 1 "$SHARED/master" --days 365
ca issue operator job "$SHARED/operator" --days 365
for ((n = 0; n < SLURM_JOB_NUM_NODES; n++)); do ca issue node "node-$n" "$SHARED/node-$n" --days 365; done

mkdir -m 700 "$LOCAL.master"
"$programs/larder-master" --state "$LOCAL.master/state" --identity "$SHARED/master" --found --log-level warn \
	--address "$address:$PORT" --listen "$address:$PORT" --api "$MASTER" &
master=$!
# Remove --same-identity if the job's hosts have different instance roles.
"$programs/larder-operator" --files "$SHARED/datasets" --masters "$MASTER" --identity "$SHARED/operator" \
	--same-identity --log-level warn &
operator=$!
srun --overlap --ntasks "$SLURM_JOB_NUM_NODES" --ntasks-per-node 1 --kill-on-bad-exit --wait 0 bash -c serve &
nodes=$!

finish() {
	touch "$SHARED/stop"
	wait "$nodes" || true
	kill "$operator" "$master" || true
	wait
	rmdir "$SHARED/ready" || {
		echo "a node did not stop cleanly; $SHARED and $LOCAL* are kept, as they may hold writes" >&2
		exit 1
	}
	rm -rf "$SHARED" "$LOCAL.master"
}
trap finish EXIT
# Nodes that do not yet agree on who caches what would each read the store.
until [ "$(find "$SHARED/ready" -type f -exec cat {} + | uniq -c | awk '{ print $1 }')" = "$SLURM_JOB_NUM_NODES" ]; do
	kill -0 "$nodes"
	sleep 1
done
touch "$SHARED/started"
srun --overlap "$@"
