#!/bin/sh
# coverage.sh BUILD PERCENT COMPILE LINK LIBS TARGET... - how much of each decoder the corpora reach. A fuzz target names its
# decoders in its first comment ("Decoders: FILE..."). They alone are compiled with counters, and come before the archives
# of the product's build; then the corpus is replayed and gcov says which lines ran. COMPILE takes -c -o and a file more,
# LINK -o and objects. A decoder under PERCENT of its lines fails, and names the lines. Each processor looks at a target of its own.
set -u
only=
if [ "$1" = --one ]; then
	only=$2
	shift 2
fi
build=$1
percent=$2
compile=$3
link=$4
libs=$5

decoders() { # TARGET's source
	sed -n "/Decoders:/,/\*\//s/^ \* *\(Decoders: *\)\{0,1\}\([a-z].*\.c\)$/\2/p" "$1"
}

build_replay() { # DIR SOURCE PROGRAM
	objects=''
	for file in $(decoders "$2"); do
		object=$1/$(basename "$file" .c).o
		eval "$compile -O0 -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=0 --coverage -c -o $object $file" || return 1
		objects="$objects $object"
	done
	part=$build/${2%%/*}.a
	eval "$link --coverage -o $1/replay $3.o $objects $build/mk/fuzz_main.o $part $build/common.a $libs"
}

# Prints "LINES RUN" of a decoder and writes the lines that did not run.
count() { # DIR FILE
	name=$(basename "$2" .c)
	gcov -t -s "$PWD" -r -o "$1/$name.o" "$2" 2>/dev/null >"$1/$name.gcov" || return 1
	awk -v file="$2" -F: '
		$2 + 0 == 0 { mine = mine && $3 != "Source"; if ($3 == "Source") mine = $4 == file; next }
		{ gsub(/ /, "", $1) }
		!mine || $1 == "-" { next }
		{ lines++ }
		$1 ~ /^[#=]/ { print $0 > missed; next }
		{ run++ }
		END { print lines + 0, run + 0 }' missed="$1/$name.missed" "$1/$name.gcov"
}

one() { # TARGET
	source=${1#"$build"/}.c
	dir=$build/coverage/${source%.c}
	corpus=$(dirname "$source")/corpus/$(basename "$1" _fuzz)
	rm -rf "$dir"
	mkdir -p "$dir"
	build_replay "$dir" "$source" "$1" && "$dir/replay" "$corpus" >"$dir/log" || return 1
	for file in $(decoders "$source"); do
		: >"$dir/$(basename "$file" .c).missed"
		count "$dir" "$file" >"$dir/count" || return 1
		read -r lines run <"$dir/count"
		[ "$lines" -gt 0 ] || return 1
		word=ok
		[ $((run * 100)) -ge $((lines * percent)) ] || word=FAILED
		printf '  %-7s %-12s %5s %%  %4s of %4s lines of %s\n' $word "$(basename "$1" _fuzz)" \
			"$((run * 100 / lines))" "$run" "$lines" "$file"
		[ $word = ok ] || cat "$dir/$(basename "$file" .c).missed"
	done
}

if [ -n "$only" ]; then
	one "$only" >"$only.coverage" 2>&1 || echo "  FAILED  $(basename "$only" _fuzz) could not be looked at" >>"$only.coverage"
	cat "$only.coverage"
	exit 0
fi
mkdir -p "$build/coverage"
targets=$(shift 5 && printf '%s\n' "$@")
echo "$targets" | xargs -P "$(nproc)" -I{} sh "$0" --one {} "$build" "$percent" "$compile" "$link" "$libs" | tee "$build/coverage/log"
passed=$(grep -c '^  ok ' "$build/coverage/log")
failed=$(grep -c '^  FAILED ' "$build/coverage/log")
echo "coverage: $passed passed, $failed failed, 0 skipped"
[ "$failed" = 0 ] && [ "$passed" != 0 ]
