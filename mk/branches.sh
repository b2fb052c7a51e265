#!/bin/sh
# branches.sh BUILD COMPILE LINK LIBS - every branch of the consensus core must be taken, by its unit tests and the simulator together.
# The core alone is compiled with counters, and without its assertions, whose failures nobody may reach; check.c is nothing but those.
# COMPILE takes -c -o and a file more, LINK -o and objects, which come before those of the product.
set -eu
build=$1
compile=$2
link=$3
libs=$4
dir=$build/branches
rm -rf "$dir"
mkdir -p "$dir"
printf '#include "common/base/attr.h"\n#undef CHECK\n#define CHECK(cond) ((void)sizeof(cond))\n' >"$dir/quiet.h"

files='' objects=''
for file in metadata/raft/*.c; do
	case $file in *_test.c | */check.c) continue ;; esac
	object=$dir/$(basename "$file" .c).o
	eval "$compile -O0 -w -U_FORTIFY_SOURCE --coverage -fprofile-update=single -include $dir/quiet.h -c -o $object $file"
	files="$files $file" objects="$objects $object"
done

run() { # OBJECT WORDS...
	eval "$link --coverage -o $dir/program $1 $objects $build/metadata.a $build/common.a $libs -lcmocka"
	shift
	"$dir/program" "$@" >"$dir/log" 2>&1 || { cat "$dir/log" && false; }
}
for test in metadata/raft/*_test.c; do
	run "$build/${test%.c}.o"
done
run "$build/metadata/sim/main.o" --seed 1 --seeds 20 --steps 50000

for file in $files; do
	gcov -t -b -c -s "$PWD" -r -o "$dir/$(basename "$file" .c).o" "$file" 2>/dev/null
done | awk '
	/^ *-: *0:Source:/ { sub(/.*Source:/, ""); file = $0; next }
	/^ *[-#=0-9*]+: *[0-9]+:/ { split($0, f, ":"); line = f[2] + 0; text = $0; sub(/^[^:]*:[^:]*:[ \t]*/, "", text); next }
	/^branch/ && file ~ /^metadata\/raft\// {
		key = file ":" line ": branch " $2
		if (!(key in taken)) { order[count++] = key; said[key] = text }
		taken[key] += $3 == "taken" ? $4 : 0
	}
	END {
		for (i = 0; i < count; i++)
			if (!taken[order[i]]) { missed++; print "  FAILED  " order[i] " is never taken: " said[order[i]] }
		printf "  %d of %d branches of the core are taken\n", count - missed, count
		bad = missed || !count
		printf "branches: %d passed, %d failed, 0 skipped\n", !bad, bad
		exit bad
	}'
