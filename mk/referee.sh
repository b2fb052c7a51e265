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

# Made anew each time, and with the header's sum among the flags: Go sees no change outside of its module.
make_referee() { # NAME [MUTANT-OBJECT]: that takes the place of the product's of the same name
	rm -f "$dir/$1" "$dir/$1.a"
	for file in metadata/raft/*.c; do
		case $file in *_test.c) ;; *) ar qc "$dir/$1.a" "$build/${file%.c}.o" || return 1 ;; esac
	done
	ar rs "$dir/$1.a" ${2:+"$2"} &&
		CGO_ENABLED=1 CGO_CFLAGS="-I$PWD -DHEADER=$(cksum <metadata/raft/raft.h | cut -d' ' -f1)" CGO_LDFLAGS="$dir/$1.a $build/common.a" \
			GOFLAGS=-buildvcs=false "$go" -C metadata/referee build -o "$dir/$1"
}

agrees() {
	make_referee larder-referee && "$dir/larder-referee" -seed "$seed" -seeds "$seeds"
}

finds() { # MUTANT MODULE
	eval "$compile -DLARDER_MUTANT=MUTANT_$1 -c -o $dir/$2.o metadata/raft/$2.c" && make_referee "$1" "$dir/$2.o" || return 1
	printf '%s found: ' "$1"
	"$dir/$1" -seed "$seed" -seeds 5 2>&1 | grep '^larder-referee: step' || ! echo "no, and it must be"
}

count() { if "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi; }

count agrees
count finds READ_UNCONFIRMED reads
count finds SNAPSHOT_MEMBERS membership
echo "referee: $passed passed, $failed failed, 0 skipped"
[ "$failed" = 0 ]
