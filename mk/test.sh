#!/bin/sh
# test.sh MAKE BUILD - `make test`: every part, one after the other, whatever the one before said, and beside them one that takes
# minutes whatever the machine can do, the build of an API server, and the style checks; then a summary with times, and a last line that counts all.
# In CI (CI=true) nothing may be skipped.
set -u
make=$1
build=$2
logs=$build/test
mkdir -p "$logs"
jobs=$(nproc)
passed=0 failed=0 skipped=0 summary=

run() { # NAME COMMAND...: what it prints; its status and how long it took go into files
	name=$1
	shift
	started=$(date +%s)
	"$@" 2>&1 && echo 0 >"$logs/$name.status" || echo 1 >"$logs/$name.status"
	echo $(($(date +%s) - started)) >"$logs/$name.seconds"
}

count() { # NAME: adds what its last line "WORD: N passed, N failed, N skipped" says
	name=$1
	counts=$(sed -n 's/^[a-z0-9]*: \([0-9]*\) passed, \([0-9]*\) failed, \([0-9]*\) skipped$/\1 \2 \3/p' "$logs/$name.log" |
		tail -n 1)
	# shellcheck disable=SC2086 # three words
	set -- ${counts:-0 0 0}
	bad=$2
	# A part that ended badly without a count (it did not build) is one failure.
	[ "$(cat "$logs/$name.status")" = 0 ] || [ "$bad" != 0 ] || bad=1
	passed=$((passed + $1)) failed=$((failed + bad)) skipped=$((skipped + $3))
	summary="$summary$(printf '  %-8s %5s s  %s passed, %s failed, %s skipped' "$name" "$(cat "$logs/$name.seconds")" "$1" "$bad" "$3")
"
}

part() { # NAME COMMAND...
	echo "== $1"
	run "$@" | tee "$logs/$1.log"
	count "$1"
}

run_make() { # TARGET and variables; the parts choose B themselves
	"$make" --no-print-directory -j "$jobs" "$@"
}

# It needs the programs and little of the processors, and is not in a hurry.
mixed() {
	LARDER_MIXED_SECONDS=180 nice -n 10 sh mk/e2e.sh "$build" -s -k test_mixed_load
}

# Only the first time it is more than a look, and then it takes what the other parts leave of the processors.
export KCACHE="${KCACHE:-${XDG_CACHE_HOME:-$(cd ~ && pwd)/.cache}/larder-e2e}"
cluster() {
	e2e/cluster/build && echo "cluster: 1 passed, 0 failed, 0 skipped"
}

# Nothing in it depends on time, so it gets what the tests leave while they wait.
tidy() {
	nice -n 19 "$make" --no-print-directory tidy B="$build"
}

collect() { # NAME PID: of a part that ran beside the others
	echo "== $1"
	wait "$2"
	cat "$logs/$1.log"
	count "$1"
}

part unit run_make check B="$build"
run mixed mixed >"$logs/mixed.log" &
mixed_pid=$!
run cluster cluster >"$logs/cluster.log" &
cluster_pid=$!
run tidy tidy >"$logs/tidy.log" &
tidy_pid=$!
part coverage run_make coverage B="$build"
part asan run_make check B="$build/asan" SANITIZE=address
part planted run_make planted B="$build/asan" SANITIZE=address
part tsan run_make check B="$build/tsan" SANITIZE=thread
part clang run_make check B="$build/clang" CC=clang
part sim run_make sim B="$build"
part mutants run_make mutants B="$build"
part referee run_make referee B="$build"
part branches run_make branches B="$build"
collect mixed "$mixed_pid"
collect cluster "$cluster_pid"
part e2e run_make e2e B="$build" ARGS="--ignore=e2e/test_mixed_load.py"
collect tidy "$tidy_pid"

# Whoever sees only the end of all this, as in CI, must learn what failed. What e2e says of it stands just above.
grep -h -A 40 '^  FAILED  ' "$logs"/*.log | grep -v '^  ok  ' | grep -v '^\[ *\(RUN\|OK\) *\]' | head -n 60
echo
printf '%s' "$summary"
if [ "${CI:-}" = true ] && [ "$skipped" != 0 ]; then
	echo "in CI nothing may be skipped: a part above says what it lacks"
	failed=$((failed + 1))
fi
echo "$passed passed, $failed failed, $skipped skipped"
[ "$failed" = 0 ]
