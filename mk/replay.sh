#!/bin/sh
# replay.sh BUILD SEED COUNT SIMULATION... - records COUNT histories of each scenario at each released format, and replays them
# through this build and through the last release. Replies and records must be equal after every request. With REPLAY_ALL=1, it
# also compares with the release that defined each format, which takes a build of each.
# This build's node serves no format before 5, so the same simulations of 0.5.0 record those.
set -eu
build=$1 seed=$2 count=$3
shift 3
dir=$build/replay
last=34d505b1
passed=0 failed=0
rm -rf "$dir"
mkdir -p "$dir"

compile() { # SOURCE-TREE BUILD PROGRAM
	"$CC" -std=c23 -O1 -D_GNU_SOURCE -I"$1" -o "$3" mk/replay_main.c "$2/common.a" -lprotobuf-c -lcrypto -lz -pthread
}

record() { # FORMAT SIMULATION...
	recorded=$1
	shift
	for simulation; do
		# A scenario may fail at an old format. Its requests until then are a history all the same.
		SEED=$seed LARDER_HISTORIES=$count LARDER_FORMAT=$recorded LARDER_RECORD=$dir/histories-$recorded \
			timeout 300 "$simulation" >>"$dir/simulations.log" 2>&1 || true
	done
}

compare() { # RELEASE FORMAT FORMAT-OF-HISTORIES SKIP
	out=$dir/$1-$3-$4
	"$dir/$1" "$2" "$4" "$3" <"$dir/histories-$3" >"$out.released"
	"$dir/current" "$2" "$4" "$3" <"$dir/histories-$3" >"$out.current"
	# Queries are not logged, and releases answer some of them differently. Theirs are compared with the last release only.
	[ "$1" = "$last" ] || sed -i '/^query/d' "$out.released" "$out.current"
	if [ -s "$out.current" ] && cmp -s "$out.released" "$out.current"; then
		passed=$((passed + 1))
		echo "  ok      $1: $(wc -l <"$out.current") requests of format $3 at format $2, skip $4"
		rm "$out.released" "$out.current"
	else
		failed=$((failed + 1))
		echo "  FAILED  $1: requests of format $3 at format $2, skip $4 (repeat: make test SUITE=replay SEED=$seed)"
		diff "$out.released" "$out.current" | head -n 4
	fi
}

echo "seed $seed"
compile . "$build" "$dir/current"
record 5 "$@"
record 6 "$@"
old_simulations=$(for name in simulation histories outcomes progress rollback rewrites jobs delegation failover; do
	echo "build/cache-node/write/${name}_test"
done)
old_simulations="$old_simulations build/cache-node/fuse/writable/requests_test"
# shellcheck disable=SC2086 # a list of targets
tree=$(sh mk/released.sh --quick $last $old_simulations)
for format in 1 2 3 4; do
	for simulation in $old_simulations; do
		record $format "$tree/$simulation"
	done
done

check() { # RELEASE FORMAT
	tree=$(sh mk/released.sh --quick "$1")
	[ -e "$dir/$1" ] || compile "$tree" "$tree/build" "$dir/$1"
	compare "$1" "$2" "$2" 0
	compare "$1" "$2" "$2" 40
	# What the release refuses as unknown, this build has to refuse too.
	compare "$1" "$2" $(($2 + 1)) 0
}

for format in 1 2 3 4 5; do
	check $last $format
done
if [ -n "${REPLAY_ALL:-}" ]; then
	check 6b83615 1
	check 88e1644 2
	check 97ca6ad1 3
	check 6ff2012f 4
fi
echo "replay: $passed passed, $failed failed, 0 skipped"
[ "$failed" -eq 0 ]
