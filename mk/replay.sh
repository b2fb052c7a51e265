#!/bin/sh
# replay.sh BUILD SEED COUNT SIMULATION... - replays histories of each released format through this build and through the last release.
# Replies and records must be equal after every request. With REPLAY_ALL=1, it also compares with the release that defined each format,
# which takes a build of each.
# The simulations make COUNT new histories of each scenario at the formats that this build's node serves. Those of older formats are in
# common/namespace/recorded; LARDER_RECORD_OLD=1 makes them again, with the simulations of 0.5.0.
set -eu
build=$1 seed=$2 count=$3
shift 3
dir=$build/replay
last=30e76112
recordings=common/namespace/recorded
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
record 6 "$@"
record 7 "$@"
if [ -n "${LARDER_RECORD_OLD:-}" ]; then
	old_simulations=$(for name in simulation histories outcomes progress rollback rewrites jobs delegation failover; do
		echo "build/cache-node/write/${name}_test"
	done)
	old_simulations="$old_simulations build/cache-node/fuse/writable/requests_test"
	# shellcheck disable=SC2086 # a list of targets
	tree=$(sh mk/released.sh --quick 34d505b1 $old_simulations)
	count=1 # keeps the recordings small
	for format in 1 2 3 4 5; do
		for simulation in $old_simulations; do
			record $format "$tree/$simulation"
		done
		xz -9 <"$dir/histories-$format" >"$recordings/histories-$format.xz"
	done
fi
for format in 1 2 3 4 5; do
	xz -d <"$recordings/histories-$format.xz" >"$dir/histories-$format"
done

check() { # RELEASE FORMAT
	tree=$(sh mk/released.sh --quick "$1")
	[ -e "$dir/$1" ] || compile "$tree" "$tree/build" "$dir/$1"
	compare "$1" "$2" "$2" 0
	compare "$1" "$2" "$2" 40
	# What the release refuses as unknown, this build has to refuse too.
	compare "$1" "$2" $(($2 + 1)) 0
}

for format in 1 2 3 4 5 6; do
	check $last $format
done
if [ -n "${REPLAY_ALL:-}" ]; then
	check 6b83615 1
	check 88e1644 2
	check 97ca6ad1 3
	check 6ff2012f 4
	check 34d505b1 5
fi
echo "replay: $passed passed, $failed failed, 0 skipped"
[ "$failed" -eq 0 ]
