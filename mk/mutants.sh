#!/bin/sh
# mutants.sh BUILD STEPS COMPILE LINK LIBS - proves that the simulator finds planted defects (metadata/raft/mutant.h). Of each, only
# the files that mention it are compiled anew; the simulator's own objects are those of the product's build and know
# nothing of it. Each of five seeds runs up to STEPS; three must find it. COMPILE takes -c -o and a file more, LINK -o and
# objects, which come before those of the product. Each processor hunts a mutant of its own.
set -u
only=
if [ "$1" = --one ]; then
	only=$2
	shift 2
fi
build=$1
steps=$2
compile=$3
link=$4
libs=$5
dir=$build/mutants

# Prints "FOUND MEDIAN": how many of the five seeds fail, and the median of the steps that took.
hunt() { # PROGRAM
	found=0
	: >"$1.steps"
	for seed in 1 2 3 4 5; do
		if ! timeout 600 "$1" --seed "$seed" --steps "$steps" >"$1-$seed.log" 2>&1; then
			grep -q '^FAILED  repeat' "$1-$seed.log" || continue # it ran out of time, or could not run
			found=$((found + 1))
			sed -n 's/^step 0*\([0-9][0-9]*\).*/\1/p' "$1-$seed.log" | head -n 1 >>"$1.steps"
		fi
	done
	echo "$found $(sort -n "$1.steps" | sed -n "$(((found + 1) / 2))p")"
}

one() { # NAME
	objects=''
	files=$(grep -l "MUTANT($1)" metadata/raft/*.c metadata/wal/*.c metadata/state/*.c metadata/node/*.c metadata/chunk/*.c)
	for file in $files; do
		object=$dir/$1-$(basename "$file" .c).o
		eval "$compile -DLARDER_MUTANT=MUTANT_$1 -c -o $object $file" || return 1
		objects="$objects $object"
	done
	[ -n "$objects" ] || return 1 # it stands in no file
	eval "$link -o $dir/$1 $build/metadata/sim/main.o $objects $build/metadata.a $build/common.a $libs" || return 1
	hunt "$dir/$1" >"$dir/$1.found"
	read -r found median <"$dir/$1.found"
	how=$(cat "$dir/$1"-*.log | sed -n 's/^step.*s: //p; s/^larder: bug: //p' | head -n 1 | cut -c 1-110)
	word=found
	[ "$found" -ge 3 ] || word=MISSED
	printf '  %-6s  %-22s %5s  %12s  %s\n' $word "$1" "$found/5" "$median" "$how"
}

if [ -n "$only" ]; then
	one "$only" || echo "  MISSED  $only could not be made"
	exit 0
fi
mkdir -p "$dir"
printf '  %-6s  %-22s %5s  %12s  %s\n' '' mutant seeds 'median steps' 'how'
sed -n 's/^	X(\([A-Z_]*\), ".*/\1/p' metadata/raft/mutant.h | grep -vx NONE |
	xargs -P "$(nproc)" -I{} sh "$0" --one {} "$@" | tee "$dir/log"
passed=$(grep -c '^  found ' "$dir/log")
failed=$(grep -c '^  MISSED ' "$dir/log")
echo "mutants: $passed passed, $failed failed, 0 skipped"
[ "$failed" = 0 ] && [ "$passed" != 0 ]
