#!/bin/sh
# test.sh MAKE BUILD TARGET... - runs each make target, even after one has failed, then prints the failures, what was skipped,
# the times and a total. With CI=true a skipped test is a failure.
set -u
make=$1
build=$2
shift 2
logs=${TEST_LOGS:-$build/test}
rm -rf "$logs"
mkdir -p "$logs"
passed=0 failed=0 skipped=0 summary=

run_target() { # TARGET: its counts are the sums of its lines of the form "WORD: N passed, N failed, N skipped"
	name=$1
	echo "== $name"
	started=$(date +%s)
	{ "$make" --no-print-directory -j "$(nproc)" QUIET=1 B="$build" "$name" 2>&1 && touch "$logs/$name.ok"; } | tee "$logs/$name.log"
	counts=$(sed -n 's/^[a-z0-9-]*: \([0-9]*\) passed, \([0-9]*\) failed, \([0-9]*\) skipped$/\1 \2 \3/p' "$logs/$name.log" |
		awk '{ p += $1; f += $2; s += $3 } END { print p + 0, f + 0, s + 0 }')
	# shellcheck disable=SC2086 # three words
	set -- $counts
	bad=$2
	# A target that failed without a count (it did not compile) is one failure.
	[ -e "$logs/$name.ok" ] || [ "$bad" != 0 ] || bad=1
	passed=$((passed + $1)) failed=$((failed + bad)) skipped=$((skipped + $3))
	summary="$summary$(printf '  %-21s %5s s  %s passed, %s failed, %s skipped' "$name" $(($(date +%s) - started)) "$1" "$bad" "$3")
"
}

for target; do
	run_target "$target"
done

echo "== summary (logs in $logs)"
grep -h -e '^____* .*test_.* ____*$' -e '^E  ' "$logs"/*.log | cut -c 1-400 | head -n 60
grep -h -A 40 '^  FAILED  ' "$logs"/*.log | grep -v '^  ok  ' | grep -v '^\[ *\(RUN\|OK\) *\]' | head -n 60
grep -h -e '^  skipped ' -e '^note: ' "$logs"/*.log
printf '%s' "$summary"
if [ "${CI:-}" = true ] && [ "$skipped" != 0 ]; then
	echo "tests were skipped, which is a failure in CI"
	failed=$((failed + 1))
fi
echo "$passed passed, $failed failed, $skipped skipped"
[ "$failed" = 0 ]
