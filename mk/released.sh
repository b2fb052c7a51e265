#!/bin/sh
# released.sh [--quick] [COMMIT [TARGET...]] - prints the directory that holds the source of a release, with its programs in build/. The
# compatibility tests start from it. It is built from the git history on first use. Exits with 3 if this clone lacks the commit.
# The releases are f15f34a, 6b83615, 88e1644, 97ca6ad1, 6ff2012f, 34d505b1 and 30e76112 (the default).
# --quick also accepts an unoptimized build, which takes less than half the time. Benchmarks must not use it.
# Each TARGET of its Makefile is built too.
set -eu
quick=false
if [ "${1:-}" = --quick ]; then
	quick=true
	shift
fi
commit=${1:-30e76112}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/larder
tree=$cache/released-$commit
[ $# = 0 ] || shift
targets=$*
set --
if $quick && [ ! -e "$tree/built" ]; then
	tree=$tree-quick
	set -- 'CFLAGS=-O0 -w' CCACHE_DISABLE=1
fi
cd "$(dirname "$0")/.."
mkdir -p "$tree"
exec 9>"$tree.lock"
flock 9
make_there() {
	# A clean environment: the calling make exports B, CC and SANITIZE.
	env -i HOME="$HOME" PATH="/usr/lib/ccache:$PATH" CCACHE_NOHASHDIR=1 make -s -C "$tree" -j "$(nproc)" "$@" >&2
}
if [ ! -e "$tree/built" ]; then
	if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "this clone lacks the released commit $commit; run git fetch --unshallow" >&2
		exit 3
	fi
	git archive "$commit" | tar -x -C "$tree"
	make_there build "$@"
	touch "$tree/built"
fi
# shellcheck disable=SC2086 # a list of targets
[ -z "$targets" ] || make_there $targets "$@"
echo "$tree"
