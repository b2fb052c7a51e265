#!/bin/sh
# referee.sh BUILD SEED SEEDS COMPILE - groups in which some members are our core and some etcd's raft (metadata/referee): SEEDS histories
# of a million steps. Then the same with a defect planted in our core, which it must find. COMPILE takes -c -o and a file more.
set -u
build=$(realpath "$1")
seed=$2
seeds=$3
compile=$4
dir=$build/referee
mkdir -p "$dir"
go=$(PYTHONPATH=bench python3 -B -c 'import programs; print(programs.go())') || exit 1
passed=0 failed=0

make_referee() { # NAME [ARCHIVE]: what is in that stands for the product's
	rm -f "$dir/$1" # Go sees no change outside of its module: hence this, and the header's sum among the flags
	CGO_ENABLED=1 CGO_CFLAGS="-I$PWD -DHEADER=$(cksum <metadata/raft/raft.h | cut -d' ' -f1)" \
		CGO_LDFLAGS="${2:-} $build/metadata.a $build/common.a" GOFLAGS=-buildvcs=false "$go" -C metadata/referee build -o "$dir/$1"
}

agrees() {
	make_referee larder-referee && "$dir/larder-referee" -seed "$seed" -seeds "$seeds"
}

finds() { # MUTANT FILE
	rm -f "$dir/$1.a"
	eval "$compile -DLARDER_MUTANT=MUTANT_$1 -c -o $dir/$1.o metadata/raft/$2" && ar rcs "$dir/$1.a" "$dir/$1.o" &&
		make_referee "$1" "$dir/$1.a" || return 1
	printf '%s found: ' "$1"
	"$dir/$1" -seed "$seed" -seeds 5 2>&1 | grep '^larder-referee: step' || ! echo "no, and it must be"
}

count() { if "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi; }

count agrees
count finds READ_UNCONFIRMED reads.c
count finds SNAPSHOT_MEMBERS membership.c
echo "referee: $passed passed, $failed failed, 0 skipped"
[ "$failed" = 0 ]
