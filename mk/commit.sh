#!/bin/sh
# commit.sh FILE - writes the C source that defines the commit of this tree. FILE keeps its time if the commit is the same.
# A source archive has no .git, so `git archive` and `make dist` fill in the placeholder below. Any other copy gets an empty commit.
set -eu
# shellcheck disable=SC2016
commit='$Format:%H$'
if [ -e .git ]; then
	commit=$(git rev-parse HEAD 2>/dev/null) || commit=
fi
case $commit in
*[!0-9a-f]*) commit= ;;
esac
line=$(printf 'const char larder_commit[] = "%.10s";' "$commit")
[ "$(cat "$1" 2>/dev/null)" = "$line" ] || echo "$line" >"$1"
